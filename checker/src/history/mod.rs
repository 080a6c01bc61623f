//! Histories: the operations that clients invoked, their results and their times.
//!
//! A recorder writes [`Event`]s to a file with a [`Writer`]. They become a [`History`] only through constructors
//! that pair and validate them, so code that has a `History` need not validate it again.
//!
//! Invariants of a [`History`]:
//! - every completion follows its invocation and has the same process, function and key (and the same value, if the
//!   function returns nothing);
//! - a process has at most one operation open at a time;
//! - invocations and completions are totally ordered. In Ordeal's format, where times are exact, a completion
//!   follows every invocation with the same time (intervals are closed).

mod abridge;
mod amount;
mod builder;
mod compact;
mod error;
mod event;
mod events;
mod faults;
mod header;
mod ignored;
mod increments;
mod memory;
mod merge;
mod operation;
mod outages;
mod packed;
mod pairs;
mod pool;
mod reinterpret;
mod repeats;
pub(crate) mod replies;
mod retype;
mod subhistory;
mod unclear;
mod value;
mod writer;

use std::collections::BTreeMap;

use serde::Serialize;

pub use abridge::abridged;
pub(crate) use amount::Amount;
pub(crate) use builder::irregular::{OrderBy, is_client_function, reads, request_of};
pub(crate) use builder::{Builder, RawEvent};
pub(crate) use compact::Renumbering;
pub(crate) use error::RECIPE;
pub use error::{Flaw, HistoryError, Place};
pub use event::{Event, EventKind, Name, Nanos, Process, ProcessId};
pub(crate) use faults::{Fault, faults};
pub use header::{FORM_VERSION, Header};
pub use ignored::Split;
pub(crate) use ignored::{Labels, MOST_FIELDS};
pub use memory::available;
pub use merge::{RunParts, merge};
pub(crate) use operation::{Details, Margin, NEVER, Record};
pub use operation::{OpId, Operation, Outcome};
pub use outages::Outages;
pub(crate) use packed::{Elements, Packed, Packer};
pub(crate) use pool::{Parts, Pool, Word, has_steps, hash_text, is_scan};
pub(crate) use reinterpret::{is_cas, is_read};
pub(crate) use repeats::writes;
pub use replies::{Meaning, with_replies};
pub use retype::with_numbers;
pub(crate) use subhistory::{Moments, Numbers, Subhistories};
pub use unclear::{Unclear, unclear_replies};
pub(crate) use value::{Exact, by_name};
pub use value::{Real, Value};
pub use writer::Writer;

/// The name of the header field that declares counted revisions: an absent key has revision 0, and a successful cas
/// that compares revisions increments the key's revision by 1.
pub(crate) const COUNTED_VERSIONS: &str = "counted-versions";

/// The file format of a history. It determines the defaults for the initial value and the meaning of a failed cas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Form {
    /// Formats ordered by time: Ordeal's JSON Lines, and records with call and return times.
    #[default]
    Ordeal,
    /// Jepsen's and Knossos's format: EDN or a JSON array.
    Edn,
    /// Key-value logs: one EDN map per line, with a `:key` and a get, put or append of strings.
    KeyValueLog,
    /// The operations in a `jepsen.log` or `history.txt`.
    JepsenLog,
}

/// The rules by which an imported history is read. Those of earlier releases serve to verify the proofs that they stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ImportRules {
    /// Before 0.6, the error "not found" meant a missing key. The version of a put, booleans that Go's `omitempty` had
    /// left out, and synonyms of the field `process` were ignored.
    Release05 = 0,
    /// In 0.6, omitted booleans were inferred from the first records of each file, a put with a version was a cas, and
    /// events had no other synonyms.
    Release06 = 1,
    /// In 0.7, an error could mean a missing key even if writes got it too, the cells `1.1` and `1.10` were equal, and
    /// the keys of `lin-kv` could start as 0.
    Release07 = 2,
    /// The rules of this release.
    #[default]
    Current = 3,
}

/// What a file has for each operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Layout {
    /// An invocation and a completion.
    #[default]
    Events,
    /// Only a completion.
    Completions,
    /// One record with its call and return times.
    Records,
}

/// How the times of a history relate to those in its file. Both numbers count billionths of the file's unit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeScale {
    /// The file's time at the history's time 0.
    pub(crate) origin: i128,
    /// The length of one of the history's nanoseconds.
    pub(crate) unit: i128,
    /// Whether the file names its unit, which is otherwise a guess.
    pub(crate) is_named: bool,
}

impl TimeScale {
    const NANOSECONDS: TimeScale = TimeScale {
        origin: 0,
        unit: 1_000_000_000,
        is_named: false,
    };
}

