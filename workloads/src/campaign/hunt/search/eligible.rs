//! The sizes, workloads and scenarios that are still worth a run.

use super::Search;
use super::avoid;
use super::table::Needs;
use crate::campaign::hunt::runs::experiment::{Entry, Experiment, Scenario};
use crate::campaign::hunt::runs::pace::Failover;
use crate::campaign::hunt::space::Supported;
use crate::campaign::hunt::space::faults::FaultSet;

/// With `--keep-going`, a scenario is dropped after this many findings.
const FINDINGS: usize = 3;

impl<'a> Search<'a> {
    /// Whether at least `times` runs match `wanted`, and none of them reached a verdict.
    fn never_works(&self, times: usize, wanted: impl Fn(&Experiment) -> bool) -> bool {
        self.runs(&wanted).count() >= times && self.runs(&wanted).all(Entry::is_broken)
    }

    /// The cluster sizes that have not failed to start, the preferred one first.
    pub(super) fn sizes(&self) -> Vec<&'a FaultSet> {
        let starts = |set: &&FaultSet| !self.never_works(1, |it| it.nodes == set.nodes);
        let sizes: Vec<_> = self.space.sizes.iter().filter(starts).collect();
        match sizes.is_empty() {
            true => vec![&self.space.sizes[0]],
            false => sizes,
        }
    }

    /// The workloads that are still worth running, the main one first. A workload is dropped if its runs never reach a
    /// verdict, or if it has a finding that would recur in every scenario.
    pub(super) fn workloads(&self) -> Vec<&'a Supported> {
        self.workloads_for(Scenario::first())
    }

    /// Those that suit a scenario.
    pub(super) fn workloads_for(&self, scenario: Scenario) -> Vec<&'a Supported> {
        let sizes = self.sizes();
        let is_open = |supported: &&Supported| {
            let of_it = |it: &Experiment| it.workload == supported.workload.name();
            let mut findings = self.runs(of_it).filter(|entry| entry.is_finding());
            let starts = |it: &Experiment| sizes.iter().any(|set| set.nodes == it.nodes);
            (self.repeats_findings || !findings.any(avoid::is_inherent))
                && !self.never_works(2, |it| of_it(it) && starts(it))
        };
        let is_for_exercise = scenario.row().needs == Needs::Exercise
            || scenario.is_own() && self.space.workloads[0].is_exercise();
        let suits = |it: &&Supported| it.is_exercise() == is_for_exercise;
        self.space
            .workloads
            .iter()
            .filter(suits)
            .filter(is_open)
            .collect()
    }

    /// Whether a scenario is still worth running. It is dropped if the system lacks what it needs, if its runs never
    /// reach a verdict, or after [`FINDINGS`] findings.
    pub(super) fn is_open(&self, scenario: Scenario) -> bool {
        let is_own = |entry: &&Entry| {
            entry.is_finding() && entry.failed_in() == scenario && !avoid::is_inherent(entry)
        };
        let (config, set) = (&self.space.config, &self.space.sizes[0]);
        let is_possible = match scenario.row().needs {
            Needs::Nothing | Needs::Exercise => true,
            Needs::Replicas => config.has_replicas(),
            // In a system with roles, a stall is no sign of a leader.
            Needs::Takeover => {
                (config.knows_leader() || set.roles.is_empty())
                    && self.pace(set.nodes).failover != Failover::Never
            }
        };
        is_possible
            && !self.never_works(2, |it| it.includes(scenario) && !it.is_calm())
            && (self.repeats_findings || self.past.iter().filter(is_own).count() < FINDINGS)
    }
}
