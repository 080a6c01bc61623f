//! Searches for a counter's linearization from read to read.
//!
//! A move linearizes one read, after adds that bring the sum to its value: the adds that complete first, up to some
//! time, and a subset of those that are open then. Of equal amounts, the add that completes first goes first and
//! indeterminate adds go last, so only the number of each amount is a choice. The adds between two reads are never
//! permuted. Configurations that failed are remembered by 128-bit fingerprints.

use std::cmp::Reverse;
use std::iter;

use rustc_hash::{FxHashMap, FxHashSet};

use super::operations::{Counter, Entry};
use super::subsets::{Group, Step, Subsets};
use crate::history::{NEVER, OpId};
use crate::search::budget::{Exhausted, Meter};
use crate::search::collections::remaining::Remaining;
use crate::sort::ColdSort;

/// How indeterminate adds are accounted for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// Tries only one choice of indeterminate adds for each sum. A linearization is conclusive, but a failure is not.
    Greedy,
    /// Lets each indeterminate add be used again before every read. A failure is conclusive, but a success is not.
    Relaxed,
    /// Tries every choice. It gives up only if the counter also decreases.
    Exact,
}

pub(super) enum Outcome {
    Legal(Vec<OpId>),
    /// Every move failed. Holds the most reads that were linearized.
    Illegal(usize),
    /// The sweep gave up. Holds the most reads that were linearized.
    Stuck(usize),
    /// A limit was reached. Holds the number of completed operations linearized.
    Exhausted(Exhausted, usize),
}

/// Steps without linearizing a further read, after which a sweep gives up.
const STEPS_WHEN_STUCK: u64 = 4_000_000;
/// The step limit for a counter that also decreases: a base, plus an allowance per linearized read. The general
/// search is better at such counters, unless they have only a few reads.
const STEPS_WITH_DECREMENTS: (u64, u64) = (100_000, 200);
const FEW_READS: usize = 8;
/// The number of steps that take as long as one move of the general search.
const STEPS_PER_MOVE: u64 = 16;
const STEPS_PER_LOOK: u64 = 1 << 15;

pub(super) fn sweep(counter: &Counter, mode: Mode, meter: &mut Meter<'_>) -> Outcome {
    let mut sweep = Sweep::new(counter, mode);
    match sweep.run(meter) {
        Ok(true) => Outcome::Legal(sweep.order()),
        Ok(false) => Outcome::Illegal(sweep.furthest),
        Err(Stop::Stuck) => Outcome::Stuck(sweep.furthest),
        Err(Stop::Exhausted(limit)) => Outcome::Exhausted(limit, sweep.linearized),
    }
}

enum Stop {
    Stuck,
    Exhausted(Exhausted),
}

/// The adds of one amount.
#[derive(Default)]
struct Class {
    amount: i64,
    /// The indeterminate adds of this amount, as (invocation time, operation), in invocation order.
    optional: Vec<(u32, OpId)>,
    used: u32,
    /// The index of this class's last group in `Sweep::subsets`, while the groups are being collected.
    group: Option<u32>,
}

#[derive(Clone, Copy, Debug)]
enum Taken {
    Add(u32),
    /// Indeterminate adds, as (class, count).
    Optional(u32, u32),
    Read(u32),
}

/// Which indeterminate adds a move may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Supply {
    Nothing,
    Increments,
    Decrements,
    All,
}

/// A move that has not been made yet.
struct Move {
    /// How many reads come before it.
    depth: usize,
    /// The number of adds that the move takes first, from the front of the remaining adds in completion order.
    due: usize,
    /// The start of the move's other operations in `Sweep::planned`. The last of them is the read.
    start: usize,
}

struct Sweep<'a> {
    counter: &'a Counter,
    mode: Mode,
    classes: Vec<Class>,
    /// The class of each add.
    class_of: Vec<u32>,
    /// The classes that have indeterminate adds, largest amount first.
    supplied: Vec<u32>,
    /// For each depth, the largest sum of indeterminate adds that all reads from there on allow. Empty unless the
    /// counter only grows.
    room: Vec<i64>,

    adds_by_invocation: Remaining,
    adds_by_completion: Remaining,
    reads_in_order: Remaining,
    reads_by_completion: Remaining,
    trail: Vec<Taken>,
    /// For each move made: its start in `trail`, and the number of alternatives tried before it.
    made: Vec<(u32, u32)>,
    sum: i64,
    optional_sum: i64,
    fingerprint: u128,

    /// Moves to try, the next one last.
    moves: Vec<Move>,
    planned: Vec<Taken>,
    failed: FxHashSet<u128>,
    furthest: usize,
    /// The number of completed operations linearized at depth `furthest`.
    linearized: usize,
    steps: u64,
    progressed_at: u64,
    looked_at: u64,

    subsets: Subsets,
    /// What each group of `subsets` stands for.
    sources: Vec<Taken>,
    /// The remaining adds that complete first, each with the sum and the fingerprint reached just before taking it.
    due: Vec<(u32, i64, u128)>,
    candidates: Vec<u32>,
}

