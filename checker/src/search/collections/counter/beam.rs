//! A beam search for a linearization of a counter that only grows, has adds of different amounts, and has some
//! indeterminate adds.
//!
//! Using the wrong indeterminate add can go unnoticed for hundreds of reads, which is too far for a depth-first search
//! to back up. So this keeps a few configurations for each value that was read: those with the most time left for their
//! open adds, and the fewest indeterminate adds used. When all of them fail, it goes back and tries with more.

use std::rc::Rc;

use rustc_hash::{FxHashMap, FxHashSet};

use super::levels::{Level, Levels, NEW};
use super::operations::Counter;
use super::subsets::{Group, Step, Subsets};
use super::sweep::Outcome;
use crate::history::OpId;
use crate::search::budget::Meter;
use crate::search::collections::by_points;
use crate::sort::ColdSort;

/// The initial beam width. Each retry multiplies it by 1.5.
const WIDTH: f32 = 4.0;
/// The number of levels that the first retry backs up. Each further retry doubles it, up to a limit.
const FIRST_RETREAT: usize = 32;
const LONGEST_RETREAT: usize = 4096;
const ATTEMPTS: i32 = 12;
/// The cost of an indeterminate add, on the scale of [`Open::weight`].
const OPTIONAL_COST: f32 = 5.0;
/// Limits per configuration: choices of open adds visited, and successors generated.
const MOST_VISITS: u32 = 4096;
const MOST_SUCCESSORS: usize = 96;
/// The maximum number of distinct indeterminate amounts. Every configuration keeps a count for each.
const MOST_AMOUNTS: usize = 128;

/// Runs the beam search, which never proves a history invalid. Returns `None` if it does not apply: the counter must
/// only grow, have indeterminate adds and more than one amount, and its reads must overlap few adds.
pub(super) fn search(counter: &Counter, meter: &mut Meter<'_>) -> Option<Outcome> {
    let first = counter.optional.first().filter(|_| counter.only_grows)?;
    let mut all = counter.optional.iter().chain(&counter.adds.all);
    all.find(|add| add.value != first.value && add.value != 0)?;
    let mut amounts: FxHashMap<i64, Vec<(u32, OpId)>> = FxHashMap::default();
    for add in &counter.optional {
        amounts.entry(add.value).or_default().push((add.invoked, add.op));
    }
    let mut optional: Vec<_> = amounts.into_iter().collect();
    optional.cold_sort_by_key(|&(amount, _)| -amount);
    let levels = Levels::of(counter).filter(|_| optional.len() <= MOST_AMOUNTS)?;
    let start = Configuration {
        taken: 0,
        usage: Rc::new(Usage {
            counts: vec![0; optional.len()],
            sum: 0,
            cost: 0.0,
        }),
        parent: 0,
    };
    let mut beam = Beam {
        counter,
        levels: &levels,
        optional,
        configurations: vec![start],
        ends: vec![0, 1],
        open: Vec::new(),
        untaken: Vec::new(),
        successors: Vec::new(),
        uses: Vec::new(),
        kept: FxHashSet::default(),
        subsets: Subsets::default(),
        visits: 0,
    };
    Some(beam.run(meter))
}

/// The indeterminate adds that a configuration has used.
struct Usage {
    /// The number used of each amount.
    counts: Vec<u32>,
    sum: i64,
    cost: f64,
}

struct Configuration {
    /// The open adds of the configuration's level that have taken effect, one bit each.
    taken: u128,
    usage: Rc<Usage>,
    parent: u32,
}

/// A candidate configuration for the next level. Only the best candidates are kept.
#[derive(Clone, Copy)]
struct Successor {
    taken: u128,
    parent: u32,
    /// The cost of the indeterminate adds that this step uses. `uses` is their range in `Beam::uses`.
    cost: f32,
    uses: (u32, u32),
    optional_sum: i64,
    /// Higher is better.
    score: f64,
}

/// An open add of the current level.
#[derive(Clone, Copy)]
struct Open {
    bit: u128,
    invoked: u32,
    completed: u32,
    amount: i64,
    /// The score for leaving this add untaken: the logarithm of the number of reads expected before it completes.
    weight: f32,
    /// The sum of its amount and those of the untaken adds that complete after it.
    onward: i64,
}

