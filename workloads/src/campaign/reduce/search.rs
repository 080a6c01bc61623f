//! The choice of experiments. It depends only on the ledger, so a reduction can stop and resume at any run.
//!
//! A failure proves something at once, and a pass only in numbers. So the search goes in rounds, each of which gives
//! every open candidate one more run. A round drops and weakens faults, raises the failure rate, and runs controls.
//! Once a single kind of fault has failed, the runs go to the question whether it is needed. The load is made
//! smaller only when nothing else is open, because that tends to lower the rate.

use std::time::Duration;

use anyhow::Result;
use ordeal_judge::Rate;
use ordeal_model::fault_kind;
use ordeal_runner::storm;

use super::ledger::{LONG_CALM, Ledger};
use crate::campaign::experiment::{Change, Recipe, Runner};

/// The load before the first fault of a candidate, and the least that is tried.
const LEAD: Duration = Duration::from_millis(1500);
const SHORTEST_LEAD: Duration = Duration::from_millis(500);
/// A recipe up to this length is short.
const SHORT: Duration = Duration::from_secs(10);
/// The most that a run without faults lasts.
const LONGEST_CALM: Duration = Duration::from_secs(30);
/// The runs that a round spends on one control, with those of the best recipe.
const CONTROL_RUNS: usize = 10;

pub(super) struct Reducer<'a> {
    pub(super) runner: &'a mut dyn Runner,
    pub(super) ledger: &'a mut Ledger,
    /// When the proof of the original finding begins.
    pub(super) proof_start: Duration,
    /// The value of `--tries`.
    pub(super) tries: usize,
    /// Set when the runner declines a run.
    pub(super) is_cut_short: bool,
}

