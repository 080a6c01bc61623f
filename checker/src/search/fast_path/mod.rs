//! The fast path: a bounded search without compilation, which finds a linearization or gives up.
//!
//! It handles registers whose operations read, write or exchange a few distinct values, with few operations open at
//! once. Most histories are like that, and nearly all of them are valid. The moves and their order are those of the
//! depth-first search (see [`super::dfs`]). The differences: open calls are indexed by value in single-word masks,
//! the cache of dead ends is lossy, and only the latest choice points are kept. It never reports a violation, so
//! anything that it misses is left to the later searches.
//!
//! The next event is unpredictable, so the main loop avoids branches except where the search must make a choice.

pub(super) mod locality;
pub(super) mod register;

use super::numbering::Numbering;
use super::problem::CallId;
use crate::history::OpId;
use locality::Nth;

/// What an operation does to a register of few values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RegisterOp {
    kind: Kind,
    /// The value that it observes, expects or writes.
    value: u8,
    /// The value after an exchange. Equal to `value` for the other kinds.
    to: u8,
}

/// The kind of a register operation. The order matters: the first two are the observations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
enum Kind {
    /// Observes the value.
    Reads,
    /// Observes that the register does not hold the value.
    Differs,
    /// Writes the value.
    Writes,
    /// Replaces the value with a different one.
    Exchanges,
}

const KINDS: usize = 4;
const READS: usize = Kind::Reads as usize;
const DIFFERS: usize = Kind::Differs as usize;
const WRITES: usize = Kind::Writes as usize;
const EXCHANGES: usize = Kind::Exchanges as usize;

impl RegisterOp {
    /// A read of `value`.
    pub(crate) fn reads(value: u8) -> RegisterOp {
        RegisterOp::of(Kind::Reads, value)
    }

    /// An observation that the register does not hold `value`.
    pub(crate) fn differs(value: u8) -> RegisterOp {
        RegisterOp::of(Kind::Differs, value)
    }

    /// A write of `value`.
    pub(crate) fn writes(value: u8) -> RegisterOp {
        RegisterOp::of(Kind::Writes, value)
    }

    /// A successful cas from `value` to a different value `to`.
    pub(crate) fn exchanges(value: u8, to: u8) -> RegisterOp {
        RegisterOp {
            kind: Kind::Exchanges,
            value,
            to,
        }
    }

    fn of(kind: Kind, value: u8) -> RegisterOp {
        RegisterOp {
            kind,
            value,
            to: value,
        }
    }
}

/// The maximum number of distinct values.
pub(crate) const VALUES: u32 = 64;
/// The maximum number of operations open at once.
const SLOTS: u32 = 64;
/// The number of indeterminate operations that are available at once. Each takes the bit of the one that came this many
/// before it.
const UNKNOWN: u32 = 64;
/// The number of recent choice points that are always kept.
const CHOICE_POINTS: usize = 256;
/// The size of the dead-end cache.
const DEAD_ENDS: usize = 512;
/// The maximum number of moves without progress, plus one for every `MOMENTS_PER_STUCK` moments passed: the worst spot
/// of a long history is harder, and giving up there wastes more.
const STUCK: u32 = 512;
const MOMENTS_PER_STUCK: u32 = 8;
/// The limit on moments revisited by backtracking: a base, plus (`PASSED_AGAIN_EACH`) an allowance per moment.
const PASSED_AGAIN: usize = 1 << 16;
const PASSED_AGAIN_EACH: usize = 16;

#[derive(Clone, Copy, Debug)]
struct Call {
    effect: RegisterOp,
    slot: u8,
    /// The moment at which it completes.
    deadline: u32,
    /// The number of steps that had been taken when it became spare.
    spared: u32,
}

/// A packed event: a call number shifted left, with bit 0 set for a completion. If `OFFERED` is set, it is instead
/// the invocation of the indeterminate operation with that number.
type Moment = u32;
const OFFERED: u32 = 1 << 31;

