//! The waits between faults: for ready nodes, for writes, and for reads through every node.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ordeal_judge::Note;

use super::{Driver, TICK, recovery};
use crate::runner::clients::checks;
use crate::runner::policy::pacing::{JUST_NOW, SETTLE};

/// Writes that the system should acknowledge between two faults, so that each fault has new data to lose.
const FRESH_WRITES: u64 = 10;

impl Driver<'_> {
    /// Waits until all nodes are ready and, unless a plan is replayed, until the system has served for a while. A trigger
    /// that needs the driver interrupts the wait.
    pub(super) async fn recover(&mut self, ready: impl Future<Output = bool>) {
        let healed = self.observe();
        self.pacing.recovery.since = Some(healed);
        let mut first_write = None;
        let interruption = async {
            while !self.stopped()
                && self.due_trigger(self.now()).is_none()
                && !self.pacing.is_trigger_next(self.now())
                && !self.pacing.is_straggling(healed, self.now())
            {
                if first_write.is_none() && !self.run.observer.writers(healed).is_empty() {
                    first_write = Some(self.now());
                }
                self.idle(self.now()).await;
            }
        };
        let is_ready = tokio::select! {
            is_ready = ready => Some(is_ready),
            () = interruption => None,
        };
        // A wait that timed out is not a recovery. If it counted as one, a stuck node would raise its own limit.
        if let (Some(false), Some(at)) = (is_ready, first_write) {
            self.pacing.observe(at);
        }
        self.pacing.recovery.is_owed = is_ready.is_none() && !self.pacing.is_straggling(healed, self.now());
        if let Some(is_ready) = is_ready {
            self.pacing.recovery.has_timed_out = !is_ready;
            self.resume_countdowns();
        }
        self.ready_since = (is_ready == Some(true)).then(|| self.now());
        if is_ready == Some(true) {
            self.run.observer.tempo.event(self.now());
            Note::Ready {}.record(&self.run.recorder, "ready");
        }
        self.keep_quiet(healed).await;
        if !self.waiting.is_empty() {
            return;
        }
        if !self.pacing.is_paced() {
            if let Some(is_ready) = is_ready {
                self.resume_plan(is_ready).await;
            }
            if self.pacing.is_check_due(healed) && self.await_writes(healed).await {
                self.await_check().await;
                self.audit_and_resume().await;
                self.await_background_work().await;
            }
        } else if self.await_writes(healed).await {
            self.pacing.recovered(healed, self.now());
            self.await_fresh_writes().await;
        }
    }

    /// Restricts the load to reads until `--quiet-period` after the system can be expected to have recovered. `healed`
    /// is when the last fault was undone.
    async fn keep_quiet(&mut self, healed: Duration) {
        if let Some(period) = self.run.config.quiet_period {
            self.run.steering.set_quiet(true);
            // The nodes may be ready before they have a leader.
            let election = self
                .pacing
                .recovery
                .slowest_failover
                .unwrap_or(self.pacing.cluster.startup);
            self.sleep_until(self.now().max(healed + election) + period).await;
            self.run.steering.set_quiet(false);
        }
    }

    /// Asks the load to read its keys through every node (`--check-gap`). Waits for those reads, and then for new
    /// writes.
    pub(super) async fn await_check(&mut self) {
        self.check.is_due.store(true, Ordering::Relaxed);
        let end = self.now() + checks::LIMIT;
        while self.check.is_due.load(Ordering::Relaxed) && self.observe() < end && !self.stopped() {
            self.sleep_until(self.now() + TICK).await;
        }
        self.await_fresh_writes().await;
    }

    /// Called when the wait for the nodes is over, in a run with a given plan and a load that can be extended. If the
    /// plan is behind, waits for new writes. If the nodes are still not ready after the time limit, stops the load.
    async fn resume_plan(&mut self, is_ready: bool) {
        let (now, config) = (self.now(), self.run.config);
        if !config.open_ended {
            return;
        }
        if is_ready && self.pacing.is_behind_plan(now) {
            self.announce_extension(now);
            self.await_fresh_writes().await;
        } else if !is_ready && now > config.time_limit {
            self.say("the nodes are not ready and the plan's time is over; stopping the load");
            self.run.stop.send_replace(true);
        }
    }

    /// Extends the load of an experiment, or of a plan with `--extend-to`, until the system acknowledges a write. Nodes
    /// may be ready long before that, and the final reads would not notice a system that stays read-only.
    pub(super) async fn await_last_recovery(&mut self) {
        self.observe();
        let config = self.run.config;
        if let Some(healed) = self.pacing.recovery.since
            && (self.run.is_experiment
                || config.plan.is_some() && config.extend_to.is_some() && !self.needs_repair())
            && self.is_recovery_promised()
            && self.await_writes(healed).await
        {
            self.sleep_until(self.now() + JUST_NOW).await;
            self.await_fresh_writes().await;
        }
    }

    /// Waits a short time for some more acknowledged writes.
    pub(super) async fn await_fresh_writes(&mut self) {
        let (enough, end) = (self.run.observer.served() + FRESH_WRITES, self.now() + SETTLE);
        while self.run.observer.served() < enough && self.observe() < end && !self.stopped() {
            self.sleep_until(self.now() + TICK).await;
        }
    }

    /// Waits for the acknowledgement of a write that started at `since` or later. Returns false if the load ends first.
    /// Stops a load without a time limit once the recovery deadline has passed.
    ///
    /// The load itself may be what keeps the system from recovering, so a long wait becomes an audit.
    pub(super) async fn await_writes(&mut self, since: Duration) -> bool {
        let mut audit_at = Some(since + recovery::SILENCE);
        while !self.stopped() {
            let now = self.observe();
            if self.run.observer.has_served(since) {
                return true;
            }
            self.pacing.recovery.since.get_or_insert(since);
            if audit_at.take_if(|at| now > *at).is_some() {
                self.audit().await;
                continue;
            }
            self.announce_extension(now);
            if self.run.config.open_ended && self.pacing.recovery_deadline().is_some_and(|end| now > end) {
                self.say(&format!(
                    "no write was acknowledged for {:.0?}; stopping the load",
                    now - since
                ));
                self.run.stop.send_replace(true);
            }
            self.sleep_until(now + TICK).await;
        }
        false
    }
}
