//! Operator actions, such as a compaction: faults that the cluster's owner defines and that leave nothing to undo.

use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

use super::{Nemesis, NemesisError, millis};
use crate::backend::{BackendError, Unsupported};
use crate::fault::effect::Effect;
use crate::fault::node::{NodeId, join};
use crate::fault::probe::Probe;
use crate::fault::record::{Applied, Record};
use crate::fault::{FaultKind, FaultSpec};

/// Performs an action on a node, or returns why it failed.
pub(super) type Action = Arc<Mutex<dyn FnMut(&NodeId) -> Result<(), String> + Send>>;

impl Nemesis {
    /// Defines what [`FaultKind::Action`](crate::FaultKind::Action) of this name does to one node.
    /// `action` may be called with the nemesis locked, and returns the reason if it fails.
    pub fn define_action(
        &mut self,
        name: &str,
        action: impl FnMut(&NodeId) -> Result<(), String> + Send + 'static,
    ) {
        self.actions.insert(name.to_owned(), Arc::new(Mutex::new(action)));
    }

    pub(super) fn can_act(&self, name: &str) -> Result<(), Unsupported> {
        match self.actions.contains_key(name) {
            true => Ok(()),
            false => Err(Unsupported::new(
                format!("this cluster has no action `{name}`"),
                format!("define [fault.{name}] in its system file"),
            )),
        }
    }
}

/// An action whose nodes are chosen. It runs without the nemesis, so that other faults can start and end meanwhile.
pub struct PendingAction {
    fault: FaultSpec,
    action: Action,
    nodes: Vec<NodeId>,
    begun: Instant,
    seen: Vec<Probe>,
}

impl PendingAction {
    /// Chooses the nodes.
    ///
    /// # Errors
    /// If `fault` is not a defined action, or its target cannot be resolved.
    pub fn prepare(nemesis: &mut Nemesis, fault: &FaultSpec) -> Result<Self, NemesisError> {
        let FaultKind::Action { name, target } = &fault.kind else {
            return Err(failure(fault, "it is not an action".to_owned()));
        };
        nemesis.require_permitted(fault)?;
        nemesis.notice_removals()?;
        nemesis.notice_crashes();
        nemesis.dependencies.note_action();
        nemesis
            .can_act(name)
            .map_err(|why| failure(fault, why.to_string()))?;
        let nodes = nemesis.select(target)?;
        nemesis.choices += 1;
        Ok(Self {
            fault: fault.clone(),
            action: nemesis.actions[name].clone(),
            nodes,
            begun: Instant::now(),
            seen: Vec::new(),
        })
    }

    /// Performs the action on each node.
    #[must_use]
    pub fn perform(mut self) -> Self {
        let perform = |node| match self.action.lock()(node) {
            Ok(()) => Probe::trial(node, "succeeded", true),
            Err(why) => Probe::trial(node, why, false),
        };
        self.seen = self.nodes.iter().map(perform).collect();
        self
    }

    /// Counts a failure on `target` as an effect, because `cause` hit that node while the action ran.
    pub fn interrupted(&mut self, target: &NodeId, cause: &str) {
        for probe in &mut self.seen {
            if let Probe::Trial {
                node,
                seen,
                as_wanted: false,
            } = probe
                && node == target
            {
                *probe = Probe::trial(target, format!("interrupted by {cause} ({seen})"), true);
            }
        }
    }

    /// Reports the action as applied.
    ///
    /// # Errors
    /// If it failed on every node, or the journal cannot be written.
    pub fn finish(self, nemesis: &mut Nemesis) -> Result<Applied, NemesisError> {
        if !self.seen.iter().any(Probe::as_wanted) {
            let reasons: Vec<String> = self.seen.iter().map(Probe::to_string).collect();
            return Err(failure(&self.fault, reasons.join("; ")));
        }
        // There is nothing to undo, but fault IDs come from the journal.
        let (fault, effect, description) = (self.fault, Effect::default(), join(&self.nodes));
        let instances = nemesis.backend.instances();
        let id = nemesis
            .journal
            .begin(instances, &fault, &effect, &description, None)?
            .id;
        nemesis.journal.end(id)?;
        let applied = Applied {
            id,
            fault,
            description,
            effect,
            seen: self.seen,
            bit: true,
            idle: false,
            over: true,
            took_ms: millis(self.begun.elapsed()),
        };
        nemesis.notify(&Record::Applied(applied.clone()));
        Ok(applied)
    }
}

fn failure(fault: &FaultSpec, message: String) -> NemesisError {
    let what = format!("{} failed", fault.label());
    BackendError::Refused { what, message }.into()
}
