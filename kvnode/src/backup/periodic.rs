//! Periodic backups, taken by the leader or by one chosen node.
//!
//! The time of the next backup is derived from the stored backups, so a new leader continues the old leader's
//! schedule. A failure is reported in the log, `/metrics` and `/status`, and retried with exponential
//! backoff. It does not affect clients.

use std::sync::Arc;
use std::time::Duration;

use tracing::{info, warn};

use super::store::Store;
use super::{Manifest, take};
use crate::config::backup::Schedule;
use crate::config::timeout::Timeout;
use crate::env::clock;
use crate::env::worker::aside;
use crate::node::Node;
use crate::node::backup_status::Stored;
use crate::node::service::Service;

/// How often to check whether a backup is due.
const POLL: Duration = Duration::from_millis(500);
/// Pause after the first failure; it doubles with each further one.
const FIRST_PAUSE: Duration = Duration::from_secs(1);
/// Longest pause.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);
/// Timeout for the read barrier before a backup.
const BARRIER: Timeout = Timeout::at_least_ms(10_000).round_trips(16).elections(4);

/// Takes a backup whenever one is due and this node is responsible for it. Runs as long as the node does.
pub(crate) async fn make_backups<S: Service>(service: Arc<S>, schedule: Schedule, store: Store) {
    let node = service.node().clone();
    let mut pause = FIRST_PAUSE;
    // The time of the newest backup. The outer `None` means that the store has not been queried since this
    // node became responsible.
    let mut newest: Option<Option<u64>> = None;
    loop {
        clock::sleep(POLL).await;
        let ours = match &schedule.node {
            Some(chosen) => chosen == node.id(),
            None => node.is_leader(),
        };
        // In a sharded cluster, the first group backs up all of them.
        if !ours || node.shard().is_some_and(|shard| !shard.holds_table()) {
            newest = None;
            pause = FIRST_PAUSE;
            node.backups.not_mine();
            continue;
        }
        // A timestamp in the future comes from a clock that has since been corrected, and is ignored.
        if let Some(Some(taken)) = newest
            && let Some(age) = clock::wall_ms().checked_sub(taken)
            && age < schedule.every.as_millis() as u64
        {
            continue;
        }
        let begun = clock::now();
        let made = match newest {
            None => take::newest(&store, &node.config.cluster_id)
                .await
                .map(Made::Asked)
                .map_err(anyhow::Error::from),
            Some(_) => make(&service, &node, &store).await.map(Made::New),
        };
        match made {
            Ok(Made::Asked(found)) => {
                newest = Some(found.as_ref().map(|found| found.taken_ms));
                if let Some(found) = found {
                    node.backups.found(stored(found));
                }
            }
            Ok(Made::New(manifest)) => {
                newest = Some(Some(manifest.taken_ms));
                pause = FIRST_PAUSE;
                info!(backup = store.shown(&manifest.id), index = manifest.index, bytes = manifest.bytes, took = ?begun.elapsed(), "backup completed");
                node.backups.succeeded(stored(manifest), begun.elapsed());
                match take::prune(&store, &node.config.cluster_id, schedule.keep).await {
                    Ok(0) => {}
                    Ok(count) => info!(count, kept = schedule.keep, "removed old backups"),
                    Err(error) => warn!(%error, "cannot remove old backups; retrying after the next backup"),
                }
            }
            Err(error) => {
                let why = format!("{error:#}");
                warn!(error = why, ?pause, "backup failed; retrying");
                node.backups
                    .failed(why, clock::wall_ms() + pause.as_millis() as u64);
                clock::sleep(pause).await;
                pause = (pause * 2)
                    .min(LONGEST_PAUSE)
                    .min(schedule.every.max(FIRST_PAUSE));
            }
        }
    }
}

fn stored(manifest: Manifest) -> Stored {
    Stored {
        id: manifest.id,
        index: manifest.index,
        taken: manifest.taken,
        taken_ms: manifest.taken_ms,
        bytes: manifest.bytes,
    }
}

enum Made {
    /// The newest existing backup, as listed by the store.
    Asked(Option<Manifest>),
    /// A backup that was just taken.
    New(Manifest),
}

async fn make<S: Service>(service: &Arc<S>, node: &Arc<Node>, store: &Store) -> anyhow::Result<Manifest> {
    let room = node.backups.room().acquire().await?;
    node.admit(BARRIER.deadline(&node.config)).await?;
    service.barrier(BARRIER.deadline(&node.config)).await?;
    let (meta, state) = node.machine.frozen();
    let (cluster, store) = (node.config.cluster_id.clone(), store.clone());
    let Some(layout) = state.layout() else {
        return aside(move || take::of_state(cluster, &meta, &state, store)).await?;
    };
    drop((room, state));
    take::of_all_groups(service, layout, store).await
}
