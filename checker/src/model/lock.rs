//! The lock model.

use super::{General, Invocation, Model, Observed};
use crate::history::Value;

/// A lock with `acquire`, `release` and `read`. The operation's value is the owner, since a process may retire
/// while it holds the lock. Nil is an anonymous owner, as in Knossos' mutex. `read` returns the owner, or nil if
/// the lock is free.
#[derive(Clone, Debug)]
pub(crate) struct Lock {
    init: Option<Value>,
}

impl Lock {
    /// The lock domain with the given initial owner. Nil means that the lock starts free.
    pub(crate) fn domain(init: &Value) -> General<Lock> {
        let model = Lock {
            init: Some(init.clone()).filter(|owner| !owner.is_nil()),
        };
        General::new("lock", model, &["acquire", "release", "read"], init.clone())
    }
}

impl Model for Lock {
    /// The owner, or `None` if the lock is free.
    type State = Option<Value>;

    fn init(&self) -> Option<Value> {
        self.init.clone()
    }

    fn step(&self, holder: &Option<Value>, operation: &Invocation) -> Option<Option<Value>> {
        // Take the owner from the request, because the response may be just "OK".
        let owner = &operation.input;
        match (&*operation.f, holder) {
            ("read", _) => match (&operation.result, holder) {
                (Observed::Ok(seen, _), None) => seen.is_nil().then_some(None),
                // The owner is anonymous, so any non-nil result matches.
                (Observed::Ok(seen, _), Some(Value::Nil)) => (!seen.is_nil()).then(|| holder.clone()),
                (Observed::Ok(seen, _), Some(owner)) => (seen == owner).then(|| holder.clone()),
                _ => Some(holder.clone()),
            },
            ("acquire", None) => Some(Some(owner.clone())),
            ("release", Some(holder)) if owner.is_nil() || holder.is_nil() || holder == owner => Some(None),
            _ => None,
        }
    }

    fn only_observes(&self, operation: &Invocation) -> bool {
        operation.f == "read"
    }

    fn describe(&self, holder: &Option<Value>) -> String {
        match holder {
            None => "the lock is free".to_owned(),
            Some(Value::Nil) => "the lock is held".to_owned(),
            Some(holder) => format!("the lock is held by {holder}"),
        }
    }
}
