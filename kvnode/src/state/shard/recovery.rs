//! Detects that a group's state disagrees with the slot table, and has the state transitions that replace a lost group.
//!
//! A replacement gets a new group id, and the table forgets the old one. So a lost group that comes back finds that it
//! holds slots which the table does not give it.

use std::fmt;
use std::sync::Arc;

use super::{Progress, Shard, refused};
use crate::state::State;
use crate::state::control::Rejection;
use crate::state::slots::SlotSet;
use crate::state::table::{GroupId, Table};

/// How a group's state disagrees with a slot table. Moves and crashes alone never lead to a conflict.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Conflict {
    /// It holds slots, but the table has no such group.
    Unlisted,
    /// It holds the `extra` slots, which belong to other groups, and lacks the `missing` ones, which are its own.
    Slots { extra: String, missing: String },
    /// The table records a handover by this group that its state has never seen.
    MissedHandover,
}

impl fmt::Display for Conflict {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Conflict::Unlisted => out.write_str(
                "it holds slots but is not in the slot table, so it has been replaced or discarded, or is a restored \
                 copy that has yet to replace its group",
            ),
            Conflict::Slots { extra, missing } => {
                out.write_str("its state is from before a move")?;
                if !extra.is_empty() {
                    write!(out, "; it holds slots {extra}, which the table gives to other groups")?;
                }
                if !missing.is_empty() {
                    write!(out, "; it lacks slots {missing}, which the table gives to it")?;
                }
                Ok(())
            }
            Conflict::MissedHandover => {
                out.write_str("its state is from before a move; the table records a handover that it has not made")
            }
        }
    }
}

impl Shard {
    /// Compares the slots that this group serves with those that it should serve, according to its own table and its
    /// progress in the current move. Returns the difference, if any.
    pub(crate) fn conflict(&self) -> Option<Conflict> {
        let Some(own) = self.table.group(self.group) else {
            return (!self.serving.is_empty()).then_some(Conflict::Unlisted);
        };
        let expected = match (&self.table.moving, self.progress) {
            (Some(moving), Progress::Frozen) => own.slots.without(moving.slots),
            (Some(moving), Progress::Received) => own.slots.union(moving.slots),
            _ => own.slots,
        };
        (self.serving != expected).then(|| Conflict::Slots {
            extra: self.serving.without(expected).to_string(),
            missing: expected.without(self.serving).to_string(),
        })
    }

    /// Like [`Shard::conflict`], but against a newer table. This state must include every entry that the group
    /// committed before that table was committed.
    pub(crate) fn conflict_with(&self, table: &Table) -> Option<Conflict> {
        let mut next = self.clone();
        next.install(table.clone());
        // Comparing slots misses an old state whose slots have since left and come back. So also check for a handover
        // that is new in the table. A source stays frozen until it sees its handover there, so a state that is not
        // frozen must be from before that handover.
        let handed_over_at = |shard: &Shard| Some(shard.table.group(self.group)?.handed_over_at);
        let is_missed = handed_over_at(&next) > handed_over_at(self).or(Some(0));
        let is_missed = is_missed && self.progress != Progress::Frozen;
        next.conflict().or(is_missed.then_some(Conflict::MissedHandover))
    }

    /// The slots of which this group has a complete copy.
    pub(crate) fn held(&self) -> SlotSet {
        let frozen = self.frozen().map(|moving| moving.slots);
        self.serving.union(frozen.unwrap_or_default())
    }

    /// Abandons a move even if it is frozen, because its destination is lost.
    pub(super) fn thaw(&mut self, id: u64) -> Result<(), Rejection> {
        self.party_to(id, |moving| moving.from)?;
        self.serving = self.held();
        self.progress = Progress::Abandoned;
        Ok(())
    }
}

impl State {
    /// Takes the place of `group` in the table. Of that group's slots, those that this state holds keep their keys, and
    /// the others start empty.
    pub(super) fn adopt(&mut self, group: GroupId, table: Table) -> Result<(), Rejection> {
        let (held, since, offset) = match &self.shard {
            Some(shard) if shard.group == group => return Ok(()),
            Some(shard) => (shard.held(), shard.since, shard.offset),
            None if self.is_empty() => (SlotSet::default(), self.applied, 0),
            None => return Err(refused("these nodes hold keys, but not those of a group")),
        };
        let own = table.group(group);
        let serving = own.ok_or_else(|| refused("the group is not in the table"))?.slots;
        self.delete_slots(serving.without(held));
        let mut shard = Shard {
            group,
            since,
            table,
            serving,
            offset,
            progress: Progress::Idle,
            sweep: Some("".into()),
        };
        shard.advance(self.applied, shard.table.watch_floor);
        self.shard = Some(Arc::new(shard));
        Ok(())
    }

    /// In the first group: starts to serve the slots of a discarded group, without keys.
    pub(super) fn inherit(&mut self, slots: SlotSet) -> Result<(), Rejection> {
        let applied = self.applied;
        let shard = self.shard_mut()?;
        shard.serving = shard.serving.union(slots);
        shard.advance(applied, shard.table.watch_floor);
        // A pending sweep means that old or partial copies of these slots may remain. Delete them, or they would be
        // served again.
        if shard.sweep.is_some() {
            self.delete_slots(slots);
        }
        Ok(())
    }

    /// Turns a group's backup into a state that holds only `slots`, under an id that no table knows. It therefore
    /// serves nothing until it replaces a group. Returns the slots that must still be [absorbed](State::absorb).
    pub(crate) fn detach(&mut self, id: GroupId, slots: Option<SlotSet>) -> Result<SlotSet, Rejection> {
        let shard = self.shard_mut()?;
        let wanted = slots.unwrap_or(shard.serving);
        let kept = shard.serving.intersection(wanted);
        (shard.group, shard.serving, shard.sweep) = (id, kept, None);
        if shard.progress != Progress::Received {
            shard.progress = Progress::Idle;
        }
        self.delete_slots(SlotSet::ALL.without(kept));
        Ok(wanted.without(kept))
    }

    /// Copies those of `slots` that `other` serves into a detached state, and returns them.
    pub(crate) fn absorb(&mut self, other: &State, slots: SlotSet) -> Result<SlotSet, Rejection> {
        let (applied, slots) = (self.applied, slots.intersection(other.serving()));
        let shard = self.shard_mut()?;
        shard.serving = shard.serving.union(slots);
        shard.advance(applied, other.revision());
        self.store(other.export(&State::default(), slots), other.clock_ms);
        Ok(slots)
    }

    fn delete_slots(&mut self, slots: SlotSet) {
        if !slots.is_empty() {
            let keys = self.entries.keys().filter(|key| slots.contains_key(key));
            let keys: Vec<_> = keys.cloned().collect();
            keys.iter().for_each(|key| self.take(key));
        }
    }
}
