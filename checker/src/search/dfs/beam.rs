//! The beam search, which advances a bounded set of configurations from completion to completion.
//!
//! After an early wrong choice, the depth-first search exhausts everything that follows it. Keeping several
//! configurations at once avoids that. A configuration that survives to the end is a linearization, even if others
//! were discarded. If none survives, that proves a violation only if none was discarded.
//!
//! The beam width adapts. A few configurations suffice nearly everywhere. When all of them fail, the search returns
//! to a checkpoint and retries with a wider beam, going further back and wider each time. Past the hard spot, it
//! narrows again. So a long history costs the sum of its hard spots, not the hardest spot times its length.

use std::cmp::Reverse;
use std::mem;

use rustc_hash::FxHashMap;

use super::mask::Mask;
use super::memo::Configuration;
use super::usage::UsageId;
use super::{Answer, Search, Step, Taken};
use crate::search::budget::{Exhausted, Meter};
use crate::search::problem::{ClassId, Machine, Moment, Need, StateId};

/// A configuration in the beam, with the trail of steps that led to it.
#[derive(Clone, Debug)]
struct Kept<B> {
    here: Configuration<B>,
    /// The last link of its trail.
    trail: u32,
}

/// A step in a trail, with the index of the previous link.
#[derive(Clone, Copy, Debug)]
struct Link {
    step: Step,
    before: u32,
}

const START: u32 = u32::MAX;

/// The configurations at one position in the moments.
#[derive(Clone, Debug)]
struct Level<B> {
    /// The moments before this one have been processed.
    at: usize,
    kept: Vec<Kept<B>>,
    /// Whether no configuration has been discarded so far.
    exact: bool,
    /// The trail of one of the most recently kept configurations.
    trail: u32,
    /// The calls that were already open at the first level, if the run started in mid-history.
    loose: B,
}

/// Limits on the number of configurations kept and tried.
#[derive(Clone, Copy, Debug)]
struct Breadth {
    /// The number kept at each completion.
    kept: usize,
    /// The number tried at each completion.
    tries: usize,
}

impl Breadth {
    /// An exhaustive search, which keeps every configuration and aborts if one completion needs more than `tries`.
    fn all(tries: usize) -> Breadth {
        Breadth {
            kept: usize::MAX,
            tries,
        }
    }

    fn of(kept: usize) -> Breadth {
        Breadth {
            kept,
            tries: kept.saturating_mul(TRIES),
        }
    }
}

/// A hard spot, where every configuration failed, and the state of the retries.
#[derive(Clone, Copy, Debug)]
struct Trouble {
    /// The furthest completion at which all failed.
    at: usize,
    /// The number of failures.
    tried: usize,
    /// The current beam width.
    kept: usize,
}

/// The state of the beam search, saved between two turns.
#[derive(Debug)]
pub(super) struct Standing<B> {
    frontier: Frontier<B>,
    level: Level<B>,
    trouble: Trouble,
    /// The beam width outside hard spots.
    calm: usize,
}

/// The progress of the search for a short illegal part behind a hard spot.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Sweep {
    /// The position at which it goes on.
    from: usize,
    /// The moves that it has made.
    spent: u64,
}

/// How a run of the beam search ended.
enum Run {
    /// It reached the target position.
    There,
    /// No configuration survived this completion.
    Died(usize),
    /// An exhaustive run would have had to discard configurations.
    GaveUp,
    Exhausted(Exhausted),
}

