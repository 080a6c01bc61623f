//! Finds the witness of a valid verdict: an order of the transactions that explains every read.
//!
//! An order that respects real time is sought first, without a graph ([`sweep`]).
//!
//! For lists the graph contains every dependency, so any topological order of it is a witness. For registers, reads
//! leave some writes unordered, so their order is searched for ([`arrangement`], [`polygraph`]). If none exists, the
//! history has no serial order even if its graph is acyclic (view serializability, Papadimitriou 1979), and a small
//! subset of transactions without an order is the proof. The problem is NP-complete, so the search is bounded.
//!
//! If snapshot isolation is enough, snapshots and commits are ordered in the same way. For lists, only unread
//! appends then leave a choice ([`overlaps`]).

mod arrangement;
pub(super) mod clauses;
mod footprint;
mod overlaps;
mod polygraph;
mod replay;
mod sweep;

use std::time::Instant;

use serde::{Serialize, Serializer};

use super::budget::WorkBudget;
use super::digraph::Link;
use super::digraph::topological;
use super::graph::Dependencies;
use super::prefilled::Prefilled;
use super::transaction::{Form, Step, Transactions};
use crate::history::OpId;
use crate::verdict::{AnomalyKind, Evidence, Relation, Shape};
use arrangement::{Parts, Tried, arrange};
use footprint::longest_reads;
use overlaps::Entangled;

/// An order of transactions that explains what they read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct TransactionOrder {
    /// What the order respects besides reads and writes: nothing, process order or real time.
    #[serde(serialize_with = "respected")]
    pub respects: Evidence,
    /// Whether each transaction appears twice, for its snapshot and for its commit. Otherwise the order is
    /// serial.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub snapshots: bool,
    /// The committed transactions, and the indeterminate ones whose writes were read, in order.
    pub order: Vec<OpId>,
}

impl TransactionOrder {
    /// A serial order that respects real time, if one is found without the dependency graph.
    pub(super) fn strict(
        transactions: &Transactions<'_>,
        prefilled: &Prefilled<'_>,
        budget: &mut WorkBudget,
    ) -> Option<TransactionOrder> {
        let order = sweep::order(transactions, prefilled, budget)?;
        replay::explains(transactions, prefilled, &order, false).then_some(TransactionOrder {
            respects: Evidence::Realtime,
            snapshots: false,
            order,
        })
    }

    /// Whether this order rules out anomalies of `kind`.
    pub(super) fn excludes(&self, kind: AnomalyKind) -> bool {
        match kind {
            AnomalyKind::Cycle(shape, evidence) => {
                evidence <= self.respects && !(self.snapshots && shape == Shape::G2Item)
            }
            _ => false,
        }
    }
}

fn respected<S: Serializer>(evidence: &Evidence, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(evidence.respected())
}

/// The result of a search for an order.
pub(super) enum Sought {
    /// An order that explains every read.
    Found(TransactionOrder),
    /// No order respects this evidence; these transactions alone prove it.
    Impossible(Evidence, Vec<OpId>),
    /// Undecided: an order may exist.
    Open,
    /// Undecidable: a transaction contradicts itself, or read a value that no transaction wrote.
    Unclear,
}

/// The inputs to a search for an order.
#[derive(Clone, Copy)]
pub(super) struct Seeker<'s, 'a> {
    pub(super) transactions: &'s Transactions<'a>,
    pub(super) graph: &'s Dependencies,
    pub(super) happened: &'s [bool],
    pub(super) prefilled: &'s Prefilled<'a>,
    pub(super) deadline: Option<Instant>,
    /// Whether an order of snapshots and commits is enough.
    pub(super) snapshots: bool,
    /// Whether writers of one key may overlap, as under prefix consistency.
    pub(super) allows_conflicts: bool,
}

/// Maximum number of transactions in a reported refutation.
const MOST_REPORTED: usize = 64;
/// A refutation of registers that needs more transactions than this is not reduced.
const MOST_REDUCED: usize = 16 * MOST_REPORTED;

impl Seeker<'_, '_> {
    /// Searches for an order consistent with the dependencies that need no more evidence than `respects`.
    ///
    /// Tries to prove that none exists only if `asked` is set.
    pub(super) fn seek(self, respects: Evidence, asked: bool) -> Sought {
        let permitted = |link: &Link| {
            link.grounds.evidence <= respects
                && !link.grounds.data_only
                && !(self.snapshots && link.grounds.least > Shape::GNonadjacent)
        };
        let all: Vec<bool> = self.happened.to_vec();
        let found = match self.transactions.form {
            Form::ListAppend if self.snapshots && asked => match overlaps::separate(self, permitted) {
                Ok(order) => Tried::Found(order),
                Err(Entangled::Always(these)) => return self.impossible(self.with_readers(&these), respects),
                Err(Entangled::Perhaps) => Tried::Open,
            },
            Form::ListAppend => self.topological(permitted).map_or(Tried::Open, Tried::Found),
            Form::RwRegister if self.topological(permitted).is_none() => Tried::Open,
            Form::RwRegister => arrange(self, &all, permitted, asked),
        };
        match found {
            Tried::Found(order)
                if replay::explains(self.transactions, self.prefilled, &order, self.snapshots) =>
            {
                Sought::Found(TransactionOrder {
                    respects,
                    snapshots: self.snapshots,
                    order,
                })
            }
            Tried::Nothing(_) if asked => self.impossible(all, respects),
            Tried::Found(_) | Tried::Open | Tried::Nothing(_) => Sought::Open,
            Tried::Unclear => Sought::Unclear,
        }
    }

