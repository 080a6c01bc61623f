//! What a node's last process logged before it exited.

use std::fs::File;
use std::io::{Cursor, Read, Seek, SeekFrom};
use std::path::Path;
use std::time::Duration;

use checker::history::Nanos;
use nemesis::internal::RESTART_LINE;
use nemesis::node::EndStatus;
use regex_lite::Regex;

use crate::finding::{Death, EARLIER_ERROR};
use crate::report::{LogDigest, LogExcerpt, Moments};

/// How much of the end of a log is read: enough for a dump of all threads.
const MOST_BYTES: u64 = 1 << 20;
/// How the lines begin with which a runtime aborts the whole process.
const ABORTS: [&str; 5] = [
    "panic: ",
    "fatal error: ",
    "thread 'main' ",
    "terminate called",
    "Exception in thread \"main\"",
];
/// The marks of a panic that a process may survive.
const PANICS: [&str; 4] = [" panicked at ", "\"panic\"", "PANIC", "Assertion"];
/// Words with which a line reports a failure, even without a log level.
const FAILURES: [&str; 6] = ["fail", "fatal", "cannot", "could not", "unable", "refus"];

/// A process that lives this long after it has caught an exception did not die of it.
const SURVIVED: Duration = Duration::from_secs(2);

pub(crate) struct ExitLog {
    /// The most severe of its last errors.
    reason: Option<String>,
    last_line: Option<String>,
    has_aborted: bool,
    text: String,
    /// Whether the process went on for a while after its last line.
    is_stale: bool,
}

impl ExitLog {
    /// Must be called before the node restarts. `None` if the log is missing or empty, as a container's is during a run.
    pub(crate) fn read(log: &Path) -> Option<Self> {
        let (mut file, mut bytes) = (File::open(log).ok()?, Vec::new());
        let start = file.metadata().ok()?.len().saturating_sub(MOST_BYTES);
        let age = file.metadata().ok()?.modified().ok()?.elapsed();
        file.seek(SeekFrom::Start(start)).ok()?;
        file.take(MOST_BYTES)
            .read_to_end(&mut bytes)
            .ok()
            .filter(|read| *read > 0)?;
        Some(Self {
            is_stale: age.is_ok_and(|it| it > SURVIVED),
            ..Self::of(&String::from_utf8_lossy(&bytes))?
        })
    }

    fn of(log: &str) -> Option<Self> {
        let own = &plain_python(log.rsplit(RESTART_LINE).next()?.trim());
        let moments = Moments {
            crashed: Some(Nanos(0)),
            ..Moments::default()
        };
        Some(Self {
            reason: LogDigest::read(Cursor::new(own), moments).ok()?.fatal,
            last_line: LogExcerpt::read(Cursor::new(own), None).ok()?.tail.pop(),
            text: own.clone(),
            is_stale: false,
            has_aborted: own
                .lines()
                .any(|line| ABORTS.iter().any(|start| line.starts_with(start))),
        })
    }

    /// The line that best says why the process exited.
    pub(crate) fn line(self) -> Option<String> {
        self.reason.or(self.last_line)
    }

    /// Whether the process died of a panic. A wrapper script may have replaced its `status`.
    pub(super) fn has_panicked(&self, status: Option<EndStatus>) -> bool {
        let is_panic = |reason: &String| PANICS.iter().any(|mark| reason.contains(mark));
        self.has_aborted || status != Some(EndStatus::Exited(0)) && self.reason.as_ref().is_some_and(is_panic)
    }

    /// What follows the last Python traceback, if the process has survived that exception.
    fn after_handled_exception(&self, status: Option<EndStatus>) -> Option<&str> {
        let (before, trace) = self.text.rsplit_once("Traceback (most recent call last):\n")?;
        let frames = trace.split_inclusive('\n').take_while(|it| it.starts_with(' '));
        let (frames, rest) = trace.split_at(frames.map(str::len).sum());
        let after = rest.split_once('\n').map_or("", |(_, after)| after);
        // A traceback begins at the frame that caught it.
        let outermost = frames.lines().next()?;
        let is_caught = !outermost.ends_with("<module>") && !outermost.ends_with("_run_module_as_main");
        let has_survived = self.is_stale
            || before.contains(frames)
            || matches!(status, Some(EndStatus::Signaled(signal)) if signal != nix::libc::SIGABRT)
            || FAILURES.iter().any(|word| after.to_lowercase().contains(word));
        (is_caught && has_survived).then_some(after)
    }

