//! The commands in the Raft log, and their results.

use std::cell::Cell;
use std::fmt;
use std::sync::Arc;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

/// Longest key, in bytes of UTF-8.
pub const MAX_KEY_BYTES: usize = 4 << 10;
/// Longest value, in bytes of UTF-8.
pub const MAX_VALUE_BYTES: usize = 1 << 20;
/// Most comparisons and steps in one transaction.
pub const MAX_TXN_STEPS: usize = 256;
/// The maximum bytes of keys and values in a transaction, which bounds a log entry. It also bounds the values
/// that the transaction returns, which are stored in its session and sent between nodes in one frame.
pub const MAX_TXN_BYTES: usize = 4 << 20;

/// One entry of the replicated log: an operation on the keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// What to do.
    pub operation: Operation,
    /// Which request this is, so that a repetition is not executed again.
    pub request: Option<RequestId>,
    /// The [leader's clock](crate::state::leader_clock::LeaderClock) when it was proposed, ms. The
    /// replicated clock is the largest of all of these.
    pub stamp_ms: u64,
}

/// An idempotency key, from the header `Idempotency-Key: client:number`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RequestId {
    /// The client.
    pub client: Arc<str>,
    /// Its number for the request. Requests of one client may arrive in any order.
    pub number: u64,
}

/// What a command does when it is applied. Applying is a pure function of the
/// state and the command, so every replica comes to the same result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    /// Sets the key unconditionally.
    Set {
        /// The key.
        key: Arc<str>,
        /// Its new value.
        value: Arc<str>,
        /// The time to live in milliseconds, by the replicated clock; `None` for no expiry.
        ttl_ms: Option<u64>,
    },
    /// Gives the key this value if it is as expected.
    Cas {
        /// The key.
        key: Arc<str>,
        /// What the key must be for the write to happen.
        expected: Expected,
        /// Its new value.
        value: Arc<str>,
    },
    /// Adds to the end of the key's value; a missing key counts as empty.
    Append {
        /// The key.
        key: Arc<str>,
        /// What to add.
        value: Arc<str>,
    },
    /// Removes the key.
    Delete {
        /// The key.
        key: Arc<str>,
    },
    /// Reads the key at this place in the log.
    Get {
        /// The key.
        key: Arc<str>,
    },
    /// Compares several keys, and atomically executes one of two lists of steps.
    Txn(Arc<Txn>),
    /// Only advances the replicated clock, so that keys expire without client writes.
    Tick,
}

/// A transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Txn {
    /// The comparisons that must all hold for `then` to be executed.
    pub compare: Vec<(Arc<str>, Expected)>,
    /// The steps executed, in order, if all comparisons hold.
    #[serde(deserialize_with = "shallow")]
    pub then: Vec<Operation>,
    /// The steps executed, in order, if any comparison fails.
    #[serde(deserialize_with = "shallow")]
    pub otherwise: Vec<Operation>,
}

/// The maximum nesting depth of operations and outcomes. The deepest valid value is the outcome of a repeated
/// transaction.
const DEEPEST: usize = 3;

thread_local! {
    /// The current nesting depth.
    static DEPTH: Cell<usize> = const { Cell::new(0) };
}

/// Decodes a recursive field with a depth limit, so that a forged frame cannot overflow the stack.
fn shallow<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<T, D::Error> {
    let depth = DEPTH.get();
    if depth == DEEPEST {
        return Err(D::Error::custom("nested too deep"));
    }
    DEPTH.set(depth + 1);
    let read = T::deserialize(from);
    DEPTH.set(depth);
    read
}

/// What a compare-and-set compares with.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expected {
    /// The key must not exist.
    Absent,
    /// The key must have this value.
    Value(Arc<str>),
    /// The key must have been written last at this log index.
    Version(u64),
}

/// A value and the log index of the write that put it there. Versions never
/// repeat, not even after a delete.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Versioned {
    /// The value.
    pub value: Arc<str>,
    /// Log index of the key's last write.
    pub version: u64,
    /// When the key expires, in milliseconds by the replicated clock.
    pub expires_ms: Option<u64>,
}

/// The result of applying a log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The entry has no result: a new leader's first entry, a membership change or a tick.
    Nothing,
    /// The key was written; its version is the entry's log index.
    Written,
    /// The key was deleted. Holds whether it existed.
    Deleted(bool),
    /// The key as it was.
    Read(Option<Versioned>),
    /// The comparison failed; nothing was written.
    Mismatch {
        /// The key's current entry, if it exists.
        current: Option<Versioned>,
    },
    /// The value would have become longer than [`MAX_VALUE_BYTES`]; nothing was
    /// written.
    TooLong,
    /// A transaction: whether its comparisons held, and the results of its steps.
    Txn {
        /// Whether `then` was done.
        succeeded: bool,
        /// One answer per step.
        #[serde(deserialize_with = "shallow")]
        steps: Vec<Outcome>,
    },
    /// The request was applied before, with this result.
    Repeated {
        /// Term of the entry that applied it.
        term: u64,
        /// Its log index.
        index: u64,
        /// The original outcome.
        #[serde(deserialize_with = "shallow")]
        outcome: Box<Outcome>,
    },
    /// The idempotency key was already used for a different request; nothing was done.
    Reused,
    /// The idempotency key is older than the stored responses. The request may have been applied before, so
    /// it is not applied now.
    Forgotten,
    /// The limit on client sessions was reached; nothing was done.
    TooManyClients,
    /// A transaction would have returned more than [`MAX_TXN_BYTES`]; nothing was written.
    TooMuchRead,
    /// A transaction would have written more than [`MAX_TXN_BYTES`], counting the full size of each value
    /// that it appends to; nothing was written.
    TooMuchWritten,
}

