//! A compact directed graph of dependencies, and its strongly connected components.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use itertools::Itertools;

use super::transaction::WriteId;
use crate::history::NEVER;
use crate::verdict::{Evidence, Relation, Shape};

/// The evidence for an edge, which limits what a cycle through it proves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Grounds {
    pub(super) evidence: Evidence,
    /// A cycle with this edge is reported as at least this shape, because models that allow the shape do not justify
    /// the edge.
    pub(super) least: Shape,
    /// Whether the edge counts only in cycles that need neither process order nor real time.
    pub(super) data_only: bool,
}

impl Grounds {
    /// Reads and writes alone.
    pub(super) const DATA: Grounds = Grounds {
        evidence: Evidence::Data,
        least: Shape::G0,
        data_only: false,
    };

    /// The edge follows from reads and writes, but relies on a write that was read and may have aborted. If it did
    /// abort, the read alone is [`G1a`](crate::verdict::AnomalyKind::G1a), which every model that forbids `G1c` also
    /// forbids. So a cycle with this edge is reported as at least `G1c`.
    pub(super) const UNLESS_ABORTED: Grounds = Grounds {
        least: Shape::G1c,
        ..Grounds::DATA
    };

    pub(super) fn is_certain(self) -> bool {
        self == Grounds::DATA
    }
}

/// An edge, or a part of one that leads through relays.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Link {
    pub(super) relation: Relation,
    pub(super) grounds: Grounds,
    /// Whether it leaves a relay, and so continues an earlier edge.
    pub(super) continues: bool,
    /// The later write for ww and rw, or the write that was read for wr. Unused for other relations, and
    /// unknown on entering a relay.
    pub(super) write: Option<WriteId>,
}

/// Each vertex has a linked list of its outgoing edges.
#[derive(Default)]
pub(super) struct Digraph {
    /// By vertex, the edge that was added last.
    heads: Vec<u32>,
    edges: Vec<StoredEdge>,
}

struct StoredEdge {
    next: u32,
    to: u32,
    write: u32,
    relation: Relation,
    evidence: Evidence,
    least: Shape,
    flags: u8,
}

const _: () = assert!(size_of::<StoredEdge>() == 16);
const CONTINUES: u8 = 1;
const DATA_ONLY: u8 = 2;

impl StoredEdge {
    #[inline]
    fn link(&self) -> Link {
        Link {
            relation: self.relation,
            grounds: Grounds {
                evidence: self.evidence,
                least: self.least,
                data_only: self.flags & DATA_ONLY != 0,
            },
            continues: self.flags & CONTINUES != 0,
            write: (self.write != NEVER).then_some(WriteId(self.write)),
        }
    }
}

impl Digraph {
    pub(super) fn with_vertices(count: usize) -> Digraph {
        Digraph {
            heads: vec![NEVER; count],
            edges: Vec::new(),
        }
    }

    /// How many bytes a graph of this size takes.
    pub(super) fn bytes_of(vertices: usize, edges: usize) -> u64 {
        (vertices * size_of::<u32>() + edges * size_of::<StoredEdge>()) as u64
    }

    pub(super) fn vertex_count(&self) -> usize {
        self.heads.len()
    }

    pub(super) fn edge_count(&self) -> usize {
        self.edges.len()
    }

    pub(super) fn add_vertex(&mut self) -> usize {
        self.heads.push(NEVER);
        self.heads.len() - 1
    }

    #[inline]
    pub(super) fn add_edge(&mut self, from: usize, to: usize, link: Link) {
        let number = u32::try_from(self.edges.len()).expect("fewer than 2^32 edges");
        self.edges.push(StoredEdge {
            next: std::mem::replace(&mut self.heads[from], number),
            to: to as u32,
            write: link.write.map_or(NEVER, |write| write.0),
            relation: link.relation,
            evidence: link.grounds.evidence,
            least: link.grounds.least,
            flags: u8::from(link.continues) * CONTINUES + u8::from(link.grounds.data_only) * DATA_ONLY,
        });
    }

    /// The edges that leave a vertex, each with its target, the last added first.
    #[inline]
    pub(super) fn edges(&self, from: usize) -> impl Iterator<Item = (usize, Link)> {
        let mut next = self.heads[from];
        std::iter::from_fn(move || {
            let edge = self.edges.get(next as usize)?;
            next = edge.next;
            Some((edge.to as usize, edge.link()))
        })
    }

    /// Every edge with its source and its target.
    pub(super) fn all_edges(&self) -> impl Iterator<Item = (usize, usize, Link)> {
        (0..self.vertex_count()).flat_map(|from| self.edges(from).map(move |(to, link)| (from, to, link)))
    }

    pub(super) fn links(&self) -> impl Iterator<Item = Link> {
        self.edges.iter().map(StoredEdge::link)
    }

