//! Shortens a contradiction, and puts it in words.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;

use rustc_hash::FxHashMap;

use super::graph::{Contradiction, Demand, Edge, Graph, Reason, Stage, Via};
use crate::history::{OpId, Value};
use crate::sort::ColdSort;
use crate::transactions::finding::Finding;
use crate::transactions::list_append::whole;
use crate::transactions::transaction::Step;

/// The number of a cycle's edges through which a shorter one is sought.
const SHORTCUTS: usize = 4;
/// When a long chain of dependencies is described, only this many steps at each end are shown.
const ENDS: usize = 5;

pub(super) fn finding(graph: &Graph<'_>, contradiction: &Contradiction) -> Finding {
    let mut text = Text {
        graph,
        named: Vec::new(),
    };
    let (_, meaning) = graph.rule.violation();
    let sentence = match contradiction {
        Contradiction::Missed(demand) => format!("{meaning}: {}", text.demand(*demand)),
        Contradiction::Reversed(edges) => text.cycle(meaning, edges),
        Contradiction::Cycle(edges) => text.cycle(meaning, &shortened(graph, edges)),
    };
    text.named.cold_sort();
    text.named.dedup();
    Finding::new(None, sentence, text.named)
}

/// A short cycle that shares an edge with `cycle`, and starts with a demand if it has one.
fn shortened(graph: &Graph<'_>, cycle: &[Edge]) -> Vec<Edge> {
    let rank = |edge: &Edge| match edge.1 {
        Reason::Demand(_) => 0,
        Reason::Read(_) | Reason::List(_) => 1,
        Reason::Session(_) => 2,
    };
    let mut edges = cycle.to_vec();
    edges.retain(|edge| !matches!(edge.1, Reason::Session(_)));
    edges.cold_sort_by_key(rank);
    let cycles = edges.into_iter().take(SHORTCUTS).map(|edge| {
        let is_unsorted = |_, (.., to): Edge| (graph.ranks[to.0 as usize] == 0).then_some(Stage::Visible);
        [vec![edge], shortest_path(graph, edge.2, edge.0, is_unsorted)].concat()
    });
    let mut cycle = cycles.min_by_key(Vec::len).unwrap_or_default();
    let first = (0..cycle.len()).min_by_key(|&at| rank(&cycle[at]));
    cycle.rotate_left(first.unwrap_or(0));
    cycle
}

/// The path that `follow` accepts with the fewest edges between sessions. Consecutive edges of a session are joined.
fn shortest_path(
    graph: &Graph<'_>,
    start: OpId,
    end: OpId,
    follow: impl Fn(Stage, Edge) -> Option<Stage>,
) -> Vec<Edge> {
    let mut parents: FxHashMap<(OpId, Stage), Option<(Edge, Stage)>> = FxHashMap::default();
    let (mut queue, mut at) = (
        VecDeque::from([((start, Stage::Start), None)]),
        (end, Stage::Visible),
    );
    while !parents.contains_key(&at) {
        let ((from, stage), parent) = queue.pop_front().expect("the sort found a path");
        let Entry::Vacant(entry) = parents.entry((from, stage)) else {
            continue;
        };
        entry.insert(parent);
        for &(reason, to) in &graph.edges[from.0 as usize] {
            let edge = (from, reason, to);
            match (
                follow(stage, edge).map(|next| ((to, next), Some((edge, stage)))),
                reason,
            ) {
                (Some(next), Reason::Session(_)) => queue.push_front(next),
                (next, _) => queue.extend(next),
            }
        }
    }
    let mut path: Vec<Edge> = Vec::new();
    while let Some((edge, stage)) = parents[&at] {
        match path.last_mut() {
            Some(later) if later.1 == edge.1 => later.0 = edge.0,
            _ => path.push(edge),
        }
        at = (edge.0, stage);
    }
    path.reverse();
    path
}

/// A transaction and the index of one of its steps.
type Action = (OpId, usize);

/// Builds one explanation, and collects the transactions that it names.
struct Text<'a> {
    graph: &'a Graph<'a>,
    named: Vec<OpId>,
}

