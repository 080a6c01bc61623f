//! What identifies the death of a process: its fatal log line and the top frame of its stack trace.

use regex_lite::Regex;
use serde::{Deserialize, Serialize};

use super::backtrace::NativeCrash;
use super::runtime::is_runtime_abort;
use super::words::PANICKED;

/// Introduces an error in the quote of a crash, if the process may have survived that error.
pub const EARLIER_ERROR: &str = "before that, it logged";
/// An error with one of these words explains an exit, whatever was logged after it.
const DEADLY: [&str; 9] = [
    "panic",
    "fatal",
    "assert",
    "signal",
    "exception",
    "critical",
    "terminate called",
    "[ftl]",
    " c | ",
];
/// A last line with one of these words gives no reason for an exit.
const ROUTINE: [&str; 10] = [
    "info", "debug", "[inf]", "[note]", " i | ", " * ", "bye", "exit", "shut", "stop",
];
/// A last line with one of these words gives a reason in any case.
const FAILURES: [&str; 6] = ["fail", "fatal", "cannot", "could not", "unable", "refus"];
/// A frame of Go, of the JVM or Node.js, of gdb or a sanitizer, and of glibc's `backtrace`.
const FRAME: &str = r"^(?:\S*/)?([\w-]+\.\S+)\([^()]*\)$|^\s+at (?:\S*/)?(\S+?) ?\(|^\s*#\d+ +0x\w+ in ([\w:]+)|\((\w+)\+0x\w+\) ?\[";
/// The frames of runtimes and loggers, through which all failures pass.
const PLUMBING: &str = r"^(runtime|debug|log|zap|zapcore|logrus|capnslog|klog|glog|java|jdk|sun)\.|^__|^(abort|raise|gsignal)$|Panic|Fatal|Assert";

/// The fields that a crash event has for its signature.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Death {
    pub fatal: Option<String>,
    pub frame: Option<String>,
    /// How an earlier release reads the same log, if that differs. Users' files hold the signature that results.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub former: Option<Box<Self>>,
}

impl Death {
    /// `error` is the most severe of the last errors in `log`, and `last` is its last line.
    pub fn of(log: &str, error: Option<&str>, last: Option<&str>, was_signalled: bool) -> Self {
        let has = |line: &str, words: &[&str]| words.iter().any(|word| line.to_lowercase().contains(word));
        let is_reason =
            |line: &str| !line.starts_with([' ', '\t']) && (has(line, &FAILURES) || !has(line, &ROUTINE));
        let deadly = error.filter(|it| has(it, &DEADLY) || is_runtime_abort(it));
        let fatal = match (deadly, last) {
            (Some(error), _) => Some(error),
            // After a signal, the last lines are whatever the process happened to log.
            _ if was_signalled => None,
            (_, Some(last)) if is_reason(last) => Some(last),
            _ => error.or(last),
        };
        let death = Self {
            former: None,
            frame: fatal.and_then(|line| top_frame(trace_of(log, line))),
            fatal: fatal.map(str::to_owned),
        };
        match NativeCrash::of(log, deadly).filter(|_| !deadly.is_some_and(|it| it.contains(PANICKED))) {
            Some(crash) => Self {
                fatal: crash.line.map(str::to_owned),
                frame: Some(crash.frame),
                former: None,
            }
            .formerly(death),
            None => death,
        }
    }

    /// Whether the process said that it failed, and not just that it was told to stop.
    pub fn is_failure(&self) -> bool {
        let line = self.fatal.as_deref().unwrap_or_default().to_lowercase();
        let has = |words: &[&str]| words.iter().any(|word| line.contains(word));
        (has(&DEADLY) || has(&FAILURES) || has(&["error"]))
            && !has(&["signal", "sigterm", "terminating", "interrupt"])
    }

    /// Whether the last that the process said is that it was told to stop.
    pub fn names_a_stop_signal(&self) -> bool {
        let line = self.fatal.as_deref().unwrap_or_default().to_lowercase();
        let has = |words: &[&str]| words.iter().any(|word| line.contains(word));
        has(&["sigterm", "sigint", "sighup", "signal 15", "signal: terminated"]) && !has(&["panic", "assert"])
    }

    /// Makes the signature of `former` match this death too.
    pub fn formerly(mut self, former: Self) -> Self {
        if self.former.is_none() && self != former {
            self.former = Some(Box::new(former));
        }
        self
    }
}

/// The part of `log` that has the stack trace of `line`. Python prints it before that line, and other languages after.
fn trace_of<'a>(log: &'a str, line: &'a str) -> &'a str {
    let Some(at) = log.rfind(&line[..line.floor_char_boundary(100)]) else {
        return line;
    };
    let is_its_own = |start: &usize| log[*start..at].lines().skip(1).all(|it| it.starts_with(' '));
    match log[..at].rfind("Traceback (").filter(is_its_own) {
        Some(start) => &log[start..at],
        None => &log[at..],
    }
}

/// The innermost function of a stack trace outside the runtime, or the source file of a Rust panic.
fn top_frame(trace: &str) -> Option<String> {
    let regex = |pattern: &str| Regex::new(pattern).expect("a valid pattern");
    let name = |pattern: &Regex, line: &str| {
        Some(
            pattern
                .captures(line)?
                .iter()
                .skip(1)
                .flatten()
                .next()?
                .as_str()
                .to_owned(),
        )
    };
    let (python, frame, plumbing) = (regex(r#"^  File ".*, in (\S+)"#), regex(FRAME), regex(PLUMBING));
    // Python's `faulthandler` prints the innermost frame first.
    let fault_handler = regex(r#"^  File ".*", line \d+ in (\S+)"#);
    // If a deferred function of Go panics again, the frames of the first panic follow the last call of `panic`.
    let stack = trace
        .split("\n\ngoroutine ")
        .nth(1)
        .filter(|_| trace.contains("[recovered"));
    let trace = stack
        .and_then(|it| Some(it.rsplit_once("\npanic(")?.1))
        .unwrap_or(trace);
    let lines = || trace.lines().take(200);
    let own = lines().filter(|line| !line.contains("/lib/python") || line.contains("-packages/"));
    name(
        &regex(r"panicked at (?:'.*', )?\S*?((?:\w+/)?\w+\.rs):"),
        lines().next()?,
    )
    .or_else(|| own.clone().find_map(|line| name(&fault_handler, line)))
    .or_else(|| own.filter_map(|line| name(&python, line)).last())
    .or_else(|| {
        lines()
            .filter_map(|line| name(&frame, line))
            .find(|it| !plumbing.is_match(it))
    })
}
