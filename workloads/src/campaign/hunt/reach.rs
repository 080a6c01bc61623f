//! The closing table of a hunt: what it reached, what it did not, and the remedy.

use std::collections::{BTreeMap, BTreeSet};

use nemesis::fault::Event;
use nemesis::{FaultKind, FaultSpec, Target};
use serde::Serialize;

use super::avoid;
use super::experiment::{Entry, Experiment, Scenario};
use super::faults::target;
use super::goal::Goal;
use super::search::Search;
use super::space::Space;
use super::{vary, walks};
use crate::analysis::count;

/// The most names in a row; `hunt.json` has them all.
const SHOWN: usize = 5;

pub(super) const SCENARIOS: &str = "scenarios";
pub(super) const WORKLOADS: &str = "workloads";

/// One row of the table.
#[derive(Debug, Serialize)]
pub(super) struct Row {
    pub(super) name: String,
    /// How often a situation was reached, or how many members of a list were.
    reached: u64,
    /// The members of a list that no conclusive run had.
    missed: Vec<String>,
    remedy: Option<String>,
}

impl Row {
    fn of_list(
        name: &str,
        all: BTreeSet<String>,
        is_reached: impl Fn(&str) -> bool,
        remedy: &str,
    ) -> Option<Self> {
        let missed = Vec::from_iter(all.iter().filter(|it| !is_reached(it.as_str())).cloned());
        (!all.is_empty()).then(|| Self {
            name: name.to_owned(),
            reached: (all.len() - missed.len()) as u64,
            remedy: (!missed.is_empty()).then(|| remedy.to_owned()),
            missed,
        })
    }

    /// Its name, what it reached, and what it missed with the remedy.
    pub(super) fn cells(&self) -> [String; 3] {
        let (reached, missed) = (count(self.reached), self.missed.len());
        let (name, remedy) = (self.name.clone(), self.remedy.clone().unwrap_or_default());
        let names = match missed {
            0 => return [name, reached, remedy],
            1..=SHOWN => self.missed.join(", "),
            _ => format!(
                "{} and {} more",
                self.missed[..SHOWN - 1].join(", "),
                missed - SHOWN + 1
            ),
        };
        [
            name,
            format!("{reached} of {}", self.reached + missed as u64),
            format!("{names}: {remedy}"),
        ]
    }

    /// Describes how many of this row's items no conclusive run has covered, such as `3 of 22 scenarios`. Returns
    /// `None` if all were covered.
    pub(super) fn shortfall(&self) -> Option<String> {
        let missed = self.missed.len() as u64;
        (missed > 0).then(|| format!("{missed} of {} {}", self.reached + missed, self.name))
    }

    /// Its entry in `skipped` of `hunt.json`.
    pub(super) fn skipped(&self) -> Option<String> {
        let what = format!("{} {}", self.name, self.missed.join(", "));
        Some(format!("{} ({})", what.trim_end(), self.remedy.as_ref()?))
    }
}

/// The rows of the goals that can exist. `more` is the remedy for what only lacked time.
pub(super) fn goals(search: &Search<'_>, space: &Space, past: &[Entry], more: &str) -> Vec<Row> {
    let is_recorded = past.iter().any(|entry| !entry.observation.situations.is_empty());
    let remedy = |goal: Goal| match goal {
        Goal::SnapshotTransfer if space.config.system.snapshot_log.is_none() => {
            "set `snapshot_log` in the system file, so that one can be seen"
        }
        Goal::Failover if !space.config.knows_leader() => {
            "add [leader] to the system file, or `failover = false` to [scope]"
        }
        Goal::Failover if past.iter().any(|entry| entry.observation.stalled_ms.is_some()) => {
            "wait longer, as with --fault-duration 1s..2m, or add `failover = false` to [scope]"
        }
        Goal::Timeout if space.length().is_some() => "remove --time-limit, or increase it and --budget",
        _ if goal.attempts(past) == 0 => more,
        Goal::UnsyncedDataLost
            if !past
                .iter()
                .any(|it| it.is_conclusive() && it.reached(Scenario::Outage)) =>
        {
            more
        }
        Goal::Overlap => "use more clients, a higher rate or fewer keys",
        Goal::SnapshotTransfer => {
            "check `snapshot_log` against the logs, or make the system keep a shorter log"
        }
        Goal::UnsyncedDataLost => {
            "no file was unsynced at a power failure; `workloads crash` tries every moment"
        }
        _ => "see the reports of the unknown runs",
    };
    let row = |goal: Goal| Row {
        name: goal.situation().map_or("timeout".to_owned(), String::from),
        reached: goal.count(past),
        missed: Vec::new(),
        remedy: (goal.count(past) == 0).then(|| remedy(goal).to_owned()),
    };
    let is_shown = |goal: &Goal| {
        is_recorded && *goal != Goal::Faults && (goal.count(past) > 0 || search.can_exist(*goal))
    };
    Goal::ALL.into_iter().filter(is_shown).map(row).collect()
}