/// A partial choice among the untaken adds of a configuration.
#[derive(Clone, Copy)]
struct Choice {
    /// The index of the first undecided add.
    next: usize,
    rest: i64,
    /// Only adds invoked before this can be taken.
    horizon: u32,
    /// The amounts of the adds that were skipped, one bit each. No later add of such an amount is taken, because it
    /// would be no better than the skipped one.
    left_out: u64,
    taken: u128,
    weight: f32,
}

/// The context shared by all choices of one configuration.
struct Origin<'a> {
    parent: u32,
    usage: &'a Usage,
    /// The largest sum of indeterminate adds that a choice may use.
    room: i64,
    /// Whether a choice may use more than one indeterminate add.
    combines: bool,
    /// The length of `Beam::successors` at which to stop.
    limit: usize,
}

struct Beam<'a> {
    counter: &'a Counter,
    levels: &'a Levels,
    /// The indeterminate adds of each amount with their invocations, largest amount first.
    optional: Vec<(i64, Vec<(u32, OpId)>)>,
    configurations: Vec<Configuration>,
    /// The configurations after `n` levels are `configurations[ends[n]..ends[n + 1]]`.
    ends: Vec<usize>,

    open: Vec<Open>,
    untaken: Vec<Open>,
    successors: Vec<Successor>,
    /// The indeterminate adds that successors use, as (index into `optional`, count).
    uses: Vec<(usize, u32)>,
    kept: FxHashSet<u128>,
    subsets: Subsets,
    visits: u32,
}

fn amount_bit(amount: i64) -> u64 {
    1 << (amount % 64)
}

