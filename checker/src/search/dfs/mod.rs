//! The depth-first search for a linearization of one subhistory.
//!
//! It uses just-in-time linearization (Lowe, "Testing for linearizability", 2017): operations are linearized only
//! when the next completion requires it. The call that completes next is the *demanded* call. A configuration
//! records only open operations, so its size depends on the concurrency of a history and not on its length.
//!
//! These rules prune the search:
//!
//! - Observations are linearized as soon as they are possible. This is sound only because they never change the
//!   state.
//! - Any open operation that is possible in every state may have come right before an overwrite, which *hides* it,
//!   so the search need not decide on it. The same holds for an operation that was a no-op in an earlier state.
//!   Both kinds are *spare*: they may count as linearized, with no observable effect.
//! - An overwrite that is not yet demanded is tried only if it enables another operation.
//! - Among identical operations, the one that completes first goes first; any linearization can be rearranged that
//!   way. Spare and non-spare operations count as identical only if they are overwrites.
//! - Indeterminate operations are counted per class, and tried only where they enable another operation.
//! - A configuration that a failed one subsumes is skipped (see [`Memo::covers`]).

mod beam;
mod frames;
mod heuristic;
mod mask;
mod memo;
mod moves;
pub(super) mod order;
pub(super) mod pruning;
pub(super) mod refute;
mod supply;
mod usage;
mod window;

use std::mem;

use super::budget::{Exhausted, MOVES_PER_LOOK, Meter};
use super::problem::{CallId, ClassId, Machine, Moment, Need, Problem, Shape, StateId};
use beam::Sweep;
use frames::{Frame, Frames};
use heuristic::Heuristic;
use mask::{Mask, Narrow, Wide};
use memo::{Configuration, Memo};
use usage::{UsageId, Usages};
use window::{Kind, Window};

/// The result of a search.
#[derive(Clone, Debug)]
pub(crate) enum Answer {
    /// The steps of a linearization, in order.
    Legal(Vec<Step>),
    /// There is no linearization. The completion at this position in the moments cannot be explained.
    Illegal { furthest: usize },
    /// A limit was reached. `furthest` is the furthest position that the search reached.
    Exhausted { limit: Exhausted, furthest: usize },
}

/// One step of a linearization.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// The position in the moments at which it was taken. Any call invoked earlier may be linearized here.
    pub(crate) at: u32,
    pub(crate) what: Taken,
}

/// The call that a step linearizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Taken {
    /// A required call, linearized at this step.
    Call(CallId),
    /// A required call, linearized with no observable effect at some point between its invocation and this step.
    Traceless(CallId),
    /// The earliest-invoked unused indeterminate operation of this class.
    Optional(ClassId),
}

/// Searches with masks as wide as the subhistory needs.
///
/// The two searches alternate, with growing limits. The depth-first search goes first and decides nearly every
/// history; then the beam search takes a turn. If states are not known in advance, the depth-first search
/// eventually runs to the end.
pub(crate) fn search<M: Machine>(problem: &mut Problem<M>, meter: &mut Meter<'_>) -> Answer {
    let answer = search_for(problem, usize::MAX, false, meter);
    answer.expect("it has all the turns there are")
}

/// Like [`search`], but while it is held up by a hard spot, also looks for a short illegal part behind it.
pub(crate) fn search_and_sweep<M: Machine>(problem: &mut Problem<M>, meter: &mut Meter<'_>) -> Answer {
    let answer = search_for(problem, usize::MAX, true, meter);
    answer.expect("it has all the turns there are")
}

/// A linearization, if the depth-first search finds one in its first turn.
pub(crate) fn search_briefly<M: Machine>(
    problem: &mut Problem<M>,
    meter: &mut Meter<'_>,
) -> Option<Vec<Step>> {
    match search_for(problem, 0, false, meter) {
        Some(Answer::Legal(steps)) => Some(steps),
        Some(Answer::Illegal { .. } | Answer::Exhausted { .. }) | None => None,
    }
}

/// Searches until the depth-first search has had `turns` turns after its first.
fn search_for<M: Machine>(
    problem: &mut Problem<M>,
    turns: usize,
    sweeps: bool,
    meter: &mut Meter<'_>,
) -> Option<Answer> {
    let (slots, count) = problem.slots();
    match count {
        0..=64 if M::COMMON => {
            Search::<M, Narrow<1>>::new(problem, slots, count).decide(turns, sweeps, meter)
        }
        65..=128 if M::COMMON => {
            Search::<M, Narrow<2>>::new(problem, slots, count).decide(turns, sweeps, meter)
        }
        129..=256 if M::COMMON => {
            Search::<M, Narrow<4>>::new(problem, slots, count).decide(turns, sweeps, meter)
        }
        _ => Search::<M, Wide>::new(problem, slots, count).decide(turns, sweeps, meter),
    }
}

