//! Builds a run around a chosen scenario: its faults, its load, and the scenarios that follow it.

use std::collections::BTreeSet;
use std::time::Duration;

use nemesis::{FaultSpec, Span};
use rand::RngExt;

use super::{BUSY, Choice, DEFAULT_RUN, DEFAULT_SHARE, Search};
use crate::campaign::hunt::args::Flags;
use crate::campaign::hunt::chain::{Chain, Link};
use crate::campaign::hunt::experiment::{Experiment, Faults, Random, Scenario};
use crate::campaign::hunt::faults::{FaultSet, plain};
use crate::campaign::hunt::load::Style;
use crate::campaign::hunt::pace::Pace;
use crate::campaign::hunt::table::Sharing;
use crate::campaign::hunt::timeline::{Timeline, log_uniform, whole_millis};
use crate::campaign::hunt::{avoid, load, timeouts, vary};
use crate::config::storm;

/// The length of a scenario in the sweep, unless the system is slow.
const SHORT: Duration = Duration::from_secs(4);
/// A slow system gets the time for this many operations in a scenario.
const OPERATIONS: u32 = 1500;
/// The maximum length to which a scenario is extended for a slow system.
const LONG: Duration = Duration::from_secs(12);
/// A pair `(multiple, divisor)` that sets how long a run's load should be to justify the cost of starting a cluster.
/// The target length is the run's overhead times `multiple`, but at most the hunt's budget divided by `divisor`.
const WORTHWHILE: (u32, u32) = (4, 5);
/// Replaces [`WORTHWHILE`] during the sweep, and gives shorter runs. Filling a long run would require repeating
/// scenarios, which would delay the scenarios that have not run yet.
const WORTHWHILE_IN_SWEEP: (u32, u32) = (3, 20);
/// During the sweep, the scenarios that are still due are added to a run until its load is at least this long.
const AGED: Duration = Duration::from_secs(25);
/// No scenario is added to a load of this length, so that a finding stays quick to reproduce.
const LONGEST: Duration = Duration::from_secs(120);
/// The fewest operations in a run; fewer would leave it inconclusive. A short run gets a higher rate to reach this.
const FEWEST_OPERATIONS: f64 = 500.0;
/// The rest between two faults lasts long enough for this many operations, however low the rate.
const BETWEEN_FAULTS: f64 = 8.0;
/// The share of its throughput that a cluster gets in a run built around [`Scenario::Crashes`], if the usual rate would
/// saturate it. Busy nodes take the processors from one that restarts, which would crash again before its recovery began.
const LOAD_DURING_CRASHES: f64 = 0.25;

impl<'a> Search<'a> {
    /// The faults and events for one run. As in swarm testing (Groce et al., ISSTA 2012), most varied runs lack a random
    /// half of the kinds of fault, since one kind often repairs the state in which another would do harm.
    fn faults_for(&self, (_, workload, set): Choice<'a>, varied: bool, random: &mut Random) -> FaultSet {
        let mut off: BTreeSet<String> = set.all().iter().map(|fault| plain(fault).label()).collect();
        let is_swarm = varied && random.random_bool(0.7);
        off.retain(|_| is_swarm && random.random_bool(0.5));
        let workloads = [workload, &self.space.workloads[0]].map(|supported| supported.workload.name());
        let suspects = avoid::suspects(self.past, &workloads);
        let is_off =
            |fault: &FaultSpec| off.contains(&plain(fault).label()) || avoid::is_among(fault, &suspects);
        let mut set = set.without(is_off, |event| avoid::is_unlikely(event, self.past));
        // A storm draws its own parts, so only findings narrow them.
        let is_suspect = |fault: &FaultSpec| suspects.contains("storm") || avoid::is_among(fault, &suspects);
        set.storm
            .retain(|part| !storm::faults_of(*part).iter().any(is_suspect));
        set
    }

