//! Finds a serial order that respects real time in one sweep over the history, without a dependency graph.
//!
//! Such an order makes a history valid under every model, and most histories that are checked have one. The sweep keeps
//! a window of the transactions that real time allows next. One of them is *ready* if the versions that it reads are
//! written, and the versions that it overwrites have no readers left. Taking a ready transaction is never wrong, unless
//! it writes a version that others read without having read the key itself. Those blind writes are tried depth first,
//! as in a linearizability search, and sets of transactions that lead nowhere are remembered (Lowe, "Testing for
//! linearizability", 2017). Lists have no such writes. If the sweep fails it proves nothing, and the graph decides.

use std::hash::BuildHasher;

use rustc_hash::{FxBuildHasher, FxHashMap, FxHashSet};

use super::footprint::longest_reads;
use crate::history::{Elements, NEVER, OpId, Outcome};
use crate::transactions::budget::WorkBudget;
use crate::transactions::met::Met;
use crate::transactions::prefilled::Prefilled;
use crate::transactions::transaction::{Form, Step, Transactions};

const NONE: u32 = u32::MAX;
/// The sweep gives up after this many examinations per transaction of the history.
const EFFORT: usize = 2048;
/// The sweep also gives up after this many examinations per transaction without progress. The total is clamped to the
/// bounds below.
const STALL: usize = 64;
const LEAST_STALL: usize = 1 << 14;
const MOST_STALL: usize = 1 << 23;
/// The set of dead ends is cleared when it reaches this size.
const MOST_DEAD_ENDS: usize = 1 << 20;

/// What a transaction does to one key. A version has the number of its write. The initial versions are numbered after
/// all writes, in key order.
#[derive(Clone, Copy)]
struct Access {
    key: u32,
    /// The version that it must find, or [`NONE`].
    finds: u32,
    /// The version that it leaves, or [`NONE`].
    leaves: u32,
}

#[derive(Clone, Copy, Default)]
struct Version {
    readers: u32,
    /// Position of the last reader's invocation.
    last_reader: u32,
}

#[derive(Clone, Copy)]
struct Entry {
    /// The start of the transaction's entries in `Sweep::accesses`. They end where those of the next transaction start.
    first_access: u32,
    /// The transaction must precede every transaction that was invoked after this position.
    deadline: u32,
    /// The previous transaction of its process, or [`NONE`]. It is needed because times cannot order transactions with
    /// equal timestamps.
    previous: u32,
}

/// A blind write that was taken, and the state before it.
struct Choice {
    id: u32,
    taken: u32,
    admitted: u32,
}

struct Sweep<'a> {
    transactions: &'a Transactions<'a>,
    entries: Vec<Entry>,
    accesses: Vec<Access>,
    versions: Vec<Version>,
    /// The transactions that happened, by invocation; the first `admitted` are taken or in the window.
    queue: Vec<u32>,
    admitted: usize,
    window: Vec<u32>,
    order: Vec<OpId>,
    taken: Vec<bool>,
    /// A hash of the set of taken transactions, which is all that the rest of the sweep depends on.
    hash: u64,
    /// By version, whether its writer is taken.
    written: Vec<bool>,
    /// By key, how many readers of its current version are not taken.
    waiting: Vec<u32>,
}

/// An order of the transactions that happened, in which each finds the version that it first read of each key.
pub(super) fn order(
    transactions: &Transactions<'_>,
    prefilled: &Prefilled<'_>,
    budget: &mut WorkBudget,
) -> Option<Vec<OpId>> {
    Sweep::new(transactions, prefilled, budget)?.run(budget)
}

/// For each append that a read shows, the version before it. `None` if a read shows what no transaction appended.
fn predecessors(transactions: &Transactions<'_>) -> Option<Vec<u32>> {
    let mut before = vec![NONE; transactions.writes.len()];
    let all = vec![true; transactions.list.len()];
    for (key, longest) in (0..).zip(longest_reads(transactions, &all)) {
        let mut last = transactions.writes.len() as u32 + key;
        for element in longest.map_or(Elements::NONE, |(_, elements)| elements).iter() {
            let write = transactions.writer(key, element)?.0;
            before[write as usize] = std::mem::replace(&mut last, write);
        }
    }
    Some(before)
}

