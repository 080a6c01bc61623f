//! The lines of a node's log that explain a failure: its first errors, why it crashed, and its last rejoin.

use std::collections::{HashMap, VecDeque};
use std::io::{self, Read, Seek};

use checker::history::Nanos;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use nemesis::os::node_log::RESTART_LINE;

use super::exceptions::{Exception, Exceptions, Handling};
use super::excerpt::{lines, stamp_in};
use super::line::{Severity, severity, template};

/// How many of a log's first errors are kept.
const FIRST_ERRORS: usize = 5;
/// How many of its last warnings and errors are kept.
const MOST_NOTABLE: usize = 2000;
/// How many of the lines are kept that its calm start did not have.
const MOST_NOVEL: usize = 100_000;
/// The number of lines kept from before a rejoin.
const BEFORE_REJOIN: usize = 5;
/// The total number of lines kept around a rejoin.
const AROUND_REJOIN: usize = 45;
/// How far before a log's last error the reason for a crash is looked for, in lines.
const CRASH_LINES: usize = 300;
/// Panics that are at most this many lines apart are one crash, and the first is its reason.
const SAME_CRASH: usize = 40;
/// A line that repeats is kept once in this time, in nanoseconds.
const REPEAT_NS: i64 = 250_000_000;
/// The tolerance between a log's timestamps and the times that the runner recorded, in nanoseconds.
const SLACK_NS: i64 = 500_000_000;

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
pub struct Moments {
    /// The zone of the log's local times, if it is not this machine's.
    pub(crate) zone: Option<TimeZone>,
    /// The wall-clock time at which the run's clock starts.
    pub(crate) zero: Option<Timestamp>,
    /// When it was last restarted or reconnected before the failure.
    pub(crate) rejoined: Option<Nanos>,
    pub crashed: Option<Nanos>,
    /// The end of the run's calm start. Lines that a node logged until then are routine.
    pub(crate) calm_until: Nanos,
    /// The log's size over time, which dates the lines without a timestamp.
    pub sizes: Vec<(i64, u64)>,
}

#[derive(Debug, Clone, Default)]
pub struct LogDigest {
    pub first_errors: Vec<String>,
    /// The line that gives the reason for a crash, if there is one.
    pub(crate) fatal: Option<String>,
    /// When it last rejoined, and the lines around that.
    pub rejoin: Option<(Nanos, Vec<String>)>,
    /// Its warnings and errors since it last rejoined, except those that its calm start had too.
    pub(crate) complaints: Vec<String>,
    /// Its errors that have a timestamp during the run.
    pub errors: Vec<(Nanos, String)>,
    /// The lines and exceptions that its calm start did not have.
    novel: Vec<(Option<i64>, Option<Severity>, String)>,
    exceptions: Vec<Exception>,
}

/// A line for the verdict.
pub struct Quote<'a> {
    pub at: Option<Nanos>,
    pub is_error: bool,
    pub text: &'a str,
}

/// When a log first had the size `end`. A later line was logged after the run.
pub fn reached(sizes: &[(i64, u64)], end: u64) -> Option<i64> {
    sizes.first()?;
    Some(
        sizes
            .get(sizes.partition_point(|(_, size)| *size < end))
            .map_or(i64::MAX, |(at, _)| *at),
    )
}

