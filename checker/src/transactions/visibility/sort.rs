//! Sorts the transactions into a commit order, depth first and from its end.
//!
//! A read is *open* while its reader is sorted and its writer is not. A write of that key that is sorted meanwhile lands
//! between the two, so it must not be visible to the read. If it is, an edge is added, and the read's writer goes first.
//! Only these constraints are ever listed, and a history that is close to its commit order has few of them.

use rustc_hash::FxHashMap;

use super::graph::{Contradiction, Graph, Reason, Stage, Via};
use crate::history::{OpId, Outcome};
use crate::transactions::budget::WorkBudget;
use crate::verdict::Visibility;

/// Each session gets its own entry in the clocks, if all clocks together then have at most this many.
const MOST_ENTRIES: usize = 1 << 27;
const MOST_SESSIONS: usize = 256;
/// Otherwise the sessions share this many entries.
const SHARED_WIDTH: usize = 16;

/// The transactions that took effect, in commit order, unless the graph has or gets a contradiction. Returns `None` if
/// time or memory ran out.
pub(super) fn sort(graph: &mut Graph<'_>, budget: &mut WorkBudget) -> Option<Option<Vec<OpId>>> {
    use Visibility::{Causal, MonotonicWrites, Transitive, WritesFollowReads};
    let (accesses, count) = (graph.accesses, graph.edges.len());
    let mut paths = match graph.rule {
        Transitive | Causal | MonotonicWrites | WritesFollowReads => Some(Paths::new(graph, budget)?),
        _ => None,
    };
    let (mut order, mut is_entered) = (Vec::with_capacity(count), vec![false; count]);
    // Each transaction on the path, with the number of its edges that were followed.
    let mut stack: Vec<(OpId, usize)> = Vec::new();
    // Readers are sorted only when a writer needs it, which keeps stale reads close to their writes.
    let latest_first = || (0..count as u32).rev().map(OpId);
    let mut roots = latest_first()
        .filter(|&id| !accesses.writes_of(id).is_empty())
        .chain(latest_first());
    while graph.contradictions.is_empty() {
        budget.goes_on(1).then_some(())?;
        let Some((id, followed)) = stack.last_mut() else {
            let Some(root) = roots.find(|id| !is_entered[id.0 as usize]) else {
                order.retain(|&id: &OpId| {
                    accesses.transactions.outcome(id) == Outcome::Ok || !graph.edges[id.0 as usize].is_empty()
                });
                order.reverse();
                return Some(Some(order));
            };
            stack.push((root, 0));
            continue;
        };
        let at = id.0 as usize;
        is_entered[at] = true;
        if let Some(&(_, to)) = graph.edges[at].get(*followed) {
            *followed += 1;
            if !is_entered[to.0 as usize] {
                stack.push((to, 0));
            } else if graph.ranks[to.0 as usize] == 0 {
                let cycle = stack
                    .iter()
                    .skip_while(|entry| entry.0 != to)
                    .map(|&(from, followed)| {
                        let (reason, to) = graph.edges[from.0 as usize][followed - 1];
                        (from, reason, to)
                    });
                graph.contradictions.push(Contradiction::Cycle(cycle.collect()));
            }
        } else if paths
            .as_mut()
            .is_none_or(|paths| paths.admit(graph, *id, order.len() as u32 + 1, budget))
        {
            order.push(*id);
            graph.ranks[at] = order.len() as u32;
            stack.pop();
        }
    }
    Some(None)
}

/// Finds the open reads to which a transaction is visible along a path.
struct Paths {
    /// The session of each committed transaction. Under a rule without sessions, each has its own.
    sessions: Vec<Option<u32>>,
    /// By transaction and session, the highest rank that it reaches there. If sessions share entries, or not every path
    /// counts, a clock can only rule a path out, and a search decides.
    clocks: Vec<u32>,
    width: usize,
    /// By key, the open reads, and some that have been closed since.
    open: Vec<Vec<u32>>,
    /// By session, the last read that the running search looks for.
    targets: Vec<Option<u32>>,
    /// By transaction and stage, whether the running search has been there.
    visited: Vec<[bool; 3]>,
}

impl Paths {
    fn new(graph: &Graph<'_>, budget: &mut WorkBudget) -> Option<Paths> {
        let transactions = graph.accesses.transactions;
        let mut numbers: FxHashMap<u64, u32> = FxHashMap::default();
        let sessions: Vec<Option<u32>> = (0..)
            .zip(&transactions.list)
            .map(|(id, transaction)| {
                let (session, next) = (
                    if graph.rule.has_sessions() {
                        transaction.process
                    } else {
                        id
                    },
                    numbers.len() as u32,
                );
                (transaction.outcome == Outcome::Ok).then(|| *numbers.entry(session).or_insert(next))
            })
            .collect();
        let count = sessions.len();
        let free = budget
            .bounds()
            .memory
            .map_or(u64::MAX, |limit| limit.saturating_sub(graph.bytes()));
        let entries = (free / 4).min(MOST_ENTRIES as u64) as usize;
        let fits = numbers.len() <= MOST_SESSIONS && numbers.len() * count <= entries;
        let width = if fits {
            numbers.len()
        } else {
            numbers.len().min(SHARED_WIDTH)
        };
        budget
            .holds(graph.bytes() + (4 * width * count) as u64)
            .then(|| Paths {
                sessions,
                clocks: vec![0; width * count],
                width,
                open: vec![Vec::new(); transactions.keys.len()],
                targets: vec![None; numbers.len()],
                visited: vec![[false; 3]; count],
            })
    }

