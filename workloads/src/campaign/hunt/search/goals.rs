//! The items that the runs of a hunt must tick, derived from the system file and the flags, and the run that ticks each.

use std::collections::BTreeSet;

use nemesis::plan::specs_named;
use nemesis::{Ability, FaultKind, FaultSpec, Target};
use ordeal_judge::checklist::{ANY_WRITE, Item, Topic};
use ordeal_model::DoubtKind;
use ordeal_model::scenario::PREFIX;
use ordeal_runner::triggers::holds_fsyncs;
use ordeal_runner::{SNAPSHOT_TRANSFER, changes_version, storm};

use crate::campaign::hunt::runs::experiment::{Entry, Experiment, Scenario};
use crate::campaign::hunt::space::faults::{FaultSet, is_damage, is_pause, killed, named};
use crate::campaign::hunt::space::{Space, Supported};

/// The operations of a system file whose effect must survive a restart.
const WRITES: [&str; 8] = [
    "set", "cas", "create", "delete", "append", "txn", "publish", "send",
];

/// An item of the checklist.
pub(in crate::campaign::hunt) struct Goal<'a> {
    pub(in crate::campaign::hunt) item: Item,
    /// The scenario and the workload of the run that should tick it. Either may be left open.
    pub(super) scenario: Option<Scenario>,
    pub(in crate::campaign::hunt) workload: Option<&'a Supported>,
    /// A fault without which it cannot be ticked.
    pub(in crate::campaign::hunt) fault: Option<FaultSpec>,
    /// What to change if no run ticks it.
    pub(in crate::campaign::hunt) remedy: String,
}

impl<'a> Goal<'a> {
    fn new(item: Item, scenario: &'static str, remedy: impl Into<String>) -> Self {
        Self {
            item,
            scenario: Some(Scenario(scenario)),
            workload: None,
            fault: None,
            remedy: remedy.into(),
        }
    }

    fn of_fault(name: &str, fault: &FaultSpec, scenario: &'static str) -> Self {
        Self {
            fault: Some(fault.clone()),
            ..Self::new(Topic::Fault.of(name), scenario, exclude(name))
        }
    }

    fn of_workload(workload: &'a Supported, is_main: bool) -> Self {
        let name = workload.workload.name();
        Self {
            item: Topic::Workload.of(name),
            scenario: match workload.workload.built_in() {
                _ if workload.is_exercise() => Some(Scenario("exercise")),
                Some(_) if is_main => Some(Scenario("quiet")),
                None if is_main => Some(Scenario("default")),
                _ => None,
            },
            workload: Some(workload),
            fault: None,
            remedy: match is_main {
                true => "Check the system file with `workloads doctor`".to_owned(),
                false => exclude(name),
            },
        }
    }

    /// Whether `run` was meant to tick it.
    pub(in crate::campaign::hunt) fn is_aim_of(&self, run: &Experiment) -> bool {
        let is_other_script = self.item.topic == Topic::Scenario && run.script() != Some(&self.item.name);
        self.scenario.is_none_or(|it| run.includes(it))
            && self.workload.is_none_or(|it| it.workload.name() == run.workload)
            && !is_other_script
    }
}

/// The advice that excludes what has this name.
pub(in crate::campaign::hunt) fn exclude(name: &str) -> String {
    format!("To pass without it, add --except {name}")
}

/// The runs in `past` matter only if they show that the store has a leader, which the file may not say.
pub(in crate::campaign::hunt) fn goals<'a>(space: &'a Space, past: &[Entry]) -> Vec<Goal<'a>> {
    let (main, set) = (&space.workloads[0], &space.sizes[0]);
    let mut goals = vec![Goal::of_workload(main, true)];
    let features = space.workloads[1..]
        .iter()
        .filter(|it| it.stress.is_some() || it.is_exercise());
    goals.extend(features.map(|it| Goal::of_workload(it, false)));
    for scenario in &set.own_scenarios {
        let remedy = exclude(&format!("{PREFIX}{}", scenario.name));
        goals.push(Goal::new(Topic::Scenario.of(&scenario.name), "own", remedy));
    }
    // `exercise` injects its own faults, and compares dumps instead of reading writes back.
    if main.is_exercise() {
        let faults = space.config.families.iter().flatten();
        let faults = faults.filter(|it| set.permits(it) && !storm::is_composite(it));
        goals.extend(faults.map(|it| Goal::of_fault(&it.label(), it, "exercise")));
        return goals;
    }
    goals.extend(faults(space, set));
    goals.extend(roles(space, set));
    goals.extend(kept(space, set));
    if space.must_fail_over()
        || past
            .iter()
            .any(|it| it.observation.doubts.contains(&DoubtKind::NeverFailedOver))
    {
        let remedy = "If no node should take over, add `failover = false` to [scope]; if a failover is slow, wait longer, \
                      as with --fault-duration 1s..2m";
        goals.push(Goal::new(Topic::Failover.item(), "failover", remedy));
    }
    let system = &space.config.system;
    let has_long_faults = set.all().iter().any(is_pause) || !set.named(&["kill-all"]).is_empty();
    if system.defaults.longest_timeout.is_some() && has_long_faults {
        let remedy = "Omit --time-limit, add --simulate if the timeout is long, or remove `longest_timeout`";
        goals.push(Goal::new(Topic::LongFault.item(), "timeouts", remedy));
    }
    let can_lag = set.nodes > 1 && !set.named(&["partition-one", "pause-one", "kill-one"]).is_empty();
    let is_promised =
        system.snapshot_log.is_some() && space.config.has_replicas() && space.config.is_in_lab();
    if can_lag && is_promised && space.chosen_faults.is_none() && !space.excludes(SNAPSHOT_TRANSFER) {
        let remedy = format!(
            "Make the store take snapshots early and keep a short log, and check `snapshot_log` against its logs. {}",
            exclude(SNAPSHOT_TRANSFER)
        );
        goals.push(Goal::new(Topic::SnapshotTransfer.item(), "absence", remedy));
    }
    goals
}

