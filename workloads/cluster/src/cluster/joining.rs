//! Starts the nodes one after another, for a system whose nodes join a running cluster.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use checker::history::Value;
use nemesis::backend::lab::startup_clock;
use nemesis::{Backend, NodeId};
use ordeal_model::{Invocation, Outcome, System};

use super::{Cluster, LeaderProber, Member};
use crate::client::Client;

/// How long to wait for a leader before starting the next node anyway. The wait is limited because some systems elect
/// no leader until a majority of the nodes is running.
const ELECTION: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(100);

impl Cluster {
    /// Starts each deferred node once the node before it is ready and there is a leader to join. Later calls do nothing.
    pub(super) async fn start_in_turn(
        &self,
        system: &System,
        client: &Client,
        within: Duration,
    ) -> Result<()> {
        let deferred = std::mem::take(&mut *self.roles.deferred.lock());
        let mut previous = NodeId::numbered(1);
        for node in deferred {
            if let Some(member) = self.serving().iter().find(|member| member.id == previous) {
                let ready = self.await_member(system, client, member, within, startup_clock() + within);
                ready.await.map_err(|error| {
                    anyhow::anyhow!("{error:#}\n{node} was waiting for it; if a node is ready only once the others run, set `start_in_turn = false` in [node]")
                })?;
            }
            await_leader(system, client, &self.members, self.roles.allows_extra_key).await;
            self.lab()
                .context("only the lab starts nodes in turn")?
                .backend()
                .start(&node)?;
            previous = node;
        }
        Ok(())
    }
}

/// Waits for a leader that a node can join. `may_write` says whether the workload tolerates a write of an extra key.
pub(super) async fn await_leader(system: &System, client: &Client, members: &[Member], may_write: bool) {
    let deadline = Instant::now() + ELECTION;
    while !may_have_leader(system, client, members, may_write).await && Instant::now() < deadline {
        tokio::time::sleep(POLL).await;
    }
}

/// Whether the cluster appears to have a leader. Asks the nodes if the system file defines a leader request, and
/// otherwise tries a write. Returns true if neither check is possible.
async fn may_have_leader(system: &System, client: &Client, members: &[Member], may_write: bool) -> bool {
    if let Some(prober) = LeaderProber::of(system, client, members) {
        return prober
            .leaders(ELECTION)
            .await
            .iter()
            .any(|(_, leader)| leader.is_ok());
    }
    let write = Invocation::new("set", "ordeal-start", Value::Int(0));
    !may_write
        || matches!(
            client.invoke(system, members[0].client, &write).await,
            Outcome::Ok { .. }
        )
}
