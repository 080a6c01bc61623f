//! The dependency graph.
//!
//! The first vertices are the transactions. A relation in which every member of one set precedes every member
//! of another has quadratically many pairs: the readers of a version and its overwriters, or the completed
//! transactions and those not yet begun. Such relations are encoded with *relays*, extra vertices that each
//! belong to one relation. A path between two transactions that passes only through relays counts as one
//! edge.

use super::budget::{Bounds, Stopped};
use super::digraph::{Digraph, Grounds, Link};
use super::transaction::{Transactions, WriteId};
use crate::history::{NEVER, OpId, Outcome};
use crate::verdict::{Evidence, Relation};

/// The dependencies of a history.
pub(super) struct Dependencies {
    pub(super) graph: Digraph,
    pub(super) transactions: usize,
    bounds: Bounds,
    /// The limit that stopped construction, if any. The graph is then incomplete and must not be used.
    pub(super) stopped: Option<Stopped>,
}

/// Number of edges added between checks of the bounds.
const EDGES_PER_LOOK: usize = 1 << 14;

/// Up to this many pairs, a relation is stored as direct edges.
const PAIRS: usize = 64;

impl Dependencies {
    pub(super) fn new(transactions: usize, bounds: Bounds) -> Dependencies {
        let mut dependencies = Dependencies {
            graph: Digraph::with_vertices(transactions),
            transactions,
            bounds,
            stopped: None,
        };
        dependencies.look();
        dependencies
    }

    /// Checks the time and memory bounds.
    fn look(&mut self) {
        let bounds = self.bounds;
        if bounds.memory.is_some_and(|limit| self.bytes() > limit) {
            self.stopped = Some(Stopped::Memory);
        } else if bounds.is_late() {
            self.stopped = Some(Stopped::Time);
        }
    }

    /// Adds an edge, unless a limit has been reached.
    fn edge(&mut self, from: usize, to: usize, link: Link) {
        if self.stopped.is_none() {
            self.graph.add_edge(from, to, link);
            if self.graph.edge_count().is_multiple_of(EDGES_PER_LOOK) {
                self.look();
            }
        }
    }

