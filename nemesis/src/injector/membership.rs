//! Membership faults, made through the cluster's admin API.
//!
//! An accepted request does not prove that the change happened. If the system can list its members, the list is
//! polled until it shows the change.

use std::time::{Duration, Instant};

use super::{Active, LEADER_TIMEOUT, Nemesis, NemesisError};
use crate::backend::Unsupported;
use crate::backend::admin::AdminClient;
use crate::fault::effect::Effect;
use crate::fault::node::{NodeId, join};
use crate::fault::probe::Probe;
use crate::fault::record::Record;
use crate::fault::{Ability, FaultKind, MembershipChange};

/// Interval for polling the member list, and for retrying to add a node that is still starting.
const LOOK: Duration = Duration::from_millis(50);
/// How long a refused removal is repeated, in a system with rules for a [`Rejoin`]. Such a cluster may refuse changes
/// until all its members have been connected for a few seconds.
const REMOVAL_RETRIES: Duration = Duration::from_secs(10);
/// How long a member that was added first must keep running to count as started. It may exit because it asked a member
/// that has not applied the change yet.
const STARTING: Duration = Duration::from_secs(1);

/// How a member returns to its cluster.
#[derive(Clone, Copy, Debug)]
pub struct Rejoin {
    /// A member's identity is tied to its disk. One that was removed or wiped returns as a new member with an empty disk.
    pub empty_disk: bool,
    /// A new member is added before its process starts.
    pub add_first: bool,
}

impl Nemesis {
    /// Tells `nemesis` how the members of its cluster return.
    pub fn set_rejoin(&mut self, rejoin: Rejoin) {
        self.rejoin = Some(rejoin);
    }

    /// Defines the action `name`, which asks the leader to transfer its leadership to the node that the action targets.
    /// Unlike the membership fault, the action does not wait for that node to become the leader, so other faults can
    /// interrupt the transfer. Does nothing if the nemesis has no admin client.
    pub fn define_handover(&mut self, name: &str) {
        if let Some(admin) = self.admin.clone() {
            self.define_action(name, move |node| {
                admin
                    .change(MembershipChange::Transfer, node, LEADER_TIMEOUT)
                    .map(drop)
            });
        }
    }

    fn needs_empty_disk(&self) -> bool {
        self.rejoin.is_some_and(|it| it.empty_disk)
            && self.nodes().len() > 1
            && self.backend.can(Ability::Damage).is_ok()
    }

    /// Whether the node must not start, because the undo of its wipe or removal has yet to make it a new member.
    pub(super) fn awaits_readmission(&self, node: &NodeId) -> bool {
        let needs_it = |active: &Active| match active.kind {
            FaultKind::Wipe { .. } => {
                active.entry.effect.processes.contains_key(node) && self.damaged.contains(node)
            }
            _ => active.entry.effect.members.get(node) == Some(&MembershipChange::Remove),
        };
        self.needs_empty_disk() && (self.outside.contains(node) || self.active.iter().any(needs_it))
    }

    /// Replaces the member whose data a fault has wiped, if the system does not take such a member back.
    pub(super) fn readmit_wiped(&mut self, node: &NodeId) -> Result<Option<Probe>, NemesisError> {
        if !self.needs_empty_disk() || !self.damaged.contains(node) && !self.outside.contains(node) {
            return Ok(None);
        }
        let is_member = self.is_as_before(node, MembershipChange::Remove).is_some();
        let outcome = match self.outside.contains(node) {
            true if is_member => Ok("it is a member again".to_owned()),
            true => self.make_new(node)?,
            // An earlier attempt may have removed it.
            false if !is_member && self.admin.as_deref().is_some_and(AdminClient::knows_members) => {
                self.make_new(node)?
            }
            false => self.replace(node)?,
        };
        let node = node.clone();
        match outcome {
            Ok(seen) => {
                self.outside.remove(&node);
                Ok(Some(Probe::trial(&node, format!("replaced: {seen}"), true)))
            }
            Err(why) => Err(NemesisError::Membership { node, why }),
        }
    }

    fn remove(&self, node: &NodeId) -> Result<String, String> {
        let deadline = Instant::now() + REMOVAL_RETRIES.min(self.member_timeout);
        loop {
            match self.ask_and_look(node, MembershipChange::Remove) {
                // The request may have succeeded although its response was lost.
                Err(why) if self.rejoin.is_some() => match self.is_as_before(node, MembershipChange::Add) {
                    Some(seen) => return Ok(seen),
                    None if self.may_wait(deadline) => std::thread::sleep(LOOK * 5),
                    None => return Err(why),
                },
                outcome => return outcome,
            }
        }
    }

