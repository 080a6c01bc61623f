//! Verifies results of the watch model.
//!
//! An anomaly is verified from the operations that it names; every written value identifies its writer. A
//! valid verdict is verified by sweeping the history in time order, tracking what each later operation must
//! see.

mod implied;
mod orders;

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::FxHashMap;

use super::cases::ClaimedCase;
use crate::history::{History, NEVER, OpId, Operation, Outcome, Value};
use crate::model::Function;
use crate::proof::outcome::Fault;
use crate::sort::ColdSort;
use crate::verdict::{AnomalyKind, Evidence};
use implied::Silence;

/// An operation's report that a key got a value at a revision.
struct Change {
    by: OpId,
    rev: i64,
    key: Value,
    value: Value,
}

/// A successful watch.
struct Watch {
    by: OpId,
    from: i64,
    changes: Vec<(i64, Value, Value)>,
}

/// What an operation shows of one key.
struct Sight {
    by: OpId,
    key: Value,
    /// The revision that it saw or wrote; `UNWRITTEN` if it saw no value.
    rev: i64,
    writes: bool,
    /// Whether it may lag, as a watch can. It then proves only that the write had happened.
    late: bool,
}

/// The revision of a key that has not been written.
const UNWRITTEN: i64 = i64::MIN;
/// The revision assumed for a value written by a cas that expected nil. Keys are never deleted, so it is the
/// key's oldest.
const OLDEST: i64 = i64::MIN + 1;

/// The writes, watches and reported changes of a history.
pub(super) struct Streams<'a> {
    history: &'a History,
    writers: FxHashMap<(Value, Value), OpId>,
    watches: BTreeMap<OpId, Watch>,
    /// The changes reported by watches and by acknowledged writes.
    changes: Vec<Change>,
    /// The revisions reported for each key and value.
    revisions: FxHashMap<(Value, Value), BTreeSet<i64>>,
}

/// The value that an operation wrote or tried to write.
fn written(operation: Operation<'_>) -> Option<Value> {
    match Function::named(operation.f())? {
        Function::Set => Some(operation.input()),
        Function::Cas => Some(operation.input().as_list()?.last()?.clone()),
        _ => None,
    }
}

/// What a single operation saw.
fn saw(operation: Operation<'_>) -> Option<Value> {
    match (Function::named(operation.f())?, operation.outcome()) {
        (Function::Get, Outcome::Ok) => Some(operation.output()),
        (Function::Cas, Outcome::Fail) if operation.error() == Some("mismatch") => operation.current(),
        _ => None,
    }
}

fn expected(operation: Operation<'_>) -> Option<Value> {
    match Function::named(operation.f())? {
        Function::Cas => Some(operation.input().as_list()?.first()?.clone()),
        _ => None,
    }
}

/// The value that an operation saw or, for a successful cas, replaced.
fn found(operation: Operation<'_>) -> Option<Value> {
    let replaced = expected(operation).filter(|_| operation.outcome() == Outcome::Ok);
    saw(operation).or(replaced).filter(|value| !value.is_nil())
}

fn watch(operation: Operation<'_>) -> Option<Watch> {
    if operation.f() != "watch" || operation.outcome() != Outcome::Ok {
        return None;
    }
    let from = operation.input().field("from")?.as_int()?;
    let change = |entry: &Value| match entry.as_list()? {
        [rev, key, value] => Some((rev.as_int()?, key.clone(), value.clone())),
        _ => None,
    };
    Some(Watch {
        by: operation.id(),
        from,
        changes: operation
            .output()
            .as_list()?
            .iter()
            .map(change)
            .collect::<Option<_>>()?,
    })
}

impl Watch {
    fn until(&self) -> i64 {
        self.changes
            .iter()
            .fold(self.from, |until, (rev, ..)| until.max(*rev))
    }

    fn tells(&self, rev: i64, key: &Value) -> usize {
        let same = |entry: &&(i64, Value, Value)| entry.0 == rev && entry.1 == *key;
        self.changes.iter().filter(same).count()
    }
}

