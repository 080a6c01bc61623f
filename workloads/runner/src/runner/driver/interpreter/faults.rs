//! The steps that inject and undo faults, and that run operator actions.

use std::time::Duration;

use nemesis::backend::kubernetes::DELETE_POD;
use nemesis::fault::effect::ProcessChange;
use nemesis::fault::grudge::ShapeError;
use nemesis::fault::script::Step;
use nemesis::{FaultId, FaultKind, FaultSpec, Nemesis, NemesisError, NodeId, PendingAction, Target};
use ordeal_cluster::guest;
use ordeal_judge::Note;
use tokio::task::spawn_blocking;

use super::stage::{Action, Active, Mark};
use super::{ALL, Chosen, Driver, RETRY, Stage};
use crate::config::storm::STEP_DOWN;
use crate::runner::policy::sides::returning;
use crate::runner::policy::takeover::Before;

/// The time between two tries to undo a fault.
const UNDO_AGAIN: Duration = Duration::from_millis(500);

/// Whether a fault is an action that later steps need not wait for. A pod's deletion keeps the nemesis locked, which
/// would otherwise take it for a crash.
pub(in crate::runner::driver) fn runs_in_background(fault: &FaultSpec) -> bool {
    fault.kind.action().is_some_and(|name| name != DELETE_POD)
}

