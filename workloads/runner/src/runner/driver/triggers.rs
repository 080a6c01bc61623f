//! The turns whose fault waits for an event. Each arms that event, injects its fault, and releases the node.
//!
//! Unless a plan is given, the driver provokes the events that need a fault.

use std::time::Duration;

use nemesis::fault::script::{Point, Verb};
use nemesis::fault::{Event, Outcome, Trigger};
use nemesis::{FaultKind, FaultSpec, Span};

use super::Driver;
use super::events::Fired;
use super::interpreter::{ALL, Stage, runs_in_background};
use super::turns::fault_step;
use crate::config::schedule::Turn;

/// Minimum downtime of a node to provoke a log line: long enough that it needs a snapshot to catch up.
const LONG_ABSENCE: Duration = Duration::from_secs(3);

/// The state of one waiting step. All times are on the run's clock.
pub(super) struct Waiting {
    /// The turn whose fault has the trigger.
    pub(super) turn: Turn,
    pub(super) trigger: Trigger,
    /// Its index in the executed plan.
    pub(super) step: usize,
    pub(super) stage: Stage,
    since: Duration,
    /// Events after this time are ignored. `None` until the system has recovered from the provoking fault.
    deadline: Option<Duration>,
    /// Whether the driver injected a fault to provoke the event.
    pub(super) provoked: bool,
    /// Why the event cannot be watched, if it cannot.
    problem: Option<String>,
}

impl Waiting {
    /// The event, if it came in time.
    pub(super) fn fired(&self) -> Option<&Fired> {
        let fired = self.stage.fired()?;
        self.deadline.is_none_or(|end| fired.at <= end).then_some(fired)
    }

    /// When the driver must inject the fault, or else give up.
    pub(super) fn due(&self) -> Option<Duration> {
        let injection = self
            .fired()
            .map(|fired| fired.at.saturating_add(self.trigger.delay.0));
        injection.or(self.deadline)
    }

    /// Starts the trigger's timeout, if it was put off while a fault provoked the event.
    pub(super) fn resume_countdown(&mut self, now: Duration) {
        (self.deadline).get_or_insert(now + self.trigger.within.unwrap_or_default().0);
    }

    /// Why its fault was not injected.
    pub(super) fn never_fired(&self, now: Duration) -> String {
        match &self.problem {
            None => format!(
                "its trigger never fired in {:.1} s",
                (now - self.since).as_secs_f64()
            ),
            Some(why) => format!("its event cannot be watched: {why}"),
        }
    }

    /// The fault as `plan.json` records it, with the event that `fired` its trigger.
    pub(super) fn recorded(&self, fired: Option<&Fired>, now: Duration) -> FaultSpec {
        let millis = |time: Duration| Span::from_millis(time.as_millis() as u64);
        let mut trigger = self.trigger.clone();
        if let Some(within) = trigger.within.as_mut().filter(|_| self.provoked) {
            // The timeout began only after the provoking fault. A replay counts it from the start of the step, so add
            // the time that has passed.
            *within = millis(now - self.since + within.0);
        }
        let outcome = |it: &Fired| Outcome::fired(millis(it.at), it.node.clone(), it.detail.clone());
        trigger.outcome = Some(fired.map(outcome).unwrap_or_default());
        self.turn.fault.clone().when(trigger)
    }
}

impl Driver<'_> {
    /// Starts to wait for a turn's event. Returns the turn that is to provoke it, if there is one.
    pub(super) async fn await_trigger(&mut self, turn: Turn, trigger: Trigger) -> Option<Turn> {
        let (since, number) = (self.now(), self.number);
        self.number += 1;
        self.pacing.started(&turn, since);
        let step = self.add_step(since, &turn.fault, turn.lasting);
        let mut stage = Stage::seeded(number);
        let arm = Verb::Arm(Point::Event(trigger.clone().into()));
        let problem = self.perform(&mut stage, &arm.into()).await.err();
        let provocation = trigger.provoked_by().map(|target| FaultKind::Kill { target });
        let provocation = provocation.filter(|_| self.pacing.is_paced() && problem.is_none());
        let least = if matches!(trigger.event, Event::Log { .. }) {
            LONG_ABSENCE
        } else {
            Duration::ZERO
        };
        let provocation = provocation.map(|kind| Turn {
            fault: kind.into(),
            lasting: turn.lasting.max(least),
            ..turn.clone()
        });
        // Wait at most for the time between the step's planned start and the time limit, even if it starts late.
        let config = self.run.config;
        let planned = (config.plan.as_ref()).and_then(|(_, plan)| plan.steps.get(number as usize));
        let left = planned.map(|step| config.time_limit.saturating_sub(step.at.0));
        let limits = trigger.within.map(|within| within.0).into_iter().chain(left);
        let deadline = match problem {
            None => since + limits.min().unwrap_or(config.time_limit),
            Some(_) => since,
        };
        self.waiting.push(Waiting {
            turn,
            trigger,
            step,
            stage,
            since,
            deadline: provocation.is_none().then_some(deadline),
            provoked: provocation.is_some(),
            problem,
        });
        provocation
    }

    /// Starts the timeouts of the triggers whose events were provoked, once no fault is active.
    pub(super) fn resume_countdowns(&mut self) {
        let now = self.now();
        if self.is_calm() {
            (self.waiting.iter_mut()).for_each(|waiting| waiting.resume_countdown(now));
        }
    }

    /// The index of a waiting step whose fault is due, or whose trigger has timed out.
    pub(super) fn due_trigger(&self, now: Duration) -> Option<usize> {
        (self.waiting.iter()).position(|waiting| waiting.due().is_some_and(|due| due <= now))
    }

    /// Injects the fault of a trigger that has fired, or records that it never did.
    pub(super) async fn resolve_trigger<F: Future<Output = bool>>(
        &mut self,
        place: usize,
        ready: &impl Fn() -> F,
    ) {
        let (mut waiting, now) = (self.waiting.remove(place), self.now());
        let fired = waiting.fired().cloned();
        self.outcomes
            .push((waiting.step, waiting.recorded(fired.as_ref(), now)));
        let Some(fired) = fired else {
            self.refuse(&waiting.turn.fault, waiting.never_fired(now));
            self.pacing.recovery.is_owed |= waiting.provoked;
            return;
        };
        let fault = waiting
            .turn
            .fault
            .caused_by(&fired.node, &self.pacing.cluster.nodes);
        self.actions
            .iter_mut()
            .for_each(|running| running.note_trap(&waiting));
        let step = fault_step(&fault, waiting.turn.lasting);
        if runs_in_background(&fault) {
            self.attempt_step(&mut waiting.stage, step).await;
            return self.track_triggered_action(waiting, fired.detail);
        }
        self.explain(&waiting.turn.fault, &fired.detail);
        self.attempt_step(&mut waiting.stage, step).await;
        self.attempt_step(&mut waiting.stage, Verb::Release(ALL.to_owned()))
            .await;
        let Some(applied) = waiting.stage.injected.take() else {
            self.pacing.recovery.is_owed |= waiting.provoked;
            return;
        };
        self.named.applied(&mut waiting.turn, &applied.0, applied.1.at);
        self.pacing.fired(&waiting.turn, applied.1.at);
        self.report_delay("injecting", &fault, now);
        let turn = Turn {
            fault,
            ..waiting.turn
        };
        let is_active = self.activate(turn, waiting.step, waiting.stage, applied, false);
        self.pacing.abandon_takeovers(Vec::new());
        if !is_active && self.is_calm() {
            self.recover(ready()).await;
        }
    }
}
