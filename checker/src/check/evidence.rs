//! Recognises histories that would pass a check even if the system were broken.

use rustc_hash::FxHashMap;

use crate::history::{Form, History, Operation, Outcome, Value, is_cas, is_read};
use crate::model::scan::DELETE_RESULTS;
use crate::model::{is_mismatch, model_of, model_settings};
use crate::verdict::{CheckOptions, ModelName};

/// If no read of the history could have been wrong, returns the reason. `is_timed` says whether the property that was
/// checked depends on real time.
pub fn untested(history: &History, options: &CheckOptions, is_timed: bool) -> Option<&'static str> {
    let model = model_of(history, options).ok();
    let rules = model_settings(history, options, ModelName::Kv).rules;
    let is_answered = |op: &Operation<'_>| {
        op.outcome() == Outcome::Ok
            || op.outcome() == Outcome::Fail && is_cas(op.f()) && is_mismatch(*op, &rules)
    };
    let answered = || history.operations().filter(is_answered);
    Some(if history.is_empty() {
        "the history has no client operations, so nothing was tested"
    } else if answered().next().is_none() {
        "no operation succeeded, so nothing was tested; check the errors in the history"
    } else if model == Some(ModelName::Program) {
        return None;
    } else if !answered().any(observes) {
        "no read succeeded, so a lost write could not be seen; add a final read"
    } else if model.is_some_and(ModelName::is_register)
        && reads_only_unwritten(history, &rules.init, || answered().filter(|&op| observes(op)))
    {
        "no read follows a write of a value to its key, so a lost write could not be seen; record the keys and values, \
         and add a final read"
    } else if model.is_some_and(|it| !it.is_register() && !it.is_transactional()) && reads_come_first(history)
    {
        "no read follows a write, so a lost write could not be seen; add a final read"
    } else if is_timed && has_equal_times(history) {
        "all operations have the same time, so all processes count as concurrent; record real times, or remove the \
         times to use the order of the lines"
    } else {
        return None;
    })
}

/// Whether registers start empty, and each observation is a read that found its register so before any other value was
/// sent to it.
fn reads_only_unwritten<'a, I>(history: &History, init: &Value, observations: impl Fn() -> I) -> bool
where
    I: Iterator<Item = Operation<'a>>,
{
    let is_empty = matches!(init, Value::Nil | Value::Int(0)) || init.as_str() == Some("");
    if !is_empty || !observations().all(|op| is_read(op.f()) && op.output() == *init) {
        return false;
    }
    let mut first_writes = FxHashMap::default();
    for op in history
        .operations()
        .filter(|op| !is_read(op.f()) && op.outcome() != Outcome::Fail && op.input() != *init)
    {
        first_writes.entry(op.key_word()).or_insert(op.start());
    }
    observations().all(|read| {
        first_writes
            .get(&read.key_word())
            .is_none_or(|&write| write > read.end())
    })
}

/// Whether the history has writes, and every observation ended before the first of them began.
fn reads_come_first(history: &History) -> bool {
    let mut observations = history
        .operations()
        .filter(|&op| observes(op) && op.outcome() == Outcome::Ok);
    let first_write = history.operations().find(|&op| !observes(op));
    first_write.is_some_and(|write| observations.all(|read| read.precedes(write)))
}

/// Whether the result of a successful operation depends on the state.
fn observes(operation: Operation<'_>) -> bool {
    let is_read = |step: &Value| {
        let f = step.as_list().and_then(|step| step.first()?.as_str());
        matches!(f, Some("r" | "read" | "get" | "scan" | "range"))
    };
    match operation.f() {
        "txn" | "write" | "append" => [operation.input(), operation.output()]
            .iter()
            .any(|steps| steps.items().iter().any(is_read)),
        "delete" | "del" => operation.history.header().other.contains_key(DELETE_RESULTS),
        "set" | "put" | "w" | "add" | "broadcast" | "enqueue" | "transfer" => false,
        _ => true,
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