impl<'a> Streams<'a> {
    pub(super) fn of(history: &'a History) -> Streams<'a> {
        let mut streams = Streams {
            history,
            writers: FxHashMap::default(),
            watches: BTreeMap::new(),
            changes: Vec::new(),
            revisions: FxHashMap::default(),
        };
        for operation in history.operations() {
            let by = operation.id();
            let key = operation.key().unwrap_or_default();
            if let Some(value) = written(operation) {
                streams.writers.insert((key.clone(), value.clone()), by);
                if let (Outcome::Ok, Some(rev)) = (operation.outcome(), operation.told_rev()) {
                    streams.changes.push(Change { by, rev, key, value });
                }
            }
            if let Some(watch) = watch(operation) {
                let reported = watch.changes.iter().cloned();
                let reported = reported.map(|(rev, key, value)| Change { by, rev, key, value });
                streams.changes.extend(reported);
                streams.watches.insert(by, watch);
            }
        }
        for change in &streams.changes {
            let written = (change.key.clone(), change.value.clone());
            streams.revisions.entry(written).or_default().insert(change.rev);
        }
        streams
    }

    fn before(&self, one: OpId, other: OpId) -> bool {
        let completed = self.history.operation(one).end();
        completed != NEVER && completed < self.history.operation(other).start()
    }

    /// What an operation shows: one entry for each reported revision of a value that it saw or wrote.
    fn sights(&self, by: OpId) -> Vec<Sight> {
        let operation = self.history.operation(by);
        if let Some(watch) = self.watches.get(&by) {
            let reported = watch.changes.iter().map(|(rev, key, _)| Sight {
                by,
                key: key.clone(),
                rev: *rev,
                writes: false,
                late: true,
            });
            return reported.collect();
        }
        let key = operation.key().unwrap_or_default();
        let wrote = written(operation).filter(|_| operation.outcome() != Outcome::Fail);
        let writes = wrote.is_some();
        let revisions: Vec<i64> = match wrote.or_else(|| saw(operation)) {
            None => Vec::new(),
            Some(Value::Nil) => vec![UNWRITTEN],
            Some(value) => {
                let written = (key.clone(), value);
                let writer = self.writers.get(&written).map(|by| self.history.operation(*by));
                match self.revisions.get(&written) {
                    Some(revs) => revs.iter().copied().collect(),
                    None if !writes && writer.and_then(expected) == Some(Value::Nil) => vec![OLDEST],
                    None => Vec::new(),
                }
            }
        };
        let sight = |rev| Sight {
            by,
            key: key.clone(),
            rev,
            writes,
            late: false,
        };
        revisions.into_iter().map(sight).collect()
    }

    /// Whether the value has no writer, or its write failed.
    fn is_garbage(&self, key: &Value, value: &Value) -> bool {
        let writer = self.writers.get(&(key.clone(), value.clone()));
        writer.is_none_or(|&writer| self.history.operation(writer).outcome() == Outcome::Fail)
    }

    /// Whether the value's write was invoked only after `by` completed.
    fn is_early(&self, key: &Value, value: &Value, by: OpId) -> bool {
        let writer = self.writers.get(&(key.clone(), value.clone()));
        writer.is_some_and(|&writer| self.before(by, writer))
    }

    /// Whether the value cannot have existed when `by` completed.
    fn is_baseless(&self, key: &Value, value: &Value, by: OpId) -> bool {
        self.is_garbage(key, value) || self.is_early(key, value, by)
    }

    /// Whether the watch shows a cas, among those that `counts` accepts, following a value other than the one
    /// it expected.
    fn is_mistaken(&self, watch: &Watch, key: &Value, counts: impl Fn(&OpId) -> bool) -> bool {
        let mut of_key = watch
            .changes
            .iter()
            .filter(|(_, changed_key, _)| changed_key == key);
        let Some((_, _, mut last)) = of_key.next().cloned() else {
            return false;
        };
        of_key.any(|(_, _, value)| {
            let found = std::mem::replace(&mut last, value.clone());
            let writer = self.writers.get(&(key.clone(), value.clone()));
            let expected = writer
                .filter(|by| counts(by))
                .and_then(|by| expected(self.history.operation(*by)));
            expected.is_some_and(|expected| expected != found)
        })
    }

    /// Whether the cas that made a change cannot have found its expected value, because that value was
    /// written later or had been overwritten.
    fn is_misplaced<'c>(&self, change: &Change, of_key: impl Iterator<Item = &'c Change> + Clone) -> bool {
        let writer = self.writers.get(&(change.key.clone(), change.value.clone()));
        let cas = writer.map(|by| self.history.operation(*by));
        let Some(expected) = cas
            .filter(|cas| cas.outcome() != Outcome::Fail)
            .and_then(expected)
        else {
            return false;
        };
        let at = match &expected {
            Value::Nil => Some(UNWRITTEN),
            expected => of_key
                .clone()
                .find(|other| other.value == *expected)
                .map(|other| other.rev),
        };
        let between = |from: i64| {
            of_key
                .clone()
                .any(|other| from < other.rev && other.rev < change.rev)
        };
        at.is_some_and(|at| at >= change.rev || between(at))
    }

