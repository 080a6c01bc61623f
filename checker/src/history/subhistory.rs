//! Splits a history by key into sequences of invocations and completions.

use rustc_hash::{FxHashMap, FxHashSet};

use super::{History, NEVER, OpId, Operation, Word};

/// Every subhistory of a history: one per key, or one if there are no keys.
#[derive(Debug)]
pub(crate) struct Subhistories {
    keys: Vec<Word>,
    /// The events of all subhistories, concatenated. Each is an operation id shifted left, with bit 0 set for a
    /// completion.
    moments: Vec<u32>,
    starts: Vec<usize>,
}

impl Subhistories {
    /// Splits a history by key, unless `whole` is set because operations touch several keys at once.
    pub(crate) fn of(history: &History, whole: bool) -> Subhistories {
        match whole {
            true => Subhistories::whole(history),
            false => Subhistories::by_key(history),
        }
    }

    /// Splits a history by key.
    pub(crate) fn by_key(history: &History) -> Subhistories {
        if let Some(&key) = history.keys.first()
            && history.keys.iter().all(|other| *other == key)
        {
            return Subhistories {
                keys: vec![key],
                ..Subhistories::whole(history)
            };
        }
        let mut numbers = Numbers::default();
        let mut sizes: Vec<usize> = Vec::new();
        let mut key_of = Vec::with_capacity(history.records.len());
        for (record, &key) in history.records.iter().zip(&history.keys) {
            let number = numbers.of(key);
            if number as usize == sizes.len() {
                sizes.push(0);
            }
            sizes[number as usize] += 1 + usize::from(record.completed != NEVER);
            key_of.push(number);
        }
        let keys = numbers.keys;
        let mut starts = vec![0; keys.len() + 1];
        for (at, size) in sizes.iter().enumerate() {
            starts[at + 1] = starts[at] + size;
        }
        let mut next = starts.clone();
        let mut moments = vec![0; starts[keys.len()]];
        for packed in in_order(history) {
            let key = key_of[(packed >> 1) as usize] as usize;
            moments[next[key]] = packed;
            next[key] += 1;
        }
        Subhistories {
            keys,
            moments,
            starts,
        }
    }

    /// The whole history as one, for models in which operations touch several keys.
    pub(crate) fn whole(history: &History) -> Subhistories {
        let moments = in_order(history);
        let starts = vec![0, moments.len()];
        Subhistories {
            keys: vec![Word::ABSENT],
            moments,
            starts,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn key(&self, at: usize) -> Word {
        self.keys[at]
    }

    pub(crate) fn moments<'a>(&'a self, history: &'a History, at: usize) -> Moments<'a> {
        Moments::all(history, &self.moments[self.starts[at]..self.starts[at + 1]])
    }

    /// Subhistories by size, the largest first.
    pub(crate) fn largest_first(&self) -> Vec<usize> {
        let mut order: Vec<usize> = (0..self.len()).collect();
        order.sort_by_key(|&at| std::cmp::Reverse(self.starts[at + 1] - self.starts[at]));
        order
    }
}

/// All invocations and completions, packed, in the checked event order.
fn in_order(history: &History) -> Vec<u32> {
    assert!(
        history.records.len() < 1 << 31,
        "a history has fewer than 2^31 operations"
    );
    let mut moments = vec![0; 2 * history.records.len()];
    let mut places = 0;
    for (id, record) in history.records.iter().enumerate() {
        moments[record.invoked as usize] = (id as u32) << 1;
        places += 1;
        if record.completed != NEVER {
            moments[record.completed as usize] = (id as u32) << 1 | 1;
            places += 1;
        }
    }
    moments.truncate(places);
    moments
}

/// Numbers keys in order of first appearance.
#[derive(Debug, Default)]
pub(crate) struct Numbers {
    keys: Vec<Word>,
    /// The numbers of small integer keys, indexed by key.
    small: Vec<u32>,
    /// The numbers of all other keys.
    others: FxHashMap<Word, u32>,
}

/// Integer keys from this value on go into the hash map.
const SMALL: usize = 1 << 16;

impl Numbers {
    #[inline]
    pub(crate) fn of(&mut self, key: Word) -> u32 {
        let next = self.keys.len() as u32;
        let number = match key.as_small().filter(|small| *small < SMALL) {
            Some(small) => {
                if small >= self.small.len() {
                    self.small.resize(small + 1, NEVER);
                }
                let number = &mut self.small[small];
                if *number == NEVER {
                    *number = next;
                }
                *number
            }
            None => *self.others.entry(key).or_insert(next),
        };
        if number == next {
            self.keys.push(key);
        }
        number
    }
}

/// An ordered sequence of invocations and completions ("moments") from a history. An operation that does not count
/// as complete is indeterminate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moments<'a> {
    history: &'a History,
    packed: &'a [u32],
    /// The operations that count as complete. If `None`, all that complete in the history do.
    complete: Option<&'a FxHashSet<OpId>>,
}

impl<'a> Moments<'a> {
    /// Moments in which only the operations in `complete` count as complete.
    pub(crate) fn some(
        history: &'a History,
        packed: &'a [u32],
        complete: &'a FxHashSet<OpId>,
    ) -> Moments<'a> {
        Moments {
            history,
            packed,
            complete: Some(complete),
        }
    }

