//! Faults of clients, and of their connections to nodes.

use serde::{Deserialize, Serialize};

use units::Span;

/// What happens to a node's clients, or to some of their requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum ClientFault {
    /// The node's response is dropped, and the connection is closed.
    #[display("replies are lost")]
    LostReply,
    /// The connection is closed after a part of the request, or after all of it but before the response.
    #[display("hang up in mid-request")]
    HangUp,
    /// Both sides receive a TCP reset.
    #[display("connections are reset")]
    ConnectionReset,
    /// The request is held back, and is delivered even if its client has given up.
    #[display("requests are {delay} late")]
    LateRequest {
        /// How long it is held.
        delay: Span,
    },
    /// The node's response to another node is dropped, and their connection is reset. It needs the lab's switch.
    #[display("replies to other nodes are lost")]
    LostReplyToNode,
    /// All client programs but one are stopped in the middle of their operations, and later go on.
    #[display("all but one are paused")]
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
