//! Parses and validates a request's fields, from its query string and its JSON or form body.
//!
//! All validation happens here, before the request has any effect: field names must be known and unique,
//! strings must be valid UTF-8, and lengths must be within limits.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::de::{DeserializeSeed, Deserializer, Visitor};
use serde_json::Value;

use super::reply::Failure;
use crate::state::command::{MAX_KEY_BYTES, MAX_VALUE_BYTES};

/// The largest number accepted, far above any realistic log index. Beyond it, `serde_json` no longer parses
/// numbers such as `5.0` exactly.
pub(crate) const MAX_NUMBER: u64 = 900_000_000_000_000;

/// Maximum body size in bytes. A 1 MiB value can grow sixfold when every character is escaped, so no valid
/// request is larger.
pub(crate) const MAX_BODY_BYTES: usize = 8 << 20;

/// Maximum number of JSON values in a body, including nested ones. Valid requests have far fewer, but an 8
/// MiB body could hold millions, and each takes time on the worker thread.
const MAX_VALUES: usize = 8192;

/// The named fields of a request, from its query and its body.
#[derive(Debug, Default)]
pub(crate) struct Fields {
    fields: BTreeMap<String, Value>,
}

impl Fields {
    /// Parses the query string and, if there is a body, a JSON object. `names` lists the fields that the
    /// route accepts.
    ///
    /// # Errors
    /// 400, naming the part that is invalid.
    pub(crate) fn parse(query: Option<&str>, body: &[u8], names: &[&str]) -> Result<Fields, Failure> {
        let mut fields = Fields::default();
        for (name, value) in pairs(query.unwrap_or("")) {
            fields.add(query_decoded(name)?, Value::String(query_decoded(value)?), names)?;
        }
        if !body.is_empty() {
            let left = Cell::new(MAX_VALUES);
            let mut reader = serde_json::Deserializer::from_slice(body);
            let object = reader.deserialize_map(Unrepeated(&left));
            let object = object
                .and_then(|object| reader.end().map(|()| object))
                .map_err(|error| {
                    Failure::bad_request(format!("the body is not a valid JSON object: {error}"))
                })?;
            for (name, value) in object {
                fields.add(name, value, names)?;
            }
        }
        Ok(fields)
    }

    /// Like [`Fields::parse`], for a body that is labelled as a form. `curl -d` gives that label to JSON too, so the
    /// content decides.
    pub(super) fn parse_form(query: Option<&str>, body: &[u8], names: &[&str]) -> Result<Fields, Failure> {
        if matches!(body.trim_ascii_start(), [b'{' | b'[', ..]) || !body.contains(&b'=') {
            return Fields::parse(query, body, names);
        }
        let invalid = || {
            Failure::bad_request(
                "the form body is not percent-encoded UTF-8: with curl, use --data-urlencode",
            )
        };
        let mut fields = Fields::parse(query, &[], names)?;
        for (name, value) in pairs(str::from_utf8(body).map_err(|_| invalid())?) {
            let decoded = |text| query_decoded(text).map_err(|_| invalid());
            fields.add(decoded(name)?, Value::String(decoded(value)?), names)?;
        }
        Ok(fields)
    }

    /// Takes a list of objects, each of which may have the fields `names`. A missing list counts as empty.
    ///
    /// # Errors
    /// 400 if the field is not a list of objects.
    pub(crate) fn objects(&mut self, name: &str, names: &[&str]) -> Result<Vec<Fields>, Failure> {
        let wrong = || Failure::bad_request(format!("the field '{name}' must be a list of objects"));
        let list = match self.fields.remove(name) {
            None => return Ok(Vec::new()),
            Some(Value::Array(list)) => list,
            Some(_) => return Err(wrong()),
        };
        let object = |value| {
            let Value::Object(object) = value else {
                return Err(wrong());
            };
            let mut fields = Fields::default();
            for (name, value) in object {
                fields.add(name, value, names)?;
            }
            Ok(fields)
        };
        list.into_iter().map(object).collect()
    }

