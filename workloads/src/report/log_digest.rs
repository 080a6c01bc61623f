//! The lines of a node's log that explain a failure: its first errors, why it crashed, and its last rejoin.

use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use std::io::{self, Read, Seek};

use checker::history::Nanos;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::logs::{lines, stamp_in};

/// How many of a log's first errors are kept.
const FIRST_ERRORS: usize = 5;
/// How many of its last warnings and errors are kept.
const MOST_NOTABLE: usize = 2000;
/// How many of its last lines with a timestamp are kept.
const MOST_STAMPED: usize = 50_000;
/// The number of lines kept from before a rejoin.
const BEFORE_REJOIN: usize = 5;
/// The total number of lines kept around a rejoin.
const AROUND_REJOIN: usize = 45;
/// How far before a log's last error the reason for a crash is looked for, in lines.
const CRASH_LINES: usize = 300;
/// Panics that are at most this many lines apart are one crash, and the first is its reason.
const SAME_CRASH: usize = 40;
/// The tolerance between a log's timestamps and the times that the runner recorded, in nanoseconds.
const SLACK_NS: i64 = 500_000_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Severity {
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

/// A warning or an error.
#[derive(Debug, Clone)]
struct Notable {
    severity: Severity,
    number: usize,
    /// The latest timestamp at or before this line, on the run's clock.
    at_ns: Option<i64>,
    is_stamped: bool,
    text: String,
}

/// The times of a node's events, on the run's clock.
#[derive(Debug, Clone, Default)]
pub(crate) struct Moments {
    /// The zone of the log's local times, if it is not this machine's.
    pub(crate) zone: Option<TimeZone>,
    /// The wall-clock time at which the run's clock starts.
    pub(crate) zero: Option<Timestamp>,
    /// When it was last restarted or reconnected before the failure.
    pub(crate) rejoined: Option<Nanos>,
    pub(crate) crashed: Option<Nanos>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct LogDigest {
    pub(crate) first_errors: Vec<String>,
    /// The line that gives the reason for a crash, if there is one.
    pub(crate) fatal: Option<String>,
    /// When it last rejoined, and the lines around that.
    pub(crate) rejoin: Option<(Nanos, Vec<String>)>,
    /// Its warnings and errors since it last rejoined.
    pub(crate) complaints: Vec<String>,
    /// Its errors that have a timestamp during the run.
    pub(crate) errors: Vec<(Nanos, String)>,
    stamped: VecDeque<(Nanos, String)>,
}

impl LogDigest {
    /// The most severe lines between two moments, at most `most` and the latest first. Lines that differ only in their
    /// digits count once.
    pub(super) fn between(&self, from: Nanos, to: Nanos, most: usize) -> Vec<&(Nanos, String)> {
        let mut seen = BTreeSet::new();
        let inside = self
            .stamped
            .iter()
            .rev()
            .filter(|(at, _)| (from..=to).contains(at));
        let mut lines: Vec<_> = inside
            .filter(|(_, line)| seen.insert(line.replace(char::is_numeric, "")))
            .collect();
        lines.sort_by_cached_key(|(_, line)| Reverse(severity(line)));
        lines.truncate(most);
        lines
    }

    pub(crate) fn read(log: impl Read + Seek, moments: Moments) -> io::Result<Self> {
        let zone = moments.zone.clone().unwrap_or_else(TimeZone::system);
        let rejoined = moments.rejoined.map(|at| at.0 as i64);
        let mut digest = Self::default();
        let (mut notable, mut around) = (VecDeque::<Notable>::new(), VecDeque::new());
        let (mut at_ns, mut has_rejoined) = (None, false);
        for (number, line) in lines(log)?.enumerate() {
            let line = line?;
            let stamp = moments.zero.zip(stamp_in(&line, &zone));
            at_ns = stamp
                .map(|(zero, stamp)| stamp.duration_since(zero).as_nanos() as i64)
                .or(at_ns);
            if let Some(Ok(at)) = stamp.and(at_ns).map(u64::try_from) {
                digest.stamped.push_back((Nanos(at), line.clone()));
                digest
                    .stamped
                    .drain(..digest.stamped.len().saturating_sub(MOST_STAMPED));
            }
            has_rejoined |= rejoined.is_some() && at_ns >= rejoined;
            if around.len() < AROUND_REJOIN {
                around.push_back(line.clone());
            }
            if !has_rejoined && around.len() > BEFORE_REJOIN {
                around.pop_front();
            }
            // Rust gives the message of a panic on the next line.
            let continues = |last: &&mut Notable| {
                last.number + 1 == number && last.severity == Severity::Panic && last.text.ends_with(':')
            };
            if let Some(last) = notable.back_mut().filter(continues) {
                last.text = format!("{} {line}", last.text);
            } else if let Some(severity) = severity(&line) {
                if severity >= Severity::Error && digest.first_errors.len() < FIRST_ERRORS {
                    digest.first_errors.push(line.clone());
                }
                notable.push_back(Notable {
                    severity,
                    number,
                    at_ns,
                    is_stamped: stamp.is_some(),
                    text: line,
                });
                if notable.len() > MOST_NOTABLE {
                    notable.pop_front();
                }
            }
        }
        let is_recent = |line: &&Notable| !line.is_stamped || line.at_ns >= rejoined.map(|at| at - SLACK_NS);
        let recent: Vec<&Notable> = notable.iter().filter(is_recent).collect();
        digest.fatal = moments.crashed.and_then(|crashed| fatal(&recent, crashed));
        digest.complaints = recent.iter().map(|line| line.text.clone()).collect();
        digest.rejoin = moments
            .rejoined
            .filter(|_| has_rejoined)
            .map(|at| (at, around.into()));
        let errors = notable
            .into_iter()
            .filter(|line| line.severity >= Severity::Error && line.is_stamped);
        let timed = |line: Notable| Some((Nanos(line.at_ns?.try_into().ok()?), line.text));
        digest.errors = errors.filter_map(timed).collect();
        Ok(digest)
    }
}

/// The most severe of the last errors before a crash.
fn fatal(lines: &[&Notable], crashed: Nanos) -> Option<String> {
    let before = |line: &&&Notable| {
        line.severity >= Severity::Error && line.at_ns <= Some(crashed.0 as i64 + SLACK_NS)
    };
    let errors: Vec<&Notable> = lines.iter().filter(before).copied().collect();
    let end = errors.last()?.number;
    let last = errors.iter().filter(|line| line.number + CRASH_LINES >= end);
    let mut reason = last.max_by_key(|line| (line.severity, line.number))?;
    for line in errors
        .iter()
        .rev()
        .filter(|line| line.severity == Severity::Panic)
    {
        if line.number < reason.number && line.number + SAME_CRASH >= reason.number {
            reason = line;
        }
    }
    Some(reason.text.clone())
}

fn severity(line: &str) -> Option<Severity> {
    // The frames of a stack trace are indented.
    if line.starts_with([' ', '\t'])
        && !line
            .trim_start()
            .starts_with(|first: char| first.is_ascii_digit())
    {
        return None;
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

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// The digest of a log whose node rejoined at second 10 and crashed at second 12. `@NN` stands for a stamp.
    fn digest(log: &str) -> LogDigest {
        let moments = Moments {
            zone: None,
            zero: "2026-11-20T22:40:00Z".parse().ok(),
            rejoined: Some(Nanos(10 * SECOND)),
            crashed: Some(Nanos(12 * SECOND)),
        };
        let stamped = |line: &str| match line.strip_prefix('@') {
            Some(rest) => format!("2026-11-20T22:40:{}Z{}\n", &rest[..2], &rest[2..]),
            None => format!("{line}\n"),
        };
        let log: String = log.lines().map(stamped).collect();
        LogDigest::read(io::Cursor::new(log), moments).expect("read")
    }

    #[test]
    fn the_reason_for_a_crash_is_quoted_and_not_the_last_line() {
        let goroutines =
            "goroutine 7 [select]:\npanic({0xd4, 0xc0})\n\t/src/runtime/panic.go:884 +0x212\n".repeat(200);
        let go = format!(
            "@11 C | raft: tocommit(9) is out of range\npanic: tocommit(9) is out of range\n{goroutines}"
        );
        for (log, reason) in [
            (go.as_str(), "panic: tocommit(9) is out of range"),
            (
                "thread 'core' panicked at log.rs:7:\nlog reverted\nnote: run with RUST_BACKTRACE\n\
                 thread 'main' panicked at main.rs:1:\ncore stopped\n@12 ERROR shutting down",
                "thread 'core' panicked at log.rs:7: log reverted",
            ),
            (
                "Traceback (most recent call last):\n  File \"s.py\", line 9\n    raise ValueError(x)\nValueError: empty\nbye",
                "ValueError: empty",
            ),
            (
                "@11 ERROR cannot start\njava.lang.RuntimeException: no\n\tat A.b(A.java:1)\n\
                 Caused by: java.io.EOFException\n\tat C.d(C.java:2)\n@12 INFO exiting",
                "Caused by: java.io.EOFException",
            ),
            (
                "7:M # Bad file format reading the log\n7:X # +try-failover\n7:M * bye",
                "7:M # Bad file format reading the log",
            ),
            (
                "@03 FATAL an earlier life\n@11 ERROR no manifest\n@11 INFO ERROR counters reset\n@20 FATAL a later life",
                "2026-11-20T22:40:11Z ERROR no manifest",
            ),
        ] {
            assert_eq!(digest(log).fatal.as_deref(), Some(reason));
        }
        assert_eq!(digest("@11 INFO ready\n@11 WARN slow").fatal, None);
    }

    #[test]
    fn the_first_errors_and_the_last_rejoin_outlast_a_long_log() {
        let log = format!(
            "@01 ERROR first\n{}@09 INFO stopping\n@10 INFO starting\n@10 WARN new id\n{}",
            "@02 ERROR again\n".repeat(100),
            "@11 INFO serving\n".repeat(100)
        );
        let digest = digest(&log);
        assert_eq!(digest.first_errors.len(), FIRST_ERRORS);
        assert!(digest.first_errors[0].ends_with("first"));
        let (_, around) = digest.rejoin.expect("it has stamps");
        assert!(
            around[BEFORE_REJOIN - 1].ends_with("stopping") && around[BEFORE_REJOIN].ends_with("starting")
        );
        assert_eq!(around.len(), AROUND_REJOIN);
        assert_eq!(digest.complaints, ["2026-11-20T22:40:10Z WARN new id"]);
        assert_eq!((digest.errors.len(), digest.errors[0].0), (101, Nanos(SECOND)));
    }
}
