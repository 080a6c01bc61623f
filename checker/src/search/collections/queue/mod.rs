//! Decides FIFO and unordered queues with distinct values in log-linear time.
//!
//! Each dequeue is matched with the enqueue of its value, as in Lee and Mathur (arXiv 2410.04581) and Abdulla et al.
//! (arXiv 2509.17795). Indeterminate operations reduce to that case:
//!
//! - An indeterminate enqueue took effect if its value was dequeued. Otherwise leaving it out loses nothing.
//! - Indeterminate dequeues remove the completed enqueues that no dequeue returned. The enqueue that completed first
//!   gets the dequeue that was invoked first, and so on: any other assignment can be exchanged for this one.
//!
//! If a dequeued value was enqueued more than once, the matching is a guess, and only a linearization proves anything.
//! Violations are then sought among the other values. If there are none, a FIFO queue's matching is searched for
//! ([`matching`]), and an unordered queue is left to the general search.

mod items;
mod linearize;
mod matching;
mod violations;

use super::timeline::Timeline;
use super::{Decision, Violation};
use crate::history::Value;
use crate::model::Collection;
use crate::search::budget::Meter;
use items::{Queue, Repeated};
use matching::Matching;

pub(super) fn decide(
    timeline: &Timeline<'_>,
    init: &[Value],
    collection: Collection,
    meter: &mut Meter<'_>,
) -> Decision {
    let queue = Queue::of(timeline, init);
    if let Some(dequeues) = queue.excess_dequeues() {
        return Decision::Illegal(Violation::among(dequeues));
    }
    let is_fifo = collection == Collection::Fifo;
    let linearize = if is_fifo { linearize::fifo } else { linearize::bag };
    let mut items = queue.items(Repeated::Guess);
    if let Some(order) = linearize(&items) {
        return Decision::Legal(order);
    }
    let is_exact = !queue.has_repeated_values();
    if !is_exact {
        items = queue.items(Repeated::Indeterminate);
    }
    match violations::find(&items, is_fifo) {
        Some(violation) if is_exact && init.is_empty() => Decision::Illegal(violation),
        Some(violation) => Decision::Illegal(Violation::among(violation.operations)),
        // The violation depends on the order of the steps of a drain.
        None if is_exact => Decision::Illegal(Violation::among(timeline.required())),
        None if is_fifo => by_search(timeline, &queue, meter),
        None => Decision::Undecided,
    }
}

fn by_search(timeline: &Timeline<'_>, queue: &Queue, meter: &mut Meter<'_>) -> Decision {
    match matching::search(queue, meter) {
        Matching::Found(matching) => {
            let order = linearize::fifo(&queue.matched_items(&matching));
            Decision::Legal(order.expect("the search has put the matched items in order"))
        }
        Matching::Impossible(time) => {
            let invoked = timeline
                .intervals
                .iter()
                .take_while(|interval| interval.invoked < time);
            let required = invoked.filter(|interval| interval.is_required());
            Decision::Illegal(Violation::among(required.map(|interval| interval.op)))
        }
        Matching::Exhausted(limit, matched) => Decision::Exhausted(limit, matched),
    }
}
