//! Operator actions, such as a compaction: faults that the cluster's owner defines and that leave nothing to undo.

use std::time::Instant;

use super::{Nemesis, NemesisError, millis};
use crate::backend::{BackendError, Unsupported};
use crate::fault::FaultSpec;
use crate::fault::effect::Effect;
use crate::fault::node::{NodeId, join};
use crate::fault::probe::Probe;
use crate::fault::record::{Applied, Record};
use crate::fault::target::Target;

/// Performs an action on a node, or returns why it failed.
pub(super) type Action = Box<dyn FnMut(&NodeId) -> Result<(), String> + Send>;

impl Nemesis {
    /// Defines what [`FaultKind::Action`](crate::FaultKind::Action) of this name does to one node.
    /// `action` is called with the nemesis locked, and returns the reason if it fails.
    pub fn define_action(
        &mut self,
        name: &str,
        action: impl FnMut(&NodeId) -> Result<(), String> + Send + 'static,
    ) {
        self.actions.insert(name.to_owned(), Box::new(action));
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

    /// Performs an action on each node of its target. It is applied if it succeeds on any of them.
    pub(super) fn act(
        &mut self,
        fault: &FaultSpec,
        name: &str,
        target: &Target,
    ) -> Result<Applied, NemesisError> {
        let failed = |message: String| BackendError::Refused {
            what: format!("{name} failed"),
            message,
        };
        self.can_act(name).map_err(|why| failed(why.to_string()))?;
        let nodes = self.select(target)?;
        self.choices += 1;
        let begun = Instant::now();
        let action = self.actions.get_mut(name).expect("it is defined");
        let perform = |node: &NodeId| match action(node) {
            Ok(()) => Probe::trial(node, "succeeded", true),
            Err(why) => Probe::trial(node, why, false),
        };
        let seen: Vec<Probe> = nodes.iter().map(perform).collect();
        if !seen.iter().any(Probe::as_wanted) {
            let reasons: Vec<String> = seen.iter().map(Probe::to_string).collect();
            return Err(failed(reasons.join("; ")).into());
        }
        // There is nothing to undo, but fault IDs come from the journal.
        let (effect, description) = (Effect::default(), join(&nodes));
        let instances = self.backend.instances();
        let id = (self
            .journal
            .begin_on(instances, &fault.into(), &effect, &description, None)?)
        .id;
        self.journal.end(id)?;
        let applied = Applied {
            id,
            fault: fault.into(),
            description,
            effect,
            seen,
            bit: true,
            idle: false,
            over: true,
            took_ms: millis(begun.elapsed()),
        };
        self.notify(&Record::Applied(applied.clone()));
        Ok(applied)
    }
}
