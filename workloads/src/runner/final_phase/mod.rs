//! The final phase of a run: heals, audits the recovery, reads every key through every node, and compares the replicas.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use checker::history::{History, Nanos, Value};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::driver::Driver;
use super::pacing::Pacing;
use super::recording::Recording;
use super::workers::Workers;
use super::{BRIEF, FINAL_READS, READ_AGAIN, READY_AGAIN, Run, catch_up, convergence};
use crate::analysis::consistency::Consistency;
use crate::analysis::rule::Settling;
use crate::analysis::{Conduct, Note, Violated, missing_commits};
use crate::client::Client;
use crate::generator::{FinalReads, Invocation};
use crate::record::recorder::Recorder;
use crate::workload::{BROKER, Drain};

/// How long to retry a final heal that fails.
const HEALING: Duration = Duration::from_secs(5);
/// The interval between those retries.
const HEAL_AGAIN: Duration = Duration::from_secs(1);
/// How long replicas may take to reach the same applied index.
const LEVEL: Duration = Duration::from_secs(5);
/// Replaces [`LEVEL`] if a node is not ready, since it is unlikely to catch up.
const LEVEL_AGAIN: Duration = Duration::from_secs(1);
/// The longest that final reads wait for a system to recover.
const LONGEST_RECOVERY: Duration = Duration::from_secs(180);
/// How long the final reads go on after a violation. They then only help to explain it.
const EXPLAINING: Duration = Duration::from_secs(3);
/// The shortest pause before the final reads are repeated, while they lack commits and the model allows that.
const LAG_PAUSE: Duration = Duration::from_secs(1);

