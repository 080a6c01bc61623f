//! Sets, counters, queues and locks through a system's own operations, instead of `get`, `cas` and `append`.

use checker::history::Value;

use super::scalar;
use super::{Say, Workload, in_vain};
use crate::generator::Invocation;
use crate::system::{Outcome, System};

impl Workload {
    /// The system's own operations for this workload, as pairs of the function's name in histories and the operation's
    /// name in the system file.
    pub fn native_operations(&self) -> &'static [(&'static str, &'static str)] {
        match self.name {
            "set" => &[("add", "set-add"), ("read", "set-read")],
            "counter" => &[("add", "counter-add"), ("read", "counter-read")],
            "queue" => &[("enqueue", "enqueue"), ("dequeue", "dequeue")],
            "lock" => &[
                ("acquire", "acquire"),
                ("release", "release"),
                ("read", "lock-read"),
            ],
            _ => &[],
        }
    }

    /// Whether `system` has all of them.
    pub fn is_native(&self, system: &System) -> bool {
        let operations = self.native_operations();
        !operations.is_empty()
            && operations
                .iter()
                .all(|(_, name)| system.operation.contains_key(*name))
    }

    /// Whether its values are sent to `system` and returned as they are, without the encoding of `[values]`.
    pub fn is_verbatim(&self, system: &System) -> bool {
        self.is_checked_at_the_end() || self.is_native(system)
    }
}

pub(super) fn speak(workload: &Workload, invocation: &Invocation, answers: &[Outcome]) -> Say {
    let mut operations = workload.native_operations().iter();
    let f = operations
        .find(|(f, _)| *f == invocation.f)
        .map_or(invocation.f, |(_, name)| name);
    let value = match answers.last() {
        None => {
            return Say::Ask(Invocation {
                f,
                ..invocation.clone()
            });
        }
        Some(Outcome::Ok { value, .. }) => value.clone().unwrap_or_default(),
        Some(Outcome::Mismatch { .. }) => return Say::Over(in_vain("the lock has another owner")),
        Some(outcome) => return Say::Over(outcome.clone()),
    };
    Say::Over(match (f, scalar(&value)) {
        ("set-read", Value::Nil) => Outcome::told(Value::List(Vec::new())),
        ("set-read", Value::List(elements)) => {
            Outcome::told(Value::List(elements.iter().map(scalar).collect()))
        }
        ("set-read", _) => Outcome::fail(format!("`set-read` must return a list, not {value}")),
        ("counter-read", Value::Nil) => Outcome::told(Value::Int(0)),
        ("counter-read", Value::Int(count)) => Outcome::told(Value::Int(count)),
        ("counter-read", _) => Outcome::fail(format!("`counter-read` must return an integer, not {value}")),
        ("dequeue" | "lock-read", value) => Outcome::told(value),
        ("acquire" | "release", Value::Bool(false)) => in_vain("the lock has another owner"),
        _ => Outcome::DONE,
    })
}
