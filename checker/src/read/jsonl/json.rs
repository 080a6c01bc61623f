//! JSON values through `serde_json`, with integers of any size kept exactly.
//!
//! `serde_json` rounds integers beyond 64 bits to floats, which would make different values equal. A first pass
//! gives up at any number that may have been rounded; a second, slower one then reads every number from its text.

use std::fmt;

use serde::Deserialize;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::history::{Real, Value};

/// Deeper values are rejected rather than overflowing the stack.
const DEEPEST: usize = 128;

impl Value {
    /// Parses a value from JSON. Integers keep all their digits.
    ///
    /// # Errors
    /// A message that says what is wrong with the text.
    pub fn from_json(text: &str) -> Result<Value, String> {
        parse(text.as_bytes(), |reader| reader).map_err(|error| message(&error))
    }
}

/// Parses all of `bytes`. For each pass, `seed` builds the serde seed from that pass's [`ValueReader`].
pub(super) fn parse<'de, S: DeserializeSeed<'de>>(
    bytes: &'de [u8],
    seed: impl Fn(ValueReader) -> S,
) -> serde_json::Result<S::Value> {
    let pass = |exact| {
        let mut json = serde_json::Deserializer::from_slice(bytes);
        let parsed = seed(ValueReader { exact, depth: 0 }).deserialize(&mut json)?;
        json.end().map(|()| parsed)
    };
    pass(false).or_else(|first| match pass(true) {
        // The second pass skips to the end of a value before it checks the depth, so it may fail at the end of the
        // input instead. Report the excessive nesting that the first pass found.
        Err(second) if second.is_eof() && first.to_string().starts_with("recursion") => Err(too_deep()),
        second => second,
    })
}

/// An error's text without `serde_json`'s line number, which is always 1 here.
pub(super) fn message(error: &serde_json::Error) -> String {
    match error.is_data() {
        true => without_position(error),
        false => format!(
            "invalid JSON at column {}: {}",
            error.column(),
            without_position(error)
        ),
    }
}

fn without_position(error: &serde_json::Error) -> String {
    let position = format!(" at line {} column {}", error.line(), error.column());
    error.to_string().trim_end_matches(&position).to_owned()
}

fn too_deep<E: de::Error>() -> E {
    E::custom(format!("values nested more than {DEEPEST} deep"))
}

/// Reads one [`Value`].
#[derive(Clone, Copy)]
pub(super) struct ValueReader {
    /// Whether numbers are read from their text.
    exact: bool,
    depth: usize,
}

impl<'de> DeserializeSeed<'de> for ValueReader {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(mut self, json: D) -> Result<Value, D::Error> {
        if self.depth > DEEPEST {
            return Err(too_deep());
        }
        self.depth += 1;
        if !self.exact {
            return json.deserialize_any(self);
        }
        let text = <&RawValue>::deserialize(json)?.get();
        if text.bytes().all(|byte| byte == b'-' || byte.is_ascii_digit()) {
            return Ok(text.parse().map_or_else(|_| Value::Big(text.into()), Value::Int));
        }
        let value = serde_json::Deserializer::from_str(text).deserialize_any(self);
        value.map_err(|error| de::Error::custom(without_position(&error)))
    }
}

impl<'de> Visitor<'de> for ValueReader {
    type Value = Value;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Nil)
    }

    fn visit_bool<E>(self, truth: bool) -> Result<Value, E> {
        Ok(truth.into())
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Value, E> {
        // `-0` and integers beyond 64 bits arrive as floats.
        match !self.exact && number.fract() == 0.0 && (number == 0.0 || number.abs() >= i64::MAX as f64) {
            true => Err(E::custom("the number may have been rounded")),
            false => Ok(Value::Float(Real(number))),
        }
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let mut elements = Vec::new();
        while let Some(element) = list.next_element_seed(self)? {
            elements.push(element);
        }
        Ok(Value::List(elements))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut entries = Vec::new();
        while let Some(key) = map.next_key::<String>()? {
            entries.push((key.into(), map.next_value_seed(self)?));
        }
        Ok(Value::map(entries))
    }
}
