//! Finds a scenario by its name, and checks that a run can take each of its steps.

use anyhow::{Context, Result, anyhow, bail};
use nemesis::fault::HoldPoint;
use nemesis::fault::script::{Condition, Point, Script, Step, Verb};
use nemesis::{FaultKind, FaultSpec, Target};

use super::faults::is_in_scope;
use super::{Settings, triggers};
use crate::cluster::ClusterSpec;
use crate::system::{System, scenario};

/// The script of a fault, if it is one.
pub(crate) fn script_of(fault: &FaultSpec) -> Option<&Script> {
    match &fault.kind {
        FaultKind::Script(script) => Some(script),
        _ => None,
    }
}

/// The faults that a script injects.
pub(crate) fn faults_of(script: &Script) -> impl Iterator<Item = FaultSpec> + use<> {
    script.faults().into_iter().flatten().map(FaultSpec::from)
}

/// The scenario `name` of the system file, or else the built-in one.
pub(super) fn named(name: &str, system: &System, nodes: usize) -> Result<FaultSpec> {
    let mut all = scenario::built_in();
    all.extend(system.scenarios.clone());
    let names = Vec::from_iter(all.keys().map(String::as_str)).join(", ");
    let found = all
        .get(name)
        .with_context(|| format!("unknown scenario `{name}`; choose from {names}"))?;
    let script = found.script(name, &system.deployment, nodes);
    let script = script.map_err(|(step, why)| anyhow!("{}: {why}", place(system, name, step)))?;
    Ok(FaultKind::Script(script).into())
}

fn place(system: &System, name: &str, step: usize) -> String {
    let line = system.scenarios.get(name).and_then(|it| it.lines.get(step));
    let line = line.map(|line| format!(" (line {line} of the system file)"));
    format!("scenario {name}, step {}{}", step + 1, line.unwrap_or_default())
}

/// Refuses a script with a step that the cluster cannot take, and a scenario with a fault that `[scope]` excludes.
pub(super) fn check(config: &Settings, cluster: &ClusterSpec) -> Result<()> {
    for script in config.families.iter().flatten().filter_map(script_of) {
        for (number, (step, fault)) in script.steps.iter().zip(script.faults()).enumerate() {
            let fault = fault.map(FaultSpec::from);
            let excluded =
                (fault.as_ref()).filter(|it| config.plan.is_none() && !is_in_scope(&config.system, it));
            let why = (excluded.map(|it| format!("`except` of [scope] rules out `{it}`")))
                .or_else(|| cluster.cannot(fault.as_ref()?))
                .or_else(|| obstacle(config, cluster, step, fault.as_ref()));
            if let Some(why) = why {
                bail!("{}, {step}: {why}", place(&config.system, &script.name, number));
            }
        }
    }
    Ok(())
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
        || *verb == Verb::Await(Condition::Leader)
        || fault.is_some_and(FaultSpec::needs_leader);
    let why = match verb {
        _ if needs_leader && !options.optional && !config.knows_leader() => {
            "the system file does not say how to find the leader; add [leader]"
        }
        Verb::Isolate(_) if config.nodes < 2 => "it needs a second node; use --nodes",
        Verb::Await(Condition::Snapshot) if config.system.snapshot_log.is_none() => {
            "add `snapshot_log` to the system file"
        }
        Verb::Await(Condition::Snapshot | Condition::Log) if !config.is_in_lab() => {
            "logs can be followed only in the lab"
        }
        Verb::Arm(point) => {
            let point = match point {
                Point::Exact(HoldPoint::Nothing | HoldPoint::EachCall | HoldPoint::EachFunction) => {
                    return Some("name one file call, connection or function".to_owned());
                }
                Point::Exact(point) => point.clone(),
                Point::Save => HoldPoint::EachCall,
            };
            let hold = FaultKind::hold(Target::All, point, Vec::new()).into();
            return cluster
                .cannot(&hold)
                .or_else(|| triggers::unsupported(config, &hold));
        }
        _ => return None,
    };
    Some(why.to_owned())
}
