//! The slot table: the groups, the slots that each owns and should own, and the move in progress.
//!
//! The first group edits the table in its log, and the others keep copies. Operators change only the targets; the table
//! derives the moves from them, one at a time. So a rebalance is durable once its edit is committed.
//!
//! Invariant: every slot has one owner and one target.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::sessions::digest_of;
use super::slots::{SLOTS, Slot, SlotSet};
use crate::config::cluster::{NodeId, Peer};

/// The name of the group that holds the table.
pub(crate) const FIRST_GROUP: &str = "g1";
/// Most slots in one move. A failover in the source restarts the copy, so this bounds the work that is lost.
const MOVE_SLOTS: usize = 128;

/// A random number that identifies a group. Unlike its name and addresses, it is never reused.
pub(crate) type GroupId = u64;

/// The members of a group, and their addresses.
pub(crate) type Members = BTreeMap<NodeId, Peer>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Table {
    /// The table's version number, which grows with every change.
    pub(crate) epoch: u64,
    /// All groups. The first one holds the table, and is never removed.
    pub(crate) groups: Vec<Group>,
    pub(crate) moving: Option<Move>,
    /// The lowest revision from which a watch can start. Changes up to it may have been made by a group that is gone.
    pub(crate) watch_floor: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Group {
    pub(crate) id: GroupId,
    pub(crate) name: String,
    pub(crate) members: Members,
    /// The slots that it owns.
    pub(crate) slots: SlotSet,
    /// The slots that it will own when all moves are done.
    pub(crate) target: SlotSet,
    /// Whether it is removed once it owns nothing.
    pub(crate) leaving: bool,
    /// Its revision when it last handed slots over.
    pub(crate) handed_over_at: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Move {
    /// The move's id, which is the table's epoch when the move began.
    pub(crate) id: u64,
    pub(crate) from: GroupId,
    pub(crate) to: GroupId,
    pub(crate) slots: SlotSet,
}

/// A change to the table. Repeating one does no harm.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Edit {
    AddGroup {
        id: GroupId,
        name: String,
        members: Members,
    },
    SetMembers(GroupId, Members),
    RemoveGroup(GroupId),
    Assign(SlotSet, GroupId),
    Rebalance,
    /// The source has handed the slots over at this revision, or has abandoned the move.
    FinishMove {
        id: u64,
        revision: Option<u64>,
    },
    /// Gives a lost group's name and slots to the group `id`. `revision` is above any that the lost group has used.
    Replace {
        lost: GroupId,
        id: GroupId,
        members: Members,
        revision: u64,
    },
    /// Removes a lost group at once. The first group takes over its slots, which are then spread over the groups as for
    /// `RemoveGroup`.
    Discard {
        lost: GroupId,
        revision: u64,
    },
}

/// Identifies a table without its contents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TableVersion {
    pub(crate) epoch: u64,
    digest: u128,
}

impl TableVersion {
    /// Whether `other` is a later table than this one, or a different table with the same epoch.
    pub(crate) fn is_behind(self, other: TableVersion) -> bool {
        other.epoch >= self.epoch && other != self
    }
}

impl Table {
    /// One group that owns every slot.
    pub(crate) fn new(id: GroupId, members: Members) -> Table {
        let first = Group {
            id,
            name: FIRST_GROUP.to_owned(),
            members,
            slots: SlotSet::ALL,
            target: SlotSet::ALL,
            ..Group::default()
        };
        Table {
            epoch: 0,
            groups: vec![first],
            moving: None,
            watch_floor: 0,
        }
    }

    pub(crate) fn first(&self) -> &Group {
        &self.groups[0]
    }

    pub(crate) fn group(&self, id: GroupId) -> Option<&Group> {
        self.groups.iter().find(|group| group.id == id)
    }

    pub(crate) fn named(&self, name: &str) -> Option<&Group> {
        self.groups.iter().find(|group| group.name == name)
    }

    pub(crate) fn owner(&self, slot: Slot) -> &Group {
        let owner = self.groups.iter().find(|group| group.slots.contains(slot));
        owner.expect("every slot has an owner")
    }

    pub(crate) fn version(&self) -> TableVersion {
        TableVersion {
            epoch: self.epoch,
            digest: digest_of(self),
        }
    }

    /// The revision of the last handover, or the watch floor if that is higher. Every change after it was made by a
    /// group that still owns the slot.
    pub(crate) fn settled_at(&self) -> u64 {
        let handovers = self.groups.iter().map(|group| group.handed_over_at);
        handovers.fold(self.watch_floor, u64::max)
    }

    /// The number of slots that have yet to move.
    pub(crate) fn pending(&self) -> usize {
        let moving = self.moving.map(|moving| moving.slots).unwrap_or_default();
        let misplaced = self.groups.iter().map(|group| group.slots.without(group.target));
        misplaced.fold(moving, SlotSet::union).len()
    }

