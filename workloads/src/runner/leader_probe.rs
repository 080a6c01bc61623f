//! Polls each node's role and term, and records the changes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinHandle;

use super::observer::{Claim, Observer};
use crate::analysis::{Note, Role, Standing};
use crate::cluster::LeaderProber;
use crate::record::recorder::Recorder;
use crate::simulation::idle;

/// The polling interval.
const EVERY: Duration = Duration::from_millis(200);
/// A node that does not respond within this time is recorded as silent.
const PATIENCE: Duration = Duration::from_millis(400);

/// Spawns a task that polls until it is aborted.
pub(super) fn watch(
    prober: LeaderProber,
    recorder: Arc<Recorder>,
    observer: Arc<Observer>,
) -> JoinHandle<()> {
    tokio::spawn(async move {
        let mut last = BTreeMap::new();
        let mut beat = tokio::time::interval(EVERY);
        loop {
            beat.tick().await;
            beat.reset_after(idle::pause(EVERY, &recorder));
            for (place, (node, said)) in prober.standings(PATIENCE).await.into_iter().enumerate() {
                let claim = said.as_ref().map(|said| Claim::of(&node, said));
                let role = match claim {
                    Some(Claim { leads: true, .. }) => Role::Leader,
                    Some(_) => Role::Follower,
                    None => Role::Silent,
                };
                observer.role(place, claim);
                let standing = Standing {
                    node: node.to_string(),
                    role,
                    term: said.and_then(|said| said.term),
                };
                if last.get(&node) != Some(&standing) {
                    Note::Standing(standing.clone()).record(&recorder, "standing");
                    last.insert(node, standing);
                }
            }
        }
    })
}
