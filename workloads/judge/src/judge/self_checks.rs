//! The store's own word against itself: failed assertions, reports of sanitizers, and log lines that its file calls fatal.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::LazyLock;

use checker::history::{History, Nanos};
use ordeal_model::{IncidentKind, Signature};
use regex_lite::Regex;

use super::incident::Incident;
use crate::Finding;
use crate::analysis::events::{Entry, Note};
use crate::analysis::summary::Conduct;
use crate::logs::{self, LogDigest};

/// The field of a history's header with the patterns of `fatal_log`.
pub const FATAL_LOG: &str = "fatal_log";
/// How long after a disk fault a node may still report its errors, in nanoseconds.
const AFTERMATH_NS: u64 = 2_000_000_000;
/// The most lines of a report that are searched for its code.
const REPORT_LINES: usize = 200;
/// How the messages of UndefinedBehaviorSanitizer begin.
const UNDEFINED: [&str; 16] = [
    "(?:un)?signed integer overflow: ",
    r"(?:negation|division) of \S+ .*cannot be represented",
    r"shift exponent \S+ is ",
    "left shift of ",
    r"index \S+ out of bounds for type",
    r"load of value \S+ which is not a valid value",
    "(?:load of|store to|reference binding to|member access within|member call on|constructor call on|(?:up|down)cast of|cast to virtual base of|dynamic operation on) (?:null pointer|misaligned address|address 0x)",
    "execution reached (?:an unreachable|the end of a value)",
    "variable length array bound",
    r"\S+ is outside the range of representable values",
    "null pointer (?:passed as argument|returned from function)",
    "applying (?:non-)?zero offset|pointer index expression|(?:addition|subtraction) of unsigned offset",
    "implicit conversion from type",
    "call to function .* through pointer to incorrect",
    "passing zero to |assumption (?:of|is violated)",
    "control flow integrity check",
];

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("a valid pattern")
}

/// The first line of a report. The groups are the file, if the line names it, and the kind of error.
static REPORT: LazyLock<Regex> = LazyLock::new(|| {
    let forms = [
        r"()WARNING: (DATA RACE)$",
        r"()WARNING: (ThreadSanitizer: [a-z -]+).*\(pid=\d",
        // This leaves out deadly signals, which are crashes, and the sanitizers' notices about themselves.
        r"()==(?:ERROR|WARNING): (\w+Sanitizer: (?:(?:attempting )?[a-z]+(?:-[a-z]+)+|attempting free|detected memory leaks))",
        r"([^/\s]+\.(?:[chCH](?:c|h|pp|xx|\+\+)?|in[cl]|[it]pp|tcc|mm?))(?::\d+){1,2}: (runtime error: .*)",
        r"/include/(?:\S*/)?([^/\s:]+):\d+:\d+: (runtime error: .*)",
        // Interpreters word their errors alike, so any other location needs one of the sanitizer's own messages.
        &format!(
            r"([^/\s:(+]+)(?:\+0x\w+\))?(?::\d+)*: (runtime error: (?:{}).*)",
            UNDEFINED.join("|")
        ),
    ];
    regex(&forms.join("|"))
});
/// A frame of Go's race detector or of a sanitizer.
static FRAME: LazyLock<Regex> = LazyLock::new(|| {
    regex(
        r"^  (?:\S*/)?([\w-]+\.\S+)\(\)$|^\s+#\d+ (?:0x\w+ in )?(?:(?:void|bool|char|int|long|unsigned|auto)[*&]* )*([\w:~<>]+)(?:[ (]|$)",
    )
});
static PLUMBING: LazyLock<Regex> = LazyLock::new(|| {
    regex(
        r"^(runtime\.|sync\.|__|std::|core::|alloc::|operator$|0x|(m|c|re)alloc$|free$|mem\w+$|str(len|cpy|cmp|dup)$|pthread_)",
    )
});
static IO_ERROR: LazyLock<Regex> = LazyLock::new(|| {
    regex(r"(?i)\b(i/o|input/output|no space|disk|EIO|ENOSPC|(f?sync|flush|write|read) (error|fail\w*))\b")
});

/// Whether a failing disk could explain a failed check with this text.
pub fn is_about_io(text: &str) -> bool {
    IO_ERROR.is_match(text)
}

