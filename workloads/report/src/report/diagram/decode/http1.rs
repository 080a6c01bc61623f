//! HTTP/1: heads, bodies and chunks.

use httparse::Status::Complete;

use super::{Contents, LARGEST, Step};

const MOST_HEADERS: usize = 64;

/// The state of one direction of a connection.
#[derive(Default)]
pub(super) struct Http1 {
    /// Whether a head or a whole chunk has shown that the stream is HTTP.
    is_confirmed: bool,
    /// The length of the body that comes next.
    body_length: Option<usize>,
}

impl Http1 {
    /// Reads the head, body or chunk at the start of `bytes`.
    pub(super) fn read(&mut self, bytes: &[u8], contents: &mut Contents) -> Step {
        // Try to parse a head even if a body is expected, because the response to a HEAD request announces a body that
        // it does not have.
        if let Some(length) = self.head(bytes, contents) {
            self.is_confirmed = true;
            return Step::Consumed(length);
        }
        match self.body_length {
            Some(length) if length > LARGEST => Step::Invalid,
            Some(length) if length > bytes.len() => Step::Incomplete,
            Some(length) => {
                contents.body(&bytes[..length]);
                self.body_length = None;
                Step::Consumed(length)
            }
            None => self.chunk(bytes, contents),
        }
    }

    /// Returns the length of the head, if `bytes` start with a whole one.
    fn head(&mut self, bytes: &[u8], contents: &mut Contents) -> Option<usize> {
        let mut slots = [httparse::EMPTY_HEADER; MOST_HEADERS];
        let (length, label, headers) = if bytes.starts_with(b"HTTP/") {
            let mut response = httparse::Response::new(&mut slots);
            let Ok(Complete(length)) = response.parse(bytes) else {
                return None;
            };
            (length, format!("HTTP {}", response.code?), response.headers)
        } else {
            let mut request = httparse::Request::new(&mut slots);
            let Ok(Complete(length)) = request.parse(bytes) else {
                return None;
            };
            (
                length,
                format!("{} {}", request.method?, request.path?),
                request.headers,
            )
        };
        contents.label(label);
        self.body_length = None;
        for header in headers {
            contents.header(header.name.as_bytes(), header.value);
            if header.name.eq_ignore_ascii_case("content-length") {
                let length = String::from_utf8_lossy(header.value).parse().ok();
                self.body_length = length.filter(|length| *length > 0);
            }
        }
        Some(length)
    }

    fn chunk(&mut self, bytes: &[u8], contents: &mut Contents) -> Step {
        let (start, size) = match httparse::parse_chunk_size(bytes) {
            Ok(Complete((start, size))) if bytes[0].is_ascii_hexdigit() && size <= LARGEST as u64 => {
                (start, size)
            }
            _ => return Step::Invalid,
        };
        let end = start + size as usize;
        match bytes.get(end..end + 2) {
            Some(b"\r\n") if size == 0 && contents.parts.is_empty() => contents.label("(last chunk)"),
            Some(b"\r\n") if size == 0 => {}
            Some(b"\r\n") => contents.body(&bytes[start..end]),
            None if self.is_confirmed => return Step::Incomplete,
            _ => return Step::Invalid,
        }
        self.is_confirmed = true;
        Step::Consumed(end + 2)
    }
}