impl Text<'_> {
    fn cycle(&mut self, meaning: &str, edges: &[Edge]) -> String {
        let mut reasons: Vec<String> = edges.iter().map(|&edge| self.edge(edge)).collect();
        if let left_out @ 2.. = reasons.len().saturating_sub(2 * ENDS) {
            reasons.splice(ENDS..ENDS + left_out, [format!("{left_out} more steps follow")]);
        }
        match edges[0].1 {
            Reason::Demand(_) => format!("{meaning}: {}. But {}", reasons[0], reasons[1..].join("; ")),
            _ => format!(
                "these operations precede each other in a cycle: {}",
                reasons.join("; ")
            ),
        }
    }

    fn edge(&mut self, (from, reason, to): Edge) -> String {
        let (accesses, transactions) = (self.graph.accesses, self.graph.accesses.transactions);
        self.named.extend([from, to]);
        match reason {
            Reason::Session(_) if accesses.are_operations => {
                self.actions(&[from, to].map(|id| (id, transactions.steps(id).len() - 1)))
            }
            Reason::Session(_) => format!(
                "process {} ran T{from} before T{to}",
                transactions.get(to).process
            ),
            Reason::Read(read) => self.actions(&self.read_from(from, read)),
            Reason::List(read) => {
                let read = self.actions(&self.read_from(from, read)[1..]);
                format!("{read}, so T{from} appended to it before T{to}")
            }
            Reason::Demand(number) => {
                let demand = self.graph.demands[number as usize];
                let value = |write| match (transactions.value(write).to_value(), accesses.are_operations) {
                    (value, true) => value.to_string(),
                    (value, false) => format!("T{}'s {value}", accesses.writer(write)),
                };
                let (old, new) = (
                    value(demand.write),
                    demand.read.version.map(value).unwrap_or_default(),
                );
                format!("{}, so {new} must be newer than {old}", self.demand(demand))
            }
        }
    }

    /// The write, the reads that made it visible, and the read.
    fn demand(&mut self, Demand { write, read, via }: Demand) -> String {
        let (graph, accesses) = (self.graph, self.graph.accesses);
        let writer = accesses.writer(write);
        let path = match via {
            Via::Direct => Vec::new(),
            Via::Read(seen) => vec![(writer, Reason::Read(seen), read.by)],
            Via::Path => shortest_path(graph, writer, read.by, |stage, (_, reason, to)| {
                let is_later = matches!(reason, Reason::Read(seen) if to == read.by && accesses.reads[seen as usize].step > read.step);
                let may_lead = graph.ranks[to.0 as usize] >= graph.ranks[read.by.0 as usize];
                stage
                    .after(reason, graph.rule)
                    .filter(|_| may_lead && (graph.rule.is_atomic() || !is_later))
            }),
        };
        let mut actions = vec![(writer, accesses.transactions.step_of(write))];
        for (from, reason, _) in path {
            if let Reason::Read(seen) = reason {
                actions.extend(self.read_from(from, seen));
            }
        }
        actions.push((read.by, read.step as usize));
        actions.dedup();
        let left_out @ 2.. = actions.len().saturating_sub(2 * ENDS) else {
            return self.actions(&actions);
        };
        self.named.extend(actions.iter().map(|action| action.0));
        let (first, last) = (
            self.actions(&actions[..ENDS]),
            self.actions(&actions[ENDS + left_out..]),
        );
        format!("{first}; {left_out} more reads and writes follow; {last}")
    }

    /// A write of `writer` that a read shows, and that read.
    fn read_from(&self, writer: OpId, read: u32) -> [Action; 2] {
        let accesses = self.graph.accesses;
        let read = &accesses.reads[read as usize];
        let write = accesses
            .sources(read)
            .iter()
            .rfind(|&&write| accesses.writer(write) == writer);
        let step = accesses
            .transactions
            .step_of(*write.expect("the edge came from this read"));
        [(writer, step), (read.by, read.step as usize)]
    }

    /// `process 0 wrote x=1, then wrote y=1; process 1 read y=1`.
    fn actions(&mut self, actions: &[Action]) -> String {
        let (accesses, transactions) = (self.graph.accesses, self.graph.accesses.transactions);
        let (mut text, mut last) = (String::new(), None);
        for &(id, step) in actions {
            let process = transactions.get(id).process;
            let is_next = |last| last < id && transactions.get(last).process == process;
            let start = if text.is_empty() { "" } else { "; " };
            text += &match (last.replace(id), accesses.are_operations) {
                (Some(last), _) if last == id => " and".to_owned(),
                (Some(last), true) if is_next(last) => ", then".to_owned(),
                (Some(last), false) if is_next(last) => format!(", then T{id} of the same process"),
                (_, true) => format!("{start}process {process}"),
                (_, false) => format!("{start}T{id}"),
            };
            let step = transactions
                .steps(id)
                .nth(step)
                .expect("a step of this transaction");
            let key = transactions.key(transactions.key_of(step));
            let is = match key {
                Value::Nil => String::new(),
                Value::Str(_) => format!("{key}="),
                _ => format!("key {key} = "),
            };
            text += &match step {
                Step::Write(write) if accesses.are_lists() => {
                    format!(" appended {} to key {key}", transactions.value(write).to_value())
                }
                Step::Write(write) => format!(" wrote {is}{}", transactions.value(write).to_value()),
                Step::Read { seen, .. } => format!(
                    " read {is}{}",
                    seen.elements().map_or_else(|| seen.to_value().to_string(), whole)
                ),
            };
            self.named.push(id);
        }
        text
    }
}
