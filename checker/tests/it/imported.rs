//! Histories as other harnesses write them: responses in other words, one file for each client, and optional fields.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

/// Runs commands, separated by `;`, on `files`, which are named a, b and so on. The last must exit with `code` and print
/// `expected`. Returns what it printed.
#[track_caller]
pub(crate) fn assert_run(files: &[&str], commands: &str, code: i32, expected: &str) -> String {
    let folder = tempfile::tempdir().expect("a folder");
    for (name, text) in ('a'..='z').zip(files) {
        fs::write(folder.path().join(name.to_string()), text).expect("written");
    }
    let mut last = (None, String::new());
    for command in commands.split(';') {
        let output = Command::new(env!("CARGO_BIN_EXE_checker"))
            .current_dir(folder.path())
            .args(command.split_whitespace())
            .output()
            .expect("it runs");
        last = (
            output.status.code(),
            String::from_utf8([output.stdout, output.stderr].concat()).expect("text"),
        );
    }
    assert!(
        last.0 == Some(code) && last.1.contains(expected),
        "{commands}: {last:?}\n{:.900}",
        files.concat()
    );
    last.1
}

/// A write and a read of 3, and then an operation whose completion has the fields of `end`: as JSON Lines, and as an array.
pub(crate) fn after_write(f: &str, value: &Value, end: &Value) -> [String; 2] {
    let mut events = [
        json!({"process": 0, "type": "invoke", "f": "write", "value": 3}),
        json!({"process": 0, "type": "ok", "f": "write", "value": 3}),
        json!({"process": 0, "type": "invoke", "f": "read", "value": null}),
        json!({"process": 0, "type": "ok", "f": "read", "value": 3}),
        json!({"process": 1, "type": "invoke", "f": f, "value": value}),
        json!({"process": 1, "type": "fail", "f": f, "value": value}),
    ];
    for (name, value) in end.as_object().expect("fields") {
        events[5][name] = value.clone();
    }
    [
        events.each_ref().map(Value::to_string).join("\n"),
        json!(events).to_string(),
    ]
}

#[test]
fn certain_responses_are_interpreted() {
    for (f, value, end, code) in [
        (
            "read",
            json!(null),
            json!({"error": ["key-does-not-exist", "gone"]}),
            1,
        ),
        (
            "read",
            json!(null),
            json!({"type": "info", "error": "ErrNoKey"}),
            1,
        ),
        ("cas", json!([4, 5]), json!({"error": "no such key"}), 1),
        (
            "cas",
            json!([3, 4]),
            json!({"error": ["precondition-failed", "holds 1"]}),
            1,
        ),
        (
            "cas",
            json!([4, 5]),
            json!({"type": "ok", "value": 3, "swapped": false}),
            0,
        ),
        (
            "cas",
            json!([4, 5]),
            json!({"type": "ok", "value": {"Swapped": false}}),
            0,
        ),
        ("cas", json!([3, 4]), json!({"type": "ok", "value": false}), 1),
    ] {
        for history in after_write(f, &value, &end) {
            assert_run(&[&history], "check a", code, "are taken to mean");
            assert_run(&[&history], "check --literal-responses a", 1 - code, "");
            assert_run(&[&history], "check a -o r; verify-proof r a", 0, "");
            assert_run(&[&history], "convert a c.jsonl; check c.jsonl", code, "");
        }
    }
    let table = "op,value,call,return,swapped\nput,3,1,2,\ncas,[4 5],3,4,false\n";
    assert_run(&[table], "check a", 0, "");
}

#[test]
fn unclear_response_names_the_flag_that_reverses_the_verdict() {
    for (f, value, end, code, flag) in [
        (
            "read",
            json!(null),
            json!({"found": false}),
            0,
            "--missing-key-error 'found=false'",
        ),
        (
            "cas",
            json!([3, 4]),
            json!({"type": "info", "error": "mismatch"}),
            0,
            "--mismatch-error 'mismatch'",
        ),
        (
            "read",
            json!(null),
            json!({"error": 404}),
            0,
            "--missing-key-error '404'",
        ),
        (
            "cas",
            json!([3, 4]),
            json!({"error": "unexpected 7"}),
            0,
            "--mismatch-error 'unexpected'",
        ),
        (
            "cas",
            json!([4, 5]),
            json!({"type": "ok", "success": false}),
            1,
            "--mismatch-error 'success=false'",
        ),
    ] {
        for history in after_write(f, &value, &end) {
            assert_run(&[&history], "check a", 2, flag);
            assert_run(&[&history], "check --literal-responses a", code, "");
            assert_run(
                &[&history],
                &format!("check {} a", flag.replace('\'', "")),
                1 - code,
                "",
            );
        }
    }
}

#[test]
fn responses_that_change_nothing_get_no_warning() {
    for (f, value, error) in [
        ("read", json!(null), "timeout"),
        ("cas", json!([4, 5]), "conflict"),
        ("cas", json!([3, 4]), "timeout"),
        ("cas", json!([null, 5]), "no such key"),
    ] {
        let [history, _] = after_write(
            f,
            &value,
            &json!({"error": error, "found": false, "swapped": false}),
        );
        assert!(!assert_run(&[&history], "check a", 0, "").contains("--"));
    }
    let refused = crate::harnesses::in_sequence([
        json!({"op": "put", "value": 1}),
        json!({"op": "put", "value": 2, "status": "fail", "error": "leader not found"}),
        json!({"op": "get", "status": "fail", "error": "leader not found"}),
        json!({"op": "get", "value": 1}),
    ]);
    assert!(!assert_run(&[&refused], "check a", 0, "").contains("--"));
    let [history, _] = after_write("read", &json!(null), &json!({"error": "no such key"}));
    let own = format!("{}\n{history}", json!({"ordeal": 1, "model": "register"}));
    assert!(!assert_run(&[&own], "check a", 0, "").contains("--"));
}

