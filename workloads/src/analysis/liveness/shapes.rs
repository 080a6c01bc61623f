//! Finds requests of one shape that always fail after a fault, while the function's other requests work. An example is
//! a store whose coordinator is stuck, so that it commits only the transactions that write a single key.
//!
//! The successes hide these failures from the rules for keys and nodes. The load cannot repeat a shape at will, so the
//! run is inconclusive rather than invalid.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{Nanos, Operation, Outcome, Value};

use super::Healed;
use super::accesses::{accesses, keys_of};
use super::calm::Calm;
use super::evidence::{Reply, Request, blames_value};
use super::recorded::{is_empty_dequeue, requests};
use super::series::{Attempt, MANY_FAILURES, split_at_faults};
use crate::analysis::incident::{is_write, node_of};
use crate::record::notation::IS_WRITE;

/// Failures are not put down to chance if it would produce them with a lower probability than this. The value is small
/// because a run has many shapes, nodes and faults, and because conflicts come in bursts.
const UNLIKELY: f64 = 1e-6;
/// An error on fresh keys is new if a flaky store would have shown it earlier with at least this probability.
const LIKELY: f64 = 0.95;

/// The shapes of a transaction, as they are named in a message.
fn transaction_shapes(steps: &Value) -> Vec<&'static str> {
    let keys = accesses("txn", None, steps);
    let written = keys.values().filter(|writes| **writes).count();
    let has = |f| {
        let mut steps = steps
            .as_list()
            .unwrap_or_default()
            .iter()
            .filter_map(Value::as_list);
        steps.any(|step| step.first().and_then(Value::as_str) == Some(f))
    };
    let shapes = [
        (written > 1, "that writes several keys"),
        (written == 0 && keys.len() > 1, "that reads several keys"),
        (written == 0 && keys.len() == 1, "that only reads one key"),
        (written == 1 && keys.len() == 1, "that writes its only key"),
        (
            written > 0 && keys.len() > written,
            "that reads one key and writes another",
        ),
        (written > 0 && !has("r"), "that writes without reading"),
        (has("delete"), "that deletes a key"),
        (has("scan") && has("w"), "that inserts a key"),
    ];
    shapes
        .into_iter()
        .filter_map(|(fits, shape)| fits.then_some(shape))
        .collect()
}

/// For each queue, when each element was certainly added, and from when each element may have been taken.
#[derive(Default)]
struct Queues(BTreeMap<Option<Value>, [Vec<Nanos>; 2]>);

impl Queues {
    fn of(requests: &[(Request<'_>, Operation<'_>)]) -> Self {
        let mut queues = Self::default();
        for (it, operation) in requests.iter().filter(|(_, it)| !is_empty_dequeue(*it)) {
            match (operation.f(), operation.outcome()) {
                ("enqueue", Outcome::Ok) => queues.0.entry(operation.key()).or_default()[0].push(it.to),
                ("dequeue", Outcome::Ok | Outcome::Info) => {
                    queues.0.entry(operation.key()).or_default()[1].push(it.from);
                }
                _ => {}
            }
        }
        queues
            .0
            .values_mut()
            .flatten()
            .for_each(|times| times.sort_unstable());
        queues
    }

    /// Whether the queue held an element for as long as `request` lasted.
    fn is_filled(&self, request: &Request<'_>, operation: Operation<'_>) -> bool {
        self.0.get(&operation.key()).is_some_and(|[added, taken]| {
            added.partition_point(|at| *at < request.from) > taken.partition_point(|at| *at <= request.to)
        })
    }
}

/// Returns the successes, and the failures at nodes that were serving the function, as attempts on one target. A burst
/// of failures may be an outage of the whole store, so a failure counts only if a success has followed the previous one.
///
/// `is_included` selects the requests of one shape, by their indices.
fn attempts<'a>(
    requests: &[(Request<'a>, Operation<'_>)],
    calm: &Calm<'a>,
    is_included: impl Fn(usize) -> bool,
) -> Vec<Attempt> {
    let (mut attempts, mut is_burst) = (Vec::new(), false);
    for (index, (it, operation)) in requests.iter().enumerate() {
        let has_worked = it.reply == Reply::Success;
        is_burst &= !has_worked;
        // A request that hangs may end only during the next fault.
        let has_failed = || {
            !is_burst
                && it.reply != Reply::Redirect
                && !operation.error().is_some_and(blames_value)
                && calm.was_served_around(&Request { to: it.from, ..*it })
        };
        if is_included(index) && (has_worked || has_failed()) {
            is_burst = !has_worked;
            attempts.push(Attempt {
                request: index,
                target: 0,
                period: calm.faults_begun(it.from),
                node: it.node,
                error: (!has_worked).then(|| it.error.unwrap_or_default()),
            });
        }
    }
    attempts
}

