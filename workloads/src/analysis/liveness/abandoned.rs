//! Finds keys on which a function kept failing after a fault, in cases where the run cannot prove that they are stuck.
//!
//! There are two such cases. A user's own workload may stop using a failing key before the recovery limit, and the
//! runner cannot invent a retry for it. And some errors report either a stuck key or a correct refusal, as for a quota.
//! Both cases make the run inconclusive rather than valid.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{History, Nanos, Operation};

use super::evidence::{Function, Reply, Request, blames_value, may_be_quota};
use super::refusals::refusal;
use super::stuck::{fault_log, requests};
use super::{FEWEST_FAILURES, Healed, tracked_key};
use crate::analysis::incident::node_of;
use crate::record::notation::IS_WRITE;
use crate::system::is_reply;

/// The run is inconclusive only if the suspicious keys have at least this many failures in all.
pub(super) const MANY_FAILURES: usize = 12;

/// The fault-free periods of a run, and when each node served each function in them.
pub(super) struct Calm<'a> {
    /// The start and end of each fault.
    faults: Vec<(u64, u64)>,
    /// The first and last success for each period, node and function.
    served: BTreeMap<(usize, usize, Function<'a>), (Nanos, Nanos)>,
}

impl<'a> Calm<'a> {
    /// `requests` must be in the order in which they ended.
    pub(super) fn new(history: &History, requests: &[(Request<'a>, Operation<'_>)]) -> Self {
        let log = fault_log(history);
        let faults = log.intervals().iter().filter(|it| it.record.applied);
        let mut calm = Self {
            faults: Vec::from_iter(faults.map(|it| (it.record.from_ns, it.record.to_ns.unwrap_or(u64::MAX)))),
            served: BTreeMap::new(),
        };
        for (request, _) in requests.iter().filter(|(it, _)| it.reply == Reply::Success) {
            if let Some(period) = calm.period_of(request) {
                let place = (period, request.node, request.function);
                calm.served.entry(place).or_insert((request.to, request.to)).1 = request.to;
            }
        }
        calm
    }

    pub(super) fn faults_begun(&self, at: Nanos) -> usize {
        self.faults.iter().filter(|(from, _)| *from <= at.0).count()
    }

    /// The fault-free period of a request, unless it overlaps a fault.
    fn period_of(&self, request: &Request<'_>) -> Option<usize> {
        let is_calm = (self.faults.iter()).all(|(from, to)| request.to.0 < *from || *to <= request.from.0);
        is_calm.then(|| self.faults_begun(request.to))
    }

    /// Whether the request's node served its function both before and after it, in the same fault-free period.
    pub(super) fn was_served_around(&self, request: &Request<'a>) -> bool {
        let served = |period| self.served.get(&(period, request.node, request.function));
        (self.period_of(request).and_then(served))
            .is_some_and(|(first, last)| *first <= request.to && request.from <= *last)
    }
}

/// A request to one key, sent while no fault was active.
#[derive(Clone, Copy)]
struct Attempt {
    /// Identifies the function and the key, and possibly the node.
    target: usize,
    /// The number of faults that had ended before the request.
    period: usize,
    has_failed: bool,
}

/// Returns the indices of the failed `attempts` on keys that never worked again.
///
/// A series of failures counts only if it is more than twice as long as any series that ended in a success. A flaky or
/// slowly recovering store has many of those. Nothing counts if a key that never worked again was already failing before
/// the first fault.
fn unrecovered(attempts: &[Attempt]) -> Vec<usize> {
    let (mut open, mut longest_recovered) = (BTreeMap::<usize, Vec<usize>>::new(), 0);
    for (index, attempt) in attempts.iter().enumerate() {
        if attempt.has_failed {
            open.entry(attempt.target).or_default().push(index);
        } else if let Some(series) = open.remove(&attempt.target) {
            longest_recovered = longest_recovered.max(series.len());
        }
    }
    let is_long =
        |series: &Vec<usize>| series.len() >= (FEWEST_FAILURES as usize).max(2 * longest_recovered + 1);
    let mut failures = Vec::from_iter(open.into_values().filter(is_long).flatten());
    failures.sort_unstable();
    if failures.len() < MANY_FAILURES || attempts[failures[0]].period == 0 {
        failures.clear();
    }
    failures
}

