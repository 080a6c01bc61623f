//! Builds a linearization of a queue's items, if there is one.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::items::{End, Item, Kind, Occupied};
use crate::history::{NEVER, OpId};
use crate::search::collections::by_points;

/// The items sorted by one of their times. Items for which that time is `NEVER` are omitted.
struct Ordered {
    times: Vec<(u32, u32)>,
    next: usize,
}

impl Ordered {
    fn by(items: &[Item], time: impl Fn(&Item) -> u32) -> Ordered {
        let times = items.iter().map(time).zip(0..);
        let mut times: Vec<(u32, u32)> = times.filter(|&(time, _)| time != NEVER).collect();
        times.sort_by_key(|&(time, _)| time);
        Ordered { times, next: 0 }
    }

    /// The earliest time of an item that is not placed.
    fn first(&mut self, placed: &[bool]) -> u32 {
        while let Some(&(time, at)) = self.times.get(self.next) {
            if !placed[at as usize] {
                return time;
            }
            self.next += 1;
        }
        NEVER
    }

    fn pop_before(&mut self, limit: u32) -> Option<usize> {
        let &(_, at) = self.times.get(self.next).filter(|&&(time, _)| time < limit)?;
        self.next += 1;
        Some(at as usize)
    }
}

/// The items whose enqueue can go next.
struct Ready<'a> {
    items: &'a [Item],
    /// For each item, the number of conditions that it still waits for. Its enqueue must have been invoked and, if it
    /// is part of a drain, the previous step must have been placed.
    unmet: Vec<u8>,
    empties: Vec<usize>,
    /// The ready elements, keyed by the invocation time of their dequeues.
    elements: BinaryHeap<Reverse<(u32, u32)>>,
}

impl Ready<'_> {
    fn meet_condition(&mut self, at: usize) {
        self.unmet[at] -= 1;
        match self.items[at].kind {
            _ if self.unmet[at] > 0 => {}
            Kind::Empty => self.empties.push(at),
            Kind::Matched | Kind::Unmatched => {
                self.elements
                    .push(Reverse((self.items[at].dequeue.invoked, at as u32)));
            }
        }
    }
}

/// Chooses the order in which the items pass through a FIFO queue, and gives each enqueue and dequeue the earliest
/// possible linearization point.
///
/// An item can go next unless real time forces a remaining operation to come before the item's enqueue or dequeue,
/// although the queue's order would put it after. An empty dequeue goes as soon as it can. Otherwise the next element
/// is the one whose dequeue was invoked first. That choice is never wrong, because moving this element to the front of
/// any linearization delays no empty dequeue.
pub(super) fn fifo(items: &[Item]) -> Option<Vec<OpId>> {
    let mut invocations = Ordered::by(items, |item| item.enqueue.invoked);
    let mut enqueue_deadlines = Ordered::by(items, |item| item.enqueue.completed);
    let mut dequeue_deadlines = Ordered::by(items, |item| item.dequeue.completed);
    let mut ready = Ready {
        items,
        unmet: items.iter().map(|item| 1 + u8::from(item.follows)).collect(),
        empties: Vec::new(),
        elements: BinaryHeap::new(),
    };
    let mut placed = vec![false; items.len()];
    let mut points = Vec::with_capacity(2 * items.len());
    let (mut enqueued, mut dequeued) = (0, 0);
    loop {
        let dequeue_deadline = dequeue_deadlines.first(&placed);
        if dequeue_deadline == NEVER {
            break;
        }
        let deadline = enqueue_deadlines.first(&placed).min(dequeue_deadline);
        while let Some(at) = invocations.pop_before(deadline) {
            ready.meet_condition(at);
        }
        let at = match ready.empties.pop_if(|_| dequeued < deadline) {
            Some(at) => at,
            None => match ready.elements.pop()? {
                Reverse((invoked, at)) if invoked < dequeue_deadline => at as usize,
                _ => return None,
            },
        };
        let item = &items[at];
        enqueued = item.enqueue.invoked.max(enqueued);
        dequeued = item.dequeue.invoked.max(dequeued).max(enqueued);
        match item.kind {
            Kind::Empty => enqueued = dequeued,
            Kind::Matched | Kind::Unmatched => points.extend(point(enqueued, &item.enqueue)),
        }
        points.extend(point(dequeued, &item.dequeue));
        placed[at] = true;
        if items.get(at + 1).is_some_and(|next| next.follows) {
            ready.meet_condition(at + 1);
        }
    }
    // The items that were not placed stay in the queue, so only their enqueues are linearized.
    for (item, _) in items.iter().zip(placed).filter(|&(_, placed)| !placed) {
        points.extend(point(item.enqueue.invoked.max(enqueued), &item.enqueue));
    }
    Some(by_points(points))
}

/// Linearizes the items of an unordered queue. Every dequeue goes as early as possible, and every enqueue as late as
/// possible. Each empty dequeue then needs a time at which no element is present.
pub(super) fn bag(items: &[Item]) -> Option<Vec<OpId>> {
    let mut earliest: Vec<u32> = Vec::with_capacity(items.len());
    for item in items {
        let previous = earliest.last().copied().filter(|_| item.follows);
        earliest.push(
            item.enqueue
                .invoked
                .max(item.dequeue.invoked)
                .max(previous.unwrap_or(0)),
        );
    }
    let timed = || items.iter().zip(earliest.iter().copied());
    let elements = || timed().filter(|(item, _)| item.kind != Kind::Empty);
    let occupied = Occupied::by(elements().map(|(item, time)| (item.enqueue.completed, time)));
    // Operations with the same linearization point keep the order in which they are pushed: dequeues, then empty
    // dequeues, then enqueues that cannot wait any longer.
    let mut points = Vec::with_capacity(2 * items.len());
    for (item, time) in elements() {
        if time > item.dequeue.completed {
            return None;
        }
        if time < item.enqueue.completed {
            points.extend(point(time, &item.enqueue));
        }
        points.extend(point(time, &item.dequeue));
    }
    for (item, time) in timed().filter(|(item, _)| item.kind == Kind::Empty) {
        let time = occupied.next_free(time);
        if time > item.dequeue.completed {
            return None;
        }
        points.extend(point(time, &item.dequeue));
    }
    for (item, _) in elements().filter(|(item, time)| item.enqueue.completed < *time) {
        points.extend(point(item.enqueue.completed - 1, &item.enqueue));
    }
    Some(by_points(points))
}

fn point(time: u32, end: &End) -> Option<(u32, OpId)> {
    Some((time, end.op?))
}
