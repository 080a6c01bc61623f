//! Ends faults on containers that were removed, so that the next containers of the same names start healthy.

use std::time::Instant;

use super::{Active, Nemesis, NemesisError};
use crate::fault::effect::Effect;
use crate::fault::node::NodeId;
use crate::fault::record::FaultId;
use crate::injector::journal::Instances;

impl Nemesis {
    /// Takes each node whose instance is gone out of the faults that were applied to that instance. Returns the
    /// instances that exist now.
    ///
    /// # Errors
    /// If the journal cannot be written. The faults are off the new instances even then.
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
            // It ends as any other fault does, because the remaining containers may still have its rules.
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

impl Active {
    /// Takes a node out of the fault. A membership change stays: it is stored by the other members.
    fn release(&mut self, node: &NodeId) {
        let effect = &mut self.entry.effect;
        effect.links.retain(|link| link.from != *node && link.to != *node);
        effect.processes.remove(node);
        effect.disks.remove(node);
        effect.damaged.remove(node);
        effect.clocks.remove(node);
        self.restarts.retain(|(_, restarted)| restarted != node);
    }

    fn is_spent(&self) -> bool {
        let nothing = Effect {
            rhythm: self.entry.effect.rhythm,
            ..Effect::default()
        };
        self.entry.effect == nothing
    }
}
