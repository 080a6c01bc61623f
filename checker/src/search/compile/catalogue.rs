//! An interner, which numbers distinct values.

use std::hash::{BuildHasher, Hash};

use hashbrown::HashTable;
use rustc_hash::FxBuildHasher;

/// Things, numbered as they are met. Each is held once, however large it is.
#[derive(Debug)]
pub(crate) struct Catalogue<T> {
    things: Vec<T>,
    /// With its hash, since a thing may be long.
    numbers: HashTable<(u64, u32)>,
}

impl<T: Eq + Hash> Catalogue<T> {
    pub(crate) fn new() -> Self {
        Catalogue {
            things: Vec::new(),
            numbers: HashTable::new(),
        }
    }

    /// The number of a thing: the next one, if it was not met before.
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

    /// All of them, in the order of their numbers.
    pub(crate) fn things(&self) -> &[T] {
        &self.things
    }
}
