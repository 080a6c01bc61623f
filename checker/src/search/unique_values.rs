//! The polynomial algorithm for registers in which no value is written twice.
//!
//! Then every read says which write it saw, and a successful exchange which one it replaced. A write, the reads
//! of its value, the exchange of that value, the reads of the new one, and so on, form a *block* that nothing
//! else can come into: the value would not come back. So an order of the operations is an order of the blocks.
//! With `f` the first completion in a block and `s` the last invocation, block A must come before block B exactly
//! if f(A) < s(B) (zones, after Gibbons & Korach, "Testing shared memories", 1997). Sorted by min(f, s), blocks
//! are in such an order if there is one:
//!
//! - A before B is required, so f(A) < s(B); and B before A is not, so s(A) <= f(B).
//! - If s(A) <= f(A), then s(A) <= f(A) < s(B) and s(A) <= f(B), so min(A) < min(B).
//! - Otherwise f(A) < s(A) <= f(B) and f(A) < s(B), so min(A) < min(B).
//!
//! Operations of unknown outcome count only if their value was seen. A failed cas saw that some value was not
//! there; those are put into the order afterwards. Where one finds no place, blocks close by are moved, as far as
//! they may be, until it does; where that fails the search decides.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use rustc_hash::FxHashMap;

use super::problem::{Blocks, CallId, Machine, NEVER, Need, Observes, Problem, Shape, Span, StateId};

/// What is known of one value. There are as many as values: it is kept small.
#[derive(Clone, Debug)]
struct Cluster {
    /// Who made it; nobody if it was there from the beginning.
    maker: CallId,
    /// What it was made from, if an exchange made it.
    from: StateId,
    /// What the exchange made of it that took it away.
    next: StateId,
    /// Who saw it first and last: what is between is in [`Clusters::next_reader`].
    first_reader: CallId,
    last_reader: CallId,
    /// Whether anybody made it, or it was there.
    made: bool,
    /// Whether it must have been there.
    seen: bool,
}

const NOBODY: CallId = CallId(u32::MAX);
const NOTHING: StateId = StateId(u32::MAX);

impl Default for Cluster {
    fn default() -> Self {
        Cluster {
            maker: NOBODY,
            from: NOTHING,
            next: NOTHING,
            first_reader: NOBODY,
            last_reader: NOBODY,
            made: false,
            seen: false,
        }
    }
}

impl Cluster {
    fn maker(&self) -> Option<CallId> {
        (self.maker != NOBODY).then_some(self.maker)
    }

    fn from(&self) -> Option<StateId> {
        (self.from != NOTHING).then_some(self.from)
    }

    fn next(&self) -> Option<StateId> {
        (self.next != NOTHING).then_some(self.next)
    }
}

/// Decides a problem whose values are written once each.
pub(crate) fn decide<M: Machine>(problem: &Problem<M>) -> Blocks {
    let Some(clusters) = Clusters::new(problem) else {
        return M::decide_growing(problem);
    };
    let Some(clusters) = clusters.with_seen() else {
        return Blocks::Illegal;
    };
    let Some((mut blocks, mut calls)) = clusters.blocks() else {
        return Blocks::Illegal;
    };
    sort(&mut blocks, clusters.moments);
    let mut repairs = Repairs {
        used: 0,
        patience: PATIENCE + PATIENCE_PER_CALL * clusters.spans.len(),
    };
    let mut held = FxHashMap::default();
    let mut order = Order::with_room(calls.len());
    for repair in 0..REPAIRS {
        if !order.lay_out(&clusters, &blocks, &calls) {
            // Sorted, they are in time if they can be.
            return if repair == 0 {
                Blocks::Illegal
            } else {
                Blocks::NotApplicable
            };
        }
        let homeless = match order.with_differs(&clusters) {
            Ok(order) => return Blocks::Legal(order),
            Err(homeless) => homeless,
        };
        for room in rooms(&blocks, homeless) {
            let held = *held
                .entry(room.value)
                .or_insert_with(|| clusters.held(room.value));
            if held.is_some_and(|held| held.throughout(clusters.span(room.differs))) {
                return Blocks::Illegal;
            }
            if !clusters.make_room(problem, &mut blocks, &mut calls, room, &mut repairs) {
                return Blocks::NotApplicable;
            }
        }
    }
    Blocks::NotApplicable
}

