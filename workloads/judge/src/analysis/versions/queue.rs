//! Turns each element of a FIFO queue into a collection of its own, which the dequeues read.
//!
//! A successful dequeue shows every element that may have been dequeued by then. It misses any other element that was
//! enqueued before the one that it returned, or before it found the queue empty. So all later dequeues miss a lost
//! element. To keep the work linear, an element gets only the few dequeues at each node that decide its fate.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{Nanos, Operation, Outcome, Value};

use super::{Key, NEVER, Read, Write};

/// The number of misses that are kept from the start of an element's absence, and from its end.
const KEPT: usize = 2;
/// How many dequeues are searched for those. Dequeues are out of order only as far as they are concurrent.
const SEARCHED: usize = 256;

struct Dequeue<'a> {
    operation: Operation<'a>,
    end: Nanos,
    /// See [`Read::horizon`].
    horizon: Nanos,
    /// The latest horizon of this dequeue and the earlier ones at its node.
    furthest: Nanos,
    /// See [`Read::as_of`].
    as_of: Nanos,
}

/// One key for each of the `writes` of a queue.
pub(super) fn elements<'a>(writes: Vec<Write<'a>>, dequeues: &[Operation<'a>]) -> Vec<Key<'a>> {
    let taken = taken_at(&writes, dequeues);
    let by_node = by_node(&writes, &taken, dequeues);
    let acknowledged = writes
        .iter()
        .enumerate()
        .filter(|(_, it)| it.acknowledged_at().is_some());
    let last_writes = BTreeMap::from_iter(acknowledged.map(|(place, it)| (it.operation.node(), place)));
    let element = |(place, (write, taken)): (usize, (Write<'a>, Nanos))| {
        let acknowledged = write.acknowledged_at().unwrap_or(NEVER);
        let mut chosen = Vec::from_iter(by_node.iter().flat_map(|own| misses(own, acknowledged, taken)));
        let is_missed = !chosen.is_empty();
        for own in by_node.iter().take(if is_missed { usize::MAX } else { 1 }) {
            let sighting = own.get(own.partition_point(|it| it.end <= taken));
            chosen.extend(sighting.into_iter().chain(own.last().filter(|_| is_missed)));
        }
        chosen.sort_by_key(|it| it.operation.id());
        chosen.dedup_by_key(|it| it.operation.id());
        let read = |it: &Dequeue<'a>| Read {
            operation: it.operation,
            value: Value::Nil,
            replaces: false,
            sources: (taken < it.end).then_some(0).into_iter().collect(),
            as_of: it.as_of,
            horizon: it.horizon,
        };
        let later = last_writes.iter().filter(|(_, last)| is_missed && **last > place);
        Key {
            writes: vec![write],
            reads: chosen.into_iter().map(read).collect(),
            is_collection: true,
            later_writers: BTreeSet::from_iter(later.map(|(node, _)| *node)),
        }
    };
    writes.into_iter().zip(taken).enumerate().map(element).collect()
}

/// For each write, the earliest time at which a dequeue may have taken its element.
fn taken_at(writes: &[Write<'_>], dequeues: &[Operation<'_>]) -> Vec<Nanos> {
    let with_outcome = |outcome| dequeues.iter().filter(move |it| it.outcome() == outcome);
    // Collect in reverse, so that the first operation with each element stays.
    let takers = BTreeMap::from_iter(
        with_outcome(Outcome::Ok)
            .rev()
            .map(|it| (it.output(), it.invoked_at())),
    );
    // Each indeterminate dequeue may have taken one of the acknowledged elements that were never returned.
    let mut indeterminate = with_outcome(Outcome::Info).map(|it| it.invoked_at());
    let time = |write: &Write<'_>| {
        let returned = takers.get(&write.value).copied();
        returned.or_else(|| write.acknowledged_at().and_then(|_| indeterminate.next()))
    };
    writes.iter().map(time).map(|it| it.unwrap_or(NEVER)).collect()
}

