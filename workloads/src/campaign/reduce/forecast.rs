//! Predicts the next experiments of a search, so that they can start early.
//!
//! The search is deterministic: it depends only on its ledger (its record of recipes and outcomes) and on the outcomes
//! of its runs. To predict it, a copy of the search is restarted and given the real outcomes so far, followed by the
//! most likely outcomes. A wrong guess wastes a run, but changes no result.

use std::time::Duration;

use anyhow::ensure;
use ordeal_judge::{Rate, Recurrence};

use super::ledger::Ledger;
use super::search::Reducer;
use crate::campaign::experiment::Recipe;

/// The state needed to replay a search up to its current run, and to predict its next runs.
pub(super) struct Forecast {
    /// The search's ledger as it was before the first run.
    pub(super) start: Ledger,
    pub(super) proof_start: Duration,
    pub(super) tries: usize,
    /// The outcomes of the search's runs so far, in order.
    pub(super) outcomes: Vec<Option<Recurrence>>,
}

impl Forecast {
    /// Returns up to `count` recipes that the search is likely to request after the one that it is requesting now.
    pub(super) fn following(&self, count: usize) -> Vec<Recipe> {
        let (mut outcomes, mut known, mut next) = (self.outcomes.iter(), self.start.clone(), Vec::new());
        let mut runner = |recipe: &Recipe| {
            if let Some(outcome) = outcomes.next() {
                known.runs.extend(outcome.clone().map(|it| (recipe.clone(), it)));
                return Ok(outcome.clone());
            }
            next.push(recipe.clone());
            ensure!(next.len() <= count, "enough");
            // Predict a failure if at least half of this recipe's runs have failed. For the original recipe, also count
            // the failing run that is being reduced. Predict a pass for an untried candidate, since most of them pass.
            let before = usize::from(*recipe == known.adopted[0]);
            let rate = known.rate(recipe).plus(Rate {
                failed: before,
                runs: before,
            });
            let fails = rate.failed > 0 && rate.failed * 2 >= rate.runs;
            Ok(Some(if fails {
                Recurrence::Failed(Default::default())
            } else {
                Recurrence::Passed
            }))
        };
        let search = Reducer {
            runner: &mut runner,
            ledger: &mut self.start.clone(),
            proof_start: self.proof_start,
            tries: self.tries,
            is_cut_short: false,
        };
        // The search can fail only with the error that the runner returns to end it early.
        let _ = (count > 0).then(|| search.run());
        next.into_iter().skip(1).collect()
    }
}
