//! A follower's reply to entries or a heartbeat. It names no log id that the leader knows from its request.

use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use serde::{Deserialize, Serialize};

use crate::raft::{LogId, TypeConfig, Vote, codec};

/// The reply to [`Request::Append`](super::message::Request::Append).
#[derive(Debug, Serialize, Deserialize)]
pub enum Appended {
    /// The log is on disk up to the end of the request.
    Success,
    /// The log is on disk up to this entry of the request.
    PartialSuccess(#[serde(with = "codec")] Option<LogId>),
    /// The follower lacks the entry before those of the request.
    Conflict,
    /// The follower has seen a later election.
    HigherVote(#[serde(with = "codec")] Vote),
}

/// The entry before those of a request, and the last one that the request covers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Span {
    previous: Option<LogId>,
    last: Option<LogId>,
}

impl Span {
    pub(crate) fn of(request: &AppendEntriesRequest<TypeConfig>) -> Span {
        let previous = request.prev_log_id;
        let last = request.entries.last().map(|entry| entry.log_id).or(previous);
        Span { previous, last }
    }
}

impl Appended {
    /// The reply for openraft's result on the follower.
    pub(crate) fn from_result(result: AppendResult<TypeConfig>, span: Span) -> Appended {
        match result {
            Ok(last) if last == span.last => Appended::Success,
            Ok(last) => Appended::PartialSuccess(last),
            Err(AppendError::Conflict { .. }) => Appended::Conflict,
            Err(AppendError::HigherVote(vote)) => Appended::HigherVote(vote),
        }
    }

    /// openraft's result on the leader. `None` for a conflict with the start of the log, which cannot occur.
    pub(crate) fn into_result(self, span: Span) -> Option<AppendResult<TypeConfig>> {
        Some(match self {
            Appended::Success => Ok(span.last),
            Appended::PartialSuccess(last) => Ok(last),
            Appended::Conflict => Err(AppendError::Conflict {
                log_id: span.previous?,
                hint: None,
            }),
            Appended::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}
