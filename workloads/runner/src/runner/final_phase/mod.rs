//! The final phase of a run: heals, audits the recovery, reads every key through every node, and compares the replicas.

pub(super) mod catch_up;
pub(super) mod convergence;
mod heal;
mod reads;

use std::time::Duration;

use anyhow::Result;
use checker::history::Nanos;
use ordeal_judge::{Note, Violated};
use ordeal_model::{BROKER, Invocation};
use tokio::sync::watch;

use super::clients::workers::Workers;
use super::driver::Driver;
use super::policy::pacing::Pacing;
use super::recording::Recording;
use super::{BRIEF, READY_AGAIN, Run};

/// How long replicas may take to reach the same applied index.
const LEVEL: Duration = Duration::from_secs(5);
/// Replaces [`LEVEL`] if a node is not ready, since it is unlikely to catch up.
const LEVEL_AGAIN: Duration = Duration::from_secs(1);

/// The state of a run after its final heal, which decides how long the later steps wait.
struct Healed {
    /// When the faults were undone.
    undone_at: Duration,
    /// When the wait for the nodes ended.
    ready_at: Nanos,
    /// Whether a violation or a node failure has decided the run.
    is_decided: bool,
    /// Whether the run is an experiment whose recovery deadline has passed.
    is_overdue: bool,
    /// Whether a node is not ready after the heal, and the run has no recovery deadline to wait for. The run can then
    /// no longer be valid.
    is_hopeless: bool,
}

impl Run<'_> {
    /// Heals the faults that are still active, and audits the system unless a node has failed.
    pub(super) async fn last_audit(
        &self,
        workers: &mut Workers,
        driver: &mut Driver<'_>,
        recording: &Recording,
    ) -> Result<()> {
        let Some(steering) = workers
            .steering
            .clone()
            .filter(|_| !recording.faults.has_failed())
        else {
            return Ok(());
        };
        if driver.has_active_fault() {
            // Ignore a failure here: the final heal tries again, and reports the error if it persists.
            if self.heal_once().await.is_err() {
                return Ok(());
            }
            driver.healed_late();
        }
        if driver.pacing.recovery.overdue.is_some() {
            return Ok(());
        }
        if self.config.workload.built_in() == Some(&BROKER) {
            // Return the messages that the load has received and not acknowledged.
            workers.client.restart_workers();
        }
        steering.begin_last_audit(recording.recorder.now());
        let (signals, stop) = (workers.signals.clone(), &recording.stop);
        let probes = async {
            let ended = workers.work(steering, stop.subscribe()).await;
            stop.send_replace(true);
            ended.map(drop)
        };
        let audit = async {
            tokio::select! {
                _ = driver.await_audit(true) => {}
                _ = signals.first() => {}
            }
            stop.send_replace(true);
        };
        tokio::join!(probes, audit).0
    }

    /// The final phase: heals, reads every key through every node, and compares the replicas. If a violation or a node
    /// failure has `decided` the run, unresponsive nodes get a short timeout. Otherwise a node that does not serve is
    /// retried until the deadline that `recovery` gives.
    pub(super) async fn heal_and_read(
        &self,
        workers: &mut Workers,
        last: impl Fn(usize) -> Vec<Invocation>,
        recovery: Option<&Pacing<'_>>,
        violation: &watch::Receiver<Option<Violated>>,
        decided: bool,
    ) -> Result<Note> {
        let healed = self.final_heal(workers, recovery, decided).await;
        let unread = self
            .final_reads(workers, last, recovery, violation, &healed)
            .await?;
        let patience = match healed.is_hopeless || healed.is_overdue {
            true => LEVEL_AGAIN,
            false => LEVEL,
        };
        let replicas = self
            .cluster
            .compare_replicas(&self.config.system, &workers.client, patience)
            .await;
        Ok(Note::Over {
            unread: unread as u64,
            replicas,
        })
    }

    /// Heals, waits for the nodes, and records the result in the history.
    async fn final_heal(&self, workers: &Workers, recovery: Option<&Pacing<'_>>, decided: bool) -> Healed {
        let recorder = &workers.recorder;
        let mut patience = self.ready_again_within();
        let deadline = recovery.and_then(Pacing::recovery_deadline);
        let is_overdue = self.is_live_experiment()
            && deadline.is_some_and(|it| it < Duration::from_nanos(recorder.now().0));
        if is_overdue {
            patience = BRIEF;
        } else if decided || recovery.is_some_and(|pacing| pacing.recovery.overdue.is_some()) {
            patience = patience.min(READY_AGAIN);
        }
        let (not_ready, undone_at) = self.heal(&workers.client, patience, recorder).await;
        let is_hopeless = !not_ready.is_empty() && recovery.is_none();
        for node in self.cluster.absent().iter().map(ToString::to_string) {
            Note::Absent { node }.record(recorder, "absent");
        }
        if let Some(why) = tokio::task::block_in_place(|| self.cluster.bypass()) {
            Note::Bypassed { why }.record(recorder, "bypassed");
        }
        Healed {
            undone_at,
            ready_at: Note::Healed { not_ready }.record(recorder, "healed"),
            is_decided: decided,
            is_overdue,
            is_hopeless,
        }
    }
}
