//! Derives the situations that a run reached from its history.

use std::collections::{BTreeMap, HashMap};

use checker::history::{History, Nanos, Operation, Outcome, Value};
use ordeal_model::notation::IS_WRITE;
use ordeal_model::{Situation, Situations, is_elsewhere};

use super::events::{Entry, Note};
use super::operations::{has_result, keys, mutates};
use super::timeline::Injection;

/// A function that returns more distinct words than this returns data, not a status.
const MOST_WORDS: usize = 6;
const VALUE: &str = "value";

pub(super) fn reached(history: &History, faults: &[Injection], failovers: usize) -> Situations {
    let mut all = results(history);
    all.insert(Situation::Failover, failovers as u64);
    all.insert(Situation::Recovery, recoveries(history, faults));
    all.insert(Situation::Overlap, overlaps(history));
    let noted = (history.nemesis_events().iter()).filter_map(|event| match Entry::of(event) {
        Entry::Note(Note::DiskLoss(loss)) if !loss.files.is_empty() => Some(Situation::UnsyncedDataLost),
        Entry::Note(Note::SnapshotTransfer { .. }) => Some(Situation::SnapshotTransfer),
        _ => None,
    });
    let injected = faults.iter().map(|it| Situation::Fault(it.record.family.clone()));
    for situation in noted.chain(injected).chain(super::exercise::situations(history)) {
        *all.entry(situation).or_default() += 1;
    }
    all.retain(|_, count| *count > 0);
    all
}

/// The number of faults whose stopped or isolated nodes all responded again. For a node without clients, any node's
/// response counts.
fn recoveries(history: &History, faults: &[Injection]) -> u64 {
    let mut last: BTreeMap<&str, Nanos> = BTreeMap::new();
    for operation in history.operations() {
        if has_result(operation) || operation.error().is_some_and(is_elsewhere) {
            last.insert(operation.node().unwrap_or_default(), operation.invoked_at());
        }
    }
    let recovered = faults.iter().filter(|fault| {
        let is_back = |node: &String| {
            let responded = last.get(node.as_str()).or(last.values().max());
            responded
                .zip(fault.record.to_ns)
                .is_some_and(|(at, end)| at.0 >= end)
        };
        fault.removes_nodes() && fault.nodes.iter().all(is_back)
    });
    recovered.count() as u64
}

/// The number of operations that began during another on the same key, where one of the two is a write. Both must have
/// a result: a request that waits for a dead node races with nothing.
fn overlaps(history: &History) -> u64 {
    // By key, the last completion of any operation, and that of a write.
    let mut ends: HashMap<Value, (u64, u64)> = HashMap::new();
    let mut count = 0;
    for operation in history.operations().filter(|it| has_result(*it)) {
        let (is_write, end) = (mutates(operation), operation.completed_index().unwrap_or(0));
        let mut is_overlapped = false;
        for key in keys(operation) {
            let (any, write) = ends.entry(key).or_default();
            is_overlapped |= operation.invoked_index() < if is_write { *any } else { *write };
            *any = end.max(*any);
            if is_write {
                *write = end.max(*write);
            }
        }
        count += u64::from(is_overlapped);
    }
    count
}

fn results(history: &History) -> Situations {
    let mut kinds: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    // By function and field, how often each word was returned.
    let mut words: BTreeMap<(&str, String), BTreeMap<String, u64>> = BTreeMap::new();
    for operation in history.operations() {
        let statuses = statuses(operation);
        if statuses.is_empty() {
            *kinds.entry((operation.f(), kind(operation))).or_default() += 1;
        }
        for (field, word) in statuses {
            let counts = words.entry((operation.f(), field)).or_default();
            *counts.entry(word).or_default() += 1;
        }
    }
    let mut all = Situations::new();
    let mut add = |f: &str, kind: String, count: u64| {
        let f = f.to_owned();
        *all.entry(Situation::Result { f, kind }).or_default() += count;
    };
    for ((f, kind), count) in kinds {
        add(f, kind.to_owned(), count);
    }
    for ((f, field), counts) in &words {
        for (word, count) in counts {
            let word = if counts.len() > MOST_WORDS {
                VALUE
            } else {
                word.as_str()
            };
            add(f, format!("{field}{word}"), *count);
        }
    }
    all
}

fn kind(operation: Operation<'_>) -> &'static str {
    match (operation.outcome(), operation.output()) {
        (Outcome::Info, _) => Situation::INDETERMINATE,
        (Outcome::Fail, _) if has_result(operation) => "mismatch",
        (Outcome::Fail, _) => Situation::FAILED,
        (_, Value::Nil) if mutates(operation) && operation.f() != "dequeue" => "ok",
        (_, Value::Nil) => Situation::EMPTY,
        (_, Value::Str(text)) if text.is_empty() => Situation::EMPTY,
        (_, Value::List(items)) if items.is_empty() => Situation::EMPTY,
        (_, Value::Map(fields)) if fields.is_empty() => Situation::EMPTY,
        (_, output) if operation.said(IS_WRITE).is_none() && output == operation.input() => "ok",
        _ => VALUE,
    }
}

/// The booleans and short words that a write of a user's workload returned, each after its `field=` if it has one. A
/// read has none: it returns the state, which a defect may have changed.
fn statuses(operation: Operation<'_>) -> Vec<(String, String)> {
    if operation.outcome() != Outcome::Ok || operation.said(IS_WRITE).is_none() || !mutates(operation) {
        return Vec::new();
    }
    let is_letter = |c: char| c.is_alphabetic() || " -_".contains(c);
    let word = |value: &Value| match value {
        Value::Bool(it) => Some(it.to_string()),
        Value::Str(it) if (1..=24).contains(&it.len()) && it.chars().all(is_letter) => {
            Some(it.replace(' ', "-"))
        }
        _ => None,
    };
    match operation.output() {
        Value::Int(0) => vec![(String::new(), "0".to_owned())],
        Value::Map(fields) => (fields.iter())
            .filter_map(|(name, value)| Some((word(name)? + "=", word(value)?)))
            .collect(),
        other => Vec::from_iter(word(&other).map(|word| (String::new(), word))),
    }
}
