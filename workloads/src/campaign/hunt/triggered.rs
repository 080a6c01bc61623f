//! Faults that wait for an event, each with the fault that provokes that event.

use std::time::Duration;

use nemesis::fault::{Event, Side, Trigger};
use nemesis::{FaultKind, FaultSpec, Span, Target};
use rand::RngExt;
use rand::seq::{IndexedRandom, SliceRandom};

use super::experiment::Random;
use super::faults::{FaultSet, aimed, at_node, killed, target};
use super::timeline::{Timeline, whole_millis};

/// Most stores log this word when a node sends or installs a snapshot.
const SNAPSHOT: &str = "[Ss]napshot";
/// An fsync is expected within this many operations.
const SYNCED_OPERATIONS: u32 = 200;

/// The plan of the scenario `triggered`: each event that the cluster can observe, in turn.
pub(super) fn scenario(plan: &mut Timeline<'_>) -> Option<()> {
    let mut events = vec![
        Event::LeaderChange,
        Event::Rejoin,
        Event::Log {
            pattern: SNAPSHOT.to_owned(),
        },
    ];
    for side in [Side::Before, Side::After] {
        events.push(Event::Fsync { side, files: None });
    }
    events.retain(|event| plan.faults.observes(event));
    events.shuffle(plan.random);
    let mut failures = 0;
    for (turn, event) in events.iter().cycle().enumerate() {
        if turn >= events.len() && !plan.has_time() || failures == events.len() {
            break;
        }
        failures = if episode(plan, event).is_some() {
            0
        } else {
            failures + 1
        };
    }
    // Renames are rare, so this trigger starts early and stays armed during all the other steps.
    let side = *[Side::Before, Side::After].choose(plan.random)?;
    let rename = Event::Rename { side, files: None };
    if plan.faults.observes(&rename) && (plan.round == 0 || plan.chance(0.5)) {
        let mut trigger = Trigger::new(rename);
        trigger.nth = plan.random.random_range(1..=3);
        let fault = response(plan.faults, &trigger.event, plan.random)?;
        let end = std::mem::replace(&mut plan.now, Duration::from_millis(500));
        // Limit the wait, so that the trigger does not fire in the next scenario.
        trigger.within = Some(Span(whole_millis(end)));
        plan.start(fault.when(trigger), Duration::from_millis(100));
        plan.now = end;
    }
    Some(())
}

/// Provokes an event, and injects a fault when it happens.
fn episode(plan: &mut Timeline<'_>, event: &Event) -> Option<()> {
    let fault = response(plan.faults, event, plan.random)?;
    let mut trigger = Trigger::new(event.clone());
    let within = match event {
        Event::LeaderChange => {
            let causes = plan.named(&["kill-leader", "partition-leader"])?;
            let cause = plan.pick(&causes);
            trigger.delay = Span(plan.millis(0..80));
            plan.start(cause, plan.pace.takeover())
        }
        Event::Rejoin | Event::Log { .. } => {
            let causes = plan
                .named(&["kill-one", "partition-one"])
                .filter(|_| plan.faults.nodes > 1)?;
            let (cause, node, lasting) = (plan.pick(&causes), plan.node(), plan.lag());
            let lasting = plan.start(at_node(&cause, &node), lasting);
            plan.now += lasting - Duration::from_millis(50);
            trigger.delay = Span(plan.millis(0..50));
            plan.pace.restart + Duration::from_secs(1)
        }
        _ => {
            // A system that is slow to write may sync only once a second.
            let (least, most) = (Duration::from_millis(600), Duration::from_secs(3));
            let within = plan.pace.time_for(SYNCED_OPERATIONS, most).max(least);
            trigger.nth = plan.random.random_range(1..=if within > least { 2 } else { 10 });
            within
        }
    };
    trigger.within = Some(Span(whole_millis(within)));
    let lasting = plan.millis(100..400);
    let recovery = plan.recovery(&fault);
    let lasting = plan.start(fault.when(trigger), lasting);
    plan.now += within + lasting + recovery;
    Some(())
}

/// A fault to inject when an event occurs. It targets the node that caused the event, or all nodes.
fn response(faults: &FaultSet, event: &Event, random: &mut Random) -> Option<FaultSpec> {
    let is_suitable = |fault: &&FaultSpec| {
        let hits = matches!(target(fault), Some(Target::One | Target::All));
        match fault.kind {
            // A triggered crash may overlap other crashes, so use one only if the system survives an outage.
            _ if killed(fault).is_some() && !faults.survives_outage() => false,
            FaultKind::PowerFailure { .. } => hits,
            FaultKind::Kill { .. } | FaultKind::Pause { .. } => hits && event.disk_call().is_none(),
            _ => false,
        }
    };
    let suitable: Vec<&FaultSpec> = faults.all().iter().filter(is_suitable).collect();
    let fault = *suitable.choose(random)?;
    Some(match target(fault) {
        Some(Target::One) => aimed(fault, Trigger::target()),
        _ => fault.clone(),
    })
}