/// Whether a failed check only reports the errors that Ordeal was injecting.
fn is_expected(conduct: &Conduct, at: Nanos, text: &str) -> bool {
    let mut faults = (conduct.faults.iter())
        .filter(|it| it.applied && matches!(it.plain_family(), "disk-error" | "disk-full"));
    let covers = |from: u64, to: Option<u64>| {
        from <= at.0.saturating_add(AFTERMATH_NS / 10) && to.is_none_or(|to| at.0 <= to + AFTERMATH_NS)
    };
    faults.any(|it| covers(it.from_ns, it.to_ns)) && is_about_io(text)
}

fn incident(headline: String, at: Nanos, sentence: String, identity: Finding) -> Incident {
    Incident {
        identity: Some(identity),
        ..Incident::new(
            IncidentKind::Assertion,
            headline,
            sentence.clone(),
            vec![(at, sentence)],
        )
    }
}

/// The first failure of each assertion.
pub(super) fn failed_assertions<'a>(
    history: &'a History,
    conduct: &'a Conduct,
) -> impl Iterator<Item = Incident> {
    let mut seen = BTreeSet::new();
    history.nemesis_events().iter().filter_map(move |event| {
        let Entry::Note(Note::Assertion(assertion)) = Entry::of(event) else {
            return None;
        };
        if !assertion.failed
            || is_expected(conduct, event.time, &assertion.text())
            || !seen.insert(assertion.message.clone())
        {
            return None;
        }
        let (node, message) = (assertion.node, assertion.message);
        let mut sentence = format!("{node} failed the assertion \"{message}\"");
        sentence.extend(assertion.location.map(|location| format!(" at {location}")));
        sentence.extend(assertion.details.map(|details| format!(", with {details}")));
        let headline = format!("An assertion failed on {node}");
        let mut finding = Finding::new(Signature::of_assertion(&message));
        finding.messages.push(message);
        Some(incident(headline, event.time, sentence, finding))
    })
}

/// The failed checks in the nodes' logs, one for each signature. A line that `others` already quote is left out.
pub(super) fn failed_checks(
    dir: &Path,
    history: &History,
    conduct: &Conduct,
    others: &[Incident],
) -> Vec<Incident> {
    let patterns = history.header().other.get(FATAL_LOG).cloned();
    let patterns: Vec<String> = patterns
        .and_then(|it| serde_json::from_value(it).ok())
        .unwrap_or_default();
    let mut incidents = Vec::new();
    for node in &history.header().nodes {
        let time = |at: Option<i64>| Nanos(at.map_or(conduct.end_ns, |at| conduct.end_ns.min(at as u64)));
        let sizes = logs::sizes(&dir.join(node));
        if let Ok(log) = logs::open(dir, node) {
            let lines = LogDigest::timed_lines(log, &sizes).map(|(at, line)| (time(at), line));
            incidents.extend(logged_failures(&patterns, conduct, node, lines));
        }
    }
    let quoted = Vec::from_iter(others.iter().flat_map(|it| it.occurrence().messages));
    let mut seen = BTreeSet::new();
    incidents.retain(|it| {
        let finding = it.occurrence();
        !finding.messages.iter().any(|line| quoted.contains(line))
            && seen.insert(finding.signature.to_string())
    });
    incidents
}

/// The first failed check in the `log` of a node that had no disk fault, with its line.
pub fn failed_check_in(log: &Path, fatal_log: &[String]) -> Option<(Finding, String)> {
    let log = std::fs::read(log).ok()?;
    let log = ordeal_model::redact(&String::from_utf8_lossy(&log));
    let lines = log.lines().map(|line| (Nanos(0), line.to_owned()));
    let finding = logged_failures(fatal_log, &Conduct::default(), "", lines)
        .first()?
        .occurrence();
    let line = finding.messages.last()?.clone();
    Some((finding, line))
}

