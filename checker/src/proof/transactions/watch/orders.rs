//! Searches by brute force for an order that respects real time, revisions and results.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use imbl::OrdMap;
use rustc_hash::{FxHashMap, FxHashSet};

use super::{Streams, expected, found, saw, written};
use crate::history::{OpId, Operation, Outcome, Subhistories, Value};
use crate::sort::ColdSort;

/// Maximum number of configurations to visit, in addition to two per event.
const TRIES: usize = 500_000;

/// The operations included in a search, and the revisions that they report.
struct Trial<'s> {
    streams: &'s Streams<'s>,
    counted: FxHashSet<OpId>,
    /// The excluded writes that may have taken effect.
    others: Vec<Operation<'s>>,
    revision: FxHashMap<OpId, i64>,
    /// The values of `revision`, sorted.
    revisions: Vec<i64>,
    /// The revision range of each watch, with an exclusive start and an inclusive end.
    watched: Vec<(i64, i64)>,
}

/// A configuration of the search.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Store {
    moment: usize,
    /// Number of applied writes that have a reported revision.
    made: usize,
    open: BTreeSet<OpId>,
    values: OrdMap<Option<Value>, Value>,
}

impl Streams<'_> {
    /// Whether the operations that `counts` accepts have a valid order, whatever the others did; `None` if
    /// there are too many orders to try.
    pub(super) fn has_order(&self, counts: impl Fn(OpId) -> bool) -> Option<bool> {
        let trial = Trial::new(self, counts);
        let moments = trial.moments();
        let last_found = trial.last_found(&moments);
        let (mut stack, mut tried) = (vec![(Store::default(), Vec::new())], FxHashSet::default());
        for _ in 0..TRIES + 2 * moments.len() {
            let Some((mut store, mut writes)) = stack.pop() else {
                return Some(false);
            };
            if let Some(write) = writes.pop() {
                stack.extend((!writes.is_empty()).then(|| (store.clone(), writes)));
                trial.write(&mut store, self.history.operation(write));
            }
            trial.read_on(&mut store, &moments);
            if store.moment == moments.len() {
                return Some(true);
            }
            let mut writes: Vec<OpId> = store.open.iter().rev().copied().collect();
            let has_room = trial.has_room(&store);
            writes.retain(|op| {
                let its_turn = |rev: &i64| trial.revisions[store.made] == *rev;
                // An overwritten value never returns, so do not overwrite one that a later operation finds.
                let too_soon = || {
                    let key = self.history.operation(*op).key();
                    let holds = store.values.get(&key).cloned().unwrap_or_default();
                    last_found
                        .get(&(key, holds))
                        .is_some_and(|&last| last >= store.moment)
                };
                trial.revision.get(op).map_or(has_room, its_turn) && trial.finds(&store, *op) && !too_soon()
            });
            writes.cold_sort_by_key(|op| {
                let completed = self.history.operation(*op).end();
                (Reverse(completed), trial.revision.contains_key(op))
            });
            if writes.len() == 1 || !writes.is_empty() && tried.insert(store.clone()) {
                stack.push((store, writes));
            }
        }
        None
    }
}

fn may_write(operation: Operation<'_>) -> bool {
    operation.outcome() != Outcome::Fail && written(operation).is_some()
}

/// Whether this is a cas that reported a mismatch without the value that it found.
fn is_blind(operation: Operation<'_>) -> bool {
    let failed = operation.outcome() == Outcome::Fail && operation.record().mismatched;
    failed && saw(operation).is_none() && operation.asked_rev().is_none()
}

impl<'s> Trial<'s> {
    fn new(streams: &'s Streams<'s>, counts: impl Fn(OpId) -> bool) -> Self {
        let all = || streams.history.operations();
        let counted: FxHashSet<OpId> = all().map(Operation::id).filter(|&op| counts(op)).collect();
        let mut revision = FxHashMap::default();
        for change in streams
            .changes
            .iter()
            .filter(|change| counted.contains(&change.by))
        {
            let writer = streams.writers.get(&(change.key.clone(), change.value.clone()));
            revision.extend(
                writer
                    .filter(|op| counted.contains(op))
                    .map(|&op| (op, change.rev)),
            );
        }
        let mut revisions: Vec<i64> = revision.values().copied().collect();
        revisions.cold_sort();
        let watches = streams
            .watches
            .values()
            .filter(|watch| counted.contains(&watch.by));
        Trial {
            streams,
            others: all()
                .filter(|other| !counted.contains(&other.id()) && may_write(*other))
                .collect(),
            watched: watches.map(|watch| (watch.from, watch.until())).collect(),
            counted,
            revision,
            revisions,
        }
    }

