//! Finds keys on which a function kept failing after a fault, in cases where the run cannot prove that they are stuck.
//!
//! There are two such cases. A load may stop using a failing key before the recovery limit, and only the key-value
//! workloads can retry that key. And some errors report either a stuck key or a correct refusal, as for a quota.
//! Both cases make the run inconclusive rather than valid.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::Operation;

use super::Healed;
use super::accesses::{is_transaction, keys_of};
use super::calm::Calm;
use super::evidence::{BASIC, OF_COLLECTIONS, Reply, Request, blames_value, may_be_quota};
use super::recorded::requests;
use super::refusals::refusal;
use super::series::{Attempt, unrecovered};
use crate::analysis::incident::node_of;
use crate::record::notation::IS_WRITE;
use crate::system::reply_status;

/// Whether `request` failed in one of the two ways that the recovery conditions cannot decide.
fn is_undecided(request: &Request<'_>, operation: Operation<'_>) -> bool {
    let (f, error) = (operation.f(), operation.error().unwrap_or_default());
    request.reply == Reply::Failure
        && !blames_value(error)
        && match f {
            _ if operation.said(IS_WRITE).is_some() => request.key.is_some() || may_be_quota(error),
            _ if BASIC.contains(&f) => request.key.is_none(),
            _ if is_transaction(operation) || OF_COLLECTIONS.contains(&f) => true,
            "watch" => false,
            // The other functions may time out or be refused by design, as when a lock is held.
            _ => matches!(reply_status(error), Some((500..=503, _))),
        }
}

impl Healed<'_> {
    /// Why the run is inconclusive, if a function never worked again on some keys while it worked on others.
    pub(super) fn abandoned_keys(&self) -> Option<String> {
        let requests = requests(self.history);
        let calm = Calm::new(self.history, &requests);
        suspicious_keys(&requests, &calm, false).or_else(|| suspicious_keys(&requests, &calm, true))
    }
}

/// Returns why the run is inconclusive, if some keys did not recover. With `is_per_node`, a key recovers only at the
/// node where it succeeds. The nodes of a sharded store rightly refuse some keys, so that view ignores the errors that
/// occurred before the first fault.
fn suspicious_keys<'a>(
    requests: &[(Request<'a>, Operation<'_>)],
    calm: &Calm<'a>,
    is_per_node: bool,
) -> Option<String> {
    let first = &requests[..requests.partition_point(|(it, _)| calm.faults_begun(it.to) == 0)];
    let failed = first.iter().filter(|(it, _)| it.reply == Reply::Failure);
    let usual = BTreeSet::from_iter(failed.map(|(_, operation)| refusal(*operation)));
    let (mut targets, mut attempts, mut keys) = (BTreeMap::new(), Vec::new(), Vec::new());
    // The functions whose last request failed. A burst of failures may be an outage of the whole store, during which
    // a built-in load uses up many keys, so only the burst's first failure counts.
    let mut bursts = BTreeSet::new();
    for (index, (request, operation)) in requests.iter().enumerate() {
        let is_own = operation.said(IS_WRITE).is_some();
        let can_retry = !is_own && BASIC.contains(&operation.f());
        let has_failed = match request.reply {
            // A key that is only ever redirected has no owner.
            Reply::Redirect => {
                !is_per_node && !can_retry && index >= first.len() && calm.was_served_anywhere_around(request)
            }
            _ if !is_undecided(request, *operation) => false,
            _ if is_per_node => !usual.contains(&refusal(*operation)) && calm.was_served_around(request),
            // A node whose only shard is stuck serves nothing, but its refusal shows that it is up.
            _ if refusal(*operation).is_some() => calm.was_served_anywhere_around(request),
            _ => calm.was_served_around(request),
        };
        let has_worked = match request.reply {
            // An empty queue can be read even if no element can be taken from it.
            Reply::Success => is_own || operation.f() != "dequeue" || !operation.output().is_nil(),
            // A transaction may abort, or a lock be found held, before anything is written to the key.
            Reply::Answer | Reply::Decline => is_own || can_retry,
            Reply::Redirect => is_per_node,
            Reply::Failure | Reply::Contended => false,
        };
        let node = is_per_node.then_some(request.node);
        let may_burst = !is_own && !can_retry;
        if has_worked {
            bursts.remove(&request.function);
        } else if !has_failed || may_burst && !bursts.insert(request.function) {
            continue;
        }
        for key in keys_of(*operation) {
            let target = targets
                .entry((request.function, key.clone(), node))
                .or_insert_with(|| {
                    keys.push(key);
                    keys.len() - 1
                });
            attempts.push(Attempt {
                request: index,
                target: *target,
                period: calm.faults_begun(request.to),
                node: request.node,
                error: has_failed.then(|| request.error.unwrap_or_default()),
            });
        }
    }
    let nodes = if is_per_node { 1 } else { calm.nodes };
    let failures = Vec::from_iter(
        unrecovered(&attempts, nodes)
            .into_iter()
            .map(|index| attempts[index]),
    );
    let (last, key) = failures
        .last()
        .map(|it| (requests[it.request].1, &keys[it.target]))?;
    Some(format!(
        "after a fault, {} requests failed on {} of the keys that did not recover by themselves, while other keys \
         worked; the last {} of {key} at {} failed: {}. Check whether those keys are stuck. If the refusal is correct, \
         as for a quota, give it the outcome `mismatch` or a status such as 422",
        BTreeSet::from_iter(failures.iter().map(|it| it.request)).len(),
        BTreeSet::from_iter(failures.iter().map(|it| &keys[it.target])).len(),
        last.f(),
        node_of(last),
        last.error().unwrap_or("no response"),
    ))
}
