//! Counts the restarts of a run.

use std::collections::BTreeMap;

use checker::history::{History, Nanos, Outcome};
use nemesis::fault::effect::ProcessChange;
use ordeal_model::is_elsewhere;

use super::events::{Role, Standing};
use super::faults::Interval;

/// The nodes that a fault kills, and so restarts when it ends.
fn killed(fault: &Interval) -> Vec<String> {
    if let Some(action) = fault.action.as_ref().filter(|_| fault.deletes_pods()) {
        return action.nodes.clone();
    }
    let processes = fault.effect.processes.iter().filter(|(_, change)| match change {
        ProcessChange::Pause => false,
        // Of a rolling restart, count only the first node: the fault may end before it reaches the others.
        ProcessChange::Restart { after } => after.0.is_zero(),
        _ => true,
    });
    processes.map(|(node, _)| node.to_string()).collect()
}

/// How many restarts there were, and how many of them hit a node that had not been seen to serve since its previous one.
/// `ready` holds the moments at which all nodes were found ready.
pub(super) fn restarts(
    history: &History,
    faults: &[Interval],
    ready: &[Nanos],
    standings: &[(Nanos, Standing)],
) -> (u64, u64) {
    if faults.iter().all(|fault| killed(fault).is_empty()) {
        return (0, 0);
    }
    // The start and end times of the requests that each node served.
    let mut served: BTreeMap<&str, Vec<(Nanos, Nanos)>> = BTreeMap::new();
    for operation in history.operations() {
        let answered = |error: &str| error == "mismatch" || is_elsewhere(error);
        if let (Some(node), Some(end)) = (operation.node(), operation.completed_at())
            && (operation.outcome() == Outcome::Ok || operation.error().is_some_and(answered))
        {
            served
                .entry(node)
                .or_default()
                .push((operation.invoked_at(), end));
        }
    }
    let was_serving = |node: &str, from: Nanos, to: Nanos| {
        let requests = served.get(node).map_or(&[][..], Vec::as_slice);
        let later = requests[requests.partition_point(|(start, _)| *start < from)..].iter();
        let reports = |(at, standing): &(Nanos, Standing)| {
            (from..=to).contains(at) && standing.node == node && standing.role != Role::Silent
        };
        later
            .take_while(|(start, _)| *start <= to)
            .any(|(_, end)| *end <= to)
            || ready.iter().any(|at| (from..=to).contains(at))
            || standings.iter().any(reports)
    };
    let (mut all, mut starting) = (0, 0);
    // By node, when it was last seen dead.
    let mut down: BTreeMap<String, Nanos> = BTreeMap::new();
    for fault in faults {
        let record = &fault.record;
        if record.applied && record.healed && (record.bit || fault.instant) {
            // An instant fault is confirmed only once its node is back up, so use the fault's start instead.
            let dead_at = if fault.instant {
                Nanos(record.from_ns)
            } else {
                fault.confirmed
            };
            for node in killed(fault) {
                all += 1;
                if let Some(since) = down.insert(node.clone(), dead_at) {
                    starting += u64::from(!was_serving(&node, since, dead_at));
                }
            }
        }
    }
    (all, starting)
}
