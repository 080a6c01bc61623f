//! Builds a run around an entry of a list: its load, its faults, and the entries that follow it on the same cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use nemesis::{FaultSpec, Span};
use ordeal_model::Params;
use ordeal_model::scenario::Scenario as OwnScenario;
use ordeal_runner::{Flag, storm};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};

use super::load::Style;
use super::schedule::Tries;
use super::{Choice, Search};
use super::{avoid, load, vary};
use crate::campaign::hunt::plans::chain::{Chain, Link};
use crate::campaign::hunt::plans::timeline::{Timeline, log_uniform, whole_millis};
use crate::campaign::hunt::runs::experiment::{Experiment, Faults, Random, Scenario};
use crate::campaign::hunt::runs::pace::Pace;
use crate::campaign::hunt::space::Supported;
use crate::campaign::hunt::space::faults::{FaultSet, plain};

/// A scenario lasts as long as this many operations take, clamped to [`LENGTHS`]. Fewer operations might leave its run
/// inconclusive.
const OPERATIONS: u32 = 750;
const LENGTHS: (Duration, Duration) = (Duration::from_secs(4), Duration::from_secs(20));
/// Scenarios are added to a run until its load lasts this many times as long as it takes to start the cluster and check
/// the history.
const WORTHWHILE: u32 = 4;
/// No scenario is added to a load of this length, so that a finding stays quick to reproduce.
const LONGEST: Duration = Duration::from_secs(120);
/// The number of attempts to build a run from random choices, because not every cluster size and set of faults suits a
/// scenario.
const DRAWS: usize = 8;

/// The settings that the scenarios of one run share.
struct Setting<'a> {
    workload: &'a Supported,
    faults: FaultSet,
    style: Style,
    pace: Pace,
    /// Whether the run repeats an entry that was already tried. Such a run randomizes its load and faults.
    is_varied: bool,
}

impl<'a> Search<'a> {
    /// Builds the hunt's first run, which measures the system.
    pub(super) fn first_run(&self, random: &mut Random) -> Option<Experiment> {
        let choice = (Scenario::first(), *self.workloads().first()?, self.sizes()[0]);
        self.build(choice, false, &[], random)
    }

    /// How long the first run of a scenario takes. `None` if the system does not allow it.
    pub(super) fn first_cost(
        &self,
        scenario: Scenario,
        workload: &'a Supported,
        set: &'a FaultSet,
    ) -> Option<Duration> {
        let mut random = self.random();
        let run = (0..DRAWS).find_map(|_| self.build((scenario, workload, set), false, &[], &mut random))?;
        Some(self.cost(&run))
    }

