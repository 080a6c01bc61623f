//! Finds a cycle among the operations of a monotonic history.
//!
//! The numbers of each key, process order, real time and revisions each order some operations. Those that the
//! consistency models require must be consistent with one total order.
//!
//! No search is needed. A number identifies its increment, and numbers without a known increment are best
//! assigned to the indeterminate increments in invocation order. So an order exists unless there is a cycle
//! (Gibbons & Korach, "Testing Shared Memories", 1997, section 4).
//!
//! Snapshot isolation allows no more than serializability here. Anti-dependencies start only at reads, which
//! write nothing, so no cycle has two in a row (Cerone & Gotsman 2018).

use std::collections::BTreeMap;

use petgraph::algo::{astar, kosaraju_scc};
use petgraph::graph::{DiGraph, NodeIndex};
use petgraph::visit::EdgeRef;

use super::{Numbers, are_of_the_store};
use crate::history::{OpId, ProcessId, Value};
use crate::transactions::finding::Finding;
use crate::verdict::{AnomalyKind, Evidence, TransactionOptions};

/// Approximate memory use per observed number, in bytes.
pub(super) const BYTES_EACH: u64 = 600;

/// The order that the consistency models promise.
#[derive(Clone, Copy)]
pub(super) struct Promise {
    respects: Evidence,
    /// The anomaly to report if there is no such order.
    broken: fn(Evidence) -> AnomalyKind,
}

impl Promise {
    /// The strongest order that the models require, or `None` if they require no total order.
    pub(super) fn of(options: &TransactionOptions) -> Option<Self> {
        let names: [fn(Evidence) -> AnomalyKind; 2] =
            [AnomalyKind::NoSerialOrder, AnomalyKind::NoSnapshotOrder];
        [Evidence::Realtime, Evidence::Process, Evidence::Data]
            .into_iter()
            .flat_map(|respects| names.map(|broken| Self { respects, broken }))
            .find(|promise| options.forbids((promise.broken)(promise.respects)))
    }
}

/// What operations are ordered by.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scale<'n> {
    Time,
    Key(&'n Value),
    /// The order within one process. `Time` does not imply it, because timestamps may be equal.
    Process(ProcessId),
    Revisions,
}

impl Scale<'_> {
    fn evidence(self) -> Evidence {
        match self {
            Self::Key(_) => Evidence::Data,
            Self::Process(_) => Evidence::Process,
            Self::Time | Self::Revisions => Evidence::Realtime,
        }
    }
}

/// An operation's interval on a scale. It precedes the operations that begin after it ends.
#[derive(Clone, Copy)]
struct Extent {
    begin: i64,
    end: i64,
}

type Scales<'n> = BTreeMap<Scale<'n>, BTreeMap<OpId, Extent>>;

/// Finds a short cycle of operations, if there is one.
///
/// The other passes must have found nothing forbidden, so that every number was produced once, by an invoked
/// increment.
pub(super) fn find(numbers: &Numbers<'_>, promise: Promise) -> Option<(AnomalyKind, Finding)> {
    let mut scales = scales(numbers);
    scales.retain(|scale, _| scale.evidence() <= promise.respects);
    let graph = graph(numbers.history.len(), &scales);
    let knots = kosaraju_scc(&graph).into_iter().filter(|knot| knot.len() > 1);
    let first = knots.flatten().min()?;
    // Find the cycle with the fewest operations; other nodes are free.
    let (_, mut way) = astar(
        &graph,
        first,
        |node| graph.contains_edge(node, first),
        |edge| u32::from(graph[edge.target()].is_none()),
        |_| 0,
    )
    .expect("it is on a cycle");
    way.push(first);
    let (mut named, mut steps, mut evidence) = (Vec::new(), Vec::new(), Evidence::Data);
    let mut earlier = OpId(first.index() as u32);
    for pair in way.windows(2) {
        if let (Some(scale), None) = (graph[pair[0]], graph[pair[1]]) {
            let later = OpId(pair[1].index() as u32);
            steps.push(say(
                numbers,
                scale,
                [earlier, later].map(|op| (op, scales[&scale][&op])),
            ));
            evidence = evidence.max(scale.evidence());
            named.push(std::mem::replace(&mut earlier, later));
        }
    }
    let has_revisions = way
        .iter()
        .any(|&node| matches!(graph[node], Some(Scale::Revisions)));
    let rest = if has_revisions { super::STORE_WIDE } else { "" };
    let sentence = format!(
        "each of these comes before the next, in a cycle: {}{rest}",
        steps.join("; ")
    );
    Some(((promise.broken)(evidence), Finding::new(None, sentence, named)))
}

