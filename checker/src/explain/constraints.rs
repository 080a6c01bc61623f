//! Finds a cycle of operations in which each must precede the next.
//!
//! Some edges are direct: one operation completed before another was invoked, or a read saw a value that only one
//! operation wrote. Other edges are derived. The write of a unique value and the operations that saw it form a
//! block that no other write can interrupt, because the value could not come back. So an operation that precedes
//! one member of a block precedes all of them, and likewise for one that follows (Gibbons & Korach, "Testing
//! shared memories", 1997, where blocks are called clusters). For a value that only grows, a read that lacks an
//! element precedes the add of that element.

use itertools::Itertools;
use petgraph::algo::astar;
use petgraph::graph::{DiGraph, NodeIndex};
use rustc_hash::{FxHashMap, FxHashSet};

use super::words::Words;
use crate::history::{History, Moments, OpId, Operation, Value};
use crate::model::{Collection, Domain, Effect, Model, appended};
use crate::sort::ColdSort;
use crate::verdict::CycleEdge;

/// The maximum number of operations in the graph. A larger cycle would be unreadable.
const MOST: usize = 48;

/// Why one operation ("the first") must come before another ("the second").
#[derive(Clone, Debug, PartialEq, Eq)]
enum Why {
    /// One process ran both, in this order.
    Process,
    /// The first completed before the second was invoked.
    Time,
    /// The first is the only writer of this value, which the second saw.
    Source(Value),
    /// The first belongs to this value's block, and the second replaced the value or saw a different one. The path
    /// shows that some member of the block precedes the second.
    Over(Value, Vec<usize>),
    /// The second is the only writer of this value. The path shows that the first precedes some member of the value's
    /// block, so it precedes the write too.
    Under(Value, Vec<usize>),
    /// The first saw this value, which the second replaced with a cas.
    Taken(Value),
    /// The first did not see this element, which the second added.
    Lacks(Value),
    /// The first saw a value that cannot have grown from the one that the second saw.
    Less,
}

/// One operation that certainly took effect.
struct Node<'a> {
    operation: Operation<'a>,
    effect: Effect,
    /// Whether it belongs to the counterexample.
    core: bool,
}

/// Operations and the known constraints on their order.
struct Constraints<'a> {
    nodes: Vec<Node<'a>>,
    graph: DiGraph<(), Why>,
    /// Each value that was written exactly once, with its writer (`None` for the initial value).
    blocks: FxHashMap<Value, Option<usize>>,
}

/// The shortest cycle among the operations, starting with the earliest. Empty if no cycle can be derived without
/// a search.
pub(super) fn cycle<D: Domain>(
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    core: &[OpId],
    words: &Words,
) -> Vec<CycleEdge> {
    let Some(mut constraints) = Constraints::new(history, domain, moments, core) else {
        return Vec::new();
    };
    loop {
        if let Some(cycle) = constraints.shortest() {
            return constraints.edges(domain, &cycle, words);
        }
        if !constraints.derive() {
            return Vec::new();
        }
    }
}

