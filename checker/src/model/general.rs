//! The domain of any [`Model`] other than the register.

use super::{Domain, Guarded, Invocation, Model, Observed};
use crate::history::{Flaw, History, OpId, Operation, Outcome, Value};

/// Any model of which every operation is judged as it is recorded: what failed did nothing.
#[derive(Clone, Debug)]
pub(crate) struct General<M> {
    pub(crate) name: &'static str,
    pub(crate) model: Guarded<M>,
    /// The functions that the model knows; none if it takes whatever comes.
    pub(crate) functions: &'static [&'static str],
    /// What is wrong with an invocation, if anything.
    pub(crate) flaw: fn(&Invocation) -> Option<&'static str>,
    pub(crate) init: Value,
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
        let (f, input) = (operation.f().to_owned(), operation.input());
        Ok(Some(Invocation {
            f: f.into(),
            input,
            asked_rev: None,
            result,
        }))
    }

    fn validate(&self, history: &History) -> Result<(), (OpId, Flaw)> {
        for operation in history.operations() {
            if !self.functions.is_empty() && !self.functions.contains(&operation.f()) {
                let flaw = Flaw::UnknownFunction {
                    f: operation.f().to_owned(),
                    model: self.name.to_owned(),
                    known: self.functions.join(", "),
                };
                return Err((operation.id(), flaw));
            }
            if let Ok(Some(call)) = self.call(operation, true)
                && let Some(wanted) = (self.flaw)(&call)
            {
                let found = match &call.result {
                    Observed::Ok(result, _) => format!("{} -> {result}", call.input),
                    Observed::Mismatch(_) | Observed::Unknown => call.input.to_string(),
                };
                return Err((
                    operation.id(),
                    Flaw::WrongValue {
                        f: call.f.to_string(),
                        wanted,
                        found,
                    },
                ));
            }
        }
        Ok(())
    }
}
