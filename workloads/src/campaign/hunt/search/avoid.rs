//! What the search avoids: the faults that led to findings, and the events that the system has not shown.

use std::collections::BTreeSet;

use nemesis::{Ability, FaultSpec};
use ordeal_model::Stress;
use ordeal_runner::triggers::holds_fsyncs;

use super::goals::Goal;
use crate::campaign::hunt::runs::experiment::Entry;
use crate::campaign::hunt::space::faults::plain;

/// A fault is left out of this many runs after its first finding, and for good after its second.
const RESPITE: usize = 4;

/// Whether a finding needs no fault, or only an operator's action. Its workload would then fail in every scenario.
pub(crate) fn is_inherent(finding: &Entry) -> bool {
    matches!(
        finding.failed_in().row().offers,
        Some(Stress::Races | Stress::Actions)
    ) || (finding.executed.as_ref()).is_some_and(|executed| executed.suspect.is_none())
}

/// The labels of the faults to leave out of the next run, so that it does not end at a known finding. Only the findings
/// of the `workloads` count.
pub(crate) fn suspects<'a>(past: &'a [Entry], workloads: &[&str]) -> BTreeSet<&'a str> {
    let (mut seen, mut suspects) = (BTreeSet::new(), BTreeSet::new());
    for (number, entry) in (1..).zip(past) {
        let suspect = entry
            .executed
            .as_ref()
            .and_then(|executed| executed.suspect.as_ref());
        if let Some(suspect) = suspect
            && !is_inherent(entry)
            && workloads.contains(&entry.experiment.workload.as_str())
            && (!seen.insert(&suspect.label) || past.len() < number + RESPITE)
        {
            suspects.insert(suspect.label.as_str());
        }
    }
    suspects
}

/// Whether `fault` has one of the `labels`. All faults that cut the power or hold fsyncs also match the labels
/// `power-failure` and `hold-fsync`.
pub(crate) fn is_among(fault: &FaultSpec, labels: &BTreeSet<&str>) -> bool {
    let cuts_power = fault.kind.needs() == Ability::PowerFailure || holds_fsyncs(fault);
    labels.contains(plain(fault).label().as_str())
        || cuts_power && (labels.contains("power-failure") || labels.contains("hold-fsync"))
}

/// Whether the runs that could tick `goal` meet a bug that the user has accepted.
pub(crate) fn is_hidden_by_known_bug(goal: &Goal<'_>, past: &[Entry]) -> bool {
    let hides = |run: &Entry| {
        let suspect = run.executed.as_ref().and_then(|it| it.suspect.as_ref());
        let needs_fault =
            |fault: &FaultSpec| suspect.is_some_and(|it| is_among(fault, &[it.label.as_str()].into()));
        let needs_workload = goal
            .workload
            .is_some_and(|it| it.workload.name() == run.experiment.workload);
        goal.is_aim_of(&run.experiment)
            || goal.fault.iter().any(needs_fault)
            || needs_workload && is_inherent(run)
    };
    past.iter()
        .filter(|it| it.is_finding() && !it.is_new_finding())
        .any(hides)
}

/// Whether a trigger on this event is unlikely to fire. Leader changes and snapshots in the logs show in any run, so
/// they must have been seen before. Other events, such as disk calls, show only through a trigger, so they are tried
/// until a run has waited for them in vain.
pub(crate) fn is_unlikely(event: &str, past: &[Entry]) -> bool {
    let runs = || past.iter().filter_map(|entry| entry.executed.as_ref());
    let is_shown = match event {
        "leader-change" => past.iter().any(|entry| entry.observation.failover_ms.is_some()),
        "log" => past.iter().any(|entry| entry.observation.logs_snapshots),
        _ => true,
    };
    let was_awaited = runs().any(|run| run.unfired.contains(event));
    !runs().any(|run| run.fired.contains(event)) && (!is_shown || was_awaited)
}
