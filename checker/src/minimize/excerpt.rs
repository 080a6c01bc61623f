//! Selects the transactions that reproduce an anomaly on their own.
//!
//! The transactions that a case names are not enough. Without the writers of the values that they read, those
//! reads would be reported as garbage. The order of two writes may also be known only from an otherwise
//! unrelated read. So the writers are included as indeterminate operations, which cannot cause a false
//! positive. If that is not enough, any other operations that the violation needs are added.

use itertools::Itertools;
use rustc_hash::{FxHashMap, FxHashSet};

use super::{Kept, events};
use crate::history::{Header, History, NEVER, OpId, Operation, Outcome, Value, is_scan};
use crate::sort::ColdSort;
use crate::transactions::{check, scan};
use crate::verdict::{Anomaly, AnomalyKind, Counterexample, ModelName, TransactionOptions, Verdict};

/// Total number of operations that may be checked during minimization.
const OPERATION_BUDGET: usize = 1_000_000;

/// A transactional history and its violation.
pub(super) struct Excerpt<'a> {
    pub(super) history: &'a History,
    pub(super) model: ModelName,
    pub(super) options: &'a TransactionOptions,
    /// The header with which the excerpt is checked.
    pub(super) header: &'a Header,
    pub(super) found: &'a Counterexample,
}

/// A value of a key, as it was written or seen.
type Version = (Value, Value);

