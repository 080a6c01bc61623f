//! The random runs after the sweep, in which the scenarios share the time by weight.

use rand::RngExt;
use rand::seq::IndexedRandom;

use super::Search;
use crate::campaign::hunt::experiment::{Entry, Experiment, Random, Scenario};
use crate::campaign::hunt::space::Supported;
use crate::campaign::hunt::table::TABLE;

/// The share of quiet runs is this much larger for transactions, whose anomalies need many interleavings and no fault.
const TRANSACTIONS: f64 = 4.0;
/// The share of long pauses is this much larger if leases are likely, since a pause may miss their holder.
const LEASES: f64 = 10.0;

impl Search<'_> {
    /// Generates one random run for each scenario, starting with the scenario that most needs another run.
    pub(super) fn variations(self) -> impl Iterator<Item = Experiment> {
        let mut random = self.random(1);
        let scenarios = self.scenarios_by_need(&mut random).into_iter();
        scenarios.filter_map(move |scenario| self.any_variation(scenario, &mut random))
    }

    /// A random run around the scenario. It takes several draws, because not every size and set of faults suits it.
    pub(super) fn any_variation(&self, scenario: Scenario, random: &mut Random) -> Option<Experiment> {
        (0..8).find_map(|_| self.variation(scenario, random))
    }

    /// The scenarios, starting with the one that is furthest behind its share of the time.
    pub(super) fn scenarios_by_need(&self, random: &mut Random) -> Vec<Scenario> {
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
}
