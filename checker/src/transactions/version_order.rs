//! The known order of each register's versions.

use petgraph::Directed;
use petgraph::algo::{astar, kosaraju_scc};
use petgraph::graph::Graph;
use rayon::prelude::*;
use rustc_hash::FxHashMap;

use super::budget::WorkBudget;
use super::transaction::WriteId;
use crate::history::{NEVER, OpId};

/// Two versions of one key of which one came before the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Order {
    pub(super) before: Version,
    pub(super) after: WriteId,
    pub(super) because: Because,
    /// The two transactions that show it: the first touched the earlier version, the second the later one.
    pub(super) shown_by: (OpId, OpId),
}

/// Why one version came before another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Because {
    /// The earlier version is the initial one.
    Initial,
    /// A transaction read the earlier version and then wrote the later one.
    ReadThenWritten,
    /// One process touched the earlier version and then the later one.
    Process,
    /// A transaction that touched the earlier version ended before one that touched the later version began.
    Realtime,
}

/// The first and the last version of one key that one transaction read or wrote.
#[derive(Clone, Copy, Debug)]
pub(super) struct Touch {
    pub(super) by: OpId,
    pub(super) process: u64,
    pub(super) invoked: u32,
    pub(super) completed: u32,
    /// The version that the transaction read first or, failing that, the one that it wrote.
    pub(super) first: Version,
    /// The version that the transaction wrote last or, failing that, the one that it read.
    pub(super) last: Version,
}

/// All known orderings of versions.
#[derive(Debug, Default)]
pub(super) struct Orders {
    all: Vec<Order>,
}

impl Orders {
    pub(super) fn add(&mut self, order: Order) {
        self.all.push(order);
    }

    pub(super) fn all(&self) -> &[Order] {
        &self.all
    }

    /// Adds the orderings that follow if each key on its own respects process order or real time. If the
    /// assumption is `given` and creates a cycle for a key, that key's orderings are dropped, and the key is
    /// returned with the cycle. Stops early at a time or memory limit.
    pub(super) fn assume(
        &mut self,
        because: Because,
        touches: &[Vec<Touch>],
        given: bool,
        budget: &mut WorkBudget,
    ) -> Vec<(u32, Vec<Order>)> {
        let mut cyclic = Vec::new();
        let mut known: FxHashMap<u32, Vec<Order>> = FxHashMap::default();
        if given {
            let key_of: FxHashMap<WriteId, u32> = touches
                .iter()
                .zip(0u32..)
                .flat_map(|(touches, key)| touches.iter().map(move |touch| (touch.last, key)))
                .filter_map(|(version, key)| written(version).map(|write| (write, key)))
                .collect();
            for order in &self.all {
                if let Some(&key) = key_of.get(&order.after) {
                    known.entry(key).or_default().push(*order);
                }
            }
        }
        for (touches, key) in touches.iter().zip(0u32..) {
            let mut found = match because {
                Because::Realtime => in_real_time(touches, self.bytes(), budget),
                _ => in_processes(touches),
            };
            if !budget.goes_on(touches.len()) || !budget.holds(self.bytes() + bytes_of(found.len())) {
                break;
            }
            if given {
                let before = known.remove(&key).unwrap_or_default();
                if let Some(cycle) = cycle(before.iter().chain(&found)) {
                    cyclic.push((key, cycle));
                    continue;
                }
            }
            // Many transactions touch the same version.
            found.sort_by_key(|order| (order.before, order.after));
            found.dedup_by_key(|order| (order.before, order.after));
            self.all.extend(found);
        }
        cyclic
    }

    /// Approximate memory use, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        bytes_of(self.all.len())
    }

    /// Sorts and deduplicates the orderings for lookup.
    pub(super) fn sort(&mut self) {
        self.all
            .par_sort_unstable_by_key(|order| (order.before, order.because, order.after, order.shown_by));
        self.all
            .dedup_by_key(|order| (order.before, order.because, order.after));
    }

    /// The orderings, grouped by earlier version and reason.
    pub(super) fn groups(&self) -> impl Iterator<Item = &[Order]> {
        self.all
            .chunk_by(|one, two| (one.before, one.because) == (two.before, two.because))
    }

    /// The most certain reason why a version came before a write.
    pub(super) fn between(&self, before: Version, after: WriteId) -> Option<Order> {
        let first = self.all.partition_point(|order| order.before < before);
        let mut later = self.all[first..]
            .iter()
            .take_while(|order| order.before == before);
        later.find(|order| order.after == after).copied()
    }
}

impl Because {
    /// The assumption, phrased to follow "if".
    pub(super) fn assumption(self) -> &'static str {
        match self {
            Because::Initial => "the initial value is the first",
            Because::ReadThenWritten => "writes follow reads",
            Because::Process => "the key is sequentially consistent",
            Because::Realtime => "the key is linearizable",
        }
    }
}