/// Whether `request` failed in one of the two ways that the recovery conditions cannot decide.
fn is_undecided(request: &Request<'_>, operation: Operation<'_>) -> bool {
    let is_own = operation.said(IS_WRITE).is_some();
    let error = operation.error().unwrap_or_default();
    request.reply == Reply::Failure
        && match is_own {
            true => request.key.is_some() || may_be_quota(error),
            false => {
                let is_tracked = tracked_key(operation.f(), is_own, "", None, true).is_some();
                is_tracked && request.key.is_none() && !blames_value(error)
            }
        }
}

impl Healed<'_> {
    /// Why the run is inconclusive, if a function never worked again on some keys while it worked on others.
    pub(super) fn abandoned_keys(&self) -> Option<String> {
        self.suspicious_keys(false).or_else(|| self.suspicious_keys(true))
    }

    /// With `is_per_node`, a key recovers only at the node where it succeeds. The nodes of a sharded store rightly refuse
    /// some keys, so that view ignores the errors that occurred before the first fault. If those were frequent, the
    /// recovery conditions do not track keys by node, so it counts every other error status.
    fn suspicious_keys(&self, is_per_node: bool) -> Option<String> {
        let requests = requests(self.history);
        let calm = Calm::new(self.history, &requests);
        let first = &requests[..requests.partition_point(|(it, _)| calm.faults_begun(it.to) == 0)];
        let failed = first.iter().filter(|(it, _)| it.reply == Reply::Failure);
        let usual = BTreeSet::from_iter(failed.clone().map(|(_, operation)| refusal(*operation)));
        let may_be_sharded = is_per_node && 20 * failed.count() > first.len();
        let (mut targets, mut attempts, mut operations) = (BTreeMap::new(), Vec::new(), Vec::new());
        for (request, operation) in &requests {
            let (period, Some(key)) = (calm.period_of(request), operation.key()) else {
                continue;
            };
            let node = is_per_node.then_some(request.node);
            let has_status = request.key.is_some() && operation.error().is_some_and(is_reply);
            let is_suspect = is_undecided(request, *operation)
                || may_be_sharded && has_status && request.reply == Reply::Failure;
            let has_failed = is_suspect
                && !(is_per_node && usual.contains(&refusal(*operation)))
                && calm.was_served_around(request);
            let has_moved = is_per_node && request.reply == Reply::Redirect;
            if has_failed
                || has_moved
                || matches!(request.reply, Reply::Success | Reply::Answer | Reply::Decline)
            {
                let next = targets.len();
                attempts.push(Attempt {
                    target: *targets.entry((request.function, key, node)).or_insert(next),
                    period: period.unwrap_or_default(),
                    has_failed,
                });
                operations.push(*operation);
            }
        }
        let failures = unrecovered(&attempts);
        let last = operations[*failures.last()?];
        let keys = BTreeSet::from_iter(failures.iter().filter_map(|index| operations[*index].key()));
        Some(format!(
            "after a fault, {} requests failed on {} of the keys and never succeeded there again, while other keys \
             worked; the last {} of {} at {} failed: {}. Check whether those keys are stuck. If the refusal is correct, \
             as for a quota, give it the outcome `mismatch` or a status such as 422",
            failures.len(),
            keys.len(),
            last.f(),
            last.key()?,
            node_of(last),
            last.error().unwrap_or("no response"),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the suspicious failures in `story`. A lowercase letter is a success on that key, an uppercase letter is a
    /// failure, and `|` is a fault.
    fn suspicious(story: &str) -> usize {
        let attempts = story.split('|').enumerate().flat_map(|(period, part)| {
            part.bytes().map(move |letter| Attempt {
                target: letter.to_ascii_lowercase().into(),
                period,
                has_failed: letter.is_ascii_uppercase(),
            })
        });
        unrecovered(&Vec::from_iter(attempts)).len()
    }

    #[test]
    fn keys_that_fail_after_a_fault_and_never_work_again_are_suspicious() {
        let stuck = "ABCd".repeat(4);
        assert_eq!(suspicious(&format!("abc|{stuck}")), 12);
        assert_eq!(suspicious(&format!("abc|{stuck}|a")), 0, "one of them recovered");
        assert_eq!(
            suspicious(&format!("Abc|{stuck}")),
            0,
            "it failed without a fault"
        );
        assert_eq!(suspicious(&format!("abc|EEe{stuck}")), 0, "the store is flaky");
        assert_eq!(suspicious("a|ABCDEFGHIJKLMNOPz"), 0, "each key failed once");
    }
}
