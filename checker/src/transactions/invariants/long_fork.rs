//! The long-fork checker: finds two reads that saw two writes in opposite orders.
//!
//! Every key is written once, by a transaction of its own, and groups of keys are read together. If writes
//! are totally ordered, then of any two reads of a group, one saw all the writes that the other saw. Parallel
//! snapshot isolation lets each read have its own order (Sovran et al., "Transactional storage for
//! geo-replicated systems", SOSP 2011); snapshot isolation and stronger models do not. Models that respect
//! real time or process order also forbid missing a write that was seen earlier.

use std::collections::BTreeMap;
use std::fmt;

use super::passed::check_processes;
use super::passed::{Passed, Seen};
use crate::history::{Form, History, HistoryError, OpId, Operation, Outcome, Value};
use crate::transactions::analysis::{Frame, TransactionAnalysis};
use crate::transactions::budget::{Bounds, WorkBudget};
use crate::transactions::finding::{Finding, Findings};
use crate::verdict::{AnomalyKind, TransactionOptions};

/// The value of each key, with its writer or, failing that, its first reader.
type Written = BTreeMap<Value, (Value, OpId)>;

/// One read of a group: which of its keys were written.
struct Read {
    by: OpId,
    written: Vec<bool>,
}

/// Checks reads of groups of keys, `[["r", key, null], ...]`, among writes of single keys, `[["w", key, value]]`.
///
/// Reads of the same keys form a group, whatever its size. The writes need not be in the history.
///
/// # Errors
/// [`HistoryError::Malformed`] if an operation has neither form, or a key is written twice.
pub(in crate::transactions) fn check(
    history: &History,
    options: &TransactionOptions,
    budget: &mut WorkBudget,
) -> Result<TransactionAnalysis, HistoryError> {
    let mut findings = Findings::default();
    let written = writes(history, budget)?;
    let mut groups = groups(history, written, &mut findings, budget)?;
    for (keys, reads) in &mut groups {
        // Charge for sorting the reads and comparing each with the previous one.
        if !budget.goes_on(reads.len().saturating_mul(2 * keys.len())) {
            break;
        }
        check_group(keys, reads, &mut findings);
    }
    let seen: usize = groups.iter().map(|(keys, reads)| keys.len() * reads.len()).sum();
    if budget.goes_on(4 * seen) {
        in_time(history, &groups, &mut findings);
    }
    let mut reads = groups.values().flatten().peekable();
    let saw_nothing = reads.peek().is_some() && reads.all(|read| !read.written.contains(&true));
    let frame = Frame {
        doubt: saw_nothing.then(|| "no read saw a write".to_owned()),
        ..Frame::without_graph(history, "long-fork", options, budget)
    };
    let describe = |id: OpId| {
        let operation = history.operation(id);
        // Without a response, show the request.
        let recorded = Some(operation.output()).filter(|recorded| !recorded.is_nil());
        format!("{}", recorded.unwrap_or_else(|| operation.input()))
    };
    Ok(TransactionAnalysis::new(frame, findings, describe))
}

/// Rejects the same malformed histories as [`check`].
pub(in crate::transactions) fn validate(history: &History) -> Result<(), HistoryError> {
    let budget = &mut WorkBudget::new(Bounds::default());
    let written = writes(history, budget)?;
    groups(history, written, &mut Findings::default(), budget).map(|_| ())
}

/// Collects the invoked writes.
fn writes(history: &History, budget: &mut WorkBudget) -> Result<Written, HistoryError> {
    let mut written = Written::new();
    for operation in history.operations() {
        let input = operation.input();
        let steps = input.items();
        if !budget.goes_on(1 + steps.len()) {
            break;
        }
        for step in steps {
            let Some([f, key, value]) = step.as_list() else {
                continue;
            };
            if f.as_str() != Some("w") {
                continue;
            }
            let first = written.entry(key.clone());
            let (before, by) = first.or_insert_with(|| (value.clone(), operation.id()));
            if before != value {
                let first = history.place(history.operation(*by));
                return Err(operation.refuse(format!("key {key} is {value} here but {before} in {first}: a long-fork history writes each key once")));
            }
            // If the earlier write failed, this one is a retry of it and may succeed, so it becomes the writer.
            if history.operation(*by).outcome() == Outcome::Fail {
                *by = operation.id();
            }
        }
    }
    Ok(written)
}

