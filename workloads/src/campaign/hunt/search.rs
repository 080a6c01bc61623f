//! Chooses the next run: a pure function of the search space, the seed and the runs so far.
//!
//! A sweep first tries each scenario and each distinct workload once, those that find most bugs first. After that the
//! scenarios share the time by weight. Mutating the plans that produced new behaviours gained nothing.

use std::time::Duration;

use nemesis::Span;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::args::HuntArgs;
use super::experiment::{Entry, Experiment, Random, Scenario};
use super::faults::FaultSet;
use super::pace::{Failover, Pace};
use super::space::{LONG_WATCH, Space, Supported, WATCH_DELETE};
use super::timeline::whole_millis;
use super::{load, scenarios};

/// The scenarios in the order of the sweep, each with its share of the time after it.
const SCENARIOS: [(Scenario, f64); 17] = [
    (Scenario::Quiet, 2.0),
    (Scenario::Failover, 2.0),
    (Scenario::Outage, 3.0),
    (Scenario::Lagging, 1.5),
    (Scenario::Relay, 2.0),
    (Scenario::Membership, 2.0),
    (Scenario::Elections, 3.0),
    (Scenario::Clocks, 1.0),
    (Scenario::Damage, 3.0),
    (Scenario::Actions, 2.0),
    (Scenario::Triggered, 2.5),
    (Scenario::Crashes, 1.5),
    (Scenario::Tears, 2.0),
    (Scenario::Network, 1.0),
    (Scenario::Mixed, 1.0),
    (Scenario::Absence, 1.0),
    (Scenario::Disks, 0.5),
];
/// The sweep starts with this many scenarios, and then alternates the others with the distinct workloads.
const OPENING: usize = 3;
/// The share of quiet runs is this much larger for transactions, whose anomalies need many interleavings and no fault.
const TRANSACTIONS: f64 = 4.0;
/// With `--keep-going`, a scenario is dropped after this many findings.
const FINDINGS: usize = 3;
/// The duration of the first run's load.
const FIRST: Duration = Duration::from_secs(2);
/// The duration of the load in the sweep's other runs, unless the system is slow.
const SHORT: Duration = Duration::from_secs(4);
/// A slow system gets the time for this many operations in a run.
const OPERATIONS: u32 = 1500;
/// The longest load that a slow start justifies.
const LONG: Duration = Duration::from_secs(25);

/// A scenario, with the workload and the cluster size to run it on.
type Choice<'a> = (Scenario, &'a Supported, &'a FaultSet);

/// Where a candidate for the next run comes from.
enum Source<'a> {
    Sweep(Choice<'a>),
    Variation(Scenario),
}

/// The state of the search.
pub(super) struct Search<'a> {
    space: &'a Space,
    args: &'a HuntArgs,
    past: &'a [Entry],
}

impl<'a> Search<'a> {
    pub(super) fn new(space: &'a Space, args: &'a HuntArgs, past: &'a [Entry]) -> Self {
        Self { space, args, past }
    }

    /// Candidates for the next run, the best first.
    pub(super) fn candidates(&self) -> impl Iterator<Item = Experiment> {
        let mut random = Random::seed_from_u64(self.args.seed);
        random.set_stream(self.past.len() as u64);
        let sweep = self.sweep().into_iter().map(Source::Sweep);
        let variations = self
            .scenarios_by_need(&mut random)
            .into_iter()
            .map(Source::Variation);
        sweep.chain(variations).filter_map(move |source| {
            let mut experiment = match source {
                Source::Sweep(choice) => self.fresh(choice, false, &mut random),
                Source::Variation(scenario) => (0..4).find_map(|_| self.variation(scenario, &mut random)),
            }?;
            if let Some(length) = self.space.length() {
                experiment.end_at(length);
            }
            Some(experiment)
        })
    }

