//! The closing table of a hunt: what it reached, what it did not, and the remedy.

use std::collections::{BTreeMap, BTreeSet};

use nemesis::fault::Event;
use nemesis::{Ability, FaultSpec};
use ordeal_crash::Coverage;
use ordeal_judge::count;
use ordeal_model::Situation;
use ordeal_runner::{Hold, Untried, mark_as_tried};
use serde::Serialize;

use crate::campaign::hunt::plans::{described, triggered, walks};
use crate::campaign::hunt::runs::experiment::Entry;
use crate::campaign::hunt::search::load::Style;
use crate::campaign::hunt::search::schedule::List;
use crate::campaign::hunt::search::{Item, avoid, vary};
use crate::campaign::hunt::space::Space;

/// The most names in a row; `hunt.json` has them all.
const SHOWN: usize = 5;
const HELD_POINTS: &str = "held points";

/// One row of the table.
#[derive(Debug, Serialize)]
pub(crate) struct Row {
    pub(crate) name: String,
    /// How often a situation was reached, or how many members of a list were.
    reached: u64,
    /// The members of a list that no conclusive run had.
    missed: Vec<String>,
    pub(crate) remedy: Option<String>,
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
    pub(crate) fn cells(&self) -> [String; 3] {
        let (reached, missed) = (count(self.reached), self.missed.len());
        let (name, remedy) = (self.name.clone(), self.remedy.clone().unwrap_or_default());
        let names = match missed {
            0 => return [name, reached, remedy],
            // The names of the untried holds are too long for a table row, so only count them.
            _ if self.name == HELD_POINTS => count(missed as u64) + " more",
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
    pub(crate) fn shortfall(&self) -> Option<String> {
        let missed = self.missed.len() as u64;
        (missed > 0).then(|| format!("{missed} of {} {}", self.reached + missed, self.name))
    }

    /// Its entry in `skipped` of `hunt.json`.
    pub(crate) fn skipped(&self) -> Option<String> {
        let what = format!("{} {}", self.name, self.missed.join(", "));
        Some(format!("{} ({})", what.trim_end(), self.remedy.as_ref()?))
    }
}

/// Returns the table rows that show how many of the scenarios, storms, holds and workloads were tried. `remedy` returns
/// the advice on how to try the remaining entries of a list.
pub(crate) fn lists(
    space: &Space,
    past: &[Entry],
    items: &[Item<'_>],
    remedy: impl Fn(List) -> String,
) -> Vec<Row> {
    let of_list = |list: List| {
        let items = Vec::from_iter(items.iter().filter(|it| it.list == list && !it.is_workload));
        let is_done = |name: &str| items.iter().any(|it| it.name == name && it.is_done);
        Row::of_list(
            &list.to_string(),
            items.iter().map(|it| it.name.clone()).collect(),
            is_done,
            &remedy(list),
        )
    };
    let workloads = Row::of_list(
        "workloads",
        space
            .workloads
            .iter()
            .map(|it| it.workload.name().to_owned())
            .collect(),
        |name| {
            past.iter()
                .any(|it| it.is_conclusive() && it.experiment.workload == name)
        },
        &remedy(List::Scenarios),
    );
    let (named, tried) = described::reach(&space.sizes[0], past);
    let named = Row::of_list(
        "named in the file",
        named,
        |it| tried.contains(it),
        &remedy(List::Scenarios),
    );
    List::ALL
        .into_iter()
        .filter_map(of_list)
        .chain(workloads)
        .chain(named)
        .chain(hold_points(past))
        .collect()
}

/// The cells of the row that counts the crash points of one situation. Most are alike, so the rest are no gap.
pub(crate) fn crash_points(coverage: &Coverage) -> [String; 3] {
    let (checked, all) = (
        count(coverage.points_checked as u64),
        count(coverage.points as u64),
    );
    let name = format!("crash: {}", coverage.situation);
    [name, format!("{checked} of {all}"), String::new()]
}

/// Returns the table row that counts the individual holds of file calls and connections. They need their own row,
/// because a list entry counts as tried after one run, which tries only a few of them.
fn hold_points(past: &[Entry]) -> Option<Row> {
    // Keep only the latest list for each kind of sweep. Later sweeps may have tried some of its holds without making a
    // list of their own.
    let mut latest = Untried::from_iter(past.iter().flat_map(|it| it.observation.untried_holds.clone()));
    let tried = past
        .iter()
        .filter(|it| it.is_conclusive())
        .flat_map(|it| &it.executed)
        .flat_map(|it| &it.holds);
    (tried.clone().filter_map(Hold::of)).for_each(|it| mark_as_tried(&mut latest, &it));
    let missed = Vec::from_iter(latest.into_values().flatten());
    let reached = tried.filter(|it| it.kind.family() != "hold").count() as u64;
    (reached > 0 || !missed.is_empty()).then(|| Row {
        name: HELD_POINTS.to_owned(),
        reached,
        remedy: (!missed.is_empty()).then(|| "increase --budget".to_owned()),
        missed,
    })
}

/// Returns a table row for each situation, such as a failover, that the system and its faults make possible. `more` is
/// the advice to show if a situation was missed only for lack of time.
pub(crate) fn situations(space: &Space, past: &[Entry], more: &str) -> Vec<Row> {
    let (config, set) = (&space.config, &space.sizes[0]);
    let conclusive = || past.iter().filter(|it| it.is_conclusive());
    let has = |wanted: fn(&FaultSpec) -> bool| set.all().iter().any(wanted);
    let removes_nodes = has(|fault| fault.kind.isolates());
    let may_lag = removes_nodes && set.nodes > 1;
    let failover = if !config.knows_leader() {
        "add [leader] to the system file, or `failover = false` to [scope]"
    } else if past.iter().any(|entry| entry.observation.stalled_ms.is_some()) {
        "wait longer, as with --fault-duration 1s..2m, or add `failover = false` to [scope]"
    } else {
        more
    };
    let snapshot = match config.system.snapshot_log {
        None => "make the system take snapshots early, and set `snapshot_log` so that one can be seen",
        Some(_) => {
            "make the system take snapshots early and keep a short log, and check `snapshot_log` against its logs"
        }
    };
    let unsynced = match conclusive().any(|it| it.observation.faults.contains_key("power-failure")) {
        true => "no file was unsynced at a power failure; `workloads crash` tries every moment",
        false => more,
    };
    let row = |name: String, reached: u64, can_exist: bool, remedy: &str| {
        (reached > 0 || can_exist).then(|| Row {
            name,
            reached,
            missed: Vec::new(),
            remedy: (reached == 0).then(|| remedy.to_owned()),
        })
    };
    let rows = [
        (
            Situation::Overlap,
            true,
            "use more clients, a higher rate or fewer keys",
        ),
        (Situation::Recovery, removes_nodes, more),
        (Situation::Failover, may_lag && config.may_fail_over(), failover),
        (
            Situation::SnapshotTransfer,
            may_lag && config.has_replicas(),
            snapshot,
        ),
        (
            Situation::UnsyncedDataLost,
            has(|it| it.kind.needs() == Ability::PowerFailure),
            unsynced,
        ),
    ]
    .map(|(situation, can_exist, remedy)| {
        let reached = conclusive().filter_map(|it| it.observation.situations.get(&situation));
        row(situation.to_string(), reached.sum(), can_exist, remedy)
    });
    let long = conclusive().filter(|it| it.experiment.scenario.row().style == Style::Idle);
    let timeout = row(
        "timeout".to_owned(),
        long.flat_map(|it| it.observation.faults.values()).sum::<usize>() as u64,
        has(|fault| matches!(fault.kind.name(), "pause" | "kill")),
        space
            .length()
            .map_or(more, |_| "remove --time-limit, or increase it and --budget"),
    );
    let is_recorded = past.iter().any(|entry| !entry.observation.situations.is_empty());
    rows.into_iter()
        .chain([timeout])
        .flatten()
        .filter(|_| is_recorded)
        .collect()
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
    let drawn = (past.iter().filter(|it| it.is_conclusive())).flat_map(|it| &it.experiment.load.param);
    let drawn = BTreeSet::from_iter(drawn.map(|(name, value)| format!("{name}={value}")));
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

/// Returns the table rows for the parts of the search space that [`lists`] and [`situations`] do not cover, such as
/// cluster sizes and kinds of fault.
pub(crate) fn details(space: &Space, past: &[Entry], more: &str) -> Vec<Row> {
    let any = |wanted: &dyn Fn(&Entry) -> bool| past.iter().any(|it| it.is_conclusive() && wanted(it));
    let set = &space.sizes[0];
    let sizes = space.sizes.iter().map(|set| set.nodes.to_string());
    let faults = set.all().iter().chain(&set.stops).map(FaultSpec::label);
    let has_fired = |event: &str| any(&|it| it.executed.iter().any(|run| run.fired.contains(event)));
    let can_wait = |event: &str| {
        let is_response = |it: &FaultSpec| triggered::is_response(set, it);
        event != "rename" && set.all().iter().any(is_response)
    };
    let events = set.events().iter().copied();
    let events = events
        .filter(|&it| can_wait(it) || has_fired(it))
        .map(str::to_owned);
    let unfired = if any(&|it| it.executed.iter().any(|run| !run.unfired.is_empty())) {
        "the hunt did not provoke this; try a --plan"
    } else {
        more
    };
    let suspects = avoid::suspects(past, &[space.workloads[0].workload.name()])
        .into_iter()
        .map(str::to_owned);
    let rows = [
        Row::of_list(
            "nodes",
            sizes.collect(),
            |size| any(&|it| it.experiment.nodes.to_string() == size),
            if past.iter().any(Entry::is_broken) {
                "use --nodes"
            } else {
                more
            },
        ),
        Row::of_list(
            "faults",
            faults.collect(),
            |label| any(&|it| it.observation.faults.contains_key(label)),
            more,
        ),
        settings(space, past, more),
        commands(past, more),
        assertions(past),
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

/// The store's assertions from the Antithesis SDK.
fn assertions(past: &[Entry]) -> Option<Row> {
    let reached = BTreeSet::from_iter(past.iter().flat_map(|it| it.observation.new.assertions()));
    let declared = past.iter().flat_map(|it| &it.observation.unreached);
    Row::of_list(
        "assertions",
        declared.chain(reached.iter().copied()).cloned().collect(),
        |message| reached.contains(&message.to_owned()),
        "add a workload or a fault that reaches them",
    )
}
