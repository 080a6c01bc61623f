//! The polynomial algorithm for registers in which no value is written twice.
//!
//! Each read then identifies the write that it saw, and each successful exchange the write that it replaced. A
//! write, the reads of its value, the exchange of that value, the reads of the new value, and so on, form a
//! *block*. No other write can come in between, because the value would not return. So a linearization is an order
//! of the blocks. Let `f` be the first completion in a block and `s` the last invocation. Block A must precede
//! block B exactly if f(A) < s(B) (zones, after Gibbons & Korach, "Testing shared memories", 1997). Sorting by
//! min(f, s) gives a valid order if one exists:
//!
//! - Suppose A must precede B, so f(A) < s(B), and B need not precede A, so s(A) <= f(B).
//! - If s(A) <= f(A), then s(A) <= f(A) < s(B) and s(A) <= f(B), so min(A) < min(B).
//! - Otherwise f(A) < s(A) <= f(B) and f(A) < s(B), so min(A) < min(B).
//!
//! Indeterminate operations are included only if their value was observed. A failed cas observes that the register
//! does not hold some value; these are inserted into the order afterwards. If one does not fit, nearby blocks are
//! moved within their constraints until it does. If that fails, the general search decides.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;

use rustc_hash::FxHashMap;

use super::problem::{Blocks, CallId, Machine, NEVER, Need, Observes, Problem, Shape, Span, StateId};

/// The operations on one value. There is one cluster per value, so it is kept small.
#[derive(Clone, Debug)]
struct Cluster {
    /// The call that wrote it, or `NOBODY` for the initial value.
    maker: CallId,
    /// The value that it replaced, if an exchange wrote it.
    from: StateId,
    /// The value that replaced it, if an exchange did.
    next: StateId,
    /// The first and last of its readers, which [`Clusters::next_reader`] links.
    first_reader: CallId,
    last_reader: CallId,
    /// Whether it is the initial value or has a writer.
    made: bool,
    /// Whether the register must have held it.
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
        scan_budget: SCAN_BUDGET + SCAN_BUDGET_PER_CALL * clusters.spans.len(),
    };
    let mut held = FxHashMap::default();
    let mut order = Order::with_room(calls.len());
    for repair in 0..REPAIRS {
        if !order.lay_out(&clusters, &blocks, &calls) {
            // If the initial, sorted order violates real time, every order does. After blocks have been moved, a
            // violation proves nothing.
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

/// Finds the block near each observation that did not fit. `homeless` must be sorted by gap.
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

/// The maximum number of rounds of moving blocks to fit the remaining observations.
const REPAIRS: usize = 8;
/// The maximum distance that a block is moved, in blocks.
const MOVED: usize = 12;
/// Windows of up to this many calls are scanned without limit.
const FEW: usize = 1024;
/// The limit on calls scanned in larger windows: a base, plus (`SCAN_BUDGET_PER_CALL`) an allowance per call.
const SCAN_BUDGET: usize = 1 << 22;
const SCAN_BUDGET_PER_CALL: usize = 8;

/// The resources used for moving blocks.
struct Repairs {
    /// The number of unobserved indeterminate writes used so far.
    used: usize,
    /// The number of calls in large windows that may still be scanned.
    scan_budget: usize,
}

/// The interval in which the register certainly held a value.
#[derive(Clone, Copy)]
struct Held {
    /// The first completion of a call that wrote or observed it, or `None` for the initial value.
    from: Option<u32>,
    /// The last invocation of a call that wrote, observed or replaced it.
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
    /// For each read, the next read of the same value.
    next_reader: Vec<CallId>,
    init: StateId,
    /// The indeterminate exchanges, as (from, to).
    maybe: Vec<(StateId, StateId)>,
    /// The observations that the register did not hold some value.
    differs: Vec<(CallId, StateId)>,
    /// The indeterminate writes whose values were never observed, in invocation order.
    unseen: Vec<CallId>,
    moments: usize,
}

/// A call in the order, and the value after it.
#[derive(Clone, Copy)]
struct Placed {
    call: CallId,
    value: StateId,
}

/// A run of calls that no other write can interrupt.
#[derive(Clone)]
struct Block {
    /// Its range in the list of the calls of all blocks.
    calls: Range<u32>,
    /// The sort key: min(f, s) + 1, or 0 for the block of the initial value.
    place: u32,
    /// The first completion in the block (`f`).
    first_completed: u32,
    /// The last invocation in the block (`s`).
    last_invoked: u32,
}

impl Block {
    fn of<'a>(&self, calls: &'a [Placed]) -> &'a [Placed] {
        &calls[self.calls.start as usize..self.calls.end as usize]
    }
}

