//! The table of scenarios, storms and holds: all that the search knows about each one.

use std::time::Duration;

use ordeal_model::Stress;
use serde::{Deserialize, Deserializer, de};

use super::load::Style;
use super::schedule::List;
use crate::campaign::hunt::plans::timeline::Timeline;
use crate::campaign::hunt::plans::{bursts, described, holds, scenarios, storms, timeouts, triggered, walks};
use crate::campaign::hunt::runs::experiment::{Entry, Faults, Scenario};
use crate::campaign::hunt::runs::pace::{Failover, Pace};
use crate::campaign::hunt::space::{Space, Supported};

/// What a system must have for a row to apply, besides support for the faults in the row's plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    Nothing,
    Replicas,
    /// Nodes that take over from each other, as far as the hunt knows.
    Takeover,
    /// The workload `exercise`, which no other row can use.
    Exercise,
}

/// The cluster sizes on which a row is first tried. The row gets a separate list entry for each size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sizes {
    Usual,
    Largest,
    /// The size that `workloads run` uses.
    OfRun,
    /// One node, so that no replica can hide lost data. If the hunt has no single-node size, the usual size.
    Single,
    UsualAndSingle,
    Each,
}

/// The function that draws a row's faults. It returns `None` if the system lacks the faults that it needs.
#[derive(Clone, Copy)]
enum Plan {
    Steps(fn(&mut Timeline<'_>) -> Option<()>),
    /// The run may pace the faults itself, or have none.
    Any(fn(Timeline<'_>) -> Option<(Faults, Duration)>),
}

/// One scenario, storm or hold.
pub(crate) struct Row {
    /// Journals store this name.
    name: &'static str,
    /// The scheduler's list that the row belongs to. `None` if the scheduler never chooses the row.
    pub(crate) list: Option<List>,
    plan: Plan,
    /// Whether it is tried before the cheaper entries of its list.
    pub(crate) is_first: fn(&Space) -> bool,
    pub(crate) needs: Needs,
    pub(crate) style: Style,
    pub(crate) sizes: Sizes,
    /// Whether the row's first try should use the given workload instead of the main one.
    pub(crate) prefers: fn(&Space, &Supported) -> bool,
    /// Whether its first try draws no settings from `[vary]`. The system file's own settings make snapshots and
    /// compactions quick, and other values may prevent them.
    pub(crate) keeps_settings: bool,
    /// A workload that needs this kind of stress is first tried with this row.
    pub(crate) offers: Option<Stress>,
    /// The `--check-gap` and the `--quiet-period` of its runs.
    pub(crate) check_gap: Option<Duration>,
    pub(crate) quiet_period: Option<Duration>,
    /// Returns how many runs it takes before the row counts as tried once.
    pub(crate) turns: fn(&Space, &Pace, &[Entry]) -> usize,
    /// Whether it may share a run with other rows.
    pub(crate) is_chained: bool,
    /// Whether each of its runs builds on the results of the previous one.
    pub(crate) is_continued: bool,
}

const SCENARIO: Row = Row {
    name: "",
    list: Some(List::Scenarios),
    plan: Plan::Any(|_| None),
    is_first: |_| false,
    needs: Needs::Nothing,
    style: Style::Plain,
    sizes: Sizes::Usual,
    prefers: |_, _| false,
    keeps_settings: false,
    offers: None,
    check_gap: None,
    quiet_period: None,
    turns: |_, _, _| 1,
    is_chained: true,
    is_continued: false,
};
const EARLY: Row = Row {
    is_first: |_| true,
    ..SCENARIO
};
/// Defaults for a scenario that has a run to itself, with the system's usual load. For example, one role may never
/// recover from the restart of another role. A later scenario in the same run would hide that by restarting the stuck
/// role.
const ALONE: Row = Row {
    style: Style::Usual,
    is_chained: false,
    ..SCENARIO
};
const STORM: Row = Row {
    list: Some(List::Storms),
    needs: Needs::Takeover,
    style: Style::Storm,
    prefers: Space::is_for_storms,
    is_chained: false,
    ..EARLY
};
const HOLD: Row = Row {
    list: Some(List::Holds),
    is_continued: true,
    ..ALONE
};
/// Defaults for a sweep: a row that holds a node at one point (a file call, connection or function) after another.
const SWEEP: Row = Row {
    style: Style::Storm,
    prefers: Space::is_for_storms,
    ..HOLD
};
/// Defaults for a sweep in which the next hold could repair a replica that the previous one corrupted. After each hold,
/// the run therefore reads the new keys through every node.
const CHECKED_SWEEP: Row = Row {
    style: Style::Saves,
    check_gap: Some(Duration::from_millis(1200)),
    ..SWEEP
};

/// The row of the user's scenarios.
const OWN: &str = "own";

/// The first row is the first run of a hunt.
#[rustfmt::skip]
static TABLE: &[Row] = {
    use {Needs::*, Plan::*, Sizes::{Each, Largest, OfRun, Single, UsualAndSingle}, Style::*};
    &[
        Row { name: "measure",       plan: Any(scenarios::measure), list: None, is_chained: false, ..SCENARIO },

        Row { name: OWN,             plan: Any(described::own_scenario), is_first: |_| true, turns: |space, _, _| space.sizes[0].own_scenarios.len(), ..ALONE },
        Row { name: "role",          plan: Steps(scenarios::role), is_first: |_| true, turns: |space, _, _| space.sizes[0].roles.len(), ..ALONE },
        Row { name: "quiet",         plan: Any(scenarios::calm), style: Races, offers: Some(Stress::Races), ..EARLY },
        Row { name: "outage",        plan: Steps(scenarios::outage), style: Writes, sizes: UsualAndSingle, ..EARLY },
        Row { name: "restart",       plan: Steps(scenarios::restart), quiet_period: Some(scenarios::QUIET_PERIOD), ..EARLY },
        Row { name: "failover",      plan: Any(scenarios::failover), needs: Takeover, style: Readers, turns: failover_turns, is_continued: true, ..EARLY },
        Row { name: "lagging",       plan: Steps(scenarios::lagging), needs: Replicas, style: Fill, keeps_settings: true, offers: Some(Stress::Lag), ..EARLY },
        Row { name: "lull",          plan: Steps(scenarios::lull), needs: Replicas, quiet_period: Some(scenarios::QUIET_PERIOD), ..EARLY },
        Row { name: "survey",        plan: Steps(scenarios::survey), is_continued: true, ..SCENARIO },
        Row { name: "built-in",      plan: Any(described::built_in_scenario), needs: Takeover, style: Storm, prefers: Space::is_for_storms, ..ALONE },
        Row { name: "membership",    plan: Steps(scenarios::membership), ..SCENARIO },
        Row { name: "actions",       plan: Steps(scenarios::actions), keeps_settings: true, offers: Some(Stress::Actions), ..SCENARIO },
        Row { name: "clocks",        plan: Steps(scenarios::clocks), ..SCENARIO },
        Row { name: "clients",       plan: Steps(scenarios::clients), ..SCENARIO },
        Row { name: "network",       plan: Steps(scenarios::network), ..SCENARIO },
        Row { name: "mixed",         plan: Steps(scenarios::mixed), ..SCENARIO },
        Row { name: "upgrade",       plan: Any(scenarios::upgrade), ..SCENARIO },
        Row { name: "relay",         plan: Steps(scenarios::relay), needs: Replicas, style: Writes, ..SCENARIO },
        Row { name: "damage",        plan: Steps(scenarios::damage), style: Writes, ..SCENARIO },
        Row { name: "disks",         plan: Steps(scenarios::disks), style: Writes, ..SCENARIO },
        Row { name: "full-disk",     plan: Any(described::full_disk), turns: |space, _, _| space.sizes[0].full_disks.len(), keeps_settings: true, ..ALONE },
        Row { name: "crashes",       plan: Steps(bursts::crashes), style: Writes, ..SCENARIO },
        // Prefer a transactional workload, because only a transaction can be seen to survive in part.
        Row { name: "tears",         plan: Steps(scenarios::tears), style: Fill, sizes: Single, prefers: |_, it| it.is_distinct && it.is_transactional(), ..SCENARIO },
        Row { name: "elections",     plan: Steps(scenarios::elections), needs: Replicas, style: Readers, ..SCENARIO },
        Row { name: "stragglers",    plan: Steps(scenarios::stragglers), needs: Replicas, style: Sparse, sizes: Largest, ..SCENARIO },
        Row { name: "absence",       plan: Steps(scenarios::absence), needs: Replicas, style: Flood, keeps_settings: true, offers: Some(Stress::Absence), prefers: |_, it| it.stress == Some(Stress::Absence), ..SCENARIO },
        // Its first try is the very run that a user gets from `workloads run`.
        Row { name: "default",       plan: Any(scenarios::standard), sizes: OfRun, keeps_settings: true, is_first: |space| space.config.own.is_some(), ..ALONE },
        Row { name: "timeouts",      plan: Steps(timeouts::scenario), style: Idle, is_first: |space| space.lease_runs() > 0, turns: |space, _, _| space.lease_runs(), ..ALONE },
        // Try this early only if no leader is known. A system with a leader has more bugs in its replication protocol
        // than in the data formats that `exercise` tests.
        Row { name: "exercise",      plan: Any(scenarios::exercise), needs: Exercise, is_first: |space| !space.config.knows_leader(), ..ALONE },

        Row { name: "storm",         plan: Steps(storms::storm), sizes: Each, ..STORM },
        Row { name: "partitions",    plan: Steps(storms::partitions), sizes: Largest, ..STORM },

        Row { name: "exchanges",     plan: Steps(walks::exchanges), is_first: |_| true, turns: walks::exchange_turns, ..HOLD },
        Row { name: "saves",         plan: Steps(storms::saves), list: HOLD.list, style: Saves, keeps_settings: true, ..STORM },
        Row { name: "catchup",       plan: Steps(holds::catch_up), needs: Replicas, keeps_settings: true, is_first: |_| true, turns: |space, _, _| 1 + holds::action_count(space), ..CHECKED_SWEEP },
        Row { name: "interruptions", plan: Steps(holds::interruptions), turns: |space, _, _| holds::action_count(space), ..SWEEP },
        Row { name: "votes",         plan: Steps(holds::votes), needs: Takeover, ..SWEEP },
        Row { name: "calls",         plan: Steps(holds::calls), style: Saves, ..SWEEP },
        // Keep the main workload instead of `write-once`: a message that arrives twice harms only a key that is
        // overwritten.
        Row { name: "connections",   plan: Steps(holds::connections), needs: Takeover, prefers: HOLD.prefers, ..SWEEP },
        Row { name: "functions",     plan: Steps(holds::functions), style: Saves, is_first: |_| true, turns: holds::function_turns, ..SWEEP },
        Row { name: "overtaking",    plan: Steps(holds::overtaking), style: Races, ..HOLD },
        Row { name: "rare-functions", plan: Steps(holds::rare_functions), ..SWEEP },
        Row { name: "triggered",     plan: Steps(triggered::scenario), style: Fill, ..HOLD },

        // Never scheduled. These rows exist so that stored journals that name them can still be read.
        Row { name: "jitter",        list: None, ..SCENARIO },
        Row { name: "startup",       list: None, ..SCENARIO },
    ]
};

/// Returns how many runs the scenario `failover` gets. Other plans depend on the failover time, so if writes stalled
/// but no node took over, the scenario is retried with longer faults.
fn failover_turns(_: &Space, pace: &Pace, _: &[Entry]) -> usize {
    match pace.failover {
        Failover::Unseen(stalled) if !stalled.is_zero() => 3,
        _ => 1,
    }
}

impl Row {
    /// The faults of one turn, and the exact length of its load.
    pub(crate) fn draw(&self, mut timeline: Timeline<'_>) -> Option<(Faults, Duration)> {
        match self.plan {
            Plan::Steps(steps) => steps(&mut timeline).and_then(|()| timeline.finish()),
            Plan::Any(any) => any(timeline),
        }
    }
}

impl Scenario {
    /// The scenario of a hunt's first run, which measures the system.
    pub(crate) fn first() -> Self {
        Self(TABLE[0].name)
    }

    pub(crate) fn is_own(self) -> bool {
        self.0 == OWN
    }

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        TABLE.iter().map(|row| Self(row.name))
    }

    pub(crate) fn row(self) -> &'static Row {
        TABLE
            .iter()
            .find(|row| row.name == self.0)
            .expect("each scenario has a row")
    }
}

impl<'de> Deserialize<'de> for Scenario {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        let name = String::deserialize(input)?;
        let known = Self::all().find(|it| it.0 == name);
        known.ok_or_else(|| de::Error::custom(format!("unknown scenario `{name}`")))
    }
}
