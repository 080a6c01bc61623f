//! Searches for the enqueue that each dequeue of a FIFO queue returned, where values repeat.
//!
//! Elements leave in the order in which they entered, so the search takes an enqueue and its dequeue in one move. Its
//! state is then only the set of operations that are taken, not the contents of the queue, and the number of states
//! grows with the concurrency instead of the queue's length. An operation can be taken if it was invoked before every
//! remaining one that must follow it completed. Exchanging operations in a linearization shows that few moves suffice:
//!
//! - An empty dequeue is taken as soon as possible.
//! - Among the enqueues of a value, the one that completes first is taken.
//! - The same holds for dequeues, unless a drain depends on another one or an empty dequeue may lie between the
//!   two.
//! - An indeterminate dequeue removes only the element whose enqueue completes first.
//!
//! Indeterminate operations can explain almost anything for a while, and a depth-first search would use them up early.
//! So the search is best-first: it continues from the state with the most dequeues matched for the fewest of them.

use std::collections::BinaryHeap;

use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use rustc_hash::{FxHashMap, FxHashSet};

use super::items::{EMPTY, End, Queue};
use crate::history::NEVER;
use crate::search::budget::{Exhausted, Meter};
use crate::search::collections::remaining::Remaining;

/// The result of the search.
pub(super) enum Matching {
    /// For each dequeue, the index of its enqueue, or `None` if it found the queue empty.
    Found(Vec<Option<u32>>),
    /// No order explains the operations that were invoked before this time.
    Impossible(u32),
    /// A limit was reached. Holds the number of dequeues matched.
    Exhausted(Exhausted, usize),
}

/// The indexes of an enqueue and a dequeue. An empty dequeue has no enqueue, and an indeterminate dequeue has no
/// index.
#[derive(Clone, Copy, Default)]
struct Move {
    enqueue: Option<u32>,
    dequeue: Option<u32>,
}

/// A state of the search, stored as its parent state and the move made from there.
#[derive(Clone, Copy, Default)]
struct State {
    parent: u32,
    made: Move,
    /// The number of moves that lead here. `matched` counts the completed dequeues that they take, and `indeterminate`
    /// the indeterminate operations.
    depth: u32,
    matched: u32,
    indeterminate: u32,
}

/// The state in which nothing is taken.
const START: u32 = 0;
/// The maximum score penalty for an indeterminate operation, in matched dequeues.
const HIGHEST_COST: f64 = 32.0;
/// The cost of listing one state's moves, in moves of the general search.
const STEPS_PER_STATE: u64 = 8;
const STEPS_PER_LOOK: u64 = 512;

struct Search<'a> {
    queue: &'a Queue,
    /// The element of each enqueue.
    elements: Vec<u32>,
    /// The remaining completed enqueues, in invocation order. Likewise, `dequeues` lists the next step of each
    /// completed dequeue or drain, and `empties` the empty dequeues.
    enqueues: Remaining,
    dequeues: Remaining,
    empties: Remaining,
    /// Per element, the unused indeterminate enqueues, in reverse invocation order.
    optional: Vec<Vec<u32>>,
    /// How many indeterminate dequeues are taken.
    removals: usize,
    /// For each move made, the latest invocation among the dequeues taken so far.
    dequeued: Vec<u32>,
    /// A random number for each enqueue and then each dequeue. `required_mark` is the XOR of those of the completed
    /// operations taken, and `optional_mark` of the indeterminate enqueues taken. The two identify the state.
    marks: Vec<u128>,
    required_mark: u128,
    optional_mark: u128,
    /// The work since the limits were last checked, in moves of the general search.
    steps: u64,
}

