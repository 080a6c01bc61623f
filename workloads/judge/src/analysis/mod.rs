//! The facts of a run, read from its history: its faults, situations, coverage, and what became of each write.
//!
//! The runner records, as nemesis events, each fault, what the probes saw, and where its phases end. So a run can be
//! analyzed again later, even one that was killed half-way. `judge` turns these facts into a verdict.

pub(crate) mod audit;
mod availability;
pub(crate) mod balances;
pub(crate) mod consistency;
pub(crate) mod coverage;
pub(crate) mod disk_loss;
pub(crate) mod events;
pub(crate) mod exercise;
pub(crate) mod failovers;
pub(crate) mod fates;
pub(crate) mod faults;
pub(crate) mod leaders;
#[cfg(test)]
pub(crate) mod made_up;
pub(crate) mod metadata;
mod missing_commits;
pub(crate) mod numbers;
pub(crate) mod operations;
mod restarts;
pub(crate) mod rule;
pub(crate) mod sessions;
mod situations;
pub(crate) mod summary;
pub(crate) mod timeline;
pub(crate) mod versions;

pub(crate) use crate::results::AnomalyRecord;
pub use audit::{Audit, FailingRequest, Reply, error_kind};
pub use availability::Availability;
pub use coverage::{Coverage, DEPENDENCIES, FEWEST_OPERATIONS, SKIPPED};
pub use disk_loss::DiskLoss;
pub use events::{Assertion, Entry, Isolation, Measurements, Note, Role, Standing, Violated, disk_losses};
pub use fates::Backlog;
pub use faults::FaultLog;
pub(crate) use faults::FaultRecord;
pub(crate) use faults::bypassed_links;
pub use missing_commits::missing_commits;
pub use numbers::{count, percent, shortened};
pub use operations::is_mutation;
pub use summary::Conduct;
pub use timeline::Timeline;

use std::collections::BTreeMap;

use nemesis::FaultKind;
use serde::{Deserialize, Serialize};

/// The field of a history's header that lists the nodes that run the user's own code, if some do not.
pub const OWN_NODES: &str = "own_nodes";
/// The phase in which faults are injected.
pub const LOAD: &str = "load";
/// The phase after the final heal.
pub const FINAL: &str = "final";

/// What a run must do to be conclusive. It is stored as `plan` in the history's header.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// The fault families, each of which must take effect.
    pub faults: Vec<String>,
    /// The minimum count of each operation in each phase.
    pub minimum: Vec<Minimum>,
    /// Whether membership must change. A workload about membership tests nothing otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub churn: bool,
    /// Whether each node should have served clients.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub everywhere: bool,
    /// Whether one node serves all clients, and another must take over when it fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub takes_over: bool,
    /// Whether a fault that waits for a failover must see one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fails_over: bool,
    /// How many replicas must be compared at the end; 0 if the system does not report replica state.
    #[serde(default, skip_serializing_if = "is_none")]
    pub replicas: usize,
    /// Whether no fault was asked for.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_calm: bool,
    /// The scenarios, each of which must run to its end.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scenarios: Vec<String>,
    /// The nodes of each role that only some nodes have.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub roles: BTreeMap<String, Vec<String>>,
    /// The system file's own faults that damage files, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub damages: BTreeMap<String, FaultKind>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub longest_timeout_ms: Option<u64>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde asks so")]
fn is_none(count: &usize) -> bool {
    *count == 0
}

/// The minimum number of successful operations of one kind in one phase.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Minimum {
    /// The name of the phase, as used in messages.
    pub phase: String,
    /// The operation.
    pub f: String,
    /// How many `ok` (a definite mismatch counts too).
    pub ok: u64,
}

/// The field of a history's header that lists the roles with `operator = true`.
pub const OPERATORS: &str = "operators";
/// Families of faults after which a correct system may refuse to serve until it is repaired.
pub const NEEDS_REPAIR: [&str; 5] = ["damage", "wipe", "bit-flip", "disk-full", "disk-error"];