    /// Checks that the system defines the requests to make and to undo this change.
    pub(super) fn can_change_member(&self, change: MembershipChange) -> Result<(), Unsupported> {
        let needed: &[(MembershipChange, &str)] = match change {
            MembershipChange::Transfer => &[(MembershipChange::Transfer, "transfer")],
            _ => &[
                (MembershipChange::Add, "add"),
                (MembershipChange::Remove, "remove"),
            ],
        };
        let knows = |change| self.admin.as_ref().is_some_and(|admin| admin.knows(change));
        let missing: Vec<String> = needed
            .iter()
            .filter(|(change, _)| !knows(*change))
            .map(|(_, name)| format!("[requests.{name}]"))
            .collect();
        if !missing.is_empty() {
            return Err(Unsupported::new(
                "this system does not define the requests for this membership change",
                format!("add {} to its system file", missing.join(" and ")),
            ));
        }
        if change == MembershipChange::Replace {
            return self.backend.can(Ability::Damage);
        }
        Ok(())
    }

    /// Requests a change and verifies it.
    pub(super) fn change_member(
        &mut self,
        node: &NodeId,
        change: MembershipChange,
    ) -> Result<Probe, NemesisError> {
        self.unconfirmed.remove(node);
        let outcome = match change {
            MembershipChange::Replace => self.replace(node)?,
            MembershipChange::Remove => self.remove(node),
            change => self.ask_and_look(node, change),
        };
        let verb = match change {
            MembershipChange::Add => "added",
            MembershipChange::Remove => "removed",
            MembershipChange::Transfer => "made leader",
            MembershipChange::Replace => "replaced",
        };
        let as_wanted = outcome.is_ok();
        self.unconfirmed
            .extend((!as_wanted && !self.outside.contains(node)).then(|| node.clone()));
        let seen = match outcome {
            Ok(seen) => format!("{verb}: {seen}"),
            Err(why) => format!("not {verb}: {why}"),
        };
        Ok(Probe::trial(node, seen, as_wanted))
    }

    fn ask_and_look(&self, node: &NodeId, change: MembershipChange) -> Result<String, String> {
        let admin = self.admin.as_ref().ok_or("no admin requests are configured")?;
        // Wait for a leader: a cluster without one refuses every change.
        let deadline = Instant::now() + LEADER_TIMEOUT * 5;
        while admin.knows_leader() && admin.leader(LEADER_TIMEOUT).is_none() && self.may_wait(deadline) {
            std::thread::sleep(LOOK);
        }
        let answer = admin.change(change, node, self.member_timeout)?;
        let answer = answer.chars().take(120).collect::<String>();
        let deadline = Instant::now() + self.member_timeout;
        loop {
            let seen = match change {
                MembershipChange::Transfer => admin
                    .leader(LEADER_TIMEOUT)
                    .map(|leader| (leader == *node, format!("{leader} leads"))),
                _ if !admin.knows_members() => {
                    return Ok(format!(
                        "{answer} (not verified: the system file has no [requests.members])"
                    ));
                }
                _ => admin.members(LEADER_TIMEOUT).ok().map(|members| {
                    let there = members.contains(node);
                    let names = join(&members);
                    (
                        there == (change == MembershipChange::Add),
                        format!("members are {names}"),
                    )
                }),
            };
            match seen {
                Some((true, seen)) => return Ok(seen),
                seen if !self.may_wait(deadline) => {
                    let seen =
                        seen.map_or_else(|| "no node confirmed the change".to_owned(), |(_, seen)| seen);
                    return Err(format!("{answer}; but {seen}"));
                }
                _ => std::thread::sleep(LOOK),
            }
        }
    }

    /// Removes a node and adds an empty one of the same name.
    fn replace(&mut self, node: &NodeId) -> Result<Result<String, String>, NemesisError> {
        if let Err(why) = self.remove(node) {
            return Ok(Err(why));
        }
        self.make_new(node)
    }

    /// Wipes a removed node's data, restarts it and adds it to the cluster.
    fn make_new(&mut self, node: &NodeId) -> Result<Result<String, String>, NemesisError> {
        let lists_members =
            |admin: &AdminClient| admin.knows_members() && admin.members(LEADER_TIMEOUT).is_ok();
        if self.unconfirmed.contains(node) && !self.admin.as_deref().is_some_and(lists_members) {
            return Ok(Err(
                "its removal was never confirmed, so its data was not wiped".to_owned()
            ));
        }
        if self.outside.insert(node.clone()) {
            self.notice_panic(node);
        }
        self.backend.kill(node)?;
        // An earlier request to add the node may have succeeded despite a timeout. Never wipe a member: it would forget
        // its votes and could vote twice, which is not the requested fault.
        if let Some(seen) = self.is_as_before(node, MembershipChange::Replace) {
            self.backend.start(node)?;
            return Ok(Err(format!(
                "it is still a member, so its data was not wiped: {seen}"
            )));
        }
        self.backend.wipe(node)?;
        self.damaged.remove(node);
        self.crashed.remove(node);
        let taken = self.take_in(node)?;
        if taken.is_ok() {
            self.outside.remove(node);
        }
        Ok(taken)
    }

