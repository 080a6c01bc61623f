//! Ordinary files of other harnesses are read, and what they leave out is inferred from all input.

use std::io::Write;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::harnesses::{assert_proven, in_sequence, sample};
use crate::imported::assert_run;

/// Each line of JSON Lines, and all of them as one array.
fn with_array(lines: &str) -> [String; 2] {
    [
        lines.to_owned(),
        format!("[{}]", Vec::from_iter(lines.lines()).join(",")),
    ]
}

#[test]
fn correct_and_broken_files_get_their_verdicts() {
    for folder in ["marker-lines", "status-found", "steps-with-colon"] {
        for (name, code) in [("correct", 0), ("broken", 1)] {
            for history in with_array(&sample(&format!("{folder}/{name}.jsonl"))) {
                assert_proven(&[&history], "", code, "");
            }
        }
    }
    for (name, code) in [("correct", 0), ("broken", 1)] {
        let history = sample(&format!("keyed-increments/{name}.edn"));
        assert_run(&[&history], "check a", code, "start at -1");
        assert_run(&[&history], "convert a c.jsonl; check c.jsonl", code, "");
        let pairs = history
            .replace("{0 0}", "[0 0]")
            .replace("{1 0}", "[1 0]")
            .replace("{1 1}", "[1 1]");
        assert_run(&[&pairs], "check a", code, "start at -1");
        let transaction = sample(&format!("steps-with-colon/{name}.jsonl"));
        let transaction = transaction
            .replace(r#""f":"write""#, r#""f":"txn""#)
            .replace(r#""f":"read""#, r#""f":"txn""#);
        assert_proven(&[&transaction], "", code, "");
    }
}

#[test]
fn words_for_no_error_are_no_errors() {
    for word in ["<nil>", "nil", "None", "null", "-", "N/A"] {
        assert_proven(
            &[&sample("nil-error/history.jsonl").replace("WORD", word)],
            "",
            1,
            "",
        );
        let table =
            format!("op,value,call,return,error\nput,1,1,2,{word}\nput,2,3,4,{word}\nget,1,5,6,{word}");
        assert_run(&[&table], "check a", 1, "");
    }
}

#[test]
fn events_take_the_field_names_of_records() {
    let history = sample("event-time-by-other-name/history.jsonl");
    for time in ["t_ns", "ts", "timestamp", "time_us", "at", "wallTime"] {
        let renamed = history
            .replace("t_ns", time)
            .replace(r#""f""#, r#""op""#)
            .replace(r#""key""#, r#""k""#);
        for history in with_array(&renamed) {
            assert_proven(&[&history], "", 0, "ordered by time");
        }
        assert_proven(
            &[&renamed.replace(":300", ":650").replace(":400", ":660")],
            "",
            1,
            "",
        );
    }
    for (read, code) in [(1, 0), (2, 1)] {
        let events = [
            json!({"client": 0, "event": "invoke", "op": "put", "k": "x", "arg": 1}),
            json!({"client": 0, "event": "ok", "op": "put", "k": "x", "result": "OK"}),
            json!({"client": 0, "event": "invoke", "op": "put", "k": "y", "arg": 2}),
            json!({"client": 0, "event": "ok", "op": "put", "k": "y", "result": "OK"}),
            json!({"client": 0, "event": "invoke", "op": "get", "k": "x"}),
            json!({"client": 0, "event": "ok", "op": "get", "k": "x", "value": null, "result": read}),
        ];
        for history in with_array(&events.each_ref().map(Value::to_string).join("\n")) {
            assert_proven(&[&history], "", code, "");
        }
    }
}

#[test]
fn marker_lines_are_skipped_in_every_shape() {
    let events = sample("marker-lines/broken.jsonl");
    let records = sample("status-found/broken.jsonl");
    for marker in [r#"{"phase":"load"}"#, r#"{"event":"stage","name":"heal"}"#] {
        for history in [&events, &records] {
            assert_run(
                &[&format!("{marker}\n{history}{marker}\n")],
                "check a",
                1,
                "are skipped",
            );
        }
        assert_run(&[marker], "check a", 254, "any-other-shape");
    }
}

#[test]
fn omitted_false_is_inferred_from_all_input() {
    let [ann, bob] = ["ann", "bob"].map(|name| sample(&format!("merge-omitted-false/{name}.jsonl")));
    assert_proven(&[&ann, &bob], "--merge-with b", 0, "omitempty");
    assert_proven(&[&bob, &ann], "--merge-with b", 0, "omitempty");

    // Only the last record shows that the recorder writes `swapped`, and standard input cannot be opened twice.
    let cas = |old: i32, output: Value| json!({"op": "cas", "expected": old, "new": 2, "output": output});
    let mut records = vec![json!({"op": "put", "value": 1})];
    records.extend(vec![cas(7, json!({})); 6000]);
    records.push(cas(1, json!({"swapped": true})));
    let mut checker = Command::new(env!("CARGO_BIN_EXE_checker"));
    let checker = checker
        .args(["check", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut checker = checker.spawn().expect("it runs");
    let input = checker.stdin.take();
    input
        .expect("a pipe")
        .write_all(in_sequence(records).as_bytes())
        .expect("written");
    let output = checker.wait_with_output().expect("it ends");
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}

#[test]
fn omitted_version_is_zero() {
    for (name, code) in [("correct", 0), ("two-winners", 1)] {
        let history = sample(&format!("version-zero-omitted/{name}.jsonl"));
        assert_proven(&[&history], "--rename 0=get,1=put", code, "");
        let (first, rest) = history.split_once('\n').expect("lines");
        assert_run(&[first, rest], "check --rename 0=get,1=put --merge a b", code, "");
    }
}

/// Results that release 0.6 wrote are verified by its rules, under which `<nil>` was an error.
#[test]
fn proofs_of_release_0_6_hold() {
    let results = |order: &[u32], operations: u32, key: &str| {
        let witness = json!({"orders": [{"key": key, "order": order}]});
        json!({"valid": true, "witness": witness, "question": "linearizable", "model": "kv", "init": null,
            "operations": operations, "subhistories": 1, "import_rules": 1})
        .to_string()
    };
    let nil = sample("nil-error/history.jsonl").replace("WORD", "<nil>");
    assert_run(&[&nil, &results(&[], 3, "door")], "verify-proof b a", 0, "holds");
    let versioned = crate::harnesses::mit("put a 0 ErrMaybe; put b 0 OK; get b 1 OK");
    let verify = "verify-proof --rename 0=get,1=put b a";
    assert_run(&[&versioned, &results(&[1, 2], 3, "k")], verify, 0, "holds");
}

#[test]
fn other_shapes_are_refused_with_the_recipe_that_converts_them() {
    let printed = assert_run(
        &[&sample("rename-to-itself/history.json")],
        "check a",
        254,
        "docs/formats.md#any-other-shape",
    );
    assert!(!printed.contains("rename"), "{printed}");
    assert!(include_str!("../../../docs/formats.md").contains("\n### Any other shape\n"));
}
