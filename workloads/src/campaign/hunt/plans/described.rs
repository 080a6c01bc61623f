//! Plans the runs of named scenarios, and tells which of the system file's scenarios and faults were tried.

use std::collections::BTreeSet;
use std::time::Duration;

use nemesis::FaultSpec;
use ordeal_model::scenario::PREFIX;

use super::timeline::Timeline;
use crate::campaign::hunt::runs::experiment::{Entry, Faults};
use crate::campaign::hunt::space::faults::{FaultSet, Runnable};

/// The time that is planned for a step. A run goes on until its last step, however long that takes.
const STEP: Duration = Duration::from_millis(300);

impl Runnable {
    fn faults(&self) -> Faults {
        Faults::Paced(format!("{PREFIX}{}", self.name))
    }

    /// Whether it has had a conclusive run, and how many runs it has had.
    fn progress(&self, past: &[Entry]) -> (bool, usize) {
        let runs = past.iter().filter(|it| it.experiment.faults == self.faults());
        (runs.clone().any(Entry::is_conclusive), runs.count())
    }
}

/// Plans one of the user's scenarios.
pub(crate) fn own_scenario(plan: Timeline<'_>) -> Option<(Faults, Duration)> {
    least_tried(&plan.faults.own_scenarios, plan.past)
}

pub(crate) fn built_in_scenario(plan: Timeline<'_>) -> Option<(Faults, Duration)> {
    least_tried(&plan.faults.built_in_scenarios, plan.past)
}

pub(crate) fn full_disk(plan: Timeline<'_>) -> Option<(Faults, Duration)> {
    least_tried(&plan.faults.full_disks, plan.past)
}

fn least_tried(scenarios: &[Runnable], past: &[Entry]) -> Option<(Faults, Duration)> {
    let next = scenarios.iter().min_by_key(|it| it.progress(past))?;
    Some((
        next.faults(),
        (STEP * next.steps).clamp(STEP * 10, ordeal_runner::LONGEST_LOAD),
    ))
}

/// The names of the file's scenarios and faults that the hunt can use, and of those that a conclusive run has had.
pub(crate) fn reach(set: &FaultSet, past: &[Entry]) -> (BTreeSet<String>, BTreeSet<String>) {
    let has_had = |run: &Entry, fault: &FaultSpec| {
        // A label names an action exactly, but only the family of any other fault.
        let is_planned = run
            .experiment
            .plan()
            .is_some_and(|plan| plan.steps.iter().any(|it| it.fault == *fault));
        run.is_conclusive()
            && run.observation.faults.contains_key(&fault.label())
            && (is_planned || fault.kind.action().is_some())
    };
    let faults = set.own_faults.iter().filter(|(_, faults)| !faults.is_empty());
    let faults = faults.map(|(name, faults)| {
        (
            name,
            faults.iter().any(|it| past.iter().any(|run| has_had(run, it))),
        )
    });
    let scenarios = set.own_scenarios.iter().map(|it| (&it.name, it.progress(past).0));
    let all = Vec::from_iter(faults.chain(scenarios));
    let names = |only_tried: bool| {
        all.iter()
            .filter(|it| it.1 || !only_tried)
            .map(|it| it.0.clone())
            .collect()
    };
    (names(false), names(true))
}