/// The current configuration of the search.
#[derive(Clone, Copy, Debug)]
struct Here {
    at: u32,
    value: u8,
    /// Open calls that have taken effect.
    done: u64,
    /// Open calls that have not taken effect, but could have with no observable effect.
    spare: u64,
    /// Indeterminate operations that have been invoked and not used.
    unused: u64,
    /// The number of the last indeterminate operation that was invoked.
    latest: u32,
}

impl Here {
    /// The number of the indeterminate operation that has this bit of `unused`.
    fn unknown(&self, bit: u32) -> u32 {
        self.latest - (self.latest - bit) % UNKNOWN
    }
}

/// A configuration with untried moves, to which the search can backtrack.
#[derive(Clone, Copy, Debug)]
struct ChoicePoint {
    here: Here,
    steps: u32,
    traceless: u32,
    moves: Moves,
}

/// Moves that were not tried yet.
#[derive(Clone, Copy, Debug)]
struct Moves {
    calls: u64,
    unknown: u64,
    /// Whether the demanded call may count as already linearized.
    spare: bool,
}

#[derive(Clone, Copy, Debug)]
enum Move {
    Spare,
    Slot(u32),
    Unknown(u32),
}

/// The operations of one subhistory and the state of the search over them. It is reused from one subhistory to the
/// next, to avoid allocations.
#[derive(Debug)]
pub(crate) struct FastPath {
    calls: Vec<Call>,
    /// The operation of each call.
    operations: Vec<Nth>,
    /// The indeterminate operations.
    unknown: Vec<(RegisterOp, Nth)>,
    moments: Vec<Moment>,
    /// Maps each operation that has not completed yet to its call number.
    waiting: Numbering,
    free: u64,
    // The remaining fields are the state of the search.
    open: u64,
    /// The open slots, by kind of operation.
    kinds: [u64; KINDS],
    /// The open slots, by value and kind.
    about: [[u64; KINDS]; VALUES as usize],
    /// The open call of each slot.
    slots: [u32; SLOTS as usize],
    /// The steps taken: call numbers, or indeterminate operations marked with `OFFERED`. It has room for every possible
    /// step plus one.
    steps: Vec<u32>,
    /// The number of steps taken.
    taken: usize,
    /// The calls linearized with no observable effect, as (number of steps before it, call).
    traceless: Vec<(u32, u32)>,
    choice_points: Vec<ChoicePoint>,
    dead_ends: Vec<u64>,
    /// Whether `dead_ends` has any entry.
    failed: bool,
}

impl Default for FastPath {
    fn default() -> FastPath {
        FastPath {
            calls: Vec::new(),
            operations: Vec::new(),
            unknown: Vec::new(),
            moments: Vec::new(),
            waiting: Numbering::default(),
            free: u64::MAX,
            open: 0,
            kinds: [0; KINDS],
            about: [[0; KINDS]; VALUES as usize],
            slots: [0; SLOTS as usize],
            steps: Vec::new(),
            taken: 0,
            traceless: Vec::new(),
            choice_points: Vec::new(),
            dead_ends: vec![0; DEAD_ENDS],
            failed: false,
        }
    }
}

impl FastPath {
    /// Resets the state and reserves capacity for `moments` moments.
    pub(crate) fn begin(&mut self, moments: usize) {
        self.calls.clear();
        self.calls.reserve(moments / 2 + 1);
        self.operations.clear();
        self.operations.reserve(moments / 2 + 1);
        self.unknown.clear();
        self.moments.clear();
        self.moments.reserve(moments);
        self.waiting.clear();
        self.free = u64::MAX;
        self.open = 0;
        self.kinds = [0; KINDS];
        self.about = [[0; KINDS]; VALUES as usize];
        self.taken = 0;
        self.traceless.clear();
        self.choice_points.clear();
        if std::mem::take(&mut self.failed) {
            self.dead_ends.fill(0);
        }
    }