    /// Approximate memory use, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        Digraph::bytes_of(self.graph.vertex_count(), self.graph.edge_count())
    }

    /// Adds an edge between two transactions, unless they are the same.
    pub(super) fn link(
        &mut self,
        from: OpId,
        to: OpId,
        relation: Relation,
        grounds: Grounds,
        write: WriteId,
    ) {
        if from != to {
            let link = Link {
                relation,
                grounds,
                continues: false,
                write: Some(write),
            };
            self.edge(vertex(from), vertex(to), link);
        }
    }

    /// Orders every reader before every writer other than itself.
    ///
    /// If there are many of both, the writers get two chains of relays, one in each direction. A reader that
    /// is not a writer enters at the head of the first chain and reaches all. One that is a writer enters
    /// both chains just past itself.
    pub(super) fn link_all(
        &mut self,
        readers: &[OpId],
        writers: &[(OpId, WriteId)],
        relation: Relation,
        grounds: Grounds,
    ) {
        if self.stopped.is_some() {
            return;
        }
        if readers.len().saturating_mul(writers.len()) <= PAIRS || readers.len() <= 1 || writers.len() <= 1 {
            for &reader in readers {
                for &(writer, write) in writers {
                    self.link(reader, writer, relation, grounds, write);
                }
            }
            return;
        }
        let entry = Link {
            relation,
            grounds,
            continues: false,
            write: None,
        };
        let mut writers = writers.to_vec();
        writers.sort_unstable();
        let upwards = self.chain(&writers, entry);
        writers.reverse();
        let downwards = self.chain(&writers, entry);
        writers.reverse();
        let count = writers.len();
        for &reader in readers {
            let first = writers.partition_point(|&(writer, _)| writer < reader);
            let beyond = writers.partition_point(|&(writer, _)| writer <= reader);
            if first == beyond {
                self.edge(vertex(reader), upwards[0], entry);
                continue;
            }
            if let Some(&relay) = upwards.get(beyond) {
                self.edge(vertex(reader), relay, entry);
            }
            if first > 0 {
                self.edge(vertex(reader), downwards[count - first], entry);
            }
        }
    }

    /// Adds one relay per writer. Each relay reaches its own writer and all later ones.
    fn chain(&mut self, writers: &[(OpId, WriteId)], entry: Link) -> Vec<usize> {
        let relays: Vec<usize> = writers.iter().map(|_| self.graph.add_vertex()).collect();
        for (at, &(writer, write)) in writers.iter().enumerate() {
            let leave = Link {
                continues: true,
                write: Some(write),
                ..entry
            };
            self.edge(relays[at], vertex(writer), leave);
            if let Some(&next) = relays.get(at + 1) {
                let onward = Link {
                    continues: true,
                    ..entry
                };
                self.edge(relays[at], next, onward);
            }
        }
        relays
    }

    /// Adds the process-order and real-time edges.
    ///
    /// Time is a chain of relays. At each invocation, the transactions that have completed since the last
    /// relay lead into a new one. This takes at most three edges per transaction, whatever the concurrency,
    /// and connects every pair in real-time order.
    pub(super) fn link_orders(&mut self, transactions: &Transactions<'_>, counts: impl Fn(OpId) -> bool) {
        let mut events: Vec<(u32, OpId, bool)> = Vec::with_capacity(transactions.list.len() * 2);
        for id in transactions.ids().filter(|&id| counts(id)) {
            let transaction = transactions.get(id);
            events.push((transaction.invoked, id, true));
            if transaction.completed != NEVER {
                events.push((transaction.completed, id, false));
            }
        }
        events.sort_unstable();
        let link = |relation, evidence| Link {
            relation,
            grounds: Grounds {
                evidence,
                ..Grounds::DATA
            },
            continues: false,
            write: None,
        };
        let time = link(Relation::Realtime, Evidence::Realtime);
        let onward = Link {
            continues: true,
            ..time
        };
        let process = link(Relation::Process, Evidence::Process);
        // Process order follows the history, which also orders transactions with equal timestamps.
        let mut last_of_process = rustc_hash::FxHashMap::default();
        for id in transactions.ids().filter(|&id| counts(id)) {
            let transaction = transactions.get(id);
            if let Some(&before) = last_of_process.get(&transaction.process) {
                self.edge(vertex(before), vertex(id), process);
            }
            if transaction.completed != NEVER {
                last_of_process.insert(transaction.process, id);
            }
        }
        let mut now: Option<usize> = None;
        let mut ended: Vec<OpId> = Vec::new();
        for (_, id, begins) in events {
            if self.stopped.is_some() {
                return;
            }
            if !begins {
                ended.push(id);
                continue;
            }
            if !ended.is_empty() {
                let relay = self.graph.add_vertex();
                if let Some(before) = now.replace(relay) {
                    self.edge(before, relay, onward);
                }
                for before in ended.drain(..) {
                    self.edge(vertex(before), relay, time);
                }
            }
            if let Some(now) = now {
                self.edge(now, vertex(id), onward);
            }
        }
    }
}

fn vertex(id: OpId) -> usize {
    id.0 as usize
}

