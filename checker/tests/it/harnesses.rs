//! Histories as Porcupine's users, MIT 6.5840, Jepsen and Go's `encoding/json` write them, and proofs that earlier
//! releases stored.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::imported::{after_write, assert_run, records};

/// The file at `path` below `tests/harnesses`.
pub(crate) fn sample(path: &str) -> String {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/harnesses");
    fs::read_to_string(folder.join(path)).expect("a sample")
}

/// Gives the records call and return times that do not overlap, and returns them as JSON Lines.
pub(crate) fn in_sequence(records: impl IntoIterator<Item = Value>) -> String {
    let timed = (1..).zip(records).map(|(at, mut record)| {
        (record["call"], record["return"]) = (json!(10 * at), json!(10 * at + 5));
        record.to_string() + "\n"
    });
    timed.collect()
}

/// A history of MIT 6.5840. Each step is `put VALUE VERSION ERR` or `get VALUE VERSION ERR`, where `-` is no value.
pub(crate) fn mit(steps: &str) -> String {
    in_sequence(steps.split("; ").map(|step| {
        let [f, value, version, error] = step.split(' ').collect::<Vec<_>>()[..] else {
            panic!("{step:?} is not a step");
        };
        let (value, version) = (value.replace('-', ""), version.parse::<u64>().expect("a version"));
        match f {
            "put" => json!({
                "Input": {"Op": 1, "Key": "k", "Value": value, "Version": version},
                "Output": {"Value": "", "Version": 0, "Err": error},
            }),
            _ => json!({
                "Input": {"Op": 0, "Key": "k", "Value": "", "Version": 0},
                "Output": {"Value": value, "Version": version, "Err": error},
            }),
        }
    }))
}

/// Asserts that `check` with `flags` exits with `code` and prints `expected`, that `verify-proof` accepts the results,
/// and that the history has the same verdict after `convert`.
#[track_caller]
pub(crate) fn assert_proven(files: &[&str], flags: &str, code: i32, expected: &str) {
    assert_run(files, &format!("check {flags} a"), code, expected);
    let verify = format!("check {flags} a -o r; verify-proof {flags} r a");
    assert_run(files, &verify, 0, "holds");
    assert_run(
        files,
        &format!("convert {flags} a c.jsonl; check c.jsonl"),
        code,
        "",
    );
}

const MIT: &str = "--rename 0=get,1=put";

#[test]
fn versioned_puts_follow_the_model_of_the_course() {
    let both_succeed = sample("versioned-put-ignored/history.json");
    assert_proven(&[&both_succeed], MIT, 1, "versioned-kv");
    for (steps, code) in [
        (
            "get - 0 ErrNoKey; put a 0 OK; put b 0 ErrVersion; put c 1 OK; get c 2 OK",
            0,
        ),
        (
            "put a 1 ErrVersion; put a 0 OK; put - 1 OK; get - 2 OK; put b 2 OK",
            0,
        ),
        ("put a 0 ErrMaybe; get a 1 OK; put b 1 OK", 0),
        ("put a 0 OK; put b 0 ErrMaybe; get a 1 OK", 0),
        ("put a 0 ErrMaybe; put b 0 OK; get b 1 OK", 1),
        ("put a 0 ErrMaybe; get - 0 ErrNoKey", 1),
        ("put b 1 ErrMaybe; put a 0 OK; get b 2 OK", 1),
        ("put a 1 ErrNoKey", 1),
        ("put a 0 OK; put b 0 ErrWrongLeader", 1),
        ("put a 0 ErrMaybe; put b 0 ErrVersion; put c 1 OK", 0),
        ("put a 3 OK", 1),
        ("put a 0 ErrVersion", 1),
        ("put a 0 OK; put b 1 ErrVersion", 1),
        ("put a 0 OK; put b 0 ErrVersion; get b 2 OK", 1),
        ("put a 0 OK; put b 5 ErrMaybe; get b 6 OK", 1),
        ("put a 0 ErrMaybe; get a 1 OK; put b 0 OK", 1),
        ("put a 0 OK; get - 0 ErrNoKey", 1),
    ] {
        let history = mit(steps);
        assert_proven(&[&history], MIT, code, "");
        if code == 1 {
            assert_run(&[&history], &format!("minimize {MIT} a -o m; check m"), 1, "");
        }
    }
}

