//! Plans the runs of named scenarios.

use std::time::Duration;

use ordeal_model::scenario::PREFIX;

use super::timeline::Timeline;
use crate::campaign::hunt::runs::experiment::{Entry, Faults};
use crate::campaign::hunt::space::faults::Runnable;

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
