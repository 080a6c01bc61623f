//! JSON formatting for `results.json`: one field a line, but each list on one line.
//!
//! The linearization of a large run lists a million operations.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::ser::{Formatter, PrettyFormatter, Serializer};

/// Serializes a value in this format.
///
/// # Errors
/// When it contains a map whose keys are not strings.
pub(crate) fn to_vec(value: &impl Serialize) -> serde_json::Result<Vec<u8>> {
    let mut text = Vec::new();
    value.serialize(&mut Serializer::with_formatter(
        &mut text,
        Fields(PrettyFormatter::new()),
    ))?;
    text.push(b'\n');
    Ok(text)
}

struct Fields<'a>(PrettyFormatter<'a>);

impl Formatter for Fields<'_> {
    fn begin_object<W: ?Sized + Write>(&mut self, to: &mut W) -> io::Result<()> {
        self.0.begin_object(to)
    }

    fn end_object<W: ?Sized + Write>(&mut self, to: &mut W) -> io::Result<()> {
        self.0.end_object(to)
    }

    fn begin_object_key<W: ?Sized + Write>(&mut self, to: &mut W, first: bool) -> io::Result<()> {
        self.0.begin_object_key(to, first)
    }

    fn begin_object_value<W: ?Sized + Write>(&mut self, to: &mut W) -> io::Result<()> {
        self.0.begin_object_value(to)
    }

    fn end_object_value<W: ?Sized + Write>(&mut self, to: &mut W) -> io::Result<()> {
        self.0.end_object_value(to)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn fields_have_lines_and_lists_have_one() {
        let value = json!({ "a": [1, 2, 3], "b": { "c": [] }, "d": [{ "e": 1 }] });
        let text = super::to_vec(&value).expect("text");
        let text = String::from_utf8(text).expect("text");
        assert_eq!(
            serde_json::from_str::<serde_json::Value>(&text).expect("JSON"),
            value
        );
        assert!(
            text.starts_with("{\n  \"a\": [1,2,3],\n  \"b\": {\n    \"c\": []\n  },\n"),
            "{text}"
        );
    }
}