    /// Moments in which every operation keeps its recorded outcome.
    pub(crate) fn all(history: &'a History, packed: &'a [u32]) -> Moments<'a> {
        Moments {
            history,
            packed,
            complete: None,
        }
    }

    /// Operations whose completions are among these moments.
    pub(crate) fn completed(&self) -> impl Iterator<Item = OpId> + use<'a> {
        self.iter().filter(|&(_, completes)| completes).map(|(op, _)| op)
    }

    /// The position of an operation's completion among these moments.
    pub(crate) fn completion(&self, op: OpId) -> Option<usize> {
        self.iter().position(|moment| moment == (op, true))
    }

    pub(crate) fn history(&self) -> &'a History {
        self.history
    }

    pub(crate) fn packed(&self) -> &'a [u32] {
        self.packed
    }

    pub(crate) fn len(&self) -> usize {
        self.packed.len()
    }

    /// The packed moments of the operations that are kept.
    pub(crate) fn only(&self, keeps: impl Fn(Operation<'_>) -> bool) -> Vec<u32> {
        let packed = self.packed.iter().copied();
        packed
            .filter(|packed| keeps(self.operation(OpId(packed >> 1))))
            .collect()
    }

    /// An estimate of the number of operations.
    pub(crate) fn operations(&self) -> usize {
        self.packed.len() / 2 + 1
    }

    /// Each moment as (operation, is completion).
    pub(crate) fn iter(&self) -> impl Iterator<Item = (OpId, bool)> + use<'a> {
        self.packed
            .iter()
            .map(|&packed| (OpId(packed >> 1), packed & 1 == 1))
    }

    pub(crate) fn invoked(&self) -> impl Iterator<Item = OpId> + use<'a> {
        self.iter().filter(|&(_, completes)| !completes).map(|(op, _)| op)
    }

    pub(crate) fn operation(&self, op: OpId) -> Operation<'a> {
        self.history.operation(op)
    }

    /// Each moment as (operation, is completion, next moment is this operation's completion).
    pub(crate) fn iter_with_next(&self) -> impl Iterator<Item = (OpId, bool, bool)> + use<'a> {
        let next = self.packed.iter().skip(1).copied().chain([u32::MAX]);
        let each = self.packed.iter().zip(next);
        each.map(|(&packed, next)| (OpId(packed >> 1), packed & 1 == 1, packed | 1 == next))
    }

    pub(crate) fn is_complete(&self, op: OpId) -> bool {
        self.has_completed(self.operation(op))
    }

    /// Like `is_complete`, for an operation that was already looked up.
    #[inline]
    pub(crate) fn has_completed(&self, operation: Operation<'_>) -> bool {
        match self.complete {
            Some(complete) => complete.contains(&operation.id()),
            None => operation.end() != NEVER,
        }
    }

    pub(crate) fn has_ties(&self) -> bool {
        !self.history.same_instant.is_empty()
    }

    /// Walks backwards through the operations that the process of `op` completed at the very time at which it invoked
    /// `op`, and returns the first result of `call` that is not `None`. It follows only the recorded ties, which are
    /// the cases in which the event order does not express process order.
    #[inline]
    pub(crate) fn after<T>(&self, op: OpId, call: impl Fn(OpId) -> Option<T>) -> Option<T> {
        let ties = &self.history.same_instant;
        let mut op = op;
        while let Ok(at) = ties.binary_search_by_key(&op, |&(later, _)| later) {
            op = ties[at].1;
            if let Some(call) = call(op) {
                return Some(call);
            }
            // Stop at an operation with a nonzero duration: its predecessor belongs to an earlier instant.
            let margin = self.operation(op).margin();
            if margin.invoked_at < margin.completed_at {
                break;
            }
        }
        None
    }
}
