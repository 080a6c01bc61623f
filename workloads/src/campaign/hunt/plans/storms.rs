//! The plans of the scenarios that are one storm.

use std::time::Duration;

use nemesis::FaultKind;
use nemesis::fault::StormPart::{
    self, Delay, Hold, Kill, KillAll, KillAtSave, LateConnection, MemberChange, Partition,
};
use ordeal_runner::storm::{ROUNDS, mix};

use super::timeline::Timeline;
use crate::campaign::hunt::runs::pace::Failover;

/// The shortest and the longest storm. A system that is slow to elect or to start gets longer ones.
const LENGTHS: (Duration, Duration) = (Duration::from_secs(12), Duration::from_secs(60));
/// The least length of a storm after the first two of its kind. Some bugs need the logs that many changes of leader leave.
const LATER: Duration = Duration::from_secs(30);
/// The storm of [`saves`] lasts as long as this many operations take, so that some node takes a snapshot.
const SAVED_OPERATIONS: u32 = 1000;

/// Plans a storm: a rapid series of partitions, each of which leaves a different bare majority connected. Finds bugs in
/// elections among nodes whose logs differ, and in deposed leaders. Some rounds also kill nodes. The first two storms
/// are short, and later ones choose their other parts at random.
pub(crate) fn storm(plan: &mut Timeline<'_>) -> Option<()> {
    if plan.round < 2 {
        let mut parts = vec![Partition, Hold, Delay, Kill, KillAll];
        if plan.round == 0 {
            parts.push(LateConnection);
        }
        return start(plan, parts, Duration::ZERO);
    }
    let mut parts = mix(&plan.faults.storm, plan.random);
    if !parts.contains(&Kill) {
        parts.push(Kill);
    }
    start(plan, parts, time_for_all_rounds(plan))
}

/// Plans a storm in which no node restarts. Finds bugs in state that a node keeps in memory across several leaders,
/// and that a restart would rebuild from its files.
pub(crate) fn partitions(plan: &mut Timeline<'_>) -> Option<()> {
    let mut parts = match plan.round {
        0 => vec![Partition, Hold, Delay, LateConnection],
        _ => mix(&plan.faults.storm, plan.random),
    };
    parts.retain(|part| !matches!(part, Kill | KillAll | KillAtSave | MemberChange));
    start(plan, parts, time_for_all_rounds(plan))
}

/// Plans a storm that kills a node at each step of saving its state (a rename, truncation or deletion), and then makes
/// that node the leader. Finds files that are replaced in the wrong order.
pub(crate) fn saves(plan: &mut Timeline<'_>) -> Option<()> {
    plan.faults.storm.contains(&KillAtSave).then_some(())?;
    let mut least = (plan.pace.time_for(SAVED_OPERATIONS, LENGTHS.1 / 2)).max(LENGTHS.0 * 2);
    if plan.round >= 2 {
        least = least.max(time_for_all_rounds(plan));
    }
    let mut parts = vec![Partition, Hold, KillAtSave];
    if plan.draws_stalls() {
        parts.push(LateConnection);
    }
    start(plan, parts, least)
}

/// How long a storm of [`ROUNDS`] rounds takes. Zero until a failover has been timed.
fn time_for_all_rounds(plan: &Timeline<'_>) -> Duration {
    match plan.pace.failover {
        Failover::After(took) => took * ROUNDS,
        _ => Duration::ZERO,
    }
}

fn start(plan: &mut Timeline<'_>, mut with: Vec<StormPart>, least: Duration) -> Option<()> {
    with.retain(|part| plan.faults.storm.contains(part));
    with.contains(&Partition).then_some(())?;
    let later = if plan.round > 1 {
        LATER.min(plan.space.budget / 4)
    } else {
        Duration::ZERO
    };
    let lasting = least
        .max(later)
        .max(plan.pace.overhead * 3)
        .clamp(LENGTHS.0, LENGTHS.1);
    plan.start(FaultKind::Storm { with }.into(), lasting);
    Some(())
}
