//! What language runtimes print when a program dies.
//!
//! Many put the reason on a later line, or end every failure with the same line. Neither may name a crash, or accepting
//! one crash would accept them all.

use regex_lite::{Captures, Regex};

use super::words::constant_words;

/// Each pattern, with its replacement, turns a report of several lines into one line with the reason.
const REPORTS: [(&str, &str); 16] = [
    // The frames of a Python exception group, which are the same for all of its members.
    (
        r"(?s) *[+|] Exception Group Traceback.*?\| \w*ExceptionGroup: [^\n]*",
        "",
    ),
    // The borders of Python's exception groups.
    (r"(?m)^ +\| |\n +\+-[-+].*", ""),
    // Python's exceptions at exit, after an uncaught one.
    (
        r"(in <module>\n(?: .*\n)*\S.*)(?:\nException (?:ignored|in thread).*(?:\nTraceback.*)?(?:\n .*)*\n\S.*)+$",
        "$1",
    ),
    // Python's `raise ... from`.
    (
        r"(?m)^((\S.*)\n\nThe above exception was the direct cause.*\n\nTraceback.*\n(?: .*\n)*\S.*)",
        "$1, from $2",
    ),
    // A Python assertion without a message.
    (r"(?m)^( +(assert .*)\n(?: +[\^~]+\n)?AssertionError)$", "$1: $2"),
    // An assertion of C or C++, whose condition follows a long function name.
    (r"(?m)^(.*:\d+: .*: (Assertion `.*' failed)\.)$", "$2: $1"),
    // The same in libstdc++.
    (r"(?m)^(\S+:\d+: .*: (Assertion '.*' failed)\.)$", "$2: $1"),
    // Redis.
    (r"(ASSERTION FAILED) ===\n.*==> ", "$1 "),
    // Ruby.
    (
        r"(?m)^\S+\.rb:\d+:in [`'](.*?)': (.*) \(([A-Z][\w:]*)\)$",
        "fatal error: $3 in $1: $2",
    ),
    // C++.
    (
        r"(terminate called) after throwing an instance of '(.*)'\n +what\(\): +",
        "$1: $2: ",
    ),
    (r"(pure virtual method called)\nterminate called.*", "$1"),
    // Rust's last panic, which only says that the one before it could not unwind.
    (
        r"(?s)\n+thread [^\n]* panicked at \S*core/src/panicking\.rs\S*\npanic in a (?:function that cannot unwind|destructor during cleanup).*",
        "",
    ),
    // Rust's chains of errors.
    (r"\n\nCaused by:\n(?: +\d+: .*\n)* +(?:\d+: )?(\S.*)", ": $1"),
    // The JVM.
    (
        r"(?s)# A fatal error has been detected[^\n]*\n#\n# +([^\n(]*).*?# Problematic frame:\n# \S+ +(?:\[[^\n\]]*\] *)?([^\n+]*)[^\n]*(?:\n#[^\n]*)*",
        "fatal error: ${1}in $2",
    ),
    // The JVM without a frame, as with `-XX:+CrashOnOutOfMemoryError`.
    (
        r"# A fatal error has been detected.*(?:\n#.*)*?\n# +(fatal error: .*)(?:\n#.*)*",
        "$1",
    ),
    // Erlang.
    (
        r"(?m)^(?:Kernel pid terminated \(application_controller\)|(?:init|Runtime) terminating (?:in do_|during )boot) ",
        "fatal error: ",
    ),
];
/// The lines with which runtimes and launchers end any failure.
const CLOSING: &str = r"(?m)^(?:(?:Node\.js|Bun) v\d|\(Use `node --trace-|Crash dump is being written|exit status \d+$|npm (?:ERR!|error) |make(?:\[\d+\])?: \*\*\*|.*ELIFECYCLE|=+\d+=+ABORTING|SUMMARY: UndefinedBehaviorSanitizer: undefined-behavior|(?:.*: line \d+: +\d+ )?Aborted(?:$| +\(core dumped\)|  )).*\n?";
/// An error whose reason is on the next line.
const OPEN: &str = r"(?mi)^((?:\S.*\b(?:fatal|critical)\b.*|(?:fatal|error|panic)\b.*):) *\n[ \t]*(\S.*)";
/// The words that a signature has if its crash gave no reason, or if it was made from a closing line.
const NO_REASON: &str = r"(?i)^(?:(?:killed by )?(?:signal )?SIG[A-Z]+|exit (?:code|status)|(?:Node js|Bun)(?: Linux)?|Use node trace.*|Crash dump is being written.*|Kernel pid terminated(?: application_controller)?|terminate called(?: without an active exception| recursively| after throwing an instance of std \w+)?|A fatal error has been detected.*|If you would like to submit.*|The crash happened outside.*|See problematic frame.*|An error report file.*|npm .*|(?:(?:fatal|unrecoverable|unexpected|internal|error|failure|assertion|failed|exiting|aborting|shutting|down) ?)+|Aborted|Aborting|Killed|(?:Fatal Python error )?Segmentation fault|Bus error|Illegal instruction)(?: core dumped)?$";
/// How the lines begin with which Rust, glibc and the C++ libraries abort a process, and that have no log level.
const ABORTS: [&str; 16] = [
    "fatal runtime error: ",
    "memory allocation of ",
    "free(): ",
    "malloc(): ",
    "realloc(): ",
    "munmap_chunk(): ",
    "malloc_consolidate(): ",
    "double free or corruption",
    "corrupted size vs",
    "corrupted double-linked list",
    "*** stack smashing detected",
    "*** buffer overflow detected",
    "Fatal glibc error: ",
    "pure virtual method called",
    "libc++abi: ",
    "Fatal Python error: ",
];

/// Whether a runtime ends the process with this line.
pub fn is_runtime_abort(line: &str) -> bool {
    ABORTS.iter().any(|start| line.starts_with(start))
}

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a valid pattern")
}

/// `log` with the reason of each fatal report on one line, and without closing lines.
pub fn with_reasons_joined(log: &str) -> String {
    // Only the end can hold the report, and the patterns are slow on megabytes.
    let (head, tail) = log.split_at(log.floor_char_boundary(log.len().saturating_sub(1 << 16)));
    let mut tail = regex(CLOSING).replace_all(tail, "").trim_end().to_owned();
    for (pattern, by) in REPORTS {
        tail = regex(pattern).replace_all(&tail, by).into_owned();
    }
    let joined = regex(OPEN).replace_all(&tail, |it: &Captures<'_>| {
        match ["Traceback", "at ", "#", "File "]
            .iter()
            .any(|frame| it[2].starts_with(frame))
        {
            true => it[0].to_owned(),
            false => format!("{} {}", &it[1], &it[2]),
        }
    });
    format!("{head}{joined}")
}

/// Whether any number of different crashes can have these words in their signatures.
pub(super) fn gives_no_reason(words: &str) -> bool {
    regex(NO_REASON).is_match(&constant_words(words))
}
