//! A parsed block of lines.

use super::fields::Fields;
use crate::history::Flaw;
use crate::read::blocks::{Block, Parse};
use crate::read::cells::{Cells, PlainLine};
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
    /// Each line with its number, counted from 1 where the block begins.
    pub(super) lines: Vec<(u32, ParsedLine)>,
    pub(super) cells: Cells,
    /// The number of the malformed line, and its error.
    pub(super) flaw: Option<(u32, Flaw)>,
    /// The number of lines, including blank ones.
    pub(super) count: u64,
}

/// The format JSON Lines.
pub(super) struct Json;

impl Parse for Json {
    type Parsed = Parsed;

    fn parse(&self, block: &Block, parsed: &mut Parsed) {
        parsed.lines.clear();
        parsed.cells.clear();
        parsed.count = 0;
        let too_long = Flaw::TooMuch("the line exceeds the limit of 64 MiB; write one event per line");
        parsed.flaw = block.too_long.then_some((1, too_long));
        let mut start = 0;
        while start < block.bytes.len() && parsed.flaw.is_none() {
            parsed.count += 1;
            start = match block.bytes[start] {
                b'\n' => start + 1,
                _ => parsed.line(&block.bytes, start) + 1,
            };
        }
    }
}

impl Parsed {
    /// Parses the line at `start` and returns its end offset.
    fn line(&mut self, block: &[u8], start: usize) -> usize {
        // The line count fits, because a block has fewer than 2^32 bytes.
        let number = self.count as u32;
        if block.len() - start > MOST_VALUES && has_too_many_values(&block[start..]) {
            self.flaw = Some((number, Flaw::TooMuch(TOO_MANY_VALUES)));
            return start;
        }
        if let Some((plain, end)) = self.cells.line(block, start) {
            self.lines.push((number, ParsedLine::Plain(plain)));
            return end;
        }
        let ended = memchr::memchr(b'\n', &block[start..]);
        let end = ended.map_or(block.len(), |length| start + length);
        let bytes = &block[start..end];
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
