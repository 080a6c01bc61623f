//! Graceful stops, upgrades and downgrades.

use super::{KILLED, Nemesis, NemesisError};
use crate::backend::{BackendError, Unsupported};
use crate::fault::FaultKind;
use crate::fault::node::NodeId;
use crate::fault::probe::{FORCED_STOP, Probe};
use crate::fault::target::Target;

/// Whether `probe` is that of a graceful stop which ended in SIGKILL.
pub fn is_forced_stop(probe: &Probe) -> bool {
    matches!(probe, Probe::Trial { seen, .. } if seen.starts_with(FORCED_STOP))
}

impl Nemesis {
    /// Checks that nodes can be stopped gracefully, and have at least this many versions.
    pub(super) fn can_stop(&self, versions: usize) -> Result<(), Unsupported> {
        let first = self.backend.nodes().first();
        match first.and_then(|node| self.backend.version(node)) {
            Some((_, count)) if count >= versions => Ok(()),
            Some(_) => Err(Unsupported::new(
                "its nodes have only one version",
                "list the later versions' programs in `upgrades` of [node]",
            )),
            None => Err(Unsupported::new(
                format!(
                    "the {} backend cannot stop or upgrade a node",
                    self.backend.name()
                ),
                "run the cluster in the lab",
            )),
        }
    }

    /// The version to which an upgrade or a downgrade takes `node`, if there is one.
    fn next_version(&self, fault: &FaultKind, node: &NodeId) -> Option<usize> {
        let (version, count) = self.backend.version(node)?;
        match fault {
            FaultKind::Upgrade { .. } => Some(version + 1).filter(|next| *next < count),
            FaultKind::Downgrade { .. } => version.checked_sub(1),
            _ => None,
        }
    }

    /// The nodes of `target` that an upgrade or a downgrade can move. `one` is a node that is furthest behind, so that
    /// repeated faults roll through the cluster and no two nodes are more than a version apart.
    pub(super) fn select_movable(
        &self,
        fault: &FaultKind,
        target: &Target,
    ) -> Result<Vec<NodeId>, NemesisError> {
        let is_rolling = *target == Target::One;
        let mut nodes = if is_rolling {
            self.members()
        } else {
            self.select(target)?
        };
        nodes.retain(|node| self.next_version(fault, node).is_some());
        let versions = nodes.iter().map(|node| self.next_version(fault, node));
        let (next, end) = match fault {
            FaultKind::Upgrade { .. } => (versions.min(), "newest"),
            _ => (versions.max(), "oldest"),
        };
        let Some(next) = next else {
            let (what, message) = (
                fault.to_string(),
                format!("the nodes already run the {end} version"),
            );
            return Err(BackendError::Refused { what, message }.into());
        };
        if !is_rolling {
            return Ok(nodes);
        }
        nodes.retain(|node| self.next_version(fault, node) == next);
        Ok(Target::One.resolve(&nodes, None, &mut self.rng())?)
    }

    /// Stops a node gracefully, and selects the version with which it starts again.
    pub(super) fn stop_node(&mut self, fault: &FaultKind, node: &NodeId) -> Result<Probe, NemesisError> {
        let was_alive = self.backend.state(node)?.is_alive();
        let examine = (self.watch_shutdown)(node);
        // Mark the node as killed first, so that it is started again even if a later step fails.
        self.held.insert(node.clone(), KILLED);
        let version = self.next_version(fault, node);
        let mut seen = self.backend.terminate(node, version)?;
        if was_alive {
            let state = self.backend.state(node)?;
            self.notice_shutdown(node, state, examine());
        }
        seen.extend(version.map(|version| format!(", and starts as version {}", version + 1)));
        Ok(Probe::trial(node, seen, true))
    }
}
