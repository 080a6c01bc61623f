//! The plans of the holds of file calls and connections. Each is one sweep, which continues where the last one stopped.

use std::time::Duration;

use nemesis::fault::{During, Event, HoldPoint, Meanwhile, Side, StormPart};
use nemesis::{FaultSpec, Target};

use super::faults::{named, target};
use super::pace::Failover;
use super::timeline::Timeline;
use crate::config::hold::Hold;

/// A sweep lasts for this many failovers and restarts, within [`LENGTHS`].
const PACE: u32 = 12;
const LENGTHS: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(60));

/// The calls of a node that receives a snapshot.
pub(super) fn catch_up(plan: &mut Timeline<'_>) -> Option<()> {
    let has_snapshots = plan.past.iter().any(|it| it.observation.logs_snapshots);
    (has_snapshots || plan.config.system.snapshot_log.is_some()).then_some(())?;
    sweep(plan, "hold-call", During::Snapshot, Target::All)
}

/// The calls of the nodes that elect a leader.
pub(super) fn votes(plan: &mut Timeline<'_>) -> Option<()> {
    sweep(plan, "hold-call", During::Election, Target::All)
}

/// The calls of a node that starts again.
pub(super) fn startup(plan: &mut Timeline<'_>) -> Option<()> {
    sweep(plan, "hold-call", During::Restart, Target::All)
}

/// The calls that the load causes.
pub(super) fn calls(plan: &mut Timeline<'_>) -> Option<()> {
    sweep(plan, "hold-call", During::Load, Target::All)
}

/// The calls of an operator action. Each round takes another.
pub(super) fn interruptions(plan: &mut Timeline<'_>) -> Option<()> {
    let actions = actions(plan);
    let action = &actions[plan.round.checked_rem(actions.len())?];
    sweep(plan, "hold-call", During::Action(action.label()), target(action)?)
}

/// Connections between the nodes. Each round takes another situation.
pub(super) fn connections(plan: &mut Timeline<'_>) -> Option<()> {
    plan.faults
        .storm
        .contains(&StormPart::LateConnection)
        .then_some(())?;
    let situations = Vec::from_iter(named("hold-connection").iter().filter_map(Hold::of));
    let during = situations[plan.round % situations.len()].during.clone();
    sweep(plan, "hold-connection", during, Target::One)
}

fn actions(plan: &Timeline<'_>) -> Vec<FaultSpec> {
    let mut actions = plan.matching(|it| it.kind.action().is_some()).unwrap_or_default();
    actions.dedup_by_key(|it| it.label());
    actions
}

fn sweep(plan: &mut Timeline<'_>, name: &str, during: During, target: Target) -> Option<()> {
    let mut hold = Hold {
        during,
        target,
        ..Hold::of(&named(name)[0])?
    };
    let sees_calls = plan.faults.observes(&Event::Rename {
        side: Side::Before,
        files: None,
    });
    (plan.faults.may_hold && (sees_calls || !hold.is_of_call())).then_some(())?;
    // An action cannot overlap itself.
    let others = actions(plan)
        .into_iter()
        .filter(|it| During::Action(it.label()) != hold.during);
    hold.meanwhile
        .splice(1..1, others.map(|it| Meanwhile::Action(it.label())));
    let executed = plan
        .past
        .iter()
        .flat_map(|run| &run.executed)
        .flat_map(|it| &it.holds);
    let earlier = executed
        .filter_map(Hold::of)
        .filter(|it| it.during == hold.during && it.point != HoldPoint::Nothing);
    hold.tried = earlier
        .filter_map(|it| Some((it.point, it.meanwhile.first()?.clone())))
        .collect();

    let mut parts = plan.faults.storm.clone();
    parts.retain(|part| *part == StormPart::Partition && plan.pace.failover != Failover::Never);
    parts.extend(plan.faults.survives_kills().then_some(StormPart::Kill));
    let hold = hold.fitted(&parts, plan.named(&["power-failure"]).is_some())?;
    let lasting = ((plan.pace.takeover() + plan.pace.restart) * PACE).clamp(LENGTHS.0, LENGTHS.1);
    plan.start(hold.fault(), lasting.max(plan.pace.overhead * 3).min(LENGTHS.1));
    Some(())
}
