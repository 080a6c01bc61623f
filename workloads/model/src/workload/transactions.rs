//! The request and response format of the `txn` operation.

use checker::history::Value;
use serde_json::json;

use crate::generator::Invocation;

/// One step of a transaction.
#[derive(Debug, Clone)]
pub enum Step {
    /// Read a key.
    Get(String),
    /// Set a key to a value.
    Set(String, Value),
    /// Append a value to a key.
    Append(String, Value),
}

/// A transaction that runs `steps` if each key of `compare` has its value. Nil means that the key must not exist.
pub fn transaction(compare: &[(String, Value)], steps: &[Step]) -> Invocation {
    let text = |value: &Value| match value {
        Value::Int(number) => json!(number.to_string()),
        other => other.to_json(),
    };
    let compare = compare
        .iter()
        .map(|(key, expected)| json!({ "key": key, "expected": text(expected) }));
    let steps = steps.iter().map(|step| match step {
        Step::Get(key) => json!({ "op": "get", "key": key }),
        Step::Set(key, value) => json!({ "op": "set", "key": key, "value": text(value) }),
        Step::Append(key, value) => json!({ "op": "append", "key": key, "value": text(value) }),
    });
    let body = json!({ "compare": compare.collect::<Vec<_>>(), "then": steps.collect::<Vec<_>>() });
    Invocation::new("txn", "", Value::from(body))
}

/// A transaction that only reads.
pub(super) fn reads(keys: impl IntoIterator<Item = String>) -> Invocation {
    let steps: Vec<Step> = keys.into_iter().map(Step::Get).collect();
    transaction(&[], &steps)
}

/// The value that each of a transaction's `steps` steps read; nil for writes.
///
/// # Errors
/// If the response does not have one result per step, in which case it is not a usable observation.
pub fn results(answer: Option<&Value>, steps: usize) -> Result<Vec<Value>, String> {
    let returned = answer.and_then(Value::as_list).unwrap_or_default();
    if returned.len() != steps {
        return Err(format!(
            "the system returned results for {} of the transaction's {steps} steps",
            returned.len()
        ));
    }
    let read = |step: &Value| match step.to_json().get("value") {
        Some(serde_json::Value::String(text)) => text
            .parse::<i64>()
            .map_or_else(|_| Value::from(text.as_str()), Value::Int),
        Some(other) => Value::from(other.clone()),
        None => Value::Nil,
    };
    Ok(returned.iter().map(read).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_spoken_as_the_store_takes_it() {
        let steps = [Step::Get("a".into()), Step::Set("b".into(), Value::Int(3))];
        let asked = transaction(&[("b".into(), Value::Nil)], &steps);
        assert_eq!(
            asked.value.to_json(),
            json!({
                "compare": [{ "key": "b", "expected": null }],
                "then": [{ "op": "get", "key": "a" }, { "op": "set", "key": "b", "value": "3" }],
            })
        );
        let answer =
            Value::from(json!([{ "value": "3", "version": 4 }, { "version": 5 }, { "value": null }]));
        let read = vec![Value::Int(3), Value::Nil, Value::Nil];
        assert_eq!(results(Some(&answer), 3), Ok(read));
        for (answer, steps) in [
            (Some(&answer), 2),
            (Some(&answer), 4),
            (Some(&Value::from("<html>")), 1),
            (None, 1),
        ] {
            assert!(results(answer, steps).is_err(), "{answer:?} for {steps} steps");
        }
    }
}