    /// Whether the destination of a move is still the target of all its slots.
    pub(crate) fn still_wants(&self, moving: &Move) -> bool {
        let to = self.group(moving.to);
        to.is_some_and(|to| moving.slots.without(to.target).is_empty())
    }

    /// The table after an edit, or why the edit is refused.
    pub(crate) fn edited(&self, edit: Edit) -> Result<Table, String> {
        let mut table = self.clone();
        match edit {
            Edit::AddGroup { id, name, members } => table.add(id, name, members)?,
            Edit::SetMembers(id, members) => table.group_mut(id)?.members = members,
            Edit::RemoveGroup(id) => table.drain(id)?,
            Edit::Assign(slots, to) => table.assign(slots, to)?,
            Edit::Rebalance => table.rebalance(),
            Edit::FinishMove { id, revision } => table.finish_move(id, revision)?,
            Edit::Replace { id, .. } if table.group(id).is_some() => {}
            Edit::Replace {
                lost,
                id,
                members,
                revision,
            } => {
                let group = table.lose(lost, revision)?;
                (group.id, group.members) = (id, members);
            }
            Edit::Discard { lost, .. } if table.group(lost).is_none() => {}
            Edit::Discard { lost, revision } => {
                table.drain(lost)?;
                let slots = std::mem::take(&mut table.lose(lost, revision)?.slots);
                table.groups[0].slots = table.first().slots.union(slots);
            }
        }
        if table != *self {
            table.epoch += 1;
            table.drop_drained();
            table.moving = table.moving.or_else(|| table.next_move());
        }
        Ok(table)
    }

    fn group_mut(&mut self, id: GroupId) -> Result<&mut Group, String> {
        let group = self.groups.iter_mut().find(|group| group.id == id);
        group.ok_or_else(|| "the group has been removed".to_owned())
    }

    fn add(&mut self, id: GroupId, name: String, members: Members) -> Result<(), String> {
        match self.group(id).or_else(|| self.named(&name)) {
            Some(group) if group.id != id => Err(format!("there is already a group {name}")),
            Some(group) if group.name != name => Err(format!("these nodes are already group {}", group.name)),
            Some(_) => Ok(()),
            None => {
                self.groups.push(Group {
                    id,
                    name,
                    members,
                    ..Group::default()
                });
                Ok(())
            }
        }
    }

    fn drain(&mut self, id: GroupId) -> Result<(), String> {
        if id == self.first().id {
            return Err(format!(
                "{FIRST_GROUP} holds the slot table and cannot be removed; its slots can be moved away"
            ));
        }
        let group = self.group_mut(id)?;
        group.leaving = true;
        let freed = std::mem::take(&mut group.target);
        self.distribute(freed);
        Ok(())
    }

    fn assign(&mut self, slots: SlotSet, to: GroupId) -> Result<(), String> {
        for group in &mut self.groups {
            group.target = group.target.without(slots);
        }
        let to = self.group_mut(to)?;
        if to.leaving {
            return Err(format!("{} is being removed: choose another group", to.name));
        }
        to.target = to.target.union(slots);
        Ok(())
    }

    /// Evens out the numbers of slots, and moves as few as possible.
    fn rebalance(&mut self) {
        let mut staying: Vec<_> = self.groups.iter_mut().filter(|group| !group.leaving).collect();
        staying.sort_by_key(|group| std::cmp::Reverse(group.target.len()));
        let (slots, groups) = (usize::from(SLOTS), staying.len());
        let mut freed = SlotSet::default();
        for (rank, group) in staying.into_iter().enumerate() {
            let share = slots / groups + usize::from(rank < slots % groups);
            let surplus = group.target.iter().skip(share).collect();
            group.target = group.target.without(surplus);
            freed = freed.union(surplus);
        }
        self.distribute(freed);
    }

    /// Gives slots without a target to the groups that have the fewest, in contiguous runs.
    fn distribute(&mut self, slots: SlotSet) {
        let staying = self.groups.iter_mut().filter(|group| !group.leaving);
        let mut shares: Vec<_> = staying.map(|group| (group, 0)).collect();
        for _ in slots.iter() {
            let fewest = shares
                .iter_mut()
                .min_by_key(|(group, more)| group.target.len() + more);
            fewest.expect("the first group stays").1 += 1;
        }
        let mut slots = slots.iter();
        for (group, more) in shares {
            group.target = group.target.union(slots.by_ref().take(more).collect());
        }
    }

    fn finish_move(&mut self, id: u64, revision: Option<u64>) -> Result<(), String> {
        if let (Some(moving), Some(revision)) = (self.moving.take_if(|moving| moving.id == id), revision) {
            let from = self.group_mut(moving.from)?;
            from.slots = from.slots.without(moving.slots);
            from.handed_over_at = revision;
            let to = self.group_mut(moving.to)?;
            to.slots = to.slots.union(moving.slots);
        }
        Ok(())
    }

