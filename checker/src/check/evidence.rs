//! Recognises histories that would pass a check even if the system were broken.
//!
//! A read could have been wrong only if it follows a write that is known to have taken effect. Either the write was
//! acknowledged before the read began, or the read itself shows its effect.

use rustc_hash::{FxHashMap, FxHashSet};

use crate::history::{Form, History, Operation, Outcome, Value, is_cas, is_read, is_scan, reads};
use crate::model::scan::DELETE_RESULTS;
use crate::model::{is_mismatch, model_of, model_settings};
use crate::verdict::{CheckOptions, ModelName};

/// Why no read of a history could have been wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum Untested {
    /// It has no client operations.
    #[display("the history has no client operations, so nothing was tested")]
    Empty,
    /// No operation succeeded.
    #[display("no operation succeeded, so nothing was tested; check the errors in the history")]
    NoSuccess,
    /// Only writes succeeded.
    #[display("no read succeeded, so a lost write could not be seen; add a final read")]
    NoRead,
    /// No read follows a write that is known to have taken effect.
    #[display(
        "no read follows a write that is known to have changed its key, so a lost write could not be seen; check \
         that writes succeed, record the keys and values, and add a final read"
    )]
    NoReadAfterWrite,
    /// All operations are concurrent.
    #[display(
        "all operations have the same time, so all processes count as concurrent; record real times, or remove the \
         times to use the order of the lines"
    )]
    EqualTimes,
}

/// If no read of the history could have been wrong, returns the reason. `is_timed` says whether the property that was
/// checked depends on real time.
pub fn untested(history: &History, options: &CheckOptions, is_timed: bool) -> Option<Untested> {
    let model = model_of(history, options).ok();
    let rules = model_settings(history, options, model.unwrap_or(ModelName::Set)).rules;
    let is_answered = |op: Operation<'_>| {
        op.outcome() == Outcome::Ok
            || op.outcome() == Outcome::Fail && is_cas(op.f()) && is_mismatch(op, &rules)
    };
    if history.is_empty() {
        return Some(Untested::Empty);
    }
    if !history.operations().any(is_answered) {
        return Some(Untested::NoSuccess);
    }
    if model == Some(ModelName::Program) {
        return None;
    }
    let mut evidence = Evidence {
        model,
        init: rules.init.clone(),
        ..Evidence::default()
    };
    for operation in history.operations() {
        evidence.add(operation, is_answered(operation));
        if evidence.is_enough() {
            return (is_timed && has_equal_times(history)).then_some(Untested::EqualTimes);
        }
    }
    Some(match evidence.has_read {
        true => Untested::NoReadAfterWrite,
        false => Untested::NoRead,
    })
}

/// A key, or `None` for an access that may concern any key.
type Key = Option<Value>;

/// What the operations so far show, in the order of their invocations.
#[derive(Default)]
struct Evidence<'a> {
    model: Option<ModelName>,
    init: Value,
    has_read: bool,
    /// Whether a write may have taken effect.
    has_write: bool,
    /// Whether a read returned something that only a write explains.
    shows_write: bool,
    /// Whether a read began after a write to its key was acknowledged.
    follows_write: bool,
    /// The acknowledged write that completed first: of each key, and of all.
    first_writes: FxHashMap<Key, Operation<'a>>,
    first_write: Option<Operation<'a>>,
    /// Where the state before the history is not known: the values that steps wrote and read, and the first result.
    written: FxHashSet<(Value, Value)>,
    read: FxHashSet<(Value, Value)>,
    first_results: FxHashMap<Key, Value>,
}

impl<'a> Evidence<'a> {
    fn is_enough(&self) -> bool {
        self.follows_write || self.shows_write && self.has_write
    }

    fn add(&mut self, op: Operation<'a>, is_answered: bool) {
        if op.outcome() == Outcome::Fail && !is_answered {
            return;
        }
        let (input, output) = (op.input(), op.output());
        let steps = if output.items().is_empty() {
            &input
        } else {
            &output
        };
        if self.has_steps(op, steps) {
            return steps
                .items()
                .iter()
                .for_each(|step| self.add_step(op, step.items()));
        }
        let f = op.f();
        let is_delete = matches!(f, "delete" | "del");
        let returns_state =
            reads(f) || is_scan(f) || matches!(f, "watch" | "poll" | "receive" | "inc" | "generate");
        let is_conditional = is_cas(f)
            || matches!(f, "acquire" | "release" | "put-if-version")
            || is_delete && op.history.header().other.contains_key(DELETE_RESULTS);
        if is_answered && (returns_state || is_conditional) {
            self.add_read(op, op.key());
            self.shows_write |= match input.items() {
                _ if returns_state => self.is_changed(op, &output),
                [expected, _] if is_cas(f) && op.outcome() == Outcome::Ok => *expected != self.init,
                [version, _] if f == "put-if-version" => {
                    output.as_str() == Some("OK") && *version != Value::Int(0)
                }
                _ => false,
            };
        }
        let is_write = match f {
            _ if op.outcome() == Outcome::Fail => false,
            "put-if-version" if output.as_str() != Some("OK") => {
                self.has_write |= output.as_str() != Some("ErrVersion");
                false
            }
            "inc" | "generate" => true,
            // These neither store nor return a message.
            "ack" | "assign" | "subscribe" | "crash" | "debug-topic-partitions" => false,
            _ if returns_state => false,
            _ if self.is_register() => self.changes_register(f, &input),
            _ => true,
        };
        if is_write {
            self.add_write(op, op.key());
        }
    }

