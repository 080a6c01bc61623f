//! What an exploration needs from a workload: a load, and a judgement of what a store recovered.

use std::ops::Range;
use std::sync::Arc;

use anyhow::Result;
use checker::history::Value;
use ordeal_model::{Durability, Finding, Invocation};
use serde::{Deserialize, Serialize};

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

/// The writes until a crash.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Past<'a> {
    /// Those that were sent and not refused, in order.
    pub(super) writes: &'a [Invocation],
    /// How many of them were acknowledged.
    pub(super) acknowledged: usize,
    /// The results of the acknowledged writes, in order. The results of later writes may follow.
    pub(super) results: &'a [Value],
    /// The ranges of `writes` that were concurrent, and so may have taken effect in any order.
    pub(super) batches: &'a [Range<usize>],
    /// What a command had printed, in pieces.
    pub(super) output: &'a [Vec<u8>],
}

/// The function, key and argument of a read-only operation.
pub(super) type Read = (&'static str, String, Value);
/// Reads with their results.
pub(super) type Observed = Vec<(Read, Value)>;

/// How a store broke its promise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Symptom {
    /// It exits, hangs or returns errors.
    DoesNotOpen,
    /// It is in an earlier state than it had acknowledged.
    LostWrite,
    /// It is in a state that it was never in.
    WrongData,
    /// The command of `--check` fails.
    CheckFailed,
    /// It reports a failed check of its own.
    Assertion,
}

impl Symptom {
    pub(super) fn label(self) -> &'static str {
        match self {
            Self::DoesNotOpen => "does not open",
            Self::LostWrite => "lost write",
            Self::WrongData => "wrong data",
            Self::CheckFailed => "check failed",
            Self::Assertion => "assertion",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Violation {
    pub(super) symptom: Symptom,
    /// What the store did, as a clause.
    pub(super) text: String,
    /// Whether it showed only after the writes that follow the recovery.
    pub(super) is_delayed: bool,
    /// Whether the store exited by itself, which no slowness of the machine explains.
    pub(super) has_exited: bool,
    pub(super) check: Option<CheckFailure>,
    /// The name of the request of `[exercise]` whose effect is wrong.
    pub(super) request: Option<String>,
}

impl Violation {
    /// Whether the store may only have been too slow: no check failed, and no data was wrong.
    pub(super) fn is_timeout(&self) -> bool {
        self.symptom == Symptom::DoesNotOpen && self.check.is_none()
    }

    /// A key that distinguishes different failures of `--check`, or the failures of different requests.
    pub(super) fn check_key(&self) -> Option<(String, String)> {
        let check = self.check.as_ref();
        (check.map(|check| (check.status.clone(), check.words.clone())))
            .or_else(|| Some((self.request.clone()?, String::new())))
    }

    /// The store has failed one of its own checks, as the judge's `finding` says.
    pub(super) fn of_assertion(finding: &Finding, text: String) -> Self {
        let check = CheckFailure {
            status: Symptom::Assertion.label().to_owned(),
            line: finding.messages.first().cloned().unwrap_or_default(),
            words: finding.signature.line.clone().unwrap_or_default(),
        };
        Self {
            check: Some(check),
            ..Self::new(Symptom::Assertion, text)
        }
    }

    pub(super) fn new(symptom: Symptom, text: String) -> Self {
        Self {
            symptom,
            text,
            is_delayed: false,
            has_exited: false,
            check: None,
            request: None,
        }
    }
}

/// How the command of `--check` failed.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct CheckFailure {
    pub(super) status: String,
    /// Its error message.
    pub(super) line: String,
    /// The words of that message that do not depend on the data.
    pub(super) words: String,
}

/// A load and its oracle.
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

    /// The operations that observe the state after `past`.
    fn reads(&self, past: Past<'_>) -> Result<Vec<Read>>;

    /// The operations that follow a recovery. Each may be sent more than once.
    fn further_writes(&self) -> Vec<Invocation> {
        Vec::new()
    }

    /// Checks what a store recovered after `past`.
    fn check(&self, past: Past<'_>, recovered: &Observed, promise: Durability) -> Result<Option<Violation>>;

    /// Checks the second recovery after `past`. The store first held `recovered`, then acknowledged the `further` writes,
    /// was killed, and now holds `again`. By default it only has to open again.
    fn check_again(
        &self,
        _past: Past<'_>,
        (_recovered, _again): (&Observed, &Observed),
        _further: &[Invocation],
        _promise: Durability,
    ) -> Option<Violation> {
        None
    }

    /// Why the checks may be unable to fail, given that they accept what an intact store held after `past`.
    fn doubt(&self, _past: Past<'_>, _found: &Observed) -> Result<Option<String>> {
        Ok(None)
    }

    /// The read-only functions, if the operations are a user's own.
    fn own_reads(&self) -> Option<Arc<[&'static str]>> {
        None
    }
}
