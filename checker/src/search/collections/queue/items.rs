//! Matches the dequeues of a queue with its enqueues.

use std::iter;

use crate::history::{NEVER, OpId, Value, Word};
use crate::model::{Numbering, Role, returned};
use crate::search::collections::timeline::{Interval, Timeline};
use crate::sort::ColdSort;

/// An enqueue or a dequeue, with its interval. These are the two ends of an element's stay in the queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct End {
    /// `None` for the enqueue of an initial element, and for a dequeue that never happens.
    pub(super) op: Option<OpId>,
    pub(super) invoked: u32,
    pub(super) completed: u32,
}

impl End {
    const MISSING: End = End {
        op: None,
        invoked: NEVER,
        completed: NEVER,
    };

    fn of(interval: &Interval) -> End {
        End {
            op: Some(interval.op),
            invoked: interval.invoked,
            completed: interval.completed,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// An element that a completed dequeue returned.
    Matched,
    /// An element that only an indeterminate dequeue can have removed.
    Unmatched,
    /// A dequeue that found the queue empty. The item's `enqueue` and `dequeue` both hold that dequeue.
    Empty,
}

/// An element with its enqueue and its dequeue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Item {
    pub(super) kind: Kind,
    pub(super) enqueue: End,
    pub(super) dequeue: End,
    /// Whether this item's dequeue and the previous item's are consecutive steps of one drain.
    pub(super) follows: bool,
}

/// How to treat a value that was enqueued more than once and also dequeued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Repeated {
    /// Match its dequeues with its enqueues in order. This may rule out valid linearizations.
    Guess,
    /// Treat its operations as indeterminate. This may hide violations.
    Indeterminate,
}

/// Stands in for the element of a dequeue that found the queue empty.
pub(super) const EMPTY: u32 = NEVER;

pub(super) struct Queue {
    /// The enqueues, grouped by element, each group in invocation order.
    pub(super) enqueues: Vec<End>,
    /// The start of each element's group in `enqueues`, followed by the end of the last group.
    pub(super) starts: Vec<u32>,
    /// Completed dequeues and the steps of completed drains, by invocation, with their elements.
    pub(super) dequeues: Vec<(End, u32)>,
    /// The indexes of the `dequeues` that returned an element, in completion order.
    returning: Vec<u32>,
    /// By element, how often it was returned.
    counts: Vec<u32>,
    /// Indeterminate dequeues, by invocation.
    unknown: Vec<End>,
    /// The first indeterminate drain, which can remove any number of elements.
    unknown_drain: Option<End>,
}

impl Queue {
    pub(super) fn of(timeline: &Timeline<'_>, init: &[Value]) -> Queue {
        let mut numbering = Numbering::new(timeline.history, timeline.intervals.len());
        let (mut enqueues, mut dequeues) = (Vec::new(), Vec::new());
        let (mut unknown, mut unknown_drain) = (Vec::new(), None);
        for (element, at) in init.iter().zip(0..) {
            let end = End {
                op: None,
                invoked: 2 * at + 1,
                completed: 2 * at + 2,
            };
            enqueues.push((end, numbering.value(element)));
        }
        for interval in &timeline.intervals {
            let (operation, end) = (timeline.operation(interval), End::of(interval));
            let record = operation.record();
            match (interval.role, interval.is_required()) {
                (Role::Insert, _) => enqueues.push((end, numbering.word(record.input))),
                (Role::Query, true) if record.output == Word::NIL => dequeues.push((end, EMPTY)),
                (Role::Query, true) => dequeues.push((end, numbering.word(record.output))),
                (Role::Query, false) => unknown.push(end),
                (Role::Drain, true) => {
                    dequeues.extend(returned(operation).iter().map(|one| (end, numbering.value(one))));
                    dequeues.push((end, EMPTY));
                }
                (Role::Drain, false) => unknown_drain = unknown_drain.or(Some(end)),
            }
        }
        let mut starts = vec![0; numbering.count() + 1];
        for &(_, element) in &enqueues {
            starts[element as usize + 1] += 1;
        }
        for element in 1..starts.len() {
            starts[element] += starts[element - 1];
        }
        let (mut grouped, mut next) = (vec![End::MISSING; enqueues.len()], starts.clone());
        for (end, element) in enqueues {
            grouped[next[element as usize] as usize] = end;
            next[element as usize] += 1;
        }
        let places = 0..dequeues.len() as u32;
        let mut returning: Vec<u32> = places.filter(|&at| dequeues[at as usize].1 != EMPTY).collect();
        returning.sort_by_key(|&at| dequeues[at as usize].0.completed);
        let mut counts = vec![0; numbering.count()];
        for &at in &returning {
            counts[dequeues[at as usize].1 as usize] += 1;
        }
        Queue {
            enqueues: grouped,
            starts,
            dequeues,
            returning,
            counts,
            unknown,
            unknown_drain,
        }
    }

