//! What the next run of a recipe adds, after runs that could not have shown the bug.

use std::time::Duration;

use ordeal_judge::Recurrence;
use ordeal_model::Situation;
use ordeal_runner::removes_leader;

use super::Recipe;

/// What an inconclusive run adds to the next of its recipe. A pass takes more operations than a failure.
const MORE_LOAD: Duration = Duration::from_secs(4);
/// The seconds that are added to faults after each run that needed longer ones.
const HOLDS: [u64; 4] = [0, 5, 15, 35];
/// Faults that do not aim at the leader may miss it this often by chance.
const UNLUCKY: usize = 3;

/// The runs so far.
#[derive(Default)]
pub(super) struct Pressure(pub(super) Vec<(Recipe, Recurrence)>);

impl Pressure {
    fn outcomes<'a>(&'a self, recipe: &'a Recipe) -> impl Iterator<Item = &'a Recurrence> {
        self.0
            .iter()
            .filter(move |(it, _)| it == recipe)
            .map(|(_, it)| it)
    }

    /// The recipe's inconclusive runs, up to three.
    pub(super) fn retries(&self, recipe: &Recipe) -> u32 {
        let runs = self
            .outcomes(recipe)
            .filter(|it| matches!(it, Recurrence::Inconclusive(_)));
        runs.take(3).count() as u32
    }

    /// The recipe with more load and longer faults, as far as it has needed them.
    pub(super) fn applied(&self, recipe: &Recipe) -> Recipe {
        // If some recipe passed only with more load, all start with it.
        let is_slow = (self.0.iter()).any(|(it, outcome)| outcome.is_pass() && self.retries(it) > 0);
        let is_brief = |it: &&Recurrence| misses(it).iter().any(Situation::needs_long_fault);
        let brief = self
            .outcomes(recipe)
            .take_while(|it| !it.is_pass())
            .filter(is_brief);
        let is_aimed = recipe.faults().into_iter().any(removes_leader);
        let level = brief.skip(if is_aimed { 0 } else { UNLUCKY }).count();
        let hold = Duration::from_secs(HOLDS[level.min(HOLDS.len() - 1)]);
        let held = recipe.holding(hold, |fault| !is_aimed || removes_leader(fault));
        held.lasting(held.length() + MORE_LOAD * self.retries(recipe).max(is_slow.into()))
    }

    /// Whether operations must start together in order to overlap. Bursts change the load, so a recipe that has passed
    /// without them gets none.
    pub(super) fn needs_bursts(&self, recipe: &Recipe) -> bool {
        let mut first = self.outcomes(recipe).take_while(|it| !it.is_pass());
        first.any(|it| misses(it).contains(&Situation::Overlap))
    }

    /// Whether another symptom may end the run. What shows without faults can show in every run.
    pub(super) fn is_masked(&self, recipe: &Recipe) -> bool {
        let mut ended = self
            .0
            .iter()
            .filter(|(_, it)| matches!(it, Recurrence::AnotherBug(_)));
        ended.any(|(it, _)| it == recipe || it.plan.steps.is_empty())
    }
}

fn misses(outcome: &Recurrence) -> &[Situation] {
    match outcome {
        Recurrence::Missed(missed) => missed,
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_fault_is_held_longer_until_a_run_fails_over() {
        let mut recipe = Recipe::example(&["kill", "pause"]);
        *recipe.plan.steps[0].fault.kind.target_mut().unwrap() = nemesis::Target::Leader;
        let (mut pressure, missed) = (Pressure::default(), || {
            Recurrence::Missed(vec![Situation::Failover])
        });
        let times = [missed(), missed(), Recurrence::Passed, missed()].map(|outcome| {
            pressure.0.push((recipe.clone(), outcome));
            let plan = pressure.applied(&recipe).plan;
            let (kill, pause) = (&plan.steps[0], &plan.steps[1]);
            [kill.lasting, pause.at, pause.lasting, plan.length].map(|it| it.0.as_secs())
        });
        assert_eq!(times[0], [6, 12, 1, 20]);
        assert_eq!(times[1..], [[16, 22, 1, 30]; 3]);
    }
}