/// The depth-first search alone, for tests.
#[cfg(test)]
pub(crate) fn search_in_depth<M: Machine>(problem: &mut Problem<M>, meter: &mut Meter<'_>) -> Answer {
    let (slots, count) = problem.slots();
    let mut search = Search::<M, Wide>::new(problem, slots, count);
    search.counts_loosely = false;
    let answer = search.depth_first(meter, u64::MAX, u64::MAX);
    answer.expect("it has all the moves there are")
}

/// The beam search alone, with initial width `calm`, for tests.
#[cfg(test)]
pub(crate) fn search_in_breadth<M: Machine>(
    problem: &mut Problem<M>,
    calm: usize,
    meter: &mut Meter<'_>,
) -> Answer {
    let (slots, count) = problem.slots();
    let mut search = Search::<M, Narrow<1>>::new(problem, slots, count);
    search.counts_loosely = false;
    let mut standing = Some(search.stand(calm));
    let answer = search.breadth_first(meter, &mut standing, usize::MAX);
    answer.expect("it may fail as often as it must")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Move {
    /// The demanded call is spare, so count it as already linearized.
    Spare,
    /// A placeholder for the alternatives to `Spare`. They are listed lazily, because `Spare` nearly always
    /// succeeds.
    Others,
    /// Linearize the call in this slot.
    Slot(u32),
    /// Use an indeterminate operation of this class.
    Optional(ClassId),
}

#[derive(Debug)]
struct Search<'p, M, B> {
    problem: &'p mut Problem<M>,
    window: Window<B>,
    /// The position of each call's completion.
    deadlines: Vec<u32>,
    memo: Memo<B>,
    usages: Usages,
    frames: Frames<B>,
    moves: Vec<Move>,
    steps: Vec<Step>,
    furthest: usize,
    /// The maximum number of calls open at once.
    slot_count: usize,
    candidates: Vec<(Rank, u32, Move)>,
    tried: Vec<Tried>,
    /// A cache of `use_of` by target state, valid while one configuration's moves are listed.
    uses: Vec<(StateId, Option<Rank>)>,
    scratch: Vec<u32>,
    heuristic: Heuristic,
    /// Whether uses of indeterminate operations go uncounted while their class has plenty left.
    counts_loosely: bool,
    effort: Effort,
    /// `None` if the search does not sweep, or has swept to the end.
    sweep: Option<Sweep>,
}

/// The moves per moment that the depth-first search may make before the beam search takes a turn.
const MOVES_PER_MOMENT: u64 = 8;
/// The moves that the depth-first search may make without progress in its first turn.
const STUCK: u64 = 4 * MOVES_PER_LOOK;
/// The factor by which `STUCK` grows with each turn.
const MORE_STUCK: u64 = 8;
/// The number of times that all configurations of the beam search may fail in its first turn.
const FAILURES: usize = 12;
/// The factor by which `FAILURES` grows with each turn.
const MORE_FAILURES: usize = 3;
/// Once the beam search's failure limit exceeds this, the depth-first search runs to the end. This applies only if the
/// states are not known in advance.
const MOST_FAILURES: usize = 100;
/// The approximate number of masks scanned or copied per move.
const MASKS: usize = 8;
/// A group of identical calls, as (class, is spare, earliest completion, index of its candidate move).
type Tried = (ClassId, bool, u32, usize);
/// The order in which moves are tried; the least is tried first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The demanded call, if it is an overwrite whose value another open call needs.
    Wanted,
    Spare,
    /// An exchange that is possible only in the current state.
    Exchange,
    Demanded,
    /// Makes the demanded call possible.
    Enables,
    Useful,
    Optional,
    /// Leaves the state unchanged, but hides other calls.
    Hides,
}

