//! Explains each edge of a dependency cycle.

use itertools::Itertools;

use super::digraph::Grounds;
use super::finding::Finding;
use super::transaction::{Transactions, WriteId};
use crate::history::{Form, History, OpId, Operation};
use crate::verdict::CycleEdge;
use crate::verdict::{AnomalyKind, Evidence, Relation, Shape};

/// Explains dependencies from a checker's knowledge of reads and writes.
pub(super) trait Explain {
    /// Explains why `to` depends on `from` through `write` (the later write for ww and rw, the write that was
    /// read for wr). Also returns any other transactions that show it.
    fn because(&self, from: OpId, to: OpId, relation: Relation, write: WriteId) -> (String, Vec<OpId>);
}

/// One edge between two transactions, as the search found it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Edge {
    pub(super) from: OpId,
    pub(super) to: OpId,
    pub(super) relation: Relation,
    pub(super) grounds: Grounds,
    pub(super) write: Option<WriteId>,
}

/// A cycle with every edge explained.
pub(super) fn cycle(
    transactions: &Transactions<'_>,
    explain: &impl Explain,
    shape: Shape,
    evidence: Evidence,
    edges: &[Edge],
) -> Finding {
    let mut named: Vec<OpId> = edges.iter().map(|edge| edge.from).collect();
    let mut cycle = Vec::with_capacity(edges.len());
    for edge in edges {
        let because = match (edge.relation, edge.write) {
            (Relation::Ww | Relation::Wr | Relation::Rw, Some(write)) => {
                let (text, witness) = explain.because(edge.from, edge.to, edge.relation, write);
                named.extend(witness);
                text
            }
            (Relation::Process, _) => in_process(transactions.history, edge),
            (_, _) => in_time(transactions.history, edge),
        };
        cycle.push(CycleEdge {
            from: edge.from,
            to: edge.to,
            because,
            relation: Some(edge.relation),
        });
    }
    let order = cycle
        .iter()
        .map(|edge| format!("T{} before T{}: {}", edge.from, edge.to, edge.because))
        .join("; ");
    let meaning = AnomalyKind::Cycle(shape, evidence).meaning();
    Finding {
        key: None,
        sentence: format!("{meaning}. {order}. So each of them would have to come before itself"),
        transactions: named.into_iter().unique().collect(),
        cycle,
    }
}

/// Explains that the transactions of `core` have no serial order, or no order of snapshots and commits.
pub(super) fn no_order(
    transactions: &Transactions<'_>,
    respects: Evidence,
    snapshots: bool,
    core: Vec<OpId>,
) -> Finding {
    let how = match respects {
        Evidence::Data => "",
        Evidence::Process => ", respecting process order",
        Evidence::Realtime => ", respecting real-time order",
    };
    let (count, did) = (core.len(), listed(transactions, &core));
    let sentence = match snapshots {
        false => format!(
            "no serial order of {count} transactions{how} explains what they read, under any order of \
             their writes. {did}"
        ),
        true => format!(
            "whichever snapshots {count} transactions had, and in whichever order they committed{how}, \
             they cannot have read this unless one overwrote a write that it had not seen. {did}"
        ),
    };
    Finding::new(None, sentence, core)
}

/// Explains that the transactions of `core` did not all see prefixes of one commit order.
pub(super) fn long_fork(transactions: &Transactions<'_>, core: Vec<OpId>) -> Finding {
    let sentence = format!(
        "in whichever order {} transactions committed, one of them saw a later commit and missed an earlier one. {}",
        core.len(),
        listed(transactions, &core)
    );
    Finding::new(None, sentence, core)
}

fn listed(transactions: &Transactions<'_>, ids: &[OpId]) -> String {
    let did = |&id: &OpId| format!("T{id} did {}", transactions.describe(id));
    ids.iter().map(did).join("; ")
}

fn in_process(history: &History, edge: &Edge) -> String {
    let process = history.operation(edge.to).process();
    format!("process {process} did T{} and then T{}", edge.from, edge.to)
}

fn in_time(history: &History, edge: &Edge) -> String {
    let (from, to) = (history.operation(edge.from), history.operation(edge.to));
    format!(
        "T{} had completed ({}) before T{} was invoked ({})",
        edge.from,
        completion(from),
        edge.to,
        invocation(to)
    )
}

/// Describes an invocation by its event index and, if reliable, its time.
fn invocation(operation: Operation<'_>) -> String {
    match operation.history.form() {
        Form::Ordeal => format!("{}, event {}", operation.invoked_at(), operation.invoked_index()),
        _ => format!("event {}", operation.invoked_index()),
    }
}

fn completion(operation: Operation<'_>) -> String {
    let index = operation
        .completed_index()
        .map_or("none".to_owned(), |index| index.to_string());
    match (operation.history.form(), operation.completed_at()) {
        (Form::Ordeal, Some(time)) => format!("{time}, event {index}"),
        _ => format!("event {index}"),
    }
}
