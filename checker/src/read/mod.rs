//! Reads histories, detecting the format from the content.

mod atom;
mod blocks;
mod cells;
mod cursor;
mod edn;
mod folder;
mod ignored;
mod jepsen_log;
mod jsonl;
mod limits;
mod names;
mod records;
mod renames;
mod source;
mod stamp;

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use crate::history::{Flaw, History, HistoryError, ImportRules, Place, Value};
use ignored::Ignored;

pub(crate) use edn::KEYS_IN_VALUES;
pub use ignored::splits;
pub(crate) use jsonl::{Clock, JsonLines, Sink, event_of};
pub use records::Omissions;
pub use renames::Renames;
pub(crate) use source::Source;

/// Options for what a reader cannot tell from the file.
#[derive(Clone, Debug, Default)]
pub struct ReadOptions {
    /// Whether the values of an EDN history are pairs of a key and a value.
    pub tuples: Tuples,
    /// The function names to replace while reading, as given by `--rename`.
    pub renames: Renames,
    /// Stop reading, with [`Flaw::MemoryLimit`], when the history takes more than this many bytes.
    pub memory_limit: Option<u64>,
    /// The rules by which to read an imported history.
    pub rules: ImportRules,
    /// What the other files of the same history leave out.
    pub omissions: Omissions,
    /// Whether the file is one of several that are merged. If so, it is accepted even if none of its operations has
    /// completed.
    pub is_part: bool,
}

impl ReadOptions {
    fn memory(&self) -> u64 {
        self.memory_limit.unwrap_or(u64::MAX).max(limits::LEAST_MEMORY)
    }
}

/// The path that stands for standard input.
const STANDARD_INPUT: &str = "-";

/// How to interpret a two-element value in a history without keys.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tuples {
    /// As an ordinary value, unless the first read is invoked with a pair such as `[7 nil]`. A read of a single
    /// register is invoked with nil, so that pair must hold a key.
    #[default]
    Values,
    /// A key and a value, as `jepsen.independent` writes them: the history splits by key.
    Independent,
}

impl History {
    /// Reads a file of any format: JSON Lines, EDN, a JSON array, `jepsen.log`, `history.txt`, or records with call and
    /// return times as JSON or CSV. It may be compressed with gzip or zstd. A folder stands for the history of the run
    /// in it, and `-` for standard input.
    ///
    /// # Errors
    /// [`HistoryError::Unreadable`] if there is no such file, [`HistoryError::Malformed`] with the line if it is
    /// not a history.
    pub fn open(path: impl AsRef<Path>, options: &ReadOptions) -> Result<History, HistoryError> {
        let (from, name) = open_input(path.as_ref())?;
        History::read_from(from, Some(name), options)
    }

    /// The file that [`History::open`] reads: the path itself, or the history in a run folder or results directory of
    /// Ordeal, Jepsen or Maelstrom.
    ///
    /// # Errors
    /// [`HistoryError::Unreadable`] for a folder without a history.
    pub fn locate(path: impl AsRef<Path>) -> Result<PathBuf, HistoryError> {
        let path = path.as_ref();
        if path.as_os_str() == STANDARD_INPUT {
            return Ok(path.to_owned());
        }
        folder::locate(path).map_err(|error| unreadable(Some(&path.to_string_lossy()), error))
    }

    /// Reads a history from memory; `name` is what error messages call it.
    ///
    /// # Errors
    /// [`HistoryError::Malformed`] with the line if it is not a history.
    pub fn read(bytes: &[u8], name: Option<String>, options: &ReadOptions) -> Result<History, HistoryError> {
        History::read_from(bytes, name, options)
    }

    /// Reads a history from anything that can be read; `name` is what error messages call it.
    ///
    /// # Errors
    /// [`HistoryError::Unreadable`] if reading fails, [`HistoryError::Malformed`] with the line if it is not a
    /// history.
    pub fn read_from(
        from: impl Read + Send,
        name: Option<String>,
        options: &ReadOptions,
    ) -> Result<History, HistoryError> {
        let mut source = Source::new(from, options).map_err(|error| unreadable(name.as_deref(), error))?;
        let shape = Shape::of_source(&mut source, name.as_deref())?;
        let keyed = |first: &[u8]| match shape {
            Shape::Edn => edn::is_keyed(first, options),
            Shape::JepsenLog => jepsen_log::is_keyed(first, &options.renames),
            _ => false,
        };
        let first = source.peek(LOOKED_AT);
        let tuples = match options.tuples {
            Tuples::Values if keyed(first.map_err(|error| unreadable(name.as_deref(), error))?) => {
                Tuples::Independent
            }
            other => other,
        };
        let mut history = match shape {
            Shape::Empty => Err(nothing(name.as_deref())),
            Shape::JsonLines => jsonl::read(source, name),
            Shape::Edn => edn::read(source, name, tuples),
            Shape::JepsenLog => jepsen_log::read(source, name, tuples),
            Shape::Records => records::read_maps(source, name),
            Shape::Csv(table) => records::read_csv(source, name, table),
            Shape::Comment(mark) => Err(malformed(
                name.as_deref(),
                1,
                Flaw::Syntax(format!(
                    "the file starts with a comment, which its format does not have; remove the lines that start \
                     with {mark}"
                )),
            )),
            Shape::Other => Err(malformed(
                name.as_deref(),
                1,
                Flaw::other_shape(
                    "unknown format; expected JSON, EDN, jepsen.log, history.txt or CSV with a header, in UTF-8 or in \
                 UTF-16 with a byte order mark, and compressed only with gzip or zstd",
                ),
            )),
        }?;
        history.rules = options.rules;
        if history.header.model.is_none() && options.rules >= ImportRules::Release07 {
            history.key_increments();
        }
        if history.header.model.is_none() && !history.other.is_empty() {
            history.notes.extend(Ignored::of_events(&history).note());
        }
        match options.tuples == Tuples::Independent && history.has_pairs() || history.is_independent() {
            true => history.split_pairs(),
            false => Ok(history),
        }
    }
}

