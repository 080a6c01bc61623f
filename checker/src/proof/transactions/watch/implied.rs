//! Derives which revisions preceded each operation, and checks each key as a register.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::{FxHashMap, FxHashSet};

use super::{Streams, expected, saw, written};
use crate::history::{Moments, OpId, Operation, Outcome, Subhistories, Value};
use crate::model::Registers;
use crate::reference::{Ruling, reference_search};
use crate::sort::ColdSort;
use crate::verdict::AnomalyKind;

/// Step budget for one key.
const STEPS: u64 = 2_000_000;

/// Whether a write's absence from a watch counts as evidence.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Silence {
    Counts,
    Ignored,
}

/// The facts that a subset of the operations reports, and those derived from them so far.
struct Implied<'s> {
    streams: &'s Streams<'s>,
    /// The value written, by key and revision.
    changes: FxHashMap<&'s Value, BTreeMap<i64, &'s Value>>,
    /// The revisions of writes.
    write_revs: FxHashMap<OpId, i64>,
    /// The revision range of each watch, sorted.
    watched: Vec<(i64, i64)>,
    /// The operations known to have taken effect, each with the highest revision known to exist at that
    /// point.
    reached: FxHashMap<OpId, Option<i64>>,
    changed: bool,
    wrong: BTreeSet<(OpId, AnomalyKind)>,
}

impl Streams<'_> {
    /// The operations that fit nowhere in the order of revisions, using only those that `counts` accepts.
    pub(super) fn misplaced(
        &self,
        counts: impl Fn(OpId) -> bool,
        silence: Silence,
    ) -> BTreeSet<(OpId, AnomalyKind)> {
        let whole = Subhistories::whole(self.history);
        let packed = whole
            .moments(self.history, 0)
            .only(|operation| counts(operation.id()));
        let mut implied = Implied::new(self, counts, silence);
        while std::mem::take(&mut implied.changed) {
            implied.sweep(&Moments::all(self.history, &packed));
        }
        implied.wrong
    }

    /// Whether these operations are not linearizable as a register, whatever the outcomes of the others on
    /// their key.
    pub(super) fn is_no_register(&self, named: &[OpId]) -> bool {
        let answered = named.iter().map(|&op| self.history.operation(op));
        let answered = answered.filter(|operation| operation.outcome() != Outcome::Info);
        let complete: FxHashSet<OpId> = answered.clone().map(Operation::id).collect();
        let Some(last) = answered.max_by_key(|operation| operation.end()) else {
            return false;
        };
        let whole = Subhistories::whole(self.history);
        let packed = whole.moments(self.history, 0).only(|other| {
            other.f() != "watch" && other.key_word() == last.key_word() && other.start() < last.end()
        });
        let moments = Moments::some(self.history, &packed, &complete);
        matches!(
            reference_search(&Registers::watched(), &moments, STEPS),
            Ruling::Illegal(_)
        )
    }

    /// Checks as a register each key that revisions do not fully order, and then all keys together. Returns
    /// `false` if there were too many orders to try.
    pub(in super::super) fn verify_orders(&self) -> Result<bool, (OpId, String)> {
        let keys = Subhistories::by_key(self.history);
        let (mut decided, mut unplaced) = (true, None);
        for at in 0..keys.len() {
            let packed = keys
                .moments(self.history, at)
                .only(|operation| operation.f() != "watch");
            let moments = Moments::all(self.history, &packed);
            let has_happened = |operation: &Operation<'_>| {
                let key = operation.key().unwrap_or_default();
                operation.outcome() != Outcome::Info
                    || written(*operation).is_some_and(|value| self.revisions.contains_key(&(key, value)))
            };
            let happened = moments.invoked().map(|op| self.history.operation(op));
            let Some(first) = happened
                .filter(has_happened)
                .find(|operation| !self.is_placed(*operation))
            else {
                continue;
            };
            unplaced.get_or_insert(first.id());
            match reference_search(&Registers::watched(), &moments, STEPS) {
                Ruling::Legal => {}
                Ruling::Illegal(end) => {
                    return Err((end.demanded, "no order of its key explains it".to_owned()));
                }
                Ruling::TooLarge => decided = false,
            }
        }
        match unplaced.map(|op| (op, self.has_order(|_| true))) {
            Some((op, Some(false))) => {
                let problem = "it and the other operations without a revision cannot all fit into the order of revisions";
                Err((op, problem.to_owned()))
            }
            Some((_, None)) => Ok(false),
            Some((_, Some(true))) | None => Ok(decided),
        }
    }

    /// Whether every value that the operation found or wrote has a reported revision.
    fn is_placed(&self, operation: Operation<'_>) -> bool {
        let key = operation.key().unwrap_or_default();
        let has_revision =
            |value: Value| value.is_nil() || self.revisions.contains_key(&(key.clone(), value));
        let values = [saw(operation), expected(operation), written(operation)];
        operation.asked_rev().is_none()
            && match operation.outcome() {
                Outcome::Fail if !operation.record().mismatched => true,
                Outcome::Fail => {
                    saw(operation) != expected(operation) && saw(operation).is_some_and(has_revision)
                }
                Outcome::Ok | Outcome::Info => values.into_iter().flatten().all(has_revision),
            }
    }
}

