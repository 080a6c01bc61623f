//! Direct arguments that some operations of a set, queue or counter are invalid.
//!
//! The plain search cannot try the subsets of thousands of indeterminate operations. These rules need one pass. Each is
//! sufficient, not necessary.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::history::{Moments, NEVER, OpId, Operation, Outcome, Value};
use crate::model::{Collection, Domain, Numbering, Role, amount, returned, slot};
use crate::sort::ColdSort;

/// Maximum number of reads, since they are compared pairwise.
const MOST_READS: usize = 64;

/// Whether a rule shows that no order explains the moments.
pub(crate) fn refutes<D: Domain>(domain: &D, moments: &Moments<'_>) -> bool {
    match domain.collection() {
        Some(Collection::Set) => set_is_refuted(domain, moments),
        Some(Collection::Counter) => out_of_bounds(domain, moments).is_some(),
        Some(Collection::Fifo | Collection::Bag) => {
            lost_elements(domain, moments).is_some() || dequeues_are_refuted(domain, moments)
        }
        None => false,
    }
}

/// An operation that did not fail.
#[derive(Clone, Copy)]
struct Timed<'h> {
    operation: Operation<'h>,
    role: Role,
    invoked: u32,
    /// [`NEVER`] if it is indeterminate.
    completed: u32,
}

/// The operations that did not fail, in invocation order.
fn timed<'h>(moments: &Moments<'h>) -> impl Iterator<Item = Timed<'h>> {
    let roles = Role::all(moments.history());
    moments.invoked().filter_map(move |op| {
        let operation = moments.operation(op);
        let record = operation.record();
        let is_known = record.outcome == Outcome::Ok && moments.has_completed(operation);
        (record.outcome != Outcome::Fail).then(|| Timed {
            operation,
            role: roles[usize::from(record.f)],
            invoked: record.invoked,
            completed: if is_known { record.completed } else { NEVER },
        })
    })
}

fn inserts<'h>(moments: &Moments<'h>) -> impl Iterator<Item = Timed<'h>> {
    timed(moments).filter(|one| one.role == Role::Insert)
}

/// The reads that completed, by completion; none if there are too many.
fn reads<'h>(moments: &Moments<'h>) -> Vec<Timed<'h>> {
    let reads = timed(moments).filter(|one| one.role == Role::Query && one.completed != NEVER);
    let mut reads: Vec<Timed<'h>> = reads.collect();
    reads.cold_sort_by_key(|read| read.completed);
    if reads.len() > MOST_READS {
        Vec::new()
    } else {
        reads
    }
}

/// Whether some read of a set is impossible. A read takes effect after its invocation, and after an add of each of its
/// elements was invoked. It must return every element that is in the set by then. Also, of any two reads, one must
/// contain the other.
fn set_is_refuted<D: Domain>(domain: &D, moments: &Moments<'_>) -> bool {
    let mut numbering = Numbering::new(moments.history(), moments.operations());
    let mut numbers =
        |values: &[Value]| -> FxHashSet<u32> { values.iter().map(|one| numbering.value(one)).collect() };
    let initial = numbers(domain.init_value().items());
    let reads = reads(moments).into_iter();
    let reads: Vec<_> = reads
        .map(|read| (read, numbers(&returned(read.operation))))
        .collect();
    let mut requested: FxHashMap<u32, u32> = initial.iter().map(|&element| (element, 0)).collect();
    let mut added = Vec::new();
    for add in inserts(moments) {
        let element = numbering.word(add.operation.record().input);
        requested.entry(element).or_insert(add.invoked);
        added.push((add.completed, element));
    }
    reads.iter().any(|(read, seen)| {
        let requests = seen
            .iter()
            .map(|element| requested.get(element).copied().unwrap_or(NEVER));
        let earliest = requests.fold(read.invoked, u32::max);
        let contradicts = |(other, its): &(Timed<'_>, FxHashSet<u32>)| {
            !its.is_subset(seen) && (other.completed < earliest || !seen.is_subset(its))
        };
        read.completed < earliest
            || !initial.is_subset(seen)
            || added
                .iter()
                .any(|(completed, element)| *completed < earliest && !seen.contains(element))
            || reads.iter().any(contradicts)
    })
}

/// A read of a counter beyond what the other operations allow.
pub(crate) struct OutOfBounds {
    pub(crate) read: OpId,
    /// The earlier read that the bound counts from, if it does not count from the initial value.
    pub(crate) since: Option<OpId>,
    pub(crate) bound: i128,
    pub(crate) is_too_high: bool,
}

/// Finds a counter read that is out of bounds. The bounds count from the initial value or from an earlier read: the
/// adds that lie entirely in between took effect, and overlapping ones may have.
pub(crate) fn out_of_bounds<D: Domain>(domain: &D, moments: &Moments<'_>) -> Option<OutOfBounds> {
    let pool = &moments.history().pool;
    let init = i128::from(domain.init_value().as_int()?);
    let adds = inserts(moments).map(|add| {
        (
            add.invoked,
            add.completed,
            amount(pool, add.operation.record().input),
        )
    });
    let adds: Vec<(u32, u32, i64)> = adds.collect();
    let value = |read: &Timed<'_>| i128::from(amount(pool, read.operation.record().output));
    let beyond = |since: Option<&Timed<'_>>, read: &Timed<'_>| {
        let start = since.map_or(init, value);
        let (mut lowest, mut highest) = (start, start);
        for &(invoked, completed, amount) in adds.iter().take_while(|add| add.0 < read.completed) {
            let must = completed < read.invoked && since.is_none_or(|since| since.completed < invoked);
            if since.is_none_or(|since| since.invoked < completed) {
                lowest += i128::from(if must { amount } else { amount.min(0) });
                highest += i128::from(if must { amount } else { amount.max(0) });
            }
        }
        let bound = value(read).clamp(lowest, highest);
        (bound != value(read)).then(|| OutOfBounds {
            read: read.operation.id(),
            since: since.map(|since| since.operation.id()),
            bound,
            is_too_high: value(read) > bound,
        })
    };
    let reads = reads(moments);
    reads.iter().find_map(|read| {
        let earlier = reads.iter().filter(|earlier| earlier.completed < read.invoked);
        earlier
            .map(Some)
            .chain([None])
            .find_map(|since| beyond(since, read))
    })
}

