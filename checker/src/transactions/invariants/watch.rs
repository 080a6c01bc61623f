//! The watch checker: change streams must agree with the writes and their revisions.
//!
//! Operations are `set`, `cas` and `get` of single keys, and `watch` of `{"from": revision}`, which returns
//! `[[revision, key, value], ...]`: every change after `from`, up to the last revision returned. Written
//! values are unique per key, so each change identifies its write. A successful write reports its revision in
//! `rev`.
//!
//! Revisions order all writes, and the following must hold:
//! - **order**: the revisions of a watch increase, and all are above its `from`;
//! - **no duplicate**: a write is reported at one revision, and once per watch;
//! - **no gap**: a watch reports every change in its range that another watch or the write's own response
//!   places there. A watch that is cut off and resumes from its last revision, on any node, is simply the
//!   next watch;
//! - **agreement**: all reports agree on a key's value at a revision; every change comes from a write that
//!   was invoked and did not fail; a cas directly follows the change of its key whose value it expected;
//! - **time**: whatever completed before a write was invoked has a lower revision, and a read sees nothing
//!   older than any write, read or watch that completed before it began.
//!
//! Two or three operations suffice to show each of these violations. If there is none, each key is checked as
//! a register ([`registers`]), and the constraints from revisions are propagated across keys and through
//! writes without a reported revision ([`floors`]). When the order of writes is known, that decides
//! linearizability (Gibbons & Korach, "Testing Shared Memories", 1997, section 4). If a write has no reported
//! revision, or a failed cas does not report what it found, a search looks for one order that satisfies both
//! ([`placing`]). The verdict is unknown if that search reaches its limit.
//!
//! Delivery latency is not a safety property: a lagging watch is cut off by its client and reports less. But
//! if most acknowledged writes were not watched, the history is inconclusive and the verdict is unknown.

mod floors;
mod placing;
mod registers;

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;

use super::passed::{Passed, Seen};
use crate::history::{History, HistoryError, OpId, Operation, Outcome, Value};
use crate::model::Function;
use crate::sort::ColdSort;
use crate::transactions::analysis::{Frame, TransactionAnalysis};
use crate::transactions::budget::{Bounds, WorkBudget};
use crate::transactions::finding::{Finding, Findings};
use crate::verdict::{AnomalyKind, Evidence, TransactionOptions};
use placing::Order;

/// The revision of an unwritten key: older than every other.
const NOTHING: i64 = i64::MIN;
/// The revision assumed for a value written by a cas from nil, if none is reported: older than every real
/// one.
const FIRST: i64 = i64::MIN + 1;

/// Checks watches among writes and reads of single keys.
///
/// # Errors
/// [`HistoryError::Malformed`] if an operation has another function, a cas compares revisions, or a value is
/// written to a key twice.
pub(in crate::transactions) fn check(
    history: &History,
    options: &TransactionOptions,
    budget: &mut WorkBudget,
) -> Result<TransactionAnalysis, HistoryError> {
    let mut findings = Findings::default();
    let mut case = Case {
        history,
        writes: writes(history, budget)?,
        watches: watches(history, budget)?,
        changes: BTreeMap::new(),
        revisions: FxHashMap::default(),
    };
    // The passes are sound only if all writes were parsed.
    let all = budget.stopped().is_none()
        && case.gather(&mut findings, budget)
        && case.streams(&mut findings, budget)
        && case.exchanges(&mut findings, budget)
        && case.time(&mut findings, budget)
        && case.orders(options, &mut findings, budget);
    let mut doubt = all.then(|| case.doubt()).flatten();
    let unordered = AnomalyKind::NoSerialOrder(Evidence::Realtime);
    if all && findings.is_empty() && options.forbids(unordered) {
        match placing::order(&case, budget) {
            Order::None => findings.add(unordered, || placing::explain(&case, budget.bounds())),
            Order::Undecided if budget.stopped().is_none() => {
                let why =
                    "search limit reached: too many writes have no revision. Record `rev` on every write";
                doubt.get_or_insert_with(|| why.to_owned());
            }
            Order::Found | Order::Undecided => {}
        }
    }
    let frame = Frame {
        doubt,
        ..Frame::without_graph(history, "watch", options, budget)
    };
    let describe = |id: OpId| describe_operation(history.operation(id));
    Ok(TransactionAnalysis::new(frame, findings, describe))
}

