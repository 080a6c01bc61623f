//! Parses streamed watch responses: server-sent events or JSON lines.

use checker::history::Value;
use serde::Deserialize;
use serde_json::Value as Json;

use super::Encoding;
use super::pointer::{Pointer, plain};
use super::rules::whole;

/// The format of the changes in a streaming response.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stream {
    /// How the stream is split into messages.
    pub form: StreamForm,
    /// The pointer to a message's list of changes. A message without the list has no changes.
    pub changes: Pointer,
    /// The pointer to the revision, tried first in the change and then in its message.
    pub rev: Pointer,
    /// The pointer to a change's key.
    pub key: Pointer,
    /// The pointer to a change's new value. A change without one is a deletion.
    pub value: Pointer,
}

/// How a streaming response is split into messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StreamForm {
    /// Server-sent events, as defined by the HTML standard, with JSON in `data`.
    Events,
    /// JSON values, each on a line of its own; or the messages of a gRPC stream.
    #[serde(alias = "messages")]
    Lines,
}

/// One change: revision, key and value.
pub type Change = (i64, Value, Value);

impl Stream {
    /// Removes the complete messages from the front of `arrived` and returns their changes. The caller starts with an
    /// empty buffer and only appends to it. `notice` gets each message that has no list of changes.
    ///
    /// # Errors
    /// If a message is malformed, in which case none of its changes can be trusted.
    pub fn take(
        &self,
        arrived: &mut Vec<u8>,
        encoding: Encoding,
        mut notice: impl FnMut(&str),
    ) -> Result<Vec<Change>, String> {
        let mut changes = Vec::new();
        for piece in self.form.take_pieces(arrived) {
            if piece.trim().is_empty() {
                continue;
            }
            let json: Json = serde_json::from_str(&piece)
                .map_err(|error| format!("invalid JSON in the stream: {error}"))?;
            let Some(listed) = self.changes.find(&json) else {
                notice(&piece);
                continue;
            };
            let listed = listed
                .as_array()
                .ok_or("`changes` does not point to a list in the stream")?;
            for change in listed {
                let rev = self.rev.find(change).or_else(|| self.rev.find(&json));
                let rev = rev.as_ref().and_then(whole);
                let key = self.key.find(change).map(|key| plain(&key));
                let (Some(rev), Some(key)) = (rev, key) else {
                    return Err(format!(
                        "a change in the stream has no revision or no key: {change}"
                    ));
                };
                let value = self.value.find(change).unwrap_or_default();
                changes.push((rev, Value::from(key), encoding.decode(&value)));
            }
        }
        Ok(changes)
    }
}

impl StreamForm {
    /// Removes the complete messages from the front of the buffer, and leaves an incomplete one.
    ///
    /// The last byte of the last removed line ending is left in the buffer too. That way, a CR still pairs with an LF
    /// that arrives in the next chunk, and a byte order mark is at the front of the buffer only at the start of the
    /// stream.
    fn take_pieces(self, arrived: &mut Vec<u8>) -> Vec<String> {
        const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();
        let mut rest = arrived.strip_prefix(BYTE_ORDER_MARK).unwrap_or(arrived);
        let (mut pieces, mut taken) = (Vec::new(), 0);
        let mut event = Event::default();
        while let Some((line, after)) = self.split_line(rest) {
            rest = after;
            let line = String::from_utf8_lossy(line);
            match self {
                Self::Lines => pieces.push(line.into_owned()),
                Self::Events if line.is_empty() => pieces.extend(std::mem::take(&mut event).into_piece()),
                Self::Events => {
                    event.add_field(&line);
                    continue;
                }
            }
            taken = arrived.len() - rest.len() - 1;
        }
        arrived.drain(..taken);
        pieces
    }

    /// The first complete line, and what follows its ending. Lines of an event stream end in LF, CRLF or CR.
    fn split_line(self, bytes: &[u8]) -> Option<(&[u8], &[u8])> {
        let ends_line = |byte: &u8| *byte == b'\n' || (*byte == b'\r' && self == Self::Events);
        let (line, rest) = bytes.split_at(bytes.iter().position(ends_line)?);
        Some((line, rest.strip_prefix(b"\r\n").unwrap_or(&rest[1..])))
    }
}

/// A server-sent event being read: <https://html.spec.whatwg.org/multipage/server-sent-events.html#event-stream-interpretation>.
#[derive(Default)]
struct Event {
    /// Whether it has a type other than the default, `message`.
    is_named: bool,
    data: String,
}

impl Event {
    fn add_field(&mut self, line: &str) {
        let (name, value) = line.split_once(':').unwrap_or((line, ""));
        let value = value.strip_prefix(' ').unwrap_or(value);
        match name {
            "event" => self.is_named = !matches!(value, "" | "message"),
            "data" => self.data.extend([value, "\n"]),
            // Ignore comments and unknown fields. `id` and `retry` are ignored too: they are for reconnecting, and a
            // watch resumes by revision instead.
            _ => {}
        }
    }

