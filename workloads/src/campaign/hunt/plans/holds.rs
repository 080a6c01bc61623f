//! Plans the runs that hold a node: they block it at a point (a file system call, a connection or a function) while an
//! event such as a kill or a leader change happens.
//!
//! The plans consist of sweeps. A sweep tries one combination of point and event after another, and continues where the
//! sweeps of earlier runs stopped.

use std::collections::BTreeSet;
use std::time::Duration;

use nemesis::fault::{During, Event, HoldPoint, Meanwhile, Side, StormPart};
use nemesis::{FaultSpec, Target};
use ordeal_runner::Hold;

use super::timeline::Timeline;
use crate::campaign::hunt::runs::experiment::Entry;
use crate::campaign::hunt::runs::pace::{Failover, Pace};
use crate::campaign::hunt::space::Space;
use crate::campaign::hunt::space::faults::{named, target};

/// A sweep is given time for this many failovers and as many restarts, clamped to [`LENGTHS`].
const PACE: u32 = 12;
const LENGTHS: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(60));

/// Plans a sweep over the file calls that a node makes while it receives a snapshot. In the first run, a second
/// snapshot arrives while the node is held. Each operator action then gets a run of its own.
pub(crate) fn catch_up(plan: &mut Timeline<'_>) -> Option<()> {
    has_snapshots(plan).then_some(())?;
    sweep_calls(plan, During::Snapshot, Target::All)
}

/// Plans a sweep over the file calls that nodes make during an election.
pub(crate) fn votes(plan: &mut Timeline<'_>) -> Option<()> {
    sweep_calls(plan, During::Election, Target::All)
}

/// Plans a sweep over the file calls that nodes make while they serve the load.
pub(crate) fn calls(plan: &mut Timeline<'_>) -> Option<()> {
    sweep_calls(plan, During::Load, Target::All)
}

/// Plans a sweep over the file calls that an operator action causes. Successive runs take the actions in turn.
pub(crate) fn interruptions(plan: &mut Timeline<'_>) -> Option<()> {
    let actions = (!plan.space.has_crash_states).then(|| actions(plan))?;
    let action = &actions[plan.round.checked_rem(actions.len())?];
    sweep_calls(plan, During::Action(action.label()), target(action)?)
}

/// Plans sweeps that hold connections between nodes, one for each situation (such as an election), if the user has
/// named that fault. Other hunts have stalls of any connection instead.
pub(crate) fn connections(plan: &mut Timeline<'_>) -> Option<()> {
    plan.space.chosen_faults.as_ref()?;
    let mut holds = Vec::from_iter(named("hold-connection").iter().filter_map(Hold::of));
    holds.retain(|it| it.during != During::Snapshot || has_snapshots(plan));
    let lasting = length(plan) / holds.len() as u32;
    let planned = holds.into_iter().filter_map(|hold| sweep(plan, hold, lasting));
    (planned.count() > 0).then_some(())
}

/// Plans a sweep over the functions that run under load. While a thread is held in one, the leader changes, the node
/// fails or an operator action runs.
pub(crate) fn functions(plan: &mut Timeline<'_>) -> Option<()> {
    let mut hold = each_function(plan)?;
    hold.meanwhile.retain(|event| *event != Meanwhile::Load);
    sweep(plan, hold, length(plan))
}

/// Plans a sweep over the functions that run under load. While a thread is held in one, only the load continues, so
/// that other threads overtake the held one.
pub(crate) fn overtaking(plan: &mut Timeline<'_>) -> Option<()> {
    let mut hold = each_function(plan)?;
    hold.meanwhile = vec![Meanwhile::Load];
    sweep(plan, hold, length(plan))
}

