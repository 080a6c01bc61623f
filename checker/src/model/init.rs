//! Chooses the initial value of a history from the options, its header or its operations.

use rustc_hash::FxHashMap;

use super::register::Function;
use crate::history::{Form, History, Operation, Outcome, Value, Word};
use crate::verdict::{CheckOptions, ModelName};

/// The initial value of every key.
pub(crate) struct Init {
    pub(crate) value: Value,
    pub(crate) guessed: bool,
    /// Whether the guess is nil and the history does not rule out 0.
    pub(crate) open: bool,
    /// `Some(0)` if `open` is set and an operation may have observed 0. Only a search can decide which value fits.
    pub(crate) alternative: Option<Value>,
}

/// The caller's initial value, the header's, or a guess.
///
/// Jepsen's registers start as nil or as 0, and its histories do not say which. The guess is the same for all its
/// formats, so that the files of one run get one verdict.
pub(crate) fn choose_init(history: &History, options: &CheckOptions, model: ModelName) -> Init {
    let known = |value| Init {
        value,
        guessed: false,
        open: false,
        alternative: None,
    };
    if let Some(value) = options.init.clone().or_else(|| history.header().init.clone()) {
        return known(value);
    }
    if history.dialect() == Form::KeyValueLog {
        return known(Value::from(""));
    }
    if history.dialect() == Form::Ordeal || history.header().model.is_some() {
        return known(Value::Nil);
    }
    let zero = Word::small(0).expect("0 is small");
    let (value, open) = match model {
        ModelName::MultiRegister => (Value::Nil, true),
        _ if !model.is_register() => return known(Value::Nil),
        _ if observed_first(history, Word::NIL) => (Value::Nil, false),
        _ if observed_first(history, zero) => (Value::Int(0), false),
        _ => (Value::Nil, true),
    };
    let observes_zero = |operation: Operation<'_>| match model {
        ModelName::MultiRegister => steps_read_zero(&operation.output()),
        _ => required(operation) == Some(zero),
    };
    Init {
        value,
        guessed: true,
        open,
        alternative: (open && history.operations().any(observes_zero)).then_some(Value::Int(0)),
    }
}

/// The initial value that a check may assume, although neither the caller nor the history's format defines it. Knossos's
/// models define 0, and so does its format, which has no keys.
pub fn unfounded_init(history: &History, options: &CheckOptions, model: ModelName) -> Option<Value> {
    if history.guesses_init && options.init.is_none() {
        return history.header().init.clone();
    }
    let is_of_knossos = matches!(options.model, Some(ModelName::Register | ModelName::CasRegister));
    if is_of_knossos || !model.is_register() || history.keys.iter().all(|key| *key == Word::ABSENT) {
        return None;
    }
    let init = choose_init(history, options, model);
    Some(init.alternative.unwrap_or(init.value)).filter(|value| init.guessed && !value.is_nil())
}

/// The value that a register held if this operation took effect: the result of a read, or what a cas expected.
fn required(operation: Operation<'_>) -> Option<Word> {
    let record = operation.record();
    match (Function::named(operation.f())?, record.outcome) {
        (Function::Get, Outcome::Ok) => Some(record.output),
        (Function::Cas, Outcome::Ok | Outcome::Info) => Some(operation.history.pool.pair(record.input)?.0),
        _ => None,
    }
}

/// The value that a register holds after this operation, if it may have taken effect.
fn written(operation: Operation<'_>) -> Option<Word> {
    let record = operation.record();
    match Function::named(operation.f())? {
        _ if record.outcome == Outcome::Fail => None,
        Function::Delete => Some(Word::NIL),
        Function::Set => Some(record.input),
        Function::Cas => Some(operation.history.pool.pair(record.input)?.1),
        Function::Get | Function::Append => None,
    }
}

/// Whether a register certainly held `value` before any write of it was invoked, so that no other initial value can
/// make the history linearizable.
fn observed_first(history: &History, value: Word) -> bool {
    // The first operations nearly always show it.
    const FIRST: usize = 4096;
    history.len() > FIRST && observed_among(history, value, FIRST)
        || observed_among(history, value, history.len())
}

/// [`observed_first`], as far as the first `count` operations show it.
fn observed_among(history: &History, value: Word, count: usize) -> bool {
    let operations = || history.operations().take(count);
    let mut first_write: FxHashMap<Word, u32> = FxHashMap::default();
    for write in operations().filter(|&op| written(op) == Some(value)) {
        first_write.entry(write.key_word()).or_insert(write.start());
    }
    let rest_begins = history.records.get(count).map_or(u32::MAX, |next| next.invoked);
    operations().any(|op| {
        op.outcome() == Outcome::Ok
            && required(op) == Some(value)
            && op.end() < first_write.get(&op.key_word()).copied().unwrap_or(rest_begins)
    })
}

fn steps_read_zero(steps: &Value) -> bool {
    steps.items().iter().any(|step| {
        matches!(step.as_list(), Some([f, _, Value::Int(0)])
            if f.as_str().and_then(Function::named) == Some(Function::Get))
    })
}