impl Beam<'_> {
    fn run(&mut self, meter: &mut Meter<'_>) -> Outcome {
        let levels = &self.levels.all;
        // The deepest level at which all configurations failed, and the number of retries there.
        let (mut stuck, mut attempt): (usize, i32) = (0, 0);
        let mut moves = 0;
        while let Some(level) = levels.get(self.ends.len() - 2) {
            let depth = self.ends.len() - 2;
            if depth > stuck {
                attempt = 0;
            }
            moves += self.advance(level, attempt) as u64;
            if moves > 1024 {
                let each = size_of::<Configuration>() + self.optional.len() * size_of::<u32>();
                meter.reached(stuck.max(depth), levels.len());
                if let Err(limit) = meter.allow((self.configurations.len() * each) as u64, moves) {
                    return Outcome::Exhausted(limit, level.reads.start);
                }
                moves = 0;
            }
            if self.ends.last() < Some(&self.configurations.len()) {
                self.ends.push(self.configurations.len());
                continue;
            }
            stuck = stuck.max(depth);
            if attempt == ATTEMPTS {
                return Outcome::Stuck(levels[stuck].reads.start);
            }
            let from = stuck.saturating_sub(LONGEST_RETREAT.min(FIRST_RETREAT << attempt));
            self.ends.truncate(from + 2);
            self.configurations.truncate(self.ends[self.ends.len() - 1]);
            attempt += 1;
        }
        Outcome::Legal(self.order())
    }

    /// Appends the best successors of the last level's configurations. Returns the work done, in moves.
    fn advance(&mut self, level: &Level, attempt: i32) -> usize {
        let (adds, open) = (&self.counter.adds.all, self.levels.open(level));
        let now = level.earliest / 2 + level.latest / 2;
        self.open.clear();
        self.open.extend(open.iter().zip(0..).map(|(&(at, _), place)| {
            let add = &adds[at as usize];
            Open {
                bit: 1 << place,
                invoked: add.invoked,
                completed: add.completed,
                amount: add.value,
                weight: (1.0 + add.completed.saturating_sub(now) as f32 / self.levels.read_interval).ln(),
                onward: 0,
            }
        }));
        self.successors.clear();
        self.uses.clear();
        let largest = self.optional[0].0;
        for parent in self.ends[self.ends.len() - 2]..self.configurations.len() {
            let before = self.configurations[parent].taken;
            let usage = Rc::clone(&self.configurations[parent].usage);
            let mut choice = Choice {
                next: 0,
                rest: level.slack - usage.sum,
                horizon: level.latest,
                left_out: 0,
                taken: 0,
                weight: 0.0,
            };
            self.untaken.clear();
            for (add, &(_, place)) in self.open.iter().zip(open) {
                if place != NEW && before >> place & 1 == 1 {
                    choice.taken |= add.bit;
                    choice.rest -= add.amount;
                } else {
                    choice.weight += add.weight;
                    self.untaken.push(*add);
                }
            }
            let mut onward = 0;
            for add in self.untaken.iter_mut().rev() {
                onward += add.amount;
                add.onward = onward;
            }
            let combines = attempt > 0 || choice.rest > onward;
            let origin = Origin {
                parent: parent as u32,
                usage: &usage,
                room: (level.room - usage.sum).min(if combines { i64::MAX } else { largest }),
                combines,
                limit: self.successors.len() + MOST_SUCCESSORS,
            };
            self.visits = 0;
            if choice.rest >= 0 && origin.room >= 0 {
                self.choose(&origin, choice);
            }
        }
        self.keep_best((WIDTH * 1.5_f32.powi(attempt)) as usize);
        1 + self.successors.len() / 8
    }

    /// Generates the successors that extend a choice, trying adds in order of completion.
    fn choose(&mut self, origin: &Origin<'_>, choice: Choice) {
        self.visits += 1;
        if choice.rest == 0 {
            return self.offer(origin, choice, self.uses.len());
        }
        let mut later = choice;
        while let Some(&add) = self.untaken.get(later.next)
            && add.onward + origin.room >= choice.rest
        {
            if self.visits > MOST_VISITS || self.successors.len() >= origin.limit {
                return;
            }
            later.next += 1;
            if add.invoked < later.horizon && later.left_out & amount_bit(add.amount) == 0 {
                if add.amount <= choice.rest {
                    let with = Choice {
                        rest: choice.rest - add.amount,
                        taken: choice.taken | add.bit,
                        weight: choice.weight - add.weight,
                        ..later
                    };
                    self.choose(origin, with);
                }
                later.left_out |= amount_bit(add.amount);
            }
            later.horizon = later.horizon.min(add.completed);
        }
        if choice.rest <= origin.room {
            self.fill(origin, later);
        }
    }

    /// Covers the remaining sum of a choice with indeterminate adds, preferring a single one.
    fn fill(&mut self, origin: &Origin<'_>, choice: Choice) {
        let start = self.uses.len();
        let available = |at: usize| match &self.optional[at] {
            (amount, _) if *amount > choice.rest || choice.left_out & amount_bit(*amount) != 0 => 0,
            (_, adds) => {
                let unused = &adds[origin.usage.counts[at] as usize..];
                unused.partition_point(|&(invoked, _)| invoked < choice.horizon) as u32
            }
        };
        let single = self
            .optional
            .binary_search_by_key(&-choice.rest, |&(amount, _)| -amount);
        if let Some(at) = single.ok().filter(|&at| available(at) > 0) {
            self.uses.push((at, 1));
        } else if origin.combines {
            self.subsets.groups.clear();
            self.subsets
                .groups
                .extend((0..self.optional.len()).map(|at| Group {
                    amount: self.optional[at].0,
                    count: available(at),
                    after: None,
                }));
            self.subsets.start(choice.rest);
            let mut steps = (self.visits..MOST_VISITS).map(|_| {
                self.visits += 1;
                self.subsets.advance()
            });
            if steps.find(|&step| step != Step::Working) == Some(Step::Found) {
                let chosen = self.subsets.chosen().iter().copied().enumerate();
                self.uses.extend(chosen.filter(|&(_, count)| count > 0));
            }
        }
        if self.uses.len() > start {
            self.offer(origin, choice, start);
        }
    }

    /// Adds a successor for a choice that is completed by the indeterminate adds in `self.uses[uses..]`.
    fn offer(&mut self, origin: &Origin<'_>, choice: Choice, uses: usize) {
        let mut cost = 0.0;
        for &(at, count) in &self.uses[uses..] {
            // An amount costs more when few adds of it are left.
            let unused = &self.optional[at].1[origin.usage.counts[at] as usize..];
            let left = unused
                .iter()
                .take(8)
                .take_while(|add| add.0 < choice.horizon)
                .count();
            cost += count as f32 * (OPTIONAL_COST + 1.0 / left as f32);
        }
        self.successors.push(Successor {
            taken: choice.taken,
            parent: origin.parent,
            cost,
            uses: (uses as u32, self.uses.len() as u32),
            optional_sum: origin.usage.sum + choice.rest,
            score: f64::from(choice.weight - cost) - origin.usage.cost,
        });
    }

    /// Keeps the best `width` successors. At most half of them may have the same sum of indeterminate adds.
    fn keep_best(&mut self, width: usize) {
        self.successors
            .sort_unstable_by(|one, other| other.score.total_cmp(&one.score));
        self.kept.clear();
        let first = self.configurations.len();
        for successor in &self.successors {
            let kept = &self.configurations[first..];
            if kept.len() == width {
                break;
            }
            let alike = kept
                .iter()
                .filter(|other| other.usage.sum == successor.optional_sum);
            if self.kept.contains(&successor.taken) || alike.count() >= width / 2 {
                continue;
            }
            self.kept.insert(successor.taken);
            let mut usage = Rc::clone(&self.configurations[successor.parent as usize].usage);
            if successor.optional_sum != usage.sum {
                let mut counts = usage.counts.clone();
                for &(at, count) in &self.uses[successor.uses.0 as usize..successor.uses.1 as usize] {
                    counts[at] += count;
                }
                usage = Rc::new(Usage {
                    counts,
                    sum: successor.optional_sum,
                    cost: usage.cost + f64::from(successor.cost),
                });
            }
            self.configurations.push(Configuration {
                taken: successor.taken,
                usage,
                parent: successor.parent,
            });
        }
    }

    /// The linearization that leads to a configuration of the last level.
    fn order(&self) -> Vec<OpId> {
        let (levels, adds) = (&self.levels.all, &self.counter.adds.all);
        // Each add as (level that it precedes, invocation, operation). Completed adds come first.
        let mut placed: Vec<(u32, u32, OpId)> = adds.iter().map(|add| (0, add.invoked, add.op)).collect();
        let mut depth: usize = 0;
        for &at in &self.counter.adds.deadlines {
            while levels
                .get(depth)
                .is_some_and(|level| level.earliest < adds[at as usize].completed)
            {
                depth += 1;
            }
            placed[at as usize].0 = depth as u32;
        }
        let mut configuration = &self.configurations[self.ends[levels.len()]];
        for (depth, level) in levels.iter().enumerate().rev() {
            let parent = &self.configurations[configuration.parent as usize];
            for (place, &(at, _)) in self.levels.open(level).iter().enumerate() {
                if configuration.taken >> place & 1 == 1 {
                    placed[at as usize].0 = depth as u32;
                }
            }
            for (at, (_, optional)) in self.optional.iter().enumerate() {
                let used = parent.usage.counts[at] as usize..configuration.usage.counts[at] as usize;
                placed.extend(
                    optional[used]
                        .iter()
                        .map(|&(invoked, op)| (depth as u32, invoked, op)),
                );
            }
            configuration = parent;
        }
        // An add of 0 can go anywhere.
        let is_zero = |at: usize| adds.get(at).is_some_and(|add| add.value == 0);
        // For each level, the earliest time at which everything in the earlier levels can have taken effect.
        let mut starts = vec![0; levels.len() + 2];
        for (_, &(depth, invoked, _)) in placed.iter().enumerate().filter(|&(at, _)| !is_zero(at)) {
            starts[depth as usize + 1] = invoked.max(starts[depth as usize + 1]);
        }
        let mut points = Vec::with_capacity(placed.len() + self.levels.reads.len());
        for (depth, level) in levels.iter().enumerate() {
            let time = starts[depth].max(starts[depth + 1]);
            let reads = self.levels.reads[level.reads.clone()].iter();
            for read in reads.map(|&at| &self.counter.reads.all[at as usize]) {
                points.push(((time.max(read.invoked), 2 * depth as u32 + 1), read.op));
            }
            starts[depth + 1] = time.max(level.earliest);
        }
        for (at, &(depth, invoked, op)) in placed.iter().enumerate() {
            let start = if is_zero(at) { 0 } else { starts[depth as usize] };
            points.push(((start.max(invoked), 2 * depth), op));
        }
        by_points(points)
    }
}
