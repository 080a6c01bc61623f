//! The final reads: reads every key through every node, and repeats that while the system may still be settling.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use checker::history::{History, Nanos, Value};
use ordeal_cluster::guest;
use ordeal_judge::consistency::Consistency;
use ordeal_judge::rule::Settling;
use ordeal_judge::{Conduct, Violated, missing_commits};
use ordeal_model::recorder::Recorder;
use ordeal_model::{BROKER, Drain, FinalReads, Invocation};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::Healed;
use super::catch_up::CatchUp;
use super::convergence;
use crate::runner::clients::workers::Workers;
use crate::runner::policy::pacing::Pacing;
use crate::runner::{BRIEF, FINAL_READS, READ_AGAIN, Run};

/// The longest that final reads wait for a system to recover.
const LONGEST_RECOVERY: Duration = Duration::from_secs(180);
/// How long the final reads go on after a violation. They then only help to explain it.
const EXPLAINING: Duration = Duration::from_secs(3);
/// The shortest pause between rounds of final reads, while the reads miss acknowledged commits and the consistency
/// model allows stale reads.
const LAG_PAUSE: Duration = Duration::from_secs(1);

/// Runs rounds of final reads.
struct Rounds<'a, L> {
    workers: &'a mut Workers,
    /// Returns the reads of one round for the node with the given index.
    last: &'a L,
    /// The minimum time from the start of a round to its overall deadline.
    least_time: Duration,
    /// Turns true when the reads must stop.
    stop: watch::Receiver<bool>,
    /// How many reads of the latest round got no response.
    unread: usize,
}

impl<L: Fn(usize) -> Vec<Invocation>> Rounds<'_, L> {
    /// Plans a round that gives up on a node after `patience` without a successful read.
    fn plan(&self, patience: Duration) -> FinalReads {
        let now = self.workers.recorder.now();
        let deadline = Nanos(
            now.0
                .saturating_add(patience.max(self.least_time).as_nanos() as u64),
        );
        FinalReads::new(self.last, self.workers.nodes.len(), now, patience, deadline)
    }

    /// Plans the first round, which waits for the nodes until the deadline that `recovery` gives.
    fn plan_first(&self, healed: &Healed, recovery: Option<&Pacing<'_>>) -> FinalReads {
        let Some(pacing) = recovery else {
            return self.plan(if healed.is_hopeless {
                READ_AGAIN
            } else {
                FINAL_READS
            });
        };
        let now = Duration::from_nanos(self.workers.recorder.now().0);
        let (patience, deadline) = match pacing.recovery_deadline() {
            // The recovery deadline passed during the load, so give the final reads only a short time.
            Some(deadline) if deadline < healed.undone_at => {
                (if healed.is_overdue { BRIEF } else { READ_AGAIN }, deadline)
            }
            _ => (
                FINAL_READS,
                pacing
                    .deadline_after(healed.undone_at)
                    .min(now + LONGEST_RECOVERY),
            ),
        };
        self.plan(patience)
            .awaiting_nodes_until(Nanos(deadline.as_nanos() as u64))
    }

    async fn read(&mut self, round: FinalReads) -> Result<()> {
        self.unread = self.workers.work(round, self.stop.clone()).await?.unread();
        Ok(())
    }

    /// Uses a shorter timeout if the previous round left keys unread, because a node that did not respond then is
    /// unlikely to respond now.
    async fn read_again(&mut self) -> Result<()> {
        self.read(self.plan(if self.unread > 0 { READ_AGAIN } else { FINAL_READS }))
            .await
    }

    /// Takes all messages from a broker's queues. Returns whether it got to their ends.
    async fn drain(&mut self) -> Result<bool> {
        // Reconnect first: a broker withholds a delivered message from other consumers while the consumer that received
        // it is still connected.
        self.workers.client.restart_workers();
        let drain = Drain::new((self.last)(0), self.workers.recorder.now());
        Ok(self.workers.work(drain, self.stop.clone()).await?.is_complete())
    }

    /// Reads again until the background work that a user's rule waits for is done. Only the last round is final.
    async fn await_settling(&mut self, settling: Settling, history: PathBuf) -> Result<()> {
        let (settling, recorder) = (Arc::new(Mutex::new(settling)), self.workers.recorder.clone());
        while let Some(pause) = pause_between_rounds(&settling, &recorder, history.clone()).await {
            tokio::time::sleep(pause).await;
            self.read_again().await?;
        }
        recorder.start_final_phase();
        self.read_again().await
    }
}

