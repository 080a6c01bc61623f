//! The values that operations carry: keys, arguments and results.

use std::fmt;
use std::hash::{Hash, Hasher};

use derive_more::From;
use itertools::Itertools;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

/// A key, an argument or a result.
///
/// All history formats share this type. JSON `null`, EDN `nil` and a missing field are all [`Value::Nil`]. EDN
/// keywords and symbols become strings, and EDN sets and lists become lists. Two values are equal when they have
/// the same kind and content; the order of a map's entries does not matter.
#[derive(Clone, Debug, Default, From, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Value {
    /// Nothing: a missing key, or no argument.
    #[default]
    Nil,
    /// True or false.
    #[from]
    Bool(bool),
    /// An integer.
    #[from]
    Int(i64),
    /// A number with a fraction or an exponent.
    Float(Real),
    /// An integer outside the range of `i64`, as canonical decimal digits (optional minus sign, no leading zeros),
    /// so that no precision is lost.
    Big(Box<str>),
    /// A string.
    #[from(&str, String)]
    Str(Box<str>),
    /// Several values in order.
    #[from]
    List(Vec<Value>),
    /// Entries sorted by key, each key once.
    Map(Vec<(Value, Value)>),
}

/// A floating-point number compared by its bits, so that it can be a key or a state.
#[derive(Clone, Copy, Debug)]
pub struct Real(pub f64);

impl Value {
    /// Builds a map from entries in any order. For duplicate keys, the last entry wins.
    pub fn map(entries: impl IntoIterator<Item = (Value, Value)>) -> Value {
        let mut sorted: Vec<(Value, Value)> = entries.into_iter().collect();
        sorted.sort_by(|one, other| one.0.cmp(&other.0));
        sorted.dedup_by(|later, earlier| {
            let again = later.0 == earlier.0;
            if again {
                std::mem::swap(&mut earlier.1, &mut later.1);
            }
            again
        });
        Value::Map(sorted)
    }

    /// Whether this is [`Value::Nil`].
    pub fn is_nil(&self) -> bool {
        matches!(self, Value::Nil)
    }

    /// The integer, if it is one.
    pub fn as_int(&self) -> Option<i64> {
        match self {
            Value::Int(number) => Some(*number),
            _ => None,
        }
    }

    /// The string, if it is one.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Value::Str(text) => Some(text),
            _ => None,
        }
    }

    /// The elements, if it is a list.
    pub fn as_list(&self) -> Option<&[Value]> {
        match self {
            Value::List(elements) => Some(elements),
            _ => None,
        }
    }

    /// The elements of a list. Any other value has none.
    pub(crate) fn items(&self) -> &[Value] {
        self.as_list().unwrap_or_default()
    }

    /// The entries sorted by key, if it is a map.
    pub fn as_map(&self) -> Option<&[(Value, Value)]> {
        match self {
            Value::Map(entries) => Some(entries),
            _ => None,
        }
    }

    /// The value under a string key, if it is a map that has one.
    pub(crate) fn field(&self, name: &str) -> Option<&Value> {
        let mut entries = self.as_map()?.iter();
        entries.find_map(|(key, value)| (key.as_str() == Some(name)).then_some(value))
    }

    /// The approximate size in bytes, including heap data.
    pub(crate) fn bytes(&self) -> usize {
        let beside = match self {
            Value::Nil | Value::Bool(_) | Value::Int(_) | Value::Float(_) => 0,
            Value::Big(text) | Value::Str(text) => text.len(),
            Value::List(elements) => elements.iter().map(Value::bytes).sum(),
            Value::Map(entries) => entries
                .iter()
                .map(|(key, value)| key.bytes() + value.bytes())
                .sum(),
        };
        size_of::<Value>() + beside
    }

    /// Converts the value to JSON. Non-string map keys become strings, and so do integers beyond 64 bits.
    pub fn to_json(&self) -> serde_json::Value {
        match self {
            Value::Nil => serde_json::Value::Null,
            Value::Bool(truth) => (*truth).into(),
            Value::Int(number) => (*number).into(),
            Value::Float(Real(number)) => serde_json::Number::from_f64(*number)
                .map_or_else(|| number.to_string().into(), serde_json::Value::Number),
            Value::Big(digits) => match digits.parse::<u64>() {
                Ok(number) => number.into(),
                Err(_) => digits.to_string().into(),
            },
            Value::Str(text) => text.to_string().into(),
            Value::List(elements) => elements.iter().map(Value::to_json).collect(),
            Value::Map(entries) => {
                let entries = entries
                    .iter()
                    .map(|(key, value)| (key.key_text(), value.to_json()));
                serde_json::Value::Object(entries.collect())
            }
        }
    }

    /// The string that represents this value as a key of a JSON object.
    pub(crate) fn key_text(&self) -> String {
        match self {
            Value::Str(text) => text.to_string(),
            other => other.json_text(),
        }
    }

    /// The value as JSON text, with integers at full precision.
    pub fn json_text(&self) -> String {
        serde_json::to_string(&Exact(self)).expect("keys are texts")
    }
}