/// Where among the blocks room must be made for each of these, which come in the order of their gaps.
fn rooms(blocks: &[Block], homeless: Vec<Homeless>) -> Vec<Room> {
    let (mut near, mut start) = (0, 0);
    let room = |Homeless { differs, value, gap }| {
        while start < gap {
            start += blocks[near].calls.len();
            near += 1;
        }
        Room { differs, value, near }
    };
    homeless.into_iter().map(room).collect()
}

/// How often blocks are moved to make room for all observations that found none.
const REPAIRS: usize = 8;
/// How far a block is moved for that.
const MOVED: usize = 12;
/// Windows of so many calls are gone through as often as it takes.
const FEW: usize = 1024;
/// Of larger ones, so many calls in all, and some more for each call that there is.
const PATIENCE: usize = 1 << 22;
const PATIENCE_PER_CALL: usize = 8;

/// What moving blocks has taken so far.
struct Repairs {
    /// How many writes of unknown outcome that nobody saw have helped.
    used: usize,
    /// How many calls of large windows may still be gone through.
    patience: usize,
}

/// When a value was there for certain.
#[derive(Clone, Copy)]
struct Held {
    /// From this completion on: the first of those that made or saw it. Nothing: from the beginning.
    from: Option<u32>,
    /// Until this invocation: the last of those that saw it, or took it away.
    to: u32,
}

impl Held {
    fn throughout(self, during: Span) -> bool {
        self.from < Some(during.invoked) && self.to > during.completed
    }
}

struct Clusters {
    of: Vec<Cluster>,
    spans: Vec<Span>,
    /// Per call that saw a value, who saw the same one next.
    next_reader: Vec<CallId>,
    init: StateId,
    /// Exchanges of unknown outcome: from, and to.
    maybe: Vec<(StateId, StateId)>,
    /// Observations that some value was not there.
    differs: Vec<(CallId, StateId)>,
    /// Writes of unknown outcome that nobody saw, by invocation.
    unseen: Vec<CallId>,
    moments: usize,
}

/// A call in the order, and the value that it leaves behind.
#[derive(Clone, Copy)]
struct Placed {
    call: CallId,
    value: StateId,
}

/// A run of calls that nothing else can come into.
#[derive(Clone)]
struct Block {
    /// Where they are among the calls of all blocks.
    calls: Range<u32>,
    /// min(f, s), shifted to make room for the block that was there from the beginning.
    place: u32,
    /// f
    first_completed: u32,
    /// s
    last_invoked: u32,
}

impl Block {
    fn of<'a>(&self, calls: &'a [Placed]) -> &'a [Placed] {
        &calls[self.calls.start as usize..self.calls.end as usize]
    }
}

/// What must be made room for: an observation that this value was not there, at a block of this number.
struct Room {
    differs: CallId,
    value: StateId,
    near: usize,
}

