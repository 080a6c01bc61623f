//! Reads the events that have a line each on all threads, as Jepsen writes them.
//!
//! The first line that is anything else, such as a part of an event or a malformed one, ends this. The streaming parser
//! goes on from there, and reports the errors.

use std::io::{self, Read};

use super::parser::{Parser, Spot, Stop, Syntax};
use super::{Line, Numbered, event, fast, stopped};
use crate::history::{HistoryError, RawEvent};
use crate::read::blocks::{Block, Blocks, Next, Parse};
use crate::read::cells::{Cells, PlainLine};
use crate::read::{ReadOptions, Tuples};

/// Adds events to `history` for as long as each has its own line. The parser must be at the first of them.
pub(super) fn read<R: Read + Send>(
    parser: &mut Parser<R>,
    history: &mut Line<'_>,
    options: &ReadOptions,
) -> Result<(), HistoryError> {
    let format = Edn {
        syntax: parser.syntax(),
        tuples: history.tuples,
        options,
    };
    // The number of lines consumed.
    let mut passed = parser.spot().line - 1;
    let name = history.name.as_deref();
    let (buffered, source) = parser.lend();
    let mut blocks = Blocks::new(buffered, source);
    blocks.parse_all(None, name, &format, |block, parsed| {
        format.add(block, parsed, passed, history)?;
        passed += u64::from(parsed.count);
        history.builder.check_memory(passed)?;
        Ok(parsed.stop.map_or(Next::Continue, Next::StopAt))
    })?;
    let rest = blocks.into_rest();
    parser.resume(rest, passed + 1);
    Ok(())
}

/// How to parse the lines of one file.
struct Edn<'a> {
    syntax: Syntax,
    tuples: Tuples,
    options: &'a ReadOptions,
}

/// The events of a block.
#[derive(Default)]
struct Parsed {
    lines: Vec<ParsedLine>,
    cells: Cells,
    /// The number of lines that were parsed, and the offset of the next one, if there is one.
    count: u32,
    stop: Option<usize>,
}

struct ParsedLine {
    /// Counted from 1 where the block begins.
    number: u32,
    column: u32,
    content: Content,
}

enum Content {
    /// An event of the fast parser, and the offset of its line.
    Plain(PlainLine, u32),
    /// A map that needed the general parser.
    Odd(Option<Box<Numbered>>),
}

/// The line that begins at `start`, without its newline.
fn line_at(block: &Block, start: usize) -> &[u8] {
    let rest = &block.bytes[start..];
    &rest[..memchr::memchr(b'\n', rest).unwrap_or(rest.len())]
}

impl Edn<'_> {
    /// Parses a line with the general parser. `None` if it has no map. Fails if it has anything beside one map.
    fn general(
        &self,
        parser: &mut Parser<io::Empty>,
        line: &[u8],
        number: u64,
    ) -> Result<Option<(Option<Numbered>, Spot)>, Stop> {
        parser.restart(line, number, self.syntax);
        let Some(spot) = parser.next_event(None)? else {
            return Ok(None);
        };
        let event = event(parser, spot, self.tuples, self.options)?;
        match parser.peek()?.is_none() && parser.syntax() == self.syntax {
            true => Ok(Some((event, spot))),
            false => Err(parser.wrong("the line is not one event")),
        }
    }

    /// Adds the events of a block that follows `passed` lines.
    fn add(
        &self,
        block: &Block,
        parsed: &mut Parsed,
        passed: u64,
        history: &mut Line<'_>,
    ) -> Result<(), HistoryError> {
        let mut parser = Parser::new(io::empty());
        for ParsedLine {
            number,
            column,
            content,
        } in parsed.lines.drain(..)
        {
            let spot = Spot {
                line: passed + u64::from(number),
                column: u64::from(column),
            };
            match content {
                Content::Plain(plain, _) if history.takes_plain(plain.index, plain.rest.is_some()) => {
                    let pool = &mut history.builder.history.pool;
                    let event = parsed.cells.event(&block.bytes, &plain, spot.line, pool);
                    let f = self.options.renames.apply(event.f);
                    history.add_plain(RawEvent { f, ..event }, spot)?;
                }
                Content::Plain(_, start) => {
                    let map = self.general(&mut parser, line_at(block, start as usize), spot.line);
                    if let Some((event, spot)) = map.map_err(|stop| stopped(history.name, stop))? {
                        history.add(event, spot)?;
                    }
                }
                Content::Odd(event) => history.add(event.map(|event| *event), spot)?,
            }
        }
        Ok(())
    }
}

impl Parse for Edn<'_> {
    type Parsed = Parsed;

    fn parse(&self, block: &Block, parsed: &mut Parsed) {
        parsed.lines.clear();
        parsed.cells.clear();
        parsed.count = 0;
        parsed.stop = block.too_long.then_some(0);
        let mut fast = fast::Parser {
            cells: &mut parsed.cells,
            tuples: self.tuples,
            renames: &self.options.renames,
        };
        let is_edn = self.syntax.json == Some(false);
        let mut parser = Parser::new(io::empty());
        let mut start = 0;
        while start < block.bytes.len() && parsed.stop.is_none() {
            let number = parsed.count + 1;
            if is_edn && let Some(found) = fast.line(&block.bytes, start) {
                parsed.lines.push(ParsedLine {
                    number,
                    column: (found.brace - start + 1) as u32,
                    content: Content::Plain(found.event, start as u32),
                });
                start = found.end + 1;
            } else {
                let line = line_at(block, start);
                let Ok(map) = self.general(&mut parser, line, 1) else {
                    parsed.stop = Some(start);
                    return;
                };
                parsed.lines.extend(map.map(|(event, spot)| ParsedLine {
                    number,
                    column: spot.column as u32,
                    content: Content::Odd(event.map(Box::new)),
                }));
                start += line.len() + 1;
            }
            parsed.count = number;
        }
    }
}
