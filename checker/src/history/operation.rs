//! An operation: an invocation paired with its completion.

use derive_more::Display;
use serde::Serialize;

use super::event::{Nanos, ProcessId};
use super::pool::Word;
use super::{Flaw, HistoryError};
use super::{History, Value};

/// The number of an operation in its history: operations are numbered by their invocations, from 0.
#[derive(Clone, Copy, Debug, Display, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
#[serde(transparent)]
pub struct OpId(pub u32);

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// It happened between its invocation and its completion.
    Ok,
    /// It did not take effect.
    Fail,
    /// It may or may not have taken effect. This includes operations that never completed.
    Info,
}

/// The fields of an operation that verdicts depend on. The rest is in its [`Margin`].
///
/// The records of one key are scattered in memory, so iterating over them is dominated by cache misses. Two records
/// fit in one cache line.
#[derive(Clone, Copy, Debug)]
#[repr(align(32))]
pub(crate) struct Record {
    pub(crate) input: Word,
    pub(crate) output: Word,
    /// The position of the invocation in the checked event order. Within one instant, invocations come first.
    pub(crate) invoked: u32,
    /// The position of the completion, or [`NEVER`] if the operation is indeterminate.
    pub(crate) completed: u32,
    /// An index into the history's details, or [`NEVER`].
    pub(crate) details: u32,
    pub(crate) f: u8,
    pub(crate) outcome: Outcome,
    /// Whether it has a completion event.
    pub(crate) answered: bool,
    /// Whether it failed with the error `mismatch`.
    pub(crate) mismatched: bool,
}

const _: () = assert!(size_of::<Record>() == 32);

/// The fields of an operation that are mainly needed for reports.
#[derive(Clone, Debug)]
pub(crate) struct Margin {
    pub(crate) process: ProcessId,
    pub(crate) invoked_at: Nanos,
    pub(crate) completed_at: Nanos,
    pub(crate) invoked_index: u64,
    /// [`NO_INDEX`] if there is no completion.
    pub(crate) completed_index: u64,
    pub(crate) line: u32,
    pub(crate) error: u32,
    /// An index into the history's labels, or [`NEVER`].
    pub(crate) labels: u32,
    pub(crate) node: u16,
}

/// The sentinel for a missing completion position or details index.
pub(crate) const NEVER: u32 = u32::MAX;
/// The sentinel for the index of a missing completion.
pub(crate) const NO_INDEX: u64 = u64::MAX;

/// Fields that only some operations have.
#[derive(Clone, Debug)]
pub(crate) struct Details {
    pub(crate) current: Word,
    pub(crate) asked_rev: Option<i64>,
    pub(crate) reported_rev: Option<i64>,
    pub(crate) intended: Option<Nanos>,
}

/// A read-only view of one operation of a [`History`].
#[derive(Clone, Copy, Debug)]
pub struct Operation<'a> {
    pub(crate) history: &'a History,
    id: OpId,
    record: &'a Record,
}

