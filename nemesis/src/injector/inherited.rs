//! Takes over the faults that an earlier process left in the journal.

use std::time::{Duration, Instant};

use super::{Active, KILLED, Nemesis, NemesisError, since_1970_ms};
use crate::fault::effect::ProcessChange;
use crate::fault::node::{NodeId, NodeState};
use crate::injector::journal::Begun;

impl Nemesis {
    /// Removes running nodes from inherited kill faults, so that a status check or a heal does not kill them. The
    /// host may have rebooted, a user may have started them, or the fault may never have been applied.
    pub(super) fn release_running_nodes(&mut self) -> Result<(), NemesisError> {
        let held_dead = self.held.iter().filter(|(_, held)| !held.is_alive());
        let held_dead: Vec<NodeId> = held_dead.map(|(node, _)| node.clone()).collect();
        // A node whose state cannot be read stays in its fault.
        let lives = |node: &NodeId| self.backend.state(node).is_ok_and(NodeState::is_alive);
        let alive: Vec<NodeId> = held_dead.into_iter().filter(lives).collect();
        if !alive.is_empty() {
            self.release(&alive, |change| !matches!(change, ProcessChange::Pause))?;
            self.held.retain(|node, _| !alive.contains(node));
        }
        Ok(())
    }

    /// Takes over a fault of an earlier nemesis, so that it can be undone. Its expiry time is kept.
    pub(super) fn adopt(&mut self, Begun { entry, mut instances }: Begun) {
        // Older journals record no instances, so assume the current ones.
        if instances.is_empty() {
            instances = self.backend.instances();
        }
        for node in entry.effect.processes.keys() {
            // A restart requires no state, but an interrupted one may have left its node dead. So treat
            // the node as killed.
            let state = entry.effect.wants(node, Duration::ZERO).unwrap_or(KILLED);
            // A kill takes precedence over a pause.
            if self.held.get(node).is_none_or(|held| held.is_alive()) {
                self.held.insert(node.clone(), state);
            }
        }
        let kind = entry.fault.kind.clone();
        for node in entry.effect.disks.keys() {
            self.disks.entry(node.clone()).or_default().add(&kind);
        }
        self.damaged.extend(entry.effect.damaged.keys().cloned());
        self.clocks.extend(entry.effect.clocks.clone());
        let until = entry.until_ms.map(|until_ms| {
            let left = until_ms.saturating_sub(since_1970_ms());
            Instant::now() + Duration::from_millis(left)
        });
        self.active.push(Active {
            since: Some(Instant::now()),
            until,
            ..Active::new(kind, entry, instances)
        });
    }
}
