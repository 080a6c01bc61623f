//! The turns whose fault is an operator action. It runs in the background, so that other faults start and end on time.

use std::time::Duration;

use nemesis::fault::script::{Condition, Verb};

use super::interpreter::Stage;
use super::triggers::Waiting;
use super::turns::fault_step;
use super::{Driver, Turn};

/// How long a trapped call waits for its action to reach the node. It cannot wait for the action's end, which may need
/// the disk.
const HEAD_START: Duration = Duration::from_millis(150);

/// An action that has started.
pub(super) struct Running {
    pub(super) stage: Stage,
    turn: Turn,
    /// Its index in the executed plan.
    step: usize,
    /// The event that triggered it.
    event: Option<String>,
    /// Whether its trigger interrupted a wait for recovery, which the next step must still sit out.
    is_in_recovery: bool,
}

impl Running {
    /// Notes a disk call that a trigger has blocked during the action.
    pub(super) fn note_trap(&mut self, waiting: &Waiting) {
        let is_blocking = waiting.trigger.event.disk_call().is_some();
        if let Some(fired) =
            (waiting.fired()).filter(|it| is_blocking && Some(it.at) >= self.stage.action_began())
        {
            (self.stage).interrupt_action([&fired.node], &format!("a trigger: {}", fired.detail));
        }
    }
}

impl Driver<'_> {
    /// Whether the next fault must wait for a running action. A step of a plan waits only if it is the same action,
    /// or was already waiting for the nodes to recover.
    pub(super) fn awaits_action(&self) -> bool {
        let next = self
            .pacing
            .schedule
            .turns
            .front()
            .and_then(|turn| turn.fault.kind.action());
        self.actions.iter().any(|running| {
            self.pacing.is_paced() || running.is_in_recovery || running.turn.fault.kind.action() == next
        })
    }

    pub(super) async fn start_action(&mut self, turn: Turn) {
        let (now, mut stage) = (self.now(), Stage::seeded(self.number));
        let has_begun = self
            .attempt_step(&mut stage, fault_step(&turn.fault, turn.lasting))
            .await;
        let at = stage.action_began().unwrap_or(now);
        self.pacing.started(&turn, at);
        self.number += u64::from(has_begun || !self.pacing.is_paced());
        if has_begun {
            let step = self.add_step(at, &turn.fault, Duration::ZERO);
            self.actions.push(Running {
                stage,
                turn,
                step,
                event: None,
                is_in_recovery: false,
            });
        }
    }

    /// Tracks the action of `waiting`, which `event` has just started.
    pub(super) fn track_triggered_action(&mut self, waiting: Waiting, event: String) {
        let Waiting {
            mut stage,
            turn,
            step,
            provoked,
            ..
        } = waiting;
        self.pacing.fired(&turn, self.now());
        self.pacing.recovery.is_owed |= provoked;
        stage.release_after(HEAD_START);
        if stage.action_began().is_some() {
            let (event, is_in_recovery) = (Some(event), self.pacing.recovery.is_owed);
            self.actions.push(Running {
                stage,
                turn,
                step,
                event,
                is_in_recovery,
            });
        }
    }

    /// Waits for the action at `place`, and records its result.
    pub(super) async fn finish_action(&mut self, place: usize) {
        let mut running = self.actions.remove(place);
        self.waiting.iter().for_each(|waiting| running.note_trap(waiting));
        if let Some(event) = &running.event {
            self.explain(&running.turn.fault, event);
        }
        self.attempt_step(&mut running.stage, Verb::Await(Condition::Action))
            .await;
        if let Some((applied, before)) = running.stage.injected.take() {
            self.named.applied(&mut running.turn, &applied, before.at);
            self.activate(
                running.turn,
                running.step,
                running.stage,
                (applied, before),
                false,
            );
        } else if running.event.is_none() {
            self.failed.push(running.step);
            self.number -= u64::from(self.pacing.is_paced());
        }
    }
}