pub(super) fn search(queue: &Queue, meter: &mut Meter<'_>) -> Matching {
    let mut search = Search::new(queue);
    // The penalty for each indeterminate operation used. It is low enough that the score still grows on average along a
    // linearization that needs all of them.
    let cost = (0.6 * queue.dequeues.len() as f64 / queue.indeterminate() as f64).min(HIGHEST_COST);
    let score =
        |state: &State| (16.0 * (f64::from(state.matched) - cost * f64::from(state.indeterminate))) as i64;
    let (mut states, mut path, mut moves) = (vec![State::default()], Vec::new(), Vec::new());
    // Entries are (not postponed, score, state number). Among equal scores, the newest state comes first.
    let mut open = BinaryHeap::from([(true, 0, START)]);
    let mut visited: FxHashSet<u128> = FxHashSet::default();
    // For each set of completed operations, the fewest indeterminate ones that it was taken with.
    let mut cheapest: FxHashMap<u64, u32> = FxHashMap::default();
    let (mut furthest, mut most_matched) = (0, 0);
    while let Some((is_fresh, state_score, at)) = open.pop() {
        let state = states[at as usize];
        if search.steps >= STEPS_PER_LOOK {
            // A growing table briefly needs memory for two copies.
            let bytes = 2 * (size_of::<State>() * states.capacity() + 16 * open.capacity())
                + 4 * 16 * (visited.capacity() + cheapest.capacity());
            meter.reached(most_matched, queue.dequeues.len());
            if let Err(limit) = meter.allow(bytes as u64, std::mem::take(&mut search.steps)) {
                return Matching::Exhausted(limit, most_matched);
            }
        }
        search.go_to(&states, &mut path, at);
        if state.matched as usize == queue.dequeues.len() {
            let mut matching = vec![None; queue.dequeues.len()];
            for made in path.into_iter().map(|at| states[at as usize].made) {
                if let Some(dequeue) = made.dequeue {
                    matching[dequeue as usize] = made.enqueue;
                }
            }
            return Matching::Found(matching);
        }
        let fingerprint = search.required_mark ^ search.optional_mark;
        if visited.contains(&fingerprint) {
            continue;
        }
        // If the same completed operations were already reached with no more indeterminate ones, this state rarely
        // helps. Postpone it until all others have been tried.
        if is_fresh && state.indeterminate > 0 {
            let fewest = cheapest.entry(search.required_mark as u64).or_insert(u32::MAX);
            if *fewest <= state.indeterminate {
                open.push((false, state_score, at));
                continue;
            }
            *fewest = state.indeterminate;
        }
        visited.insert(fingerprint);
        search.steps += STEPS_PER_STATE;
        most_matched = most_matched.max(state.matched as usize);
        furthest = search.add_moves(&mut moves).max(furthest);
        for made in moves.drain(..) {
            let next = search.after(state, at, made);
            open.push((true, score(&next), states.len() as u32));
            states.push(next);
        }
    }
    Matching::Impossible(furthest)
}

