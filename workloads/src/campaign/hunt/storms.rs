//! The plans of the scenarios that are one storm.

use std::time::Duration;

use nemesis::FaultKind;
use nemesis::fault::StormPart::{self, Delay, Hold, Kill, KillAll, KillAtSave, Partition};

use super::pace::Failover;
use super::timeline::Timeline;
use crate::config::storm::{ROUNDS, mix};

/// The length of a hunt's first storm, which other runs may have to wait for.
const FIRST: Duration = Duration::from_secs(12);
/// The shortest and the longest of the others. A system that is slow to elect or to start gets longer ones.
const LATER: (Duration, Duration) = (Duration::from_secs(18), Duration::from_secs(60));

/// The first storm kills nodes, so that even a short hunt does. Later ones draw their parts.
pub(super) fn storm(plan: &mut Timeline<'_>) -> Option<()> {
    let parts = match plan.round {
        0 => vec![Partition, Hold, Delay, Kill, KillAll],
        _ => mix(&plan.faults.storm, plan.random),
    };
    start(plan, parts)
}

pub(super) fn saves(plan: &mut Timeline<'_>) -> Option<()> {
    plan.faults.storm.contains(&KillAtSave).then_some(())?;
    start(plan, vec![Partition, Hold, KillAtSave])
}

fn start(plan: &mut Timeline<'_>, mut with: Vec<StormPart>) -> Option<()> {
    with.retain(|part| plan.faults.storm.contains(part));
    with.contains(&Partition).then_some(())?;
    let rounds = match plan.pace.failover {
        Failover::After(took) if plan.round > 1 => took * ROUNDS,
        _ => Duration::ZERO,
    };
    let lasting = match plan.past {
        [] => FIRST,
        _ => rounds.max(plan.pace.overhead * 3).clamp(LATER.0, LATER.1),
    };
    plan.start(FaultKind::Storm { with }.into(), lasting);
    Some(())
}
