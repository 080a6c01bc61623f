//! Recognises lasting refusals that a correct store may also give. They make a run inconclusive rather than invalid.

use checker::history::{Nanos, Operation, Outcome};

use super::Healed;
use super::evidence::{Reply, error_kind, may_be_quota};
use super::recorded::{fault_log, replay, requests};
use crate::analysis::incident::{is_write, node_of};
use crate::system::{ErrorCode, is_reply, is_unavailable};

/// The [`error_kind`] of the operation. `None` unless the node itself refused the request.
pub(super) fn refusal(operation: Operation<'_>) -> Option<u64> {
    let is_refusal =
        |error: &&str| is_reply(error) || operation.outcome() == Outcome::Fail && !is_unavailable(error);
    operation.error().filter(is_refusal).map(error_kind)
}

impl Healed<'_> {
    /// Why the store may be right to refuse `last`, the last of the requests that have failed from `since` on.
    /// `is_partial` is true if other nodes serve such requests.
    pub(super) fn reason_to_refuse(
        &self,
        last: Operation<'_>,
        since: Nanos,
        is_partial: bool,
    ) -> Option<String> {
        let (node, f, error) = (node_of(last), last.f(), last.error()?);
        if since > self.at && may_be_quota(error) {
            return Some(format!(
                "{node} served {f} after the last fault, but now refuses it: {error}. If the load has used up a quota, \
                 raise the quota or shorten the run"
            ));
        }
        (is_partial && self.is_refusal_of_non_owner(last)).then(|| {
            format!(
                "{node} now refuses {f} as other nodes did before the first fault: {error}. It may be stuck, or its \
                 keys may have moved. If that error means that another node is responsible, give it the outcome \
                 `elsewhere`"
            )
        })
    }

    /// Whether `last` got the error that the store regularly gave before the first fault, at another node that now
    /// serves such requests. That node may have taken over.
    fn is_refusal_of_non_owner(&self, last: Operation<'_>) -> bool {
        let has_given_up = last.error().and_then(ErrorCode::of) == Some(ErrorCode::GaveUp);
        let Some(error) = refusal(last).filter(|_| !has_given_up) else {
            return false;
        };
        let (log, mut requests) = (fault_log(self.history), requests(self.history));
        let faults = Vec::from_iter(log.intervals().iter().filter(|it| it.record.applied));
        let evidence = replay(requests.iter().map(|(it, _)| *it), &faults, Nanos(u64::MAX));
        let first_fault = faults
            .iter()
            .map(|it| it.record.from_ns)
            .min()
            .unwrap_or_default();
        requests.retain(|(it, _)| it.function.writes == is_write(last));
        let (first, later) = requests.split_at(requests.partition_point(|(it, _)| it.to.0 < first_fault));
        let refused = first.iter().filter(|(_, it)| refusal(*it) == Some(error));
        let refusers = Vec::from_iter(refused.map(|(it, _)| it.node));
        // A user's own function may decline the keys of other nodes, which the evidence does not count as failures.
        let has_declines = first
            .iter()
            .any(|(it, _)| it.reply == Reply::Decline && it.error == Some(error));
        (has_declines || !evidence.is_uniform(is_write(last)))
            && 10 * refusers.len() > first.len()
            && later.iter().any(|(it, operation)| {
                it.reply == Reply::Success
                    && it.from > self.at
                    && node_of(*operation) != node_of(last)
                    && refusers.contains(&it.node)
            })
    }
}
