//! Finds out whether a system is sharded.

use std::sync::Arc;

use checker::history::Value;
use ordeal_cluster::{Client, Router};
use ordeal_model::{Invocation, Member, Outcome, System};

use super::row;

/// The most keys that are written to see whether a node serves only some of them.
const KEYS_PER_NODE: usize = 20;

/// A client that follows each key to its node, if the first of `members` turns out to be one shard of several.
pub(super) async fn client_for(system: &System, client: &Client, members: &[&Member]) -> Option<Client> {
    if members.len() < 2 || !system.sends_on() || !system.operation.contains_key("set") {
        return None;
    }
    let router = Arc::new(Router::new(
        members.iter().map(|it| (it.id.to_string(), it.client)).collect(),
    ));
    let client = client.clone().routed(router.clone());
    for key in 0..KEYS_PER_NODE * members.len() {
        let write = Invocation::new("set", format!("doctor-shard-{key}"), Value::Int(1));
        if let Outcome::Info { .. } = client.invoke(system, members[0].client, &write).await {
            break;
        }
        if router.is_sharded() {
            row("✓", "sharded", "clients follow each key to its node");
            return Some(client);
        }
    }
    None
}
