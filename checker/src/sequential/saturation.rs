//! Derives, in polynomial time, constraints that every order must satisfy.
//!
//! If a value is written once, a read of it identifies its write, and no other write of the key lies between
//! the two. Any other write of the key that precedes the read must therefore precede that write, and any that
//! follows the write must follow the read. Starting from process order and the reads-from relation, these
//! rules are applied until nothing changes. This is saturation as in Biswas & Enea ("On the Complexity of
//! Checking Transactional Consistency", OOPSLA 2019). A cycle proves that there is no order. Without a cycle
//! there may still be none, since the problem is NP-complete (Gibbons & Korach 1997), but the search can skip
//! every order that violates the constraints.
//!
//! The predecessors of an operation are stored as a vector clock, because they always form a prefix of each
//! process.

use std::mem;

use rustc_hash::{FxHashMap, FxHashSet};

use super::program::{Need, Program};
use crate::history::{OpId, Value};
use crate::model::{Domain, Effect};
use crate::search::{Exhausted, Meter};

/// The result of saturation.
pub(super) enum Saturated {
    /// The constraints form a cycle, or a read saw a value that was never written.
    Contradiction,
    /// The derived precedence constraints.
    Order(Box<Graph>),
    /// Saturation was skipped.
    Nothing,
}

/// The vector clock of each operation.
#[derive(Clone, Debug, Default)]
pub(super) struct Before {
    processes: usize,
    /// The number of the first operation of each process.
    pub(super) first: Vec<usize>,
    /// By operation and process: how many operations of that process precede it. Empty if nothing is known.
    pub(super) counts: Vec<u32>,
}

/// Saturation is skipped if operations times processes exceeds this.
const MOST: usize = 1 << 24;
/// Maximum number of rounds. Two or three nearly always suffice.
const ROUNDS: usize = 64;
/// Maximum number of edges added per round. The next round finds the rest.
const STEPS: usize = 1 << 20;
/// Number of clock entries that cost as much as one move of the search.
const COUNTS_PER_MOVE: usize = 256;
/// Number of clock entries between budget checks.
const COUNTS_PER_LOOK: usize = 2048 * COUNTS_PER_MOVE;
/// Cost of a binary search among a process's writes, in clock entries.
pub(super) const SOUGHT: usize = 16;

impl Before {
    /// Whether the processes, at `positions`, have passed all predecessors of an operation.
    pub(super) fn allows(&self, process: usize, position: usize, positions: &[u32]) -> bool {
        if self.counts.is_empty() {
            return true;
        }
        let at = (self.first[process] + position) * self.processes;
        let counts = &self.counts[at..at + self.processes];
        counts
            .iter()
            .zip(positions)
            .all(|(count, passed)| count <= passed)
    }

    /// How many operations of a process come before an operation.
    pub(super) fn of(&self, at: usize, process: usize) -> u32 {
        self.counts[at * self.processes + process]
    }

    /// Number of entries in one vector clock.
    pub(super) fn width(&self) -> usize {
        if self.counts.is_empty() { 0 } else { self.processes }
    }

    pub(super) fn bytes(&self) -> u64 {
        (self.counts.capacity() * size_of::<u32>()) as u64
    }
}

pub(super) fn saturate<D: Domain>(program: &Program<'_, D>, domain: &D, meter: &mut Meter<'_>) -> Saturated {
    let register = matches!(domain.name(), "kv" | "register" | "cas-register");
    let counts = program.len().saturating_mul(program.processes.len());
    if !register || counts > MOST {
        return Saturated::Nothing;
    }
    // Allow for more than the clocks: reads of the initial value may add an edge for each process and operation.
    let bytes = 3 * size_of::<u32>() * counts;
    if meter.allow(bytes as u64, 0).is_err() {
        return Saturated::Nothing;
    }
    let Some(mut graph) = Graph::of(program, domain) else {
        return Saturated::Contradiction;
    };
    let mut toll = Toll::new(meter);
    for _ in 0..ROUNDS {
        match graph.count(&mut toll) {
            Ok(true) => {}
            Ok(false) => return Saturated::Contradiction,
            // A limit was reached. Stop, and use the constraints derived so far, which still hold.
            Err(_) => break,
        }
        if toll.pay(graph.bytes()).is_err() || !matches!(graph.grow(&mut toll), Ok(true)) {
            break;
        }
    }
    Saturated::Order(Box::new(graph))
}

/// Accumulates work and charges it to the meter in batches.
pub(super) struct Toll<'t, 'b> {
    meter: &'t mut Meter<'b>,
    counts: usize,
}

impl<'t, 'b> Toll<'t, 'b> {
    pub(super) fn new(meter: &'t mut Meter<'b>) -> Toll<'t, 'b> {
        Toll { meter, counts: 0 }
    }

