//! From what is desired to what is: the difference is found out and made good,
//! then looked at.

use super::*;

impl Nemesis {
    /// The sum of the faults in force, for the links.
    pub fn desired_links(&self) -> LinkMatrix {
        let mut matrix = LinkMatrix::good(self.backend.nodes());
        for active in self.desired() {
            active.entry.effect.worsen(&mut matrix, active.elapsed());
        }
        matrix
    }

    /// The sum of the faults in force for one node's process; none if it may run.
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

    /// Makes what is be what is desired, as far as it can: what fails in one place is no reason to leave the others.
    ///
    /// # Errors
    /// The first that failed.
    pub(super) fn enforce(&mut self) -> Result<Vec<Probe>, NemesisError> {
        let (mut seen, mut failed) = (Vec::new(), None);
        let links = self.desired_links();
        if self.laid.as_ref() != Some(&links) {
            self.laid = None;
            match self.backend.set_links(&links) {
                Ok(()) => self.laid = Some(links.clone()),
                Err(error) => failed = Some(error.into()),
            }
        }
        // One moment for all: killing takes time, in which a rhythm may turn, and those
        // who come last would never have their beat.
        let nodes = self.backend.nodes().to_vec();
        let desired: Vec<Option<NodeState>> = nodes.iter().map(|node| self.desired_state(node)).collect();
        for (node, desired) in nodes.iter().zip(desired) {
            // The machine first: who ended for a bad disk is to find a good one when it starts.
            let machine = self.enforce_machine(node).map(|probes| seen.extend(probes));
            let process = machine.and_then(|()| self.enforce_process(node, desired));
            match process {
                Ok(probe) => seen.extend(probe),
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        // Who was started has its network anew where each process has its own.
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
                    // Something that came to it since may run, and hide that the rest of it stands still.
                    NodeState::Running if was_paused => self.backend.resume(node)?,
                    // It would end again.
                    NodeState::Dead { .. } if self.is_removed(node) => return Ok(None),
                    NodeState::Dead { .. } => {
                        // Nobody wanted it dead.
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
            // Just before its turn came: from now on it would be taken for one whom we killed.
            self.notice_death(node, is);
        }
        match (want, is) {
            (NodeState::Dead { .. }, is) => {
                // Also of one that is dead already: what it had not synced is in its machine's memory.
                if let Some((cuts, torn)) = self.new_power_failure(node) {
                    let seen = self.backend.power_off(node, torn)?;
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
                // Held down by a fault now undone, and to be paused by another.
                if held.is_some_and(|held| !held.is_alive()) {
                    // Until that is done it is one whom we killed.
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

    /// Notes that a node was started anew: whatever ends it from here on is no work of ours.
    pub(super) fn started(&mut self, node: &NodeId) {
        self.held.remove(node);
        self.crashed.remove(node);
        self.ended.remove(node);
        self.mended.remove(node);
    }

    /// The power failures of this node that have not struck yet, and whether one of them is torn.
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
        let disk: Vec<DiskFault> = self
            .desired()
            .filter_map(|active| active.entry.effect.disks.get(node).copied())
            .filter(|fault| !matches!(fault, DiskFault::BitFlip { .. }))
            .collect();
        if self.disks.get(node).map_or(&[][..], Vec::as_slice) != disk {
            seen.push(self.backend.set_disk(node, &disk)?);
            let was = self.disks.insert(node.clone(), disk).unwrap_or_default();
            if was.iter().any(DiskFault::may_end_its_node) {
                self.mended.insert(node.clone(), Instant::now());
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

    /// Looks at what an effect touches: is it as desired now?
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
        // As was enforced: what is desired may have turned with a rhythm since.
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