impl Excerpt<'_> {
    /// The operations to keep, in the order of their invocations.
    pub(super) fn kept(&self) -> Vec<Kept> {
        let writers = self.writers();
        let named: FxHashSet<OpId> = self.found.operations.iter().map(|core| core.id).collect();
        let with = |others: &[OpId]| {
            let whole: FxHashSet<OpId> = named.iter().chain(others).copied().collect();
            self.with_writers(&whole, &writers)
        };
        let alone = with(&[]);
        let mut others: Vec<OpId> = self.history.operations().map(Operation::id).collect();
        others.retain(|other| !named.contains(other));
        if self.shows(&alone) || !self.shows(&with(&others)) {
            return alone;
        }
        let mut left = OPERATION_BUDGET;
        // Delta debugging: try removing chunks of the other operations, halving the chunk size in each round (Zeller &
        // Hildebrandt, "Simplifying and isolating failure-inducing input", 2002).
        let mut part = others.len().div_ceil(2);
        loop {
            let mut at = 0;
            while at < others.len() && left > 0 {
                let end = (at + part).min(others.len());
                let rest = [&others[..at], &others[end..]].concat();
                let kept = with(&rest);
                left = left.saturating_sub(kept.len());
                match self.shows(&kept) {
                    true => others = rest,
                    false => at = end,
                }
            }
            if part <= 1 || left == 0 {
                return with(&others);
            }
            part = part.div_ceil(2);
        }
    }

    /// Whether these operations alone show a violation of the same kind.
    fn shows(&self, kept: &[Kept]) -> bool {
        let small = History::from_events(self.header.clone(), events(self.history, kept));
        if self.model == ModelName::Scan {
            let checked = small
                .ok()
                .and_then(|small| scan::check(&small, self.options).ok());
            return checked.is_some_and(
                |it| matches!(it.verdict, Verdict::Illegal(found) if found.anomaly == self.found.anomaly),
            );
        }
        let checked = small.and_then(|small| check(&small, self.model, self.options));
        let worst = checked
            .ok()
            .and_then(|checked| checked.anomalies.into_iter().next());
        worst.is_some_and(|worst| worst.forbidden && Anomaly::Isolation(worst.kind) == self.found.anomaly)
    }

    /// The operations in `whole`, unchanged, plus the writers of what they saw as indeterminate operations.
    fn with_writers(&self, whole: &FxHashSet<OpId>, writers: &FxHashMap<Version, OpId>) -> Vec<Kept> {
        let seen = whole.iter().flat_map(|&op| self.seen(self.history.operation(op)));
        let mut wrote: FxHashSet<OpId> = seen.filter_map(|seen| writers.get(&seen).copied()).collect();
        // For a stale read of a bank, also keep the transfers invoked before the last completion in `whole`. Omitting
        // one would make later balances look wrong.
        if self.found.anomaly == Anomaly::Isolation(AnomalyKind::StaleRead) && self.model == ModelName::Bank {
            let ends = whole.iter().map(|&op| self.history.operation(op).end());
            let end = ends.filter(|&end| end != NEVER).max().unwrap_or(NEVER);
            let transfers = self.history.operations().filter(|op| op.f() == "transfer");
            let before = transfers.filter(|op| op.outcome() != Outcome::Fail && op.start() < end);
            wrote.extend(before.map(Operation::id));
        }
        let mut kept: Vec<Kept> = whole
            .iter()
            .map(|&op| Kept { op, known: true })
            .chain(wrote.difference(whole).map(|&op| Kept { op, known: false }))
            .collect();
        kept.cold_sort_by_key(|kept| kept.op);
        kept
    }

    /// The writer of each version. The `n`th increment of a key counts as the writer of `n`.
    fn writers(&self) -> FxHashMap<Version, OpId> {
        let mut writers = FxHashMap::default();
        let mut increments: FxHashMap<Value, i64> = FxHashMap::default();
        for operation in self
            .history
            .operations()
            .filter(|op| op.outcome() != Outcome::Fail)
        {
            let (key, input) = (operation.key().unwrap_or_default(), operation.input());
            let written = match (operation.f(), input) {
                ("inc", _) => {
                    let count = increments.entry(key.clone()).or_default();
                    *count += 1;
                    vec![(key, Value::Int(*count))]
                }
                ("txn" | "read" | "write", Value::List(steps)) => {
                    steps.iter().filter_map(|step| version(step, false)).collect()
                }
                ("cas" | "compare-and-set", Value::List(pair)) => {
                    pair.into_iter().skip(1).map(|new| (key.clone(), new)).collect()
                }
                (_, value) => vec![(key, value)],
            };
            for version in written.into_iter().filter(|(_, value)| !value.is_nil()) {
                writers.entry(version).or_insert(operation.id());
            }
        }
        writers
    }

    /// The versions that an operation saw.
    fn seen(&self, operation: Operation<'_>) -> Vec<Version> {
        let key = || operation.key().unwrap_or_default();
        let numbers = |key: &Value, seen: &Value| -> Vec<Version> {
            let most = seen.as_int().unwrap_or(0).min(self.history.len() as i64);
            (1..=most)
                .map(|number| (key.clone(), Value::Int(number)))
                .collect()
        };
        match (self.model, operation.output()) {
            (ModelName::Monotonic, Value::Map(entries)) => {
                let each = entries.iter();
                each.flat_map(|(key, seen)| numbers(key, seen)).collect()
            }
            (ModelName::Monotonic, seen) => numbers(&key(), &seen),
            (ModelName::Watch, Value::List(changes)) if operation.f() == "watch" => {
                let change = |change: &Value| match change.as_list() {
                    Some([_, key, value]) => Some((key.clone(), value.clone())),
                    _ => None,
                };
                changes.iter().filter_map(change).collect()
            }
            (ModelName::Scan, found) if is_scan(operation.f()) => scanned(&found),
            (ModelName::Scan, Value::List(steps)) if operation.f() == "txn" => {
                let seen = |step: &Value| match step.as_list() {
                    Some([Value::Str(f), _, found]) if is_scan(f) => scanned(found),
                    _ => Vec::from_iter(version(step, true)),
                };
                steps.iter().flat_map(seen).collect()
            }
            (
                ModelName::Scan
                | ModelName::Watch
                | ModelName::Register
                | ModelName::CasRegister
                | ModelName::Kv,
                seen,
            ) => {
                let expected = operation.input().as_list().and_then(|pair| pair.first().cloned());
                let all = [Some(seen), operation.current(), expected].into_iter().flatten();
                all.map(|value| (key(), value)).collect()
            }
            (ModelName::ListAppend, Value::List(steps)) => {
                let lists = steps.iter().filter_map(|step| version(step, true));
                let elements = |(key, list): Version| {
                    let elements = list.items().to_vec();
                    elements.into_iter().map(move |element| (key.clone(), element))
                };
                lists.flat_map(elements).collect()
            }
            (_, Value::List(steps)) => steps.iter().filter_map(|step| version(step, true)).collect(),
            _ => Vec::new(),
        }
    }
}

/// The versions in the result of a scan.
fn scanned(found: &Value) -> Vec<Version> {
    let pair = |entry: &Value| entry.items().iter().cloned().next_tuple();
    let pairs = found.items().iter().filter_map(pair);
    pairs
        .chain(found.as_map().unwrap_or_default().iter().cloned())
        .collect()
}

/// The version that a step reads or, if `reads` is false, writes.
fn version(step: &Value, reads: bool) -> Option<Version> {
    match step.as_list() {
        Some([f, key, value]) if (f.as_str() == Some("r")) == reads => Some((key.clone(), value.clone())),
        _ => None,
    }
}
