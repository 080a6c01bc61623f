//! What an exploration needs from a workload: a load, and the reads that show what a store recovered.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use ordeal_judge::crash_state::{Observed, Past, Promise, Read, Rule};
use ordeal_model::{Durability, Invocation, System};

use super::recording::Load;

/// One step of the recorded load. One client performs them in order.
#[derive(Debug, Clone)]
pub(super) enum Step {
    /// An operation that changes the store.
    Write(Invocation),
    /// A checkpoint, compaction or flush, if the system has `maintain`.
    Maintain,
    /// The operator action of this name.
    Action(String),
    /// The store is shut down and started again.
    Reopen,
    /// The store is killed and started again.
    Kill,
}

/// How long a store that breaks the rule is watched, and what to tell the user if it changes by itself in that time.
pub(super) struct Lag {
    pub(super) longest: Duration,
    pub(super) doubt: &'static str,
}

/// The load of a single store.
pub(super) trait Workload: Send + Sync {
    /// Takes the requests of `[exercise]`, which may be known only once the store runs.
    fn draw_from(&self, _sequences: ordeal_model::Sequences) {}

    /// The script with which the load begins.
    fn steps(&self) -> Vec<Step>;

    /// One of the writes that clients send concurrently after the script. It commutes with all others.
    fn independent_write(&self, _number: usize) -> Option<Invocation> {
        None
    }

    /// Whether sending `write` twice has the effect of sending it once.
    fn is_idempotent(&self, _write: &Invocation) -> bool {
        false
    }

    /// One of the writes that then make the store grow.
    fn growth(&self, number: usize) -> Option<Invocation>;

    /// A small write to send in place of a large one of the growth that the store has refused.
    fn small_growth(&self, _number: usize) -> Option<Invocation> {
        None
    }

    /// The operations that observe the state after `past`.
    fn reads(&self, past: Past<'_>) -> Result<Vec<Read>>;

    /// The reads of all keys, if [`Self::reads`] has only a sample of them.
    fn all_reads(&self, _past: Past<'_>) -> Option<Vec<Read>> {
        None
    }

    /// Makes [`Self::reads`] return those from now on.
    fn stop_sampling(&self) {}

    /// The operations that follow a recovery after `past`. Each may be sent more than once, unless it is a user's own.
    fn further_writes(&self, _past: Past<'_>) -> Vec<Invocation> {
        Vec::new()
    }

    /// The judge's rule for this load.
    fn rule(&self) -> Rule<'_>;

    fn promise<'a>(&'a self, past: Past<'a>, durability: Durability) -> Promise<'a> {
        Promise {
            rule: self.rule(),
            durability,
            past,
        }
    }

    /// Why the checks may be unable to fail, given that they accept what an intact store held after `past`.
    fn doubt(&self, _past: Past<'_>, _found: &Observed) -> Result<Option<String>> {
        Ok(None)
    }

    /// Set if its rule may hold only some time after the store is ready.
    fn lag(&self, _system: &System) -> Option<Lag> {
        None
    }

    /// Describes a kind of request that the store has stopped taking during `load`.
    fn stopped_request(&self, _load: &Load) -> Option<String> {
        None
    }

    /// The read-only functions, if the operations are a user's own.
    fn own_reads(&self) -> Option<Arc<[&'static str]>> {
        None
    }
}
