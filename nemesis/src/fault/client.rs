//! Faults of clients, and of their connections to nodes.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::duration::Span;

/// What happens to a node's clients, or to some of their requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
#[non_exhaustive]
pub enum ClientFault {
    /// The node's response is dropped, and the connection is closed.
    LostReply,
    /// The connection is closed after a part of the request, or after all of it but before the response.
    HangUp,
    /// Both sides receive a TCP reset.
    ConnectionReset,
    /// The request is held back, and is delivered even if its client has given up.
    LateRequest {
        /// How long it is held.
        delay: Span,
    },
    /// The node's response to another node is dropped, and their connection is reset. It needs the lab's switch.
    LostReplyToNode,
    /// All client programs but one are stopped in the middle of their operations, and later go on.
    Pause,
}

impl ClientFault {
    /// The name by which users select it.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::LostReply | Self::LostReplyToNode => "lost-reply",
            Self::HangUp => "hang-up",
            Self::ConnectionReset => "connection-reset",
            Self::LateRequest { .. } => "late-request",
            Self::Pause => "pause-client",
        }
    }
}

impl fmt::Display for ClientFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LostReply => f.write_str("replies are lost"),
            Self::LostReplyToNode => f.write_str("replies to other nodes are lost"),
            Self::HangUp => f.write_str("hang up in mid-request"),
            Self::ConnectionReset => f.write_str("connections are reset"),
            Self::LateRequest { delay } => write!(f, "requests are {delay} late"),
            Self::Pause => f.write_str("all but one are paused"),
        }
    }
}
