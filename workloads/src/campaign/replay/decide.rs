//! Decides when a replay has run often enough.

use anyhow::Result;

use crate::campaign::experiment::{Baseline, Outcome, Rate, Runner};

/// The accepted chance that an unfixed system passes, and that chance if its programs are ones that have failed.
const RISK: f64 = 0.05;
const RISK_IF_UNCHANGED: f64 = 0.001;
/// A rate is measured until this many runs have failed.
const FAILURES: usize = 3;
/// Once the bug is back, its rate is measured in at most this many runs.
const MOST_MEASURED: usize = 10;
/// A system is given up after this many runs in a row that neither passed nor failed.
const MOST_WASTED: usize = 5;

/// A system under test, and its outcomes in this replay.
pub(super) struct Side<'a> {
    pub(super) runner: Box<dyn Runner + 'a>,
    pub(super) fingerprint: String,
    pub(super) outcomes: Vec<Outcome>,
}

impl Side<'_> {
    /// Runs the recipe once, and returns what that adds to the rate. `None` if no more can be run.
    fn run(&mut self, baseline: &Baseline) -> Result<Option<Rate>> {
        if self.is_given_up() {
            return Ok(None);
        }
        let outcome = self.runner.run(&baseline.recipe)?;
        self.outcomes.extend(outcome.clone());
        Ok(outcome.map(|outcome| Rate::of([&outcome])))
    }

    pub(super) fn is_given_up(&self) -> bool {
        self.outcomes
            .last_chunk::<MOST_WASTED>()
            .is_some_and(|last| Rate::of(last).runs == 0)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decision {
    Back,
    Gone,
    /// The number of passes that were needed, if the rate is known.
    Undecided(Option<usize>),
}

/// Repeats the recipe on `target`, and adds to the baseline what that and the `original` show about its rate.
/// Also returns the rate without the runs of `target`.
pub(super) fn decide(
    baseline: &mut Baseline,
    target: &mut Side<'_>,
    mut original: Option<Side<'_>>,
) -> Result<(Decision, Rate)> {
    let is_unchanged = baseline
        .rates
        .get(&target.fingerprint)
        .is_some_and(|rate| rate.failed > 0);
    let risk = if is_unchanged { RISK_IF_UNCHANGED } else { RISK };
    while target.run(baseline)?.is_some_and(|run| run.failed == 0) {
        if let Some(original) = original.as_mut().filter(|_| baseline.rate().failed < FAILURES)
            && let Some(run) = original.run(baseline)?
        {
            baseline.add(&original.fingerprint, run);
        }
        let needed = baseline.rate().passes_needed(risk);
        if needed.is_some_and(|needed| Rate::of(&target.outcomes).runs >= needed) {
            return Ok((Decision::Gone, baseline.rate()));
        }
    }
    let (before, now) = (baseline.rate(), Rate::of(&target.outcomes));
    // Passes are recorded too. They count if this system fails in a later replay.
    baseline.add(&target.fingerprint, now);
    if now.failed == 0 {
        return Ok((Decision::Undecided(before.passes_needed(risk)), before));
    }
    measure(baseline, target)?;
    Ok((Decision::Back, before))
}

/// Measures the rate on a system that has the bug. Once that has been fixed in place, it is too late.
pub(super) fn measure(baseline: &mut Baseline, target: &mut Side<'_>) -> Result<()> {
    while baseline.rate().failed < FAILURES
        && baseline.rate().runs.max(target.outcomes.len()) < MOST_MEASURED
        && let Some(run) = target.run(baseline)?
    {
        baseline.add(&target.fingerprint, run);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use rand::rngs::ChaCha12Rng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::campaign::experiment::Recipe;
    use crate::finding::Signature;

    /// A system with a budget of 500 runs.
    fn side(name: &str, outcome: impl FnMut() -> Outcome + 'static) -> Side<'static> {
        let mut outcomes = std::iter::repeat_with(outcome).take(500);
        Side {
            runner: Box::new(move |_: &Recipe| Ok(outcomes.next())),
            fingerprint: name.to_owned(),
            outcomes: Vec::new(),
        }
    }

    fn flaky(name: &str, rate: f64, seed: u64) -> Side<'static> {
        let mut rng = ChaCha12Rng::seed_from_u64(seed);
        side(name, move || {
            if rng.random_bool(rate) {
                Outcome::Failed(Default::default())
            } else {
                Outcome::Passed
            }
        })
    }

    fn baseline(failed: usize, runs: usize) -> Baseline {
        Baseline {
            recipe: Recipe::example(&[]),
            rates: [("old".to_owned(), Rate { failed, runs })].into(),
        }
    }

    fn replay(
        baseline: &mut Baseline,
        mut target: Side<'_>,
        original: Option<Side<'_>>,
    ) -> (Decision, usize) {
        (
            decide(baseline, &mut target, original).expect("no errors").0,
            target.outcomes.len(),
        )
    }

    #[test]
    fn unfixed_system_rarely_passes_and_fixed_one_does() {
        for rate in [0.1, 0.4, 0.9] {
            let gone = |now| {
                let sides = (0..300).map(|seed| (flaky("new", now, seed), flaky("old", rate, !seed)));
                let decisions = sides.map(|(new, old)| replay(&mut baseline(0, 0), new, Some(old)).0);
                decisions.filter(|decision| *decision == Decision::Gone).count()
            };
            assert!(gone(rate) <= 15, "rate {rate}, seeds 0..300: {}", gone(rate));
            assert_eq!(gone(0.0), 300, "rate {rate}, seeds 0..300");
        }
    }

    #[test]
    fn unchanged_programs_need_more_passes() {
        assert_eq!(
            replay(&mut baseline(4, 10), flaky("new", 0.0, 1), None),
            (Decision::Gone, 19)
        );
        assert_eq!(
            replay(&mut baseline(4, 10), flaky("old", 0.0, 1), None),
            (Decision::Gone, 43)
        );
    }

    #[test]
    fn passes_prove_nothing_until_a_replay_has_measured_the_rate() {
        let mut baseline = baseline(0, 0);
        assert_eq!(
            replay(&mut baseline, flaky("new", 0.0, 1), None),
            (Decision::Undecided(None), 500)
        );
        assert_eq!(
            replay(&mut baseline, flaky("old", 1.0, 1), None),
            (Decision::Back, 3)
        );
        assert_eq!(
            replay(&mut baseline, flaky("new", 0.0, 1), None),
            (Decision::Gone, 7)
        );
    }

    #[test]
    fn only_valid_runs_count_as_passes() {
        let why = String::new;
        for outcome in [
            Outcome::AnotherBug(vec![Signature::new("crash")]),
            Outcome::Inconclusive(why()),
            Outcome::Broken(why()),
        ] {
            let target = side("new", move || outcome.clone());
            assert_eq!(
                replay(&mut baseline(5, 5), target, None),
                (Decision::Undecided(Some(4)), MOST_WASTED)
            );
        }
    }
}
