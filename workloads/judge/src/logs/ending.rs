//! Trims the log of a dead process by removing the errors that did not kill it: errors that it survived, and errors
//! from its cleanup.

use jiff::SignedDuration;
use jiff::tz::TimeZone;
use nemesis::fault::node::EndStatus;

use super::exceptions::{CHAINS, TRACEBACK};
use super::excerpt::stamp_in;
use super::line::{Severity, severity, template};

/// Substrings that mark a line as an error even if it has no log level.
pub(crate) const FAILURES: [&str; 6] = ["fail", "fatal", "cannot", "could not", "unable", "refus"];
/// If a process keeps running for longer than this after an error, that error is not considered the cause of its exit.
pub(crate) const SURVIVED: SignedDuration = SignedDuration::from_secs(2);
/// A process that logs this many lines of ordinary work after an error did not die of that error.
const WORK_LINES: usize = 3;
/// How many entries at the end of the log are examined.
const MOST_ENTRIES: usize = 400;
/// When an error may come from cleanup code, this many preceding entries are searched for the error that really ended
/// the process.
const CLEANUP_ENTRIES: usize = 8;
const ROUTINE: [&str; 9] = [
    "INFO",
    "DEBUG",
    "[INF]",
    " I | ",
    "\"info\"",
    "=info",
    "[info]",
    "\"s\":\"I\"",
    "[Note]",
];
/// Substrings that indicate that a line announces a shutdown or an exit.
const EXITS: [&str; 6] = ["shut", "stop", "exit", "bye", "abort", "terminat"];
/// Substrings that indicate cleanup work when they occur in a message or a function name.
const CLEANUP: [&str; 7] = [
    "clos", "clean", "flush", "final", "teardown", "release", "__del__",
];
/// Substrings that indicate that the program has handled the exception that it logs next.
const HANDLED: [&str; 6] = [
    "ignor",
    "retry",
    "continu",
    "skip",
    "harmless",
    "occurred during processing",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// An entry that reports no error.
    Plain,
    Error,
    /// An exception that a handler has caught and logged, or that has terminated one thread but not the process.
    Caught,
    /// A line logged at the fatal level, or a panic in a thread other than the main thread.
    Fatal,
    /// A Python exception that has reached the top of the program.
    Uncaught,
    /// A panic, a failed assertion or a signal. It is taken to end the process even if more lines follow.
    Abort,
}

/// One log entry: a line and any continuation lines, such as a stack trace.
#[derive(Debug)]
struct Entry<'a> {
    text: &'a str,
    /// The line that summarizes the entry. This is the first line, except in a Python traceback, where it is the last
    /// line because that one names the exception.
    message: &'a str,
    kind: Kind,
}

fn has(text: &str, words: &[&str]) -> bool {
    let text = text.to_lowercase();
    words.iter().any(|word| text.contains(word))
}

impl<'a> Entry<'a> {
    fn new(text: &'a str) -> Self {
        let first = text.lines().next().unwrap_or_default();
        // A Python traceback starts at the frame that caught the exception. If that frame is the top level, treat the
        // exception as uncaught.
        if let Some((_, last)) = text.rsplit_once(TRACEBACK) {
            let outermost = last.trim_start().lines().next().unwrap_or_default();
            let is_top = outermost.ends_with("<module>") || outermost.ends_with("_run_module_as_main");
            return Self {
                text,
                message: text.trim_end().lines().last().unwrap_or(first),
                kind: if is_top { Kind::Uncaught } else { Kind::Caught },
            };
        }
        let name = first.split([' ', ':']).next().unwrap_or_default();
        let kind = match severity(first) {
            // A line such as "Exception ignored in ..." only introduces a Python traceback, and is not an error itself.
            _ if first.starts_with("Exception ") && has(first, &HANDLED) => Kind::Plain,
            _ if first.starts_with("thread 'main' ") || first.contains("in thread \"main\"") => Kind::Abort,
            Some(Severity::Panic) if has(first, &["http: panic serving", "recovered"]) => Kind::Caught,
            Some(Severity::Panic) if first.starts_with("thread '") => Kind::Fatal,
            Some(Severity::Panic) => Kind::Abort,
            Some(Severity::Fatal) if name.ends_with("Error") || name.ends_with("Exception") => Kind::Caught,
            Some(Severity::Fatal) => Kind::Fatal,
            Some(Severity::Error) => Kind::Error,
            None if has(first, &FAILURES) && !is_routine(first) => Kind::Error,
            Some(Severity::Warning) | None => Kind::Plain,
        };
        Self {
            text,
            message: first,
            kind,
        }
    }