impl Driver<'_> {
    pub(super) async fn inject_step(&mut self, stage: &mut Stage, step: &Step, fault: FaultKind) -> Chosen {
        let (fault, turn) = (FaultSpec::from(fault), self.turn_of(stage));
        let waits = !step.options.optional || step.options.within.is_some();
        let deadline = self.now() + self.limit_of(step) * u32::from(waits);
        let mut nodes = Vec::new();
        if runs_in_background(&fault) {
            self.overtake_action(stage).await;
            stage.action = self.begin_action(fault, turn, deadline).await;
            if stage.action.is_none() || !step.options.optional && !self.end_action(stage).await {
                return Err("the action has failed".to_owned());
            }
        } else {
            let leaders = self.run.observer.leaders();
            let injected = self.attempt(&fault, turn, deadline, |nemesis, fault| {
                nemesis.inject(fault, None)
            });
            let (applied, before) = injected.await.ok_or("its fault was not injected")?;
            let others = self.actions.iter_mut().map(|it| &mut it.stage);
            others
                .chain([&mut *stage])
                .for_each(|it| it.note_overlap(&applied));
            let hit = returning(&self.pacing.cluster.nodes, &applied.effect);
            if fault.kind.isolates() && (leaders.is_empty() || !leaders.is_disjoint(&hit)) {
                stage.departure = Some((before.at, !leaders.is_empty()));
            }
            nodes.extend(
                hit.into_iter()
                    .map(|place| self.pacing.cluster.nodes[place].clone()),
            );
            stage.active.extend((!applied.over).then(|| Active {
                name: step.options.name.clone(),
                nodes: nodes.clone(),
                id: applied.id,
                effect: Some(applied.effect.clone()),
            }));
            stage.injected = Some((applied, before));
        }
        stage.mark = Mark::new(self.now(), &self.run.observer);
        Ok(nodes)
    }

    /// Starts a fault with `inject`. While there is no leader, one that needs a leader is tried again until `deadline`.
    async fn attempt<T: Send + 'static>(
        &self,
        fault: &FaultSpec,
        number: u64,
        deadline: Duration,
        inject: fn(&mut Nemesis, &FaultSpec) -> Result<T, NemesisError>,
    ) -> Option<(T, Before)> {
        loop {
            if guest::branched().is_some() {
                return None;
            }
            let before = Before::observe(&self.run.observer, self.now());
            self.run.steering.auditor().disturb();
            Note::Begin {}.record(&self.run.recorder, fault.kind.name());
            let (nemesis, wanted) = (self.run.nemesis.clone(), fault.clone());
            let apply = move || {
                let mut nemesis = nemesis.lock();
                nemesis.set_turn(number);
                inject(&mut nemesis, &wanted)
            };
            let applied = spawn_blocking(apply).await;
            let error = match applied.expect("the nemesis does not panic") {
                Ok(applied) => return Some((applied, before)),
                Err(error) => error,
            };
            let limit = deadline + self.pacing.recovery.slowest_failover.unwrap_or_default();
            let no_leader = matches!(error, NemesisError::Shape(ShapeError::NoLeader));
            if no_leader && self.now() < limit {
                self.sleep_until(self.now() + RETRY).await;
                if !self.stopped() {
                    continue;
                }
            }
            self.record_refusal(fault, error.to_string(), no_leader);
            return None;
        }
    }

    /// Starts an action in the background. While it lacks a leader, it is tried again until `deadline`.
    async fn begin_action(&self, fault: FaultSpec, turn: u64, deadline: Duration) -> Option<Action> {
        if fault.kind.action() == Some(STEP_DOWN)
            && !self.run.config.system.deployment.faults.contains_key(STEP_DOWN)
        {
            self.run.nemesis.lock().define_handover(STEP_DOWN);
        }
        let (action, before) = self
            .attempt(&fault, turn, deadline, PendingAction::prepare)
            .await?;
        Some(Action {
            fault,
            task: spawn_blocking(move || action.perform()),
            before,
            interruptions: Vec::new(),
        })
    }

    /// Waits for the stage's action, and records it. Returns whether it succeeded.
    pub(super) async fn end_action(&self, stage: &mut Stage) -> bool {
        let Some(running) = stage.action.take() else {
            return true;
        };
        let mut action = running.task.await.expect("an action does not panic");
        for (node, cause) in &running.interruptions {
            action.interrupted(node, cause);
        }
        let nemesis = self.run.nemesis.clone();
        let finished = spawn_blocking(move || action.finish(&mut nemesis.lock())).await;
        let finished = finished.expect("the nemesis does not panic");
        let applied = finished.inspect_err(|error| self.refuse(&running.fault, error.to_string()));
        stage.injected = applied.ok().zip(Some(running.before));
        stage.injected.is_some()
    }

    /// Ends an action that the steps have not waited for, and which they may therefore have made fail.
    pub(super) async fn overtake_action(&self, stage: &mut Stage) {
        stage.interrupt_action(&self.pacing.cluster.nodes, "a later step");
        self.end_action(stage).await;
    }

    pub(super) async fn restart_step(
        &mut self,
        stage: &mut Stage,
        step: &Step,
        nodes: &[NodeId],
    ) -> Result<(), String> {
        let stops = |active: &Active, node: &NodeId| {
            (active.effect.as_ref().and_then(|it| it.processes.get(node)))
                .is_some_and(|it| *it != ProcessChange::Pause)
        };
        let running = Vec::from_iter(
            nodes
                .iter()
                .filter(|node| !stage.active.iter().any(|it| stops(it, node)))
                .cloned(),
        );
        if !running.is_empty() {
            self.inject_step(
                stage,
                step,
                FaultKind::Kill {
                    target: Target::Named(running),
                },
            )
            .await?;
        }
        let is_of_process = |it: &Active| {
            nodes.iter().any(|node| {
                it.effect
                    .as_ref()
                    .is_some_and(|it| it.processes.contains_key(node))
            })
        };
        // A node that waited at a point has died there. Its new process must not wait at it again.
        if stage.is_at_call() {
            self.release(stage, ALL).await;
        }
        self.undo_faults(stage, step.options.optional, is_of_process)
            .await;
        stage.departure = None;
        Ok(())
    }

    pub(super) async fn heal_named(&mut self, stage: &mut Stage, step: &Step, name: &str) {
        let has_name =
            |it: &Active| it.effect.is_some() && it.name.as_ref().is_some_and(|it| it.as_str() == name);
        let is_fault = stage.active.iter().any(has_name);
        let nodes = name
            .parse()
            .map(|name| self.nodes_named(stage, &name))
            .unwrap_or_default();
        let is_meant = |it: &Active| match is_fault {
            true => has_name(it),
            false => name == ALL || it.effect.is_some() && it.nodes.iter().any(|node| nodes.contains(node)),
        };
        self.undo_faults(stage, step.options.optional, is_meant).await;
    }

    /// The load then reads its recent keys through the nodes that return. While it follows the leaders, it has no room
    /// for that after each fault, and does so only if the step is not `optional`.
    pub(super) async fn undo_faults(
        &self,
        stage: &mut Stage,
        optional: bool,
        is_meant: impl Fn(&Active) -> bool,
    ) {
        for active in Vec::from_iter(stage.active.extract_if(.., |it| is_meant(it))) {
            // Only what a returning node does from here on counts.
            if active.effect.is_some() {
                stage.mark = Mark::new(self.now(), &self.run.observer);
            }
            self.undo(active.id, stage.undo_within).await;
            if let Some(effect) = active
                .effect
                .filter(|_| !optional || self.run.observer.storm.lock().is_none())
            {
                self.run.events.ended(&effect);
            }
        }
    }

    /// Undoes a fault, with further tries for this long.
    pub(super) async fn undo(&self, id: FaultId, within: Duration) {
        let end = self.now() + within;
        loop {
            let nemesis = self.run.nemesis.clone();
            let undone = spawn_blocking(move || nemesis.lock().undo(id)).await;
            let Err(error) = undone.expect("the nemesis does not panic") else {
                return;
            };
            if self.now() >= end {
                tracing::warn!(%error, "cannot undo a fault; the final heal will try again");
                return;
            }
            tokio::time::sleep(UNDO_AGAIN).await;
        }
    }
}
