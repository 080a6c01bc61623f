//! Turns the schedule of a run, or its plan, into steps. [`Pacing`](crate::runner::pacing::Pacing) says when each turn
//! starts and ends. A turn has a stage of its own, so that turns can overlap.

use std::time::Duration;

use nemesis::fault::script::{Condition, Step, Verb};
use nemesis::{Applied, FaultKind, FaultSpec, Span, Target};
use ordeal_cluster::guest;
use ordeal_judge::Note;

use super::Driver;
use super::interpreter::{Stage, runs_in_background};
use crate::config::hold::Hold;
use crate::config::schedule::Turn;
use crate::runner::policy::absent;
use crate::runner::policy::pacing::{Action, Ended, JUST_NOW};
use crate::runner::policy::takeover::Before;

/// A fault that needs a leader waits for one for the fault's own duration plus this much.
const LEADERLESS: Duration = Duration::from_secs(3);
/// The shortest delay of a plan's fault that is reported.
const LATE: Duration = Duration::from_millis(250);
/// How long nodes are without power after a write was acknowledged while their fsyncs were held.
const OUTAGE: Duration = Duration::from_millis(200);

/// The step that injects a fault which is to last this long.
pub(super) fn fault_step(fault: &FaultSpec, lasting: Duration) -> Step {
    Step::from(fault.kind.clone()).within(lasting + LEADERLESS)
}

