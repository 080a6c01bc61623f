//! The `set` workload: no added element may be missing later.

use checker::history::Value;

use super::collection::Collection;
use super::texts::{elements, piece};
use super::{Load, LoadOptions, Say, Workload, get};
use crate::generator::Invocation;
use crate::system::Outcome;

/// `add` and `read`, sent as `append` and `get`.
pub(super) static SET: Workload = Workload {
    name: "set",
    about: "elements are added to sets, which are read periodically and at the end",
    model: "set",
    needs: &["get", "append"],
    load,
    speak,
};

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    match (invocation.f, answers) {
        ("add", []) => {
            let number = invocation.value.as_int().unwrap_or_default();
            Say::Ask(Invocation::new("append", invocation.key.clone(), piece(number)))
        }
        (_, []) => Say::Ask(get(invocation.key.clone())),
        ("read", [Outcome::Ok { value, .. }, ..]) => Say::Over(Outcome::told(Value::List(elements(
            value.as_ref().unwrap_or(&Value::Nil),
        )))),
        (_, [outcome, ..]) => Say::Over(outcome.clone()),
    }
}

fn load(options: &LoadOptions) -> Box<dyn Load> {
    let set = Collection {
        write: ("add", 0.7),
        read: ("read", 0.3),
        drawn: ("read", 0.3),
        largest: None,
        // Every read returns the whole set, so sets are kept small.
        operations_per_key: options.operations_per_key.div_ceil(2),
        final_reads: 1,
    };
    set.load(options)
}
