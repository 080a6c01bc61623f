//! Undoing: taken out of what is desired, enforced, looked at, struck from the journal.

use super::*;

impl Nemesis {
    /// Undoes one fault and looks whether it is gone.
    ///
    /// # Errors
    /// If it is not in force, or cannot be undone wholly: then nothing more of it is done, and the rest is tried again
    /// in a while.
    pub fn undo(&mut self, id: FaultId) -> Result<Undone, NemesisError> {
        // While it still shows what they died of.
        self.notice_crashes();
        let active = self.active.iter().find(|active| active.entry.id == id);
        let active = active.ok_or(NemesisError::NotInForce(id))?;
        let (entry, mut seen) = (active.entry.clone(), active.later.clone());
        // What did not happen is told as well: the fault says that all of them are restarted.
        seen.extend(active.restarts.iter().map(|(_, node)| Probe::Trial {
            node: node.clone(),
            seen: "not restarted, for its turn had not come".to_owned(),
            as_wanted: true,
        }));
        let undone = self.take_back(id).and_then(|mut seen| {
            seen.extend(self.look(&entry.effect)?);
            Ok(seen)
        });
        seen.extend(self.settle(id, undone)?);
        let healed = seen.iter().all(Probe::as_wanted);
        let undone = Undone {
            id,
            fault: entry.fault,
            description: entry.sentence,
            seen,
            healed,
        };
        self.tell(&Record::Undone(undone.clone()));
        Ok(undone)
    }

    /// Undoes a fault of which nobody needs to hear.
    pub(super) fn withdraw(&mut self, id: FaultId) -> Result<Vec<Probe>, NemesisError> {
        let undone = self.take_back(id);
        self.settle(id, undone)
    }

    /// Takes a fault out of what is desired, and enforces the rest.
    fn take_back(&mut self, id: FaultId) -> Result<Vec<Probe>, NemesisError> {
        let Some(at) = self.active.iter().position(|active| active.entry.id == id) else {
            return Ok(Vec::new());
        };
        self.active[at].withdrawn = true;
        self.active[at].restarts.clear();
        let effect = self.active[at].entry.effect.clone();
        // Processes first: who is to be a member again must run. Without knowing
        // what was laid, as after a crash, all links are laid again.
        let mut seen = self.enforce()?;
        seen.extend(self.change_members_back(&effect)?);
        // Who had to run to be taken back may be one whom another fault wants dead.
        if !effect.members.is_empty() {
            seen.extend(self.enforce()?);
        }
        Ok(seen)
    }

    /// Strikes a fault from the journal once it is undone. Where that failed, it is tried again in a while.
    fn settle(
        &mut self,
        id: FaultId,
        undone: Result<Vec<Probe>, NemesisError>,
    ) -> Result<Vec<Probe>, NemesisError> {
        match undone {
            Ok(seen) => {
                self.forget(id)?;
                Ok(seen)
            }
            Err(error) => {
                let stays = self.active.iter_mut().find(|active| active.entry.id == id);
                let again = Some(Instant::now() + AGAIN);
                stays.into_iter().for_each(|active| active.until = again);
                Err(error)
            }
        }
    }

    /// The cluster is gone, and every fault with it: the next one of its name must not meet them.
    ///
    /// # Errors
    /// If the journal cannot be written.
    pub fn abandon(&mut self) -> Result<(), NemesisError> {
        self.held.clear();
        self.disks.clear();
        self.clocks.clear();
        self.damaged.clear();
        let ids: Vec<FaultId> = self.active.iter().map(|active| active.entry.id).collect();
        ids.into_iter().try_for_each(|id| self.forget(id))
    }

    pub(super) fn forget(&mut self, id: FaultId) -> Result<(), NemesisError> {
        self.journal.end(id)?;
        self.active.retain(|active| active.entry.id != id);
        Ok(())
    }

    /// Undoes every fault in force, those found in the journal included, and
    /// looks at the whole cluster.
    ///
    /// # Errors
    /// The first thing that could not be undone, after trying all of them.
    pub fn heal(&mut self) -> Result<Healed, NemesisError> {
        self.notice_removals()?;
        let mut undone = Vec::new();
        let mut failed = None;
        // Newest first, but membership last: to change it the cluster must be well.
        let of_members = |active: &&Active| !active.entry.effect.members.is_empty();
        let newest_first = || self.active.iter().rev();
        let ids: Vec<FaultId> = newest_first()
            .filter(|active| !of_members(active))
            .chain(newest_first().filter(of_members))
            .map(|active| active.entry.id)
            .collect();
        for id in ids {
            match self.undo(id) {
                Ok(one) => undone.push(one),
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        // Lay good links even if nobody thinks that there are others.
        self.laid = None;
        let enforced = self.enforce();
        if let Some(error) = failed {
            return Err(error);
        }
        enforced?;
        let mut seen = self.probe_all()?;
        for node in self.backend.nodes().to_vec() {
            // Whoever paused it: perhaps one who did not live to resume it, and had struck that off already. And one who
            // died of us only after we had given up on that.
            if self.desired_state(&node).is_none() {
                match self.backend.state(&node)? {
                    NodeState::Paused => self.backend.resume(&node)?,
                    NodeState::Dead { asked: true, .. } if !self.is_removed(&node) => {
                        self.backend.start(&node)?;
                        self.started(&node);
                    }
                    _ => {}
                }
            }
            seen.push(self.look_at_process(&node)?);
        }
        let healed = seen.iter().all(Probe::as_wanted);
        Ok(Healed { undone, seen, healed })
    }

    fn probe_all(&mut self) -> Result<Vec<Probe>, NemesisError> {
        let wanted = self.desired_links();
        let pairs: Vec<_> = wanted
            .pairs()
            .map(|(from, to, _)| (from.clone(), to.clone()))
            .collect();
        let probes = self.backend.probe_links(&wanted, &pairs)?;
        Ok(probes.into_iter().map(Probe::Link).collect())
    }
}
