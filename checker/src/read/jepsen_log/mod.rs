//! The reader of `jepsen.log` and `history.txt`, whose operations are lines such as `0 :invoke :read nil`.

mod line;

use std::borrow::Cow;
use std::io::{BufRead, BufReader, Read};

use memchr::memmem;

use super::edn::parser::{Parser, Stop};
use super::limits::{LONGEST, MOST_SKIPPED, TOO_LONG, TOO_MANY_SKIPPED};
use super::source::Source;
use super::{Renames, Tuples, is_keyed_read, refuse_unsplit, unreadable};
use crate::history::{
    Builder, Event, EventKind, Flaw, Form, Header, History, HistoryError, Nanos, ProcessId, RawEvent, Value,
    Word, reads, writes,
};
use line::{Columns, Line, PREFIX};

/// The size of the read buffer, in bytes.
const PIECE: usize = 128 * 1024;

/// Whether a text begins like a log, or has an operation among its first lines.
pub(super) fn is_log(first: &[u8]) -> bool {
    let levels: [&[u8]; 5] = [b"INFO", b"WARN", b"ERROR", b"DEBUG", b"TRACE"];
    let is_dated = first.len() > 10 && first[..4].iter().all(u8::is_ascii_digit) && first[4] == b'-';
    levels.iter().any(|level| first.starts_with(level))
        || is_dated
        || memmem::find(first, b"jepsen.util").is_some()
        || lines(first).any(|line| Line::of(&line) != Line::Other)
}

/// Whether a line is a log entry as `--logging-json` writes it.
pub(super) fn is_json_log(line: &[u8]) -> bool {
    line.starts_with(b"{\"@timestamp\"") && memmem::find(line, b"\"logger_name\"").is_some()
}

/// Whether the first operations have `[key value]` pairs as values, as `jepsen.independent` writes them.
pub(super) fn is_keyed(first: &[u8], renames: &Renames) -> bool {
    let asked = lines(first).find_map(|line| {
        let (Line::Logged(columns) | Line::Bare(columns)) = Line::of(&line) else {
            return None;
        };
        let value = Parser::new(columns.rest.as_bytes()).value(0).ok()?;
        is_keyed_read(
            columns.kind == EventKind::Invoke,
            renames.apply(name(columns.f)),
            &value,
        )
    });
    asked == Some(true)
}

fn lines(bytes: &[u8]) -> impl Iterator<Item = Cow<'_, str>> {
    bytes.split(|&byte| byte == b'\n').map(text)
}

/// A line as text, in the usual layout. Only the value of an operation must be UTF-8.
fn text(line: &[u8]) -> Cow<'_, str> {
    #[derive(serde::Deserialize)]
    struct Entry {
        logger_name: String,
        message: String,
    }
    if is_json_log(line)
        && let Ok(Entry { logger_name, message }) = serde_json::from_slice(line)
    {
        return format!("INFO {logger_name}: {message}").into();
    }
    String::from_utf8_lossy(line)
}

/// Strips the colon of a keyword or the quotes of a string.
fn name(word: &str) -> &str {
    word.strip_prefix(':').unwrap_or(word).trim_matches('"')
}

/// Reads a log. A line that looks like an operation is read, rejected or reported, never silently skipped.
pub(super) fn read(from: Source<'_>, name: Option<String>, tuples: Tuples) -> Result<History, HistoryError> {
    let renames = from.options.renames.clone();
    let mut log = Log {
        renames: &renames,
        builder: Builder::new(Header::default(), Form::JepsenLog, name.clone()),
        tuples,
        layout: None,
        quoted: None,
        in_error: false,
        last_line: 0,
    };
    log.builder.memory_limit = from.options.memory();
    log.builder.irregular.allows_completions_only = true;
    let mut lines = BufReader::with_capacity(PIECE, from);
    let (mut line, mut number) = (Vec::new(), 0);
    let failed = |error| unreadable(name.as_deref(), error);
    loop {
        line.clear();
        let read = lines.by_ref().take(LONGEST).read_until(b'\n', &mut line);
        if read.map_err(failed)? == 0 {
            return log.finish(number);
        }
        number += 1;
        if number - log.last_line > MOST_SKIPPED {
            return Err(log.builder.malformed(number, Flaw::TooMuch(TOO_MANY_SKIPPED)));
        }
        if line.len() as u64 == LONGEST && !line.ends_with(b"\n") {
            if Line::of(&text(&line[..2 * PREFIX])) != Line::Other {
                return Err(log.builder.malformed(number, Flaw::TooMuch(TOO_LONG)));
            }
            lines.skip_until(b'\n').map_err(failed)?;
        } else if !line.trim_ascii().is_empty() {
            log.take(&line, number)?;
        }
    }
}

