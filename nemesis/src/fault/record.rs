//! Records of applied and undone faults, as the public methods of [`Nemesis`](crate::Nemesis) return them.
//!
//! These types are frozen copies of the ones that Ordeal uses, with the same JSON.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::fault::effect::Effect;
use crate::fault::link::LinkMatrix;
use crate::fault::node::{EndStatus, NodeId, NodeState};
use crate::fault::probe::{LinkProbe, Probe};
use crate::fault::{Fault, events};

pub use events::FaultId;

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
    /// The message for an [allowed exit](Record::Ended).
    pub fn as_it_may(node: &NodeId, status: Option<EndStatus>, reason: &str) -> String {
        events::Record::as_it_may(node, status, reason)
    }
}

/// A fault that was applied, with the result of verifying it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Applied {
    /// The ID to undo it with.
    pub id: FaultId,
    /// The requested fault.
    pub fault: Fault,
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
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Undone {
    /// The fault's ID.
    pub id: FaultId,
    /// The fault that was undone.
    pub fault: Fault,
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
    pub fault: Fault,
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
        events::doubt(self.bit, self.idle)
    }
}

impl fmt::Display for Applied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {}", self.id, self.fault, self.description)?;
        f.write_str(self.doubt())
    }
}

impl fmt::Display for Undone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {} undone", self.id, self.fault, self.description)?;
        f.write_str(if self.healed { "" } else { " (NOT healed)" })
    }
}

/// Defines the conversion to a released struct: the listed fields are moved, and `$changed` is converted.
macro_rules! release {
    ($($name:ident { $($field:ident),* ; $changed:ident: $convert:expr })*) => {$(
        impl events::$name {
            pub(crate) fn released(self) -> $name {
                $name { $($field: self.$field,)* $changed: $convert(self.$changed) }
            }
        }
    )*};
}

release! {
    Applied { id, description, effect, seen, bit, idle, over, took_ms; fault: |it| Fault::from(&it) }
    Undone { id, description, seen, healed; fault: |it| Fault::from(&it) }
    InForce { id, description, since_ms, left_ms; fault: |it| Fault::from(&it) }
    Healed { seen, healed; undone: |all| each(all, events::Undone::released) }
    Status { backend, leader, nodes, links, reach; faults: |all| each(all, events::InForce::released) }
}

fn each<A, B>(all: Vec<A>, convert: fn(A) -> B) -> Vec<B> {
    all.into_iter().map(convert).collect()
}

impl events::Record {
    pub(crate) fn released(self) -> Record {
        match self {
            Self::Applied(applied) => Record::Applied(applied.released()),
            Self::Undone(undone) => Record::Undone(undone.released()),
            Self::Crashed { node, status } => Record::Crashed { node, status },
            Self::Ended {
                node,
                status,
                reason,
                certain,
            } => Record::Ended {
                node,
                status,
                reason,
                certain,
            },
            Self::Trouble { message } => Record::Trouble { message },
        }
    }
}
