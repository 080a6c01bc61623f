//! Finds the operations that show why a queue's items have no linearization.

use super::items::{Item, Kind, Occupied};
use crate::history::OpId;
use crate::search::collections::Violation;

/// Finds a violation, preferring those among matched elements because they need only a few operations. A lost element
/// needs every earlier dequeue, since any of them could have taken it if its result were unknown.
pub(super) fn find(items: &[Item], is_fifo: bool) -> Option<Violation> {
    let stays = Stays::of(items.iter().filter(|item| item.kind == Kind::Matched));
    if is_fifo && let Some(violation) = overtaken(items, &stays).or_else(|| drained_out_of_order(items)) {
        return Some(violation);
    }
    if let Some(empty) = stays.never_empty(items) {
        return Some(stays.covering(items, empty));
    }
    let stays = Stays::of(items.iter().filter(|item| item.kind != Kind::Empty));
    match (lost(items, is_fifo), stays.never_empty(items)) {
        (Some((_, deadline)), Some(empty)) if empty.dequeue.completed < deadline => {
            Some(stays.covering(items, empty))
        }
        (Some((violation, _)), _) => Some(violation),
        (None, empty) => Some(stays.covering(items, empty?)),
    }
}

/// For each completion of an enqueue, in order: of the elements enqueued by then, the one that stays longest.
struct Stays<'a>(Vec<(u32, &'a Item)>);

impl<'a> Stays<'a> {
    fn of(elements: impl Iterator<Item = &'a Item>) -> Stays<'a> {
        let mut stays: Vec<(u32, &Item)> = elements.map(|item| (item.enqueue.completed, item)).collect();
        stays.sort_by_key(|&(completed, _)| completed);
        stays.dedup_by(|later, earlier| later.1.dequeue.invoked <= earlier.1.dequeue.invoked);
        Stays(stays)
    }

    fn longest_before(&self, time: u32) -> Option<&'a Item> {
        let before = &self.0[..self.0.partition_point(|&(completed, _)| completed < time)];
        before.last().map(|&(_, item)| item)
    }

    /// The first empty dequeue that is impossible because the queue held some element throughout its interval.
    fn never_empty(&self, items: &'a [Item]) -> Option<&'a Item> {
        let occupied = Occupied::by(self.0.iter().map(|&(from, item)| (from, item.dequeue.invoked)));
        let empties = items.iter().filter(|item| item.kind == Kind::Empty);
        let covered =
            empties.filter(|item| occupied.next_free(item.dequeue.invoked) > item.dequeue.completed);
        covered.min_by_key(|item| item.dequeue.completed)
    }

    /// The violation for an empty dequeue, with the elements whose stays cover its interval.
    fn covering(&self, items: &[Item], empty: &Item) -> Violation {
        let mut operations: Vec<Option<OpId>> = vec![empty.dequeue.op];
        let (mut time, mut unmatched) = (empty.dequeue.invoked, None);
        while time < empty.dequeue.completed {
            let item = self.longest_before(time).expect("the queue is occupied");
            match item.kind {
                Kind::Unmatched => unmatched = Some(item),
                Kind::Matched | Kind::Empty => operations.extend([item.enqueue.op, item.dequeue.op]),
            }
            time = item.dequeue.invoked;
        }
        let kept =
            unmatched.map(|item| keeping(items, item, item.dequeue.invoked.min(empty.dequeue.completed)));
        Violation::among(operations.into_iter().flatten().chain(kept.into_iter().flatten()))
    }
}

/// Finds an element that was enqueued before another one but dequeued after it.
fn overtaken(items: &[Item], stays: &Stays<'_>) -> Option<Violation> {
    let matched = items.iter().filter(|item| item.kind == Kind::Matched);
    let pairs = matched.filter_map(|second| Some((stays.longest_before(second.enqueue.invoked)?, second)));
    let (first, second) = pairs
        .filter(|(first, second)| second.dequeue.completed < first.dequeue.invoked)
        .min_by_key(|(first, _)| first.dequeue.completed)?;
    let operations = [first.enqueue.op, first.dequeue.op, second.dequeue.op];
    Some(Violation::among(operations.into_iter().flatten()))
}

/// Finds an element that a drain returned after one that was enqueued later.
fn drained_out_of_order(items: &[Item]) -> Option<Violation> {
    let mut latest = 0;
    let overtaken = items.iter().find(|item| {
        latest = item.enqueue.invoked.max(if item.follows { latest } else { 0 });
        item.kind == Kind::Matched && item.enqueue.completed < latest
    })?;
    let operations = [overtaken.enqueue.op, overtaken.dequeue.op];
    Some(Violation::among(operations.into_iter().flatten()))
}

/// Finds a dequeue that had more unmatched elements ahead of it than the indeterminate dequeues can have removed. Also
/// returns the time at which that dequeue completed.
///
/// The violation has exactly one element too many. Without any of its enqueues, or with one more indeterminate
/// dequeue, the counts are equal, so it is minimal unless it contains an earlier violation.
fn lost(items: &[Item], is_fifo: bool) -> Option<(Violation, u32)> {
    let (completed, unmatched) = items.split_at(items.partition_point(|item| item.kind != Kind::Unmatched));
    let blocked = completed.iter().filter_map(|item| {
        let removed = unmatched.partition_point(|other| other.dequeue.invoked < item.dequeue.completed);
        let left = unmatched
            .get(removed)
            .filter(|_| is_fifo || item.kind == Kind::Empty)?;
        (left.enqueue.completed < item.enqueue.invoked).then_some((item.dequeue.completed, left))
    });
    let (deadline, left) = blocked.min_by_key(|&(deadline, _)| deadline)?;
    Some((Violation::minimal(keeping(items, left, deadline)), deadline))
}

/// The operations that prove that `unmatched` is still in the queue at time `until`: the unmatched enqueues up to its
/// own, and the dequeues that were invoked by then and returned something else.
fn keeping(items: &[Item], unmatched: &Item, until: u32) -> Vec<OpId> {
    let needed = |item: &Item| match item.kind {
        Kind::Unmatched => item
            .enqueue
            .op
            .filter(|_| item.enqueue.completed <= unmatched.enqueue.completed),
        Kind::Matched | Kind::Empty => item.dequeue.op.filter(|_| item.dequeue.invoked < until),
    };
    items.iter().filter_map(needed).collect()
}
