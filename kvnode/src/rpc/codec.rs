//! The layouts of Raft's own messages in protocol 6. [`crate::raft::codec`] says why they are not openraft's.

use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use serde::{Deserialize, Serialize};

use crate::config::cluster::NodeId;
use crate::raft::codec::{Encoded, EntryLayout, Invalid, LogIdLayout, VoteLayout};
use crate::raft::{TypeConfig, Vote};

#[derive(Serialize, Deserialize)]
pub(crate) struct AppendLayout {
    vote: VoteLayout,
    previous: Option<LogIdLayout>,
    entries: Vec<EntryLayout>,
    committed: Option<LogIdLayout>,
}

impl Encoded for AppendEntriesRequest<TypeConfig> {
    type Layout = AppendLayout;

    fn encode(&self) -> AppendLayout {
        AppendLayout {
            vote: self.vote.encode(),
            previous: self.prev_log_id.encode(),
            entries: self.entries.iter().map(Encoded::encode).collect(),
            committed: self.leader_commit.encode(),
        }
    }

    fn decode(layout: AppendLayout) -> Result<Self, Invalid> {
        Ok(AppendEntriesRequest {
            vote: Encoded::decode(layout.vote)?,
            prev_log_id: Encoded::decode(layout.previous)?,
            entries: layout
                .entries
                .into_iter()
                .map(Encoded::decode)
                .collect::<Result<_, _>>()?,
            leader_commit: Encoded::decode(layout.committed)?,
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct BallotLayout {
    vote: VoteLayout,
    last: Option<LogIdLayout>,
    /// Whether the leader of the previous term asked for this election, so that its lease does not count.
    transfer: bool,
}

impl Encoded for VoteRequest<TypeConfig> {
    type Layout = BallotLayout;

    fn encode(&self) -> BallotLayout {
        BallotLayout {
            vote: self.vote.encode(),
            last: self.last_log_id.encode(),
            transfer: self.leadership_transfer_from.is_some(),
        }
    }

    fn decode(layout: BallotLayout) -> Result<Self, Invalid> {
        let vote = Vote::decode(layout.vote)?;
        Ok(VoteRequest {
            // The layout does not name that leader. The candidate stands in for it until `Service::vote` fills it in.
            leadership_transfer_from: layout.transfer.then(|| vote.clone()),
            vote,
            last_log_id: Encoded::decode(layout.last)?,
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct BallotReplyLayout {
    vote: VoteLayout,
    granted: bool,
    last: Option<LogIdLayout>,
}

impl Encoded for VoteResponse<TypeConfig> {
    type Layout = BallotReplyLayout;

    fn encode(&self) -> BallotReplyLayout {
        BallotReplyLayout {
            vote: self.vote.encode(),
            granted: self.vote_granted,
            last: self.last_log_id.encode(),
        }
    }

    fn decode(layout: BallotReplyLayout) -> Result<Self, Invalid> {
        Ok(VoteResponse {
            vote: Encoded::decode(layout.vote)?,
            vote_granted: layout.granted,
            last_log_id: Encoded::decode(layout.last)?,
        })
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct TransferLayout {
    from: VoteLayout,
    to: NodeId,
    last: Option<LogIdLayout>,
}

impl Encoded for TransferLeaderRequest<TypeConfig> {
    type Layout = TransferLayout;

    fn encode(&self) -> TransferLayout {
        TransferLayout {
            from: self.from_leader().encode(),
            to: self.to_node_id().clone(),
            last: self.last_log_id().map(Encoded::encode),
        }
    }

    fn decode(layout: TransferLayout) -> Result<Self, Invalid> {
        let (from, last) = (Encoded::decode(layout.from)?, Encoded::decode(layout.last)?);
        Ok(TransferLeaderRequest::new(from, layout.to, last))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum TransferErrorLayout {
    VoteChanged {
        expected: VoteLayout,
        actual: VoteLayout,
    },
    LogNotFlushed {
        expected: Option<LogIdLayout>,
        actual: Option<LogIdLayout>,
    },
}

impl Encoded for TransferLeaderResponse<TypeConfig> {
    type Layout = Result<(), TransferErrorLayout>;

    fn encode(&self) -> Self::Layout {
        match self {
            Ok(()) => Ok(()),
            Err(TransferLeaderError::VoteChanged { expected, actual }) => {
                Err(TransferErrorLayout::VoteChanged {
                    expected: expected.encode(),
                    actual: actual.encode(),
                })
            }
            Err(TransferLeaderError::LogNotFlushed { expected, actual }) => {
                Err(TransferErrorLayout::LogNotFlushed {
                    expected: expected.encode(),
                    actual: actual.encode(),
                })
            }
        }
    }

    fn decode(layout: Self::Layout) -> Result<Self, Invalid> {
        Ok(match layout {
            Ok(()) => Ok(()),
            Err(TransferErrorLayout::VoteChanged { expected, actual }) => {
                Err(TransferLeaderError::VoteChanged {
                    expected: Encoded::decode(expected)?,
                    actual: Encoded::decode(actual)?,
                })
            }
            Err(TransferErrorLayout::LogNotFlushed { expected, actual }) => {
                Err(TransferLeaderError::LogNotFlushed {
                    expected: Encoded::decode(expected)?,
                    actual: Encoded::decode(actual)?,
                })
            }
        })
    }
}

impl Encoded for SnapshotResponse<TypeConfig> {
    type Layout = VoteLayout;

    fn encode(&self) -> VoteLayout {
        self.vote.encode()
    }

    fn decode(layout: VoteLayout) -> Result<Self, Invalid> {
        Encoded::decode(layout).map(SnapshotResponse::new)
    }
}
