//! Applies faults.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::action::PendingAction;
use super::holds::ArmedHold;
use super::{Active, KILLED, Nemesis, NemesisError, millis, since_1970_ms};
use crate::fault::effect::{Effect, ProcessChange};
use crate::fault::node::NodeId;
use crate::fault::probe::Probe;
use crate::fault::record::{Applied, FaultId, Record};
use crate::fault::target::Target;
use crate::fault::{DiskFault, FaultKind, FaultSpec, Meanwhile};

impl Nemesis {
    /// Applies `fault` and verifies that it took effect. It stays until it is undone, which [`Nemesis::tick`] does after
    /// `lasting`. After an error, the fault is not active.
    pub fn inject(&mut self, fault: &FaultSpec, lasting: Option<Duration>) -> Result<Applied, NemesisError> {
        if fault.kind.action().is_some() && fault.trigger.is_none() {
            return PendingAction::prepare(self, fault)?.perform().finish(self);
        }
        self.require_permitted(fault)?;
        let instances = self.notice_removals()?;
        // Detect crashes first, so that they are not mistaken for kills by this fault.
        self.notice_crashes();

        self.require_running(&fault.kind)?;
        let kind = self.narrow(fault)?;
        if let FaultKind::Hold {
            target,
            point,
            meanwhile,
            ..
        } = &kind
        {
            let hold = ArmedHold::new(self, target, point, meanwhile.contains(&Meanwhile::Reset))?;
            let applied = hold.report(self, fault)?;
            self.find_mut(applied.id).expect("the fault was just added").until =
                lasting.map(|it| Instant::now() + it);
            return Ok(applied);
        }
        let (effect, description) = self.permitted_effect(&kind)?;
        self.choices += 1;
        let until = lasting.map(|lasting| Instant::now() + lasting);
        let until_ms = lasting.map(|lasting| since_1970_ms().saturating_add(millis(lasting)));
        let entry = self
            .journal
            .begin(instances.clone(), fault, &effect, &description, until_ms)?;
        let id = entry.id;
        // Snapshot the nodes and links, to decide later whether the fault could have any effect.
        let (mut states, links) = (BTreeMap::new(), self.desired_links());
        for node in self.backend.nodes().to_vec() {
            if let Ok(state) = self.backend.state(&node) {
                states.insert(node, state);
            }
        }
        let begun = Instant::now();
        self.active.push(Active {
            until,
            ..Active::new(kind.clone(), entry, instances)
        });
        let seen = self.apply_effect(id, &kind, &effect).and_then(|mut seen| {
            let mut effect = self.effect_of(id);
            effect.processes.retain(|_, change| !is_to_come(change));
            seen.extend(self.look(&effect)?);
            if !effect.links.is_empty() {
                seen.extend(self.backend.bypass());
            }
            Ok(seen)
        });
        if let Some(active) = self.find_mut(id) {
            active.since = Some(Instant::now());
        }
        let seen = match seen {
            Ok(seen) => seen,
            Err(error) => {
                // Roll back a partly applied fault. If that fails, it stays active and in the journal, for
                // `heal` to retry.
                if let Err(also) = self.withdraw(id) {
                    tracing::warn!(%id, %also, "could not undo a partly applied fault");
                }
                return Err(error);
            }
        };
        let needs_process = !matches!(kind, FaultKind::Clients { .. } | FaultKind::Wipe { .. });
        let idle = needs_process && !effect.can_touch(&states, &links);
        let bit = !idle && !seen.is_empty() && seen.iter().all(Probe::as_wanted);
        let (effect, description) = self.find(id).map_or((effect, description), |active| {
            (active.entry.effect.clone(), active.entry.sentence.clone())
        });
        let is_done = self
            .active
            .iter()
            .all(|a| a.entry.id != id || a.restarts.is_empty());
        let over = fault.kind.is_momentary() && is_done && (bit || !fault.kind.is_replacement());
        if over {
            self.forget(id)?;
        }
        let applied = Applied {
            id,
            fault: fault.clone(),
            description,
            effect,
            seen,
            bit,
            idle,
            over,
            took_ms: millis(begun.elapsed()),
        };
        self.notify(&Record::Applied(applied.clone()));
        Ok(applied)
    }

