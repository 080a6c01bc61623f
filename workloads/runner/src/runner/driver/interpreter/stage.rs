//! The state of a script in progress: its names, its active faults, its armed points, and the steps that it has taken.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nemesis::fault::HoldPoint;
use nemesis::fault::effect::Effect;
use nemesis::fault::script::{Point, Step, Verb};
use nemesis::{Applied, ArmedHold, FaultId, FaultKind, FaultSpec, NodeId, PendingAction, Span};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use crate::runner::driver::events::{Fired, Watcher};
use crate::runner::policy::observer::{Claim, Observer};
use crate::runner::policy::pacing::whole_millis;
use crate::runner::policy::storm::saves::Saves;
use crate::runner::policy::takeover::Before;

pub(super) type Resetter = Box<dyn Fn() + Send + Sync>;

/// All times are on the run's clock.
#[derive(Default)]
pub(in crate::runner::driver) struct Stage {
    pub(in crate::runner::driver) began: Duration,
    /// When the load ends at the latest.
    pub(super) deadline: Duration,
    /// Seeds every random choice of its steps. Without it, each step has a seed of its own.
    pub(super) seed: Option<u64>,
    /// How long the undoing of a fault is retried. After that, it is left to the final heal.
    pub(in crate::runner::driver) undo_within: Duration,
    /// The nodes of each name that a step has given.
    names: BTreeMap<NodeId, Vec<NodeId>>,
    pub(super) active: Vec<Active>,
    pub(super) armed: Vec<Armed>,
    /// For each latch that has been armed, its name, and what makes its release reset a connection.
    pub(super) resetters: Vec<(Option<NodeId>, Resetter)>,
    /// The steps whose points a node has reached.
    pub(super) reached: Vec<Step>,
    pub(in crate::runner::driver) saves: Arc<Mutex<Saves>>,
    /// The latest action that runs in the background.
    pub(super) action: Option<Action>,
    /// The latest fault that was injected, or action that has succeeded.
    pub(in crate::runner::driver) injected: Option<(Applied, Before)>,
    /// Follows the logs for the next wait, from before the steps that may cause its line.
    pub(super) watcher: Option<Watcher>,
    pub(super) mark: Mark,
    /// When the latest fault took a node away that others may have to replace, and whether that node was the leader.
    pub(super) departure: Option<(Duration, bool)>,
    /// The steps so far. With their nodes and waits, they repeat what has happened.
    pub(in crate::runner::driver) record: Vec<Step>,
}

/// The moment from which events count: the last fault, heal, wait or move of the clients.
#[derive(Default)]
pub(super) struct Mark {
    pub(super) at: Duration,
    pub(super) claims: BTreeMap<usize, Claim>,
    pub(super) reads: u64,
}

impl Mark {
    pub(super) fn new(at: Duration, observer: &Observer) -> Self {
        Self {
            at,
            claims: observer.claims(),
            reads: observer.reads(),
        }
    }
}

pub(super) struct Active {
    pub(super) name: Option<NodeId>,
    pub(super) nodes: Vec<NodeId>,
    pub(super) id: FaultId,
    /// `None` for a point at which a node waits.
    pub(super) effect: Option<Effect>,
}

pub(super) struct Armed {
    pub(super) step: Step,
    pub(super) trap: Trap,
}

pub(super) enum Trap {
    /// A point, and the fault that the history gets if a node waits there.
    Latch(ArmedHold, Box<FaultKind>),
    /// The latch reports to [`Stage::saves`].
    Saves {
        _latch: ArmedHold,
        is_recorded: bool,
    },
    Event(Watcher),
}

/// An operator action that runs in the background.
pub(super) struct Action {
    pub(super) fault: FaultSpec,
    pub(super) task: JoinHandle<PendingAction>,
    pub(super) before: Before,
    /// The nodes that were hit since it started, and by what. It is expected to fail at those.
    pub(super) interruptions: Vec<(NodeId, String)>,
}

impl Stage {
    /// Whether no fault, point or action can hinder the store.
    pub(super) fn is_calm(&self) -> bool {
        self.active.is_empty() && self.armed.is_empty() && self.action.is_none()
    }

    /// The stage of a few steps that share one seed, and that the end of the load does not cut short.
    pub(in crate::runner::driver) fn seeded(seed: u64) -> Self {
        Self {
            seed: Some(seed),
            deadline: Duration::MAX,
            ..Self::default()
        }
    }

    /// The effects of its active faults.
    pub(in crate::runner::driver) fn effects(&self) -> Vec<&Effect> {
        self.active.iter().flat_map(|it| &it.effect).collect()
    }

    pub(in crate::runner::driver) fn is_armed(&self) -> bool {
        !self.armed.is_empty()
    }

    /// The latch of its first armed point, until a step has waited for that point.
    pub(in crate::runner::driver) fn latch(&self) -> Option<&ArmedHold> {
        match &self.armed.first()?.trap {
            Trap::Latch(latch, _) => Some(latch),
            _ => None,
        }
    }