/// The row of the values in `[vary]`, other than the defaults.
fn settings(space: &Space, past: &[Entry], more: &str) -> Option<Row> {
    let system = vary::applies(space).then_some(&space.config.system)?;
    let mut all = BTreeSet::new();
    for name in system.vary.values.keys() {
        let default = system.params.get(name).map_or("0", String::as_str);
        let others = system.vary.of(name).into_iter().filter(|value| value != default);
        all.extend(others.map(|value| format!("{name}={value}")));
    }
    let drawn =
        (past.iter().filter(|it| it.is_conclusive())).filter_map(|it| it.experiment.load.get("param"));
    let drawn = BTreeSet::from_iter(drawn.flat_map(|params| params.split(';')));
    Row::of_list("settings", all, |setting| drawn.contains(setting), more)
}

/// The row of the commands that a walk has waited for.
fn commands(past: &[Entry], more: &str) -> Option<Row> {
    let command = |point: &FaultSpec| match &point.trigger.as_ref()?.event {
        Event::Exchange { command, .. } => command.clone(),
        _ => None,
    };
    let points = past.iter().flat_map(|it| &it.executed).flat_map(|it| &it.points);
    let fired = BTreeSet::from_iter(
        points
            .clone()
            .filter(|it| walks::has_fired(it))
            .filter_map(command),
    );
    Row::of_list(
        "faults after",
        points.filter_map(command).collect(),
        |it| fired.contains(it),
        more,
    )
}

/// The rows of the search space. `rest` is what remains of the sweep.
pub(super) fn lists(space: &Space, past: &[Entry], rest: &[Experiment], more: &str) -> Vec<Row> {
    let any = |wanted: &dyn Fn(&Entry) -> bool| past.iter().any(|it| it.is_conclusive() && wanted(it));
    let (set, planned) = (
        &space.sizes[0],
        past.iter().map(|entry| &entry.experiment).chain(rest),
    );
    let scenarios = planned
        .flat_map(|run| run.scenarios_within(usize::MAX))
        .map(Scenario::name);
    let workloads = space.workloads.iter().map(|it| it.workload.name().to_owned());
    let sizes = space.sizes.iter().map(|set| set.nodes.to_string());
    let faults = set.all().iter().chain(&set.stops).map(FaultSpec::label);
    let has_fired = |event: &str| any(&|it| it.executed.iter().any(|run| run.fired.contains(event)));
    let can_wait = |event: &str| {
        set.all().iter().any(|fault| match fault.kind {
            _ if !matches!(target(fault), Some(Target::One | Target::All)) => false,
            FaultKind::PowerFailure { .. } => true,
            FaultKind::Kill { .. } | FaultKind::Pause { .. } => !matches!(event, "fsync" | "rename"),
            _ => false,
        })
    };
    let events = set.events().iter().copied();
    let events = events
        .filter(|&it| can_wait(it) || has_fired(it))
        .map(str::to_owned);
    let unfired = if any(&|it| it.reached(Scenario::Triggered)) {
        "the hunt did not provoke this; try a --plan"
    } else {
        more
    };
    let suspects = avoid::suspects(past, &[space.workloads[0].workload.name()])
        .into_iter()
        .map(str::to_owned);
    let rows = [
        Row::of_list(
            SCENARIOS,
            scenarios.collect(),
            |name| any(&|it| it.scenarios().any(|it| it.name() == name)),
            more,
        ),
        Row::of_list(
            WORKLOADS,
            workloads.collect(),
            |name| any(&|it| it.experiment.workload == name),
            more,
        ),
        Row::of_list(
            "nodes",
            sizes.collect(),
            |size| any(&|it| it.experiment.nodes.to_string() == size),
            "use --nodes",
        ),
        Row::of_list(
            "faults",
            faults.collect(),
            |label| any(&|it| it.observation.faults.contains_key(label)),
            more,
        ),
        settings(space, past, more),
        commands(past, more),
        Row::of_list("triggers on", events.collect(), has_fired, unfired),
        Row::of_list(
            "other bugs under",
            suspects.collect(),
            |_| false,
            "fix the finding, which may hide them",
        ),
    ];
    let mut left_out: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for (name, why) in &space.skipped {
        left_out.entry(why.as_str()).or_default().insert(name.clone());
    }
    let left_out = left_out
        .into_iter()
        .map(|(why, names)| Row::of_list("left out", names, |_| false, why));
    rows.into_iter().chain(left_out).flatten().collect()
}
