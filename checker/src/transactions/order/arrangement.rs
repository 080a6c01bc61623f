//! Searches for an order of register transactions that explains every read.
//!
//! For a serial order, whole transactions are ordered. With snapshots, each has two parts: the snapshot,
//! which reads, and the commit, which writes. No other transaction may commit to its written keys in between.
//! An extra register for each written key encodes this: the snapshot writes a mark there that the commit must
//! read. An order of the parts then explains a history exactly if snapshot isolation allows it (Biswas & Enea
//! 2019, "On the complexity of checking transactional consistency", section 4).

use std::time::Instant;

use super::Seeker;
use super::footprint::{Footprint, INITIAL};
use super::polygraph::{Polygraph, Solution};
use crate::history::{NEVER, OpId};
use crate::transactions::digraph::Link;
use crate::transactions::transaction::Transactions;
use crate::verdict::Relation;

/// The numbering of the parts to be ordered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Parts {
    /// Number of transactions. Parts are numbered like the vertices of the dependency graph, transactions
    /// first.
    pub(super) transactions: usize,
    /// Whether commits are separate from snapshots. Their numbers then follow those of the transactions.
    pub(super) apart: bool,
}

impl Parts {
    fn commits(self) -> usize {
        if self.apart { self.transactions } else { 0 }
    }

    /// How many parts the transactions have.
    pub(super) fn of_transactions(self) -> usize {
        self.transactions + self.commits()
    }

    /// Number of parts, including relays.
    pub(super) fn of_all(self, vertices: usize) -> usize {
        vertices + self.commits()
    }

    pub(super) fn commit(self, transaction: usize) -> usize {
        transaction + self.commits()
    }

    /// The graph vertex, a transaction or a relay, that a part belongs to.
    pub(super) fn vertex(self, part: usize) -> usize {
        if part < self.transactions {
            part
        } else {
            part - self.commits()
        }
    }

    /// The part at which an edge from `vertex` starts: the snapshot for rw edges, otherwise the commit.
    pub(super) fn from(self, vertex: usize, relation: Relation) -> usize {
        if vertex < self.transactions && relation == Relation::Rw {
            vertex
        } else {
            vertex + self.commits()
        }
    }

    /// The part at which an edge to `vertex` ends: the commit for rw edges, otherwise the snapshot.
    pub(super) fn to(self, vertex: usize, relation: Relation) -> usize {
        if vertex < self.transactions && relation != Relation::Rw {
            vertex
        } else {
            vertex + self.commits()
        }
    }
}

/// The result of one search.
pub(super) enum Tried {
    /// A valid order. With snapshots, each transaction appears twice.
    Found(Vec<OpId>),
    /// No order exists. The flags mark the transactions whose reads and writes prove it.
    Nothing(Vec<bool>),
    Open,
    Unclear,
}

/// Step budget of a search: this many per part, plus `LEAST_STEPS`, which take a few seconds.
const STEPS_PER_PART: usize = 4096;
const LEAST_STEPS: usize = 1 << 28;
/// The step budget is divided by this for a search that can only strengthen the witness.
const OPTIONAL_SHARE: usize = 64;

