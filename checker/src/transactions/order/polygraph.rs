//! Searches for an order of the versions of each register that leaves the dependencies acyclic.
//!
//! Of two versions of a key one comes first, and its writer and readers then precede the writer of the other. These
//! choices and the known edges form a polygraph (Papadimitriou 1979). Cobra (Tan et al. 2020) and PolySI (Huang et al.
//! 2023) list all choices, prune those of which one side closes a cycle, and give the rest to a SAT solver. Here choices
//! are made on demand: the search replays a topological order that starts close to the order of commits, and chooses
//! only where a read finds the wrong version. A choice that closes a cycle yields a clause that excludes it, which prunes
//! it for good if no other choice is on the cycle. Taking a choice back leaves the order as it is, so the work stays near
//! the places where the order of commits is wrong.

use std::collections::VecDeque;
use std::time::Instant;

use petgraph::unionfind::UnionFind;

use super::clauses::{Clauses, Literal};
use crate::history::NEVER;
use crate::transactions::digraph::topological;

/// Memory limit for clauses, in 4-byte words, plus `WORDS_PER_NODE` for each node.
const MOST_WORDS: usize = 16 << 20;
const WORDS_PER_NODE: usize = 64;
/// Number of steps between clock checks.
const STEPS_PER_LOOK: usize = 1 << 16;

/// A transaction, its snapshot or its commit, or a relay of the dependency graph.
#[derive(Clone, Debug, Default)]
pub(super) struct Node {
    /// When its transaction was invoked and completed. Times only guide the search.
    pub(super) invoked: u32,
    pub(super) completed: u32,
    /// Whether the transaction is indeterminate, so that `completed` is only an estimate.
    pub(super) is_estimated: bool,
    /// Whether `completed` is instead the latest time at which it can have taken effect.
    is_late: bool,
    /// The versions that it reads, and those that it then writes.
    finds: Vec<u32>,
    leaves: Vec<u32>,
    /// The edges that lead to it; those of choices come last.
    predecessors: Vec<(u32, Cause)>,
}

/// Why one node precedes another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cause {
    Given,
    Read,
    Choice(Literal),
}

#[derive(Clone, Debug, Default)]
struct Version {
    key: u32,
    writer: Option<u32>,
    readers: Vec<u32>,
}

/// The result of a search.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Solution {
    /// In this order of the nodes, each finds the versions that it read.
    Ordered(Vec<u32>),
    /// There is no order. The reads and writes of these nodes show that, with the given edges.
    Impossible(Vec<u32>),
    /// A limit was reached.
    Unknown,
}

/// Nodes, the edges between them, and the versions that they read and write.
pub(super) struct Polygraph {
    pub(super) nodes: Vec<Node>,
    /// The initial version of each key has the key's number.
    versions: Vec<Version>,
    keys: usize,
}

impl Polygraph {
    pub(super) fn new(nodes: usize, keys: usize, versions: usize) -> Polygraph {
        let node = Node {
            completed: NEVER,
            ..Node::default()
        };
        Polygraph {
            nodes: vec![node; nodes],
            versions: vec![Version::default(); versions],
            keys,
        }
    }

    pub(super) fn add_edge(&mut self, from: usize, to: usize) {
        self.nodes[to].predecessors.push((from as u32, Cause::Given));
    }

    pub(super) fn add_read(&mut self, node: usize, key: u32, version: u32) {
        self.nodes[node].finds.push(version);
        self.versions[version as usize].key = key;
        self.versions[version as usize].readers.push(node as u32);
    }

    pub(super) fn add_write(&mut self, node: usize, key: u32, version: u32) {
        self.nodes[node].leaves.push(version);
        self.versions[version as usize].key = key;
        self.versions[version as usize].writer = Some(node as u32);
    }

