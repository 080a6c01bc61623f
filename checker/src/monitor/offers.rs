//! Indeterminate operations that may still take effect.
//!
//! All of them have been invoked, and none ever completes. So of those that do the same any is as good as another, and
//! how many of them took effect is all that tells two explanations apart.

use std::collections::VecDeque;

use rustc_hash::FxHashMap;

use super::action::{Action, State};
use crate::history::{OpId, Pool, Word};

/// Operations that do the same, as they were invoked.
#[derive(Clone, Debug)]
struct Offer {
    action: Action,
    ops: VecDeque<OpId>,
}

/// The place of an offer; it changes when one is withdrawn.
pub(super) type Place = u32;

/// How many operations of each offer took effect, where any did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Used(Vec<(Place, u32)>);

impl Used {
    /// How many of an offer.
    pub(super) fn of(&self, offer: Place) -> u32 {
        let found = self.0.iter().find(|&&(place, _)| place == offer);
        found.map_or(0, |&(_, count)| count)
    }

    /// One more of these took effect.
    pub(super) fn add(&mut self, offer: Place) {
        match self.0.iter_mut().find(|(place, _)| *place == offer) {
            Some((_, count)) => *count += 1,
            None => self.0.push((offer, 1)),
        }
    }

    /// Every offer of which some took effect, and how many.
    pub(super) fn each(&self) -> impl Iterator<Item = (Place, u32)> {
        self.0.iter().copied()
    }

    /// So many of an offer count no more.
    pub(super) fn take_back(&mut self, offer: Place, some: u32) {
        for (place, count) in &mut self.0 {
            *count -= if *place == offer { some } else { 0 };
        }
        self.0.retain(|&(_, count)| count > 0);
    }

    /// An offer has another place now.
    pub(super) fn rename(&mut self, offer: Place, now: Place) {
        for (place, _) in &mut self.0 {
            *place = if *place == offer { now } else { *place };
        }
    }

    /// Whether these are among those.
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

/// Where offers are found.
#[derive(Clone, Debug, Default)]
struct Index {
    places: FxHashMap<Action, Place>,
    /// Those that lead to a value, by the value.
    leading_to: FxHashMap<Word, Vec<Place>>,
    /// Exchanges that take a value whatever its revision, by the value.
    taking: FxHashMap<Word, Vec<Place>>,
    /// How many lead to no one value.
    leading_anywhere: usize,
    /// How many are possible in more states than those of one value.
    taking_more: usize,
}

impl Offers {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// How many do different things.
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

    /// Whether some are left of an offer.
    pub(super) fn is_left(&self, offer: Place, used: &Used) -> bool {
        self.all[offer as usize].ops.len() > used.of(offer) as usize
    }

    /// An operation was invoked of which nobody will learn the outcome; returns its offer.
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

    /// The first so many of an offer took effect for certain. Says whether none are left.
    pub(super) fn take(&mut self, offer: Place, some: u32) -> bool {
        let ops = &mut self.all[offer as usize].ops;
        ops.drain(..some as usize);
        ops.is_empty()
    }

    /// Removes an offer; the last of all, of which the place is returned, is where it was now.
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

    /// Whether something of unknown outcome waits for this state.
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

    /// Those that lead to one of some values, and those that lead to what these take in turn; all, where that cannot
    /// be told.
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

    /// Does something to every word and operation that is held. Places stay as they are.
    pub(super) fn renew(&mut self, mut word: impl FnMut(Word) -> Word, op: impl Fn(OpId) -> OpId) {
        for Offer { action, ops } in std::mem::take(self).all {
            let action = action.map(&mut word);
            for id in ops {
                self.add(op(id), action);
            }
        }
    }
}

/// The value that an operation leads to, if it is one.
fn leads_to(action: Action) -> Option<Word> {
    match action {
        Action::Writes(to) | Action::Exchanges { to, .. } => Some(to.value),
        _ => None,
    }
}

/// The value that an operation waits for, if that is all it asks.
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
