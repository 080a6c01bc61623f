//! Finds cycles of dependencies among the transactions of a log: one for each strongly connected component.

use std::collections::VecDeque;

use rustc_hash::{FxHashMap, FxHashSet};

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
    // A counting sort by source.
    let mut starts = vec![0; vertices + 1];
    edges.iter().for_each(|&(from, _)| starts[from as usize] += 1);
    (1..=vertices).for_each(|vertex| starts[vertex] += starts[vertex - 1]);
    let mut targets = vec![0; edges.len()];
    for &(from, to) in &edges {
        starts[from as usize] -= 1;
        targets[starts[from as usize]] = to;
    }
    let successors = |vertex: usize| {
        targets[starts[vertex]..starts[vertex + 1]]
            .iter()
            .map(|&to| to as usize)
    };
    let components = ranks(vertices, successors);
    let (mut reported, mut cases) = (FxHashSet::default(), Vec::new());
    for root in 0..log.history.len() {
        let inside = |vertex: usize| successors(vertex).filter(|&to| components[to] == components[root]);
        if inside(root).next().is_some() && reported.insert(components[root]) {
            let operations = shortest_cycle(root, inside)
                .into_iter()
                .filter(|&vertex| vertex < log.history.len());
            cases.push(Case::Cycle(operations.map(|op| OpId(op as u32)).collect()));
        }
    }
    cases
}

/// A shortest cycle through `root`, which must lie on one.
fn shortest_cycle<I: Iterator<Item = usize>>(root: usize, successors: impl Fn(usize) -> I) -> Vec<usize> {
    let mut parents: FxHashMap<usize, usize> = FxHashMap::default();
    let mut queue = VecDeque::from([root]);
    while !parents.contains_key(&root) {
        let vertex = queue.pop_front().expect("the root lies on a cycle");
        for next in successors(vertex) {
            parents.entry(next).or_insert_with(|| {
                queue.push_back(next);
                vertex
            });
        }
    }
    let back = |vertex: &usize| (*vertex != root).then(|| parents[vertex]);
    let mut cycle: Vec<usize> = std::iter::successors(Some(parents[&root]), back).collect();
    cycle.reverse();
    cycle
}