    pub(super) fn pay(&mut self, bytes: u64) -> Result<(), Exhausted> {
        let moves = mem::take(&mut self.counts) / COUNTS_PER_MOVE;
        self.meter.allow(bytes, moves as u64)
    }

    /// Adds `counts` entries of work, and charges the meter once a batch is full.
    pub(super) fn add(&mut self, counts: usize, bytes: impl Fn() -> u64) -> Result<(), Exhausted> {
        self.counts += counts;
        if self.counts < COUNTS_PER_LOOK {
            return Ok(());
        }
        self.pay(bytes())
    }
}

/// The write that a read saw.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// The initial value.
    Beginning,
    Write(usize),
    /// The write is ambiguous.
    Unclear,
}

/// The precedence graph. Operations are numbered by process, and in process order within each.
#[derive(Default)]
pub(super) struct Graph {
    /// The ID of each operation.
    pub(super) ops: Vec<OpId>,
    /// The process of each operation.
    pub(super) process: Vec<usize>,
    /// Whether each operation took effect: it is required, or an operation that took effect read its value.
    pub(super) happened: Vec<bool>,
    /// Each read with its key and source.
    pub(super) reads: Vec<(usize, u32, Source)>,
    /// For each key and process, the writes that certainly took effect, in process order.
    pub(super) writes: FxHashMap<u32, Vec<(usize, Vec<usize>)>>,
    /// The direct predecessors of each operation, other than the previous one in its process.
    pub(super) preceding: Vec<Vec<u32>>,
    /// Total number of edges in `preceding`.
    steps: usize,
    pub(super) before: Before,
}

impl Graph {
    /// Builds the initial graph, or returns `None` if a read saw a value that was never written.
    fn of<D: Domain>(program: &Program<'_, D>, domain: &D) -> Option<Graph> {
        let mut first = Vec::with_capacity(program.processes.len());
        let (mut process, mut pieces) = (Vec::new(), Vec::new());
        for (number, own) in program.processes.iter().enumerate() {
            first.push(process.len());
            process.extend(own.iter().map(|_| number));
            pieces.extend(own.iter().copied());
        }
        let effects: Vec<Effect> = program
            .classes()
            .iter()
            .map(|call| Effect::of(domain.name(), call))
            .collect();
        let effect = |at: usize| &effects[pieces[at].class as usize];
        let init = domain.init_value();
        // On a key with appends, a value does not identify a write.
        let mut appended: FxHashSet<u32> = FxHashSet::default();
        let mut writers: FxHashMap<(u32, &Value), Source> = FxHashMap::default();
        for (at, piece) in pieces.iter().enumerate() {
            if effect(at).added.is_some() {
                appended.insert(piece.key);
            }
            if let Some(made) = &effect(at).made {
                let writer = writers.entry((piece.key, made)).or_insert(match *made == init {
                    true => Source::Beginning,
                    false => Source::Write(at),
                });
                if *writer != Source::Write(at) {
                    *writer = Source::Unclear;
                }
            }
        }
        let source = |key: u32, saw: &Value| match writers.get(&(key, saw)) {
            _ if appended.contains(&key) => Some(Source::Unclear),
            Some(source) => Some(*source),
            None if *saw == init => Some(Source::Beginning),
            None => None,
        };
        let mut happened: Vec<bool> = pieces.iter().map(|piece| piece.need == Need::Required).collect();
        let mut waiting: Vec<usize> = (0..pieces.len()).filter(|&at| happened[at]).collect();
        let mut graph = Graph {
            ops: pieces.iter().map(|piece| piece.op).collect(),
            happened: Vec::new(),
            reads: Vec::new(),
            writes: FxHashMap::default(),
            preceding: vec![Vec::new(); pieces.len()],
            steps: 0,
            before: Before {
                processes: program.processes.len(),
                first,
                counts: vec![0; pieces.len() * program.processes.len()],
            },
            process,
        };
        for (number, branch) in program.branches.iter().enumerate() {
            if let Some(branch) = branch.filter(|from| from.position > 0) {
                let last = graph.before.first[branch.process] + branch.position as usize - 1;
                graph.preceding[graph.before.first[number]].push(last as u32);
            }
        }
        while let Some(at) = waiting.pop() {
            let Some(saw) = &effect(at).saw else { continue };
            let key = pieces[at].key;
            let source = source(key, saw)?;
            if let Source::Write(by) = source {
                graph.preceding[at].push(by as u32);
                if !happened[by] {
                    happened[by] = true;
                    waiting.push(by);
                }
            }
            if source != Source::Unclear {
                graph.reads.push((at, key, source));
            }
        }
        graph.reads.sort_unstable_by_key(|&(at, ..)| at);
        for at in (0..pieces.len()).filter(|&at| happened[at]) {
            if effect(at).made.is_none() && effect(at).added.is_none() {
                continue;
            }
            let writes = graph.writes.entry(pieces[at].key).or_default();
            match writes.last_mut() {
                Some((process, own)) if *process == graph.process[at] => own.push(at),
                _ => writes.push((graph.process[at], vec![at])),
            }
        }
        // A read of the initial value precedes every write of its key.
        for &(read, key, source) in &graph.reads {
            let writes = graph.writes.get(&key).filter(|_| source == Source::Beginning);
            for (_, own) in writes.into_iter().flatten() {
                if let Some(&write) = own.iter().find(|&&write| write != read) {
                    graph.preceding[write].push(read as u32);
                }
            }
        }
        graph.steps = graph.preceding.iter().map(Vec::len).sum();
        graph.happened = happened;
        Some(graph)
    }

