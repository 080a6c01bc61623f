//! An interner, which numbers distinct values.

use std::hash::{BuildHasher, Hash};

use hashbrown::HashTable;
use rustc_hash::FxBuildHasher;

/// Numbers values in order of first appearance, and stores each only once.
#[derive(Debug)]
pub(crate) struct Catalogue<T> {
    things: Vec<T>,
    /// Entries are (hash, number). The hash is cached because values may be large.
    numbers: HashTable<(u64, u32)>,
}

impl<T: Eq + Hash> Catalogue<T> {
    pub(crate) fn new() -> Self {
        Catalogue {
            things: Vec::new(),
            numbers: HashTable::new(),
        }
    }

    /// The number of a value. A new value gets the next number.
    pub(crate) fn of(&mut self, thing: T) -> u32 {
        let hash = FxBuildHasher.hash_one(&thing);
        let is_known = |&(of, number): &(u64, u32)| of == hash && self.things[number as usize] == thing;
        if let Some(&(_, known)) = self.numbers.find(hash, is_known) {
            return known;
        }
        let number = self.things.len() as u32;
        self.numbers
            .insert_unique(hash, (hash, number), |&(hash, _)| hash);
        self.things.push(thing);
        number
    }

    /// All values, indexed by number.
    pub(crate) fn things(&self) -> &[T] {
        &self.things
    }
}
