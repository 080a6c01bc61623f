//! The `Domain` trait, which translates a history's operations for a model, and the domain of registers.

use rustc_hash::FxHashSet;

use super::register::{FUNCTIONS, Function, RegisterRules, Versioned, appended, register_call};
use super::{Collection, Guarded, Invocation, Model, WordRegister};
use crate::history::HistoryError;
use crate::history::{Flaw, History, Moments, Operation, Value};
use crate::verdict::CasFail;

/// A model, together with the translation of a history's operations into its invocations.
pub(crate) trait Domain: Sync {
    /// The unoptimized model, used for replay and brute force.
    type Rules: Model;

    fn rules(&self) -> &Self::Rules;

    /// The name of the model.
    fn name(&self) -> &'static str;

    /// The initial value, for display.
    fn init_value(&self) -> Value;

    /// An operation's request and result, or `None` if it certainly had no effect and observed nothing. If
    /// `complete` is false, its completion is ignored.
    fn call(&self, operation: Operation<'_>, complete: bool) -> Result<Option<Invocation>, Flaw>;

    /// The atomic steps of a call, in order. Only a queue's drain has more than one.
    fn steps(&self, call: Invocation, _moments: &Moments<'_>) -> Vec<Invocation> {
        vec![call]
    }

    /// Which built-in collection this is, if any.
    fn collection(&self) -> Option<Collection> {
        None
    }

    /// The model on interned words, if the domain has one.
    fn words<'a>(&'a self, _history: &'a History) -> Option<WordRegister<'a>> {
        None
    }

    /// Whether states are values that operations only compare for equality with their own arguments or results.
    fn compares_values(&self) -> bool {
        false
    }

    /// Merges states that no operation can observe. The value is replaced by `instead` if it is not in `seen` and only
    /// an overwrite can turn it into a value in `seen`. `instead` must be such an unobservable value itself.
    fn forget(
        &self,
        state: <Self::Rules as Model>::State,
        _seen: &FxHashSet<Value>,
        _instead: &str,
    ) -> <Self::Rules as Model>::State {
        state
    }

    /// Whether the functions are a user's own, so that explanations must not guess what they mean.
    fn has_own_terms(&self) -> bool {
        false
    }

    /// The model's reason for rejecting a step that was tried, if it gave one.
    fn rejection(&self, _state: &<Self::Rules as Model>::State, _call: &Invocation) -> Option<String> {
        None
    }

    /// Rejects histories with operations that the model does not support. The other methods may assume that this
    /// check has passed.
    fn validate(&self, history: &History) -> Result<(), HistoryError>;
}

/// The values that the completed operations must have found; see [`Model::needs`].
pub(crate) fn needed<D: Domain>(domain: &D, moments: &Moments<'_>) -> FxHashSet<Value> {
    let completed = moments.invoked().filter(|&op| moments.is_complete(op));
    let calls = completed.filter_map(|op| domain.call(moments.operation(op), true).ok()?);
    let steps = calls.flat_map(|call| domain.steps(call, moments));
    steps.flat_map(|step| domain.rules().needs(&step)).collect()
}

/// Registers: `register`, `cas-register`, `kv`.
#[derive(Clone, Debug)]
pub(crate) struct Registers {
    pub(crate) name: &'static str,
    pub(crate) rules: Guarded<RegisterRules>,
}

impl Registers {
    /// The domain for keys in a watch history. Keys start as nil, and a failed cas is an observation only if it
    /// reports a mismatch.
    pub(crate) fn watched() -> Registers {
        let rules = RegisterRules {
            init: Value::Nil,
            cas_fail: CasFail::Noop,
            counts_versions: false,
        };
        Registers {
            name: "watch",
            rules: Guarded::new(rules),
        }
    }
}

impl Domain for Registers {
    type Rules = Guarded<RegisterRules>;

    fn rules(&self) -> &Guarded<RegisterRules> {
        &self.rules
    }

    fn name(&self) -> &'static str {
        self.name
    }

    fn init_value(&self) -> Value {
        self.rules.init.clone()
    }

    fn call(&self, operation: Operation<'_>, complete: bool) -> Result<Option<Invocation>, Flaw> {
        register_call(operation, &self.rules, complete)
    }

    fn compares_values(&self) -> bool {
        true
    }

    fn forget(&self, (value, rev): Versioned, seen: &FxHashSet<Value>, instead: &str) -> Versioned {
        if seen.contains(&value) {
            return (value, rev);
        }
        let text = appended(&value, &Value::Nil);
        let begins = |seen: &Value| {
            seen.as_str()
                .is_some_and(|seen| text.as_str().is_some_and(|text| seen.starts_with(text)))
        };
        match seen.iter().any(begins) {
            true => (value, rev),
            false => (Value::from(instead), rev),
        }
    }

    fn words<'a>(&'a self, history: &'a History) -> Option<WordRegister<'a>> {
        Some(WordRegister::new(history, &self.rules))
    }

    fn validate(&self, history: &History) -> Result<(), HistoryError> {
        let functions: Vec<Option<Function>> = history.functions.iter().map(|f| Function::named(f)).collect();
        for operation in history.operations() {
            match functions[usize::from(operation.record().f)] {
                None => return Err(operation.unknown_function(self.name, FUNCTIONS)),
                Some(Function::Cas) if !operation.record().input.is_pair() => {
                    register_call(operation, &self.rules, true).map_err(|flaw| operation.malformed(flaw))?;
                }
                Some(_) => {}
            }
        }
        Ok(())
    }
}
