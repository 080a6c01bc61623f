//! The hold `exchanges`, which injects one fault at each successive request of a job.
//!
//! A point is a fault with its trigger. A walk is longer than a run, so each turn takes the points that were tried least.

use std::collections::BTreeSet;
use std::time::Duration;

use nemesis::fault::{Event, Trigger};
use nemesis::{FaultSpec, NodeId, Span, Target};
use ordeal_runner::Settings;

use super::timeline::{Timeline, whole_millis};
use crate::campaign::hunt::runs::experiment::Entry;
use crate::campaign::hunt::runs::pace::Pace;
use crate::campaign::hunt::space::Space;
use crate::campaign::hunt::space::faults::{aimed, at_node, killed};

/// No point starts later than this in a run.
const TURN: Duration = Duration::from_secs(24);
/// A turn in a slow system takes longer, to have this many points.
const FEWEST_POINTS: usize = 6;
/// The last occurrence of an event that a walk tries.
const DEPTH: u32 = 40;
/// How long a killed node stays down.
const DOWN: Duration = Duration::from_millis(200);
/// A role is paused for this many operations for each member. The exchanges of an idle one are empty polls.
const BACKLOG: f64 = 4.0;
/// A command that a node sent less often in every run belongs to its start, and not to a job.
const REGULAR: u64 = 15;
/// How long a trigger waits for its exchange at first.
const EXCHANGE_WITHIN: Duration = Duration::from_millis(1200);

/// Whether the system has a lease that can expire within a turn.
fn has_short_lease(config: &Settings) -> bool {
    config
        .system
        .defaults
        .beyond_timeouts()
        .is_some_and(|it| it <= TURN)
}

/// The number of runs in which [`exchanges`] kills each role, and then pauses it if a lease can expire.
pub(crate) fn exchange_turns(space: &Space, _: &Pace, _: &[Entry]) -> usize {
    let config = &space.config;
    config.system.deployment.callers(config.nodes).len() * (1 + usize::from(has_short_lease(config)))
}

/// The plan of the scenario `exchanges`. Each round takes another role.
pub(crate) fn exchanges(plan: &mut Timeline<'_>) -> Option<()> {
    let roles = plan.config.system.deployment.callers(plan.faults.names.len());
    let members = &roles[plan.round.checked_rem(roles.len())?];
    let allowed = |name: &str| {
        let is_allowed =
            |fault: &FaultSpec| members.iter().all(|it| plan.faults.permits(&at_node(fault, it)));
        plan.faults.named(&[name]).into_iter().find(is_allowed)
    };
    let (kill, pause) = (allowed("kill-one"), allowed("pause-one"));
    // A pause between two requests is what breaks a lease, so pauses get every second turn if one can expire in it.
    let expiry = plan.config.system.defaults.beyond_timeouts();
    let tests_lease = pause.is_some() && has_short_lease(plan.config) && (plan.round / roles.len()) % 2 == 1;
    let kill = kill.filter(|_| !tests_lease);
    let faults = Vec::from_iter(
        kill.map(|it| (it, 1))
            .into_iter()
            .chain(pause.clone().map(|it| (it, DEPTH / 2))),
    );
    let tried = tried(plan);
    let events = exchange_events(plan, members);
    let points = walk(plan, &faults, &events, &tried);
    // A point that waits for a lease is slow, but each command should get one.
    let fewest = events.len().min(FEWEST_POINTS) * usize::from(has_short_lease(plan.config));
    let unfired = tried.iter().filter(|point| !has_fired(point)).count() as u32;
    let within = EXCHANGE_WITHIN * (1 + unfired / 2).min(5);
    // After a kill, the role may have to wait for the lease of the dead member.
    let within = expiry
        .filter(|it| unfired > 0 && !tests_lease && *it <= TURN)
        .map_or(within, |it| it.max(within));
    let stall = expiry.unwrap_or(within);
    let idle = Duration::from_secs_f64((BACKLOG * members.len() as f64 / plan.config.rate).clamp(0.3, 2.0));
    // The members take turns, so that each has time to start.
    for (number, (mut point, member)) in points.into_iter().zip(members.iter().cycle()).enumerate() {
        if plan.now > TURN && number >= fewest {
            break;
        }
        let backlog = pause
            .as_ref()
            .map(|pause| aimed(pause, Target::Named(members.clone())));
        let backlog = backlog.map_or(Duration::ZERO, |pause| plan.start(pause, idle));
        *point.kind.target_mut()? = Target::Named(vec![member.clone()]);
        let lasting = if killed(&point).is_some() { DOWN } else { stall };
        let lasting = plan.start(armed(point, member, backlog + within), lasting);
        plan.now += backlog + lasting + within.max(plan.pace.least_rest);
    }
    Some(())
}