    /// Adds the invocation of a required operation. Returns `false` if too many operations are open.
    #[inline]
    pub(crate) fn invoked(&mut self, op: OpId, nth: Nth, effect: RegisterOp) -> bool {
        let slot = self.free.trailing_zeros();
        if slot == SLOTS {
            return false;
        }
        self.free &= self.free - 1;
        let number = self.call(nth, effect, slot, u32::MAX);
        self.waiting.put(op, CallId(number));
        self.moments.push(number << 1);
        true
    }

    /// Adds a required operation that completes immediately after its invocation. If another operation is open,
    /// adds nothing and returns `false`.
    #[inline]
    pub(crate) fn alone(&mut self, nth: Nth, effect: RegisterOp) -> bool {
        if self.free != u64::MAX {
            return false;
        }
        let number = self.call(nth, effect, 0, self.moments.len() as u32 + 1);
        self.moments.extend([number << 1, number << 1 | 1]);
        true
    }

    #[inline]
    fn call(&mut self, nth: Nth, effect: RegisterOp, slot: u32, deadline: u32) -> u32 {
        self.calls.push(Call {
            effect,
            slot: slot as u8,
            deadline,
            spared: 0,
        });
        self.operations.push(nth);
        self.calls.len() as u32 - 1
    }

    /// Adds the completion of an operation, unless its invocation was skipped.
    #[inline]
    pub(crate) fn completed(&mut self, op: OpId) {
        let Some(CallId(number)) = self.waiting.get(op) else {
            return;
        };
        let call = &mut self.calls[number as usize];
        call.deadline = self.moments.len() as u32;
        self.free |= 1 << call.slot;
        self.moments.push(number << 1 | 1);
    }

    /// Adds the invocation of an indeterminate write or exchange.
    pub(crate) fn offered(&mut self, nth: Nth, effect: RegisterOp) {
        self.moments.push(OFFERED | self.unknown.len() as u32);
        self.unknown.push((effect, nth));
    }

    /// Searches for a linearization of all required operations and any indeterminate ones that they need.
    pub(crate) fn look(&mut self, init: u8) -> Option<Vec<Nth>> {
        self.steps.resize(self.calls.len() + self.unknown.len() + 1, 0);
        let mut here = Here {
            at: 0,
            value: init,
            done: 0,
            spare: 0,
            unused: 0,
            latest: 0,
        };
        let (mut furthest, mut stuck) = (0, 0);
        let mut replay_budget = PASSED_AGAIN + PASSED_AGAIN_EACH * self.moments.len();
        while let Some(demanded) = self.advance(&mut here) {
            if here.at > furthest {
                (furthest, stuck) = (here.at, 0);
            }
            stuck += 1;
            if stuck > STUCK + furthest / MOMENTS_PER_STUCK {
                return None;
            }
            let tried = match self.is_dead_end(&here) {
                true => None,
                false => self.go(&mut here, demanded),
            };
            if tried.is_none() {
                let from = here.at;
                here = self.backtrack(from)?;
                replay_budget = replay_budget.checked_sub((from - here.at) as usize)?;
            }
        }
        Some(self.order())
    }

    /// Advances to the next completion of a call that has not taken effect, and returns that call. `None` at the
    /// end.
    #[inline]
    fn advance(&mut self, here: &mut Here) -> Option<u32> {
        let mut at = here.at as usize;
        while at < self.moments.len() {
            if self.open == 0 {
                at = self.pass_alone(here, at);
            }
            let Some(&moment) = self.moments.get(at) else {
                break;
            };
            here.at = at as u32;
            at += 1;
            if moment & OFFERED != 0 {
                here.latest = moment & !OFFERED;
                here.unused |= 1 << (here.latest % UNKNOWN);
                continue;
            }
            let (number, completes) = (moment >> 1, u64::from(moment & 1));
            let call = self.calls[number as usize];
            let (value, kind) = (call.effect.value, call.effect.kind);
            if completes & !(here.done >> call.slot) == 1 {
                return Some(number);
            }
            self.turn(number, call);
            // On invocation, an observation takes effect if it can, and a write of the current value becomes spare.
            let same = u64::from(value == here.value);
            let invoked = 1 - completes;
            let observed = u64::from(kind <= Kind::Differs) & (same ^ kind as u64) & invoked;
            let spare = u64::from(kind == Kind::Writes) & same & invoked;
            here.done = here.done & !(completes << call.slot) | observed << call.slot;
            here.spare |= spare << call.slot;
            let spared = &mut self.calls[number as usize].spared;
            *spared = if spare == 1 { self.taken as u32 } else { *spared };
            self.steps[self.taken] = number;
            self.taken += observed as usize;
        }
        here.at = self.moments.len() as u32;
        None
    }

