//! Statistics of a history.

use std::collections::BTreeMap;

use itertools::Itertools;
use rustc_hash::FxHashSet;
use serde::Serialize;

use super::Quantiles;
use crate::history::{EventKind, Form, History, Nanos, Operation, Outcome};

/// Counts and times of a history.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Stats {
    /// The format that the history was read from.
    pub form: Form,
    /// The model that its header names.
    pub model: Option<String>,
    /// How many client operations were invoked.
    pub operations: usize,
    /// The number of indeterminate operations, including those without a completion.
    pub unknown: usize,
    /// The number of operations without a completion.
    pub unanswered: usize,
    /// The number of distinct keys, or 0 if the history has no keys.
    pub keys: usize,
    /// The number of process ids. A process retires after an indeterminate operation, so this can exceed the
    /// concurrency.
    pub processes: usize,
    /// Operations by function.
    pub functions: BTreeMap<String, FunctionStats>,
    /// The number of operations open at once.
    pub concurrency: Concurrency,
    /// From the first event to the last, in seconds.
    pub seconds: f64,
    /// Operations invoked per second, or `None` if the duration is zero.
    pub rate: Option<f64>,
    /// Whether the times are exact. In imported formats they are for display only.
    pub times_are_exact: bool,
    /// The number of nemesis events, by function name.
    pub faults: BTreeMap<String, u64>,
}

/// Statistics of the operations of one function.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct FunctionStats {
    /// The number that succeeded.
    pub ok: u64,
    /// The number that failed with a mismatch.
    pub mismatch: u64,
    /// The number that failed for another reason.
    pub fail: u64,
    /// The number that are indeterminate.
    pub info: u64,
    /// The latency of those that succeeded or failed, in nanoseconds.
    pub latency: Option<Latency>,
}

/// Latency quantiles in nanoseconds. Each is a measured value, not an interpolation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Latency {
    /// The minimum.
    pub min: u64,
    /// The median.
    pub p50: u64,
    /// The 90th percentile.
    pub p90: u64,
    /// The 99th percentile.
    pub p99: u64,
    /// The 99.9th percentile.
    pub p999: u64,
    /// The maximum.
    pub max: u64,
}

/// The number of operations open at once. An indeterminate one counts until its completion event.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Concurrency {
    /// The maximum.
    pub max: u64,
    /// The mean over time, or `None` if the duration is zero.
    pub mean: Option<f64>,
}

impl Stats {
    /// Computes the statistics of a history.
    pub fn of(history: &History) -> Stats {
        let mut functions: BTreeMap<String, (FunctionStats, Vec<u64>)> = BTreeMap::new();
        let (mut keys, mut processes) = (FxHashSet::default(), FxHashSet::default());
        let (mut unknown, mut unanswered) = (0, 0);
        for operation in history.operations() {
            keys.extend(operation.key_word().present());
            processes.insert(operation.process());
            unknown += usize::from(operation.outcome() == Outcome::Info);
            unanswered += usize::from(operation.completed_index().is_none());
            if !functions.contains_key(operation.f()) {
                functions.insert(operation.f().to_owned(), Default::default());
            }
            let (counts, latencies) = functions.get_mut(operation.f()).expect("just put there");
            counts.count(operation);
            latencies.extend(latency(operation));
        }
        let span = Span::of(history);
        let seconds = span.map_or(0.0, |span| Nanos(span.to.0 - span.from.0).as_seconds());
        let mut faults = BTreeMap::new();
        for event in history.nemesis_events() {
            *faults.entry(event.f.to_string()).or_default() += 1;
        }
        Stats {
            form: history.form(),
            model: history.header().model.clone(),
            operations: history.len(),
            unknown,
            unanswered,
            keys: keys.len(),
            processes: processes.len(),
            functions: functions
                .into_iter()
                .map(|(f, (counts, latencies))| (f, counts.with(latencies)))
                .collect(),
            concurrency: concurrency(history, span),
            seconds,
            rate: (seconds > 0.0).then(|| history.len() as f64 / seconds),
            times_are_exact: history.form() == Form::Ordeal,
            faults,
        }
    }
}

impl FunctionStats {
    fn count(&mut self, operation: Operation<'_>) {
        let mismatch = operation.error() == Some("mismatch");
        match operation.outcome() {
            Outcome::Ok => self.ok += 1,
            Outcome::Fail if mismatch => self.mismatch += 1,
            Outcome::Fail => self.fail += 1,
            Outcome::Info => self.info += 1,
        }
    }

    fn with(mut self, latencies: Vec<u64>) -> FunctionStats {
        let min = latencies.iter().copied().min().unwrap_or(0);
        self.latency = Quantiles::of(latencies).map(|it| Latency {
            min,
            p50: it.p50,
            p90: it.p90,
            p99: it.p99,
            p999: it.p999,
            max: it.max,
        });
        self
    }
}

fn latency(operation: Operation<'_>) -> Option<u64> {
    let answered = operation.outcome() != Outcome::Info;
    let completed = operation.completed_at().filter(|_| answered)?;
    completed.0.checked_sub(operation.invoked_at().0)
}

/// The first and the last time of a history.
#[derive(Clone, Copy)]
struct Span {
    from: Nanos,
    to: Nanos,
}

impl Span {
    fn of(history: &History) -> Option<Span> {
        let of_operations = history
            .operations()
            .flat_map(|operation| [Some(operation.invoked_at()), operation.completed_at()])
            .flatten();
        let times = of_operations.chain(history.nemesis_events().iter().map(|event| event.time));
        let (from, to) = times.minmax().into_option()?;
        Some(Span { from, to })
    }
}

fn concurrency(history: &History, span: Option<Span>) -> Concurrency {
    let mut changes: Vec<(u64, EventKind)> = Vec::with_capacity(history.len() * 2);
    let mut open_ns = 0u128;
    let end = span.map_or(Nanos(0), |span| span.to);
    for operation in history.operations() {
        changes.push((operation.invoked_index(), EventKind::Invoke));
        changes.extend(operation.completed_index().map(|index| (index, EventKind::Ok)));
        let until = operation.completed_at().unwrap_or(end);
        open_ns += u128::from(until.0.saturating_sub(operation.invoked_at().0));
    }
    changes.sort_unstable_by_key(|&(index, _)| index);
    let (mut open, mut max) = (0u64, 0);
    for (_, change) in changes {
        match change {
            EventKind::Invoke => open += 1,
            EventKind::Ok | EventKind::Fail | EventKind::Info => open -= 1,
        }
        max = max.max(open);
    }
    let lasted = span.map_or(0, |span| span.to.0 - span.from.0);
    let mean = (lasted > 0).then(|| open_ns as f64 / lasted as f64);
    Concurrency { max, mean }
}