/// Returns the last request of a series of failures that began after a success, and lasted until a fault or the end. The
/// series must be much longer than the shape's other failures make plausible.
fn stuck_series(attempts: &[Attempt]) -> Option<usize> {
    let (ended, stuck) = split_at_faults(attempts);
    let longest = ended.iter().map(Vec::len).max().unwrap_or_default();
    let failure_rate = |target| {
        let failures = ended
            .iter()
            .flatten()
            .filter(|index| attempts[**index].target == target)
            .count();
        let successes = attempts
            .iter()
            .filter(|it| it.target == target && it.error.is_none())
            .count();
        (failures + 1) as f64 / (failures + successes + 2) as f64
    };
    stuck.iter().find_map(|series| {
        let last = attempts[*series.last()?];
        let length = series.iter().filter(|index| attempts[**index].period > 0).count();
        let has_worked = attempts[..series[0]]
            .iter()
            .any(|it| it.target == last.target && it.error.is_none());
        (has_worked
            && length >= MANY_FAILURES.max(2 * longest + 1)
            && failure_rate(last.target).powf(length as f64) < UNLIKELY)
            .then_some(last.request)
    })
}

/// Returns the last failure of a new error that persisted until a fault or the end, in a load that writes each key once.
fn lasting_error(writes: &[Attempt], is_specific: impl Fn(&Attempt) -> bool) -> Option<usize> {
    let first = &writes[..writes.partition_point(|it| it.period == 0)];
    let is_new = |it: &&Attempt| {
        it.error.is_some() && is_specific(it) && first.iter().all(|old| old.error != it.error)
    };
    let (mut failures, mut total) = (Vec::<&Attempt>::new(), 0_usize);
    for period in writes[first.len()..].chunk_by(|one, next| one.period == next.period) {
        if period[period.len() * 3 / 4..].iter().any(|it| is_new(&it)) {
            failures.extend(period.iter().filter(is_new));
            total += period.len();
        }
    }
    let earlier = writes.partition_point(|it| Some(it.period) < failures.first().map(|it| it.period));
    let unseen = (1.0 - failures.len() as f64 / total as f64).powf(earlier as f64);
    (failures.len() >= MANY_FAILURES && 1.0 - unseen >= LIKELY).then(|| failures[failures.len() - 1].request)
}

fn describe(last: Operation<'_>) -> String {
    let error = last.error().unwrap_or("no response");
    format!(
        "The last one, at {}, is in line {} of history.jsonl: {error}",
        node_of(last),
        last.line()
    )
}

impl<'a> Healed<'a> {
    /// The built-in requests in the order of their starts, and the fault-free periods.
    fn started_requests(&self) -> (Vec<(Request<'a>, Operation<'a>)>, Calm<'a>) {
        let mut requests = requests(self.history);
        requests.retain(|(_, it)| it.said(IS_WRITE).is_none());
        let calm = Calm::new(self.history, &requests);
        requests.sort_by_key(|(it, _)| it.from);
        (requests, calm)
    }

    /// Why the run is inconclusive, if transactions or enqueues of one shape stopped succeeding, at one node or at all.
    pub(super) fn failing_shape(&self) -> Option<String> {
        self.history
            .operations()
            .find(|it| matches!(it.f(), "txn" | "enqueue"))?;
        let (requests, calm) = self.started_requests();
        let queues = Queues::of(&requests);
        let shapes = Vec::from_iter(requests.iter().map(|(it, operation)| match operation.f() {
            "txn" => transaction_shapes(&operation.input()),
            "enqueue" if queues.is_filled(it, *operation) => vec!["on a queue that holds elements"],
            _ => Vec::new(),
        }));
        BTreeSet::from_iter(shapes.iter().flatten()).into_iter().find_map(|shape| {
            let all = attempts(&requests, &calm, |index| shapes[index].contains(shape));
            let by_node = Vec::from_iter(all.iter().map(|it| Attempt { target: it.node, ..*it }));
            let (_, last) = requests[stuck_series(&all).or_else(|| stuck_series(&by_node))?];
            Some(format!(
                "after a fault, every {} {shape} failed at a node that completed others. {}. Check whether the store is \
                 stuck, or needs more time between faults",
                last.f(),
                describe(last),
            ))
        })
    }

    /// Why the run is inconclusive, if some writes keep failing in a load that writes each key once. Its history cannot
    /// tell stuck keys from random errors. An error that reads also get is left to the rules for keys.
    pub(super) fn failing_fresh_keys(&self) -> Option<String> {
        let mut written = BTreeSet::new();
        let mut writes = self.history.operations().filter(|it| is_write(*it));
        if !writes.all(|it| written.insert((it.f(), keys_of(it)))) {
            return None;
        }
        let (requests, calm) = self.started_requests();
        let [reads, writes] = [false, true].map(|writes| {
            attempts(&requests, &calm, |index| {
                requests[index].0.function.writes == writes
            })
        });
        // A fault breaks the connections of requests that began just before it.
        let is_calm = |it: &Attempt| calm.period_of(&requests[it.request].0).is_some();
        let of_reads = BTreeSet::from_iter(reads.iter().filter(|it| is_calm(it)).map(|it| it.error));
        let (_, last) = requests[lasting_error(&writes, |it| is_calm(it) && !of_reads.contains(&it.error))?];
        Some(format!(
            "after a fault, some writes kept failing with a new error. {}. This workload writes each key once, so use \
             --workload kv or rw-register to find out whether those keys are stuck",
            describe(last),
        ))
    }
}
