//! The key-value model of the course MIT 6.5840, as its `models1/kv.go` defines it.

use super::{General, Invocation, Model, Observed};
use crate::history::Value;

/// A key with a value and a version, which starts at 0. `put-if-version` takes `[version, value]`. If the version
/// matches, it stores the value, adds 1 to the version, and returns `OK`. Otherwise it returns `ErrVersion`. In either
/// case it may return `ErrMaybe` instead.
#[derive(Clone, Debug)]
pub(crate) struct Versioned(Value);

/// Nil counts as the empty string.
fn or_empty(value: &Value) -> Value {
    if value.is_nil() { "".into() } else { value.clone() }
}

impl Versioned {
    /// The domain with the given initial value.
    pub(crate) fn domain(init: &Value) -> General<Versioned> {
        let init = or_empty(init);
        General {
            flaw: |it| {
                let is_pair = matches!(it.input.as_list(), Some([Value::Int(_), _]));
                (it.f != "get" && !is_pair).then_some("a pair [version, value]")
            },
            ..General::new(
                "versioned-kv",
                Versioned(init.clone()),
                &["get", "put-if-version"],
                init,
            )
        }
    }
}

impl Model for Versioned {
    type State = (Value, i64);

    fn init(&self) -> (Value, i64) {
        (self.0.clone(), 0)
    }

    fn step(&self, state @ (value, version): &(Value, i64), operation: &Invocation) -> Option<(Value, i64)> {
        let result = match &operation.result {
            Observed::Ok(result, _) => Some(result),
            _ => None,
        };
        let (response, next) = match operation.input.as_list() {
            _ if operation.f == "get" => {
                return result
                    .is_none_or(|it| or_empty(it) == or_empty(value))
                    .then(|| state.clone());
            }
            Some([Value::Int(required), new]) if required == version => ("OK", (new.clone(), version + 1)),
            _ => ("ErrVersion", state.clone()),
        };
        // A completion that only repeats the argument reports success.
        let returned = result.map_or("ErrMaybe", |it| it.as_str().unwrap_or("OK"));
        (returned == response || returned == "ErrMaybe").then_some(next)
    }

    fn only_observes(&self, operation: &Invocation) -> bool {
        operation.f == "get"
            || matches!(&operation.result, Observed::Ok(it, _) if it.as_str() == Some("ErrVersion"))
    }

    fn describe(&self, (value, version): &(Value, i64)) -> String {
        format!("the value is {value} at version {version}")
    }
}