impl<'p, M: Machine, B: Mask> Search<'p, M, B> {
    fn new(problem: &'p mut Problem<M>, slots: Vec<u32>, count: usize) -> Self {
        let mut deadlines = vec![u32::MAX; problem.calls.len()];
        for (at, moment) in problem.moments.iter().enumerate() {
            if let Moment::Completed(call) = moment.moment() {
                deadlines[call.0 as usize] = at as u32;
            }
        }
        let window = Window::new(problem, slots, count);
        let heuristic = Heuristic::new(window.supply.as_ref());
        // Loose counting terminates only if there are finitely many states, which holds if they are known in advance.
        // With unlimited indeterminate enqueues, for example, a queue would grow forever.
        let counts_loosely = window.supply.is_some();
        Search {
            problem,
            window,
            deadlines,
            memo: Memo::new(),
            usages: Usages::default(),
            frames: Frames::new(),
            moves: Vec::new(),
            steps: Vec::new(),
            furthest: 0,
            slot_count: count,
            candidates: Vec::new(),
            tried: Vec::new(),
            uses: Vec::new(),
            scratch: Vec::new(),
            heuristic,
            counts_loosely,
            effort: Effort::default(),
            sweep: None,
        }
    }

    fn decide(mut self, turns: usize, sweeps: bool, meter: &mut Meter<'_>) -> Option<Answer> {
        self.sweep = sweeps.then(Sweep::default);
        let answer = self.take_turns(turns, meter);
        if let Some(Answer::Legal(steps)) = &answer
            && !self.is_affordable(steps)
        {
            self.counts_loosely = false;
            self.forget();
            return self.take_turns(turns, meter);
        }
        answer
    }

    /// Alternates the two searches. Returns `None` if `turns` turns do not suffice.
    fn take_turns(&mut self, turns: usize, meter: &mut Meter<'_>) -> Option<Answer> {
        let mut turn = 0;
        let move_limit = MOVES_PER_MOMENT * self.problem.moments.len() as u64 + MOVES_PER_LOOK;
        let (mut stuck, mut failures) = (STUCK, FAILURES);
        let mut standing = None;
        loop {
            // If states are not known in advance, the beam search cannot prove a violation locally.
            let last = self.window.supply.is_none() && failures > MOST_FAILURES;
            let move_limit = if last { u64::MAX } else { move_limit.max(stuck) };
            let answer = self.depth_first(meter, move_limit, if last { u64::MAX } else { stuck });
            if answer.is_some() || turn == turns {
                return answer;
            }
            turn += 1;
            self.forget();
            let answer = self.breadth_first(meter, &mut standing, failures);
            if answer.is_some() {
                return answer;
            }
            self.forget();
            (stuck, failures) = (
                stuck.saturating_mul(MORE_STUCK),
                failures.saturating_mul(MORE_FAILURES),
            );
        }
    }

    /// Resets the search to the start of the history.
    fn forget(&mut self) {
        self.memo = Memo::new();
        self.effort.beside = 0;
        self.frames.clear();
        self.moves.clear();
        self.steps.clear();
        self.window.back_to(self.problem, 0);
    }

    /// The capacity of a mask, in slots.
    fn room(&self) -> usize {
        self.window.open.words().len() * 64
    }

    /// Runs the depth-first search. Returns `None` after `moves` moves in total, or `stuck` moves without progress.
    fn depth_first(&mut self, meter: &mut Meter<'_>, moves: u64, stuck: u64) -> Option<Answer> {
        let begun = self.effort.spent();
        let (mut furthest, mut since, mut counted) = (0, begun, begun);
        let slots = self.window.open.without(&self.window.open);
        let mut here = Configuration {
            at: 0,
            state: self.problem.machine.init(),
            done: slots.clone(),
            spare: slots,
            used: UsageId::NOTHING,
        };
        let mut made = 0;
        loop {
            if self.advance(&mut here) {
                if self.window.at() == self.problem.moments.len() {
                    return Some(Answer::Legal(mem::take(&mut self.steps)));
                }
                if let Err(limit) = self.consider(here, meter) {
                    return Some(self.exhausted(limit));
                }
            }
            made += 1;
            if (made == MOVES_PER_LOOK || self.is_overdue())
                && let Err(limit) = self.look(mem::take(&mut made), meter)
            {
                return Some(self.exhausted(limit));
            }
            // Read the total from `effort`, because listing moves may also have charged the meter.
            let spent = self.effort.spent();
            if spent != counted {
                counted = spent;
                if furthest != self.furthest {
                    (furthest, since) = (self.furthest, spent);
                }
                if spent - begun >= moves || spent - since >= stuck {
                    return None;
                }
            }
            match self.next(meter) {
                Ok(Some(next)) => here = next,
                Ok(None) => {
                    let furthest = self.furthest;
                    return Some(Answer::Illegal { furthest });
                }
                Err(limit) => return Some(self.exhausted(limit)),
            }
        }
    }