    /// The events to search, without the indeterminate operations that affect no other.
    fn moments(&self) -> Vec<(OpId, bool)> {
        let history = self.streams.history;
        let counted = self.counted.iter().map(|&op| history.operation(op));
        let blind: FxHashSet<_> = counted
            .clone()
            .filter(|cas| is_blind(*cas))
            .map(Operation::key)
            .collect();
        let source = |operation| self.writer(operation, &saw(operation).or_else(|| expected(operation))?);
        let found: FxHashSet<OpId> = counted.filter_map(source).collect();
        let matters = |&(op, _): &(OpId, bool)| {
            let operation = history.operation(op);
            let shows =
                self.revision.contains_key(&op) || found.contains(&op) || blind.contains(&operation.key());
            self.counted.contains(&op)
                && (operation.outcome() != Outcome::Info || may_write(operation) && shows)
        };
        Subhistories::whole(history)
            .moments(history, 0)
            .iter()
            .filter(matters)
            .collect()
    }

    /// By key and value, the last moment at which an operation is invoked that certainly found it.
    fn last_found(&self, moments: &[(OpId, bool)]) -> FxHashMap<(Option<Value>, Value), usize> {
        let finds = |(moment, &(op, completes)): (usize, &(OpId, bool))| {
            let operation = self.streams.history.operation(op);
            (!completes).then_some(((operation.key(), found(operation)?), moment))
        };
        moments.iter().enumerate().filter_map(finds).collect()
    }

    fn writer(&self, operation: Operation<'_>, value: &Value) -> Option<OpId> {
        let written = (operation.key().unwrap_or_default(), value.clone());
        self.streams.writers.get(&written).copied()
    }

    /// Applies every read-only operation that is possible now, and advances to the next completion of a
    /// pending operation.
    fn read_on(&self, store: &mut Store, moments: &[(OpId, bool)]) {
        let is_done =
            |store: &Store, op| !may_write(self.streams.history.operation(op)) && self.finds(store, op);
        store.open = store
            .open
            .iter()
            .copied()
            .filter(|&op| !is_done(store, op))
            .collect();
        while let Some(&(op, completes)) = moments.get(store.moment)
            && !store.open.contains(&op)
        {
            if !completes && !is_done(store, op) {
                store.open.insert(op);
            }
            store.moment += 1;
        }
    }

    fn write(&self, store: &mut Store, write: Operation<'_>) {
        store.open.remove(&write.id());
        store.made += usize::from(self.revision.contains_key(&write.id()));
        let value = written(write).expect("reads that can take effect have");
        store.values.insert(write.key(), value);
    }

    /// Whether a write without a revision can take effect now without falling into a watch's range.
    fn has_room(&self, store: &Store) -> bool {
        let (made, to_come) = self.revisions.split_at(store.made);
        made.last().zip(to_come.first()).is_none_or(|(last, next)| {
            !self
                .watched
                .iter()
                .any(|(from, until)| from <= last && from < next && next <= until)
        })
    }

    /// Whether the operation's result agrees with `store`, or an excluded write could explain it.
    fn finds(&self, store: &Store, op: OpId) -> bool {
        let streams = self.streams;
        if let Some(watch) = streams.watches.get(&op) {
            let next = self.revisions.get(store.made);
            return watch
                .changes
                .last()
                .zip(next)
                .is_none_or(|((last, ..), next)| last < next);
        }
        let operation = streams.history.operation(op);
        let holds = store.values.get(&operation.key()).unwrap_or(&Value::Nil);
        if is_blind(operation) {
            let replaces = |other: &Operation<'_>| {
                other.key() == operation.key()
                    && !streams.before(op, other.id())
                    && self
                        .writer(operation, holds)
                        .is_none_or(|writer| !streams.before(other.id(), writer))
            };
            return expected(operation).as_ref() != Some(holds) || self.others.iter().any(replaces);
        }
        let found = saw(operation).or_else(|| expected(operation).filter(|_| may_write(operation)));
        let is_other =
            |writer| !self.counted.contains(&writer) && may_write(streams.history.operation(writer));
        found.is_none_or(|found| found == *holds || self.writer(operation, &found).is_some_and(is_other))
    }
}