impl Run<'_> {
    /// Heals the faults that are still active, and audits the system if it must recover from them by itself.
    pub(super) async fn last_audit(
        &self,
        workers: &mut Workers,
        driver: &mut Driver<'_>,
        recording: &Recording,
    ) -> Result<()> {
        let Some(steering) = workers.steering.clone().filter(|_| driver.must_recover()) else {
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
        let (recorder, node_count) = (&workers.recorder.clone(), workers.nodes.len());
        let mut patience = self.ready_again_within();
        let deadline = recovery.and_then(Pacing::recovery_deadline);
        let is_overdue = self.is_live_experiment()
            && deadline.is_some_and(|it| it < Duration::from_nanos(recorder.now().0));
        if is_overdue {
            patience = BRIEF;
        } else if decided || recovery.is_some_and(|pacing| pacing.recovery.overdue.is_some()) {
            patience = patience.min(READY_AGAIN);
        }
        let (not_ready, healed) = self.heal(&workers.client, patience, recorder).await;
        // The run can no longer be valid, so do not wait long for unresponsive nodes.
        let hopeless = !not_ready.is_empty() && recovery.is_none();
        for node in self.cluster.absent().iter().map(ToString::to_string) {
            Note::Absent { node }.record(recorder, "absent");
        }
        let ready = Note::Healed { not_ready }.record(recorder, "healed");
        // Read through every node, even if the load had fewer workers.
        workers.concurrency = workers.concurrency.max(node_count);
        // A worker ends when its node has no reads left, so one that moves would leave its own node unread.
        workers.moves_sessions = false;
        let load_lasted = Duration::from_nanos(recorder.now().0).min(self.config.longest_load());
        let (explained, _timer) = self.stop_after_violation(violation);
        let settling =
            (self.config.own.as_ref()).and_then(|own| Settling::of(own, &last(0), self.config.short_wait));
        let settling = settling.map(|it| it.outlasting(self.config.system.defaults.beyond_timeouts()));
        if settling.is_none() {
            recorder.start_final_phase();
        }
        let drain = async |workers: &mut Workers| {
            // Reconnect first: a broker withholds a delivered message from other consumers while the consumer that
            // received it is still connected.
            workers.client.restart_workers();
            let drain = Drain::new(last(0), recorder.now());
            anyhow::Ok(workers.work(drain, explained.clone()).await?.is_complete())
        };
        let is_drained =
            self.config.workload.built_in() == Some(&BROKER) && !hopeless && drain(workers).await?;
        // These workloads use so many keys that reading each through every node can take longer than the load.
        let stretch = match matches!(
            self.config.workload.name(),
            "create" | "watch-delete" | "write-once"
        ) {
            true => node_count as u32,
            false => 1,
        };
        let reading = |patience: Duration| {
            let now = recorder.now();
            let in_all = patience.max(self.config.time_limit).max(load_lasted * stretch);
            let deadline = Nanos(now.0.saturating_add(in_all.as_nanos() as u64));
            FinalReads::new(&last, node_count, now, patience, deadline)
        };
        let now = Duration::from_nanos(recorder.now().0);
        let mut reads = reading(if hopeless { READ_AGAIN } else { FINAL_READS });
        if let Some(pacing) = recovery {
            let deadline = match pacing.recovery_deadline() {
                // The recovery deadline passed during the load, so give the final reads only a short time.
                Some(deadline) if deadline < healed => {
                    reads = reading(if is_overdue { BRIEF } else { READ_AGAIN });
                    deadline
                }
                _ => pacing.deadline_after(healed).min(now + LONGEST_RECOVERY),
            };
            reads = reads.awaiting_nodes_until(Nanos(deadline.as_nanos() as u64));
        }
        let key = violation.borrow().as_ref().and_then(Violated::key);
        let mut reads = workers
            .work(
                reads.starting_with(key.as_ref().and_then(Value::as_str)),
                explained.clone(),
            )
            .await?;
        if let Ok(Consistency::Eventual(promise)) = Consistency::named(self.config.consistency.as_deref())
            && !decided
        {
            let history = self.dir.join("history.jsonl");
            convergence::await_agreement(workers, &last, &history, promise, ready).await?;
        }
        // Use a shorter timeout if the previous round left keys unread, because a node that did not respond then is
        // unlikely to respond now.
        let again = |earlier: &FinalReads| {
            reading(if earlier.unread() > 0 {
                READ_AGAIN
            } else {
                FINAL_READS
            })
        };
        if let Some(settling) = settling {
            let settling = Arc::new(Mutex::new(settling));
            while let Some(pause) = self.pause_between_rounds(&settling, recorder).await {
                tokio::time::sleep(pause).await;
                reads = workers.work(again(&reads), explained.clone()).await?;
            }
            recorder.start_final_phase();
            reads = workers.work(again(&reads), explained.clone()).await?;
        }
        // A message can appear in a drained queue, as when an indeterminate publish takes effect late. The final reads
        // only count messages, so drain again.
        if is_drained && reads.unread() > 0 && drain(workers).await? {
            reads = workers.work(reading(FINAL_READS), explained.clone()).await?;
        }
        let (lagging, limit) = (
            Instant::now(),
            recovery.map_or(self.config.least_recovery_limit(), Pacing::recovery_limit),
        );
        while lagging.elapsed() < limit {
            if decided
                || violation.borrow().is_some()
                || reads.unread() > 0
                || !self.may_lag(recorder).await?
            {
                break;
            }
            tokio::time::sleep(LAG_PAUSE.max(lagging.elapsed() / 4)).await;
            reads = workers.work(again(&reads), explained.clone()).await?;
        }
        let mut catch_up = catch_up::CatchUp::new(violation.clone(), self.dir.join("history.jsonl"));
        while !*explained.borrow() && catch_up.needs_round(recorder).await? {
            reads = workers.work(again(&reads), explained.clone()).await?;
        }
        let patience = if hopeless || is_overdue {
            LEVEL_AGAIN
        } else {
            LEVEL
        };
        let replicas = self
            .cluster
            .compare_replicas(&self.config.system, &workers.client, patience)
            .await;
        Ok(Note::Over {
            unread: reads.unread() as u64,
            replicas,
        })
    }

    /// A signal that stops the final reads [`EXPLAINING`] after a violation that decides the run, and the task that sends it.
    fn stop_after_violation(
        &self,
        violation: &watch::Receiver<Option<Violated>>,
    ) -> (watch::Receiver<bool>, JoinSet<()>) {
        let ((stop, stopped), mut violation, mut task) =
            (watch::channel(false), violation.clone(), JoinSet::new());
        let stops = self.config.stops_at_violation();
        task.spawn(async move {
            if stops && violation.wait_for(Option::is_some).await.is_ok() {
                tokio::time::sleep(EXPLAINING).await;
                stop.send_replace(true);
            }
            // Dropping the sender would end the workers' waits.
            std::future::pending::<()>().await;
        });
        (stopped, task)
    }

    /// Whether the reads so far lack acknowledged commits, under a model that allows stale reads.
    async fn may_lag(&self, recorder: &Recorder) -> Result<bool> {
        let consistency = Consistency::named(self.config.consistency.as_deref());
        if !consistency.is_ok_and(Consistency::allows_stale_final_reads) {
            return Ok(false);
        }
        recorder.flush()?;
        let path = self.dir.join("history.jsonl");
        tokio::task::spawn_blocking(move || {
            let history = History::open(path, &Default::default())?;
            Ok(missing_commits(&history, &Conduct::of(&history)).is_some())
        })
        .await?
    }

    /// Calls [`Settling::pause`] on another thread, so that a signal need not wait for the workload's program.
    async fn pause_between_rounds(
        &self,
        settling: &Arc<Mutex<Settling>>,
        recorder: &Recorder,
    ) -> Option<Duration> {
        recorder.flush().ok()?;
        let (settling, history) = (settling.clone(), self.dir.join("history.jsonl"));
        let pause = tokio::task::spawn_blocking(move || settling.lock().pause(&history));
        pause.await.ok()?
    }

    /// Undoes all faults, verifies the cluster, and waits up to `patience` until it is ready. Returns the problems
    /// found, and when the faults were undone.
    pub(super) async fn heal(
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
            not_well.push(format!("{error:#}"));
        }
        (not_well, undone)
    }

    /// Makes one attempt to heal all faults. Returns a description of each verification probe that had an unexpected
    /// result.
    pub(super) async fn heal_once(&self) -> Result<Vec<String>, String> {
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
