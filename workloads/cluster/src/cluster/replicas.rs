//! Compares the state of the replicas at the end of a run.

use std::time::{Duration, Instant};

use ordeal_model::{Operation, ReplicaState, StateProbe, System};
use sha2::{Digest, Sha256};

use super::{Cluster, Member, READY_EVERY};
use crate::client::Client;

/// The longest state that is kept as it is, in bytes. A longer one is replaced by its digest.
const LONGEST_STATE: usize = 64;

impl Cluster {
    /// Polls the replicas through `[state]` until all report the same applied index or `patience` expires, and
    /// returns their states.
    pub(crate) async fn replica_states(
        &self,
        system: &System,
        client: &Client,
        patience: Duration,
    ) -> Vec<ReplicaState> {
        let Some(probe) = &system.state else {
            return Vec::new();
        };
        level(&self.members, patience, |member| get_state(probe, client, member)).await
    }

    /// The request of `[replica]`. It may read all data, so it is not sent to a cluster that others use.
    pub fn replica_request<'a>(&self, system: &'a System) -> Option<&'a Operation> {
        system.replica.as_ref().filter(|_| !self.outlives_run())
    }

    /// How many replicas [`Self::compare_replicas`] asks.
    pub fn compared_replicas(&self, system: &System) -> usize {
        match self.replica_request(system) {
            Some(_) => self.serving().len(),
            None => system.state.as_ref().map_or(0, |_| self.members.len()),
        }
    }

    /// Like [`Self::replica_states`], through `[replica]` if the file has that.
    pub async fn compare_replicas(
        &self,
        system: &System,
        client: &Client,
        limit: Duration,
    ) -> Vec<ReplicaState> {
        match self.replica_request(system) {
            Some(_) => states_of(self.serving(), system, client, limit).await,
            None => self.replica_states(system, client, limit).await,
        }
    }
}

/// The states of `members`, through `[replica]` or else `[state]`, once they are level or after `limit`.
pub async fn states_of(
    members: &[Member],
    system: &System,
    client: &Client,
    limit: Duration,
) -> Vec<ReplicaState> {
    match (&system.replica, &system.state) {
        (Some(request), _) => {
            let ask = |member: &Member| {
                let node = member.client;
                async move {
                    let (applied, state) = client.replica(system, request, node).await.ok()?;
                    Some((applied, short(state)))
                }
            };
            level(members, limit, ask).await
        }
        (None, Some(probe)) => level(members, limit, |member| get_state(probe, client, member)).await,
        (None, None) => Vec::new(),
    }
}

async fn get_state(probe: &StateProbe, client: &Client, member: &Member) -> Option<(u64, String)> {
    let (200, body) = client.get(member.client, &probe.path).await.ok()? else {
        return None;
    };
    let hash = body.pointer(&probe.hash)?;
    let hash = hash.as_str().map_or_else(|| hash.to_string(), str::to_owned);
    Some((body.pointer(&probe.applied)?.as_u64()?, hash))
}

fn short(state: String) -> String {
    if state.len() <= LONGEST_STATE {
        return state;
    }
    Sha256::digest(state)[..8]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

/// Asks every member until all report the same applied index, or for as long as `limit`.
async fn level<'a, F: Future<Output = Option<(u64, String)>>>(
    members: &'a [Member],
    limit: Duration,
    ask: impl Fn(&'a Member) -> F,
) -> Vec<ReplicaState> {
    let deadline = Instant::now() + limit;
    loop {
        let mut states = Vec::new();
        for member in members {
            let node = member.id.to_string();
            states.extend(
                ask(member)
                    .await
                    .map(|(applied, hash)| ReplicaState { node, applied, hash }),
            );
        }
        let is_level =
            states.len() == members.len() && states.windows(2).all(|pair| pair[0].applied == pair[1].applied);
        if is_level || Instant::now() > deadline {
            return states;
        }
        tokio::time::sleep(READY_EVERY).await;
    }
}
