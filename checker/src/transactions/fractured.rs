//! Finds fractured reads: a transaction read one write of another transaction, and missed a second one.
//!
//! A list or an initial value shows the miss directly. Any other value of a register must then be newer than the write
//! that was not read, and these constraints must not form a cycle with the reads (Biswas & Enea 2019, "On the complexity
//! of checking transactional consistency", the axiom for read atomic).

use std::collections::VecDeque;

use rustc_hash::{FxHashMap, FxHashSet};

use super::budget::WorkBudget;
use super::digraph::ranks;
use super::finding::{Finding, Findings};
use super::met::Met;
use super::prefilled::Prefilled;
use super::transaction::{Form, Step, Transactions, WriteId};
use crate::history::{Elements, OpId, Packed};
use crate::sort::ColdSort;
use crate::verdict::AtomicVisibility;

pub(super) const MEANING: &str = "fractured read: a transaction saw only some of another one's writes";

/// `reader` read the write `seen`, so the transaction of that write precedes `to`.
#[derive(Clone, Copy)]
struct Edge {
    to: OpId,
    reader: OpId,
    seen: WriteId,
    /// The write of `to` that `reader` read, to a key that both transactions wrote. `None` if `to` is the reader.
    newer: Option<WriteId>,
}

/// Adds the fractured reads of a history that has no G1. Returns `None` if time or memory ran out.
pub(super) fn find(
    transactions: &Transactions<'_>,
    prefilled: &Prefilled<'_>,
    rule: AtomicVisibility,
    findings: &mut Findings,
    budget: &mut WorkBudget,
) -> Option<()> {
    let lists = transactions.form == Form::ListAppend;
    let writes = transactions.writes.iter().zip(0..);
    let last_writes: FxHashMap<(OpId, u32), WriteId> = writes
        .map(|(write, id)| ((write.by, write.key), WriteId(id)))
        .collect();
    let mut edges: Vec<Vec<Edge>> = vec![Vec::new(); transactions.list.len()];
    let (mut met, mut bytes) = (Met::of_keys(transactions.keys.len()), transactions.bytes());
    for reader in transactions.ids() {
        let reads = first_reads(transactions, reader, &mut met);
        let mut writers = FxHashSet::default();
        for (at, &(.., seen)) in reads.iter().enumerate() {
            let Some(seen) = seen else { continue };
            let writer = transactions.write(seen).by;
            if !writers.insert(writer) {
                continue;
            }
            let edge = Edge {
                to: reader,
                reader,
                seen,
                newer: None,
            };
            edges[writer.0 as usize].push(edge);
            let first = if rule == AtomicVisibility::AllReads { 0 } else { at };
            for &(key, value, newer) in &reads[first..] {
                let Some(&write) = last_writes
                    .get(&(writer, key))
                    .filter(|&&write| Some(write) != newer)
                else {
                    continue;
                };
                let written = transactions.value(write);
                let is_missed = match lists {
                    true => !value
                        .elements()
                        .unwrap_or(Elements::NONE)
                        .iter()
                        .any(|element| element == written),
                    false => newer.is_none() && value == prefilled.start(key),
                };
                if is_missed {
                    findings.add(AtomicVisibility::KIND, || {
                        let (read, name) = (because(transactions, edge), transactions.key(key));
                        let sentence = format!(
                            "{MEANING}. {read}, but read key {name} = {}, without T{}'s write of {}",
                            value.to_value(),
                            writer.0,
                            written.to_value()
                        );
                        Finding::new(None, sentence, vec![writer, reader])
                    });
                } else if let Some(write) = newer.filter(|_| !lists) {
                    let to = transactions.write(write).by;
                    edges[writer.0 as usize].push(Edge { to, newer, ..edge });
                    bytes += 2 * size_of::<Edge>() as u64;
                }
            }
            (budget.goes_on(reads.len()) && budget.holds(bytes)).then_some(())?;
        }
    }
    if let Some(cycle) = cycle(&edges) {
        findings.add(AtomicVisibility::KIND, || describe(transactions, &cycle));
    }
    Some(())
}

/// The reads that are a transaction's first step on their key: the key, the value and the write of that version.
fn first_reads<'t>(
    transactions: &'t Transactions<'_>,
    id: OpId,
    met: &mut Met,
) -> Vec<(u32, Packed<'t>, Option<WriteId>)> {
    met.begin();
    let first = transactions
        .steps(id)
        .filter(|&step| met.meet(transactions.key_of(step)).1);
    let reads = first.filter_map(|step| {
        let Step::Read { key, seen } = step else {
            return None;
        };
        let version = match transactions.form {
            Form::ListAppend => seen.elements().and_then(Elements::last),
            Form::RwRegister => Some(seen),
        };
        Some((
            key,
            seen,
            version.and_then(|value| transactions.writer(key, value)),
        ))
    });
    reads.collect()
}

/// The shortest cycle through the first transaction that is on one.
fn cycle(edges: &[Vec<Edge>]) -> Option<Vec<Edge>> {
    let targets = |from: usize| edges[from].iter().map(|edge| edge.to.0 as usize);
    let ranks = ranks(edges.len(), targets);
    let start = (0..edges.len()).find(|&from| targets(from).any(|to| ranks[to] == ranks[from]))?;
    let mut reached: Vec<Option<(usize, Edge)>> = vec![None; edges.len()];
    let mut queue = VecDeque::from([start]);
    while reached[start].is_none() {
        let from = queue.pop_front()?;
        for (to, &edge) in targets(from).zip(&edges[from]) {
            if reached[to].is_none() {
                reached[to] = Some((from, edge));
                queue.push_back(to);
            }
        }
    }
    let back = std::iter::successors(reached[start], |&(from, _)| {
        reached[from].filter(|_| from != start)
    });
    let mut cycle: Vec<Edge> = back.map(|(_, edge)| edge).collect();
    cycle.reverse();
    Some(cycle)
}

fn because(transactions: &Transactions<'_>, edge: Edge) -> String {
    let version = |id: WriteId| {
        let (write, value) = (transactions.write(id), transactions.value(id).to_value());
        format!("T{}'s {value} in key {}", write.by.0, transactions.key(write.key))
    };
    let newer = edge
        .newer
        .map(|newer| format!(", and {}, a key that both wrote", version(newer)));
    format!(
        "T{} read {}{}",
        edge.reader.0,
        version(edge.seen),
        newer.unwrap_or_default()
    )
}

fn describe(transactions: &Transactions<'_>, cycle: &[Edge]) -> Finding {
    let steps = cycle.iter().map(|&edge| {
        let from = transactions.write(edge.seen).by;
        format!(
            "T{} before T{}: {}",
            from.0,
            edge.to.0,
            because(transactions, edge)
        )
    });
    let steps = steps.collect::<Vec<_>>().join("; ");
    let mut named: Vec<OpId> = cycle.iter().flat_map(|edge| [edge.to, edge.reader]).collect();
    named.cold_sort();
    named.dedup();
    Finding::new(
        None,
        format!("{MEANING}, whichever committed first. {steps}"),
        named,
    )
}