    /// The faults of one scenario, and its length.
    fn draw(
        &self,
        scenario: Scenario,
        (faults, pace): (&FaultSet, &Pace),
        effort: u32,
        varied: bool,
        random: &mut Random,
    ) -> Option<(Faults, Duration)> {
        let short = SHORT.max(pace.time_for(OPERATIONS, LONG));
        let (length, stretch) = match scenario {
            Scenario::Default => (
                DEFAULT_RUN.0.min(self.args.budget / DEFAULT_SHARE).max(SHORT / 2),
                1.0,
            ),
            Scenario::Exercise => (DEFAULT_RUN.0, 1.0),
            _ if varied => (
                short.mul_f64(random.random_range(1.0..2.0)),
                log_uniform(0.4..3.0, random),
            ),
            // An action is over in an instant, so the scenario needs time for many before one races with an operation.
            Scenario::Actions => (short.max(LONG * 2 / 3), 1.0),
            _ => (short * (1 + effort), 1.0),
        };
        let length = self.space.length().unwrap_or(whole_millis(length));
        let round = match scenario {
            // The sweep runs the actions with several workloads. Each needs them without other faults first.
            Scenario::Actions if !varied => 0,
            Scenario::Survey => effort as usize,
            _ => self.past.iter().filter(|entry| entry.reached(scenario)).count(),
        };
        let is_tried = |fault: &FaultSpec| {
            let label = fault.label();
            scenario == Scenario::Survey
                && !varied
                && self.past.iter().any(|it| {
                    (effort == 0 || it.is_conclusive()) && it.observation.faults.contains_key(&label)
                })
        };
        let faults = faults.without(is_tried, |_| false);
        let mut plan = Timeline::new(&faults, pace, &self.space.config, length, random);
        (plan.past, plan.round, plan.stretch) = (self.past, round, stretch);
        plan.misses = self.misses(scenario.row().goal);
        scenario.row().draw(plan)
    }

    /// A run around the chosen scenario. With an `effort`, it has only that scenario, for longer and under more load.
    pub(super) fn run(
        &self,
        choice: Choice<'a>,
        effort: u32,
        varied: bool,
        random: &mut Random,
    ) -> Option<Experiment> {
        let (scenario, workload, set) = choice;
        let (style, mut rate) = load::choose(workload, scenario.row().styles, varied, random);
        rate *= f64::from(1 + effort);
        let (faults, mut pace) = (self.faults_for(choice, varied, random), self.pace(set.nodes));
        if self.space.is_mostly_idle(scenario) {
            let share = BUSY.div_duration_f64(timeouts::lasting(&self.space.config));
            rate = self.space.config.rate * share.min(1.0);
        } else if scenario.is_storm() && !self.space.is_rate_typed {
            rate = rate.min(self.space.config.rate);
        } else if self.space.pins.contains_key("rate") {
            rate = self.space.config.rate;
        } else if self.space.config.simulation.is_some() {
            // A guest serves any rate, and pays for it in real time.
            rate = rate.min(self.space.config.rate.max(rate / 10.0));
        } else if scenario == Scenario::Crashes && set.nodes > 1 && pace.is_saturated_by(rate) {
            rate = pace.throughput * LOAD_DURING_CRASHES;
        }
        pace.least_rest = pace.least_rest.max(whole_millis(Duration::from_secs_f64(
            BETWEEN_FAULTS / rate.max(1.0),
        )));
        let (first, length) = self.draw(scenario, (&faults, &pace), effort, varied, random)?;
        let mut experiment = Experiment {
            scenario,
            later: Vec::new(),
            effort,
            workload: workload.workload.name().to_owned(),
            nodes: set.nodes,
            seed: random.random_range(0..1_000_000),
            load: Flags::new(),
            length: Span(length),
            faults: first,
        };
        match (self.space.length(), &mut experiment.faults) {
            (Some(limit), _) if scenario == Scenario::Timeouts && limit < length => return None,
            (Some(length), _) => experiment.end_at(length),
            (None, Faults::Planned(steps)) if scenario.is_chained() && effort == 0 => {
                let first = Link {
                    scenario,
                    steps: std::mem::take(steps),
                    length,
                };
                let chain = self.chain(first, choice, (style, rate, &faults, &pace), varied, random);
                experiment.length = Span(chain.length());
                let (mut stages, all) = chain.finish();
                (experiment.scenario, *steps) = (stages.remove(0).scenario, all);
                experiment.later = stages;
            }
            _ => {}
        }
        if !scenario.is_alone() {
            let rate = rate
                .max(FEWEST_OPERATIONS / experiment.length.0.as_secs_f64())
                .min(pace.capacity);
            let load = (style, rate, pace.throughput);
            experiment.load = load::draw(self.space, workload, load, set.nodes, varied, random);
        } else if self.space.is_mostly_idle(scenario) {
            experiment
                .load
                .insert("rate".to_owned(), format!("{:.3}", rate.max(0.01)));
        } else if pace.capacity < self.space.config.rate && !workload.is_exercise() {
            experiment
                .load
                .insert("rate".to_owned(), pace.capacity.to_string());
        }
        // The first run and the default run show that the system works with its defaults. The first catch-up keeps
        // them too, since another setting may prevent its snapshots.
        if !self.past.is_empty() && (varied || ![Scenario::Default, Scenario::Catchup].contains(&scenario)) {
            vary::draw(self.space, workload, varied, &mut experiment);
        }
        Some(experiment)
    }

