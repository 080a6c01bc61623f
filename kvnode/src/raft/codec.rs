//! The encoding of openraft's types in the log, in snapshots and between nodes.
//!
//! postcard writes no field names, so a format is the order of the fields and variants of the types that it encodes.
//! openraft's types may change in any release, so they are never serialised: a field of such a type has
//! `#[serde(with = "codec")]`, which converts it to a layout defined here or in `rpc::codec`. The layouts are released
//! formats, and `tests/cluster/formats.rs` holds their bytes.

use std::collections::{BTreeMap, BTreeSet};

use openraft::EntryPayload;
use openraft::vote::leader_id_std::CommittedLeaderId;
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Entry, LogId, SnapshotMeta, StoredMembership, Vote};
use crate::config::cluster::{NodeId, Peer};
use crate::state::command::Command;

type Membership = openraft::Membership<NodeId, Peer>;

/// Why a value that was decoded is not valid.
pub(crate) type Invalid = &'static str;

/// A type that is serialised through a layout of our own.
pub(crate) trait Encoded: Sized {
    type Layout: Serialize + DeserializeOwned;

    fn encode(&self) -> Self::Layout;

    fn decode(layout: Self::Layout) -> Result<Self, Invalid>;
}

pub(crate) fn serialize<T: Encoded, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
    value.encode().serialize(to)
}

pub(crate) fn deserialize<'de, T: Encoded, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    T::decode(T::Layout::deserialize(from)?).map_err(D::Error::custom)
}

impl<T: Encoded> Encoded for Option<T> {
    type Layout = Option<T::Layout>;

    fn encode(&self) -> Self::Layout {
        self.as_ref().map(T::encode)
    }

    fn decode(layout: Self::Layout) -> Result<Self, Invalid> {
        layout.map(T::decode).transpose()
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct LogIdLayout {
    term: u64,
    index: u64,
}

impl Encoded for LogId {
    type Layout = LogIdLayout;

    fn encode(&self) -> LogIdLayout {
        LogIdLayout {
            term: self.leader_id.term,
            index: self.index,
        }
    }

    fn decode(layout: LogIdLayout) -> Result<Self, Invalid> {
        Ok(LogId::new(CommittedLeaderId::new(layout.term), layout.index))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct VoteLayout {
    term: u64,
    /// The node that was voted for. It is never `None`.
    node: Option<NodeId>,
    /// Whether a quorum has granted it, so that the node is the leader.
    committed: bool,
}

impl Encoded for Vote {
    type Layout = VoteLayout;

    fn encode(&self) -> VoteLayout {
        VoteLayout {
            term: self.leader_id.term,
            node: Some(self.leader_id.voted_for.clone()),
            committed: self.committed,
        }
    }

    fn decode(layout: VoteLayout) -> Result<Self, Invalid> {
        let node = layout.node.ok_or("a vote names no node")?;
        Ok(match layout.committed {
            true => Vote::new_committed(layout.term, node),
            false => Vote::new(layout.term, node),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct MembershipLayout {
    /// One set of voters, or two during a change.
    voters: Vec<BTreeSet<NodeId>>,
    /// Voters and learners.
    nodes: BTreeMap<NodeId, Peer>,
}

impl Encoded for Membership {
    type Layout = MembershipLayout;

    fn encode(&self) -> MembershipLayout {
        MembershipLayout {
            voters: self.get_joint_config().clone(),
            nodes: self
                .nodes()
                .map(|(id, peer)| (id.clone(), peer.clone()))
                .collect(),
        }
    }

    fn decode(layout: MembershipLayout) -> Result<Self, Invalid> {
        Membership::new(layout.voters, layout.nodes)
            .map_err(|_| "a membership has an empty set of voters, or a voter without an address")
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct EntryLayout {
    id: LogIdLayout,
    payload: PayloadLayout,
}

#[derive(Serialize, Deserialize)]
enum PayloadLayout {
    Blank,
    Command(Command),
    Membership(MembershipLayout),
}

impl Encoded for Entry {
    type Layout = EntryLayout;

    fn encode(&self) -> EntryLayout {
        let payload = match &self.payload {
            EntryPayload::Blank => PayloadLayout::Blank,
            // Keys and values are shared, not copied.
            EntryPayload::Normal(command) => PayloadLayout::Command(command.clone()),
            EntryPayload::Membership(membership) => PayloadLayout::Membership(membership.encode()),
        };
        EntryLayout {
            id: self.log_id.encode(),
            payload,
        }
    }

    fn decode(layout: EntryLayout) -> Result<Self, Invalid> {
        let payload = match layout.payload {
            PayloadLayout::Blank => EntryPayload::Blank,
            PayloadLayout::Command(command) => EntryPayload::Normal(command),
            PayloadLayout::Membership(membership) => EntryPayload::Membership(Encoded::decode(membership)?),
        };
        Ok(Entry {
            log_id: Encoded::decode(layout.id)?,
            payload,
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SnapshotMetaLayout {
    last: Option<LogIdLayout>,
    membership_since: Option<LogIdLayout>,
    membership: MembershipLayout,
    /// Written empty, and ignored.
    snapshot_id: String,
}

impl Encoded for SnapshotMeta {
    type Layout = SnapshotMetaLayout;

    fn encode(&self) -> SnapshotMetaLayout {
        SnapshotMetaLayout {
            last: self.last_log_id.encode(),
            membership_since: self.last_membership.log_id().encode(),
            membership: self.last_membership.membership().encode(),
            snapshot_id: String::new(),
        }
    }

    fn decode(layout: SnapshotMetaLayout) -> Result<Self, Invalid> {
        let since = Encoded::decode(layout.membership_since)?;
        Ok(SnapshotMeta {
            last_log_id: Encoded::decode(layout.last)?,
            last_membership: StoredMembership::new(since, Encoded::decode(layout.membership)?),
        })
    }
}