impl<'a> Sweep<'a> {
    fn new(counter: &'a Counter, mode: Mode) -> Sweep<'a> {
        let (adds, reads) = (&counter.adds, &counter.reads);
        let (mut classes, mut numbers) = (Vec::new(), FxHashMap::default());
        let mut class = |classes: &mut Vec<Class>, amount: i64| {
            *numbers.entry(amount).or_insert_with(|| {
                classes.push(Class {
                    amount,
                    ..Class::default()
                });
                classes.len() as u32 - 1
            })
        };
        for add in &counter.optional {
            let at = class(&mut classes, add.value);
            classes[at as usize].optional.push((add.invoked, add.op));
        }
        let mut supplied: Vec<u32> = (0..classes.len() as u32).collect();
        supplied.cold_sort_by_key(|&at| Reverse(classes[at as usize].amount.abs()));
        let class_of = adds
            .all
            .iter()
            .map(|add| class(&mut classes, add.value))
            .collect();
        let order = counter.read_order();
        Sweep {
            counter,
            mode,
            classes,
            class_of,
            supplied,
            room: room(counter, &order),
            adds_by_invocation: Remaining::new(adds.all.len(), 0..adds.all.len() as u32),
            adds_by_completion: Remaining::new(adds.all.len(), adds.deadlines.iter().copied()),
            reads_in_order: Remaining::new(order.len(), order),
            reads_by_completion: Remaining::new(reads.all.len(), reads.deadlines.iter().copied()),
            trail: Vec::with_capacity(adds.all.len() + reads.all.len()),
            made: Vec::with_capacity(reads.all.len()),
            sum: 0,
            optional_sum: 0,
            fingerprint: 0,
            moves: Vec::new(),
            planned: Vec::new(),
            failed: FxHashSet::default(),
            furthest: 0,
            linearized: 0,
            steps: 0,
            progressed_at: 0,
            looked_at: 0,
            subsets: Subsets::default(),
            sources: Vec::new(),
            due: Vec::new(),
            candidates: Vec::new(),
        }
    }

    /// Whether all reads can be linearized.
    fn run(&mut self, meter: &mut Meter<'_>) -> Result<bool, Stop> {
        let mut tried = 0;
        while self.made.len() < self.counter.reads.all.len() {
            let depth = self.made.len();
            if self.moves.last().is_none_or(|next| next.depth != depth) {
                // Batches double, so that a configuration with many moves is enumerated only a few times.
                self.plan(tried.max(1) as usize, meter)?;
            }
            if let Some(next) = self.moves.pop_if(|next| next.depth == depth) {
                self.make(&next, tried);
                tried = 0;
                if self.failed.contains(&key(self.fingerprint, self.sum)) {
                    tried = self.undo() + 1;
                } else if depth == self.furthest {
                    self.note_progress();
                }
            } else if depth == 0 {
                return Ok(false);
            } else {
                self.failed.insert(key(self.fingerprint, self.sum));
                tried = self.undo() + 1;
            }
        }
        Ok(true)
    }

    fn note_progress(&mut self) {
        self.furthest += 1;
        self.progressed_at = self.steps;
        self.linearized = self.trail.len();
    }

    /// What an operation contributes to the fingerprint.
    fn mark(&self, taken: Taken) -> u128 {
        match taken {
            Taken::Add(at) => scramble(1, at.into()),
            Taken::Read(at) => scramble(2, at.into()),
            Taken::Optional(class, count) if self.mode == Mode::Exact => {
                scramble(3, class.into()).wrapping_mul(count.into())
            }
            Taken::Optional(..) => 0,
        }
    }

    fn make(&mut self, next: &Move, tried: u32) {
        self.made.push((self.trail.len() as u32, tried));
        for _ in 0..next.due {
            let at = self
                .adds_by_completion
                .iter()
                .next()
                .expect("the move was planned");
            self.take(Taken::Add(at));
        }
        for at in next.start..self.planned.len() {
            self.take(self.planned[at]);
        }
        self.planned.truncate(next.start);
    }

    fn take(&mut self, taken: Taken) {
        self.steps += 1;
        self.trail.push(taken);
        self.fingerprint = self.fingerprint.wrapping_add(self.mark(taken));
        match taken {
            Taken::Add(at) => {
                self.adds_by_invocation.remove(at);
                self.adds_by_completion.remove(at);
                self.sum += self.counter.adds.all[at as usize].value;
            }
            Taken::Optional(class, count) => {
                let class = &mut self.classes[class as usize];
                class.used = class.used.wrapping_add(count);
                self.sum += class.amount * i64::from(count);
                self.optional_sum += class.amount * i64::from(count);
            }
            Taken::Read(at) => {
                self.reads_in_order.remove(at);
                self.reads_by_completion.remove(at);
            }
        }
    }

    /// Undoes the last move, and returns the number of alternatives tried before it.
    fn undo(&mut self) -> u32 {
        let (start, tried) = self.made.pop().expect("a move was made");
        while self.trail.len() > start as usize {
            let taken = self.trail.pop().expect("it is not empty");
            self.fingerprint = self.fingerprint.wrapping_sub(self.mark(taken));
            match taken {
                Taken::Add(at) => {
                    self.adds_by_invocation.restore(at);
                    self.adds_by_completion.restore(at);
                    self.sum -= self.counter.adds.all[at as usize].value;
                }
                Taken::Optional(class, count) => {
                    let class = &mut self.classes[class as usize];
                    class.used = class.used.wrapping_sub(count);
                    self.sum -= class.amount * i64::from(count);
                    self.optional_sum -= class.amount * i64::from(count);
                }
                Taken::Read(at) => {
                    self.reads_in_order.restore(at);
                    self.reads_by_completion.restore(at);
                }
            }
        }
        tried
    }

    /// Plans up to `wanted` moves that are not known to fail.
    fn plan(&mut self, wanted: usize, meter: &mut Meter<'_>) -> Result<(), Stop> {
        let (counter, first) = (self.counter, self.moves.len());
        let read = |at: u32| &counter.reads.all[at as usize];
        let deadline = self
            .reads_by_completion
            .iter()
            .next()
            .map_or(NEVER, |at| read(at).completed);
        let open = self
            .reads_in_order
            .iter()
            .take_while(|&at| read(at).invoked < deadline);
        self.candidates.clear();
        self.candidates
            .extend(open.take(if counter.only_grows { 1 } else { usize::MAX }));
        self.candidates
            .sort_by_key(|&at| u64::from(read(at).invoked) + u64::from(read(at).completed));
        // If a read returned the current sum and no add must precede it, plan only that read. Taking it now rules out
        // no linearization.
        let first_add = self.adds_by_completion.iter().next();
        let first_due = first_add.map_or(NEVER, |at| counter.adds.all[at as usize].completed);
        let is_free = |at: &u32| read(*at).value == self.sum && read(*at).invoked < first_due;
        if let Some(at) = self.candidates.iter().copied().find(is_free) {
            self.steps += 1;
            self.subsets.groups.clear();
            self.subsets.start(0);
            self.offer(at, 0, self.fingerprint.wrapping_add(self.mark(Taken::Read(at))));
            return self.look(meter);
        }
        let supplies: &[Supply] = match self.supplied.is_empty() {
            true => &[Supply::Nothing],
            false if counter.only_grows => &[Supply::Nothing, Supply::All],
            false => &[
                Supply::Nothing,
                Supply::Increments,
                Supply::Decrements,
                Supply::All,
            ],
        };
        'planned: for &supply in supplies {
            for at in 0..self.candidates.len() {
                self.plan_read(self.candidates[at], deadline, supply, first + wanted, meter)?;
                if self.moves.len() == first + wanted {
                    break 'planned;
                }
            }
        }
        self.reverse_moves(first);
        Ok(())
    }

