//! Undoes faults, for some of their nodes or for all.

use std::time::Instant;

use super::{AGAIN, Active, Nemesis, NemesisError, all_pairs};
use crate::fault::FaultKind;
use crate::fault::effect::{Effect, ProcessChange};
use crate::fault::node::{NodeId, NodeState};
use crate::fault::probe::Probe;
use crate::fault::record::{FaultId, Healed, Record, Undone};
use crate::fault::target::Target;
use crate::injector::journal::Entry;

impl Nemesis {
    /// Reports as undone the faults that ended because all their nodes were released.
    pub(super) fn notify_released(
        &mut self,
        released: Vec<Entry>,
        nodes: &[NodeId],
    ) -> Result<(), NemesisError> {
        for entry in released {
            let seen = nodes.iter().map(|node| self.look_at_process(node));
            let seen: Vec<Probe> = seen.collect::<Result<_, _>>()?;
            self.notify(&Record::Undone(Undone {
                id: entry.id,
                fault: entry.fault,
                description: entry.sentence,
                healed: seen.iter().all(Probe::as_wanted),
                seen,
            }));
        }
        Ok(())
    }

    /// Removes `nodes` from the active process faults that `which` selects, and journals what remains. Returns the
    /// faults that became empty. Does not enforce the new state.
    pub(super) fn release(
        &mut self,
        nodes: &[NodeId],
        which: impl Fn(&ProcessChange) -> bool,
    ) -> Result<Vec<Entry>, NemesisError> {
        let held = |change: &ProcessChange| !matches!(change, ProcessChange::Restart { .. }) && which(change);
        for active in &mut self.active {
            let before = active.entry.effect.processes.len();
            active
                .entry
                .effect
                .processes
                .retain(|node, change| !(nodes.contains(node) && held(change)));
            if active.entry.effect.processes.len() < before {
                self.journal.amend(active.entry.id, &active.entry.effect)?;
            }
        }
        let spent: Vec<Entry> = self
            .active
            .iter()
            .filter(|active| active.entry.effect == Effect::default() && !active.lacks_effect())
            .map(|active| active.entry.clone())
            .collect();
        for entry in &spent {
            self.forget(entry.id)?;
        }
        Ok(spent)
    }

    /// Resumes the paused nodes in `target`, whatever paused them, and returns their probes.
    ///
    /// # Errors
    /// If the target cannot be resolved, or a process cannot be resumed.
    pub fn resume(&mut self, target: &Target) -> Result<Vec<Probe>, NemesisError> {
        let nodes = self.select(target)?;
        self.choices += 1;
        let released = self.release(&nodes, |change| matches!(change, ProcessChange::Pause))?;
        self.enforce()?;
        for node in &nodes {
            if self.desired_state(node).is_none() && self.backend.state(node)? == NodeState::Paused {
                self.backend.resume(node)?;
            }
        }
        self.notify_released(released, &nodes)?;
        nodes.iter().map(|node| self.look_at_process(node)).collect()
    }

    /// Undoes one fault and verifies the result. If that fails, the fault is no longer enforced, and the undo is
    /// retried later.
    pub fn undo(&mut self, id: FaultId) -> Result<Undone, NemesisError> {
        // Detect exits while the fault that may explain them is still active.
        self.notice_crashes();
        let active = self.find(id).ok_or(NemesisError::NotInForce(id))?;
        let (entry, mut seen) = (active.entry.clone(), active.later.clone());
        // Report the skipped restarts, because the fault's description lists every node.
        let skipped = "not restarted: the rolling restart ended before its turn";
        for (_, node) in &active.restarts {
            seen.push(Probe::trial(node, skipped, true));
        }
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
        self.notify(&Record::Undone(undone.clone()));
        Ok(undone)
    }

    /// Undoes a fault without notifying observers.
    pub(super) fn withdraw(&mut self, id: FaultId) -> Result<Vec<Probe>, NemesisError> {
        let undone = self.take_back(id);
        self.settle(id, undone)
    }

    /// Removes a fault from the desired state, and enforces the rest.
    fn take_back(&mut self, id: FaultId) -> Result<Vec<Probe>, NemesisError> {
        let Some(at) = self.active.iter().position(|active| active.entry.id == id) else {
            return Ok(Vec::new());
        };
        self.active[at].withdrawn = true;
        self.active[at].restarts.clear();
        let effect = self.active[at].entry.effect.clone();
        self.dependencies.note_undo(&effect);
        let mut seen = Vec::from_iter(self.active[at].hold.take().map(|hold| self.release_hold(hold)));
        if matches!(self.active[at].kind, FaultKind::Wipe { .. }) {
            for node in effect.processes.keys() {
                seen.extend(self.readmit_wiped(node)?);
            }
        }
        // Enforce first, because a node must be running to rejoin. If the links' state is unknown, as after a crash,
        // this reapplies all of them.
        seen.extend(self.enforce()?);
        seen.extend(self.change_members_back(&effect)?);
        // Enforce again: a node that was started so that it could rejoin may have to be dead under another fault.
        if !effect.members.is_empty() {
            seen.extend(self.enforce()?);
        }
        Ok(seen)
    }

    /// Ends a fault in the journal if `undone` succeeded, and otherwise schedules a retry.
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
                let stays = self.find_mut(id);
                let again = Some(Instant::now() + AGAIN);
                stays.into_iter().for_each(|active| active.until = again);
                Err(error)
            }
        }
    }

    /// Drops all faults without undoing them, because their cluster is gone. A new one must not inherit them.
    ///
    /// # Errors
    /// If the journal cannot be written.
    pub fn abandon(&mut self) -> Result<(), NemesisError> {
        self.held.clear();
        self.disks.clear();
        self.clocks.clear();
        self.damaged.clear();
        self.ids(|_| true).into_iter().try_for_each(|id| self.forget(id))
    }

    pub(super) fn forget(&mut self, id: FaultId) -> Result<(), NemesisError> {
        self.journal.end(id)?;
        self.active.retain(|active| active.entry.id != id);
        Ok(())
    }

    /// Undoes every active fault, including those found in the journal, and verifies the whole cluster. Returns the
    /// first error, after every fault has been tried.
    pub fn heal(&mut self) -> Result<Healed, NemesisError> {
        self.notice_removals()?;
        let mut undone = Vec::new();
        let mut failed = None;
        // Newest first, but membership changes last, because they need a healthy cluster.
        let changes_members = |active: &Active| {
            !active.entry.effect.members.is_empty() || matches!(active.kind, FaultKind::Wipe { .. })
        };
        let (of_members, others) = (self.ids(changes_members), self.ids(|it| !changes_members(it)));
        for id in others.into_iter().rev().chain(of_members.into_iter().rev()) {
            match self.undo(id) {
                Ok(one) => undone.push(one),
                Err(error) => failed = failed.or(Some(error)),
            }
        }
        // Reapply the links even if they are believed to be healthy.
        self.laid = None;
        let enforced = self.enforce();
        if let Some(error) = failed {
            return Err(error);
        }
        enforced?;
        let mut seen = self.probe_all()?;
        for node in self.backend.nodes().to_vec() {
            if self.has_finished(&node) {
                continue;
            }
            // Recover nodes that no fault accounts for: those left paused, perhaps by a nemesis that crashed, and those
            // whose kill completed only after it had timed out.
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
        let probes = self.backend.probe_links(&wanted, &all_pairs(&wanted))?;
        Ok(probes.into_iter().map(Probe::Link).collect())
    }
}