impl Clusters {
    fn new<M: Machine>(problem: &Problem<M>) -> Option<Clusters> {
        let init = problem.machine.init();
        // Room that is not used costs nothing.
        let most = problem.calls.len() + 1;
        let mut clusters = Clusters {
            of: Vec::with_capacity(most),
            spans: Vec::new(),
            next_reader: Vec::with_capacity(most),
            init,
            maybe: Vec::new(),
            differs: Vec::new(),
            unseen: Vec::new(),
            moments: problem.moments.len(),
        };
        let first = clusters.cluster(init);
        (first.made, first.seen) = (true, true);
        for (number, call) in problem.calls.iter().enumerate() {
            if call.after.is_some() {
                return None;
            }
            let id = CallId(number as u32);
            match problem.machine.shape(call.class) {
                Shape::Overwrite(to) => clusters.made(to, NOTHING, id, call.need)?,
                Shape::Exchange(from, to) => {
                    clusters.made(to, from, id, call.need)?;
                    if call.need == Need::Optional {
                        clusters.maybe.push((from, to));
                    } else {
                        clusters.cluster(from).seen = true;
                    }
                }
                Shape::Observation => match problem.machine.observes(call.class)? {
                    Observes::Is(value) => {
                        clusters.read(value, id);
                    }
                    Observes::IsNot(value) => clusters.differs.push((id, value)),
                },
                Shape::Total | Shape::General => return None,
            }
        }
        // Most histories write values twice: that shows before this is worth its time.
        clusters.spans = problem.spans();
        Some(clusters)
    }

    /// Notes who saw a value.
    fn read(&mut self, value: StateId, by: CallId) {
        let cluster = self.cluster(value);
        cluster.seen = true;
        let last = std::mem::replace(&mut cluster.last_reader, by);
        if last == NOBODY {
            cluster.first_reader = by;
        } else {
            self.next_reader[last.0 as usize] = by;
        }
        self.next_reader.resize(by.0 as usize + 1, NOBODY);
    }

    /// Who saw a value, by invocation.
    fn readers(&self, cluster: &Cluster) -> impl Iterator<Item = CallId> + Clone {
        let first = Some(cluster.first_reader).filter(|first| *first != NOBODY);
        std::iter::successors(first, |reader| {
            Some(self.next_reader[reader.0 as usize]).filter(|next| *next != NOBODY)
        })
    }

    fn cluster(&mut self, value: StateId) -> &mut Cluster {
        let at = value.0 as usize;
        if at >= self.of.len() {
            self.of.resize_with(at + 1, Cluster::default);
        }
        &mut self.of[at]
    }

    /// Nothing if the value is made twice.
    fn made(&mut self, value: StateId, from: StateId, by: CallId, need: Need) -> Option<()> {
        let cluster = self.cluster(value);
        if cluster.made {
            return None;
        }
        (cluster.made, cluster.maker, cluster.from) = (true, by, from);
        cluster.seen |= need == Need::Required;
        Some(())
    }

    /// Finds which operations of unknown outcome must have happened, and which exchange took each value away.
    /// Nothing if two did, or if a value was seen that nobody made.
    fn with_seen(mut self) -> Option<Clusters> {
        let mut queue: Vec<StateId> = Vec::new();
        for &(from, to) in &self.maybe {
            if self.of[to.0 as usize].seen {
                queue.push(from);
            }
        }
        while let Some(from) = queue.pop() {
            let cluster = self.of.get_mut(from.0 as usize)?;
            if !cluster.seen {
                cluster.seen = true;
                // Whatever made it is of unknown outcome, or it would count as seen.
                queue.extend(cluster.from());
            }
        }
        for at in 0..self.of.len() {
            let cluster = &self.of[at];
            if !cluster.seen {
                self.unseen
                    .extend(cluster.maker().filter(|_| cluster.from == NOTHING));
                continue;
            }
            if !cluster.made {
                return None;
            }
            if let Some(from) = cluster.from() {
                let source = &mut self.of[from.0 as usize];
                if source.next != NOTHING {
                    return None;
                }
                source.next = StateId(at as u32);
            }
        }
        self.unseen.sort_unstable();
        Some(self)
    }