    /// Builds the next run of `item`. Other entries of `queue` may be appended to it, to reuse its cluster.
    pub(super) fn run(
        &self,
        item: &Choice<'a>,
        queue: &[Choice<'a>],
        random: &mut Random,
    ) -> Option<Experiment> {
        let Some(scenario) = item.scenario else {
            let is_light =
                |it: &Scenario| it.row().is_chained && it.row().style.is_light() && self.is_open(*it);
            let mut any = Vec::from_iter(Scenario::all().filter(is_light));
            any.shuffle(random);
            any.extend(Scenario::all().filter(|it| it.row().offers.is_some()));
            return (any.into_iter())
                .find_map(|it| self.build((it, item.workload, item.set), false, &[], random));
        };
        (0..DRAWS).find_map(|_| {
            let (mut workload, mut set) = (item.workload, item.set);
            if item.is_repeat() && random.random_bool(0.4) {
                // A workload's first try is left to its own entry, which chooses the faults that suit it.
                let mut tried = self.workloads_for(scenario);
                tried.retain(|it| {
                    self.runs(|run| run.workload == it.workload.name())
                        .next()
                        .is_some()
                });
                workload = tried.choose(random).unwrap_or(&workload);
            }
            if item.is_repeat() && !item.is_size_fixed {
                // A single node can show only a few kinds of bug.
                set = self.sizes().choose_weighted(random, |it| it.nodes.min(2)).ok()?;
            }
            self.build((scenario, workload, set), item.is_repeat(), queue, random)
        })
    }

    fn build(
        &self,
        (scenario, workload, set): (Scenario, &'a Supported, &'a FaultSet),
        is_varied: bool,
        queue: &[Choice<'a>],
        random: &mut Random,
    ) -> Option<Experiment> {
        let row = scenario.row();
        let params = match is_varied || self.varies_settings && !row.keeps_settings {
            true => vary::draw(self.space, workload, random),
            false => Params::new(),
        };
        let style = if is_varied {
            row.style.vary(random)
        } else {
            row.style
        };
        let mut pace = self.pace(set.nodes);
        if !params.is_empty() {
            pace.expect_slowest_failover(self.past);
        }
        pace.rate = load::rate(self.space, workload, style, &pace, is_varied.then_some(random));
        let setting = Setting {
            workload,
            faults: self.faults_for(workload, set, is_varied, random),
            style,
            pace,
            is_varied,
        };
        let (faults, length) = self.draw(scenario, &setting, random)?;
        let mut experiment = Experiment {
            scenario,
            later: Vec::new(),
            workload: workload.workload.name().to_owned(),
            nodes: set.nodes,
            seed: random.random_range(0..1_000_000),
            load: load::choose(
                self.space,
                workload,
                style,
                &pace,
                set.nodes,
                is_varied.then_some(random),
            ),
            length: Span(length),
            faults,
        };
        match (self.space.length(), &mut experiment.faults) {
            // An idle scenario cannot be cut to fit `--time-limit`, because its faults would no longer outlast a lease.
            (Some(limit), _) if style == Style::Idle && limit < length => return None,
            (Some(limit), _) => experiment.end_at(limit),
            (None, Faults::Planned(steps)) if row.is_chained => {
                let first = Link {
                    scenario,
                    steps: std::mem::take(steps),
                    length,
                };
                let chain = self.chain(first, &setting, queue, random);
                experiment.length = Span(chain.length());
                let (mut stages, all) = chain.finish();
                (experiment.scenario, *steps) = (stages.remove(0).scenario, all);
                experiment.later = stages;
            }
            _ => {}
        }
        (experiment.load.check_gap, experiment.load.quiet_period) = (row.check_gap, row.quiet_period);
        let scenarios = &self.space.config.system.scenarios;
        if let Some(own) = experiment.script().and_then(|it| scenarios.get(it)) {
            self.take_settings_of(own, &mut experiment);
        }
        vary::apply(self.space, &params, &mut experiment);
        Some(experiment)
    }

    /// Gives the run of a user's scenario the settings that the scenario names. As in `run`, the flags go first.
    fn take_settings_of(&self, own: &OwnScenario, experiment: &mut Experiment) {
        let pins = &self.space.pins;
        if let Some(workload) = own.workload.as_ref().filter(|_| pins.omits(Flag::Workload)) {
            experiment.workload.clone_from(workload);
        }
        if let Some(nodes) = own
            .nodes
            .filter(|_| pins.omits(Flag::Nodes) && !pins.placement.is_own())
        {
            experiment.nodes = nodes.into();
        }
        if own.rate.is_some() && !self.space.is_rate_typed {
            experiment.load.rate = own.rate;
        }
    }

    /// Returns the faults and trigger events that one run may use. As in swarm testing (Groce et al., ISSTA 2012), most
    /// repeated runs omit a random half of the kinds of fault, since one kind often repairs the state in which another
    /// would do harm.
    fn faults_for(
        &self,
        workload: &Supported,
        set: &FaultSet,
        is_varied: bool,
        random: &mut Random,
    ) -> FaultSet {
        let mut off = BTreeSet::new();
        if is_varied && random.random_bool(0.7) {
            off.extend(set.all().iter().map(|fault| plain(fault).label()));
            off.retain(|_| random.random_bool(0.5));
        }
        let workloads = [workload, &self.space.workloads[0]].map(|supported| supported.workload.name());
        let suspects = avoid::suspects(self.past, &workloads);
        let is_suspect = |fault: &FaultSpec| !suspects.is_empty() && avoid::is_among(fault, &suspects);
        let is_off =
            |fault: &FaultSpec| !off.is_empty() && off.contains(&plain(fault).label()) || is_suspect(fault);
        let mut set = set.without(is_off, |event| avoid::is_unlikely(event, self.past));
        // A storm picks a random subset of its parts itself, so remove only the parts that are suspected of causing
        // earlier findings.
        (set.storm)
            .retain(|part| !suspects.contains("storm") && !storm::faults_of(*part).iter().any(is_suspect));
        set
    }

    /// Generates the faults of one scenario, and returns them with the length of its load.
    fn draw(
        &self,
        scenario: Scenario,
        setting: &Setting<'a>,
        random: &mut Random,
    ) -> Option<(Faults, Duration)> {
        let Setting {
            faults,
            pace,
            workload,
            ..
        } = setting;
        let (mut length, mut stretch) = (pace.time_for(OPERATIONS, LENGTHS.1).max(LENGTHS.0), 1.0);
        if !scenario.row().is_chained {
            length = length.max(self.worthwhile(pace) / 2);
        }
        if setting.is_varied {
            (length, stretch) = (
                length.mul_f64(random.random_range(1.0..2.0)),
                log_uniform(0.4..3.0, random),
            );
        }
        let length = self.space.length().unwrap_or(whole_millis(length));
        let mut plan = Timeline::new(scenario, faults, pace, self.space, length, random);
        // Unless this run is a repeat, count only this workload's earlier runs. Its first try then gets the scenario's
        // round 0, even if other workloads have already run the scenario.
        let earlier = self.runs(|it| setting.is_varied || it.workload == workload.workload.name());
        (plan.past, plan.round, plan.stretch) = (
            self.past,
            earlier.filter(|it| it.reached(scenario)).count(),
            stretch,
        );
        scenario.row().draw(plan)
    }

    /// Returns how long a load must last to justify the cost of starting a cluster.
    fn worthwhile(&self, pace: &Pace) -> Duration {
        (pace.overhead * WORTHWHILE)
            .min(self.args.budget() / WORTHWHILE)
            .min(LONGEST)
    }

    /// Appends suitable scenarios from `queue` to `first`, until the run is long enough to justify starting a cluster.
    ///
    /// If `first` is being tried for the first time, only untried scenarios are appended, so that no repeat delays a
    /// first try. They must also have the same style of load as `first`. Any light style will do if the run's own style
    /// is light, and starting and checking the cluster takes more than twice as long as `first` lasts.
    fn chain(
        &self,
        first: Link,
        setting: &Setting<'a>,
        queue: &[Choice<'a>],
        random: &mut Random,
    ) -> Chain<'a> {
        let (lead, pace) = (first.scenario, &setting.pace);
        let worthwhile = self.worthwhile(pace);
        let is_any_load = setting.is_varied || pace.overhead > first.length * 2 && setting.style.is_light();
        let suits = |item: &&Choice<'a>| match setting.is_varied {
            true => item.is_repeat(),
            false => {
                item.tries == Tries::None
                    && (item.workload.workload, item.set.nodes)
                        == (setting.workload.workload, setting.faults.nodes)
            }
        };
        let can_follow = |it: &Scenario| {
            let row = it.row();
            *it != lead
                && row.is_chained
                && (row.check_gap, row.quiet_period) == (lead.row().check_gap, lead.row().quiet_period)
                && (is_any_load && row.style.is_light() || row.style == setting.style)
        };
        let mut chain = Chain::new(&self.space.config.system, setting.faults.nodes, first);
        let others = queue.iter().filter(|it| !it.is_workload).filter(suits);
        for scenario in others.filter_map(|it| it.scenario).filter(can_follow) {
            if chain.length() < worthwhile
                && let Some((Faults::Planned(steps), length)) = self.draw(scenario, setting, random)
                && !steps.is_empty()
            {
                chain.offer(
                    Link {
                        scenario,
                        steps,
                        length,
                    },
                    self.left.saturating_sub(pace.overhead),
                );
            }
        }
        chain
    }
}