/// The memory for this many orders. It is doubled, because a growing vector may have twice the capacity that it needs.
fn bytes_of(orders: usize) -> u64 {
    (orders * 2 * size_of::<Order>()) as u64
}

fn written(version: Version) -> Option<WriteId> {
    match version {
        Version::Initial(_) | Version::Late(_) => None,
        Version::Written(write) => Some(write),
    }
}

fn order(earlier: &Touch, later: &Touch, because: Because) -> Option<Order> {
    let after = written(later.first)?;
    (earlier.last != later.first && written(earlier.last).is_some()).then_some(Order {
        before: earlier.last,
        after,
        because,
        shown_by: (earlier.by, later.by),
    })
}

/// Finds two touches of a key of which the earlier wrote or saw a written version, and the later read the
/// initial one.
pub(super) fn forgotten(touches: &[Touch], because: Because) -> Option<(Touch, Touch)> {
    let knew = |touch: &&Touch| written(touch.last).is_some() && touch.completed != NEVER;
    let later = touches.iter().filter(|touch| written(touch.first).is_none());
    match because {
        Because::Realtime => {
            let first = touches.iter().filter(knew).min_by_key(|touch| touch.completed)?;
            let mut later = later;
            let later = later.find(|later| later.by != first.by && first.completed < later.invoked)?;
            Some((*first, *later))
        }
        _ => {
            let mut first: FxHashMap<u64, &Touch> = FxHashMap::default();
            for touch in touches.iter().filter(knew) {
                let known = first.entry(touch.process).or_insert(touch);
                *known = if touch.by < known.by { touch } else { *known };
            }
            later.into_iter().find_map(|later| {
                let first = first.get(&later.process).filter(|first| first.by < later.by)?;
                Some((**first, *later))
            })
        }
    }
}

fn in_processes(touches: &[Touch]) -> Vec<Order> {
    let mut sorted: Vec<&Touch> = touches.iter().collect();
    // History order gives process order, even at equal timestamps.
    sorted.sort_by_key(|touch| (touch.process, touch.by));
    let pairs = sorted
        .windows(2)
        .filter(|pair| pair[0].process == pair[1].process && pair[0].completed != NEVER);
    pairs
        .filter_map(|pair| order(pair[0], pair[1], Because::Process))
        .collect()
}

/// The transitive reduction of real-time order: at most as many pairs per transaction as run concurrently.
/// High concurrency yields very many, so their size plus `beside` bytes is checked against the memory limit.
fn in_real_time(touches: &[Touch], beside: u64, budget: &mut WorkBudget) -> Vec<Order> {
    let mut events: Vec<(u32, bool, &Touch)> = Vec::with_capacity(touches.len() * 2);
    for touch in touches {
        events.push((touch.invoked, true, touch));
        if touch.completed != NEVER {
            events.push((touch.completed, false, touch));
        }
    }
    events.sort_by_key(|&(place, ..)| place);
    let mut ended: Vec<&Touch> = Vec::new();
    let mut orders = Vec::new();
    for (_, begins, touch) in events {
        if !budget.goes_on(1 + ended.len()) || !budget.holds(beside + bytes_of(orders.len())) {
            break;
        }
        if begins {
            orders.extend(
                ended
                    .iter()
                    .filter_map(|earlier| order(earlier, touch, Because::Realtime)),
            );
        } else {
            ended.retain(|earlier| earlier.completed > touch.invoked);
            ended.push(touch);
        }
    }
    orders
}

/// A short cycle among the versions, if there is one.
fn cycle<'a>(orders: impl Iterator<Item = &'a Order>) -> Option<Vec<Order>> {
    let mut graph: Graph<(), Order, Directed, u32> = Graph::default();
    let mut number = FxHashMap::default();
    for order in orders {
        let mut vertex = |version| *number.entry(version).or_insert_with(|| graph.add_node(()));
        let (before, after) = (vertex(order.before), vertex(Version::Written(order.after)));
        graph.add_edge(before, after, *order);
    }
    let components = kosaraju_scc(&graph);
    let smallest = components
        .iter()
        .filter(|component| component.len() > 1)
        .min_by_key(|component| component.len())?;
    let start = smallest[0];
    let (_, mut path) = astar(
        &graph,
        start,
        |last| graph.contains_edge(last, start),
        |_| 1,
        |_| 0,
    )?;
    path.push(start);
    let order = |pair: &[_]| Some(graph[graph.find_edge(pair[0], pair[1])?]);
    path.windows(2).map(order).collect()
}

/// A version of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Version {
    /// What the key of this number held before the run: the initial value, or a prefilled one.
    Initial(u32),
    /// A late prefilled value of the key of this number.
    Late(u32),
    Written(WriteId),
}
