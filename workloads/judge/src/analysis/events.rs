//! The nemesis events of a history: the injector's records and the runner's own notes.

use checker::history::{Event, History, Nanos, Value};
use nemesis::{FaultSpec, Record};
use ordeal_model::ReplicaState;
use ordeal_model::recorder::Recorder;
use serde::{Deserialize, Serialize};

use super::audit::Audit;
use super::disk_loss::DiskLoss;

/// The field of a kill's event that has the last file calls of each node that it killed.
pub const LAST_CALLS: &str = "last_calls";
/// The field of a crash's event that is true if the real disk of the results was full.
pub const DISK_FULL: &str = "disk_full";

/// A nemesis event, parsed.
#[expect(clippy::large_enum_variant, reason = "entries are read one at a time")]
pub enum Entry {
    Record(Record),
    Note(Note),
    /// Written by another version of Ordeal.
    Unknown,
    /// Written by another tool.
    Foreign,
}

impl Entry {
    pub fn of(event: &Event) -> Self {
        let json = event.value.to_json();
        if let Ok(record) = Record::deserialize(&json) {
            Self::Record(record)
        } else if let Ok(note) = Note::deserialize(&json) {
            Self::Note(note)
        } else if json.get("event").is_some() {
            Self::Unknown
        } else {
            Self::Foreign
        }
    }
}

/// A violation reported by the online checker. The final check must confirm it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, derive_more::Display)]
#[display("a violation was found{}", self.on_key())]
pub struct Violated {
    /// The key, in histories with keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    key: Option<serde_json::Value>,
    /// When it was seen, in nanoseconds on the run's clock.
    at_ns: u64,
}

impl Violated {
    pub fn new(key: Option<Value>, at: Nanos) -> Self {
        Self {
            key: key.map(|key| key.to_json()),
            at_ns: at.0,
        }
    }

    /// The key, in histories with keys.
    pub fn key(&self) -> Option<Value> {
        self.key.clone().map(Value::from)
    }

    /// ` on key k3`, or nothing.
    pub fn on_key(&self) -> String {
        self.key()
            .map_or_else(String::new, |key| format!(" on key {key}"))
    }

    /// When it was seen.
    pub fn at(&self) -> Nanos {
        Nanos(self.at_ns)
    }
}

/// A node's reported role and term.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// The node.
    pub node: String,
    /// The role that it reports.
    pub role: Role,
    /// Its term or epoch, if it reports one.
    pub term: Option<u64>,
}

/// A node's role in its cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// The node is the leader.
    Leader,
    /// The node is a follower or a candidate.
    Follower,
    /// The node does not respond.
    Silent,
}

