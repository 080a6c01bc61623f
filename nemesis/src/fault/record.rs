//! Records of applied and undone faults, for histories and the terminal.

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::fault::FaultSpec;
use crate::fault::effect::Effect;
use crate::fault::link::LinkMatrix;
use crate::fault::node::{EndStatus, NodeId, NodeState};
use crate::fault::probe::{LinkProbe, Probe};

/// Number of a fault within its journal, counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
#[serde(transparent)]
#[display("#{_0}")]
pub struct FaultId(pub u64);

/// An event in the cluster: a fault applied or undone, a node exit, or a failure of the nemesis.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "lowercase")]
pub enum Record {
    /// A fault was applied.
    Applied(Applied),
    /// A fault was undone.
    Undone(Undone),
    /// A node exited unexpectedly.
    Crashed {
        /// The node that exited.
        node: NodeId,
        /// Its exit status, if known.
        status: Option<EndStatus>,
    },
    /// A node exited during a fault that allows it to. It is restarted when the fault is over.
    Ended {
        /// The node that exited.
        node: NodeId,
        /// Its exit status, if known.
        status: Option<EndStatus>,
        /// Why the exit is allowed.
        reason: String,
        /// Whether the fault is certainly the cause. A node with damaged files may have exited for another reason.
        certain: bool,
    },
    /// Background work failed: expiring a fault, toggling a flapping link, or reapplying rules.
    Trouble {
        /// What failed, and why.
        message: String,
    },
}

impl Record {
    /// A reason of [`Record::Ended`]. A correct store may exit for it, although it is not certainly the cause.
    pub const FSYNCS_HELD: &str = "its fsyncs were held";
    /// Another such reason.
    pub const FILES_DAMAGED: &str = "its files were damaged";

    /// The message for an [allowed exit](Record::Ended).
    pub fn as_it_may(node: &NodeId, status: Option<EndStatus>, reason: &str) -> String {
        let how = status.map_or_else(String::new, |status| format!(" with {status}"));
        format!("{node} exited{how}, which is allowed because {reason}")
    }
}

/// A fault that was applied, with the result of verifying it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Display)]
#[display("{id} {fault}: {description}{}", self.doubt())]
pub struct Applied {
    /// The ID to undo it with.
    pub id: FaultId,
    /// The requested fault.
    pub fault: FaultSpec,
    /// The affected nodes: `n1, n2 | n3, n4, n5`.
    pub description: String,
    /// The changes to each link, process, disk and clock.
    pub effect: Effect,
    /// The probes that verified the fault.
    pub seen: Vec<Probe>,
    /// True if the fault took effect: every probe matched, and it was not [idle](Self::idle).
    pub bit: bool,
    /// True if all its targets were already dead, paused or cut off.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub idle: bool,
    /// True if nothing remains to be undone (a restart).
    pub over: bool,
    /// Milliseconds between the injection and this record, which is made after verification.
    #[serde(default)]
    pub took_ms: u64,
}

/// A fault that was undone, with the result of verifying that.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Display)]
#[display("{id} {fault}: {description} undone{}", if self.healed { "" } else { " (NOT healed)" })]
pub struct Undone {
    /// The fault's ID.
    pub id: FaultId,
    /// The fault that was undone.
    pub fault: FaultSpec,
    /// The nodes that it had affected.
    pub description: String,
    /// The probes that verified the undo.
    pub seen: Vec<Probe>,
    /// True if every probe matched the expected state, which includes the faults that are still active.
    pub healed: bool,
}

/// The result of undoing all faults and verifying the whole cluster.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Healed {
    /// The faults that were undone.
    pub undone: Vec<Undone>,
    /// Probes of every link and every process.
    pub seen: Vec<Probe>,
    /// True if every link carries packets and every node that the nemesis killed or paused is running again.
    pub healed: bool,
}

/// A snapshot of the cluster's state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Status {
    /// The backend's name, such as `lab` or `docker`.
    pub backend: String,
    /// The leader, if the cluster reports one.
    pub leader: Option<NodeId>,
    /// The process state of each node.
    pub nodes: Vec<(NodeId, NodeState)>,
    /// The desired state of each link.
    pub links: LinkMatrix,
    /// A fresh probe of every link.
    pub reach: Vec<LinkProbe>,
    /// The active faults.
    pub faults: Vec<InForce>,
}

/// An active fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct InForce {
    /// The fault's ID.
    pub id: FaultId,
    /// The requested fault.
    pub fault: FaultSpec,
    /// The affected nodes.
    pub description: String,
    /// Milliseconds since it was applied, or since it was found in the journal.
    pub since_ms: u64,
    /// Milliseconds until it expires, if it has a duration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_ms: Option<u64>,
}

impl Applied {
    /// A suffix for messages that says the fault had no effect. Empty if it took effect.
    pub fn doubt(&self) -> &'static str {
        match (self.bit, self.idle) {
            (true, _) => "",
            (false, false) => " (had NO effect)",
            (false, true) => " (had NO effect: its targets were already dead, paused or cut off)",
        }
    }
}
