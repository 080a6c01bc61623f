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
    plan.faults.may_hold.then_some(())?;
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
