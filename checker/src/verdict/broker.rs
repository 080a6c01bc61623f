//! The anomalies of a broker's queue and of a Kafka-style log, and what a queue promises.

use std::fmt;
use std::str::FromStr;

use serde::{Serialize, Serializer};

/// An anomaly of a queue or a log. Those of the log have Jepsen's names. Of several, the first is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum BrokerAnomaly {
    /// Queue: a message was published and never consumed, and a later drain found the queue empty.
    Lost,
    /// Log: one offset holds several values.
    InconsistentOffsets,
    /// Log: one value is at several offsets.
    Duplicate,
    /// Queue or log: a client received a message that was not published.
    Unexpected,
    /// Queue: a message was delivered after its acknowledgement was confirmed.
    RedeliveredAfterAck,
    /// Queue: a message was consumed more than once.
    Duplicated,
    /// Queue: a message was delivered more than once.
    Redelivered,
    /// Queue: a message was first delivered after one that was published later.
    OutOfOrder,
    /// Log: a poll returned a value whose send failed.
    G1a,
    /// Log: a transaction polled a value that it sent itself.
    PrecommittedRead,
    /// Log: no poll returned a value, although one returned a later value; or a read from the beginning lacks it.
    LostWrite,
    /// Log: no poll returned a value whose send succeeded.
    Unseen,
    /// Log: transactions polled each other's values in a cycle.
    G1c,
    /// Log: a cycle of polled values and real time, such as a value that was polled before it was sent.
    G1cRealtime,
    /// Log: the values that one operation polled go backwards.
    IntNonmonotonicPoll,
    /// Log: the values that one operation polled have a gap.
    IntPollSkip,
    /// Log: a process's poll goes back behind its previous one.
    NonmonotonicPoll,
    /// Log: there is a gap between a process's poll and its previous one.
    PollSkip,
    /// Log: the sends of one transaction are out of order in the log.
    IntNonmonotonicSend,
    /// Log: the sends of one process are out of order in the log.
    NonmonotonicSend,
    /// Log: another value lies between two sends of one transaction.
    IntSendSkip,
    /// Log: the sends of transactions are interleaved in a cycle.
    G0,
}

impl BrokerAnomaly {
    /// Its name in results.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Lost => "lost",
            Self::InconsistentOffsets => "inconsistent-offsets",
            Self::Duplicate => "duplicate",
            Self::Unexpected => "unexpected",
            Self::RedeliveredAfterAck => "redelivered-after-ack",
            Self::Duplicated => "duplicated",
            Self::Redelivered => "redelivered",
            Self::OutOfOrder => "out-of-order",
            Self::G1a => "G1a",
            Self::PrecommittedRead => "precommitted-read",
            Self::LostWrite => "lost-write",
            Self::Unseen => "unseen",
            Self::G1c => "G1c",
            Self::G1cRealtime => "G1c-realtime",
            Self::IntNonmonotonicPoll => "int-nonmonotonic-poll",
            Self::IntPollSkip => "int-poll-skip",
            Self::NonmonotonicPoll => "nonmonotonic-poll",
            Self::PollSkip => "poll-skip",
            Self::IntNonmonotonicSend => "int-nonmonotonic-send",
            Self::NonmonotonicSend => "nonmonotonic-send",
            Self::IntSendSkip => "int-send-skip",
            Self::G0 => "G0",
        }
    }
}

impl fmt::Display for BrokerAnomaly {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.as_str())
    }
}

impl Serialize for BrokerAnomaly {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// What a queue promises, written as in `exactly-once` or `at-least-once,ordered`. The default is `at-least-once`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueuePromise {
    delivery: Delivery,
    ordered: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Delivery {
    #[default]
    AtLeast,
    AtMost,
    Exactly,
}

impl Delivery {
    fn as_str(self) -> &'static str {
        match self {
            Delivery::AtLeast => "at-least-once",
            Delivery::AtMost => "at-most-once",
            Delivery::Exactly => "exactly-once",
        }
    }
}

impl QueuePromise {
    /// The field of a history's header that states the promise.
    pub const HEADER_FIELD: &str = "promise";

    pub(crate) fn forbids(self, anomaly: BrokerAnomaly) -> bool {
        match anomaly {
            BrokerAnomaly::Lost => self.delivery != Delivery::AtMost,
            BrokerAnomaly::Duplicated | BrokerAnomaly::RedeliveredAfterAck => {
                self.delivery != Delivery::AtLeast
            }
            BrokerAnomaly::Redelivered => self.delivery == Delivery::AtMost,
            BrokerAnomaly::OutOfOrder => self.ordered,
            _ => true,
        }
    }
}

impl fmt::Display for QueuePromise {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.delivery.as_str())?;
        out.write_str(if self.ordered { ",ordered" } else { "" })
    }
}

impl FromStr for QueuePromise {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = text.strip_suffix(",ordered").unwrap_or(text);
        let all = [Delivery::AtLeast, Delivery::AtMost, Delivery::Exactly];
        let delivery = all.into_iter().find(|delivery| delivery.as_str() == name).ok_or_else(|| {
            format!("unknown promise {text:?}; use at-least-once, at-most-once or exactly-once, and optionally add ,ordered")
        })?;
        Ok(QueuePromise {
            delivery,
            ordered: name != text,
        })
    }
}
