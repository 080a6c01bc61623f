//! Turns the bytes of messages into readable text.
//!
//! [`unframe`] follows each TCP stream and removes the framing of HTTP/1 or HTTP/2. [`Contents::summary`] then decodes
//! the bodies, which is done only for the messages that the page holds. A capture starts in the middle of most
//! connections, so every format is recognised from the bytes alone.
//!
//! Compression lets a few bytes stand for many, so all decoding draws on one [`Budget`]. A message that exceeds it, or
//! that makes a decoder panic, is left undecoded.

mod http1;
mod http2;
mod payload;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io::Read;
use std::panic::{AssertUnwindSafe, catch_unwind};

use flate2::read::GzDecoder;
use ordeal_model::{CallSide, ProtoDecoder};

use super::messages::{Kind, Message};
use http1::Http1;
use http2::{Calls, Http2};

/// The most bytes of a body that are decoded.
const LARGEST: usize = 256 << 10;
/// The most bytes of a message's headers that are kept.
const MOST_HEADER_BYTES: usize = 4096;
/// The most bytes of a summary that are kept.
const LONGEST_SUMMARY: usize = 16_384;
/// The most bytes that unframing may add to one message.
const MESSAGE_BUDGET: usize = 1 << 20;

/// The bytes that decoding may still add to the messages: labels, headers and decompressed bodies.
pub(super) struct Budget(usize);

impl Default for Budget {
    fn default() -> Self {
        Self(64 << 20)
    }
}

/// What a message holds, without its framing. A body belongs to the message that completes it.
#[derive(Debug, Default)]
pub(super) struct Contents {
    parts: Vec<Part>,
    /// The frames of HTTP/2 that only keep a connection going. They are shown if there is nothing else.
    upkeep: Vec<&'static str>,
    /// One header on each line.
    pub(super) headers: String,
    /// The bytes that may still be added. At zero, the contents are incomplete.
    room: usize,
}

#[derive(Debug)]
enum Part {
    /// A request line, a status or the like.
    Label(String),
    Body(Vec<u8>),
    Grpc(CallSide, Vec<u8>),
}

/// The result of reading one unit of a protocol, such as a frame.
enum Step {
    Consumed(usize),
    Incomplete,
    Invalid,
}

/// One direction of a connection: its link and its ports.
pub(super) type StreamId = ((u8, u8), [u16; 2]);

#[derive(Default)]
struct Stream {
    /// The start of a unit that a later message completes.
    pending: Vec<u8>,
    http1: Http1,
    /// Set once the stream is known to be HTTP/2.
    http2: Option<Http2>,
}

/// The contents of each message. They are empty for a message that is not HTTP, is not wanted or exceeds the budget.
pub(super) fn unframe(messages: &[Message], is_wanted: &[bool], budget: &mut Budget) -> Vec<Contents> {
    let mut connections = BTreeMap::<StreamId, Vec<usize>>::new();
    for (index, message) in messages.iter().enumerate().filter(|(_, it)| it.kind == Kind::Tcp) {
        connections
            .entry(Connection::id(message))
            .or_default()
            .push(index);
    }
    let mut all = Vec::from_iter(messages.iter().map(|_| Contents::default()));
    // Only one connection's state is in memory at a time.
    for indexes in connections.into_values() {
        let mut connection = Connection::default();
        for index in indexes {
            all[index] = connection.unframe(&messages[index], is_wanted[index], budget);
        }
    }
    all
}

/// The state of both directions of a connection.
#[derive(Default)]
pub(super) struct Connection {
    streams: BTreeMap<StreamId, Stream>,
    calls: Calls,
}

impl Connection {
    /// Identifies the connection of a message, whatever its direction.
    pub(super) fn id(message: &Message) -> StreamId {
        let id = (message.link, message.ports);
        id.min(reverse(id))
    }

    /// The contents of the connection's next message, as for [`unframe`].
    pub(super) fn unframe(&mut self, message: &Message, is_wanted: bool, budget: &mut Budget) -> Contents {
        let room = if is_wanted {
            budget.0.min(MESSAGE_BUDGET)
        } else {
            0
        };
        let mut contents = Contents {
            room,
            ..Contents::default()
        };
        let stream = self.streams.entry((message.link, message.ports)).or_default();
        let read = catch_unwind(AssertUnwindSafe(|| {
            stream.read(message, &mut self.calls, &mut contents);
        }));
        budget.0 -= room - contents.room;
        match read {
            Ok(()) if contents.room > 0 => return contents,
            Ok(()) => {}
            Err(_) => *stream = Stream::default(),
        }
        Contents::default()
    }
}

/// The other direction of a connection.
fn reverse(((from, to), [source, destination]): StreamId) -> StreamId {
    ((to, from), [destination, source])
}