impl<'a> Operation<'a> {
    /// A view backed by the operation's record or a copy of it.
    #[inline]
    pub(super) fn new(history: &'a History, id: OpId, record: &'a Record) -> Operation<'a> {
        Operation { history, id, record }
    }

    /// Its number in the history.
    pub fn id(self) -> OpId {
        self.id
    }

    /// The process that invoked it.
    pub fn process(self) -> ProcessId {
        self.margin().process
    }

    /// The function, as the history names it.
    pub fn f(self) -> &'a str {
        &self.history.functions[usize::from(self.record().f)]
    }

    /// The key, in models that have keys.
    pub fn key(self) -> Option<Value> {
        self.key_word()
            .present()
            .map(|word| self.history.pool.value(word))
    }

    pub(crate) fn key_word(self) -> Word {
        self.history.keys[self.id.0 as usize]
    }

    /// The argument.
    pub fn input(self) -> Value {
        self.history.pool.value(self.record().input)
    }

    /// The value in the completion, or nil if there was none.
    pub fn output(self) -> Value {
        self.history.pool.value(self.record().output)
    }

    /// The outcome.
    pub fn outcome(self) -> Outcome {
        self.record().outcome
    }

    /// When it was invoked.
    pub fn invoked_at(self) -> Nanos {
        self.margin().invoked_at
    }

    /// The time of the completion, if any. An operation with outcome [`Outcome::Info`] may still take effect later.
    pub fn completed_at(self) -> Option<Nanos> {
        (self.margin().completed_index != NO_INDEX).then_some(self.margin().completed_at)
    }

    /// The index of the invocation in the history.
    pub fn invoked_index(self) -> u64 {
        self.margin().invoked_index
    }

    /// The index of the completion in the history, if there is one.
    pub fn completed_index(self) -> Option<u64> {
        (self.margin().completed_index != NO_INDEX).then_some(self.margin().completed_index)
    }

    /// The line of the invocation in its file (the number of the event, from 1, if there is no file).
    pub fn line(self) -> u64 {
        u64::from(self.margin().line)
    }

    /// The node that received the request or sent the response.
    pub fn node(self) -> Option<&'a str> {
        self.history
            .nodes
            .get(usize::from(self.margin().node))
            .map(String::as_str)
    }

    /// Why it failed or is unknown.
    pub fn error(self) -> Option<&'a str> {
        self.history
            .errors
            .get(self.margin().error as usize)
            .map(String::as_str)
    }

    /// The value that a failed cas found, if the store reported it. `Some(Value::Nil)` means that the key had none.
    pub fn current(self) -> Option<Value> {
        self.details()?
            .current
            .present()
            .map(|word| self.history.pool.value(word))
    }

    /// The revision in the invocation.
    pub fn asked_rev(self) -> Option<i64> {
        self.details()?.asked_rev
    }

    /// The revision in the completion.
    pub fn told_rev(self) -> Option<i64> {
        self.details()?.reported_rev
    }

    /// When an open-loop schedule meant it to start.
    pub fn intended(self) -> Option<Nanos> {
        self.details()?.intended
    }

    /// The value of an unrecognized field of the invocation.
    pub fn said(self, field: &str) -> Option<&'a serde_json::Value> {
        self.history.other.get(&self.invoked_index())?.get(field)
    }

    /// Whether its invocation or its completion has `:final? true`, as Maelstrom's final reads do.
    pub fn is_marked_final(self) -> bool {
        self.marks("final?").any(|mark| *mark == true)
    }

    /// The values of an unrecognized field in its invocation and its completion.
    pub(crate) fn marks(self, field: &'a str) -> impl Iterator<Item = &'a serde_json::Value> {
        let events = [self.invoked_index()].into_iter().chain(self.completed_index());
        events.filter_map(move |index| self.history.other.get(&index)?.get(field))
    }

    /// The position of the invocation in the checked event order.
    #[inline]
    pub(crate) fn start(self) -> u32 {
        self.record.invoked
    }

    /// The position of the completion, or [`NEVER`] if the operation is indeterminate.
    #[inline]
    pub(crate) fn end(self) -> u32 {
        self.record.completed
    }

    /// Whether it completed before `other` was invoked.
    pub(crate) fn precedes(self, other: Operation<'_>) -> bool {
        self.end() < other.start()
    }

    /// The error for a flaw in this operation.
    pub(crate) fn malformed(self, flaw: Flaw) -> HistoryError {
        self.history.malformed(self.id, flaw)
    }

    /// The flaw of a completion that differs from this invocation in `what`.
    pub(super) fn completes_another(
        self,
        what: &'static str,
        found: impl ToString,
        invoked: impl ToString,
    ) -> Flaw {
        Flaw::CompletesAnother {
            process: self.process().0,
            what,
            found: found.to_string(),
            invoked: invoked.to_string(),
            open_line: self.line(),
        }
    }

    /// The error for an operation that a checker cannot accept.
    pub(crate) fn refuse(self, problem: impl Into<String>) -> HistoryError {
        self.malformed(Flaw::Field(problem.into()))
    }

    /// The error for a function that is not among those `known` to the model.
    pub(crate) fn unknown_function(self, model: impl ToString, known: &str) -> HistoryError {
        self.malformed(Flaw::unknown_function(self.f(), model, known))
    }

    /// The error for an argument or result that its function cannot have.
    pub(crate) fn wrong_value(self, wanted: &'static str, found: impl ToString) -> HistoryError {
        self.malformed(Flaw::wrong_value(self.f(), wanted, found))
    }

    pub(crate) fn record(self) -> &'a Record {
        self.record
    }

    pub(crate) fn margin(self) -> &'a Margin {
        &self.history.margins[self.id.0 as usize]
    }

    pub(crate) fn details(self) -> Option<&'a Details> {
        self.history.details.get(self.record().details as usize)
    }
}
