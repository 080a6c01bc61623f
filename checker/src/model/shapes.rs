//! Distinguishes results that were recorded in an unexpected format from results that the store got wrong.

use std::collections::{BTreeMap, BTreeSet};

use super::Function;
use crate::history::{Flaw, History, HistoryError, Operation, Outcome, Value, is_scan};
use crate::verdict::ModelName;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Shape {
    Single,
    List,
    Map,
}

fn shape(value: &Value) -> Shape {
    match value {
        Value::List(_) => Shape::List,
        Value::Map(_) => Shape::Map,
        _ => Shape::Single,
    }
}

/// Splits a transaction into a (function, value) pair for each step. Any other operation yields a single pair.
fn accesses(model: ModelName, f: &str, value: Value) -> Vec<(String, Value)> {
    use ModelName::{ListAppend, LongFork, MultiRegister, RwRegister};
    if f != "txn" && !matches!(model, ListAppend | RwRegister | MultiRegister | LongFork) {
        return vec![(f.to_owned(), value)];
    }
    let step = |step: &Value| match step.as_list()? {
        [Value::Str(f), _, value] => Some((f.to_string(), value.clone())),
        _ => None,
    };
    value.items().iter().filter_map(step).collect()
}

/// The shapes of all values that were written.
fn written(history: &History, model: ModelName) -> BTreeSet<Shape> {
    let of = |operation: Operation<'_>| accesses(model, operation.f(), operation.input());
    let shapes =
        history
            .operations()
            .flat_map(of)
            .filter_map(|(f, value)| match (Function::named(&f), &*f) {
                (Some(Function::Cas), _) => value.as_list()?.last().map(shape),
                (Some(Function::Set), _) | (_, "append" | "add" | "enqueue" | "publish" | "acquire") => {
                    Some(shape(&value))
                }
                _ => None,
            });
    shapes.chain([Shape::Single]).collect()
}

/// Returns whether `result` has a shape (single value, list or map) that the model expects from `f`, together with a
/// description of the expected shapes. Returns `None` if this result does not show whether the format is right.
fn fits(
    model: ModelName,
    f: &str,
    result: &Value,
    written: &BTreeSet<Shape>,
) -> Option<(bool, &'static str)> {
    let is_written = |value: &Value| written.contains(&shape(value));
    let is_read = Function::named(f) == Some(Function::Get);
    let values: Vec<&Value> = match result {
        Value::List(elements) => elements.iter().collect(),
        Value::Map(entries) => entries.iter().map(|entry| &entry.1).collect(),
        single => vec![single],
    };
    values.iter().find(|value| !value.is_nil())?;
    let is_single = |value: &Value| shape(value) == Shape::Single;
    Some(match model {
        ModelName::Monotonic if f == "inc" => (is_single(result), "a number"),
        ModelName::Counter if is_read => (is_single(result), "a number"),
        ModelName::Monotonic | ModelName::Bank if is_read => {
            (values.into_iter().all(is_single), "a number for each key")
        }
        ModelName::Scan if is_scan(f) => {
            let mut values = result
                .as_list()?
                .iter()
                .filter_map(|entry| entry.as_list()?.get(1))
                .peekable();
            values.peek()?;
            (values.any(is_written), "keys with values like the written ones")
        }
        _ if f == "drain" || is_read && matches!(model, ModelName::Set | ModelName::ListAppend) => (
            shape(result) == Shape::List && values.into_iter().any(is_written),
            "a list of values like the written ones",
        ),
        _ if is_read || matches!(f, "dequeue" | "receive") => {
            (is_written(result), "a value like the written ones")
        }
        _ => return None,
    })
}

/// Refuses an imported history in which all results of a function have a shape that the model does not expect, such as
/// `{"value": 7}` instead of `7`. Call this only for an invalid history. In a valid history such results are
/// legitimate: for example, they may be reads of the initial value, which can have any shape.
///
/// # Errors
/// [`HistoryError::Malformed`] with the line of the first such result.
pub fn refuse_other_shapes(history: &History, model: ModelName) -> Result<(), HistoryError> {
    if history.header().model.is_some() {
        return Ok(());
    }
    let written = written(history, model);
    // Some histories record the stored value only in a write's completion, so accept results that equal such a value.
    let writes = history
        .operations()
        .filter(|it| Function::named(it.f()) == Some(Function::Set));
    let completed = BTreeSet::from_iter(
        writes
            .map(Operation::output)
            .filter(|it| shape(it) != Shape::Single),
    );
    // Maps each function to its first result with an unexpected shape, or to `None` if any of its results has an
    // expected shape.
    let mut firsts = BTreeMap::new();
    for operation in history
        .operations()
        .filter(|operation| operation.outcome() == Outcome::Ok)
    {
        for (f, result) in accesses(model, operation.f(), operation.output()) {
            match fits(model, &f, &result, &written) {
                Some((fits, _)) if fits || completed.contains(&result) => drop(firsts.insert(f, None)),
                Some((_, wanted)) => {
                    firsts.entry(f).or_insert(Some((operation.id(), result, wanted)));
                }
                None => {}
            }
        }
    }
    let Some((f, (op, result, wanted))) = firsts.into_iter().find_map(|(f, first)| Some((f, first?))) else {
        return Ok(());
    };
    let problem = format!(
        "this {f} returned {}, but model {model} expects {wanted}, and no {f} in the history returns that; change the \
         recorded results, or use --model",
        result.json_text()
    );
    Err(history.malformed(op, Flaw::Field(problem)))
}