    fn add(&mut self, name: String, value: Value, names: &[&str]) -> Result<(), Failure> {
        if !names.contains(&name.as_str()) {
            let known = names.join(", ");
            return Err(Failure::bad_request(format!(
                "unknown field '{name}'; expected one of: {known}"
            )));
        }
        if self.fields.contains_key(&name) {
            return Err(Failure::bad_request(format!("the field '{name}' is given twice")));
        }
        self.fields.insert(name, value);
        Ok(())
    }

    /// The name of a field that has not been taken yet, if any.
    pub(crate) fn rest(&self) -> Option<&str> {
        self.fields.keys().next().map(String::as_str)
    }

    /// Whether the field was given at all.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.fields.contains_key(name)
    }

    /// Whether the field was given as JSON `null`.
    pub(crate) fn is_null(&self, name: &str) -> bool {
        self.fields.get(name) == Some(&Value::Null)
    }

    /// Takes a string field, if present.
    ///
    /// # Errors
    /// 400 if it is not a string.
    pub(crate) fn text(&mut self, name: &str) -> Result<Option<String>, Failure> {
        match self.fields.remove(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(_) => Err(Failure::bad_request(format!(
                "the field '{name}' must be a string"
            ))),
        }
    }

    /// Takes an integer field, if present.
    ///
    /// # Errors
    /// 400 if it is not an integer from 0 to [`MAX_NUMBER`].
    pub(crate) fn number(&mut self, name: &str) -> Result<Option<u64>, Failure> {
        let Some(value) = self.fields.remove(name) else {
            return Ok(None);
        };
        let number = match value {
            Value::String(text) => text.parse().ok(),
            value => whole(&value),
        };
        match number.filter(|number| *number <= MAX_NUMBER) {
            Some(number) => Ok(Some(number)),
            None => Err(Failure::bad_request(format!(
                "the field '{name}' must be a whole number, 0 to {MAX_NUMBER}"
            ))),
        }
    }

    /// Takes a boolean field (`1`, `0`, `true`, `false`, or empty for true). Returns `otherwise` if it is
    /// missing.
    ///
    /// # Errors
    /// 400 if it is not a boolean.
    pub(crate) fn flag(&mut self, name: &str, otherwise: bool) -> Result<bool, Failure> {
        match self.fields.remove(name) {
            None => Ok(otherwise),
            Some(Value::Bool(flag)) => Ok(flag),
            Some(Value::String(text)) if matches!(text.as_str(), "" | "1" | "true") => Ok(true),
            Some(Value::String(text)) if matches!(text.as_str(), "0" | "false") => Ok(false),
            Some(_) => Err(Failure::bad_request(format!("the field '{name}' must be 1 or 0"))),
        }
    }

    /// Takes the `key` field.
    ///
    /// # Errors
    /// 400 if it is missing, 413 if it is too long.
    pub(crate) fn key(&mut self) -> Result<Arc<str>, Failure> {
        let key = self
            .text("key")?
            .ok_or_else(|| Failure::bad_request("the field 'key' is missing"))?;
        checked_key(&key)
    }

    /// Takes the `value` field.
    ///
    /// # Errors
    /// 400 if it is missing, 413 if it is too long.
    pub(crate) fn value(&mut self) -> Result<Arc<str>, Failure> {
        let value = self
            .text("value")?
            .ok_or_else(|| Failure::bad_request("the field 'value' is missing"))?;
        checked_value(&value)
    }
}

/// The names and values in `a=b&c=d`, still encoded.
fn pairs(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let pairs = text.split('&').filter(|pair| !pair.is_empty());
    pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")))
}

/// Validates a key's length.
///
/// # Errors
/// 400 when it is empty, 413 when it is too long.
pub(crate) fn checked_key(key: &str) -> Result<Arc<str>, Failure> {
    match key.len() {
        0 => Err(Failure::bad_request("the key is empty")),
        1..=MAX_KEY_BYTES => Ok(Arc::from(key)),
        length => Err(Failure::too_large(format!(
            "the key has {length} bytes; the limit is {MAX_KEY_BYTES}"
        ))),
    }
}

