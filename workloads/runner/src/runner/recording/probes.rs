//! Runs the liveness probes of the roles while no fault is active.

use std::sync::Arc;
use std::time::{Duration, Instant};

use nemesis::Nemesis;
use ordeal_cluster::{Cluster, LivenessProbe};
use ordeal_judge::Note;
use ordeal_model::recorder::Recorder;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::faults::Watch;

/// The pause between two runs of a probe.
const PAUSE: Duration = Duration::from_secs(1);

/// Starts the probes, which run until the result is dropped. A node that fails its probe for too long is restarted if it
/// has a supervisor. Otherwise the failure is recorded, and `faults` ends the load.
pub(crate) fn watch(
    cluster: &Cluster,
    recorder: &Arc<Recorder>,
    faults: &Watch,
    recovery_limit: Duration,
) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for probe in cluster.liveness_probes().to_vec() {
        let (nemesis, recorder, faults) = (cluster.nemesis.clone(), recorder.clone(), faults.clone());
        let limit = probe.limit(recovery_limit);
        tasks.spawn(async move {
            let why = loop {
                let why = await_failure(&probe, limit, &nemesis).await;
                if !probe.is_supervised {
                    break why;
                }
                let (locked, node) = (nemesis.clone(), probe.node.clone());
                let restart = tokio::task::spawn_blocking(move || locked.lock().restart_unresponsive(&node));
                if let Ok(Err(error)) = restart.await {
                    tracing::warn!(%error, "cannot restart a node whose liveness probe fails");
                }
            };
            let note = Note::Unresponsive {
                node: probe.node.to_string(),
                lasted_ms: limit.as_millis() as u64,
                why,
            };
            note.record(&recorder, "unresponsive");
            faults.node_failed(format!("{} failed its liveness probe", probe.node));
        });
    }
    tasks
}

/// How long after the last fault a probe that keeps failing has made a finding.
pub(crate) fn time_to_fail(cluster: &Cluster, recovery_limit: Duration) -> Option<Duration> {
    let unsupervised = cluster.liveness_probes().iter().filter(|it| !it.is_supervised);
    unsupervised.map(|it| it.limit(recovery_limit) + PAUSE * 5).max()
}

/// Waits until the probe has failed for `limit` without any fault. Returns its last error.
async fn await_failure(probe: &LivenessProbe, limit: Duration, nemesis: &Mutex<Nemesis>) -> String {
    // The lock is taken for long only while a fault is applied or undone.
    let calm = || nemesis.try_lock_for(Duration::from_millis(20))?.faults_if_calm();
    let mut failing = None;
    loop {
        tokio::time::sleep(PAUSE).await;
        let (Some(before), started) = (calm(), Instant::now()) else {
            continue;
        };
        let Err(why) = probe.run().await else {
            failing = None;
            continue;
        };
        failing.take_if(|(fault, _)| *fault != before);
        let (_, since) = *failing.get_or_insert((before, started));
        if since.elapsed() >= limit && calm() == Some(before) {
            return why;
        }
    }
}
