//! The plans of the holds of file calls, connections and functions. Each is one sweep, which continues where the last one stopped.

use std::collections::BTreeSet;
use std::time::Duration;

use nemesis::fault::{During, Event, HoldPoint, Meanwhile, Side, StormPart};
use nemesis::{FaultSpec, Target};

use super::experiment::Entry;
use super::faults::{named, target};
use super::pace::{Failover, Pace};
use super::space::Space;
use super::timeline::Timeline;
use crate::config::hold::Hold;

/// A sweep lasts for this many failovers and restarts, within [`LENGTHS`].
const PACE: u32 = 12;
const LENGTHS: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(60));

/// The calls of a node that receives a snapshot.
pub(super) fn catch_up(plan: &mut Timeline<'_>) -> Option<()> {
    has_snapshots(plan).then_some(())?;
    sweep_calls(plan, During::Snapshot, Target::All)
}

/// The calls of the nodes that elect a leader.
pub(super) fn votes(plan: &mut Timeline<'_>) -> Option<()> {
    sweep_calls(plan, During::Election, Target::All)
}

/// The calls of a node that starts again.
pub(super) fn startup(plan: &mut Timeline<'_>) -> Option<()> {
    sweep_calls(plan, During::Restart, Target::All)
}

/// The calls that the load causes.
pub(super) fn calls(plan: &mut Timeline<'_>) -> Option<()> {
    sweep_calls(plan, During::Load, Target::All)
}

/// The calls of an operator action. Each round takes another.
pub(super) fn interruptions(plan: &mut Timeline<'_>) -> Option<()> {
    let actions = actions(plan);
    let action = &actions[plan.round.checked_rem(actions.len())?];
    sweep_calls(plan, During::Action(action.label()), target(action)?)
}

/// Connections between the nodes, in each situation.
pub(super) fn connections(plan: &mut Timeline<'_>) -> Option<()> {
    plan.faults
        .storm
        .contains(&StormPart::LateConnection)
        .then_some(())?;
    let mut holds = Vec::from_iter(named("hold-connection").iter().filter_map(Hold::of));
    holds.retain(|it| it.during != During::Snapshot || has_snapshots(plan));
    let lasting = length(plan) / holds.len() as u32;
    holds.into_iter().try_for_each(|hold| sweep(plan, hold, lasting))
}

/// The functions that the load runs, while the leader changes or the node fails.
pub(super) fn functions(plan: &mut Timeline<'_>) -> Option<()> {
    let mut hold = each_function(plan)?;
    hold.meanwhile.retain(|event| *event != Meanwhile::Load);
    sweep(plan, hold, length(plan))
}

/// The same functions, while other threads overtake the one that is held.
pub(super) fn overtaking(plan: &mut Timeline<'_>) -> Option<()> {
    let mut hold = each_function(plan)?;
    hold.meanwhile = vec![Meanwhile::Load];
    sweep(plan, hold, length(plan))
}

/// The functions that only a situation or an operator action runs. Each round takes another.
pub(super) fn rare_functions(plan: &mut Timeline<'_>) -> Option<()> {
    let mut situations = Vec::from_iter(
        named("hold-function")
            .iter()
            .filter_map(Hold::of)
            .map(|it| it.during),
    );
    situations.retain(|it| *it != During::Load && (*it != During::Snapshot || has_snapshots(plan)));
    let of_action = |action: &FaultSpec| Some((During::Action(action.label()), target(action)?));
    let mut all = Vec::from_iter(situations.into_iter().map(|it| (it, Target::All)));
    all.extend(actions(plan).iter().filter_map(of_action));
    let first = plan.round.checked_rem(all.len())?;
    all.rotate_left(first);
    let hold = each_function(plan)?;
    (all.into_iter()).find_map(|(during, target)| {
        sweep(
            plan,
            Hold {
                during,
                target,
                ..hold.clone()
            },
            length(plan),
        )
    })
}

