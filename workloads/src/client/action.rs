//! Sends the requests of an operator action.

use std::net::SocketAddr;

use super::{Client, Semantics};
use crate::system::{Bindings, Operation, Outcome, System};

impl Client {
    /// Sends `request` to the node at `node`. Fails with the reason unless an `ok` rule matches.
    pub(crate) async fn act(
        &self,
        system: &System,
        request: &Operation,
        node: SocketAddr,
        bindings: Bindings<'_>,
    ) -> Result<(), String> {
        let semantics = Semantics {
            reads_only: false,
            named: false,
        };
        match self.perform(system, node, request, semantics, bindings).await {
            Outcome::Ok { .. } => Ok(()),
            Outcome::Mismatch { .. } => Err("mismatch".to_owned()),
            Outcome::Fail { error } | Outcome::Info { error } => Err(error),
        }
    }
}