    /// Applies consecutive calls that overlap no other, as long as they are possible. Returns the next position.
    #[inline]
    fn pass_alone(&mut self, here: &mut Here, from: usize) -> usize {
        let mut at = from;
        while let Some(&moment) = self.moments.get(at)
            && let Some(call) = self.calls.get((moment >> 1) as usize)
            && call.deadline as usize == at + 1
        {
            let RegisterOp { kind, value, to } = call.effect;
            let same = value == here.value;
            if kind != Kind::Writes && same == (kind == Kind::Differs) {
                break;
            }
            here.value = if kind == Kind::Differs { here.value } else { to };
            self.steps[self.taken] = moment >> 1;
            self.taken += 1;
            at += 2;
        }
        at
    }

    /// Toggles a call between open and closed.
    #[inline]
    fn turn(&mut self, number: u32, call: Call) {
        let Call { effect, slot, .. } = call;
        let (bit, kind) = (1u64 << slot, effect.kind as usize);
        self.slots[usize::from(slot)] = number;
        self.open ^= bit;
        self.kinds[kind] ^= bit;
        self.about[usize::from(effect.value)][kind] ^= bit;
    }

    /// Records a step.
    #[inline]
    fn step(&mut self, step: u32) {
        self.steps[self.taken] = step;
        self.taken += 1;
    }

    /// Makes the best move, or returns `None` if there is none.
    #[inline]
    fn go(&mut self, here: &mut Here, demanded: u32) -> Option<()> {
        let undone = self.open & !here.done;
        let slot = self.calls[demanded as usize].slot;
        let mut moves = Moves {
            calls: undone & (self.kinds[WRITES] | self.about[usize::from(here.value)][EXCHANGES]),
            unknown: here.unused,
            spare: here.spare >> slot & 1 == 1,
        };
        let chosen = self.choose(here, demanded, &mut moves)?;
        if moves.calls != 0 || moves.unknown != 0 || moves.spare {
            if self.choice_points.len() >= 2 * CHOICE_POINTS {
                self.choice_points.drain(..CHOICE_POINTS);
            }
            self.choice_points.push(ChoicePoint {
                here: *here,
                steps: self.taken as u32,
                traceless: self.traceless.len() as u32,
                moves,
            });
        }
        self.take(here, demanded, chosen);
        Some(())
    }

