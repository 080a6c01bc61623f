//! Classifies recorded operations.

use checker::history::{Operation, Outcome, Value};
use ordeal_model::is_read;
use ordeal_model::notation::IS_WRITE;

/// Whether an operation asks for a change of any kind, a removal included.
pub fn is_mutation(f: &str, input: &Value) -> bool {
    let reads =
        |step: &Value| matches!(step.as_list(), Some([Value::Str(f), ..]) if matches!(&**f, "r" | "scan"));
    match f {
        "txn" => !input.as_list().unwrap_or_default().iter().all(reads),
        "receive" | "ack" | "drain" => false,
        f => !is_read(f),
    }
}

/// Like [`is_mutation`], for a recorded operation, which may be one of a user's own workload.
pub fn mutates(operation: Operation<'_>) -> bool {
    let marked = operation.said(IS_WRITE).and_then(serde_json::Value::as_bool);
    marked.unwrap_or_else(|| is_mutation(operation.f(), &operation.input()))
}

/// Whether an operation succeeded, or found another value than it expected.
pub(crate) fn has_result(operation: Operation<'_>) -> bool {
    operation.outcome() == Outcome::Ok || operation.error() == Some("mismatch")
}

/// The distinct keys of an operation. Operations without a key share one.
pub(crate) fn keys(operation: Operation<'_>) -> Vec<Value> {
    if operation.f() == "txn"
        && let Value::List(steps) = operation.input()
    {
        let mut keys = Vec::from_iter(steps.iter().filter_map(|step| step.as_list()?.get(1).cloned()));
        keys.sort();
        keys.dedup();
        return keys;
    }
    vec![operation.key().unwrap_or_default()]
}

/// An operation in a few words: `the set 5 of key k via n1 at 0.020 s`.
pub fn describe(operation: Operation<'_>) -> String {
    const LONGEST_INPUT: usize = 40;
    let mut text = format!("the {}", operation.f());
    let input = operation.input();
    let input = Some(input.to_string()).filter(|text| !input.is_nil() && text.len() <= LONGEST_INPUT);
    text.extend(input.map(|input| format!(" {input}")));
    let key = operation.key().filter(|key| key.as_str() != Some(""));
    text.extend(key.map(|key| format!(" of key {key}")));
    text.extend(operation.node().map(|node| format!(" via {node}")));
    format!("{text} at {}", operation.invoked_at())
}