    /// Approximate memory use in bytes, including the temporary lists of `count`.
    pub(super) fn bytes(&self) -> u64 {
        let lists = 2 * size_of::<Vec<u32>>() * self.process.len();
        self.before.bytes() + (lists + 2 * size_of::<u32>() * self.steps) as u64
    }

    /// Recomputes the vector clocks. Returns `false` if there is a cycle.
    fn count(&mut self, toll: &mut Toll<'_, '_>) -> Result<bool, Exhausted> {
        let operations = self.process.len();
        let mut following: Vec<Vec<u32>> = vec![Vec::new(); operations];
        let mut waits: Vec<u32> = vec![0; operations];
        for (at, waits) in waits.iter_mut().enumerate() {
            let own = (at > 0 && self.process[at - 1] == self.process[at]).then(|| at as u32 - 1);
            for &before in self.preceding[at].iter().chain(&own) {
                following[before as usize].push(at as u32);
                *waits += 1;
            }
        }
        let mut ready: Vec<usize> = (0..operations).filter(|&at| waits[at] == 0).collect();
        let mut counted = 0;
        let width = self.before.processes;
        self.before.counts.fill(0);
        while let Some(at) = ready.pop() {
            counted += 1;
            toll.add((1 + following[at].len()) * width, || self.bytes())?;
            let process = self.process[at];
            let position = (at - self.before.first[process]) as u32;
            let from = self.before.counts[at * width..(at + 1) * width].to_vec();
            for &then in &following[at] {
                let then = then as usize;
                let into = &mut self.before.counts[then * width..(then + 1) * width];
                for (into, from) in into.iter_mut().zip(&from) {
                    *into = (*into).max(*from);
                }
                into[process] = into[process].max(position + 1);
                waits[then] -= 1;
                if waits[then] == 0 {
                    ready.push(then);
                }
            }
        }
        Ok(counted == operations)
    }

    /// The place of an operation in its process.
    pub(super) fn position(&self, at: usize) -> u32 {
        (at - self.before.first[self.process[at]]) as u32
    }

    /// Whether one operation is known to come before another.
    pub(super) fn precedes(&self, one: usize, other: usize) -> bool {
        self.before.of(other, self.process[one]) > self.position(one)
    }

    /// Adds the edges that the current clocks imply. Returns `false` if there are none.
    fn grow(&mut self, toll: &mut Toll<'_, '_>) -> Result<bool, Exhausted> {
        let mut new: Vec<(usize, usize)> = Vec::new();
        for &(read, key, source) in &self.reads {
            let Source::Write(write) = source else { continue };
            let writers = self.writes.get(&key).map_or(&[][..], |writers| writers);
            toll.add(SOUGHT * writers.len(), || self.bytes())?;
            if new.len() >= STEPS {
                break;
            }
            for (process, own) in writers {
                // The process's last write that precedes the read must also precede the read's source. Its earlier
                // writes then do too.
                let passed = self.before.counts[read * self.before.processes + process] as usize;
                let passed = own.partition_point(|&other| other - self.before.first[*process] < passed);
                if let Some(&other) = passed.checked_sub(1).map(|last| &own[last])
                    && other != write
                    && !self.precedes(other, write)
                {
                    new.push((other, write));
                }
                // The process's first write that follows the source must also follow the read. Its later writes then do
                // too.
                let later = own.partition_point(|&other| !self.precedes(write, other));
                if let Some(&other) = own.get(later)
                    && other != read
                    && !self.precedes(read, other)
                {
                    new.push((read, other));
                }
            }
        }
        self.steps += new.len();
        for &(one, other) in &new {
            self.preceding[other].push(one as u32);
        }
        Ok(!new.is_empty())
    }
}