/// How many configurations may be tried for each that is kept.
const TRIES: usize = 24;
/// Up to this many configurations are compared pairwise. More are grouped by hash first.
const FEW: usize = 16;
/// The maximum number of comparisons within a group. A missed subsumption costs time but never changes the verdict.
const LONGEST_GROUP: usize = 64;
/// The beam width outside hard spots.
const CALM: usize = 4;
/// The factor by which the beam widens on each retry.
const MORE: usize = 2;
/// The base number of configurations that a refutation may try at one completion.
const PROOF: usize = 256;
/// The width of the trial run that precedes an exhaustive refutation.
const SCOUTS: usize = 8;
/// A sweep may make one in this many moves.
const SWEEP_SHARE: u64 = 4;
/// The least moves that a sweep is charged from one failure to the next.
const SWEEP_STEP: u64 = 16_384;
/// The lengths of the parts that a sweep tries to refute, in units of the most calls that are open at once.
const SWEPT_SPANS: [usize; 2] = [2, 8];
/// The number of configurations that such a refutation may try at one completion.
const SWEPT_TRIES: usize = 4 * PROOF;
/// The maximum number of doublings of any limit.
const FURTHEST: usize = 40;
/// A refutation is attempted once a hard spot has failed this many times.
const DOUBTFUL: usize = 2;
/// The number of failures after which the cause is sought further back.
const LOCAL: usize = 3;
/// The minimum unit by which the search backs up, in moments.
const LEAST_SPAN: usize = 8;
/// Checkpoints are thinned out when there are more than this.
const CHECKPOINTS: usize = 128;
/// The number of configurations tried between two checks of the limits.
const TRIED_PER_LOOK: usize = 512;
/// The cost of trying one configuration, in moves.
const MOVES_PER_TRY: usize = 4;
/// The links of dead trails are not collected until there are at least this many links.
const LINKS: usize = 1 << 16;

/// The trails, checkpoints and buffers of one beam search.
#[derive(Debug)]
struct Frontier<B> {
    links: Vec<Link>,
    /// The number of links that triggers the next collection.
    full: usize,
    checkpoints: Vec<Level<B>>,
    tried: usize,
    /// The bytes in use elsewhere, which also count against the memory limit.
    beside: u64,
    bench: Bench<B>,
}

/// Scratch buffers, reused from one completion to the next to avoid allocations.
#[derive(Debug)]
struct Bench<B> {
    passed: Vec<Kept<B>>,
    waiting: Vec<Kept<B>>,
    tried: Vec<Configuration<B>>,
}

impl<B> Default for Bench<B> {
    fn default() -> Self {
        Bench {
            passed: Vec::new(),
            waiting: Vec::new(),
            tried: Vec::new(),
        }
    }
}