/// The layout of a file's operation lines, which the first one determines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Layout {
    Logged,
    Bare,
}

struct Log<'a> {
    renames: &'a Renames,
    builder: Builder,
    tuples: Tuples,
    layout: Option<Layout>,
    /// Operations that lack a logger name although the earlier ones had it, as (line of the first, count). They may
    /// be quotations in the analysis that ends a log.
    quoted: Option<(u64, u64)>,
    /// Whether the last operation has an error, whose text may take more lines.
    in_error: bool,
    /// The line of the last operation.
    last_line: u64,
}

impl Log<'_> {
    fn take(&mut self, bytes: &[u8], line: u64) -> Result<(), HistoryError> {
        let text = text(bytes);
        let columns = match (Line::of(&text), self.layout) {
            (Line::Bare(_), Some(Layout::Logged)) => {
                self.quoted.get_or_insert((line, 0)).1 += 1;
                return Ok(());
            }
            (Line::Bare(columns), _) => {
                self.layout = Some(Layout::Bare);
                columns
            }
            (Line::Logged(columns), _) => {
                self.layout.get_or_insert(Layout::Logged);
                columns
            }
            (Line::Broken(problem), _) => return Err(self.builder.malformed(line, Flaw::Field(problem))),
            (Line::Other, Some(Layout::Bare)) if !self.may_skip(&text) => {
                let problem =
                    "expected an operation: a process, a type such as :invoke, a function and a value";
                return Err(self.builder.malformed(line, Flaw::Syntax(problem.to_owned())));
            }
            (Line::Other, _) => return Ok(()),
        };
        if let Some((line, _)) = self.quoted {
            let problem = "this operation has no logger, unlike those around it; repair or remove the line";
            return Err(self.builder.malformed(line, Flaw::Syntax(problem.to_owned())));
        }
        let is_exact = std::ptr::eq(text.as_ptr(), bytes.as_ptr()) || std::str::from_utf8(bytes).is_ok();
        if !bytes.ends_with(b"\n") {
            let allowed = self.allow_missing_newline(columns, line);
            allowed.map_err(|flaw| self.builder.malformed(line, flaw))?;
        }
        self.push(columns, line, is_exact)?;
        self.last_line = line;
        self.builder.check_memory(line)
    }

    /// Whether a non-operation line of `history.txt` is a comment, empty columns, or the continuation of an error.
    fn may_skip(&self, text: &str) -> bool {
        let mentions_type = [":invoke", ":ok\t", ":fail\t", ":info\t"]
            .iter()
            .any(|kind| text.contains(kind));
        text.starts_with('#')
            || text.trim_matches([',', ';', '\t', ' ', '\r', '\n']).is_empty()
            || self.in_error && !mentions_type
    }

    fn push(&mut self, columns: Columns<'_>, line: u64, is_exact: bool) -> Result<(), HistoryError> {
        let Columns { kind, rest, .. } = columns;
        let f = if columns.f == "nil" {
            "txn"
        } else {
            name(columns.f)
        };
        self.in_error = kind != EventKind::Invoke && (kind != EventKind::Ok || rest.contains('\t'));
        let (process, is_numbered) = match (columns.process.parse(), name(columns.process)) {
            (Ok(id), _) => (ProcessId(id), true),
            (_, "nemesis") => {
                let event =
                    Event::of_nemesis(self.builder.next_index(), Nanos(0), kind, f, Value::from(rest));
                return self.builder.push_nemesis(event, line);
            }
            (_, name) => (self.builder.process_named(name), false),
        };
        let f = self.renames.apply(f);
        if !is_exact
            && rest
                .split('\t')
                .next()
                .is_some_and(|value| value.contains(char::REPLACEMENT_CHARACTER))
        {
            return Err(self.builder.malformed(line, Flaw::Syntax("not UTF-8".to_owned())));
        }
        if rest.is_empty() && kind == EventKind::Invoke && writes(f) {
            return Err(self
                .builder
                .malformed(line, Flaw::Field("this write has no value".to_owned())));
        }
        let value = match self.value(rest) {
            // A named process may turn out not to be a client, and then its value can be arbitrary text.
            Err(_) if !is_numbered && kind == EventKind::Info && !writes(f) => {
                self.builder.history.pool.add(Value::from(rest))
            }
            value => value.map_err(|flaw| self.builder.malformed(line, flaw))?,
        };
        let (error, builder, tuples) = (error_of(kind, rest), &mut self.builder, self.tuples);
        if kind == EventKind::Invoke && reads(f) {
            refuse_unsplit(tuples, true, f, &builder.history.pool.value(value))
                .map_err(|flaw| builder.malformed(line, flaw))?;
        }
        let pool = &mut builder.history.pool;
        let (key, value) = match pool.pair(value).filter(|_| tuples == Tuples::Independent) {
            Some((key, value)) => (pool.settled(key), value),
            None if f == "txn" => (Word::ABSENT, pool.add_for(f, pool.value(value))),
            None => (Word::ABSENT, value),
        };
        builder.push(RawEvent {
            line,
            index: None,
            time: Nanos(0),
            process,
            kind,
            f,
            key,
            value,
            error: error.as_deref(),
            current: Word::ABSENT,
            rev: None,
            node: None,
            intended: None,
        })?;
        Ok(())
    }

    fn value(&mut self, text: &str) -> Result<Word, Flaw> {
        if text.is_empty() || text == "nil" {
            return Ok(Word::NIL);
        }
        let small = |text: &str| text.parse().ok().and_then(Word::small);
        if let Some(word) = small(text) {
            return Ok(word);
        }
        // Fast path for the pair of a cas, which is very common.
        if let Some(pair) = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'))
            && let Some((first, second)) = pair.split_once(' ')
            && let (Some(first), Some(second)) = (small(first), small(second))
        {
            return Ok(self.builder.history.pool.add_pair(first, second));
        }
        let value = Parser::new(text.as_bytes()).value(0).map_err(Stop::into_flaw)?;
        Ok(self.builder.history.pool.add(value))
    }

    /// Checks a last line that has no newline and so may be truncated. Rejects it if it is a read whose result is a
    /// proper prefix of a value in the history.
    fn allow_missing_newline(&mut self, columns: Columns<'_>, line: u64) -> Result<(), Flaw> {
        let Columns { kind, f, rest, .. } = columns;
        let is_extension = |value: &Value| {
            let last = value
                .as_list()
                .and_then(<[Value]>::last)
                .unwrap_or(value)
                .to_string();
            last.strip_prefix(name(rest)).is_some_and(|more| !more.is_empty())
        };
        let history = &self.builder.history;
        let is_closed = rest.ends_with([']', ')', '}', '"']) || rest == "nil";
        if kind == EventKind::Ok && reads(self.renames.apply(name(f))) && !is_closed {
            let values = history
                .operations()
                .flat_map(|operation| [operation.input(), operation.output()]);
            if values.chain([Value::Nil]).any(|value| is_extension(&value)) {
                let problem = "the last line has no newline and may be truncated; add one if it is complete, or \
                               remove the line";
                return Err(Flaw::Syntax(problem.to_owned()));
            }
            let note = format!("line {line} has no newline; remove it if it is truncated");
            self.builder.history.notes.push(note);
        }
        Ok(())
    }

    fn finish(mut self, lines: u64) -> Result<History, HistoryError> {
        if self.layout.is_none() {
            let problem = "this log contains no Jepsen operations (logger jepsen.util or jepsen.print)";
            return Err(self
                .builder
                .malformed(lines.max(1), Flaw::Syntax(problem.to_owned())));
        }
        if let Some((line, count)) = self.quoted {
            self.builder.history.notes.push(format!(
                "operations without a logger after the end of the run are ignored ({count}, from line {line} on)"
            ));
        }
        self.builder.finish()
    }
}

/// The error that follows the value of a failed or indeterminate operation.
fn error_of(kind: EventKind, after: &str) -> Option<String> {
    if matches!(kind, EventKind::Invoke | EventKind::Ok) {
        return None;
    }
    let mut parser = Parser::new(after.as_bytes());
    parser.value(0).ok()?;
    match parser.peek() {
        Ok(None) => return None,
        Ok(Some(_)) => {}
        Err(_) => return Some(after.to_owned()),
    }
    match parser.value(0) {
        Ok(Value::Nil) => None,
        Ok(error) => Some(error.as_str().map_or_else(|| error.to_string(), str::to_owned)),
        // A printed exception need not be valid EDN.
        Err(_) => Some(after.to_owned()),
    }
}