/// Plans a sweep over the functions that run only in a special situation, such as an election or an operator action.
/// Successive runs take the situations in turn.
pub(crate) fn rare_functions(plan: &mut Timeline<'_>) -> Option<()> {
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

/// Returns how many runs of [`functions`] it takes to hold, once each, the functions that run under load. Until all
/// have been held, this is an estimate.
pub(crate) fn function_turns(_: &Space, _: &Pace, past: &[Entry]) -> usize {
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
        // A sweep repeats a function only after it has held all that the load reaches, so a repeat means that the first
        // pass is complete.
        if !holds.iter().all(|it| held.insert(it.point.to_string())) {
            return runs;
        }
    }
    let functions = past.iter().filter_map(|it| it.observation.functions_run).min();
    (functions.unwrap_or(0) * runs / held.len().max(1)).max(runs + 2)
}

/// Returns the hold that sweeps over the functions that run under load. `None` if the hunt may not hold functions, or
/// until a run has shown that the program can be traced.
fn each_function(plan: &Timeline<'_>) -> Option<Hold> {
    Hold::of(&named("hold-function")[0]).filter(|_| plan.faults.may_hold_functions && is_traceable(plan.past))
}

/// Whether a run has seen one of the program's functions run.
pub(crate) fn is_traceable(past: &[Entry]) -> bool {
    past.iter().any(|it| it.observation.functions_run > Some(0))
}

fn has_snapshots(plan: &Timeline<'_>) -> bool {
    plan.config.system.snapshot_log.is_some() || plan.past.iter().any(|it| it.observation.logs_snapshots)
}

fn length(plan: &Timeline<'_>) -> Duration {
    let tries = (plan.pace.takeover() + plan.pace.restart) * PACE;
    tries.max(plan.pace.overhead * 3).clamp(LENGTHS.0, LENGTHS.1)
}

fn sweep_calls(plan: &mut Timeline<'_>, during: During, target: Target) -> Option<()> {
    let (side, files) = (Side::Before, None);
    plan.space.sizes[0]
        .observes(&Event::Rename { side, files })
        .then_some(())?;
    let mut hold = Hold::of(&named("hold-call")[0])?;
    if plan.space.has_crash_states {
        (hold.meanwhile).retain(|it| !matches!(it, Meanwhile::Kill | Meanwhile::PowerFailure));
    }
    sweep(
        plan,
        Hold {
            during,
            target,
            ..hold
        },
        length(plan),
    )
}

/// The number of operator actions that the hunt may run.
pub(crate) fn action_count(space: &Space) -> usize {
    BTreeSet::from_iter(space.sizes[0].all().iter().filter_map(|it| it.kind.action())).len()
}

fn actions(plan: &Timeline<'_>) -> Vec<FaultSpec> {
    let mut actions = plan.matching(|it| it.kind.action().is_some()).unwrap_or_default();
    actions.dedup_by_key(|it| it.label());
    actions
}

/// Adds the sweep `hold` to the plan. The operator actions are added to the events that happen while a node is held,
/// and the faults that the system does not allow are removed. Returns `None` if the sweep cannot run.
fn sweep(plan: &mut Timeline<'_>, mut hold: Hold, lasting: Duration) -> Option<()> {
    plan.faults.may_hold(&hold.clone().fault()).then_some(())?;
    // An action cannot overlap itself.
    let others = actions(plan)
        .into_iter()
        .filter(|it| During::Action(it.label()) != hold.during);
    // The actions normally come second among the events. A sweep of functions tries them last, because each event takes
    // a long pass over all functions.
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
            // An executed hold names the specific connection that it caught. Replace that with the sweep's general
            // point, so that the hold counts as a try of this sweep.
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
    let mut hold = hold.fitted(&parts, plan.named(&["power-failure"]).is_some())?;
    if hold.actions().next().is_none() && plan.draws_stalls() {
        hold.with.push(StormPart::LateConnection);
    }
    // One run holds only a few calls, so let each run begin with another event. Otherwise it would take many runs
    // before the second event is tried at all.
    if hold.is_of_call() {
        let first = plan.round.checked_rem(hold.meanwhile.len())?;
        hold.meanwhile.rotate_left(first);
    }
    let lasting = plan.start(hold.fault(), lasting);
    plan.now += lasting;
    Some(())
}
