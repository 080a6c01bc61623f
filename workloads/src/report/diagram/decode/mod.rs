//! Turns the bytes of messages into readable text.
//!
//! [`unframe`] follows each TCP stream and removes the framing of HTTP/1 or HTTP/2. [`Contents::summary`] then decodes
//! the bodies, which is done only for the messages that the page holds. A capture starts in the middle of most
//! connections, so every format is recognised from the bytes alone.

mod http1;
mod http2;
mod payload;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io::Read;

use flate2::read::GzDecoder;

use super::messages::{Kind, Message};
use crate::client::{CallSide, ProtoDecoder};
use http1::Http1;
use http2::{Calls, Http2};

/// The most bytes of a body that are decoded.
const LARGEST: usize = 256 << 10;
/// The most bytes of a message's headers that are kept.
const MOST_HEADER_BYTES: usize = 4096;

/// What a message holds, without its framing. A body belongs to the message that completes it.
#[derive(Debug, Default)]
pub(super) struct Contents {
    parts: Vec<Part>,
    /// The frames of HTTP/2 that only keep a connection going. They are shown if there is nothing else.
    upkeep: Vec<&'static str>,
    /// One header on each line.
    pub(super) headers: String,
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
type StreamId = ((u8, u8), [u16; 2]);

#[derive(Default)]
struct Stream {
    /// The start of a unit that a later message completes.
    pending: Vec<u8>,
    http1: Http1,
    /// Set once the stream is known to be HTTP/2.
    http2: Option<Http2>,
}

/// The contents of each message. They are empty for a message that is not HTTP.
pub(super) fn unframe(messages: &[Message]) -> Vec<Contents> {
    let (mut streams, mut calls) = (BTreeMap::<StreamId, Stream>::new(), Calls::default());
    let read = |message: &Message| {
        if message.kind != Kind::Tcp {
            return Contents::default();
        }
        let id = (message.link, message.ports);
        let stream = streams.entry(id).or_default();
        if !message.continues {
            *stream = Stream::default();
        }
        if stream.http2.is_none() && stream.pending.is_empty() && http2::is_http2(&message.data) {
            stream.http2 = Some(Http2::new(id));
        }
        stream.read(&message.data, &mut calls)
    };
    messages.iter().map(read).collect()
}

impl Stream {
    fn read(&mut self, data: &[u8], calls: &mut Calls) -> Contents {
        let mut contents = Contents::default();
        let mut bytes = std::mem::take(&mut self.pending);
        bytes.extend_from_slice(data);
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            let step = match &mut self.http2 {
                Some(http2) => http2.read(rest, calls, &mut contents),
                None => self.http1.read(rest, &mut contents),
            };
            match step {
                Step::Consumed(length) => rest = &rest[length..],
                Step::Incomplete => {
                    contents.label("(continued in a later message)");
                    self.pending = rest.to_vec();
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
        contents
    }
}

impl Contents {
    fn label(&mut self, text: impl Into<String>) {
        self.parts.push(Part::Label(text.into()));
    }

    /// Adds a body, or a further piece of the last one.
    fn body(&mut self, bytes: &[u8]) {
        match self.parts.last_mut() {
            Some(Part::Body(body)) => body.extend_from_slice(bytes),
            _ => self.parts.push(Part::Body(bytes.to_vec())),
        }
    }

    fn header(&mut self, name: &[u8], value: &[u8]) {
        if self.headers.len() < MOST_HEADER_BYTES {
            self.headers += &format!("{}: {}\n", name.escape_ascii(), String::from_utf8_lossy(value));
        }
    }

    /// The message as text, without its headers. `None` if nothing in it was decoded.
    pub(super) fn summary(&self, message: &Message, mut protos: Option<&mut ProtoDecoder>) -> Option<String> {
        if self.parts.is_empty() && !self.upkeep.is_empty() {
            return Some(self.upkeep.join(" "));
        }
        if self.parts.is_empty() {
            let is_readable = matches!(message.kind, Kind::Tcp | Kind::Udp) && message.data.len() <= LARGEST;
            let text = is_readable.then(|| payload::decode(&message.data)).flatten()?;
            return (text.as_bytes() != message.data).then_some(text);
        }
        let text = |part: &Part| match part {
            Part::Label(text) => text.clone(),
            Part::Body(bytes) | Part::Grpc(_, bytes) if bytes.len() > LARGEST => {
                format!("({} bytes)", bytes.len())
            }
            Part::Body(bytes) => body_text(gunzip(bytes).as_ref().unwrap_or(bytes)),
            Part::Grpc(side, bytes) => {
                let unzipped = gunzip(bytes);
                let bytes = unzipped.as_ref().unwrap_or(bytes);
                match protos.as_mut().and_then(|it| it.decode(side, bytes)) {
                    Some(text) => payload::expand_base64(&text, 0),
                    None => payload::protobuf(bytes, 0).unwrap_or_else(|| body_text(bytes)),
                }
            }
        };
        Some(Vec::from_iter(self.parts.iter().map(text)).join(" "))
    }
}

fn body_text(bytes: &[u8]) -> String {
    payload::decode(bytes).unwrap_or_else(|| payload::opaque(bytes))
}

/// `None` unless the bytes are in the gzip format, and small enough once they are decompressed.
fn gunzip(bytes: &[u8]) -> Option<Vec<u8>> {
    if !bytes.starts_with(&[0x1f, 0x8b]) {
        return None;
    }
    let mut plain = Vec::new();
    (GzDecoder::new(bytes)
        .take(LARGEST as u64 + 1)
        .read_to_end(&mut plain))
    .ok()?;
    (plain.len() <= LARGEST).then_some(plain)
}
