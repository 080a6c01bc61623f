//! The set, queue and counter models on numbered elements, changed in place, for fast replay.

use std::collections::VecDeque;

use super::Stepped;
use super::collection::{Collection, Numbering, Role, amount, returned, slot};
use crate::history::{Moments, Operation, Outcome, Value, Word};

/// A mutable collection that applies operations in sequence, as its model specifies.
#[derive(Debug)]
pub(crate) struct Contents<'h> {
    numbering: Numbering<'h>,
    roles: Vec<Role>,
    state: State,
}

#[derive(Debug)]
enum State {
    Set(Members),
    Counter(i128),
    Fifo(VecDeque<u32>),
    Bag(Copies),
}

#[derive(Debug, Default)]
struct Members {
    /// Per element: 0 if it is absent, otherwise 1 plus the number of the last read that returned it.
    marks: Vec<u32>,
    len: usize,
    reads: u32,
}

/// A bag in which indeterminate dequeues take only elements that no completed dequeue returns.
#[derive(Debug, Default)]
struct Copies {
    /// Per element, the number of copies that completed dequeues still need.
    wanted: Vec<u32>,
    /// Per element, the number of copies reserved for completed dequeues.
    kept: Vec<u32>,
    /// The number of unreserved elements in the bag.
    spare: usize,
    len: usize,
}

impl<'h> Contents<'h> {
    /// The initial state of the collection for a subhistory.
    pub(crate) fn new(collection: Collection, init: &Value, moments: &Moments<'h>) -> Contents<'h> {
        let mut numbering = Numbering::new(moments.history(), moments.operations());
        let roles = Role::all(moments.history());
        let mut state = match collection {
            Collection::Set => State::Set(Members::default()),
            Collection::Counter => State::Counter(init.as_int().unwrap_or(0).into()),
            Collection::Fifo => State::Fifo(VecDeque::new()),
            Collection::Bag => State::Bag(Copies::wanted_by(moments, &roles, &mut numbering)),
        };
        for element in init.items() {
            state.insert(numbering.value(element));
        }
        Contents {
            numbering,
            roles,
            state,
        }
    }

    /// Applies an operation, or the `nth` step of a drain. `complete` says whether its completion counts.
    pub(crate) fn step(&mut self, operation: Operation<'_>, complete: bool, nth: usize) -> Stepped {
        let (record, pool) = (operation.record(), &operation.history.pool);
        if record.outcome == Outcome::Fail {
            return Stepped::Undecided;
        }
        let known = complete && record.outcome == Outcome::Ok;
        let numbering = &mut self.numbering;
        let possible = match (self.roles[usize::from(record.f)], &mut self.state) {
            (Role::Insert, State::Counter(count)) => {
                *count += i128::from(amount(pool, record.input));
                true
            }
            (Role::Insert, state) => {
                state.insert(numbering.word(record.input));
                true
            }
            (_, state) if !known => return state.take_any(),
            (_, State::Counter(count)) => *count == i128::from(amount(pool, record.output)),
            (_, State::Set(members)) => {
                members.are(returned(operation).iter().map(|one| numbering.value(one)))
            }
            (Role::Query, queue) => {
                queue.take((record.output != Word::NIL).then(|| numbering.word(record.output)))
            }
            (Role::Drain, queue) => queue.take(returned(operation).get(nth).map(|one| numbering.value(one))),
        };
        match (possible, &self.state) {
            (true, _) => Stepped::On,
            // Indeterminate dequeues may have taken different elements than assumed here.
            (false, State::Bag(_)) => Stepped::Undecided,
            (false, _) => Stepped::Impossible,
        }
    }
}

impl State {
    fn insert(&mut self, element: u32) {
        match self {
            State::Set(members) => {
                let mark = slot(&mut members.marks, element);
                members.len += usize::from(*mark == 0);
                *mark = 1;
            }
            State::Fifo(line) => line.push_back(element),
            State::Bag(copies) => {
                copies.len += 1;
                match slot(&mut copies.wanted, element) {
                    0 => copies.spare += 1,
                    wanted => {
                        *wanted -= 1;
                        *slot(&mut copies.kept, element) += 1;
                    }
                }
            }
            State::Counter(_) => unreachable!("a counter has no elements"),
        }
    }

    /// Dequeues `element`, or checks that the queue is empty if it is `None`. Returns whether that is possible.
    fn take(&mut self, element: Option<u32>) -> bool {
        match (self, element) {
            (State::Fifo(line), _) => line.pop_front() == element,
            (State::Bag(copies), None) => copies.len == 0,
            (State::Bag(copies), Some(element)) => match slot(&mut copies.kept, element) {
                0 => false,
                kept => {
                    *kept -= 1;
                    copies.len -= 1;
                    true
                }
            },
            (State::Set(_) | State::Counter(_), _) => unreachable!("only queues have dequeues"),
        }
    }

    /// Applies a read or dequeue whose result is unknown.
    fn take_any(&mut self) -> Stepped {
        match self {
            State::Fifo(line) => drop(line.pop_front()),
            State::Bag(copies) if copies.spare > 0 => {
                copies.spare -= 1;
                copies.len -= 1;
            }
            State::Bag(copies) if copies.len > 0 => return Stepped::Undecided,
            State::Bag(_) | State::Set(_) | State::Counter(_) => {}
        }
        Stepped::On
    }
}

impl Members {
    /// Whether the set has exactly these elements, which may be repeated.
    fn are(&mut self, elements: impl Iterator<Item = u32>) -> bool {
        self.reads += 1;
        let mut distinct = 0;
        for element in elements {
            let mark = slot(&mut self.marks, element);
            if *mark == 0 {
                return false;
            }
            distinct += usize::from(*mark != self.reads + 1);
            *mark = self.reads + 1;
        }
        distinct == self.len
    }
}

impl Copies {
    fn wanted_by(moments: &Moments<'_>, roles: &[Role], numbering: &mut Numbering<'_>) -> Copies {
        let mut copies = Copies::default();
        for operation in moments.invoked().map(|op| moments.operation(op)) {
            let record = operation.record();
            if record.outcome != Outcome::Ok || !moments.has_completed(operation) {
                continue;
            }
            match roles[usize::from(record.f)] {
                Role::Insert => {}
                Role::Query => *slot(&mut copies.wanted, numbering.word(record.output)) += 1,
                Role::Drain => {
                    for element in returned(operation).iter() {
                        *slot(&mut copies.wanted, numbering.value(element)) += 1;
                    }
                }
            }
        }
        copies
    }
}
