//! The cause of a violation in a workload that is not about the values of keys: a broker's, or a user's own.

use std::collections::BTreeSet;

use checker::Anomaly;
use checker::broker::BrokerAnomaly;
use checker::history::{Nanos, Operation, Outcome};

use super::Evidence;
use crate::analysis::blame::{self, Blame, Disappearance};
use crate::analysis::cause::CauseKind;
use crate::analysis::timeline::Harm;

impl Evidence<'_> {
    /// Blames a fault only if all faults during the counterexample are of one kind. These histories do not show when
    /// the state went wrong, so there is no way to choose between kinds.
    pub(super) fn cause_from_faults(&self, anomaly: Anomaly) -> Blame {
        let from = self.proof.iter().map(|operation| operation.invoked_at()).min();
        let to = self
            .proof
            .iter()
            .filter_map(|operation| operation.completed_at())
            .max();
        let (from, to) = (from.unwrap_or_default(), to.unwrap_or(Nanos(self.conduct.end_ns)));
        if !self
            .timeline
            .faults
            .iter()
            .any(|fault| fault.record.from_ns <= to.0)
        {
            return Blame::cannot_tell(match anomaly {
                Anomaly::NoOrder => "no fault came before it. Look for a race between these operations",
                _ => "no fault came before it. Start with the counterexample",
            });
        }
        // A broken invariant may depend on operations outside its counterexample, so consider every earlier fault.
        let from = if anomaly == Anomaly::Invariant {
            Nanos(0)
        } else {
            from
        };
        let faults = self.timeline.faults.iter();
        let faults = faults.filter(|fault| fault.harm != Harm::Slowness && fault.overlaps(from, to));
        let kinds: BTreeSet<&str> = faults.map(|fault| &*fault.record.kind).collect();
        let is_loss = matches!(
            anomaly,
            Anomaly::Broker(
                BrokerAnomaly::Lost
                    | BrokerAnomaly::LostWrite
                    | BrokerAnomaly::Unseen
                    | BrokerAnomaly::InconsistentOffsets
            )
        );
        let is_confirmed = |operation: &&Operation<'_>| {
            matches!(operation.f(), "publish" | "send") && operation.outcome() == Outcome::Ok
        };
        match self.proof.iter().find(is_confirmed) {
            Some(&write) if is_loss && kinds.len() == 1 => {
                let loss = Disappearance {
                    first_write: write,
                    last_write: write,
                    present_at: write.invoked_at(),
                    missed_at: to,
                };
                blame::lost_writes(self.history, &self.timeline, loss)
            }
            _ if anomaly == Anomaly::Broker(BrokerAnomaly::G1a) => Blame::of(CauseKind::FailedWriteApplied),
            _ if kinds.len() > 1 => Blame::cannot_tell(format!(
                "several kinds of fault came between these operations ({}). `workloads reduce` finds those that matter",
                Vec::from_iter(kinds).join(", ")
            )),
            _ => Blame::cannot_tell("start with the counterexample and the faults around it"),
        }
    }
}