impl LogDigest {
    /// What to quote for a failure between two moments: the worst exception until then, and the first error of that
    /// time or else of the time before. Without an error of that time, also its first warning or new line.
    pub fn quotes(&self, (from, to): (Nanos, Nanos)) -> Vec<Quote<'_>> {
        let (start, end) = (Some(from.0 as i64), Some(to.0 as i64));
        // An error may be logged, or be noticed, a moment after its effect.
        let (early, late) = (
            start.map(|at| at - SLACK_NS),
            end.map(|at| at.saturating_add(SLACK_NS)),
        );
        let exception = self.exceptions.iter().find(|it| it.at_ns <= late);
        let mut errors =
            (self.novel.iter()).filter(|(at, severity, _)| *severity >= Some(Severity::Error) && *at <= late);
        let timely = errors.clone().find(|(at, ..)| *at >= early);
        let error = timely.or_else(|| errors.next());
        let mut inside = self.novel.iter().filter(|(at, ..)| (start..=end).contains(at));
        let other = inside
            .clone()
            .find(|(_, severity, _)| severity.is_some())
            .or_else(|| inside.next());
        let quotes = [
            exception.map(|it| (it.at_ns, true, &it.text)),
            error.map(|(at, _, text)| (*at, true, text)),
            other
                .filter(|_| timely.is_none() && exception.is_none())
                .map(|(at, _, text)| (*at, false, text)),
        ];
        let quotes = quotes.into_iter().flatten().map(|(at, is_error, text)| Quote {
            at: at.map(|at| Nanos(at.max(0) as u64)),
            is_error,
            text,
        });
        quotes.collect()
    }

    /// The lines of a log, each with the time at which the log had reached it.
    pub(crate) fn timed_lines(
        log: impl Read + Seek,
        sizes: &[(i64, u64)],
    ) -> impl Iterator<Item = (Option<i64>, String)> {
        let lines = lines(log).into_iter().flatten().map_while(Result::ok);
        lines.map(|(end, line)| (reached(sizes, end), line))
    }

    /// The worst exception of a log that no handler is known to have caught. Much faster than [`Self::read`].
    pub(crate) fn unhandled(log: impl Read + Seek, sizes: &[(i64, u64)]) -> Option<Exception> {
        let mut exceptions = Exceptions::default();
        for (at, line) in Self::timed_lines(log, sizes) {
            exceptions.read(at, &line);
        }
        exceptions.finish().into_iter().find(|it| match it.handling {
            _ if it.at_ns == Some(i64::MAX) => false,
            Handling::Uncaught => true,
            // A role often fails until what it depends on has started.
            Handling::Unknown => it.at_ns != Some(0),
            Handling::Logged => false,
        })
    }

    pub fn read(log: impl Read + Seek, moments: Moments) -> io::Result<Self> {
        let zone = moments.zone.clone().unwrap_or_else(TimeZone::system);
        let rejoined = moments.rejoined.map(|at| at.0 as i64);
        let mut digest = Self::default();
        let (mut notable, mut around) = (VecDeque::<Notable>::new(), VecDeque::new());
        let (mut at_ns, mut has_rejoined) = (None, false);
        let is_calm = |at: Option<i64>| at.is_some_and(|at| at <= moments.calm_until.0 as i64);
        // When each template was last kept, or was seen in the calm start.
        let (mut kept, mut exceptions) = (HashMap::new(), Exceptions::default());
        for (number, line) in lines(log)?.enumerate() {
            let (end, line) = line?;
            let stamp = moments.zero.zip(stamp_in(&line, &zone));
            at_ns = stamp
                .map(|(zero, stamp)| stamp.duration_since(zero).as_nanos() as i64)
                .or(at_ns);
            let logged = match stamp {
                Some(_) => at_ns,
                // An earlier timestamp is only a lower bound, which cannot put a line into the calm start.
                None => reached(&moments.sizes, end).or(at_ns.filter(|_| !is_calm(at_ns))),
            };
            if !exceptions.read(logged, &line)
                && !line.contains(RESTART_LINE)
                && digest.novel.len() < MOST_NOVEL
            {
                let template = template(&line);
                let is_due = |last: &Option<i64>| {
                    !is_calm(*last) && logged > last.map(|at| at.saturating_add(REPEAT_NS))
                };
                if kept.get(&template).is_none_or(is_due) {
                    kept.insert(template, logged);
                    digest
                        .novel
                        .extend((!is_calm(logged)).then(|| (logged, severity(&line), line.clone())));
                }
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
        digest.exceptions = exceptions.finish();
        digest
            .exceptions
            .retain(|it| it.handling == Handling::Uncaught || !is_calm(it.at_ns));
        let is_recent = |line: &&Notable| !line.is_stamped || line.at_ns >= rejoined.map(|at| at - SLACK_NS);
        let recent: Vec<&Notable> = notable.iter().filter(is_recent).collect();
        digest.fatal = moments.crashed.and_then(|crashed| fatal(&recent, crashed));
        let is_routine = |line: &str| kept.get(&template(line)).is_some_and(|at| is_calm(*at));
        digest.complaints = recent
            .iter()
            .filter(|line| !is_routine(&line.text))
            .map(|line| line.text.clone())
            .collect();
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

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000_000;

    /// The digest of a log whose node rejoined at second 10 and crashed at second 12. `@NN` stands for a stamp.
    fn digest(log: &str) -> LogDigest {
        let moments = Moments {
            zero: "2026-11-20T22:40:00Z".parse().ok(),
            rejoined: Some(Nanos(10 * SECOND)),
            crashed: Some(Nanos(12 * SECOND)),
            ..Moments::default()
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
