//! Finds cycles: the shortest of each kind in every strongly connected component.
//!
//! A kind of cycle is defined by the edges that it may use and by how rw edges may occur in it. For all kinds
//! but G-single, strongly connected components alone decide whether one exists: those of the permitted edges
//! or, for G-nonadjacent, those of a graph whose vertices also record whether the last edge was rw. G-single
//! needs a path of ww and wr edges from the overwriting transaction back to the reader. These searches are
//! pruned by the topological order of the components, and abandoned at an effort limit.

use std::collections::VecDeque;
use std::time::Instant;

use itertools::Itertools;
use rayon::prelude::*;

use super::digraph::{self, Digraph, Link};
use super::explain::Edge;
use super::graph::Dependencies;
use crate::history::OpId;
use crate::sort::ColdSort;
use crate::verdict::{AnomalyKind, Evidence, Relation, Shape};

/// A cycle and what kind it is.
#[derive(Clone, Debug)]
pub(super) struct Cycle {
    pub(super) shape: Shape,
    pub(super) evidence: Evidence,
    pub(super) edges: Vec<Edge>,
}

/// What a search found.
#[derive(Debug, Default)]
pub(super) struct Cycles {
    pub(super) found: Vec<Cycle>,
    /// Kinds whose search was abandoned, so that they may be present although none was found.
    pub(super) given_up: Vec<AnomalyKind>,
}

/// A strongly connected component, copied into its own graph with renumbered vertices.
struct Component<'a> {
    graph: Digraph,
    /// Its vertices in the whole graph, in ascending order. The first `transactions` are transactions, the
    /// rest relays.
    vertices: &'a [u32],
    transactions: usize,
}

type Vertex = usize;

impl Dependencies {
    /// The cycles of the whole graph. Its components are searched in parallel.
    pub(super) fn cycles(&self, deadline: Option<Instant>) -> Cycles {
        let ranks = self.graph.ranks(|_| true);
        let mut sizes = vec![0_u32; ranks.len()];
        let mut numbers = Vec::with_capacity(ranks.len());
        for &rank in &ranks {
            numbers.push(sizes[rank as usize]);
            sizes[rank as usize] += 1;
        }
        let rank = |vertex: &u32| ranks[*vertex as usize];
        let size = |vertex: &u32| sizes[rank(vertex) as usize];
        let mut cyclic: Vec<u32> = (0..ranks.len() as u32)
            .filter(|vertex| size(vertex) > 1)
            .collect();
        cyclic.sort_by_key(|vertex| (size(vertex), rank(vertex)));
        let components = cyclic.par_chunk_by(|one, two| rank(one) == rank(two));
        let found = components.map(|vertices| self.component(vertices, &ranks, &numbers).cycles(deadline));
        let mut cycles = found.reduce(Cycles::default, |mut all, more| {
            all.found.extend(more.found);
            all.given_up.extend(more.given_up);
            all
        });
        cycles.found.cold_sort_by_key(|cycle| cycle.edges.len());
        cycles
    }

    /// `numbers` has the number of each vertex within its component.
    fn component<'a>(&self, vertices: &'a [u32], ranks: &[u32], numbers: &[u32]) -> Component<'a> {
        let mut graph = Digraph::with_vertices(vertices.len());
        for (number, &from) in vertices.iter().enumerate() {
            for (to, link) in self.graph.edges(from as usize) {
                if ranks[to] == ranks[from as usize] {
                    graph.add_edge(number, numbers[to] as usize, link);
                }
            }
        }
        Component {
            graph,
            vertices,
            transactions: vertices.partition_point(|&vertex| (vertex as usize) < self.transactions),
        }
    }
}

/// Which edges a cycle may use.
#[derive(Clone, Copy)]
struct Permitted {
    wr: bool,
    rw: bool,
    /// The shape being searched for. Edges that imply a later shape are excluded.
    shape: Shape,
    evidence: Evidence,
}

