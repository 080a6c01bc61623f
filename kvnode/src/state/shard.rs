//! What a group of a sharded cluster owns, and the state transitions of a move.
//!
//! Invariants:
//! - at most one group serves a slot. The destination starts with the last chunk, which the source builds only from a
//!   state in which the slot is frozen, and freezing is final;
//! - a group that does not serve a slot neither reads nor writes its keys, whatever any copy of the table says;
//! - a key's versions grow across moves, because the last chunk raises the destination's revision to the source's.
//!
//! They rest on no group ever losing its state. `recovery` notices when one has, and replaces it.

mod recovery;

use std::ops::Bound;
use std::sync::Arc;

use imbl::ordmap::DiffItem;
use serde::{Deserialize, Serialize};

use super::State;
use super::command::Command;
use super::control::{Chunk, Control, Item, Rejection};
use super::slots::{Slot, SlotSet, slot_of};
use super::table::{Edit, GroupId, Move, Table};

/// Most keys that one sweep looks at, so that it does not delay other entries.
const SWEEP_KEYS: usize = 1024;

/// The part of the state that exists only in a sharded cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shard {
    pub(crate) group: GroupId,
    /// The log index at which the group joined the sharded cluster.
    pub(crate) since: u64,
    pub(crate) table: Table,
    pub(crate) serving: SlotSet,
    /// The revision minus the log index.
    pub(super) offset: u64,
    pub(crate) progress: Progress,
    /// While keys of other groups remain here: the key at which the next sweep begins.
    pub(crate) sweep: Option<Arc<str>>,
}

/// How far this group is with the table's move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Progress {
    Idle,
    Frozen,
    Abandoned,
    Receiving { attempt: u64, chunks: u64 },
    Received,
}

impl Shard {
    pub(crate) fn holds_table(&self) -> bool {
        self.table.first().id == self.group
    }

    /// The group to ask about a slot; `None` if this group serves it.
    pub(crate) fn elsewhere(&self, slot: Slot) -> Option<GroupId> {
        match self.frozen() {
            _ if self.serving.contains(slot) => None,
            Some(moving) if moving.slots.contains(slot) => Some(moving.to),
            _ => Some(self.table.owner(slot).id),
        }
    }

    /// The move whose slots this group has frozen.
    pub(crate) fn frozen(&self) -> Option<&Move> {
        self.table
            .moving
            .as_ref()
            .filter(|_| self.progress == Progress::Frozen)
    }

    /// The move with this id, if it is in progress and this group is its `party`.
    fn party_to(&self, id: u64, party: fn(&Move) -> GroupId) -> Result<Move, Rejection> {
        let moving = self
            .table
            .moving
            .filter(|moving| moving.id == id && party(moving) == self.group);
        moving.ok_or_else(|| refused("the move is not in this group's table"))
    }

    fn install(&mut self, table: Table) {
        if table.epoch <= self.table.epoch {
            return;
        }
        if table.moving != self.table.moving {
            self.reset_progress();
        }
        self.table = table;
    }

    /// Forgets the move. The keys that were handed over, or were received in part, become garbage.
    fn reset_progress(&mut self) {
        if let Progress::Frozen | Progress::Receiving { chunks: 1.., .. } = self.progress {
            self.sweep = Some("".into());
        }
        self.progress = Progress::Idle;
    }

    fn receive(&mut self, id: u64, attempt: u64) -> Result<(), Rejection> {
        self.party_to(id, |moving| moving.to)?;
        if self.progress == Progress::Received {
            return Err(Rejection::Received);
        }
        self.reset_progress();
        // Wait for the sweep. A leftover key from an earlier copy would reappear even if the source has since deleted
        // it.
        if self.sweep.is_some() {
            return Err(refused("the destination is still deleting old keys"));
        }
        self.progress = Progress::Receiving { attempt, chunks: 0 };
        Ok(())
    }

    /// In the source: freezes or abandons a move. The decision is final, so the other one is refused afterwards.
    fn decide(&mut self, id: u64, decision: Progress) -> Result<(), Rejection> {
        let moving = self.party_to(id, |moving| moving.from)?;
        if self.progress != Progress::Idle && self.progress != decision {
            return Err(refused("the move has already been frozen or abandoned"));
        }
        self.progress = decision;
        if decision == Progress::Frozen {
            self.serving = self.serving.without(moving.slots);
        }
        Ok(())
    }

    fn advance(&mut self, applied: u64, revision: u64) {
        self.offset = self.offset.max(revision.saturating_sub(applied));
    }
}

impl State {
    /// The version of a key written by the last entry applied. It equals the log index unless the cluster is sharded.
    pub fn revision(&self) -> u64 {
        self.applied + self.shard.as_ref().map_or(0, |shard| shard.offset)
    }