impl<M: Machine, B: Mask> Search<'_, M, B> {
    /// Runs the beam search, widening the beam where a narrow one fails. Returns `None` after `failures` failures,
    /// and saves its state in `standing` so that a later call can resume.
    pub(super) fn breadth_first(
        &mut self,
        meter: &mut Meter<'_>,
        standing: &mut Option<Standing<B>>,
        mut failures: usize,
    ) -> Option<Answer> {
        let end = self.problem.moments.len();
        let span = self.slot_count.max(LEAST_SPAN);
        let Standing {
            mut frontier,
            mut level,
            mut trouble,
            calm,
        } = standing.take().unwrap_or_else(|| self.stand(CALM));
        self.window.go_to(self.problem, level.at);
        loop {
            let until = if trouble.tried == 0 {
                end
            } else {
                end.min(trouble.at + span)
            };
            let at = match self.run(&mut frontier, &mut level, until, Breadth::of(trouble.kept), meter) {
                Run::There if level.at == end => {
                    return Some(Answer::Legal(frontier.steps(level.kept[0].trail)));
                }
                Run::There => {
                    trouble = Trouble::none(calm);
                    self.heuristic.forget_half();
                    continue;
                }
                Run::Exhausted(limit) => return Some(self.exhausted(limit)),
                Run::Died(at) if level.exact => return Some(Answer::Illegal { furthest: at }),
                Run::Died(at) => at,
                Run::GaveUp => unreachable!("only a proof gives up"),
            };
            trouble.again(at);
            self.heuristic.learn(&self.window, self.needed_at(at));
            if trouble.tried >= DOUBTFUL {
                let from = at.saturating_sub(span << (trouble.tried / 2).min(FURTHEST));
                let tries = PROOF << trouble.tried.min(FURTHEST);
                match self.refute(from, at + 1, tries, frontier.bytes(0), meter) {
                    Err(limit) => return Some(self.exhausted(limit)),
                    Ok(Some(furthest)) => return Some(Answer::Illegal { furthest }),
                    Ok(None) => {}
                }
            }
            let mut to = at.saturating_sub(span << (1 + trouble.tried / 3).min(FURTHEST));
            if trouble.tried > LOCAL
                && let Some((class, used)) = self.wasted(&frontier, level.trail)
            {
                self.heuristic.spare(class);
                to = used.saturating_sub(span);
                trouble.elsewhere(used, calm);
            }
            level = frontier.rewind(to).unwrap_or_else(|| self.first_level());
            match meter.without_progress(|meter| self.sweep(meter)) {
                Err(limit) => return Some(self.exhausted(limit)),
                Ok(Some(furthest)) => return Some(Answer::Illegal { furthest }),
                Ok(None) => {}
            }
            failures -= 1;
            if failures == 0 {
                *standing = Some(Standing {
                    frontier,
                    level,
                    trouble,
                    calm,
                });
                return None;
            }
            self.window.go_to(self.problem, level.at);
        }
    }

    /// The initial state of a beam search whose width outside hard spots is `calm`.
    pub(super) fn stand(&self, calm: usize) -> Standing<B> {
        Standing {
            frontier: Frontier::new(),
            level: self.first_level(),
            trouble: Trouble::none(calm),
            calm,
        }
    }

    pub(super) fn exhausted(&self, limit: Exhausted) -> Answer {
        let furthest = self.furthest;
        Answer::Exhausted { limit, furthest }
    }

    /// The state that the call completing at `at` needs, as an index into the supply.
    fn needed_at(&self, at: usize) -> Option<usize> {
        let Moment::Completed(call) = self.problem.moments[at].moment() else {
            return None;
        };
        self.window
            .supply
            .as_ref()?
            .needed_by(self.problem.call(call).class)
    }

    /// Finds the last indeterminate operation on a trail that produced one of the states now lacking, and so may have
    /// been used too early. Returns its class and position.
    fn wasted(&self, frontier: &Frontier<B>, mut trail: u32) -> Option<(ClassId, usize)> {
        let classes = self.heuristic.wanted(self.window.supply.as_ref()?);
        while let Some(link) = frontier.links.get(trail as usize) {
            if let Taken::Optional(class) = link.step.what
                && classes.contains(&class)
            {
                return Some((class, link.step.at as usize));
            }
            trail = link.before;
        }
        None
    }

    /// Tries to prove that the moments from `from` to `to` are not linearizable, whatever preceded them. Returns
    /// the completion at which that is certain.
    ///
    /// It starts from every state possible at `from`, with each open call optionally linearized already and no
    /// indeterminate operation used. This subsumes every configuration that a linearization of the prefix can end
    /// in, so a violation is proved locally, without a search from the beginning.
    pub(super) fn refute(
        &mut self,
        from: usize,
        to: usize,
        tries: usize,
        beside: u64,
        meter: &mut Meter<'_>,
    ) -> Result<Option<usize>, Exhausted> {
        let Some(mut level) = self.any_level(from) else {
            return Ok(None);
        };
        let furthest = self.furthest;
        let proof = || Frontier {
            beside,
            ..Frontier::new()
        };
        // Try a narrow beam first. If it gets through, no refutation exists and the exhaustive run is unnecessary.
        let mut few = level.clone();
        let mut run = self.run(&mut proof(), &mut few, to, Breadth::of(SCOUTS), meter);
        if matches!(run, Run::Died(_)) && !few.exact {
            self.window.go_to(self.problem, from);
            run = self.run(&mut proof(), &mut level, to, Breadth::all(tries), meter);
        }
        self.furthest = furthest;
        match run {
            Run::Died(at) => Ok(Some(at)),
            Run::There | Run::GaveUp => Ok(None),
            Run::Exhausted(limit) => Err(limit),
        }
    }

    /// Looks for a short illegal part behind the furthest position so far, for its share of the effort. A narrow beam
    /// starts there from every state, and wherever it fails, a refutation is tried. Returns the completion at which a
    /// violation is certain.
    fn sweep(&mut self, meter: &mut Meter<'_>) -> Result<Option<usize>, Exhausted> {
        let end = self.problem.moments.len();
        let span = self.slot_count.max(LEAST_SPAN);
        let furthest = self.furthest;
        while let Some(sweep) = self
            .sweep
            .filter(|it| (it.spent + SWEEP_STEP) * SWEEP_SHARE <= self.effort.spent())
        {
            self.sweep = None;
            let before = self.effort.spent();
            let from = sweep.from.max(furthest + 1);
            let Some(mut level) = (from < end).then(|| self.any_level(from)).flatten() else {
                break;
            };
            let run = self.run(&mut Frontier::new(), &mut level, end, Breadth::of(SCOUTS), meter);
            self.furthest = furthest;
            let at = match run {
                Run::Died(at) => at,
                Run::There | Run::GaveUp => break,
                Run::Exhausted(limit) => return Err(limit),
            };
            for spans in SWEPT_SPANS {
                let found = self.refute(at.saturating_sub(spans * span), at + 1, SWEPT_TRIES, 0, meter)?;
                if found.is_some() {
                    return Ok(found);
                }
            }
            self.sweep = Some(Sweep {
                from: at + 1,
                spent: sweep.spent + (self.effort.spent() - before).max(SWEEP_STEP),
            });
        }
        Ok(None)
    }

    /// Configurations that subsume every possible one at `at`, or `None` if the states are not known in advance.
    fn any_level(&mut self, at: usize) -> Option<Level<B>> {
        self.window.go_to(self.problem, at);
        if at == 0 {
            return Some(self.first_level());
        }
        let first = self.first_level().kept.pop().expect("there is one");
        let init = first.here.state;
        let values = self.window.supply.as_ref()?.values();
        let made = values
            .iter()
            .filter(|value| value.was_made() && value.state != init);
        let states = std::iter::once(init).chain(made.map(|value| value.state));
        let kept = states.map(|state| {
            let mut kept = first.clone();
            (kept.here.at, kept.here.state, kept.here.spare) = (at as u32, state, self.window.open.clone());
            kept
        });
        Some(Level {
            at,
            kept: kept.collect(),
            exact: true,
            trail: START,
            loose: self.window.open.clone(),
        })
    }

    fn first_level(&self) -> Level<B> {
        let nothing = B::none(self.room());
        let here = Configuration {
            at: 0,
            state: self.problem.machine.init(),
            done: nothing.clone(),
            spare: nothing,
            used: UsageId::NOTHING,
        };
        Level {
            at: 0,
            kept: vec![Kept { here, trail: START }],
            exact: true,
            trail: START,
            loose: B::none(self.room()),
        }
    }

    /// Advances the level to position `until`, or as far as possible.
    fn run(
        &mut self,
        frontier: &mut Frontier<B>,
        level: &mut Level<B>,
        until: usize,
        breadth: Breadth,
        meter: &mut Meter<'_>,
    ) -> Run {
        let spacing = self.slot_count.max(16);
        let mut next_checkpoint = frontier
            .checkpoints
            .last()
            .map_or(spacing, |last| last.at + spacing);
        while level.at < until {
            if level.at >= next_checkpoint {
                frontier.keep(level);
                next_checkpoint = level.at + spacing;
            }
            match self.problem.moments[level.at].moment() {
                Moment::Invoked(call) => {
                    self.window.forward(self.problem);
                    if self.problem.call(call).need == Need::Required {
                        for kept in &mut level.kept {
                            self.steps.clear();
                            self.meet(&mut kept.here, call);
                            frontier.link(&mut self.steps, &mut kept.trail);
                        }
                    }
                }
                Moment::Completed(call) => {
                    let slot = self.window.slot(call);
                    self.furthest = self.furthest.max(level.at);
                    if level.kept.iter().any(|kept| !kept.here.done.has(slot)) {
                        self.heuristic.forget_blame();
                        if let Err(limit) = self.pass(frontier, level, slot, breadth, meter) {
                            return Run::Exhausted(limit);
                        }
                        if breadth.kept == usize::MAX && !level.exact {
                            return Run::GaveUp;
                        }
                        if level.kept.is_empty() {
                            return Run::Died(level.at);
                        }
                        level.exact &= self.choose(level, breadth.kept);
                    }
                    level.loose.take(slot);
                    for kept in &mut level.kept {
                        kept.here.done.take(slot);
                        kept.here.spare.take(slot);
                    }
                    self.window.forward(self.problem);
                }
            }
            level.at += 1;
        }
        Run::There
    }

    /// Replaces the level's configurations with their successors in which the call in `slot` is linearized, within
    /// the limit on tries.
    fn pass(
        &mut self,
        frontier: &mut Frontier<B>,
        level: &mut Level<B>,
        slot: usize,
        breadth: Breadth,
        meter: &mut Meter<'_>,
    ) -> Result<(), Exhausted> {
        let Bench {
            mut passed,
            mut waiting,
            mut tried,
        } = mem::take(&mut frontier.bench);
        let mut tries = breadth.tries;
        let mut before = mem::take(&mut level.kept);
        let count = before.len();
        level.trail = before[0].trail;
        for (number, mut kept) in before.drain(..).enumerate() {
            kept.here.at = level.at as u32;
            if kept.here.done.has(slot) {
                passed.push(kept);
                continue;
            }
            if self.problem.machine.hopeless(kept.here.state, level.at) {
                continue;
            }
            waiting.clear();
            tried.clear();
            waiting.push(kept);
            let mut left = (tries / (count - number)).max(TRIES);
            while let Some(kept) = waiting.pop() {
                let known = |earlier: &Configuration<B>| earlier.covers(&kept.here, &self.usages);
                self.effort.add(tried.len() * kept.here.done.words().len());
                if tried.iter().any(known) {
                    continue;
                }
                if tries == 0 || left == 0 {
                    level.exact = false;
                    break;
                }
                (tries, left) = (tries - 1, left - 1);
                frontier.tried += 1;
                if frontier.tried >= TRIED_PER_LOOK || self.is_overdue() {
                    let here = passed.len() + waiting.len() + tried.len() + count;
                    self.effort.beside = frontier.bytes(here);
                    let moves = mem::take(&mut frontier.tried) * MOVES_PER_TRY;
                    self.look(moves as u64, meter)?;
                }
                self.moves.clear();
                self.find_moves(&kept.here, meter)?;
                // The best moves come last, so their results are popped from `waiting` first.
                for at in 0..self.moves.len() {
                    self.steps.clear();
                    let Some(here) = self.take(kept.here.clone(), self.moves[at]) else {
                        continue;
                    };
                    let mut next = Kept {
                        here,
                        trail: kept.trail,
                    };
                    frontier.link(&mut self.steps, &mut next.trail);
                    if next.here.done.has(slot) {
                        passed.push(next);
                    } else {
                        waiting.push(next);
                    }
                }
                tried.push(kept.here);
            }
        }
        level.kept = passed;
        frontier.bench = Bench {
            passed: before,
            waiting,
            tried,
        };
        Ok(())
    }

    /// Keeps the best `width` configurations that no other subsumes. Returns `false` if one had to be discarded for
    /// lack of room.
    fn choose(&self, level: &mut Level<B>, width: usize) -> bool {
        if level.kept.len() < 2 {
            return true;
        }
        level
            .kept
            .sort_by_cached_key(|kept| Reverse(self.promise(&kept.here)));
        let mut chosen: Vec<Kept<B>> = Vec::with_capacity(width.min(level.kept.len()));
        // The grouping key. A configuration can subsume another only if their keys are equal.
        let fixed = |here: &Configuration<B>| {
            let mut fixed = here.done.without(&self.window.traceless);
            fixed.take_all(&level.loose);
            (here.state, fixed)
        };
        let mut groups: FxHashMap<(StateId, B), Vec<u32>> = FxHashMap::default();
        let grouped = level.kept.len() > FEW;
        let mut complete = true;
        for kept in mem::take(&mut level.kept) {
            let covers = |better: &Kept<B>| better.here.covers(&kept.here, &self.usages);
            let known = if grouped {
                let group = groups.entry(fixed(&kept.here)).or_default();
                let known = group
                    .iter()
                    .take(LONGEST_GROUP)
                    .any(|&at| covers(&chosen[at as usize]));
                if !known {
                    group.push(chosen.len() as u32);
                }
                known
            } else {
                chosen.iter().any(covers)
            };
            if known {
                continue;
            }
            if chosen.len() == width {
                complete = false;
                break;
            }
            chosen.push(kept);
        }
        level.kept = chosen;
        complete
    }

    /// Scores a configuration by its remaining freedom. Linearized and spare calls raise the score, and used
    /// indeterminate operations lower it.
    fn promise(&self, here: &Configuration<B>) -> i64 {
        let settled = here.done.without(&self.window.traceless).slots().count() as i64;
        let written = here.done.common(&self.window.traceless).slots().count() as i64;
        let spare = here.spare.slots().count() as i64;
        let flexible = 3 * settled + 2 * spare + written - 4 * self.usages.size(here.used);
        flexible + self.heuristic.worth(&self.window, here, &self.usages)
    }
}