    /// The event that it has armed first, once that has happened.
    pub(in crate::runner::driver) fn fired(&self) -> Option<&Fired> {
        match &self.armed.first()?.trap {
            Trap::Event(watcher) => watcher.fired(),
            _ => None,
        }
    }

    /// Lets go of the calls and replies that wait at its armed events. It still knows which have happened.
    pub(in crate::runner::driver) fn unblock(&mut self) {
        for armed in &mut self.armed {
            if let Trap::Event(watcher) = &mut armed.trap {
                watcher.remove_traps();
            }
        }
    }

    /// Lets go of its points after `delay`, without waiting for that.
    pub(in crate::runner::driver) fn release_after(&mut self, delay: Duration) {
        let armed = std::mem::take(&mut self.armed);
        tokio::spawn(async move {
            tokio::time::sleep(delay).await;
            drop(armed);
        });
    }

    pub(super) fn caught_by(&self, trap: &Trap) -> Option<NodeId> {
        match trap {
            Trap::Latch(latch, _) => latch.caught().map(|it| it.node.clone()),
            Trap::Saves { .. } => self.saves.lock().caught.as_ref().map(|it| it.0.clone()),
            Trap::Event(watcher) => watcher.fired().map(|it| it.node.clone()),
        }
    }

    /// Notes which of its armed points a node has reached.
    pub(super) fn note_reached(&mut self) {
        for armed in &self.armed {
            if self.caught_by(&armed.trap).is_some() && !self.reached.contains(&armed.step) {
                self.reached.push(armed.step.clone());
            }
        }
    }

    /// When its action began, if it has one that has not been recorded yet.
    pub(in crate::runner::driver) fn action_began(&self) -> Option<Duration> {
        self.action.as_ref().map(|it| it.before.at)
    }

    pub(in crate::runner::driver) fn has_finished_action(&self) -> bool {
        self.action.as_ref().is_some_and(|it| it.task.is_finished())
    }

    /// Notes that `cause` may make its action fail at these nodes.
    pub(in crate::runner::driver) fn interrupt_action<'a>(
        &mut self,
        nodes: impl IntoIterator<Item = &'a NodeId>,
        cause: &str,
    ) {
        if let Some(action) = &mut self.action {
            (action.interruptions).extend(nodes.into_iter().map(|node| (node.clone(), cause.to_owned())));
        }
    }

    /// Notes a fault that may make its action fail.
    pub(super) fn note_overlap(&mut self, applied: &Applied) {
        let effect = &applied.effect;
        let links = effect.links.iter().map(|link| &link.to);
        let nodes = effect.processes.keys().chain(effect.disks.keys()).chain(links);
        self.interrupt_action(nodes, &applied.fault.to_string());
    }

    /// The nodes that `name` stands for.
    pub(super) fn meant(&self, name: &NodeId) -> Vec<NodeId> {
        self.names
            .get(name)
            .cloned()
            .unwrap_or_else(|| vec![name.clone()])
    }

    /// Gives `nodes` a name. If that is the name of one of the `cluster`, the two nodes change places.
    pub(super) fn bind(&mut self, name: &NodeId, nodes: Vec<NodeId>, cluster: &[NodeId]) {
        if cluster.contains(name) {
            let Some(other) = cluster.iter().find(|it| self.meant(it) == nodes) else {
                return;
            };
            self.names.insert(other.clone(), self.meant(name));
        }
        self.names.insert(name.clone(), nodes);
    }

    /// Whether a node waits at a file call, so that the next step should follow at once.
    pub(in crate::runner::driver) fn is_at_call(&self) -> bool {
        (self.armed.iter()).any(|armed| armed.step.holds_call() && self.caught_by(&armed.trap).is_some())
    }

    /// Adds a step that began `at` this time to the record. Arming for any save is left out until one has been caught.
    /// The record then arms that very call, before the step during which it came.
    pub(in crate::runner::driver) fn note(&mut self, mut step: Step, at: Duration) {
        let began = Some(Span(whole_millis(at.saturating_sub(self.began))));
        let caught = self
            .saves
            .lock()
            .caught
            .clone()
            .filter(|it| it.2 != HoldPoint::EachCall);
        for armed in &mut self.armed {
            if let (
                Trap::Saves {
                    is_recorded: is_recorded @ false,
                    ..
                },
                Some((.., point)),
            ) = (&mut armed.trap, &caught)
            {
                let mut exact = armed.step.clone();
                (exact.verb, exact.options.began) = (Verb::Arm(Point::Exact(point.clone())), began);
                self.record.push(exact);
                *is_recorded = true;
            }
        }
        step.options.began = began;
        self.record
            .extend((step.verb != Verb::Arm(Point::Save)).then_some(step));
    }
}