/// A paired and validated history.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub(crate) header: Header,
    pub(crate) form: Form,
    /// The format of the files that were merged. `form` is then [`Form::Ordeal`], because times decide the order.
    pub(crate) merged_form: Option<Form>,
    pub(crate) rules: ImportRules,
    pub(crate) layout: Layout,
    /// Whether the header's initial value is the reader's guess, in a format that defines none.
    pub(crate) guesses_init: bool,
    pub(crate) file: Option<String>,
    /// Notes on what the reader assumed or skipped.
    pub(crate) notes: Vec<String>,
    /// If the history records no sessions, the reason why the reader assigned a separate process to each operation.
    pub(crate) lacks_sessions: Option<String>,
    /// `None` if the file does not give the true time of each event.
    pub(crate) scale: Option<TimeScale>,
    pub(crate) records: Vec<Record>,
    /// Whether the keys were split from the values after reading.
    pub(crate) split: bool,
    /// The key of each operation.
    pub(crate) keys: Vec<Word>,
    pub(crate) margins: Vec<Margin>,
    pub(crate) details: Vec<Details>,
    pub(crate) pool: Pool,
    pub(crate) functions: Vec<Name>,
    pub(crate) nodes: Vec<String>,
    pub(crate) errors: Vec<String>,
    /// Ties, as pairs (later, earlier): one process completed the earlier operation and invoked the later one at the
    /// same time.
    pub(crate) same_instant: Vec<(OpId, OpId)>,
    pub(crate) nemesis: Vec<Event>,
    /// The ignored fields of records.
    pub(crate) labels: Vec<Labels>,
    /// Unknown fields of invocations and completions, by the index of their event.
    pub(crate) other: BTreeMap<u64, serde_json::Map<String, serde_json::Value>>,
}

impl History {
    /// Pairs and validates events in Ordeal's format.
    ///
    /// # Errors
    /// [`HistoryError::Malformed`] for the first invalid event: a completion without an invocation, a second open
    /// invocation of one process, or a time or index that goes backwards.
    pub fn from_events(header: Header, events: Vec<Event>) -> Result<History, HistoryError> {
        let mut builder = Builder::new(header, Form::Ordeal, None);
        for (at, event) in events.into_iter().enumerate() {
            builder.push_event(event, at as u64 + 1)?;
        }
        builder.finish()
    }

    /// The header, which describes the run.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The format it was read from, or [`Form::Ordeal`] if it was built from events.
    pub fn form(&self) -> Form {
        self.form
    }

    /// The format whose conventions apply, such as the default initial value.
    pub fn dialect(&self) -> Form {
        self.merged_form.unwrap_or(self.form)
    }

    /// If the history does not record which operations belong to the same session, returns the reason.
    pub fn lacks_sessions(&self) -> Option<&str> {
        self.lacks_sessions.as_deref()
    }

    /// A field of the header that [`Header`] does not name.
    pub(crate) fn declared(&self, field: &str) -> Option<&serde_json::Value> {
        self.header.other.get(field)
    }

    /// Whether a field of the header is `true`.
    pub(crate) fn declares(&self, field: &str) -> bool {
        self.declared(field).is_some_and(|it| *it == true)
    }

    /// Sets a field of the header.
    pub fn declare(&mut self, field: &str, value: serde_json::Value) {
        self.header.other.insert(field.to_owned(), value);
    }

    /// Makes keys start missing, unless Ordeal's header describes the history.
    pub fn start_missing(&mut self) {
        if self.header.model.is_none() && self.rules == ImportRules::Current {
            self.header.init = Some(Value::Nil);
            self.guesses_init = false;
        }
    }

    /// The file it was read from.
    pub fn file(&self) -> Option<&str> {
        self.file.as_deref()
    }

    /// What the reader assumed or left out, one sentence each. Show them to the user.
    pub fn reading_notes(&self) -> &[String] {
        &self.notes
    }

    /// The number of client operations.
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether the history has no client operations.
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Every client operation in the order of their invocations.
    pub fn operations(&self) -> impl ExactSizeIterator<Item = Operation<'_>> {
        let records = self.records.iter().enumerate();
        records.map(|(id, record)| Operation::new(self, OpId(id as u32), record))
    }

    /// One operation.
    ///
    /// # Panics
    /// If the history has no such operation.
    pub fn operation(&self, id: OpId) -> Operation<'_> {
        Operation::new(self, id, &self.records[id.0 as usize])
    }

    /// An operation backed by a copy of its record, for cache locality.
    #[inline]
    pub(crate) fn copied<'a>(&'a self, id: OpId, record: &'a Record) -> Operation<'a> {
        Operation::new(self, id, record)
    }

    /// The rare fields of an operation, which are added if it has none.
    fn details_mut(&mut self, id: OpId) -> &mut Details {
        let record = &mut self.records[id.0 as usize];
        if record.details == NEVER {
            record.details = self.details.len() as u32;
            self.details.push(Details {
                current: Word::ABSENT,
                asked_rev: None,
                reported_rev: None,
                intended: None,
            });
        }
        &mut self.details[record.details as usize]
    }

    /// The nemesis events, in order.
    pub fn nemesis_events(&self) -> &[Event] {
        &self.nemesis
    }

    /// Ties that the event order does not express, as pairs (later, earlier): a process completed the earlier
    /// operation and invoked the later one at the same time.
    pub(crate) fn turns_within_instants(&self) -> &[(OpId, OpId)] {
        &self.same_instant
    }

    /// Whether any operation has this function.
    pub(crate) fn knows(&self, f: &str) -> bool {
        self.functions.iter().any(|known| *known == *f)
    }

    /// The word of a value, if it has a unique one in this history; see [`Pool::find`].
    pub(crate) fn pool_word(&self, value: &Value) -> Option<Word> {
        self.pool.find(value)
    }

    /// The location of an operation's invocation, for error messages.
    pub(crate) fn place(&self, operation: Operation<'_>) -> Place {
        Place {
            file: self.file.clone(),
            line: operation.line(),
            column: None,
        }
    }

    /// The error for a flaw in one operation.
    pub(crate) fn malformed(&self, op: OpId, flaw: Flaw) -> HistoryError {
        HistoryError::Malformed {
            place: self.place(self.operation(op)),
            flaw,
        }
    }
}