impl<B> Level<B> {
    fn trails(&mut self) -> impl Iterator<Item = &mut u32> {
        let kept = self.kept.iter_mut().map(|kept| &mut kept.trail);
        kept.chain([&mut self.trail])
    }
}

impl Trouble {
    fn none(calm: usize) -> Trouble {
        Trouble {
            at: 0,
            tried: 0,
            kept: calm,
        }
    }

    /// Records that every configuration failed at `at`, and widens the beam.
    fn again(&mut self, at: usize) {
        self.at = self.at.max(at);
        self.tried += 1;
        self.kept = self.kept.saturating_mul(MORE);
    }

    /// Moves the hard spot back to its suspected cause at `at`, and restarts the retries from a narrow beam.
    fn elsewhere(&mut self, at: usize, calm: usize) {
        (self.at, self.tried, self.kept) = (at, 1, calm.saturating_mul(MORE));
    }
}

impl<B: Mask> Frontier<B> {
    fn new() -> Frontier<B> {
        Frontier {
            links: Vec::new(),
            full: LINKS,
            checkpoints: Vec::new(),
            tried: 0,
            beside: 0,
            bench: Bench::default(),
        }
    }

    fn link(&mut self, steps: &mut Vec<Step>, trail: &mut u32) {
        for step in steps.drain(..) {
            self.links.push(Link { step, before: *trail });
            *trail = self.links.len() as u32 - 1;
        }
    }