/// Rejects the same malformed histories as [`check`].
pub(in crate::transactions) fn validate(history: &History) -> Result<(), HistoryError> {
    let mut budget = WorkBudget::new(Bounds::default());
    writes(history, &mut budget)?;
    watches(history, &mut budget).map(|_| ())
}

/// Describes an operation. A watch's changes are only counted, since there may be many.
fn describe_operation(operation: Operation<'_>) -> String {
    match (operation.f(), operation.output().as_list()) {
        ("watch", Some(changes)) => format!("watch {}: {} changes", operation.input(), changes.len()),
        (f, _) => format!("{f} {}", operation.output()),
    }
}

/// A reported change: revision, key and value.
type Change = (i64, Value, Value);

/// A successful watch.
struct Watch {
    by: OpId,
    from: i64,
    changes: Vec<Change>,
}

impl Watch {
    /// The revision up to which the watch must be complete.
    fn until(&self) -> i64 {
        self.changes
            .iter()
            .map(|(rev, ..)| *rev)
            .fold(self.from, i64::max)
    }
}

/// A change by its key and value.
type Written = (Value, Value);

struct Case<'a> {
    history: &'a History,
    /// The writer of each key and value.
    writes: FxHashMap<Written, OpId>,
    watches: Vec<Watch>,
    /// By revision and key, the value written and the operation that reported it.
    changes: BTreeMap<(i64, Value), (Value, OpId)>,
    /// By key and value, the revision and the operation that reported it.
    revisions: FxHashMap<Written, (i64, OpId)>,
}

fn function(operation: Operation<'_>) -> Result<Option<Function>, HistoryError> {
    match (operation.f(), Function::named(operation.f())) {
        ("watch", _) => Ok(None),
        (_, Some(function @ (Function::Get | Function::Set | Function::Cas))) => Ok(Some(function)),
        _ => Err(operation.unknown_function("watch", "watch, get, set, cas")),
    }
}

/// Maps each written key and value to its operation.
fn writes(history: &History, budget: &mut WorkBudget) -> Result<FxHashMap<Written, OpId>, HistoryError> {
    let mut writes = FxHashMap::default();
    for operation in history.operations() {
        if !budget.goes_on(1) {
            break;
        }
        let input = operation.input();
        let value = match function(operation)? {
            Some(Function::Set) => input.clone(),
            Some(Function::Cas) if operation.asked_rev().is_some() => {
                let flaw = "model watch does not support cas by revision; compare values instead, or remove the \
                     watches and use model kv";
                return Err(operation.refuse(flaw));
            }
            Some(Function::Cas) => match input.as_list() {
                Some([_, new]) => new.clone(),
                _ => return Err(operation.wrong_value("a pair [expected, new]", &input)),
            },
            _ => continue,
        };
        if value.is_nil() {
            let wanted = "a value other than null, which stands for an unwritten key";
            return Err(operation.wrong_value(wanted, &input));
        }
        let key = operation.key().unwrap_or_default();
        let id = operation.id();
        if let Some(first) = writes.insert((key.clone(), value.clone()), id) {
            let first = history.place(history.operation(first));
            return Err(operation.refuse(format!(
                "{value} is written to key {key} a second time (first in {first}); values must be unique \
                 per key, so that each change identifies its write"
            )));
        }
    }
    Ok(writes)
}

/// Parses the successful watches.
fn watches(history: &History, budget: &mut WorkBudget) -> Result<Vec<Watch>, HistoryError> {
    let mut watches = Vec::new();
    let answered = |operation: &Operation<'_>| operation.f() == "watch" && operation.outcome() == Outcome::Ok;
    for operation in history.operations().filter(answered) {
        let (input, output) = (operation.input(), operation.output());
        let change = |entry: &Value| match entry.as_list() {
            Some([rev, key, value]) => Some((rev.as_int()?, key.clone(), value.clone())),
            _ => None,
        };
        let Some(from) = input.field("from").and_then(Value::as_int) else {
            let wanted = "the revision to start after, such as {\"from\": 7}";
            return Err(operation.wrong_value(wanted, &input));
        };
        let changes: Option<Vec<Change>> = output
            .as_list()
            .and_then(|changes| changes.iter().map(change).collect());
        let Some(changes) = changes else {
            let wanted = "changes, such as [[8, \"k1\", 3]]: revision, key and value of each";
            return Err(operation.wrong_value(wanted, &output));
        };
        if !budget.goes_on(1 + changes.len()) {
            break;
        }
        watches.push(Watch {
            by: operation.id(),
            from,
            changes,
        });
    }
    Ok(watches)
}

