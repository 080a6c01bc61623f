//! Checks that a run can take each step of its scenarios.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use nemesis::fault::HoldPoint;
use nemesis::fault::script::{Condition, Point, Step, Verb};
use nemesis::plan::{FaultPlan, FaultStep};
use nemesis::{FaultKind, FaultSpec, Span, Target};
use ordeal_cluster::ClusterSpec;
use ordeal_model::AnyWorkload;
use ordeal_model::scenario::place;

use super::scope::refusal;
use super::{Settings, triggers};

/// Refuses a script with a step that the cluster cannot take, and a script or a plan that exceeds what the system
/// promises to survive.
pub(super) fn check(config: &Settings, cluster: &ClusterSpec) -> Result<()> {
    for script in config.families.iter().flatten().filter_map(FaultSpec::script) {
        let mut wiped = Wiped::default();
        for (number, (step, fault)) in script.steps.iter().zip(script.faults()).enumerate() {
            let fault = fault.map(FaultSpec::from);
            let why = (fault.as_ref().and_then(|it| excluded(config, it)))
                .or_else(|| wiped.add(config, step, fault.as_ref()))
                .or_else(|| cluster.cannot(fault.as_ref()?))
                .or_else(|| obstacle(config, cluster, step, fault.as_ref()));
            if let Some(why) = why {
                bail!("{}, {step}: {why}", place(&config.system, &script.name, number));
            }
        }
    }
    config
        .plan
        .iter()
        .try_for_each(|(path, plan)| match fatal_wipe(config, plan) {
            Some((at, why)) => bail!("{}, the wipe at {at}: {why}", path.display()),
            None => Ok(()),
        })
}

/// When a plan first has too many wipes at once, and why those are too many.
fn fatal_wipe(config: &Settings, plan: &FaultPlan) -> Option<(Span, String)> {
    let wipes = plan.steps.iter().filter_map(|step| match &step.fault.kind {
        FaultKind::Wipe { target } => Some((step, target)),
        _ => None,
    });
    wipes.clone().find_map(|(step, _)| {
        let is_active = |other: &FaultStep| {
            other.at == step.at || (other.at.0..other.at.0 + other.lasting.0).contains(&step.at.0)
        };
        let mut named = BTreeSet::new();
        let mut others = 0;
        for (_, target) in wipes.clone().filter(|(other, _)| is_active(other)) {
            match target {
                Target::Named(nodes) => named.extend(nodes),
                _ => others += target.count(config.nodes),
            }
        }
        Some((step.at, too_many_wipes(config, named.len() + others)?))
    })
}

/// Why it is unfair to empty this many disks at once, if no replicated store could keep its data.
fn too_many_wipes(config: &Settings, disks: usize) -> Option<String> {
    // With roles, the file does not say which nodes hold the data.
    let are_replicas = config.system.uses_disk() && config.system.deployment.roles.is_empty();
    let is_fatal = disks > Target::Minority.count(config.nodes) || disks >= config.nodes;
    (are_replicas && is_fatal).then(|| {
        format!(
            "it leaves {} of {} disks empty at once, which may hold every copy of an acknowledged write; wipe fewer, or \
             heal and wait between the wipes",
            disks.min(config.nodes),
            config.nodes
        )
    })
}

/// The disks that a script has wiped, and that the other nodes have had no time to refill.
#[derive(Default)]
struct Wiped {
    disks: usize,
    is_healed: bool,
}

impl Wiped {
    /// Takes the next step, with its fault in general form. Returns why that is unfair, if no replicated store could keep
    /// its data.
    fn add(&mut self, config: &Settings, step: &Step, fault: Option<&FaultSpec>) -> Option<String> {
        match &step.verb {
            Verb::Heal(_) | Verb::Restart(_) => self.is_healed = true,
            Verb::Await(_) | Verb::Audit(_) | Verb::Read(_) if self.is_healed => self.disks = 0,
            _ => {}
        }
        let Some(FaultKind::Wipe { target: general }) = fault.map(|it| &it.kind) else {
            return None;
        };
        self.is_healed = false;
        self.disks += match step.verb.fault(Target::One, &[])?.target()? {
            Target::Named(nodes) if nodes.len() > 1 => nodes.len(),
            _ => general.count(config.nodes),
        };
        too_many_wipes(config, self.disks)
    }
}

fn excluded(config: &Settings, fault: &FaultSpec) -> Option<String> {
    let rule = config.exclusions.rule(fault)?;
    Some(refusal(&fault.to_string(), rule))
}

fn obstacle(
    config: &Settings,
    cluster: &ClusterSpec,
    step: &Step,
    fault: Option<&FaultSpec>,
) -> Option<String> {
    let Step { verb, options } = step;
    let mut targets = [verb.target(), options.at.as_ref(), options.not_at.as_ref()]
        .into_iter()
        .flatten();
    let needs_leader = targets.any(Target::needs_leader)
        || matches!(verb, Verb::Await(Condition::Leader) | Verb::Lead(_))
        || fault.is_some_and(FaultSpec::needs_leader);
    let is_exercise = config.workload == AnyWorkload::Exercise;
    let clears = config
        .system
        .exercise
        .as_ref()
        .is_some_and(|it| !it.clear.is_empty());
    let why = match verb {
        Verb::Await(Condition::Read) if is_exercise => {
            "the exercise workload counts every request as a write; use `await = \"write\"`"
        }
        Verb::Audit(true) if is_exercise && clears => {
            "the scenario's load may fill a store that needs `clear` of [exercise]; remove the step"
        }
        _ if needs_leader && !options.optional && !config.knows_leader() => {
            "the system file does not say how to find the leader; add [leader]"
        }
        Verb::Isolate(_) if config.nodes < 2 => "it needs a second node; use --nodes",
        Verb::Lead(_) if !config.system.can_transfer() => {
            let cut = FaultSpec::from(Verb::Isolate(Target::Leader).fault(Target::Leader, &[])?);
            return excluded(config, &cut).or_else(|| cluster.cannot(&cut));
        }
        Verb::Clients(_) if !config.follows_storms() => {
            "only a linearizable workload of keys and values, such as register, can move its clients"
        }
        _ if verb.condition() == Some(Condition::Snapshot) && config.system.snapshot_log.is_none() => {
            "add `snapshot_log` to the system file"
        }
        _ if matches!(verb.condition(), Some(Condition::Snapshot | Condition::Log))
            && !config.is_in_lab() =>
        {
            "logs can be followed only in the lab"
        }
        Verb::Arm(Point::Event(trigger)) => {
            let fault = FaultSpec::from(FaultKind::Pause { target: Target::One });
            return triggers::unsupported(config, &fault.when((**trigger).clone()));
        }
        Verb::Arm(point) => {
            let point = match point {
                Point::Exact(HoldPoint::Nothing | HoldPoint::EachCall | HoldPoint::EachFunction) => {
                    return Some("name one file call, connection or function".to_owned());
                }
                Point::Exact(point) => point.clone(),
                _ => HoldPoint::EachCall,
            };
            let hold = FaultKind::hold(Target::All, point, Vec::new()).into();
            // A recorded storm arms the saves at which it kills, and holds nothing there.
            return excluded(config, &hold)
                .filter(|_| config.plan.is_none())
                .or_else(|| cluster.cannot(&hold))
                .or_else(|| triggers::unsupported(config, &hold));
        }
        _ => return None,
    };
    Some(why.to_owned())
}
