//! Checks the read-your-writes and monotonic-reads guarantees, under which each session may see the writes of a key in
//! its own order.
//!
//! A session's order must preserve the order in which each process wrote. A version becomes *outdated* for a session
//! when the session reads it and then writes the key (read your writes), or then reads another version (monotonic
//! reads). The session must not read an outdated version again, or an earlier version from the same writer. A list must
//! contain every element that the session has appended (read your writes) or read (monotonic reads).

use rustc_hash::FxHashMap;

use super::accesses::{Accesses, Read};
use super::graph::{Contradiction, Demand, Graph, Reason, Via};
use crate::history::{OpId, Outcome};
use crate::transactions::budget::WorkBudget;
use crate::transactions::transaction::{Step, WriteId};
use crate::verdict::Visibility;

/// What one session has written and read of one key. Reads are stored as indexes into `Accesses::reads`.
#[derive(Default)]
struct View {
    /// The session's latest write to a register, or all of its appends to a list. Used only for read-your-writes.
    written: Vec<WriteId>,
    /// The reads whose versions the session has not yet replaced by a write or by reading another version. Under
    /// monotonic-reads, this holds only the latest read.
    current: Vec<u32>,
}

struct Sessions<'g, 'a> {
    graph: &'g mut Graph<'a>,
    accesses: &'a Accesses<'a>,
    /// Maps (session, version) to a read in which the session saw that version. It holds only outdated versions: those
    /// that the session has since moved past, by writing the key or by reading another version, and must not read
    /// again.
    outdated: FxHashMap<(u64, WriteId), u32>,
    /// Maps (session, key, writing process) to the latest version by that process that `outdated` holds for the
    /// session.
    newest: FxHashMap<(u64, u32, u64), WriteId>,
    /// For each append, the last read whose list contained it.
    shown_by: Vec<Option<u32>>,
}

/// Checks `graph.rule`, and adds each violation to `graph.contradictions`. Returns `None` if time or memory ran out.
pub(super) fn check(graph: &mut Graph<'_>, budget: &mut WorkBudget) -> Option<()> {
    let (accesses, transactions) = (graph.accesses, graph.accesses.transactions);
    let follows_writes = graph.rule == Visibility::ReadYourWrites;
    for &(write, read) in accesses.own_misses.iter().filter(|_| follows_writes) {
        let via = Via::Direct;
        graph
            .contradictions
            .push(Contradiction::Missed(Demand { write, read, via }));
    }
    let mut views = FxHashMap::<(u64, u32), View>::default();
    let mut sessions = Sessions {
        graph,
        accesses,
        outdated: FxHashMap::default(),
        newest: FxHashMap::default(),
        shown_by: vec![None; transactions.writes.len()],
    };
    for id in transactions
        .ids()
        .filter(|&id| transactions.outcome(id) == Outcome::Ok)
    {
        let process = sessions.process(id);
        for (number, &read) in accesses.reads_of(id) {
            budget.goes_on(1 + accesses.sources(&read).len()).then_some(())?;
            let view = views.entry((process, read.key)).or_default();
            let previous = if follows_writes { None } else { view.current.pop() };
            view.current.push(number);
            let (visible, via) = match previous {
                Some(previous) => (
                    accesses.sources(&accesses.reads[previous as usize]),
                    Via::Read(previous),
                ),
                None => (&view.written[..], Via::Direct),
            };
            let found = match visible.last() {
                _ if accesses.are_lists() => sessions.missed_append(number, visible, via),
                Some(&write) if Some(write) != read.version => {
                    previous
                        .into_iter()
                        .for_each(|previous| sessions.outdate(previous));
                    sessions.return_to_older(Demand { write, read, via })
                }
                _ => None,
            };
            sessions.graph.contradictions.extend(found);
        }
        for step in transactions.steps(id).filter(|_| follows_writes) {
            let Step::Write(write) = step else { continue };
            let view = views.entry((process, transactions.key_of(step))).or_default();
            if !accesses.are_lists() {
                view.written.clear();
                view.current.drain(..).for_each(|read| sessions.outdate(read));
            }
            view.written.push(write);
        }
        let entries = views.len() + sessions.outdated.len() + sessions.newest.len();
        budget
            .holds(sessions.graph.bytes() + 64 * entries as u64)
            .then_some(())?;
    }
    Some(())
}

impl Sessions<'_, '_> {
    fn process(&self, id: OpId) -> u64 {
        self.accesses.transactions.get(id).process
    }

    fn outdate(&mut self, number: u32) {
        let Read { by, key, version, .. } = self.accesses.reads[number as usize];
        let Some(version) = version else { return };
        let (session, writer) = (self.process(by), self.process(self.accesses.writer(version)));
        self.outdated.insert((session, version), number);
        let newest = self.newest.entry((session, key, writer)).or_insert(version);
        *newest = version.max(*newest);
    }

    fn missed_append(&mut self, number: u32, visible: &[WriteId], via: Via) -> Option<Contradiction> {
        let read = self.accesses.reads[number as usize];
        for write in self.accesses.sources(&read) {
            self.shown_by[write.0 as usize] = Some(number);
        }
        let is_missed = |&&write: &&WriteId| {
            self.shown_by[write.0 as usize] != Some(number) && self.accesses.writer(write) != read.by
        };
        let write = *visible.iter().find(is_missed)?;
        Some(Contradiction::Missed(Demand { write, read, via }))
    }

    /// Returns a contradiction if a register read returned an older version than the write that `demand` requires it to
    /// see.
    fn return_to_older(&mut self, demand: Demand) -> Option<Contradiction> {
        let (accesses, read) = (self.accesses, demand.read);
        let Some(version) = read.version else {
            return Some(Contradiction::Missed(demand));
        };
        let (old, new) = (accesses.writer(version), accesses.writer(demand.write));
        let (session, writer, next) = (
            self.process(read.by),
            self.process(old),
            Reason::Session(read.key),
        );
        let is_ordered = accesses.transactions.outcome(old) == Outcome::Ok;
        let mut edges = if is_ordered && old < new && self.process(new) == writer {
            vec![(old, next, new)]
        } else {
            let newest = self.newest.get(&(session, read.key, writer)).copied();
            let seen = newest
                .filter(|&newest| is_ordered && version < newest)
                .unwrap_or(version);
            let number = *self.outdated.get(&(session, seen))?;
            let (between, reader) = (accesses.writer(seen), accesses.reads[number as usize].by);
            let mut edges = vec![(old, next, between)];
            match demand.via {
                Via::Read(previous) => {
                    let (read, via) = (accesses.reads[previous as usize], Via::Read(number));
                    edges.push((
                        between,
                        self.graph.reason(Demand {
                            write: seen,
                            read,
                            via,
                        }),
                        new,
                    ));
                }
                _ => edges.extend([(between, Reason::Read(number), reader), (reader, next, new)]),
            }
            edges
        };
        edges.retain(|(from, _, to)| from != to);
        edges.insert(0, (new, self.graph.reason(demand), old));
        Some(Contradiction::Reversed(edges))
    }
}
