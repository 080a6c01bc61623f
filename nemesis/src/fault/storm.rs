//! The parts that a storm is made of.

use serde::{Deserialize, Serialize};

/// Something that a [storm](super::FaultKind::Storm) does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display(rename_all = "kebab-case")]
#[serde(rename_all = "kebab-case")]
pub enum StormPart {
    /// Each round cuts the leader off from a new bare majority.
    Partition,
    /// Some cuts drop packets in only one direction.
    OneWay,
    /// Some cuts leave a node that reaches both sides.
    Bridge,
    /// The TCP packets that a cut stops arrive when it ends. Only the lab's switch can do this.
    Hold,
    /// All links have a small delay.
    Delay,
    /// Some rounds pause a node outside the majority.
    Pause,
    /// Some rounds kill nodes, and start them again at once.
    Kill,
    /// Some rounds restart all nodes.
    KillAll,
    /// Nodes are killed before and after each kind of rename, truncation and deletion, and must then lead.
    KillAtSave,
    /// Some rounds have no partition.
    Rest,
    /// Any connection between two nodes may stall in one direction, for one to six times as long as a failover takes.
    LateConnection,
    /// Some rounds ask the leader to transfer its leadership, and the next partition may interrupt the transfer.
    Handover,
    /// Some rounds remove a member and add it again, just before the next partition.
    MemberChange,
}
