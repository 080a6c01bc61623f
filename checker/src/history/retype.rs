//! Converts strings to the numbers that they spell, to find out whether a history is invalid only because it mixes the
//! two types, as when a client writes `7` and reads `"7"`.

use itertools::Itertools;

use super::pool::Parts;
use super::{History, Real, Value, Word};

/// The number that a string such as `1.10` spells.
fn decimal(text: &str) -> Option<Value> {
    let (units, fraction) = text.split_once('.')?;
    let units = units.parse::<i64>().ok()?;
    match fraction {
        _ if !fraction.bytes().all(|it| it.is_ascii_digit()) => None,
        _ if fraction.bytes().all(|it| it == b'0') => Some(Value::Int(units)),
        _ => Some(Value::Float(Real(text.parse().ok()?))),
    }
}

/// Converts each string within `value` that spells a number, and stores the first such string in `first`.
fn retype(value: &mut Value, with_decimals: bool, first: &mut Option<String>) {
    match value {
        Value::Str(text) => {
            let integer = text
                .parse::<i64>()
                .ok()
                .filter(|number| number.to_string() == **text);
            if let Some(number) = integer
                .map(Value::Int)
                .or_else(|| decimal(text).filter(|_| with_decimals))
            {
                first.get_or_insert_with(|| text.to_string());
                *value = number;
            }
        }
        Value::List(elements) => elements
            .iter_mut()
            .for_each(|it| retype(it, with_decimals, first)),
        Value::Map(entries) => entries
            .iter_mut()
            .for_each(|it| retype(&mut it.1, with_decimals, first)),
        _ => {}
    }
}

/// Whether the written values stay distinct as numbers. If `1.1` and `1.10` were both written, they differ.
fn has_one_spelling(history: &History) -> bool {
    let values = history
        .written_values()
        .into_iter()
        .map(|word| history.pool.value(word));
    let scalars = values.filter(|value| value.as_list().is_none());
    scalars
        .map(|value| value.as_str().and_then(decimal).unwrap_or(value))
        .all_unique()
}

/// Returns a copy of the history with strings converted to the numbers that they spell, the first such string, and its
/// line. Returns `None` if there are no such strings. Keys are converted only if `in_keys` is set.
pub fn with_numbers(history: &History, in_keys: bool) -> Option<(History, String, u64)> {
    let mut changed: Option<(History, String, u64)> = None;
    let with_decimals = std::cell::LazyCell::new(|| has_one_spelling(history));
    for (at, operation) in history.operations().enumerate() {
        let record = operation.record();
        let current = operation
            .details()
            .map_or(Word::ABSENT, |details| details.current);
        let key = if in_keys {
            operation.key_word()
        } else {
            Word::ABSENT
        };
        for (field, word) in [key, record.input, record.output, current]
            .into_iter()
            .enumerate()
        {
            if word == Word::ABSENT || word == Word::NIL || matches!(history.pool.parts(word), Parts::Int(_))
            {
                continue;
            }
            let is_number = |word: Word| word.as_small().is_some();
            if history
                .pool
                .pair(word)
                .is_some_and(|(one, other)| is_number(one) && is_number(other))
            {
                continue;
            }
            let (mut value, mut first) = (history.pool.value(word), None);
            retype(&mut value, field > 0 && *with_decimals, &mut first);
            let Some(first) = first else { continue };
            let (copy, ..) = changed.get_or_insert_with(|| (history.clone(), first, operation.line()));
            let word = copy.pool.add_for(operation.f(), value);
            match field {
                0 => copy.keys[at] = copy.pool.settled(word),
                1 => copy.records[at].input = word,
                2 => copy.records[at].output = word,
                _ => copy.details[record.details as usize].current = word,
            }
        }
    }
    changed
}
