//! Tracks the live keys: those that may exist while an operation runs, in some order that respects real time.
//!
//! A key is certainly missing once an operation has deleted it or found it missing, provided that the operation began
//! after all writes of the key had ended and no other write has begun since. A scan need not read such a key. Without
//! this optimization, each scan of a queue would read every key that the queue ever held.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::ops::Range;

use crate::history::{History, NEVER, OpId};

/// A write of a key. `until` is the time by which the write had taken effect, or [`NEVER`] if no such time is known.
pub(super) struct KeyWrite {
    pub(super) op: OpId,
    pub(super) key: u32,
    pub(super) until: u32,
}

/// Maintains the set of live keys while the operations are visited in the order of their ids.
pub(super) struct LiveKeys {
    /// All writes, sorted by operation id. The first `begun` of them belong to the current operation and to earlier
    /// operations.
    writes: Vec<KeyWrite>,
    begun: usize,
    /// For each operation, the earliest invocation among that operation and all higher-numbered operations. Operations
    /// that are invoked at the same instant may not be numbered in invocation order.
    earliest: Vec<u32>,
    /// For each key, the latest `until` among the key's writes that have begun so far.
    written_until: Vec<u32>,
    /// A queue of (completion, invocation, key) for each operation that deleted a live key or found it missing. The
    /// earliest completion comes first.
    absences: BinaryHeap<Reverse<(u32, u32, u32)>>,
    live: BTreeSet<u32>,
}

impl LiveKeys {
    pub(super) fn new(history: &History, keys: usize, writes: Vec<KeyWrite>) -> LiveKeys {
        let mut earliest = Vec::from_iter(history.records.iter().map(|record| record.invoked));
        for at in (1..earliest.len()).rev() {
            earliest[at - 1] = earliest[at - 1].min(earliest[at]);
        }
        LiveKeys {
            writes,
            begun: 0,
            earliest,
            written_until: vec![0; keys],
            absences: BinaryHeap::new(),
            live: BTreeSet::new(),
        }
    }

    pub(super) fn advance_to(&mut self, op: OpId) {
        while let Some(write) = self.writes.get(self.begun).filter(|write| write.op <= op) {
            let until = &mut self.written_until[write.key as usize];
            *until = write.until.max(*until);
            self.live.insert(write.key);
            self.begun += 1;
        }
        while let Some(&Reverse((completed, invoked, key))) = self.absences.peek()
            && completed < self.earliest[op.0 as usize]
        {
            self.absences.pop();
            if self.written_until[key as usize] < invoked {
                self.live.remove(&key);
            }
        }
    }

    /// Notes that a key was missing at some moment between an invocation and a completion.
    pub(super) fn note_absence(&mut self, key: u32, invoked: u32, completed: u32) {
        if completed != NEVER && self.written_until[key as usize] < invoked && self.live.contains(&key) {
            self.absences.push(Reverse((completed, invoked, key)));
        }
    }

    /// The keys of `range` that may exist between the current invocation and `completed`. The result is unsorted and
    /// may contain duplicates.
    pub(super) fn among(&self, range: Range<u32>, completed: u32) -> impl Iterator<Item = u32> {
        let concurrent = self.writes[self.begun..]
            .iter()
            .take_while(move |write| self.earliest[write.op.0 as usize] < completed);
        let live = self.live.range(range.clone()).copied();
        live.chain(
            concurrent
                .map(|write| write.key)
                .filter(move |key| range.contains(key)),
        )
    }
}
