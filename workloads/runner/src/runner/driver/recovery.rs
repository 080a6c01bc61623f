//! Decides when to [audit](crate::runner::audit) the system, and waits for the result. Each restart is preceded by an
//! audit, because it could repair the system and so hide a bug.

use std::collections::BTreeSet;
use std::time::Duration;

use checker::history::Nanos;
use nemesis::{FaultKind, NodeState};
use ordeal_judge::{NEEDS_REPAIR, Note};
use ordeal_model::fault_kind;

use super::{Context, Driver, TICK};
use crate::config::{killed, storm};
use crate::runner::policy::audit::{Obstacle, Occasion, Progress};

/// How long the first fault may be delayed to measure the widths. The delay is also capped at a sixth of the load's
/// time limit.
pub(super) const CALM_START: Duration = Duration::from_secs(3);
/// If a plan restarts a node within this time after all nodes became ready, the plan is assumed to mean to interrupt
/// the node while it catches up. Such a restart is therefore not delayed.
const CATCH_UP: Duration = Duration::from_millis(500);
/// The least time for which the load runs between an audit and a fault, so that the fault hits work in progress.
const RESUMED: Duration = Duration::from_millis(200);
/// A wait for a write becomes an audit after this long, and an audit then prints what it is waiting for.
pub(super) const SILENCE: Duration = Duration::from_secs(3);

pub(super) fn nanos(at: Duration) -> Nanos {
    Nanos(at.as_nanos() as u64)
}

/// Records the nodes that a signal from outside has suspended, which explains a failed audit.
pub(super) fn record_suspended_nodes(run: &Context<'_>) {
    let status = tokio::task::block_in_place(|| run.nemesis.lock().status());
    for (node, state) in status.into_iter().flat_map(|it| it.nodes) {
        if state == NodeState::Paused {
            let node = node.to_string();
            Note::Suspended { node }.record(&run.recorder, "suspended");
        }
    }
}

