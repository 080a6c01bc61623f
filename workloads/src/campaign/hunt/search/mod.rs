//! Chooses the next run: a pure function of the search space, the seed, the time left and the runs so far.
//!
//! The first run measures the system. After it, `lists.rs` builds the entries of the three lists, the
//! [scheduler](super::schedule) orders them, and `compose.rs` builds a run around the first one that fits.

pub(super) mod avoid;
mod compose;
mod eligible;
pub(super) mod goals;
mod lists;
pub(super) mod load;
pub(super) mod schedule;
pub(super) mod table;
pub(super) mod vary;

use std::time::Duration;

use rand::SeedableRng;

use super::args::HuntArgs;
use super::runs::experiment::{Entry, Experiment, Faults, Random, Scenario};
use super::runs::pace::Pace;
use super::space::Space;
pub(super) use lists::Choice;
use load::Style;
use schedule::List;

/// How much faster than real time an idle guest is assumed to run.
const IDLE_SPEEDUP: u32 = 100;

/// The time that is kept for the open items of the checklist, as a multiple of what they are expected to take.
const RESERVE: f64 = 1.5;

/// The longest run that may start after the default budget has ended.
pub(super) const OVERTIME: Duration = Duration::from_secs(3600);

/// How many processors the measured ones of `runs` have used on average.
fn processors_of<'a>(runs: impl Iterator<Item = &'a Entry>) -> Option<f64> {
    let measured = Vec::from_iter(runs.filter(|it| it.processor_s.is_some()));
    let wall_s: f64 = measured.iter().map(|it| it.trial.wall_s).sum();
    let processor_s: f64 = measured.iter().filter_map(|it| it.processor_s).sum();
    (wall_s > 0.0).then(|| processor_s / wall_s)
}

/// The state of the search.
#[derive(Clone, Copy)]
pub(super) struct Search<'a> {
    space: &'a Space,
    args: &'a HuntArgs,
    past: &'a [Entry],
    /// The rest of the budget.
    left: Duration,
    /// How many runs are in progress.
    running: u32,
    /// Whether to keep trying the workloads and scenarios that would repeat an earlier finding.
    repeats_findings: bool,
    /// Whether to choose only among the runs that open items need.
    only_owed: bool,
    /// Whether even a first try draws its settings from `[vary]`.
    varies_settings: bool,
}

impl<'a> Search<'a> {
    pub(super) fn new(space: &'a Space, args: &'a HuntArgs, past: &'a [Entry], left: Duration) -> Self {
        Self {
            space,
            args,
            past,
            left,
            running: 0,
            repeats_findings: false,
            only_owed: false,
            varies_settings: false,
        }
    }

    /// The search after the default budget has ended.
    pub(super) fn in_overtime(self) -> Self {
        Self {
            only_owed: true,
            left: OVERTIME,
            ..self
        }
    }

    /// Candidates for the next run that fit the budget, the best first.
    pub(super) fn candidates(&self) -> impl Iterator<Item = Experiment> {
        let first = (self.past.iter().all(Entry::is_broken)).then(|| self.first_run(&mut self.random()));
        // With `--keep-going`, fall back to runs that may repeat an earlier finding, rather than run nothing.
        let last_resort = self.args.keep_going.then_some(Self {
            repeats_findings: true,
            ..*self
        });
        let scheduled = [*self].into_iter().chain(last_resort).flat_map(Self::scheduled);
        // The first run starts however short the budget is.
        let fits = |run: &Experiment| self.past.is_empty() || self.cost(run) <= self.left;
        first.flatten().into_iter().chain(scheduled).filter(fits)
    }

    /// Builds a candidate run for each entry of the lists, in the scheduler's order.
    fn scheduled(mut self) -> impl Iterator<Item = Experiment> {
        let (mut items, mut random) = (self.items(), self.random());
        items.retain(|it| it.is_owed || !self.only_owed && it.is_scheduled());
        let slots = Vec::from_iter(items.iter().map(Choice::slot));
        let order = schedule::order(&slots, |list| self.spent(list));
        let mut queue = Vec::from_iter(order.into_iter().map(|place| items[place].clone()));
        // The user's scenarios go first.
        let is_urgent = self.are_open_items_urgent(&queue);
        queue.sort_by_key(|it| !(it.is_owed && (is_urgent || it.scenario.is_some_and(Scenario::is_own))));
        self.varies_settings = !queue.iter().any(|it| it.is_early && !it.is_repeat());
        (0..queue.len()).filter_map(move |place| self.run(&queue[place], &queue, &mut random))
    }