    fn enqueues_of(&self, element: u32) -> &[End] {
        let element = element as usize;
        &self.enqueues[self.starts[element] as usize..self.starts[element + 1] as usize]
    }

    /// Whether the dequeue at this index is a step of a drain, other than its last.
    pub(super) fn is_followed(&self, place: u32) -> bool {
        let next = self.dequeues.get(place as usize + 1);
        next.is_some_and(|(next, _)| next.op == self.dequeues[place as usize].0.op)
    }

    /// The indeterminate dequeue or drain that can perform the `nth` unobserved removal, counting from 0.
    pub(super) fn removal(&self, nth: usize) -> End {
        let drain = self.unknown_drain.unwrap_or(End::MISSING);
        let dequeue = self
            .unknown
            .get(nth)
            .filter(|dequeue| dequeue.invoked < drain.invoked);
        dequeue.copied().unwrap_or(drain)
    }

    /// How many enqueues and dequeues are indeterminate.
    pub(super) fn indeterminate(&self) -> usize {
        self.unknown.len() + self.enqueues.iter().filter(|end| end.completed == NEVER).count()
    }

    fn is_repeated(&self, element: u32) -> bool {
        self.counts[element as usize] > 0 && self.enqueues_of(element).len() > 1
    }

    pub(super) fn has_repeated_values(&self) -> bool {
        (0..self.counts.len() as u32).any(|element| self.is_repeated(element))
    }

    /// Finds a value that, at some point, had been dequeued more often than enqueues of it had been invoked. Returns
    /// its dequeues up to that point.
    pub(super) fn excess_dequeues(&self) -> Option<Vec<OpId>> {
        let dequeues = || self.returning.iter().map(|&at| self.dequeues[at as usize]);
        let mut returned = vec![0; self.counts.len()];
        let (_, element) = dequeues().find(|&(dequeue, element)| {
            let enqueue = self.enqueues_of(element).get(returned[element as usize]);
            returned[element as usize] += 1;
            enqueue.is_none_or(|enqueue| enqueue.invoked > dequeue.completed)
        })?;
        let same = dequeues().filter(|&(_, other)| other == element);
        let excess = same.take(returned[element as usize]);
        Some(excess.filter_map(|(dequeue, _)| dequeue.op).collect())
    }

    /// Pairs dequeues with enqueues. The items of completed dequeues come first, in invocation order. The unmatched
    /// elements follow, in the order in which their enqueues completed. Requires that no value has [excess
    /// dequeues](Queue::excess_dequeues).
    pub(super) fn items(&self, repeated: Repeated) -> Vec<Item> {
        let is_ignored = |element| repeated == Repeated::Indeterminate && self.is_repeated(element);
        let mut unmatched = Vec::new();
        // Choose the enqueues that each element's dequeues are matched with. Indeterminate enqueues are chosen only if
        // there are too few completed ones.
        let (mut matched, mut next) = (Vec::with_capacity(self.returning.len()), Vec::new());
        for (&count, element) in self.counts.iter().zip(0..) {
            let (first, enqueues) = (matched.len(), self.enqueues_of(element));
            next.push(first as u32);
            let required = enqueues.iter().filter(|end| end.completed != NEVER).count();
            let mut lacking = (count as usize).saturating_sub(required);
            for &enqueue in enqueues.iter().filter(|_| !is_ignored(element)) {
                match enqueue.completed {
                    NEVER if lacking == 0 => {}
                    NEVER => {
                        lacking -= 1;
                        matched.push(enqueue);
                    }
                    _ if matched.len() - first < count as usize => matched.push(enqueue),
                    _ => unmatched.push(enqueue),
                }
            }
        }
        let mut unknown = self.unknown.clone();
        let mut items = self.empty_items(unmatched.len());
        for &at in &self.returning {
            let (item, element) = (&mut items[at as usize], self.dequeues[at as usize].1);
            if is_ignored(element) {
                item.kind = Kind::Unmatched;
                unknown.push(End {
                    completed: NEVER,
                    ..item.dequeue
                });
            } else {
                (item.kind, item.enqueue) = (Kind::Matched, matched[next[element as usize] as usize]);
                next[element as usize] += 1;
            }
        }
        items.retain(|item| item.kind != Kind::Unmatched);
        self.with_unmatched(items, unmatched, unknown)
    }

