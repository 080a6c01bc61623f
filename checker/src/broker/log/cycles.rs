//! Finds cycles of dependencies among the transactions of a log: one for each strongly connected component.

use petgraph::algo::astar;
use petgraph::graph::{DiGraph, NodeIndex};
use petgraph::visit::{EdgeFiltered, EdgeRef};
use rustc_hash::FxHashSet;

use super::anomalies::Case;
use super::read::Log;
use crate::history::{OpId, Operation, Outcome};
use crate::transactions::ranks;

/// An edge between two vertices. Vertices are numbered with the operations first, then any helper vertices.
type Edge = (u32, u32);

/// Cycles in which each transaction sent a value that directly precedes, in the log, a value that the next
/// transaction sent.
pub(super) fn g0(log: &Log<'_>) -> Vec<Case> {
    let sends = |op: Operation<'_>| log.entries(op.id()).iter().filter(|entry| entry.is_send).count();
    if log.history.operations().all(|op| sends(op) < 2) {
        return Vec::new();
    }
    let neighbours = log.keys.iter().flat_map(|key| key.order.windows(2));
    let edges = neighbours
        .filter(|pair| pair[0].offset < pair[1].offset)
        .filter_map(|pair| {
            let writer = |at: usize| Some(log.message(pair[at].message).writer?.0);
            Some((writer(0)?, writer(1)?))
        });
    cycles(
        log,
        log.history.len(),
        edges.filter(|(from, to)| from != to).collect(),
    )
}

/// Cycles in which each transaction polled a value that the previous one sent.
pub(super) fn g1c(log: &Log<'_>) -> Vec<Case> {
    if !has_mixed_transaction(log) {
        return Vec::new();
    }
    cycles(log, log.history.len(), reads(log).collect())
}

/// Like [`g1c`], but an edge may also mean that one operation completed before the next was invoked.
pub(super) fn g1c_realtime(log: &Log<'_>) -> Vec<Case> {
    let record = |op: u32| log.history.operation(OpId(op)).record();
    // Unless some transaction both polls and sends, a cycle needs a value that was polled before it was sent. If the
    // history has neither, skip building the graph.
    let is_early = |(writer, reader): Edge| record(reader).completed < record(writer).invoked;
    if !has_mixed_transaction(log) && !reads(log).any(is_early) {
        return Vec::new();
    }
    // Represent real time by a chain of helper vertices, one for each event. An operation has an edge from its
    // invocation's vertex and, if it succeeded, an edge to its completion's vertex.
    let count = log.history.len() as u32;
    let mut edges: Vec<Edge> = (count + 1..3 * count).map(|event| (event - 1, event)).collect();
    for op in 0..count {
        edges.push((count + record(op).invoked, op));
        if record(op).outcome == Outcome::Ok {
            edges.push((op, count + record(op).completed));
        }
    }
    edges.extend(reads(log));
    cycles(log, 3 * count as usize, edges)
}

fn has_mixed_transaction(log: &Log<'_>) -> bool {
    let is_mixed = |op: Operation<'_>| {
        log.entries(op.id())
            .windows(2)
            .any(|pair| pair[0].is_send != pair[1].is_send)
    };
    log.history.operations().any(is_mixed)
}

/// The edges from each message's writer to the other successful operations that polled it.
fn reads<'a>(log: &'a Log<'_>) -> impl Iterator<Item = Edge> + 'a {
    let readers = log.history.operations().filter(|op| op.outcome() == Outcome::Ok);
    readers.flat_map(move |reader| {
        let polls = log.entries(reader.id()).iter().filter(|entry| !entry.is_send);
        let writers = polls.filter_map(move |entry| log.message(entry.message).writer);
        writers
            .filter(move |&writer| writer != reader.id())
            .map(move |writer| (writer.0, reader.id().0))
    })
}

fn cycles(log: &Log<'_>, vertices: usize, edges: Vec<Edge>) -> Vec<Case> {
    let mut graph = DiGraph::<(), ()>::with_capacity(vertices, edges.len());
    (0..vertices).for_each(|_| _ = graph.add_node(()));
    graph.extend_with_edges(edges);
    let components = ranks(vertices, |from| {
        graph.neighbors(NodeIndex::new(from)).map(NodeIndex::index)
    });
    let inside = EdgeFiltered::from_fn(&graph, |edge| {
        components[edge.source().index()] == components[edge.target().index()]
    });
    let is_operation = |vertex: &NodeIndex| vertex.index() < log.history.len();
    let mut searched = FxHashSet::default();
    let roots = graph.node_indices().filter(is_operation);
    let roots = roots.filter(|root| searched.insert(components[root.index()]));
    let cycle = |root| {
        let (_, path) = astar(
            &inside,
            root,
            |last| graph.contains_edge(last, root),
            |_| 1,
            |_| 0,
        )?;
        let operations = path.into_iter().filter(is_operation);
        Some(Case::Cycle(
            operations.map(|op| OpId(op.index() as u32)).collect(),
        ))
    };
    roots.filter_map(cycle).collect()
}
