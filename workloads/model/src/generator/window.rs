//! The window of keys in use, each replaced after a number of operations.

use rand::Rng;

use super::{KeyChoice, Places, Unused, key_number};
use crate::system::Outcome;

/// The keys in use, with a generator's state for each.
///
/// Using few keys at a time creates contention. Retiring them early keeps each key's history small enough to check.
#[derive(Debug)]
pub(crate) struct Window<K> {
    slots: Vec<Slot<K>>,
    places: Places,
    /// For each key so far, by its number, the last value that was chosen for it.
    last_values: Vec<i64>,
}

#[derive(Debug)]
struct Slot<K> {
    name: String,
    number: usize,
    left: u32,
    key: K,
}

impl<K> Window<K> {
    /// A window of `size` keys, drawn according to `choice`. `fresh` returns a new key's state and the number of
    /// operations after which it retires.
    ///
    /// # Panics
    /// When `size` is 0.
    pub(crate) fn new(size: usize, choice: KeyChoice, mut fresh: impl FnMut() -> (K, u32)) -> Self {
        assert!(size > 0, "a load needs keys");
        let mut window = Self {
            slots: Vec::with_capacity(size),
            places: choice.among(size),
            last_values: Vec::new(),
        };
        for place in 1..=size as u64 {
            let (key, lives) = fresh();
            // Keys retire one after another instead of all at once.
            let left = place * u64::from(lives) / size as u64;
            let left = u32::try_from(left).unwrap_or(u32::MAX).max(1);
            let slot = window.open((key, left));
            window.slots.push(slot);
        }
        window
    }

    /// Draws the index of a key in use. A hot key retires sooner, and its replacement is equally hot.
    pub(crate) fn draw(&self, rng: &mut impl Rng) -> usize {
        self.places.draw(rng)
    }

    /// Uses the key at `place` for one operation. If it has retired, it is first replaced by a `fresh` one.
    pub(crate) fn take(&mut self, place: usize, fresh: impl FnOnce() -> (K, u32)) -> (&str, &mut K) {
        let (name, key, _) = self.take_numbered(place, fresh);
        (name, key)
    }

    /// Like [`Self::take`], and also returns the key's last value. A write increments it to get a unique value.
    pub(crate) fn take_numbered(
        &mut self,
        place: usize,
        fresh: impl FnOnce() -> (K, u32),
    ) -> (&str, &mut K, &mut i64) {
        if self.slots[place].left == 0 {
            self.slots[place] = self.open(fresh());
        }
        let slot = &mut self.slots[place];
        slot.left = slot.left.saturating_sub(1);
        (&slot.name, &mut slot.key, &mut self.last_values[slot.number])
    }

    /// The index of the first key in use that `fits`, searching from `place` and wrapping around. If none fits, a
    /// `fresh` key replaces the one at `place`.
    pub(crate) fn find(
        &mut self,
        place: usize,
        fits: impl Fn(&K) -> bool,
        fresh: impl FnOnce() -> (K, u32),
    ) -> usize {
        let mut around = (place..self.slots.len()).chain(0..place);
        let in_use = |place: &usize| self.slots[*place].left > 0 && fits(&self.slots[*place].key);
        around.find(in_use).unwrap_or_else(|| {
            self.slots[place] = self.open(fresh());
            place
        })
    }

    /// The state of a key, if it is still in use.
    pub(crate) fn known(&mut self, name: &str) -> Option<&mut K> {
        let slot = self.slots.iter_mut().find(|slot| slot.name == name);
        slot.map(|slot| &mut slot.key)
    }

    /// Gives a key back the operation that ended with `outcome`, if that operation never reached a node. Otherwise an
    /// outage would use up the keys, and no key would be written both before and after a restart.
    pub(crate) fn refund_if_unsent(&mut self, name: &str, outcome: &Outcome) {
        if outcome.is_unsent()
            && let Some(slot) = self.slots.iter_mut().find(|slot| slot.name == name)
        {
            slot.left = slot.left.saturating_add(1);
        }
    }

    /// The names of all keys used so far, oldest first.
    #[must_use]
    pub(crate) fn used(&self) -> Vec<String> {
        (0..self.last_values.len())
            .map(|number| format!("k{number}"))
            .collect()
    }

    /// Reserves and returns the next key number, or a key's next value, so that the load never uses it. Returns `None`
    /// for a new key until the load has replaced one of its initial keys, because the store may support only those
    /// keys.
    pub(crate) fn reserve(&mut self, wanted: Unused<'_>) -> Option<i64> {
        match wanted {
            Unused::Key if self.last_values.len() == self.slots.len() => None,
            Unused::Key => Some(self.add_key() as i64),
            Unused::Value(key) => {
                let last = self.last_values.get_mut(key_number(key)?)?;
                *last += 1;
                Some(*last)
            }
        }
    }

    fn add_key(&mut self) -> usize {
        self.last_values.push(0);
        self.last_values.len() - 1
    }

    fn open(&mut self, (key, left): (K, u32)) -> Slot<K> {
        let number = self.add_key();
        Slot {
            name: format!("k{number}"),
            number,
            left,
            key,
        }
    }
}