impl<'s> Implied<'s> {
    fn new(streams: &'s Streams<'s>, counts: impl Fn(OpId) -> bool, silence: Silence) -> Self {
        let mut implied = Implied {
            streams,
            changes: FxHashMap::default(),
            write_revs: FxHashMap::default(),
            watched: Vec::new(),
            reached: FxHashMap::default(),
            changed: true,
            wrong: BTreeSet::new(),
        };
        for change in streams.changes.iter().filter(|change| counts(change.by)) {
            implied
                .changes
                .entry(&change.key)
                .or_default()
                .insert(change.rev, &change.value);
            implied.reach(change.by, Some(change.rev));
            if let Some(&writer) = streams.writers.get(&(change.key.clone(), change.value.clone())) {
                implied.write_revs.insert(writer, change.rev);
                implied.reach(writer, Some(change.rev));
            }
        }
        let watches = streams
            .watches
            .values()
            .filter(|watch| silence == Silence::Counts && counts(watch.by));
        implied.watched = watches.map(|watch| (watch.from, watch.until())).collect();
        implied.watched.cold_sort();
        implied
    }

    /// Sweeps the events forward and then backward, so that what a read shows reaches the writes invoked
    /// before it.
    fn sweep(&mut self, moments: &Moments<'_>) {
        let mut made = None;
        // By key, the revision up to which its values have been overwritten by a write without a reported
        // revision.
        let mut replaced: FxHashMap<Option<Value>, Option<i64>> = FxHashMap::default();
        for (op, completes) in moments.iter() {
            let operation = moments.operation(op);
            let (source, replaced) = (
                self.source(operation),
                replaced.entry(operation.key()).or_default(),
            );
            if completes {
                made = made.max(self.reached(op));
                let wrote = operation.outcome() == Outcome::Ok && written(operation).is_some();
                if wrote
                    .then_some(op)
                    .or(source)
                    .is_some_and(|left| !self.write_revs.contains_key(&left))
                {
                    *replaced = self.reached(op).max(*replaced);
                }
                continue;
            }
            self.begins(operation, made);
            let found_at = source.and_then(|source| self.write_revs.get(&source).copied());
            if self.has_happened(operation) && found_at.is_some() && found_at <= *replaced {
                self.wrong.insert((op, AnomalyKind::StaleRead));
            }
        }
        let invoked: Vec<OpId> = moments.invoked().collect();
        for &op in invoked.iter().rev() {
            self.begins(moments.operation(op), None);
        }
    }

    /// The writer of the value that an operation saw or expected.
    fn source(&self, operation: Operation<'_>) -> Option<OpId> {
        let found = saw(operation).or_else(|| expected(operation))?;
        self.streams
            .writers
            .get(&(operation.key().unwrap_or_default(), found))
            .copied()
    }

    fn has_happened(&self, operation: Operation<'_>) -> bool {
        match operation.outcome() {
            Outcome::Ok => operation.f() != "watch",
            Outcome::Fail => saw(operation).is_some(),
            Outcome::Info => self.reached.contains_key(&operation.id()),
        }
    }

    fn reached(&self, op: OpId) -> Option<i64> {
        *self.reached.get(&op)?
    }

    fn reach(&mut self, op: OpId, rev: Option<i64>) {
        if self.reached.get(&op).is_none_or(|&known| known < rev) {
            self.reached.insert(op, rev);
            self.changed = true;
        }
    }

    /// Processes an invocation. `made` is the highest revision known to exist at that point.
    fn begins(&mut self, operation: Operation<'_>, made: Option<i64>) {
        let (op, key) = (operation.id(), operation.key().unwrap_or_default());
        if !self.has_happened(operation) {
            return;
        }
        let found = saw(operation).or_else(|| expected(operation));
        let source = self.source(operation);
        if found
            .as_ref()
            .is_some_and(|found| !found.is_nil() && self.streams.is_garbage(&key, found))
            && operation.outcome() == Outcome::Info
        {
            self.wrong.insert((op, AnomalyKind::GarbageRead));
        }
        let mut before = made.max(source.and_then(|source| self.reached(source)));
        if let Some(&own) = self.write_revs.get(&op) {
            if before >= Some(own) {
                self.wrong.insert((op, AnomalyKind::RevisionOrder));
            }
            before = own.checked_sub(1);
        } else {
            before = before.max(self.reached(op));
            if operation.outcome() != Outcome::Fail && written(operation).is_some() {
                let past =
                    |rev: i64, &(from, until): &(i64, i64)| if from <= rev { rev.max(until) } else { rev };
                before = before.map(|rev| self.watched.iter().fold(rev, past));
            }
            self.reach(op, before);
        }
        let last = before.and_then(|rev| self.changes.get(&key)?.range(..=rev).next_back());
        let other = last.filter(|(_, value)| found.as_ref().is_some_and(|found| found != **value));
        let other = other.map(|(rev, _)| *rev);
        match source.map(|source| (source, self.write_revs.get(&source).copied())) {
            Some((unreported, None)) => self.reach(unreported, other),
            Some((_, rev)) if rev >= other => {}
            None if other.is_none() || found != Some(Value::Nil) => {}
            _ => drop(self.wrong.insert((op, AnomalyKind::StaleRead))),
        }
    }
}