    /// The index in `clocks` of the entry that one transaction has for the session of another.
    fn entry(&self, of: OpId, other: OpId) -> Option<usize> {
        Some(of.0 as usize * self.width + self.sessions[other.0 as usize]? as usize % self.width)
    }

    /// Whether a transaction whose successors are sorted can take `rank`. If not, the graph gets the reason.
    fn admit(&mut self, graph: &mut Graph<'_>, id: OpId, rank: u32, budget: &mut WorkBudget) -> bool {
        let (accesses, width) = (graph.accesses, self.width);
        let clock = |id: OpId| id.0 as usize * width..(id.0 as usize + 1) * width;
        for &(reason, to) in &graph.edges[id.0 as usize] {
            if matches!(reason, Reason::Session(_) | Reason::Read(_)) {
                let [own, other] = self
                    .clocks
                    .get_disjoint_mut([clock(id), clock(to)])
                    .expect("no edge is a loop");
                own.iter_mut()
                    .zip(other)
                    .for_each(|(own, other)| *own = (*own).max(*other));
            }
        }
        let mut is_free = true;
        for &(key, write) in accesses.writes_of(id) {
            let writer = |read: u32| {
                accesses.reads[read as usize]
                    .version
                    .map(|write| accesses.writer(write))
            };
            self.open[key as usize]
                .retain(|&read| writer(read).is_none_or(|by| graph.ranks[by.0 as usize] == 0));
            budget.goes_on(self.open[key as usize].len());
            let mut reached = self.open[key as usize].iter().copied().filter(|&read| {
                let reader = accesses.reads[read as usize].by;
                writer(read) != Some(id)
                    && self
                        .entry(id, reader)
                        .is_some_and(|entry| self.clocks[entry] >= graph.ranks[reader.0 as usize])
            });
            let found = if graph.rule.is_atomic() && width == self.targets.len() {
                reached.next()
            } else {
                let reached: Vec<u32> = reached.collect();
                self.search(graph, id, &reached, budget)
            };
            if let Some(read) = found {
                graph.demand(write, accesses.reads[read as usize], Via::Path);
                is_free = false;
            }
        }
        if let Some(entry) = self.entry(id, id).filter(|_| is_free) {
            self.clocks[entry] = rank;
            for (number, read) in accesses.reads_of(id) {
                self.open[read.key as usize].push(number);
            }
        }
        is_free
    }

    /// One of `reads` to which `start` is visible. The search ends as soon as it enters the session of one in time.
    fn search(
        &mut self,
        graph: &Graph<'_>,
        start: OpId,
        reads: &[u32],
        budget: &mut WorkBudget,
    ) -> Option<u32> {
        let reader = |read: u32| graph.accesses.reads[read as usize].by;
        let session = |id: OpId| self.sessions[id.0 as usize].map(|session| session as usize);
        let lowest = reads
            .iter()
            .map(|&read| graph.ranks[reader(read).0 as usize])
            .min()?;
        for &read in reads {
            let target = &mut self.targets[session(reader(read))?];
            *target = Some(read).max(*target);
        }
        let (mut queue, mut next, mut found) = (vec![(start, Stage::Start)], 0, None);
        while let Some(&(from, stage)) = queue.get(next).filter(|_| found.is_none()) {
            next += 1;
            for &(reason, to) in graph.edges[from.0 as usize]
                .iter()
                .filter(|edge| graph.ranks[edge.1.0 as usize] >= lowest)
            {
                let Some(stage) = stage.after(reason, graph.rule) else {
                    continue;
                };
                let target = session(to).and_then(|session| self.targets[session]);
                found = found.or(target.filter(|&target| {
                    stage == Stage::Visible
                        && match reason {
                            Reason::Read(seen) if !graph.rule.is_atomic() => seen <= target,
                            _ => to <= reader(target),
                        }
                }));
                if !std::mem::replace(&mut self.visited[to.0 as usize][stage as usize], true) {
                    queue.push((to, stage));
                }
            }
        }
        budget.goes_on(queue.len());
        for (id, _) in queue {
            self.visited[id.0 as usize] = [false; 3];
        }
        for &read in reads {
            self.targets[session(reader(read))?] = None;
        }
        found
    }
}
