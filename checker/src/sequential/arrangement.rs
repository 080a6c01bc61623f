//! Searches for an order of each key's writes.
//!
//! This is usually the only choice left. If every value is written once and each key's writes are ordered,
//! every read falls between its own write and the next. If that creates no cycle, any topological order is
//! valid. The search therefore picks the next write of a key, earliest invocation first, and propagates the
//! consequences as in [`saturation`](super::saturation). A wrong choice usually fails at once, and histories
//! of thousands of operations are ordered without backtracking. The problem is still NP-complete (Gibbons &
//! Korach 1997).
//!
//! If a read's writer is unknown, or an operation observed only that a value was absent, finding no order
//! still proves the history invalid, but an order that is found may not be valid.

use std::cmp::Reverse;
use std::collections::VecDeque;

use super::program::Answer;
use super::saturation::{Graph, SOUGHT, Source, Toll};
use crate::history::OpId;
use crate::search::{Exhausted, Meter};
use crate::transactions::topological;

/// Searches for an order of the operations known to have taken effect, in which every read falls between its
/// write and the next. `required` caps the progress reported at a limit.
pub(super) fn arrange(graph: Graph, required: usize, meter: &mut Meter<'_>) -> Answer {
    let mut arrangement = Arrangement::of(graph);
    let mut toll = Toll::new(meter);
    let found = arrangement.search(&mut toll);
    // Charge the remaining work. Minimization runs thousands of searches, each of which may be too short to charge the
    // meter on its own.
    let _ = toll.pay(arrangement.bytes());
    match found {
        Ok(true) => Answer::Legal(arrangement.order()),
        Ok(false) => Answer::Illegal,
        Err(limit) => Answer::Exhausted {
            limit,
            taken: arrangement.explained().min(required),
        },
    }
}

/// The writes of one key by one process, in its order.
struct Lane {
    process: usize,
    writes: Vec<usize>,
    /// Number of these writes already placed in the key's write order.
    placed: usize,
}

/// A choice point: a key and the lanes that can supply its next write, best last.
struct Choice {
    key: usize,
    lanes: Vec<usize>,
    mark: Mark,
}

/// The sizes of the undo logs and the value of `passed` at a choice point.
#[derive(Clone, Copy)]
struct Mark {
    counts: usize,
    steps: usize,
    placed: usize,
    passed: usize,
}

#[derive(Default)]
struct Arrangement {
    graph: Graph,
    /// By key.
    lanes: Vec<Vec<Lane>>,
    /// The writes that took effect, with their keys, in invocation order. The first `passed` are placed.
    writes: Vec<(usize, usize)>,
    passed: usize,
    /// By operation: the key, if it read or wrote one.
    keys: Vec<Option<usize>>,
    /// By operation: the write that it read.
    sources: Vec<Option<usize>>,
    /// By operation: the lane that it is in, if it writes.
    lane_of: Vec<Option<usize>>,
    /// By write: its readers.
    readers: Vec<Vec<usize>>,
    /// The direct successors of each operation, other than the next one in its process.
    following: Vec<Vec<usize>>,
    /// Operations with new predecessors that have not been propagated yet.
    changed: VecDeque<usize>,
    waiting: Vec<bool>,
    /// Undo logs: overwritten counts, the sources of added edges, and the key and lane of each placed write.
    old_counts: Vec<(usize, u32)>,
    steps: Vec<usize>,
    placed: Vec<(usize, usize)>,
}

