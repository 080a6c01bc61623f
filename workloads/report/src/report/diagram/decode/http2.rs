//! HTTP/2 frames (RFC 9113), and the gRPC messages in them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ordeal_model::CallSide;

use super::{Contents, LARGEST, Part, Step, StreamId, reverse};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEADER_LENGTH: usize = 9;
/// The length of the flag and the size before each gRPC message.
const GRPC_PREFIX: usize = 5;
/// The most bytes of HPACK's dynamic table. Its default size is 4,096.
const LARGEST_TABLE: usize = 64 << 10;
/// The most bytes of a method or a path that are kept.
const LONGEST_PATH: usize = 1024;

const END_STREAM: u8 = 0x01;
const ACK: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// The requests of one connection.
#[derive(Default)]
pub(super) struct Calls {
    /// The path of each request, by the direction in which it was sent and its HTTP/2 stream.
    paths: BTreeMap<(StreamId, u32), Option<Arc<str>>>,
    /// Requests share their paths, because one byte of HPACK can repeat a long one.
    distinct: BTreeSet<Arc<str>>,
}

impl Calls {
    fn insert(&mut self, call: (StreamId, u32), path: Option<String>) {
        let path = path.map(|path| self.distinct.get(&*path).cloned().unwrap_or_else(|| path.into()));
        self.distinct.extend(path.clone());
        self.paths.insert(call, path);
    }
}

enum FrameKind {
    Data,
    Headers,
    Continuation,
    /// It ends a stream or a connection.
    Abort(&'static str),
    Upkeep(&'static str),
}

struct FrameHeader {
    kind: FrameKind,
    flags: u8,
    stream: u32,
    /// The length of the frame, with this header.
    length: usize,
}

impl FrameHeader {
    /// Parses a frame header. Returns `None` unless the flags, stream and size are valid for the frame's type. This
    /// strictness is what distinguishes HTTP/2 from other bytes.
    fn parse(bytes: &[u8]) -> Option<Self> {
        let [s0, s1, s2, kind, flags, stream @ ..] = *bytes.first_chunk::<HEADER_LENGTH>()?;
        let (size, stream) = (
            u32::from_be_bytes([0, s0, s1, s2]) as usize,
            u32::from_be_bytes(stream),
        );
        let (kind, allowed_flags) = match (kind, stream, size) {
            (0, 1.., _) => (FrameKind::Data, END_STREAM | PADDED),
            (1, 1.., _) => (FrameKind::Headers, END_STREAM | END_HEADERS | PADDED | PRIORITY),
            (2, 1.., 5) => (FrameKind::Upkeep("PRIORITY"), 0),
            (3, 1.., 4) => (FrameKind::Abort("RST_STREAM"), 0),
            (4, 0, _) if size % 6 == 0 => (FrameKind::Upkeep("SETTINGS"), ACK),
            (6, 0, 8) => (FrameKind::Upkeep("PING"), ACK),
            (7, 0, 8..) => (FrameKind::Abort("GOAWAY"), 0),
            (8, _, 4) => (FrameKind::Upkeep("WINDOW_UPDATE"), 0),
            (9, 1.., _) => (FrameKind::Continuation, END_HEADERS),
            _ => return None,
        };
        let length = HEADER_LENGTH + size;
        (flags & !allowed_flags == 0 && size <= LARGEST).then_some(Self {
            kind,
            flags,
            stream,
            length,
        })
    }

    /// The payload of `frame`, without padding and priority.
    fn payload<'a>(&self, frame: &'a [u8]) -> Option<&'a [u8]> {
        let mut payload = &frame[HEADER_LENGTH..];
        if self.flags & PADDED != 0 {
            let (padding, rest) = payload.split_first()?;
            payload = &rest[..rest.len().checked_sub(usize::from(*padding))?];
        }
        payload.get(if self.flags & PRIORITY != 0 { 5.. } else { 0.. })
    }
}

/// Whether the bytes start a connection, or are whole frames of which one has a payload.
pub(super) fn is_http2(bytes: &[u8]) -> bool {
    let (mut rest, mut has_payload) = (bytes, false);
    while let Some(header) = FrameHeader::parse(rest).filter(|it| it.length <= rest.len()) {
        has_payload |= header.length > HEADER_LENGTH;
        rest = &rest[header.length..];
    }
    bytes.starts_with(PREFACE) || rest.is_empty() && has_payload
}

/// The state of one direction of a connection.
pub(super) struct Http2 {
    id: StreamId,
    hpack: loona_hpack::Decoder<'static>,
    /// Compressed headers that a later frame completes.
    header_block: Vec<u8>,
    /// The start of a gRPC message that a later frame completes, by HTTP/2 stream.
    pending: BTreeMap<u32, Vec<u8>>,
}

/// Returns an HPACK decoder whose dynamic table is filled with empty entries, as placeholders for the headers that were
/// sent before the capture began. HPACK indexes the table from its newest entry, so the entries that are added later
/// still get their correct indexes.
fn primed_decoder() -> loona_hpack::Decoder<'static> {
    const EMPTY_ENTRY: [u8; 3] = [0x40, 0, 0];
    const MOST_ENTRIES: usize = 128;
    let mut decoder = loona_hpack::Decoder::new();
    decoder.set_max_allowed_table_size(LARGEST_TABLE);
    (decoder.decode(&EMPTY_ENTRY.repeat(MOST_ENTRIES))).expect("the entries are valid");
    decoder
}