/// Validates a value's length.
///
/// # Errors
/// 413 when it is too long.
pub(crate) fn checked_value(value: &str) -> Result<Arc<str>, Failure> {
    match value.len() {
        0..=MAX_VALUE_BYTES => Ok(Arc::from(value)),
        length => Err(Failure::too_large(format!(
            "the value has {length} bytes; the limit is {MAX_VALUE_BYTES}"
        ))),
    }
}

/// Converts a JSON number to an integer. JSON treats 5 and 5.0 as equal, so both are accepted as long as they
/// parse exactly.
fn whole(value: &Value) -> Option<u64> {
    let float = || {
        let float = value.as_f64()?;
        let exact = float.fract() == 0.0 && (0.0..=MAX_NUMBER as f64).contains(&float);
        exact.then_some(float as u64)
    };
    value.as_u64().or_else(float)
}

/// Percent-decodes part of a query string, treating `+` as a space as forms do.
///
/// # Errors
/// As [`percent_decoded`].
pub(crate) fn query_decoded(text: &str) -> Result<String, Failure> {
    if text.contains('+') {
        percent_decoded(&text.replace('+', " "))
    } else {
        percent_decoded(text)
    }
}

/// Undoes percent-encoding.
///
/// # Errors
/// 400 for an invalid escape or invalid UTF-8. Lossy decoding would produce a different key.
pub(crate) fn percent_decoded(text: &str) -> Result<String, Failure> {
    if !text.contains('%') {
        return Ok(text.to_owned());
    }
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        bytes.push(match byte {
            b'%' => {
                let digit = |byte: Option<u8>| byte.and_then(|byte| char::from(byte).to_digit(16));
                let (high, low) = (digit(rest.next()), digit(rest.next()));
                let (Some(high), Some(low)) = (high, low) else {
                    return Err(Failure::bad_request(
                        "a % in the URL is not followed by two hex digits",
                    ));
                };
                (high * 16 + low) as u8
            }
            byte => byte,
        });
    }
    String::from_utf8(bytes).map_err(|_| Failure::bad_request("the URL does not decode to valid UTF-8"))
}

/// Parses a JSON object and keeps repeated names, so that they can be rejected (serde_json would keep only
/// the last). The cell holds the number of values still allowed.
struct Unrepeated<'c>(&'c Cell<usize>);

impl<'de> Visitor<'de> for Unrepeated<'_> {
    type Value = Vec<(String, Value)>;

    fn expecting(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("an object")
    }

    fn visit_map<A: serde::de::MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut fields = Vec::new();
        while let Some(name) = map.next_key()? {
            fields.push((name, map.next_value_seed(Strict(self.0))?));
        }
        Ok(fields)
    }
}

/// Parses a JSON value, rejecting repeated names in nested objects.
struct Strict<'c>(&'c Cell<usize>);