    /// Like [`Queue::items`], with each dequeue matched to the enqueue whose index `matching` gives.
    pub(super) fn matched_items(&self, matching: &[Option<u32>]) -> Vec<Item> {
        let mut items = self.empty_items(0);
        let mut left: Vec<Option<End>> = self.enqueues.iter().copied().map(Some).collect();
        for (item, place) in items.iter_mut().zip(matching) {
            if let Some(enqueue) = place.and_then(|place| left[place as usize].take()) {
                (item.kind, item.enqueue) = (Kind::Matched, enqueue);
            }
        }
        let unmatched = left
            .into_iter()
            .flatten()
            .filter(|enqueue| enqueue.completed != NEVER);
        self.with_unmatched(items, unmatched.collect(), self.unknown.clone())
    }

    /// An `Empty` item for each completed dequeue, with capacity for `more` items.
    fn empty_items(&self, more: usize) -> Vec<Item> {
        let mut items = Vec::with_capacity(self.dequeues.len() + more);
        items.extend(self.dequeues.iter().map(|&(dequeue, _)| Item {
            kind: Kind::Empty,
            enqueue: dequeue,
            dequeue,
            follows: false,
        }));
        items
    }

    /// Appends the unmatched enqueues, each with the indeterminate dequeue that may have removed it.
    fn with_unmatched(
        &self,
        mut items: Vec<Item>,
        mut unmatched: Vec<End>,
        mut unknown: Vec<End>,
    ) -> Vec<Item> {
        for at in 1..items.len() {
            items[at].follows = items[at].dequeue.op == items[at - 1].dequeue.op;
        }
        unmatched.cold_sort_by_key(|enqueue| enqueue.completed);
        unknown.cold_sort_by_key(|dequeue| dequeue.invoked);
        let last = self.unknown_drain.unwrap_or(End::MISSING);
        unknown.retain(|dequeue| dequeue.invoked < last.invoked);
        let removals = unknown.into_iter().chain(iter::repeat(last));
        items.extend(iter::zip(unmatched, removals).map(|(enqueue, dequeue)| Item {
            kind: Kind::Unmatched,
            enqueue,
            dequeue,
            follows: false,
        }));
        items
    }
}

/// The times at which some element is certainly in the queue, as disjoint ranges in order.
pub(super) struct Occupied(Vec<(u32, u32)>);

impl Occupied {
    /// Merges the elements' stays, each from the completion of the enqueue to the earliest point of the dequeue.
    pub(super) fn by(stays: impl Iterator<Item = (u32, u32)>) -> Occupied {
        let mut stays: Vec<(u32, u32)> = stays.filter(|(from, to)| from < to).collect();
        stays.sort();
        stays.dedup_by(|later, earlier| {
            let overlaps = later.0 < earlier.1;
            if overlaps {
                earlier.1 = earlier.1.max(later.1);
            }
            overlaps
        });
        Occupied(stays)
    }

    /// The first time at or after `time` at which the queue can be empty.
    pub(super) fn next_free(&self, time: u32) -> u32 {
        let begun = &self.0[..self.0.partition_point(|&(from, _)| from <= time)];
        begun.last().map_or(time, |&(_, to)| to.max(time))
    }
}