    /// Removes the best untried move from `moves` and returns it.
    fn choose(&self, here: &Here, demanded: u32, moves: &mut Moves) -> Option<Move> {
        let call = self.calls[demanded as usize];
        let own = 1u64 << call.slot;
        let RegisterOp { kind, value, .. } = call.effect;
        if moves.calls & own != 0 && kind == Kind::Writes && value != here.value && self.lets(here, value) {
            moves.calls &= !self.alike(demanded);
            return Some(Move::Slot(u32::from(call.slot)));
        }
        if moves.spare {
            moves.spare = false;
            return Some(Move::Spare);
        }
        let exchanges = moves.calls & self.kinds[EXCHANGES] & !own;
        if exchanges != 0 {
            let first = self.first(exchanges);
            moves.calls &= !self.alike(self.slots[first as usize]);
            return Some(Move::Slot(first));
        }
        if moves.calls & own != 0 {
            moves.calls &= !self.alike(demanded);
            return Some(Move::Slot(u32::from(call.slot)));
        }
        let mut best: Option<(bool, u32, u32)> = None;
        for slot in bits(moves.calls) {
            let Call { effect, deadline, .. } = self.calls[self.slots[slot as usize] as usize];
            let value = effect.value;
            if value == here.value || !self.lets(here, value) {
                moves.calls &= !(1 << slot);
                continue;
            }
            let rank = (!enables(value, call.effect), deadline, slot);
            best = Some(best.map_or(rank, |best| best.min(rank)));
        }
        if let Some((_, _, slot)) = best {
            moves.calls &= !self.alike(self.slots[slot as usize]);
            return Some(Move::Slot(slot));
        }
        let mut best: Option<(bool, u32)> = None;
        let mut known = 0u64;
        for bit in bits(moves.unknown) {
            let RegisterOp { kind, value, to } = self.unknown[here.unknown(bit) as usize].0;
            let possible = kind == Kind::Writes || kind == Kind::Exchanges && value == here.value;
            let to = possible.then_some(to);
            let useful = to.filter(|&to| to != here.value && known >> to & 1 == 0 && self.lets(here, to));
            let Some(to) = useful else {
                moves.unknown &= !(1 << bit);
                continue;
            };
            // Of the indeterminate operations that produce the same value, only one is tried.
            known |= 1 << to;
            let rank = (!enables(to, call.effect), bit);
            best = Some(best.map_or(rank, |best| best.min(rank)));
        }
        best.map(|(_, bit)| {
            moves.unknown &= !(1 << bit);
            Move::Unknown(bit)
        })
    }

    /// Whether `value` would enable an open call that has not taken effect.
    #[inline]
    fn lets(&self, here: &Here, value: u8) -> bool {
        let about = &self.about[usize::from(value)];
        let possible = about[READS] | about[EXCHANGES] | (self.kinds[DIFFERS] & !about[DIFFERS]);
        possible & self.open & !here.done != 0
    }

    /// The open calls that are interchangeable with this one.
    #[inline]
    fn alike(&self, call: u32) -> u64 {
        let Call { effect, slot, .. } = self.calls[call as usize];
        match effect.kind {
            Kind::Writes => self.about[usize::from(effect.value)][WRITES],
            Kind::Reads | Kind::Differs | Kind::Exchanges => 1 << slot,
        }
    }

    /// Of these slots, the one whose call completes first.
    #[inline]
    fn first(&self, slots: u64) -> u32 {
        let deadline = |slot: &u32| self.calls[self.slots[*slot as usize] as usize].deadline;
        bits(slots).min_by_key(deadline).expect("the caller has some")
    }

    #[inline]
    fn take(&mut self, here: &mut Here, demanded: u32, chosen: Move) {
        let effect = match chosen {
            Move::Spare => {
                let Call { slot, spared, .. } = self.calls[demanded as usize];
                here.done |= 1 << slot;
                here.spare &= !(1 << slot);
                self.traceless.push((spared, demanded));
                return;
            }
            Move::Slot(slot) => {
                let call = self.slots[slot as usize];
                here.done |= 1 << slot;
                here.spare &= !(1 << slot);
                self.step(call);
                self.calls[call as usize].effect
            }
            Move::Unknown(bit) => {
                let number = here.unknown(bit);
                here.unused &= !(1 << bit);
                self.step(OFFERED | number);
                self.unknown[number as usize].0
            }
        };
        let undone = self.open & !here.done;
        here.value = effect.to;
        // Find the writes that become spare. After a write, all open writes do, since they may have come right before
        // it. After an exchange, the writes of the new value do, since they are now no-ops.
        let (spare, steps) = match effect.kind {
            Kind::Writes => (self.kinds[WRITES], self.taken - 1),
            Kind::Exchanges => (self.about[usize::from(effect.to)][WRITES], self.taken),
            Kind::Reads | Kind::Differs => unreachable!("what only observes is no move"),
        };
        self.spare(here, undone & spare, steps as u32);
        self.observe(here, undone);
    }

    /// Marks these slots as spare: their calls could have taken effect unobserved after `steps` steps.
    #[inline]
    fn spare(&mut self, here: &mut Here, slots: u64, steps: u32) {
        for slot in bits(slots & !here.spare) {
            self.calls[self.slots[slot as usize] as usize].spared = steps;
        }
        here.spare |= slots;
    }

