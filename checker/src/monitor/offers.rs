//! Indeterminate operations that may still take effect.
//!
//! All of them have been invoked and none ever completes, so those with the same action are interchangeable.
//! Configurations differ only in how many of each took effect.

use std::collections::VecDeque;

use rustc_hash::FxHashMap;

use super::action::{Action, State};
use crate::history::{OpId, Pool, Word};

/// Indeterminate operations with the same action, in invocation order.
#[derive(Clone, Debug)]
struct Offer {
    action: Action,
    ops: VecDeque<OpId>,
}

/// The index of an offer. It can change when another offer is withdrawn.
pub(super) type Place = u32;

/// How many operations of each offer took effect. Zero counts are omitted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Used(Vec<(Place, u32)>);

impl Used {
    /// The count for `offer`.
    pub(super) fn of(&self, offer: Place) -> u32 {
        let found = self.0.iter().find(|&&(place, _)| place == offer);
        found.map_or(0, |&(_, count)| count)
    }

    /// Increments the count for `offer`.
    pub(super) fn add(&mut self, offer: Place) {
        match self.0.iter_mut().find(|(place, _)| *place == offer) {
            Some((_, count)) => *count += 1,
            None => self.0.push((offer, 1)),
        }
    }

    /// Every offer with a nonzero count, and that count.
    pub(super) fn each(&self) -> impl Iterator<Item = (Place, u32)> {
        self.0.iter().copied()
    }

    /// Subtracts `some` from the count for `offer`.
    pub(super) fn take_back(&mut self, offer: Place, some: u32) {
        for (place, count) in &mut self.0 {
            *count -= if *place == offer { some } else { 0 };
        }
        self.0.retain(|&(_, count)| count > 0);
    }

    /// Records that `offer` has moved to `now`.
    pub(super) fn rename(&mut self, offer: Place, now: Place) {
        for (place, _) in &mut self.0 {
            *place = if *place == offer { now } else { *place };
        }
    }

    /// Whether no count exceeds its counterpart in `other`.
    pub(super) fn is_within(&self, other: &Used) -> bool {
        self.0.iter().all(|&(place, count)| count <= other.of(place))
    }
}

/// All offers of one key. Most keys have none.
#[derive(Clone, Debug, Default)]
pub(super) struct Offers {
    all: Vec<Offer>,
    index: Box<Index>,
}

/// Lookup tables for offers.
#[derive(Clone, Debug, Default)]
struct Index {
    places: FxHashMap<Action, Place>,
    /// Offers by the value that they write.
    leading_to: FxHashMap<Word, Vec<Place>>,
    /// Cas offers that have no revision condition, by the value that they expect.
    taking: FxHashMap<Word, Vec<Place>>,
    /// Number of offers whose resulting value is not fixed.
    leading_anywhere: usize,
    /// Number of offers, other than writes, that are not in `taking`.
    taking_more: usize,
}

impl Offers {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Number of distinct actions.
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// All operations.
    pub(super) fn ops(&self) -> impl Iterator<Item = OpId> {
        self.all.iter().flat_map(|offer| offer.ops.iter().copied())
    }

    pub(super) fn action(&self, offer: Place) -> Action {
        self.all[offer as usize].action
    }

    /// Whether the offer has operations beyond those counted in `used`.
    pub(super) fn is_left(&self, offer: Place, used: &Used) -> bool {
        self.all[offer as usize].ops.len() > used.of(offer) as usize
    }

    /// Adds an indeterminate operation and returns its offer.
    pub(super) fn add(&mut self, op: OpId, action: Action) -> Place {
        if let Some(&place) = self.index.places.get(&action) {
            self.all[place as usize].ops.push_back(op);
            return place;
        }
        let place = self.all.len() as Place;
        self.all.push(Offer {
            action,
            ops: VecDeque::from([op]),
        });
        self.index.places.insert(action, place);
        match leads_to(action) {
            Some(value) => self.index.leading_to.entry(value).or_default().push(place),
            None => self.index.leading_anywhere += 1,
        }
        match takes(action) {
            Some(value) => self.index.taking.entry(value).or_default().push(place),
            None => self.index.taking_more += usize::from(!matches!(action, Action::Writes(_))),
        }
        place
    }