impl<'de> DeserializeSeed<'de> for Strict<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        let left = self.0.get().checked_sub(1);
        let too_many = || serde::de::Error::custom(format!("it has more than {MAX_VALUES} values"));
        self.0.set(left.ok_or_else(too_many)?);
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Strict<'_> {
    type Value = Value;

    fn expecting(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("a JSON value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_string<E>(self, value: String) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: serde::de::SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        let mut values = Vec::new();
        while let Some(value) = list.next_element_seed(Strict(self.0))? {
            values.push(value);
        }
        Ok(Value::Array(values))
    }

    fn visit_map<A: serde::de::MapAccess<'de>>(self, mut map: A) -> Result<Value, A::Error> {
        let mut object = serde_json::Map::new();
        while let Some(name) = map.next_key::<String>()? {
            let value = map.next_value_seed(Strict(self.0))?;
            if object.contains_key(&name) {
                let twice = format!("the field '{name}' is given twice");
                return Err(serde::de::Error::custom(twice));
            }
            object.insert(name, value);
        }
        Ok(Value::Object(object))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: &[&str] = &["key", "value", "raw", "version"];

    fn refused(query: &str, body: &[u8]) -> String {
        match Fields::parse(Some(query), body, NAMES).and_then(|mut fields| {
            fields.key()?;
            fields.value()?;
            fields.number("version")?;
            fields.flag("raw", false)
        }) {
            Ok(_) => panic!("{query} {} was taken", String::from_utf8_lossy(body)),
            Err(failure) => format!("{} {}", failure.status.as_u16(), failure.message),
        }
    }

    #[test]
    fn a_number_is_exact_however_it_is_written() {
        let number = |text: &str| {
            let body = format!("{{\"version\":{text}}}");
            let mut fields = Fields::parse(None, body.as_bytes(), NAMES).unwrap();
            fields.number("version").ok().flatten()
        };
        for (text, want) in [
            ("0", Some(0)),
            ("5.0", Some(5)),
            ("1e3", Some(1000)),
            ("899999999999999.0", Some(899_999_999_999_999)),
            ("900000000000000.0", Some(MAX_NUMBER)),
            ("900000000000001", None),
            ("3952069741436986.0", None),
            ("18446744073709551615", None),
            ("-1", None),
            ("1.5", None),
        ] {
            assert_eq!(number(text), want, "{text}");
        }
    }

    #[test]
    fn both_forms_say_the_same() {
        let mut query = Fields::parse(Some("key=a%20b&value=%C3%A9+1&raw&version=3"), b"", NAMES).unwrap();
        let mut json = Fields::parse(
            None,
            "{\"key\":\"a b\",\"value\":\"é 1\",\"raw\":true,\"version\":3.0}".as_bytes(),
            NAMES,
        )
        .unwrap();
        for fields in [&mut query, &mut json] {
            assert_eq!(fields.number("version").unwrap(), Some(3));
            assert_eq!(&*fields.key().unwrap(), "a b");
            assert_eq!(&*fields.value().unwrap(), "é 1");
            assert!(fields.flag("raw", false).unwrap());
        }
    }

    #[test]
    fn what_does_not_read_is_refused_and_named() {
        for (query, body, want) in [
            ("value=1", &b""[..], "400 the field 'key' is missing"),
            ("key=&value=1", b"", "400 the key is empty"),
            ("key=a&key=b", b"", "400 the field 'key' is given twice"),
            ("key=a", b"{\"key\":\"b\"}", "400 the field 'key' is given twice"),
            (
                "",
                b"{\"key\":\"a\",\"key\":\"b\"}",
                "400 the field 'key' is given twice",
            ),
            ("kee=a", b"", "400 unknown field 'kee'"),
            (
                "key=%ff&value=1",
                b"",
                "400 the URL does not decode to valid UTF-8",
            ),
            ("key=%f&value=1", b"", "400 a % in the URL"),
            ("", b"{\"key\":\"a\"", "400 the body is not a valid JSON object"),
            ("", b"[1]", "400 the body is not a valid JSON object"),
            (
                "",
                b"{\"key\":\"\xff\"}",
                "400 the body is not a valid JSON object",
            ),
            ("", b"{\"key\":1}", "400 the field 'key' must be a string"),
            (
                "key=a&value=1&version=-1",
                b"",
                "400 the field 'version' must be a whole number",
            ),
            (
                "key=a&value=1",
                b"{\"version\":1.5}",
                "400 the field 'version' must be a whole number",
            ),
            ("key=a&value=1&raw=2", b"", "400 the field 'raw' must be 1 or 0"),
        ] {
            let got = refused(query, body);
            assert!(
                got.starts_with(want),
                "{query} {}: {got}",
                String::from_utf8_lossy(body)
            );
        }
        let long = "x".repeat(MAX_KEY_BYTES + 1);
        assert!(refused(&format!("key={long}&value=1"), b"").starts_with("413 the key has 4097 bytes"));
        let long = "x".repeat(MAX_VALUE_BYTES + 1);
        let body = format!("{{\"key\":\"k\",\"value\":\"{long}\"}}");
        assert!(refused("", body.as_bytes()).starts_with("413 the value has 1048577 bytes"));
    }
}
