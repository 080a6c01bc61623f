//! Sends the requests of an operator action.

use std::net::SocketAddr;

use ordeal_model::{Bindings, Operation, Outcome, System};
use serde_json::Value as Json;

use super::Client;
use super::operation::Semantics;

impl Client {
    /// Sends `request` to the node at `node`. Returns the value that an `ok` rule locates, as text.
    pub async fn act(
        &self,
        system: &System,
        request: &Operation,
        node: SocketAddr,
        bindings: Bindings<'_>,
    ) -> Result<String, String> {
        let semantics = Semantics {
            reads_only: false,
            named: false,
        };
        match self.perform(system, node, request, semantics, bindings).await {
            Outcome::Ok { value, .. } => Ok(value.map(|value| text(&value.to_json())).unwrap_or_default()),
            Outcome::Mismatch { .. } => Err("mismatch".to_owned()),
            Outcome::Fail { error } | Outcome::Info { error } => Err(error),
        }
    }

    /// Sends a request that is not part of the workload to the client program. Returns its `value` as text.
    pub(crate) async fn ask_program(&self, node: SocketAddr, f: &str, value: Json) -> Result<String, String> {
        let session = self.program.as_ref().ok_or("the system has no client program")?;
        let response = session.probe(node, f, value).await?;
        Ok(response.get("value").map(text).unwrap_or_default())
    }
}

fn text(json: &Json) -> String {
    json.as_str().map_or_else(|| json.to_string(), str::to_owned)
}