impl Run<'_> {
    /// Reads every key through every node, as often as the system needs to settle. Returns how many reads of the last
    /// round got no response.
    pub(super) async fn final_reads(
        &self,
        workers: &mut Workers,
        last: impl Fn(usize) -> Vec<Invocation>,
        recovery: Option<&Pacing<'_>>,
        violation: &watch::Receiver<Option<Violated>>,
        healed: &Healed,
    ) -> Result<usize> {
        let (recorder, history) = (&workers.recorder.clone(), self.dir.join("history.jsonl"));
        // Read through every node, even if the load had fewer workers.
        workers.concurrency = workers.concurrency.max(workers.nodes.len());
        // Keep each worker on its node. A worker exits when its current node has no reads left, so one that moved to
        // another node would leave its original node unread.
        workers.moves_sessions = false;
        let (stop, _timer) = self.stop_after_violation(violation);
        let mut rounds = Rounds {
            least_time: self.least_time_of_a_round(workers),
            workers,
            last: &last,
            stop,
            unread: 0,
        };
        let settling = (self.config.own.as_ref())
            .and_then(|own| Settling::of(own, &last(0), self.config.short_wait, guest::is_inside()));
        let settling = settling.map(|it| it.outlasting(self.config.system.defaults.beyond_timeouts()));
        if settling.is_none() {
            recorder.start_final_phase();
        }

        let is_broker = self.config.workload.built_in() == Some(&BROKER);
        let is_drained = is_broker && !healed.is_hopeless && rounds.drain().await?;
        let first = rounds.plan_first(healed, recovery);
        let key = violation.borrow().as_ref().and_then(Violated::key);
        rounds
            .read(first.starting_with(key.as_ref().and_then(Value::as_str)))
            .await?;

        let limit = recovery.map_or(self.config.least_recovery_limit(), Pacing::recovery_limit);
        let promise = match Consistency::named(self.config.consistency.as_deref())? {
            promise @ Consistency::Eventual(eventual) => Some((promise, eventual.within)),
            promise @ Consistency::Durable if self.config.own.is_none() => Some((promise, limit)),
            _ => None,
        };
        if let Some(promise) = promise.filter(|_| !healed.is_decided) {
            convergence::await_agreement(rounds.workers, &last, &history, promise, healed.ready_at).await?;
        }
        if let Some(settling) = settling {
            rounds.await_settling(settling, history.clone()).await?;
        }
        // A message can appear in a drained queue, as when an indeterminate publish takes effect late. The final reads
        // only count messages, so drain again.
        if is_drained && rounds.unread > 0 && rounds.drain().await? {
            rounds.read(rounds.plan(FINAL_READS)).await?;
        }
        if !healed.is_decided {
            self.await_commits(&mut rounds, violation, limit).await?;
        }
        let mut catch_up = CatchUp::new(violation.clone(), history);
        while !*rounds.stop.borrow() && catch_up.needs_round(recorder).await? {
            // Give each round a fresh time limit, because it takes several rounds to tell a lagging node from one that
            // has diverged.
            let (stop, _timer) = self.stop_after_violation(violation);
            rounds.stop = stop;
            rounds.read_again().await?;
        }
        Ok(rounds.unread)
    }

    fn least_time_of_a_round(&self, workers: &Workers) -> Duration {
        let load_lasted = Duration::from_nanos(workers.recorder.now().0).min(self.config.longest_load());
        // These workloads use so many keys that reading each through every node can take longer than the load.
        let stretch = match self.config.workload.name() {
            "create" | "watch-delete" | "write-once" => workers.nodes.len() as u32,
            _ => 1,
        };
        self.config.time_limit.max(load_lasted * stretch)
    }

    /// Repeats the reads for up to `limit`, while they miss acknowledged commits and the consistency model allows stale
    /// reads.
    async fn await_commits(
        &self,
        rounds: &mut Rounds<'_, impl Fn(usize) -> Vec<Invocation>>,
        violation: &watch::Receiver<Option<Violated>>,
        limit: Duration,
    ) -> Result<()> {
        let (begun, recorder) = (Instant::now(), rounds.workers.recorder.clone());
        while begun.elapsed() < limit
            && violation.borrow().is_none()
            && rounds.unread == 0
            && self.may_lag(&recorder).await?
        {
            tokio::time::sleep(LAG_PAUSE.max(begun.elapsed() / 4)).await;
            rounds.read_again().await?;
        }
        Ok(())
    }

    /// Returns a flag that turns true [`EXPLAINING`] after a violation that decides the run, to stop the final reads.
    /// Also returns the task that sets the flag, which the caller must keep alive.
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
}

/// Calls [`Settling::pause`] on another thread, so that a signal need not wait for the workload's program.
async fn pause_between_rounds(
    settling: &Arc<Mutex<Settling>>,
    recorder: &Recorder,
    history: PathBuf,
) -> Option<Duration> {
    recorder.flush().ok()?;
    let settling = settling.clone();
    let pause = tokio::task::spawn_blocking(move || settling.lock().pause(&history));
    pause.await.ok()?
}