    pub(crate) fn shard(&self) -> Option<&Arc<Shard>> {
        self.shard.as_ref()
    }

    /// Completes a state that was read from a snapshot.
    pub(crate) fn with_shard(self, shard: Option<Shard>) -> State {
        let shard = shard.map(Arc::new);
        State { shard, ..self }
    }

    /// The slots that this group serves.
    pub(crate) fn serving(&self) -> SlotSet {
        self.shard.as_ref().map_or(SlotSet::ALL, |shard| shard.serving)
    }

    /// The group to ask about a key; `None` if this group serves it.
    pub(crate) fn elsewhere(&self, key: &str) -> Option<GroupId> {
        self.shard.as_ref()?.elsewhere(slot_of(key))
    }

    /// Why this group must not execute a client's command.
    pub(super) fn misrouted(&self, command: &Command) -> Option<Rejection> {
        self.shard.as_ref()?;
        let mut keys = command.operation.keys();
        let first = keys.next()?;
        if let Some(group) = self.elsewhere(first) {
            return Some(Rejection::Elsewhere(group));
        }
        let other = keys.find(|key| self.elsewhere(key).is_some())?;
        // The keys are in different groups now, but may not have been at the first attempt. A transaction's stored
        // response moves with its first key, so a retry gets that response instead of `CrossGroup`.
        let verdict = |request| self.verdict(request, &command.operation);
        let is_answered = command.request.as_ref().and_then(verdict).is_some();
        (!is_answered).then(|| Rejection::CrossGroup(first.clone(), other.clone()))
    }

    pub(super) fn control(&mut self, control: Control) -> Result<(), Rejection> {
        let applied = self.applied;
        match control {
            Control::Join(group, table) => self.join(group, table)?,
            Control::Edit(edit) => self.edit(edit)?,
            Control::Install(table) => self.shard_mut()?.install(table),
            Control::Receive { id, attempt } => self.shard_mut()?.receive(id, attempt)?,
            Control::Import(chunk) => self.import(chunk)?,
            // Remove expired keys before freezing. A group postpones the expiry of keys that it does not serve, so an
            // expired key would come back to life.
            Control::Freeze(_) if self.next_end_ms().is_some_and(|end| end <= self.clock_ms) => {
                return Err(refused("expired keys are still being deleted"));
            }
            Control::Freeze(id) => self.shard_mut()?.decide(id, Progress::Frozen)?,
            Control::Abandon(id) => self.shard_mut()?.decide(id, Progress::Abandoned)?,
            Control::Sweep => self.sweep()?,
            Control::Advance(revision) => self.shard_mut()?.advance(applied, revision),
            Control::Thaw(id) => self.shard_mut()?.thaw(id)?,
            Control::Adopt(group, table) => self.adopt(group, table)?,
        }
        Ok(())
    }

    fn edit(&mut self, edit: Edit) -> Result<(), Rejection> {
        let shard = self.shard_mut()?;
        if !shard.holds_table() {
            return Err(refused("this group does not hold the slot table"));
        }
        let orphaned = match &edit {
            Edit::Discard { lost, .. } => shard.table.group(*lost).map(|lost| lost.slots),
            _ => None,
        };
        shard.install(shard.table.edited(edit).map_err(Rejection::Refused)?);
        orphaned.map_or(Ok(()), |slots| self.inherit(slots))
    }

    fn shard_mut(&mut self) -> Result<&mut Shard, Rejection> {
        let shard = self.shard.as_mut().map(Arc::make_mut);
        shard.ok_or_else(|| refused("the cluster is not sharded"))
    }

    fn join(&mut self, group: GroupId, table: Table) -> Result<(), Rejection> {
        let first = table.first().id;
        match &self.shard {
            Some(shard) if (shard.group, shard.table.first().id) == (group, first) => return Ok(()),
            Some(_) => return Err(refused("these nodes already belong to a sharded cluster")),
            None if group != first && !self.is_empty() => {
                return Err(refused("a new group must hold no keys"));
            }
            None => {}
        }
        self.shard = Some(Arc::new(Shard {
            group,
            since: self.applied,
            serving: table.group(group).map(|own| own.slots).unwrap_or_default(),
            table,
            offset: 0,
            progress: Progress::Idle,
            sweep: None,
        }));
        Ok(())
    }

    /// The items that bring a copy of `slots` up to date, from the earlier state `sent` to this one. The two states
    /// share the nodes of their maps, so this takes time in proportion to what changed.
    pub(crate) fn export(&self, sent: &State, slots: SlotSet) -> Vec<Item> {
        let changed = sent.entries.diff(&self.entries).map(|change| match change {
            DiffItem::Add(key, entry)
            | DiffItem::Update {
                new: (key, entry), ..
            } => (key, Some(entry)),
            DiffItem::Remove(key, _) => (key, None),
        });
        let keys = changed
            .filter(|(key, _)| slots.contains_key(key))
            .map(|(key, entry)| Item::Key(key.clone(), entry.cloned()));
        let sessions = self.sessions.export(&sent.sessions, slots);
        keys.chain(sessions.map(Item::Session)).collect()
    }