/// Opens a file, the history in a run's folder, or standard input for `-`. Also returns its name for messages.
///
/// # Errors
/// [`HistoryError::Unreadable`] if there is no such file.
pub fn open_input(path: &Path) -> Result<(Box<dyn Read + Send>, String), HistoryError> {
    if path.as_os_str() == STANDARD_INPUT {
        return Ok((Box::new(io::stdin()), "standard input".to_owned()));
    }
    let path = History::locate(path)?;
    let name = path.display().to_string();
    let file = File::open(path).map_err(|error| unreadable(Some(&name), error))?;
    Ok((Box::new(file), name))
}

/// The error for empty input. A failed download or a run that never started must not pass as a valid history.
pub(crate) fn nothing(name: Option<&str>) -> HistoryError {
    malformed(name, 1, Flaw::Syntax("the history is empty".to_owned()))
}

/// Whether a read is invoked with `[key nil]`, as in `jepsen.independent`. `None` if the event is not the
/// invocation of a read.
fn is_keyed_read(begins: bool, f: &str, value: &Value) -> Option<bool> {
    let reads = begins && matches!(f, "read" | "get");
    reads.then(|| matches!(value.as_list(), Some([key, Value::Nil]) if key.as_list().is_none()))
}

/// Rejects a read invoked with `[key nil]` when values are not being split. This happens if the first read comes
/// after the prefix that was used to detect the format.
fn refuse_unsplit(tuples: Tuples, begins: bool, f: &str, value: &Value) -> Result<(), Flaw> {
    match tuples == Tuples::Values && is_keyed_read(begins, f, value) == Some(true) {
        true => Err(Flaw::Field(
            "this read's value is a [key value] pair; use --independent".to_owned(),
        )),
        false => Ok(()),
    }
}

/// The number of leading bytes used to detect the format.
const LOOKED_AT: usize = 256 * 1024;

/// The format detected from the first bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    Empty,
    JsonLines,
    /// Events in EDN, or in JSON that is not one object per line.
    Edn,
    /// `jepsen.log` or `history.txt`.
    JepsenLog,
    /// One JSON object or EDN map for each operation, with its call and return times.
    Records,
    Csv(records::Table),
    /// An unknown format whose first line is a comment that starts with this mark.
    Comment(&'static str),
    Other,
}

impl Shape {
    /// Detects the format of a source.
    pub(crate) fn of_source(source: &mut Source<'_>, name: Option<&str>) -> Result<Shape, HistoryError> {
        let first = source.peek(LOOKED_AT).map_err(|error| unreadable(name, error))?;
        Ok(Shape::of(first))
    }

    fn of(bytes: &[u8]) -> Shape {
        let text = bytes.trim_ascii_start();
        let first_line = text.split(|&byte| byte == b'\n').next().unwrap_or_default();
        // Go writes an empty list as `null`.
        let Some(first) = text.first().filter(|_| text.trim_ascii_end() != b"null") else {
            return Shape::Empty;
        };
        let is_bracketed = matches!(first, b'{' | b'[' | b'(' | b';' | b'#' | b'^');
        if first_line.contains(&0) {
            Shape::Other
        } else if is_bracketed && records::begins_with_record(text) {
            Shape::Records
        } else if edn::parser::Parser::new(text).is_at_wrapper() {
            Shape::Edn
        } else if is_json_line(first_line) && !text[first_line.len()..].trim_ascii_start().starts_with(b"\"")
        {
            match jepsen_log::is_json_log(first_line) {
                true => Shape::JepsenLog,
                false => Shape::JsonLines,
            }
        } else if is_bracketed && edn::begins_with_event(text) {
            Shape::Edn
        } else if let Some(table) = records::Table::of(bytes) {
            Shape::Csv(table)
        } else if jepsen_log::is_log(text) {
            Shape::JepsenLog
        } else if let Some(mark) = comment_mark(text) {
            Shape::Comment(mark)
        } else if is_bracketed {
            Shape::Edn
        } else {
            Shape::Other
        }
    }
}

/// The mark of the comment that a text starts with. In EDN, `#` also starts sets, discarded forms and tags.
fn comment_mark(text: &[u8]) -> Option<&'static str> {
    let is_edn = matches!(text, [b'#', b'{' | b'_', ..]);
    ["#", "//", "/*", "--"]
        .into_iter()
        .find(|mark| !is_edn && text.starts_with(mark.as_bytes()))
}

/// An EDN map could begin with a string as its key; a colon follows a key only in JSON.
fn is_json_line(line: &[u8]) -> bool {
    let second = line.iter().skip(1).find(|byte| !byte.is_ascii_whitespace());
    let has_keyword = |window: &[u8]| window == b" :process" || window == b":process ";
    line.starts_with(b"{")
        && matches!(second, Some(b'"' | b'}'))
        && line.contains(&b':')
        && !line.windows(9).any(has_keyword)
}

#[cold]
pub(crate) fn malformed(name: Option<&str>, line: u64, flaw: Flaw) -> HistoryError {
    HistoryError::Malformed {
        place: Place {
            file: name.map(str::to_owned),
            line,
            column: None,
        },
        flaw,
    }
}

pub(crate) fn unreadable(name: Option<&str>, source: io::Error) -> HistoryError {
    HistoryError::Unreadable {
        path: PathBuf::from(name.unwrap_or("history")),
        source,
    }
}
