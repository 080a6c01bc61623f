//! Why a request failed, in whichever group it was served.

use serde::{Deserialize, Serialize};

use super::service::{ReadError, WriteError};
use crate::state::control::Rejection;
use crate::state::table::GroupId;

/// Why a request failed. Only with `Write` may the request still have taken effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum RouteError {
    #[error(transparent)]
    Write(#[from] WriteError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("index {0} was not applied on this node before the deadline")]
    Behind(u64),
    /// The group that was asked does not serve the slot, and names the one to ask. A client sees this if no group
    /// served the slot before its deadline.
    #[error("a slot is being handed over between groups, and the deadline passed first: retry")]
    Elsewhere(GroupId),
    /// No member of a group took the request.
    #[error("{0}")]
    Unreachable(String),
    #[error(transparent)]
    Rejected(Rejection),
    /// The group's state disagrees with the rest of the cluster, for this reason.
    #[error("{0}")]
    Fenced(String),
}

impl RouteError {
    /// An error for an invalid administrative request.
    pub(crate) fn refused(why: impl Into<String>) -> RouteError {
        RouteError::Rejected(Rejection::Refused(why.into()))
    }
}

impl From<Rejection> for RouteError {
    fn from(rejection: Rejection) -> RouteError {
        match rejection {
            Rejection::Elsewhere(group) => RouteError::Elsewhere(group),
            other => RouteError::Rejected(other),
        }
    }
}
