//! The constraints on a commit order.

use rustc_hash::FxHashMap;

use super::accesses::{Accesses, Read};
use crate::history::{NEVER, OpId, Outcome};
use crate::transactions::budget::WorkBudget;
use crate::transactions::transaction::WriteId;
use crate::verdict::Visibility;

/// Why one transaction commits before another.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    /// One session ran both. They share this key, unless it is [`NEVER`].
    Session(u32),
    /// The read of this number, by the second, shows a write of the first.
    Read(u32),
    /// The read of this number shows the order of their appends.
    List(u32),
    /// The [`Demand`] of this number: the read returned a write of the second.
    Demand(u32),
}

/// A read, and a write of its key that is visible to it.
#[derive(Clone, Copy)]
pub(super) struct Demand {
    pub(super) write: WriteId,
    pub(super) read: Read,
    pub(super) via: Via,
}

/// How a write became visible.
#[derive(Clone, Copy)]
pub(super) enum Via {
    /// Its session is the reader's, or the read itself shows its transaction.
    Direct,
    /// The read of this number, in the reader's session, shows its transaction.
    Read(u32),
    /// A path that [`Stage`] accepts.
    Path,
}

/// An edge with its source and its target.
pub(super) type Edge = (OpId, Reason, OpId);

pub(super) enum Contradiction {
    /// The read lacks the write in every commit order.
    Missed(Demand),
    /// Exactly these edges.
    Reversed(Vec<Edge>),
    /// A cycle, which may have shortcuts.
    Cycle(Vec<Edge>),
}

/// The state of an automaton that accepts the paths along which a write becomes visible.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Stage {
    Start,
    /// The path has reached a transaction whose writes depend on that write.
    Dependent,
    Visible,
}

impl Stage {
    pub(super) fn after(self, reason: Reason, rule: Visibility) -> Option<Stage> {
        match (self, reason, rule) {
            (_, Reason::List(_) | Reason::Demand(_), _)
            | (Stage::Start | Stage::Visible, Reason::Read(_), Visibility::MonotonicWrites)
            | (Stage::Start, Reason::Session(_), Visibility::WritesFollowReads) => None,
            (Stage::Start, ..) | (Stage::Dependent, Reason::Session(_), _) if !rule.is_atomic() => {
                Some(Stage::Dependent)
            }
            _ => Some(Stage::Visible),
        }
    }
}

pub(super) struct Graph<'a> {
    pub(super) accesses: &'a Accesses<'a>,
    pub(super) rule: Visibility,
    /// Whether each session has its own order of the writes. The graph then has only read edges and session edges.
    has_own_orders: bool,
    /// The edges that leave each transaction.
    pub(super) edges: Vec<Vec<(Reason, OpId)>>,
    edge_count: usize,
    pub(super) demands: Vec<Demand>,
    pub(super) contradictions: Vec<Contradiction>,
    /// Each transaction's place in the commit order, counted from 1 at its end; 0 until it is sorted.
    pub(super) ranks: Vec<u32>,
}

/// The latest accesses of one session to one key.
#[derive(Default)]
struct Latest {
    transaction: Option<OpId>,
    write: Option<WriteId>,
    read: Option<u32>,
}