impl Driver<'_> {
    /// Applies and undoes faults until the load ends, and stops a load that has no time limit. Faults still active then
    /// are left to the final heal. `ready` waits until all nodes are ready.
    pub(in crate::runner) async fn carry_out<F: Future<Output = bool>>(&mut self, ready: impl Fn() -> F) {
        if self.run.config.is_stall_control {
            self.pretend_fault().await;
        }
        while !self.stopped() {
            self.measure_before_plan().await;
            let now = self.observe();
            if let Some(place) = self.actions.iter().position(|it| it.stage.has_finished_action()) {
                self.finish_action(place).await;
                if self.is_calm() {
                    self.recover(ready()).await;
                }
                continue;
            }
            if let Some(until) = guest::branched() {
                self.end_branch(until).await;
                break;
            }
            if let Some(place) = self.due_trigger(now) {
                self.resolve_trigger(place, &ready).await;
                continue;
            }
            match self.pacing.next(now, !self.waiting.is_empty()) {
                ref action @ (Action::CutPower(place, _) | Action::End(place)) => {
                    self.run
                        .steering
                        .set_quiet(self.run.config.quiet_period.is_some());
                    match action {
                        Action::CutPower(_, why) => self.cut_power(place, why).await,
                        _ => self.end(place).await,
                    }
                    self.run
                        .steering
                        .set_quiet(self.run.config.quiet_period.is_some() && self.is_calm());
                    if self.is_calm() {
                        self.recover(ready()).await;
                    }
                }
                Action::Recover if !self.is_calm() => {
                    // The recovery follows when the action ends.
                    self.pacing.recovery.is_owed = false;
                }
                Action::Start | Action::StartWhenServing if self.awaits_action() => self.tick(now).await,
                Action::Recover => self.recover(ready()).await,
                Action::Wait => self.idle(now).await,
                Action::StartWhenServing => {
                    if self.await_writes(now.saturating_sub(JUST_NOW)).await {
                        self.start_next(&ready).await;
                    }
                }
                Action::Start => {
                    if self.start_next(&ready).await {
                        continue;
                    }
                    if self.is_calm() && self.waiting.is_empty() {
                        break;
                    }
                    self.tick(now).await;
                }
            }
        }
        // A trapped disk call must not block the last operations.
        self.waiting.iter_mut().for_each(|it| it.stage.unblock());
        while !self.actions.is_empty() {
            self.finish_action(0).await;
        }
        // If the load can be extended, the driver stops it here. An explicit time limit is enforced by the generator.
        if self.run.config.longest_load() > self.run.config.time_limit {
            self.sleep_until(self.run.config.time_limit).await;
            self.await_last_recovery().await;
            self.run.stop.send_replace(true);
        }
    }

    /// Sleeps for a tick in which the driver needs no requests, unless a trigger or an action does.
    pub(super) async fn idle(&self, now: Duration) {
        let tempo = &self.run.observer.tempo;
        if self.waiting.is_empty() && self.actions.is_empty() {
            tempo.idle(now, self.pacing.appointments().filter(|it| *it > now).min());
        }
        self.tick(now).await;
    }

    /// After the branch of a simulated run: lets the active faults end as usual, starts no other, and stops the load.
    async fn end_branch(&mut self, until: Duration) {
        self.waiting.clear();
        while !self.stopped()
            && let now = self.observe()
            && now < until
        {
            match self.pacing.next(now, false) {
                Action::CutPower(place, why) => self.cut_power(place, &why).await,
                Action::End(place) => self.end(place).await,
                _ => self.sleep_until(now + super::TICK).await,
            }
        }
        self.run.stop.send_replace(true);
    }

    /// Starts the next fault that is required or fits in the remaining time. Returns false if there is none.
    async fn start_next<F: Future<Output = bool>>(&mut self, ready: &impl Fn() -> F) -> bool {
        let is_held = self.pacing.is_paced() && self.is_calm() && self.pacing.has_turn(self.now());
        if is_held && !self.await_calm().await {
            return false;
        }
        if !self.pacing.is_paced() && self.is_calm() && self.waiting.is_empty() && !self.await_step().await {
            return false;
        }
        let now = self.now();
        let Some(turn) = self.pacing.take_turn(now) else {
            return false;
        };
        self.announce_extension(now + turn.lasting);
        let turn = match turn.fault.trigger.clone() {
            Some(trigger) => self.await_trigger(turn, trigger).await,
            None => Some(turn),
        };
        if let Some(turn) = turn {
            self.start(turn, ready).await;
        }
        // If the provoking fault was refused, there is nothing to wait for, and the trigger's timeout starts now.
        self.resume_countdowns();
        true
    }

    /// Starts a turn that has no trigger.
    async fn start<F: Future<Output = bool>>(&mut self, turn: Turn, ready: &impl Fn() -> F) {
        if runs_in_background(&turn.fault) {
            return self.start_action(turn).await;
        }
        match (&turn.fault.kind, Hold::of(&turn.fault)) {
            (FaultKind::Script(script), _) => self.run_script(&turn, script).await,
            (FaultKind::Storm { with }, _) => self.storm(&turn, with).await,
            (_, Some(hold)) => self.hold(&turn, &hold).await,
            _ => {
                if !self.start_fault(turn).await {
                    return;
                }
            }
        }
        if self.is_calm() {
            self.recover(ready()).await;
        }
    }

    /// Injects a plain fault. Returns whether it was injected, and does not end before the load does.
    async fn start_fault(&mut self, mut turn: Turn) -> bool {
        let now = self.now();
        let suspect = (self.waiting.is_empty())
            .then(|| self.pacing.next_suspect(&turn.fault, now))
            .flatten();
        // A given plan keeps its targets: a later step may repair the node, or depend on its absence.
        let mut absent = self.run.cluster.absent();
        absent.retain(|_| self.pacing.is_paced());
        let fault = suspect.as_ref().unwrap_or(&turn.fault);
        let fault = &match absent::avoid(fault, &self.pacing.cluster.nodes, &absent, self.number) {
            Ok(fault) => fault,
            Err(why) => {
                self.refuse(&turn.fault, why);
                self.pacing.started(&turn, now);
                return false;
            }
        };
        let mut stage = Stage::seeded(self.number);
        self.attempt_step(&mut stage, fault_step(fault, turn.lasting))
            .await;
        let Some(applied) = stage.injected.take() else {
            self.number += u64::from(!self.pacing.is_paced());
            self.pacing.started(&turn, now);
            return false;
        };
        self.number += 1;
        self.named.applied(&mut turn, &applied.0, applied.1.at);
        self.pacing.started(&turn, applied.1.at);
        self.report_delay("injecting", fault, now);
        let step = self.add_step(applied.1.at, fault, turn.lasting);
        !self.activate(turn, step, stage, applied, suspect.is_some())
    }

    /// Tracks the applied fault of a step. Returns whether it must be undone before the load ends.
    pub(super) fn activate(
        &mut self,
        turn: Turn,
        step: usize,
        stage: Stage,
        applied: (Applied, Before),
        searching: bool,
    ) -> bool {
        if applied.0.over {
            self.run.events.ended(&applied.0.effect);
        }
        let id = applied.0.id;
        let is_active = self.pacing.activate(turn, step, applied, searching, self.now());
        if is_active {
            self.stages.insert(id, stage);
        } else {
            self.executed[step].lasting = Span::default();
        }
        is_active
    }

    /// Undoes an active fault.
    async fn end(&mut self, place: usize) {
        let now = self.now();
        let ended = self.pacing.end(place, now);
        self.record_end(&ended);
        if let Some(mut stage) = self.stages.remove(&ended.id) {
            self.heal_all(&mut stage).await;
        }
        if let Some(step) = ended.step {
            self.report_delay("undoing", &self.executed[step].fault, now);
        }
    }

    /// Records the first fault of a plan that fell due while the driver was busy with `fault`, from `since` until now.
    pub(super) fn report_delay(&self, doing: &str, fault: &FaultSpec, since: Duration) {
        let Some((due, edge, other)) = self.pacing.timetable().min_by_key(|(due, ..)| *due) else {
            return;
        };
        let delay = self.now().saturating_sub(due.max(since));
        if delay >= LATE {
            let why = format!("{doing} `{fault}` delayed the {edge} of `{other}` by at least {delay:.1?}");
            self.say(&why);
            Note::Delayed { why }.record(&self.run.recorder, "delayed");
        }
    }

    pub(super) fn record_end(&mut self, ended: &Ended) {
        if let Some(step) = ended.step {
            self.executed[step].lasting = Span(ended.lasted);
        }
        if let Some(isolation) = ended.isolation {
            Note::Isolation(isolation).record(&self.run.recorder, "isolation");
        }
        if let Some(failover) = ended.slow_failover {
            self.say(&format!("the other nodes took over after {failover:.1?}"));
        }
    }

    /// Cuts the power, and only then releases the held fsyncs. The nodes that were not held stay down until the others
    /// have acknowledged a write.
    async fn cut_power(&mut self, place: usize, why: &str) {
        let (hold, groups) = self.pacing.outage(place);
        let mut stages = Vec::new();
        for nodes in groups {
            let mut stage = Stage::seeded(self.number);
            self.explain(&hold, why);
            let target = Target::Named(nodes);
            if !self
                .attempt_step(&mut stage, FaultKind::PowerFailure { target, torn: false })
                .await
            {
                break;
            }
            stages.push(stage);
        }
        let due = self.now() + OUTAGE;
        self.pacing
            .abandon_takeovers(stages.iter().flat_map(Stage::effects).collect());
        self.end(place).await;
        let write = Step::from(Verb::Await(Condition::Write)).within(self.pacing.longest_outage());
        for (stage, wait) in stages
            .iter_mut()
            .zip([Verb::Await(Condition::Time(Span(OUTAGE))).into(), write])
        {
            self.attempt_step(stage, wait).await;
            self.heal_all(stage).await;
        }
        self.pacing.postpone(due, self.now());
    }
}
