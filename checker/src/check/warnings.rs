//! Warnings about histories that pass a check without having tested anything.

use std::fmt;

use crate::history::{Form, History, Operation, Outcome, Value};

/// Why a valid verdict says little or nothing about the system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Warning {
    /// The history has no client operations.
    NoOperations,
    /// Every operation failed or is indeterminate.
    NothingSucceeded,
    /// Only writes succeeded.
    NeverRead,
    /// Events are ordered by time, but all have the same time.
    EqualTimes,
}

impl fmt::Display for Warning {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Warning::NoOperations => "the history has no client operations, so nothing was tested",
            Warning::NothingSucceeded => {
                "no operation succeeded, so nothing was tested; check the errors in the history"
            }
            Warning::NeverRead => "no read succeeded, so a lost write could not be seen; add a final read",
            Warning::EqualTimes => {
                "all operations have the same time, so all processes count as concurrent; record real times, \
                 or remove the \"time\" field to use the order of the lines"
            }
        })
    }
}

/// The reasons why this history would pass a check even if the system were broken.
pub fn warnings(history: &History) -> Vec<Warning> {
    let succeeded = || history.operations().filter(|op| op.outcome() == Outcome::Ok);
    let mut found = Vec::new();
    if history.is_empty() {
        found.push(Warning::NoOperations);
    } else if succeeded().next().is_none() {
        found.push(Warning::NothingSucceeded);
    } else if !succeeded().any(observes) {
        found.push(Warning::NeverRead);
    }
    if has_equal_times(history) {
        found.push(Warning::EqualTimes);
    }
    found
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
            .any(|steps| steps.as_list().unwrap_or_default().iter().any(is_read)),
        "set" | "put" | "w" | "delete" | "del" | "add" | "broadcast" | "enqueue" | "transfer" => false,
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
