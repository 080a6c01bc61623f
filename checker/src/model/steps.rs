//! Rewrites the operations of registers as transactions.

use std::borrow::Cow;

use super::{CheckError, Domain, Effect, Function, Observed, registers};
use crate::history::{History, Outcome, Value};
use crate::verdict::{CheckOptions, ModelName, TransactionOptions, Unwritten};

/// A history as one of `list-append` or `rw-register`, with that model and its options. Operations keep their ids.
///
/// A get is a read, a set is a write, and a cas is both. A mismatch is a read if it reports the value that it found.
pub(crate) fn as_transactions<'h>(
    history: &'h History,
    options: &CheckOptions,
    model: ModelName,
) -> Result<(Cow<'h, History>, ModelName, TransactionOptions), CheckError> {
    history.refuse_other_values(model.as_str())?;
    let mut settings = options.transactions_of(history);
    if matches!(model, ModelName::ListAppend | ModelName::RwRegister) {
        return Ok((Cow::Borrowed(history), model, settings));
    }
    if !model.is_register() {
        return Err(CheckError::NoMeasure(format!(
            "this consistency model applies to registers, rw-register and list-append, not to {model}"
        )));
    }
    let domain = registers(history, options, model);
    settings.registers.init = Some(domain.init_value());
    settings.registers.unwritten = Some(Unwritten::Garbage);
    let mut rewritten = history.clone();
    for (operation, record) in history.operations().zip(&mut rewritten.records) {
        let call = domain
            .call(operation, true)
            .map_err(|flaw| operation.malformed(flaw))?;
        let mut effect = call
            .as_ref()
            .map(|call| Effect::of(domain.name, call))
            .unwrap_or_default();
        if effect.added.is_some() || effect.made == Some(Value::Nil) {
            let problem = format!(
                "reads cannot be traced to this {}; this consistency model needs get, set and cas of unique values",
                operation.f()
            );
            return Err(operation.refuse(problem).into());
        }
        match call.map(|call| call.result) {
            Some(Observed::Mismatch(_)) => record.outcome = Outcome::Ok,
            None if Function::named(operation.f()) == Some(Function::Set) => {
                effect.made = Some(operation.input());
            }
            _ => {}
        }
        let steps = [("r", effect.saw), ("w", effect.made)]
            .into_iter()
            .filter_map(|(f, value)| {
                value.map(|value| Value::List(vec![f.into(), operation.key().unwrap_or_default(), value]))
            });
        record.input = rewritten.pool.add_for("txn", Value::List(steps.collect()));
        record.output = record.input;
    }
    Ok((Cow::Owned(rewritten), ModelName::RwRegister, settings))
}