impl From<serde_json::Value> for Value {
    fn from(json: serde_json::Value) -> Self {
        match json {
            serde_json::Value::Null => Value::Nil,
            serde_json::Value::Bool(truth) => Value::Bool(truth),
            serde_json::Value::Number(number) => match (number.as_i64(), number.as_u64(), number.as_f64()) {
                (Some(whole), _, _) => Value::Int(whole),
                (None, Some(large), _) => Value::Big(large.to_string().into()),
                (None, None, Some(fraction)) => Value::Float(Real(fraction)),
                (None, None, None) => Value::Big(number.to_string().into()),
            },
            serde_json::Value::String(text) => Value::Str(text.into()),
            serde_json::Value::Array(elements) => {
                Value::List(elements.into_iter().map(Value::from).collect())
            }
            serde_json::Value::Object(entries) => Value::map(
                entries
                    .into_iter()
                    .map(|(key, value)| (Value::Str(key.into()), value.into())),
            ),
        }
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        match i64::try_from(number) {
            Ok(number) => Value::Int(number),
            Err(_) => Value::Big(number.to_string().into()),
        }
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Value::Nil, Into::into)
    }
}

impl<A: Into<Value>, B: Into<Value>> From<(A, B)> for Value {
    /// A list of two, as `cas` takes it: the expected value and the new one.
    fn from((first, second): (A, B)) -> Self {
        Value::List(vec![first.into(), second.into()])
    }
}

/// Formats a value for messages. A string is quoted unless it is a single word.
impl fmt::Display for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Nil => out.write_str("nil"),
            Value::Bool(truth) => truth.fmt(out),
            Value::Int(number) => number.fmt(out),
            // `1.0`, not `1`, because the float and the integer are different values.
            Value::Float(Real(number)) => write!(out, "{number:?}"),
            Value::Big(digits) => out.write_str(digits),
            Value::Str(text) => {
                let bare = !text.is_empty() && text.bytes().all(|b| b.is_ascii_graphic() && b != b'"');
                let shown: String = text.chars().take(LONGEST_TEXT_SHOWN).collect();
                let cut = if shown.len() < text.len() { "…" } else { "" };
                if bare {
                    write!(out, "{shown}{cut}")
                } else {
                    write!(out, "{shown:?}{cut}")
                }
            }
            Value::List(elements) => write!(out, "[{}]", elements.iter().format(" ")),
            Value::Map(entries) => {
                let entries = entries.iter().map(|(key, value)| format!("{key}: {value}"));
                write!(out, "{{{}}}", entries.format(", "))
            }
        }
    }
}

/// Longer strings are truncated for display.
const LONGEST_TEXT_SHOWN: usize = 120;

impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Value::Nil => serializer.serialize_unit(),
            Value::Bool(truth) => serializer.serialize_bool(*truth),
            Value::Int(number) => serializer.serialize_i64(*number),
            Value::Float(_) | Value::Big(_) => self.to_json().serialize(serializer),
            Value::Str(text) => serializer.serialize_str(text),
            Value::List(elements) => serializer.collect_seq(elements),
            Value::Map(entries) => {
                serializer.collect_map(entries.iter().map(|(key, value)| (key.key_text(), value)))
            }
        }
    }
}

/// Serializes a value for a history file, with big integers as JSON numbers. Results use strings for them instead,
/// like [`Value::to_json`], because most JSON parsers would round them.
pub(crate) struct Exact<'a>(pub(crate) &'a Value);

impl Serialize for Exact<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Value::Big(digits) => RawValue::from_string(digits.to_string())
                .expect("whole numbers are JSON")
                .serialize(serializer),
            Value::List(elements) => serializer.collect_seq(elements.iter().map(Exact)),
            Value::Map(entries) => {
                let entries = entries.iter();
                serializer.collect_map(entries.map(|(key, value)| (key.key_text(), Exact(value))))
            }
            other => other.serialize(serializer),
        }
    }
}

/// Serializes an optional field with [`Exact`].
pub(super) fn exactly<S: Serializer>(value: &Option<Value>, serializer: S) -> Result<S::Ok, S::Error> {
    value.as_ref().map(Exact).serialize(serializer)
}

/// Integers beyond 64 bits are rounded here, as in serde_json. [`Value::from_json`] reads them exactly.
impl<'de> Deserialize<'de> for Value {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        serde_json::Value::deserialize(deserializer).map(Value::from)
    }
}

impl Real {
    /// The bits of the number, with both zeros and all NaNs canonicalized.
    pub(super) fn bits(self) -> u64 {
        match self.0 {
            0.0 => 0,
            odd if odd.is_nan() => f64::NAN.to_bits(),
            number => number.to_bits(),
        }
    }
}

impl PartialEq for Real {
    fn eq(&self, other: &Self) -> bool {
        self.bits() == other.bits()
    }
}

impl Eq for Real {}

impl Hash for Real {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.bits().hash(state);
    }
}

impl PartialOrd for Real {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Real {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        f64::from_bits(self.bits()).total_cmp(&f64::from_bits(other.bits()))
    }
}

/// Converts an integer key to a string, because the keys of a JSON object are always strings.
pub(crate) fn by_name(key: Value) -> Value {
    match key {
        Value::Int(number) => Value::from(number.to_string()),
        key => key,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses the worst-case order, in which insertion sort would take 10^11 moves.
    #[test]
    fn maps_are_sorted_in_one_go_and_the_later_of_two_entries_counts() {
        const KEYS: i64 = 500_000;
        let entries = |value: i64| {
            (0..KEYS)
                .rev()
                .map(move |key| (Value::Int(key), Value::Int(value)))
        };
        let map = Value::map(entries(1).chain(entries(2)));
        let expected: Vec<(Value, Value)> = (0..KEYS).map(|key| (Value::Int(key), Value::Int(2))).collect();
        assert!(map.as_map() == Some(&expected));
    }
}
