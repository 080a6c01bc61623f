//! Converts strings of digits to numbers, to find out whether a history is invalid only because it mixes the two types,
//! as when a client writes `7` and reads `"7"`.

use super::pool::Parts;
use super::{History, Value, Word};

/// Converts each string of digits within `value` to a number, and stores the first such number in `first`.
fn retype(value: &mut Value, first: &mut Option<i64>) {
    match value {
        Value::Str(text) => {
            if let Some(number) = text
                .parse()
                .ok()
                .filter(|number: &i64| number.to_string() == **text)
            {
                first.get_or_insert(number);
                *value = Value::Int(number);
            }
        }
        Value::List(elements) => elements.iter_mut().for_each(|element| retype(element, first)),
        Value::Map(entries) => entries.iter_mut().for_each(|entry| retype(&mut entry.1, first)),
        _ => {}
    }
}

/// Returns a copy of the history with strings of digits converted to numbers, the first converted number, and its line.
/// Returns `None` if there are no such strings. Keys are converted only if `in_keys` is set.
pub fn with_numbers(history: &History, in_keys: bool) -> Option<(History, i64, u64)> {
    let mut changed: Option<(History, i64, u64)> = None;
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
            if word == Word::ABSENT || matches!(history.pool.parts(word), Parts::Int(_)) {
                continue;
            }
            let (mut value, mut first) = (history.pool.value(word), None);
            retype(&mut value, &mut first);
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
