//! Runs operator actions in the background, so that other faults start and end on time.

use std::time::Duration;

use nemesis::backend::kubernetes::DELETE_POD;
use nemesis::{Applied, FaultKind, FaultSpec, NodeId, PendingAction, Target};
use tokio::task::{JoinHandle, spawn_blocking};

use super::{Before, Driver, LEADERLESS, Turn, Waiting};
use crate::config::storm::STEP_DOWN;

/// How long a trapped call waits for its action to reach the node. It cannot wait for the action's end, which may need
/// the disk.
const HEAD_START: Duration = Duration::from_millis(150);

/// An action that has started.
pub(super) struct Running {
    task: JoinHandle<PendingAction>,
    turn: Turn,
    /// Its index in the executed plan.
    step: usize,
    before: Before,
    /// The event that triggered it.
    event: Option<String>,
    /// Whether its trigger interrupted a wait for recovery, which the next step must still sit out.
    is_in_recovery: bool,
    /// The nodes that were hit since it started, and by what.
    interruptions: Vec<(NodeId, String)>,
}

impl Running {
    fn new(
        (action, before): (PendingAction, Before),
        turn: Turn,
        step: usize,
        event: Option<String>,
    ) -> Self {
        let task = spawn_blocking(move || action.perform());
        Self {
            task,
            turn,
            step,
            before,
            event,
            is_in_recovery: false,
            interruptions: Vec::new(),
        }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.task.is_finished()
    }

    /// Notes a disk call that a trigger has blocked during the action.
    fn note_trap(&mut self, waiting: &Waiting) {
        let fired = waiting
            .fired()
            .filter(|fired| waiting.trigger.event.disk_call().is_some() && fired.at >= self.before.at);
        self.interruptions
            .extend(fired.map(|fired| (fired.node.clone(), format!("a trigger: {}", fired.detail))));
    }
}

/// A pod's deletion keeps the nemesis locked, which would otherwise take it for a crash.
pub(super) fn runs_in_background(fault: &FaultSpec) -> bool {
    fault.kind.action().is_some_and(|name| name != DELETE_POD)
}

/// A running operator action that a script or a hold has started. It has no step of its own in the executed plan.
pub(super) struct Action(FaultSpec, JoinHandle<PendingAction>);

impl Action {
    pub(super) fn is_finished(&self) -> bool {
        self.1.is_finished()
    }
}

