//! The anomalies of a broker's queue and of a Kafka-style log, and what a queue promises.

use std::fmt;
use std::str::FromStr;

use serde::Serialize;

/// An anomaly of a queue or a log. Those of the log have Jepsen's names. Of several, the first is reported.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, strum::Display, strum::IntoStaticStr,
)]
#[strum(serialize_all = "kebab-case")]
#[serde(into = "&str")]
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
    #[strum(to_string = "G1a")]
    G1a,
    /// Log: a transaction polled a value that it sent itself.
    PrecommittedRead,
    /// Log: no poll returned a value, although one returned a later value; or a read from the beginning lacks it.
    LostWrite,
    /// Log: no poll returned a value whose send succeeded.
    Unseen,
    /// Log: transactions polled each other's values in a cycle.
    #[strum(to_string = "G1c")]
    G1c,
    /// Log: a cycle of polled values and real time, such as a value that was polled before it was sent.
    #[strum(to_string = "G1c-realtime")]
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
    #[strum(to_string = "G0")]
    G0,
}

impl BrokerAnomaly {
    /// Its name in results.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// What a queue promises, written as in `exactly-once` or `at-least-once,ordered`. The default is `at-least-once`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueuePromise {
    delivery: Delivery,
    ordered: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, strum::Display, strum::EnumString)]
enum Delivery {
    #[default]
    #[strum(to_string = "at-least-once")]
    AtLeast,
    #[strum(to_string = "at-most-once")]
    AtMost,
    #[strum(to_string = "exactly-once")]
    Exactly,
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
        self.delivery.fmt(out)?;
        out.write_str(if self.ordered { ",ordered" } else { "" })
    }
}

impl FromStr for QueuePromise {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let name = text.strip_suffix(",ordered").unwrap_or(text);
        let delivery = name.parse().map_err(|_| {
            format!("unknown promise {text:?}; use at-least-once, at-most-once or exactly-once, and optionally add ,ordered")
        })?;
        Ok(QueuePromise {
            delivery,
            ordered: name != text,
        })
    }
}
