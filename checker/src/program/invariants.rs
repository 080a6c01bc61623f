//! Checks a program's invariants over the whole history.

use itertools::Itertools;
use serde::Serialize;

use super::process::Request;
use super::violation::{Violation, counted};
use super::{Offer, Program, ProgramError};
use crate::explain::{own_terms, reported};
use crate::history::{Exact, History, NEVER, Nanos, OpId, Operation, Outcome, ProcessId, Value};
use crate::verdict::{Anomaly, Counterexample};

/// An operation as an invariant sees it.
#[derive(Serialize)]
struct Recorded<'a> {
    id: OpId,
    process: ProcessId,
    #[serde(rename = "type")]
    outcome: Outcome,
    f: &'a str,
    key: Exact<'a>,
    value: Exact<'a>,
    result: Exact<'a>,
    error: Option<&'a str>,
    node: Option<&'a str>,
    #[serde(rename = "final")]
    is_final: bool,
    invoked: u32,
    completed: Option<u32>,
    invoked_at: Nanos,
    completed_at: Option<Nanos>,
}

fn recorded(operation: Operation<'_>) -> String {
    let record = operation.record();
    let recorded = Recorded {
        id: operation.id(),
        process: operation.process(),
        outcome: operation.outcome(),
        f: operation.f(),
        key: Exact(&operation.key().unwrap_or_default()),
        value: Exact(&operation.input()),
        result: Exact(&operation.output()),
        error: operation.error(),
        node: operation.node(),
        is_final: operation.is_marked_final(),
        invoked: record.invoked,
        completed: (record.completed != NEVER).then_some(record.completed),
        invoked_at: operation.invoked_at(),
        completed_at: operation.completed_at(),
    };
    serde_json::to_string(&recorded).expect("an operation is JSON")
}

fn request(history: &History) -> Request {
    let operations = history.operations().map(recorded).format(",");
    Request(format!(r#""f":"invariants","operations":[{operations}]"#))
}

fn parse(request: &Request, violation: &Value, history: &History) -> Result<Violation, ProgramError> {
    let message = violation.field("message").and_then(Value::as_str);
    let message = message.ok_or_else(|| request.refuse("\"message\" must be a string", violation))?;
    let id = |id: &Value| {
        let id = id.as_int().and_then(|id| u32::try_from(id).ok());
        let id = id.filter(|&id| (id as usize) < history.len()).map(OpId);
        id.ok_or_else(|| request.refuse("\"operations\" must list ids from the request", violation))
    };
    let operations = request.list(violation, "operations")?.iter().map(id);
    Ok(Violation {
        message: message.to_owned(),
        operations: operations.collect::<Result<_, _>>()?,
    })
}

impl Program {
    pub(super) fn violations(&mut self, history: &History) -> Result<Vec<Violation>, ProgramError> {
        let request = request(history);
        let response = self.first.call(&request)?;
        let violations = request.list(&response, "violations")?.iter();
        violations.map(|it| parse(&request, it, history)).collect()
    }

    /// The first violation of the program's invariants, if it has invariants and one is violated.
    pub(super) fn violation(&mut self, history: &History) -> Result<Option<Counterexample>, ProgramError> {
        if !self.offers(Offer::Invariants) {
            return Ok(None);
        }
        let request = request(history);
        let response = self.first.call(&request)?;
        let violations = request.list(&response, "violations")?;
        let repeated = self.repeat(std::slice::from_ref(&request))?.remove(0);
        let again = request.list(&repeated, "violations")?;
        if again != violations {
            let text = |list: &[Value]| Value::List(list.to_vec()).json_text();
            return Err(request.differs(&text(violations), &text(again)));
        }
        let Some(first) = violations.first() else {
            return Ok(None);
        };
        let Violation {
            message,
            operations: involved,
        } = parse(&request, first, history)?;
        let mut keys = involved.iter().map(|&op| history.operation(op).key());
        let key = keys.all_equal_value().ok().flatten();
        let sentence = counted(message, violations.len());
        Ok(Some(reported(
            history,
            Anomaly::Invariant,
            sentence,
            key,
            &involved,
            own_terms,
        )))
    }
}
