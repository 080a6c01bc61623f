//! The choice of experiments. It depends only on the ledger, so a reduction can stop and resume at any run.
//!
//! A failure proves something at once, and a pass only in numbers. So the search goes in rounds, each of which gives
//! every open candidate one more run. A round drops and weakens faults, raises the failure rate, and runs controls.
//! The load is made smaller only when nothing else is open, because that tends to lower the rate.

use std::time::Duration;

use anyhow::Result;

use super::ledger::Ledger;
use crate::campaign::experiment::{Change, Rate, Recipe, Runner};

/// The load before the first fault of a candidate, and the least that is tried.
const LEAD: Duration = Duration::from_millis(1500);
const SHORTEST_LEAD: Duration = Duration::from_millis(500);
/// The most that the first run without faults lasts.
const SHORT_CALM: Duration = Duration::from_secs(10);
/// The range of a later one. A fault may only hasten a failure that the load alone causes.
const LONG_CALM: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(30));
/// The runs that each round adds to a control.
const CONTROL_RUNS: usize = 4;

pub(super) struct Search<'a> {
    pub(super) runner: &'a mut dyn Runner,
    pub(super) ledger: &'a mut Ledger,
    /// When the proof of the original finding begins.
    pub(super) proof_start: Duration,
    /// The value of `--tries`.
    pub(super) tries: usize,
    /// Set when the runner declines a run.
    pub(super) is_cut_short: bool,
}

