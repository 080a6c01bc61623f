//! Reconciles the cluster with the sum of the active faults, and probes the result.

use std::time::Instant;

use super::{DiskState, KILLED, Nemesis, NemesisError};
use crate::fault::effect::{Effect, ProcessChange};
use crate::fault::link::LinkMatrix;
use crate::fault::node::{NodeId, NodeState};
use crate::fault::probe::Probe;
use crate::fault::record::FaultId;

impl Nemesis {
    /// The desired state of the links: the sum of the active faults.
    pub fn desired_links(&self) -> LinkMatrix {
        let mut matrix = LinkMatrix::good(self.backend.nodes());
        for active in self.desired() {
            active.entry.effect.worsen(&mut matrix, active.elapsed());
        }
        matrix
    }

    /// The state that the active faults require of a node's process, or `None` if it should run.
    pub(super) fn desired_state(&self, node: &NodeId) -> Option<NodeState> {
        let wants: Vec<NodeState> = self
            .desired()
            .filter_map(|active| active.entry.effect.wants(node, active.elapsed()))
            .collect();
        wants
            .iter()
            .find(|state| !state.is_alive())
            .or(wants.first())
            .copied()
    }

    /// Reconciles the cluster with the desired state. A failure on one node does not stop work on the others.
    ///
    /// # Errors
    /// The first error.
    pub(super) fn enforce(&mut self) -> Result<Vec<Probe>, NemesisError> {
        let (mut seen, mut failed) = (Vec::new(), None);
        self.enforce_clients();
        let links = self.desired_links();
        if self.laid.as_ref() != Some(&links) {
            self.laid = None;
            match self.backend.set_links(&links) {
                Ok(()) => self.laid = Some(links.clone()),
                Err(error) => failed = Some(error.into()),
            }
        }
        // Sample all desired states at once. Killing takes time, during which a crash loop may change phase, and the
        // last nodes would then never be killed.
        let nodes = self.backend.nodes().to_vec();
        let desired: Vec<Option<NodeState>> = nodes.iter().map(|node| self.desired_state(node)).collect();
        for (node, desired) in nodes.iter().zip(desired) {
            // Disk and clock first: a node that exited on a disk fault must find a healthy disk when it restarts.
            let machine = self.enforce_machine(node).map(|probes| seen.extend(probes));
            let process = machine.and_then(|()| self.enforce_process(node, desired));
            match process {
                Ok(probe) => seen.extend(probe),
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        // If each process has its own network namespace, a restart discards its link rules.
        if failed.is_none() && !links.is_good() && self.backend.forgot_links() {
            self.laid = None;
            self.backend.set_links(&links)?;
            self.laid = Some(links);
        }
        failed.map_or(Ok(seen), Err)
    }

    fn enforce_process(
        &mut self,
        node: &NodeId,
        desired: Option<NodeState>,
    ) -> Result<Option<Probe>, NemesisError> {
        let Some(want) = desired else {
            if let Some(held) = self.held.get(node).copied() {
                let was_paused = held == NodeState::Paused;
                let is = self.backend.state(node)?;
                match is {
                    NodeState::Paused => self.backend.resume(node)?,
                    // A process started since the pause may be running while the rest of the node is still stopped.
                    NodeState::Running if was_paused => self.backend.resume(node)?,
                    // Do not start a node that was removed from the cluster: it would only exit again.
                    NodeState::Dead { .. } if self.is_removed(node) || self.awaits_readmission(node) => {
                        return Ok(None);
                    }
                    NodeState::Dead { .. } => {
                        // It was only paused, so its exit is unexpected.
                        if was_paused {
                            self.notice_death(node, is);
                        }
                        self.backend.start(node)?;
                        self.started(node);
                    }
                    NodeState::Running => {}
                }
                self.held.remove(node);
                self.crashed.remove(node);
            }
            return Ok(None);
        };
        let held = self.held.insert(node.clone(), want);
        let is = self.backend.state(node)?;
        if held.is_none() {
            // If the node crashed just before this fault, report that now. Later it would look like our kill.
            self.notice_death(node, is);
        }
        match (want, is) {
            (NodeState::Dead { .. }, is) => {
                // Cut the power even if it is already dead: its unsynced writes are still in the machine's cache.
                if let Some((cuts, torn)) = self.new_power_failure(node) {
                    let seen = self.backend.power_off(node, torn)?;
                    self.report_losses(node);
                    self.cut_off.extend(cuts);
                    return Ok(Some(seen));
                }
                if is.is_alive() {
                    self.backend.kill(node)?;
                    let is = self.backend.state(node)?;
                    self.notice_death(node, is);
                }
            }
            (_, NodeState::Running) => self.backend.pause(node)?,
            (_, NodeState::Paused) => {}
            (_, NodeState::Dead { .. }) => {
                // The fault that killed it was undone, but another fault requires it to be paused.
                if held.is_some_and(|held| !held.is_alive()) {
                    // It counts as killed until it has started.
                    self.held.insert(node.clone(), KILLED);
                    self.backend.start(node)?;
                    self.started(node);
                    self.held.insert(node.clone(), want);
                    self.backend.pause(node)?;
                }
            }
        }
        Ok(None)
    }

    /// Records that a node was restarted, so that a later exit is not attributed to an earlier fault.
    pub(super) fn started(&mut self, node: &NodeId) {
        self.held.remove(node);
        self.crashed.remove(node);
        self.ended.remove(node);
        self.repaired_disks.remove(node);
    }

    /// The power failures of this node that are not injected yet, and whether any of them tears writes.
    fn new_power_failure(&self, node: &NodeId) -> Option<(Vec<(FaultId, NodeId)>, bool)> {
        let mut new = Vec::new();
        let mut any_torn = false;
        for active in self.desired() {
            let place = (active.entry.id, node.clone());
            if let Some(ProcessChange::PowerFailure { torn }) = active.entry.effect.processes.get(node)
                && !self.cut_off.contains(&place)
            {
                new.push(place);
                any_torn |= *torn;
            }
        }
        (!new.is_empty()).then_some((new, any_torn))
    }

    fn enforce_machine(&mut self, node: &NodeId) -> Result<Vec<Probe>, NemesisError> {
        let mut seen = Vec::new();
        let mut disk = DiskState::default();
        for active in self
            .desired()
            .filter(|active| active.entry.effect.disks.contains_key(node))
        {
            disk.add(&active.kind);
        }
        if self.disks.get(node).unwrap_or(&DiskState::default()) != &disk {
            if disk.holds_fsyncs {
                seen.extend(self.backend.hold_fsyncs(node, &disk.faults)?);
                self.stalled.insert(node.clone());
            } else {
                seen.extend(self.backend.set_disk(node, &disk.faults)?);
                if disk.may_end_its_node() {
                    self.stalled.remove(node);
                }
            }
            let was = self.disks.insert(node.clone(), disk).unwrap_or_default();
            if was.may_end_its_node() {
                self.repaired_disks.insert(node.clone(), Instant::now());
            }
        }
        let clock = self
            .desired()
            .filter_map(|active| active.entry.effect.clocks.get(node).copied())
            .last();
        if self.clocks.get(node).copied() != clock {
            seen.push(self.backend.set_clock(node, clock)?);
            match clock {
                Some(clock) => self.clocks.insert(node.clone(), clock),
                None => self.clocks.remove(node),
            };
        }
        Ok(seen)
    }

    /// Probes the links and processes that an effect touches.
    pub(super) fn look(&mut self, effect: &Effect) -> Result<Vec<Probe>, NemesisError> {
        let mut seen = Vec::new();
        if !effect.links.is_empty() {
            let wanted = self.laid.clone().unwrap_or_else(|| self.desired_links());
            let pairs: Vec<_> = effect
                .links
                .iter()
                .map(|change| (change.from.clone(), change.to.clone()))
                .collect();
            seen.extend(
                self.backend
                    .probe_links(&wanted, &pairs)?
                    .into_iter()
                    .map(Probe::Link),
            );
        }
        for node in effect.processes.keys() {
            seen.push(self.look_at_process(node)?);
        }
        Ok(seen)
    }

    pub(super) fn look_at_process(&mut self, node: &NodeId) -> Result<Probe, NemesisError> {
        let seen = self.backend.state(node)?;
        // Compare with the last enforced state: a crash loop may have changed phase since.
        let as_wanted = match self.held.get(node) {
            None => seen == NodeState::Running,
            Some(NodeState::Dead { .. }) => !seen.is_alive(),
            Some(wanted) => seen == *wanted,
        };
        Ok(Probe::Process {
            node: node.clone(),
            seen,
            as_wanted,
        })
    }
}
