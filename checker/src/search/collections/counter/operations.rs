//! The adds and reads of a counter.

use crate::history::{NEVER, OpId};
use crate::model::{Role, amount};
use crate::search::collections::timeline::Timeline;
use crate::sort::ColdSort;

/// An add with its amount, or a read with the sum of the adds that it saw.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) op: OpId,
    pub(super) invoked: u32,
    pub(super) completed: u32,
    pub(super) value: i64,
}

/// Entries by invocation.
#[derive(Debug)]
pub(super) struct Entries {
    pub(super) all: Vec<Entry>,
    /// Indexes into `all`, in completion order.
    pub(super) deadlines: Vec<u32>,
}

impl Entries {
    fn of(all: Vec<Entry>) -> Entries {
        // Invocation order is nearly completion order, so an insertion sort takes linear time unless very many entries
        // overlap. In that case, fall back to a full sort.
        let mut deadlines: Vec<u32> = Vec::with_capacity(all.len());
        let mut moves = 0;
        for (entry, at) in all.iter().zip(0..) {
            let later = |&&other: &&u32| all[other as usize].completed > entry.completed;
            let behind = deadlines.iter().rev().take_while(later).count();
            deadlines.insert(deadlines.len() - behind, at);
            moves += behind;
            if moves > 16 * all.len() {
                deadlines = (0..all.len() as u32).collect();
                deadlines.sort_by_key(|&at| all[at as usize].completed);
                break;
            }
        }
        Entries { all, deadlines }
    }

    pub(super) fn by_completion(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.deadlines.iter().map(|&at| &self.all[at as usize])
    }
}

/// The operations of a counter, normalized to start at 0. If the counter only decreases, all values are negated.
#[derive(Debug)]
pub(super) struct Counter {
    pub(super) adds: Entries,
    pub(super) reads: Entries,
    /// Nonzero indeterminate adds, in invocation order.
    pub(super) optional: Vec<Entry>,
    /// Whether no amount is negative.
    pub(super) only_grows: bool,
}

/// How a window treats the adds that completed before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Earlier {
    Indeterminate,
    Required,
}

/// All amounts together stay below this, so that no sum or difference overflows.
const LARGEST: i128 = 1 << 59;

impl Counter {
    /// `None` if the amounts are so large that their sums may not fit 64 bits.
    pub(super) fn of(timeline: &Timeline<'_>, init: i64) -> Option<Counter> {
        let pool = &timeline.history.pool;
        let (mut adds, mut reads, mut optional) = (Vec::new(), Vec::new(), Vec::new());
        let (mut up, mut down) = (0, 0);
        for interval in &timeline.intervals {
            let record = timeline.operation(interval).record();
            let entry = |value| Entry {
                op: interval.op,
                invoked: interval.invoked,
                completed: interval.completed,
                value,
            };
            if interval.role == Role::Insert {
                let value = amount(pool, record.input);
                up += i128::from(value.max(0));
                down -= i128::from(value.min(0));
                match interval.is_required() {
                    true => adds.push(entry(value)),
                    false if value != 0 => optional.push(entry(value)),
                    false => {}
                }
            } else if interval.is_required() {
                let sum = i128::from(amount(pool, record.output)) - i128::from(init);
                reads.push(entry(sum.clamp(-LARGEST, LARGEST) as i64));
            }
        }
        if up + down >= LARGEST || i128::from(init).abs() + up + down > i128::from(i64::MAX) {
            return None;
        }
        if up == 0 {
            for entry in adds.iter_mut().chain(&mut reads).chain(&mut optional) {
                entry.value = -entry.value;
            }
        }
        Some(Counter {
            adds: Entries::of(adds),
            reads: Entries::of(reads),
            optional,
            only_grows: up == 0 || down == 0,
        })
    }

    /// The indexes of the reads. If the counter only grows, they are in an order in which they can take effect.
    pub(super) fn read_order(&self) -> Vec<u32> {
        let mut order: Vec<u32> = (0..self.reads.all.len() as u32).collect();
        if self.only_grows {
            order.sort_by_key(|&at| self.reads.all[at as usize].value);
        }
        order
    }

    /// An easier problem that keeps only these reads, so that a violation in it is also one of the whole counter. Also
    /// returns the operations that must take effect in it.
    pub(super) fn window(&self, reads: &[u32], earlier: Earlier) -> (Counter, Vec<OpId>) {
        let mut reads: Vec<Entry> = reads.iter().map(|&at| self.reads.all[at as usize]).collect();
        reads.sort_by_key(|read| read.invoked);
        let from = reads.first().map_or(0, |read| read.invoked);
        let to = reads.iter().map(|read| read.completed).max().unwrap_or(0);
        let mut operations: Vec<OpId> = reads.iter().map(|read| read.op).collect();
        let (mut adds, mut optional, mut before) = (Vec::new(), self.optional.clone(), 0);
        for &add in self.adds.all.iter().take_while(|add| add.invoked < to) {
            if add.completed > to || add.completed < from && earlier == Earlier::Indeterminate {
                optional.push(Entry {
                    completed: NEVER,
                    ..add
                });
                continue;
            }
            operations.push(add.op);
            match add.completed < from {
                true => before += add.value,
                false => adds.push(add),
            }
        }
        optional.retain(|add| add.value != 0);
        optional.cold_sort_by_key(|add| add.invoked);
        for read in &mut reads {
            read.value -= before;
        }
        let window = Counter {
            adds: Entries::of(adds),
            reads: Entries::of(reads),
            optional,
            only_grows: self.only_grows,
        };
        (window, operations)
    }
}