impl Permitted {
    fn allows(self, link: &Link) -> bool {
        link.grounds.evidence <= self.evidence
            && link.grounds.least <= self.shape
            && (!link.grounds.data_only || self.evidence == Evidence::Data)
            && match link.relation {
                Relation::Ww | Relation::Process | Relation::Realtime => true,
                Relation::Wr => self.wr,
                Relation::Rw => self.rw,
            }
    }
}

/// The state of a walk: its vertex, and whether the last edge was rw.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Stand {
    vertex: Vertex,
    after_rw: bool,
}

/// A search may visit this many edges per edge of the component, plus `LEAST_EFFORT`.
const EFFORT: usize = 8;
const LEAST_EFFORT: usize = 100_000;
/// The minimum length of a cycle.
const SHORTEST: usize = 2;

impl Component<'_> {
    fn cycles(&self, deadline: Option<Instant>) -> Cycles {
        let mut cycles = Cycles::default();
        let mut found: Vec<AnomalyKind> = Vec::new();
        for evidence in Evidence::ALL {
            // If no edge needs this evidence, it adds no new cycles.
            if !self.graph.links().any(|link| link.grounds.evidence == evidence) {
                continue;
            }
            for shape in <Shape as strum::IntoEnumIterator>::iter() {
                let kind = AnomalyKind::Cycle(shape, evidence);
                if found.iter().any(|known| known.implies(kind)) {
                    continue;
                }
                // Each search has bounded effort, so it is enough to check the clock between searches.
                if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                    cycles.given_up.push(kind);
                    continue;
                }
                let mut effort = self.graph.edge_count() * EFFORT + LEAST_EFFORT;
                let permitted = Permitted {
                    wr: shape != Shape::G0,
                    rw: shape > Shape::GSingle,
                    shape,
                    evidence,
                };
                let cycle = match shape {
                    Shape::G0 => self.any_cycle(permitted, |link| link.relation == Relation::Ww, &mut effort),
                    Shape::G1c => {
                        let wanted =
                            |link: &Link| link.relation == Relation::Wr || link.grounds.least == Shape::G1c;
                        self.any_cycle(permitted, wanted, &mut effort)
                    }
                    Shape::GSingle => self.single(permitted, &mut effort).or_else(|| {
                        let wanted = |link: &Link| link.grounds.least == Shape::GSingle;
                        self.any_cycle(permitted, wanted, &mut effort)
                    }),
                    Shape::GNonadjacent => self.nonadjacent(permitted, &mut effort),
                    Shape::G2Item => {
                        self.any_cycle(permitted, |link| link.relation == Relation::Rw, &mut effort)
                    }
                };
                if let Some(edges) = cycle {
                    let cycle = classified(edges);
                    found.push(AnomalyKind::Cycle(cycle.shape, cycle.evidence));
                    cycles.found.push(cycle);
                } else if effort == 0 {
                    cycles.given_up.push(kind);
                }
            }
        }
        cycles
    }

    fn is_transaction(&self, vertex: Vertex) -> bool {
        vertex < self.transactions
    }

    /// Finds a cycle of permitted edges that begins with a wanted edge. One exists exactly if a wanted edge joins two
    /// vertices of the same strongly connected component.
    fn any_cycle(
        &self,
        permitted: Permitted,
        wanted: impl Fn(&Link) -> bool,
        effort: &mut usize,
    ) -> Option<Vec<Edge>> {
        let wanted = |link: &Link| permitted.allows(link) && wanted(link);
        if !self.graph.links().any(|link| wanted(&link)) {
            return None;
        }
        let rank = self.graph.ranks(|link| permitted.allows(link));
        self.shortest(effort, |from, effort| {
            let own = rank[from];
            let mut edges = self.graph.edges(from);
            edges.find(|(to, link)| wanted(link) && rank[*to] == own)?;
            let usable = |stand: Stand, link: &Link, to: Vertex| {
                let first = stand.vertex == from;
                rank[to] == own
                    && if first {
                        wanted(link)
                    } else {
                        permitted.allows(link)
                    }
            };
            self.walk_back(from, usable, effort)
        })
    }

    /// Finds a cycle that begins with an rw edge and has no other.
    fn single(&self, base: Permitted, effort: &mut usize) -> Option<Vec<Edge>> {
        let first = Permitted { rw: true, ..base };
        let rank = self.graph.ranks(|link| base.allows(link));
        self.shortest(effort, |from, effort| {
            let own = rank[from];
            let usable = |stand: Stand, link: &Link, to: Vertex| {
                let fits = if stand.vertex == from {
                    link.relation == Relation::Rw && first.allows(link)
                } else {
                    base.allows(link) || (link.continues && link.relation == Relation::Rw)
                };
                // Ranks never decrease along ww and wr edges, so a vertex ranked above the reader cannot
                // lead back to it. The relays of rw edges are not part of that order.
                let unranked = link.relation == Relation::Rw && !self.is_transaction(to);
                fits && (unranked || rank[to] <= own)
            };
            self.walk_back(from, usable, effort)
        })
    }

    /// A cycle in which no two rw edges are next to each other.
    fn nonadjacent(&self, all: Permitted, effort: &mut usize) -> Option<Vec<Edge>> {
        let state = |stand: Stand| stand.vertex * 2 + usize::from(stand.after_rw);
        let rank = digraph::ranks(self.graph.vertex_count() * 2, |from| {
            let stand = Stand {
                vertex: from / 2,
                after_rw: from % 2 == 1,
            };
            let edges = self.graph.edges(stand.vertex);
            edges
                .filter_map(move |(to, link)| step(stand, &link, to).filter(|_| all.allows(&link)).map(state))
        });
        self.shortest(effort, |from, effort| {
            let start = Stand {
                vertex: from,
                after_rw: false,
            };
            let own = rank[state(start)];
            let starts = self.graph.edges(from).any(|(to, link)| {
                link.relation == Relation::Rw
                    && all.allows(&link)
                    && step(start, &link, to).is_some_and(|next| rank[state(next)] == own)
            });
            if !starts {
                return None;
            }
            let usable = |stand: Stand, link: &Link, to: Vertex| {
                let (first, rw) = (stand == start, link.relation == Relation::Rw);
                let closes = to == from;
                all.allows(link)
                    && (!first || rw)
                    && !(closes && rw)
                    && step(stand, link, to).is_some_and(|next| rank[state(next)] == own)
            };
            self.walk_back(from, usable, effort).map(simple)
        })
    }

    /// The shortest of the cycles that `through` finds for each transaction, until the effort is spent.
    fn shortest(
        &self,
        effort: &mut usize,
        through: impl Fn(Vertex, &mut usize) -> Option<Vec<Edge>>,
    ) -> Option<Vec<Edge>> {
        let mut best: Option<Vec<Edge>> = None;
        for from in 0..self.transactions {
            best = best.into_iter().chain(through(from, effort)).min_by_key(Vec::len);
            if *effort == 0 || best.as_ref().is_some_and(|best| best.len() <= SHORTEST) {
                break;
            }
        }
        best
    }

    /// The shortest closed walk from `from` over usable edges. Steps into relays do not add to its length.
    fn walk_back(
        &self,
        from: Vertex,
        usable: impl Fn(Stand, &Link, Vertex) -> bool,
        effort: &mut usize,
    ) -> Option<Vec<Edge>> {
        let start = Stand {
            vertex: from,
            after_rw: false,
        };
        let mut came: rustc_hash::FxHashMap<(Vertex, bool), (Stand, Link)> = rustc_hash::FxHashMap::default();
        let mut queue = VecDeque::from([start]);
        while let Some(stand) = queue.pop_front() {
            for (to, link) in self.graph.edges(stand.vertex) {
                if *effort == 0 {
                    return None;
                }
                *effort -= 1;
                if !usable(stand, &link, to) {
                    continue;
                }
                let next = Stand {
                    vertex: to,
                    after_rw: link.relation == Relation::Rw,
                };
                if to == from {
                    came.insert((to, next.after_rw), (stand, link));
                    return Some(self.edges_to(next, from, &came));
                }
                if came.contains_key(&(to, next.after_rw)) {
                    continue;
                }
                came.insert((to, next.after_rw), (stand, link));
                if self.is_transaction(to) {
                    queue.push_back(next);
                } else {
                    queue.push_front(next);
                }
            }
        }
        None
    }

    /// Follows a walk back from its end, and returns its edges between transactions in forward order.
    fn edges_to(
        &self,
        end: Stand,
        from: Vertex,
        came: &rustc_hash::FxHashMap<(Vertex, bool), (Stand, Link)>,
    ) -> Vec<Edge> {
        let mut edges = Vec::new();
        let mut at = end;
        let mut to = from;
        let mut last: Option<Link> = None;
        loop {
            let (before, link) = came[&(at.vertex, at.after_rw)];
            let leaving = *last.get_or_insert(link);
            if self.is_transaction(before.vertex) {
                edges.push(Edge {
                    from: self.id(before.vertex),
                    to: self.id(to),
                    relation: leaving.relation,
                    grounds: leaving.grounds,
                    write: leaving.write,
                });
                to = before.vertex;
                last = None;
            }
            at = before;
            if at.vertex == from {
                break;
            }
        }
        edges.reverse();
        edges
    }

    fn id(&self, vertex: Vertex) -> OpId {
        OpId(self.vertices[vertex])
    }
}

