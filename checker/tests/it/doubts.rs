//! A history gets no verdict if it tested nothing, or if a response that is not understood could reverse the verdict.

use serde_json::json;

use crate::harnesses::{assert_proven, in_sequence, sample};
use crate::imported::{after_write, assert_run, records};

/// Asserts that a history is unknown, that the reason names `flag`, and that the flag gives the exit code `code`.
/// `--literal-responses` must give the opposite verdict.
#[track_caller]
pub(crate) fn assert_doubt(history: &str, flag: &str, code: i32) {
    assert_run(&[history], "check a", 2, flag);
    assert_run(&[history], "explain a", 2, flag);
    assert_proven(&[history], &flag.replace('\'', ""), code, "");
    assert_run(&[history], "check --literal-responses a", 1 - code, "");
}

#[test]
fn correct_history_with_an_unclear_response_is_not_invalid() {
    for (file, flag) in [
        ("error-in-output", "--indeterminate-error 'output=ErrWrongLeader'"),
        ("applied-false", "--indeterminate-error 'applied=false'"),
        ("cas-found-false", "--mismatch-error 'found=false'"),
    ] {
        assert_doubt(&sample(&format!("doubt-called-illegal/{file}.jsonl")), flag, 0);
    }
    assert_proven(
        &[&sample("doubt-called-illegal/read-found-false.jsonl")],
        "",
        0,
        "",
    );
    for (field, flag) in [
        (r#""stored":false"#, "stored=false"),
        (r#""output":{"stored":false}"#, "output.stored=false"),
        (r#""failed":true"#, "failed=true"),
        (r#""code":503"#, "code=503"),
        (r#""rc":1"#, "rc=1"),
        (r#""cancelled":true"#, "cancelled=true"),
        (r#""errno":110"#, "errno=110"),
        (r#""errors":["busy"]"#, "errors=busy"),
        (r#""output":"READONLY""#, "output=READONLY"),
        (r#""error_message":"timeout""#, "error_message=timeout"),
    ] {
        let history = records(&format!(r#""op":"put","value":"b",{field}"#), "a");
        assert_doubt(&history, &format!("--indeterminate-error '{flag}'"), 0);
    }
    let table = "op,value,call,return,stored\nput,1,1,2,true\nput,2,3,4,false\nget,1,5,6,";
    assert_doubt(table, "--indeterminate-error 'stored=false'", 0);
    let error_as_result = records(r#""op":"get","output":"ErrWrongLeader""#, "a");
    assert_doubt(&error_as_result, "--indeterminate-error 'read=ErrWrongLeader'", 0);
    let deleted = records(r#""op":"delete""#, "");
    assert_doubt(&deleted, "--missing-key-error 'read=empty'", 0);
}

#[test]
fn unclear_response_of_an_event_is_a_doubt_too() {
    for (end, flag) in [
        (
            json!({"type": "ok", "value": "ErrWrongLeader"}),
            "value=ErrWrongLeader",
        ),
        (json!({"type": "ok", "applied": false}), "applied=false"),
    ] {
        let [lines, _] = after_write("write", &json!(4), &end);
        let read = ["invoke", "ok"].map(|kind| json!({"process": 0, "type": kind, "f": "read", "value": 3}));
        let history = format!("{lines}\n{}\n{}", read[0], read[1]);
        assert_doubt(&history, &format!("--indeterminate-error '{flag}'"), 0);
    }
}

#[test]
fn lost_write_behind_an_unclear_response_is_not_valid() {
    let not_found = sample("doubt-called-legal/not-found.jsonl");
    assert_run(&[&not_found], "check a", 2, "--missing-key-error 'key not found'");
    assert_run(&[&not_found], "check --indeterminate-error found a", 0, "");
    assert_doubt(
        &not_found.replace("key not found", "ENOENT"),
        "--missing-key-error 'ENOENT'",
        1,
    );
    let with_timeout = not_found.replace("key not found", "key not found (timeout=5s)");
    assert_run(&[&with_timeout], "check a", 2, "--missing-key-error");
    assert_doubt(
        &sample("doubt-called-legal/status-404.csv"),
        "--missing-key-error 'status=404'",
        1,
    );
    assert_doubt(
        &sample("doubt-called-legal/ok-false.jsonl"),
        "--missing-key-error 'ok=false'",
        1,
    );
    let visible = records(r#""op":"put","value":"b","applied":false"#, "b");
    assert_doubt(&visible, "--no-effect-error 'applied=false'", 1);
}

#[test]
fn responses_that_reverse_the_verdict_only_together_are_all_named() {
    let history = in_sequence([
        json!({"op": "put", "value": "a"}),
        json!({"op": "put", "value": "b", "output": "ErrWrongLeader"}),
        json!({"op": "put", "value": "c", "applied": false}),
        json!({"op": "get", "value": "a"}),
    ]);
    let flags = "--indeterminate-error 'applied=false' --indeterminate-error 'output=ErrWrongLeader'";
    assert_doubt(&history, flags, 0);
}

#[test]
fn responses_that_cannot_reverse_the_verdict_leave_it() {
    let elsewhere = json!({"op": "put", "key": "y", "value": 3, "output": "ErrWrongLeader"});
    for (outputs, more) in [
        (["STORED"; 2], None),
        (["v17", "v18"], None),
        (["OK"; 2], Some(elsewhere)),
    ] {
        for (read, code) in [(1, 1), (2, 0)] {
            let put = |at: usize| json!({"op": "put", "key": "x", "value": at + 1, "output": outputs[at], "retry": false});
            let get = json!({"op": "get", "key": "x", "value": read});
            let more = more.clone().map(|mut it| {
                it["retry"] = json!(false);
                it
            });
            assert_run(
                &[&in_sequence([put(0), put(1), get].into_iter().chain(more))],
                "check a",
                code,
                "",
            );
        }
    }
}

#[test]
fn history_that_tested_nothing_is_unknown() {
    for (file, reason) in [
        ("tested-nothing/all-timed-out.csv", "no operation succeeded"),
        ("tested-nothing/no-read.csv", "no read succeeded"),
        ("tested-nothing/same-time.jsonl", "the same time"),
        ("tested-nothing/header-only.jsonl", "no client operations"),
        ("no-values-passes/history.csv", "no read follows a write"),
    ] {
        let history = sample(file);
        assert_run(&[&history], "check a", 2, reason);
        assert_run(&[&history], "check -m kv --literal-responses a", 2, reason);
        assert_run(&[&history], "check --json a", 2, r#""valid":"unknown""#);
        assert_run(&[&history], "explain a", 2, reason);
        if file.ends_with("jsonl") {
            assert_run(&[&history], "check --stream a", 2, reason);
            assert_run(&[&history], "follow --idle 0 a", 2, reason);
        }
    }
    for rows in [
        "put,x,1,1,2\nget,y,,3,4",
        "get,x,,1,2\nput,x,1,3,4",
        "put,x,0,1,2\nget,x,0,3,4",
    ] {
        assert_run(
            &[&format!("op,key,value,call,return\n{rows}")],
            "check a",
            2,
            "no read follows a write",
        );
    }
    // Sequential consistency does not depend on times.
    assert_run(
        &[&sample("tested-nothing/same-time.jsonl")],
        "check -c sequential a",
        0,
        "",
    );
}

#[test]
fn parts_of_one_run_are_merged_or_refused() {
    for (run, code) in [("stale", 1), ("good", 0)] {
        let [ann, bob] = ["ann", "bob"].map(|name| sample(&format!("parts-checked-alone/{run}-{name}.csv")));
        for command in ["check a b", "check a c b"] {
            let printed = assert_run(&[&ann, &bob, ""], command, 254, "use --merge");
            assert!(!printed.contains("legal\t"), "{printed}");
        }
        assert_run(&[&ann, &bob], "check --merge a b", code, "");
    }
}

#[test]
fn ignored_argument_withholds_an_invalid_verdict() {
    let put = |field: &str| records(&format!(r#""op":"put","value":"b",{field}"#), "a");
    assert_run(&[&put(r#""table":"other""#)], "check a", 2, "`table`");
    assert_run(
        &[&put(r#""table":"other""#)],
        "check --literal-responses a",
        1,
        "",
    );
    let timed = [("put", 1, 7), ("put", 2, 9), ("get", 1, 8)];
    let timed = timed.map(|(op, value, latency)| json!({"op": op, "value": value, "latency": latency}));
    assert_run(&[&in_sequence(timed)], "check a", 1, "");
    for harmless in [r#""error":[]"#, r#""error":{"code":0,"message":""}"#] {
        assert_run(&[&put(harmless)], "check a", 1, "");
    }
}

#[test]
fn collection_that_is_read_only_before_its_writes_is_untested() {
    let table = "op,value,call,return\ndequeue,,1,2\nenqueue,1,3,4";
    assert_run(&[table], "check a", 2, "no read follows a write");
}
