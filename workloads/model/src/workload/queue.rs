//! The `queue` workload: each element is dequeued once, in order.

use checker::history::Value;

use super::collection::Collection;
use super::texts::{elements, piece};
use super::{Load, LoadOptions, Say, Workload, get, in_vain, nothing_done};
use crate::generator::Invocation;
use crate::system::Outcome;

/// `enqueue`, sent as `append`, and `dequeue`, sent as `get` and a `cas` that removes the first element.
pub(super) static QUEUE: Workload = Workload {
    name: "queue",
    about: "enqueue and dequeue on FIFO queues",
    model: "queue",
    needs: &["get", "cas", "append"],
    load,
    speak,
};

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    let key = || invocation.key.clone();
    match (invocation.f, answers) {
        ("enqueue", []) => {
            let number = invocation.value.as_int().unwrap_or_default();
            Say::Ask(Invocation::new("append", key(), piece(number)))
        }
        ("dequeue", []) => Say::Ask(get(key())),
        ("dequeue", [Outcome::Ok { value, .. }, rest @ ..]) => {
            let there = value.clone().unwrap_or_default();
            let waiting = elements(&there);
            let Some((first, left)) = waiting.split_first() else {
                return Say::Over(Outcome::told(Value::Nil));
            };
            match rest {
                [] => {
                    let left: String = left.iter().map(|element| format!("{element},")).collect();
                    let value = Value::List(vec![there, Value::from(left)]);
                    Say::Ask(Invocation::new("cas", key(), value))
                }
                [Outcome::Ok { .. }, ..] => Say::Over(Outcome::told(first.clone())),
                [Outcome::Mismatch { .. }, ..] => Say::Over(in_vain("another client was faster")),
                [other, ..] => Say::Over(other.clone()),
            }
        }
        ("dequeue", [outcome, ..]) => Say::Over(nothing_done(outcome)),
        (_, [outcome, ..]) => Say::Over(outcome.clone()),
        (_, []) => Say::Ask(invocation.clone()),
    }
}

fn load(options: &LoadOptions) -> Box<dyn Load> {
    let queue = Collection {
        write: ("enqueue", 0.4),
        // Only a fifth of the dequeues is expected to succeed: of concurrent ones, all but one fail.
        read: ("dequeue", 0.6 / 5.0),
        drawn: ("enqueue", 0.4),
        largest: None,
        operations_per_key: options.chosen_life().unwrap_or(20),
        // Two are enough: dequeues outnumber enqueues, so few elements are left at the end.
        final_reads: 2,
    };
    queue.load(options)
}
