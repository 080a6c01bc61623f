//! A parsed block of lines.

use super::blocks::Block;
use super::fast::{Cells, PlainLine};
use super::fields::Fields;
use crate::history::Flaw;
use crate::read::limits::{MOST_VALUES, TOO_MANY_VALUES};

/// A parsed line.
#[derive(Debug)]
pub(super) enum ParsedLine {
    Plain(PlainLine),
    /// A line that needed the general parser.
    Odd(Box<Fields>),
}

/// The non-blank lines of a block, up to the first malformed one.
#[derive(Debug, Default)]
pub(super) struct Parsed {
    pub(super) bytes: Vec<u8>,
    /// Each line with its number, counted from 1 where the block begins.
    pub(super) lines: Vec<(u32, ParsedLine)>,
    pub(super) cells: Cells,
    /// The number of the malformed line, and its error.
    pub(super) flaw: Option<(u32, Flaw)>,
    /// The number of lines, including blank ones.
    pub(super) count: u64,
}

impl Parsed {
    /// Resets this block so that its buffers can be reused. `bytes` is not cleared, only overwritten later.
    pub(super) fn into_room(mut self) -> Parsed {
        self.lines.clear();
        self.cells.clear();
        Parsed {
            bytes: self.bytes,
            lines: self.lines,
            cells: self.cells,
            flaw: None,
            count: 0,
        }
    }

    /// Parses a block from offset `from`, reusing the buffers of `room`.
    pub(super) fn from(block: Block, from: usize, room: Parsed) -> Parsed {
        let mut parsed = Parsed {
            bytes: block.bytes,
            ..room
        };
        if block.too_long {
            let flaw = Flaw::TooMuch("the line exceeds the limit of 64 MiB; write one event per line");
            parsed.flaw = Some((1, flaw));
            return parsed;
        }
        let mut start = from;
        while start < parsed.bytes.len() && parsed.flaw.is_none() {
            parsed.count += 1;
            start = match parsed.bytes[start] {
                b'\n' => start + 1,
                _ => parsed.line(start) + 1,
            };
        }
        parsed
    }

    /// Parses the line at `start` and returns its end offset.
    fn line(&mut self, start: usize) -> usize {
        // The line count fits, because a block has fewer than 2^32 bytes.
        let number = self.count as u32;
        if self.bytes.len() - start > MOST_VALUES && has_too_many_values(&self.bytes[start..]) {
            self.flaw = Some((number, Flaw::TooMuch(TOO_MANY_VALUES)));
            return start;
        }
        if let Some((plain, end)) = self.cells.line(&self.bytes, start) {
            self.lines.push((number, ParsedLine::Plain(plain)));
            return end;
        }
        let ended = memchr::memchr(b'\n', &self.bytes[start..]);
        let end = ended.map_or(self.bytes.len(), |length| start + length);
        let bytes = &self.bytes[start..end];
        if bytes.iter().all(u8::is_ascii_whitespace) {
            return end;
        }
        match Fields::read(bytes) {
            Ok(fields) => self.lines.push((number, ParsedLine::Odd(Box::new(fields)))),
            // Skip a truncated last line, such as a killed run leaves.
            Err(_) if ended.is_none() && Fields::is_truncated(bytes) => {}
            Err(flaw) => self.flaw = Some((number, flaw)),
        }
        end
    }
}

/// Whether the first of these lines would take too much memory to parse.
#[cold]
fn has_too_many_values(lines: &[u8]) -> bool {
    let line = &lines[..memchr::memchr(b'\n', lines).unwrap_or(lines.len())];
    memchr::memchr3_iter(b',', b'[', b'{', line).count() > MOST_VALUES
}
