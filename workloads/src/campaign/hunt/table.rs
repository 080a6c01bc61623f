//! The table of scenarios: all that the search knows about each one.

use std::time::Duration;

use super::experiment::{Faults, Scenario};
use super::goal::Goal;
use super::load::Style::{self, Contended, Flood, Plain, Readers, Sparse, Writes, WritesOnly};
use super::timeline::Timeline;
use super::{bursts, scenarios, storms, timeouts, triggered, walks};

/// What a system must have for a scenario, besides the faults of its plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Needs {
    Nothing,
    Replicas,
    /// A leader that the system file identifies, or that the hunt is still looking for.
    Leader,
    /// Nodes that take over from each other.
    Takeover,
}

/// How a scenario shares its cluster and its load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Sharing {
    /// It may precede or follow others in one run.
    Chained,
    /// It always gets another scenario, because its triggers may never fire.
    Accompanied,
    /// It has a run to itself, with the load of `workloads run`. A role may never recover from the restart of another, and
    /// any later fault that restarts it would hide that.
    Alone,
    /// It has a run to itself, with the load of a storm. Its plan needs no measured times.
    Stormy,
}

/// The function that draws a scenario's faults. It returns `None` if the system lacks the faults that it needs.
#[derive(Clone, Copy)]
enum Plan {
    Steps(fn(&mut Timeline<'_>) -> Option<()>),
    /// The run may pace the faults itself, or have none.
    Any(fn(Timeline<'_>) -> Option<(Faults, Duration)>),
}

/// One scenario.
pub(super) struct Row {
    pub(super) name: Scenario,
    pub(super) goal: Goal,
    pub(super) needs: Needs,
    /// Its share of the time after the sweep.
    pub(super) weight: f64,
    pub(super) sharing: Sharing,
    /// The kinds of load that suit it, the best first.
    pub(super) styles: &'static [Style],
    plan: Plan,
    /// Whether each of its runs builds on the results of the previous one.
    pub(super) is_continued: bool,
}

const fn row(
    name: Scenario,
    goal: Goal,
    needs: Needs,
    weight: f64,
    sharing: Sharing,
    styles: &'static [Style],
    plan: Plan,
) -> Row {
    Row {
        name,
        goal,
        needs,
        weight,
        sharing,
        styles,
        plan,
        is_continued: false,
    }
}

const ANY: &[Style] = &[Plain, Contended, Writes, Readers];
const RACES: &[Style] = &[Contended, Contended, Plain, Readers];
const BRIEF: &[Style] = &[Contended, Plain, Writes, Readers];
const READS: &[Style] = &[Readers, Readers, Plain, Writes];
const SYNCS: &[Style] = &[Writes, Writes, WritesOnly, Plain];
const LOGS: &[Style] = &[Writes, Writes, Plain, Sparse];
const FEW: &[Style] = &[Sparse, Sparse, Writes];
const STORM: &[Style] = &[Style::Storm];

/// The scenarios in the order of the sweep. Those without a weight are never drawn at random.
#[rustfmt::skip]
pub(super) static TABLE: &[Row] = {
    use {Needs::*, Plan::*, Scenario::*, Sharing::*};
    &[
        row(Storm,         Goal::Failover,         Takeover, 30.0, Stormy,      STORM, Steps(storms::storm)),
        row(Default,       Goal::Faults,           Nothing,   0.0, Alone,       ANY,   Any(scenarios::standard)),
        row(Role,          Goal::Recovery,         Nothing,   2.0, Alone,       ANY,   Steps(scenarios::role)),
        row(Exchanges,     Goal::Recovery,         Nothing,   4.0, Alone,       ANY,   Steps(walks::exchanges)).continued(),
        row(Quiet,         Goal::Overlap,          Nothing,   2.0, Chained,     RACES, Any(scenarios::calm)),
        row(Survey,        Goal::Faults,           Nothing,   0.5, Chained,     BRIEF, Steps(scenarios::survey)).continued(),
        row(Failover,      Goal::Failover,         Leader,    2.0, Chained,     READS, Any(scenarios::failover)),
        row(Outage,        Goal::UnsyncedDataLost, Nothing,   3.0, Chained,     SYNCS, Steps(scenarios::outage)),
        row(Membership,    Goal::Faults,           Nothing,   2.0, Chained,     ANY,   Steps(scenarios::membership)),
        row(Stragglers,    Goal::Failover,         Replicas,  2.0, Chained,     FEW,   Steps(scenarios::stragglers)),
        row(Lagging,       Goal::SnapshotTransfer, Replicas,  1.5, Chained,     LOGS,  Steps(scenarios::lagging)),
        row(Catchup,       Goal::SnapshotTransfer, Replicas,  4.0, Alone,       ANY,   Steps(walks::catch_up)).continued(),
        row(Saves,         Goal::Recovery,         Takeover,  4.0, Stormy,      STORM, Steps(storms::saves)),
        row(Relay,         Goal::Failover,         Replicas,  2.0, Chained,     LOGS,  Steps(scenarios::relay)),
        row(Elections,     Goal::Failover,         Replicas,  3.0, Chained,     READS, Steps(scenarios::elections)),
        row(Clocks,        Goal::Faults,           Nothing,   1.0, Chained,     ANY,   Steps(scenarios::clocks)),
        row(Damage,        Goal::Faults,           Nothing,   3.0, Chained,     SYNCS, Steps(scenarios::damage)),
        row(Actions,       Goal::Faults,           Nothing,   2.0, Chained,     ANY,   Steps(scenarios::actions)),
        row(Triggered,     Goal::Faults,           Nothing,   2.5, Accompanied, ANY,   Steps(triggered::scenario)).continued(),
        row(Crashes,       Goal::Recovery,         Nothing,   1.5, Chained,     LOGS,  Steps(bursts::crashes)),
        row(Tears,         Goal::UnsyncedDataLost, Nothing,   2.0, Chained,     SYNCS, Steps(scenarios::tears)),
        row(Interruptions, Goal::Faults,           Nothing,   1.0, Accompanied, FEW,   Steps(triggered::interruptions)),
        row(Upgrade,       Goal::Faults,           Nothing,   1.0, Chained,     ANY,   Any(scenarios::upgrade)),
        row(Clients,       Goal::Faults,           Nothing,   1.0, Chained,     ANY,   Steps(scenarios::clients)),
        row(Network,       Goal::Faults,           Nothing,   2.0, Chained,     ANY,   Steps(scenarios::network)),
        row(Mixed,         Goal::Faults,           Nothing,   1.0, Chained,     ANY,   Steps(scenarios::mixed)),
        row(Absence,       Goal::SnapshotTransfer, Replicas,  1.0, Chained,     &[Flood], Steps(scenarios::absence)),
        row(Disks,         Goal::Faults,           Nothing,   1.0, Chained,     SYNCS, Steps(scenarios::disks)),
        row(Timeouts,      Goal::Timeout,          Nothing,   1.0, Alone,       ANY,   Steps(timeouts::scenario)),
        row(Exercise,      Goal::Faults,           Nothing,   4.0, Alone,       ANY,   Any(scenarios::calm)),
        row(Jitter,        Goal::Faults,           Nothing,   0.0, Chained,     ANY,   Any(scenarios::retired)),
    ]
};

impl Row {
    const fn continued(self) -> Self {
        Self {
            is_continued: true,
            ..self
        }
    }

    /// The faults of one turn, and the exact length of its load.
    pub(super) fn draw(&self, mut timeline: Timeline<'_>) -> Option<(Faults, Duration)> {
        match self.plan {
            Plan::Steps(steps) => steps(&mut timeline).and_then(|()| timeline.finish()),
            Plan::Any(any) => any(timeline),
        }
    }
}

impl Scenario {
    pub(super) fn row(self) -> &'static Row {
        TABLE
            .iter()
            .find(|row| row.name == self)
            .expect("each scenario has a row")
    }

    pub(super) fn is_alone(self) -> bool {
        self.row().sharing == Sharing::Alone
    }

    pub(super) fn is_storm(self) -> bool {
        self.row().sharing == Sharing::Stormy
    }

    /// Whether it can share a run with other scenarios.
    pub(super) fn is_chained(self) -> bool {
        !self.is_alone() && !self.is_storm()
    }
}
