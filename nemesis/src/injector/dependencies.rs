//! Dependencies: the nodes without clients, such as the database behind a service.
//!
//! Many services exit when they lose their database, and rely on a supervisor to start them again. Such an exit is not
//! a crash, and the nemesis acts as that supervisor.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::{LAST_WORDS, Nemesis, NemesisError};
use crate::backend::BackendError;
use crate::fault::FaultKind;
use crate::fault::effect::Effect;
use crate::fault::node::NodeId;

/// If a node exits for lack of a dependency and exits again within this time, the second exit is excused too: the
/// dependency was probably still starting.
const RESTART_WINDOW: Duration = Duration::from_secs(5);
/// The delay before restarting a node that exited for lack of a dependency.
const RESTART_DELAY: Duration = Duration::from_millis(300);

#[derive(Default)]
pub(super) struct Dependencies {
    all: BTreeSet<NodeId>,
    /// The dependencies that are not members of the cluster.
    outside: BTreeSet<NodeId>,
    /// When a fault of a dependency last ended.
    returned: Option<Instant>,
    /// When each node last exited for lack of a dependency.
    exits: BTreeMap<NodeId, Instant>,
}

impl Dependencies {
    /// Whether `node` is a dependency outside the cluster. Only faults that name it reach it, and it
    /// may exit at any time.
    pub(super) fn is_outside(&self, node: &NodeId) -> bool {
        self.outside.contains(node)
    }

    fn are_affected_by(&self, effect: &Effect) -> bool {
        let cuts = effect.links.iter().filter(|change| change.link.cut);
        let mut nodes = cuts.map(|change| &change.to).chain(effect.processes.keys());
        nodes.any(|node| self.all.contains(node))
    }

    pub(super) fn note_undo(&mut self, effect: &Effect) {
        if self.are_affected_by(effect) {
            self.returned = Some(Instant::now());
        }
    }

    /// Records an operator's action. An action can crash a node by itself, so an earlier outage of a dependency no
    /// longer excuses an exit.
    pub(super) fn note_action(&mut self) {
        self.returned = None;
    }

    pub(super) fn note_exit(&mut self, node: &NodeId, lacks_dependency: bool) {
        self.exits.remove(node);
        self.exits
            .extend(lacks_dependency.then(|| (node.clone(), Instant::now())));
    }
}

impl Nemesis {
    /// Declares that other nodes depend on `node`. If `is_member` is false, the node is outside the cluster: only
    /// faults that name it reach it, and its own exit is not a crash.
    pub fn add_dependency(&mut self, node: &NodeId, is_member: bool) {
        self.dependencies.all.insert(node.clone());
        if !is_member {
            self.dependencies.outside.insert(node.clone());
        }
    }

    /// The nodes that random targets and shapes are drawn from.
    pub(super) fn members(&self) -> Vec<NodeId> {
        let nodes = self.backend.nodes().iter();
        nodes
            .filter(|node| !self.dependencies.is_outside(node))
            .cloned()
            .collect()
    }

    /// The nodes that `fault` may involve.
    pub(super) fn nodes_for(&self, fault: &FaultKind) -> Vec<NodeId> {
        if self.dependencies.outside.iter().any(|node| fault.names(node)) {
            self.backend.nodes().to_vec()
        } else {
            self.members()
        }
    }

    /// Whether `node` is a service outside the cluster that has exited by itself, such as a one-off migration job.
    pub(super) fn has_finished(&mut self, node: &NodeId) -> bool {
        self.dependencies.is_outside(node)
            && !self.held.contains_key(node)
            && self.backend.state(node).is_ok_and(|state| !state.is_alive())
    }

    /// Refuses a fault of a finished service, because undoing it would run the service again.
    pub(super) fn require_running(&mut self, fault: &FaultKind) -> Result<(), NemesisError> {
        for node in self.dependencies.outside.clone() {
            if fault.names(&node) && self.has_finished(&node) {
                let (what, message) = (format!("service {node}"), "it is not running".to_owned());
                return Err(BackendError::Refused { what, message }.into());
            }
        }
        Ok(())
    }

    fn is_dependency_down(&self) -> bool {
        (self.desired()).any(|active| self.dependencies.are_affected_by(&active.entry.effect))
    }

    /// Whether the lack of a dependency may explain an exit of `node` now.
    pub(super) fn lacks_dependency(&self, node: &NodeId) -> bool {
        let dependencies = &self.dependencies;
        !dependencies.all.contains(node)
            && (self.is_dependency_down()
                || dependencies.returned.is_some_and(|at| at.elapsed() < LAST_WORDS)
                || dependencies
                    .exits
                    .get(node)
                    .is_some_and(|at| at.elapsed() < RESTART_WINDOW))
    }

    /// Whether a node that exited for lack of a dependency should be started now.
    pub(super) fn is_caller_due_to_start(&self) -> bool {
        let is_due = |(node, at): (&NodeId, &Instant)| {
            self.ended.contains(node) && at.elapsed() > RESTART_DELAY && self.desired_state(node).is_none()
        };
        self.dependencies.exits.iter().any(is_due) && !self.is_dependency_down()
    }
}