impl<'a> Search<'a> {
    fn new(queue: &'a Queue) -> Search<'a> {
        let (enqueues, dequeues) = (&queue.enqueues, &queue.dequeues);
        let (mut elements, mut optional, mut required) = (Vec::new(), Vec::new(), Vec::new());
        for (range, element) in queue.starts.windows(2).zip(0..) {
            let is_required = |place: &u32| enqueues[*place as usize].completed != NEVER;
            elements.resize(range[1] as usize, element);
            required.extend((range[0]..range[1]).filter(is_required));
            optional.push(
                (range[0]..range[1])
                    .rev()
                    .filter(|place| !is_required(place))
                    .collect(),
            );
        }
        required.sort_by_key(|&place| enqueues[place as usize].invoked);
        let places = || 0..dequeues.len() as u32;
        let firsts = places().filter(|&place| place == 0 || !queue.is_followed(place - 1));
        let empties = places().filter(|&place| dequeues[place as usize].1 == EMPTY);
        let mut random = ChaCha8Rng::seed_from_u64(0);
        Search {
            queue,
            elements,
            enqueues: Remaining::new(enqueues.len(), required),
            dequeues: Remaining::new(dequeues.len(), firsts),
            empties: Remaining::new(dequeues.len(), empties),
            optional,
            removals: 0,
            dequeued: Vec::new(),
            marks: (0..enqueues.len() + dequeues.len())
                .map(|_| random.random())
                .collect(),
            required_mark: 0,
            optional_mark: 0,
            // Charge for the setup, and start above the threshold so that even a short search checks the limits once.
            steps: STEPS_PER_LOOK + dequeues.len() as u64,
        }
    }

    /// Moves from the state at the end of `path` to `goal`, through their common ancestor.
    fn go_to(&mut self, states: &[State], path: &mut Vec<u32>, goal: u32) {
        let mut ahead = Vec::new();
        let mut next = goal;
        while next != START && path.get(states[next as usize].depth as usize - 1) != Some(&next) {
            ahead.push(next);
            next = states[next as usize].parent;
        }
        for at in path.drain(states[next as usize].depth as usize..).rev() {
            self.set(states[at as usize].made, false);
        }
        for at in ahead.into_iter().rev() {
            self.set(states[at as usize].made, true);
            path.push(at);
        }
    }

    /// The state that a move leads to.
    fn after(&self, state: State, parent: u32, made: Move) -> State {
        let is_optional = made
            .enqueue
            .is_some_and(|place| self.enqueue(place).completed == NEVER);
        State {
            parent,
            made,
            depth: state.depth + 1,
            matched: state.matched + u32::from(made.dequeue.is_some()),
            indeterminate: state.indeterminate + u32::from(is_optional || made.dequeue.is_none()),
        }
    }

    fn dequeued(&self) -> u32 {
        self.dequeued.last().copied().unwrap_or(0)
    }

    fn enqueue(&self, place: u32) -> End {
        self.queue.enqueues[place as usize]
    }

    fn dequeue(&self, place: u32) -> End {
        self.queue.dequeues[place as usize].0
    }

    /// Adds the moves of this state, the most promising last. Returns the earliest completion of a remaining dequeue.
    fn add_moves(&self, moves: &mut Vec<Move>) -> u32 {
        let (dequeues, dequeue_deadline) = available(&self.dequeues, NEVER, |place| self.dequeue(place));
        let (enqueues, deadline) = available(&self.enqueues, dequeue_deadline, |place| self.enqueue(place));
        let element_of = |dequeue: u32| self.queue.dequeues[dequeue as usize].1;
        let finds_empty = |&&place: &&u32| {
            element_of(place) == EMPTY && self.dequeued().max(self.dequeue(place).invoked) < deadline
        };
        if let Some(&empty) = dequeues.iter().find(finds_empty) {
            moves.push(Move {
                enqueue: None,
                dequeue: Some(empty),
            });
            return dequeue_deadline;
        }
        let next_empty = self
            .empties
            .iter()
            .next()
            .map_or(NEVER, |place| self.dequeue(place).invoked);
        let (first, mut doubtful) = (moves.len(), Vec::new());
        for (at, &dequeue) in dequeues.iter().enumerate() {
            let element = element_of(dequeue);
            let is_better = |&other: &u32| {
                let End {
                    invoked, completed, ..
                } = self.dequeue(other);
                element_of(other) == element
                    && !self.queue.is_followed(other)
                    && (completed < next_empty || invoked < self.dequeue(dequeue).invoked.max(deadline))
            };
            if element == EMPTY || !self.queue.is_followed(dequeue) && dequeues[..at].iter().any(is_better) {
                continue;
            }
            let with = |&enqueue: &u32| Move {
                enqueue: Some(enqueue),
                dequeue: Some(dequeue),
            };
            match enqueues
                .iter()
                .find(|&&place| self.elements[place as usize] == element)
            {
                Some(enqueue) => moves.push(with(enqueue)),
                None => {
                    let optional = self.optional[element as usize].last();
                    doubtful.extend(
                        optional
                            .filter(|&&place| self.enqueue(place).invoked < deadline)
                            .map(with),
                    );
                }
            }
        }
        moves.extend(doubtful);
        if self.queue.removal(self.removals).invoked < dequeue_deadline {
            moves.extend(enqueues.first().map(|&enqueue| Move {
                enqueue: Some(enqueue),
                dequeue: None,
            }));
        }
        moves[first..].reverse();
        dequeue_deadline
    }

    /// Makes a move, or undoes the last one.
    fn set(&mut self, made: Move, is_taken: bool) {
        self.steps += 1;
        if is_taken {
            let dequeue = made
                .dequeue
                .map_or(self.queue.removal(self.removals), |place| self.dequeue(place));
            self.dequeued.push(self.dequeued().max(dequeue.invoked));
        } else {
            self.dequeued.pop();
        }
        if let Some(place) = made.enqueue {
            let optional = &mut self.optional[self.elements[place as usize] as usize];
            if self.queue.enqueues[place as usize].completed != NEVER {
                self.required_mark ^= self.marks[place as usize];
                self.enqueues.set(place, !is_taken);
            } else {
                self.optional_mark ^= self.marks[place as usize];
                if is_taken {
                    optional.pop();
                } else {
                    optional.push(place);
                }
            }
        }
        let Some(place) = made.dequeue else {
            if is_taken {
                self.removals += 1;
            } else {
                self.removals -= 1;
            }
            return;
        };
        self.required_mark ^= self.marks[self.queue.enqueues.len() + place as usize];
        if made.enqueue.is_none() {
            self.empties.set(place, !is_taken);
        }
        if !self.queue.is_followed(place) {
            self.dequeues.set(place, !is_taken);
        } else if is_taken {
            self.dequeues.replace(place, place + 1);
        } else {
            self.dequeues.replace(place + 1, place);
        }
    }
}

/// The remaining operations that can go next, in completion order: those invoked before `deadline` and before any
/// remaining operation completed. Also returns the minimum of `deadline` and their completions.
fn available(remaining: &Remaining, mut deadline: u32, end: impl Fn(u32) -> End) -> (Vec<u32>, u32) {
    let mut places = Vec::new();
    for place in remaining.iter() {
        if end(place).invoked > deadline {
            break;
        }
        deadline = deadline.min(end(place).completed);
        places.push(place);
    }
    places.sort_unstable_by_key(|&place| end(place).completed);
    (places, deadline)
}