/// A request to fit `differs`, an observation that the register did not hold `value`, near block number `near`.
struct Room {
    differs: CallId,
    value: StateId,
    near: usize,
}

impl Clusters {
    fn new<M: Machine>(problem: &Problem<M>) -> Option<Clusters> {
        let init = problem.machine.init();
        // Reserve the maximum: untouched capacity is free.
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
        // Computed last, because most histories write some value twice and return early.
        clusters.spans = problem.spans();
        Some(clusters)
    }

    /// Records a read of a value.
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

    /// The reads of a value, in invocation order.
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

    /// Records the writer of a value. Returns `None` if the value already has one.
    fn made(&mut self, value: StateId, from: StateId, by: CallId, need: Need) -> Option<()> {
        let cluster = self.cluster(value);
        if cluster.made {
            return None;
        }
        (cluster.made, cluster.maker, cluster.from) = (true, by, from);
        cluster.seen |= need == Need::Required;
        Some(())
    }

    /// Determines which indeterminate operations must have taken effect, and which exchange replaced each value.
    /// Returns `None` if two exchanges replaced one value, or if an observed value was never written.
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
                // Its writer is indeterminate, or the value would already be marked as seen.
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

    /// All blocks and their calls, or `None` if a block contradicts itself.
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
                    // A call must not have completed before an earlier call of the block was invoked.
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
        // A value that was not visited lies on a cycle of exchanges. No write leads into such a cycle, so it is
        // impossible.
        (visited == seen).then_some((blocks, calls))
    }

    fn span(&self, call: CallId) -> Span {
        self.spans[call.0 as usize]
    }

    /// The interval in which the register certainly held a value, or `None` if it need not have held it.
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

    /// Moves a block so that an observation fits at a point where the register holds another value. Returns whether
    /// that succeeded, judging only by the nearby blocks.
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
            let Some(left) = repairs.scan_budget.checked_sub(size) else {
                return false;
            };
            repairs.scan_budget = left;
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
        // An unobserved indeterminate write may have replaced the value.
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
        // Try moving the block later or earlier, or moving a later block to directly after it.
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

    /// Whether real time allows moving a block from index `old` to `new`.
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

    /// Whether the observation `differs` fits somewhere among these blocks.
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

/// Sorts blocks by `place`, which must be unique.
fn sort(blocks: &mut Vec<Block>, moments: usize) {
    if blocks.len() < moments / SPARSE {
        blocks.sort_unstable_by_key(|block| block.place);
        return;
    }
    // Set a bit for each key. A block's rank is the number of set bits before its own.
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

/// With more moments per block than this, a comparison sort is faster than the bitmap.
const SPARSE: usize = 32;

/// Moves an element from index `old` to `new`.
fn turn<T>(things: &mut [T], old: usize, new: usize) {
    if old < new {
        things[old..=new].rotate_left(1);
    } else {
        things[new..=old].rotate_right(1);
    }
}

/// A sequence of calls, where gap g precedes call g. It is rebuilt in the same buffers after each repair.
struct Order {
    calls: Vec<Placed>,
    /// For each gap the latest invocation before it.
    latest: Vec<u32>,
    /// For each gap, the earliest completion after it.
    earliest: Vec<u32>,
}

/// An observation that the register did not hold `value`, for which no place was found. `gap` is the first gap that
/// real time allows for it.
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

    /// Rebuilds the order from these blocks. Returns `false` if it violates real time.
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

    /// Inserts each failed cas where the register holds another value. Returns the full order, or those that do not
    /// fit.
    fn with_differs(&self, clusters: &Clusters) -> Result<Vec<CallId>, Vec<Homeless>> {
        let value_in = |gap: usize| {
            gap.checked_sub(1)
                .map_or(clusters.init, |before| self.calls[before].value)
        };
        let mut placed: Vec<(u32, CallId)> = Vec::with_capacity(clusters.differs.len());
        let mut homeless = Vec::new();
        // Observations come in invocation order, so these three gap indexes only move forward. `least` is the first gap
        // after all calls that have completed, `after_done` is the last gap taken by a completed observation, and
        // `change` is the next gap at which the value changes.
        let (mut least, mut after_done, mut change) = (0, 0, 0);
        // Observations that were delayed until the value changed, as (completion, gap). An observation invoked after
        // one of them completed must not be placed before it.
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
            // It must also precede every call that was invoked after it completed.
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
