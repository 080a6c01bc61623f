//! Finds the witness of a valid verdict: an order of the transactions that explains every read.
//!
//! An order that respects real time is sought first, without a graph ([`sweep`]).
//!
//! Of lists the dependency graph is complete, and any topological order of it will do. Of registers it is not:
//! the order of writes that no read relates is searched for ([`arrangement`], [`polygraph`]). If there is none, no order
//! explains the history, whatever its graph says (view serializability, Papadimitriou 1979), and a few transactions of
//! which that is so are the proof. The question is NP-complete, so the search is bounded.
//!
//! Where snapshots are enough, the snapshots and commits of the transactions are put in order in the same way.
//! Of lists, only appends that nobody read leave a choice then ([`overlaps`]).

mod arrangement;
mod clauses;
mod footprint;
mod overlaps;
mod polygraph;
mod replay;
mod sweep;

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Instant;

use serde::{Serialize, Serializer};

use super::budget::Pace;
use super::digraph::Link;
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
    /// Whether nothing comes after what began when it had ended: of one process, or of all.
    #[serde(serialize_with = "respected")]
    pub respects: Evidence,
    /// Whether each transaction is there twice: when it takes the snapshot that it reads, and when it commits. Otherwise
    /// they come one after the other.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub snapshots: bool,
    /// All that happened, and of unknown outcome those of which something was seen.
    pub order: Vec<OpId>,
}

impl TransactionOrder {
    /// A serial order that respects real time, if one is found without the dependency graph.
    pub(super) fn strict(
        transactions: &Transactions<'_>,
        prefilled: &Prefilled<'_>,
        pace: &mut Pace,
    ) -> Option<TransactionOrder> {
        let order = sweep::order(transactions, prefilled, pace)?;
        replay::explains(transactions, prefilled, &order, false).then_some(TransactionOrder {
            respects: Evidence::Realtime,
            snapshots: false,
            order,
        })
    }

    /// Whether there can be no such anomaly where there is this order.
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

/// What became of a search for an order.
pub(super) enum Sought {
    /// It explains every read.
    Found(TransactionOrder),
    /// There is none that respects so much; these transactions alone show it.
    Impossible(Evidence, Vec<OpId>),
    /// There may be one.
    Open,
    /// It cannot be told: some transaction contradicts itself, or read what none of the history wrote.
    Unclear,
}

/// What is looked at.
#[derive(Clone, Copy)]
pub(super) struct Seeker<'s, 'a> {
    pub(super) transactions: &'s Transactions<'a>,
    pub(super) graph: &'s Dependencies,
    pub(super) happened: &'s [bool],
    pub(super) prefilled: &'s Prefilled<'a>,
    pub(super) deadline: Option<Instant>,
    /// Whether an order of snapshots and commits is enough.
    pub(super) snapshots: bool,
}

/// Beyond this many transactions an impossible order is not made small enough to be told.
const MOST_TOLD: usize = 64;
/// A refutation of registers that needs more transactions than this is not reduced.
const MOST_REDUCED: usize = 16 * MOST_TOLD;

impl Seeker<'_, '_> {
    /// Looks for an order that contradicts none of the dependencies that rest on such evidence.
    ///
    /// Whether there certainly is none is looked into only if that is asked for.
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

    /// What an order is looked for of.
    fn parts(self) -> Parts {
        Parts {
            transactions: self.graph.transactions,
            apart: self.snapshots,
        }
    }

    /// The transactions so that all edges lead forwards, those invoked first as early as that allows.
    fn topological(self, permitted: impl Fn(&Link) -> bool) -> Option<Vec<OpId>> {
        let (graph, parts) = (&self.graph.graph, self.parts());
        let mut waits = vec![0u32; parts.of_all(graph.vertex_count())];
        for (_, to, link) in graph.all_edges().filter(|(.., link)| permitted(link)) {
            waits[parts.to(to, link.relation)] += 1;
        }
        if parts.apart {
            (0..parts.transactions).for_each(|snapshot| waits[parts.commit(snapshot)] += 1);
        }
        let place = |part: usize| {
            let transaction = self.transactions.list.get(parts.vertex(part));
            match transaction {
                // A snapshot comes just before its commit, unless something is in the way.
                Some(transaction) if !parts.apart => (transaction.invoked, part),
                Some(transaction) => (transaction.completed, part),
                // Relays stand for nothing and come at once.
                None => (0, part),
            }
        };
        let free = (0..waits.len()).filter(|&at| waits[at] == 0);
        let mut next: BinaryHeap<Reverse<(u32, usize)>> = free.map(|at| Reverse(place(at))).collect();
        let (mut order, mut met) = (Vec::with_capacity(parts.of_transactions()), 0);
        while let Some(Reverse((_, part))) = next.pop() {
            met += 1;
            let vertex = parts.vertex(part);
            if self.happened.get(vertex) == Some(&true) {
                order.push(OpId(vertex as u32));
            }
            let mut pass = |to: usize| {
                waits[to] -= 1;
                if waits[to] == 0 {
                    next.push(Reverse(place(to)));
                }
            };
            if parts.apart && part < parts.transactions {
                pass(parts.commit(part));
            }
            for (to, link) in graph.edges(vertex) {
                if permitted(&link) && parts.from(vertex, link.relation) == part {
                    pass(parts.to(to, link.relation));
                }
            }
        }
        (met == waits.len()).then_some(order)
    }

    /// A few of the transactions that no order explains, by what they read and the order of processes or of time
    /// alone.
    fn impossible(self, all: Vec<bool>, respects: Evidence) -> Sought {
        let none = |among: &[bool]| self.has_none(among, respects);
        let Some(needed) = self.refutation(&all, respects) else {
            return Sought::Open;
        };
        // Of lists, the order of appends may rest on reads that the refutation does not name.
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
        match size <= MOST_TOLD {
            true => {
                // It may not even take that much.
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

    /// Whether no order of these explains what they read, by the order of processes or of time alone.
    fn has_none(self, among: &[bool], respects: Evidence) -> bool {
        self.refutation(among, respects).is_some()
    }

    /// If that is so, the transactions that it takes to show it.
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

    /// Some transactions on lists, and for each key that they append to whoever read most of it: that shows their order.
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