    /// Linearizes the observations in `undone` that are possible now.
    #[inline]
    fn observe(&mut self, here: &mut Here, undone: u64) {
        let about = &self.about[usize::from(here.value)];
        let observed = undone & (about[READS] | (self.kinds[DIFFERS] & !about[DIFFERS]));
        here.done |= observed;
        for slot in bits(observed) {
            self.step(self.slots[slot as usize]);
        }
    }

    /// Backtracks to the latest choice point with an untried move, and makes that move.
    fn backtrack(&mut self, at: u32) -> Option<Here> {
        let mut at = at;
        loop {
            let ChoicePoint {
                here,
                steps,
                traceless,
                mut moves,
            } = *self.choice_points.last()?;
            self.back_to(&mut at, here.at);
            self.taken = steps as usize;
            self.traceless.truncate(traceless as usize);
            let demanded = self.moments[at as usize] >> 1;
            let mut next = here;
            match self.choose(&here, demanded, &mut moves) {
                Some(chosen) => {
                    self.choice_points.last_mut().expect("just seen").moves = moves;
                    self.take(&mut next, demanded, chosen);
                    return Some(next);
                }
                None => {
                    self.choice_points.pop();
                    let (place, mark) = mark(&here);
                    self.dead_ends[place] = mark;
                    self.failed = true;
                }
            }
        }
    }

    fn back_to(&mut self, at: &mut u32, to: u32) {
        while *at > to {
            *at -= 1;
            let moment = self.moments[*at as usize];
            if moment & OFFERED == 0 {
                self.turn(moment >> 1, self.calls[(moment >> 1) as usize]);
            }
        }
    }

    #[inline]
    fn is_dead_end(&self, here: &Here) -> bool {
        let (place, mark) = mark(here);
        self.dead_ends[place] == mark
    }

    /// Merges the steps and the traceless calls into one linearization.
    fn order(&mut self) -> Vec<Nth> {
        let taken = |step: &u32| match step & OFFERED {
            0 => self.operations[*step as usize],
            _ => self.unknown[(step & !OFFERED) as usize].1,
        };
        let steps = &self.steps[..self.taken];
        let mut order = Vec::with_capacity(steps.len() + self.traceless.len());
        let mut from = 0;
        sort_nearly_sorted(&mut self.traceless);
        for &(before, call) in &self.traceless {
            order.extend(steps[from..before as usize].iter().map(taken));
            order.push(self.operations[call as usize]);
            from = before as usize;
        }
        order.extend(steps[from..].iter().map(taken));
        order
    }
}

/// Insertion sort. Traceless calls complete soon after their position, so the list is nearly sorted.
fn sort_nearly_sorted(all: &mut [(u32, u32)]) {
    for at in 1..all.len() {
        let one = all[at];
        let mut to = at;
        while to > 0 && all[to - 1] > one {
            all[to] = all[to - 1];
            to -= 1;
        }
        all[to] = one;
    }
}

/// The cache index and fingerprint of a configuration. A collision may hide a linearization from the fast path, but
/// never changes the verdict.
fn mark(here: &Here) -> (usize, u64) {
    let mut mark = u64::from(here.at) << 8 | u64::from(here.value);
    for part in [here.done, here.spare, here.unused] {
        mark = (mark.rotate_left(23) ^ part).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
    ((mark >> 55) as usize % DEAD_ENDS, mark | 1)
}

/// Whether `value` is one that the operation needs in order to succeed.
fn enables(value: u8, effect: RegisterOp) -> bool {
    match effect.kind {
        Kind::Reads | Kind::Exchanges => value == effect.value,
        Kind::Differs => value != effect.value,
        Kind::Writes => false,
    }
}

/// The indexes of the set bits.
fn bits(mut word: u64) -> impl Iterator<Item = u32> {
    std::iter::from_fn(move || {
        let bit = (word != 0).then(|| word.trailing_zeros())?;
        word &= word - 1;
        Some(bit)
    })
}