/// The findings in the log of `node`, whose `lines` come with their times. Several may have one signature.
fn logged_failures(
    fatal_log: &[String],
    conduct: &Conduct,
    node: &str,
    lines: impl Iterator<Item = (Nanos, String)>,
) -> Vec<Incident> {
    let patterns = Vec::from_iter(fatal_log.iter().filter_map(|it| Regex::new(it).ok()));
    let (mut lines, mut incidents, mut seen) = (lines.peekable(), Vec::new(), BTreeSet::new());
    let opens_report = |line: &str| {
        let is_candidate = ["DATA RACE", "Sanitizer: ", "runtime error: "]
            .iter()
            .any(|it| line.contains(it));
        is_candidate && REPORT.is_match(line) && !line.contains("out-of-memory")
    };
    while let Some((at, mut line)) = lines.next() {
        let mut finding = if opens_report(&line) {
            // The message of undefined behaviour is one line, and ordinary lines follow it.
            let length = if line.contains("runtime error: ") {
                0
            } else {
                REPORT_LINES
            };
            let continues = |(_, it): &(Nanos, String)| {
                !it.starts_with("=====") && !it.starts_with("SUMMARY") && !opens_report(it)
            };
            let report = std::iter::from_fn(|| lines.next_if(continues)).take(length);
            report_finding(&line, &Vec::from_iter(report.map(|it| it.1)))
        } else if patterns.iter().any(|it| it.is_match(&line)) {
            if let Some((_, reason)) = lines.next_if(|_| line.ends_with(':')) {
                line = format!("{line} {}", reason.trim());
            }
            if is_expected(conduct, at, &line) {
                continue;
            }
            Finding::new(Signature::new(IncidentKind::Assertion.name()).with_line(&line))
        } else {
            continue;
        };
        if seen.insert(finding.signature.to_string()) {
            let place = finding
                .signature
                .frame
                .as_ref()
                .map(|it| format!(" in {it}"))
                .unwrap_or_default();
            let sentence = format!("{node} logged \"{}\"{place}. See {node}/node.log", line.trim());
            finding.messages.push(line);
            incidents.push(incident(
                format!("A check of the store failed on {node}"),
                at,
                sentence,
                finding,
            ));
        }
    }
    incidents
}

