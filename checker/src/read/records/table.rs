//! The reader of CSV: finds the header, and interprets blocks of rows on all threads.

use std::borrow::Cow;
use std::cell::Cell;
use std::io::{BufRead, BufReader, Read};
use std::ops::Range;

use super::csv::{Columns, Spellings};
use super::described::Described;
use super::operation::WasSeen;
use super::row::Row;
use super::split::split;
use super::timeline::Timeline;
use crate::history::{Flaw, History, HistoryError, Value};
use crate::read::blocks::{Block, Blocks, Next, Parse};
use crate::read::limits::{LONGEST, MOST_SKIPPED, TOO_LONG, TOO_MANY_SKIPPED};
use crate::read::names::Role;
use crate::read::{ReadOptions, Source, malformed, unreadable};

/// Where the header of a table is, and what separates its cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Table {
    /// How many lines come before the header, such as a title.
    preamble: u64,
    separator: u8,
}

/// The header must be within this many non-blank lines.
const PREAMBLE: usize = 20;

impl Table {
    /// The table that a text begins with, if a line names the columns of operations or events.
    pub(in crate::read) fn of(first: &[u8]) -> Option<Table> {
        let lines = (0..).zip(first.split(|&byte| byte == b'\n'));
        let mut lines = lines
            .filter(|(_, line)| !line.trim_ascii().is_empty())
            .take(PREAMBLE);
        lines.find_map(|(preamble, line)| {
            let is_header = |&separator: &u8| {
                let Ok(line) = std::str::from_utf8(line) else {
                    return false;
                };
                let mut names = Vec::new();
                match split(line, separator, &mut names) {
                    Ok(Some(_)) => {}
                    // Recognise a header that is too wide, so that the reader can name the limit.
                    Err(_) => names = line.split(char::from(separator)).map(Cow::from).collect(),
                    Ok(None) => return false,
                }
                let roles: Vec<Role> = names.iter().filter_map(|name| Role::of(name)).collect();
                let has = |role| roles.contains(&role);
                // A title or a log message also has words separated by spaces. So accept a space as the separator
                // only if every word names a column.
                (separator != b' ' || roles.len() == names.len())
                    && (has(Role::Call) && (has(Role::Return) || has(Role::Reply) || has(Role::Function))
                        || has(Role::Type) && has(Role::Function) && has(Role::Process))
            };
            let separator = *b",;\t| ".iter().find(|separator| is_header(separator))?;
            Some(Table { preamble, separator })
        })
    }
}

/// Reads a table whose header was found.
pub(in crate::read) fn read_csv(
    source: Source<'_>,
    name: Option<String>,
    table: Table,
) -> Result<History, HistoryError> {
    let mut timeline = Timeline::new(name.clone(), &source);
    let options = source.options.clone();
    let name = name.as_deref();
    let mut source = BufReader::new(source);
    let header = table.preamble + 1;
    let names = read_header(&mut source, name, table)?;
    timeline.find_unit(names.iter().map(String::as_str));
    let columns = Columns::new(names, options.rules).map_err(|problem| timeline.refusal(header, problem))?;
    let format = Csv {
        has_operations: columns.has(Role::Call),
        columns,
        separator: table.separator,
        options,
    };
    let mut reader = Reader {
        format: &format,
        name,
        timeline,
        spellings: Spellings::default(),
        line: header,
        last_row: header,
        unclosed: Vec::new(),
    };
    Blocks::new(Vec::new(), source).parse_all(None, name, &format, |block, rows| reader.add(block, rows))?;
    if !reader.unclosed.is_empty() {
        let flaw = Flaw::Syntax("a quoted cell is not closed".to_owned());
        return Err(malformed(name, reader.line + 1, flaw));
    }
    if let Some((what, number)) = reader.spellings.ambiguous_number(table.separator) {
        let problem = format!(
            "the {what} {number:?} may have a decimal mark or a thousands separator; remove thousands separators, \
             or write all fractions with the same mark and four digits"
        );
        return Err(malformed(name, header, Flaw::Field(problem)));
    }
    reader.timeline.with_types(&reader.spellings.whole).finish()
}

/// Consumes the lines up to the header, and returns the names of the columns.
fn read_header(
    source: &mut impl BufRead,
    name: Option<&str>,
    table: Table,
) -> Result<Vec<String>, HistoryError> {
    let mut line = Vec::new();
    for _ in 0..=table.preamble {
        line.clear();
        let read = source.take(LONGEST).read_until(b'\n', &mut line);
        read.map_err(|error| unreadable(name, error))?;
    }
    let line = String::from_utf8_lossy(&line);
    let mut names = Vec::new();
    split(&line, table.separator, &mut names).map_err(|flaw| malformed(name, table.preamble + 1, flaw))?;
    Ok(names.into_iter().map(Cow::into_owned).collect())
}

/// How to interpret the rows of one file.
struct Csv {
    columns: Columns,
    /// Whether each row is an operation, and not an event.
    has_operations: bool,
    separator: u8,
    options: ReadOptions,
}

/// A row that is neither blank nor a comment.
#[expect(clippy::large_enum_variant, reason = "nearly every row is the large variant")]
enum Interpreted {
    Described(Described),
    /// It only marks a phase of the test.
    Marker,
    /// Its meaning depends on the values of earlier rows, so it is interpreted again, in its turn. It has these bytes
    /// of its block.
    Postponed(Range<usize>),
}