    /// Adds scenarios to `first`: those that the sweep still has to run with this load, and then any that suit the
    /// load.
    fn chain(
        &self,
        first: Link,
        (lead, workload, set): Choice<'a>,
        (style, rate, faults, pace): (Style, f64, &FaultSet, &Pace),
        varied: bool,
        random: &mut Random,
    ) -> Chain<'a> {
        let (multiple, share) = if varied { WORTHWHILE } else { WORTHWHILE_IN_SWEEP };
        let mut worthwhile = (pace.overhead * multiple).min(self.args.budget / share);
        if style == Style::Sparse {
            worthwhile = worthwhile.max(AGED);
        }
        if varied {
            worthwhile = worthwhile.max(AGED / 2).mul_f64(log_uniform(1.0..3.0, random));
        }
        let is_here =
            |(_, other, size): &Choice<'a>| other.workload == workload.workload && size.nodes == set.nodes;
        let due = self
            .sweep()
            .into_iter()
            .filter(is_here)
            .map(|(scenario, ..)| scenario);
        let due: Vec<Scenario> = due.filter(|scenario| *scenario != lead).collect();
        let mut others = self.scenarios_by_need(random);
        others.retain(|scenario| scenario.row().styles.contains(&style) && !due.contains(scenario));
        others.retain(|scenario| varied || *scenario != Scenario::Survey);
        // If this load saturates the cluster, do not add `Crashes`. That scenario needs a lower rate, which is used
        // only when it is the run's main scenario.
        let needs_own_run =
            |it: Scenario| it == Scenario::Crashes && set.nodes > 1 && pace.is_saturated_by(rate);
        let due = due
            .into_iter()
            .filter(|it| it.row().styles[0] == style && !needs_own_run(*it));
        let offers = (due.map(|scenario| (scenario, true)))
            .chain(others.repeat(4).into_iter().map(|scenario| (scenario, false)));
        let mut chain = Chain::new(&self.space.config.system, first);
        for (scenario, is_due) in offers.filter(|(scenario, _)| scenario.is_chained()) {
            let wanted = if is_due { worthwhile.max(AGED) } else { worthwhile };
            let is_gamble = chain.count() == 1 && lead.row().sharing == Sharing::Accompanied;
            if (chain.length() < wanted.min(LONGEST) || is_gamble)
                && let Some((Faults::Planned(steps), length)) =
                    self.draw(scenario, (faults, pace), 0, varied, random)
                && !steps.is_empty()
            {
                let link = Link {
                    scenario,
                    steps,
                    length,
                };
                // A scenario that only fills spare time must not lengthen the run by much, or it would delay the sweep.
                let most = if varied || is_due || is_gamble {
                    Duration::MAX
                } else {
                    wanted + SHORT
                };
                chain.offer(link, most.min(self.left.saturating_sub(pace.overhead)));
            }
        }
        chain
    }
}
