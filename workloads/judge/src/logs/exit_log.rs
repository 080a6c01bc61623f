//! What a node's last process logged before it exited.

use std::fs::File;
use std::io::{Cursor, Read, Seek, SeekFrom};
use std::path::Path;

use checker::history::Nanos;
use nemesis::ShutdownLog;
use nemesis::fault::node::EndStatus;
use nemesis::os::node_log::RESTART_LINE;
use ordeal_model::{Death, EARLIER_ERROR, is_runtime_abort, redact, with_reasons_joined};

use crate::logs::{FAILURES, LogDigest, LogExcerpt, Moments, SURVIVED, log_ending};

/// How much of the end of a log is read: enough for a dump of all threads.
const MOST_BYTES: u64 = 1 << 20;
/// How the lines begin with which a runtime aborts the whole process.
const ABORTS: [&str; 9] = [
    // Go exits with 2 after these signals, so its status does not show them.
    "SIGSEGV: ",
    "SIGBUS: ",
    "SIGILL: ",
    "SIGABRT: ",
    "panic: ",
    "fatal error: ",
    "thread 'main' ",
    "terminate called",
    "Exception in thread \"main\"",
];
/// The marks of a panic that a process may survive.
const PANICS: [&str; 4] = [" panicked at ", "\"panic\"", "PANIC", "Assertion"];
/// Words that make a line without a log level the reason for the `abort` that follows it.
const DEFECTS: [&str; 10] = [
    "abort",
    "bad ",
    "broken",
    "corrupt",
    "error",
    "invalid",
    "mismatch",
    "out of ",
    "unexpected",
    "violat",
];
/// How a Rust program exits after a panic.
const PANIC_EXIT: EndStatus = EndStatus::Exited(101);
/// The marks of an error that only passes on the panic of another thread.
const PASSED_ON: [&str; 5] = ["Any { .. }", "JoinError", "PoisonError", "RecvError", "SendError"];

pub struct ExitLog {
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
    pub fn read(log: &Path) -> Option<Self> {
        Self::read_from(log, 0)
    }

    /// What a node has logged since it was asked to stop, when its log had `size` bytes.
    pub fn of_shutdown(log: &Path, size: u64) -> ShutdownLog {
        match Self::read_from(log, size) {
            Some(log) if log.has_aborted => ShutdownLog::Abort,
            Some(log) if log.has_panicked(None) => ShutdownLog::Panic,
            Some(log) if log.death(None).is_failure() => ShutdownLog::Failure,
            _ => ShutdownLog::Quiet,
        }
    }

    fn read_from(log: &Path, offset: u64) -> Option<Self> {
        let (mut file, mut bytes) = (File::open(log).ok()?, Vec::new());
        let start = offset.max(file.metadata().ok()?.len().saturating_sub(MOST_BYTES));
        let age = file.metadata().ok()?.modified().ok()?.elapsed();
        file.seek(SeekFrom::Start(start)).ok()?;
        file.take(MOST_BYTES)
            .read_to_end(&mut bytes)
            .ok()
            .filter(|read| *read > 0)?;
        Some(Self {
            is_stale: age.is_ok_and(|it| it > SURVIVED.unsigned_abs()),
            ..Self::of(&String::from_utf8_lossy(&bytes))?
        })
    }

