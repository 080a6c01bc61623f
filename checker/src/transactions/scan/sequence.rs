//! An order of parts that grows at its end, is rearranged on demand, and is replayed as far as its reads are right.
//!
//! Invariant: the order respects `edges`, and also real time and process order if they are required. If only one part
//! can explain a read of a completed part, the reader is never placed before that part.

use std::ops::Range;

use rustc_hash::FxHashMap;

use crate::history::NEVER;
use crate::model::scan::{KeyState, ScanHistory};
use crate::transactions::order::clauses::Literal;
use crate::verdict::Evidence;

/// No part, place or edge. As a writer, the start of the history.
pub(super) const NONE: u32 = u32::MAX;
/// In place of an edge: process order.
const SESSION: u32 = NONE - 1;

#[derive(Clone, Copy)]
struct Slot {
    place: u32,
    /// The part before it in its process or transaction.
    previous: u32,
    /// The newest edge that leads to it.
    edge: u32,
    /// During a move: the part that it must precede, and the edge that says so.
    pulled: (u32, u32),
    /// False if the part is an indeterminate cas whose condition failed when the part was last replayed.
    has_effect: bool,
}

struct Edge {
    from: u32,
    to: u32,
    literal: Literal,
    /// The next older edge to the same part.
    next: u32,
}

/// A read that does not accept what `writer` left.
#[derive(Clone, Copy)]
pub(super) struct Miss {
    pub(super) reader: u32,
    pub(super) read: KeyState,
    pub(super) writer: u32,
}

pub(super) struct Sequence<'a> {
    history: &'a ScanHistory,
    respects: Evidence,
    pub(super) order: Vec<u32>,
    /// The completed parts that are still to come, with their completions, the next one last.
    waiting: Vec<(u32, u32)>,
    slots: Vec<Slot>,
    edges: Vec<Edge>,
    /// By state, the only part that can explain a read of it.
    only_source: Vec<u32>,
    replayed: usize,
    /// By key, its state and its writer after the replayed parts; and what each of their writes replaced.
    current: Vec<(u32, u32)>,
    replaced: Vec<(u32, u32)>,
    moved: Vec<u32>,
    pub(super) steps: usize,
}

impl<'a> Sequence<'a> {
    pub(super) fn new(history: &'a ScanHistory, respects: Evidence) -> Self {
        let slot = Slot {
            place: NONE,
            previous: NONE,
            edge: NONE,
            pulled: (NONE, NONE),
            has_effect: true,
        };
        let mut only_source = vec![NONE; history.values.len()];
        for part in 0..history.parts.len() as u32 {
            for &write in history.writes(part) {
                if !write.is_missing() && history.sources(write).len() == 1 {
                    only_source[write.state as usize] = part;
                }
            }
        }
        Sequence {
            history,
            respects,
            order: Vec::new(),
            waiting: Vec::new(),
            slots: vec![slot; history.parts.len()],
            edges: Vec::new(),
            only_source,
            replayed: 0,
            current: (0..2 * history.keys.len() as u32)
                .map(|key| (KeyState::missing(key).state, NONE))
                .collect(),
            replaced: Vec::new(),
            moved: Vec::new(),
            steps: 0,
        }
    }

    /// Starts the order of a group.
    pub(super) fn begin(&mut self, group: Range<u32>) {
        (self.order, self.waiting, self.replaced, self.replayed) = Default::default();
        let mut last_of_process = FxHashMap::default();
        for at in group {
            let part = self.history.part(at);
            let last = last_of_process.entry(part.process).or_insert(NONE);
            if *last != NONE && self.history.precedes(*last, at, self.respects) {
                self.slots[at as usize].previous = *last;
            }
            if part.completed != NEVER {
                *last = at;
                self.waiting.push((part.completed, at));
            }
        }
        self.waiting
            .sort_unstable_by_key(|&(completed, at)| !((u64::from(completed) << 32) | u64::from(at)));
    }

    /// The place of a part, or [`NONE`] if it is not in the order yet.
    #[inline]
    pub(super) fn place(&self, part: u32) -> u32 {
        self.slots[part as usize].place
    }

    /// If exactly one part can explain `read`, returns that part. Otherwise returns [`NONE`].
    #[inline]
    pub(super) fn only_source(&self, read: KeyState) -> u32 {
        self.only_source.get(read.state as usize).copied().unwrap_or(NONE)
    }

    /// Takes the replayed order, without the parts whose conditions failed.
    pub(super) fn take_order(&mut self) -> Vec<u32> {
        let mut order = std::mem::take(&mut self.order);
        order.retain(|&part| self.slots[part as usize].has_effect);
        order
    }

    /// Appends the part that completed next. Returns whether there was one.
    pub(super) fn grow(&mut self) -> bool {
        self.waiting
            .pop()
            .inspect(|&(_, part)| self.append(part))
            .is_some()
    }

    fn append(&mut self, part: u32) {
        if self.place(part) == NONE {
            self.slots[part as usize].place = self.order.len() as u32;
            self.order.push(part);
        }
    }

    /// Appends a part ahead of its turn, after those that it must follow.
    fn admit(&mut self, part: u32) {
        let previous = self.slots[part as usize].previous;
        while let Some(&(_, next)) = self.waiting.last()
            && (self.history.precedes(next, part, self.respects)
                || previous != NONE && self.place(previous) == NONE)
        {
            self.grow();
        }
        self.append(part);
    }