    /// The log up to the first line of an uncaught Python exception, if it ends with further lines of that message.
    fn up_to_uncaught_exception(&self, status: Option<EndStatus>) -> Option<&str> {
        if status != Some(EndStatus::Exited(1)) || self.is_stale {
            return None;
        }
        let pattern = r"in (?:<module>|_run_module_as_main)\n(?: .*\n)*\S.*((?:\n.*){1,3})$";
        let more = Regex::new(pattern)
            .expect("a valid pattern")
            .captures(&self.text)?
            .get(1)?;
        // A program that has caught the exception may log another reason for its exit.
        let is_reason = FAILURES
            .iter()
            .any(|word| more.as_str().to_lowercase().contains(word))
            || ["ERROR", "CRITICAL"]
                .iter()
                .any(|level| more.as_str().contains(level));
        (!is_reason).then(|| &self.text[..more.start()])
    }

    pub(super) fn death(&self, status: Option<EndStatus>) -> Death {
        let part = self
            .after_handled_exception(status)
            .or_else(|| self.up_to_uncaught_exception(status));
        if let Some(rest) = part.and_then(Self::of) {
            return rest.death(status);
        }
        // A process that aborts has usually just said why.
        let was_signalled = matches!(status, Some(EndStatus::Signaled(signal)) if signal != nix::libc::SIGABRT || self.reason.is_none());
        Death::of(
            &self.text,
            self.reason.as_deref(),
            self.last_line.as_deref(),
            was_signalled,
        )
    }

    /// Like [`Self::quote`], but agrees with the signature on which line was fatal.
    pub(super) fn quote_for(&self, status: Option<EndStatus>) -> String {
        match (self.death(status).fatal, &self.reason) {
            (None, Some(error)) => format!("{EARLIER_ERROR}: {error}"),
            (Some(last), Some(error)) if !error.ends_with(&last) => {
                format!("last log line: {last}; {EARLIER_ERROR}: {error}")
            }
            _ => self.quote(),
        }
    }

    /// A clause that quotes why the process exited.
    pub(crate) fn quote(&self) -> String {
        let is_failure = |line: &str| {
            !line.starts_with([' ', '\t']) && FAILURES.iter().any(|word| line.to_lowercase().contains(word))
        };
        match (&self.reason, &self.last_line) {
            // The earlier error may be unrelated to the exit.
            (Some(reason), Some(last))
                if !self.has_panicked(None) && !reason.ends_with(last) && is_failure(last) =>
            {
                format!("last log line: {last}; {EARLIER_ERROR}: {reason}")
            }
            (Some(reason), _) => format!("it logged: {reason}"),
            (None, Some(last)) => format!("last log line: {last}"),
            (None, None) => "it logged nothing".to_owned(),
        }
    }
}

