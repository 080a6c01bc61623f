//! Errors in a history, with their line numbers.

use std::fmt;
use std::io;
use std::num::NonZeroU32;
use std::path::PathBuf;

use thiserror::Error;

use super::abridge::abridged;

/// Why a history could not be read. It displays as one line with the location and the problem.
#[derive(Debug, Error)]
pub enum HistoryError {
    /// The file could not be read at all.
    #[error("{}: {source}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The content is not a well-formed history.
    #[error("{place}: {}", one_line(flaw))]
    Malformed {
        /// The file and line.
        place: Place,
        /// What is wrong there.
        flaw: Flaw,
    },
}

/// A location in a history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    /// The file, if it came from one.
    pub file: Option<String>,
    /// The line, counted from 1; the number of the event, counted from 1, if there is no file.
    pub line: u64,
    /// The 1-based column in characters, for formats in which the line alone is not enough (EDN).
    pub column: Option<NonZeroU32>,
}

/// Where the manual says how to convert a history that the checker does not read.
pub(crate) const RECIPE: &str = "to convert another shape with jq, see docs/formats.md#any-other-shape";

/// What is wrong with a line.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Flaw {
    /// The content is not valid in the file's format.
    #[error("{0}")]
    Syntax(String),
    /// A required field is missing or has an invalid value.
    #[error("{0}")]
    Field(String),
    /// A completion has no matching invocation.
    #[error("process {process} completes {f} ({kind}), but it has no open invocation")]
    CompletionWithoutInvocation {
        /// The process.
        process: u64,
        /// The function of the completion.
        f: String,
        /// `ok`, `fail` or `info`.
        kind: &'static str,
    },
    /// A process invoked a second operation before the first completed.
    #[error(
        "process {process} invokes {f}, but its {open_f} from line {open_line} has not completed: a \
         process can have only one open operation"
    )]
    TwoOpenInvocations {
        /// The process.
        process: u64,
        /// The second function.
        f: String,
        /// The function that is still open.
        open_f: String,
        /// The line of the open invocation.
        open_line: u64,
    },
    /// A completion does not match its invocation.
    #[error("process {process} completes {what} {found}, but invoked {what} {invoked} on line {open_line}")]
    CompletesAnother {
        /// The process.
        process: u64,
        /// `function`, `key` or `value`.
        what: &'static str,
        /// The field's value in the completion.
        found: String,
        /// The field's value in the invocation.
        invoked: String,
        /// The line of the invocation.
        open_line: u64,
    },
    /// The clock of the run went backwards.
    #[error("time goes backwards, from {before} to {now} ns")]
    TimeBackwards {
        /// The time of the previous event, in nanoseconds.
        before: u64,
        /// The time of this event, in nanoseconds.
        now: u64,
    },
    /// An event's index is lower than the previous one.
    #[error("index {now} follows index {before}: indexes must increase")]
    IndexBackwards {
        /// The index of the previous event.
        before: u64,
        /// The index of this event.
        now: u64,
    },
    /// Two events have the same index.
    #[error("index {0} is used by two events")]
    IndexTwice(u64),
    /// The model does not support the function.
    #[error("unknown function {f:?}: model {model} supports {known}; if it is one of these, use --rename")]
    UnknownFunction {
        /// The function.
        f: String,
        /// The model.
        model: String,
        /// The functions that the model supports.
        known: String,
    },
    /// The model supports the function, but not with this value.
    #[error("{f} takes {wanted}, not {found}")]
    WrongValue {
        /// The function.
        f: String,
        /// A description of the expected value.
        wanted: &'static str,
        /// The actual value.
        found: String,
    },
    /// The history exceeds a fixed capacity, such as the number of events or functions.
    #[error("{0}")]
    TooMuch(&'static str),
    /// The history up to here takes more memory than the limit, which is given in bytes.
    #[error("the history takes more than {} MiB of memory; increase --memory-limit, or split the history", .0 >> 20)]
    MemoryLimit(u64),
}

impl Flaw {
    /// A field is missing, which suggests that the history has a shape that the checker does not read.
    pub(crate) fn other_shape(problem: impl fmt::Display) -> Flaw {
        Flaw::Field(format!("{problem}; {RECIPE}"))
    }

    pub(crate) fn unknown_function(f: impl ToString, model: impl ToString, known: impl ToString) -> Flaw {
        Flaw::UnknownFunction {
            f: f.to_string(),
            model: model.to_string(),
            known: known.to_string(),
        }
    }

    pub(crate) fn wrong_value(f: &str, wanted: &'static str, found: impl ToString) -> Flaw {
        Flaw::WrongValue {
            f: f.to_owned(),
            wanted,
            found: found.to_string(),
        }
    }
}

/// Escapes line breaks, which names quoted from the file may contain, and shortens long values.
fn one_line(flaw: &Flaw) -> String {
    abridged(flaw.to_string()).replace('\n', "\\n")
}

impl fmt::Display for Place {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.file {
            Some(file) => write!(out, "{file}:{}", self.line)?,
            None => write!(out, "event {}", self.line)?,
        }
        match self.column {
            Some(column) => write!(out, ":{column}"),
            None => Ok(()),
        }
    }
}