    /// Advances to the next completion of a call that is not linearized, or to the end. Returns whether the
    /// configuration may still succeed.
    fn advance(&mut self, here: &mut Configuration<B>) -> bool {
        loop {
            let at = self.window.at();
            here.at = at as u32;
            let Some(packed) = self.problem.moments.get(at) else {
                return true;
            };
            match packed.moment() {
                Moment::Invoked(call) => {
                    self.window.forward(self.problem);
                    if self.problem.call(call).need == Need::Required {
                        self.meet(here, call);
                    }
                }
                Moment::Completed(call) => {
                    let slot = self.window.slot(call);
                    if !here.done.has(slot) {
                        self.furthest = self.furthest.max(at);
                        return !self.problem.machine.hopeless(here.state, at);
                    }
                    here.done.take(slot);
                    self.window.forward(self.problem);
                }
            }
        }
    }

    /// Handles the invocation of a call: linearizes a possible observation, or marks a no-op as spare.
    #[inline]
    fn meet(&mut self, here: &mut Configuration<B>, call: CallId) {
        let kind = self.window.kind(call);
        if matches!(kind, Kind::Exchange | Kind::Bound) {
            return;
        }
        let slot = self.window.slot(call);
        let next = self
            .problem
            .machine
            .step(here.state, self.problem.call(call).class);
        match (kind, next) {
            (Kind::Observation, Some(_)) => {
                here.done.put(slot);
                let at = self.window.at() as u32;
                self.steps.push(Step {
                    at,
                    what: Taken::Call(call),
                });
            }
            (Kind::Traceless, Some(next)) if next == here.state => here.spare.put(slot),
            _ => {}
        }
    }

    /// Pushes a frame with the moves of a configuration, unless it is known to fail.
    fn consider(&mut self, here: Configuration<B>, meter: &mut Meter<'_>) -> Result<(), Exhausted> {
        // Skip a configuration that one on the stack subsumes, even though that one is still being explored:
        // anything that succeeds from here also succeeds from there.
        let mut compared = 0;
        let known = self.frames.at(here.at).any(|earlier| {
            compared += 1;
            earlier.covers(&here, &self.usages)
        });
        self.effort.add(compared * here.done.words().len());
        if known || self.memo.covers(&here, &self.window.traceless, &self.usages) {
            return Ok(());
        }
        let moves = self.moves.len();
        let demanded = self.window.slot(self.demanded());
        match here.spare.has(demanded) && !self.is_wanted(&here, demanded) {
            true => self.moves.extend([Move::Others, Move::Spare]),
            false => self.find_moves(&here, meter)?,
        }
        self.frames.push(Frame {
            configuration: here,
            moves,
            steps: self.steps.len(),
        });
        Ok(())
    }

    /// Makes the next untried move, backtracking past configurations that have none left.
    fn next(&mut self, meter: &mut Meter<'_>) -> Result<Option<Configuration<B>>, Exhausted> {
        loop {
            let Some(frame) = self.frames.last() else {
                return Ok(None);
            };
            let (at, steps) = (frame.configuration.at as usize, frame.steps);
            self.steps.truncate(steps);
            self.window.back_to(self.problem, at);
            if self.moves.len() == frame.moves {
                let failed = self.frames.pop().expect("just seen");
                self.memo.insert(failed, &self.window.traceless);
                continue;
            }
            let chosen = self.moves.pop().expect("more than the frame's first");
            let here = frame.configuration.clone();
            if chosen == Move::Others {
                self.find_moves(&here, meter)?;
                let first = self.moves.pop();
                debug_assert_eq!(first, Some(Move::Spare), "it is the best there is");
                continue;
            }
            if let Some(next) = self.take(here, chosen) {
                return Ok(Some(next));
            }
        }
    }

