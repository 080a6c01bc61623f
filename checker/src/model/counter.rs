//! The counter model.

use super::{Collection, General, Invocation, Model, Observed};
use crate::history::Value;

/// `add` n, `read` -> n. A read of nil counts as 0: many stores have no counter before the first add.
///
/// The count is exact: fewer than 2^32 adds of 64 bits each cannot overflow it.
#[derive(Clone, Debug)]
pub(crate) struct Counter {
    init: i64,
}

impl Counter {
    /// The counter domain with the given initial value. Nil counts as 0.
    pub(crate) fn domain(init: &Value) -> Result<General<Counter>, String> {
        let count = if init.is_nil() { Some(0) } else { init.as_int() };
        let init =
            count.ok_or_else(|| format!("a counter's initial value must be an integer, not {init}"))?;
        Ok(General {
            flaw,
            collection: Some(Collection::Counter),
            ..General::new("counter", Counter { init }, &["add", "read"], Value::Int(init))
        })
    }
}

fn flaw(operation: &Invocation) -> Option<&'static str> {
    match (&*operation.f, &operation.input, &operation.result) {
        ("add", Value::Int(_), _)
        | ("read", _, Observed::Unknown | Observed::Ok(Value::Int(_) | Value::Nil, _)) => None,
        ("read", ..) => Some("no argument and returns an integer"),
        _ => Some("an integer"),
    }
}

impl Model for Counter {
    type State = i128;

    fn init(&self) -> i128 {
        self.init.into()
    }

    fn step(&self, count: &i128, operation: &Invocation) -> Option<i128> {
        match (&*operation.f, &operation.result) {
            ("add", _) => Some(count + i128::from(operation.input.as_int()?)),
            (_, Observed::Ok(seen, _)) => {
                (i128::from(seen.as_int().unwrap_or(0)) == *count).then_some(*count)
            }
            _ => Some(*count),
        }
    }

    fn only_observes(&self, operation: &Invocation) -> bool {
        operation.f == "read" || operation.input == Value::Int(0)
    }

    fn always_possible(&self, operation: &Invocation) -> bool {
        operation.f == "add"
    }

    fn only_grows(&self, operation: &Invocation) -> bool {
        operation.f == "read" || operation.input.as_int().is_some_and(|amount| amount >= 0)
    }

    fn outgrown(&self, count: &i128, operation: &Invocation) -> bool {
        match &operation.result {
            Observed::Ok(seen, _) if operation.f == "read" => i128::from(seen.as_int().unwrap_or(0)) < *count,
            _ => false,
        }
    }

    fn describe(&self, count: &i128) -> String {
        format!("the count is {count}")
    }
}