/// Searches for an order of the transactions marked in `among`. The order follows the permitted edges of the graph,
/// including paths through other transactions. `is_needed` says whether the verdict depends on the result.
pub(super) fn arrange(
    seeker: Seeker<'_, '_>,
    among: &[bool],
    permitted: impl Fn(&Link) -> bool,
    is_needed: bool,
) -> Tried {
    let parts = seeker.parts();
    let footprints = Footprint::of_all(seeker, among);
    // If a read was skipped, an order explains only the other reads.
    let passed_over = footprints.iter().any(|(_, footprint)| footprint.passed_over);
    let steps = LEAST_STEPS + STEPS_PER_PART * parts.of_transactions();
    let steps = if is_needed { steps } else { steps / OPTIONAL_SHARE };
    let transactions = |nodes: Vec<u32>| {
        let vertices = nodes.into_iter().map(|node| parts.vertex(node as usize));
        vertices.filter(|&vertex| among.get(vertex) == Some(&true))
    };
    let solve = |footprints, latency| {
        polygraph(seeker, footprints, &permitted, latency).solve(steps, seeker.deadline)
    };
    let has_timeouts = footprints
        .iter()
        .any(|&(at, _)| seeker.transactions.list[at].completed == NEVER);
    let mut solution = solve(
        footprints,
        has_timeouts.then(|| median_latency(seeker.transactions)),
    );
    let has_time = seeker.deadline.is_none_or(|deadline| Instant::now() < deadline);
    if solution == Solution::Unknown && has_timeouts && is_needed && has_time {
        // The indeterminate transactions may have taken effect late. Start each just before its first reader instead.
        solution = solve(Footprint::of_all(seeker, among), None);
    }
    match solution {
        Solution::Impossible(support) => {
            let mut needed = vec![false; among.len()];
            transactions(support).for_each(|vertex| needed[vertex] = true);
            Tried::Nothing(needed)
        }
        Solution::Ordered(_) | Solution::Unknown if passed_over => Tried::Unclear,
        Solution::Ordered(order) => {
            Tried::Found(transactions(order).map(|vertex| OpId(vertex as u32)).collect())
        }
        Solution::Unknown => Tried::Open,
    }
}

/// Builds the polygraph to solve. The marks that snapshots write (see the module documentation) get their own keys and
/// versions, numbered after those of the registers. `latency` estimates how long an indeterminate transaction took.
fn polygraph(
    seeker: Seeker<'_, '_>,
    footprints: Vec<(usize, Footprint)>,
    permitted: impl Fn(&Link) -> bool,
    latency: Option<u32>,
) -> Polygraph {
    let (parts, transactions, graph) = (seeker.parts(), seeker.transactions, &seeker.graph.graph);
    let (keys, writes) = (transactions.keys.len() as u32, transactions.writes.len() as u32);
    let copies = if parts.apart { 2 } else { 1 };
    let mut polygraph = Polygraph::new(
        parts.of_all(graph.vertex_count()),
        (copies * keys) as usize,
        (copies * (keys + writes)) as usize,
    );
    for (from, to, link) in graph.all_edges().filter(|(.., link)| permitted(link)) {
        polygraph.add_edge(parts.from(from, link.relation), parts.to(to, link.relation));
    }
    for (at, transaction) in transactions.list.iter().enumerate() {
        for part in [at, parts.commit(at)] {
            let node = &mut polygraph.nodes[part];
            (node.invoked, node.completed) = (transaction.invoked, transaction.completed);
            if let Some(latency) = latency.filter(|_| transaction.completed == NEVER) {
                (node.completed, node.is_estimated) = (transaction.invoked.saturating_add(latency), true);
            }
        }
        if parts.apart {
            polygraph.add_edge(at, parts.commit(at));
        }
    }
    for (at, footprint) in footprints {
        let version = |key, write| {
            if write == INITIAL {
                key
            } else {
                copies * keys + write
            }
        };
        for (key, write) in footprint.finds {
            polygraph.add_read(at, key, version(key, write));
        }
        for (key, write) in footprint.extends {
            polygraph.add_read(parts.commit(at), key, version(key, write));
        }
        for (key, write) in footprint.leaves {
            polygraph.add_write(parts.commit(at), key, version(key, write));
            if parts.apart && !seeker.allows_conflicts {
                let mark = version(key, write) + writes;
                polygraph.add_write(at, keys + key, mark);
                polygraph.add_read(parts.commit(at), keys + key, mark);
            }
        }
    }
    polygraph
}

/// The median number of events from a transaction's invocation to its completion. An indeterminate transaction usually
/// takes effect as fast as the others, however long its client waits and however late its writes are read.
fn median_latency(transactions: &Transactions<'_>) -> u32 {
    let completed = transactions
        .list
        .iter()
        .filter(|transaction| transaction.completed != NEVER);
    let mut latencies: Vec<u32> = completed
        .map(|transaction| transaction.completed.saturating_sub(transaction.invoked))
        .collect();
    latencies.sort_unstable();
    latencies.get(latencies.len() / 2).copied().unwrap_or(0)
}