    pub(super) fn pace(&self, nodes: u8) -> Pace {
        Pace::of(self.past, nodes, &self.space.config)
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

    /// The workloads that work and may show something other than the findings so far, the main one first.
    fn workloads(&self) -> Vec<&'a Supported> {
        let sizes = self.sizes();
        let is_open = |supported: &&Supported| {
            let of_it = |it: &Experiment| it.workload == supported.workload.name;
            let mut findings = self.runs(of_it).filter(|entry| entry.is_finding());
            let starts = |it: &Experiment| sizes.iter().any(|set| set.nodes == it.nodes);
            !findings.any(|entry| matches!(entry.experiment.scenario, Scenario::Quiet | Scenario::Actions))
                && !self.never_works(2, |it| of_it(it) && starts(it))
        };
        self.space.workloads.iter().filter(is_open).collect()
    }

    /// Whether a scenario works and may show something other than the findings so far.
    fn is_open(&self, scenario: Scenario) -> bool {
        let findings = self
            .runs(|it| it.scenario == scenario)
            .filter(|entry| entry.is_finding());
        matches!(scenario, Scenario::Quiet)
            || !self.never_works(2, |it| it.scenario == scenario)
                && (scenario == Scenario::Actions || findings.count() < FINDINGS)
    }

    /// The remaining runs of the sweep, in order.
    fn sweep(&self) -> Vec<Choice<'a>> {
        let (sizes, workloads) = (self.sizes(), self.workloads());
        let (usual, Some(main)) = (sizes[0], workloads.first().copied()) else {
            return Vec::new();
        };
        let of_main = |(scenario, _): &(Scenario, f64)| (*scenario, main, usual);
        let mut sweep: Vec<Choice<'a>> = SCENARIOS[..OPENING].iter().map(of_main).collect();
        // Operator actions rarely hide a race between clients, so one run looks for both.
        let has_actions = usual.all().iter().any(|fault| fault.kind.action().is_some());
        let scenario_for = |workload: &Supported| match workload.workload.name {
            LONG_WATCH if usual.nodes > 1 => Scenario::Absence,
            // Compaction would remove most of the events that its watches should see.
            "watch" if usual.nodes > 1 => Scenario::Lagging,
            _ if has_actions && !workload.is_transactional() => Scenario::Actions,
            _ => Scenario::Quiet,
        };
        let has = |name: &str| {
            workloads
                .iter()
                .find(|it| it.is_distinct && it.workload.name == name)
        };
        // list-append finds most of what the other transactional workloads find, so they wait until after the sweep.
        let transactions = has("list-append");
        let is_covered = |it: &Supported| {
            it.is_transactional() && transactions.is_some_and(|by| by.workload != it.workload)
        };
        let distinct = workloads.iter().filter(|it| it.is_distinct && !is_covered(it));
        let mut distinct = distinct.map(|workload| (scenario_for(workload), *workload, usual));
        let mut others: Vec<Choice<'a>> = SCENARIOS[OPENING..].iter().map(of_main).collect();
        // An absence is the longest run, so the sweep has only one.
        others.retain(|(scenario, ..)| *scenario != Scenario::Absence || has(LONG_WATCH).is_none());
        // Without replicas, nothing hides a write that was acknowledged before it was synced.
        let alone = sizes[1..].iter().find(|set| set.nodes == 1);
        others.splice(4..4, alone.map(|set| (Scenario::Outage, main, *set)));
        // Only a transaction can be torn in half.
        let torn = others
            .iter_mut()
            .find(|(scenario, ..)| *scenario == Scenario::Tears);
        *torn.expect("it is a scenario") = (
            Scenario::Tears,
            transactions.unwrap_or(&main),
            alone.unwrap_or(&usual),
        );
        for other in others {
            sweep.extend(distinct.next());
            sweep.push(other);
        }
        sweep.extend(distinct);
        let failovers = self.runs(|it| it.scenario == Scenario::Failover).count();
        let is_due = |(scenario, workload, set): &Choice<'a>| {
            let same = |it: &Experiment| {
                (it.scenario, it.workload.as_str(), it.nodes)
                    == (*scenario, workload.workload.name, set.nodes)
            };
            self.runs(same).next().is_none()
        };
        let opened = sweep[..OPENING].iter().filter(|it| is_due(it)).count();
        sweep.retain(is_due);
        // The other scenarios need the failover time, so keep trying to measure it with longer faults.
        if matches!(self.pace(usual.nodes).failover, Failover::Unseen(stalled) if !stalled.is_zero())
            && failovers < 3
        {
            sweep.insert(opened, (Scenario::Failover, main, usual));
        }
        sweep.retain(|(scenario, ..)| self.is_open(*scenario));
        sweep
    }

    /// The scenarios, starting with the one that is furthest behind its share of the time.
    fn scenarios_by_need(&self, random: &mut Random) -> Vec<Scenario> {
        let mut needs: Vec<(f64, Scenario)> = Vec::new();
        for (scenario, mut share) in SCENARIOS.into_iter().filter(|(it, _)| self.is_open(*it)) {
            if scenario == Scenario::Quiet && self.space.workloads[0].is_transactional() {
                share *= TRANSACTIONS;
            }
            let runs = self.runs(|it| it.scenario == scenario);
            let spent: f64 = runs.map(|entry| entry.trial.wall_s).sum();
            needs.push(((spent + 1.0) / share * random.random_range(0.8..1.2), scenario));
        }
        needs.sort_by(|one, other| one.0.total_cmp(&other.0));
        needs.into_iter().map(|(_, scenario)| scenario).collect()
    }

    /// A run of the scenario with a random workload, cluster size and load.
    fn variation(&self, scenario: Scenario, random: &mut Random) -> Option<Experiment> {
        let sizes = self.sizes();
        let weight = |set: &&FaultSet| match (set.nodes, scenario) {
            (nodes, _) if nodes == sizes[0].nodes => 4.0,
            (1, Scenario::Outage | Scenario::Tears) | (5.., Scenario::Relay | Scenario::Network) => 4.0,
            (1, _) => 0.5,
            _ => 1.0,
        };
        let set = *sizes.choose_weighted(random, weight).ok()?;
        self.fresh(
            (scenario, self.workload_for(scenario, random)?, set),
            true,
            random,
        )
    }

    /// A workload for a scenario: one that suits it, and that it has not run often.
    fn workload_for(&self, scenario: Scenario, random: &mut Random) -> Option<&'a Supported> {
        let workloads = self.workloads();
        let weight = |supported: &&Supported| {
            let workload = supported.workload;
            let watches = workload.needs.contains(&"watch");
            let suitability = match scenario {
                Scenario::Absence if workload.name == LONG_WATCH => 30.0,
                Scenario::Actions if workload.name == WATCH_DELETE => 60.0,
                Scenario::Actions | Scenario::Lagging if watches => 10.0,
                Scenario::Tears if workload.name == "list-append" && supported.is_distinct => 24.0,
                Scenario::Quiet if supported.is_distinct => 4.0,
                _ if workload == workloads[0].workload => 8.0,
                // Their reads show every earlier write.
                _ if matches!(workload.name, "append" | "list-append") => 4.0,
                _ if supported.is_distinct => 1.0,
                _ => 0.4,
            };
            let runs = self.runs(|it| it.scenario == scenario && it.workload == workload.name);
            suitability / (1 + runs.count()) as f64
        };
        workloads.choose_weighted(random, weight).ok().copied()
    }

    /// A run with a newly drawn plan.
    fn fresh(
        &self,
        (scenario, workload, set): Choice<'a>,
        varied: bool,
        random: &mut Random,
    ) -> Option<Experiment> {
        let pace = self.pace(set.nodes);
        let short = match (scenario, workload.workload.name) {
            (Scenario::Actions, WATCH_DELETE) => LONG / 2,
            _ => SHORT.max(pace.time_for(OPERATIONS, LONG / 2)),
        };
        let length = match varied {
            _ if self.past.iter().all(Entry::is_broken) => FIRST,
            false => (pace.startup * 2).clamp(short, LONG),
            true => (pace.overhead * 3)
                .clamp(short, LONG)
                .mul_f64(random.random_range(1.0..1.8)),
        };
        let length = self.space.length().unwrap_or(whole_millis(length));
        let round = self.runs(|it| it.scenario == scenario).count();
        let (faults, length) = scenarios::draw(scenario, set, &pace, length, round, random)?;
        Some(Experiment {
            scenario,
            workload: workload.workload.name.to_owned(),
            nodes: set.nodes,
            seed: random.random_range(0..1_000_000),
            load: load::draw(self.space, workload, scenario, set.nodes, varied, random),
            length: Span(length),
            faults,
        })
    }
}