/// The families of a run's faults, the file's own faults, and a full disk.
fn faults<'a>(space: &Space, set: &FaultSet) -> Vec<Goal<'a>> {
    let mut goals = Vec::new();
    for (name, faults) in &set.own_faults {
        goals.extend(
            faults
                .first()
                .map(|it| Goal::of_fault(name, it, scenario_of(set, it))),
        );
    }
    let is_own = |fault: &FaultSpec| set.own_faults.iter().any(|(_, faults)| faults.contains(fault));
    let mut labels = BTreeSet::from_iter(goals.iter().map(|it| it.item.name.clone()));
    for fault in space.config.families.iter().flatten() {
        let is_usable = match fault.kind {
            FaultKind::Storm { .. } => !set.storm.is_empty(),
            FaultKind::Hold { .. } => set.permits(fault) && !set.events().is_empty(),
            _ => set
                .all()
                .iter()
                .any(|it| it.label() == fault.label() && !is_own(it)),
        };
        if let Some(label) = storm::components(fault).first().map(FaultSpec::label)
            && is_usable
            && labels.insert(label.clone())
        {
            let mut goal = Goal::of_fault(&label, fault, scenario_of(set, fault));
            if space.chosen_faults.is_some() {
                goal.remedy = "To pass without it, remove it from --nemesis".to_owned();
            }
            goals.push(goal);
        }
    }
    if !set.full_disks.is_empty() && !labels.contains("disk-full") {
        let full = specs_named("disk-full").into_iter().flatten().next();
        goals.extend(full.map(|it| Goal::of_fault("disk-full", &it, "full-disk")));
    }
    goals
}

/// The row of the table that injects faults like this one.
fn scenario_of(set: &FaultSet, fault: &FaultSpec) -> &'static str {
    let mut alike = set.all().iter().filter(|it| it.label() == fault.label());
    match (&fault.kind, fault.kind.family()) {
        (FaultKind::Storm { .. }, _) => "storm",
        (_, "hold-call") => "calls",
        (_, "hold-connection") => "connections",
        (_, "hold-function") => "functions",
        (FaultKind::Hold { .. }, _) => "catchup",
        (FaultKind::Membership { .. }, _) => "membership",
        (FaultKind::Clients { .. }, _) => "clients",
        (kind, _) if kind.action().is_some() => "actions",
        (kind, _) if kind.needs() == Ability::Clock => "clocks",
        _ if is_damage(fault) => "damage",
        _ if holds_fsyncs(fault) => "outage",
        _ if changes_version(fault) => "upgrade",
        (FaultKind::Disk { .. }, _) => "disks",
        _ if alike.all(FaultSpec::needs_leader) => "default",
        _ => "survey",
    }
}

fn roles<'a>(space: &Space, set: &FaultSet) -> Vec<Goal<'a>> {
    let deployment = &space.config.system.deployment;
    let goal = |name: &String| {
        let members = deployment.members(name, set.nodes.into())?;
        let is_aimed = |fault: &&FaultSpec| members.iter().any(|node| fault.kind.names(node));
        let fault = set.roles.iter().flatten().find(is_aimed)?;
        let remedy = exclude(&format!("kill-{name},pause-{name},stop-{name}"));
        (members.len() < set.nodes.into()).then(|| Goal {
            fault: Some(fault.clone()),
            ..Goal::new(Topic::Role.of(name), "role", remedy)
        })
    };
    deployment.roles.keys().filter_map(goal).collect()
}

/// Each write of the file must be read back after the harshest failure of all nodes that the store recovers from.
fn kept<'a>(space: &'a Space, set: &FaultSet) -> Vec<Goal<'a>> {
    let outages = [
        (Topic::KeptAfterPowerFailure, "power-failure"),
        (Topic::KeptAfterKill, "kill-all"),
    ];
    let outage = outages.into_iter().find_map(|(topic, name)| {
        let fault = named(name)
            .into_iter()
            .find(|it| killed(it) == Some(Target::All))?;
        let is_promised = set.all().contains(&fault) && space.config.promises_recovery(&fault);
        is_promised.then_some((topic, name, fault))
    });
    let Some((topic, name, fault)) = outage else {
        return Vec::new();
    };
    let goal = |write: &str, workload: &'a Supported| Goal {
        workload: Some(workload),
        fault: Some(fault.clone()),
        ..Goal::new(topic.of(write), "outage", exclude(name))
    };
    let described = WRITES
        .into_iter()
        .filter(|it| space.config.system.operation.contains_key(*it));
    let mut goals = Vec::from_iter(described.filter_map(|write| {
        let sends = |it: &&Supported| match write {
            "create" => it.workload.needs(write),
            // All writes of `create` are swaps from a missing key.
            "cas" if it.workload.needs("create") => false,
            _ => it.operations.contains(&write),
        };
        Some(goal(write, space.workloads.iter().find(sends)?))
    }));
    let own = space
        .workloads
        .iter()
        .find(|it| it.workload.built_in().is_none() && !it.is_exercise());
    goals.extend(own.map(|it| goal(ANY_WRITE, it)));
    goals
}