impl Arrangement {
    fn of(mut graph: Graph) -> Arrangement {
        let count = graph.ops.len();
        let mut arrangement = Arrangement {
            keys: vec![None; count],
            sources: vec![None; count],
            lane_of: vec![None; count],
            readers: vec![Vec::new(); count],
            following: vec![Vec::new(); count],
            changed: (0..count).collect(),
            waiting: vec![true; count],
            ..Arrangement::default()
        };
        for (at, preceding) in std::mem::take(&mut graph.preceding).into_iter().enumerate() {
            for before in preceding {
                arrangement.following[before as usize].push(at);
            }
        }
        for &(read, key, source) in &graph.reads {
            arrangement.keys[read] = Some(key as usize);
            if let Source::Write(write) = source {
                arrangement.sources[read] = Some(write);
                arrangement.readers[write].push(read);
            }
        }
        for (key, lanes) in std::mem::take(&mut graph.writes) {
            let key = key as usize;
            // If no write of the key was read, their order does not matter.
            let mut writes = lanes.iter().flat_map(|(_, writes)| writes);
            if writes.all(|&write| arrangement.readers[write].is_empty()) {
                continue;
            }
            let room = arrangement.lanes.len().max(key + 1);
            arrangement.lanes.resize_with(room, Vec::new);
            for (process, writes) in lanes {
                for &write in &writes {
                    arrangement.keys[write] = Some(key);
                    arrangement.lane_of[write] = Some(arrangement.lanes[key].len());
                    arrangement.writes.push((write, key));
                }
                arrangement.lanes[key].push(Lane {
                    process,
                    writes,
                    placed: 0,
                });
            }
        }
        arrangement
            .writes
            .sort_unstable_by_key(|&(write, _)| graph.ops[write]);
        arrangement.graph = graph;
        arrangement
    }

    /// Whether there is an order.
    fn search(&mut self, toll: &mut Toll<'_, '_>) -> Result<bool, Exhausted> {
        let mut choices: Vec<Choice> = Vec::new();
        let mut possible = self.follow_up(toll)?;
        loop {
            if possible {
                let Some(key) = self.open_key() else {
                    return Ok(true);
                };
                let (lanes, mark) = (self.firsts(key), self.mark());
                choices.push(Choice { key, lanes, mark });
            }
            while choices.last().is_some_and(|choice| choice.lanes.is_empty()) {
                choices.pop();
            }
            let Some(Choice { key, lanes, mark }) = choices.last_mut() else {
                return Ok(false);
            };
            let (key, mark) = (*key, *mark);
            let lane = lanes.pop().expect("one without was passed over");
            self.go_back(mark);
            self.place(key, lane);
            possible = self.follow_up(toll)?;
        }
    }

    /// The key of the earliest invoked write that is not placed yet.
    fn open_key(&mut self) -> Option<usize> {
        while let Some(&(write, key)) = self.writes.get(self.passed) {
            let lane = &self.lanes[key][self.lane_of[write].expect("it writes")];
            if lane.writes.get(lane.placed).is_some_and(|&next| next <= write) {
                return Some(key);
            }
            self.passed += 1;
        }
        None
    }

    /// The lanes whose next write can precede all other unplaced writes of the key, earliest invocation last.
    fn firsts(&self, key: usize) -> Vec<usize> {
        let next = |lane: &Lane| lane.writes.get(lane.placed).copied();
        let lanes = &self.lanes[key];
        let heads: Vec<(usize, usize)> = lanes
            .iter()
            .enumerate()
            .filter_map(|(number, lane)| Some((next(lane)?, number)))
            .collect();
        let first = |&&(head, _): &&(usize, usize)| {
            heads
                .iter()
                .all(|&(other, _)| other == head || !self.graph.precedes(other, head))
        };
        let mut firsts: Vec<(usize, usize)> = heads.iter().filter(first).copied().collect();
        firsts.sort_unstable_by_key(|&(head, _)| Reverse(self.graph.ops[head]));
        firsts.into_iter().map(|(_, lane)| lane).collect()
    }

    /// Places a lane's next write before all other unplaced writes of the key.
    fn place(&mut self, key: usize, lane: usize) {
        let write = self.lanes[key][lane].writes[self.lanes[key][lane].placed];
        self.lanes[key][lane].placed += 1;
        self.placed.push((key, lane));
        for other in 0..self.lanes[key].len() {
            let other = &self.lanes[key][other];
            if let Some(&later) = other.writes.get(other.placed) {
                self.link(write, later);
            }
        }
    }

    /// Propagates the precedence constraints. Returns `false` if they form a cycle.
    fn follow_up(&mut self, toll: &mut Toll<'_, '_>) -> Result<bool, Exhausted> {
        while let Some(at) = self.changed.pop_front() {
            self.waiting[at] = false;
            if self.graph.precedes(at, at) {
                self.waiting.fill(false);
                self.changed.clear();
                return Ok(false);
            }
            let lanes = self.keys[at]
                .and_then(|key| self.lanes.get(key))
                .map_or(0, Vec::len);
            let joined = (1 + self.following[at].len()) * self.graph.before.width();
            toll.add(SOUGHT * lanes + joined, || self.bytes())?;
            for lane in 0..lanes {
                self.follow_writes(at, lane);
            }
            if self.graph.process.get(at + 1) == Some(&self.graph.process[at]) {
                self.join(at, at + 1);
            }
            for then in 0..self.following[at].len() {
                self.join(at, self.following[at][then]);
            }
        }
        Ok(true)
    }

