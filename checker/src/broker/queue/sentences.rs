//! Describes the anomalies of a queue.

use super::anomalies::{Case, Evidence};
use super::messages::{Message, Queue};
use crate::broker::findings::{Described, Names};
use crate::history::{Operation, Outcome};

pub(super) fn describe(case: &Case<'_>, names: Names<'_>) -> Described {
    let Case {
        queue,
        message,
        evidence,
    } = case;
    let mut operations = Vec::from_iter(message.publish.map(Operation::id));
    let mut the = |operation: Operation<'_>| {
        operations.push(operation.id());
        names.the(operation.id())
    };
    let what = match *evidence {
        Evidence::Lost { drain } => {
            let before = match (message.deliveries.last(), message.publish) {
                (Some(&delivery), _) => {
                    format!("{} returned it and no client acknowledged it", the(delivery))
                }
                (None, Some(publish)) => format!("{} succeeded and no client received it", the(publish)),
                (None, None) => unreachable!("a lost message was published or delivered"),
            };
            format!(
                "was lost: {before}, but {} emptied the queue without it",
                the(drain)
            )
        }
        Evidence::Unexpected { delivery } => {
            let why = match message.publish {
                None => "no client published it".to_owned(),
                Some(publish) if publish.outcome() == Outcome::Fail => format!("{} failed", the(publish)),
                Some(publish) => format!("{} began only afterwards", the(publish)),
            };
            format!("is unexpected: {} returned it, but {why}", the(delivery))
        }
        Evidence::AfterAck { ack, delivery } => format!(
            "was redelivered after its acknowledgement: {} succeeded, and then {} returned it",
            the(ack),
            the(delivery)
        ),
        Evidence::ConsumedTwice([first, second]) | Evidence::DeliveredTwice([first, second])
            if first.id() == second.id() =>
        {
            format!("was delivered twice to {}", the(first))
        }
        Evidence::ConsumedTwice([first, second]) => {
            let sentence = format!(
                "was consumed twice: after {}, and after {}",
                the(first),
                the(second)
            );
            operations.extend(message.acks.iter().map(|ack| ack.id()));
            sentence
        }
        Evidence::DeliveredTwice([first, second]) => {
            format!("was delivered twice: to {}, and to {}", the(first), the(second))
        }
        Evidence::Overtaken { by, delivery } => {
            let (early, late) = (the(delivery), the(message.deliveries[0]));
            operations.extend(by.publish.map(Operation::id));
            let order = if delivery.id() == message.deliveries[0].id() {
                format!("{early} returned {} first", by.value)
            } else {
                format!(
                    "{early} returned {} before {late} first returned {}",
                    by.value, message.value
                )
            };
            format!(
                "is out of order: it was published before {}, but {order}",
                by.value
            )
        }
    };
    Described {
        sentence: format!("message {}{} {what}", message.value, of_queue(queue)),
        key: queue.key.clone(),
        operations,
    }
}

fn of_queue(queue: &Queue<'_>) -> String {
    queue
        .key
        .as_ref()
        .map(|key| format!(" of queue {key}"))
        .unwrap_or_default()
}

pub(super) fn not_drained(queue: &Queue<'_>) -> String {
    format!(
        "no drain{} succeeded after the last publish, so what the broker still holds is unknown; end the test with a \
         complete drain",
        of_queue(queue)
    )
}

pub(super) fn undecided(first: &Message<'_>, count: usize) -> String {
    format!(
        "message {} was not consumed ({count} in all), but an indeterminate receive or drain may have taken it, or no \
         complete drain followed; acknowledge messages explicitly, and list what an interrupted drain took",
        first.value
    )
}
