//! Describes the anomalies of a log.

use super::anomalies::{Case, Jump, Sighting};
use super::read::{Log, MessageId};
use crate::broker::findings::{Described, Names};
use crate::history::OpId;
use crate::verdict::BrokerAnomaly;

/// Builds one sentence, and notes the operations that it names.
struct Sentence<'a> {
    log: &'a Log<'a>,
    names: Names<'a>,
    operations: Vec<OpId>,
}

pub(super) fn describe(anomaly: BrokerAnomaly, case: &Case, log: &Log<'_>, names: Names<'_>) -> Described {
    let operations = Vec::new();
    let mut sentence = Sentence {
        log,
        names,
        operations,
    };
    let message = match case {
        Case::Conflict(placement, _) => Some(placement.message),
        Case::Polled(sighting) | Case::Jump(Jump { to: sighting, .. }) => Some(sighting.message),
        Case::Passed(message, _)
        | Case::Unseen(message, _)
        | Case::Torn(message, ..)
        | Case::Vanished(message, _) => Some(*message),
        Case::Cycle(_) => None,
    };
    let key = message.map(|message| log.keys[log.message(message).key as usize].name.clone());
    let on_key = key
        .as_ref()
        .map(|key| format!("on key {key}, "))
        .unwrap_or_default();
    Described {
        sentence: on_key + &sentence.of(anomaly, case),
        key,
        operations: sentence.operations,
    }
}

impl Sentence<'_> {
    fn the(&mut self, op: OpId) -> String {
        self.operations.push(op);
        self.names.the(op)
    }

    fn value(&self, message: MessageId) -> String {
        self.log.message(message).value.to_value().to_string()
    }

    /// `7 (offset 3)`.
    fn located(&self, message: MessageId) -> String {
        let order = &self.log.keys[self.log.message(message).key as usize].order;
        let placement = order.iter().find(|placement| placement.message == message);
        let offset = placement.map(|placement| format!(" (offset {})", placement.offset));
        self.value(message) + &offset.unwrap_or_default()
    }

    fn writer(&mut self, message: MessageId) -> String {
        let writer = self.log.message(message).writer;
        writer.map_or_else(|| "no client".to_owned(), |writer| self.the(writer))
    }

    fn of(&mut self, anomaly: BrokerAnomaly, case: &Case) -> String {
        match *case {
            Case::Conflict(one, other) => {
                let (first, second) = (self.the(one.op), self.the(other.op));
                let (value, offset) = (self.value(one.message), one.offset);
                if one.message == other.message {
                    let again = other.offset;
                    format!(
                        "{value} is in the log twice: at offset {offset} for {first}, and at {again} for {second}"
                    )
                } else {
                    let another = self.value(other.message);
                    format!(
                        "offset {offset} holds two values: {value} for {first}, and {another} for {second}"
                    )
                }
            }
            Case::Polled(Sighting { message, op }) => {
                let why = match anomaly {
                    BrokerAnomaly::G1a => format!("but {} failed to send it", self.writer(message)),
                    BrokerAnomaly::PrecommittedRead => {
                        "which it had sent itself and not yet committed".to_owned()
                    }
                    _ => "but no client sent it".to_owned(),
                };
                format!("{} returned {}, {why}", self.the(op), self.located(message))
            }
            Case::Passed(message, later) => format!(
                "{} was lost: {} sent it and no poll returned it, but {} returned the later {}",
                self.located(message),
                self.writer(message),
                self.the(later.op),
                self.located(later.message)
            ),
            Case::Unseen(message, end) => format!(
                "{} was lost: {} succeeded and no poll returned it, but {} found the end of the log",
                self.located(message),
                self.writer(message),
                self.the(end)
            ),
            Case::Torn(message, end, seen) => format!(
                "{} was lost from a torn transaction: {} sent it with {}, which {} returned, but no poll returned it, and \
                 then {} found the end of the log",
                self.located(message),
                self.writer(message),
                self.value(seen.message),
                self.the(seen.op),
                self.the(end)
            ),
            Case::Vanished(message, last) => format!(
                "{} was lost: {} sent it and {} returned it, but it is missing from a read of the log from its \
                 beginning, up to {}; if the log deletes old messages by design, declare its retention",
                self.located(message),
                self.writer(message),
                self.log
                    .message(message)
                    .reader
                    .map_or_else(String::new, |reader| self.the(reader)),
                self.the(last)
            ),
            Case::Jump(jump) => self.jump(anomaly, jump),
            Case::Cycle(ref operations) => {
                let rule = match anomaly {
                    BrokerAnomaly::G0 => "sent a value just before one of the next",
                    BrokerAnomaly::G1c => "sent a value that the next polled",
                    _ => "sent a value that the next polled, or completed before the next began",
                };
                let named: Vec<String> = operations.iter().map(|&op| self.the(op)).collect();
                format!("in a cycle, each of these {rule}: {}", named.join("; "))
            }
        }
    }

    fn jump(&mut self, anomaly: BrokerAnomaly, Jump { from, to, delta }: Jump) -> String {
        use BrokerAnomaly::{IntNonmonotonicSend, IntSendSkip, NonmonotonicSend};
        let is_send = matches!(anomaly, IntNonmonotonicSend | IntSendSkip | NonmonotonicSend);
        let verb = if is_send { "sent" } else { "returned" };
        let then = if from.op == to.op {
            String::new()
        } else {
            format!("{} {verb} ", self.the(to.op))
        };
        let how = match delta {
            3.. => format!("which skips {} values of the log", delta - 1),
            2 => "which skips one value of the log".to_owned(),
            0 => "which is at the same place in the log".to_owned(),
            _ => "which is earlier in the log".to_owned(),
        };
        let (first, second) = (self.located(from.message), self.located(to.message));
        format!(
            "{} {verb} {first} and then {then}{second}, {how}",
            self.the(from.op)
        )
    }
}

pub(super) fn undecided(first: MessageId, count: usize, log: &Log<'_>) -> String {
    let message = log.message(first);
    format!(
        "no poll returned {} of key {} ({count} unseen in all), but it may only be late; end the test with polls from \
         the beginning, until a later one that is marked \"final?\" returns an empty list for the key",
        message.value.to_value(),
        log.keys[message.key as usize].name
    )
}

pub(super) fn short_scan((message, last): (MessageId, OpId), log: &Log<'_>, names: Names<'_>) -> String {
    let message = log.message(message);
    format!(
        "a read of key {} from its beginning ended without {}, at {}; the message may be lost there or only late, so \
         poll again until the consumer has caught up",
        log.keys[message.key as usize].name,
        message.value.to_value(),
        names.the(last)
    )
}

pub(super) fn without_result(poll: OpId, names: Names<'_>) -> String {
    format!(
        "{} succeeded, but what it polled was not recorded; record an empty poll as [poll {{}}]",
        names.the(poll)
    )
}

pub(super) fn unscanned(key: usize, log: &Log<'_>) -> String {
    format!(
        "key {} was not read from its beginning, so retention could explain any loss; end the test with such a read",
        log.keys[key].name
    )
}
