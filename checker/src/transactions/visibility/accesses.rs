//! What each transaction read from others, and what it left for them.

use crate::history::{Elements, NEVER, OpId, Outcome, Packed};
use crate::transactions::met::Met;
use crate::transactions::prefilled::Prefilled;
use crate::transactions::transaction::{Form, Step, Transactions, WriteId};

/// A read, without the reader's own writes.
#[derive(Clone, Copy)]
pub(super) struct Read {
    pub(super) by: OpId,
    pub(super) step: u32,
    pub(super) key: u32,
    /// The write of its value or of its last element; `None` for the initial value.
    pub(super) version: Option<WriteId>,
    /// For a read of a list: the list's length, and the index in [`Accesses::shown`] at which its writes start.
    len: u32,
    start: usize,
}

/// The reads and writes of all transactions. By default, a read of a list is stored as a prefix of the longest list
/// that was read from its key, which is correct only if all reads agree on the order of the elements. If they may
/// disagree, each read's elements must be stored in [`Self::shown`].
pub(in crate::transactions) struct Accesses<'a> {
    pub(super) transactions: &'a Transactions<'a>,
    /// Whether the transactions stand for single operations.
    pub(super) are_operations: bool,
    pub(super) reads: Vec<Read>,
    /// For each transaction, the version that it left of each key, sorted by key.
    writes: Vec<(u32, WriteId)>,
    /// Where each transaction's reads and writes start, followed by their ends.
    starts: Vec<(u32, u32)>,
    /// By key, the writes of the longest list that was read, and the number of that read.
    pub(super) lists: Vec<(Vec<WriteId>, u32)>,
    /// For each append, its place in that list, or [`NEVER`].
    pub(super) places: Vec<u32>,
    /// The appends that each list read returned, concatenated. Stored only if reads may disagree on a list's order.
    shown: Option<Vec<WriteId>>,
    /// The reads that lack an earlier write of their own transaction.
    pub(super) own_misses: Vec<(WriteId, Read)>,
    /// Whether a register was read twice with different results, or returned no committed version.
    pub(super) has_irregular_read: bool,
}

