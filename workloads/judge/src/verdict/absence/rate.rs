//! How often a bug shows, and what follows from that. Runs are assumed to be independent.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::Recurrence;

/// The chance that a true rate is below its lower bound.
const BOUND_RISK: f64 = 0.05;
/// The chance that an unfixed system has the fewest passes of a fix, if its rate is at that bound.
const FIX_RISK: f64 = 0.02;
/// The fewest passes that show a fix.
const FEWEST_PASSES: usize = 10;
/// Where the budget allows, passes exclude a bug that has become this much rarer.
const RARER: usize = 10;
/// The rule of three: N passes exclude a rate above 3/N, with 95% confidence.
const EXPECTED_FAILURES: usize = 3;
/// The level at which two rates differ. It is below 5% because they are compared after every run.
const SIGNIFICANCE: f64 = 0.02;

/// Failures among the runs that either failed or passed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[display("{failed} of {runs}")]
pub struct Rate {
    pub failed: usize,
    pub runs: usize,
}

impl Rate {
    pub fn of<'a>(outcomes: impl IntoIterator<Item = &'a Recurrence>) -> Self {
        let count = |outcome: &Recurrence| match outcome {
            Recurrence::Failed(_) => Self { failed: 1, runs: 1 },
            Recurrence::Passed | Recurrence::PassedDespite(_) => Self { failed: 0, runs: 1 },
            _ => Self::default(),
        };
        outcomes.into_iter().map(count).sum()
    }

    pub fn plus(self, other: Self) -> Self {
        Self {
            failed: self.failed + other.failed,
            runs: self.runs + other.runs,
        }
    }

    /// The chance that the next run fails, by Laplace's rule.
    pub fn estimate(self) -> f64 {
        (self.failed + 1) as f64 / (self.runs + 2) as f64
    }

    /// The one-sided Clopper-Pearson bound, by bisection.
    fn lower_bound(self) -> f64 {
        let (mut low, mut high) = (0.0_f64, 1.0);
        for _ in 0..24 {
            let rate = f64::midpoint(low, high);
            // The chance of fewer failures than were seen. Its terms are logarithms, which do not underflow.
            let (mut term, mut fewer) = (self.runs as f64 * (1.0 - rate).ln(), 0.0);
            for failed in 0..self.failed {
                fewer += term.exp();
                term += ((self.runs - failed) as f64 / (failed + 1) as f64 * rate / (1.0 - rate)).ln();
            }
            (low, high) = if fewer > 1.0 - BOUND_RISK {
                (rate, high)
            } else {
                (low, rate)
            };
        }
        low
    }

    /// The passes that show a fix: from those that exclude this rate to those that exclude a much rarer bug. `None`
    /// without a failure.
    pub fn passes_for_fix(self) -> Option<RangeInclusive<usize>> {
        (self.failed > 0).then(|| {
            let fewest = (FIX_RISK.ln() / (1.0 - self.lower_bound()).ln()).ceil() as usize;
            let wanted = (EXPECTED_FAILURES * RARER * self.runs).div_ceil(self.failed);
            fewest.max(FEWEST_PASSES)..=wanted.max(fewest)
        })
    }

    /// For runs that all passed: they exclude a bug that shows once in this many runs, or more often.
    pub fn excludes_one_in(self) -> usize {
        self.runs / EXPECTED_FAILURES
    }

    /// Whether `control` never failed, in more runs than luck explains at this rate: Fisher's exact test.
    pub fn rules_out(self, control: Self) -> bool {
        let lands_here = |earlier| (self.runs - earlier) as f64 / (self.runs + control.runs - earlier) as f64;
        control.failed == 0 && (0..self.failed).map(lands_here).product::<f64>() <= SIGNIFICANCE
    }
}

impl std::iter::Sum for Rate {
    fn sum<I: Iterator<Item = Self>>(rates: I) -> Self {
        rates.fold(Self::default(), Self::plus)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rate(failed: usize, runs: usize) -> Rate {
        Rate { failed, runs }
    }

    #[test]
    fn lower_bound_matches_its_closed_forms() {
        for runs in [1, 5, 100, 5000] {
            let root = |chance: f64| chance.powf(1.0 / runs as f64);
            assert!(
                (rate(runs, runs).lower_bound() - root(0.05)).abs() < 1e-6,
                "{runs}"
            );
            assert!(
                (rate(1, runs).lower_bound() - (1.0 - root(0.95))).abs() < 1e-6,
                "{runs}"
            );
        }
    }

    #[test]
    fn uncertain_rate_needs_more_passes() {
        let needed = [rate(0, 9), rate(1, 1), rate(5, 5), rate(4, 10), rate(40, 100)];
        assert_eq!(
            needed.map(Rate::passes_for_fix),
            [None, Some(77..=77), Some(10..=30), Some(25..=75), Some(11..=75)]
        );
    }

    #[test]
    fn control_is_ruled_out_only_by_enough_passes() {
        assert!(rate(5, 5).rules_out(rate(0, 3)));
        for (bug, control) in [
            (rate(5, 5), rate(0, 2)),
            (rate(5, 5), rate(1, 99)),
            (rate(2, 9), rate(0, 9)),
        ] {
            assert!(!bug.rules_out(control), "{bug}, {control}");
        }
    }
}