    /// Whether `later` shows an older revision than it should, given that `earlier` completed before it
    /// began.
    fn is_behind(&self, earlier: &Sight, later: &Sight, across: bool) -> bool {
        let same = match across {
            true => later.writes,
            false => earlier.key == later.key,
        };
        let less = later.rev < earlier.rev || later.writes && later.rev == earlier.rev;
        same && less && !later.late && self.before(earlier.by, later.by)
    }

    /// Checks a case by the operations that it names.
    pub(super) fn check(&self, claimed: &ClaimedCase<'_>) -> Result<(), Fault> {
        let named = &claimed.named;
        let watches = || named.iter().filter_map(|by| self.watches.get(by));
        let changes = || self.changes.iter().filter(|change| named.contains(&change.by));
        let pair = |holds: &dyn Fn(&Change, &Change) -> bool| {
            changes().any(|one| changes().any(|other| holds(one, other)))
        };
        let about = |key: &Value| claimed.key.as_ref() == Some(key);
        let is_named = |by: &OpId| named.contains(by);
        // A write that came too late or failed is part of the anomaly, so the case must name it.
        let shown = |is_wrong: &dyn Fn(&Value, &Value, OpId) -> bool| {
            let wrong = |key: &Value, value: &Value, by: OpId| {
                let writer = self.writers.get(&(key.clone(), value.clone()));
                about(key) && writer.is_none_or(is_named) && is_wrong(key, value, by)
            };
            let reported = changes().filter(|change| self.watches.contains_key(&change.by));
            let mut reported = reported.map(|change| wrong(&change.key, &change.value, change.by));
            reported.any(|wrong| wrong)
                || named.iter().any(|&by| {
                    let operation = self.history.operation(by);
                    let key = operation.key().unwrap_or_default();
                    found(operation).is_some_and(|value| wrong(&key, &value, by))
                })
        };
        let behind = |writes: bool, across: bool| {
            let sights: Vec<Sight> = named.iter().flat_map(|&by| self.sights(by)).collect();
            let later = sights
                .iter()
                .filter(|later| later.writes == writes && (across || about(&later.key)));
            later
                .into_iter()
                .any(|later| sights.iter().any(|one| self.is_behind(one, later, across)))
        };
        let holds = match claimed.kind {
            AnomalyKind::WatchDisagreement => {
                pair(&|one, other| {
                    about(&one.key)
                        && (one.rev, &one.key) == (other.rev, &other.key)
                        && one.value != other.value
                }) || watches().any(|watch| {
                    claimed
                        .key
                        .as_ref()
                        .is_some_and(|key| self.is_mistaken(watch, key, is_named))
                }) || changes().any(|change| {
                    let writer = self.writers.get(&(change.key.clone(), change.value.clone()));
                    let of_key = changes().filter(|other| about(&other.key));
                    about(&change.key) && writer.is_some_and(is_named) && self.is_misplaced(change, of_key)
                })
            }
            AnomalyKind::WatchDuplicate => {
                let again = |watch: &Watch| {
                    let of_key = watch.changes.iter().filter(|(_, key, _)| about(key));
                    let mut of_key = of_key;
                    of_key.any(|(rev, key, _)| *rev <= watch.from || watch.tells(*rev, key) > 1)
                };
                watches().any(again)
                    || pair(&|one, other| {
                        about(&one.key)
                            && (&one.key, &one.value) == (&other.key, &other.value)
                            && one.rev != other.rev
                    })
            }
            AnomalyKind::WatchGap => watches().any(|watch| {
                changes().any(|change| {
                    about(&change.key)
                        && change.rev > watch.from
                        && change.rev <= watch.until()
                        && watch.tells(change.rev, &change.key) == 0
                })
            }),
            AnomalyKind::WatchOrder => watches().any(|watch| {
                let mut last = watch.from;
                watch.changes.iter().any(|(rev, key, _)| {
                    let back = *rev < last && about(key);
                    last = last.max(*rev);
                    back
                })
            }),
            AnomalyKind::GarbageRead => shown(&|key, value, _| self.is_garbage(key, value)),
            AnomalyKind::StaleRead => behind(false, false),
            AnomalyKind::RevisionOrder => {
                behind(true, claimed.key.is_none()) || shown(&|key, value, by| self.is_early(key, value, by))
            }
            AnomalyKind::NoSerialOrder(Evidence::Realtime)
            | AnomalyKind::NoSnapshotOrder(Evidence::Realtime) => {
                let of_key = |&op: &OpId| self.history.operation(op).key() == claimed.key;
                let of_all = claimed.key.is_none() && matches!(claimed.kind, AnomalyKind::NoSerialOrder(_));
                named.iter().all(of_key) && self.is_no_register(named)
                    || of_all && self.has_order(|op| named.contains(&op)) == Some(false)
            }
            _ => false,
        };
        claimed.confirm(holds || self.implies(claimed))
    }