impl<'a> Constraints<'a> {
    fn new<D: Domain>(
        history: &'a History,
        domain: &D,
        moments: &Moments<'_>,
        core: &[OpId],
    ) -> Option<Constraints<'a>> {
        // Skip queues and counters, whose operations would have only real-time edges.
        if core.len() > MOST || domain.collection().is_some_and(|kind| kind != Collection::Set) {
            return None;
        }
        let effect = |op: OpId, known: bool| {
            let call = domain.call(history.operation(op), known).ok().flatten()?;
            Some((Effect::of(domain.name(), &call), call))
        };
        // For each value: how many operations may have written it, and the last of them.
        let mut makers: FxHashMap<Value, (usize, Option<OpId>)> = FxHashMap::default();
        makers.insert(domain.init_value(), (1, None));
        let (mut grows, mut adds) = (true, false);
        for op in moments.invoked() {
            let Some((effect, call)) = effect(op, moments.is_complete(op)) else {
                continue;
            };
            grows &= domain.rules().only_grows(&call);
            adds |= effect.added.is_some();
            if let Some(made) = effect.made {
                let known = makers.entry(made).or_insert((0, None));
                *known = (known.0 + 1, Some(op));
            }
        }
        let mut constraints = Constraints {
            nodes: Vec::new(),
            graph: DiGraph::new(),
            blocks: FxHashMap::default(),
        };
        for &op in core {
            let (effect, _) = effect(op, true)?;
            constraints.add(history.operation(op), effect, true);
        }
        // Appends can build any string, so with them no value is known to be written only once.
        if !adds {
            let mut at = 0;
            while at < constraints.nodes.len() && constraints.nodes.len() <= MOST {
                let seen = constraints.nodes[at].effect.saw.clone();
                at += 1;
                let Some(seen) = seen.filter(|seen| !constraints.blocks.contains_key(seen)) else {
                    continue;
                };
                let Some(&(1, maker)) = makers.get(&seen) else {
                    continue;
                };
                let maker = match maker {
                    None => None,
                    Some(maker) => Some(match constraints.place(maker) {
                        Some(known) => known,
                        None => {
                            let (effect, _) = effect(maker, false)?;
                            constraints.add(history.operation(maker), effect, false)
                        }
                    }),
                };
                constraints.blocks.insert(seen, maker);
            }
        }
        constraints.plain();
        if adds && grows {
            constraints.growing();
        }
        Some(constraints)
    }

    fn add(&mut self, operation: Operation<'a>, effect: Effect, core: bool) -> usize {
        self.nodes.push(Node {
            operation,
            effect,
            core,
        });
        self.graph.add_node(());
        self.nodes.len() - 1
    }

    fn place(&self, op: OpId) -> Option<usize> {
        self.nodes.iter().position(|node| node.operation.id() == op)
    }

    fn link(&mut self, from: usize, to: usize, why: Why) -> bool {
        let (from, to) = (NodeIndex::new(from), NodeIndex::new(to));
        let new = from != to && self.graph.find_edge(from, to).is_none();
        if new {
            self.graph.add_edge(from, to, why);
        }
        new
    }

    /// Adds the edges that follow directly from the history.
    fn plain(&mut self) {
        for from in 0..self.nodes.len() {
            for to in 0..self.nodes.len() {
                let (a, b) = (&self.nodes[from], &self.nodes[to]);
                let (one, two) = (a.operation.record(), b.operation.record());
                let source = b.effect.saw.as_ref().filter(|saw| {
                    self.blocks
                        .get(*saw)
                        .is_some_and(|maker| *maker == Some(from) && from != to)
                });
                let taken = a.effect.saw.as_ref().filter(|saw| {
                    self.blocks.contains_key(*saw)
                        && b.effect.exchanged()
                        && b.effect.saw.as_ref() == Some(*saw)
                });
                let why = if a.core && one.completed < two.invoked {
                    Why::Time
                } else if a.core
                    && a.operation.process() == b.operation.process()
                    && one.invoked < two.invoked
                {
                    Why::Process
                } else if let Some(value) = source {
                    Why::Source(value.clone())
                } else if let Some(value) = taken {
                    Why::Taken(value.clone())
                } else {
                    continue;
                };
                self.link(from, to, why);
            }
        }
    }

    /// Adds the edges that follow from observations of a value that only grows.
    fn growing(&mut self) {
        for from in 0..self.nodes.len() {
            for to in (0..self.nodes.len()).filter(|&to| to != from) {
                let (a, b) = (&self.nodes[from].effect, &self.nodes[to].effect);
                let why = match (&a.saw, &b.saw, &b.added) {
                    (Some(saw), _, Some(added)) if lacks(saw, added) => Why::Lacks(added.clone()),
                    (Some(saw), Some(other), _) if !may_become(other, saw) => Why::Less,
                    _ => continue,
                };
                self.link(from, to, why);
            }
        }
    }

    /// Adds the edges that follow from the blocks. Returns whether any is new.
    fn derive(&mut self) -> bool {
        let paths = self.paths();
        let mut new = Vec::new();
        for (value, maker) in &self.blocks {
            let members: Vec<usize> = (0..self.nodes.len())
                .filter(|&at| *maker == Some(at) || self.nodes[at].effect.saw.as_ref() == Some(value))
                .collect();
            let others: Vec<usize> = (0..self.nodes.len())
                .filter(|at| !members.contains(at) && self.contradicts(*at, value))
                .collect();
            for &other in &others {
                let after = match maker {
                    Some(_) => members.iter().find_map(|&member| paths[member][other].clone()),
                    None => Some(Vec::new()),
                };
                if let Some(path) = after {
                    new.extend(
                        members
                            .iter()
                            .map(|&member| (member, other, Why::Over(value.clone(), path.clone()))),
                    );
                }
                let before = members.iter().find_map(|&member| paths[other][member].clone());
                if let (Some(path), Some(maker)) = (before, maker) {
                    new.push((other, *maker, Why::Under(value.clone(), path)));
                }
            }
        }
        // Sort, so that the result does not depend on hash map order.
        new.cold_sort_by_key(|&(from, to, _)| (from, to));
        let mut grew = false;
        for (from, to, why) in new {
            grew |= self.link(from, to, why);
        }
        grew
    }

    /// Whether an operation cannot belong to the value's block: it saw or wrote another value, or ruled this one out.
    fn contradicts(&self, at: usize, value: &Value) -> bool {
        let effect = &self.nodes[at].effect;
        let another = |other: &Option<Value>| other.as_ref().is_some_and(|other| other != value);
        another(&effect.made) || another(&effect.saw) || effect.missed.as_ref() == Some(value)
    }

    /// The shortest path between each pair of nodes, if there is one.
    fn paths(&self) -> Vec<Vec<Option<Vec<usize>>>> {
        let count = self.nodes.len();
        let way = |from: usize, to: usize| self.way(from, to);
        (0..count)
            .map(|from| (0..count).map(|to| way(from, to)).collect())
            .collect()
    }

    fn way(&self, from: usize, to: usize) -> Option<Vec<usize>> {
        let goal = NodeIndex::new(to);
        let (_, path) = astar(
            &self.graph,
            NodeIndex::new(from),
            |at| at == goal,
            |_| 1u32,
            |_| 0,
        )?;
        (from != to).then(|| path.into_iter().map(NodeIndex::index).collect())
    }

    /// The nodes of the shortest cycle, starting with the earliest. Ties go to a cycle that includes the last
    /// completion, because that is the one that could not be linearized.
    fn shortest(&self) -> Option<Vec<usize>> {
        let completes = |at: usize| self.nodes[at].operation.end();
        let known = (0..self.nodes.len()).filter(|&at| self.nodes[at].core);
        let last = known.max_by_key(|&at| completes(at))?;
        let closing = self.graph.edge_indices().filter_map(|edge| {
            let (from, to) = self.graph.edge_endpoints(edge)?;
            self.way(to.index(), from.index())
        });
        let mut cycle = closing.min_by_key(|cycle| (cycle.len(), !cycle.contains(&last)))?;
        let first = cycle
            .iter()
            .position_min_by_key(|&at| self.nodes[at].operation.start());
        cycle.rotate_left(first.unwrap_or(0));
        Some(cycle)
    }

    fn edges<D: Domain>(&self, domain: &D, cycle: &[usize], words: &Words) -> Vec<CycleEdge> {
        let next = cycle.iter().cycle().skip(1);
        let edges = cycle.iter().zip(next).map(|(&from, &to)| CycleEdge {
            relation: None,
            from: self.nodes[from].operation.id(),
            to: self.nodes[to].operation.id(),
            because: self.because(domain, from, to, words),
        });
        edges.collect()
    }

    fn why(&self, from: usize, to: usize) -> &Why {
        let edge = self.graph.find_edge(NodeIndex::new(from), NodeIndex::new(to));
        &self.graph[edge.expect("a cycle goes along edges")]
    }

    fn because<D: Domain>(&self, domain: &D, from: usize, to: usize, words: &Words) -> String {
        let name = |at: usize| words.name(domain, self.nodes[at].operation);
        let (one, two) = (name(from), name(to));
        let given = |path: &[usize]| self.given(domain, path, words);
        match self.why(from, to) {
            Why::Time => self.in_time(domain, from, to, words),
            Why::Process => format!("{one} came first and then {two}, in the same process"),
            Why::Source(value) => format!("{two} saw {value}, which only {one} wrote"),
            Why::Over(value, path) if path.is_empty() => {
                format!(
                    "{one} saw {value}, which was the initial value, was never written again, and was \
                     overwritten by {two}"
                )
            }
            Why::Over(value, path) => format!(
                "{one} saw {value}, which was there before {two} ({}) and never reappeared after it",
                given(path)
            ),
            Why::Under(value, path) => format!(
                "only {two} wrote {value}, which was still there after {one} ({}), so {one} came before it was written",
                given(path)
            ),
            Why::Taken(value) => {
                format!("{one} saw {value}, which {two} replaced and which never reappeared")
            }
            Why::Lacks(added) => format!("{one} lacks {added}, which {two} added and nothing can remove"),
            Why::Less => format!("what {two} saw cannot have been extended to what {one} saw"),
        }
    }

    fn in_time<D: Domain>(&self, domain: &D, from: usize, to: usize, words: &Words) -> String {
        let (one, two) = (self.nodes[from].operation, self.nodes[to].operation);
        if one.process() == two.process() {
            let (one, two) = (words.name(domain, one), words.name(domain, two));
            return format!("{one} came first and then {two}, in the same process");
        }
        format!(
            "{} completed{} before {} began{}",
            words.name(domain, one),
            words.end(one),
            words.name(domain, two),
            words.start(two)
        )
    }

    /// Describes the path that justifies a derived edge.
    fn given<D: Domain>(&self, domain: &D, path: &[usize], words: &Words) -> String {
        let steps = path.windows(2).map(|pair| {
            let (from, to) = (pair[0], pair[1]);
            let name = |at: usize| words.name(domain, self.nodes[at].operation);
            match self.why(from, to) {
                Why::Time => self.in_time(domain, from, to, words),
                Why::Source(value) => format!("{} saw {value}, which only {} wrote", name(to), name(from)),
                _ => format!("{} came before {}", name(from), name(to)),
            }
        });
        steps.collect::<Vec<_>>().join(", and ")
    }
}

/// Whether the observed list or string lacks the added element.
fn lacks(saw: &Value, added: &Value) -> bool {
    match saw {
        Value::List(elements) => !elements.contains(added),
        saw => {
            let (saw, added) = (appended(saw, &Value::Nil), appended(added, &Value::Nil));
            saw.as_str()
                .zip(added.as_str())
                .is_some_and(|(saw, added)| !saw.contains(added))
        }
    }
}

/// Whether `one` can grow into `other` by adds or appends.
fn may_become(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::List(less), Value::List(more)) => {
            let more: FxHashSet<&Value> = more.iter().collect();
            less.iter().all(|element| more.contains(element))
        }
        (one, other) if one == other => true,
        (one, Value::Str(more)) => {
            let less = appended(one, &Value::Nil);
            less.as_str().is_some_and(|less| more.starts_with(less))
        }
        _ => false,
    }
}
