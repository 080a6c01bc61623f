//! Compares the state of the replicas at the end of a run.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ordeal_model::{Operation, ReplicaState, StateProbe, System};
use sha2::{Digest, Sha256};

use super::differences::differing;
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
        digests(level(&self.members, patience, |member| get_state(probe, client, member)).await)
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
                async move { client.replica(system, request, node).await.ok() }
            };
            compared(&level(members, limit, ask).await)
        }
        (None, Some(probe)) => {
            digests(level(members, limit, |member| get_state(probe, client, member)).await)
        }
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

fn short(state: &str) -> String {
    if state.len() <= LONGEST_STATE {
        return state.to_owned();
    }
    Sha256::digest(state)[..8]
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

struct Answer<'a> {
    member: &'a Member,
    applied: u64,
    state: String,
}

/// For answers whose state is a digest.
fn digests(answers: Vec<Answer<'_>>) -> Vec<ReplicaState> {
    let state = |it: Answer<'_>| ReplicaState {
        node: it.member.id.to_string(),
        applied: it.applied,
        hash: it.state,
        differing: BTreeMap::new(),
    };
    answers.into_iter().map(state).collect()
}

/// For answers that may have all data.
fn compared(answers: &[Answer<'_>]) -> Vec<ReplicaState> {
    let state = |own: &Answer<'_>| {
        let others = answers.iter().filter(|it| it.applied == own.applied);
        let states = Vec::from_iter(others.map(|it| it.state.as_str()).chain([own.state.as_str()]));
        let is_same = states.iter().all(|it| *it == own.state);
        ReplicaState {
            node: own.member.id.to_string(),
            applied: own.applied,
            hash: short(&own.state),
            differing: if is_same {
                BTreeMap::new()
            } else {
                differing(&states).pop().unwrap_or_default()
            },
        }
    };
    answers.iter().map(state).collect()
}

/// Asks every member until all report the same applied index, or for as long as `limit`.
async fn level<'a, F: Future<Output = Option<(u64, String)>>>(
    members: &'a [Member],
    limit: Duration,
    ask: impl Fn(&'a Member) -> F,
) -> Vec<Answer<'a>> {
    let deadline = Instant::now() + limit;
    loop {
        let mut answers = Vec::new();
        for member in members {
            if let Some((applied, state)) = ask(member).await {
                answers.push(Answer {
                    member,
                    applied,
                    state,
                });
            }
        }
        let is_level =
            answers.len() == members.len() && answers.iter().all(|it| it.applied == answers[0].applied);
        if is_level || Instant::now() > deadline {
            return answers;
        }
        tokio::time::sleep(READY_EVERY).await;
    }
}