    fn is_register(&self) -> bool {
        self.model.is_some_and(ModelName::is_register)
    }

    /// Whether losing this write could be noticed in a register that has its initial value.
    fn changes_register(&self, f: &str, input: &Value) -> bool {
        match input.items() {
            [_, new] if is_cas(f) => *new != self.init,
            _ if matches!(f, "delete" | "del") => !self.init.is_nil(),
            _ => *input != self.init,
        }
    }

    fn has_steps(&self, op: Operation<'_>, value: &Value) -> bool {
        let is_step = |step: &Value| matches!(step.items(), [Value::Str(_), ..]);
        let may_have_steps = match op.f() {
            "txn" | "send" | "poll" => true,
            f => !is_scan(f) && f != "watch" && self.model.is_some_and(ModelName::is_transactional),
        };
        may_have_steps && !value.items().is_empty() && value.items().iter().all(is_step)
    }

    fn add_step(&mut self, op: Operation<'a>, step: &[Value]) {
        let f = step[0].as_str().unwrap_or_default();
        let value = step[1..].last().cloned().unwrap_or_default();
        let is_ok = op.outcome() == Outcome::Ok;
        match step {
            _ if is_scan(f) || f == "poll" => {
                if is_ok {
                    self.add_read(op, None);
                    self.shows_write |= !is_empty(&value);
                }
            }
            [_, key, _] if is_read(f) => {
                if is_ok {
                    self.add_read(op, Some(key.clone()));
                    self.shows_write |=
                        !value.items().is_empty() && self.model == Some(ModelName::ListAppend);
                    let access = (key.clone(), value);
                    self.shows_write |= self.written.contains(&access);
                    self.read.insert(access);
                }
            }
            [_, key, ..] => {
                self.add_write(op, Some(key.clone()));
                if !value.is_nil() && value != self.init {
                    let access = (key.clone(), value);
                    self.shows_write |= self.read.contains(&access);
                    self.written.insert(access);
                }
            }
            _ => {}
        }
    }

    fn add_read(&mut self, read: Operation<'_>, key: Key) {
        self.has_read = true;
        // Within one instant, only the order of a process's own operations is known.
        let precedes = |write: &Operation<'_>| write.precedes(read) || write.process() == read.process();
        self.follows_write |= match key {
            None => self.first_write.iter().any(precedes),
            key => [key, None]
                .iter()
                .filter_map(|key| self.first_writes.get(key))
                .any(precedes),
        };
    }

    fn add_write(&mut self, write: Operation<'a>, key: Key) {
        self.has_write = true;
        if write.outcome() != Outcome::Ok {
            return;
        }
        let of_key = self.first_writes.entry(key).or_insert(write);
        for first in [of_key, self.first_write.get_or_insert(write)] {
            if write.end() < first.end() {
                *first = write;
            }
        }
    }

    /// Whether the result of a read differs from what it would be before any write.
    fn is_changed(&mut self, read: Operation<'_>, result: &Value) -> bool {
        match self.model {
            _ if self.is_register() => *result != self.init,
            _ if *result == self.init => false,
            Some(ModelName::Counter) => !matches!(result, Value::Nil | Value::Int(0)),
            Some(ModelName::VersionedKv) => !result.is_nil() && result.as_str() != Some(""),
            model
                if matches!(model, Some(ModelName::Bank | ModelName::Monotonic))
                    || read.f() == "generate" =>
            {
                self.first_results
                    .entry(read.key())
                    .or_insert_with(|| result.clone())
                    != result
            }
            _ => !is_empty(result),
        }
    }
}

/// Whether a result holds no element, such as the last page of a scan.
fn is_empty(result: &Value) -> bool {
    match result {
        Value::Nil | Value::Bool(false) => true,
        Value::List(items) => items.iter().all(is_empty),
        Value::Map(entries) => entries.iter().all(|(_, value)| is_empty(value)),
        _ => false,
    }
}

/// Only JSON Lines is ordered by time, and a single process is ordered without it.
fn has_equal_times(history: &History) -> bool {
    let Some(first) = history.operations().next() else {
        return false;
    };
    let time = first.invoked_at();
    history.form() == Form::Ordeal
        && history
            .operations()
            .all(|op| op.invoked_at() == time && op.completed_at().is_none_or(|end| end == time))
        && history.operations().any(|op| op.process() != first.process())
}