/// A log without the borders of Python's exception groups, and without the exceptions of its exit after an uncaught one.
fn plain_python(log: &str) -> String {
    let replace = |text: &str, pattern, by| {
        Regex::new(pattern)
            .expect("a valid pattern")
            .replace_all(text, by)
            .into_owned()
    };
    let mut log = log.to_owned();
    if log.contains("in <module>\n") {
        log = replace(
            &log,
            r"(in <module>\n(?: .*\n)*\S.*)(?:\nException (?:ignored|in thread).*(?:\nTraceback.*)?(?:\n .*)*\n\S.*)+$",
            "$1",
        );
    }
    if log.contains("+ Exception Group Traceback") {
        log = replace(&log, r"(?m)^ +\| |\n +\+-.*", "");
    }
    log
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_restart(text: &str) -> ExitLog {
        ExitLog::of(&format!(
            "panic: of an earlier process\nhalf a li{RESTART_LINE}\n{text}"
        ))
        .expect("read")
    }

    #[test]
    fn quote_comes_from_the_last_process() {
        for (text, quote) in [
            ("", "it logged nothing"),
            ("stale lock file\n\n", "last log line: stale lock file"),
            ("ERROR no manifest\nbye", "it logged: ERROR no manifest"),
            (
                "ERROR hang-up\ncannot lock",
                "last log line: cannot lock; before that, it logged: ERROR hang-up",
            ),
            (
                "thread 'main' (7) panicked at a.rs:3:9:\nbad header\nnote: run with `RUST_BACKTRACE=1`",
                "it logged: thread 'main' (7) panicked at a.rs:3:9: bad header",
            ),
        ] {
            assert_eq!(after_restart(text).quote(), quote);
        }
    }

    #[test]
    fn signature_has_the_fatal_line_and_the_top_frame() {
        for (text, signature) in [
            (
                "cannot lock the metrics file",
                "crash: cannot lock the metrics file",
            ),
            (
                "checksum mismatch in block 7",
                "crash: checksum mismatch in block N",
            ),
            ("ERROR no manifest\nINFO closing", "crash: no manifest"),
            (
                "panic: bad index\n\ngoroutine 7 [running]:\npanic({0xd4, 0xc0})\n\t/go/panic.go:8 +0x2\n\
                 go.uber.org/zap.(*SugaredLogger).Panicf(...)\n\tsugar.go:1\n\
                 go.etcd.io/etcd/raft.(*raftLog).commitTo(0xc0, {0x9?})\n\tlog.go:2\nmain.main()\nexit status 2",
                "crash at raft.raftLog.commitTo: panic bad index",
            ),
            (
                "thread 'main' panicked at /home/a/db/src/raft.rs:907:5:\ncalled `Option::unwrap()` on a `None` value",
                "crash at src/raft.rs: called Option unwrap on a None value",
            ),
            (
                "Traceback (most recent call last):\n  File \"s.py\", line 9, in <module>\n  File \"s.py\", line 3, in replay\n  \
                 File \"/usr/lib/python3.11/json/decoder.py\", line 1, in decode\nValueError: empty",
                "crash at replay: ValueError empty",
            ),
            (
                "Traceback (most recent call last):\n  File \"s.py\", line 9, in <module>\n  File \"s.py\", line 3, in compact\n\
                 KeyError: segment\nException ignored in atexit callback\nOSError: no metrics",
                "crash at compact: KeyError segment",
            ),
            (
                "  + Exception Group Traceback (most recent call last):\n  | ExceptionGroup: unhandled errors\n  +-+--- 1 ---\n    \
                 | Traceback (most recent call last):\n    |   File \"s.py\", line 3, in compact\n    | KeyError: segment\n    +---",
                "crash at compact: KeyError segment",
            ),
            (
                "  File \"s.py\", line 9, in <module>\nKeyError: handled\nException in thread T:\nOSError: no metrics\nFATAL no manifest",
                "crash: no manifest",
            ),
            (
                "java.io.EOFException\n\tat java.base/java.io.In.read(In.java:1)\n\tat org.db.Log.load(Log.java:2)",
                "crash at org.db.Log.load: java io EOFException",
            ),
        ] {
            let death =
                after_restart(&format!("ERROR client hung up\n{text}")).death(Some(EndStatus::Exited(2)));
            assert_eq!(death.finding("exit code 2").signature.to_string(), signature);
        }
        let death = after_restart("ERROR client hung up").death(Some(EndStatus::Signaled(11)));
        assert_eq!(death.finding("SIGSEGV").signature.to_string(), "crash: SIGSEGV");
    }

    #[test]
    fn survived_exception_is_not_the_place_of_a_crash() {
        let caught =
            "Traceback (most recent call last):\n  File \"s.py\", line 3, in parse\nException: bad header\n";
        let (exit, segv) = (EndStatus::Exited(3), EndStatus::Signaled(11));
        for (more, is_stale, status, signature) in [
            ("", false, exit, "crash at parse: Exception bad header"),
            ("", true, exit, "crash: status"),
            ("", false, segv, "crash: status"),
            (caught, false, exit, "crash: status"),
            ("cannot lock the log", false, exit, "crash: cannot lock the log"),
        ] {
            let log = ExitLog {
                is_stale,
                ..after_restart(&format!("{caught}{more}"))
            };
            assert_eq!(
                log.death(Some(status)).finding("status").signature.to_string(),
                signature
            );
        }
    }

    #[test]
    fn exception_with_several_lines_has_its_frame() {
        let trace = "Traceback (most recent call last):\n  File \"s.py\", line 9, in <module>\n  \
                     File \"s.py\", line 3, in load\nValueError: bad header\n";
        for (more, code, signature) in [
            ("expected magic bytes", 1, "crash at load: ValueError bad header"),
            (
                "[SQL: select]\n\n(see the manual)",
                1,
                "crash at load: ValueError bad header",
            ),
            ("cannot lock the log", 1, "crash: cannot lock the log"),
            ("ERROR no manifest", 1, "crash: no manifest"),
            ("checksum mismatch", 3, "crash: checksum mismatch"),
        ] {
            let death = after_restart(&format!("{trace}{more}")).death(Some(EndStatus::Exited(code)));
            assert_eq!(death.finding("status").signature.to_string(), signature);
        }
    }

    #[test]
    fn panic_is_distinguished_from_a_deliberate_exit() {
        for (text, code, has_panicked) in [
            ("panic: removed all voters", 0, true),
            ("thread 'raft' panicked at a.rs:1:1:\nno voters", 1, true),
            (
                "thread 'http' panicked at a.rs:1:1:\nhang-up\nINFO removed",
                0,
                false,
            ),
            ("FATAL this member was removed", 1, false),
        ] {
            assert_eq!(
                after_restart(text).has_panicked(Some(EndStatus::Exited(code))),
                has_panicked,
                "{text}"
            );
        }
    }
}