impl Driver<'_> {
    /// The operator action `name`. It runs on `node` if the system file does not define it, or
    /// if its target is `One`, `Minority` or `Followers`. Otherwise it keeps the target from the system file.
    pub(super) fn action_at(&self, name: &str, node: usize) -> FaultSpec {
        let config = self.run.config;
        let of_file = config
            .system
            .deployment
            .faults
            .get(name)
            .and(config.system.deployment.faults_named(name, config.nodes));
        let built_in = FaultKind::Action {
            name: name.to_owned(),
            target: Target::One,
        };
        let mut fault = of_file
            .and_then(|mut faults| faults.pop())
            .unwrap_or(built_in.into());
        if let Some(target @ (Target::One | Target::Minority | Target::Followers)) = fault.kind.target_mut() {
            *target = self.target_of([node]);
        }
        fault
    }

    /// Starts an action in the background. While it lacks a leader, it is tried again until `deadline`.
    pub(super) async fn begin_action_of(
        &self,
        fault: FaultSpec,
        turn: u64,
        deadline: Duration,
    ) -> Option<Action> {
        if fault.kind.action() == Some(STEP_DOWN)
            && !self.run.config.system.deployment.faults.contains_key(STEP_DOWN)
        {
            self.run.nemesis.lock().define_handover(STEP_DOWN);
        }
        let (action, _) = self
            .attempt(&fault, turn, deadline, PendingAction::prepare)
            .await?;
        Some(Action(fault, spawn_blocking(move || action.perform())))
    }

    /// Waits for an action to finish, and records it. `interrupted_by` names what may have disrupted the action, such
    /// as a hold. If it is given, a failure of the action is expected. Returns whether it succeeded.
    pub(super) async fn end_action(&self, action: Option<Action>, interrupted_by: Option<&str>) -> bool {
        let Some(Action(fault, task)) = action else {
            return false;
        };
        let mut action = task.await.expect("an action does not panic");
        if let Some(cause) = interrupted_by {
            (self.pacing.cluster.nodes.iter()).for_each(|node| action.interrupted(node, cause));
        }
        let nemesis = self.run.nemesis.clone();
        let finished = spawn_blocking(move || action.finish(&mut nemesis.lock())).await;
        let finished = finished.expect("the nemesis does not panic");
        finished
            .inspect_err(|error| self.refuse(&fault, error.to_string()))
            .is_ok()
    }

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
        let now = self.now();
        let prepared = self
            .attempt(
                &turn.fault,
                self.number,
                now + turn.lasting + LEADERLESS,
                PendingAction::prepare,
            )
            .await;
        let at = prepared.as_ref().map_or(now, |(_, before)| before.at);
        self.pacing.started(&turn, at);
        self.number += u64::from(prepared.is_some() || !self.pacing.is_paced());
        if let Some(prepared) = prepared {
            let step = self.add_step(at, &turn.fault, Duration::ZERO);
            self.actions.push(Running::new(prepared, turn, step, None));
        }
    }

    /// Starts `fault`, which is the action of `waiting` with its target resolved.
    pub(super) async fn start_triggered_action(
        &mut self,
        mut waiting: Waiting,
        fault: FaultSpec,
        event: String,
    ) {
        let deadline = self.now() + waiting.turn.lasting + LEADERLESS;
        let prepared = self
            .attempt(&fault, waiting.number, deadline, PendingAction::prepare)
            .await;
        self.pacing.fired(&waiting.turn, self.now());
        self.pacing.recovery.is_owed |= waiting.provoked;
        self.actions.extend(prepared.map(|it| Running {
            is_in_recovery: self.pacing.recovery.is_owed,
            ..Running::new(it, waiting.turn.clone(), waiting.step, Some(event))
        }));
        tokio::spawn(async move {
            tokio::time::sleep(HEAD_START).await;
            waiting.release();
        });
    }

    /// Waits for the action at `place`, and records its result.
    pub(super) async fn finish_action(&mut self, place: usize) {
        let mut running = self.actions.remove(place);
        self.waiting.iter().for_each(|waiting| running.note_trap(waiting));
        let mut action = running.task.await.expect("an action does not panic");
        for (node, cause) in &running.interruptions {
            action.interrupted(node, cause);
        }
        if let Some(event) = &running.event {
            self.explain(&running.turn.fault, event);
        }
        let nemesis = self.run.nemesis.clone();
        let applied = spawn_blocking(move || action.finish(&mut nemesis.lock())).await;
        match applied.expect("the nemesis does not panic") {
            Ok(applied) => {
                self.named.applied(&mut running.turn, &applied, running.before.at);
                self.activate(running.turn, running.step, (applied, running.before), false);
            }
            Err(error) => {
                self.refuse(&running.turn.fault, error.to_string());
                if running.event.is_none() {
                    self.failed.push(running.step);
                    self.number -= u64::from(self.pacing.is_paced());
                }
            }
        }
    }

    pub(super) fn note_trap(&mut self, waiting: &Waiting) {
        self.actions
            .iter_mut()
            .for_each(|running| running.note_trap(waiting));
    }

    /// Notes a fault that may make the running actions fail.
    pub(super) fn note_overlap(&mut self, applied: &Applied) {
        let effect = &applied.effect;
        for running in &mut self.actions {
            let nodes = effect
                .processes
                .keys()
                .chain(effect.disks.keys())
                .chain(effect.links.iter().map(|link| &link.to));
            running
                .interruptions
                .extend(nodes.map(|node| (node.clone(), applied.fault.to_string())));
        }
    }
}
