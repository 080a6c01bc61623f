//! Reports of a run: `report.html`, `summary.md`, `junit.xml`, and the verdict for the terminal.
//!
//! All of them open with the same headline, facts and faults, which `headline.rs` produces. [`html`] adds a drawing of
//! the counterexample, charts, node logs and settings. It is one self-contained file, so it can be mailed, attached to
//! a build, and opened from `file://`.
//!
//! Every report is a pure function from a [`ReportInput`] to text, and reads no files or clocks. The exception is
//! `LogLead::read`, which extracts lines from a possibly large log.
//!
//! Invariants:
//! - All text from the system under test, a node or the user passes through `escape` before it reaches a page.
//! - The page's size depends on the number of faults, nodes and operations in the proof, but not on the length of the
//!   history: operations are aggregated in time buckets.
//! - The page, `junit.xml` and the summary agree on the verdict, because all use one assessment.

mod charts;
pub(crate) mod checklist;
mod context;
mod counterexample;
mod details;
pub(crate) mod diagram;
mod divergence;
mod escape;
mod exhibits;
mod figures;
mod headline;
mod html;
mod junit;
mod lanes;
mod life;
mod log_leads;
mod node_lanes;
mod onset;
mod promise;
mod proof;
mod scale;
mod sections;
mod series;
mod shell;
mod subject;
mod summary;
mod verdict;

#[cfg(test)]
mod browser;
pub(crate) mod progress;
#[cfg(test)]
mod samples;
#[cfg(test)]
mod tests;

use checker::Analysis;
use checker::history::{History, Nanos};
use ordeal_judge::node_log::LogExcerpt;
use ordeal_judge::results::Cause;
use ordeal_judge::{Assessment, Availability};
use ordeal_model::Validity;

pub use details::{Details, FollowUp};
pub use escape::{Escaped, markdown};
pub use exhibits::{Captured, Exhibits};
pub(crate) use figures::Figure;
pub use figures::{Figures, figures};
pub use headline::Brief;
pub use html::{html, plot};
pub use junit::{junit, junit_of_one};
pub use log_leads::LogLead;
pub use onset::OnsetDetails;
pub(crate) use ordeal_judge::results::AnomalyRecord;
pub(crate) use ordeal_judge::{count, percent};
pub(crate) use shell::hash_source;
pub use shell::{STYLE, document};
pub use subject::Subject;
pub use summary::summary;

/// The setting that says which nodes have which role of the system file.
pub const ROLES: &str = "roles";

/// The input of every report.
#[derive(Debug, Clone, Copy)]
pub struct ReportInput<'a> {
    /// The recorded history.
    pub history: &'a History,
    /// The checker's result; `None` if the history could not be checked.
    pub analysis: Option<&'a Analysis>,
    /// The other information about the run.
    pub run: &'a RunInfo,
}

/// Information about a run, apart from its history.
#[derive(Debug, Clone, Default)]
pub struct RunInfo {
    /// The system and the workload, as in `kvnode register`.
    pub name: String,
    /// The start time, in RFC 3339 format.
    pub started: String,
    /// The seed for the load and the faults.
    pub seed: Option<u64>,
    /// The length of the run, including the final reads.
    pub length: Nanos,
    /// When the load ended, before the final reads; `None` if that was not recorded.
    pub load_end: Option<Nanos>,
    /// The command that repeats the run.
    pub command: String,
    /// Every setting by name, in display order.
    pub settings: Vec<(String, String)>,
    /// The environment: programs with their versions and hashes, the kernel and the machine.
    pub versions: Vec<(String, String)>,
    /// The nodes of the cluster.
    pub nodes: Vec<NodeReport>,
    /// The role and term that each node reported over time, if the system exposes them.
    pub node_states: Vec<NodeState>,
    /// The faults, in the order in which they were applied.
    pub faults: Vec<FaultSpan>,
    /// Findings that make the run invalid regardless of the history, such as an unexpected crash or diverged replicas.
    pub anomalies: Vec<AnomalyRecord>,
    /// The availability at nodes in a connected majority, which should serve requests despite the faults.
    pub available: Availability,
    /// The cause of the violation, if there is one.
    pub cause: Option<Cause>,
    /// The reasons that the run is inconclusive, one sentence each; empty if it is conclusive.
    pub doubts: Vec<String>,
    /// Notes that do not affect the verdict, such as a fault that this machine cannot inject.
    pub notes: Vec<String>,
    /// The names of the files next to the report, such as `history.jsonl` and `results.json`.
    pub files: Vec<String>,
}

/// One node.
#[derive(Debug, Clone, Default)]
pub struct NodeReport {
    /// Its name.
    pub name: String,
    /// The address at which it served clients.
    pub address: String,
    /// Where its whole log is, relative to the report.
    pub log_path: String,
    /// The relevant lines of its log.
    pub log: LogExcerpt,
}

/// A node's role during an interval.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeState {
    /// The node's name.
    pub node: String,
    /// The start of the interval.
    pub from: Nanos,
    /// The end of the interval.
    pub to: Nanos,
    /// The node's role.
    pub role: Role,
    /// A label for the interval, such as the term.
    pub note: String,
}