    fn of(log: &str) -> Option<Self> {
        let own = &with_reasons_joined(&redact(log.rsplit(RESTART_LINE).next()?.trim()));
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
                .any(|line| is_runtime_abort(line) || ABORTS.iter().any(|start| line.starts_with(start))),
        })
    }

    /// The line that best says why the process exited.
    pub fn line(self) -> Option<String> {
        let ending = self.ending(None).and_then(|it| it.reason.or(it.last_line));
        ending.or(self.reason).or(self.last_line)
    }

    /// Whether the process died of a panic. A wrapper script may have replaced its `status`.
    pub fn has_panicked(&self, status: Option<EndStatus>) -> bool {
        self.has_aborted
            || status != Some(EndStatus::Exited(0)) && self.reason.as_deref().is_some_and(is_panic)
    }

    /// The part of the log that can explain the exit, without the errors that the process survived.
    fn ending(&self, status: Option<EndStatus>) -> Option<Self> {
        Self::of(&log_ending(&self.text, status, self.is_stale))
    }

    pub fn death(&self, status: Option<EndStatus>) -> Death {
        let ending = self.ending(status);
        let death = ending.as_ref().map(|it| it.cause(status)).unwrap_or_default();
        // Other threads go on logging after a panic, so it may lie before the ending. It counts unless the status or a
        // later error gives another reason.
        let Some(panic) = self.last_panic().filter(|_| !is_killed(status)) else {
            return death;
        };
        let has_error = ending.is_some_and(|it| it.reason.is_some());
        let fatal = death.fatal.as_deref().unwrap_or_default();
        let has_reason = has_error || FAILURES.iter().any(|word| fatal.to_lowercase().contains(word));
        if status == Some(PANIC_EXIT) && !is_panic(fatal) {
            panic.cause(status).formerly(death)
        } else if !has_reason || is_passed_on(fatal) {
            death.formerly(panic.cause(status))
        } else {
            death
        }
    }

    /// The log from its last original panic up to any line that passes that panic on.
    fn last_panic(&self) -> Option<Self> {
        let lines = Vec::from_iter(self.text.lines());
        // Rust prints a panic's message on the next line.
        let is_echo =
            |at: usize| is_panic(lines[at]) && lines[at..].iter().take(2).any(|it| is_passed_on(it));
        let start = (0..lines.len()).rfind(|at| is_panic(lines[*at]) && !is_echo(*at))?;
        let end = (start..lines.len()).find(|at| is_echo(*at));
        Self::of(&lines[start..end.unwrap_or(lines.len())].join("\n"))
            .filter(|it| it.reason.as_deref().is_some_and(is_panic))
    }

    /// The death that this log describes, if the process survived none of its errors.
    fn cause(&self, status: Option<EndStatus>) -> Death {
        // A process that aborts has usually just said why.
        let last = self.last_line.as_deref().unwrap_or_default().to_lowercase();
        let has_reason = self.reason.is_some() || FAILURES.iter().chain(&DEFECTS).any(|it| last.contains(it));
        let was_signalled =
            is_killed(status) || matches!(status, Some(EndStatus::Signaled(_))) && !has_reason;
        Death::of(
            &self.text,
            self.reason.as_deref(),
            self.last_line.as_deref(),
            was_signalled,
        )
    }

    /// Like [`Self::quote`], but agrees with the signature on which line was fatal.
    pub fn quote_for(&self, status: Option<EndStatus>) -> String {
        self.quote_of(self.death(status).fatal.as_deref())
    }

    /// A clause that quotes why the process exited.
    pub fn quote(&self) -> String {
        let is_failure = |line: &&str| {
            !line.starts_with([' ', '\t']) && FAILURES.iter().any(|word| line.to_lowercase().contains(word))
        };
        let Some(log) = self.ending(None) else {
            return self.quote_of(None);
        };
        // Prefer a last line that reports a failure, because an earlier error may be unrelated to the exit.
        let last = log.last_line.as_deref();
        let failure = last.filter(|it| !log.has_panicked(None) && is_failure(it));
        self.quote_of(failure.or(log.reason.as_deref()).or(last))
    }

    /// Quotes `fatal`, the log line that is thought to explain the exit, followed by the most severe error if that was
    /// logged earlier. Without `fatal`, quotes that error, or else the last line.
    fn quote_of(&self, fatal: Option<&str>) -> String {
        let place = |line: &str| self.text.rfind(&line[..line.floor_char_boundary(100)]);
        match (fatal, self.reason.as_deref(), self.last_line.as_deref()) {
            (None, Some(error), _) => format!("{EARLIER_ERROR}: {error}"),
            (Some(fatal), Some(error), _) if error.ends_with(fatal) => format!("it logged: {error}"),
            (Some(fatal), error, last) => {
                let lead = if last == Some(fatal) {
                    "last log line"
                } else {
                    "it logged"
                };
                let earlier = error.filter(|it| place(it) < place(fatal));
                let earlier = earlier.map(|error| format!("; {EARLIER_ERROR}: {error}"));
                format!("{lead}: {fatal}{}", earlier.unwrap_or_default())
            }
            (None, None, Some(last)) => format!("last log line: {last}"),
            (None, None, None) => "it logged nothing".to_owned(),
        }
    }
}

fn is_panic(line: &str) -> bool {
    PANICS.iter().any(|mark| line.contains(mark))
}

fn is_passed_on(line: &str) -> bool {
    PASSED_ON.iter().any(|mark| line.contains(mark))
}

/// Whether the process died of a signal other than that of `abort`.
fn is_killed(status: Option<EndStatus>) -> bool {
    matches!(status, Some(EndStatus::Signaled(signal)) if signal != nix::libc::SIGABRT)
}