    /// Every block and the calls of all; nothing if one contradicts itself.
    fn blocks(&self) -> Option<(Vec<Block>, Vec<Placed>)> {
        let seen = self.of.iter().filter(|cluster| cluster.seen).count();
        let (mut blocks, mut calls) = (Vec::with_capacity(seen), Vec::with_capacity(self.spans.len()));
        let mut visited = 0;
        for (at, cluster) in self.of.iter().enumerate() {
            if !cluster.seen || cluster.from != NOTHING {
                continue;
            }
            let start = calls.len();
            let (mut first_completed, mut last_invoked) = (NEVER, 0);
            let mut stage = Some(at);
            while let Some(at) = stage {
                visited += 1;
                let cluster = &self.of[at];
                let value = StateId(at as u32);
                let begins = calls.len();
                calls.extend(cluster.maker().map(|call| Placed { call, value }));
                let made = calls.len();
                calls.extend(self.readers(cluster).map(|call| Placed { call, value }));
                for part in [begins..made, made..calls.len()] {
                    // Whatever comes later must not have completed before something earlier was invoked.
                    let spans = || calls[part.clone()].iter().map(|placed| self.span(placed.call));
                    if spans().any(|span| span.completed < last_invoked) {
                        return None;
                    }
                    for span in spans() {
                        first_completed = first_completed.min(span.completed);
                        last_invoked = last_invoked.max(span.invoked);
                    }
                }
                stage = cluster.next().map(|next| next.0 as usize);
            }
            let place = if StateId(at as u32) == self.init {
                0
            } else {
                first_completed.min(last_invoked) + 1
            };
            if calls.len() > start {
                blocks.push(Block {
                    calls: start as u32..calls.len() as u32,
                    place,
                    first_completed,
                    last_invoked,
                });
            }
        }
        // Exchanges that only lead to one another begin nowhere.
        (visited == seen).then_some((blocks, calls))
    }

    fn span(&self, call: CallId) -> Span {
        self.spans[call.0 as usize]
    }

    /// When a value was there for certain, if it must have been.
    fn held(&self, value: StateId) -> Option<Held> {
        let cluster = self.of.get(value.0 as usize).filter(|cluster| cluster.seen)?;
        let there = || cluster.maker().into_iter().chain(self.readers(cluster));
        let taken_by = cluster.next().and_then(|next| self.of[next.0 as usize].maker());
        let completed = there().map(|call| self.span(call).completed);
        let invoked = there().chain(taken_by).map(|call| self.span(call).invoked);
        Some(Held {
            from: cluster.maker().and(completed.min()),
            to: invoked.max().unwrap_or(0),
        })
    }

    /// Moves a block so that an observation finds a place where the value is another. Says whether that did it, as
    /// far as can be seen from close by.
    fn make_room<M: Machine>(
        &self,
        problem: &Problem<M>,
        blocks: &mut [Block],
        calls: &mut Vec<Placed>,
        Room { differs, value, near }: Room,
        repairs: &mut Repairs,
    ) -> bool {
        let (from, to) = (
            near.saturating_sub(2 * MOVED),
            (near + 2 * MOVED).min(blocks.len()),
        );
        let window = &mut blocks[from..to];
        let size: usize = window.iter().map(|block| block.calls.len()).sum();
        if size > FEW {
            let Some(left) = repairs.patience.checked_sub(size) else {
                return false;
            };
            repairs.patience = left;
        }
        let makes = |block: &Block| {
            let mut own = block.of(calls).iter();
            own.any(|placed| self.makes(problem, placed.call) == Some(value))
        };
        let Some(at) = window.iter().position(makes) else {
            return false;
        };
        if self.has_place(problem, window, calls, differs, value) {
            return true;
        }
        // A write of unknown outcome that nobody saw may have ended it.
        let block = &mut window[at];
        let mut last_first = block.of(calls).iter().rev();
        let ends_with = last_first.find_map(|placed| self.makes(problem, placed.call));
        if ends_with == Some(value)
            && let Some(&unseen) = self.unseen.get(repairs.used)
            && let Some(left) = self.makes(problem, unseen)
            && self.span(unseen).invoked <= block.last_invoked
        {
            let alone = block.calls.clone();
            let start = calls.len();
            calls.extend_from_within(alone.start as usize..alone.end as usize);
            calls.push(Placed {
                call: unseen,
                value: left,
            });
            block.calls = start as u32..calls.len() as u32;
            if self.has_place(problem, window, calls, differs, value) {
                repairs.used += 1;
                return true;
            }
            window[at].calls = alone;
        }
        // The block itself, later or earlier; or one that comes after it, to right behind it.
        for distance in 1..=MOVED {
            let later = (at + distance < window.len()).then(|| (at, at + distance));
            let earlier = (distance <= at).then(|| (at, at - distance));
            let closer = (distance > 1 && at + distance < window.len()).then(|| (at + distance, at + 1));
            for (old, new) in [later, earlier, closer].into_iter().flatten() {
                if self.may_move(window, old, new) {
                    turn(window, old, new);
                    if self.has_place(problem, window, calls, differs, value) {
                        return true;
                    }
                    turn(window, new, old);
                }
            }
        }
        false
    }

