//! Checks each key of a watch history as a linearizable register.

use std::time::Instant;

use crate::explain::{EXPLAINING, explain};
use crate::history::{History, Moments, Subhistories};
use crate::model::Registers;
use crate::search::{Budget, Lead, is_illegal};
use crate::transactions::budget::WorkBudget;
use crate::transactions::finding::{Finding, Findings};
use crate::verdict::{AnomalyKind, Evidence, Explain, TransactionOptions};

/// Finds the keys that are not linearizable. Returns whether it finished within the limits.
pub(super) fn check(
    history: &History,
    options: &TransactionOptions,
    findings: &mut Findings,
    work: &mut WorkBudget,
) -> bool {
    // For single operations on one key, snapshots that respect real time allow no more than a serial order
    // does.
    let kind = match options.forbids(AnomalyKind::NoSerialOrder(Evidence::Realtime)) {
        true => AnomalyKind::NoSerialOrder(Evidence::Realtime),
        false => AnomalyKind::NoSnapshotOrder(Evidence::Realtime),
    };
    let bounds = work.bounds();
    let left = bounds
        .deadline
        .map(|deadline| deadline.saturating_duration_since(Instant::now()));
    let (budget, domain) = (Budget::new(left, bounds.memory), Registers::watched());
    let keys = Subhistories::by_key(history);
    for at in 0..keys.len() {
        let packed = keys
            .moments(history, at)
            .only(|operation| operation.f() != "watch");
        let moments = Moments::all(history, &packed);
        let illegal = is_illegal(history, &domain, &moments, &mut budget.meter());
        match illegal {
            Some(false) => {}
            Some(true) => findings.add(kind, || {
                let first = moments
                    .completed()
                    .next()
                    .expect("without a completion everything is legal");
                let budget = budget.at_most(EXPLAINING);
                let found = explain(
                    history,
                    &domain,
                    &moments,
                    &Lead::Stuck(first),
                    Explain::Minimal,
                    &budget,
                );
                let core = found.operations.iter().filter(|operation| !operation.weakened);
                Finding::new(
                    found.key,
                    found.sentence,
                    core.map(|operation| operation.id).collect(),
                )
            }),
            None => work.stop(),
        }
        if !work.goes_on(packed.len()) {
            return false;
        }
    }
    true
}