#[test]
fn ignored_fields_are_named_at_any_depth() {
    for (fields, name) in [
        (r#""input":{"op":"put","value":"b","version":0}"#, "input.version"),
        (r#""input":{"op":"put","value":"b","rev":4}"#, "input.rev"),
        (
            r#""op":"put","args":{"value":"b","opts":{"if":[{"ttl":1}]}}"#,
            "input.opts.if.ttl",
        ),
        (
            r#""op":"put","value":"b","status":"ok","if_match":"x""#,
            "if_match",
        ),
        (r#""op":"put","value":"b","expected":"x""#, "expected"),
        (
            r#""op":"put","value":"b","output":{"stored":false}"#,
            "output.stored",
        ),
        (
            r#""op":"put","value":"b","error":null,"output":{"error":"lost"}"#,
            "output.error",
        ),
    ] {
        assert_run(
            &[&records(fields, "b")],
            "check a",
            0,
            &format!("ignored: {name}\n"),
        );
    }
    let table = "op,value,old,version,call,return,status\nput,1,7,0,1,2,ok\nget,1,,1,3,4,ok";
    assert_run(&[table], "check a", 0, "ignored: old, version\n");
    let events = "{:process 0 :type :invoke :f :write :value 1 :if {:version 3}}";
    assert_run(&[events], "check a", 2, "ignored: if.version\n");
}

#[test]
fn document_with_a_value_field_stays_whole() {
    for (owner, code) in [("ann", 0), ("bob", 1)] {
        let history = in_sequence([
            json!({"op": "put", "value": {"value": 1, "owner": "ann"}}),
            json!({"op": "put", "value": {"value": 1, "owner": "bob"}}),
            json!({"op": "put", "value": {"value": 1, "owner": "ann"}}),
            json!({"op": "get", "result": {"value": 1, "owner": owner}}),
        ]);
        assert!(!assert_run(&[&history], "check a", code, "").contains("ignored"));
    }
}

#[test]
fn not_found_needs_a_flag() {
    let behind_proxy = sample("not-found-was-legal/history.edn");
    assert_run(
        &[&behind_proxy],
        "check a",
        2,
        "invalid with --missing-key-error 'Not Found'",
    );
    for error in [
        "not found",
        "NOT_FOUND",
        "API key not found",
        "API key does not exist",
    ] {
        let [lines, array] = after_write("read", &json!(null), &json!({"error": error}));
        let [cas, _] = after_write("cas", &json!([4, 5]), &json!({"error": error}));
        let record = records(&format!(r#""op":"get","error":"{error}""#), "a");
        let last_word = error.rsplit(' ').next().expect("a word");
        for history in [lines, array, cas, record] {
            assert_run(&[&history], "check a", 2, "invalid with --missing-key-error");
            assert_proven(&[&history], "--literal-responses", 0, "");
            assert_proven(&[&history], &format!("--missing-key-error {last_word}"), 1, "");
        }
    }
    let writes_zero = "op,value,call,return,error\nget,,1,2,not found\nput,0,3,4,\nget,0,5,6,";
    assert_run(&[writes_zero], "check --missing-key-error found a", 0, "");
}

#[test]
fn found_false_beside_a_zero_value_is_a_missing_key() {
    let read = "{:process 0 :type :invoke :f :read :value nil}
        {:process 0 :type :ok :f :read :value nil}
        {:process 0 :type :invoke :f :read :value nil}
        {:process 0 :type :ok :f :read :value 0 :found false}";
    let written = "{:process 0 :type :invoke :f :write :value 1}{:process 0 :type :ok :f :write :value 1}
        {:process 0 :type :invoke :f :read :value nil}{:process 0 :type :ok :f :read :value 1}";
    let history = format!("{read}{written}");
    assert_run(&[&history], "check a", 0, "`found=false`");
    assert_run(&[&history], "check --literal-responses a", 1, "");
    let cas = records(r#""op":"cas","expected":"b","new":"c","found":false"#, "a");
    assert_run(&[&cas], "check a", 2, "valid with --mismatch-error 'found=false'");
}

#[test]
fn indeterminate_errors_get_no_hint() {
    let history = sample("hint-on-indeterminate/history.txt");
    for error in ["", "java.net.SocketException", "context canceled"] {
        let history = history.replace("indeterminate: ", &format!("indeterminate: {error}"));
        assert!(!assert_run(&[&history], "check a", 0, "").contains("invalid with"));
    }
}

#[test]
fn omitted_boolean_is_false() {
    let history = sample("omitted-false-cas/history.jsonl");
    assert_proven(&[&history], "", 0, "omitempty");
    let should_swap = history.replace(r#""value":"c","expected":"a""#, r#""value":"c","expected":"b""#);
    assert_proven(&[&should_swap], "", 1, "omitempty");
    for flag in ["ok", "succeeded"] {
        assert_run(&[&history.replace("swapped", flag)], "check a", 0, "omitempty");
    }
    let unconfirmed = records(r#""op":"put","value":"b","ok":true"#, "a");
    assert_run(&[&unconfirmed], "check a", 2, "--indeterminate-error 'ok=absent'");
    // No record has `swapped: true` to compare with, so an empty output may mean either success or a mismatch.
    let never_swaps = records(r#""op":"cas","value":["b","c"],"output":{}"#, "a");
    assert_run(
        &[&never_swaps],
        "check a",
        2,
        "valid with --mismatch-error 'swapped=absent'",
    );

    let (missing, put) = (json!({"op": "get"}), json!({"op": "put", "value": 1}));
    let found = json!({"op": "get", "value": 1, "found": true});
    assert_run(
        &[&in_sequence([missing.clone(), put.clone(), found.clone()])],
        "check a",
        0,
        "",
    );
    assert_run(&[&in_sequence([put, found, missing])], "check a", 1, "");

    let events = "{:process 0 :type :invoke :f :cas :value [nil 1]}
        {:process 0 :type :ok :f :cas :value [nil 1] :swapped true}
        {:process 0 :type :invoke :f :cas :value [7 8]}
        {:process 0 :type :ok :f :cas :value [7 8]}";
    assert_proven(&[events], "", 0, "swapped=absent");
}

#[test]
fn http_status_is_not_an_outcome() {
    assert_proven(&[&sample("outcome-beside-http-status/history.jsonl")], "", 0, "");
    for (fields, code, expected) in [
        (r#""op":"put","value":"b","status":200"#, 1, ""),
        (r#""op":"put","value":"b","status":"204 No Content""#, 1, ""),
        (r#""op":"put","value":"b","status":503"#, 0, "indeterminate"),
        (r#""op":"put","value":"b","status":0,"outcome":"unknown""#, 0, ""),
        (
            r#""op":"put","value":"b","status":500,"outcome":"ok""#,
            2,
            "--indeterminate-error 'status=500'",
        ),
        (r#""op":"get","status":404,"outcome":"ok""#, 1, ""),
        (r#""op":"get","status":"404 Not Found""#, 2, "--missing-key-error"),
        (
            r#""op":"cas","value":["a","b"],"status":409,"outcome":"fail""#,
            2,
            "--mismatch-error 'status=409'",
        ),
        (r#""op":"put","value":"b","status":7"#, 254, "status 7"),
    ] {
        assert_run(&[&records(fields, "a")], "check a", code, expected);
    }
    let table = "op,value,call,return,outcome,status\nput,1,1,2,ok,200\nput,2,3,4,fail,503\nget,1,5,6,ok,200";
    assert_run(&[table], "check a", 0, "");
}

#[test]
fn events_may_name_their_process_otherwise() {
    let sequential = sample("process-by-other-name/history.jsonl");
    assert_proven(&[&sequential], "", 0, "");
    for name in ["client", "p", "proc", "threadId", "client_id"] {
        for (read, code) in [(5, 0), (6, 1)] {
            let events = [
                json!({name: 0, "type": "invoke", "f": "write", "value": 5}),
                json!({name: "c1", "type": "invoke", "f": "read"}),
                json!({name: 0, "type": "ok", "f": "write", "value": 5}),
                json!({name: "c1", "type": "ok", "f": "read", "value": read}),
            ];
            let lines = events.each_ref().map(Value::to_string).join("\n");
            for history in [lines, json!(events).to_string()] {
                assert!(!assert_run(&[&history], "check a", code, "").contains("ignored"));
            }
        }
    }
    let both = sequential.replace(r#""client":"#, r#""session":{},"process":"#);
    assert_run(&[&both], "check a", 0, "");
}

#[test]
fn merge_accepts_clients_without_a_completed_request() {
    let [busy, timed_out, idle] = [0, 1, 2].map(|n| sample(&format!("merge-quiet-client/client-{n}.jsonl")));
    assert_run(&[&busy, &timed_out, &idle], "check --merge a b c", 0, "skipped");
    assert_run(&[&busy, &idle], "check --merge a b", 1, "skipped");
    assert_run(&[&idle, &idle], "check --merge a b", 254, "empty");
    assert_run(&[&timed_out], "check a", 2, "no operation succeeded");
    for quiet in [
        r#"{"op":"put","key":"x","value":"b","call":30}"#,
        r#"{"op":"put","key":"x","value":"b","call":30,"return":0}"#,
        r#"{"op":"put","key":"x","value":"b","call":30,"return":"0001-01-01T00:00:00Z"}"#,
        r#"{"process":1,"type":"invoke","f":"put","key":"x","value":"b","time":30}"#,
        r#"{:process 1 :type :invoke :f :put :key "x" :value "b" :time 30}"#,
    ] {
        assert_run(&[&busy, quiet, "[]", "null\n"], "check --merge a b c d", 0, "");
    }
}

#[test]
fn merge_takes_the_flags_and_defaults_of_one_file() {
    let [write, cas] = ["a", "b"].map(|name| sample(&format!("merge-refuses-cas-fail/{name}.edn")));
    assert_proven(&[&write, &cas], "--merge-with b --cas-fail mismatch", 1, "");
    let later = "{:process 1 :type :invoke :f :read :time 7}{:process 1 :type :ok :f :read :value 1 :time 8}";
    assert_run(
        &[&write, &format!("{cas}{later}")],
        "check a --merge-with b -m cas-register",
        0,
        "invalid with --cas-fail mismatch",
    );
    let read = |value: &str| {
        format!(
            "{{:process 1 :type :invoke :f :read :time 2}}{{:process 1 :type :ok :f :read :value {value} :time 3}}"
        )
    };
    let log = r#"{:process 0 :type :invoke :f :get :key "k" :time 1}{:process 0 :type :ok :f :get :key "k" :value "" :time 2}
        {:process 0 :type :invoke :f :put :key "k" :value "a" :time 3}{:process 0 :type :ok :f :put :key "k" :value "a" :time 4}
        {:process 0 :type :invoke :f :get :key "k" :time 5}{:process 0 :type :ok :f :get :key "k" :value "a" :time 6}"#;
    assert_proven(&[log], "", 0, "");
    assert_proven(&[log, log], "--merge-with b", 0, "");
    // Equal times stay concurrent, and Jepsen's registers may start at 0.
    assert_proven(
        &[&write, &(read("0") + later)],
        "--merge-with b",
        0,
        "initial value 0",
    );
    assert_proven(&[&write, &read("0")], "--merge-with b --init nil", 1, "");
}

/// Results as the releases before 0.6 wrote them, for a valid history of the key `k`.
fn stored_witness(operations: u32, order: &[u32]) -> String {
    let results = json!({
        "valid": true,
        "witness": {"orders": [{"key": "k", "order": order}]},
        "question": "linearizable",
        "model": "kv",
        "init": null,
        "operations": operations,
        "subhistories": 1,
    });
    results.to_string()
}

#[test]
fn proofs_of_earlier_releases_hold() {
    let history = sample("stored-proof-now-wrong/history.edn");
    let literal = sample("stored-proof-now-wrong/results.json");
    for (order, code) in [("[1,2]", 0), ("[0,1,2]", 0), ("[2,1]", 1), ("[1,0,2]", 1)] {
        for error in ["key-does-not-exist", "key-not-found"] {
            let files = [
                &*history.replace("key-does-not-exist", error),
                &*literal.replace("[1,2]", order),
            ];
            assert_run(&files, "verify-proof b a", code, "earlier release");
        }
    }
    let versioned = mit("put a 0 OK; put b 0 ErrVersion; get a 1 OK");
    let verify = format!("verify-proof {MIT} b a");
    assert_run(&[&versioned, &stored_witness(3, &[0, 2])], &verify, 0, "holds");
    let not_found = "op,key,value,call,return,error\nget,k,,1,2,not found\nput,k,1,3,4,";
    assert_run(&[not_found, &stored_witness(2, &[0, 1])], &verify, 0, "holds");
}

#[test]
fn new_proofs_hold_only_by_the_current_rules() {
    let [history, _] = after_write("read", &json!(null), &json!({"error": "ErrNoKey"}));
    assert_run(
        &[&history],
        "check --literal-responses a -o r; verify-proof r a",
        1,
        "wrong",
    );
}