    fn makes<M: Machine>(&self, problem: &Problem<M>, call: CallId) -> Option<StateId> {
        match problem.machine.shape(problem.call(call).class) {
            Shape::Overwrite(to) | Shape::Exchange(_, to) => Some(to),
            Shape::Observation | Shape::Total | Shape::General => None,
        }
    }

    /// Whether a block may come to another place, past all between.
    fn may_move(&self, blocks: &[Block], old: usize, new: usize) -> bool {
        let must_come_before = |one: &Block, other: &Block| one.first_completed < other.last_invoked;
        let moved = &blocks[old];
        if old < new {
            blocks[old + 1..=new]
                .iter()
                .all(|passed| !must_come_before(moved, passed))
        } else {
            moved.place > 0
                && blocks[new..old]
                    .iter()
                    .all(|passed| passed.place > 0 && !must_come_before(passed, moved))
        }
    }

    /// Whether an observation has a place among these blocks.
    fn has_place<M: Machine>(
        &self,
        problem: &Problem<M>,
        blocks: &[Block],
        calls: &[Placed],
        differs: CallId,
        value: StateId,
    ) -> bool {
        let span = self.span(differs);
        let calls = || {
            let placed = blocks.iter().flat_map(|block| block.of(calls));
            placed.map(|placed| placed.call)
        };
        let least = calls()
            .enumerate()
            .filter(|(_, call)| self.span(*call).completed < span.invoked)
            .last()
            .map_or(0, |(at, _)| at + 1);
        let mut state = None;
        for (at, call) in calls().enumerate() {
            if at >= least && at > 0 && state.is_some_and(|state| state != value) {
                return true;
            }
            if self.span(call).invoked > span.completed {
                return false;
            }
            state = self.makes(problem, call).or(state);
        }
        state.is_some_and(|state| state != value)
    }
}

/// Sorts blocks by their places, of which no two are the same.
fn sort(blocks: &mut Vec<Block>, moments: usize) {
    if blocks.len() < moments / SPARSE {
        blocks.sort_unstable_by_key(|block| block.place);
        return;
    }
    // A bit for each place; a block comes after as many as there are bits before its own.
    let mut taken = vec![(0u64, 0u32); moments / 64 + 1];
    for block in &*blocks {
        taken[block.place as usize / 64].0 |= 1 << (block.place % 64);
    }
    let mut count = 0;
    for (bits, before) in &mut taken {
        *before = count;
        count += bits.count_ones();
    }
    assert_eq!(count as usize, blocks.len(), "no two blocks have one place");
    let mut sorted = blocks.clone();
    for block in blocks.drain(..) {
        let (bits, before) = taken[block.place as usize / 64];
        let rank = before + (bits & ((1 << (block.place % 64)) - 1)).count_ones();
        sorted[rank as usize] = block;
    }
    *blocks = sorted;
}

/// With fewer blocks for each moment than one in so many, comparing them is quicker than going through all places.
const SPARSE: usize = 32;

/// Takes something out of its place and puts it into another.
fn turn<T>(things: &mut [T], old: usize, new: usize) {
    if old < new {
        things[old..=new].rotate_left(1);
    } else {
        things[new..=old].rotate_right(1);
    }
}