/// Names a report by its kind, and by the innermost function of the store in its first stack. A race has two stacks, in
/// either order.
fn report_finding(first: &str, rest: &[String]) -> Finding {
    let groups = REPORT.captures(first).expect("it opens a report");
    let mut groups = groups.iter().skip(1).flatten().map(|it| it.as_str());
    let (file, kind) = (
        groups.next().unwrap_or_default(),
        groups.next().unwrap_or_default(),
    );
    let function = |line: &String| {
        let name = FRAME.captures(line)?.iter().skip(1).flatten().next()?.as_str();
        (!PLUMBING.is_match(name)).then(|| name.to_owned())
    };
    let stacks = rest.split(|line| line.trim().is_empty());
    let innermost = stacks.map(|stack| stack.iter().find_map(function));
    let first = innermost.clone().flatten().next();
    let frame = if !file.is_empty() {
        file.to_owned()
    } else if kind.to_lowercase().contains("data race") {
        // Later stacks only show where the memory and the threads were created.
        let accesses = BTreeSet::from_iter(innermost.take(2).flatten());
        Vec::from_iter(accesses).join("-")
    } else {
        first.clone().unwrap_or_default()
    };
    let signature = Signature::new(IncidentKind::Assertion.name()).with_message(kind);
    let mut finding = Finding::new(signature.clone().at(&frame));
    if kind.starts_with("ThreadSanitizer: data race") {
        finding.former_frame = first.and_then(|it| signature.at(&it).frame);
    }
    finding
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::analysis::made_up::{history, nemesis};

    fn signatures(log: &str) -> Vec<String> {
        let fatal_log = ["worker .* panicked".to_owned()];
        let lines = log.lines().map(|it| (Nanos(0), it.to_owned()));
        let found = logged_failures(&fatal_log, &Conduct::default(), "n1", lines);
        found
            .iter()
            .map(|it| it.occurrence().signature.to_string())
            .collect()
    }

    fn race(first: &str, second: &str) -> String {
        format!(
            "==================\nWARNING: DATA RACE\nWrite at 0x00c0 by goroutine 7:\n  runtime.mapassign()\n      /go/map.go:2 +0x0\n  \
             example.com/db.(*Store).{first}()\n      /db.go:12 +0x4\n\nPrevious read at 0x00c0 by goroutine 9:\n  \
             example.com/db.(*Store).{second}()\n      /db.go:30 +0x4\n\nGoroutine 7 (running) created at:\n  main.main()\n\
             ==================\n"
        )
    }

    #[test]
    fn report_is_named_by_its_code() {
        let both = [race("put", "get"), race("get", "put"), race("put", "scan")].concat();
        assert_eq!(
            signatures(&both),
            [
                "assertion at db.Store.get-db.Store.put: DATA RACE",
                "assertion at db.Store.put-db.Store.scan: DATA RACE"
            ]
        );
        for (log, expected) in [
            (
                "==7==ERROR: AddressSanitizer: heap-use-after-free on address 0x6\nREAD of size 4\n    #0 0x4a in __asan_memcpy (a+0x1)\n    #1 0x4b in Log::append(int) log.cc:3",
                "assertion at Log.append: AddressSanitizer heap use after free",
            ),
            (
                "WARNING: ThreadSanitizer: data race (pid=9)\n  Write of size 4\n    #0 apply db.c:3 (a+0x1)\n\n  Previous write\n    #0 apply db.c:3 (a+0x1)",
                "assertion at apply: ThreadSanitizer data race",
            ),
            (
                "src/wal.c:7:12: runtime error: division by zero",
                "assertion at wal.c: runtime error division by zero",
            ),
            (
                "12:00:01 worker 3 panicked:\n  gap in the log",
                "assertion: worker N panicked gap in the log",
            ),
        ] {
            assert_eq!(signatures(log), [expected]);
        }
    }

    fn recorded(name: &str) -> String {
        let path = format!("{}/../tests/data/reports/{name}.log", env!("CARGO_MANIFEST_DIR"));
        std::fs::read_to_string(path).expect("a recorded report")
    }

    #[test]
    fn reports_of_gcc_and_clang_have_the_same_signatures() {
        let race = "assertion at get-put: ThreadSanitizer data race";
        let overflow =
            "assertion at dies.cc: runtime error signed integer overflow N cannot be represented in type int";
        for (report, expected) in [
            ("tsan-get-put", race),
            ("tsan-put-get", race),
            (
                "asan-freed",
                "assertion at read_freed: AddressSanitizer heap use after free",
            ),
            ("ubsan-overflow", overflow),
            ("ubsan-fatal", overflow),
            (
                "ubsan-optional",
                "assertion at optional: runtime error load of value N which is not a valid value for type",
            ),
        ] {
            for compiler in ["gcc", "clang"] {
                assert_eq!(
                    signatures(&recorded(&format!("{compiler}-{report}"))),
                    [expected],
                    "{compiler}"
                );
            }
        }
    }

    #[test]
    fn race_fits_the_signature_of_its_first_stack() {
        let lines = Vec::from_iter(recorded("gcc-tsan-put-get").lines().skip(2).map(str::to_owned));
        let released = "assertion at get: ThreadSanitizer data race"
            .parse()
            .expect("a signature");
        assert!(report_finding(&lines[0], &lines[1..]).fits(&released));
    }

    #[test]
    fn undefined_behaviour_is_found_at_any_location() {
        for (location, frame) in [
            ("/usr/include/c++/12/bits/vector.tcc:7:1", "vector.tcc"),
            ("/my store/Eigen/Core:7:1", "Core"),
            ("parser.y:7", "parser.y"),
            ("12:00:01 n1 | wal.c:7:1", "wal.c"),
            ("(/bin/db+0x4a1)", "db"),
            ("<unknown>", "unknown"),
        ] {
            let log = format!("{location}: runtime error: store to null pointer of type 'int'");
            let expected = format!("assertion at {frame}: runtime error store to null pointer of type int");
            assert_eq!(signatures(&log), [expected]);
        }
    }

    #[test]
    fn other_errors_are_no_findings() {
        let log = "panic: runtime error: index out of range\njava.io.IOException: reset\n\
                   ==7==ERROR: AddressSanitizer: allocator is out of memory\n==7==LeakSanitizer has encountered a fatal error.\n\
                   WARNING: ThreadSanitizer: memory layout is incompatible, possibly due to high-entropy ASLR.\n\
                   quota.lua:12:9: runtime error: division by zero\nscript:3:1: runtime error: index out of range\n\
                   WARN rules/quota.lua:12:9: runtime error: nil";
        assert_eq!(signatures(log), [""; 0]);
    }

    #[test]
    fn assertion_about_io_is_expected_only_during_a_disk_fault() {
        let fault = json!({"fault": "disk", "target": "all", "disk": {"kind": "full"}});
        let fails = |at, message| {
            let events = vec![
                nemesis(
                    2,
                    &json!({"event": "applied", "id": 1, "fault": fault, "description": "", "effect": {}, "seen": [], "bit": true, "over": false}),
                ),
                nemesis(
                    4,
                    &json!({"event": "undone", "id": 1, "fault": fault, "description": "", "seen": [], "healed": true}),
                ),
                nemesis(
                    at,
                    &json!({"event": "assertion", "node": "n1", "message": message, "failed": true}),
                ),
            ];
            let history = history(&json!({}), events);
            failed_assertions(&history, &Conduct::of(&history)).count() == 1
        };
        assert!(!fails(3, "Filestore encountered write error"));
        assert!(fails(9, "Filestore encountered write error"));
        assert!(fails(3, "commit index moved back"));
    }
}
