//! Undoes all faults, and waits until the cluster is ready.

use std::time::{Duration, Instant};

use ordeal_cluster::Client;
use ordeal_model::recorder::Recorder;

use crate::runner::Run;

/// How long to retry a final heal that fails.
const HEALING: Duration = Duration::from_secs(5);
/// The interval between those retries.
const HEAL_AGAIN: Duration = Duration::from_secs(1);

impl Run<'_> {
    /// Undoes all faults, verifies the cluster, and waits up to `patience` until it is ready. Returns the problems
    /// found, and when the faults were undone.
    pub(in crate::runner) async fn heal(
        &self,
        client: &Client,
        patience: Duration,
        recorder: &Recorder,
    ) -> (Vec<String>, Duration) {
        let begun = Instant::now();
        let mut healed = self.heal_once().await;
        // The Docker engine or a host may fail only temporarily.
        while healed.is_err() && begun.elapsed() < HEALING {
            tokio::time::sleep(HEAL_AGAIN).await;
            healed = self.heal_once().await;
        }
        let undone = Duration::from_nanos(recorder.now().0);
        let mut not_well = healed.unwrap_or_else(|refused| vec![refused]);
        let ready = self
            .cluster
            .wait_ready_within(&self.config.system, client, patience);
        if let Err(error) = ready.await {
            not_well.push(ordeal_model::redact(&format!("{error:#}")));
        }
        (not_well, undone)
    }

    /// Makes one attempt to heal all faults. Returns a description of each verification probe that had an unexpected
    /// result.
    pub(in crate::runner) async fn heal_once(&self) -> Result<Vec<String>, String> {
        let nemesis = self.cluster.nemesis.clone();
        let healed = tokio::task::spawn_blocking(move || nemesis.lock().heal()).await;
        match healed.expect("the nemesis does not panic") {
            Ok(healed) => {
                let seen = healed.seen.iter().filter(|probe| !probe.as_wanted());
                Ok(seen.map(ToString::to_string).collect())
            }
            Err(error) => Err(error.to_string()),
        }
    }
}
