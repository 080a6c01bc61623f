//! Finds keys on which a cas keeps failing after a fault, although it expects the right value and has no competitor.
//!
//! A cas that reads and then writes may report `fail` when it reads another value or loses a race. The recovery
//! conditions tolerate such failures, because correct stores produce many of them. The history shows which failures had
//! neither reason, as when the read is served from a cache that is no longer updated. The system file allows that read
//! to be stale, so the run is inconclusive rather than invalid.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{Nanos, Operation, Outcome, Value};

use super::Healed;
use super::accesses::{is_transaction, keys_of};
use super::calm::Calm;
use super::evidence::{COMPOSITE, Reply, Request, blames_value};
use super::frozen::frozen_reads;
use super::recorded::{is_empty_dequeue, requests_with_unsent};
use super::refusals::refusal;
use super::series::{Attempt, split_series, unrecovered};
use crate::analysis::incident::node_of;
use crate::record::notation::IS_WRITE;
use crate::system::{is_rejection, reply_status};

/// A time during which writes that may have taken effect were in progress on one key.
struct Change {
    from: Nanos,
    to: Nanos,
    /// The key's value afterwards. It is known only after a single acknowledged write.
    value: Option<Value>,
}

/// The changes of each key, in order of time. Writes that overlap are merged into one change.
struct Changes(BTreeMap<Option<Value>, Vec<Change>>);

impl Changes {
    fn of(requests: &[(Request<'_>, Operation<'_>)]) -> Self {
        let mut writes = Vec::from_iter(requests);
        writes.retain(|(it, operation)| it.function.writes && operation.outcome() != Outcome::Fail);
        writes.sort_by_key(|(it, _)| it.from);
        let mut by_key = BTreeMap::<Option<Value>, Vec<Change>>::new();
        for (request, operation) in writes {
            let changes = by_key.entry(operation.key()).or_default();
            match changes.last_mut() {
                Some(last) if request.from <= last.to => {
                    (last.to, last.value) = (last.to.max(request.to), None);
                }
                _ => changes.push(Change {
                    from: request.from,
                    to: request.to,
                    value: match (operation.outcome(), operation.f()) {
                        (Outcome::Ok, "set") => Some(operation.input()),
                        (Outcome::Ok, "cas") => argument(*operation, 1),
                        (Outcome::Ok, "delete" | "release") => Some(Value::Nil),
                        _ => None,
                    },
                }),
            }
        }
        Self(by_key)
    }

    /// Whether a failed request should have succeeded: its key was in the state that the request needs, and did not
    /// change until the request ended.
    ///
    /// The history does not show which transactions share a stored value, so this is true of every transaction. The
    /// failures that contention explains form short series, from which their keys recover.
    fn is_uncontested(&self, request: &Request<'_>, operation: Operation<'_>) -> bool {
        let changes = self.0.get(&operation.key()).map_or(&[][..], Vec::as_slice);
        let last = changes[..changes.partition_point(|it| it.from <= request.to)].last();
        let is_alone = last.is_none_or(|it| it.to < request.from);
        let value = last.map_or(Some(Value::Nil), |it| it.value.clone());
        match operation.f() {
            "cas" => is_alone && value.is_some() && value == argument(operation, 0),
            "acquire" => is_alone && value == Some(Value::Nil),
            _ => is_alone || is_transaction(operation),
        }
    }
}

fn argument(cas: Operation<'_>, index: usize) -> Option<Value> {
    cas.input().as_list()?.get(index).cloned()
}

/// Whether a node responded to a cas with a definite failure other than a mismatch.
fn is_refused(request: &Request<'_>, operation: Operation<'_>) -> bool {
    request.function.name == "cas"
        && request.key.is_some()
        && matches!(request.reply, Reply::Failure | Reply::Contended)
        && operation.outcome() == Outcome::Fail
        && refusal(operation).is_some()
}