/// Builds the scales. On a key's scale, a read of `n` is at `2n` and the increment that produced it at `2n -
/// 1`.
fn scales<'n>(numbers: &'n Numbers<'_>) -> Scales<'n> {
    let mut scales = Scales::new();
    let point = |at| Extent { begin: at, end: at };
    let makers = numbers.makers();
    let made = numbers
        .made()
        .map(|(key, number, _, by)| (by, key, number, 2 * number - 1));
    let seen = numbers.reads.iter().flat_map(|read| {
        read.saw
            .iter()
            .map(|(key, number)| (read.by, key, *number, 2 * number))
    });
    for (by, key, number, at) in made.chain(seen) {
        scales.entry(Scale::Key(key)).or_default().insert(by, point(at));
        let operation = numbers.history.operation(by);
        let own = scales.entry(Scale::Process(operation.process())).or_default();
        own.insert(by, point(by.0.into()));
        let time = scales
            .entry(Scale::Time)
            .or_default()
            .entry(by)
            .or_insert(Extent {
                begin: operation.start().into(),
                end: operation.end().into(),
            });
        let last_unknown = makers.get(key).and_then(|(known, unknown)| {
            let missing = number as usize - known.partition_point(|&made| made <= number);
            unknown[..missing].last()
        });
        time.begin = time.begin.max(last_unknown.map_or(0, |&invoked| invoked.into()));
    }
    let by_key = numbers.with_revisions();
    if are_of_the_store(&by_key) {
        let made = by_key.values().flatten().map(|&(_, rev, by)| (by, point(rev)));
        scales.insert(Scale::Revisions, made.collect());
    }
    scales
}

/// Builds a graph of the operations, indexed by ID, and one chain per scale with a node for each interval's
/// end. This takes three edges per interval instead of one per pair.
fn graph<'n>(operations: usize, scales: &Scales<'n>) -> DiGraph<Option<Scale<'n>>, ()> {
    let mut graph = DiGraph::new();
    let nodes: Vec<NodeIndex> = (0..operations).map(|_| graph.add_node(None)).collect();
    for (&scale, extents) in scales {
        let marks = extents
            .iter()
            .flat_map(|(op, extent)| [(extent.begin, false, op), (extent.end, true, op)]);
        let mut marks: Vec<_> = marks.collect();
        marks.sort_unstable();
        let mut last = graph.add_node(Some(scale));
        for (_, ends, op) in marks {
            let op = nodes[op.0 as usize];
            if ends {
                let next = graph.add_node(Some(scale));
                graph.extend_with_edges([(last, next), (op, next)]);
                last = next;
            } else {
                graph.add_edge(last, op, ());
            }
        }
    }
    graph
}

fn say(numbers: &Numbers<'_>, scale: Scale<'_>, pair: [(OpId, Extent); 2]) -> String {
    let [
        (OpId(one), Extent { end, .. }),
        (later @ OpId(other), Extent { begin, .. }),
    ] = pair;
    match scale {
        Scale::Time if end < numbers.history.operation(later).start().into() => {
            format!("T{one} had completed when T{other} began")
        }
        Scale::Time => {
            format!("T{one} had completed before the increments that T{other} shows had all been invoked")
        }
        Scale::Process(ProcessId(process)) => format!("process {process} did T{one} and then T{other}"),
        Scale::Revisions => format!("T{one} took effect at revision {end} and T{other} at {begin}"),
        Scale::Key(key) => {
            let did = |at: i64| match at % 2 {
                0 => format!("saw key {key} at {}", at / 2),
                _ => format!("set key {key} to {}", at / 2 + 1),
            };
            format!("T{one} {} and T{other} {}", did(end), did(begin))
        }
    }
}
