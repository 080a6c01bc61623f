//! The window of keys in use, each replaced after a number of operations.

use rand::Rng;

use super::{KeyChoice, Places};
use crate::system::{Outcome, is_reply, is_unavailable};

/// The keys in use, with a generator's state for each.
///
/// Using few keys at a time creates contention. Retiring them early keeps each key's history small enough to check.
#[derive(Debug)]
pub struct Window<K> {
    slots: Vec<Slot<K>>,
    places: Places,
    next: u64,
}

#[derive(Debug)]
struct Slot<K> {
    name: String,
    left: u32,
    key: K,
}

impl<K> Window<K> {
    /// A window of `size` keys, drawn according to `choice`. `fresh` returns a new key's state and the number of
    /// operations after which it retires.
    ///
    /// # Panics
    /// When `size` is 0.
    pub fn new(size: usize, choice: KeyChoice, mut fresh: impl FnMut() -> (K, u32)) -> Self {
        assert!(size > 0, "a load needs keys");
        let mut window = Self {
            slots: Vec::with_capacity(size),
            places: choice.among(size),
            next: 0,
        };
        for place in 1..=size as u64 {
            let (key, lives) = fresh();
            // Keys retire one after another instead of all at once.
            let left = place * u64::from(lives) / size as u64;
            let left = u32::try_from(left).unwrap_or(u32::MAX).max(1);
            let name = window.name();
            window.slots.push(Slot { name, left, key });
        }
        window
    }

    /// Draws the index of a key in use. A hot key retires sooner, and its replacement is equally hot.
    pub fn draw(&self, rng: &mut impl Rng) -> usize {
        self.places.draw(rng)
    }

    /// Uses the key at `place` for one operation. If it has retired, it is first replaced by a `fresh` one.
    pub fn take(&mut self, place: usize, fresh: impl FnOnce() -> (K, u32)) -> (&str, &mut K) {
        if self.slots[place].left == 0 {
            let (key, left) = fresh();
            let name = self.name();
            self.slots[place] = Slot { name, left, key };
        }
        let slot = &mut self.slots[place];
        slot.left = slot.left.saturating_sub(1);
        (&slot.name, &mut slot.key)
    }

    /// The index of the first key in use that `fits`, searching from `place` and wrapping around. If none fits, a
    /// `fresh` key replaces the one at `place`.
    pub fn find(
        &mut self,
        place: usize,
        fits: impl Fn(&K) -> bool,
        fresh: impl FnOnce() -> (K, u32),
    ) -> usize {
        let mut around = (place..self.slots.len()).chain(0..place);
        let in_use = |place: &usize| self.slots[*place].left > 0 && fits(&self.slots[*place].key);
        around.find(in_use).unwrap_or_else(|| {
            let (key, left) = fresh();
            let name = self.name();
            self.slots[place] = Slot { name, left, key };
            place
        })
    }

    /// The state of a key, if it is still in use.
    pub fn known(&mut self, name: &str) -> Option<&mut K> {
        let slot = self.slots.iter_mut().find(|slot| slot.name == name);
        slot.map(|slot| &mut slot.key)
    }

    /// Gives a key back the operation that ended with `outcome`, if that operation never reached a node. Otherwise an
    /// outage would use up the keys, and no key would be written both before and after a restart.
    pub(crate) fn refund_if_unsent(&mut self, name: &str, outcome: &Outcome) {
        if matches!(outcome, Outcome::Fail { error } if is_unavailable(error) && !is_reply(error))
            && let Some(slot) = self.slots.iter_mut().find(|slot| slot.name == name)
        {
            slot.left = slot.left.saturating_add(1);
        }
    }

    /// The names of all keys used so far, oldest first.
    #[must_use]
    pub fn used(&self) -> Vec<String> {
        (0..self.next).map(|number| format!("k{number}")).collect()
    }

    fn name(&mut self) -> String {
        let name = format!("k{}", self.next);
        self.next += 1;
        name
    }
}
