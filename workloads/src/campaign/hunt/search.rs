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

use std::collections::BTreeSet;
use std::time::Duration;

use nemesis::{Ability, FaultSpec, Span};
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::args::{Flags, HuntArgs};
use super::chain::{Chain, Link};
use super::experiment::{Entry, Experiment, Faults, Random, Scenario};
use super::faults::{FaultSet, plain};
use super::goal::Goal;
use super::load::Style;
use super::pace::{Failover, Pace};
use super::space::{LONG_WATCH, Space, Supported};
use super::table::{Needs, Sharing, TABLE};
use super::timeline::{Timeline, log_uniform, whole_millis};
use super::{avoid, load, timeouts, walks};
use crate::config::storm;

/// The sweep starts with this many scenarios. It then alternates between the remaining scenarios and the workloads that
/// it has yet to try.
const OPENING: usize = 8;
/// The share of quiet runs is this much larger for transactions, whose anomalies need many interleavings and no fault.
const TRANSACTIONS: f64 = 4.0;
/// The share of long pauses is this much larger if leases are likely, since a pause may miss their holder.
const LEASES: f64 = 10.0;
/// In a smaller budget, long pauses for a lease that may not exist would displace most other scenarios.
const LEASE_BUDGET: Duration = Duration::from_secs(180);
/// The sweep spends at most this many further runs on a goal that it has missed.
const PURSUITS: u32 = 2;
/// Storms are given up after this many inconclusive runs, if those are most of them.
const FUTILE_STORMS: usize = 3;
/// With `--keep-going`, a scenario is dropped after this many findings.
const FINDINGS: usize = 3;
/// The length of a default run's load, and the number of its nodes unless the system file lists sizes.
pub(super) const DEFAULT_RUN: (Duration, u8) = (Duration::from_secs(30), 5);
/// The load of a default run gets at most the budget divided by this.
pub(super) const DEFAULT_SHARE: u32 = 3;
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

    /// Generates one random run for each scenario, starting with the scenario that most needs another run.
    fn variations(self) -> impl Iterator<Item = Experiment> {
        let mut random = self.random(1);
        let scenarios = self.scenarios_by_need(&mut random).into_iter();
        scenarios.filter_map(move |scenario| self.any_variation(scenario, &mut random))
    }

    /// A random run around the scenario. It takes several draws, because not every size and set of faults suits it.
    fn any_variation(&self, scenario: Scenario, random: &mut Random) -> Option<Experiment> {
        (0..8).find_map(|_| self.variation(scenario, random))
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

    /// Whether at least `times` runs match `wanted`, and none of them reached a verdict.
    fn never_works(&self, times: usize, wanted: impl Fn(&Experiment) -> bool) -> bool {
        self.runs(&wanted).count() >= times && self.runs(&wanted).all(Entry::is_broken)
    }

    /// The cluster sizes that have not failed to start, the preferred one first.
    fn sizes(&self) -> Vec<&'a FaultSet> {
        let starts = |set: &&FaultSet| !self.never_works(1, |it| it.nodes == set.nodes);
        let sizes: Vec<_> = self.space.sizes.iter().filter(starts).collect();
        match sizes.is_empty() {
            true => vec![&self.space.sizes[0]],
            false => sizes,
        }
    }

    /// The workloads that are still worth running, the main one first. A workload is dropped if its runs never reach a
    /// verdict, or if it has a finding that would recur in every scenario.
    fn workloads(&self) -> Vec<&'a Supported> {
        self.workloads_for(Scenario::Default)
    }

    /// Those that suit a scenario.
    fn workloads_for(&self, scenario: Scenario) -> Vec<&'a Supported> {
        let sizes = self.sizes();
        let is_open = |supported: &&Supported| {
            let of_it = |it: &Experiment| it.workload == supported.workload.name();
            let mut findings = self.runs(of_it).filter(|entry| entry.is_finding());
            let starts = |it: &Experiment| sizes.iter().any(|set| set.nodes == it.nodes);
            (self.repeats_findings || !findings.any(avoid::is_inherent))
                && !self.never_works(2, |it| of_it(it) && starts(it))
        };
        let suits = |it: &&Supported| it.is_exercise() == (scenario == Scenario::Exercise);
        self.space
            .workloads
            .iter()
            .filter(suits)
            .filter(is_open)
            .collect()
    }

    /// Whether a scenario is still worth running. It is dropped if its goal cannot exist, if its runs never reach a
    /// verdict, or after [`FINDINGS`] findings.
    fn is_open(&self, scenario: Scenario) -> bool {
        let is_own = |entry: &&Entry| {
            entry.is_finding() && entry.failed_in() == scenario && !avoid::is_inherent(entry)
        };
        let (config, set) = (&self.space.config, &self.space.sizes[0]);
        let is_possible = match scenario.row().needs {
            Needs::Nothing => true,
            // The default run has tried each node. In a system with roles, a stall is no sign of a leader.
            Needs::Leader if !config.knows_leader() => {
                !matches!(self.pace(set.nodes).failover, Failover::Unseen(stalled) if stalled.is_zero() || !set.roles.is_empty())
            }
            Needs::Leader | Needs::Replicas => config.has_replicas(),
            Needs::Takeover => {
                let runs = || self.runs(|it| it.scenario == scenario);
                let is_futile = runs().filter(|it| !it.is_conclusive()).count()
                    >= FUTILE_STORMS.max(runs().count() * 2 / 3);
                !is_futile && self.pace(set.nodes).failover != Failover::Never
            }
        };
        scenario == Scenario::Quiet
            || is_possible
                && !self.never_works(2, |it| it.includes(scenario))
                && (self.repeats_findings || self.past.iter().filter(is_own).count() < FINDINGS)
    }

    /// Whether the system and the faults that the hunt may use allow for a goal.
    pub(super) fn can_exist(&self, goal: Goal) -> bool {
        let (config, set) = (&self.space.config, &self.space.sizes[0]);
        let has = |wanted: fn(&FaultSpec) -> bool| set.all().iter().any(wanted);
        let removes_nodes = has(|fault| fault.kind.isolates());
        match goal {
            Goal::Overlap | Goal::Faults => true,
            Goal::Recovery => removes_nodes,
            Goal::Timeout => has(|fault| matches!(fault.kind.name(), "pause" | "kill")),
            Goal::Failover => removes_nodes && set.nodes > 1 && config.may_fail_over(),
            Goal::SnapshotTransfer => removes_nodes && set.nodes > 1 && config.has_replicas(),
            Goal::UnsyncedDataLost => has(|fault| fault.kind.needs() == Ability::PowerFailure),
        }
    }

    /// How many runs have missed a goal. A snapshot that cannot be seen is not missed.
    fn misses(&self, goal: Goal) -> u32 {
        let is_hidden = goal == Goal::SnapshotTransfer && self.space.config.system.snapshot_log.is_none();
        if is_hidden || !self.can_exist(goal) {
            0
        } else {
            goal.misses(self.past)
        }
    }

    /// The number of runs with long faults that come early in the sweep, because the system is likely to have leases.
    fn lease_runs(&self) -> usize {
        let config = &self.space.config;
        let holders = timeouts::holders(&self.space.sizes[0]).len();
        match (config.system.defaults.longest_timeout, &config.own) {
            (Some(_), _) => holders + 2,
            (None, Some(_)) if self.args.budget >= LEASE_BUDGET => holders.max(1),
            (None, _) => 0,
        }
    }

    /// Candidates for the next run of the sweep.
    fn sweep_runs(&self) -> impl Iterator<Item = Experiment> {
        let (mut random, sweep) = (self.random(0), self.sweep());
        let mut pursuits = Vec::from_iter(
            Goal::ALL
                .into_iter()
                .filter_map(|goal| self.pursuit(goal, &sweep)),
        );
        pursuits.sort_by_key(|((scenario, ..), effort)| {
            *effort > 1 || matches!(scenario, Scenario::Survey | Scenario::Timeouts)
        });
        let all = sweep.into_iter().map(|choice| (choice, 0)).chain(pursuits);
        all.filter_map(move |(choice, effort)| self.run(choice, effort, false, &mut random))
    }

    /// A further attempt at a goal that was missed, and its effort.
    fn pursuit(&self, goal: Goal, sweep: &[Choice<'a>]) -> Option<(Choice<'a>, u32)> {
        let (scenario, main) = (goal.pursuer(), *self.workloads().first()?);
        let is_missed = match goal {
            // Its survey has only the families that are left.
            Goal::Faults => goal.attempts(self.past) > 0,
            // The sweep itself persists, since it needs the failover time.
            Goal::Failover => false,
            _ => self.misses(goal) > 0,
        };
        let is_planned = sweep
            .iter()
            .any(|(it, with, _)| *it == scenario && with.workload != main.workload);
        let effort = 1 + self.runs(|it| it.effort > 0 && it.scenario == scenario).count() as u32;
        (is_missed && !is_planned && effort <= PURSUITS && self.is_open(scenario))
            .then(|| ((scenario, main, self.sizes()[0]), effort))
    }

    /// What remains of the sweep, in order.
    fn sweep(&self) -> Vec<Choice<'a>> {
        let (sizes, workloads) = (self.sizes(), self.workloads());
        let (usual, Some(main)) = (sizes[0], workloads.first().copied()) else {
            return Vec::new();
        };
        let sized = |nodes: u8| sizes.iter().copied().find(|set| set.nodes == nodes);
        let largest = sizes.iter().copied().max_by_key(|set| set.nodes).unwrap_or(usual);
        // Operator actions rarely hide a race between clients, so one run looks for both.
        let has_actions = usual.all().iter().any(|fault| fault.kind.action().is_some());
        let scenario_for = |workload: &Supported| match workload.workload.name() {
            LONG_WATCH if usual.nodes > 1 => Scenario::Absence,
            // Not `Actions`: a compaction would remove most of the events that the watches should see.
            "watch" if usual.nodes > 1 => Scenario::Lagging,
            _ if has_actions && !workload.is_transactional() => Scenario::Actions,
            _ => Scenario::Quiet,
        };
        let has = |name: &str| {
            workloads
                .iter()
                .find(|it| it.is_distinct && it.workload.name() == name)
        };
        // list-append finds most of the bugs that the other transactional workloads find, so run those last.
        let transactions = has("list-append");
        let is_covered = |it: &Supported| {
            it.is_transactional() && transactions.is_some_and(|by| by.workload != it.workload)
        };
        let (distinct, similar): (Vec<&Supported>, Vec<_>) = workloads[1..]
            .iter()
            .partition(|it| it.is_distinct && !is_covered(it));
        let distinct = distinct.into_iter();
        let mut distinct = distinct.map(|workload| (scenario_for(workload), workload, usual));
        let mut sweep: Vec<Choice<'a>> = Vec::new();
        let stormy = workloads
            .iter()
            .copied()
            .find(|it| self.space.is_for_storms(it))
            .unwrap_or(main);
        for (place, scenario) in TABLE.iter().map(|row| row.name).enumerate() {
            if place >= OPENING && scenario != Scenario::Catchup {
                sweep.extend(distinct.next());
            }
            match scenario {
                Scenario::Storm => sweep.extend(
                    sizes
                        .iter()
                        .filter(|set| !set.storm.is_empty())
                        .map(|set| (scenario, stormy, *set)),
                ),
                Scenario::Saves => sweep.push((scenario, stormy, usual)),
                Scenario::Stragglers => sweep.push((scenario, main, largest)),
                // Use a transactional workload if there is one, because only a transaction can survive in part.
                Scenario::Tears => {
                    sweep.push((scenario, transactions.unwrap_or(&main), sized(1).unwrap_or(usual)));
                }
                // An absence is the longest scenario. Skip it here if the sweep runs it with the `long-watch` workload.
                Scenario::Absence if has(LONG_WATCH).is_some() => {}
                Scenario::Quiet if self.lease_runs() > 0 => {
                    sweep.extend([Scenario::Timeouts, scenario].map(|it| (it, main, usual)));
                }
                // These scenarios are inserted into the sweep below.
                Scenario::Default | Scenario::Timeouts | Scenario::Exercise => {}
                _ => sweep.push((scenario, main, usual)),
            }
            // Also run an outage on a single node, where no replica hides a write that was acknowledged before it was
            // synced.
            if scenario == Scenario::Elections && usual.nodes > 1 {
                sweep.extend(sized(1).map(|alone| (Scenario::Outage, main, alone)));
            }
        }
        sweep.extend(distinct);
        for exercise in self.workloads_for(Scenario::Exercise) {
            // A system with a leader has more bugs in its protocol than in its formats.
            let failover = sweep
                .iter()
                .position(|(it, ..)| *it == Scenario::Failover && self.space.config.knows_leader());
            sweep.insert(
                failover.map_or(0, |place| place + 1),
                (Scenario::Exercise, exercise, usual),
            );
        }
        sweep.push((Scenario::Timeouts, main, usual));
        let is_untried = |it: &&Supported| {
            self.runs(|run| run.workload == it.workload.name())
                .all(Entry::is_broken)
        };
        sweep.extend(
            similar
                .into_iter()
                .filter(is_untried)
                .map(|it| (Scenario::Quiet, it, usual)),
        );
        let is_due = |(scenario, workload, set): &Choice<'a>| {
            let same = |it: &Experiment| {
                it.includes(*scenario) && it.workload == workload.workload.name() && it.nodes == set.nodes
            };
            let turns = self.runs(|it| it.includes(*scenario)).count();
            match scenario {
                Scenario::Role => turns < set.roles.len(),
                Scenario::Exchanges => {
                    let config = &self.space.config;
                    let roles = config.system.deployment.callers(set.names.len()).len();
                    turns < roles * (1 + usize::from(walks::has_short_lease(config)))
                }
                Scenario::Catchup => turns == 0 && self.space.config.system.snapshot_log.is_some(),
                Scenario::Timeouts => turns < self.lease_runs().max(1),
                // A scenario that its run did not reach gets one more chance.
                _ => self.runs(same).count() < 2 && !self.runs(same).any(|entry| entry.reached(*scenario)),
            }
        };
        sweep.retain(is_due);
        // Postpone a scenario's second run until everything has had its first. Some scenarios are exempt,
        // because each of their runs has a different target or size.
        sweep.sort_by_key(|(scenario, workload, _)| {
            !matches!(
                scenario,
                Scenario::Storm | Scenario::Role | Scenario::Exchanges | Scenario::Timeouts
            ) && self.runs(|it| it.includes(*scenario)).next().is_some()
                && self
                    .runs(|it| it.workload == workload.workload.name())
                    .next()
                    .is_some()
        });
        // The other scenarios need the failover time, so keep trying to measure it with longer faults.
        if matches!(self.pace(usual.nodes).failover, Failover::Unseen(stalled) if !stalled.is_zero())
            && self.runs(|it| it.scenario == Scenario::Failover).count() < 3
        {
            let survey = sweep.iter().position(|(it, ..)| *it == Scenario::Survey);
            sweep.insert(
                survey.map_or(0, |place| place + 1),
                (Scenario::Failover, main, usual),
            );
        }
        if self
            .runs(|it| it.scenario == Scenario::Default)
            .all(Entry::is_broken)
        {
            let standard = sized(DEFAULT_RUN.1).filter(|_| self.space.config.system.scope.nodes.is_empty());
            let opens_with_storms = self.space.expects_failover() && !self.space.is_narrowed;
            sweep.sort_by_key(|(it, ..)| *it != Scenario::Storm);
            let place = sweep.partition_point(|(it, ..)| opens_with_storms && *it == Scenario::Storm);
            sweep.insert(place, (Scenario::Default, main, standard.unwrap_or(usual)));
        }
        sweep.retain(|(scenario, ..)| self.is_open(*scenario));
        sweep
    }

    /// The scenarios, starting with the one that is furthest behind its share of the time.
    fn scenarios_by_need(&self, random: &mut Random) -> Vec<Scenario> {
        let mut needs: Vec<(f64, Scenario)> = Vec::new();
        for row in TABLE
            .iter()
            .filter(|row| row.weight > 0.0 && self.is_open(row.name))
        {
            let (scenario, mut share) = (row.name, row.weight);
            if scenario.is_storm() && !self.has_failed_over() {
                share = 1.0;
            } else if scenario == Scenario::Quiet && self.space.workloads[0].is_transactional() {
                share *= TRANSACTIONS;
            } else if scenario == Scenario::Timeouts && self.lease_runs() > 0 {
                share *= LEASES;
            }
            let part = |entry: &Entry| entry.trial.wall_s / (1 + entry.experiment.later.len()) as f64;
            let spent: f64 = self.runs(|it| it.includes(scenario)).map(part).sum();
            needs.push(((spent + 1.0) / share * random.random_range(0.8..1.2), scenario));
        }
        needs.sort_by(|one, other| one.0.total_cmp(&other.0));
        needs.into_iter().map(|(_, scenario)| scenario).collect()
    }

    /// A run around the scenario with a random workload, cluster size and load.
    fn variation(&self, scenario: Scenario, random: &mut Random) -> Option<Experiment> {
        let (sizes, workloads) = (self.sizes(), self.workloads_for(scenario));
        // A single node can show only a few kinds of bug.
        let set = sizes
            .choose_weighted(random, |set| if set.nodes == 1 { 1 } else { 2 })
            .ok()?;
        let weight = |supported: &&Supported| {
            let workload = supported.workload;
            let breadth = match workload.name() {
                _ if scenario.is_storm() && self.space.is_for_storms(supported) => return 60.0,
                _ if workload == workloads[0].workload => 8.0,
                // Their reads show every earlier write.
                "append" | "list-append" => 4.0,
                _ if supported.is_distinct => 2.0,
                _ => 0.5,
            };
            let runs = self.runs(|it| it.includes(scenario) && it.workload == workload.name());
            breadth / (1 + runs.count()) as f64
        };
        let workload = workloads.choose_weighted(random, weight).ok()?;
        self.run((scenario, workload, set), 0, true, random)
    }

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
    fn run(&self, choice: Choice<'a>, effort: u32, varied: bool, random: &mut Random) -> Option<Experiment> {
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
            super::vary::draw(self.space, workload, varied, &mut experiment);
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
