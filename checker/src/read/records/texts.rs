//! Decides whether the cells of a CSV file that look like numbers are strings.
//!
//! A plain cell has no type, but the items of a collection do. If a scan returns `[["7", "12"]]`, then keys and values
//! are strings, so the plain cells `7` and `12` elsewhere in the file must be read as strings too.

use crate::history::{Value, is_scan};

/// Tracks whether the keys (or the values) seen inside collections were numbers, or strings that look like numbers.
#[derive(Default)]
pub(super) struct Types {
    has_number: bool,
    has_digits: bool,
}

impl Types {
    fn see(&mut self, value: &Value) {
        match value {
            Value::Str(text) => self.has_digits |= text.parse::<f64>().is_ok(),
            Value::List(elements) => elements.iter().for_each(|element| self.see(element)),
            other => self.has_number |= is_number(other),
        }
    }

    pub(super) fn are_strings(&self) -> bool {
        self.has_digits && !self.has_number
    }
}

pub(super) fn is_number(value: &Value) -> bool {
    matches!(value, Value::Int(_) | Value::Big(_) | Value::Float(_))
}

/// Records in `keys` and `values` which types occur in `value`, the argument or result of the function `f`.
pub(super) fn see(f: &str, value: &Value, keys: &mut Types, values: &mut Types) {
    let mut see_entry = |key: &Value, value: Option<&Value>| {
        keys.see(key);
        value.into_iter().for_each(|value| values.see(value));
    };
    match value {
        Value::List(entries) if is_scan(f) => entries.iter().for_each(|entry| match entry {
            Value::List(pair) => see_entry(pair.first().unwrap_or(&Value::Nil), pair.get(1)),
            Value::Map(fields) => see_entry(
                field(fields, "key").unwrap_or(&Value::Nil),
                field(fields, "value"),
            ),
            key => see_entry(key, None),
        }),
        Value::Map(fields) if is_scan(f) => {
            for (name, part) in fields {
                match name.as_str() {
                    Some("prefix" | "from" | "to") => keys.see(part),
                    Some("limit" | "count") => {}
                    _ if part.as_list().is_some() => see(f, part, keys, values),
                    _ => {
                        keys.see(name);
                        values.see(part);
                    }
                }
            }
        }
        Value::List(steps) if f == "txn" => {
            for step in steps {
                match step.as_list() {
                    Some([Value::Str(f), range, result]) if is_scan(f) => {
                        see(f, range, keys, values);
                        see(f, result, keys, values);
                    }
                    Some([f, key, value]) => {
                        keys.see(key);
                        values.see(if f.as_str() == Some("delete") {
                            &Value::Nil
                        } else {
                            value
                        });
                    }
                    _ => {}
                }
            }
        }
        Value::List(_) => values.see(value),
        _ => {}
    }
}

fn field<'a>(fields: &'a [(Value, Value)], wanted: &str) -> Option<&'a Value> {
    let is_wanted = |name: &Value| {
        name.as_str()
            .is_some_and(|name| name.eq_ignore_ascii_case(wanted))
    };
    fields
        .iter()
        .find(|(name, _)| is_wanted(name))
        .map(|(_, value)| value)
}

/// Replaces each part of `value` for which `replacement` has one. Returns whether there was any.
pub(super) fn replace(value: &mut Value, replacement: &impl Fn(&Value) -> Option<Value>) -> bool {
    let mut is_changed = false;
    if let Some(new) = replacement(value) {
        *value = new;
        return true;
    }
    match value {
        Value::List(items) => items
            .iter_mut()
            .for_each(|it| is_changed |= replace(it, replacement)),
        Value::Map(entries) => entries
            .iter_mut()
            .for_each(|it| is_changed |= replace(&mut it.1, replacement)),
        _ => {}
    }
    is_changed
}