    /// Searches for an order of snapshots and commits in which writers of one key may overlap.
    pub(super) fn seek_prefixes(mut self) -> Sought {
        (self.snapshots, self.allows_conflicts) = (true, true);
        let respects = Evidence::Data;
        match arrange(self, self.happened, |_| false, true) {
            Tried::Found(order) => Sought::Found(TransactionOrder {
                respects,
                snapshots: true,
                order,
            }),
            Tried::Nothing(needed) => {
                let these: Vec<OpId> = self
                    .transactions
                    .ids()
                    .filter(|id| needed[id.0 as usize])
                    .collect();
                let among = Some(self.with_readers(&these)).filter(|among| self.has_none(among, respects));
                self.impossible(among.unwrap_or_else(|| self.happened.to_vec()), respects)
            }
            Tried::Open => Sought::Open,
            Tried::Unclear => Sought::Unclear,
        }
    }

    /// The parts to be ordered.
    fn parts(self) -> Parts {
        Parts {
            transactions: self.graph.transactions,
            apart: self.snapshots,
        }
    }

    /// A topological order of the transactions, as close to invocation order as possible.
    fn topological(self, permitted: impl Fn(&Link) -> bool) -> Option<Vec<OpId>> {
        let (graph, parts) = (&self.graph.graph, self.parts());
        let place = |part: usize| match self.transactions.list.get(parts.vertex(part)) {
            Some(transaction) if !parts.apart => transaction.invoked,
            // A snapshot comes just before its commit, unless an edge prevents that.
            Some(transaction) => transaction.completed,
            // Relays come as early as possible.
            None => 0,
        };
        let permitted = &permitted;
        let successors = |part: usize| {
            let commit = (parts.apart && part < parts.transactions).then(|| parts.commit(part));
            let vertex = parts.vertex(part);
            let edges = graph
                .edges(vertex)
                .filter(move |(_, link)| permitted(link) && parts.from(vertex, link.relation) == part);
            edges
                .map(move |(to, link)| parts.to(to, link.relation))
                .chain(commit)
        };
        let order = topological(parts.of_all(graph.vertex_count()), successors, place)?;
        let vertices = order.into_iter().map(|part| parts.vertex(part));
        let happened = vertices.filter(|&vertex| self.happened.get(vertex) == Some(&true));
        Some(happened.map(|vertex| OpId(vertex as u32)).collect())
    }

    /// Finds a few transactions that have no order, using only their reads and process or real-time order.
    fn impossible(self, all: Vec<bool>, respects: Evidence) -> Sought {
        let none = |among: &[bool]| self.has_none(among, respects);
        let Some(needed) = self.refutation(&all, respects) else {
            return Sought::Open;
        };
        // Start from the transactions that the refutation names, if they suffice. For lists they may not, because the
        // order of appends may depend on other reads.
        let mut core = if none(&needed) { needed } else { all };
        let mut size = core.iter().filter(|&&there| there).count();
        if self.transactions.form == Form::RwRegister && size > MOST_REDUCED {
            return Sought::Open;
        }
        let mut step = size.div_ceil(2);
        while step > 0 {
            let there: Vec<usize> = (0..core.len()).filter(|&at| core[at]).collect();
            for part in there.chunks(step) {
                if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                    return Sought::Open;
                }
                let mut less = core.clone();
                for &at in part {
                    less[at] = false;
                }
                let now = less.iter().filter(|&&there| there).count();
                if now < size && none(&less) {
                    (core, size) = (less, now);
                }
            }
            step /= 2;
        }
        match size <= MOST_REPORTED {
            true => {
                // Report the weakest evidence under which these transactions still have no order.
                let least = Evidence::ALL
                    .into_iter()
                    .find(|&least| self.has_none(&core, least));
                let there = (0..core.len()).filter(|&at| core[at]);
                let core = there.map(|at| OpId(at as u32)).collect();
                Sought::Impossible(least.unwrap_or(respects), core)
            }
            false => Sought::Open,
        }
    }

    /// Whether these transactions provably have no order, using only their reads and process or real-time
    /// order.
    fn has_none(self, among: &[bool], respects: Evidence) -> bool {
        self.refutation(among, respects).is_some()
    }

    /// Like `has_none`, but returns the transactions that the proof needs.
    fn refutation(self, among: &[bool], respects: Evidence) -> Option<Vec<bool>> {
        let in_order = |link: &Link| {
            link.grounds.evidence <= respects
                && matches!(link.relation, Relation::Process | Relation::Realtime)
        };
        match arrange(self, among, in_order, true) {
            Tried::Nothing(needed) => Some(needed),
            Tried::Found(_) | Tried::Open | Tried::Unclear => None,
        }
    }

    /// Marks `these` and, for each key that they append to, the transaction with the longest read, which
    /// shows the order of the appends.
    fn with_readers(self, these: &[OpId]) -> Vec<bool> {
        let longest = longest_reads(self.transactions, self.happened);
        let mut among = vec![false; self.happened.len()];
        for &id in these {
            among[id.0 as usize] = true;
            for step in self.transactions.steps(id) {
                if let (Step::Write(_), Some((reader, _))) =
                    (step, longest[self.transactions.key_of(step) as usize])
                {
                    among[reader.0 as usize] = true;
                }
            }
        }
        among
    }
}