    /// Its data. A named event of plain text, such as a heartbeat, cannot hold changes and is skipped.
    fn into_piece(self) -> Option<String> {
        let is_text = !self.data.trim_start().starts_with(['{', '[']);
        (!(self.is_named && is_text)).then_some(self.data)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(form: &str, rest: &str) -> Stream {
        toml::from_str(&format!("form = \"{form}\"\n{rest}")).expect("a stream")
    }

    #[test]
    fn pieces_are_taken_whole_and_what_is_no_change_is_passed_over() {
        let stream = stream(
            "events",
            "changes = \"/changes\"\nrev = \"/index\"\nkey = \"/key\"\nvalue = \"/value\"",
        );
        let mut arrived =
            b": from 3\n\nid: 4\ndata: {\"index\":4,\"changes\":[{\"key\":\"a\",\"value\":\"7\"},\
            {\"key\":\"b\",\"value\":null}]}\n\nevent: gap\ndata: {}\n\ndata: {\"index\":5,"
                .to_vec();
        let changes = stream
            .take(&mut arrived, Encoding::String, |_| {})
            .expect("changes");
        let change = |rev, key: &str, value| (rev, Value::from(key), value);
        assert_eq!(
            changes,
            [change(4, "a", Value::Int(7)), change(4, "b", Value::Nil)]
        );
        assert_eq!(arrived, b"\ndata: {\"index\":5,", "half an event stays");
        arrived.extend_from_slice(b"\"changes\":[{\"key\":\"a\"}]}\r\n\r\n");
        let changes = stream
            .take(&mut arrived, Encoding::String, |_| {})
            .expect("changes");
        assert_eq!(changes, [change(5, "a", Value::Nil)]);
        assert_eq!(arrived, b"\n");
    }

    /// The revisions in a stream, which must not depend on the size of its chunks. `@7` stands for a change at revision 7.
    fn revisions(form: &str, text: &str) -> Result<Vec<i64>, String> {
        let pointers = "changes = \"\"\nrev = \"/0\"\nkey = \"/1\"\nvalue = \"/2\"";
        let stream = stream(form, pointers);
        let expand = |text: String, rev| text.replace(&format!("@{rev}"), &format!("[[{rev},\"é\"]]"));
        let text = (1..=9).fold(text.to_owned(), expand);
        let read = |size: usize| {
            let (mut arrived, mut changes) = (Vec::new(), Vec::new());
            for chunk in text.as_bytes().chunks(size) {
                arrived.extend_from_slice(chunk);
                changes.extend(stream.take(&mut arrived, Encoding::String, |_| {})?);
            }
            assert!(changes.iter().all(|(_, key, _)| *key == Value::from("é")));
            Ok(changes.into_iter().map(|(rev, ..)| rev).collect())
        };
        let whole = read(text.len());
        for size in 1..text.len() {
            assert_eq!(read(size), whole, "{text:?} in chunks of {size}");
        }
        whole
    }

    #[test]
    fn event_streams_are_parsed_as_the_html_standard_specifies() {
        let cases: [(&str, &[i64]); 12] = [
            ("data: @1\r\rdata: @2\r\r", &[1, 2]),
            (
                "data: @1\r\n\r\ndata: @2\n\rdata: @3\r\n\ndata:@4\r\r\n",
                &[1, 2, 3, 4],
            ),
            ("\u{feff}data: @1\n\n", &[1]),
            // A byte order mark anywhere but at the start becomes part of a field's name, so that field is ignored.
            (
                "\u{feff}\u{feff}data: @1\n\ndata: @2\n\n\u{feff}data: @3\n\n",
                &[2],
            ),
            ("data: [[1,\r\ndata\r: comment\ndata: \"é\"]]\r\n\r\n", &[1]),
            ("\n\n: data: @1\n\nid: 3\nretry: 10\nother\ndata: @2\n\n", &[2]),
            ("Data: @1\n\n data: @2\n\ndata : @3\n\ndatabase: @4\n\n", &[]),
            ("data\n\ndata:\ndata:\n\n", &[]),
            ("data: @1\n\ndata: @2\n", &[1]),
            ("data: @1\r\n", &[]),
            ("event: ping\ndata: still here\n\ndata: @1\n\n", &[1]),
            ("data: @1\nevent: put\n\n", &[1]),
        ];
        for (text, expected) in cases {
            assert_eq!(revisions("events", text).as_deref(), Ok(expected), "{text:?}");
        }
        // Skipping these might lose a change, which would look like a gap in the watch.
        for damaged in ["event: put\ndata: [[1,\n\n", "event: ping\n\ndata: text\n\n"] {
            assert!(revisions("events", damaged).is_err(), "{damaged:?}");
        }
    }

    #[test]
    fn json_lines_may_have_a_byte_order_mark_and_crlf() {
        assert_eq!(revisions("lines", "\u{feff}@1\r\n\r\n@2\n@3"), Ok(vec![1, 2]));
    }

    #[test]
    fn lines_hold_the_revision_in_each_change() {
        let stream = stream(
            "lines",
            "changes = \"/result/events\"\nrev = \"/kv/mod_revision\"\nkey = \"/kv/key|base64\"\nvalue = \"/kv/value|base64\"",
        );
        let mut arrived =
            b"{\"result\":{\"created\":true}}\n{\"result\":{\"events\":[{\"kv\":{\"key\":\"YQ==\",\
            \"mod_revision\":\"9\",\"value\":\"Nw==\"}}]}}\n"
                .to_vec();
        let changes = stream
            .take(&mut arrived, Encoding::String, |_| {})
            .expect("changes");
        assert_eq!(changes, [(9, Value::from("a"), Value::Int(7))]);
        let mut garbage = b"<html>\n".to_vec();
        assert!(stream.take(&mut garbage, Encoding::String, |_| {}).is_err());
        let mut nameless = b"{\"result\":{\"events\":[{}]}}\n".to_vec();
        assert!(
            stream
                .take(&mut nameless, Encoding::String, |_| {})
                .expect_err("refused")
                .contains("revision")
        );
    }
}
