//! The journal of a reduction, and the terms that it sets for the next run.

use std::collections::BTreeSet;
use std::path::PathBuf;

use ordeal_judge::{Rate, Recurrence, Required};
use ordeal_model::Situation;
use serde::{Deserialize, Serialize};

use crate::campaign::experiment::Recipe;

/// A recipe gets the full recovery limit after this many failures with a short one.
const SHORT_FAILURES: usize = 2;
/// This many passes with the full limit then show that the short one was too short.
const FULL_PASSES: usize = 3;

/// One line of the journal.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Tried {
    pub(super) recipe: Recipe,
    pub(super) outcome: Recurrence,
    pub(super) folder: Option<PathBuf>,
    #[serde(default)]
    pub(super) reached: BTreeSet<Situation>,
    /// Whether the system had less than the usual time to recover.
    #[serde(default)]
    pub(super) has_short_limit: bool,
}

#[derive(Clone, Copy)]
pub(super) struct Trials<'a>(pub(super) &'a [Tried]);

impl<'a> Trials<'a> {
    fn failures(self) -> impl Iterator<Item = &'a Tried> {
        self.0.iter().filter(|it| it.outcome.is_failure())
    }

    /// The runs that still count. Whatever left one without a verdict may have been fixed since.
    pub(super) fn outcomes(self) -> Vec<(Recipe, Recurrence)> {
        let is_only_slow = self.is_only_slow();
        let runs = self.0.iter().filter(|it| match it.outcome {
            Recurrence::Broken(_) => false,
            Recurrence::Failed(_) => !(it.has_short_limit && is_only_slow),
            _ => true,
        });
        runs.map(|it| (it.recipe.clone(), it.outcome.clone())).collect()
    }

    /// What the failures of the selected recipes had in common.
    pub(super) fn common(self, select: impl Fn(&Recipe) -> bool) -> Required {
        let mut required = Required::default();
        for run in self.failures().filter(|it| select(&it.recipe)) {
            required.add_failure(&run.reached);
        }
        required
    }

    /// What a control must reach. It has the system and the load of the failures, so a result that it lacks was the
    /// work of the fault that it removes. A weaker fault must still cause a failover, or it was only too short.
    pub(super) fn required_of(self, control: &Recipe) -> Required {
        let aims = |it: &Recipe| {
            Vec::from_iter(
                it.plan
                    .steps
                    .iter()
                    .map(|step| (step.at, step.fault.kind.target().cloned())),
            )
        };
        let mut failing = self.failures().map(|it| &it.recipe);
        let has_same_aims = failing.any(|it| aims(it) == aims(control));
        let has_failed = self.failures().any(|it| it.recipe == *control);
        let common = self.common(|it| it.size() == control.size() && !has_failed);
        common.only(|it| *it == Situation::Overlap || has_same_aims && it.needs_long_fault())
    }

    /// Whether these kinds of fault have failed, but only with a short recovery limit.
    pub(super) fn is_unconfirmed(self, recipe: &Recipe) -> bool {
        let alike = || self.failures().filter(|it| it.recipe.kinds() == recipe.kinds());
        alike().next().is_some() && alike().all(|it| it.has_short_limit)
    }

    pub(super) fn needs_full_limit(self, recipe: &Recipe, tries: usize) -> bool {
        let failures = self.failures().filter(|it| it.recipe == *recipe).count();
        self.is_only_slow()
            || failures >= SHORT_FAILURES.min(tries.saturating_sub(1)) && self.is_unconfirmed(recipe)
    }

    /// Whether a recipe that failed with a short limit went on to pass with the full one.
    pub(super) fn is_only_slow(self) -> bool {
        self.failures().filter(|it| it.has_short_limit).any(|short| {
            let full = self
                .0
                .iter()
                .filter(|it| it.recipe == short.recipe && !it.has_short_limit);
            let telling = full.map(|it| &it.outcome).filter(|it| Rate::of([*it]).runs > 0);
            telling.take_while(|it| it.is_pass()).count() >= FULL_PASSES
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tried(fails: bool, has_short_limit: bool) -> Tried {
        Tried {
            recipe: Recipe::example(&["kill"]),
            outcome: if fails {
                Recurrence::Failed(Default::default())
            } else {
                Recurrence::Passed
            },
            folder: None,
            reached: [
                Situation::Fault("kill".into()),
                Situation::Failover,
                Situation::Overlap,
            ]
            .into(),
            has_short_limit,
        }
    }

    #[test]
    fn stall_is_confirmed_once_and_slow_recovery_is_discarded() {
        for (is_stall, full_runs, failures) in [(true, 1, 6), (false, 4, 0)] {
            let (recipe, mut runs) = (Recipe::example(&["kill"]), Vec::new());
            for _ in 0..6 {
                let is_short = !Trials(&runs).needs_full_limit(&recipe, 3);
                runs.push(tried(is_stall || is_short, is_short));
            }
            assert_eq!(runs.iter().filter(|it| !it.has_short_limit).count(), full_runs);
            assert_eq!(
                Rate::of(Trials(&runs).outcomes().iter().map(|it| &it.1)).failed,
                failures
            );
            assert_eq!(Trials(&runs).is_unconfirmed(&recipe), !is_stall);
        }
    }

    #[test]
    fn control_must_fail_over_only_if_it_keeps_the_fault() {
        let runs = [tried(true, false)];
        let judged = |kinds: &[&str]| {
            Trials(&runs)
                .required_of(&Recipe::example(kinds))
                .judge(&Recurrence::Passed.into())
        };
        assert_eq!(
            judged(&["pause"]),
            Recurrence::Missed(vec![Situation::Failover, Situation::Overlap])
        );
        assert_eq!(judged(&[]), Recurrence::Missed(vec![Situation::Overlap]));
    }
}