    /// Finds the lane's last write that precedes operation `at`, and adds the edges that this implies. The lane's
    /// earlier writes were handled when that write was propagated.
    fn follow_writes(&mut self, at: usize, lane: usize) {
        let key = self.keys[at].expect("it has lanes");
        let Lane { process, writes, .. } = &self.lanes[key][lane];
        let passed = self.graph.before.of(at, *process) as usize;
        let passed = writes.partition_point(|&write| write - self.graph.before.first[*process] < passed);
        let Some(&write) = passed.checked_sub(1).map(|last| &writes[last]) else {
            return;
        };
        // If `at` read another write, this write must precede that one.
        if let Some(read) = self.sources[at]
            && read != write
        {
            self.link(write, read);
        }
        // If `at` writes, it follows all readers of the write.
        if self.lane_of[at].is_some() {
            for reader in 0..self.readers[write].len() {
                let reader = self.readers[write][reader];
                if reader != at {
                    self.link(reader, at);
                }
            }
        }
    }

    /// Adds an edge from `one` to `other`, unless it is already implied.
    fn link(&mut self, one: usize, other: usize) {
        if !self.graph.precedes(one, other) {
            self.following[one].push(other);
            self.steps.push(one);
            self.join(one, other);
        }
    }

    /// Records that `one` and all its predecessors precede `other`.
    fn join(&mut self, one: usize, other: usize) {
        let width = self.graph.before.width();
        let (process, position) = (self.graph.process[one], self.graph.position(one));
        let mut more = false;
        for at in 0..width {
            let from = match at == process {
                true => self.graph.before.counts[one * width + at].max(position + 1),
                false => self.graph.before.counts[one * width + at],
            };
            let into = &mut self.graph.before.counts[other * width + at];
            if from > *into {
                self.old_counts.push((other * width + at, *into));
                *into = from;
                more = true;
            }
        }
        if more && !std::mem::replace(&mut self.waiting[other], true) {
            self.changed.push_back(other);
        }
    }

    fn mark(&self) -> Mark {
        Mark {
            counts: self.old_counts.len(),
            steps: self.steps.len(),
            placed: self.placed.len(),
            passed: self.passed,
        }
    }

    fn go_back(&mut self, mark: Mark) {
        for (at, count) in self.old_counts.drain(mark.counts..).rev() {
            self.graph.before.counts[at] = count;
        }
        for one in self.steps.drain(mark.steps..).rev() {
            self.following[one].pop();
        }
        for (key, lane) in self.placed.drain(mark.placed..) {
            self.lanes[key][lane].placed -= 1;
        }
        self.passed = mark.passed;
    }

    /// A topological order of the operations that took effect, as close to invocation order as possible.
    fn order(&self) -> Vec<OpId> {
        let count = self.graph.ops.len();
        let successors = |at: usize| {
            let own = self.graph.process.get(at + 1) == Some(&self.graph.process[at]);
            self.following[at].iter().copied().chain(own.then_some(at + 1))
        };
        let order =
            topological(count, successors, |at| self.graph.ops[at]).expect("the search left no cycle");
        let happened = order.into_iter().filter(|&at| self.graph.happened[at]);
        happened.map(|at| self.graph.ops[at]).collect()
    }

    /// Number of placed writes and their readers.
    fn explained(&self) -> usize {
        let lanes = self.lanes.iter().flatten();
        let writes = lanes.flat_map(|lane| &lane.writes[..lane.placed]);
        writes.map(|&write| 1 + self.readers[write].len()).sum()
    }

    /// Approximate memory use, in bytes.
    fn bytes(&self) -> u64 {
        let old = self.old_counts.capacity() * size_of::<(usize, u32)>()
            + (2 * self.steps.capacity() + self.changed.capacity()) * size_of::<usize>();
        let lists = self.graph.ops.len() * 4 * size_of::<Vec<usize>>();
        self.graph.bytes() + (old + lists) as u64
    }
}