    fn take(&mut self, mut here: Configuration<B>, chosen: Move) -> Option<Configuration<B>> {
        let at = here.at;
        let (class, what) = match chosen {
            Move::Spare => {
                let call = self.demanded();
                here.done.put(self.window.slot(call));
                here.spare.take(self.window.slot(call));
                self.steps.push(Step {
                    at,
                    what: Taken::Traceless(call),
                });
                return Some(here);
            }
            Move::Others => unreachable!("listed before anything of it is taken"),
            Move::Slot(slot) => {
                let call = self.window.call(slot as usize);
                here.done.put(slot as usize);
                here.spare.take(slot as usize);
                (self.problem.call(call).class, Taken::Call(call))
            }
            Move::Optional(class) => {
                if !self.is_plenty(class, here.used) {
                    here.used = self.usages.with(here.used, class);
                }
                (class, Taken::Optional(class))
            }
        };
        here.state = self.problem.machine.step(here.state, class)?;
        self.steps.push(Step { at, what });
        if let Shape::Overwrite(_) = self.problem.machine.shape(class) {
            self.hide(&mut here);
        }
        self.settle(&mut here).then_some(here)
    }

    /// Marks as spare every open call that is possible in every state, since it may have preceded the overwrite.
    fn hide(&mut self, here: &mut Configuration<B>) {
        let left = self.window.traceless.without(&here.done);
        for slot in left.slots() {
            if let Shape::Overwrite(_) | Shape::Total = self.shape(slot) {
                here.spare.put(slot);
            }
        }
    }

    /// Linearizes the observations that the new state enables, and marks calls that are no-ops in it as spare.
    /// Returns `false` if the configuration can no longer succeed.
    fn settle(&mut self, here: &mut Configuration<B>) -> bool {
        let waiting = self.window.observations.without(&here.done);
        self.gone_through(&waiting);
        for slot in waiting.slots() {
            let call = self.window.call(slot);
            let class = self.problem.call(call).class;
            if self.problem.machine.step(here.state, class).is_some() {
                here.done.put(slot);
                self.steps.push(Step {
                    at: here.at,
                    what: Taken::Call(call),
                });
            } else if self.problem.machine.missed(here.state, class) {
                return false;
            }
        }
        let mut left = self.window.traceless.without(&here.done);
        left.take_all(&here.spare);
        self.gone_through(&left);
        for slot in left.slots() {
            let class = self.problem.call(self.window.call(slot)).class;
            if self.problem.machine.step(here.state, class) == Some(here.state) {
                here.spare.put(slot);
            }
        }
        !self.problem.machine.hopeless(here.state, here.at as usize) && self.can_be_met(here)
    }

    fn shape(&self, slot: usize) -> Shape {
        self.problem
            .machine
            .shape(self.problem.call(self.window.call(slot)).class)
    }

    fn demanded(&self) -> CallId {
        match self.problem.moments[self.window.at()].moment() {
            Moment::Completed(call) => call,
            Moment::Invoked(_) => unreachable!("the search stands where a completion is demanded"),
        }
    }

    fn bytes(&self) -> u64 {
        self.memo.bytes()
            + self.usages.bytes()
            + (self.frames.bytes(self.window.open.words().len())
                + self.moves.capacity() * size_of::<Move>()
                + self.steps.capacity() * size_of::<Step>()
                + self.problem.moments.len() * 24) as u64
    }
}

/// The work done by a search, so that limits take effect promptly however long a move takes.
///
/// A typical move examines a few dozen open operations, and its steps are table lookups. With thousands of open
/// operations and equally large states, one move can take thousands of times longer. So this counts the work and
/// converts it to an equivalent number of moves.
#[derive(Clone, Copy, Debug, Default)]
struct Effort {
    /// The open operations examined since the limits were last checked.
    looked_at: u64,
    /// The part of the machine's effort that has already been charged.
    counted: u64,
    /// The total work charged, in moves.
    spent: u64,
    /// The bytes in use outside the search when the limits were last checked.
    beside: u64,
}

/// The number of open operations examined, or words of state processed, that count as one move.
const EFFORT_PER_MOVE: u64 = 1024;
/// The effort after which the limits must be checked.
const EFFORT_PER_LOOK: u64 = MOVES_PER_LOOK * EFFORT_PER_MOVE;
/// The number of class comparisons that take as long as examining one open operation.
const COMPARED: usize = 16;
/// Scanning masks of up to this many words is part of every move, and is not counted.
const FEW_WORDS: usize = 4;

impl Effort {
    /// Counts examined operations.
    #[inline]
    fn add(&mut self, looked_at: usize) {
        self.looked_at += looked_at as u64;
    }

    /// Counts class comparisons.
    #[inline]
    fn compared(&mut self, classes: usize) {
        self.looked_at += (classes / COMPARED) as u64;
    }