    /// Searches for at most `steps` steps, each of which visits a node, an edge or a clause.
    pub(super) fn solve(mut self, steps: usize, deadline: Option<Instant>) -> Solution {
        for version in &self.versions[self.keys..] {
            for &reader in &version.readers {
                let Some(writer) = version.writer else {
                    return Solution::Impossible((0..self.nodes.len() as u32).collect());
                };
                self.nodes[reader as usize]
                    .predecessors
                    .push((writer, Cause::Read));
            }
        }
        match self.first_order() {
            Some(order) => Search::new(self, order).run(steps, deadline),
            None => Solution::Impossible((0..self.nodes.len() as u32).collect()),
        }
    }

    /// The topological order that the search starts from, if there is one. Writers come in completion order and other
    /// nodes as early as possible, which suits stale reads. Independent components come smallest first, so that a hard
    /// one cannot use up the budget before an easy one is reached.
    fn first_order(&mut self) -> Option<Vec<u32>> {
        let count = self.nodes.len();
        let mut successors: Vec<Vec<u32>> = vec![Vec::new(); count];
        for (node, to) in self.nodes.iter().zip(0..) {
            for &(from, _) in &node.predecessors {
                successors[from as usize].push(to);
            }
        }
        // A node took effect before any of its successors completed, so it inherits their earliest deadline. This also
        // gives indeterminate transactions a deadline.
        let successors = |at: usize| successors[at].iter().map(|&to| to as usize);
        let mut deadlines: Vec<u32> = self.nodes.iter().map(|node| node.completed).collect();
        for at in topological(count, successors, |_| ())?.into_iter().rev() {
            for &(from, _) in &self.nodes[at].predecessors {
                deadlines[from as usize] = deadlines[from as usize].min(deadlines[at]);
            }
        }
        let mut order = topological(count, successors, |at| {
            let node = &self.nodes[at];
            (!node.leaves.is_empty()).then_some((deadlines[at], node.completed))
        })?;
        for (node, deadline) in self
            .nodes
            .iter_mut()
            .zip(deadlines)
            .filter(|(node, _)| node.completed == NEVER)
        {
            (node.completed, node.is_late) = (deadline, true);
        }
        let parts = self.independent_parts();
        let mut sizes = vec![0_u32; parts.len()];
        order.iter().for_each(|&at| sizes[parts[at]] += 1);
        order.sort_by_key(|&at| (sizes[parts[at]], parts[at]));
        Some(order.into_iter().map(|at| at as u32).collect())
    }

    /// Labels each node with its connected component, joined by edges or shared keys.
    fn independent_parts(&self) -> Vec<usize> {
        let count = self.nodes.len();
        let mut parts = UnionFind::new(count + self.keys);
        for (at, node) in self.nodes.iter().enumerate() {
            for &(from, _) in &node.predecessors {
                parts.union(at, from as usize);
            }
            for &version in node.finds.iter().chain(&node.leaves) {
                parts.union(at, count + self.versions[version as usize].key as usize);
            }
        }
        parts.into_labeling()
    }
}

/// Invariant: `order` is a topological order of the given edges and of those of the choices that were applied.
struct Search {
    graph: Polygraph,
    order: Vec<u32>,
    /// By node, its place in the order.
    places: Vec<u32>,
    /// How many nodes of the order were replayed and found what they read.
    replayed: usize,
    /// For each key, its version after the replayed nodes. `replaced` holds, for each version, the one that it
    /// replaced.
    current: Vec<u32>,
    replaced: Vec<u32>,
    clauses: Clauses,
    /// By node, the edge by which the running traversal reached it.
    reached: Vec<Option<(u32, Cause)>>,
    steps: usize,
}

impl Search {
    fn new(graph: Polygraph, order: Vec<u32>) -> Search {
        let mut places = vec![0; order.len()];
        for (&node, place) in order.iter().zip(0..) {
            places[node as usize] = place;
        }
        Search {
            places,
            replayed: 0,
            current: (0..graph.keys as u32).collect(),
            replaced: vec![0; graph.versions.len()],
            clauses: Clauses::default(),
            reached: vec![None; order.len()],
            steps: 0,
            order,
            graph,
        }
    }