/// Whether a [`COMPOSITE`] function was rejected, for another reason than the size of its value.
fn is_rejected_composite(operation: Operation<'_>) -> bool {
    COMPOSITE.contains(&operation.f())
        && operation.outcome() == Outcome::Fail
        && operation
            .error()
            .is_some_and(|it| is_rejection(it) && !blames_value(it))
}

/// How cas behaved before the first fault. What failed then without contention may also fail later.
#[derive(Default)]
struct Baseline {
    /// The errors that contention did not explain, such as "not the leader".
    errors: BTreeSet<Option<u64>>,
    /// For each node, the number of its stale reads minus the number of its swaps.
    staleness: BTreeMap<usize, i64>,
    has_created: bool,
    /// Whether a [`COMPOSITE`] function may have read a stale value.
    has_stale_composite: bool,
}

impl Baseline {
    fn of(requests: &[(Request<'_>, Operation<'_>)], calm: &Calm<'_>, changes: &Changes) -> Self {
        let first =
            (requests.iter()).filter(|(it, _)| it.function.name == "cas" && calm.period_of(it) == Some(0));
        let (mut baseline, mut servers) = (Self::default(), BTreeSet::new());
        for (it, _) in first.clone().filter(|(it, _)| it.reply == Reply::Success) {
            servers.insert(it.node);
            baseline.has_created |= it.is_create;
            *baseline.staleness.entry(it.node).or_default() -= i64::from(!it.is_create);
        }
        for (it, operation) in first.filter(|(it, operation)| is_refused(it, *operation)) {
            let is_uncontested = changes.is_uncontested(it, *operation);
            if is_uncontested || !servers.contains(&it.node) {
                baseline.errors.insert(it.error);
            }
            let is_not_found = matches!(operation.error().and_then(reply_status), Some((404, _)));
            if is_uncontested && !it.is_create && (it.reply == Reply::Contended || is_not_found) {
                *baseline.staleness.entry(it.node).or_default() += 1;
            }
        }
        baseline.has_stale_composite = requests.iter().any(|(it, operation)| {
            it.reply == Reply::Contended
                && is_rejected_composite(*operation)
                && calm.period_of(it) == Some(0)
                && changes.is_uncontested(it, *operation)
        });
        baseline
    }

    fn explains(&self, refused: &Request<'_>) -> bool {
        match refused.reply {
            _ if refused.is_create && !self.has_created => true,
            Reply::Contended => self.staleness.get(&refused.node) > Some(&0),
            _ => self.errors.contains(&refused.error),
        }
    }
}

/// Returns the indices of the requests that were refused with no fault active, and for no reason that the history
/// shows.
fn unexplained<'a>(requests: &[(Request<'a>, Operation<'_>)], calm: &Calm<'a>) -> BTreeSet<usize> {
    let changes = Changes::of(requests);
    let baseline = Baseline::of(requests, calm, &changes);
    let (mut first_swaps, mut last_sets) = (BTreeMap::new(), BTreeMap::new());
    for (it, _) in requests.iter().filter(|(it, _)| it.reply == Reply::Success) {
        if it.is_swap() {
            first_swaps.entry((calm.period_of(it), it.node)).or_insert(it.to);
        } else if it.function.name == "set" {
            last_sets.insert((calm.period_of(it), it.node, it.key), it.from);
        }
    }
    let last_period = Some(calm.faults_begun(Nanos(u64::MAX)));
    let is_unexplained = |index: &usize| {
        let (it, operation) = &requests[*index];
        if !is_refused(it, *operation) {
            let is_due = || {
                calm.was_served_around(it)
                    || calm.was_first_served_everywhere(it.function) && calm.was_served_anywhere_around(it)
            };
            return is_rejected_composite(*operation)
                && it.function.writes
                && changes.is_uncontested(it, *operation)
                && !(it.reply == Reply::Contended && baseline.has_stale_composite)
                && is_due();
        }
        let period = calm.period_of(it);
        // A node may still be recovering until its first swap, unless the run ends without one.
        let is_ready = (first_swaps.get(&(period, it.node)))
            .map_or(period == last_period, |at| *at <= it.from)
            || it.is_create && calm.was_served_around(it);
        let owns_key = it.reply == Reply::Contended
            || it.is_create
            || last_sets.get(&(period, it.node, it.key)) > Some(&it.to);
        period.is_some()
            && is_ready
            && owns_key
            && !baseline.explains(it)
            && changes.is_uncontested(it, *operation)
    };
    (0..requests.len()).filter(is_unexplained).collect()
}

