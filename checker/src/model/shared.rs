//! Persistent collections for model states.
//!
//! A search keeps every state that it meets, and a set that n elements were added to was met in n states. So a copy
//! takes no more than what is different about it: a few nodes of a tree. Hashes are kept up to date, and two copies are
//! compared only where they share nothing.

use std::fmt;
use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::Arc;

use imbl::OrdMap;
use rustc_hash::FxBuildHasher;

use crate::history::Value;

/// Elements without an order, each as often as it was put there.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Elements {
    /// The sum of what the elements say; first, since it is compared first.
    hash: u64,
    len: usize,
    counts: OrdMap<Arc<Value>, usize>,
}

/// Elements one behind the other.
#[derive(Clone, Default)]
pub(crate) struct Line {
    /// What the elements say, as the digits of a number to the base [`BASE`].
    hash: u64,
    /// By places that follow each other.
    places: OrdMap<u64, Arc<Value>>,
}

/// Values by their names.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Table {
    /// The sum of what the entries say; first, since it is compared first.
    hash: u64,
    values: OrdMap<Arc<Value>, Arc<Value>>,
}

/// Any odd number, so that no digit is lost among the bits that are kept.
const BASE: u64 = 0x9e37_79b9_7f4a_7c15;
/// About how many bytes a node of a tree takes, and how many elements it leads to.
const NODE: usize = 400;
const WIDTH: usize = 8;

/// What an element adds to a hash: such that sums of them differ where the elements do.
fn said_by(value: &(impl Hash + ?Sized)) -> u64 {
    let mut said = FxBuildHasher.hash_one(value);
    for factor in [0xbf58_476d_1ce4_e5b9, 0x94d0_49bb_1331_11eb] {
        said = (said ^ said >> 30).wrapping_mul(factor);
    }
    said ^ said >> 31
}

/// About how many bytes a copy takes beside the one that it was made from, with one element more or less: the nodes on
/// the way to it, and the element.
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

    /// One more of them.
    pub(crate) fn put(&mut self, value: Value) {
        self.hash = self.hash.wrapping_add(said_by(&value));
        self.len += 1;
        *self.counts.entry(Arc::new(value)).or_default() += 1;
    }

    /// One less, if there is one.
    pub(crate) fn take(&mut self, value: &Value) -> bool {
        let Some(&count) = self.counts.get(value) else {
            return false;
        };
        match count {
            1 => drop(self.counts.remove(value)),
            _ => *self.counts.get_mut(value).expect("just seen") -= 1,
        }
        self.hash = self.hash.wrapping_sub(said_by(value));
        self.len -= 1;
        true
    }

    /// Sorted.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Value> {
        let counts = self.counts.iter();
        counts.flat_map(|(value, count)| std::iter::repeat_n(&**value, *count))
    }

    /// About how many bytes it takes beside the one that it was made from.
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

    /// One more, behind all others.
    pub(crate) fn push(&mut self, value: Value) {
        let place = self.places.get_max().map_or(0, |(last, _)| last + 1);
        self.hash = self.hash.wrapping_mul(BASE).wrapping_add(said_by(&value));
        self.places.insert(place, Arc::new(value));
    }

    /// Takes the first, if there is one.
    pub(crate) fn pop(&mut self) -> Option<Arc<Value>> {
        let place = self.places.get_min()?.0;
        let first = self.places.remove(&place)?;
        let digit = said_by(&first).wrapping_mul(BASE.wrapping_pow(self.len() as u32));
        self.hash = self.hash.wrapping_sub(digit);
        Some(first)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Value> {
        self.places.values().map(|value| &**value)
    }

    /// About how many bytes it takes beside the one that it was made from.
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

    /// Takes the value of this name away, if there is one.
    pub(crate) fn remove(&mut self, name: &Value) {
        if let Some(value) = self.values.remove(name) {
            self.hash = self.hash.wrapping_sub(said_by(&(name, &*value)));
        }
    }

    /// Puts the value in the place of the one that had the name.
    pub(crate) fn insert(&mut self, name: Value, value: Value) {
        self.remove(&name);
        self.hash = self.hash.wrapping_add(said_by(&(&name, &value)));
        self.values.insert(Arc::new(name), Arc::new(value));
    }

    /// Sorted by names.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&Value, &Value)> {
        self.values.iter().map(|(name, value)| (&**name, &**value))
    }

    /// About how many bytes it takes beside the one that it was made from.
    pub(crate) fn size(&self) -> usize {
        size_of_change(self.values.len())
    }
}

impl PartialEq for Line {
    fn eq(&self, other: &Line) -> bool {
        let first = |line: &Line| line.places.get_min().map(|(place, _)| *place);
        let alike = self.hash == other.hash && self.len() == other.len();
        // From the same place on they may share nodes, which are not gone through.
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

impl fmt::Debug for Elements {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_list().entries(self.iter()).finish()
    }
}

impl fmt::Debug for Line {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_list().entries(self.iter()).finish()
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_map().entries(self.iter()).finish()
    }
}
