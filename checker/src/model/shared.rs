//! Persistent collections for model states.
//!
//! A search keeps every state that it visits, and a set with n elements passes through n states. So copies share
//! structure, and each change costs only a few tree nodes. Hashes are updated incrementally, and comparisons skip
//! shared nodes.

use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::Arc;

use imbl::OrdMap;
use rustc_hash::FxBuildHasher;

use crate::history::Value;

/// A persistent multiset.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Elements {
    /// The sum of the element hashes. It is the first field so that it is compared first.
    hash: u64,
    len: usize,
    counts: OrdMap<Arc<Value>, usize>,
}

/// A persistent FIFO queue.
#[derive(Clone, Debug, Default)]
pub(crate) struct Line {
    /// A polynomial hash: the element hashes as digits in base [`BASE`].
    hash: u64,
    /// The elements, keyed by consecutive positions.
    places: OrdMap<u64, Arc<Value>>,
}

/// A persistent map from names to values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Table {
    /// The sum of the entry hashes. It is the first field so that it is compared first.
    hash: u64,
    values: OrdMap<Arc<Value>, Arc<Value>>,
}

/// The base of the polynomial hash. It is odd, so that wrapping multiplication loses no digit.
const BASE: u64 = 0x9e37_79b9_7f4a_7c15;
/// The approximate size of a tree node in bytes, and (`WIDTH`) its fan-out.
const NODE: usize = 400;
const WIDTH: usize = 8;

/// The hash of an element, mixed so that different collections are unlikely to have equal sums.
fn mixed_hash(value: &(impl Hash + ?Sized)) -> u64 {
    let mut mixed = FxBuildHasher.hash_one(value);
    for factor in [0xbf58_476d_1ce4_e5b9, 0x94d0_49bb_1331_11eb] {
        mixed = (mixed ^ mixed >> 30).wrapping_mul(factor);
    }
    mixed ^ mixed >> 31
}

/// The approximate bytes allocated by adding or removing one element in a copy: the element and the nodes on the
/// path to it.
fn size_of_change(len: usize) -> usize {
    let depth = 1 + len.max(1).ilog(WIDTH) as usize;
    depth * NODE + size_of::<Value>()
}

impl Elements {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn contains(&self, value: &Value) -> bool {
        self.counts.contains_key(value)
    }

    /// Adds one copy of a value.
    pub(crate) fn put(&mut self, value: Value) {
        self.hash = self.hash.wrapping_add(mixed_hash(&value));
        self.len += 1;
        *self.counts.entry(Arc::new(value)).or_default() += 1;
    }

    /// Removes one copy of a value, and returns whether there was one.
    pub(crate) fn take(&mut self, value: &Value) -> bool {
        let Some(&count) = self.counts.get(value) else {
            return false;
        };
        match count {
            1 => drop(self.counts.remove(value)),
            _ => *self.counts.get_mut(value).expect("just seen") -= 1,
        }
        self.hash = self.hash.wrapping_sub(mixed_hash(value));
        self.len -= 1;
        true
    }

    /// Iterates in sorted order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Value> {
        let counts = self.counts.iter();
        counts.flat_map(|(value, count)| std::iter::repeat_n(&**value, *count))
    }

    /// The approximate size in bytes, excluding what is shared with the previous version.
    pub(crate) fn size(&self) -> usize {
        size_of_change(self.counts.len())
    }
}

impl Line {
    pub(crate) fn len(&self) -> usize {
        self.places.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.places.is_empty()
    }

    /// Adds a value at the back.
    pub(crate) fn push(&mut self, value: Value) {
        let place = self.places.get_max().map_or(0, |(last, _)| last + 1);
        self.hash = self.hash.wrapping_mul(BASE).wrapping_add(mixed_hash(&value));
        self.places.insert(place, Arc::new(value));
    }

    /// Removes and returns the front element, if any.
    pub(crate) fn pop(&mut self) -> Option<Arc<Value>> {
        let place = self.places.get_min()?.0;
        let first = self.places.remove(&place)?;
        let digit = mixed_hash(&first).wrapping_mul(BASE.wrapping_pow(self.len() as u32));
        self.hash = self.hash.wrapping_sub(digit);
        Some(first)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Value> {
        self.places.values().map(|value| &**value)
    }

    /// The approximate size in bytes, excluding what is shared with the previous version.
    pub(crate) fn size(&self) -> usize {
        size_of_change(self.len())
    }
}

impl Table {
    pub(crate) fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    pub(crate) fn get(&self, name: &Value) -> Option<&Value> {
        self.values.get(name).map(|value| &**value)
    }

    /// Removes the entry for `name`, if any.
    pub(crate) fn remove(&mut self, name: &Value) {
        if let Some(value) = self.values.remove(name) {
            self.hash = self.hash.wrapping_sub(mixed_hash(&(name, &*value)));
        }
    }

    /// Inserts or replaces the entry for `name`.
    pub(crate) fn insert(&mut self, name: Value, value: Value) {
        self.remove(&name);
        self.hash = self.hash.wrapping_add(mixed_hash(&(&name, &value)));
        self.values.insert(Arc::new(name), Arc::new(value));
    }

    /// Iterates in order of name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Value, &Value)> {
        self.values.iter().map(|(name, value)| (&**name, &**value))
    }

    /// The approximate size in bytes, excluding what is shared with the previous version.
    pub(crate) fn size(&self) -> usize {
        size_of_change(self.values.len())
    }
}

impl PartialEq for Line {
    fn eq(&self, other: &Line) -> bool {
        let first = |line: &Line| line.places.get_min().map(|(place, _)| *place);
        let alike = self.hash == other.hash && self.len() == other.len();
        // Queues that start at the same position may share nodes. Compare them as maps, which skips the shared nodes.
        alike
            && match first(self) == first(other) {
                true => self.places == other.places,
                false => self.iter().eq(other.iter()),
            }
    }
}

impl Eq for Line {}

impl Hash for Elements {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.hash.hash(state);
    }
}

impl Hash for Table {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.hash.hash(state);
    }
}

impl Hash for Line {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.hash.hash(state);
    }
}

impl FromIterator<Value> for Elements {
    fn from_iter<I: IntoIterator<Item = Value>>(values: I) -> Elements {
        let mut elements = Elements::default();
        values.into_iter().for_each(|value| elements.put(value));
        elements
    }
}

impl FromIterator<Value> for Line {
    fn from_iter<I: IntoIterator<Item = Value>>(values: I) -> Line {
        let mut line = Line::default();
        values.into_iter().for_each(|value| line.push(value));
        line
    }
}