impl Http2 {
    pub(super) fn new(id: StreamId) -> Self {
        Self {
            id,
            hpack: primed_decoder(),
            header_block: Vec::new(),
            pending: BTreeMap::new(),
        }
    }

    /// Reads the frame at the start of `bytes`.
    pub(super) fn read(&mut self, bytes: &[u8], calls: &mut Calls, contents: &mut Contents) -> Step {
        if bytes.starts_with(PREFACE) {
            contents.label("HTTP/2");
            return Step::Consumed(PREFACE.len());
        }
        let header = match FrameHeader::parse(bytes) {
            Some(header) if header.length <= bytes.len() => header,
            None if bytes.len() >= HEADER_LENGTH => return Step::Invalid,
            _ => return Step::Incomplete,
        };
        let Some(payload) = header.payload(&bytes[..header.length]) else {
            return Step::Invalid;
        };
        match header.kind {
            FrameKind::Abort(name) => contents.label(name),
            FrameKind::Upkeep(name) => contents.upkeep.push(name),
            FrameKind::Data => self.data(&header, payload, calls, contents),
            FrameKind::Headers | FrameKind::Continuation => {
                self.header_block.extend_from_slice(payload);
                if header.flags & END_HEADERS != 0 {
                    self.headers(header.stream, calls, contents);
                }
            }
        }
        Step::Consumed(header.length)
    }

    fn headers(&mut self, stream: u32, calls: &mut Calls, contents: &mut Contents) {
        let (mut method, mut path) = (None, None);
        let block = std::mem::take(&mut self.header_block);
        let decoded = self.hpack.decode_with_cb(&block, |name, value| {
            let start = || value[..value.len().min(LONGEST_PATH)].to_vec();
            match &*name {
                b":method" => method = Some(start()),
                b":path" => path = Some(start()),
                b":status" => contents.label(format_args!("HTTP {}", value.escape_ascii())),
                b"grpc-status" | b"grpc-message" if !value.is_empty() => {
                    contents.label(format_args!("{}={}", name.escape_ascii(), value.escape_ascii()));
                }
                b"" => contents.header(b"(named before the capture)", &value),
                name => contents.header(name, &value),
            }
        });
        if decoded.is_err() {
            self.hpack = primed_decoder();
            contents.label("(malformed headers)");
        }
        if let Some(method) = method {
            let path = path.map(|it| it.escape_ascii().to_string());
            let shown = path.as_deref().unwrap_or("(path unknown)");
            contents.label(format_args!("{} {shown}", method.escape_ascii()));
            calls.insert((self.id, stream), path);
        } else if contents.parts.is_empty() {
            contents.label("HEADERS");
        }
    }

    fn data(&mut self, header: &FrameHeader, payload: &[u8], calls: &Calls, contents: &mut Contents) {
        let mut bytes = self.pending.remove(&header.stream).unwrap_or_default();
        bytes.extend_from_slice(payload);
        let mut rest = &bytes[..];
        while let Some(length) = grpc_length(rest).filter(|length| *length <= rest.len()) {
            let side = self.side(header.stream, calls);
            // Label the message with its call's path, unless the request line is already shown. The later messages of a
            // streaming call arrive without headers.
            let has_request_line = side.is_response == Some(false) && !contents.parts.is_empty();
            if let Some(path) = side.path.as_ref().filter(|_| !has_request_line) {
                contents.label(path);
            }
            let path_length = side.path.as_ref().map_or(0, String::len);
            contents.push(Part::Grpc(side, rest[GRPC_PREFIX..length].to_vec()), path_length);
            rest = &rest[length..];
        }
        let may_be_grpc =
            grpc_length(rest).is_some() || rest.len() < GRPC_PREFIX && matches!(rest, [0 | 1, ..]);
        if may_be_grpc && header.flags & END_STREAM == 0 {
            contents.label("(continued in a later frame)");
            bytes.drain(..bytes.len() - rest.len());
            self.pending.insert(header.stream, bytes);
        } else if !rest.is_empty() {
            contents.body(rest);
        } else if contents.parts.is_empty() {
            contents.label("(end of the body)");
        }
    }

    fn side(&self, stream: u32, calls: &Calls) -> CallSide {
        let request = calls.paths.get(&(self.id, stream));
        let answered = calls.paths.get(&(reverse(self.id), stream));
        CallSide {
            path: request
                .or(answered)
                .and_then(|it| it.as_deref())
                .map(str::to_owned),
            is_response: request.map(|_| false).or(answered.map(|_| true)),
        }
    }
}

/// The length of the gRPC message that starts here, with its prefix.
fn grpc_length(bytes: &[u8]) -> Option<usize> {
    let [is_compressed, size @ ..] = *bytes.first_chunk::<GRPC_PREFIX>()?;
    let size = u32::from_be_bytes(size) as usize;
    (is_compressed <= 1 && size <= LARGEST).then_some(GRPC_PREFIX + size)
}