    /// Records that a group is lost, and drops its move. Also ends all watches by raising the watch floor, because the
    /// group's keys change without any event.
    fn lose(&mut self, id: GroupId, revision: u64) -> Result<&mut Group, String> {
        self.moving.take_if(|moving| moving.from == id || moving.to == id);
        self.watch_floor = self.watch_floor.max(revision);
        let group = self.group_mut(id)?;
        group.handed_over_at = 0;
        Ok(group)
    }

    fn drop_drained(&mut self) {
        let receiving = self.moving.map(|moving| moving.to);
        self.groups.retain(|group| {
            let is_drained = group.leaving && group.slots.is_empty() && Some(group.id) != receiving;
            if is_drained {
                self.watch_floor = self.watch_floor.max(group.handed_over_at);
            }
            !is_drained
        });
    }

    fn next_move(&self) -> Option<Move> {
        let pairs = self
            .groups
            .iter()
            .flat_map(|from| self.groups.iter().map(move |to| (from, to)));
        let mut moves = pairs
            .filter(|(from, to)| from.id != to.id)
            .map(|(from, to)| Move {
                id: self.epoch,
                from: from.id,
                to: to.id,
                slots: from
                    .slots
                    .intersection(to.target)
                    .iter()
                    .take(MOVE_SLOTS)
                    .collect(),
            });
        moves.find(|next| !next.slots.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(id: GroupId) -> Edit {
        Edit::AddGroup {
            id,
            name: format!("g{id}"),
            members: Members::new(),
        }
    }

    /// Applies the edits and finishes every move. Also returns the number of slots that moved.
    fn settled(table: &Table, edits: impl IntoIterator<Item = Edit>) -> (Table, usize) {
        let edit = |table: Table, edit| table.edited(edit).unwrap();
        let (mut table, mut moved) = (edits.into_iter().fold(table.clone(), edit), 0);
        while let Some(Move { id, slots, .. }) = table.moving {
            moved += slots.len();
            let revision = Some(100 + id);
            table = edit(table, Edit::FinishMove { id, revision });
            assert_eq!(
                SlotSet::not_covered_once(table.groups.iter().map(|group| group.slots)),
                None
            );
        }
        assert_eq!(table.pending(), 0);
        (table, moved)
    }

    fn owned(table: &Table) -> Vec<String> {
        table.groups.iter().map(|group| group.slots.to_string()).collect()
    }

    #[test]
    fn rebalancing_and_draining_move_only_what_they_must() {
        let (two, moved) = settled(&Table::new(1, Members::new()), [add(2), Edit::Rebalance]);
        assert_eq!(
            (owned(&two), moved),
            (vec!["0-511".into(), "512-1023".into()], 512)
        );
        let (three, moved) = settled(&two, [add(3), Edit::Rebalance]);
        assert_eq!(owned(&three), ["0-341", "512-852", "342-511,853-1023"]);
        assert_eq!(moved, 341);
        assert_eq!(three.edited(Edit::Rebalance).unwrap(), three);
        let (drained, moved) = settled(&three, [Edit::RemoveGroup(2)]);
        let counts: Vec<_> = drained
            .groups
            .iter()
            .map(|group| (group.id, group.slots.len()))
            .collect();
        assert_eq!((counts, moved), (vec![(1, 512), (3, 512)], 341));
        assert!(drained.watch_floor > 0);
    }

    #[test]
    fn a_destination_stays_in_the_table_until_its_move_ends() {
        let edits = [add(2), Edit::Rebalance, Edit::RemoveGroup(2)];
        let table = (edits.into_iter()).fold(Table::new(1, Members::new()), |table, edit| {
            table.edited(edit).unwrap()
        });
        let moving = table.moving.unwrap();
        assert!(table.group(2).is_some() && !table.still_wants(&moving));
        assert!(
            table
                .edited(Edit::Assign(moving.slots, 2))
                .unwrap_err()
                .contains("being removed")
        );
        let (id, revision) = (moving.id, None);
        let abandoned = table.edited(Edit::FinishMove { id, revision }).unwrap();
        assert_eq!(
            (owned(&abandoned), abandoned.moving),
            (vec!["0-1023".into()], None)
        );
    }

    #[test]
    fn names_are_unique_and_the_first_group_stays() {
        let table = Table::new(1, Members::new()).edited(add(2)).unwrap();
        assert_eq!(table.edited(add(2)).unwrap(), table);
        for (id, name, expected) in [(3, "g2", "already a group g2"), (2, "g3", "already group g2")] {
            let (name, members) = (name.to_owned(), Members::new());
            let refusal = table.edited(Edit::AddGroup { id, name, members }).unwrap_err();
            assert!(refusal.contains(expected), "{refusal}");
        }
        assert!(table.edited(Edit::RemoveGroup(1)).is_err());
    }
}