/// The rows of a block, up to the first malformed one. Lines are counted from 1 where the block begins.
#[derive(Default)]
struct Rows {
    rows: Vec<(u32, Interpreted)>,
    spellings: Spellings,
    /// The error of the line after those that were parsed.
    flaw: Option<Flaw>,
    /// The numbers of lines and bytes that were parsed. Without a flaw, the rest is a row whose quotes are still open.
    lines: u32,
    parsed: usize,
}

impl Csv {
    /// `None` for a comment or a repeated header. `row` is only a buffer.
    #[inline(always)]
    fn interpret(
        &self,
        cells: &[Cow<'_, str>],
        row: &mut Row,
        spellings: &mut Spellings,
        was_seen: WasSeen<'_>,
    ) -> Result<Option<Interpreted>, String> {
        if cells.iter().all(|cell| cell.is_empty()) || !self.columns.fill(row, cells, spellings)? {
            return Ok(None);
        }
        if row.is_marker() {
            return Ok(Some(Interpreted::Marker));
        }
        let described = match self.has_operations {
            true => Described::operation(row, false, was_seen, &self.options)?,
            false => Described::event(row, &self.options)?,
        };
        Ok(Some(Interpreted::Described(described)))
    }

    fn parse_text(&self, text: &str, into: &mut Rows) -> Result<(), Flaw> {
        let mut cells = Vec::new();
        let mut row = Row::default();
        let needs_earlier = Cell::new(false);
        let was_seen = |_: &Value| {
            needs_earlier.set(true);
            false
        };
        while into.parsed < text.len()
            && let Some(extent) = split(&text[into.parsed..], self.separator, &mut cells)?
        {
            let mut interpreted = self.interpret(&cells, &mut row, &mut into.spellings, &was_seen);
            if needs_earlier.take() {
                interpreted = Ok(Some(Interpreted::Postponed(
                    into.parsed..into.parsed + extent.bytes,
                )));
            }
            if let Some(interpreted) = interpreted.map_err(Flaw::Field)? {
                into.rows.push((into.lines + 1, interpreted));
            }
            into.lines += extent.lines;
            into.parsed += extent.bytes;
        }
        Ok(())
    }
}

impl Parse for Csv {
    type Parsed = Rows;

    fn parse(&self, block: &Block, into: &mut Rows) {
        into.rows.clear();
        into.spellings = Spellings::default();
        into.lines = 0;
        into.parsed = 0;
        into.flaw = match std::str::from_utf8(&block.bytes) {
            _ if block.too_long => Some(Flaw::TooMuch(TOO_LONG)),
            Ok(text) => self.parse_text(text, into).err(),
            Err(_) => {
                let valid = block.bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
                let lines = &valid[..valid.rfind('\n').map_or(0, |end| end + 1)];
                let not_utf8 = Flaw::Syntax("not UTF-8; save the file as UTF-8".to_owned());
                self.parse_text(lines, into).err().or(Some(not_utf8))
            }
        };
    }
}

/// Adds the rows of one block after another to a timeline.
struct Reader<'a> {
    format: &'a Csv,
    name: Option<&'a str>,
    timeline: Timeline,
    spellings: Spellings,
    /// The number of lines consumed, and the line of the last row among them.
    line: u64,
    last_row: u64,
    /// The beginning of a row whose quoted cell goes on in the next block.
    unclosed: Vec<u8>,
}

impl Reader<'_> {
    fn add(&mut self, block: &Block, rows: &mut Rows) -> Result<Next, HistoryError> {
        let joined;
        let mut block = block;
        if !self.unclosed.is_empty() {
            // The block was parsed as if a row began with it.
            let mut bytes = std::mem::take(&mut self.unclosed);
            let too_long = block.too_long || bytes.len() as u64 > LONGEST;
            bytes.extend_from_slice(&block.bytes);
            joined = Block { bytes, too_long };
            block = &joined;
            self.format.parse(block, rows);
        }
        for (number, row) in rows.rows.drain(..) {
            self.last_row = self.line + u64::from(number);
            self.add_row(block, row)?;
        }
        self.line += u64::from(rows.lines);
        if let Some(flaw) = rows.flaw.take() {
            return Err(malformed(self.name, self.line + 1, flaw));
        }
        if self.line - self.last_row >= MOST_SKIPPED {
            let line = self.last_row + MOST_SKIPPED;
            return Err(malformed(self.name, line, Flaw::TooMuch(TOO_MANY_SKIPPED)));
        }
        self.spellings.add(std::mem::take(&mut rows.spellings));
        self.unclosed = block.bytes[rows.parsed..].to_vec();
        Ok(Next::Continue)
    }

    #[inline(always)]
    fn add_row(&mut self, block: &Block, row: Interpreted) -> Result<(), HistoryError> {
        match row {
            Interpreted::Described(described) => self.timeline.add(described, self.last_row),
            Interpreted::Marker => {
                self.timeline.skip_marker(self.last_row);
                Ok(())
            }
            Interpreted::Postponed(bytes) => self.add_postponed(block, bytes),
        }
    }

    fn add_postponed(&mut self, block: &Block, bytes: Range<usize>) -> Result<(), HistoryError> {
        let text = std::str::from_utf8(&block.bytes[bytes]).expect("the row was parsed before");
        let mut cells = Vec::new();
        split(text, self.format.separator, &mut cells).expect("the row was split before");
        let was_seen = |value: &Value| self.timeline.has_value(value);
        let row = self
            .format
            .interpret(&cells, &mut Row::default(), &mut self.spellings, &was_seen);
        match row.map_err(|problem| self.timeline.refusal(self.last_row, problem))? {
            Some(row) => self.add_row(block, row),
            None => Ok(()),
        }
    }
}
