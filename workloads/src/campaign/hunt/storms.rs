//! The plans of the scenarios that are one storm.

use std::time::Duration;

use nemesis::FaultKind;
use nemesis::fault::StormPart::{self, Delay, Hold, Kill, KillAll, KillAtSave, Partition};

use super::pace::Failover;
use super::timeline::Timeline;
use crate::config::storm::{ROUNDS, mix};

/// The shortest and the longest storm. A system that is slow to elect or to start gets longer ones.
const LENGTHS: (Duration, Duration) = (Duration::from_secs(12), Duration::from_secs(60));
/// The storm of [`saves`] lasts as long as this many operations take, so that some node takes a snapshot.
const SAVED_OPERATIONS: u32 = 1000;

/// Plans a storm: a rapid series of partitions, each of which leaves a different bare majority connected. Finds bugs in
/// elections among nodes whose logs differ, and in deposed leaders. The first two storms include kills, so that even a
/// short hunt has some. Later storms choose their parts at random.
pub(super) fn storm(plan: &mut Timeline<'_>) -> Option<()> {
    let parts = match plan.round {
        0 | 1 => vec![Partition, Hold, Delay, Kill, KillAll],
        _ => mix(&plan.faults.storm, plan.random),
    };
    start(plan, parts, Duration::ZERO)
}

/// Plans a storm that kills a node at each step of saving its state (a rename, truncation or deletion), and then makes
/// that node the leader. Finds files that are replaced in the wrong order.
pub(super) fn saves(plan: &mut Timeline<'_>) -> Option<()> {
    plan.faults.storm.contains(&KillAtSave).then_some(())?;
    start(
        plan,
        vec![Partition, Hold, KillAtSave],
        plan.pace
            .time_for(SAVED_OPERATIONS, LENGTHS.1 / 2)
            .max(LENGTHS.0 * 2),
    )
}

fn start(plan: &mut Timeline<'_>, mut with: Vec<StormPart>, least: Duration) -> Option<()> {
    with.retain(|part| plan.faults.storm.contains(part));
    with.contains(&Partition).then_some(())?;
    let rounds = match plan.pace.failover {
        Failover::After(took) if plan.round > 1 => took * ROUNDS,
        _ => Duration::ZERO,
    };
    let lasting = rounds
        .max(least)
        .max(plan.pace.overhead * 3)
        .clamp(LENGTHS.0, LENGTHS.1);
    plan.start(FaultKind::Storm { with }.into(), lasting);
    Some(())
}
