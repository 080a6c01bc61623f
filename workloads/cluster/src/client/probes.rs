//! The runner's own requests to a node: readiness, setup, the state of its replica, and the leader.

use std::net::SocketAddr;

use checker::history::Value;
use ordeal_model::{Bindings, LeaderProbe, Member, Operation, Outcome, Ruling, System};
use serde_json::Value as Json;
use tokio::time::Instant;

use super::bindings::bind_params;
use super::operation::Semantics;
use super::{Client, Wire, response};

/// The OS error for a port on which nothing listens.
const REFUSED: &str = "Connection refused";

/// A node's view of the leadership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Standing {
    /// The leader, according to this node.
    pub leader: Leader,
    /// The node's term or epoch, if it reports one.
    pub term: Option<u64>,
    /// The body of its response.
    pub response: String,
}

/// The leader, according to one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Leader {
    /// The node that was queried.
    Itself,
    /// The node of this name.
    Named(String),
    /// Some other node, which the response does not name.
    Another,
}

impl Client {
    /// Checks whether the node reports that it is ready.
    ///
    /// # Errors
    /// The node's response, or why there was none. `None` if nothing listens on the port.
    pub async fn is_ready(&self, system: &System, mut node: SocketAddr) -> Result<(), Option<String>> {
        if let Some(session) = &self.program {
            return session
                .probe(node, "ready", Json::Null)
                .await
                .map(drop)
                .map_err(Some);
        }
        if let Wire::StdinJson(inside) = &*self.wire {
            let quiet = || Some("no reply to the init message".to_owned());
            return if inside.0.is_ready(node) {
                Ok(())
            } else {
                Err(quiet())
            };
        }
        let Some(ready) = &system.ready else { return Ok(()) };
        let Some(call) = ready.call() else { return Ok(()) };
        if let Some(port) = ready.port {
            node.set_port(port);
        }
        let asked = tokio::time::timeout(
            self.patience,
            self.exchange(node, call.fill(&bind_params(system), false)),
        );
        let answer = match asked.await {
            Ok(Ok(answer)) => answer,
            // Keep the error if the node is listening but rejects the client.
            Ok(Err(lost)) => return Err(Some(lost.error).filter(|error| !error.contains(REFUSED))),
            Err(_) => return Err(Some(format!("no response within {:?}", self.patience))),
        };
        if ready.is_met(&answer, &bind_params(system)) {
            return Ok(());
        }
        Err(Some(format!("it returned {answer}")))
    }

    /// Sends the setup request for a cluster of `nodes` nodes.
    ///
    /// # Errors
    /// The error that the system returned.
    pub async fn set_up(
        &self,
        system: &System,
        setup: &Operation,
        node: SocketAddr,
        nodes: usize,
    ) -> Result<(), String> {
        if let Some(session) = &self.program {
            return session.probe(node, "setup", nodes.into()).await.map(drop);
        }
        let bindings = bind_params(system).text("nodes", nodes.to_string());
        let semantics = Semantics {
            reads_only: false,
            named: false,
        };
        match self.perform(system, node, setup, semantics, bindings).await {
            Outcome::Ok { .. } => Ok(()),
            Outcome::Mismatch { .. } => Err("mismatch".to_owned()),
            Outcome::Fail { error } | Outcome::Info { error } => Err(error),
        }
    }

    /// Asks a node for its position in the log and its state there, as JSON or a string.
    pub async fn replica(
        &self,
        system: &System,
        request: &Operation,
        node: SocketAddr,
    ) -> Result<(u64, String), String> {
        let (applied, state) = if let Some(session) = &self.program {
            let mut response = session.probe(node, "replica", Json::Null).await?;
            (
                response.get("rev").and_then(Json::as_u64),
                response.remove("value"),
            )
        } else {
            let semantics = Semantics {
                reads_only: true,
                named: false,
            };
            match self
                .perform(system, node, request, semantics, bind_params(system))
                .await
            {
                Outcome::Ok { value, rev } => (
                    rev.and_then(|rev| rev.try_into().ok()),
                    value.map(|value| value.to_json()),
                ),
                Outcome::Mismatch { .. } => return Err("mismatch".to_owned()),
                Outcome::Fail { error } | Outcome::Info { error } => return Err(error),
            }
        };
        let (applied, state) = applied
            .zip(state)
            .ok_or("the response has no `rev` or no `value`")?;
        Ok((
            applied,
            state.as_str().map_or_else(|| state.to_string(), str::to_owned),
        ))
    }

    /// Asks `member` for the leader and term. `None` if it gives no recognizable response.
    pub async fn standing(&self, system: &System, probe: &LeaderProbe, member: &Member) -> Option<Standing> {
        if let Some(session) = self.program.as_ref().filter(|session| session.knows_leader) {
            return session.standing(member.client).await;
        }
        let mut defaults = Bindings::new().text("port", member.client.port().to_string());
        if let Some(Ok(index @ 1..)) = member.id.as_str().strip_prefix('n').map(str::parse::<usize>) {
            defaults = (defaults.text("index", index.to_string())).text("index0", (index - 1).to_string());
        }
        // An entry of the system file's `params` overrides a built-in placeholder of the same name, so that a file that
        // defines that name itself keeps its own value.
        let asked = (system
            .params
            .iter()
            .fold(defaults, |bound, (name, text)| bound.text(name, text)))
        .text("node", member.id.as_str())
        .text("address", self.address_of(member));
        let call = probe.call.fill(&asked, false);
        let answer = self.exchange_by(Instant::now() + self.patience, member.client, call);
        let answer = answer.await.ok()?;
        let ruled = response::classify(
            "[leader]",
            &probe.rules,
            &answer,
            ordeal_model::Encoding::String,
            &asked,
        );
        let leader = match ruled {
            Some(Ruling::Done(Outcome::Ok { value: None, .. })) => Leader::Itself,
            Some(Ruling::Done(Outcome::Ok {
                value: Some(Value::Str(name)),
                ..
            })) => Leader::Named(name.to_string()),
            _ => Leader::Another,
        };
        let term = probe
            .term
            .as_ref()
            .and_then(|pointer| answer.number_at(&pointer.fill(&asked)));
        Some(Standing {
            leader,
            term,
            response: answer.text,
        })
    }
}
