//! Ends the faults of removed containers, so that new containers of the same names start healthy.

use std::time::Instant;

use super::{Active, Nemesis, NemesisError};
use crate::fault::node::NodeId;
use crate::fault::record::FaultId;
use crate::injector::journal::Instances;

impl Nemesis {
    /// Takes each node whose instance is gone out of the faults that were applied to that instance. Returns the
    /// instances that exist now.
    ///
    /// # Errors
    /// If the journal cannot be written. Even then, the faults do not apply to the new instances.
    pub(super) fn notice_removals(&mut self) -> Result<Instances, NemesisError> {
        let current = self.backend.instances();
        let mut changed: Vec<FaultId> = Vec::new();
        for active in &mut self.active {
            let is_gone = |node: &NodeId, instance: &mut String| current.get(node) != Some(instance);
            let gone: Instances = active.instances.extract_if(.., is_gone).collect();
            if gone.is_empty() {
                continue;
            }
            for node in gone.keys() {
                if active.entry.effect.processes.contains_key(node) {
                    self.held.remove(node);
                }
                active.release(node);
            }
            // Let the fault expire now, so that it is undone as usual: the remaining containers may
            // still have its rules.
            if active.instances.is_empty() || active.is_spent() {
                active.withdrawn = true;
                active.until = Some(Instant::now());
            }
            changed.push(active.entry.id);
        }
        for id in changed {
            self.laid = None;
            self.record_removal(id)?;
        }
        Ok(current)
    }

    fn record_removal(&mut self, id: FaultId) -> Result<(), NemesisError> {
        let effect = self.effect_of(id);
        let is_orphaned = |active: &Active| active.entry.id == id && active.instances.is_empty();
        if !self.active.iter().any(is_orphaned) {
            return Ok(self.journal.amend(id, &effect)?);
        }
        self.outside.retain(|node| !effect.members.contains_key(node));
        self.forget(id)?;
        self.trouble(format!(
            "fault {id} ended: the containers that it was applied to were removed"
        ));
        Ok(())
    }
}
