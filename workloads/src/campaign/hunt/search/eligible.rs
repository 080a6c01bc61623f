//! The sizes, workloads, scenarios and goals that are still worth a run.

use std::time::Duration;

use nemesis::{Ability, FaultSpec};

use super::Search;
use crate::campaign::hunt::experiment::{Entry, Experiment, Scenario};
use crate::campaign::hunt::faults::FaultSet;
use crate::campaign::hunt::goal::Goal;
use crate::campaign::hunt::pace::Failover;
use crate::campaign::hunt::space::Supported;
use crate::campaign::hunt::table::Needs;
use crate::campaign::hunt::{avoid, timeouts};

/// In a smaller budget, long pauses for a lease that may not exist would displace most other scenarios.
const LEASE_BUDGET: Duration = Duration::from_secs(180);
/// Storms are given up after this many inconclusive runs, if those are most of them.
const FUTILE_STORMS: usize = 3;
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
        self.workloads_for(Scenario::Default)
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
    pub(super) fn is_open(&self, scenario: Scenario) -> bool {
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
    pub(in crate::campaign::hunt) fn can_exist(&self, goal: Goal) -> bool {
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
    pub(super) fn misses(&self, goal: Goal) -> u32 {
        let is_hidden = goal == Goal::SnapshotTransfer && self.space.config.system.snapshot_log.is_none();
        if is_hidden || !self.can_exist(goal) {
            0
        } else {
            goal.misses(self.past)
        }
    }

    /// The number of runs with long faults that come early in the sweep, because the system is likely to have leases.
    pub(super) fn lease_runs(&self) -> usize {
        let config = &self.space.config;
        let holders = timeouts::holders(&self.space.sizes[0]).len();
        match (config.system.defaults.longest_timeout, &config.own) {
            (Some(_), _) => holders + 2,
            (None, Some(_)) if self.args.budget >= LEASE_BUDGET => holders.max(1),
            (None, _) => 0,
        }
    }
}