impl<'a> Sweep<'a> {
    /// Returns `None` if some read fits no order, or time or memory ran out.
    fn new(
        transactions: &'a Transactions<'a>,
        prefilled: &Prefilled<'_>,
        budget: &mut WorkBudget,
    ) -> Option<Sweep<'a>> {
        let (count, writes) = (transactions.list.len(), transactions.writes.len());
        let versions = writes + transactions.keys.len();
        // The sweep's tables are smaller than the transactions.
        budget.holds(2 * transactions.bytes()).then_some(())?;
        let mut sweep = Sweep {
            transactions,
            entries: Vec::with_capacity(count + 1),
            accesses: Vec::new(),
            versions: vec![Version::default(); versions],
            queue: Vec::new(),
            admitted: 0,
            window: Vec::new(),
            order: Vec::with_capacity(count),
            taken: vec![false; count],
            hash: 0,
            written: (0..versions).map(|version| version >= writes).collect(),
            waiting: Vec::new(),
        };
        sweep.add_accesses(prefilled, budget)?;
        sweep.count_readers()?;
        sweep.enqueue();
        Some(sweep)
    }

    fn add_accesses(&mut self, prefilled: &Prefilled<'_>, budget: &mut WorkBudget) -> Option<()> {
        let transactions = self.transactions;
        let lists = transactions.form == Form::ListAppend;
        let before = if lists {
            predecessors(transactions)?
        } else {
            Vec::new()
        };
        let mut met = Met::of_keys(transactions.keys.len());
        let entry = |first_access: usize, deadline| Entry {
            first_access: first_access as u32,
            deadline,
            previous: NONE,
        };
        for id in transactions.ids() {
            let first = self.accesses.len();
            self.entries.push(entry(first, transactions.get(id).completed));
            met.begin();
            for step in transactions.steps(id) {
                let key = transactions.key_of(step);
                let (place, new) = met.meet(key);
                if new {
                    let initial = transactions.writes.len() as u32 + key;
                    let finds = match step {
                        Step::Write(write) => before.get(write.0 as usize).copied().unwrap_or(NONE),
                        Step::Read { seen, .. } if lists => match seen.elements().and_then(Elements::last) {
                            Some(last) => transactions.writer(key, last)?.0,
                            None => initial,
                        },
                        Step::Read { seen, .. } if seen == prefilled.start(key) => initial,
                        Step::Read { seen, .. } => transactions.writer(key, seen)?.0,
                    };
                    self.accesses.push(Access {
                        key,
                        finds,
                        leaves: NONE,
                    });
                }
                if let Step::Write(write) = step {
                    self.accesses[first + place].leaves = write.0;
                }
            }
            budget.goes_on(1 + self.accesses.len() - first).then_some(())?;
        }
        self.entries.push(entry(self.accesses.len(), NEVER));
        Some(())
    }

    /// Counts the readers of each version, and lowers each writer's deadline to those of its readers. Returns `None` if
    /// a transaction read an intermediate or failed write.
    fn count_readers(&mut self) -> Option<()> {
        let transactions = self.transactions;
        for (id, transaction) in transactions.list.iter().enumerate().rev() {
            let deadline = self.entries[id].deadline;
            for at in self.range(id as u32) {
                let found = self.accesses[at].finds as usize;
                let Some(version) = self.versions.get_mut(found) else {
                    continue;
                };
                version.readers += 1;
                version.last_reader = version.last_reader.max(transaction.invoked);
                if let Some(write) = transactions.writes.get(found) {
                    if write.replaced || transactions.outcome(write.by) == Outcome::Fail {
                        return None;
                    }
                    let writer = &mut self.entries[write.by.0 as usize];
                    writer.deadline = writer.deadline.min(deadline);
                }
            }
        }
        let initial = &self.versions[transactions.writes.len()..];
        self.waiting = initial.iter().map(|version| version.readers).collect();
        Some(())
    }

    /// Queues the transactions that committed, and those of unknown outcome whose writes were seen.
    fn enqueue(&mut self) {
        let list = &self.transactions.list;
        let mut last_of_process: FxHashMap<u64, u32> = FxHashMap::default();
        for (id, transaction) in (0..).zip(list) {
            let is_read = |access: &Access| self.readers(access.leaves) > 0;
            if transaction.outcome != Outcome::Ok && !self.accesses(id).iter().any(is_read) {
                continue;
            }
            self.queue.push(id);
            let last = last_of_process.entry(transaction.process).or_insert(NONE);
            self.entries[id as usize].previous = *last;
            if transaction.outcome == Outcome::Ok {
                *last = id;
            }
        }
        self.queue.sort_by_key(|&id| list[id as usize].invoked);
    }

    fn run(mut self, budget: &mut WorkBudget) -> Option<Vec<OpId>> {
        let stall = (STALL * self.queue.len()).clamp(LEAST_STALL, MOST_STALL);
        let most = EFFORT * self.queue.len() + stall;
        let (mut effort, mut furthest, mut effort_then) = (0, 0, 0);
        let mut choices: Vec<Choice> = Vec::new();
        let mut dead_ends: FxHashSet<u64> = FxHashSet::default();
        // The choice that was just undone.
        let mut undone: Option<u32> = None;
        while self.order.len() < self.queue.len() {
            self.admit();
            effort += self.window.len();
            if self.order.len() > furthest {
                (furthest, effort_then) = (self.order.len(), effort);
            }
            if effort > most.min(effort_then + stall) || !budget.goes_on(self.window.len()) {
                return None;
            }
            if undone.is_none() && self.take_safe() {
                continue;
            }
            let next = (!dead_ends.contains(&self.hash)).then(|| self.choose(undone, &mut effort));
            undone = None;
            if let Some(slot) = next.flatten() {
                choices.push(Choice {
                    id: self.window[slot],
                    taken: self.order.len() as u32,
                    admitted: self.admitted as u32,
                });
                self.take(slot);
                continue;
            }
            if dead_ends.len() >= MOST_DEAD_ENDS {
                dead_ends.clear();
            }
            dead_ends.insert(self.hash);
            let choice = choices.pop()?;
            self.undo(&choice);
            undone = Some(choice.id);
        }
        Some(self.order)
    }

    #[inline]
    fn range(&self, id: u32) -> std::ops::Range<usize> {
        let id = id as usize;
        self.entries[id].first_access as usize..self.entries[id + 1].first_access as usize
    }

    #[inline]
    fn accesses(&self, id: u32) -> &[Access] {
        &self.accesses[self.range(id)]
    }

    #[inline]
    fn readers(&self, version: u32) -> u32 {
        self.versions
            .get(version as usize)
            .map_or(0, |version| version.readers)
    }

    #[inline]
    fn deadline(&self, id: u32) -> u32 {
        self.entries[id as usize].deadline
    }

    /// Moves into the window every transaction that was invoked before the earliest deadline in the window.
    fn admit(&mut self) {
        let mut horizon = self
            .window
            .iter()
            .map(|&id| self.deadline(id))
            .min()
            .unwrap_or(NEVER);
        while let Some(&id) = self.queue.get(self.admitted)
            && self.transactions.list[id as usize].invoked < horizon
        {
            horizon = horizon.min(self.deadline(id));
            self.window.push(id);
            self.admitted += 1;
        }
    }

    #[inline]
    fn is_ready(&self, id: u32) -> bool {
        let may = |access: &Access| {
            let reads = access.finds != NONE;
            (!reads || self.written[access.finds as usize])
                && (access.leaves == NONE || self.waiting[access.key as usize] == u32::from(reads))
        };
        let previous = self.entries[id as usize].previous;
        self.accesses(id).iter().all(may) && (previous == NONE || self.taken[previous as usize])
    }

    /// The transaction's blind writes whose versions other transactions read.
    #[inline]
    fn blind_writes(&self, id: u32) -> impl Iterator<Item = &Access> {
        let accesses = self.accesses(id).iter();
        accesses.filter(|access| access.finds == NONE && self.readers(access.leaves) > 0)
    }

    /// Takes the ready transactions that need no choice. Returns whether there were any.
    fn take_safe(&mut self) -> bool {
        let before = self.order.len();
        for slot in (0..self.window.len()).rev() {
            let id = self.window[slot];
            if self.is_ready(id) && self.blind_writes(id).next().is_none() {
                self.take(slot);
            }
        }
        self.order.len() > before
    }

    /// The slot in the window of the ready transaction with the earliest deadline, after the one that was `undone`.
    fn choose(&self, undone: Option<u32>, effort: &mut usize) -> Option<usize> {
        let mut after = undone.map(|id| (self.deadline(id), id));
        loop {
            *effort += self.window.len();
            let turns = self
                .window
                .iter()
                .map(|&id| (self.deadline(id), id))
                .zip(0_usize..);
            let (turn, slot) = turns
                .filter(|&(turn, _)| Some(turn) > after && self.is_ready(turn.1))
                .min()?;
            if !self.is_too_early(turn.1) {
                return Some(slot);
            }
            after = Some(turn);
        }
    }

    /// Whether it is too early to take this transaction: another writer in the window would have to overwrite one of
    /// its blind writes before the last reader of that write was invoked.
    fn is_too_early(&self, id: u32) -> bool {
        self.blind_writes(id).any(|write| {
            let last_reader = self.versions[write.leaves as usize].last_reader;
            let overwrites = |access: &Access| access.key == write.key && access.leaves != NONE;
            self.window.iter().any(|&other| {
                other != id
                    && self.deadline(other) < last_reader
                    && self.accesses(other).iter().any(overwrites)
            })
        })
    }

    fn take(&mut self, slot: usize) {
        let id = self.window.swap_remove(slot);
        self.order.push(OpId(id));
        self.mark(id, true);
    }

    fn undo(&mut self, choice: &Choice) {
        while self.order.len() > choice.taken as usize
            && let Some(OpId(id)) = self.order.pop()
        {
            self.mark(id, false);
            self.window.push(id);
        }
        self.admitted = choice.admitted as usize;
        let list = &self.transactions.list;
        let next = self
            .queue
            .get(self.admitted)
            .map_or(NEVER, |&id| list[id as usize].invoked);
        self.window.retain(|&id| list[id as usize].invoked < next);
    }

    /// Applies or reverts the effects of a transaction.
    fn mark(&mut self, id: u32, taken: bool) {
        self.taken[id as usize] = taken;
        // Hashed twice: one round is nearly linear, so that different sets would collide.
        self.hash ^= FxBuildHasher.hash_one(FxBuildHasher.hash_one(u64::from(id) + 1));
        for at in self.range(id) {
            let Access { key, finds, leaves } = self.accesses[at];
            let (gone, come) = (u32::from(finds != NONE), self.readers(leaves));
            let waiting = &mut self.waiting[key as usize];
            *waiting = if taken {
                *waiting + come - gone
            } else {
                *waiting + gone - come
            };
            if leaves != NONE {
                self.written[leaves as usize] = taken;
            }
        }
    }
}