    /// Replays up to the first wrong read that `counts`.
    pub(super) fn replay(&mut self, counts: impl Fn(u32, KeyState) -> bool) -> Option<Miss> {
        while let Some(&part) = self.order.get(self.replayed) {
            let condition = self.history.condition(part);
            let has_effect = condition.is_none_or(|read| read.accepts(self.current[read.key as usize].0));
            self.slots[part as usize].has_effect = has_effect;
            for &read in self.history.reads(part) {
                let (state, writer) = self.current[read.key as usize];
                if has_effect && !read.accepts(state) && counts(part, read) {
                    return Some(Miss {
                        reader: part,
                        read,
                        writer,
                    });
                }
            }
            for write in self.history.writes(part) {
                self.replaced.push(self.current[write.key as usize]);
                if has_effect {
                    self.current[write.key as usize] = (write.state, part);
                }
            }
            self.replayed += 1;
            self.steps += 1;
        }
        None
    }

    /// Removes the newest edges until the literal of one `holds`. The order stays as it is.
    pub(super) fn retract(&mut self, holds: impl Fn(Literal) -> bool) {
        while let Some(edge) = self.edges.pop_if(|edge| !holds(edge.literal)) {
            self.slots[edge.to as usize].edge = edge.next;
        }
    }

    /// Puts `from` before `to`, for as long as `literal` holds. If that closes a cycle, returns a clause that forbids
    /// the cycle, and its parts.
    pub(super) fn require(
        &mut self,
        from: u32,
        to: u32,
        literal: Option<Literal>,
    ) -> Option<(Vec<Literal>, Vec<u32>)> {
        if self.place(from) == NONE {
            self.admit(from);
        }
        let (low, high) = (self.place(to) as usize, self.place(from) as usize);
        if low <= high {
            self.steps += high - low;
            self.slots[from as usize].pulled = (to, NONE);
            self.pull(low, high);
            let cycle = (self.slots[to as usize].pulled.0 != NONE).then(|| self.cycle(to, literal));
            if cycle.is_none() {
                self.move_pulled(low, high);
            }
            while let Some(part) = self.moved.pop() {
                self.slots[part as usize].pulled.0 = NONE;
            }
            if cycle.is_some() {
                return cycle;
            }
        }
        if let Some(literal) = literal {
            let next = std::mem::replace(&mut self.slots[to as usize].edge, self.edges.len() as u32);
            self.edges.push(Edge {
                from,
                to,
                literal,
                next,
            });
        }
        None
    }

    /// Collects the part at `high` and those down to `low` that must precede it, the last one first.
    fn pull(&mut self, low: usize, high: usize) {
        let (mut latest_start, mut latest) = (0, NONE);
        for place in (low..high + 1).rev() {
            let at = self.order[place];
            let (part, slot) = (self.history.part(at), &mut self.slots[at as usize]);
            if part.completed < latest_start {
                slot.pulled = (latest, NONE);
            } else if slot.pulled.0 == NONE {
                continue;
            }
            self.moved.push(at);
            if self.respects == Evidence::Realtime && part.invoked > latest_start {
                (latest_start, latest) = (part.invoked, at);
            }
            let (previous, mut next) = (slot.previous, slot.edge);
            let mut pull = |other: u32, edge: u32| {
                if let Some(slot) = self.slots.get_mut(other as usize)
                    && (low..place).contains(&(slot.place as usize))
                    && slot.pulled.0 == NONE
                {
                    slot.pulled = (at, edge);
                }
            };
            pull(previous, SESSION);
            for read in self.history.reads(at).iter().filter(|_| part.completed != NEVER) {
                pull(
                    self.only_source.get(read.state as usize).copied().unwrap_or(NONE),
                    NONE,
                );
            }
            while let Some(edge) = self.edges.get(next as usize) {
                pull(edge.from, next);
                next = edge.next;
            }
        }
    }

    fn cycle(&self, start: u32, literal: Option<Literal>) -> (Vec<Literal>, Vec<u32>) {
        let (mut clause, mut parts, mut at) = (Vec::from_iter(literal.map(|it| !it)), Vec::new(), start);
        loop {
            let (next, edge) = self.slots[at as usize].pulled;
            clause.extend(self.edges.get(edge as usize).map(|edge| !edge.literal));
            if edge != SESSION {
                parts.extend([at, next]);
            }
            if next == start {
                return (clause, parts);
            }
            at = next;
        }
    }

    /// Moves the collected parts to `low`, and rewinds the replay to there.
    fn move_pulled(&mut self, low: usize, high: usize) {
        while self.replayed > low {
            self.replayed -= 1;
            for write in self.history.writes(self.order[self.replayed]).iter().rev() {
                self.current[write.key as usize] = self.replaced.pop().expect("one for each write");
            }
        }
        let mut free = high;
        for place in (low..high).rev() {
            let part = self.order[place];
            let slot = &mut self.slots[part as usize];
            if slot.pulled.0 == NONE {
                (self.order[free], slot.place) = (part, free as u32);
                free -= 1;
            }
        }
        for (&part, place) in self.moved.iter().rev().zip(low..) {
            (self.order[place], self.slots[part as usize].place) = (part, place as u32);
        }
    }
}