#[test]
fn files_of_clients_are_merged_on_their_common_clock() {
    for (epoch, fraction, second) in [("", "", 2), ("17000000000000000", "", 1), ("17000000", ".5", 2)] {
        let file = |rows: &str| format!("client,op,value,call,return\n{}", rows.replace('T', epoch));
        let other = file(&format!("{second},put,y,T30{fraction},T40"));
        for (read, code) in [("x", 1), ("y", 0)] {
            let first = file(&format!("1,put,x,T10,T20\n1,get,{read},T70,T80"));
            let files = [&*first, &*other];
            assert_run(&files, "check a b", 254, "use --merge");
            assert_run(&files, "check --merge a b", code, "");
            assert_run(
                &files,
                "check --merge a b -o r; verify-proof r a --merge-with b",
                0,
                "",
            );
            assert_run(&files, "check --merge a b a", 254, "twice");
        }
    }
}

#[test]
fn whole_runs_and_files_without_times_are_not_parts() {
    let run = "client,op,value,call,return\n0,put,1,1,2\n1,get,1,3,4";
    assert!(!assert_run(&[run, &format!("{run}0")], "check a b", 0, "").contains("--merge"));
    for history in after_write("read", &json!(null), &json!({})) {
        assert_run(&[run, &history], "check --merge a b", 254, "b: cannot be merged");
    }
}

#[test]
fn optional_fields_take_any_ordinary_form() {
    for end in [
        json!({"node": 3, "rev": "7", "index": "5"}),
        json!({"node": ["db", 80], "rev": "1-abc", "intended": 0.5}),
    ] {
        for history in after_write("read", &json!(null), &end) {
            assert_run(&[&history], "convert --to jsonl a", 0, "\"node\":\"");
        }
    }
}

#[test]
fn refusal_names_the_limit() {
    let wide = format!("{}op,value,call,return\n", "c,".repeat(5000));
    assert_run(&[&wide], "check a", 254, "4,096 columns");
    let events = Vec::from_iter(
        (1..66_000)
            .map(|n| format!(r#"{{"index":{n},"process":{n},"type":"invoke","f":"read","node":"n{n}"}}"#)),
    );
    for history in [events.join("\n"), format!("[{}]", events.join(","))] {
        assert_run(&[&history], "check a", 254, "65,534 different nodes");
    }
}

/// Records of a put of "a", an operation with `fields`, and a get of `read`.
pub(crate) fn records(fields: &str, read: &str) -> String {
    format!(
        r#"{{"op":"put","value":"a","start":1,"end":2}}
           {{{fields},"start":3,"end":4}}
           {{"op":"get","value":"{read}","start":5,"end":6}}"#
    )
}

#[test]
fn booleans_of_records_may_be_strings() {
    for (word, code) in [("false", 0), ("F", 0), ("0", 0), ("True", 1), ("t", 1)] {
        for fields in [
            r#""op":"cas","value":["b","c"],"swapped""#,
            r#""op":"put","value":"b","ok""#,
        ] {
            assert_run(
                &[&records(&format!("{fields}:{word:?}"), "a")],
                "check --literal-responses a",
                code,
                "",
            );
        }
        let table = format!("op,value,call,return,swapped\nput,3,1,2,\ncas,[4 5],3,4,{word}\n");
        assert_run(&[&table], "check a", code, "");
    }
}

#[test]
fn unapplied_cas_record_names_the_flag() {
    for (expected, read, code) in [("b", "a", 1), ("a", "c", 0)] {
        let history = records(
            &format!(r#""op":"cas","value":["{expected}","c"],"applied":false"#),
            read,
        );
        assert_run(&[&history], "check a", 2, "--mismatch-error 'applied=false'");
        assert_run(&[&history], "check --literal-responses a", code, "");
        assert_run(
            &[&history],
            "check --mismatch-error applied=false a",
            1 - code,
            "",
        );
    }
}

#[test]
fn unclear_responses_of_write_records_are_named() {
    let put = |field: &str| records(&format!(r#""op":"put","value":"b",{field}"#), "a");
    for (field, warning) in [
        (r#""output":"ErrMaybe""#, "output=ErrMaybe"),
        (r#""applied":false"#, "applied=false"),
        (r#""error_message":"timeout""#, "ignored: error_message"),
    ] {
        assert_run(&[&put(field)], "check a", 2, warning);
    }
    for output in ["OK", "", "a", "b"] {
        let history = put(&format!(r#""output":"{output}""#));
        assert!(!assert_run(&[&history], "check a", 1, "").contains("warning"));
    }
}

#[test]
fn merge_refuses_different_units() {
    let put = "op,value,start_ms,end_ms\nput,1,1,2";
    for (unit, code, message) in [("us", 254, "different units"), ("millis", 0, "")] {
        let get = format!("op,value,start_{unit},end_{unit}\nget,1,3,4");
        assert_run(&[put, &get], "check --merge a b", code, message);
    }
}

#[test]
fn merge_accepts_idle_and_timed_out_clients() {
    let idle = "op,value,call,return,status\n";
    let (put, get) = (format!("{idle}put,1,0,27,info"), format!("{idle}get,1,3,4,ok"));
    assert_run(&[idle, &put, &get], "check --merge a b c", 0, "");
    assert_run(&[idle, idle], "check --merge a b", 254, "no rows");
}