    fn run(mut self, most_steps: usize, deadline: Option<Instant>) -> Solution {
        let most_words = MOST_WORDS + WORDS_PER_NODE * self.order.len();
        let mut next_look = 0;
        loop {
            let steps = self.steps + self.clauses.steps;
            if steps > most_steps || self.clauses.words > most_words {
                return Solution::Unknown;
            }
            if steps >= next_look {
                next_look = steps + STEPS_PER_LOOK;
                if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                    return Solution::Unknown;
                }
            }
            let Some(literal) = self.clauses.next_to_apply() else {
                match self.next_choice() {
                    Some(literal) => self.clauses.decide(literal),
                    None => return Solution::Ordered(self.order),
                }
                continue;
            };
            let Some(conflict) = self.apply(literal).or_else(|| self.clauses.propagate(literal)) else {
                continue;
            };
            match self.clauses.learn(conflict) {
                Ok(undone) => undone.into_iter().rev().for_each(|literal| self.retract(literal)),
                Err(support) => return Solution::Impossible(support),
            }
        }
    }

    /// Replays the order until a node finds a different version from the one that it read. Returns a literal that
    /// orders the two versions, or `None` if the whole order replays.
    fn next_choice(&mut self) -> Option<Literal> {
        let Polygraph { nodes, versions, .. } = &self.graph;
        loop {
            let node = &nodes[*self.order.get(self.replayed)? as usize];
            self.steps += 1 + node.finds.len() + node.leaves.len();
            for &read in &node.finds {
                let found = self.current[versions[read as usize].key as usize];
                if found == read {
                    continue;
                }
                let writer = |version: u32| versions[version as usize].writer.map(|at| &nodes[at as usize]);
                // Unless times suggest otherwise, the writers keep their order and the reader moves.
                let swaps = writer(read).zip(writer(found)).is_some_and(|(first, second)| {
                    // An indeterminate writer may be later than estimated. Assume so if the read would otherwise be
                    // stale by more than that.
                    let staleness = node.invoked.saturating_sub(second.completed);
                    let slack = if first.is_estimated { staleness } else { 0 };
                    staleness > 0 && second.invoked < first.completed.saturating_add(slack)
                });
                // A late writer that has to move back took effect no later than the writer that it now precedes.
                let time = writer(read).map(|first| first.completed).filter(|_| swaps);
                if let (Some(time), Some(at)) = (time, versions[found as usize].writer)
                    && nodes[at as usize].is_late
                {
                    self.graph.nodes[at as usize].completed = time;
                }
                let literal = self.clauses.literal(read, found);
                return Some(if swaps { !literal } else { literal });
            }
            for &version in &node.leaves {
                let current = &mut self.current[versions[version as usize].key as usize];
                self.replaced[version as usize] = std::mem::replace(current, version);
            }
            self.replayed += 1;
        }
    }

    /// The versions of a literal, in the order that it gives them.
    fn versions(&self, literal: Literal) -> (usize, usize) {
        let (first, second) = self.clauses.pair(literal);
        (first as usize, second as usize)
    }

    /// Adds the edges of a choice, or returns a clause that it violates.
    fn apply(&mut self, literal: Literal) -> Option<u32> {
        let (first, second) = self.versions(literal);
        let first = &self.graph.versions[first];
        let Some(target) = self.graph.versions[second].writer else {
            // Nothing precedes an initial version.
            return Some(
                self.clauses
                    .add_conflict(vec![!literal], Vec::from_iter(first.writer)),
            );
        };
        let sources = first.writer.iter().chain(&first.readers);
        let edges: Vec<(u32, Cause)> = sources
            .filter(|&&source| source != target)
            .map(|&source| (source, Cause::Choice(literal)))
            .collect();
        let (ancestors, has_cycle) = self.ancestors_after(target, &edges);
        let conflict = has_cycle.then(|| self.exclude_cycle(target));
        if !has_cycle {
            self.move_before(target, &ancestors);
            self.clauses.words += 2 * edges.len();
            self.graph.nodes[target as usize].predecessors.extend(edges);
        }
        for node in ancestors {
            self.reached[node as usize] = None;
        }
        conflict
    }

    fn retract(&mut self, literal: Literal) {
        if let Some(target) = self.graph.versions[self.versions(literal).1].writer {
            let edges = &mut self.graph.nodes[target as usize].predecessors;
            while edges.pop_if(|edge| edge.1 == Cause::Choice(literal)).is_some() {
                self.clauses.words -= 2;
            }
        }
    }

    /// Marks and returns the nodes that the new `edges` would force before `target`, but that do not precede it in the
    /// current order. The flag is set if `target` is among them, which means a cycle. Edges that are not choices are
    /// followed first, so that a cycle involves few choices.
    fn ancestors_after(&mut self, target: u32, edges: &[(u32, Cause)]) -> (Vec<u32>, bool) {
        let lowest = self.places[target as usize];
        let (mut plain, mut chosen) = (VecDeque::new(), VecDeque::new());
        let mut ancestors = Vec::new();
        let (mut node, mut edges) = (target, edges);
        loop {
            self.steps += 1 + edges.len();
            for &(from, cause) in edges {
                if self.places[from as usize] >= lowest && self.reached[from as usize].is_none() {
                    let is_choice = matches!(cause, Cause::Choice(_));
                    let queue = if is_choice { &mut chosen } else { &mut plain };
                    queue.push_back((from, node, cause));
                }
            }
            loop {
                let Some((from, to, cause)) = plain.pop_front().or_else(|| chosen.pop_front()) else {
                    return (ancestors, false);
                };
                if self.reached[from as usize].is_none() {
                    self.reached[from as usize] = Some((to, cause));
                    node = from;
                    break;
                }
            }
            ancestors.push(node);
            if node == target {
                return (ancestors, true);
            }
            edges = &self.graph.nodes[node as usize].predecessors;
        }
    }

    /// Adds a clause that forbids the combination of choices on the marked cycle through `start`.
    fn exclude_cycle(&mut self, start: u32) -> u32 {
        let (mut literals, mut support) = (Vec::new(), Vec::new());
        let mut from = start;
        while let Some((to, cause)) = self.reached[from as usize] {
            if cause != Cause::Given {
                support.extend([from, to]);
            }
            if let Cause::Choice(literal) = cause {
                literals.push(!literal);
                support.extend(self.graph.versions[self.versions(literal).0].writer);
            }
            from = to;
            if from == start {
                break;
            }
        }
        self.clauses.add_conflict(literals, support)
    }

    /// Moves the marked nodes to just before `target` (Marchetti-Spaccamela, Nanni and Rohnert 1996).
    fn move_before(&mut self, target: u32, marked: &[u32]) {
        let Some(last) = marked.iter().map(|&node| self.places[node as usize]).max() else {
            return;
        };
        let first = self.places[target as usize];
        self.rewind(first as usize);
        let region = &mut self.order[first as usize..=last as usize];
        self.steps += region.len();
        let (moved, others): (Vec<u32>, Vec<u32>) = region
            .iter()
            .partition(|&&node| self.reached[node as usize].is_some());
        for ((slot, node), place) in region
            .iter_mut()
            .zip(moved.into_iter().chain(others))
            .zip(first..)
        {
            *slot = node;
            self.places[node as usize] = place;
        }
    }

    /// Rewinds the replay to `place`.
    fn rewind(&mut self, place: usize) {
        while self.replayed > place {
            self.replayed -= 1;
            for &version in &self.graph.nodes[self.order[self.replayed] as usize].leaves {
                let key = self.graph.versions[version as usize].key;
                self.current[key as usize] = self.replaced[version as usize];
            }
        }
    }
}

#[cfg(test)]
mod tests;