/// Groups the reads by their keys, and reports values that no write explains.
fn groups(
    history: &History,
    mut written: Written,
    findings: &mut Findings,
    budget: &mut WorkBudget,
) -> Result<BTreeMap<Vec<Value>, Vec<Read>>, HistoryError> {
    let mut groups: BTreeMap<Vec<Value>, Vec<Read>> = BTreeMap::new();
    // Some histories of other tools hold the reads alone.
    let has_writes = history.dialect() == Form::Ordeal && !written.is_empty();
    for operation in history.operations() {
        let happened = operation.outcome() == Outcome::Ok;
        let recorded = match happened && !operation.output().is_nil() {
            true => operation.output(),
            false => operation.input(),
        };
        let wanted =
            "either reads such as [[\"r\", 1, null], [\"r\", 2, null]] or one write, [[\"w\", 1, 1]]";
        let wrong = || operation.wrong_value(wanted, &recorded);
        let mut reads: Vec<(Value, Value)> = Vec::new();
        let steps = recorded.as_list().ok_or_else(wrong)?;
        if !budget.goes_on(1 + steps.len()) {
            break;
        }
        for step in steps {
            let (f, key, value) = match step.as_list() {
                Some([f, key]) => (f, key, &Value::Nil),
                Some([f, key, value]) => (f, key, value),
                _ => return Err(wrong()),
            };
            match f.as_str() {
                Some("r") => reads.push((key.clone(), value.clone())),
                Some("w") if steps.len() == 1 && !value.is_nil() => {}
                _ => return Err(wrong()),
            }
            if !happened || value.is_nil() || f.as_str() != Some("r") {
                continue;
            }
            let known = written.contains_key(key);
            let first = written.entry(key.clone());
            let (other, by) = first.or_insert_with(|| (value.clone(), operation.id()));
            let (id, by) = (operation.id(), *by);
            let mut report = |kind, why: fmt::Arguments<'_>, named: &[OpId]| {
                findings.add(kind, || {
                    let sentence = format!("T{id} saw key {key} at {value}{why}");
                    Finding::new(Some(key.clone()), sentence, named.to_vec())
                });
            };
            if !known && has_writes {
                let why = format_args!(", which no client wrote");
                report(AnomalyKind::GarbageRead, why, &[id]);
            } else if other != value {
                let why = format_args!(", but it was written once, and is {other} in T{by}");
                report(AnomalyKind::GarbageRead, why, &[by, id]);
            } else if history.operation(by).outcome() == Outcome::Fail {
                let why = format_args!(", which T{by} wrote and which failed");
                report(AnomalyKind::G1a, why, &[by, id]);
            } else if operation.precedes(history.operation(by)) {
                let why = format_args!(" before T{by}, which writes it, was invoked");
                report(AnomalyKind::RevisionOrder, why, &[id, by]);
            }
        }
        if happened && !reads.is_empty() {
            reads.sort();
            if reads.windows(2).any(|pair| pair[0].0 == pair[1].0) {
                return Err(wrong());
            }
            let written = reads.iter().map(|(_, value)| !value.is_nil()).collect();
            let keys = reads.into_iter().map(|(key, _)| key).collect();
            groups.entry(keys).or_default().push(Read {
                by: operation.id(),
                written,
            });
        }
    }
    Ok(groups)
}

/// The key that an operation writes, if it does.
fn written_key(operation: Operation<'_>) -> Option<Value> {
    let input = operation.input();
    match input.as_list()?.first()?.as_list()? {
        [f, key, _] if f.as_str() == Some("w") => Some(key.clone()),
        _ => None,
    }
}

/// Checks that a write that has completed or been read is seen by every later read.
fn in_time(history: &History, groups: &BTreeMap<Vec<Value>, Vec<Read>>, findings: &mut Findings) {
    let mut asked: BTreeMap<Value, u32> = BTreeMap::new();
    for operation in history
        .operations()
        .filter(|operation| operation.outcome() != Outcome::Fail)
    {
        if let Some(key) = written_key(operation) {
            asked.entry(key).or_insert(operation.start());
        }
    }
    let mut all: Vec<Seen> = Vec::new();
    for (keys, reads) in groups {
        for read in reads {
            let saw = || keys.iter().zip(&read.written);
            let operation = history.operation(read.by);
            // The read took effect after the writes that it saw were invoked, and so after everything
            // completed by then.
            let shown = saw().filter_map(|(key, &written)| asked.get(key).copied().filter(|_| written));
            let from = shown.filter(|&at| at < operation.end()).max().unwrap_or(0);
            all.extend(saw().map(|(key, &written)| {
                Seen::new(operation, key.clone(), i64::from(written), false).not_before(from)
            }));
        }
    }
    for operation in history
        .operations()
        .filter(|operation| operation.outcome() == Outcome::Ok)
    {
        if let Some(key) = written_key(operation) {
            all.push(Seen::new(operation, key, 1, false).telling());
        }
    }
    let mut tell = |kind, whose: &str, earlier: &Seen, later: &Seen, key: &Value| {
        findings.add(kind, || {
            let sentence = format!(
                "T{}{whose} saw key {key} not written yet, but T{}, which had completed before that, had written it or \
                 seen it written", later.by, earlier.by);
            Finding::new(Some(key.clone()), sentence, vec![earlier.by, later.by])
        });
    };
    Passed::check(&all, |earlier, later| {
        tell(AnomalyKind::StaleRead, "", earlier, later, &later.key);
    });
    check_processes(&all, |earlier, later, key| {
        tell(
            AnomalyKind::NonMonotonic,
            " of the same process",
            earlier,
            later,
            key,
        );
    });
}

/// Checks that each read, in order of the number of writes seen, includes the previous one.
fn check_group(keys: &[Value], reads: &mut [Read], findings: &mut Findings) {
    reads.sort_by_key(|read| (read.written.iter().filter(|&&written| written).count(), read.by));
    let mut most: Option<&Read> = None;
    for read in reads.iter() {
        if let Some(less) = most {
            let only = |one: &Read, other: &Read| {
                let mut pairs = one.written.iter().zip(&other.written);
                pairs.position(|(&one, &other)| one && !other)
            };
            if let Some(missed) = only(less, read) {
                let seen = only(read, less).expect("it saw as much, and missed something");
                findings.add(AnomalyKind::LongFork, || {
                    let (first, second) = (&keys[missed], &keys[seen]);
                    let sentence = format!(
                        "T{one} saw key {first} written and key {second} not yet, T{two} saw key {second} written and key {first} not yet",
                        one = less.by.0,
                        two = read.by.0,
                    );
                    Finding::new(Some(first.clone()), sentence, vec![less.by, read.by])
                });
                continue;
            }
        }
        most = Some(read);
    }
}
