//! Pauses and outages that outlast the system's leases and timeouts.

use std::time::Duration;

use nemesis::{FaultKind, FaultSpec, Target};
use ordeal_runner::Settings;

use super::timeline::Timeline;
use crate::campaign::hunt::space::faults::{is_pause, killed};

/// The length of such a fault, if the system file has no `longest_timeout`.
const ASSUMED: Duration = Duration::from_secs(30);
/// The load before and after each fault, in which leases are taken and their old holders act.
const AROUND: Duration = Duration::from_secs(3);
/// How long both halves of a role are paused.
const HANDOVER: Duration = Duration::from_millis(500);

/// The length of each fault.
pub(crate) fn lasting(config: &Settings) -> Duration {
    config.system.defaults.beyond_timeouts().unwrap_or(ASSUMED)
}

/// The plan of the scenario `timeouts`. Each round takes other targets: the holders, then one node, then all nodes.
pub(crate) fn scenario(plan: &mut Timeline<'_>) -> Option<()> {
    let lasting = lasting(plan.config);
    // A long simulated run has a low rate.
    let around = AROUND.max(lasting / 10);
    let pause = (plan.named(&["pause-leader"])).or_else(|| plan.matching(is_pause));
    let outage =
        plan.matching(|it| matches!(it.kind, FaultKind::Kill { .. }) && killed(it) == Some(Target::All));
    let mut rounds = plan.faults.lease_holders();
    rounds.extend(
        pause
            .into_iter()
            .chain(outage)
            .map(|faults| vec![vec![faults[0].clone()]]),
    );
    let turns = &rounds[plan.round.checked_rem(rounds.len())?];
    match &turns[..] {
        [first, second] if first != second => {
            plan.now += around;
            alternate(plan, [first, second], around, lasting);
        }
        _ => {
            for together in turns {
                plan.now += around;
                let lasted = start_all(plan, together, lasting);
                plan.now += lasted;
            }
        }
    }
    let recovery = plan.recovery(&turns[0][0]);
    plan.now += recovery;
    plan.now += around.max(lasting / 6);
    Some(())
}

/// Pauses each half of a role for `lasting`. An idle worker holds no lock, so work first piles up for `backlog`. The half
/// then runs for a moment without a rival, which resumes only after the long pause has begun.
fn alternate(
    plan: &mut Timeline<'_>,
    [first, second]: [&[FaultSpec]; 2],
    backlog: Duration,
    lasting: Duration,
) {
    let (backlog, burst) = (backlog.max(plan.pace.least_fault), plan.millis(40..100));
    let prelude = backlog + burst + HANDOVER;
    start_all(plan, second, prelude);
    for (half, overlap) in [(first, prelude), (second, Duration::ZERO)] {
        start_all(plan, half, backlog);
        plan.now += backlog + burst;
        let lasted = start_all(plan, half, lasting + overlap);
        plan.now += lasted - overlap;
    }
}

/// Starts the faults together, and returns how long they last.
fn start_all(plan: &mut Timeline<'_>, faults: &[FaultSpec], lasting: Duration) -> Duration {
    faults
        .iter()
        .map(|fault| plan.start(fault.clone(), lasting))
        .fold(lasting, Duration::max)
}
