//! Check options: all keys, the number of threads, the level of explanation, and keys inside values.

use std::io::Write;
use std::process::{Command, Stdio};

use checker::history::{History, Value};
use checker::{
    Analysis, CheckOptions, Counterexample, Explain, ReadOptions, Tuples, Verdict, Violations, check,
};

/// Builds a history from lines of `process type f key value`. `-` means no key, and the value is JSON.
fn history(model: &str, lines: &str) -> String {
    let mut text = format!("{{\"ordeal\":1,\"model\":\"{model}\"}}\n");
    let lines = lines.lines().map(str::trim).filter(|line| !line.is_empty());
    for (at, line) in lines.enumerate() {
        let [process, kind, f, key, value] = line.splitn(5, ' ').collect::<Vec<_>>()[..] else {
            panic!("process type f key value, not {line}")
        };
        let key = match key {
            "-" => String::new(),
            key => format!(r#""key":"{key}","#),
        };
        text += &format!(
            r#"{{"index":{at},"time":{at},"process":{process},"type":"{kind}","f":"{f}",{key}"value":{value}}}"#
        );
        text.push('\n');
    }
    text
}

fn read(text: &str) -> History {
    History::read(text.as_bytes(), None, &ReadOptions::default()).expect("a history")
}

fn analysis_of(text: &str, options: &CheckOptions) -> Analysis {
    check(&read(text), options).expect("a history of the model")
}

fn found(analysis: Analysis) -> Counterexample {
    match analysis.verdict {
        Verdict::Illegal(found) => *found,
        other => panic!("{other:?}"),
    }
}

/// Runs the checker with `input` on standard input.
fn piped(arguments: &[&str], input: &str) -> (String, Option<i32>) {
    let mut child = Command::new(env!("CARGO_BIN_EXE_checker"))
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the command runs");
    let mut to = child.stdin.take().expect("piped above");
    to.write_all(input.as_bytes()).expect("it reads");
    drop(to);
    let output = child.wait_with_output().expect("it ends");
    (
        String::from_utf8(output.stdout).expect("text"),
        output.status.code(),
    )
}

/// Keys a and c have stale reads; b does not.
fn two_bad_keys() -> String {
    let of = |key: &str, seen: &str| {
        format!(
            "0 invoke set {key} 1\n0 ok set {key} 1\n0 invoke set {key} 2\n0 ok set {key} 2\n\
             1 invoke get {key} null\n1 ok get {key} {seen}\n"
        )
    };
    history("kv", &[of("a", "1"), of("b", "2"), of("c", "1")].concat())
}

#[test]
fn all_keys_are_checked_on_request() {
    let text = two_bad_keys();
    let all = CheckOptions {
        violations: Violations::All,
        ..CheckOptions::default()
    };
    assert_eq!(
        analysis_of(&text, &all).illegal_keys,
        [Value::from("a"), Value::from("c")]
    );
    assert!(
        analysis_of(&text, &CheckOptions::default())
            .illegal_keys
            .is_empty()
    );
    let (stdout, code) = piped(&["check", "--all", "--json", "-"], &text);
    assert!(stdout.contains(r#""illegal_keys":["a","c"]"#), "{stdout}");
    assert_eq!(code, Some(1));
    let mut command = Command::new(env!("CARGO_BIN_EXE_checker"));
    let folder = tempfile::tempdir().expect("a folder for a history");
    let file = folder.path().join("two.jsonl");
    std::fs::write(&file, &text).expect("the history can be written");
    let output = command.args(["check", "--all"]).arg(&file).output();
    let stderr = String::from_utf8(output.expect("the command runs").stderr).expect("text");
    assert!(
        stderr.ends_with("two.jsonl: violations on 2 of 3 keys: a, c\n"),
        "{stderr}"
    );
}

/// The result does not depend on which thread finds a violation first.
#[test]
fn threads_change_nothing_of_what_is_reported() {
    let mut lines = String::new();
    for key in 0..40 {
        for round in 0..60 {
            lines += &format!(
                "{key} invoke set k{key} {round}\n{key} ok set k{key} {round}\n{key} invoke get k{key} null\n\
                 {key} ok get k{key} {}\n",
                // Every second key has a stale read, each in a different round.
                if key % 2 == 0 && round == 20 + key / 2 {
                    round - 1
                } else {
                    round
                }
            );
        }
    }
    let text = history("kv", &lines);
    let results_with = |threads, violations| {
        let options = CheckOptions {
            threads: Some(threads),
            violations,
            ..CheckOptions::default()
        };
        let mut json = serde_json::to_value(analysis_of(&text, &options)).expect("JSON");
        json.as_object_mut().expect("an object").remove("seconds");
        json
    };
    for violations in [Violations::First, Violations::All] {
        let alone = results_with(1, violations);
        assert_eq!(alone["valid"], false);
        for threads in [2, 3, 8] {
            for _ in 0..5 {
                assert_eq!(results_with(threads, violations), alone, "{threads} threads");
            }
        }
    }
}

#[test]
fn a_violation_is_explained_as_much_as_is_asked_for() {
    let ask = |text: &str, explain| {
        let options = CheckOptions {
            explain,
            ..CheckOptions::default()
        };
        found(analysis_of(text, &options))
    };
    let stale = two_bad_keys();
    let minimal = ask(&stale, Explain::Minimal);
    assert!(
        minimal.minimal && minimal.operations.iter().any(|op| op.said == "read a=1"),
        "{minimal:?}"
    );
    let prefix = ask(&stale, Explain::Prefix);
    assert!(!prefix.minimal);
    assert_eq!((prefix.prefix, prefix.operations.len()), (minimal.prefix, 3));
    let nothing = ask(&stale, Explain::Nothing);
    assert_eq!(nothing.sentence, "no order explains the operations on key a");
    assert_eq!(
        (nothing.key, nothing.operations),
        (Some(Value::from("a")), Vec::new())
    );
    // `Explain::Nothing` does not look for the shortest invalid prefix, so the prefix ends at the key's last event.
    assert_eq!(nothing.prefix.last_index, 5);
    assert!(!nothing.minimal && nothing.cycle.is_empty() && nothing.stuck.is_empty());
    // A contradiction that needs no search is also explained without one.
    let lines = "0 invoke enqueue - 1\n1 invoke enqueue - 2\n0 ok enqueue - 1\n1 ok enqueue - 2\n\
                 0 invoke dequeue - null\n0 ok dequeue - 2\n1 invoke dequeue - null\n1 ok dequeue - 2\n\
                 0 invoke dequeue - null\n0 ok dequeue - 1\n";
    let queue = history("queue", lines);
    let prefix = ask(&queue, Explain::Prefix);
    let known = prefix.operations.iter().filter(|op| !op.weakened);
    let twice: Vec<u32> = known.map(|op| op.id.0).collect();
    assert_eq!(twice, [2, 3], "{}", prefix.sentence);
    assert_eq!(prefix.prefix.last_index, 7);
}

#[test]
fn values_that_hold_keys_are_split_if_a_read_shows_it_or_that_is_asked_for() {
    let text = "{:process 0 :type :invoke :f :write :value [:a 1]}\n\
                {:process 0 :type :ok :f :write :value [:a 1]}\n\
                {:process 0 :type :invoke :f :write :value [:b 2]}\n\
                {:process 0 :type :ok :f :write :value [:b 2]}\n\
                {:process 0 :type :invoke :f :read :value [:a nil]}\n\
                {:process 0 :type :ok :f :read :value [:a 1]}\n";
    let stale = text
        .replace(":f :read :value [:a nil]", ":f :read :value [:b nil]")
        .replace(":f :read :value [:a 1]", ":f :read :value [:b nil]");
    let split = ReadOptions {
        tuples: Tuples::Independent,
        ..ReadOptions::default()
    };
    let keys = |text: &str, options: &ReadOptions| {
        let history = History::read(text.as_bytes(), None, options).expect("a history");
        let analysis = check(&history, &CheckOptions::default()).expect("registers");
        (analysis.subhistories, analysis.verdict.exit_code())
    };
    assert_eq!(keys(text, &split), (2, 0));
    assert_eq!(keys(&stale, &split).1, 1, "nil was overwritten");
    // A read invoked with a key reveals the pairs. Without one, they are ordinary values of one register.
    assert_eq!(keys(text, &ReadOptions::default()), (2, 0));
    let begun = text.find("{:process 0 :type :invoke :f :read").expect("a read");
    assert_eq!(keys(&text[..begun], &ReadOptions::default()), (1, 0));
    assert_eq!(keys(&text[..begun], &split), (2, 0));
    assert_eq!(
        piped(&["check", "--quiet", "--independent", "-"], text).1,
        Some(0)
    );
    assert_eq!(piped(&["check", "--quiet", "-"], &stale).1, Some(1));
}

#[test]
fn functions_have_other_names() {
    let lines = |read: &str, write: &str, cas: &str, seen: i64| {
        format!(
            "0 invoke {write} - 1\n0 ok {write} - 1\n0 invoke {cas} - [1,2]\n0 ok {cas} - [1,2]\n\
             0 invoke {read} - null\n0 ok {read} - {seen}\n"
        )
    };
    for read in ["get", "read", "r"] {
        for write in ["set", "write", "put", "w"] {
            for cas in ["cas", "compare-and-set"] {
                for (seen, code) in [(2, 0), (1, 1)] {
                    let text = history("cas-register", &lines(read, write, cas, seen));
                    let verdict = analysis_of(&text, &CheckOptions::default()).verdict;
                    assert_eq!(verdict.exit_code(), code, "{read}, {write}, {cas}: {seen}");
                }
            }
        }
    }
}

/// Only top-level fields decide whether a line is a header.
#[test]
fn a_header_may_hold_any_word() {
    let text = r#"{"ordeal":1,"model":"kv","store":{"type":"redis"}}"#;
    let history = History::read(text.as_bytes(), None, &ReadOptions::default()).expect("a header");
    assert_eq!(history.header().model.as_deref(), Some("kv"));
    let event = r#"{"process":0,"type":"invoke","f":"set","value":{"ordeal":1}}"#;
    let history = History::read(event.as_bytes(), None, &ReadOptions::default()).expect("an event");
    assert_eq!(history.len(), 1);
}