/// A node's role in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// The node is the leader.
    Leader,
    /// The node is a follower, or is looking for a leader.
    Follower,
    /// The node did not respond.
    Silent,
}

impl Role {
    pub fn name(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Silent => "silent",
        }
    }
}

/// One fault, from its injection until it was healed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FaultSpan {
    /// The family, such as `partition`, `kill` or `pause`. It determines the colour.
    pub kind: String,
    /// The fault and its targets, such as `partition n1 | n2, n3`.
    pub description: String,
    /// When it became active.
    pub from: Nanos,
    /// When it ended; `None` if it was still active at the end of the run.
    pub to: Option<Nanos>,
    /// Whether a probe confirmed that it took effect.
    pub bit: bool,
    /// What the probes observed while it was active.
    pub seen: String,
    /// Whether a probe confirmed that the cluster had healed after the fault ended.
    pub healed: bool,
    /// What the probes observed after it ended.
    pub seen_healed: String,
}

/// The overall verdict of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RunOutcome {
    /// No violation was found, and the run is conclusive.
    Valid,
    /// No violation was found, but the run is inconclusive.
    Unknown,
    /// A violation or an anomaly was found.
    Invalid,
}

/// The outcome of an operation, for the statistics.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// It succeeded.
    Ok,
    /// A cas found another value, which is also a definite response.
    Mismatch,
    /// It failed and had no effect.
    Fail,
    /// It may or may not have taken effect.
    Unknown,
}

impl ReportInput<'_> {
    /// The time series of all operations.
    fn series(&self) -> series::Series {
        let last = |op: checker::history::Operation<'_>| op.completed_at().unwrap_or(op.invoked_at()).0;
        let faults = self
            .run
            .faults
            .iter()
            .map(|fault| fault.to.unwrap_or(fault.from).0);
        let end = self
            .history
            .operations()
            .map(last)
            .chain(faults)
            .max()
            .unwrap_or(0)
            .max(self.run.length.0);
        let operations = self.history.operations();
        let number = operations.len();
        let load_end = self.run.load_end.map_or(end, |load_end| load_end.0);
        series::Series::of(operations.map(sample), number, end, load_end)
    }

    /// The time series of the operations named `f`, on the same time axis as `whole`.
    fn series_of(&self, f: &str, whole: &series::Series) -> series::Series {
        let number = whole.by_f.get(f).map_or(0, |group| group.counts.total());
        let operations = self.history.operations().filter(|operation| operation.f() == f);
        series::Series::of(operations.map(sample), number as usize, whole.end, whole.end)
    }
}

impl RunOutcome {
    fn of(assessment: &Assessment) -> Self {
        match assessment.validity() {
            Validity::Valid => Self::Valid,
            Validity::Invalid => Self::Invalid,
            Validity::Unknown => Self::Unknown,
        }
    }

    fn word(self) -> &'static str {
        match self {
            Self::Valid => "Valid",
            Self::Invalid => "Invalid",
            Self::Unknown => "Unknown",
        }
    }

    fn mark(self) -> &'static str {
        match self {
            Self::Valid => "✓",
            Self::Invalid => "✗",
            Self::Unknown => "?",
        }
    }
}

impl Outcome {
    /// The word in tables and legends.
    fn word(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Mismatch => "mismatch",
            Self::Fail => "fail",
            Self::Unknown => "unknown",
        }
    }
}

impl FaultSpan {
    /// Maps the kind to one of a fixed set of families, which determines the colour.
    fn family(&self) -> &'static str {
        match self.kind.as_str() {
            "partition" | "flap" => "partition",
            "links" | "delay" | "loss" | "duplicate" | "reorder" | "bandwidth" => "links",
            "kill" | "restart" | "crash-loop" | "power-failure" => "kill",
            "pause" => "pause",
            "disk" | "clock" | "membership" => "inner",
            _ => "other",
        }
    }

    /// A refused fault has no length, and had no effect.
    fn was_injected(&self) -> bool {
        self.bit || self.to != Some(self.from)
    }

    /// Whether it was active at any time in this interval.
    fn touches(&self, from: Nanos, to: Nanos) -> bool {
        self.from <= to && self.to.is_none_or(|end| end >= from)
    }
}

/// The fields of an operation that the statistics need.
fn sample(operation: checker::history::Operation<'_>) -> series::Sample<'_> {
    series::Sample {
        f: operation.f(),
        node: operation.node(),
        outcome: outcome_of(operation),
        error: operation.error(),
        started: operation
            .intended()
            .unwrap_or(operation.invoked_at())
            .min(operation.invoked_at())
            .0,
        completed: operation.completed_at().map(|at| at.0),
    }
}

fn outcome_of(operation: checker::history::Operation<'_>) -> Outcome {
    match operation.outcome() {
        checker::history::Outcome::Ok => Outcome::Ok,
        checker::history::Outcome::Fail if operation.error() == Some("mismatch") => Outcome::Mismatch,
        checker::history::Outcome::Fail => Outcome::Fail,
        checker::history::Outcome::Info => Outcome::Unknown,
    }
}