    fn import(&mut self, chunk: Chunk) -> Result<(), Rejection> {
        let applied = self.applied;
        let shard = self.shard_mut()?;
        let moving = shard.table.moving;
        let (Some(moving), Progress::Receiving { attempt, chunks }) = (moving, &mut shard.progress) else {
            return Err(refused("the destination expects no chunk"));
        };
        if chunk.attempt != *attempt || chunk.number > *chunks {
            return Err(refused("the destination expects another chunk"));
        }
        if chunk.number < *chunks {
            return Ok(());
        }
        *chunks += 1;
        if let Some(revision) = chunk.last {
            shard.progress = Progress::Received;
            shard.serving = shard.serving.union(moving.slots);
            shard.advance(applied, revision);
        }
        self.store(chunk.items, chunk.clock_ms);
        Ok(())
    }

    /// Stores items of another group, whose clock read `source_ms`.
    fn store(&mut self, items: Vec<Item>, source_ms: u64) {
        // Each group has a clock of its own. Time in transit is not counted, so nothing expires early.
        let clock_ms = self.clock_ms;
        let local = |time_ms: u64| time_ms.saturating_add(clock_ms).saturating_sub(source_ms);
        for item in items {
            match item {
                Item::Key(key, Some(mut entry)) => {
                    entry.expires_ms = entry.expires_ms.map(local);
                    self.put(key, entry);
                }
                Item::Key(key, None) => self.take(&key),
                Item::Session(item) => self.sessions.import(item, local),
            }
        }
    }

    fn sweep(&mut self) -> Result<(), Rejection> {
        let shard = self.shard_mut()?;
        let Some(from) = shard.sweep.take() else {
            return Ok(());
        };
        let kept = shard.held();
        let range = (Bound::Included(&*from), Bound::Unbounded);
        let mut keys = (self.entries.range::<_, str>(range)).map(|(key, _)| key);
        let looked_at = keys.by_ref().take(SWEEP_KEYS);
        let garbage: Vec<_> = looked_at.filter(|key| !kept.contains_key(key)).cloned().collect();
        let next = keys.next().cloned();
        drop(keys);
        self.shard_mut()?.sweep = next;
        garbage.iter().for_each(|key| self.take(key));
        Ok(())
    }

    /// This group's place in its cluster; none if the cluster is not sharded.
    pub fn layout(&self) -> Option<Layout> {
        let shard = self.shard.as_ref()?;
        let own = shard.table.group(shard.group);
        Some(Layout {
            group: own.map(|own| own.name.clone()).unwrap_or_default(),
            groups: shard
                .table
                .groups
                .iter()
                .map(|group| group.name.clone())
                .collect(),
            epoch: shard.table.epoch,
            slots: shard.serving.to_string(),
        })
    }
}

/// One group's place in a sharded cluster, at some point of its log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    /// The group's name; empty if it has been removed.
    pub group: String,
    /// The names of all groups.
    pub groups: Vec<String>,
    /// The version of the slot table.
    pub epoch: u64,
    /// The slots that the group serves, such as `0-99,512`.
    pub slots: String,
}

impl Layout {
    /// Checks that states with these layouts hold every key of a cluster exactly once. A group that serves no slot may
    /// be absent, unless it is the first.
    ///
    /// # Errors
    /// When another group is missing, or the table changed or slots were handed over between the states.
    pub fn check(layouts: &[Layout]) -> Result<(), String> {
        let first = layouts.first().ok_or("there is no group")?;
        if layouts.iter().any(|layout| layout.epoch != first.epoch) {
            return Err("the groups have different versions of the slot table".to_owned());
        }
        let served = layouts
            .iter()
            .map(|layout| layout.slots.parse().unwrap_or_default());
        let uncovered = SlotSet::not_covered_once(served);
        for (position, name) in first.groups.iter().enumerate() {
            match layouts.iter().filter(|layout| layout.group == *name).count() {
                0 if position == 0 || uncovered.is_some() => return Err(format!("group {name} is missing")),
                0 | 1 => {}
                _ => return Err(format!("group {name} is there more than once")),
            }
        }
        uncovered.map_or(Ok(()), |slot| Err(format!("slot {slot} was being handed over")))
    }
}

fn refused(why: &str) -> Rejection {
    Rejection::Refused(why.to_owned())
}

#[cfg(test)]
mod tests;