impl<'a> Graph<'a> {
    /// Adds all constraints but those of [`Via::Path`]. Returns `None` if time or memory ran out.
    pub(super) fn of(
        accesses: &'a Accesses<'a>,
        rule: Visibility,
        has_own_orders: bool,
        budget: &mut WorkBudget,
    ) -> Option<Self> {
        let transactions = accesses.transactions;
        let mut graph = Graph {
            accesses,
            rule,
            has_own_orders,
            edges: vec![Vec::new(); transactions.list.len()],
            edge_count: 0,
            demands: Vec::new(),
            contradictions: Vec::new(),
            ranks: vec![0; transactions.list.len()],
        };
        let mut sessions: FxHashMap<u64, OpId> = FxHashMap::default();
        let (mut keys, mut first_reads) = Default::default();
        for id in transactions
            .ids()
            .filter(|&id| transactions.outcome(id) != Outcome::Fail)
        {
            let (process, before) = (transactions.get(id).process, graph.edge_count);
            for (number, read) in accesses.reads_of(id) {
                for &source in accesses.sources(read) {
                    graph.link(accesses.writer(source), Reason::Read(number), id);
                }
            }
            if rule.has_sessions() && !rule.is_per_key() {
                let previous = match transactions.outcome(id) {
                    Outcome::Ok => sessions.insert(process, id),
                    _ => sessions.get(&process).copied(),
                };
                graph.link(previous.unwrap_or(id), Reason::Session(NEVER), id);
            }
            if rule.has_sessions() && rule != Visibility::Causal {
                graph.add_session(id, &mut keys, &mut first_reads);
            }
            if matches!(
                rule,
                Visibility::MonotonicAtomic | Visibility::ReadAtomic | Visibility::SessionReadAtomic
            ) {
                graph.add_atomic(id);
            }
            (budget.goes_on(1 + graph.edge_count - before) && budget.holds(graph.bytes())).then_some(())?;
        }
        if has_own_orders {
            return Some(graph);
        }
        for &(write, read) in accesses
            .own_misses
            .iter()
            .filter(|_| rule == Visibility::ReadYourWrites)
        {
            graph.demand(write, read, Via::Direct);
        }
        graph.add_lists();
        Some(graph)
    }

    /// Approximate memory use, with the transactions and their accesses.
    pub(super) fn bytes(&self) -> u64 {
        let edges = 2 * self.edge_count * size_of::<(Reason, OpId)>() + size_of_val(&*self.edges);
        let demands = size_of_val(&*self.demands) + size_of_val(&*self.contradictions);
        2 * self.accesses.transactions.bytes() + (edges + demands) as u64
    }

    fn link(&mut self, from: OpId, reason: Reason, to: OpId) {
        if from != to {
            self.edges[from.0 as usize].push((reason, to));
            self.edge_count += 1;
        }
    }

    /// Requires that `read` is not older than `write`.
    pub(super) fn demand(&mut self, write: WriteId, read: Read, via: Via) {
        let (accesses, demand) = (self.accesses, Demand { write, read, via });
        if accesses.lacks(read, write) {
            self.contradictions.push(Contradiction::Missed(demand));
        } else if let Some(newer) = read
            .version
            .filter(|&newer| newer != write && !accesses.are_lists())
        {
            let reason = self.reason(demand);
            self.link(accesses.writer(write), reason, accesses.writer(newer));
        }
    }

    pub(super) fn reason(&mut self, demand: Demand) -> Reason {
        self.demands.push(demand);
        Reason::Demand(self.demands.len() as u32 - 1)
    }

    /// Makes the other writes of the transactions that `reader` read from visible to it.
    fn add_atomic(&mut self, reader: OpId) {
        let accesses = self.accesses;
        let (mut reads, mut writers) = (Vec::new(), Vec::new());
        for (number, read) in accesses.reads_of(reader) {
            reads.push((read.key, number));
            writers.extend(
                accesses
                    .sources(read)
                    .iter()
                    .map(|&write| (accesses.writer(write).0, number)),
            );
        }
        reads.sort_unstable();
        writers.sort_unstable();
        writers.dedup_by_key(|writer| writer.0);
        for (writer, seen) in writers {
            // Intersect two sorted lists by skipping, so that the shorter one bounds the cost.
            let (mut reads, mut writes) = (&reads[..], accesses.writes_of(OpId(writer)));
            while let (Some(&(key, number)), Some(&(written, write))) = (reads.first(), writes.first()) {
                if key != written {
                    reads = &reads[reads.partition_point(|read| read.0 < written)..];
                    writes = &writes[writes.partition_point(|write| write.0 < key)..];
                    continue;
                }
                if self.rule.is_atomic() || seen < number {
                    self.demand(write, accesses.reads[number as usize], Via::Read(seen));
                }
                reads = &reads[1..];
            }
        }
    }