impl Outcome {
    /// Bytes of the values in it.
    pub fn weight(&self) -> usize {
        match self {
            Outcome::Read(entry) | Outcome::Mismatch { current: entry } => {
                entry.as_ref().map_or(0, |entry| entry.value.len())
            }
            Outcome::Txn { steps, .. } => steps.iter().map(|step| 32 + step.weight()).sum(),
            _ => 0,
        }
    }
}

/// An outcome and the position of its log entry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// Term of the entry.
    pub term: u64,
    /// Log index of the entry.
    pub index: u64,
    /// The result of applying the entry.
    pub outcome: Outcome,
    /// Whether the request was a retry, and this is the result of the earlier attempt.
    pub repeated: bool,
}

impl Command {
    /// A command without an idempotency key or a timestamp.
    pub fn new(operation: Operation) -> Command {
        Command {
            operation,
            request: None,
            stamp_ms: 0,
        }
    }

    /// The command's approximate size in memory and on disk, in bytes.
    pub fn weight(&self) -> usize {
        64 + self.operation.weight() + self.request.as_ref().map_or(0, |request| request.client.len())
    }
}

impl Operation {
    /// Whether the operation may increase the size of the data.
    pub fn adds(&self) -> bool {
        match self {
            // A set of the empty key carries a sharding command, not a client's data.
            Operation::Set { key, .. } if key.is_empty() => false,
            Operation::Set { .. } | Operation::Cas { .. } | Operation::Append { .. } => true,
            Operation::Delete { .. } | Operation::Get { .. } | Operation::Tick => false,
            Operation::Txn(txn) => txn.then.iter().chain(&txn.otherwise).any(Operation::adds),
        }
    }

    /// Its keys. The first one decides which group executes it.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Arc<str>> {
        let txn = match self {
            Operation::Txn(txn) => Some(txn),
            _ => None,
        };
        let of_txn = txn.into_iter().flat_map(|txn| {
            let steps = txn.then.iter().chain(&txn.otherwise);
            let compared = txn.compare.iter().map(|(key, _)| key);
            compared.chain(steps.filter_map(Operation::key))
        });
        self.key().into_iter().chain(of_txn)
    }

    fn key(&self) -> Option<&Arc<str>> {
        match self {
            Operation::Set { key, .. }
            | Operation::Cas { key, .. }
            | Operation::Append { key, .. }
            | Operation::Delete { key }
            | Operation::Get { key } => Some(key),
            Operation::Txn(_) | Operation::Tick => None,
        }
    }

    /// Bytes of its keys and values.
    pub fn weight(&self) -> usize {
        match self {
            Operation::Set { key, value, .. }
            | Operation::Cas { key, value, .. }
            | Operation::Append { key, value } => key.len() + value.len(),
            Operation::Delete { key } | Operation::Get { key } => key.len(),
            Operation::Tick => 0,
            Operation::Txn(txn) => {
                let compared = txn
                    .compare
                    .iter()
                    .map(|(key, expected)| key.len() + expected.weight());
                let steps = txn.then.iter().chain(&txn.otherwise).map(Operation::weight);
                compared.chain(steps).map(|bytes| bytes + 16).sum()
            }
        }
    }
}

impl Expected {
    fn weight(&self) -> usize {
        match self {
            Expected::Value(value) => value.len(),
            Expected::Absent | Expected::Version(_) => 8,
        }
    }

    /// Whether the key as it is now satisfies the comparison.
    pub fn holds(&self, current: Option<&Versioned>) -> bool {
        match (self, current) {
            (Expected::Absent, current) => current.is_none(),
            (Expected::Value(value), Some(current)) => *value == current.value,
            (Expected::Version(version), Some(current)) => *version == current.version,
            (_, None) => false,
        }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.operation {
            Operation::Set { key, .. } => write!(out, "set {key}"),
            Operation::Cas { key, .. } => write!(out, "cas {key}"),
            Operation::Append { key, .. } => write!(out, "append {key}"),
            Operation::Delete { key } => write!(out, "delete {key}"),
            Operation::Get { key } => write!(out, "get {key}"),
            Operation::Txn(txn) => write!(out, "txn of {} comparisons", txn.compare.len()),
            Operation::Tick => out.write_str("tick"),
        }
    }
}