/// Which transactions took effect: the committed ones, and the indeterminate ones whose writes were read.
pub(super) fn happened(transactions: &Transactions<'_>, seen: &[bool]) -> Vec<bool> {
    transactions
        .ids()
        .map(|id| match transactions.outcome(id) {
            Outcome::Ok => true,
            Outcome::Info => seen[id.0 as usize],
            Outcome::Fail => false,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::rngs::ChaCha8Rng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::transactions::budget::WorkBudget;
    use crate::transactions::simulate::{TransactionSimulation, Workload};
    use crate::transactions::transaction::Form;

    /// The edges between transactions, with paths through relays collapsed.
    fn edges(dependencies: &Dependencies, relation: Relation) -> BTreeSet<(usize, usize)> {
        let mut found = BTreeSet::new();
        for from in 0..dependencies.transactions {
            let mut stack = vec![(from, false)];
            let mut met = BTreeSet::new();
            while let Some((vertex, inside)) = stack.pop() {
                for (to, link) in dependencies.graph.edges(vertex) {
                    assert_eq!(link.continues, inside, "only what leaves a relay continues");
                    if link.relation != relation {
                        assert!(!inside, "a relay belongs to one relation");
                    } else if to < dependencies.transactions {
                        found.insert((from, to));
                    } else if met.insert(to) {
                        stack.push((to, true));
                    }
                }
            }
        }
        found
    }

    #[test]
    fn relays_stand_for_every_pair_and_no_other() {
        for seed in 0..300 {
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            let count = rng.random_range(2..40);
            let some = |rng: &mut ChaCha8Rng| -> Vec<OpId> {
                let share = rng.random_range(0.1..1.0);
                (0..count).map(OpId).filter(|_| rng.random_bool(share)).collect()
            };
            let readers = some(&mut rng);
            let mut writers: Vec<(OpId, WriteId)> = Vec::new();
            for id in some(&mut rng) {
                // Some transactions write twice.
                for _ in 0..rng.random_range(1..3) {
                    writers.push((id, WriteId(writers.len() as u32)));
                }
            }
            let mut dependencies = Dependencies::new(count as usize, Bounds::default());
            dependencies.link_all(&readers, &writers, Relation::Rw, Grounds::DATA);
            let pairs = readers
                .iter()
                .flat_map(|reader| writers.iter().map(move |(writer, _)| (reader, writer)));
            let pairs = pairs.filter(|(reader, writer)| reader != writer);
            let expected: BTreeSet<_> = pairs.map(|(a, b)| (a.0 as usize, b.0 as usize)).collect();
            assert_eq!(edges(&dependencies, Relation::Rw), expected, "seed {seed}");
            let most = PAIRS + 4 * (readers.len() + writers.len());
            assert!(dependencies.graph.edge_count() <= most, "seed {seed}: not linear");
        }
    }

    #[test]
    fn realtime_and_process_order_are_complete() {
        for seed in 0..100 {
            let history = TransactionSimulation {
                seed,
                transactions: 60,
                processes: 1 + seed as usize % 8,
                unknown: 0.1,
                workload: Workload::ListAppend,
                ..TransactionSimulation::default()
            }
            .run();
            let mut budget = WorkBudget::new(Bounds::default());
            let transactions = Transactions::of(&history, Form::ListAppend, &mut budget).unwrap();
            let transactions = transactions.expect("there is time");
            let counts = |id: OpId| transactions.outcome(id) != Outcome::Fail;
            let mut dependencies = Dependencies::new(transactions.list.len(), Bounds::default());
            dependencies.link_orders(&transactions, counts);
            let mut expected = BTreeSet::new();
            for one in transactions.ids().filter(|&id| counts(id)) {
                for two in transactions.ids().filter(|&id| counts(id)) {
                    let (a, b) = (history.operation(one), history.operation(two));
                    let ended = a.completed_at().filter(|_| a.outcome() == Outcome::Ok);
                    if ended.is_some_and(|ended| ended < b.invoked_at()) {
                        expected.insert((one.0 as usize, two.0 as usize));
                    }
                }
            }
            assert_eq!(edges(&dependencies, Relation::Realtime), expected, "seed {seed}");
            for (one, two) in edges(&dependencies, Relation::Process) {
                assert!(expected.contains(&(one, two)), "seed {seed}");
                assert_eq!(
                    transactions.list[one].process, transactions.list[two].process,
                    "seed {seed}"
                );
            }
            assert!(
                dependencies.graph.edge_count() <= 4 * transactions.list.len(),
                "seed {seed}: not linear"
            );
        }
    }
}