impl Case<'_> {
    /// Collects all reported changes and finds contradictions between them. Like every pass, returns whether
    /// it finished within the limits.
    fn gather(&mut self, findings: &mut Findings, budget: &mut WorkBudget) -> bool {
        let mut reported: Vec<(Change, OpId)> = Vec::new();
        for (written, &by) in &self.writes {
            let operation = self.history.operation(by);
            if let (Outcome::Ok, Some(rev)) = (operation.outcome(), operation.told_rev()) {
                reported.push(((rev, written.0.clone(), written.1.clone()), by));
            }
        }
        // Sort, so that the output does not depend on hash order.
        reported.sort();
        for watch in &self.watches {
            if !budget.goes_on(watch.changes.len()) {
                return false;
            }
            reported.extend(watch.changes.iter().map(|change| (change.clone(), watch.by)));
        }
        for ((rev, key, value), by) in reported {
            if !budget.goes_on(1) {
                return false;
            }
            let first = self
                .changes
                .entry((rev, key.clone()))
                .or_insert_with(|| (value.clone(), by));
            if first.0 != value {
                let (other, reporter) = first.clone();
                findings.add(AnomalyKind::WatchDisagreement, || {
                    let sentence = format!(
                        "T{by} reports that key {key} became {value} at revision {rev}, T{reporter} that it became \
                         {other}");
                    Finding::new(Some(key.clone()), sentence, vec![reporter, by])
                });
                continue;
            }
            let known = self.revisions.entry((key.clone(), value.clone()));
            let (other, reporter) = *known.or_insert((rev, by));
            if other != rev {
                findings.add(AnomalyKind::WatchDuplicate, || {
                    let earlier = (other, key.clone(), value.clone());
                    let mut own = self.watches.iter().filter(|watch| watch.by == by);
                    // If one watch reported both revisions, it shows the anomaly alone.
                    let (also, reporters) = match own.any(|watch| watch.changes.contains(&earlier)) {
                        true => ("and".to_owned(), vec![by]),
                        false => (format!("T{reporter} that it did so"), vec![reporter, by]),
                    };
                    let sentence = format!(
                        "T{by} reports that key {key} became {value} at revision {rev}, {also} at revision \
                         {other}; it was written once"
                    );
                    Finding::new(Some(key.clone()), sentence, reporters)
                });
            }
        }
        true
    }

    /// Checks each watch on its own and against all known changes.
    fn streams(&self, findings: &mut Findings, budget: &mut WorkBudget) -> bool {
        for watch in &self.watches {
            if !budget.goes_on(1 + 2 * watch.changes.len()) || !self.sequence(watch, findings, budget) {
                return false;
            }
            self.causes(watch, findings);
            let mut reported: Vec<(i64, &Value)> =
                watch.changes.iter().map(|(rev, key, _)| (*rev, key)).collect();
            reported.sort_unstable();
            let range = (watch.from.saturating_add(1), Value::Nil)..;
            let until = watch.until();
            let owed = self
                .changes
                .range(range)
                .take_while(|((rev, _), _)| *rev <= until);
            for ((rev, key), (value, reporter)) in owed {
                if !budget.goes_on(1) {
                    return false;
                }
                if reported.binary_search(&(*rev, key)).is_err() {
                    findings.add(AnomalyKind::WatchGap, || {
                        let sentence = format!(
                            "T{} watched from revision {} and reported changes up to {until}, but not that \
                             key {key} became {value} at revision {rev}, as T{reporter} reports",
                            watch.by, watch.from
                        );
                        Finding::new(Some(key.clone()), sentence, vec![*reporter, watch.by])
                    });
                }
            }
        }
        true
    }

    /// Checks that the revisions of a watch increase.
    fn sequence(&self, watch: &Watch, findings: &mut Findings, budget: &mut WorkBudget) -> bool {
        let by = watch.by;
        let mut last = watch.from;
        // One watch can repeat thousands of changes. Keep only one example of each kind per watch, so that the examples
        // cover other watches too.
        let mut reported = BTreeSet::new();
        for (place, (rev, key, value)) in watch.changes.iter().enumerate() {
            let earlier = watch.changes[..place].iter().rev();
            let mut looked_at = 1;
            let again = earlier
                .take_while(|(earlier, ..)| earlier >= rev)
                .inspect(|_| looked_at += 1)
                .any(|(earlier, other, _)| earlier == rev && other == key);
            if !budget.goes_on(looked_at) {
                return false;
            }
            let mut report = |kind: AnomalyKind, why: std::fmt::Arguments<'_>| {
                if !reported.insert(kind) {
                    return findings.count(kind);
                }
                findings.add(kind, || {
                    let sentence =
                        format!("T{by} reported that key {key} became {value} at revision {rev} {why}");
                    Finding::new(Some(key.clone()), sentence, vec![by])
                });
            };
            if again {
                report(AnomalyKind::WatchDuplicate, format_args!("twice"));
            } else if *rev <= watch.from {
                report(
                    AnomalyKind::WatchDuplicate,
                    format_args!("although it watched from revision {}", watch.from),
                );
            } else if *rev < last {
                report(
                    AnomalyKind::WatchOrder,
                    format_args!("after one at revision {last}"),
                );
            }
            last = last.max(*rev);
        }
        true
    }

    /// Checks that every change comes from a write, and that each cas follows the value that it expected.
    fn causes(&self, watch: &Watch, findings: &mut Findings) {
        let watch_op = self.history.operation(watch.by);
        let mut before: FxHashMap<&Value, &Value> = FxHashMap::default();
        for (rev, key, value) in &watch.changes {
            let cause = self.writes.get(&(key.clone(), value.clone()));
            let write = cause.map(|by| self.history.operation(*by));
            let garbage = baseless(watch_op, write);
            let involved = || cause.into_iter().copied().chain([watch.by]).collect();
            if let Some((kind, why)) = garbage {
                findings.add(kind, || {
                    let sentence = format!(
                        "T{} reported that key {key} became {value} at revision {rev}, {why}",
                        watch.by
                    );
                    Finding::new(Some(key.clone()), sentence, involved())
                });
            }
            let cas = write.filter(|write| Function::named(write.f()) == Some(Function::Cas));
            let expected = cas.and_then(|cas| Some(cas.input().as_list()?.first()?.clone()));
            if let (Some(expected), Some(found)) = (expected, before.insert(key, value))
                && expected != *found
            {
                findings.add(AnomalyKind::WatchDisagreement, || {
                    let sentence = format!(
                        "T{} reported that a cas of key {key} from {expected} to {value} came right after \
                         {found} at revision {rev}",
                        watch.by
                    );
                    Finding::new(Some(key.clone()), sentence, involved())
                });
            }
        }
    }

    /// Checks, by the reported revisions, that no other change of its key lies between a cas and the value
    /// that it expected.
    fn exchanges(&self, findings: &mut Findings, budget: &mut WorkBudget) -> bool {
        let mut by_key: FxHashMap<&Value, Vec<(i64, &Value, OpId)>> = FxHashMap::default();
        if !budget.goes_on(self.changes.len()) {
            return false;
        }
        for ((rev, key), (value, reporter)) in &self.changes {
            by_key.entry(key).or_default().push((*rev, value, *reporter));
        }
        for operation in self.history.operations() {
            if !budget.goes_on(1) {
                return false;
            }
            let is_cas = Function::named(operation.f()) == Some(Function::Cas);
            let (key, input) = (operation.key().unwrap_or_default(), operation.input());
            let Some([expected, new]) = input
                .as_list()
                .filter(|_| is_cas && operation.outcome() != Outcome::Fail)
            else {
                continue;
            };
            let known = |value: &Value| self.revisions.get(&(key.clone(), value.clone())).copied();
            let found = match expected {
                Value::Nil => Some((NOTHING, operation.id())),
                expected => known(expected),
            };
            let (Some((rev, reporter)), Some((found, also))) = (known(new), found) else {
                continue;
            };
            let of_key = by_key.get(&key).map_or(&[][..], Vec::as_slice);
            let before = of_key[..of_key.partition_point(|(other, ..)| *other < rev)].last();
            // It is a violation if the expected value was written later or had been overwritten.
            let replaced = before.filter(|(other, ..)| *other > found);
            if found < rev && replaced.is_none() {
                continue;
            }
            findings.add(AnomalyKind::WatchDisagreement, || {
                let what = format!(
                    "T{} found {expected} in key {key} and made it {new} at revision {rev}, but",
                    operation.id()
                );
                let (why, by) = match replaced {
                    Some((at, value, by)) => {
                        (format!("T{by} reports that it had become {value} at {at}"), *by)
                    }
                    None => (
                        format!("T{also} reports that it became {expected} only at {found}"),
                        also,
                    ),
                };
                let mut involved = vec![operation.id(), reporter, also, by];
                involved.cold_sort();
                involved.dedup();
                Finding::new(Some(key.clone()), format!("{what} {why}"), involved)
            });
        }
        true
    }

    /// Checks that revisions agree with real time.
    fn time(&self, findings: &mut Findings, budget: &mut WorkBudget) -> bool {
        let mut seen = Vec::new();
        let revision = |key: &Value, value: &Value| match value {
            Value::Nil => Some(NOTHING),
            value => self
                .revisions
                .get(&(key.clone(), value.clone()))
                .map(|(rev, _)| *rev),
        };
        for operation in self.history.operations() {
            // The entries collected here are scanned and sorted twice.
            if !budget.goes_on(4) {
                return false;
            }
            let key = operation.key().unwrap_or_default();
            let input = operation.input();
            let (saw, written) = match (Function::named(operation.f()), operation.outcome()) {
                (Some(Function::Get), Outcome::Ok) => (Some(operation.output()), None),
                (Some(Function::Cas), Outcome::Fail) if operation.error() == Some("mismatch") => {
                    (operation.current(), None)
                }
                (Some(Function::Set), Outcome::Ok | Outcome::Info) => (None, Some(input.clone())),
                (Some(Function::Cas), Outcome::Ok | Outcome::Info) => {
                    (None, input.as_list().and_then(<[Value]>::last).cloned())
                }
                _ => (None, None),
            };
            let replaced = match (Function::named(operation.f()), operation.outcome()) {
                (Some(Function::Cas), Outcome::Ok) => input.as_list().and_then(<[Value]>::first),
                _ => None,
            };
            if let Some(saw) = saw.as_ref().or(replaced) {
                self.read(operation, &key, saw, findings);
            }
            let writes = written.is_some();
            let first = saw.as_ref().filter(|saw| self.is_first(&key, saw)).map(|_| FIRST);
            let at = saw.or(written).and_then(|value| revision(&key, &value));
            if let Some(at) = at.or(first) {
                seen.push(Seen::new(operation, key, at, writes));
            }
        }
        for watch in &self.watches {
            if !budget.goes_on(1 + watch.changes.len()) {
                return false;
            }
            let mut last: BTreeMap<&Value, i64> = BTreeMap::new();
            for (rev, key, _) in &watch.changes {
                let at = last.entry(key).or_insert(*rev);
                *at = (*at).max(*rev);
            }
            // A watch may lag, so it is not checked for staleness. But the changes that it reported have happened, so
            // later operations must see them.
            let latest = last.into_iter().map(|(key, rev)| {
                Seen::new(self.history.operation(watch.by), key.clone(), rev, false).telling()
            });
            seen.extend(latest);
        }
        Passed::check(&seen, |earlier, later| {
            let (kind, what) = match later.writes {
                true => (AnomalyKind::RevisionOrder, "took effect"),
                false => (AnomalyKind::StaleRead, "saw what was written"),
            };
            findings.add(kind, || {
                let position = |at: i64| match at {
                    NOTHING => "before anything was written".to_owned(),
                    FIRST => "before all other writes, by a cas from null".to_owned(),
                    rev => format!("at revision {rev}"),
                };
                let sentence = format!(
                    "T{} of key {} {what} {}, but T{}, which had completed before it was invoked, shows \
                     what was written {}. This also rests on the revisions that writes and watches reported",
                    later.by,
                    later.key,
                    position(later.at),
                    earlier.by,
                    position(earlier.at)
                );
                Finding::new(Some(later.key.clone()), sentence, vec![earlier.by, later.by])
            });
        });
        // Revisions are global, so a write must have a higher revision than any seen before it began, on any
        // key.
        let of_all = |mut seen: Seen| {
            seen.key = Value::Nil;
            if seen.writes { seen } else { seen.telling() }
        };
        let all: Vec<Seen> = seen.into_iter().map(of_all).collect();
        Passed::check(&all, |earlier, later| {
            findings.add(AnomalyKind::RevisionOrder, || {
                let shows = if earlier.writes {
                    ""
                } else {
                    "shows what was written "
                };
                let sentence = format!(
                    "T{} took effect at revision {}, but T{}, which had completed before it was invoked, \
                     {shows}at revision {}",
                    later.by, later.at, earlier.by, earlier.at
                );
                Finding::new(None, sentence, vec![earlier.by, later.by])
            });
        });
        true
    }

    /// Whether a cas from nil wrote the value. Keys are never deleted, so it is then the key's oldest value.
    fn is_first(&self, key: &Value, value: &Value) -> bool {
        let write = self.writes.get(&(key.clone(), value.clone()));
        let input = write.map(|by| self.history.operation(*by).input());
        let pair = input.as_ref().and_then(|input| input.as_list());
        matches!(pair, Some([Value::Nil, new]) if new == value)
    }

    /// Checks that the value read comes from a write that had been invoked and did not fail.
    fn read(&self, operation: Operation<'_>, key: &Value, saw: &Value, findings: &mut Findings) {
        if saw.is_nil() {
            return;
        }
        let cause = self.writes.get(&(key.clone(), saw.clone()));
        let write = cause.map(|by| self.history.operation(*by));
        let Some((kind, why)) = baseless(operation, write) else {
            return;
        };
        findings.add(kind, || {
            let involved = cause.into_iter().copied().chain([operation.id()]).collect();
            let sentence = format!("T{} read {saw} of key {key}, {why}", operation.id());
            Finding::new(Some(key.clone()), sentence, involved)
        });
    }

    /// Searches for violations that only an order of the operations shows, unless the history is already
    /// invalid. Returns whether it finished.
    fn orders(&self, options: &TransactionOptions, findings: &mut Findings, budget: &mut WorkBudget) -> bool {
        if findings.kinds().into_iter().any(|kind| options.forbids(kind)) {
            return true;
        }
        // Floors need consistent revisions, so they are checked only if nothing was found so far. The register check
        // ignores revisions and always runs.
        let agree = findings.is_empty();
        registers::check(self.history, options, findings, budget)
            && (!agree || floors::check(self, findings, budget))
    }

    /// Why the history is inconclusive about watches, if it is.
    fn doubt(&self) -> Option<String> {
        let reported: usize = self.watches.iter().map(|watch| watch.changes.len()).sum();
        if reported == 0 {
            return Some("no watch delivered any change".to_owned());
        }
        let mut spans: Vec<(i64, i64)> = self.watches.iter().map(|w| (w.from, w.until())).collect();
        spans.sort_unstable();
        let acknowledged: Vec<Operation<'_>> = self
            .writes
            .values()
            .map(|by| self.history.operation(*by))
            .filter(|write| write.outcome() == Outcome::Ok)
            .collect();
        let mut revisions: Vec<i64> = acknowledged.iter().filter_map(|write| write.told_rev()).collect();
        if revisions.is_empty() {
            return Some("no write reported its revision".to_owned());
        }
        revisions.sort_unstable();
        // `until` is the highest end among the spans that start below the current revision.
        let (mut covered, mut spans, mut until) = (0, spans.into_iter().peekable(), i64::MIN);
        for rev in &revisions {
            while let Some((_, end)) = spans.next_if(|(from, _)| from < rev) {
                until = until.max(end);
            }
            covered += usize::from(*rev <= until);
        }
        (covered * 2 < acknowledged.len()).then(|| {
            format!(
                "of {} acknowledged writes only {covered} happened while a watch was active",
                acknowledged.len()
            )
        })
    }
}

/// Why `shown_by` cannot have seen the value of `write`, or `None` if it can.
fn baseless(shown_by: Operation<'_>, write: Option<Operation<'_>>) -> Option<(AnomalyKind, String)> {
    let garbage = |why| Some((AnomalyKind::GarbageRead, why));
    match write {
        None => garbage("which no client wrote".to_owned()),
        Some(write) if write.outcome() == Outcome::Fail => {
            garbage(format!("but T{}, which writes it, failed", write.id()))
        }
        // A model that ignores real time may still order the write first.
        Some(write) if shown_by.precedes(write) => Some((
            AnomalyKind::RevisionOrder,
            format!("before T{}, which writes it, was invoked", write.id()),
        )),
        Some(_) => None,
    }
}
