//! A wrapper that catches a model's panics and reports them as the model's failure.
//!
//! A model's panic makes the verdict unknown, with a reason. A broken invariant in a search must never be mistaken
//! for that. So a panic is tagged at the call into the model, unwinds through the search, and is caught by the code
//! that produces the verdict.

use std::any::Any;
use std::ops::Deref;
use std::panic::{self, AssertUnwindSafe};

use super::{Invocation, Model};
use crate::history::Value;

/// A model whose panics are tagged as [`ModelFailure`].
#[derive(Clone, Debug)]
pub(crate) struct Guarded<M>(M);

/// A model's panic message, with the operation or method in which it panicked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ModelFailure {
    pub(crate) message: String,
}

/// Runs `work` and catches panics of guarded models. Other panics keep unwinding.
///
/// # Errors
/// [`ModelFailure`] if a model panicked.
pub(crate) fn caught<T>(work: impl FnOnce() -> T) -> Result<T, ModelFailure> {
    // Unwind safety: callers discard any partially updated state.
    panic::catch_unwind(AssertUnwindSafe(work)).or_else(|panicked| {
        match panicked.downcast::<ModelFailure>() {
            Ok(failure) => Err(*failure),
            Err(other) => panic::resume_unwind(other),
        }
    })
}

/// The message of a panic payload.
pub(crate) fn words_of(panicked: &(dyn Any + Send)) -> String {
    if let Some(failure) = panicked.downcast_ref::<ModelFailure>() {
        return failure.message.clone();
    }
    let message = panicked.downcast_ref::<String>().cloned();
    let message = message.or_else(|| {
        panicked
            .downcast_ref::<&str>()
            .map(|message| (*message).to_owned())
    });
    message.unwrap_or_else(|| "no panic message".to_owned())
}

/// Calls the model, and rethrows a panic as a [`ModelFailure`].
fn ask<T>(model: impl FnOnce() -> T, about: impl FnOnce() -> String) -> T {
    panic::catch_unwind(AssertUnwindSafe(model)).unwrap_or_else(|panicked| {
        let message = format!("{} ({})", words_of(&*panicked), about());
        panic::resume_unwind(Box::new(ModelFailure { message }))
    })
}

fn at(operation: &Invocation) -> String {
    format!("at {} {}", operation.f, operation.input)
}

impl<M> Guarded<M> {
    pub(crate) fn new(model: M) -> Guarded<M> {
        Guarded(model)
    }

    pub(super) fn into_inner(self) -> M {
        self.0
    }
}

impl<M> Deref for Guarded<M> {
    type Target = M;

    fn deref(&self) -> &M {
        &self.0
    }
}

impl<M: Model> Model for Guarded<M> {
    type State = M::State;

    fn init(&self) -> M::State {
        ask(|| self.0.init(), || "at the beginning".to_owned())
    }

    fn step(&self, state: &M::State, operation: &Invocation) -> Option<M::State> {
        ask(|| self.0.step(state, operation), || at(operation))
    }

    fn always_possible(&self, operation: &Invocation) -> bool {
        ask(|| self.0.always_possible(operation), || at(operation))
    }

    fn only_observes(&self, operation: &Invocation) -> bool {
        ask(|| self.0.only_observes(operation), || at(operation))
    }

    fn only_grows(&self, operation: &Invocation) -> bool {
        ask(|| self.0.only_grows(operation), || at(operation))
    }

    fn outgrown(&self, state: &M::State, operation: &Invocation) -> bool {
        ask(|| self.0.outgrown(state, operation), || at(operation))
    }

    fn needs(&self, operation: &Invocation) -> Vec<Value> {
        ask(|| self.0.needs(operation), || at(operation))
    }

    fn offers(&self, operation: &Invocation) -> Option<Vec<Value>> {
        ask(|| self.0.offers(operation), || at(operation))
    }

    fn size(&self, state: &M::State) -> usize {
        ask(|| self.0.size(state), || "in Model::size".to_owned())
    }

    fn describe(&self, state: &M::State) -> String {
        ask(|| self.0.describe(state), || "in Model::describe".to_owned())
    }
}

/// A model that panics on demand, for tests.
#[cfg(test)]
pub(crate) mod fragile {
    use super::Guarded;
    use crate::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
    use crate::model::Observed;
    use crate::model::general::General;
    use crate::model::{Invocation, Model};

    /// A counter that panics when 13 is added or a state is described.
    #[derive(Clone, Debug)]
    pub(crate) struct Fragile;

    pub(crate) fn domain() -> General<Fragile> {
        General {
            name: "counter",
            model: Guarded::new(Fragile),
            functions: &["add", "read"],
            flaw: |_| None,
            init: Value::Int(0),
            collection: None,
        }
    }

    impl Model for Fragile {
        type State = i64;

        fn init(&self) -> i64 {
            0
        }

        fn step(&self, count: &i64, operation: &Invocation) -> Option<i64> {
            assert!(operation.input != Value::Int(13), "thirteen is too much");
            match &operation.result {
                Observed::Ok(seen, _) if operation.f == "read" => {
                    (seen.as_int() == Some(*count)).then_some(*count)
                }
                _ => Some(count + operation.input.as_int().unwrap_or(0)),
            }
        }

        fn describe(&self, _count: &i64) -> String {
            panic!("words fail me")
        }
    }

    /// A sequential history. Each operation is (key, function, argument, result).
    pub(crate) fn history(operations: &[(&str, &'static str, i64, i64)]) -> History {
        let mut events = Vec::new();
        for &(key, f, asked, answered) in operations {
            let asked = if f == "read" {
                Value::Nil
            } else {
                Value::Int(asked)
            };
            for (kind, value) in [(EventKind::Invoke, asked), (EventKind::Ok, Value::Int(answered))] {
                let index = events.len() as u64;
                let mut event = Event::new(index, Nanos(index), ProcessId(0), kind, f, value);
                event.key = Some(Value::from(key));
                events.push(event);
            }
        }
        History::from_events(Header::for_model("counter"), events).expect("the events pair")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::domain::Domain;

    #[test]
    fn only_what_a_model_says_is_caught() {
        let domain = fragile::domain();
        let failed = caught(|| domain.rules().describe(&3));
        let failure = ModelFailure {
            message: "words fail me (in Model::describe)".to_owned(),
        };
        assert_eq!(failed, Err(failure));
        assert_eq!(caught(|| 3), Ok(3));
        let other = panic::catch_unwind(|| caught(|| -> i64 { panic!("an invariant is broken") }));
        let words = words_of(&*other.expect_err("goes on"));
        assert_eq!(words, "an invariant is broken");
    }
}