/// An event that the runner records alongside those of the nemesis.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Note {
    /// A fault is about to be applied.
    Begin {},
    /// The next fault is injected because of an event. `fault` is the one that waited for it.
    Triggered { fault: FaultSpec, why: String },
    /// A fault could not be applied.
    Refused {
        fault: FaultSpec,
        why: String,
        /// Whether it needed a leader, and no node reported one.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        no_leader: bool,
    },
    /// A fault that the user named was not completed when the load ended.
    Incomplete { why: String },
    /// The liveness probe of a node without a supervisor has failed for this long, while no fault was active.
    Unresponsive {
        node: String,
        lasted_ms: u64,
        why: String,
    },
    /// A recovery audit has ended.
    Audit(Audit),
    /// Written by release 0.4.0: the load ended while a function had been failing at a node for this long.
    Unrecovered {
        node: String,
        function: String,
        lasted_ms: u64,
    },
    /// A fault of a plan took so long to inject or undo that another could not start or end on time.
    Delayed { why: String },
    /// A node's reported role or term changed.
    Standing(Standing),
    /// Two nodes claimed to lead in the same term.
    TwoLeaders(super::leaders::TwoLeaders),
    /// Every node is ready again after a fault.
    Ready {},
    /// A fault that isolated the leader is about to end.
    Isolation(Isolation),
    /// A node reached an assertion of its own for the first time, or failed it.
    Assertion(Assertion),
    /// The messages of the assertions that nodes declared, and that none reached.
    Unreached { assertions: Vec<String> },
    /// A node lost these files in a power failure.
    DiskLoss(DiskLoss),
    /// A node logged that it received a snapshot.
    SnapshotTransfer { node: String },
    /// A step of the workload `exercise`.
    Exercise(ordeal_model::Mark),
    /// What the runner measured while the load was on.
    Measured(Measurements),
    /// The runner was starved of CPU time for much of the last `lasted_ms`.
    Starved { lasted_ms: u64 },
    /// The load ended. `cut_short` is the reason if it ended early.
    LoadOver { cut_short: Option<String> },
    /// The online checker found a violation.
    Violated(Violated),
    /// The run was interrupted.
    CutShort { by: String },
    /// The final heal is complete. `not_ready` lists what had not recovered.
    Healed { not_ready: Vec<String> },
    /// A node was not ready after the final heal.
    Absent { node: String },
    /// At the end of the run, link faults did not apply to all traffic between the nodes.
    Bypassed { why: String },
    /// A node failed an audit while it was suspended, although no fault had paused it.
    Suspended { node: String },
    /// What a scenario's `step` forbids has happened at `node`.
    Forbidden { step: String, node: String },
    /// A step of a scenario has ended. It chose `nodes`, unless it has a `failure`.
    Step {
        scenario: String,
        round: u32,
        step: String,
        nodes: Vec<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        failure: Option<String>,
    },
    /// The run is over.
    Over {
        unread: u64,
        replicas: Vec<ReplicaState>,
    },
}

impl Note {
    /// The reasons of a history's [`Note::Incomplete`] events. Each makes the run inconclusive.
    pub(crate) fn incomplete_faults(history: &History) -> impl Iterator<Item = String> {
        history
            .nemesis_events()
            .iter()
            .filter_map(|event| match Entry::of(event) {
                Entry::Note(Self::Incomplete { why }) => Some(why),
                _ => None,
            })
    }

    /// Records the note as an event called `f`.
    pub fn record(&self, recorder: &Recorder, f: &str) -> Nanos {
        recorder.nemesis(f, serde_json::to_value(self).expect("a note is plain data"))
    }
}

/// A fault isolated the node that the others depend on.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Isolation {
    /// Whether the fault was aimed at the leader.
    pub aimed: bool,
    pub lasted_ms: u64,
    /// The time from the start of the fault until another node took over; `None` if none did.
    pub failover_ms: Option<u64>,
    /// The longest that this run waits for a failover.
    pub limit_ms: u64,
}

/// An assertion that a node reported through the Antithesis SDK.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Assertion {
    pub node: String,
    pub message: String,
    pub failed: bool,
    /// Its file and line.
    pub location: Option<String>,
    /// The details of a failure, as JSON text.
    pub details: Option<String>,
}

impl Assertion {
    /// Its message and details.
    pub fn text(&self) -> String {
        format!("{} {}", self.message, self.details.as_deref().unwrap_or_default())
    }
}

/// Timings of the system, as measured by the runner.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Measurements {
    pub startup_ms: u64,
    /// The longest time from a heal to an acknowledged write.
    pub recovery_ms: Option<u64>,
    /// How long after the last heal errors may continue before they become a finding.
    pub recovery_limit_ms: u64,
    /// The rate, in operations per second, from which the minimums of the run's [`Plan`] were computed.
    pub planned_rate: u64,
    /// Whether the run had a fault from which the system file promises no recovery.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_recovery_promised: bool,
}

/// Every `disk-loss` event of a history, with its time.
pub fn disk_losses(history: &History) -> Vec<(Nanos, DiskLoss)> {
    let events = history.nemesis_events().iter();
    events
        .filter_map(|event| match Entry::of(event) {
            Entry::Note(Note::DiskLoss(loss)) => Some((event.time, loss)),
            _ => None,
        })
        .collect()
}