    /// Whether the runs for open items must go before the lists' shares, because a pass needs them and time runs short.
    /// They need not if `--budget` is too short for them in any case.
    fn are_open_items_urgent(&self, queue: &[Choice<'_>]) -> bool {
        let costs = queue.iter().filter(|it| it.is_owed).map(|it| it.cost);
        let shared = costs.clone().sum::<Duration>() / (self.running + 1);
        let needed = shared.max(costs.max().unwrap_or_default());
        let is_hopeless = self.args.budget.is_some() && shared.div_f64(RESERVE) > self.left;
        needed.mul_f64(RESERVE) >= self.left && !is_hopeless
    }

    /// What the runs of a list have used. Clusters that run side by side compete for the processors, so that is their
    /// processor time. A run without a measurement counts at the rate of the others, or else by its duration.
    fn spent(&self, list: List) -> Duration {
        let runs = || self.runs(|it| it.scenario.row().list == Some(list));
        let rate = processors_of(runs())
            .or(processors_of(self.past.iter()))
            .unwrap_or(1.0);
        let seconds = runs().map(|it| it.processor_s.unwrap_or(it.trial.wall_s * rate));
        Duration::try_from_secs_f64(seconds.sum()).unwrap_or_default()
    }

    /// Returns the first `Some` that `accept` gives for a candidate, trying the best candidates first. `running` has
    /// the runs in progress, each with the time that it has taken so far.
    pub(super) fn first_beside<T>(
        &self,
        running: &[(&Experiment, Duration)],
        accept: impl FnMut(Experiment) -> Option<T>,
    ) -> Option<T> {
        let assumed =
            (running.iter()).map(|(run, took)| Entry::assumed((*run).clone(), self.cost(run).max(*took)));
        let all = Vec::from_iter(self.past.iter().cloned().chain(assumed));
        let search = Search {
            past: &all,
            running: running.len() as u32,
            ..*self
        };
        let is_measuring = running.iter().any(|(it, _)| it.scenario == Scenario::first());
        let is_free = |run: &Experiment| {
            let row = run.scenario.row();
            let paces_itself = matches!(run.faults, Faults::Paced(_)) && !row.is_chained;
            let is_timed = !paces_itself && !run.is_calm() && row.list != Some(List::Storms);
            let needs_capacity = row.style.is_heavy() && !self.space.is_rate_typed;
            let needs_measurement = is_timed || needs_capacity;
            // A candidate's seed is derived from the number of runs so far. If a run was started but never recorded,
            // that number can recur and give a seed that is already in use.
            all.iter().all(|it| it.experiment.seed != run.seed)
                && !(is_measuring && needs_measurement)
                && !running.iter().any(|(it, _)| it.must_precede(run))
        };
        search.candidates().filter(is_free).find_map(accept)
    }

    /// The real time that a run is expected to take.
    pub(super) fn cost(&self, run: &Experiment) -> Duration {
        let length = run.length.0;
        let load = match self.space.is_mostly_idle(run.scenario.row().style == Style::Idle) {
            true => length.min(load::BUSY + length / IDLE_SPEEDUP),
            false => length,
        };
        load + self.pace(run.nodes).overhead
    }

    pub(super) fn pace(&self, nodes: u8) -> Pace {
        Pace::of(self.past, nodes, &self.space.config)
    }

    /// The generator for the next run.
    fn random(&self) -> Random {
        let mut random = Random::seed_from_u64(self.args.seed);
        random.set_stream(self.past.len() as u64);
        random
    }

    fn runs(&self, wanted: impl Fn(&Experiment) -> bool) -> impl Iterator<Item = &'a Entry> {
        self.past.iter().filter(move |entry| wanted(&entry.experiment))
    }
}