    /// Reverses the moves from index `first` on, so that the first one planned is popped first.
    fn reverse_moves(&mut self, first: usize) {
        let [head, _, ..] = &self.moves[first..] else {
            return;
        };
        let base = head.start;
        let mut planned = self.planned.split_off(base);
        self.moves[first..].reverse();
        for one in &mut self.moves[first..] {
            let start = std::mem::replace(&mut one.start, self.planned.len());
            self.planned.extend(planned.drain(start - base..));
        }
    }

    /// Plans moves that linearize the read at index `at` before `deadline`, the earliest completion of a remaining
    /// read. Stops once there are `limit` moves.
    fn plan_read(
        &mut self,
        at: u32,
        deadline: u32,
        supply: Supply,
        limit: usize,
        meter: &mut Meter<'_>,
    ) -> Result<(), Stop> {
        let counter = self.counter;
        let read = &counter.reads.all[at as usize];
        let add = |at: u32| counter.adds.all.get(at as usize);
        let (mut sum, mut fingerprint) = (
            self.sum,
            self.fingerprint.wrapping_add(self.mark(Taken::Read(at))),
        );
        self.due.clear();
        for next in self.adds_by_completion.iter().chain([NEVER]) {
            self.due.push((next, sum, fingerprint));
            let Some(next_add) = add(next).filter(|add| add.completed < deadline) else {
                break;
            };
            sum += next_add.value;
            fingerprint = fingerprint.wrapping_add(self.mark(Taken::Add(next)));
            if counter.only_grows && sum > read.value {
                break;
            }
        }
        self.steps += self.due.len() as u64;
        for due in (0..self.due.len()).rev() {
            self.look(meter)?;
            let (next, sum, fingerprint) = self.due[due];
            let left_out = add(next).filter(|add| add.completed < deadline);
            let horizon = left_out.map_or(deadline, |add| add.completed);
            if horizon < read.invoked {
                break;
            }
            self.subsets.groups.clear();
            self.sources.clear();
            let required = match sum == read.value {
                true => 0,
                false => self.collect_groups(horizon, left_out, supply),
            };
            self.subsets.start(read.value - sum);
            if counter.only_grows && self.subsets.highest() < read.value - sum {
                // The open adds cannot reach the read's value. An earlier horizon has fewer adds, so stop. The
                // exception is that `collect_groups` omitted the adds with the amount of `left_out`, which an earlier
                // horizon may offer.
                match left_out {
                    None => break,
                    Some(_) => continue,
                }
            }
            loop {
                self.steps += 1;
                match self.subsets.advance() {
                    Step::Done => break,
                    Step::Working => self.look(meter)?,
                    Step::Found => {
                        self.offer(at, due, fingerprint);
                        if self.moves.len() == limit {
                            return Ok(());
                        }
                        if self.mode != Mode::Exact {
                            self.subsets.skip_from(required);
                        }
                    }
                }
            }
        }
        Ok(())
    }

