//! Chooses the next run: a pure function of the search space, the seed, the time left and the runs so far.
//!
//! A hunt opens with a default run, and before that with storms if the system has a leader. That is followed
//! by the sweep, a phase that tries each scenario and each workload
//! once, starting with those that find the most bugs. Next, the search retries the scenarios that their runs did not
//! reach, and makes further attempts at each coverage goal that was missed. After that, the scenarios share the time by
//! weight, and all other settings are drawn at random.
//!
//! Each run is built around one scenario. Further scenarios that suit its load are added until the run is long enough
//! to justify the cost of starting a cluster.

mod compose;
mod eligible;
mod sweep;
mod variation;

use std::time::Duration;

use rand::SeedableRng;

use super::args::HuntArgs;
use super::experiment::{Entry, Experiment, Faults, Random, Scenario};
use super::faults::FaultSet;
use super::pace::Pace;
use super::space::{Space, Supported};

/// The length of a default run's load, and the number of its nodes unless the system file lists sizes.
pub(super) const DEFAULT_RUN: (Duration, u8) = (Duration::from_secs(30), 5);
/// The load of a default run gets at most the budget divided by this.
pub(super) const DEFAULT_SHARE: u32 = 3;

/// However long a simulated fault is, its load has as many operations as the usual one has in this time.
const BUSY: Duration = Duration::from_secs(30);
/// How much faster than real time an idle guest is assumed to run.
const IDLE_SPEEDUP: u32 = 100;

/// A scenario, with the workload and the cluster size to run it on.
type Choice<'a> = (Scenario, &'a Supported, &'a FaultSet);

/// The state of the search.
#[derive(Clone, Copy)]
pub(super) struct Search<'a> {
    space: &'a Space,
    args: &'a HuntArgs,
    past: &'a [Entry],
    /// The rest of the budget.
    left: Duration,
    /// Whether to keep trying the workloads and scenarios that would repeat an earlier finding.
    repeats_findings: bool,
}

impl<'a> Search<'a> {
    pub(super) fn new(space: &'a Space, args: &'a HuntArgs, past: &'a [Entry], left: Duration) -> Self {
        Self {
            space,
            args,
            past,
            left,
            repeats_findings: false,
        }
    }

    /// Candidates for the next run that fit the budget, the best first.
    pub(super) fn candidates(&self) -> impl Iterator<Item = Experiment> {
        // With `--keep-going`, fall back to runs that may repeat an earlier finding, rather than run nothing.
        let last_resort = self.args.keep_going.then_some(Self {
            repeats_findings: true,
            ..*self
        });
        let variations = [*self].into_iter().chain(last_resort).flat_map(Self::variations);
        // The first run starts however short the budget is.
        let fits = |run: &Experiment| self.past.is_empty() || self.cost(run) <= self.left;
        self.sweep_runs().chain(variations).filter(fits)
    }

    fn has_failed_over(&self) -> bool {
        self.past.iter().any(|it| it.observation.failover_ms.is_some())
    }

    /// Returns the first `Some` that `accept` gives for a candidate, trying the best candidates first. Only candidates
    /// that can start while the `running` runs are in progress are considered.
    pub(super) fn first_beside<T>(
        &self,
        running: &[&Experiment],
        accept: impl FnMut(Experiment) -> Option<T>,
    ) -> Option<T> {
        let assumed = running
            .iter()
            .map(|run| Entry::assumed((*run).clone(), self.cost(run)));
        let all = Vec::from_iter(self.past.iter().cloned().chain(assumed));
        let search = Search { past: &all, ..*self };
        // A candidate's seed is derived from the number of runs so far. If a run was started but never recorded, that
        // number can recur and give a seed that is already in use, so skip such candidates.
        let is_free = |run: &Experiment| {
            all.iter().all(|it| it.experiment.seed != run.seed)
                && !running.iter().any(|it| it.must_precede(run))
        };
        if running.iter().any(|it| it.scenario == Scenario::Default) {
            // Most plans depend on timings that the default run measures. Until it ends, start only the others.
            let (storms, mut calm): (Vec<_>, Vec<_>) =
                search.sweep_runs().partition(|it| it.scenario.is_storm());
            calm.retain(|run| run.faults == Faults::Planned(Vec::new()));
            let more = (self.has_failed_over() && self.is_open(Scenario::Storm))
                .then(|| search.any_variation(Scenario::Storm, &mut search.random(1)));
            let all = storms.into_iter().chain(more.flatten()).chain(calm);
            return all
                .filter(|run| search.cost(run) <= self.left)
                .filter(is_free)
                .find_map(accept);
        }
        search.candidates().filter(is_free).find_map(accept)
    }

    /// The runs that remain of the sweep, if all of them pass, and the time that they take.
    pub(super) fn forecast(&self) -> (Vec<Experiment>, Duration) {
        let (mut past, mut time) = (self.past.to_vec(), Duration::ZERO);
        while !past.is_empty() {
            let search = Search::new(self.space, self.args, &past, Duration::MAX);
            let Some(experiment) = search.sweep_runs().next() else {
                break;
            };
            let took = search.cost(&experiment);
            time += took;
            past.push(Entry::assumed(experiment, took));
        }
        let runs = past.drain(self.past.len()..).map(|entry| entry.experiment);
        (runs.collect(), time)
    }

    /// The real time that a run is expected to take.
    pub(super) fn cost(&self, run: &Experiment) -> Duration {
        let length = run.length.0;
        let load = match self.space.is_mostly_idle(run.scenario) {
            true => length.min(BUSY + length / IDLE_SPEEDUP),
            false => length,
        };
        load + self.pace(run.nodes).overhead
    }

    pub(super) fn pace(&self, nodes: u8) -> Pace {
        Pace::of(self.past, nodes, &self.space.config)
    }

    /// One of two independent generators for the next run.
    fn random(&self, which: u64) -> Random {
        let mut random = Random::seed_from_u64(self.args.seed);
        random.set_stream(2 * self.past.len() as u64 + which);
        random
    }

    fn runs(&self, wanted: impl Fn(&Experiment) -> bool) -> impl Iterator<Item = &'a Entry> {
        self.past.iter().filter(move |entry| wanted(&entry.experiment))
    }
}
