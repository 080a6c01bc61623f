//! The cache of configurations known to be dead ends.

use std::hash::{Hash, Hasher};

use hashbrown::HashTable;
use rustc_hash::FxHasher;

use super::mask::Mask;
use super::usage::{UsageId, Usages};
use crate::search::problem::StateId;

/// A state of the search: a position, a model state, and the status of each open call.
///
/// It represents several concrete configurations, because any of the `spare` calls may count as already linearized.
#[derive(Clone, Debug)]
pub(crate) struct Configuration<B> {
    /// The completion that must be explained next.
    pub(crate) at: u32,
    pub(crate) state: StateId,
    /// Open calls that are linearized.
    pub(crate) done: B,
    /// Open calls that are not linearized, but could have been with no observable effect: either an overwrite hid
    /// them, or they were no-ops in an earlier state.
    pub(crate) spare: B,
    /// The indeterminate operations used so far.
    pub(crate) used: UsageId,
}

/// A set of failed configurations. Lookups also find configurations that an entry subsumes.
#[derive(Debug)]
pub(crate) struct Memo<B> {
    table: HashTable<u32>,
    entries: Vec<Entry<B>>,
}

#[derive(Debug)]
struct Entry<B> {
    configuration: Configuration<B>,
    /// The calls in `done` that can never be spare. All entries of a hash chain have the same ones.
    fixed: B,
    next: u32,
}

const LAST: u32 = u32::MAX;
/// Longer chains are searched only this far: missing a known failure costs time, never the verdict.
const LONGEST_CHAIN: usize = 64;

impl<B: Mask> Configuration<B> {
    /// Whether everything that is possible from the other configuration is possible from this one.
    ///
    /// This holds if all of the following do: the position and the state are equal; every call linearized here is also
    /// linearized there; every other call that is linearized or spare there is spare here; and this configuration has
    /// used no more indeterminate operations of any class.
    pub(crate) fn covers(&self, other: &Self, usages: &Usages) -> bool {
        self.at == other.at
            && self.state == other.state
            && self.done.within(&other.done)
            && other.done.without(&self.done).within(&self.spare)
            && other.spare.within(&self.spare)
            && usages.within(self.used, other.used)
    }
}

impl<B: Mask> Memo<B> {
    pub(crate) fn new() -> Self {
        Memo {
            table: HashTable::new(),
            entries: Vec::new(),
        }
    }

    /// Whether a failed configuration covers this one.
    pub(crate) fn covers(&self, asked: &Configuration<B>, traceless: &B, usages: &Usages) -> bool {
        if self.entries.is_empty() {
            return false;
        }
        let fixed = asked.done.without(traceless);
        let found = self.table.find(hash(asked, &fixed), |&entry| {
            self.entries[entry as usize].is(asked, &fixed)
        });
        let mut next = found.copied().unwrap_or(LAST);
        for _ in 0..LONGEST_CHAIN {
            let Some(entry) = self.entries.get(next as usize) else {
                return false;
            };
            if entry.configuration.covers(asked, usages) {
                return true;
            }
            next = entry.next;
        }
        false
    }

    pub(crate) fn insert(&mut self, failed: Configuration<B>, traceless: &B) {
        let fixed = failed.done.without(traceless);
        let hash = hash(&failed, &fixed);
        let number = self.entries.len() as u32;
        let entries = &mut self.entries;
        match self
            .table
            .find_mut(hash, |&entry| entries[entry as usize].is(&failed, &fixed))
        {
            Some(head) => {
                entries.push(Entry {
                    configuration: failed,
                    fixed,
                    next: *head,
                });
                *head = number;
            }
            None => {
                entries.push(Entry {
                    configuration: failed,
                    fixed,
                    next: LAST,
                });
                self.table.insert_unique(hash, number, |&entry| {
                    let entry = &entries[entry as usize];
                    self::hash(&entry.configuration, &entry.fixed)
                });
            }
        }
    }

    /// The approximate memory use in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        let masks = self
            .entries
            .first()
            .map_or(0, |entry| entry.fixed.words().len() * 8 * 3);
        (self.entries.capacity() * (size_of::<Entry<B>>() + masks) + self.table.capacity() * 5) as u64
    }
}

impl<B: Mask> Entry<B> {
    fn is(&self, other: &Configuration<B>, fixed: &B) -> bool {
        self.configuration.at == other.at && self.configuration.state == other.state && self.fixed == *fixed
    }
}

fn hash<B: Mask>(configuration: &Configuration<B>, fixed: &B) -> u64 {
    let mut hasher = FxHasher::default();
    (configuration.at, configuration.state).hash(&mut hasher);
    fixed.hash(&mut hasher);
    hasher.finish()
}
