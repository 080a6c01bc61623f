//! Facts about the operations of a proof that help to find its cause, and claim none.

use std::collections::BTreeSet;

use checker::history::{History, Nanos, Operation, Outcome};

use super::operations::{describe, mutates};
use super::timeline::Timeline;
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