/// An event for each command that the role is known to send, and one for any request. A count starts anywhere in a job,
/// so counts alone may miss a request again and again.
fn exchange_events(plan: &Timeline<'_>, members: &[NodeId]) -> Vec<(Event, u32)> {
    let nodes = plan.past.iter().flat_map(|run| &run.observation.commands);
    let sent = nodes
        .filter(|(node, _)| members.iter().any(|it| it.as_str() == node.as_str()))
        .flat_map(|(_, commands)| commands);
    let commands = BTreeSet::from_iter(
        sent.filter(|(_, count)| **count >= REGULAR)
            .map(|(name, _)| name.clone()),
    );
    let event = |command| {
        let with = all_but(&plan.faults.names, members);
        (Event::Exchange { with, command }, 1)
    };
    commands.into_iter().map(Some).chain([None]).map(event).collect()
}

fn all_but(nodes: &[NodeId], except: &[NodeId]) -> Target {
    Target::Named(nodes.iter().filter(|it| !except.contains(it)).cloned().collect())
}

/// The point, waiting for an event of `node`.
fn armed(mut point: FaultSpec, node: &NodeId, within: Duration) -> FaultSpec {
    if let Some(trigger) = &mut point.trigger {
        trigger.node = Target::Named(vec![node.clone()]);
        trigger.within = Some(Span(whole_millis(within)));
    }
    point
}

/// Returns the triggered faults that earlier runs of this scenario tried, with their outcomes.
fn tried<'a>(plan: &Timeline<'a>) -> Vec<&'a FaultSpec> {
    let runs = plan
        .past
        .iter()
        .filter(|run| run.experiment.scenario == plan.scenario);
    runs.flat_map(|run| &run.executed)
        .flat_map(|it| &it.points)
        .collect()
}

pub(crate) fn has_fired(point: &FaultSpec) -> bool {
    point.trigger.iter().flat_map(|it| &it.outcome).any(|it| it.fired)
}

/// Each fault at each occurrence of each event, the most urgent first. The walk advances through a fault or an event
/// more slowly by its cost.
fn walk(
    plan: &Timeline<'_>,
    faults: &[(FaultSpec, u32)],
    events: &[(Event, u32)],
    tried: &[&FaultSpec],
) -> Vec<FaultSpec> {
    let mut points = Vec::new();
    for (event, event_cost) in events.iter().filter(|(event, _)| plan.faults.observes(event)) {
        let tried = Vec::from_iter(tried.iter().filter_map(|point| {
            let trigger = point.trigger.as_ref().filter(|it| it.event == *event)?;
            Some((trigger.nth, point.label(), has_fired(point)))
        }));
        let count = |nth: u32| tried.iter().filter(|it| it.0 == nth).count();
        let last = tried.iter().filter(|it| it.2).map(|it| it.0).max().unwrap_or(0);
        // An occurrence that was awaited twice in vain probably does not exist.
        let end = (last + 1..=DEPTH)
            .find(|nth| count(*nth) >= 2)
            .unwrap_or(u32::MAX);
        for nth in 1..=DEPTH {
            for (fault, cost) in faults {
                let mut trigger = Trigger::new(event.clone());
                trigger.nth = nth;
                let point = fault.clone().when(trigger);
                let own = tried.iter().filter(|it| it.0 == nth && it.1 == point.label());
                // A point that did not fire gets a second chance.
                let turns = own.map(|it| 1 + usize::from(it.2)).sum::<usize>() / 2;
                points.push(((nth >= end, turns, nth * cost * event_cost), point));
            }
        }
    }
    points.retain(|(_, point)| plan.faults.permits(point));
    points.sort_by_key(|(urgency, _)| *urgency);
    points.into_iter().map(|(_, point)| point).collect()
}