/// Advances a walk along an edge, or returns `None` if that makes two rw edges in a row. An rw edge that continues past
/// a relay counts as one edge.
fn step(stand: Stand, link: &Link, to: Vertex) -> Option<Stand> {
    let rw = link.relation == Relation::Rw;
    (!rw || !stand.after_rw || link.continues).then_some(Stand {
        vertex: to,
        after_rw: rw,
    })
}

/// Reduces a closed walk without adjacent rw edges to a simple cycle with the same property.
///
/// A walk that visits a transaction twice splits into two closed walks. If both had adjacent rw edges at the
/// split, the whole walk would have them too.
fn simple(mut edges: Vec<Edge>) -> Vec<Edge> {
    'shorter: loop {
        for first in 0..edges.len() {
            for second in first + 1..edges.len() {
                if edges[first].from == edges[second].from {
                    let inner = edges[first..second].to_vec();
                    let outer = [&edges[..first], &edges[second..]].concat();
                    edges = if rw_neighbours(&inner) { outer } else { inner };
                    continue 'shorter;
                }
            }
        }
        return edges;
    }
}

fn rw_neighbours(edges: &[Edge]) -> bool {
    let mut pairs = edges.iter().circular_tuple_windows();
    pairs.any(|(one, two)| one.relation == Relation::Rw && two.relation == Relation::Rw)
}

/// Classifies a cycle by its edges.
fn classified(edges: Vec<Edge>) -> Cycle {
    let count = |relation| edges.iter().filter(|edge| edge.relation == relation).count();
    let shape = match count(Relation::Rw) {
        0 if count(Relation::Wr) == 0 => Shape::G0,
        0 => Shape::G1c,
        1 => Shape::GSingle,
        _ if rw_neighbours(&edges) => Shape::G2Item,
        _ => Shape::GNonadjacent,
    };
    let grounds = edges.iter().map(|edge| edge.grounds);
    let evidence = grounds
        .clone()
        .map(|grounds| grounds.evidence)
        .max()
        .expect("a cycle has edges");
    let shape = grounds.map(|grounds| grounds.least).fold(shape, Shape::max);
    Cycle {
        shape,
        evidence,
        edges,
    }
}