/// The successful dequeues of each node, by completion.
fn by_node<'a>(writes: &[Write<'a>], taken: &[Nanos], dequeues: &[Operation<'a>]) -> Vec<Vec<Dequeue<'a>>> {
    let enqueued = BTreeMap::from_iter(
        writes
            .iter()
            .rev()
            .map(|it| (&it.value, it.operation.invoked_at())),
    );
    let mut gone = Vec::from_iter(
        taken
            .iter()
            .zip(writes)
            .map(|(at, it)| (*at, it.operation.invoked_at())),
    );
    gone.sort();
    let mut done = Vec::from_iter(dequeues.iter().filter(|it| it.outcome() == Outcome::Ok));
    done.sort_by_key(|it| it.completed_at());
    let (mut gone, mut as_of) = (gone.into_iter().peekable(), Nanos(0));
    let mut nodes = BTreeMap::<_, Vec<Dequeue<'a>>>::new();
    for &operation in done {
        let end = operation.completed_at().unwrap_or(NEVER);
        while let Some((_, enqueued)) = gone.next_if(|(taken, _)| *taken < end) {
            as_of = as_of.max(enqueued);
        }
        let horizon = (enqueued.get(&operation.output()))
            .map_or(NEVER, |it| *it)
            .min(operation.invoked_at());
        let own = nodes.entry(operation.node()).or_default();
        let furthest = own.last().map_or(horizon, |it| it.furthest.max(horizon));
        own.push(Dequeue {
            operation,
            end,
            horizon,
            furthest,
            as_of,
        });
    }
    nodes.into_values().collect()
}

/// The first and the last of one node's dequeues that miss an element.
fn misses<'d, 'a>(
    own: &'d [Dequeue<'a>],
    acknowledged: Nanos,
    taken: Nanos,
) -> impl Iterator<Item = &'d Dequeue<'a>> {
    let own = &own[..own.partition_point(|it| it.end <= taken)];
    let own = &own[own.partition_point(|it| it.furthest <= acknowledged)..];
    let is_miss = move |it: &&Dequeue<'_>| acknowledged < it.horizon;
    let first = own.iter().take(SEARCHED).filter(is_miss).take(KEPT);
    first.chain(own.iter().rev().take(SEARCHED).filter(is_miss).take(KEPT))
}

#[cfg(test)]
mod tests {
    use checker::generate::{Bug, CollectionKind, CollectionSimulation, Simulation, Values};

    use super::*;
    use crate::analysis::versions::keys;

    #[test]
    fn an_element_is_missed_as_by_a_full_pass_and_has_few_reads() {
        let mut simulation = Simulation::default();
        (simulation.operations, simulation.bug) = (2000, Bug::LostUpdates(0.1));
        simulation.values = Values::Distinct;
        let history = CollectionSimulation::new(CollectionKind::Queue, simulation)
            .history()
            .unwrap();
        let done = |f: &str| {
            Vec::from_iter(
                history
                    .operations()
                    .filter(|it| it.f() == f && it.outcome() == Outcome::Ok),
            )
        };
        let (enqueues, dequeues) = (done("enqueue"), done("dequeue"));
        let enqueued = BTreeMap::from_iter(enqueues.iter().map(|it| (it.input(), it.invoked_at())));
        let taken = BTreeMap::from_iter(dequeues.iter().map(|it| (it.output(), it.invoked_at())));
        let horizon = |it: &Operation<'_>| {
            enqueued
                .get(&it.output())
                .map_or(it.invoked_at(), |at| it.invoked_at().min(*at))
        };
        let horizons = Vec::from_iter(
            dequeues
                .iter()
                .map(|it| (horizon(it), it.completed_at().unwrap())),
        );
        let is_missed = |write: &&Operation<'_>| {
            let (done, taken) = (
                write.completed_at().unwrap(),
                *taken.get(&write.input()).unwrap_or(&NEVER),
            );
            horizons
                .iter()
                .any(|(horizon, end)| done < *horizon && *end <= taken)
        };
        let expected = Vec::from_iter(enqueues.iter().filter(is_missed).map(|it| it.id()));
        let keys = keys(&history);
        let missed = keys.iter().filter(|it| !it.missed().is_empty());
        assert_eq!(
            Vec::from_iter(missed.map(|it| it.writes[0].operation.id())),
            expected
        );
        assert!(expected.len() > 20, "{expected:?}");
        let nodes = BTreeSet::from_iter(dequeues.iter().map(|it| it.node())).len();
        assert!(keys.iter().all(|it| it.reads.len() <= nodes * (2 * KEPT + 2)));
    }
}