    /// The [`ranks`] of the vertices by the permitted edges.
    pub(super) fn ranks(&self, permitted: impl Fn(&Link) -> bool) -> Vec<u32> {
        let permitted = &permitted;
        ranks(self.vertex_count(), |from| {
            self.edges(from)
                .filter_map(move |(to, link)| permitted(&link).then_some(to))
        })
    }
}

/// For each vertex, the position of its strongly connected component in a topological order.
///
/// This is Tarjan's algorithm (1972) without recursion. Roots are taken from the last vertex to the first: dependencies
/// mostly lead to later vertices, so the stack stays shallow and the ranks follow the order of the history.
pub(crate) fn ranks<I: Iterator<Item = usize>>(vertices: usize, successors: impl Fn(usize) -> I) -> Vec<u32> {
    const UNVISITED: u32 = 0;
    // For a vertex on the `open` stack, `numbers` holds its position there, counted from 1. For a finished vertex, it
    // holds the rank. Ranks count down from `u32::MAX`, so a rank is never below a position (Pearce, "A space-efficient
    // algorithm for finding strongly connected components", 2016).
    let mut numbers = vec![UNVISITED; vertices];
    let mut rank = u32::MAX;
    let mut open: Vec<u32> = Vec::new();
    // For each vertex of the path: its position, the lowest position that it reaches, and its remaining successors.
    let mut path: Vec<(u32, u32, I)> = Vec::new();
    for root in (0..vertices).rev() {
        let mut enter = (numbers[root] == UNVISITED).then_some(root);
        loop {
            if let Some(vertex) = enter.take() {
                open.push(vertex as u32);
                numbers[vertex] = open.len() as u32;
                path.push((numbers[vertex], numbers[vertex], successors(vertex)));
            }
            let Some((own, lowest, rest)) = path.last_mut() else {
                break;
            };
            enter = rest.find(|&next| {
                if numbers[next] != UNVISITED {
                    *lowest = numbers[next].min(*lowest);
                }
                numbers[next] == UNVISITED
            });
            if enter.is_some() {
                continue;
            }
            let (own, lowest) = (*own, *lowest);
            path.pop();
            if lowest == own {
                for vertex in open.drain(own as usize - 1..) {
                    numbers[vertex as usize] = rank;
                }
                rank -= 1;
            } else if let Some((_, above, _)) = path.last_mut() {
                *above = lowest.min(*above);
            }
        }
    }
    numbers.iter_mut().for_each(|number| *number -= rank + 1);
    numbers
}

/// Sorts a graph topologically, taking the ready vertex of the least `priority` first, and then the lowest.
/// Returns `None` if the graph has a cycle.
pub(crate) fn topological<P: Ord, I: Iterator<Item = usize>>(
    vertices: usize,
    successors: impl Fn(usize) -> I,
    priority: impl Fn(usize) -> P,
) -> Option<Vec<usize>> {
    let mut waits = vec![0_u32; vertices];
    (0..vertices).flat_map(&successors).for_each(|to| waits[to] += 1);
    // There may be very many sources, so they stay out of the heap.
    let sources = (0..waits.len()).filter(|&at| waits[at] == 0);
    let mut sources = sources.map(|at| (priority(at), at)).sorted_unstable().peekable();
    let (mut ready, mut order) = (BinaryHeap::new(), Vec::with_capacity(waits.len()));
    loop {
        let source = sources.next_if(|source| ready.peek().is_none_or(|Reverse(next)| source < next));
        let Some((_, at)) = source.or_else(|| ready.pop().map(|Reverse(next)| next)) else {
            return (order.len() == waits.len()).then_some(order);
        };
        order.push(at);
        for to in successors(at) {
            waits[to] -= 1;
            if waits[to] == 0 {
                ready.push(Reverse((priority(to), to)));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::ChaCha8Rng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn ranks_are_equal_in_a_cycle_and_grow_along_other_paths() {
        for seed in 0..500 {
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            let count: usize = rng.random_range(1..16);
            let mut targets = || (0..count).filter(|_| rng.random_bool(0.12)).collect();
            let edges: Vec<Vec<usize>> = (0..count).map(|_| targets()).collect();
            let mut reaches: Vec<u32> = (0..count).map(|vertex| 1 << vertex).collect();
            for from in (0..count).cycle().take(count * count) {
                reaches[from] = edges[from]
                    .iter()
                    .fold(reaches[from], |all, &to| all | reaches[to]);
            }
            let ranks = ranks(count, |from| edges[from].iter().copied());
            for (one, two) in (0..count * count).map(|pair| (pair / count, pair % count)) {
                let (there, back) = (reaches[one] >> two & 1 == 1, reaches[two] >> one & 1 == 1);
                assert_eq!(ranks[one] == ranks[two], there && back, "seed {seed}");
                assert!(!there || ranks[one] <= ranks[two], "seed {seed}");
            }
        }
    }
}