impl Search<'_> {
    /// Runs experiments until none is open or fits the budget. Returns whether none is open.
    pub(super) fn run(mut self) -> Result<bool> {
        let original = self.ledger.adopted[0].clone();
        let calm = original.without_faults(original.length().clamp(LONG_CALM.0, LONG_CALM.1));
        // The early rounds of a resumed search need no new runs.
        let rounds = self.tries.max(self.ledger.runs.len());
        for round in 1.. {
            let before = (self.ledger.runs.len(), self.best());
            while self.adopt_any(self.simpler(), round.min(self.patience()))? {}
            self.raise_rate(round)?;
            // No fault is blamed before a long run without faults has been tried.
            if !self.best().plan.steps.is_empty() {
                self.adopt_any(vec![calm.clone()], round.div_ceil(3).min(self.tries))?;
            }
            if self.ledger.runs.iter().any(|(recipe, _)| *recipe == calm) && !self.is_provisional(round) {
                self.run_controls(round)?;
            }
            if round >= rounds && before == (self.ledger.runs.len(), self.best()) {
                break;
            }
        }
        self.shrink_load()?;
        if !self.best().plan.steps.is_empty() && self.adopt_any(vec![calm], self.tries)? {
            return self.run();
        }
        Ok(!self.is_cut_short)
    }

    fn best(&self) -> Recipe {
        self.ledger.best().clone()
    }

    /// Runs a recipe while its rate is `open`, and returns that rate.
    fn sample(&mut self, recipe: &Recipe, open: impl Fn(Rate) -> bool) -> Result<Rate> {
        while open(self.ledger.rate(recipe)) && !self.ledger.is_futile(recipe) {
            let Some(outcome) = self.runner.run(recipe)? else {
                self.is_cut_short = true;
                break;
            };
            self.ledger.runs.push((recipe.clone(), outcome));
        }
        Ok(self.ledger.rate(recipe))
    }

    /// Whether the best recipe has passed too.
    fn is_flaky(&self) -> bool {
        let rate = self.ledger.rate(self.ledger.best());
        rate.failed < rate.runs
    }

    /// Whether the best recipe may still hold faults only because its simpler forms passed by luck. Repeats and controls
    /// of it would then be wasted.
    fn is_provisional(&self, round: usize) -> bool {
        round < self.tries && self.ledger.best().kinds().len() > 1 && self.is_flaky()
    }

    /// How many passes reject a candidate: the runs in which the best recipe fails `tries` times.
    fn patience(&self) -> usize {
        let rate = self.ledger.rate(self.ledger.best());
        (self.tries * rate.runs.max(1)).div_ceil(rate.failed.max(1))
    }

    /// The recipes with fewer or weaker faults than the best, boldest first.
    fn simpler(&self) -> Vec<Recipe> {
        let best = self.ledger.best();
        let (steps, faults, kinds) = (&best.plan.steps, best.faults(), best.kinds());
        let mut candidates = Vec::new();
        let mut near = Vec::new();
        if self.ledger.adopted.len() == 1 && !steps.is_empty() {
            candidates.push(best.without_faults(best.length().min(SHORT_CALM)));
            let last = |count| best.keeping(|place, _| place + count >= steps.len());
            // A write may be lost long before a read misses it.
            let next = steps.partition_point(|step| step.at.0 < self.proof_start);
            let around_write = best.keeping(|place, _| place == next || place + 1 == next);
            near = Vec::from_iter([last(1), last(3), around_write, last(8)].map(|it| it.compact(LEAD)));
            near.retain(|recipe| {
                recipe.plan.steps.len() < steps.len() || recipe.length() * 2 <= best.length()
            });
        }
        let repeated = Vec::from_iter(near.iter().take(2).filter_map(Recipe::repeated));
        candidates.extend(near);
        candidates.extend(
            repeated
                .into_iter()
                .filter(|recipe| recipe.faults().len() < faults.len()),
        );
        let alone = kinds.iter().map(|kind| best.only(kind).compact(LEAD));
        if kinds.len() > 1 && self.is_flaky() {
            candidates
                .extend(alone.map(|it| it.repeated().filter(|_| it.length() < SHORT_CALM).unwrap_or(it)));
        } else if kinds.len() > 2 {
            candidates.extend(alone);
        }
        if faults.len() > 3 {
            let (early, late) = faults.split_at(faults.len() / 2);
            candidates.extend([late, early].map(|half| best.keeping(|_, step| half.contains(&&step.fault))));
        }
        if kinds.len() > 1 {
            candidates.extend(
                kinds
                    .iter()
                    .filter_map(|kind| best.with(&Change::Without(kind.clone()))),
            );
        }
        candidates.extend(
            kinds
                .iter()
                .filter_map(|kind| best.with(&Change::Weaker(kind.clone()))),
        );
        candidates.extend(
            faults
                .iter()
                .map(|fault| best.keeping(|_, step| step.fault != **fault)),
        );
        // Shorter runs leave more of the budget for controls.
        candidates.extend(Some(best.compact(LEAD)).filter(|it| it.length() * 3 <= best.length() * 2));
        candidates
    }

    /// Adopts the first candidate that fails within `runs` runs.
    fn adopt_any(&mut self, mut candidates: Vec<Recipe>, runs: usize) -> Result<bool> {
        candidates.retain(|candidate| !self.ledger.adopted.contains(candidate));
        // One that has failed already costs no run.
        candidates.sort_by_key(|candidate| self.ledger.rate(candidate).failed == 0);
        for candidate in candidates {
            let rate = self.sample(&candidate, |rate| rate.failed == 0 && rate.runs < runs)?;
            if rate.failed > 0 && !self.is_much_rarer(&candidate, self.ledger.best()) {
                self.ledger.adopted.push(candidate);
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn is_much_rarer(&self, recipe: &Recipe, other: &Recipe) -> bool {
        self.ledger.rate(recipe).estimate() * 3.0 < self.ledger.rate(other).estimate()
    }

    /// Measures the best recipe. If it often passes, repeats its faults, or else returns to the recipe before it.
    fn raise_rate(&mut self, round: usize) -> Result<()> {
        let (best, tries) = (self.best(), self.tries);
        let rate = self.sample(&best, |rate| rate.failed < tries && rate.runs < tries * round)?;
        if rate.failed * 2 > rate.runs || rate.runs == 0 || self.is_provisional(round) {
            return Ok(());
        }
        // The repeated recipe begins with the best, so it fails at least as often.
        if self.adopt_any(Vec::from_iter(best.repeated()), tries * round)? {
            return Ok(());
        }
        if matches!(&self.ledger.adopted[..], [.., before, _] if self.is_much_rarer(&best, before)) {
            self.ledger.adopted.pop();
        }
        Ok(())
    }

    /// Runs each control in turn with the best recipe, until it fails or is shown to remove the bug.
    fn run_controls(&mut self, round: usize) -> Result<()> {
        let best = self.best();
        for change in self.ledger.controls() {
            let is_due = self.ledger.rate(&best).failed > 0 && self.ledger.controls().contains(&change);
            let Some(control) = best
                .with(&change)
                .filter(|_| is_due && !self.ledger.survives(&change))
            else {
                continue;
            };
            for runs in 1..=CONTROL_RUNS * round {
                if self.ledger.cure(&change).is_some() {
                    break;
                }
                let rate = self.sample(&control, |rate| rate.failed == 0 && rate.runs < runs)?;
                if rate.failed > 0 && matches!(change, Change::Without(_) | Change::Weaker(_)) {
                    // The next round adopts it, which outdates the other controls.
                    return Ok(());
                } else if rate.failed > 0 || rate.runs < runs {
                    break;
                }
                // All controls share the runs of the best recipe, so it gets more.
                self.sample(&best, |rate| rate.runs < runs + 2)?;
            }
        }
        Ok(())
    }

    fn shrink_load(&mut self) -> Result<()> {
        let compact = |best: &Recipe| {
            Some(best.compact(SHORTEST_LEAD)).filter(|it| it.length() + SHORTEST_LEAD < best.length())
        };
        self.shrink(compact)?;
        self.shrink(|best| Some(best.lasting(best.length() / 2)))?;
        self.shrink(|best| {
            Some(Recipe {
                clients: 1,
                ..best.clone()
            })
        })?;
        self.shrink(Recipe::on_one_node)?;
        self.shrink(|best| {
            Some(Recipe {
                keys: 1,
                ..best.clone()
            })
        })?;
        for place in (0..self.best().plan.steps.len()).rev() {
            self.shrink(|best| Some(best.keeping(|other, _| other != place)))?;
        }
        self.shrink(compact)?;
        self.shrink(|best| {
            (best.clients > 3).then(|| Recipe {
                clients: best.clients / 2,
                ..best.clone()
            })
        })?;
        self.shrink(|best| {
            (best.keys > 3).then(|| Recipe {
                keys: best.keys / 2,
                ..best.clone()
            })
        })
    }

    /// Applies `smaller` for as long as its result fails in every one of `tries` runs.
    fn shrink(&mut self, smaller: impl Fn(&Recipe) -> Option<Recipe>) -> Result<()> {
        let tries = self.tries;
        while let Some(candidate) = smaller(self.ledger.best())
            && !self.ledger.adopted.contains(&candidate)
            && candidate.kinds() == self.ledger.best().kinds()
            // By luck, a shorter plan would undo the repeats that a rare bug needs.
            && (candidate.plan == self.ledger.best().plan || !self.ledger.needs_luck())
            && let rate = self.sample(&candidate, |rate| rate.failed == rate.runs && rate.runs < tries)?
            && rate.failed >= tries.max(self.ledger.outcomes(&candidate).count())
        {
            self.ledger.adopted.push(candidate);
        }
        Ok(())
    }
}