    /// Whether a case follows from the revisions that must have preceded each of its operations.
    fn implies(&self, claimed: &ClaimedCase<'_>) -> bool {
        let misplaced = |silence| {
            let mut all = self.misplaced(|op| claimed.named.contains(&op), silence);
            all.retain(|&(op, _)| claimed.key == Some(self.history.operation(op).key().unwrap_or_default()));
            all
        };
        match claimed.kind {
            AnomalyKind::WatchGap => misplaced(Silence::Counts) != misplaced(Silence::Ignored),
            kind => misplaced(Silence::Ignored)
                .iter()
                .any(|&(_, found)| found == kind),
        }
    }

    /// Checks the whole history. Returns the number of changes that watches reported, or the first invalid
    /// operation and the reason.
    pub(super) fn verify(&self) -> Result<usize, (OpId, String)> {
        let mut known: BTreeMap<(i64, &Value), &Value> = BTreeMap::new();
        for Change { by, rev, key, value } in &self.changes {
            if *known.entry((*rev, key)).or_insert(value) != value {
                return Err((*by, format!("key {key} has two values at revision {rev}")));
            }
            if self.revisions[&(key.clone(), value.clone())].len() > 1 {
                return Err((*by, format!("{value} of key {key} is reported at two revisions")));
            }
        }
        self.verify_exchanges(&known)?;
        for watch in self.watches.values() {
            self.verify_watch(watch, &known)
                .map_err(|problem| (watch.by, problem))?;
        }
        self.verify_time()?;
        if let Some(&(op, _)) = self.misplaced(|_| true, Silence::Counts).first() {
            return Err((op, "it fits nowhere in the order of revisions".to_owned()));
        }
        Ok(self.watches.values().map(|watch| watch.changes.len()).sum())
    }