/// What a completed dequeue or the steps of a drain returned; nil stands for an empty queue.
fn results(one: &Timed<'_>) -> Vec<Value> {
    match one.role {
        Role::Drain => returned(one.operation)
            .iter()
            .cloned()
            .chain([Value::Nil])
            .collect(),
        Role::Query | Role::Insert => vec![one.operation.output()],
    }
}

/// A value is not dequeued more often than its enqueue was invoked. In a FIFO queue, a drain does not return an element
/// after one that was enqueued later.
fn dequeues_are_refuted<D: Domain>(domain: &D, moments: &Moments<'_>) -> bool {
    // By value, the invocation and the completion of each enqueue.
    let mut enqueues: FxHashMap<Value, Vec<(u32, u32)>> = FxHashMap::default();
    for element in domain.init_value().items() {
        enqueues.entry(element.clone()).or_default().push((0, 0));
    }
    for enqueue in inserts(moments) {
        let times = enqueues.entry(enqueue.operation.input()).or_default();
        times.push((enqueue.invoked, enqueue.completed));
    }
    let dequeues = timed(moments).filter(|one| one.role != Role::Insert && one.completed != NEVER);
    let mut dequeues: Vec<Timed<'_>> = dequeues.collect();
    dequeues.cold_sort_by_key(|one| one.completed);
    let is_fifo = domain.collection() == Some(Collection::Fifo);
    let mut counts: FxHashMap<Value, usize> = FxHashMap::default();
    for one in &dequeues {
        let mut latest: u32 = 0;
        for value in results(one).into_iter().filter(|value| !value.is_nil()) {
            let times: &[(u32, u32)] = enqueues.get(&value).map(Vec::as_slice).unwrap_or_default();
            let count = counts.entry(value).or_default();
            let is_excess = times
                .get(*count)
                .is_none_or(|&(invoked, _)| invoked > one.completed);
            if is_excess || is_fifo && times.iter().all(|&(_, completed)| completed < latest) {
                return true;
            }
            *count += 1;
            latest = latest.max(times[0].0);
        }
    }
    false
}

/// Elements that should have left a queue before a dequeue, and are too many for the indeterminate dequeues
/// to have taken.
pub(crate) struct LostElements {
    pub(crate) dequeue: OpId,
    /// What the dequeue returned after them, unless it found the queue empty.
    pub(crate) overtaking: Option<Value>,
    /// Their enqueues, by completion. No completed dequeue returned their values.
    pub(crate) enqueues: Vec<OpId>,
    /// How many indeterminate dequeues had been invoked.
    pub(crate) indeterminate: usize,
}

/// Finds elements that a queue lost. An element must be gone before a later dequeue finds the queue empty. In a FIFO
/// queue, it must also be gone before an element that was enqueued later is dequeued.
pub(crate) fn lost_elements<D: Domain>(domain: &D, moments: &Moments<'_>) -> Option<LostElements> {
    let mut numbering = Numbering::new(moments.history(), moments.operations());
    let all: Vec<Timed<'_>> = timed(moments).collect();
    let dequeues = || all.iter().copied().filter(|one| one.role != Role::Insert);
    let (mut is_returned, mut indeterminate, mut unlimited) = (Vec::new(), Vec::new(), NEVER);
    for one in dequeues() {
        match (one.completed, one.role) {
            (NEVER, Role::Drain) => unlimited = unlimited.min(one.invoked),
            (NEVER, _) => indeterminate.push(one.invoked),
            _ => results(&one)
                .iter()
                .for_each(|value| *slot(&mut is_returned, numbering.value(value)) = true),
        }
    }
    let mut requested: Vec<Option<u32>> = Vec::new();
    for element in domain.init_value().items() {
        *slot(&mut requested, numbering.value(element)) = Some(0);
    }
    let mut kept = Vec::new();
    for enqueue in all.iter().filter(|one| one.role == Role::Insert) {
        let element = numbering.word(enqueue.operation.record().input);
        slot(&mut requested, element).get_or_insert(enqueue.invoked);
        if enqueue.completed != NEVER && !*slot(&mut is_returned, element) {
            kept.push((enqueue.completed, enqueue.operation.id()));
        }
    }
    kept.cold_sort();
    let is_fifo = domain.collection() == Some(Collection::Fifo);
    dequeues()
        .filter(|one| one.completed < unlimited)
        .find_map(|one| {
            let indeterminate = indeterminate.partition_point(|&invoked| invoked < one.completed);
            let &(first_too_many, _) = kept.get(indeterminate)?;
            results(&one).into_iter().rev().find_map(|value| {
                let behind = match value {
                    Value::Nil => one.invoked,
                    _ => slot(&mut requested, numbering.value(&value)).filter(|_| is_fifo)?,
                };
                (first_too_many < behind).then(|| LostElements {
                    dequeue: one.operation.id(),
                    overtaking: Some(value).filter(|value| !value.is_nil()),
                    enqueues: kept
                        .iter()
                        .take_while(|kept| kept.0 < behind)
                        .map(|kept| kept.1)
                        .collect(),
                    indeterminate,
                })
            })
        })
}