    /// Compares a transaction with its session's latest accesses to its keys. `first_reads` has each session's first
    /// read from each transaction.
    fn add_session(
        &mut self,
        id: OpId,
        keys: &mut FxHashMap<(u64, u32), Latest>,
        first_reads: &mut FxHashMap<(u64, OpId), u32>,
    ) {
        let (accesses, transaction) = (self.accesses, self.accesses.transactions.get(id));
        let has_common_order = !self.has_own_orders;
        for (number, &read) in accesses.reads_of(id).filter(|_| has_common_order) {
            let latest = keys.entry((transaction.process, read.key)).or_default();
            let previous = latest.read.replace(number).and_then(|previous| {
                let write = accesses.reads[previous as usize].version?;
                Some(Demand {
                    write,
                    read,
                    via: Via::Read(previous),
                })
            });
            match (self.rule, latest.write, previous) {
                (Visibility::ReadYourWrites | Visibility::SessionReadAtomic, Some(write), _) => {
                    self.demand(write, read, Via::Direct);
                }
                (Visibility::MonotonicReads, _, Some(Demand { write, via, .. })) => {
                    self.demand(write, read, via);
                }
                (.., Some(demand)) => self.add_reversal(demand, first_reads),
                _ => {}
            }
            for &source in accesses
                .sources(&read)
                .iter()
                .filter(|_| self.rule == Visibility::WritesFollowReads)
            {
                first_reads
                    .entry((transaction.process, accesses.writer(source)))
                    .or_insert(number);
            }
        }
        for step in accesses.transactions.steps(id) {
            let key = accesses.transactions.key_of(step);
            let latest = keys.entry((transaction.process, key)).or_default();
            if self.rule.is_per_key() {
                self.link(latest.transaction.unwrap_or(id), Reason::Session(key), id);
            }
            if transaction.outcome == Outcome::Ok {
                (latest.transaction, latest.write) = (Some(id), accesses.write_of(id, key).or(latest.write));
            }
        }
    }

    /// Reports two consecutive reads of a key that return a write, and then one that it depends on.
    fn add_reversal(&mut self, demand: Demand, first_reads: &FxHashMap<(u64, OpId), u32>) {
        let (accesses, transactions) = (self.accesses, self.accesses.transactions);
        let Some(old) = demand.read.version.map(|write| accesses.writer(write)) else {
            return;
        };
        let (new, session) = (accesses.writer(demand.write), Reason::Session(NEVER));
        let process = transactions.get(new).process;
        let is_earlier =
            old < new && transactions.get(old).process == process && transactions.outcome(old) == Outcome::Ok;
        let read = first_reads
            .get(&(process, old))
            .map(|&number| (number, accesses.reads[number as usize].by));
        let mut edges = match read {
            Some((number, by)) if by <= new && old != new => {
                vec![(old, Reason::Read(number), by), (by, session, new)]
            }
            _ if is_earlier && self.rule == Visibility::MonotonicWrites => vec![(old, session, new)],
            _ => return,
        };
        edges.retain(|(from, _, to)| from != to);
        edges.insert(0, (new, self.reason(demand), old));
        self.contradictions.push(Contradiction::Reversed(edges));
    }

    /// Orders the appends of each list as they were read, and the unread ones after them.
    fn add_lists(&mut self) {
        let accesses = self.accesses;
        for (id, write) in (0..).map(WriteId).zip(&accesses.transactions.writes) {
            let ((list, longest), place) = (
                &accesses.lists[write.key as usize],
                accesses.places[id.0 as usize],
            );
            let Some(&before) = list[..list.len().min(place as usize)].last() else {
                continue;
            };
            self.link(accesses.writer(before), Reason::List(*longest), write.by);
            if place == NEVER && accesses.writer(before) == write.by {
                self.demand(id, accesses.reads[*longest as usize], Via::Direct);
            }
        }
    }
}