    /// Whether this entry could explain why the process exited, rather than merely announcing the exit.
    fn is_reason(&self) -> bool {
        match self.kind {
            Kind::Plain => false,
            Kind::Error => has(self.message, &FAILURES) || !has(self.message, &EXITS),
            _ => true,
        }
    }

    fn is_bare(&self) -> bool {
        severity(self.message).is_none() && !is_routine(self.message) && !self.is_cleanup()
    }

    fn is_cleanup(&self) -> bool {
        let outermost = self.text.lines().find_map(|line| line.split_once(", in "));
        let words = outermost.map_or(self.message, |(_, function)| function);
        has(words, &EXITS) || has(words, &CLEANUP)
    }
}

/// Whether a line has the level `info` or `debug`.
fn is_routine(line: &str) -> bool {
    let head = &line[..line.floor_char_boundary(80)];
    ROUTINE.iter().any(|mark| head.contains(mark))
}

fn entries(log: &str) -> Vec<Entry<'_>> {
    let (mut starts, mut at, mut is_open) = (Vec::new(), 0, false);
    for whole in log.split_inclusive('\n') {
        let line = whole.trim_end();
        if !line.is_empty() && !line.starts_with([' ', '\t']) {
            let is_chain = CHAINS.iter().any(|it| line.starts_with(it));
            let continues = ["Caused by: ", "note: run with", "stack backtrace:"];
            if !(is_open || is_chain || continues.iter().any(|it| line.starts_with(it))) {
                starts.push(at);
            }
            // After a line that introduces an exception or a panic, the next unindented line belongs to the same entry.
            let is_header = line.starts_with("Exception in thread ") || line.contains(" panicked at ");
            is_open = is_chain || line.ends_with(TRACEBACK) || is_header && line.ends_with(':');
        }
        at += whole.len();
    }
    let ends = starts.iter().skip(1).copied().chain([log.len()]);
    Vec::from_iter((starts.iter().zip(ends)).map(|(start, end)| Entry::new(&log[*start..end])))
}

/// Removes the last error if it is a caught exception that did not end the process: either it occurred during cleanup
/// after the real error, or the program logged it as handled. A line that introduces the exception is removed too.
/// Returns whether anything was removed.
fn remove_cleanup(entries: &mut Vec<Entry<'_>>) -> bool {
    let last = entries.iter().rposition(|it| it.kind != Kind::Plain);
    let Some(place) = last.filter(|it| *it > 0 && entries[*it].kind == Kind::Caught) else {
        return false;
    };
    let (before, intro) = (
        &entries[place.saturating_sub(CLEANUP_ENTRIES)..place],
        &entries[place - 1],
    );
    let follows_end = before[..before.len() - 1]
        .iter()
        .any(|it| matches!(it.kind, Kind::Uncaught | Kind::Fatal));
    let is_excused = matches!(intro.kind, Kind::Plain | Kind::Error)
        && (follows_end
            || has(intro.message, &HANDLED)
            || severity(intro.message) == Some(Severity::Warning));
    let start = place - usize::from(is_excused);
    let has_reason = before[..before.len() - usize::from(is_excused)]
        .iter()
        .any(Entry::is_reason);
    let is_cleanup = is_excused || intro.kind == Kind::Uncaught || entries[place].is_cleanup();
    let is_removed = has_reason && is_cleanup || is_excused && has(intro.message, &HANDLED);
    if is_removed {
        entries.drain(start..=place);
    }
    is_removed
}