impl Stream {
    fn read(&mut self, message: &Message, calls: &mut Calls, contents: &mut Contents) {
        if !message.continues {
            *self = Self::default();
        }
        if self.http2.is_none() && self.pending.is_empty() && http2::is_http2(&message.data) {
            self.http2 = Some(Http2::new((message.link, message.ports)));
        }
        let mut bytes = std::mem::take(&mut self.pending);
        bytes.extend_from_slice(&message.data);
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let step = match &mut self.http2 {
                Some(http2) => http2.read(rest, calls, contents),
                None => self.http1.read(rest, contents),
            };
            match step {
                Step::Consumed(length) => rest = &rest[length..],
                Step::Incomplete => {
                    contents.label("(continued in a later message)");
                    bytes.drain(..bytes.len() - rest.len());
                    self.pending = bytes;
                    break;
                }
                Step::Invalid => {
                    if !contents.parts.is_empty() {
                        contents.body(rest);
                    }
                    *self = Self::default();
                    break;
                }
            }
        }
    }
}

impl Contents {
    /// Adds a part that holds `text_length` bytes besides those of the message itself.
    fn push(&mut self, part: Part, text_length: usize) {
        self.room = self.room.saturating_sub(size_of::<Part>() + text_length);
        if self.room > 0 {
            self.parts.push(part);
        }
    }

    fn label(&mut self, text: impl ToString) {
        if self.room > 0 {
            let text = text.to_string();
            let length = text.len();
            self.push(Part::Label(text), length);
        }
    }

    /// Adds a body, or a further piece of the last one.
    fn body(&mut self, bytes: &[u8]) {
        match self.parts.last_mut() {
            Some(Part::Body(body)) => body.extend_from_slice(bytes),
            _ => self.push(Part::Body(bytes.to_vec()), 0),
        }
    }

    fn header(&mut self, name: &[u8], value: &[u8]) {
        if self.room > 0 && self.headers.len() < MOST_HEADER_BYTES {
            let line = format!("{}: {}\n", name.escape_ascii(), String::from_utf8_lossy(value));
            self.room = self.room.saturating_sub(line.len());
            self.headers += &line;
        }
    }

    /// The start of the message as text, without its headers. `None` if nothing in it was decoded.
    pub(super) fn summary(
        &self,
        message: &Message,
        protos: Option<&mut ProtoDecoder>,
        budget: &mut Budget,
    ) -> Option<String> {
        let mut text = catch_unwind(AssertUnwindSafe(|| self.text(message, protos, budget))).ok()??;
        if text.len() > LONGEST_SUMMARY {
            text = format!("{}…", &text[..text.floor_char_boundary(LONGEST_SUMMARY)]);
        }
        Some(text)
    }

    fn text(
        &self,
        message: &Message,
        mut protos: Option<&mut ProtoDecoder>,
        budget: &mut Budget,
    ) -> Option<String> {
        if self.parts.is_empty() && !self.upkeep.is_empty() {
            return Some(self.upkeep.join(" "));
        }
        if self.parts.is_empty() {
            let is_readable = matches!(message.kind, Kind::Tcp | Kind::Udp) && message.data.len() <= LARGEST;
            let text = is_readable.then(|| payload::decode(&message.data)).flatten()?;
            return (text.as_bytes() != message.data).then_some(text);
        }
        let mut text = String::new();
        for part in &self.parts {
            text += &match part {
                Part::Label(text) => text.clone(),
                Part::Body(bytes) | Part::Grpc(_, bytes) if bytes.len() > LARGEST => {
                    format!("({} bytes)", bytes.len())
                }
                Part::Body(bytes) => body_text(gunzip(bytes, budget).as_ref().unwrap_or(bytes)),
                Part::Grpc(side, bytes) => {
                    let unzipped = gunzip(bytes, budget);
                    let bytes = unzipped.as_ref().unwrap_or(bytes);
                    match protos.as_mut().and_then(|it| it.decode(side, bytes)) {
                        Some(text) => payload::expand_base64(&text, 0),
                        None => payload::protobuf(bytes, 0).unwrap_or_else(|| body_text(bytes)),
                    }
                }
            };
            text.push(' ');
            if text.len() > LONGEST_SUMMARY + 1 {
                break;
            }
        }
        text.pop();
        Some(text)
    }
}

fn body_text(bytes: &[u8]) -> String {
    payload::decode(bytes).unwrap_or_else(|| payload::opaque(bytes))
}

/// `None` unless the bytes are in the gzip format, and small enough once they are decompressed.
fn gunzip(bytes: &[u8], budget: &mut Budget) -> Option<Vec<u8>> {
    if !bytes.starts_with(&[0x1f, 0x8b]) {
        return None;
    }
    let (limit, mut plain) = (LARGEST.min(budget.0), Vec::new());
    let read = GzDecoder::new(bytes)
        .take(limit as u64 + 1)
        .read_to_end(&mut plain);
    budget.0 = budget.0.saturating_sub(plain.len());
    (read.is_ok() && plain.len() <= limit).then_some(plain)
}
