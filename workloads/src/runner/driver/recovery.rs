//! Waits until everything that worked before a fault has been seen to work again. The driver waits before the next
//! fault, which could repair the system and so hide a bug, and again at the end of the load.

use std::time::Duration;

use checker::history::Nanos;
use nemesis::FaultKind;
use nemesis::internal::faults_if_calm;

use super::{Driver, TICK};
use crate::analysis::{FEWEST_FAILURES, Missing, NEEDS_REPAIR, Note};
use crate::config::killed;
use crate::finding::fault_kind;

/// How long the first fault may be delayed so that the load can try each function (such as `get` or `set`) at each
/// node. The delay is also capped at a tenth of the load's time limit.
const CALM_START: Duration = Duration::from_secs(3);
/// If a plan restarts a node within this time after all nodes became ready, the plan is assumed to mean to interrupt
/// the node while it catches up. Such a restart is therefore not delayed.
const CATCH_UP: Duration = Duration::from_millis(500);
/// The minimum and maximum time to wait for the load to send a function that has not been tried yet.
const GRACE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(5));
/// The extra time to wait for the load to retry a function that failed. Workers back off after a failure, so the retry
/// does not come at once.
const BACKOFF: Duration = Duration::from_millis(1250);
/// Used instead of [`BACKOFF`] at the end of the load for a function that keeps failing, because giving up on it then
/// would make the run inconclusive.
const LAST_BACKOFF: Duration = Duration::from_secs(10);
/// A function counts as rare if its expected successes are below this fraction of the load.
const RARE: f64 = 0.025;
/// A progress message is printed once a wait has lasted this long.
const SILENCE: Duration = Duration::from_secs(3);

fn duration(at: Nanos) -> Duration {
    Duration::from_nanos(at.0)
}

pub(super) fn nanos(at: Duration) -> Nanos {
    Nanos(at.as_nanos() as u64)
}

