//! Splits CSV into cells (RFC 4180, with any of the usual separators) and finds its header.

use std::io::{self, BufRead, Read};

use super::marks::Marks;
use super::python;
use super::row::Row;
use crate::history::{Flaw, Value};
use crate::read::atom::atom;
use crate::read::edn::parser::Parser;
use crate::read::limits::{LONGEST, MOST_SKIPPED, TOO_LONG, TOO_MANY_SKIPPED};
use crate::read::names::Role;

/// Where the header of a table is, and what separates its cells.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Table {
    /// How many lines come before the header, such as a title.
    pub(super) preamble: u64,
    pub(super) separator: u8,
}

/// The header must be within this many non-blank lines.
const PREAMBLE: usize = 20;
const MOST_COLUMNS: usize = 4096;

impl Table {
    /// The table that a text begins with, if a line names the columns of operations or events.
    pub(in crate::read) fn of(first: &[u8]) -> Option<Table> {
        let lines = (0..).zip(first.split(|&byte| byte == b'\n'));
        let mut lines = lines
            .filter(|(_, line)| !line.trim_ascii().is_empty())
            .take(PREAMBLE);
        lines.find_map(|(preamble, line)| {
            let is_header = |&separator: &u8| {
                let names = match Rows::new(line, separator).next() {
                    Ok(Some(names)) => names,
                    // Recognise a header that is too wide, so that the reader can name the limit.
                    Err(Stop::Flaw(Flaw::TooMuch(_))) => String::from_utf8_lossy(line)
                        .split(char::from(separator))
                        .map(str::to_owned)
                        .collect(),
                    _ => return false,
                };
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

/// The rows of a table.
pub(super) struct Rows<R> {
    from: R,
    separator: u8,
    /// How many lines were read.
    lines: u64,
    /// The line where the last row began.
    pub(super) line: u64,
    text: Vec<u8>,
}

/// Why no row could be read.
pub(super) enum Stop {
    Flaw(Flaw),
    Unreadable(io::Error),
}

impl<R: BufRead> Rows<R> {
    pub(super) fn new(from: R, separator: u8) -> Rows<R> {
        Rows {
            from,
            separator,
            lines: 0,
            line: 0,
            text: Vec::new(),
        }
    }

    pub(super) fn skip_lines(&mut self, count: u64) -> io::Result<()> {
        self.lines += count;
        (0..count).try_for_each(|_| self.from.skip_until(b'\n').map(drop))
    }

    /// Appends a line to the current row. Returns whether there was one.
    fn read_line(&mut self) -> Result<bool, Stop> {
        let room = LONGEST - self.text.len() as u64;
        let read = self.from.by_ref().take(room).read_until(b'\n', &mut self.text);
        self.lines += 1;
        match read.map_err(Stop::Unreadable)? {
            _ if self.text.len() as u64 == LONGEST => Err(Stop::Flaw(Flaw::TooMuch(TOO_LONG))),
            count => Ok(count > 0),
        }
    }

    /// The cells of the next row that has any.
    pub(super) fn next(&mut self) -> Result<Option<Vec<String>>, Stop> {
        for _ in 0..MOST_SKIPPED {
            self.text.clear();
            self.line = self.lines + 1;
            if !self.read_line()? {
                return Ok(None);
            }
            if self.text.trim_ascii().is_empty() {
                continue;
            }
            let cells = self.cells()?;
            if cells.iter().any(|cell| !cell.is_empty()) {
                return Ok(Some(cells));
            }
        }
        Err(Stop::Flaw(Flaw::TooMuch(TOO_MANY_SKIPPED)))
    }

    /// Splits the current row into cells. A cell that begins with a quote may span several lines. One that begins
    /// with a bracket extends to the matching bracket.
    fn cells(&mut self) -> Result<Vec<String>, Stop> {
        let syntax = |problem: &str| Stop::Flaw(Flaw::Syntax(problem.to_owned()));
        let (mut cells, mut cell) = (Vec::new(), Vec::new());
        let (mut at, mut quoted, mut brackets) = (0, false, 0_usize);
        loop {
            if quoted && at == self.text.len() && !self.read_line()? {
                return Err(syntax("a quoted cell is not closed"));
            }
            let byte = self.text.get(at).copied();
            at += 1;
            match byte {
                Some(b'"') if quoted && self.text.get(at) == Some(&b'"') => {
                    cell.push(b'"');
                    at += 1;
                }
                Some(b'"') if quoted || cell.is_empty() => quoted = !quoted,
                Some(byte) if quoted => cell.push(byte),
                Some(b' ') if cell.is_empty() => {}
                Some(byte) if byte != self.separator || brackets > 0 => {
                    match byte {
                        b'[' | b'{' | b'(' if cell.is_empty() || cell == b"#" || brackets > 0 => {
                            brackets += 1;
                        }
                        b']' | b'}' | b')' => brackets = brackets.saturating_sub(1),
                        _ => {}
                    }
                    cell.push(byte);
                }
                end => {
                    let text = std::str::from_utf8(&cell)
                        .map_err(|_| syntax("not UTF-8; save the file as UTF-8"))?;
                    cells.push(text.trim().to_owned());
                    cell.clear();
                    if end.is_none() {
                        return Ok(cells);
                    }
                    if cells.len() == MOST_COLUMNS {
                        return Err(Stop::Flaw(Flaw::TooMuch(
                            "the row exceeds the limit of 4,096 columns",
                        )));
                    }
                }
            }
        }
    }
}

/// The meaning of each column.
pub(super) struct Columns {
    names: Vec<String>,
    roles: Vec<Option<Role>>,
    separator: u8,
    times: Marks,
    values: Marks,
}

impl Columns {
    pub(super) fn new(names: Vec<String>, separator: u8) -> Result<Columns, String> {
        let roles: Vec<Option<Role>> = names.iter().map(|name| Role::of(name)).collect();
        for (at, role) in roles.iter().enumerate().filter(|(_, role)| role.is_some()) {
            if let Some(first) = roles[..at].iter().position(|earlier| earlier == role) {
                let (one, other) = (&names[first], &names[at]);
                return Err(format!(
                    "the columns {one:?} and {other:?} mean the same; rename or remove one"
                ));
            }
        }
        Ok(Columns {
            names,
            roles,
            separator,
            times: Marks::default(),
            values: Marks::default(),
        })
    }

    pub(super) fn has(&self, role: Role) -> bool {
        self.roles.contains(&Some(role))
    }

    /// `None` for a comment or a repeated header.
    pub(super) fn row(&mut self, cells: Vec<String>) -> Result<Option<Row>, String> {
        let is_short = cells.len() < self.names.len();
        if cells == self.names || is_short && cells[0].starts_with('#') {
            return Ok(None);
        }
        let mut missing = self.roles.iter().skip(cells.len()).flatten();
        if missing.any(|role| {
            !matches!(
                role,
                Role::Error
                    | Role::Applied
                    | Role::Node
                    | Role::Rev
                    | Role::Current
                    | Role::Prefix
                    | Role::Limit
            )
        }) || cells.iter().skip(self.names.len()).any(|cell| !cell.is_empty())
        {
            return Err(format!(
                "the row has {} cells, but the header has {}",
                cells.len(),
                self.names.len()
            ));
        }
        let mut row = Row::default();
        for (at, cell) in cells.into_iter().enumerate().take(self.roles.len()) {
            if self.roles[at].is_some() && is_rounded(&cell) {
                return Err(format!(
                    "a spreadsheet has rounded the number {cell}; use the original file, or import its columns as text"
                ));
            }
            row.keep_name(self.roles[at], || (self.names[at].clone(), value(cell.clone())));
            match self.roles[at] {
                Some(Role::Reply) if self.has(Role::Return) => {
                    row.set(Role::Reply, self.number_or_value(cell));
                }
                Some(
                    role @ (Role::Value | Role::Input | Role::Output | Role::From | Role::To | Role::Amount),
                ) => {
                    row.set(role, self.number_or_value(cell));
                }
                Some(role @ (Role::Call | Role::Return | Role::Reply | Role::Time)) => {
                    row.set(role, self.time(cell));
                }
                Some(role @ (Role::Prefix | Role::Node)) if !is_nil(&cell) => {
                    row.set(role, Value::from(cell));
                }
                // Only a failed cas fills in this column, so an empty cell means "not reported" rather than nil.
                Some(Role::Current) if cell.is_empty() => {}
                Some(role @ (Role::Key | Role::Process)) => row.set(role, identifier(cell)),
                Some(role) => row.set(role, value(cell)),
                None => {}
            }
        }
        row.settle_reply();
        Ok(Some(row))
    }

    /// A time stays text, which keeps all its digits. It may have a decimal comma.
    fn time(&mut self, cell: String) -> Value {
        if is_nil(&cell) {
            return Value::Nil;
        }
        self.times.see(&cell);
        Value::from(cell.replace(',', "."))
    }

    fn number_or_value(&mut self, cell: String) -> Value {
        self.values.see(&cell);
        value(cell)
    }

    /// A time or value whose point or comma is ambiguous. A value with a comma is a string, so it is never ambiguous.
    pub(super) fn ambiguous_number(&self) -> Option<(&'static str, &str)> {
        let time = self.times.ambiguous_point(self.separator);
        match time.or_else(|| self.times.ambiguous_comma()) {
            Some(time) => Some(("time", time)),
            None => Some(("value", self.values.ambiguous_point(self.separator)?)),
        }
    }
}

/// Whether a cell is a number of 12 digits or more, as a spreadsheet saves it: with at most six of them.
fn is_rounded(cell: &str) -> bool {
    let is_short = |digits: &str| digits.len() <= 7 && digits.replace(',', ".").parse::<f64>().is_ok();
    let is_large = |exponent: &str| exponent.parse().is_ok_and(|it: u16| it > 10);
    cell.split_once("E+")
        .is_some_and(|(digits, exponent)| is_short(digits) && is_large(exponent))
}

fn is_nil(cell: &str) -> bool {
    ["", "nil", "null", "none", "NA", "\\N"]
        .iter()
        .any(|nil| cell.eq_ignore_ascii_case(nil))
}

/// Parses a cell that holds a key or a process. `1.10` stays a string, because as a number it would equal `1.1`.
fn identifier(cell: String) -> Value {
    match value(cell.clone()) {
        number @ Value::Float(_) if number.to_string() != cell => Value::from(cell),
        other => other,
    }
}

/// The value in a cell: nil, a boolean, a number, a collection in JSON, EDN or Python, or else text.
fn value(cell: String) -> Value {
    if is_nil(&cell) {
        return Value::Nil;
    }
    if cell.starts_with(['[', '{', '(']) || cell.starts_with("#{") {
        let json = python::to_json(&cell);
        let mut parser = Parser::new(json.as_bytes());
        if let (Ok(value), Ok(None)) = (parser.value(0), parser.peek()) {
            return value;
        }
    }
    if let Some(truth) = [false, true]
        .into_iter()
        .find(|&truth| cell.eq_ignore_ascii_case(["false", "true"][usize::from(truth)]))
    {
        return Value::Bool(truth);
    }
    // 007 and 1e5 are more likely identifiers than numbers, and must not equal 7 and 100000.
    let digits = cell.strip_prefix('-').unwrap_or(&cell).as_bytes();
    let is_number = digits.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'.'))
        && !matches!(digits, [b'0', b'0'..=b'9', ..]);
    let number = is_number.then(|| atom(&cell, false)).flatten();
    number.unwrap_or_else(|| Value::from(cell))
}