/// Calls in an order. Gap g is before the g-th of them. It is laid out again after every repair, in the same room.
struct Order {
    calls: Vec<Placed>,
    /// For each gap the latest invocation before it.
    latest: Vec<u32>,
    /// For each gap the earliest completion behind it.
    earliest: Vec<u32>,
}

/// An observation that a value was not there, which found no place from this gap on.
struct Homeless {
    differs: CallId,
    value: StateId,
    gap: usize,
}

impl Order {
    fn with_room(calls: usize) -> Order {
        Order {
            calls: Vec::with_capacity(calls),
            latest: Vec::with_capacity(calls + 1),
            earliest: Vec::with_capacity(calls + 1),
        }
    }

    /// Becomes that of these blocks. False if something had completed before something earlier was invoked.
    fn lay_out(&mut self, clusters: &Clusters, blocks: &[Block], calls: &[Placed]) -> bool {
        self.calls.clear();
        self.latest.clear();
        self.earliest.clear();
        let mut last_invoked = 0;
        for block in blocks {
            for &placed in block.of(calls) {
                let span = clusters.span(placed.call);
                if span.completed < last_invoked {
                    return false;
                }
                self.calls.push(placed);
                self.latest.push(last_invoked);
                self.earliest.push(span.completed);
                last_invoked = last_invoked.max(span.invoked);
            }
        }
        self.latest.push(last_invoked);
        self.earliest.push(NEVER);
        let mut first = NEVER;
        for completed in self.earliest.iter_mut().rev() {
            first = first.min(*completed);
            *completed = first;
        }
        true
    }

    /// All calls, with the observations that a value was not there put where it was not; or those that have no place.
    fn with_differs(&self, clusters: &Clusters) -> Result<Vec<CallId>, Vec<Homeless>> {
        let value_in = |gap: usize| {
            gap.checked_sub(1)
                .map_or(clusters.init, |before| self.calls[before].value)
        };
        let mut placed: Vec<(u32, CallId)> = Vec::with_capacity(clusters.differs.len());
        let mut homeless = Vec::new();
        // They come by invocation, so these gaps only grow: the first behind all that had completed, the last that an
        // observation took which had completed, and the next in which the value changes.
        let (mut least, mut after_done, mut change) = (0, 0, 0);
        // Those that had to wait for a change: whoever is invoked after them must not come before.
        let mut waiting = BinaryHeap::new();
        for &(differs, value) in &clusters.differs {
            let span = clusters.span(differs);
            while let Some(&Reverse((completed, gap))) = waiting.peek()
                && completed <= span.invoked
            {
                waiting.pop();
                after_done = after_done.max(gap);
            }
            while self.earliest[least] < span.invoked {
                least += 1;
            }
            let first = least.max(after_done);
            let mut gap = first;
            if value_in(first) == value {
                change = change.max(first);
                while change <= self.calls.len() && value_in(change) == value {
                    change += 1;
                }
                gap = change;
            }
            // And before everything that was invoked after it had completed.
            if self.latest.get(gap).is_none_or(|&latest| latest > span.completed) {
                homeless.push(Homeless {
                    differs,
                    value,
                    gap: least,
                });
                continue;
            }
            if gap > first {
                waiting.push(Reverse((span.completed, gap)));
            }
            placed.push((gap as u32, differs));
        }
        match homeless.is_empty() {
            true => Ok(self.merged(placed)),
            false => Err(homeless),
        }
    }

    fn merged(&self, mut more: Vec<(u32, CallId)>) -> Vec<CallId> {
        more.sort_by_key(|&(gap, _)| gap);
        let mut whole = Vec::with_capacity(self.calls.len() + more.len());
        let mut from = 0;
        for (gap, call) in more {
            let to = gap as usize;
            whole.extend(self.calls[from..to].iter().map(|placed| placed.call));
            whole.push(call);
            from = to;
        }
        whole.extend(self.calls[from..].iter().map(|placed| placed.call));
        whole
    }
}
