//! Tracks which indeterminate operations a configuration has used.

use rustc_hash::FxHashMap;

use crate::FxIndexSet;
use crate::search::problem::ClassId;

/// An interned count of the operations used from each class. Operations of one class are interchangeable, and the
/// earliest-invoked one is used first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct UsageId(pub(crate) u32);

impl UsageId {
    /// No operation was used.
    pub(crate) const NOTHING: UsageId = UsageId(0);
}

/// The table of interned usages.
#[derive(Debug)]
pub(crate) struct Usages {
    counts: FxIndexSet<Counts>,
    more: FxHashMap<(UsageId, ClassId), UsageId>,
}

/// (class, number used) pairs, sorted by class. Unused classes are omitted.
type Counts = Box<[(ClassId, u32)]>;

impl Default for Usages {
    fn default() -> Self {
        Usages {
            counts: FxIndexSet::from_iter([Counts::default()]),
            more: FxHashMap::default(),
        }
    }
}

impl Usages {
    /// How many of a class were used.
    #[inline]
    pub(crate) fn count(&self, usage: UsageId, class: ClassId) -> u32 {
        if usage == UsageId::NOTHING {
            return 0;
        }
        let counts = &self.counts[usage.0 as usize];
        counts
            .iter()
            .find(|(used, _)| *used == class)
            .map_or(0, |&(_, count)| count)
    }

    /// The usage with one more of a class.
    pub(crate) fn with(&mut self, usage: UsageId, class: ClassId) -> UsageId {
        if let Some(&found) = self.more.get(&(usage, class)) {
            return found;
        }
        let mut counts = self.counts[usage.0 as usize].to_vec();
        match counts.binary_search_by_key(&class, |&(used, _)| used) {
            Ok(at) => counts[at].1 += 1,
            Err(at) => counts.insert(at, (class, 1)),
        }
        let number = UsageId(self.counts.insert_full(counts.into()).0 as u32);
        self.more.insert((usage, class), number);
        number
    }

    /// How many operations were used.
    pub(crate) fn size(&self, usage: UsageId) -> i64 {
        self.counts[usage.0 as usize]
            .iter()
            .map(|&(_, count)| i64::from(count))
            .sum()
    }

    /// Whether one usage has no more of any class than another.
    pub(crate) fn within(&self, usage: UsageId, other: UsageId) -> bool {
        if usage == UsageId::NOTHING || usage == other {
            return true;
        }
        let wide = &self.counts[other.0 as usize];
        self.counts[usage.0 as usize]
            .iter()
            .all(|(class, count)| wide.iter().any(|(other, most)| other == class && most >= count))
    }

    /// The approximate memory use in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.counts.len() as u64 * 160 + self.more.len() as u64 * 24
    }
}
