//! The state of a script in progress: its names, its active faults, its armed points, and the steps that it has taken.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nemesis::backend::DiskTrap;
use nemesis::fault::HoldPoint;
use nemesis::fault::effect::Effect;
use nemesis::fault::script::{Point, Step, Verb};
use nemesis::{ArmedHold, FaultId, FaultSpec, NodeId, Span};
use parking_lot::Mutex;

use super::actions::Action;
use crate::runner::events::Watcher;
use crate::runner::observer::{Claim, Observer};
use crate::runner::pacing::whole_millis;
use crate::runner::storm::saves::Saves;

/// All times are on the run's clock.
#[derive(Default)]
pub(super) struct Stage {
    pub(super) began: Duration,
    /// When the load ends at the latest.
    pub(super) deadline: Duration,
    /// The nodes of each name that a step has given.
    names: BTreeMap<NodeId, Vec<NodeId>>,
    pub(super) active: Vec<Active>,
    pub(super) armed: Vec<Armed>,
    pub(super) saves: Arc<Mutex<Saves>>,
    /// The latest action that runs in the background.
    pub(super) action: Option<Action>,
    /// Follows the logs for the next wait, from before the steps that may cause its line.
    pub(super) watcher: Option<Watcher>,
    pub(super) mark: Mark,
    /// When the latest fault took a node away that others may have to replace, and whether that node was the leader.
    pub(super) departure: Option<(Duration, bool)>,
    /// The steps so far. With their nodes and waits, they repeat what has happened.
    pub(super) record: Vec<Step>,
}

/// The moment from which events count: the last fault, heal or wait.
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
    Hold(ArmedHold, Box<FaultSpec>),
    /// The traps report to [`Stage::saves`] until they are dropped.
    Saves {
        _traps: Vec<DiskTrap>,
        is_recorded: bool,
    },
}

impl Stage {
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
    pub(super) fn is_at_call(&self) -> bool {
        self.armed.iter().any(|armed| match &armed.trap {
            Trap::Hold(hold, _) => armed.step.holds_call() && hold.caught().is_some(),
            Trap::Saves { .. } => self.saves.lock().caught.is_some(),
        })
    }

    /// Adds a step that began `at` this time to the record. Arming for any save is left out until one has been caught.
    /// The record then arms that very call, before the step during which it came.
    pub(super) fn note(&mut self, mut step: Step, at: Duration) {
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