impl Driver<'_> {
    /// Whether the system must recover by itself from every fault so far.
    pub(super) fn must_recover(&self) -> bool {
        self.is_recovery_promised() && !self.needs_repair() && !self.run.faults.has_failed()
    }

    pub(super) fn needs_repair(&self) -> bool {
        let mut faults = self
            .executed
            .iter()
            .flat_map(|step| storm::components(&step.fault));
        faults.any(|fault| NEEDS_REPAIR.contains(&fault_kind(&fault.label())))
    }

    /// Whether a fault is active, including one that a user has injected or that lasts until the final heal.
    pub(in crate::runner) fn has_active_fault(&self) -> bool {
        (self.run.nemesis.try_lock_for(TICK)).is_some_and(|nemesis| nemesis.faults_if_calm().is_none())
    }

    /// Measures the widths halfway to the first fault of a given plan, which is not delayed for this.
    pub(super) async fn measure_before_plan(&mut self) {
        let first = self.pacing.schedule.first;
        if !self.pacing.is_paced() && self.now() >= first.min(CALM_START) / 2 {
            self.measure_widths(first.saturating_sub(RESUMED)).await;
        }
    }

    /// Measures, until `end` at most, how many nodes serve each function. Does so once, when the system has served.
    pub(super) async fn measure_widths(&mut self, end: Duration) {
        if self.run.observer.acknowledged() == 0 || !std::mem::take(&mut self.needs_baseline) {
            return;
        }
        if self.pacing.cluster.clients == 1 || self.now() >= end {
            return;
        }
        self.run
            .steering
            .auditor()
            .begin(Occasion::Baseline, self.run.recorder.now());
        while self.now() < end && !self.stopped() && self.audit_progress() == Progress::Running {
            self.sleep_until(self.now() + TICK).await;
        }
        self.run.steering.auditor().cancel();
        self.sleep_until(self.now() + RESUMED).await;
    }

    /// In the control of a stall: prepares the audit as the first fault would, but injects none.
    pub(super) async fn pretend_fault(&mut self) {
        while self.run.observer.acknowledged() == 0 && !self.stopped() {
            self.sleep_until(self.now() + TICK).await;
        }
        self.needs_baseline = true;
        self.measure_widths(self.now() + CALM_START).await;
        self.run.steering.auditor().disturb();
        self.observe();
    }

    /// Delays the next fault until background work has resumed and, if the fault may restart a node, until the system
    /// has passed an audit. Returns whether the fault may start.
    pub(super) async fn await_calm(&mut self) -> bool {
        if self.executed.is_empty() {
            self.measure_widths(self.now() + CALM_START.min(self.run.config.time_limit / 6))
                .await;
        }
        let next = self.pacing.next_turn(self.now()).map(|turn| &turn.fault);
        let may_restart = next.is_some_and(|it| {
            it.trigger.is_some()
                || it.kind.action().is_some()
                || matches!(it.kind, FaultKind::Membership { .. })
        });
        if !self.executed.is_empty() && (may_restart || self.is_restart_next()) {
            self.audit_and_resume().await;
        }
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
                    | FaultKind::Hold { .. }
                    | FaultKind::Storm { .. }
                    | FaultKind::Script(_)
            );
            stops || killed(&turn.fault).is_some()
        })
    }

    /// Delays the next step of a plan if the step restarts a node and the load can be extended. The delay lasts until
    /// background work is done, and includes an audit if the system has recovered only in part.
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
        if self.run.config.extend_to.is_some() && self.is_restart_next() && had_time {
            let is_partial = self.run.steering.auditor().has_resumed_in_part();
            if is_partial {
                self.audit_and_resume().await;
            }
            self.await_background_work().await;
        }
        !self.stopped()
    }

    /// Audits the system, and then lets the load run again for a moment.
    pub(super) async fn audit_and_resume(&mut self) {
        if self.audit().await {
            let end = self.now() + RESUMED;
            self.await_fresh_writes().await;
            self.sleep_until(end).await;
        }
    }

    /// Audits before a scenario's restart, which would repair a stuck function, if the load has seen signs of one. Any other
    /// audit would change the timing that the scenario asks for.
    pub(super) async fn audit_if_stuck(&mut self) {
        let is_stuck = self.run.steering.auditor().may_be_stuck();
        if is_stuck {
            self.audit_and_resume().await;
        }
    }

    /// Pauses the load for an audit, if the system must have recovered. Returns whether it passed one.
    pub(super) async fn audit(&mut self) -> bool {
        if self.stopped() || !self.is_calm() || self.run.observer.acknowledged() == 0 {
            return false;
        }
        self.run
            .steering
            .auditor()
            .begin(Occasion::BetweenFaults, self.run.recorder.now());
        self.await_audit(false).await
    }

    /// Postpones the end of the load if the waits for recovery, with the `current` one, would cost it a required fault.
    pub(super) fn make_up_for(&mut self, current: Duration) {
        let now = self.now();
        self.pacing.overtime =
            (self.pacing).overtime_after(self.waited + current, now, self.required_turns(now));
        self.run.steering.set_delay(self.pacing.overtime);
    }

    /// How many more of the schedule's faults must run for the run to be conclusive.
    fn required_turns(&self, now: Duration) -> usize {
        let mut tried = BTreeSet::from_iter(self.executed.iter().map(|step| step.fault.label()));
        let lacks_named = !self.named.incomplete(now).is_empty();
        let owed = (1..).zip(self.pacing.schedule.owed());
        owed.filter(|(_, fault)| lacks_named || tried.insert(fault.label()))
            .last()
            .map_or(0, |(count, _)| count)
    }

    fn audit_progress(&self) -> Progress {
        self.run.steering.auditor().progress(self.pacing.patience())
    }

    /// Waits for the audit that has begun, and returns whether the system passed it. Stops the load if the system
    /// fails it. If the load ends first, the audit is left for the final phase to continue.
    pub(in crate::runner) async fn await_audit(&mut self, is_last: bool) -> bool {
        let (began, mut is_announced) = (self.now(), false);
        while !self.stopped() {
            let is_due = if is_last {
                !self.run.faults.has_failed()
            } else {
                self.must_recover()
            };
            if !is_due || self.has_active_fault() {
                self.run.steering.auditor().cancel();
                break;
            }
            let now = self.observe();
            let progress = self.audit_progress();
            if !is_last {
                self.make_up_for(now - began);
            }
            if progress != Progress::Running {
                return self.end_audit(began, progress == Progress::Passed);
            }
            if !is_last {
                self.announce_extension(now);
                if now > self.pacing.load_limit() {
                    self.run.stop.send_replace(true);
                }
            }
            let obstacle = self.run.steering.auditor().obstacle();
            if let Some(Obstacle { function, node }) =
                obstacle.filter(|_| now > began + SILENCE && !is_announced)
            {
                let limit = self.pacing.recovery_limit();
                self.say(&format!(
                    "{function} still fails at {node}; waiting up to {limit:.0?} for it to recover"
                ));
                is_announced = true;
            }
            self.sleep_until(now + ordeal_cluster::idle::pause(TICK, &self.run.recorder))
                .await;
        }
        false
    }

    /// Records the result of the audit, and returns `has_passed`.
    fn end_audit(&mut self, began: Duration, has_passed: bool) -> bool {
        let (now, limit) = (self.observe(), self.pacing.recovery_limit());
        self.waited += now - began;
        if has_passed {
            self.pacing.audited(now - began);
            if self.pacing.recovery.since.take().is_some() {
                self.run.observer.accept_refusals(now);
            }
        } else {
            self.say("the recovery limit has passed");
            record_suspended_nodes(&self.run);
            self.pacing.recovery.overdue = Some(now);
            self.run.stop.send_replace(true);
        }
        let audit = self.run.steering.auditor().finish(nanos(now), limit);
        if let Some(audit) = audit {
            Note::Audit(audit).record(&self.run.recorder, "audit");
        }
        has_passed
    }
}