impl Driver<'_> {
    /// Whether the system must recover by itself from every fault so far.
    pub(in crate::runner) fn must_recover(&self) -> bool {
        self.is_recovery_promised() && !self.needs_repair() && !self.run.faults.has_failed()
    }

    pub(super) fn needs_repair(&self) -> bool {
        (self.executed.iter()).any(|step| NEEDS_REPAIR.contains(&fault_kind(&step.fault.label())))
    }

    /// Whether a fault is active, including one that a user has injected or that lasts until the final heal.
    pub(in crate::runner) fn has_active_fault(&self) -> bool {
        (self.run.nemesis.try_lock_for(TICK)).is_some_and(|nemesis| faults_if_calm(&nemesis).is_none())
    }

    /// Before the first fault, steers the load towards the functions that still need to be tried at some node. Returns
    /// whether any remain.
    pub(super) fn try_each_function(&self, now: Duration) -> bool {
        if self.run.config.families.is_empty() {
            return false;
        }
        let nodes = 0..self.pacing.cluster.clients;
        let pairs = nodes.flat_map(|node| self.run.shares.iter().map(move |(f, _)| (node, *f)));
        let evidence = self.run.observer.evidence();
        let untried =
            Vec::from_iter(pairs.filter(|(node, f)| *f != "watch" && evidence.is_untried(*node, f)));
        drop(evidence);
        // Do not reorder a user's own workload at the start, because its first operations may set up the later ones.
        let start = self.pacing.schedule.first.min(CALM_START) / 2;
        let steers = (start..start + 2 * CALM_START).contains(&now) && self.run.config.own.is_none();
        self.run.steering.want(if steers { &untried } else { &[] });
        !untried.is_empty()
    }

    /// Delays the next fault until everything that worked before has been seen to work again. Stops the load if that
    /// does not happen within the recovery limit. Returns whether the fault may start.
    pub(super) async fn await_calm(&mut self) -> bool {
        let end = self.pacing.schedule.first + CALM_START.min(self.run.config.time_limit / 10);
        while let now = self.observe()
            && now < end
            && self.try_each_function(now)
            && !self.stopped()
        {
            self.sleep_until(now + TICK).await;
        }
        self.await_evidence(false).await;
        self.await_background_work().await;
        !self.stopped()
    }

    /// Whether the next fault restarts a process. A restart would repair a hung process, and so hide the hang.
    pub(super) fn is_restart_next(&self) -> bool {
        self.pacing.next_turn(self.now()).is_some_and(|turn| {
            let stops = matches!(
                turn.fault.kind,
                FaultKind::Stop { .. }
                    | FaultKind::Upgrade { .. }
                    | FaultKind::Downgrade { .. }
                    | FaultKind::Damage { .. }
                    | FaultKind::HoldFsync { .. }
            );
            stops || killed(&turn.fault).is_some()
        })
    }

    /// Delays the next step of a plan if the step restarts a node and the load can be extended. The delay lasts until
    /// background work is done, and until any function that has recovered on only some nodes or keys works on the rest.
    /// Returns whether the step may start.
    pub(super) async fn await_step(&mut self) -> bool {
        if self.executed.is_empty() {
            self.await_background_work().await;
        }
        let now = self.observe();
        let had_time = self
            .ready_since
            .take()
            .is_some_and(|ready| now >= ready + CATCH_UP);
        let is_stuck = |(it, _): &(Missing<'_>, f64)| it.is_partial();
        if self.run.config.extend_to.is_some() && self.is_restart_next() && had_time {
            if self.missing(now).iter().any(is_stuck) {
                self.await_evidence(false).await;
            }
            self.await_background_work().await;
        }
        !self.stopped()
    }

    /// Whether the load must be extended past its planned end, because something has not been seen to work since the
    /// last heal.
    pub(in crate::runner) fn lacks_evidence(&mut self) -> bool {
        let now = self.observe();
        let is_missing = !self.missing(now).is_empty()
            || self.pacing.recovery.since.is_some()
            || self.run.observer.has_untested_key();
        is_missing && self.pacing.recovery.overdue.is_none() && self.must_recover()
    }

    /// Stops the extended load once everything has been seen to work, or the recovery limit has passed.
    pub(in crate::runner) async fn await_last_evidence(&mut self) {
        self.await_evidence(true).await;
        self.run.stop.send_replace(true);
    }

    /// The load's functions that have not been seen to work since the last heal, each with its share of the load.
    fn missing(&self, checkpoint: Duration) -> Vec<(Missing<'static>, f64)> {
        let missing = self.run.observer.evidence().missing(nanos(checkpoint));
        let with_share = |it: Missing<'static>| {
            let known = self.run.shares.iter().find(|(f, _)| *f == it.function.name);
            Some((it, known?.1))
        };
        missing.into_iter().filter_map(with_share).collect()
    }

    /// Waits until every function has been seen to work since the last heal. Gives up on a function that the load no
    /// longer sends, and stops the load if one still fails at the recovery limit. `is_last` marks the wait at the end
    /// of the load, which also waits for rare functions and for an acknowledged write.
    pub(super) async fn await_evidence(&mut self, is_last: bool) {
        self.await_conditions(is_last).await;
        if !is_last && !self.is_restart_next() {
            return;
        }
        let Some(healed) = self.run.observer.evidence().healed() else {
            return;
        };
        if self.watch_relapses(duration(healed)).await {
            self.await_conditions(is_last).await;
        }
        // Let the load retry the keys that failed together with their node, because they may still be failing.
        let end = self.now() + BACKOFF;
        while self.run.observer.has_untested_key() && self.observe() < end && self.may_wait() {
            self.sleep_until(self.now() + TICK).await;
        }
        // A request that hangs on one key fails only at its timeout. So let the requests in flight end, and then wait
        // once more for any key that has begun to fail in the meantime.
        let now = self.now();
        while self.run.observer.has_open_key_request(duration(healed)..now)
            && self.observe() < now + self.run.config.timeout + TICK
            && self.may_wait()
        {
            self.sleep_until(self.now() + TICK).await;
        }
        if self.may_wait()
            && self
                .missing(self.now())
                .iter()
                .any(|(it, _)| it.scope.is_of_keys())
        {
            self.await_conditions(is_last).await;
        }
    }

    fn may_wait(&self) -> bool {
        !self.stopped() && self.must_recover() && !self.has_active_fault()
    }

    /// Lets the load continue while some transactions or lock operations hang, fail, or abort without a competitor, and
    /// while a node delivers no messages. The analysis needs many such failures to tell a stuck store from a brief
    /// outage. Returns whether there were any.
    ///
    /// A flaky store always has such failures, so all these waits of a run share one budget.
    async fn watch_relapses(&mut self, healed: Duration) -> bool {
        let start = self.now();
        let (mut budget, timeout) = (self.run.config.time_limit / 3, self.run.config.timeout);
        let mut quiet_at = start;
        while self.observe() + self.watched < start + budget && self.may_wait() {
            // A client whose requests hang records only one failure in each timeout, so a short run needs more time.
            if self
                .run
                .observer
                .has_open_composite(healed..self.now().saturating_sub(timeout / 2))
            {
                budget = budget.max(4 * timeout);
            }
            let relapse = self.run.observer.last_relapse().filter(|at| *at > healed);
            quiet_at = relapse.map_or(start, |at| start.max(at + BACKOFF));
            if self.now() >= quiet_at && !self.run.observer.has_open_composite(healed..quiet_at) {
                break;
            }
            self.sleep_until(self.now() + TICK).await;
        }
        self.watched += self.now() - start;
        quiet_at > start
    }

    /// One wait of [`Self::await_evidence`]. It ignores failures that begin during the wait.
    async fn await_conditions(&mut self, is_last: bool) {
        let checkpoint = self.observe();
        let (mut busy, mut is_announced, mut began) = (checkpoint, false, None);
        while self.must_recover() && !self.has_active_fault() {
            let now = self.observe();
            let (missing, awaited) = self.awaited(checkpoint, &mut busy, is_last);
            let failing = || missing.iter().filter(|it| it.failures >= FEWEST_FAILURES);
            let longest = failing().min_by_key(|it| it.since);
            // The wait for a key also ends if the load stops using that key, so it does not measure a recovery.
            let outage = failing()
                .filter(|it| !it.scope.is_of_keys())
                .map(|it| duration(it.since));
            began = began.or(outage.min());
            let write_deadline = self.pacing.recovery_deadline().filter(|_| is_last);
            let deadlines = failing().filter_map(|it| self.deadline_of(it, checkpoint));
            let overdue = deadlines.chain(write_deadline).find(|deadline| now > *deadline);
            if overdue.is_some() || self.stopped() || awaited.is_empty() && write_deadline.is_none() {
                match longest {
                    Some(it) if overdue.is_some() || is_last => self.record_unrecovered(it, now),
                    None if missing.iter().all(|it| it.failures == 0) => {
                        self.pacing.returned(began.map(|began| now - began));
                    }
                    _ => {}
                }
                if overdue.is_some() {
                    self.say("the recovery limit has passed; stopping the load");
                    self.pacing.recovery.overdue = overdue;
                    self.run.stop.send_replace(true);
                }
                break;
            }
            if let Some(it) = longest.filter(|_| now > checkpoint + SILENCE && !is_announced) {
                let (node, limit) = (&self.pacing.cluster.nodes[it.node], self.pacing.recovery_limit());
                self.say(&format!(
                    "{} still fails at {node}; waiting up to {limit:.0?} for it to recover",
                    it.requests()
                ));
                is_announced = true;
            }
            self.announce_extension(now);
            self.run.steering.want(&awaited);
            self.sleep_until(now + TICK).await;
        }
        self.run.steering.want(&[]);
    }

    /// Returns the unmet recovery conditions, and the (node, function) pairs among them that are still worth waiting
    /// for. Sets `busy` to the current time if a request in flight may be keeping the load from trying one of those
    /// functions. A later `busy` extends the wait.
    fn awaited(
        &self,
        checkpoint: Duration,
        busy: &mut Duration,
        is_last: bool,
    ) -> (Vec<Missing<'static>>, Vec<(usize, &'static str)>) {
        let (config, now, mut missing) = (self.run.config, self.now(), self.missing(checkpoint));
        missing.retain(|(it, share)| {
            let is_slow = it.function.name == "watch" || config.own.is_some() && *share < RARE;
            is_last || it.failures > 0 || !is_slow
        });
        let is_blocked = |(it, share): &(Missing<'_>, f64)| {
            let slow = (*share >= RARE).then(|| now.saturating_sub(GRACE.0));
            self.run.observer.is_occupied(it.node, it.function, slow)
        };
        if missing.iter().any(is_blocked) {
            *busy = now;
        }
        let draws = (config.concurrency + 4 * missing.len()) as f64;
        let grace = (GRACE.0 + Duration::from_secs_f64(draws / config.slowest_rate())).min(GRACE.1);
        let missing = Vec::from_iter(missing.into_iter().map(|(it, _)| it));
        let awaited = missing.iter().filter(|it| {
            let quiet = match it.failures {
                0 => checkpoint,
                FEWEST_FAILURES.. if is_last => checkpoint.max(duration(it.last.1)) + LAST_BACKOFF,
                _ => checkpoint.max(duration(it.last.1)) + BACKOFF,
            };
            now < (*busy).clamp(quiet, quiet + 2 * config.timeout) + grace
        });
        let awaited = awaited.map(|it| (it.node, it.function.name)).collect();
        (missing, awaited)
    }

    /// The time at which to give up on a failing function. Returns `None` until a request that was sent after the
    /// recovery limit has failed. The deadline is at least `SILENCE` after `checkpoint`, the start of the wait, because
    /// a rare function may have last failed long ago and needs a chance to be tried again.
    fn deadline_of(&self, missing: &Missing<'_>, checkpoint: Duration) -> Option<Duration> {
        let since = duration(missing.since);
        let deadline = self.pacing.deadline_after(since).max(checkpoint + SILENCE);
        (duration(missing.last.0) > since + self.pacing.recovery_limit()).then_some(deadline)
    }

    fn record_unrecovered(&self, missing: &Missing<'_>, now: Duration) {
        let note = Note::Unrecovered {
            node: self.pacing.cluster.nodes[missing.node].to_string(),
            function: missing.requests(),
            lasted_ms: (now - duration(missing.since)).as_millis() as u64,
        };
        note.record(&self.run.recorder, "unrecovered");
    }
}