    /// How many moves have been counted so far.
    fn spent(&self) -> u64 {
        self.spent
    }
}

impl<M: Machine, B: Mask> Search<'_, M, B> {
    /// Counts a scan of these slots, if the masks are wide enough for it to matter.
    #[inline]
    fn gone_through(&mut self, slots: &B) {
        if slots.words().len() > FEW_WORDS {
            self.effort.add(slots.count());
        }
    }

    /// Whether so much work has accumulated that the limits must be checked before the next move.
    #[inline]
    fn is_overdue(&self) -> bool {
        self.effort.looked_at + self.problem.machine.effort() - self.effort.counted >= EFFORT_PER_LOOK
    }

    /// Charges `moves` moves, or the accumulated effort if that is more, and checks the limits.
    fn look(&mut self, moves: u64, meter: &mut Meter<'_>) -> Result<(), Exhausted> {
        let machine = self.problem.machine.effort();
        let stepped = machine - mem::replace(&mut self.effort.counted, machine);
        let effort = mem::take(&mut self.effort.looked_at) + stepped;
        let moves = moves.max(effort / EFFORT_PER_MOVE);
        self.effort.spent += moves;
        meter.reached(self.furthest, self.problem.moments.len());
        meter.allow(
            self.bytes() + self.problem.machine.bytes() + self.effort.beside,
            moves,
        )
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::history::{Event, EventKind, Header, History, Nanos, ProcessId, Subhistories, Value};
    use crate::model::Fifo;
    use crate::search::budget::Budget;
    use crate::search::compile::Compile;

    /// A history of `count` concurrent enqueues, during which the last 20 values are dequeued in reverse order.
    fn open_enqueues(count: u64) -> History {
        let enqueues = |kind| (0..count).map(move |value| (value, kind, "enqueue", Value::Int(value as i64)));
        let dequeues = (0..20).flat_map(|turn| {
            let taken = Value::Int((count - 1 - turn) as i64);
            [
                (count, EventKind::Invoke, "dequeue", Value::Nil),
                (count, EventKind::Ok, "dequeue", taken),
            ]
        });
        let all = enqueues(EventKind::Invoke)
            .chain(dequeues)
            .chain(enqueues(EventKind::Ok));
        let events = all.zip(0..).map(|((process, kind, f, value), at)| {
            Event::new(at, Nanos(at), ProcessId(process), kind, f, value)
        });
        History::from_events(Header::for_model("queue"), events.collect()).expect("the events pair")
    }

    /// A move among thousands of open operations takes thousands of times longer than usual, and limits account for
    /// that.
    #[test]
    fn searches_end_in_time_however_long_a_move_is() {
        let history = open_enqueues(400);
        let domain = Fifo::domain(&Value::Nil).expect("an empty queue");
        let subhistories = Subhistories::whole(&history);
        let moments = subhistories.moments(&history, 0);
        let unbounded = Budget::new(None, None);
        let mut problem = domain.compile(&history, &moments);
        let moves = 8 * problem.moments.len() as u64 + MOVES_PER_LOOK;
        let _ = search_briefly(&mut problem, &mut unbounded.meter());
        let brief = problem.machine.effort();
        let most = (moves + 2 * MOVES_PER_LOOK) * EFFORT_PER_MOVE;
        assert!(brief <= most, "a short search went via {brief} words, not {most}");
        // First a zero time limit, then a tiny memory limit.
        let mut problem = domain.compile(&history, &moments);
        let none = Budget::new(Some(Duration::ZERO), None);
        let answer = search(&mut problem, &mut none.meter());
        let time = matches!(
            answer,
            Answer::Exhausted {
                limit: Exhausted::Time,
                ..
            }
        );
        assert!(time || problem.machine.effort() == 0, "{answer:?}");
        // One open operation may be compared with all others before the limits are checked again.
        assert!(problem.machine.effort() <= 2 * EFFORT_PER_LOOK);
        let mut problem = domain.compile(&history, &moments);
        let little = Budget::new(None, Some(1 << 16));
        match search(&mut problem, &mut little.meter()) {
            Answer::Exhausted {
                limit: Exhausted::Memory,
                ..
            } => {}
            other => panic!("{other:?}"),
        }
        let most = (1 << 16) + 4 * 8 * EFFORT_PER_LOOK;
        assert!(problem.machine.bytes() <= most, "{}", problem.machine.bytes());
    }
}
