//! Recognises an operation in a line of `jepsen.log` or `history.txt`.

use std::sync::LazyLock;

use memchr::memmem::Finder;

use crate::history::EventKind;

/// The columns of an operation, as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Columns<'a> {
    pub(super) process: &'a str,
    pub(super) kind: EventKind,
    pub(super) f: &'a str,
    /// The value, and the error if there is one.
    pub(super) rest: &'a str,
}

/// The classification of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Line<'a> {
    /// An operation after a logger name.
    Logged(Columns<'a>),
    /// An operation alone, as in `history.txt`.
    Bare(Columns<'a>),
    /// The line looks like an operation but is malformed.
    Broken(String),
    Other,
}

/// Jepsen logs operations through `jepsen.print` since 0.3.12, and through `jepsen.util` before.
const LOGGERS: [&str; 2] = ["jepsen.util", "jepsen.print"];
/// The logger name and the operation's type must be within this many bytes of the start of the line.
pub(super) const PREFIX: usize = 1024;

impl Line<'_> {
    pub(super) fn of(line: &str) -> Line<'_> {
        match Line::by_layout(line) {
            Line::Other if resembles_operation(line) => Line::Broken(
                "this line has an operation in an unknown layout; use the run's history.edn".to_owned(),
            ),
            known => known,
        }
    }

    fn by_layout(line: &str) -> Line<'_> {
        let line = line.trim_ascii().trim_start_matches('\u{feff}');
        let message = message(line);
        if let Some(timed) = after_time(message.unwrap_or(line)) {
            return timed;
        }
        if let Some(message) = message {
            return match columns(message) {
                Ok(Some(columns)) => Line::Logged(columns),
                Ok(None) if message.starts_with('{') && message.contains(":type :invoke") => {
                    Line::Broken("this log prints operations as maps; use the run's history.edn".to_owned())
                }
                Ok(None) => Line::Other,
                Err(problem) => Line::Broken(problem),
            };
        }
        match columns(line) {
            // Not an operation, but a line of a map that Jepsen's analysis printed.
            Ok(Some(Columns { process, .. })) if process.ends_with(":type") => Line::Other,
            Ok(Some(columns)) => Line::Bare(columns),
            Ok(None) => of_other_logger(line).map_or(Line::Other, Line::Logged),
            Err(problem) => Line::Broken(problem),
        }
    }
}

/// What follows the name of Jepsen's logger, if the line has it.
fn message(line: &str) -> Option<&str> {
    static JEPSEN: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("jepsen."));
    static TYPE: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\t:"));
    let prefix = &line.as_bytes()[..line.len().min(PREFIX)];
    let (at, after) = JEPSEN.find_iter(prefix).find_map(|at| {
        let after = LOGGERS
            .iter()
            .find_map(|logger| line[at..].strip_prefix(logger))?;
        after
            .starts_with([':', ' ', '\t', ']', ',', ';'])
            .then_some((at, after))
    })?;
    // If a whole operation precedes the logger's name, this is a `history.txt` line whose error mentions the logger.
    if TYPE.find(&prefix[..at]).is_some() && matches!(columns(&line[..at]), Ok(Some(_))) {
        return None;
    }
    let after = after
        .strip_prefix([':', ']'])
        .unwrap_or(after)
        .trim_start_matches(is_separator);
    let dashed = after
        .strip_prefix('-')
        .filter(|rest| rest.starts_with(is_separator));
    Some(dashed.unwrap_or(after).trim_start_matches(is_separator))
}

/// Parses an operation that follows a time in brackets, as in `[ 12.5 ] 0 :invoke :read nil`.
fn after_time(text: &str) -> Option<Line<'_>> {
    let (time, rest) = text.strip_prefix('[')?.split_once(']')?;
    time.trim_start()
        .starts_with(|first: char| first.is_ascii_digit())
        .then_some(())?;
    let rest = rest.trim_start_matches(is_separator);
    match columns(rest) {
        Ok(columns) => columns.map(Line::Logged),
        // If a keyword follows directly, the brackets may hold a vector process id instead of a time, so do not report
        // the line as broken.
        Err(problem) => (!rest.starts_with(':')).then_some(Line::Broken(problem)),
    }
}

/// An operation that another logger printed in Jepsen's layout: `LOGGER: PROCESS<tab>TYPE<tab>F`.
fn of_other_logger(line: &str) -> Option<Columns<'_>> {
    let prefix = &line.as_bytes()[..line.len().min(PREFIX)];
    let tab = memchr::memchr_iter(b'\t', prefix).find(|&at| prefix.get(at + 1) == Some(&b':'))?;
    let start = line[..tab].rfind([' ', '\t'])? + 1;
    columns(&line[start..]).ok()?
}

/// Whether a number, a type and a keyword follow each other anywhere at the start of a line.
fn resembles_operation(line: &str) -> bool {
    let prefix = &line[..line.floor_char_boundary(PREFIX)];
    let mut words = prefix.split_whitespace().peekable();
    let mut after_number = false;
    while let Some(word) = words.next() {
        let is_type = word.strip_prefix(':').and_then(EventKind::from_word).is_some();
        if after_number && is_type && words.peek().is_some_and(|f| f.starts_with(':')) {
            return true;
        }
        after_number =
            word.ends_with(|last: char| last.is_ascii_digit()) && !word.starts_with(['[', '(', '{']);
    }
    false
}

fn is_separator(character: char) -> bool {
    matches!(character, '\t' | ' ' | ',' | ';' | '|')
}

/// The first word, and what follows its separator.
fn word(text: &str) -> (&str, &str) {
    let end = text.bytes().position(|byte| is_separator(char::from(byte)));
    let (word, rest) = text.split_at(end.unwrap_or(text.len()));
    let next = rest.bytes().position(|byte| !is_separator(char::from(byte)));
    (word, &rest[next.unwrap_or(rest.len())..])
}

/// Parses the columns of an operation. `None` for ordinary text; an error for a malformed operation.
fn columns(text: &str) -> Result<Option<Columns<'_>>, String> {
    let (mut process, mut rest) = word(text);
    let is_number = !process.is_empty() && process.bytes().all(|byte| byte.is_ascii_digit());
    // A process may be a vector or a string, with spaces.
    if !is_number
        && process.starts_with(['[', '"'])
        && let Some((first, after)) = text.split_once('\t')
        && first.ends_with([']', '"'])
    {
        (process, rest) = (first, after);
    }
    let has_tab = text[process.len()..].starts_with('\t');
    let (kind, rest) = word(rest);
    let (f, rest) = word(rest);
    let keyword = kind.strip_prefix(':');
    let known = EventKind::from_word(keyword.unwrap_or(kind));
    match known.filter(|_| keyword.is_some() || has_tab || is_number && kind == "invoke") {
        Some(_) if process.is_empty() => Ok(None),
        Some(kind) if !f.is_empty() && f != ":" => Ok(Some(Columns {
            process,
            kind,
            f,
            rest,
        })),
        Some(_) if is_number || has_tab => Err("the operation has no function".to_owned()),
        None if is_number
            && (keyword.is_some() && (has_tab || f.starts_with(':')) || has_tab && f.starts_with(':'))
            || keyword.is_some() && has_tab && f.starts_with(':') =>
        {
            let kind: String = kind.chars().take(40).collect();
            Err(format!("type {kind} is not one of :invoke, :ok, :fail, :info"))
        }
        _ => Ok(None),
    }
}