    /// Checks that each cas directly follows the value that it expected, if that value's revision is known.
    fn verify_exchanges(&self, known: &BTreeMap<(i64, &Value), &Value>) -> Result<(), (OpId, String)> {
        let mut last: FxHashMap<&Value, i64> = FxHashMap::default();
        for (&(rev, key), &value) in known {
            let before = last.insert(key, rev);
            let writer = self.writers.get(&(key.clone(), value.clone()));
            let cas = writer.map(|by| self.history.operation(*by));
            let cas = cas.filter(|cas| cas.outcome() != Outcome::Fail);
            let Some((cas, expected)) = cas.and_then(|cas| Some((cas, expected(cas)?))) else {
                continue;
            };
            let at = match expected {
                Value::Nil => Some(UNWRITTEN),
                expected => self
                    .revisions
                    .get(&(key.clone(), expected))
                    .and_then(|revs| revs.first().copied()),
            };
            if at.is_some_and(|at| at >= rev || before.is_some_and(|before| before > at)) {
                return Err((
                    cas.id(),
                    format!("key {key} did not hold what it expected at revision {rev}"),
                ));
            }
        }
        Ok(())
    }

    fn verify_watch(&self, watch: &Watch, known: &BTreeMap<(i64, &Value), &Value>) -> Result<(), String> {
        let reported: BTreeSet<(i64, &Value)> =
            watch.changes.iter().map(|(rev, key, _)| (*rev, key)).collect();
        if reported.len() < watch.changes.len() || reported.first().is_some_and(|(rev, _)| *rev <= watch.from)
        {
            return Err("it delivers a change twice".to_owned());
        }
        if !watch.changes.is_sorted_by_key(|(rev, ..)| *rev) {
            return Err("it delivers changes out of order".to_owned());
        }
        let owed = known.range((watch.from.saturating_add(1), &Value::Nil)..);
        let missing = owed
            .map(|(place, _)| place)
            .take_while(|(rev, _)| *rev <= watch.until())
            .find(|place| !reported.contains(*place));
        if let Some((rev, key)) = missing {
            return Err(format!("it skips revision {rev} of key {key}"));
        }
        for (_, key, value) in &watch.changes {
            if self.is_baseless(key, value, watch.by) {
                return Err(format!("no client had written {value} to key {key}"));
            }
        }
        let keys: BTreeSet<&Value> = watch.changes.iter().map(|(_, key, _)| key).collect();
        match keys
            .into_iter()
            .find(|key| self.is_mistaken(watch, key, |_| true))
        {
            Some(key) => Err(format!(
                "a cas of key {key} follows a value other than the one it expected"
            )),
            None => Ok(()),
        }
    }

    /// Checks real-time order: an operation must see, or write a higher revision than, everything that
    /// completed before it began.
    fn verify_time(&self) -> Result<(), (OpId, String)> {
        let mut moments: Vec<(u32, bool, OpId)> = Vec::new();
        for operation in self.history.operations() {
            let record = operation.record();
            moments.push((record.invoked, false, operation.id()));
            if record.completed != NEVER {
                moments.push((record.completed, true, operation.id()));
            }
            let value = found(operation);
            let key = operation.key().unwrap_or_default();
            if let Some(value) = value.filter(|value| self.is_baseless(&key, value, operation.id())) {
                return Err((
                    operation.id(),
                    format!("no client had written {value} to key {key}"),
                ));
            }
        }
        moments.cold_sort();
        let mut seen: FxHashMap<Value, i64> = FxHashMap::default();
        let mut newest = UNWRITTEN;
        for (_, completes, by) in moments {
            for sight in self.sights(by) {
                if completes {
                    let most = seen.entry(sight.key).or_insert(sight.rev);
                    *most = sight.rev.max(*most);
                    newest = newest.max(sight.rev);
                    continue;
                }
                let least = seen.get(&sight.key).copied();
                let behind = |least: i64| sight.rev < least || sight.writes && sight.rev == least;
                if !sight.late && least.is_some_and(behind) {
                    return Err((
                        by,
                        format!("it misses a completed operation on key {}", sight.key),
                    ));
                }
                if sight.writes && newest != UNWRITTEN && sight.rev <= newest {
                    return Err((
                        by,
                        "its revision is no higher than one that had completed".to_owned(),
                    ));
                }
            }
        }
        Ok(())
    }
}
