//! Faults that wait for an event, each with the fault that provokes that event.

use std::time::Duration;

use nemesis::fault::{Event, Trigger};
use nemesis::{FaultKind, FaultSpec, Span, Target};
use rand::seq::SliceRandom;

use super::timeline::{Timeline, whole_millis};
use crate::campaign::hunt::space::faults::{FaultSet, aimed, at_node, target};

/// Most stores log this word when a node sends or installs a snapshot.
const SNAPSHOT: &str = "[Ss]napshot";

/// The plan of the scenario `triggered`: each event that the cluster can observe, in turn.
pub(crate) fn scenario(plan: &mut Timeline<'_>) -> Option<()> {
    let pattern = SNAPSHOT.to_owned();
    let mut events = vec![Event::LeaderChange, Event::Rejoin, Event::Log { pattern }];
    events.retain(|event| plan.faults.observes(event));
    events.shuffle(plan.random);
    events.retain(|event| episode(plan, event).is_some());
    for event in events.iter().cycle() {
        if !plan.has_time() {
            break;
        }
        episode(plan, event)?;
    }
    (!events.is_empty()).then_some(())
}

/// Provokes an event, and injects a fault when it happens. That targets the node that caused the event, or all nodes.
fn episode(plan: &mut Timeline<'_>, event: &Event) -> Option<()> {
    let responses = plan.matching(|it| is_response(plan.faults, it))?;
    let mut fault = plan.pick(&responses);
    if target(&fault) == Some(Target::One) {
        fault = aimed(&fault, Trigger::target());
    }
    let mut trigger = Trigger::new(event.clone());
    let within = if *event == Event::LeaderChange {
        let causes = plan.named(&["kill-leader", "partition-leader"])?;
        let cause = plan.pick(&causes);
        trigger.delay = Span(plan.millis(0..80));
        plan.start(cause, plan.pace.takeover())
    } else {
        let causes = plan
            .named(&["kill-one", "partition-one"])
            .filter(|_| plan.faults.nodes > 1)?;
        let (cause, node, lasting) = (plan.pick(&causes), plan.node(), plan.lag());
        let lasting = plan.start(at_node(&cause, &node), lasting);
        plan.now += lasting - Duration::from_millis(50);
        trigger.delay = Span(plan.millis(0..50));
        plan.pace.restart + Duration::from_secs(1)
    };
    trigger.within = Some(Span(whole_millis(within)));
    let lasting = plan.millis(100..400);
    let recovery = plan.recovery(&fault);
    let lasting = plan.start(fault.when(trigger), lasting);
    plan.now += within + lasting + recovery;
    Some(())
}

/// Whether a trigger may inject this fault.
pub(crate) fn is_response(faults: &FaultSet, fault: &FaultSpec) -> bool {
    let is_suitable = match fault.kind {
        // A triggered crash may overlap other crashes, so use one only if the system survives an outage.
        FaultKind::PowerFailure { .. } | FaultKind::Kill { .. } => faults.survives_outage(),
        FaultKind::Pause { .. } => true,
        _ => false,
    };
    is_suitable && matches!(target(fault), Some(Target::One | Target::All))
}
