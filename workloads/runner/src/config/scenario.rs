//! Checks that a run can take each step of its scenarios.

use anyhow::{Result, bail};
use nemesis::fault::HoldPoint;
use nemesis::fault::script::{Condition, Point, Step, Verb};
use nemesis::{FaultKind, FaultSpec, Target};
use ordeal_cluster::ClusterSpec;
use ordeal_model::scenario::place;

use super::scope::refusal;
use super::{Settings, triggers};

/// Refuses a script with a step that the cluster cannot take, and a scenario with a fault that `[scope]` excludes.
pub(super) fn check(config: &Settings, cluster: &ClusterSpec) -> Result<()> {
    for script in config.families.iter().flatten().filter_map(FaultSpec::script) {
        for (number, (step, fault)) in script.steps.iter().zip(script.faults()).enumerate() {
            let fault = fault.map(FaultSpec::from);
            let why = (fault.as_ref().and_then(|it| excluded(config, it)))
                .or_else(|| cluster.cannot(fault.as_ref()?))
                .or_else(|| obstacle(config, cluster, step, fault.as_ref()));
            if let Some(why) = why {
                bail!("{}, {step}: {why}", place(&config.system, &script.name, number));
            }
        }
    }
    Ok(())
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
