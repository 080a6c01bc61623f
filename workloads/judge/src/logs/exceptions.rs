//! Finds the exceptions and panics in a node's log, and gives each in one line.

use std::collections::HashSet;
use std::fmt;

use super::line::{severity, template};
use crate::analysis::shortened;

/// How runtimes report that an exception or a panic has ended a thread or a task.
const UNCAUGHT: [&str; 8] = [
    "Exception in thread ",
    "exception was never retrieved",
    " panicked at ",
    "http: panic serving",
    "terminated with exception",
    "Unhandled exception",
    "UnhandledPromiseRejection",
    "Uncaught ",
];
pub(super) const TRACEBACK: &str = "Traceback (most recent call last):";
/// How Python joins the tracebacks of chained exceptions.
pub(super) const CHAINS: [&str; 2] = ["During handling of the above", "The above exception was"];
/// What a Python server logs when a client gives up, or when it is stopped.
const ROUTINE: [&str; 3] = ["BrokenPipeError", "ConnectionResetError", "KeyboardInterrupt"];

/// What became of an exception, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Handling {
    Uncaught,
    /// A bare traceback, which a handler may also have printed.
    Unknown,
    Logged,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Exception {
    pub(crate) handling: Handling,
    /// When it was logged, on the run's clock.
    pub at_ns: Option<i64>,
    pub text: String,
}

impl fmt::Display for Exception {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = if self.handling == Handling::Uncaught {
            "an uncaught exception"
        } else {
            "a traceback"
        };
        write!(f, "{what}: {}", shortened(&self.text, 240))
    }
}

/// Collects exceptions from the lines of a log.
#[derive(Default)]
pub(super) struct Exceptions {
    /// Each with the line that introduces it, if it is uncaught.
    found: Vec<(String, Exception)>,
    /// The last line that was not indented.
    previous: String,
    /// Whether the next line that is not indented is the message of the last exception.
    is_open: bool,
}

impl Exceptions {
    /// Returns whether the line is a part of an exception, or of any other stack trace.
    pub(super) fn read(&mut self, at_ns: Option<i64>, line: &str) -> bool {
        // asyncio prints `future: ...` between its mark and the traceback.
        if line.is_empty() || line.starts_with([' ', '\t']) || line.starts_with("future: ") {
            return self.is_open || severity(line).is_none();
        }
        let is_marked = |line: &str| UNCAUGHT.iter().any(|mark| line.contains(mark));
        let new = |handling| Exception {
            handling,
            at_ns,
            text: String::new(),
        };
        let is_part = self.is_open || line.ends_with(TRACEBACK) || is_marked(line);
        if line.ends_with(TRACEBACK) {
            if !is_marked(&self.previous) && !CHAINS.iter().any(|it| self.previous.starts_with(it)) {
                let is_logged =
                    line != TRACEBACK || severity(&self.previous).is_some() && !self.follows_exception();
                self.found.push((
                    String::new(),
                    new(if is_logged {
                        Handling::Logged
                    } else {
                        Handling::Unknown
                    }),
                ));
            }
            self.is_open = true;
        } else if std::mem::take(&mut self.is_open) {
            if let Some((_, last)) = self.found.last_mut() {
                line.clone_into(&mut last.text);
            }
        } else if is_part {
            self.found.push((line.to_owned(), new(Handling::Uncaught)));
            self.is_open = line.ends_with(':');
        }
        line.clone_into(&mut self.previous);
        is_part
    }

    fn follows_exception(&self) -> bool {
        self.found
            .last()
            .is_some_and(|(_, last)| last.text == self.previous)
    }

    /// The first occurrence of each, the worst first.
    pub(super) fn finish(self) -> Vec<Exception> {
        let mut all = Vec::from_iter(self.found.into_iter().map(|(start, it)| Exception {
            text: format!("{start} {}", it.text).trim().to_owned(),
            ..it
        }));
        let mut seen = HashSet::new();
        all.retain(|it| {
            let is_routine = ROUTINE.iter().any(|name| it.text.starts_with(name));
            !it.text.is_empty() && !is_routine && seen.insert((it.handling as u8, template(&it.text)))
        });
        all.sort_by_key(|it| it.handling);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::Handling::*;
    use super::*;

    #[test]
    fn exception_is_quoted_once_with_its_thread_and_its_last_message() {
        let trace = |message: &str| format!("{TRACEBACK}\n  File \"a.py\", line 1\n    f()\n{message}\n");
        let chained =
            trace("OSError: 111") + "\nDuring handling of the above exception:\n\n" + &trace("db.Down: n1");
        for (log, expected) in [
            (
                format!("Exception in thread Timer:\n{chained}bye"),
                Some((Uncaught, "Exception in thread Timer: db.Down: n1")),
            ),
            (
                trace("KeyError: 1") + &trace("KeyError: 2"),
                Some((Unknown, "KeyError: 1")),
            ),
            (
                format!("ERROR:app:retrying\n{chained}"),
                Some((Logged, "db.Down: n1")),
            ),
            (
                "thread 'gc' panicked at a.rs:1:\nfull\nnote: x".into(),
                Some((Uncaught, "thread 'gc' panicked at a.rs:1: full")),
            ),
            (
                "Exception in thread \"t\" a.B: c\n\tat A\nbye".into(),
                Some((Uncaught, "Exception in thread \"t\" a.B: c")),
            ),
            (trace("BrokenPipeError: 32"), None),
            ("ERROR no leader".into(), None),
        ] {
            let mut exceptions = Exceptions::default();
            for line in log.lines() {
                exceptions.read(None, line);
            }
            let found = exceptions.finish();
            assert_eq!(
                Vec::from_iter(found.iter().map(|it| (it.handling, &*it.text))),
                Vec::from_iter(expected)
            );
        }
    }
}