    /// Gives `subsets` the adds that are open at time `horizon`, except those with the amount of `left_out`. Returns
    /// the number of groups that stand for completed adds, which come first.
    fn collect_groups(&mut self, horizon: u32, left_out: Option<&Entry>, supply: Supply) -> usize {
        let adds = &self.counter.adds.all;
        let is_useful = |amount| amount != 0 && left_out.is_none_or(|add| add.value != amount);
        for at in self.adds_by_invocation.iter() {
            let add = &adds[at as usize];
            self.steps += 1;
            if add.invoked > horizon {
                break;
            }
            if add.completed > horizon && is_useful(add.value) {
                self.sources.push(Taken::Add(at));
            }
        }
        self.sources.sort_unstable_by_key(|source| match *source {
            Taken::Add(at) => adds[at as usize].completed,
            Taken::Optional(..) | Taken::Read(_) => NEVER,
        });
        let required = self.sources.len();
        for &at in self.supplied.iter().filter(|_| supply != Supply::Nothing) {
            let class = &self.classes[at as usize];
            let invoked = class.optional.partition_point(|&(invoked, _)| invoked < horizon) as u32;
            let count = if self.mode == Mode::Relaxed {
                invoked
            } else {
                invoked - class.used
            };
            let excluded = if class.amount > 0 {
                Supply::Decrements
            } else {
                Supply::Increments
            };
            self.steps += 1;
            if count > 0 && supply != excluded && is_useful(class.amount) {
                self.sources.push(Taken::Optional(at, count));
            }
        }
        let class_and_count = |source: &Taken| match *source {
            Taken::Add(at) => (self.class_of[at as usize] as usize, 1),
            Taken::Optional(class, count) => (class as usize, count),
            Taken::Read(_) => unreachable!("only adds are grouped"),
        };
        for ((class, count), place) in self.sources.iter().map(class_and_count).zip(0..) {
            let class = &mut self.classes[class];
            self.subsets.groups.push(Group {
                amount: class.amount,
                count,
                after: class.group.replace(place),
            });
        }
        for (class, _) in self.sources.iter().map(class_and_count) {
            self.classes[class].group = None;
        }
        required
    }

