//! Every wrong read of the registers and collections of a history. The checker stops at the first of each key, so a
//! known bug would hide the others.

use std::collections::BTreeSet;

use checker::history::{History, Nanos, Operation, Outcome, Value};

use crate::analysis::fates::{Fate, missed_writes};
use crate::analysis::summary::Conduct;
use crate::analysis::timeline::{Injection, Timeline};
use crate::analysis::versions::{Key, Read, keys};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wrong {
    Lost,
    Diverged,
    Unwritten,
    FailedWrite,
    Duplicate,
    Stale,
    /// The missed write was overwritten before a read showed whether it still existed.
    StaleOrLost,
}

impl Wrong {
    /// The anomalies that it can be.
    pub(super) fn names(self) -> &'static [&'static str] {
        match self {
            Self::Lost => &["lost-write"],
            Self::Diverged => &["divergence"],
            Self::Unwritten => &["phantom-value", "read-from-the-future"],
            Self::FailedWrite => &["failed-write-visible"],
            Self::Duplicate => &["duplicate"],
            Self::Stale => &["stale-read"],
            Self::StaleOrLost => &["stale-read", "missing-write", "lost-write", "divergence"],
        }
    }
}

/// Reads that are wrong for one reason.
pub(super) struct WrongReads<'a> {
    pub(super) wrong: Wrong,
    pub(super) reads: Vec<Operation<'a>>,
    /// When the proof begins and ends.
    pub(super) between: [Nanos; 2],
}

/// The worst come first. Without a promise of `real_time` order, a stale read is not wrong.
pub(super) fn wrong_reads<'a>(
    history: &'a History,
    conduct: &Conduct,
    real_time: bool,
) -> Vec<WrongReads<'a>> {
    // A lease deletes its keys without an operation.
    let settings = history
        .header()
        .other
        .get("settings")
        .and_then(|it| it.as_array());
    if settings.is_some_and(|it| it.contains(&serde_json::json!(["workload", "lease"]))) {
        return Vec::new();
    }
    let (timeline, keys) = (Timeline::of(history, conduct), keys(history));
    let mut all = Vec::new();
    let mut add = |wrong, from, shown_by: Operation<'a>, reads| {
        let between = [from, shown_by.completed_at().unwrap_or(from)];
        all.push(WrongReads {
            wrong,
            reads,
            between,
        });
    };
    for missed in missed_writes(history, &timeline, conduct, real_time) {
        let wrong = match missed.fate {
            Fate::Lost => Wrong::Lost,
            Fate::Diverged => Wrong::Diverged,
            Fate::Hidden => Wrong::Stale,
            Fate::Undecided => Wrong::StaleOrLost,
        };
        add(wrong, missed.write.invoked_at(), missed.first_miss, missed.misses);
    }
    let outages = (timeline.faults.iter())
        .filter(|it| real_time && it.stops_nodes() && timeline.is_majority(it.nodes.len()));
    for (from, reads) in rollbacks(&keys, &Vec::from_iter(outages)) {
        add(Wrong::Lost, from, reads[0], reads);
    }
    let failed = history.operations().filter(|it| it.outcome() == Outcome::Fail);
    let failed = BTreeSet::from_iter(failed.filter_map(|it| Some((it.key(), elements(it.input()).pop()?))));
    for key in &keys {
        for Read {
            operation, sources, ..
        } in &key.reads
        {
            let returned = match operation.f() {
                "get" | "read" => operation.output(),
                _ => operation.current().unwrap_or_default(),
            };
            let values = elements(returned);
            let distinct = BTreeSet::from_iter(&values).len();
            let has_failed = |value: &Value| failed.contains(&(operation.key(), value.clone()));
            let wrong = match distinct > sources.len() {
                _ if !key.is_collection && !sources.is_empty() => continue,
                true if values.iter().any(has_failed) => Wrong::FailedWrite,
                true => Wrong::Unwritten,
                false if distinct < values.len() => Wrong::Duplicate,
                false => continue,
            };
            // The value may have been stored at any time since the key's first write.
            let first = key.writes.first().map_or(*operation, |it| it.operation);
            add(wrong, first.invoked_at(), *operation, vec![*operation]);
        }
    }
    // A read that returns a value that was never written also misses the value that was written. Both have one cause,
    // so report such a read only as `Unwritten`.
    let invented = all.iter().filter(|it| it.wrong == Wrong::Unwritten);
    let invented = BTreeSet::from_iter(invented.flat_map(|it| &it.reads).map(|it| it.id()));
    all.retain_mut(|it| {
        (it.reads).retain(|read| it.wrong == Wrong::Unwritten || !invented.contains(&read.id()));
        !it.reads.is_empty()
    });
    all.sort_by_key(|it| (it.wrong, it.between[1]));
    all
}

fn elements(value: Value) -> Vec<Value> {
    match value {
        Value::Nil => Vec::new(),
        Value::List(elements) => elements,
        Value::Str(text) => text.split_inclusive(',').map(Value::from).collect(),
        value => vec![value],
    }
}

/// Finds the outages that rolled registers back to older values. For each, returns the time at which the earliest lost
/// write began, and the reads that show the rollback.
///
/// Later writes soon overwrite the old values, so a rollback resembles stale reads. It differs from them in two ways.
/// First, the writes that these reads missed never appear again. Second, several reads find their key empty or are
/// unusually stale. A read is unusually stale if it misses more writes than every stale read outside the outages.
fn rollbacks<'a>(keys: &[Key<'a>], outages: &[&Injection]) -> Vec<(Nanos, Vec<Operation<'a>>)> {
    let start = |outage: &Injection| Nanos(outage.record.from_ns);
    let (mut usual_lag, mut survived, mut suspects) = (1, BTreeSet::new(), Vec::new());
    for key in keys
        .iter()
        .filter(|key| !key.is_collection && !outages.is_empty())
    {
        let candidates = key.missed();
        for (place, read) in key.reads.iter().enumerate() {
            let missed = Vec::from_iter(candidates.iter().filter(|write| key.misses(read, **write)));
            let Some(oldest) = missed.first().map(|write| key.writes[**write].operation) else {
                continue;
            };
            let span = oldest.invoked_at()..read.operation.invoked_at();
            let Some(fault) = outages.iter().rfind(|it| span.contains(&start(it))) else {
                usual_lag = usual_lag.max(missed.len());
                continue;
            };
            let outage = start(fault);
            let mut later = key.reads[place..].iter().flat_map(|it| &it.sources);
            if later
                .any(|write| missed.contains(&write) && key.writes[*write].operation.invoked_at() < outage)
            {
                survived.insert(outage);
            }
            // Count only reads at nodes that the outage affected. Any other node keeps responding during the outage, so
            // an old value from it does not show what the affected nodes recovered.
            if read.operation.node().is_none_or(|it| fault.nodes.contains(it)) {
                suspects.push((outage, read, missed.len(), oldest.invoked_at()));
            }
        }
    }
    suspects.retain(|(outage, read, lag, _)| {
        !survived.contains(outage) && *lag > if read.sources.is_empty() { 1 } else { usual_lag }
    });
    let each = outages.iter().filter_map(|outage| {
        let own = suspects.iter().filter(|it| it.0 == start(outage));
        // The loss may have happened at any outage since the earliest missed write began, so report that time.
        let from = own.clone().map(|it| it.3).min()?;
        Some((from, Vec::from_iter(own.map(|it| it.1.operation))))
    });
    each.filter(|(_, reads)| reads.len() > 1).collect()
}