/// How many runs it takes to hold each function of the load once. Until that is done, this is an estimate.
pub(super) fn function_turns(_: &Space, _: &Pace, past: &[Entry]) -> usize {
    let (mut runs, mut held) = (0, BTreeSet::new());
    let is_of_row =
        |it: &Hold| it.is_of_function() && it.during == During::Load && it.meanwhile != [Meanwhile::Load];
    for run in past
        .iter()
        .filter(|it| it.is_conclusive())
        .flat_map(|it| &it.executed)
    {
        let holds = run.holds.iter().filter_map(Hold::of);
        let holds = Vec::from_iter(holds.filter(is_of_row));
        runs += usize::from(!holds.is_empty());
        // A sweep comes back to a function only once the load reaches no other.
        if !holds.iter().all(|it| held.insert(it.point.to_string())) {
            return runs;
        }
    }
    let functions = past.iter().filter_map(|it| it.observation.functions_run).min();
    (functions.unwrap_or(0) * runs / held.len().max(1)).max(runs + 2)
}

/// The sweep of the load's functions. `None` until a run has shown that the program can be traced.
fn each_function(plan: &Timeline<'_>) -> Option<Hold> {
    let is_traced = plan.past.iter().any(|it| it.observation.functions_run > Some(0));
    Hold::of(&named("hold-function")[0]).filter(|_| plan.faults.may_hold_functions && is_traced)
}

fn has_snapshots(plan: &Timeline<'_>) -> bool {
    plan.config.system.snapshot_log.is_some() || plan.past.iter().any(|it| it.observation.logs_snapshots)
}

fn length(plan: &Timeline<'_>) -> Duration {
    let tries = (plan.pace.takeover() + plan.pace.restart) * PACE;
    tries.max(plan.pace.overhead * 3).clamp(LENGTHS.0, LENGTHS.1)
}

fn sweep_calls(plan: &mut Timeline<'_>, during: During, target: Target) -> Option<()> {
    // The run's own set lacks the renames once a trigger has waited for one in vain. A sweep brings them about.
    plan.space.sizes[0]
        .observes(&Event::Rename {
            side: Side::Before,
            files: None,
        })
        .then_some(())?;
    sweep(
        plan,
        Hold {
            during,
            target,
            ..Hold::of(&named("hold-call")[0])?
        },
        length(plan),
    )
}

fn actions(plan: &Timeline<'_>) -> Vec<FaultSpec> {
    let mut actions = plan.matching(|it| it.kind.action().is_some()).unwrap_or_default();
    actions.dedup_by_key(|it| it.label());
    actions
}

/// Adds a sweep, with the operator actions among its events, and within what the system allows.
fn sweep(plan: &mut Timeline<'_>, mut hold: Hold, lasting: Duration) -> Option<()> {
    plan.faults.may_hold(&hold.clone().fault()).then_some(())?;
    // An action cannot overlap itself.
    let others = actions(plan)
        .into_iter()
        .filter(|it| During::Action(it.label()) != hold.during);
    // There are too many functions to try the actions early.
    let place = if hold.is_of_function() {
        hold.meanwhile.len()
    } else {
        1
    };
    hold.meanwhile
        .splice(place..place, others.map(|it| Meanwhile::Action(it.label())));
    let executed = plan
        .past
        .iter()
        .flat_map(|run| &run.executed)
        .flat_map(|it| &it.holds);
    let earlier = executed
        .filter_map(Hold::of)
        .filter(|it| it.during == hold.during && it.point != HoldPoint::Nothing)
        .filter(|it| it.is_of_function() == hold.is_of_function());
    hold.tried = earlier
        .filter_map(|it| {
            // A run records the connection that it has caught.
            let is_connection = matches!(
                (&it.point, &hold.point),
                (HoldPoint::Connection { .. }, HoldPoint::Connection { .. })
            );
            let point = if is_connection {
                hold.point.clone()
            } else {
                it.point
            };
            Some((point, it.meanwhile.first()?.clone()))
        })
        .collect();

    let mut parts = plan.faults.storm.clone();
    parts.retain(|part| *part == StormPart::Partition && plan.pace.failover != Failover::Never);
    parts.extend(plan.faults.survives_kills().then_some(StormPart::Kill));
    let hold = hold.fitted(&parts, plan.named(&["power-failure"]).is_some())?;
    let lasting = plan.start(hold.fault(), lasting);
    plan.now += lasting;
    Some(())
}