impl Reducer<'_> {
    /// Runs experiments until none is open or fits the budget. Returns whether none is open.
    pub(super) fn run(mut self) -> Result<bool> {
        let original = self.ledger.adopted[0].clone();
        let calm = original.without_faults(original.length().clamp(LONG_CALM, LONGEST_CALM));
        if self.ledger.adopted.len() == 1 {
            self.open()?;
        }
        // The early rounds of a resumed search need no new runs.
        let rounds = (self.tries + 1).max(self.ledger.runs.len());
        for round in 1.. {
            let before = (self.ledger.runs.len(), self.best());
            while self.adopt_any(self.simpler(round), round.min(self.patience()))? {}
            self.raise_rate(round)?;
            // No fault is blamed before a long run without faults has been tried.
            let is_calm_due = !self.ledger.has_long_calm() || self.ledger.knows_needs() || round > self.tries;
            if !self.best().plan.steps.is_empty() && is_calm_due {
                self.adopt_any(vec![calm.clone()], round.div_ceil(3).min(self.tries))?;
            }
            if (self.ledger.has_long_calm() || self.best().plan.steps.is_empty())
                && !self.is_provisional(round)
            {
                self.run_controls()?;
            }
            if round >= rounds && before == (self.ledger.runs.len(), self.best()) {
                break;
            }
        }
        if self.is_cut_short && !self.ledger.knows_needs() {
            return Ok(false);
        }
        // A weaker fault may cause the bug too, only less often.
        let best = self.best();
        let weaker = best
            .kinds()
            .into_iter()
            .filter_map(|kind| best.with(&Change::Weaker(kind))?.repeated());
        if self.adopt_any(weaker.collect(), self.tries.min(2))? {
            return self.run();
        }
        self.shrink_load()?;
        if !self.best().plan.steps.is_empty() && self.adopt_any(vec![calm], self.tries)? {
            return self.run();
        }
        Ok(!self.is_cut_short)
    }

    /// Tries the likeliest candidates once. A store may need its idle time, so the original timing gets its run as soon
    /// as those that passed have taken as long as it does.
    fn open(&mut self) -> Result<()> {
        let original = self.best();
        let last = original.plan.steps.last();
        let Some(last) = last.and_then(|step| storm::components(&step.fault).into_iter().next()) else {
            return Ok(());
        };
        let mut spent = Duration::ZERO;
        for (place, candidate) in self.simpler(1).into_iter().enumerate() {
            // The first, without faults, is needed in any case.
            spent += candidate.length() * u32::from(place > 0);
            if place > 1 && spent > original.length() {
                break;
            } else if self.adopt_any(vec![candidate], 1)? {
                return Ok(());
            }
        }
        if !self.adopt_any(vec![original.only(fault_kind(&last.label()))], 1)? {
            self.sample(&original, |rate| rate.runs == 0)?;
        }
        Ok(())
    }

    fn best(&self) -> Recipe {
        self.ledger.best().clone()
    }

    /// Runs a recipe while its rate is `open`, and returns that rate.
    fn sample(&mut self, recipe: &Recipe, open: impl Fn(Rate) -> bool) -> Result<Rate> {
        while open(self.ledger.rate(recipe)) && !self.ledger.is_futile(recipe) && self.run_once(recipe)? {}
        Ok(self.ledger.rate(recipe))
    }

    /// Runs a recipe, unless it does not fit the budget. Returns whether it did.
    fn run_once(&mut self, recipe: &Recipe) -> Result<bool> {
        let Some(outcome) = self.runner.run(recipe)? else {
            self.is_cut_short = true;
            return Ok(false);
        };
        self.ledger.runs.push((recipe.clone(), outcome));
        Ok(true)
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
    fn simpler(&self, round: usize) -> Vec<Recipe> {
        let best = self.ledger.best();
        let (steps, faults, kinds) = (&best.plan.steps, best.faults(), best.kinds());
        let mut candidates = Vec::new();
        if self.ledger.adopted.len() == 1 && !steps.is_empty() {
            // Where it fits, this run also serves as the long one without faults, and as a control.
            let length = match best.length() {
                length if length <= SHORT && kinds.len() == 1 => length,
                length if length <= LONGEST_CALM && kinds.len() == 1 => length.max(LONG_CALM),
                _ => LONG_CALM,
            };
            candidates.push(best.without_faults(length));
            let last = |count| best.keeping(|place, _| place + count >= steps.len());
            // A write may be lost long before a read misses it.
            let next = steps.partition_point(|step| step.at.0 < self.proof_start);
            let around_write = best.keeping(|place, _| place == next || place + 1 == next);
            let near = [last(1), around_write, last(3), last(8)].map(|it| it.compact(LEAD));
            let is_smaller =
                |it: &Recipe| it.plan.steps.len() < steps.len() || it.length() * 2 <= best.length();
            // A repeated candidate stops at its first violation. It is tried before one with more kinds of fault.
            let repeated = |place: usize| {
                near[place]
                    .repeated()
                    .filter(|it| it.faults().len() < faults.len())
            };
            let once = |place: usize| Some(near[place].clone()).filter(is_smaller);
            candidates.extend(
                [once(0), repeated(0), once(1), once(2), once(3), repeated(2)]
                    .into_iter()
                    .flatten(),
            );
        }
        let alone = kinds.iter().map(|kind| best.only(kind).compact(LEAD));
        if kinds.len() > 1 && self.is_flaky() {
            candidates.extend(alone.map(|it| it.repeated().filter(|_| it.length() < SHORT).unwrap_or(it)));
        } else if kinds.len() > 2 {
            candidates.extend(alone);
        }
        let mut smaller = Vec::new();
        if faults.len() > 3 {
            let (early, late) = faults.split_at(faults.len() / 2);
            smaller.extend([late, early].map(|half| best.keeping(|_, step| half.contains(&&step.fault))));
        }
        for change in [Change::Without, Change::Weaker] {
            smaller.extend(kinds.iter().filter_map(|kind| best.with(&change(kind.clone()))));
        }
        smaller.extend(
            faults
                .iter()
                .map(|fault| best.keeping(|_, step| step.fault != **fault)),
        );
        candidates.extend(smaller.into_iter().filter_map(|recipe| match recipe {
            recipe if self.ledger.rate(&recipe).failed > 0 => Some(recipe),
            // The controls try that.
            recipe if recipe.plan.steps.is_empty() => None,
            // Most bugs do not need the idle time that the other faults leave.
            recipe if kinds.len() > 1 && round <= self.tries => Some(recipe.compact(LEAD)),
            recipe => Some(recipe),
        }));
        // Shorter runs leave more of the budget for controls.
        candidates.extend(Some(best.compact(LEAD)).filter(|it| it.length() * 3 <= best.length() * 2));
        if kinds.len() == 1
            && self.ledger.rate(best).failed > 0
            && round <= self.tries
            && !self.ledger.knows_needs()
        {
            // Only a much shorter recipe can repay the run that tries it.
            candidates.retain(|it| match self.ledger.rate(it) {
                Rate { runs: 0, .. } => it.kinds() != kinds || it.length() * 3 <= best.length() * 2,
                rate => rate.failed > 0 || self.is_flaky() && it.length() * 2 <= best.length(),
            });
        }
        // The settings without which a control has failed: all at once, and then each.
        let mut plain = best.clone();
        plain
            .params
            .retain(|name, _| !self.ledger.survives(&Change::Reset(name.clone())));
        let optional = best
            .params
            .keys()
            .filter(|name| !plain.params.contains_key(*name));
        candidates.extend(Some(plain.clone()).filter(|plain| plain != best));
        candidates.extend(optional.filter_map(|name| best.with(&Change::Reset(name.clone()))));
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
        // Repeats of a short recipe cost little, and each pass costs the controls several runs.
        let enough = if best.length() < SHORT { 3 } else { 2 };
        if rate.failed * 4 > rate.runs * enough || rate.runs == 0 || self.is_provisional(round) {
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
    fn run_controls(&mut self) -> Result<()> {
        let best = self.best();
        for change in self.ledger.controls() {
            let is_due = self.ledger.rate(&best).failed > 0 && self.ledger.controls().contains(&change);
            let Some(control) = best.with(&change).filter(|_| is_due) else {
                continue;
            };
            let before = self.ledger.runs.len();
            while !self.ledger.survives(&change) && self.ledger.cure(&change).is_none() {
                // All controls share the runs of the best recipe, so it gets more unless it often passes.
                let (rate, (_, passes)) = (self.ledger.rate(&best), self.ledger.passes(&control));
                let is_control = passes == 0 || passes + 2 + rate.failed <= 2 * rate.runs;
                let (recipe, is_futile) = match is_control {
                    true => (&control, self.ledger.is_futile_control(&control)),
                    false => (&best, self.ledger.is_futile(&best)),
                };
                if is_futile || !self.run_once(recipe)? {
                    break;
                }
                let is_about_need = matches!(change, Change::Without(_) | Change::Weaker(_));
                let is_spent = self.ledger.runs.len() >= before + CONTROL_RUNS;
                // The next round adopts a control that has failed. Details wait until it is known what is needed.
                if is_about_need && (is_spent || self.ledger.survives(&change)) {
                    return Ok(());
                } else if is_spent {
                    break;
                }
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
