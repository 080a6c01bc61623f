//! The steps that make a node wait at a point, and that let it go.

use std::time::Duration;

use nemesis::backend::latch::Selector;
use nemesis::fault::script::{Point, Step};
use nemesis::fault::{HoldPoint, Meanwhile};
use nemesis::{ArmedHold, FaultId, FaultKind, NodeId, Target};
use tokio::task::spawn_blocking;

use super::stage::{Active, Armed, Trap};
use super::{ALL, Chosen, Driver, Stage};

fn is_named(own: Option<&NodeId>, name: &str) -> bool {
    name == ALL || own.is_some_and(|it| it.as_str() == name)
}

impl Driver<'_> {
    pub(super) async fn arm(&self, stage: &mut Stage, step: &Step, point: &Point) -> Chosen {
        let nodes = self.allowed(stage, step).await?;
        let trap = match point {
            Point::Exact(point) => {
                let fault = FaultKind::hold(
                    step.options.at.clone().unwrap_or(Target::All),
                    point.clone(),
                    Vec::new(),
                );
                self.arm_latch(fault.renamed(&|name| self.nodes_named(stage, name)), Vec::new())
                    .await?
            }
            Point::Of(fault, functions) => self.arm_latch((**fault).clone(), functions.clone()).await?,
            Point::Save => {
                let (saves, nemesis, watched) =
                    (stage.saves.clone(), self.run.nemesis.clone(), nodes.clone());
                let selector: Selector = Box::new(move |node, step| saves.lock().catches(node, step));
                let latch = spawn_blocking(move || {
                    ArmedHold::at_selected_call(&mut nemesis.lock(), watched, selector)
                });
                Trap::Saves {
                    _latch: latch
                        .await
                        .expect("the nemesis does not panic")
                        .map_err(|error| error.to_string())?,
                    is_recorded: false,
                }
            }
            Point::Event(trigger) => {
                let mut trigger = trigger.clone();
                if let Target::Named(names) = &mut trigger.node {
                    *names = names.iter().flat_map(|it| self.nodes_named(stage, it)).collect();
                }
                let watcher = self.run.events.watch(&trigger, self.turn_of(stage)).await;
                Trap::Event(watcher.map_err(|error| format!("{error:#}"))?)
            }
        };
        if let Trap::Latch(latch, _) = &trap {
            stage
                .resetters
                .push((step.options.name.clone(), Box::new(latch.resetter())));
        }
        stage.armed.push(Armed {
            step: step.clone(),
            trap,
        });
        Ok(nodes)
    }

    /// Watches for a node to reach the point of `fault`, or to enter any of `functions` if some are given.
    async fn arm_latch(&self, fault: FaultKind, functions: Vec<String>) -> Result<Trap, String> {
        let FaultKind::Hold {
            target,
            point,
            meanwhile,
            ..
        } = fault.clone()
        else {
            return Err(format!("`{fault}` has no point"));
        };
        let (nemesis, number) = (self.run.nemesis.clone(), self.number);
        let only_observes = point == HoldPoint::Nothing;
        let arm = move || {
            let mut nemesis = nemesis.lock();
            nemesis.set_turn(number);
            if !functions.is_empty() {
                return ArmedHold::any_function(&mut nemesis, &target, &functions);
            }
            ArmedHold::new(&mut nemesis, &target, &point, meanwhile == [Meanwhile::Reset])
        };
        let armed = spawn_blocking(arm).await.expect("the nemesis does not panic");
        let armed = armed.map_err(|error| error.to_string());
        if let (Err(why), false) = (&armed, only_observes) {
            self.refuse(&fault.clone().into(), why.clone());
        }
        Ok(Trap::Latch(armed?, fault.into()))
    }

    /// Waits until a node is at an armed point, and returns that node. It stays there until the point is released.
    pub(super) async fn await_point(&self, stage: &mut Stage, limit: Duration) -> Option<Vec<NodeId>> {
        let caught = || {
            let mut armed = stage.armed.iter().enumerate().rev();
            armed.find_map(|(place, it)| Some((place, stage.caught_by(&it.trap)?)))
        };
        self.await_condition(stage, limit, || caught().is_some()).await;
        let (place, node) = caught()?;
        stage.note_reached();
        match stage.armed.remove(place) {
            Armed {
                step,
                trap: Trap::Latch(latch, fault),
            } => {
                stage
                    .active
                    .extend(self.report(latch, *fault).await.map(|id| Active {
                        name: step.options.name,
                        nodes: vec![node.clone()],
                        id,
                        effect: None,
                    }));
            }
            other => stage.armed.insert(place, other),
        }
        Some(vec![node])
    }

    /// Like [`Self::release`], but a held connection is reset.
    pub(super) async fn reset(&self, stage: &mut Stage, name: &str) {
        for (own, reset) in &stage.resetters {
            if is_named(own.as_ref(), name) {
                reset();
            }
        }
        self.release(stage, name).await;
    }

    /// Lets go of the points of this name. One that has caught a node is recorded in the history.
    pub(super) async fn release(&self, stage: &mut Stage, name: &str) {
        stage.note_reached();
        let is_meant = |own: Option<&NodeId>| is_named(own, name);
        stage.resetters.retain(|(own, _)| !is_meant(own.as_ref()));
        for armed in Vec::from_iter(
            stage
                .armed
                .extract_if(.., |it| is_meant(it.step.options.name.as_ref())),
        ) {
            match armed.trap {
                Trap::Latch(latch, fault) => {
                    if let Some(id) = self.report(latch, *fault).await {
                        self.undo(id, Duration::ZERO).await;
                    }
                }
                saves @ Trap::Saves { .. } => {
                    drop(saves);
                    stage.saves.lock().caught = None;
                }
                Trap::Event(_) => {}
            }
        }
        self.undo_faults(stage, true, |it| {
            it.effect.is_none() && is_meant(it.name.as_ref())
        })
        .await;
    }

    /// If `latch` has caught a node, records `fault` as active and returns its ID, which the caller must undo.
    async fn report(&self, latch: ArmedHold, mut fault: FaultKind) -> Option<FaultId> {
        let caught = latch.caught()?;
        if let FaultKind::Hold {
            target, point, with, ..
        } = &mut fault
        {
            *target = Target::Named(vec![caught.node.clone()]);
            if let Some(function) = &caught.function {
                let name = function.name.clone();
                *point = HoldPoint::Function { name };
            }
            // Each partition and kill gets its own entry in the history.
            with.clear();
        }
        self.run.steering.auditor().disturb();
        let nemesis = self.run.nemesis.clone();
        let reported = spawn_blocking(move || latch.report(&mut nemesis.lock(), &fault.into())).await;
        let reported = reported.expect("the nemesis does not panic");
        reported
            .inspect_err(|error| tracing::warn!(%error, "cannot record a hold"))
            .ok()
            .map(|it| it.id)
    }
}
