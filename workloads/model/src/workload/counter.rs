//! The `counter` workload: every increment counts once.

use checker::history::Value;

use super::collection::Collection;
use super::{Load, LoadOptions, Say, Workload, get};
use crate::generator::Invocation;
use crate::system::Outcome;

/// `add` and `read`, sent as `append` of that many tally marks and `get`.
pub(super) static COUNTER: Workload = Workload {
    name: "counter",
    about: "increments of counters, which are read periodically and at the end",
    model: "counter",
    needs: &["get", "append"],
    load,
    speak,
};

/// The tally mark, which stands for 1.
const STROKE: &str = "|";

fn speak(invocation: &Invocation, answers: &[Outcome]) -> Say {
    match (invocation.f, answers) {
        ("add", []) => {
            let strokes = usize::try_from(invocation.value.as_int().unwrap_or_default()).unwrap_or(0);
            let strokes = Value::from(STROKE.repeat(strokes));
            Say::Ask(Invocation::new("append", invocation.key.clone(), strokes))
        }
        (_, []) => Say::Ask(get(invocation.key.clone())),
        ("read", [Outcome::Ok { value, .. }, ..]) => {
            Say::Over(Outcome::told(Value::Int(count(value.as_ref()))))
        }
        (_, [outcome, ..]) => Say::Over(outcome.clone()),
    }
}

/// The number of tally marks, or -1 for a value that no additions can produce.
fn count(read: Option<&Value>) -> i64 {
    match read {
        None | Some(Value::Nil) => 0,
        Some(Value::Str(text)) if text.chars().all(|stroke| STROKE.contains(stroke)) => text.len() as i64,
        Some(_) => -1,
    }
}

fn load(options: &LoadOptions) -> Box<dyn Load> {
    let counter = Collection {
        write: ("add", 0.6),
        read: ("read", 0.4),
        drawn: ("read", 0.4),
        largest: Some(3),
        // Short-lived keys have few indeterminate additions, which limits the sums that a read may return.
        operations_per_key: options.chosen_life().unwrap_or(60),
        final_reads: 1,
    };
    counter.load(options)
}
