//! The trait that each protocol implements.

use std::net::SocketAddr;

use ordeal_model::{Answer, Call};

/// Carries requests to nodes.
pub(crate) trait Transport {
    /// Sends one request to `node` and returns its complete response. There is no timeout: the caller sets a
    /// deadline and drops the future.
    ///
    /// # Errors
    /// If there was no complete response. The error says whether the request may have reached the node.
    fn exchange(&self, node: SocketAddr, call: Call) -> impl Future<Output = Result<Answer, Lost>> + Send;
}

/// A request that got no complete response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Lost {
    /// Whether anything of the request may have reached the node.
    pub sent: bool,
    /// The error message.
    pub error: String,
}

impl Lost {
    /// The request was never written.
    pub(crate) fn unsent(error: impl ToString) -> Self {
        Self {
            sent: false,
            error: error.to_string(),
        }
    }

    /// The request was written, or part of it.
    pub(crate) fn underway(error: impl ToString) -> Self {
        Self {
            sent: true,
            error: error.to_string(),
        }
    }
}
