//! Classifies one line of a log.

use ordeal_model::is_runtime_abort;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
    Warning,
    Error,
    /// A message of the highest level, or an exception.
    Fatal,
    /// A panic, a failed assertion or a signal.
    Panic,
}

/// How languages and logging libraries mark a line, the most severe first.
const MARKS: [(Severity, &[&str]); 4] = [
    (
        Severity::Panic,
        &[
            "panicked at",
            "panic: ",
            "PANIC",
            "\"panic\"",
            "fatal error: ",
            "Assertion ",
            "ASSERTION FAILED",
            "Invariant failure",
            "terminate called",
            "Segmentation fault",
            "crashed by signal",
            "got signal ",
            "Guru Meditation",
        ],
    ),
    (
        Severity::Fatal,
        &[
            "FATAL",
            "Fatal ",
            "\"fatal\"",
            "=fatal",
            "[FTL]",
            " C | ",
            "\"s\":\"F\"",
            "CRITICAL",
            "Exception in thread",
        ],
    ),
    (
        Severity::Error,
        &[
            "ERROR",
            "[ERR]",
            " E | ",
            "\"level\":\"error\"",
            "level=error",
            "\"s\":\"E\"",
            "Error: ",
            "[error]",
        ],
    ),
    (
        Severity::Warning,
        &[
            "WARN",
            "[WRN]",
            " W | ",
            "\"level\":\"warn",
            "level=warn",
            "\"s\":\"W\"",
            "[Warning]",
        ],
    ),
];

pub(super) fn severity(line: &str) -> Option<Severity> {
    // The frames of a stack trace are indented.
    if line.starts_with([' ', '\t'])
        && !line
            .trim_start()
            .starts_with(|first: char| first.is_ascii_digit())
    {
        return None;
    }
    if is_runtime_abort(line) {
        return Some(Severity::Panic);
    }
    let first_word = line
        .strip_prefix("Caused by: ")
        .unwrap_or(line)
        .split([' ', ':'])
        .next()?;
    if first_word.len() > "Error".len()
        && (first_word.ends_with("Error") || first_word.ends_with("Exception"))
    {
        return Some(Severity::Fatal);
    }
    // Ignore info and debug lines, even if they quote an error.
    let head = &line[..line.floor_char_boundary(80)];
    if [
        "INFO",
        "DEBUG",
        "[INF]",
        " I | ",
        "\"level\":\"info\"",
        "\"s\":\"I\"",
    ]
    .iter()
    .any(|mark| head.contains(mark))
    {
        return None;
    }
    let marked = MARKS
        .iter()
        .find(|(_, marks)| marks.iter().any(|mark| line.contains(mark)));
    marked.map(|(severity, _)| *severity).or_else(|| {
        // glog starts a line with a letter and the date. Redis has one mark, `#`, for errors and for notices.
        let is_glog = first_word.len() == 5 && first_word.bytes().skip(1).all(|digit| digit.is_ascii_digit());
        let lower = line.to_lowercase();
        let says_so = [
            "error",
            "failed",
            "failure",
            "bad ",
            "can't",
            "unable",
            "corrupt",
            "unexpected",
        ]
        .iter()
        .any(|word| lower.contains(word));
        match first_word.chars().next() {
            Some('F') if is_glog => Some(Severity::Fatal),
            Some('E') if is_glog => Some(Severity::Error),
            _ => (lower.starts_with("error") || head.contains(" # ") && says_so).then_some(Severity::Error),
        }
    })
}

pub(crate) fn is_warning(line: &str) -> bool {
    severity(line) == Some(Severity::Warning)
}

/// A line without its numbers and ids, so that repetitions are equal.
pub(super) fn template(line: &str) -> String {
    let words = line.split(|c: char| !c.is_alphanumeric());
    words.filter(|word| !word.contains(char::is_numeric)).collect()
}