/// Whether the process kept running after it logged `entry`. It did if the `later` entries, up to the start of its
/// shutdown, contain at least `WORK_LINES` lines of ordinary work or reach more than `SURVIVED` past `entry`.
fn goes_on(entry: &Entry<'_>, later: &[Entry<'_>]) -> bool {
    let until = later
        .iter()
        .position(|it| it.kind != Kind::Caught && it.is_cleanup());
    let work = later[..until.unwrap_or(later.len())].iter();
    let stamp = |it: &Entry<'_>| stamp_in(it.message, &TimeZone::UTC);
    let span = stamp(entry).zip(work.clone().rev().find_map(stamp));
    // A line with neither a log level nor a timestamp is not counted as work, because it may continue the error
    // message.
    let is_work = |it: &&Entry<'_>| it.kind == Kind::Plain && (is_routine(it.message) || stamp(it).is_some());
    span.is_some_and(|(from, to)| to.duration_since(from) > SURVIVED)
        || work.filter(is_work).count() >= WORK_LINES
}

/// Returns the part of `log` that may explain why the process died. `is_stale` means that the process kept running for
/// some time after its last log line.
pub(crate) fn log_ending(log: &str, status: Option<EndStatus>, is_stale: bool) -> String {
    let mut all = entries(log);
    all.retain(|it| it.text.contains(char::is_alphanumeric));
    while remove_cleanup(&mut all) {}
    let is_killed = matches!(status, Some(EndStatus::Signaled(signal)) if signal != nix::libc::SIGABRT);
    let mut start = all.len().saturating_sub(MOST_ENTRIES);
    // An abort may be followed by the stack traces of all threads, which can take more than `MOST_ENTRIES` entries.
    // Start no later than the first abort, so that it is not cut off.
    start = all
        .iter()
        .position(|it| it.kind == Kind::Abort)
        .map_or(start, |it| it.min(start));
    for (place, entry) in all.iter().enumerate().skip(start) {
        let later = &all[place + 1..];
        let is_repeated = || {
            let alike = |it: &Entry<'_>| it.kind == entry.kind && template(it.text) == template(entry.text);
            // If the same caught exception also appears earlier in the log, the process is known to survive it. This
            // does not hold for other repeated errors, which may be retries after which the process gives up and exits.
            let earlier = &all[place.saturating_sub(MOST_ENTRIES)..place];
            entry.kind == Kind::Caught && earlier.iter().any(alike)
        };
        let has_survived = match entry.kind {
            Kind::Plain => continue,
            Kind::Abort => false,
            Kind::Fatal => goes_on(entry, later),
            Kind::Uncaught => {
                later.iter().any(|it| it.is_reason() && !it.is_cleanup())
                    || status.is_some_and(|it| it != EndStatus::Exited(1)) && goes_on(entry, later)
            }
            Kind::Caught if later.iter().any(Entry::is_reason) => true,
            // If the log ends with a line that has no log level, that line may be the real reason for the exit, so
            // treat the traceback before it as survived.
            Kind::Caught if entry.text.contains(TRACEBACK) && later.last().is_some_and(Entry::is_bare) => {
                true
            }
            Kind::Caught | Kind::Error => is_stale || is_killed || is_repeated() || goes_on(entry, later),
        };
        let is_last =
            later.is_empty() || entry.kind == Kind::Uncaught && status == Some(EndStatus::Exited(1));
        match entry.kind {
            _ if has_survived => start = place + 1,
            // If a traceback ended the process, return all of it. Its relevant lines cannot be picked out reliably,
            // because an exception can have any name and a message of any number of lines.
            Kind::Uncaught | Kind::Caught if is_last && entry.text.contains(TRACEBACK) => {
                return entry.text.trim_end().to_owned();
            }
            Kind::Abort | Kind::Fatal if !later.iter().any(|it| it.kind == Kind::Uncaught) => break,
            _ => {}
        }
    }
    // If only ordinary work remains, the log does not explain the exit, so return nothing.
    let rest = &all[start..];
    let is_work = |it: &Entry<'_>| is_stale || is_routine(it.message);
    if rest.iter().all(|it| it.kind == Kind::Plain) && rest.last().is_some_and(is_work) {
        return String::new();
    }
    String::from_iter(rest.iter().map(|it| it.text))
        .trim_end()
        .to_owned()
}
