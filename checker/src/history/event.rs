//! An event: one invocation or completion.

use std::borrow::Cow;
use std::fmt;
use std::ops::Deref;

use derive_more::{Display, From};
use serde::{Deserialize, Serialize};
use strum::{EnumString, IntoStaticStr};

use super::Value;

/// Nanoseconds on the run's monotonic clock, counted from the start of the run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Nanos(pub u64);

/// A client process. It runs one operation at a time, and retires after an indeterminate outcome.
#[derive(Clone, Copy, Debug, Display, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ProcessId(pub u64);

/// The source of an event.
#[derive(Clone, Copy, Debug, Display, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Process {
    /// A client of the store.
    Client(ProcessId),
    /// The fault injector. Its events are context only and do not affect the verdict.
    #[display("nemesis")]
    Nemesis,
}

/// The type of an event.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    Hash,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    EnumString,
    IntoStaticStr,
)]
#[strum(serialize_all = "kebab-case")]
#[serde(rename_all = "lowercase")]
pub enum EventKind {
    /// The operation began. Recorded before the request is sent.
    Invoke,
    /// The operation took effect. Recorded after the whole response was read.
    Ok,
    /// It certainly did not take effect (or, a cas with error `mismatch`, observed another value).
    Fail,
    /// It may have taken effect, at any time from its invocation on, even after the run.
    Info,
}

/// A short string that is usually one of a few constants, such as a function name.
#[derive(Clone, Debug, Display, From, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[from(&'static str, String)]
#[serde(transparent)]
pub struct Name(Cow<'static, str>);

/// One event, in Jepsen's shape.
///
/// `key`, `error` and the fields below it are absent where they do not apply. Fields that the reader does not
/// know are kept in `other` and written back.
#[derive(Clone, Debug, PartialEq)]
pub struct Event {
    /// The number of the event in its history; grows by at least one from event to event.
    pub index: u64,
    /// The time on the run's monotonic clock. It never decreases in Ordeal's format.
    pub time: Nanos,
    /// The client process or the nemesis.
    pub process: Process,
    /// Whether this is an invocation or one of the three kinds of completion.
    pub kind: EventKind,
    /// The function: `get`, `set`, `cas`, `enqueue`, `txn`, ... or a fault for the nemesis.
    pub f: Name,
    /// The key, in models that have keys.
    pub key: Option<Value>,
    /// The argument in an invocation, argument or result in a completion.
    pub value: Value,
    /// Why it failed or is unknown; `mismatch` for a cas that compared and found another value.
    pub error: Option<String>,
    /// The value that a failed cas found, if the store reported it. `Some(Value::Nil)` means that the key had none.
    pub current: Option<Value>,
    /// The revision of the key: the expected one in a cas invocation, the reported one in a completion.
    pub rev: Option<i64>,
    /// The node that received the request or sent the response.
    pub node: Option<String>,
    /// When an open-loop schedule meant the operation to start; for latencies only, never for verdicts.
    pub intended: Option<Nanos>,
    /// The unrecognized fields of the event.
    pub other: serde_json::Map<String, serde_json::Value>,
}

impl Event {
    /// An event of a client with everything optional left out.
    pub fn new(
        index: u64,
        time: Nanos,
        process: ProcessId,
        kind: EventKind,
        f: impl Into<Name>,
        value: Value,
    ) -> Event {
        Event {
            index,
            time,
            process: Process::Client(process),
            kind,
            f: f.into(),
            key: None,
            value,
            error: None,
            current: None,
            rev: None,
            node: None,
            intended: None,
            other: serde_json::Map::new(),
        }
    }

    /// A nemesis event without optional fields.
    pub(crate) fn of_nemesis(index: u64, time: Nanos, kind: EventKind, f: &str, value: Value) -> Event {
        Event {
            process: Process::Nemesis,
            ..Event::new(index, time, ProcessId(0), kind, f.to_owned(), value)
        }
    }
}

impl EventKind {
    /// The name of this kind in a history file.
    pub fn as_str(self) -> &'static str {
        self.into()
    }

    /// Parses the name of a kind.
    pub fn from_word(word: &str) -> Option<EventKind> {
        word.parse().ok()
    }
}

impl Nanos {
    /// The time in seconds.
    pub fn as_seconds(self) -> f64 {
        self.0 as f64 / 1e9
    }
}

/// Seconds with milliseconds, or more digits where milliseconds would say little: `12.310 s`, `0.001204 s`.
impl fmt::Display for Nanos {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (digits, unit) = match self.0 {
            100_000_000.. => (3, 1_000_000),
            time if time.is_multiple_of(1_000_000) => (3, 1_000_000),
            1_000_000.. => (6, 1_000),
            _ => (9, 1),
        };
        let (seconds, rest) = (self.0 / 1_000_000_000, self.0 % 1_000_000_000);
        write!(out, "{seconds}.{:0digits$} s", rest / unit)
    }
}

impl Deref for Name {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl PartialEq<str> for Name {
    fn eq(&self, other: &str) -> bool {
        *self.0 == *other
    }
}

impl PartialEq<&str> for Name {
    fn eq(&self, other: &&str) -> bool {
        *self.0 == **other
    }
}