#[cfg(test)]
mod tests {
    use crate::Finding;

    use super::*;
    use crate::judge::crashes::of_death;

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
            assert_eq!(of_death(&death, "exit code 2").signature.to_string(), signature);
        }
        let death = after_restart("ERROR client hung up").death(Some(EndStatus::Signaled(11)));
        assert_eq!(
            of_death(&death, "SIGSEGV").signature.to_string(),
            "crash: SIGSEGV"
        );
    }

    #[test]
    fn recorded_crash_keeps_its_reason() {
        let mut wrong = Vec::new();
        for (name, expected) in [
            (
                "cxx-assert",
                "crash: Assertion count N failed Assertion count N failed plain * int main int char",
            ),
            (
                "cxx-index",
                "crash: Assertion __n < this size failed * std vector _Tp _Alloc reference std vector",
            ),
            ("cxx-pure", "crash: pure virtual method called"),
            (
                "cxx-throw",
                "crash: terminate called std runtime_error gap in the log",
            ),
            ("glibc-bad-free", "crash: free invalid pointer"),
            (
                "glibc-double-free",
                "crash: free double free detected in tcache N",
            ),
            ("glibc-smash", "crash: stack smashing detected terminated"),
            (
                "gcc-ubsan-fatal",
                "crash: runtime error signed integer overflow N cannot be represented in type int",
            ),
            (
                "clang-ubsan-fatal",
                "crash: runtime error signed integer overflow N cannot be represented in type int",
            ),
            ("rust-stack", "crash: fatal runtime error stack overflow aborting"),
            ("rust-allocation", "crash: memory allocation of N bytes failed"),
            ("rust-no-unwind", "crash at dies.rs: gap in the log"),
            ("rust-drop", "crash at dies.rs: gap in the log"),
            ("rust-panic", "crash at dies.rs: gap in the log"),
            ("go-stack", "crash at main.depth: fatal error stack overflow"),
            (
                "go-unlock",
                "crash at sync.fatal: fatal error sync unlock of unlocked mutex",
            ),
            ("go-closed", "crash at main.main: panic close of closed channel"),
            (
                "jvm-stack",
                "crash at Dies.depth: Exception in thread main java lang StackOverflowError",
            ),
            (
                "jvm-throw",
                "crash at Dies.main: Exception in thread main java lang IllegalStateException gap in the log",
            ),
            (
                "jvm-heap",
                "crash: Terminating due to java lang OutOfMemoryError Java heap space",
            ),
            (
                "jvm-heap-abort",
                "crash: fatal error OutOfMemory encountered Java heap space",
            ),
            (
                "node-heap",
                "crash: Reached heap limit Allocation failed JavaScript heap out of memory",
            ),
            (
                "node-stack",
                "crash at depth: RangeError Maximum call stack size exceeded",
            ),
            (
                "python-stack",
                "crash at depth: RecursionError maximum recursion depth exceeded",
            ),
            (
                "python-fatal",
                "crash at module: Fatal Python error gap in the log",
            ),
            (
                "python-segv",
                "crash at load: Fatal Python error Segmentation fault",
            ),
        ] {
            let path = format!("{}/../tests/data/reports/{name}.log", env!("CARGO_MANIFEST_DIR"));
            let recorded = std::fs::read_to_string(path).expect("a recorded report");
            let (code, report) = recorded.split_once('\n').expect("a status");
            let code: i32 = code.parse().expect("a number");
            let direct = if code > 128 {
                EndStatus::Signaled(code - 128)
            } else {
                EndStatus::Exited(code)
            };
            let by_shell = if code == 134 {
                "start.sh: line 3: 71 Aborted    ./db\n"
            } else {
                ""
            };
            for (log, status) in [
                (report.to_owned(), direct),
                (
                    format!("ERROR client hung up\n{report}{by_shell}"),
                    EndStatus::Exited(code),
                ),
            ] {
                let found = of_death(&after_restart(&log).death(Some(status)), "status")
                    .signature
                    .to_string();
                if found != expected {
                    wrong.push(format!("{name}, {status}: {found}"));
                }
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
    }

    #[test]
    fn abort_is_named_by_its_last_line_only_if_that_reports_a_defect() {
        for (text, signature) in [
            (
                "checksum mismatch in block 7",
                "crash: checksum mismatch in block N",
            ),
            ("served a request", "crash: status"),
        ] {
            let death = after_restart(text).death(Some(EndStatus::Signaled(6)));
            assert_eq!(of_death(&death, "status").signature.to_string(), signature);
        }
    }

    #[test]
    fn shutdown_is_judged_by_what_was_logged_during_it() {
        let earlier = "thread 'http' panicked at a.rs:1:1:\nhang-up\nFATAL no such user\n";
        let file = tempfile::NamedTempFile::new().expect("a file");
        for (text, expected) in [
            ("", ShutdownLog::Quiet),
            ("INFO shutting down\nINFO bye", ShutdownLog::Quiet),
            ("FATAL received signal 15", ShutdownLog::Quiet),
            (
                r#"{"level":"fatal","msg":"Verification failed"}"#,
                ShutdownLog::Failure,
            ),
            ("thread 'log' panicked at a.rs:1:1:\nclosed", ShutdownLog::Panic),
            ("panic: close of closed channel", ShutdownLog::Abort),
            ("free(): invalid pointer", ShutdownLog::Abort),
        ] {
            std::fs::write(&file, format!("{earlier}{text}")).expect("written");
            assert_eq!(
                ExitLog::of_shutdown(file.path(), earlier.len() as u64),
                expected,
                "{text}"
            );
        }
    }

    /// What runtimes print when they die for a REASON.
    const REPORTS: [&str; 14] = [
        "/db.js:2\nfail();\n^\n\nError: REASON\n    at replay (/db.js:2:27)\n\nNode.js v20.20.2",
        "terminate called after throwing an instance of 'std::runtime_error'\n  what():  REASON",
        "Error: cannot open the store\n\nCaused by:\n    0: recovery failed\n    1: REASON",
        "Kernel pid terminated (application_controller) ({start_failure,db,{shutdown,\"REASON\"}})\n\n\
         Crash dump is being written to: erl_crash.dump...done",
        "#\n# A fatal error has been detected by the Java Runtime Environment:\n#\n#  SIGSEGV (0xb) at pc=0x7f\n#\n\
         # Problematic frame:\n# C  [libdb.so+0x12]  REASON+0x3\n#\n# If you would like to submit a bug report, visit:\n#",
        "Traceback (most recent call last):\n  File \"s.py\", line 3, in load\nValueError: REASON\n\n\
         The above exception was the direct cause of the following exception:\n\n\
         Traceback (most recent call last):\n  File \"s.py\", line 9, in <module>\nRuntimeError: cannot start",
        "  + Exception Group Traceback (most recent call last):\n  |   File \"s.py\", line 9, in <module>\n  \
         | ExceptionGroup: unhandled errors in a TaskGroup\n  +-+--- 1 ---\n    | Traceback (most recent call last):\n    \
         |   File \"s.py\", line 3, in apply\n    | KeyError: REASON\n    +---",
        "Traceback (most recent call last):\n  File \"s.py\", line 3, in apply\n    assert REASON\nAssertionError",
        "db: e.cc:9: void acme::storage::Engine::Apply(const acme::raft::Entry&, acme::storage::Batch*, bool): \
         Assertion `REASON' failed.",
        "1:M # === ASSERTION FAILED ===\n1:M # ==> db.c:12 'REASON' is not true",
        "/app/db.rb:3:in `replay': REASON (IOError)\n\tfrom /app/main.rb:9:in `<main>'",
        "panic: nil map [recovered]\n\tpanic: nil map\n\ngoroutine 1 [running]:\nmain.main.func1()\n\tm.go:8\n\
         panic({0x4, 0x4})\n\tpanic.go:8\nmain.REASON()\n\tm.go:5",
        "FATAL cannot start:\n  REASON",
        "REASON\nexit status 1",
    ];

    fn crash(text: &str) -> Finding {
        of_death(
            &after_restart(text).death(Some(EndStatus::Exited(1))),
            "exit code 1",
        )
    }

    fn accepts(signature: &str, mut finding: Finding) -> bool {
        finding.accept(&[format!("{signature}=known").parse().expect("a known bug")]);
        finding.known.is_some()
    }

    #[test]
    fn accepting_one_crash_of_a_runtime_accepts_no_other() {
        for report in REPORTS {
            let [first, second] =
                ["gap_in_log", "bad_checksum"].map(|it| crash(&report.replace("REASON", it)));
            let signature = first.signature.to_string();
            assert!(accepts(&signature, first), "{signature}: {report}");
            assert!(!accepts(&signature, second), "{signature}: {report}");
        }
    }

    #[test]
    fn signature_without_a_reason_is_refused_with_the_new_one() {
        assert!(!accepts("crash: exit code N", crash("")));
        assert!(accepts("crash", crash("")));
        for (report, old) in REPORTS.iter().zip([
            "crash: Node js *",
            "crash: terminate called after throwing an instance of std runtime_error",
        ]) {
            let finding = crash(&report.replace("REASON", "gap in the log"));
            assert!(!accepts(old, finding.clone()), "{old}");
            let known = [format!("{old}=known").parse().expect("a known bug")];
            let notes = crate::unseen(&known, std::slice::from_ref(&finding)).concat();
            assert!(notes.contains(&format!("use `{}`", finding.signature)), "{notes}");
        }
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
                of_death(&log.death(Some(status)), "status").signature.to_string(),
                signature
            );
        }
    }

    fn traceback(frames: &[&str], message: &str) -> String {
        let frames = frames
            .iter()
            .map(|it| format!("  File \"s.py\", line 3, in {it}\n    call()\n"));
        format!(
            "Traceback (most recent call last):\n{}{message}\n",
            String::from_iter(frames)
        )
    }

    #[track_caller]
    fn assert_signature(text: &str, code: i32, signature: &str) {
        let (log, status) = (after_restart(text), Some(EndStatus::Exited(code)));
        let death = log.death(status);
        assert_eq!(
            of_death(&death, "status").signature.to_string(),
            signature,
            "{text}"
        );
        let quote = log.quote_for(status);
        let first = quote.split(EARLIER_ERROR).next().expect("a part");
        assert!(first.contains(&death.fatal.unwrap_or_default()), "{quote}");
    }

    #[test]
    fn harmless_error_before_the_real_one_is_not_fatal() {
        let work = "INFO served\n".repeat(3);
        let harmless = [
            traceback(&["serve"], "PeerException: gone"),
            format!(
                "ERROR request failed\n{}",
                traceback(&["serve"], "ValueError: bad request")
            ),
            format!("{}{work}", traceback(&["<module>"], "ImportError: no speedups")),
            format!(
                "Exception in thread T:\n{}",
                traceback(&["_bootstrap_inner"], "OSError: gone")
            ),
            "java.io.IOException: reset\n\tat org.db.Peer.read(Peer.java:2)\n".to_owned(),
            format!("thread 'http' panicked at a.rs:1:1:\nhang-up\n{work}"),
            format!("CRITICAL disk is nearly full\n{work}"),
            "2026-11-20T22:40:01Z FATAL no such user\n2026-11-20T22:40:09Z WARN slow\n".to_owned(),
            "http: panic serving 10.0.0.1: nil map\n".to_owned(),
        ];
        let uncaught = traceback(&["<module>", "load"], "store.Corrupt: bad header");
        for earlier in harmless {
            for (real, signature) in [
                ("ERROR no manifest\nINFO bye", "crash: no manifest"),
                ("cannot lock the log", "crash: cannot lock the log"),
                (&uncaught, "crash at load: store Corrupt bad header"),
            ] {
                assert_signature(&format!("{earlier}{real}"), 1, signature);
            }
        }
        let handled = traceback(&["serve"], "PeerException: gone");
        for intro in ["", "-----\nException occurred during processing of request\n"] {
            assert_signature(&format!("{intro}{handled}bad checksum"), 3, "crash: bad checksum");
        }
        assert_signature(&format!("ERROR client hung up\n{work}"), 3, "crash: status");
    }

    #[test]
    fn exception_handled_at_exit_is_not_fatal() {
        let uncaught = traceback(&["<module>", "load"], "ValueError: bad header");
        for (real, signature) in [
            (&*uncaught, "crash at load: ValueError bad header"),
            ("FATAL no manifest\n", "crash: no manifest"),
            ("ERROR no manifest\n", "crash: no manifest"),
        ] {
            for (intro, function) in [
                ("", "close_metrics"),
                ("WARNING no metrics\n", "report"),
                ("Exception ignored in atexit callback\n", "report"),
                ("ERROR cannot push metrics, ignoring\n", "report"),
            ] {
                let handled = traceback(&[function], "OSError: unreachable");
                assert_signature(&format!("{real}{intro}{handled}INFO bye"), 1, signature);
            }
        }
    }

    #[test]
    fn error_stays_fatal_through_a_long_shutdown() {
        let shutdown = format!(
            "INFO shutting down\n{}ERROR exiting",
            "INFO component done\n".repeat(9)
        );
        for (real, signature) in [
            ("FATAL no manifest", "crash: no manifest"),
            (
                "thread 'core' panicked at src/log.rs:7:1:\nlog reverted\nERROR raft core failed",
                "crash at src/log.rs: log reverted",
            ),
            (
                "ERROR cannot start\njava.io.EOFException\n\tat org.db.Log.load(Log.java:2)",
                "crash at org.db.Log.load: java io EOFException",
            ),
        ] {
            assert_signature(&format!("{real}\n{shutdown}"), 1, signature);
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
            assert_eq!(of_death(&death, "status").signature.to_string(), signature);
        }
    }

    #[test]
    fn panic_is_distinguished_from_a_deliberate_exit() {
        for (text, code, has_panicked) in [
            ("panic: removed all voters", 0, true),
            ("SIGSEGV: segmentation violation\nPC=0x7f m=4 sigcode=1", 2, true),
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

    /// Whether a known bug matches the crash, as it is read back from a history.
    fn fits(text: &str, status: EndStatus, bug: &str) -> bool {
        let recorded = serde_json::json!(after_restart(text).death(Some(status)));
        let death: Death = serde_json::from_value(recorded).expect("a death");
        of_death(&death, "status").fits(&bug.parse().expect("a signature"))
    }

    #[test]
    fn panic_matches_when_other_threads_log_after_it() {
        let log = format!(
            "thread 'apply' panicked at src/log.rs:7:1:\nlog reverted\n{}",
            "INFO heartbeat\n".repeat(5)
        );
        let bug = "crash at src/log.rs: log reverted";
        assert_signature(&log, 101, bug);
        assert!(fits(&log, PANIC_EXIT, "crash: status"));
        for (more, status, is_match) in [
            ("", EndStatus::Exited(1), true),
            ("", EndStatus::Signaled(6), true),
            ("ERROR the apply thread is gone", PANIC_EXIT, true),
            (
                "thread 'main' panicked at src/main.rs:1:1:\njoin: Any { .. }",
                PANIC_EXIT,
                true,
            ),
            (
                "thread 'main' panicked at src/main.rs:1:1:\nbad header",
                PANIC_EXIT,
                false,
            ),
            ("FATAL no manifest", EndStatus::Exited(1), false),
            ("", EndStatus::Signaled(11), false),
        ] {
            assert_eq!(
                fits(&format!("{log}{more}"), status, bug),
                is_match,
                "{more}: {status}"
            );
        }
    }

    #[test]
    fn native_crash_has_its_innermost_own_frame() {
        let handled = "Segmentation fault\n#0  0x41 in dump+9\n#1  0x7f in __sigaction+40\n#2  0x42 in copy_row+10\n#3  0x43 in task_entry+3f";
        for text in [
            handled,
            "#0  report () at a.c:1\n#1  <signal handler called>\n#2  0x7f in memcpy ()\n#3  copy_row (n=1) at a.c:9\n#4  0x43 in main ()",
            "db got signal 11\ndb(report+0x1)[0x41]\n/lib/libc.so.6(+0x3c)[0x7f]\n/lib/libc.so.6(qsort+0x3)[0x7f]\ndb(copy_row+0x1)[0x42]\ndb(main+0x1)[0x43]",
            "db(print_backtrace+0x1)[0x41]\ndb(copy_row+0x1)[0x42]\n/lib/libc.so.6(+0x27)[0x7f]\ndb(_start+0x1)[0x43]",
            "*** SIGSEGV received ***\n    @ 0x7f (unknown)\n    @ 0x42 copy_row()\n    @ 0x43 main",
            "==1==ERROR: AddressSanitizer: heap-use-after-free\n    #0 0x41 in __asan_memcpy\n    #1 0x42 in copy_row a.c:9\n\nfreed here:\n    #0 0x43 in drop_row a.c:3\n==1==ABORTING",
        ] {
            let death = after_restart(text).death(Some(EndStatus::Signaled(6)));
            assert_eq!(death.frame.as_deref(), Some("copy_row"), "{text}");
        }
        assert_signature("#7 cannot start", 1, "crash: cannot start");
        for (signal, released) in [(6, "crash at task_entry: in"), (11, "crash: status")] {
            let (status, own) = (
                EndStatus::Signaled(signal),
                "crash at copy_row: Segmentation fault",
            );
            assert!(fits(handled, status, released) && fits(handled, status, own));
            assert!(!fits(&handled.replace("copy_row", "wake"), status, own));
        }
        assert_signature(
            "WARN slow\n#0  0x42 in copy_row+10\nFATAL no manifest",
            1,
            "crash: no manifest",
        );
    }
}
