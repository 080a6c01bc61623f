//! The domain of any [`Model`] other than the register.

use super::{Collection, Domain, Guarded, Invocation, Model, Observed, Role, dequeue};
use crate::history::HistoryError;
use crate::history::{Flaw, History, Moments, OpId, Operation, Outcome, Value};

/// A domain that passes operations to the model as recorded. Failed operations have no effect.
#[derive(Clone, Debug)]
pub(crate) struct General<M> {
    pub(crate) name: &'static str,
    pub(crate) model: Guarded<M>,
    /// The functions that the model supports. If empty, every function is accepted.
    pub(crate) functions: &'static [&'static str],
    /// Validates an invocation. If it is malformed, returns a description of what was expected.
    pub(crate) flaw: fn(&Invocation) -> Option<&'static str>,
    pub(crate) init: Value,
    pub(crate) collection: Option<Collection>,
}

impl<M> General<M> {
    /// The domain of a model that accepts every operation of its `functions`, and is not a collection.
    pub(crate) fn new(name: &'static str, model: M, functions: &'static [&'static str], init: Value) -> Self {
        General {
            name,
            model: Guarded::new(model),
            functions,
            flaw: |_| None,
            init,
            collection: None,
        }
    }
    /// The same domain, with its model wrapped.
    pub(crate) fn map<N>(self, wrap: fn(M) -> N) -> General<N> {
        General {
            name: self.name,
            model: Guarded::new(wrap(self.model.into_inner())),
            functions: self.functions,
            flaw: self.flaw,
            init: self.init,
            collection: self.collection,
        }
    }
}

impl<M: Model> Domain for General<M> {
    type Rules = Guarded<M>;

    fn rules(&self) -> &Guarded<M> {
        &self.model
    }

    fn name(&self) -> &'static str {
        self.name
    }

    fn init_value(&self) -> Value {
        self.init.clone()
    }

    fn call(&self, operation: Operation<'_>, complete: bool) -> Result<Option<Invocation>, Flaw> {
        let result = match operation.outcome() {
            Outcome::Fail => return Ok(None),
            Outcome::Ok if complete => Observed::Ok(operation.output(), operation.told_rev()),
            Outcome::Ok | Outcome::Info => Observed::Unknown,
        };
        let known = self.functions.iter().find(|&&known| known == operation.f());
        Ok(Some(Invocation {
            f: known.map_or_else(|| operation.f().to_owned().into(), |&known| known.into()),
            input: operation.input(),
            asked_rev: None,
            result,
        }))
    }

    fn steps(&self, call: Invocation, moments: &Moments<'_>) -> Vec<Invocation> {
        if self.collection.is_none() || Role::named(&call.f) != Role::Drain {
            return vec![call];
        }
        if let Observed::Ok(drained, _) = &call.result {
            let results = drained.items().iter().cloned();
            return results.chain([Value::Nil]).map(Some).map(dequeue).collect();
        }
        // An indeterminate drain may have removed any number of elements. Only the elements that were certainly
        // enqueued can need removing, so one indeterminate dequeue for each of them is enough.
        let is_certain = |op: &OpId| {
            let operation = moments.operation(*op);
            operation.f() == "enqueue"
                && operation.outcome() == Outcome::Ok
                && moments.has_completed(operation)
        };
        let initial = self.init.as_list().map_or(0, <[Value]>::len);
        vec![dequeue(None); initial + moments.invoked().filter(is_certain).count()]
    }

    fn collection(&self) -> Option<Collection> {
        self.collection
    }

    fn validate(&self, history: &History) -> Result<(), HistoryError> {
        for operation in history.operations() {
            if !self.functions.is_empty() && !self.functions.contains(&operation.f()) {
                return Err(operation.unknown_function(self.name, &self.functions.join(", ")));
            }
            if let Ok(Some(call)) = self.call(operation, true)
                && let Some(wanted) = (self.flaw)(&call)
            {
                let found = match &call.result {
                    Observed::Ok(result, _) => format!("{} -> {result}", call.input),
                    Observed::Mismatch(_) | Observed::Unknown => call.input.to_string(),
                };
                return Err(operation.wrong_value(wanted, found));
            }
        }
        Ok(())
    }
}