    /// Saves a level as a checkpoint. Older checkpoints are thinned out.
    fn keep(&mut self, level: &mut Level<B>) {
        if self.links.len() >= self.full {
            self.clear(level);
        }
        if self.checkpoints.len() == CHECKPOINTS {
            let mut number = 0;
            self.checkpoints.retain(|_| {
                number += 1;
                number > CHECKPOINTS / 2 || number % 2 == 0
            });
        }
        self.checkpoints.push(level.clone());
    }

    /// Returns the last checkpoint at or before `to`, and drops the later ones.
    fn rewind(&mut self, to: usize) -> Option<Level<B>> {
        while self.checkpoints.last().is_some_and(|last| last.at > to) {
            self.checkpoints.pop();
        }
        self.checkpoints.last().cloned()
    }

    /// Removes the links that are on no live trail.
    fn clear(&mut self, level: &mut Level<B>) {
        let mut live = vec![false; self.links.len()];
        let levels = self.checkpoints.iter_mut().chain([&mut *level]);
        let mut trails: Vec<&mut u32> = levels.flat_map(Level::trails).collect();
        for trail in &trails {
            let mut trail = **trail;
            while let Some(mark) = live.get_mut(trail as usize)
                && !*mark
            {
                *mark = true;
                trail = self.links[trail as usize].before;
            }
        }
        // A link is stored after its predecessor, so the predecessor has already been renumbered.
        let mut numbers = vec![START; self.links.len()];
        let mut next = 0;
        for at in 0..self.links.len() {
            if live[at] {
                let link = self.links[at];
                let before = numbers.get(link.before as usize).copied().unwrap_or(START);
                self.links[next] = Link { before, ..link };
                numbers[at] = next as u32;
                next += 1;
            }
        }
        self.links.truncate(next);
        for trail in &mut trails {
            **trail = numbers.get(**trail as usize).copied().unwrap_or(START);
        }
        self.full = LINKS.max(2 * next);
    }

    /// The steps of a trail, in order.
    fn steps(&self, mut trail: u32) -> Vec<Step> {
        let mut steps = Vec::new();
        while let Some(link) = self.links.get(trail as usize) {
            steps.push(link.step);
            trail = link.before;
        }
        steps.reverse();
        steps
    }

    /// The approximate memory use in bytes, with `at_hand` configurations outside the checkpoints.
    fn bytes(&self, at_hand: usize) -> u64 {
        let kept: usize = self.checkpoints.iter().map(|level| level.kept.capacity()).sum();
        let masks = self
            .checkpoints
            .first()
            .map_or(0, |level| level.loose.words().len() * 16);
        let links = self.links.capacity() * size_of::<Link>();
        self.beside + (links + (kept + at_hand) * (size_of::<Kept<B>>() + masks)) as u64
    }
}
