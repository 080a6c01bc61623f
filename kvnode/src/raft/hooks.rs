//! Hooks in the log and the state machine, which the `planted-bugs` build overrides.
//!
//! The request paths have their own hook, the [`Service`](crate::node::service::Service) trait. Production
//! builds use the default methods of the traits here, which behave correctly.

use std::sync::Arc;

use crate::raft::SnapshotMeta;
use crate::raft::wal::{Kept, Record};
use crate::state::command::{Command, Outcome};
use crate::state::{Changes, State};

/// Whether an entry is applied on the node that proposed it or on another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// The node that proposed it.
    Proposer,
    /// Any other.
    Follower,
}

/// How committed commands become state, and state becomes snapshots.
pub trait Rules: Send + Sync + 'static {
    /// The timestamp for a command, given the leader's clock.
    fn stamp_ms(&self, time_ms: u64) -> u64 {
        time_ms
    }

    /// Applies the command of the entry with this term and index.
    fn apply(
        &self,
        state: &mut State,
        at: (u64, u64, Place),
        command: &Command,
        changes: &mut Changes,
    ) -> Outcome {
        let (term, index, _) = at;
        state.apply(term, index, command, changes)
    }

    /// The metadata and state to write to a snapshot.
    fn frozen(&self, meta: SnapshotMeta, state: State) -> (SnapshotMeta, State) {
        (meta, state)
    }

    /// The state to adopt after receiving a snapshot.
    fn installed(&self, _before: &State, received: State) -> State {
        received
    }
}

/// Hooks for writing the log and recovering it.
pub trait LogHooks: Send + Sync + 'static {
    /// Whether the record is written.
    fn keeps(&self, _record: &Record) -> bool {
        true
    }

    /// The recovered log to hand to the node at startup.
    fn found(&self, kept: Kept) -> Kept {
        kept
    }
}

/// The correct behaviour, used in production.
#[derive(Debug, Clone, Copy, Default)]
pub struct Honest;

impl Rules for Honest {}
impl LogHooks for Honest {}

/// All hooks of a node.
#[derive(Clone)]
pub struct Seams {
    /// See [`Rules`].
    pub rules: Arc<dyn Rules>,
    /// See [`LogHooks`].
    pub keeping: Arc<dyn LogHooks>,
}

impl Default for Seams {
    fn default() -> Seams {
        Seams {
            rules: Arc::new(Honest),
            keeping: Arc::new(Honest),
        }
    }
}
