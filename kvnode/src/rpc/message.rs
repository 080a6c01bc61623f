//! The messages between nodes.

use std::sync::Arc;

use openraft::raft::{AppendEntriesRequest, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse};
use serde::{Deserialize, Serialize};

use super::appended::Appended;
use crate::config::cluster::NodeId;
use crate::raft::log::Room;
use crate::raft::{LogId, SnapshotMeta, TypeConfig, Vote, codec};
use crate::state::command::{Applied, Command};

/// Version of this protocol; nodes of different versions refuse each other.
pub const PROTOCOL: u32 = 6;

/// The first frame on a connection, from the side that connected.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Hello {
    /// [`PROTOCOL`].
    pub protocol: u32,
    /// The cluster's name.
    pub cluster: String,
    /// The connecting node.
    pub from: NodeId,
    /// The intended receiver.
    pub to: NodeId,
    /// The receiver's expected incarnation number, if known.
    pub to_incarnation: Option<u64>,
}

/// The answer to a [`Hello`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Welcome {
    /// The connection is accepted.
    Ready {
        /// The random number in the receiver's data directory.
        incarnation: u64,
    },
    /// The connection is refused, for this reason.
    Refused(String),
}

/// A request from one node to another.
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    /// Raft: entries, or a heartbeat.
    Append(#[serde(with = "codec")] AppendEntriesRequest<TypeConfig>),
    /// Raft: a vote.
    Vote(#[serde(with = "codec")] VoteRequest<TypeConfig>),
    /// Raft: whether a vote would be given.
    PreVote(#[serde(with = "codec")] VoteRequest<TypeConfig>),
    /// Raft: become leader.
    TransferLeader(#[serde(with = "codec")] TransferLeaderRequest<TypeConfig>),
    /// Raft: a snapshot begins; its bytes follow.
    SnapshotBegin {
        /// The leader's vote.
        #[serde(with = "codec")]
        vote: Vote,
        /// The snapshot's metadata.
        #[serde(with = "codec")]
        meta: SnapshotMeta,
    },
    /// The next bytes of the snapshot's file.
    SnapshotBytes(Vec<u8>),
    /// The snapshot is complete: install it.
    SnapshotEnd,
    /// A forwarded client command and its request id. It is never forwarded a second time.
    Propose(Command, Option<Arc<str>>),
    /// Requests a read index. A node that has applied that index may serve reads that began before this
    /// request was sent.
    ReadIndex(Proof),
    /// A forwarded administrative request and its request id. It is never forwarded a second time.
    Admin(Admin, Option<Arc<str>>),
    /// Requests the node's [`Standing`].
    Probe,
    /// The sender's disk space, reported to the leader while it is low.
    Room(Room),
}

/// The reply to a [`Request`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    /// To [`Request::Append`].
    Append(Appended),
    /// To [`Request::Vote`] and [`Request::PreVote`].
    Vote(#[serde(with = "codec")] VoteResponse<TypeConfig>),
    /// To [`Request::TransferLeader`].
    TransferLeader(#[serde(with = "codec")] TransferLeaderResponse<TypeConfig>),
    /// To [`Request::SnapshotBegin`], [`Request::SnapshotBytes`] and [`Request::Room`].
    More,
    /// To [`Request::SnapshotEnd`].
    Snapshot(#[serde(with = "codec")] SnapshotResponse<TypeConfig>),
    /// To [`Request::Propose`].
    Propose(Result<Applied, Refusal>),
    /// To [`Request::ReadIndex`].
    ReadIndex(Result<u64, Refusal>),
    /// To [`Request::Admin`].
    Admin(Result<(), AdminError>),
    /// To [`Request::Probe`].
    Probe(Standing),
    /// The node cannot answer: its Raft core has stopped.
    Failed(String),
}

/// How a leader confirms its leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proof {
    /// A quorum responds after the request. This is safe regardless of clocks.
    Quorum,
    /// A quorum responded within the lease. This is safe only if, over the length of one lease, the nodes' clocks drift
    /// apart by less than that length.
    Lease,
}

/// Why a node did not execute a request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// Nothing was proposed: this node is not the leader. Holds the presumed leader, if any.
    #[error("this node is not the leader")]
    NotLeader(Option<NodeId>),
    /// Leadership could not be confirmed by a quorum in time. Reads only.
    #[error("no quorum responded")]
    NoQuorum,
    /// Nothing was proposed: the disk is full on the leader, or on too many nodes to form a quorum.
    #[error("the disk is full on the leader, or on too many nodes to form a quorum")]
    DiskFull,
    /// Nothing was proposed: the leader has too many requests in flight.
    #[error("the leader has too many requests in flight")]
    Busy,
    /// The command may or may not take effect.
    #[error("{0}")]
    Unknown(String),
    /// Nothing was proposed: the write would exceed the leader's data limit.
    #[error("the data has reached the leader's max_data_bytes")]
    DataFull,
}

/// What a node knows of the cluster it is in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// The random number in its data directory.
    pub incarnation: u64,
    /// Whether it has no log and no snapshot.
    pub pristine: bool,
    /// The incarnation number that its membership records for the requesting node, if any.
    pub expects: Option<u64>,
    /// The log id of that membership, if any. When two members disagree, the later membership is right.
    #[serde(with = "codec")]
    pub members_since: Option<LogId>,
}

impl Standing {
    /// Whether this member expects an incarnation number other than `own`, the requesting node's.
    pub fn is_against(&self, own: u64) -> bool {
        self.expects.is_some_and(|expected| expected != own)
    }
}

/// An administrative request to the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Admin {
    /// Add a node: learner first, then voter.
    Add {
        /// Its name.
        id: NodeId,
        /// `host:port` of its HTTP server.
        http: String,
        /// `host:port` of its Raft server.
        raft: String,
        /// Whether it shall vote once it has caught up.
        voter: bool,
    },
    /// Remove a node.
    Remove {
        /// Its name.
        id: NodeId,
        /// Whether to remove it even if the remaining reachable voters do not form a quorum.
        force: bool,
    },
    /// Transfer leadership.
    Transfer {
        /// The new leader; by default, the most up-to-date voter.
        to: Option<NodeId>,
    },
}

/// Why an administrative request failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum AdminError {
    /// This node does not lead; nothing was done.
    #[error("this node is not the leader")]
    NotLeader(Option<NodeId>),
    /// The request is invalid or would lose the quorum; nothing was done.
    #[error("{0}")]
    Refused(String),
    /// The request was started, and its outcome is unknown.
    #[error("{0}")]
    Unknown(String),
    /// The leader was deposed partway through. Repeating the request at the next leader completes it.
    #[error("{0}")]
    HalfWay(String),
}