/// Removes the failures whose error already occurred before the first fault, unless some key has recovered from it at
/// the same node. Such an error probably means that another node owns the key.
fn forget_refusals_of_non_owners(attempts: &mut Vec<Attempt>) {
    let mut errors = BTreeSet::from_iter(
        attempts
            .iter()
            .filter(|it| it.period == 0)
            .filter_map(|it| it.error),
    );
    for index in split_series(attempts).0.concat() {
        errors.retain(|it| Some(*it) != attempts[index].error);
    }
    attempts.retain(|it| it.error.is_none_or(|error| !errors.contains(&error)));
}

/// Returns the `refused` requests and the successful conditional writes, as attempts on their keys. With `is_per_node`,
/// a key recovers only at the node where it succeeds. With `joins_creates`, the creates of all keys form one series,
/// because in most loads a key is absent only briefly.
fn attempts(
    requests: &[(Request<'_>, Operation<'_>)],
    refused: &BTreeSet<usize>,
    calm: &Calm<'_>,
    (is_per_node, joins_creates): (bool, bool),
) -> Vec<Attempt> {
    let (mut targets, mut attempts) = (BTreeMap::new(), Vec::new());
    for (index, (it, operation)) in requests.iter().enumerate() {
        let is_conditional = it.function.name == "cas" || COMPOSITE.contains(&it.function.name);
        let has_worked = it.reply == Reply::Success && it.function.writes && is_conditional;
        if !has_worked && !refused.contains(&index) {
            continue;
        }
        for key in keys_of(*operation) {
            let key = (!(it.is_create && joins_creates)).then_some(key);
            let next = targets.len();
            attempts.push(Attempt {
                request: index,
                target: *targets
                    .entry((key, is_per_node.then_some(it.node)))
                    .or_insert(next),
                period: calm.faults_begun(it.to),
                node: it.node,
                error: it.error,
            });
        }
    }
    if is_per_node {
        forget_refusals_of_non_owners(&mut attempts);
    }
    attempts
}

impl Healed<'_> {
    /// Why the run is inconclusive, if a conditional write kept failing on some keys, at one node or at all.
    pub(super) fn refused_swaps(&self) -> Option<String> {
        let mut requests = requests_with_unsent(self.history);
        requests.retain(|(_, operation)| operation.said(IS_WRITE).is_none() && !is_empty_dequeue(*operation));
        if !requests
            .iter()
            .any(|(it, operation)| is_refused(it, *operation) || is_rejected_composite(*operation))
        {
            return None;
        }
        let calm = Calm::new(self.history, &requests);
        let refused = unexplained(&requests, &calm);
        let views = [(false, false), (true, false), (false, true), (true, true)];
        let failures = views.into_iter().find_map(|view| {
            let attempts = attempts(&requests, &refused, &calm, view);
            let failures =
                BTreeSet::from_iter(unrecovered(&attempts, 1).iter().map(|it| attempts[*it].request));
            Some((failures.len(), requests[*failures.last()?].1))
        });
        let Some((count, last)) = failures else {
            return frozen_reads(&requests, &calm);
        };
        let (f, node, error) = (last.f(), node_of(last), last.error()?);
        let key = keys_of(last).pop_first()?;
        Some(format!(
            "{f} kept failing with no fault active, in a way that other clients' writes do not seem to \
             explain. The last of {count} such requests, for {key} at {node}, failed: {error}. Check \
             whether {f} is stuck, or reads outdated values"
        ))
    }
}