    /// Removes the first `some` operations of an offer, which certainly took effect. Returns whether the
    /// offer is now empty.
    pub(super) fn take(&mut self, offer: Place, some: u32) -> bool {
        let ops = &mut self.all[offer as usize].ops;
        ops.drain(..some as usize);
        ops.is_empty()
    }

    /// Removes an offer by moving the last one into its place. Returns the moved offer's old place.
    pub(super) fn withdraw(&mut self, place: Place) -> Place {
        let last = self.all.len() as Place - 1;
        let gone = self.all.swap_remove(place as usize).action;
        self.index.places.remove(&gone);
        let remove = |lists: &mut FxHashMap<Word, Vec<Place>>, value: Word| {
            if let Some(list) = lists.get_mut(&value) {
                list.retain(|&named| named != place);
                if list.is_empty() {
                    lists.remove(&value);
                }
            }
        };
        match leads_to(gone) {
            Some(value) => remove(&mut self.index.leading_to, value),
            None => self.index.leading_anywhere -= 1,
        }
        match takes(gone) {
            Some(value) => remove(&mut self.index.taking, value),
            None => self.index.taking_more -= usize::from(!matches!(gone, Action::Writes(_))),
        }
        if let Some(moved) = self.all.get(place as usize) {
            let action = moved.action;
            self.index.places.insert(action, place);
            let lists = [
                leads_to(action).and_then(|value| self.index.leading_to.get_mut(&value)),
                takes(action).and_then(|value| self.index.taking.get_mut(&value)),
            ];
            for named in lists.into_iter().flatten().flatten() {
                *named = if *named == last { place } else { *named };
            }
        }
        last
    }

    /// Whether an unused indeterminate append or cas is possible in `state`.
    pub(super) fn wait_for(&self, state: State, used: &Used, pool: &mut Pool) -> bool {
        let waits = |place: Place, pool: &mut Pool| {
            let possible = match self.action(place) {
                Action::Appends { .. } => true,
                action @ Action::Exchanges { .. } => action.step(state, pool).is_some(),
                _ => false,
            };
            possible && self.is_left(place, used)
        };
        if self.index.taking_more > 0 {
            return (0..self.all.len() as Place).any(|place| waits(place, pool));
        }
        let taking = self.index.taking.get(&state.value);
        taking.into_iter().flatten().any(|&place| waits(place, pool))
    }

    /// The offers that lead to one of the `wanted` values, directly or through other offers. Returns all
    /// offers if that cannot be determined.
    pub(super) fn towards(&self, wanted: Option<Vec<Word>>) -> Vec<Place> {
        let all = || (0..self.all.len() as Place).collect();
        let Some(mut wanted) = wanted.filter(|_| self.index.leading_anywhere == 0) else {
            return all();
        };
        let mut found: Vec<Place> = Vec::new();
        let mut at = 0;
        while let Some(&value) = wanted.get(at) {
            at += 1;
            if wanted[..at - 1].contains(&value) {
                continue;
            }
            for &place in self.index.leading_to.get(&value).into_iter().flatten() {
                found.push(place);
                match self.action(place) {
                    Action::Exchanges { from: Some(from), .. } => wanted.push(from),
                    Action::Exchanges { from: None, .. } => return all(),
                    _ => {}
                }
            }
        }
        found
    }

    /// Remaps every stored word and operation ID. Places do not change.
    pub(super) fn renew(&mut self, mut word: impl FnMut(Word) -> Word, op: impl Fn(OpId) -> OpId) {
        for Offer { action, ops } in std::mem::take(self).all {
            let action = action.map(&mut word);
            for id in ops {
                self.add(op(id), action);
            }
        }
    }
}

/// The value that an action writes, if it is fixed.
fn leads_to(action: Action) -> Option<Word> {
    match action {
        Action::Writes(to) | Action::Exchanges { to, .. } => Some(to.value),
        _ => None,
    }
}

/// The value that a cas expects, if that is its only condition.
fn takes(action: Action) -> Option<Word> {
    match action {
        Action::Exchanges {
            from: Some(from),
            asked: None,
            ..
        } => Some(from),
        _ => None,
    }
}
