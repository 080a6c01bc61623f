//! The subcommands of `kvnode admin` that manage shards.

use std::time::Duration;

use anyhow::anyhow;
use clap::{Args, Subcommand};
use hyper::Method;
use serde_json::{Value, json};

use super::console::{self, Line, encoded};
use crate::client::Client;
use crate::env::{clock, out};

/// How often the progress of moves is checked.
const POLL: Duration = Duration::from_millis(100);
/// How often it is reported.
const REPORT: Duration = Duration::from_secs(5);
/// The deadline of a recovery, which first waits for the lost nodes to respond.
const RECOVERY_MS: u64 = 20_000;

/// Changes to the groups and slots of a cluster.
#[derive(Debug, Subcommand)]
pub(super) enum ShardCommand {
    /// List the groups, their slots and the move in progress.
    Shards {
        /// Also show this key's slot and group.
        #[arg(long)]
        key: Option<String>,
    },
    /// Add a running, empty cluster as a group. It gets slots from `rebalance` or `move`.
    AddGroup {
        /// The group's name. The first group is g1.
        name: String,
        /// Its --cluster: NAME=HOST:HTTPPORT:RAFTPORT,...
        members: String,
    },
    /// Record new addresses for a group, such as after a restore.
    SetGroup {
        /// The group's name.
        name: String,
        /// Its members: NAME=HOST:HTTPPORT:RAFTPORT,...
        members: String,
    },
    /// Move a group's slots to the other groups, and then remove it.
    RemoveGroup {
        /// The group's name.
        name: String,
        /// Whether to wait.
        #[command(flatten)]
        wait: Wait,
    },
    /// Move slots to a group.
    Move {
        /// Slots from 0 to 1023, such as 0-99,512.
        slots: String,
        /// The group's name.
        to: String,
        /// Whether to wait.
        #[command(flatten)]
        wait: Wait,
    },
    /// Give every group the same number of slots.
    Rebalance {
        /// Whether to wait.
        #[command(flatten)]
        wait: Wait,
    },
    /// Replace a lost or fenced group with a restored copy, while the other groups serve.
    ///
    /// Stop the group's old nodes, restore it with `kvnode restore --group NAME --rejoin`, and start the restored node.
    /// Then run this at a node of a group that still serves. Writes to the group since the backup are lost.
    RecoverGroup {
        /// The group's name.
        name: String,
        /// The new nodes: NAME=HOST:HTTPPORT:RAFTPORT,...
        members: String,
        /// Give up the keys of slots that the new nodes have no copy of. With empty nodes, that is all of them.
        #[arg(long)]
        allow_empty: bool,
    },
    /// Remove a lost group and give up all its keys. The other groups take over its slots, empty.
    DiscardGroup {
        /// The group's name.
        name: String,
        /// Whether to wait.
        #[command(flatten)]
        wait: Wait,
    },
}

/// The flag of the commands that move slots.
#[derive(Debug, Args)]
pub(super) struct Wait {
    /// Return without waiting for the slots to move. They move whether or not this command keeps running.
    #[arg(long)]
    no_wait: bool,
}

impl ShardCommand {
    /// Sends the request and prints the response; returns whether it succeeded.
    ///
    /// # Errors
    /// When no node responds.
    pub(super) async fn execute(self, client: &mut Client) -> anyhow::Result<bool> {
        let post = |target: &str, body| Line::Ask(Method::POST, target.to_owned(), Some(body));
        let group = |name: &str| format!("/cluster/groups/{}", encoded(name));
        let (line, wait) = match self {
            ShardCommand::Shards { key } => {
                let query = key
                    .map(|key| format!("?key={}", encoded(&key)))
                    .unwrap_or_default();
                (
                    Line::Ask(Method::GET, format!("/cluster/shards{query}"), None),
                    None,
                )
            }
            ShardCommand::AddGroup { name, members } => (
                post("/cluster/groups", json!({ "name": name, "members": members })),
                None,
            ),
            ShardCommand::SetGroup { name, members } => {
                (post(&group(&name), json!({ "members": members })), None)
            }
            ShardCommand::RemoveGroup { name, wait } => {
                (Line::Ask(Method::DELETE, group(&name), None), Some(wait))
            }
            ShardCommand::Move { slots, to, wait } => (
                post("/cluster/shards/move", json!({ "slots": slots, "to": to })),
                Some(wait),
            ),
            ShardCommand::Rebalance { wait } => (post("/cluster/shards/rebalance", json!({})), Some(wait)),
            ShardCommand::RecoverGroup {
                name,
                members,
                allow_empty,
            } => {
                let body =
                    json!({ "members": members, "allow_empty": allow_empty, "deadline_ms": RECOVERY_MS });
                (post(&format!("{}/recover", group(&name)), body), None)
            }
            ShardCommand::DiscardGroup { name, wait } => {
                let body = json!({ "deadline_ms": RECOVERY_MS });
                (post(&format!("{}/discard", group(&name)), body), Some(wait))
            }
        };
        let accepted = console::carry_out(client, line).await?;
        if accepted && wait.is_some_and(|wait| !wait.no_wait) {
            wait_for_moves(client).await?;
        }
        Ok(accepted)
    }
}

async fn wait_for_moves(client: &mut Client) -> anyhow::Result<()> {
    let (mut reported, mut was_blocked) = (clock::now(), false);
    let lost =
        |why: String| anyhow!("cannot follow the moves, which continue (see `kvnode admin shards`): {why}");
    loop {
        let answer = client.ask(Method::GET, "/cluster/shards", None).await;
        let body = answer.map_err(|error| lost(error.to_string()))?.body;
        let pending = body["pending"].as_u64();
        let pending = pending.ok_or_else(|| lost(body["message"].to_string()))?;
        if pending == 0 {
            return Ok(());
        }
        let blocked = blocked(&body["moving"]);
        if reported.elapsed() >= REPORT || (blocked.is_some() && !was_blocked) {
            was_blocked = blocked.is_some();
            let blocked = blocked.unwrap_or_default();
            out::complain(format_args!("{pending} slots have yet to move{blocked}"));
            reported = clock::now();
        }
        clock::sleep(POLL).await;
    }
}

/// Why the move in progress is blocked, as the end of a progress line.
fn blocked(moving: &Value) -> Option<String> {
    let [slots, from, to, why] = ["slots", "from", "to", "blocked"].map(|field| moving[field].as_str());
    Some(format!(
        "; all wait for slots {} from {} to {}: {}. To cancel that move, move them back; for a group that is lost, \
         see `recover-group` and `discard-group`",
        slots?, from?, to?, why?
    ))
}