impl<'a> Accesses<'a> {
    pub(in crate::transactions) fn of(
        transactions: &'a Transactions<'a>,
        prefilled: &Prefilled<'_>,
        are_operations: bool,
        may_diverge: bool,
    ) -> Self {
        let mut accesses = Accesses {
            transactions,
            are_operations,
            reads: Vec::new(),
            writes: Vec::new(),
            starts: vec![(0, 0)],
            lists: vec![(Vec::new(), 0); transactions.keys.len()],
            places: vec![NEVER; transactions.writes.len()],
            shown: may_diverge.then(Vec::new),
            own_misses: Vec::new(),
            has_irregular_read: false,
        };
        let mut met = Met::of_keys(transactions.keys.len());
        // By key, the transaction's latest write and the value of its latest step.
        let mut latest: Vec<(Option<WriteId>, Option<Packed<'_>>)> = Vec::new();
        for by in transactions.ids() {
            met.begin();
            latest.clear();
            for (step, what) in (0..).zip(transactions.steps(by)) {
                let (place, is_new) = met.meet(transactions.key_of(what));
                latest.extend(is_new.then_some((None, None)));
                match what {
                    Step::Write(write) => latest[place] = (Some(write), Some(transactions.value(write))),
                    Step::Read { key, seen } => {
                        let (own, value) = &mut latest[place];
                        accesses.has_irregular_read |= value.replace(seen).is_some_and(|value| value != seen);
                        accesses.add(
                            Read {
                                by,
                                step,
                                key,
                                version: None,
                                len: 0,
                                start: 0,
                            },
                            seen,
                            *own,
                            prefilled,
                        );
                    }
                }
            }
            let first = accesses.writes.len();
            let left = latest.iter().filter_map(|&(write, _)| write);
            accesses
                .writes
                .extend(left.map(|write| (transactions.write(write).key, write)));
            accesses.writes[first..].sort_unstable();
            accesses
                .starts
                .push((accesses.reads.len() as u32, accesses.writes.len() as u32));
        }
        accesses
    }

    fn add(&mut self, mut read: Read, seen: Packed<'_>, own: Option<WriteId>, prefilled: &Prefilled<'_>) {
        let transactions = self.transactions;
        let elements = seen.elements().unwrap_or(Elements::NONE);
        let last = if self.are_lists() {
            elements.last()
        } else {
            Some(seen)
        };
        let is_missed = |own: Packed<'_>| {
            Some(own) != last && (self.shown.is_none() || elements.iter().all(|it| it != own))
        };
        let missed = own.filter(|&own| is_missed(transactions.value(own)));
        self.own_misses.extend(missed.map(|own| (own, read)));
        if self.are_lists() {
            let (list, longest) = &mut self.lists[read.key as usize];
            let known = list.len();
            let write = |element| transactions.writer(read.key, element);
            // The reader's own appends get their places only at its commit.
            let is_foreign =
                |element| write(element).is_none_or(|write| transactions.write(write).by != read.by);
            let len = match own {
                Some(_) => elements
                    .iter()
                    .zip(1..)
                    .filter(|&(element, _)| is_foreign(element))
                    .last()
                    .map_or(0, |(_, len)| len),
                None => elements.len(),
            };
            if let Some(shown) = &mut self.shown {
                read.start = shown.len();
                shown.extend(elements.iter().take(len).filter_map(write));
                (read.version, read.len) = (
                    shown[read.start..].last().copied(),
                    (shown.len() - read.start) as u32,
                );
                return self.reads.push(read);
            }
            if len > known {
                list.extend(elements.iter().take(len).skip(known).map_while(write));
            }
            let shown = &list[..len.min(list.len())];
            (read.version, read.len) = (shown.last().copied(), shown.len() as u32);
            for (place, write) in list.iter().enumerate().skip(known) {
                (self.places[write.0 as usize], *longest) = (place as u32, self.reads.len() as u32);
            }
            self.reads.push(read);
        } else if own.is_none() || missed.is_some() {
            read.version = transactions.writer(read.key, seen);
            let is_committed = match read.version.map(|write| transactions.write(write)) {
                Some(write) => {
                    write.by != read.by && !write.replaced && transactions.outcome(write.by) != Outcome::Fail
                }
                None => seen == prefilled.start(read.key),
            };
            self.has_irregular_read |= !is_committed;
            self.reads.extend(is_committed.then_some(read));
        }
    }

    pub(super) fn are_lists(&self) -> bool {
        self.transactions.form == Form::ListAppend
    }

    pub(super) fn writer(&self, write: WriteId) -> OpId {
        self.transactions.write(write).by
    }

    /// A transaction's reads, each with its number.
    pub(super) fn reads_of(&self, id: OpId) -> impl Iterator<Item = (u32, &Read)> {
        let numbers = self.starts[id.0 as usize].0..self.starts[id.0 as usize + 1].0;
        numbers.map(|number| (number, &self.reads[number as usize]))
    }

    pub(super) fn writes_of(&self, id: OpId) -> &[(u32, WriteId)] {
        &self.writes[self.starts[id.0 as usize].1 as usize..self.starts[id.0 as usize + 1].1 as usize]
    }

    pub(super) fn write_of(&self, id: OpId, key: u32) -> Option<WriteId> {
        let writes = self.writes_of(id);
        Some(writes[writes.binary_search_by_key(&key, |write| write.0).ok()?].1)
    }

    /// The writes that a read shows.
    pub(super) fn sources<'r>(&'r self, read: &'r Read) -> &'r [WriteId] {
        match (self.are_lists(), &self.shown) {
            (true, Some(shown)) => &shown[read.start..][..read.len as usize],
            (true, None) => &self.lists[read.key as usize].0[..read.len as usize],
            (false, _) => read.version.as_slice(),
        }
    }

    /// Whether a read is older than a write of its key in every commit order.
    pub(super) fn lacks(&self, read: Read, write: WriteId) -> bool {
        read.version.is_none() || self.are_lists() && self.places[write.0 as usize] >= read.len
    }
}