    /// Plans the move that `subsets` has found, unless it is known to fail.
    fn offer(&mut self, read: u32, due: usize, mut fingerprint: u128) {
        let (start, mut optional_sum) = (self.planned.len(), self.optional_sum);
        for (&count, &source) in
            iter::zip(self.subsets.chosen(), &self.sources).filter(|(count, _)| **count > 0)
        {
            let taken = match source {
                Taken::Optional(class, _) => {
                    optional_sum += self.classes[class as usize].amount * i64::from(count);
                    Taken::Optional(class, count)
                }
                add => add,
            };
            fingerprint = fingerprint.wrapping_add(self.mark(taken));
            self.planned.push(taken);
        }
        let depth = self.made.len();
        let key = key(fingerprint, self.counter.reads.all[read as usize].value);
        if self.room.get(depth).is_some_and(|&room| optional_sum > room) || self.failed.contains(&key) {
            self.planned.truncate(start);
            return;
        }
        self.planned.push(Taken::Read(read));
        self.moves.push(Move { depth, due, start });
    }

    fn look(&mut self, meter: &mut Meter<'_>) -> Result<(), Stop> {
        if self.steps - self.looked_at < STEPS_PER_LOOK {
            return Ok(());
        }
        let moves = (self.steps - self.looked_at) / STEPS_PER_MOVE;
        self.looked_at = self.steps;
        let bytes = self.failed.capacity() * size_of::<u128>()
            + self.planned.capacity() * size_of::<Taken>()
            + self.moves.capacity() * size_of::<Move>();
        meter.reached(self.furthest, self.counter.reads.all.len());
        meter
            .allow(bytes as u64 + self.subsets.bytes(), moves)
            .map_err(Stop::Exhausted)?;
        let is_stuck = if self.counter.only_grows || self.counter.reads.all.len() <= FEW_READS {
            let is_last_resort = self.mode == Mode::Exact && self.counter.only_grows;
            !is_last_resort && self.steps - self.progressed_at > STEPS_WHEN_STUCK
        } else {
            self.steps > STEPS_WITH_DECREMENTS.0 + STEPS_WITH_DECREMENTS.1 * self.furthest as u64
        };
        if is_stuck { Err(Stop::Stuck) } else { Ok(()) }
    }

    /// The linearization, once every read is in it. A relaxed sweep has none.
    fn order(&self) -> Vec<OpId> {
        if self.mode == Mode::Relaxed {
            return Vec::new();
        }
        let mut optional: Vec<_> = self.classes.iter().map(|class| class.optional.iter()).collect();
        let mut order = Vec::with_capacity(self.trail.len());
        for taken in self
            .trail
            .iter()
            .copied()
            .chain(self.adds_by_completion.iter().map(Taken::Add))
        {
            match taken {
                Taken::Add(at) => order.push(self.counter.adds.all[at as usize].op),
                Taken::Read(at) => order.push(self.counter.reads.all[at as usize].op),
                Taken::Optional(class, count) => {
                    order.extend(
                        optional[class as usize]
                            .by_ref()
                            .take(count as usize)
                            .map(|&(_, op)| op),
                    );
                }
            }
        }
        order
    }
}

/// Computes [`Sweep::room`]. The room at a read is its value minus the adds that completed before it.
fn room(counter: &Counter, order: &[u32]) -> Vec<i64> {
    if !counter.only_grows {
        return Vec::new();
    }
    let (mut adds, mut sum) = (counter.adds.by_completion().peekable(), 0);
    let mut room = Vec::with_capacity(order.len());
    for read in order.iter().map(|&at| &counter.reads.all[at as usize]) {
        while let Some(add) = adds.next_if(|add| add.completed < read.invoked) {
            sum += add.value;
        }
        room.push(read.value - sum);
    }
    for at in (1..room.len()).rev() {
        room[at - 1] = room[at - 1].min(room[at]);
    }
    room
}

/// The hash key of a configuration.
fn key(fingerprint: u128, sum: i64) -> u128 {
    fingerprint.wrapping_add(scramble(0, sum as u64))
}

/// 128 pseudo-random bits for a (kind, number) pair, from two rounds of SplitMix64.
fn scramble(kind: u64, number: u64) -> u128 {
    let half = |seed: u64| {
        let mut bits = number.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ seed.wrapping_mul(0xd1b5_4a32_d192_ed03);
        for factor in [0xbf58_476d_1ce4_e5b9_u64, 0x94d0_49bb_1331_11eb] {
            bits = (bits ^ bits >> 30).wrapping_mul(factor);
        }
        u128::from(bits ^ bits >> 31)
    };
    half(2 * kind + 1) << 64 | half(2 * kind + 2)
}