    /// Retries adding a node until that succeeds or times out. The node may still be starting, or a member that has
    /// not yet learned of the removal may reject it.
    fn take_in(&mut self, node: &NodeId) -> Result<Result<String, String>, NemesisError> {
        let deadline = Instant::now() + self.member_timeout;
        let adds_first = self.rejoin.is_some_and(|it| it.add_first);
        loop {
            if !adds_first && !self.backend.state(node)?.is_alive() {
                self.backend.start(node)?;
            }
            let added = self.ask_and_look(node, MembershipChange::Add).or_else(|why| {
                // The request may have succeeded although its response was lost.
                let seen = adds_first.then(|| self.is_as_before(node, MembershipChange::Remove));
                seen.flatten().ok_or(why)
            });
            match added {
                Err(_) if self.may_wait(deadline) => std::thread::sleep(LOOK),
                Ok(seen) if adds_first => return self.start_added(node).map(|()| Ok(seen)),
                outcome => return Ok(outcome),
            }
        }
    }

    /// Starts a member that was just added, repeatedly if it exits at once. A panic is a crash, and so is the exit
    /// after the last attempt.
    fn start_added(&mut self, node: &NodeId) -> Result<(), NemesisError> {
        let deadline = Instant::now() + self.member_timeout;
        loop {
            self.backend.start(node)?;
            self.started(node);
            let started = Instant::now() + STARTING;
            while self.backend.state(node)?.is_alive() && self.may_wait(started) {
                std::thread::sleep(LOOK);
            }
            let state = self.backend.state(node)?;
            if state.is_alive() {
                return Ok(());
            }
            let (node, status) = (node.clone(), state.end_status());
            if self.is_panic(&node, status) || !self.may_wait(deadline) {
                self.crashed.insert(node.clone(), state);
                self.notify(&Record::Crashed { node, status });
                return Ok(());
            }
        }
    }

    /// True while a node is being replaced and is not yet known to have rejoined the cluster.
    pub(super) fn is_outside(&self, node: &NodeId) -> bool {
        let replaced = |active: &Active| {
            let change = active.entry.effect.members.get(node);
            change == Some(&MembershipChange::Replace)
        };
        self.outside.contains(node) || self.active.iter().any(replaced)
    }

    /// Whether an active fault has removed the node from the cluster. In many systems such a node exits.
    pub(super) fn is_removed(&self, node: &NodeId) -> bool {
        let removed = Some(&MembershipChange::Remove);
        self.desired()
            .any(|active| active.entry.effect.members.get(node) == removed)
    }

    /// Reverts the membership changes of an effect.
    ///
    /// # Errors
    /// If the cluster refuses. The fault then stays recorded, so the call can be retried.
    pub(super) fn change_members_back(&mut self, effect: &Effect) -> Result<Vec<Probe>, NemesisError> {
        let mut seen = Vec::new();
        for (node, change) in &effect.members {
            if self.crashed.contains_key(node) {
                let why = "it has crashed, so its membership was not restored";
                seen.push(Probe::trial(node, why, false));
                continue;
            }
            let outcome = match (change, self.is_as_before(node, *change)) {
                (_, Some(seen)) => Ok(seen),
                (MembershipChange::Transfer, None) => continue,
                (MembershipChange::Add, None) => self.ask_and_look(node, MembershipChange::Remove),
                (MembershipChange::Remove, None) if self.needs_empty_disk() => self.make_new(node)?,
                (MembershipChange::Remove, None) => match self.ask_and_look(node, MembershipChange::Add) {
                    // Many systems accept a removed member again only if its data is wiped.
                    Err(_) if self.backend.can(Ability::Damage).is_ok() => self.make_new(node)?,
                    outcome => outcome,
                },
                (MembershipChange::Replace, None) => self.replace_the_rest(node)?,
            };
            let answer = outcome.map_err(|why| NemesisError::Membership {
                node: node.clone(),
                why,
            })?;
            self.outside.remove(node);
            // Restart a dead member. It was killed for a replacement, or it exited when it was removed.
            if matches!(change, MembershipChange::Replace | MembershipChange::Remove)
                && self.desired_state(node).is_none()
                && !self.backend.state(node)?.is_alive()
            {
                self.backend.start(node)?;
                self.started(node);
            }
            seen.push(Probe::trial(node, answer, true));
        }
        Ok(seen)
    }

    /// Completes a replacement that failed partway or was interrupted by a crash of the nemesis.
    fn replace_the_rest(&mut self, node: &NodeId) -> Result<Result<String, String>, NemesisError> {
        let knows_members = self.admin.as_deref().is_some_and(AdminClient::knows_members);
        if knows_members || self.outside.contains(node) {
            return self.make_new(node);
        }
        // It is unknown whether the node was removed, so wiping its data would be unsafe.
        self.take_in(node)
    }

    /// Describes the member list if it shows that there is nothing to revert: the change never happened, or was
    /// already undone. Returns `None` for a leadership transfer, which is never reverted.
    fn is_as_before(&self, node: &NodeId, change: MembershipChange) -> Option<String> {
        if change == MembershipChange::Transfer {
            return None;
        }
        let admin = self.admin.as_ref().filter(|admin| admin.knows_members())?;
        let members = admin.members(LEADER_TIMEOUT).ok()?;
        let there = change != MembershipChange::Add;
        (members.contains(node) == there).then(|| format!("members are {}", join(&members)))
    }
}