    /// Performs the fault's one-time actions, then enforces the desired state.
    fn apply_effect(
        &mut self,
        id: FaultId,
        fault: &FaultKind,
        effect: &Effect,
    ) -> Result<Vec<Probe>, NemesisError> {
        let mut seen = Vec::new();
        let now = Instant::now();
        for (node, change) in &effect.processes {
            match change {
                ProcessChange::Restart { after } if is_to_come(change) => {
                    let active = self.find_mut(id).expect("the fault was just added");
                    active.restarts.push((now + after.0, node.clone()));
                }
                ProcessChange::Restart { .. } => seen.extend(self.restart(node)?),
                _ => {}
            }
        }
        if let Some(active) = self.find_mut(id) {
            active.restarts.sort();
        }
        for (node, change) in &effect.members {
            seen.push(self.change_member(node, *change)?);
        }
        for (node, fault) in &effect.disks {
            if let DiskFault::BitFlip { .. } = fault {
                self.damaged.insert(node.clone());
                seen.extend(self.backend.set_disk(node, &[*fault])?);
            }
        }
        match fault {
            FaultKind::Stop { .. } | FaultKind::Upgrade { .. } | FaultKind::Downgrade { .. } => {
                for node in effect.processes.keys() {
                    seen.push(self.stop_node(fault, node)?);
                }
            }
            FaultKind::Clients {
                target: Target::Named(nodes),
                clients,
            } if !nodes.is_empty() => {
                seen.push(self.await_affected_request(nodes, *clients));
            }
            _ => {}
        }
        let old_term = (*fault == FaultKind::KillElection).then(|| self.newest_term());
        seen.extend(self.enforce()?);
        for (node, damage) in &effect.damaged {
            let seed = self.seed ^ id.0.rotate_left(32);
            self.damaged.insert(node.clone());
            seen.push(match fault {
                FaultKind::Damage {
                    files: Some(files), ..
                } => self.backend.damage_files(node, *damage, files, seed)?,
                _ => self.backend.damage(node, *damage, seed)?,
            });
        }
        for node in effect
            .processes
            .keys()
            .filter(|_| matches!(fault, FaultKind::Wipe { .. }))
        {
            self.damaged.insert(node.clone());
            self.backend.wipe(node)?;
            seen.push(Probe::trial(node, "its data was deleted", true));
        }
        if let Some(term) = old_term {
            seen.push(self.kill_candidate(id, term)?);
        }
        Ok(seen)
    }

    pub(super) fn restart(&mut self, node: &NodeId) -> Result<Vec<Probe>, NemesisError> {
        self.notice_crashes();
        let released = self.release(std::slice::from_ref(node), |_| true)?;
        let mut seen = Vec::new();
        let state = self.backend.state(node)?;
        // The node may have crashed since the last check, unless the nemesis is keeping it dead.
        if self.held.get(node).is_none_or(|held| held.is_alive()) {
            self.notice_death(node, state);
        }
        if state.is_alive() {
            // Mark it as killed first, so that it is started again even if a later step fails.
            self.held.insert(node.clone(), KILLED);
            self.backend.kill(node)?;
            let dead = self.backend.state(node)?;
            let as_wanted = !dead.is_alive();
            seen.push(Probe::Process {
                node: node.clone(),
                seen: dead,
                as_wanted,
            });
        }
        self.backend.start(node)?;
        self.started(node);
        self.notify_released(released, std::slice::from_ref(node))?;
        Ok(seen)
    }
}

/// Whether this is a delayed step of a rolling restart.
fn is_to_come(change: &ProcessChange) -> bool {
    matches!(change, ProcessChange::Restart { after } if after.0 > Duration::ZERO)
}
