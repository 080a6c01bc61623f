//! Facts about a failure that are reported without claiming that they caused it.

use std::collections::BTreeSet;

use checker::history::{History, Nanos, Operation, Outcome};

use super::faults::FaultRecord;
use super::operations::{describe, mutates};
use super::summary::Conduct;
use super::timeline::{Harm, Timeline};
use super::versions::keys;

/// Describes a write that was never acknowledged, that a node returned, and that a read of the `proof` then found gone
/// from that node for good. The read must miss no acknowledged write, or else it may simply be stale.
pub(super) fn rollback(history: &History, proof: &[Operation<'_>]) -> Option<String> {
    keys(history).iter().find_map(|key| {
        let reads = (key.reads.iter()).filter(|read| proof.iter().any(|it| it.id() == read.operation.id()));
        let returned = BTreeSet::from_iter(reads.clone().flat_map(|read| &read.sources).copied());
        let mut current = reads.filter(|read| !(0..key.writes.len()).any(|place| key.misses(read, place)));
        current.find_map(|later| {
            returned.iter().find_map(|&place| {
                let write = key.writes[place].operation;
                if write.outcome() != Outcome::Info || !key.lacks(later, place) {
                    return None;
                }
                let seen = key.reads.iter().rfind(|it| it.sources.contains(&place))?.operation;
                let is_gone = seen.completed_at() < Some(later.operation.invoked_at());
                (is_gone && seen.node() == later.operation.node()).then(|| {
                    let [write, seen, later] = [write, seen, later.operation].map(describe);
                    format!("{write} was never acknowledged; {seen} returned it, but neither {later} nor any later read did")
                })
            })
        })
    })
}

/// The last restart of each node that served one of `operations`, however long before.
pub(super) fn restarts(
    history: &History,
    timeline: &Timeline<'_>,
    operations: &[Operation<'_>],
) -> Vec<String> {
    let of_node = |node: &String| {
        let own = operations
            .iter()
            .filter(|it| it.node() == Some(node.as_str()) && it.outcome() == Outcome::Ok);
        let (operation, stop) = own
            .filter_map(|it| Some((*it, timeline.last_stop(node, it.invoked_at())?)))
            .min_by_key(|(it, stop)| (std::cmp::Reverse(stop.record.from_ns), it.invoked_at()))?;
        let (name, at) = (stop.record.plain_family(), Nanos(stop.record.from_ns));
        let is_first = !history.operations().any(|it| {
            (stop.record.to_ns.map_or(at, Nanos)..operation.invoked_at()).contains(&it.invoked_at())
                && (it.node(), it.outcome()) == (operation.node(), Outcome::Ok)
                && mutates(it) == mutates(operation)
        });
        let kind = if mutates(operation) { "write" } else { "read" };
        Some(match is_first {
            true => format!(
                "{} was {node}'s first {kind} after its {name} at {at}",
                describe(operation)
            ),
            false => format!("{node} last restarted after its {name} at {at}"),
        })
    };
    history.header().nodes.iter().filter_map(of_node).collect()
}

/// Returns the faults whose effects may have lasted until the failure between `from` and `to`: operator actions,
/// membership changes, version changes and file damage since `nodes` were last known to be healthy. An empty `nodes`
/// means all nodes.
///
/// A running node can serve requests despite damaged files, so only a successful start shows that it is healthy. The
/// search therefore goes back to each node's last restart after which it served requests. For each fault family, only
/// the last fault on `nodes` and the last fault on other nodes are returned.
pub(super) fn lasting_faults(
    history: &History,
    conduct: &Conduct,
    timeline: &Timeline<'_>,
    nodes: &BTreeSet<String>,
    (from, to): (Nanos, Nanos),
) -> Vec<FaultRecord> {
    let is_involved = |node: &String| nodes.is_empty() || nodes.contains(node);
    let healthy_at = |node: &String| {
        let own = (history.operations())
            .filter(|it| it.node() == Some(node.as_str()) && it.outcome() == Outcome::Ok);
        let served = own.filter(|it| it.completed_at() <= Some(from)).last()?;
        Some(timeline.last_stop(node, served.invoked_at())?.record.from_ns)
    };
    let involved = history.header().nodes.iter().filter(|it| is_involved(it));
    let since = involved.map(healthy_at).min().flatten().unwrap_or(0);
    let mut seen = BTreeSet::new();
    let is_listed = |fault: &&FaultRecord| {
        // An operator action that failed has no entry in `timeline.faults`, so `injection` is `None`. The action is
        // still listed, because it may have done part of its work.
        let injection = timeline.faults.iter().find(|it| it.record == **fault);
        let is_own = injection.is_none_or(|it| it.nodes.is_empty() || it.nodes.iter().any(is_involved));
        let lasts = matches!(&*fault.kind, "action" | "membership" | "upgrade" | "downgrade")
            || is_own && injection.is_some_and(|it| it.harm == Harm::Damage);
        lasts
            && fault.applied
            && fault.from_ns <= to.0
            && fault.to_ns.is_none_or(|end| end >= since)
            && seen.insert((fault.family.clone(), is_own))
    };
    let mut faults = Vec::from_iter(conduct.faults.iter().rev().filter(is_listed).cloned());
    faults.reverse();
    faults
}
