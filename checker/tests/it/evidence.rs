//! Doubts about a history rest on the history itself, and not on the words in it.

use std::fs;
use std::path::Path;
use std::process::Command;

use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::harnesses::{assert_proven, in_sequence, sample};
use crate::imported::{assert_run, records};

/// Runs `checker check` in `folder`, and returns its exit code and all that it printed.
fn check_in(folder: &Path, arguments: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_checker"));
    command
        .current_dir(folder)
        .arg("check")
        .args(arguments.split(' '));
    let output = command.output().expect("it runs");
    let printed = String::from_utf8([output.stdout, output.stderr].concat()).expect("text");
    (output.status.code().expect("an exit code"), printed)
}

#[test]
fn recorded_histories_get_their_verdicts() {
    let unwritten = "no read follows a write";
    for (file, flags, code, reason) in [
        ("csv-text-read-as-number/tenth-write.csv", "", 1, ""),
        ("empty-read-in-other-spelling/nan.csv", "", 2, "'read=NaN'"),
        ("harmless-field-hides-violation/no-ttl.jsonl", "", 1, ""),
        ("harmless-field-hides-violation/phase.jsonl", "", 1, ""),
        ("harmless-field-hides-violation/same-db.csv", "", 1, ""),
        ("harmless-field-hides-violation/written-word.csv", "", 1, ""),
        ("lin-kv-invents-zero/zero.edn", "-m lin-kv", 1, ""),
        ("lin-kv-invents-zero/zero.edn", "", 2, "--init '0' or --init nil"),
        ("lin-kv-invents-zero/zero.edn", "--init 0", 0, ""),
        ("lost-key-in-unlisted-words/unset.jsonl", "", 2, "'key is unset'"),
        ("nothing-written-passes/aborted-txns.edn", "", 2, unwritten),
        (
            "nothing-written-passes/aborted-txns.edn",
            "-m list-append",
            2,
            unwritten,
        ),
        ("nothing-written-passes/failed-adds.edn", "", 2, unwritten),
        ("nothing-written-passes/failed-adds.edn", "-m set", 2, unwritten),
        ("nothing-written-passes/refused.edn", "", 2, unwritten),
        ("nothing-written-passes/refused.edn", "-m lin-kv", 2, unwritten),
        ("nothing-written-passes/timed-out.csv", "", 2, unwritten),
        ("outage-makes-valid-unknown/eof.jsonl", "", 0, ""),
        ("outage-makes-valid-unknown/outage.edn", "", 0, ""),
        ("pairs-called-illegal/completions.edn", "", 2, "--independent"),
        ("pairs-called-illegal/completions.edn", "--independent", 0, ""),
        (
            "unlisted-field-called-illegal/table-name.jsonl",
            "",
            2,
            "`table_name`",
        ),
        ("zero-field-on-read-makes-valid-unknown/go.jsonl", "", 0, ""),
    ] {
        let printed = assert_run(&[&sample(file)], &format!("check {flags} a"), code, reason);
        assert!(!printed.contains("--literal-responses"), "{printed}");
    }
}

#[test]
fn files_of_single_keys_are_checked_apart() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/harnesses/per-key-files-refused");
    let files = "independent/0/history.edn independent/1/history.edn";
    assert_eq!(check_in(&folder, files).0, 0);
    let (code, printed) = check_in(&folder, &format!("--merge {files}"));
    assert!(code == 254 && printed.contains("without --merge"), "{printed}");
    let [one, other] =
        [0, 1].map(|key| sample(&format!("per-key-files-refused/independent/{key}/history.edn")));
    assert_run(&[&one, &other], "check a b", 0, "");
}

#[test]
fn lost_key_is_a_doubt_in_any_words() {
    let history = sample("lost-key-in-unlisted-words/unset.jsonl");
    for error in ["no primary record", "value unavailable", "E17", "gone, retry"] {
        assert_run(
            &[&history.replace("key is unset", error)],
            "check a",
            2,
            "--missing-key-error",
        );
    }
    // Two codes in the same words are different errors.
    let history = in_sequence([
        json!({"op": "put", "value": 1}),
        json!({"op": "put", "value": 2, "error": "HTTP status 503"}),
        json!({"op": "get", "error": "HTTP status 503"}),
        json!({"op": "get", "value": 1}),
        json!({"op": "get", "error": "HTTP status 404"}),
    ]);
    assert_run(&[&history], "check a", 2, "--missing-key-error 'HTTP status 404'");
    assert_run(&[&history.replace("404", "503")], "check a", 0, "");
}

#[test]
fn advice_about_one_response_hides_no_other() {
    let history = in_sequence([
        json!({"op": "put", "value": 1}),
        json!({"op": "get", "value": 1}),
        json!({"op": "get", "error": "throttled"}),
        json!({"op": "get", "error": "unset"}),
    ]);
    assert_run(&[&history], "check a", 2, "--no-effect-error 'throttled'");
    assert_run(&[&history], "check --no-effect-error throttled a", 2, "'unset'");
}

#[test]
fn empty_read_may_have_any_spelling() {
    let history = sample("empty-read-in-other-spelling/nan.csv");
    for word in ["NaN", "(nil)", "(empty array)", "-1", "N/A", "<missing>"] {
        assert_run(
            &[&history.replace("NaN", word)],
            "check a",
            2,
            "--missing-key-error",
        );
        let invented = format!("{history}1,get,x,{word},70,80,ok\n").replace("NaN", word);
        assert_run(&[&invented], "check a", 1, "");
    }
    assert_proven(&[&history], "--missing-key-error read=NaN", 0, "");
}

#[test]
fn fields_may_select_the_data_only_together() {
    let steps = [
        ("put", 1, "a", "a"),
        ("put", 2, "a", "b"),
        ("put", 3, "b", "a"),
        ("get", 1, "a", "a"),
    ];
    let record =
        |((op, value, db, shelf), id)| json!({"op": op, "value": value, "db": db, "shelf": shelf, "id": id});
    let history = in_sequence(steps.into_iter().zip(0..).map(record));
    assert_run(&[&history], "check a", 2, "`db` and `shelf`");
    let (first, rest) = history.split_once('\n').expect("lines");
    assert_run(&[first, rest], "check --merge a b", 2, "`db` and `shelf`");
}

#[test]
fn cells_are_values_as_they_were_written() {
    for (first, second, read, code) in [
        ("1.1", "1.10", "1.1", 1),
        ("1.1", "1.10", "1.10", 0),
        ("1", "1.0", "1", 1),
        ("1.0", "1.00", "1.0", 1),
        ("2", "1", "1.0", 0),
        ("2", "1.10", "1.1", 2),
    ] {
        let table = format!("op,value,call,return\nput,{first},1,2\nput,{second},3,4\nget,{read},5,6");
        assert_run(&[&table], "check a", code, "");
    }
}

#[test]
fn zero_is_an_initial_value_only_where_the_format_says_so() {
    let table = "op,value,call,return\nget,0,1,2\nput,1,3,4\nget,1,5,6";
    for (flags, code) in [("", 2), ("--init 0", 0), ("--init nil", 1), ("-m lin-kv", 1)] {
        assert_run(&[table], &format!("check {flags} a"), code, "");
    }
    let porcupine = in_sequence([
        json!({"input": {"op": "get"}, "output": {"value": 0}}),
        json!({"input": {"op": "put", "value": 1}}),
        json!({"input": {"op": "get"}, "output": {"value": 1}}),
    ]);
    assert_run(&[&porcupine], "check a", 0, "");
}

#[test]
fn every_model_needs_a_write_that_took_effect() {
    let append = json!([["append", 1, 1]]);
    let write = json!([["w", 1, 1]]);
    let transfer = json!({"from": 0, "to": 1, "amount": 1});
    let read_of = |value| json!([["r", 1, value]]);
    for (model, f, input, read, unchanged, changed) in [
        ("register", "write", json!(1), "read", json!(null), json!(1)),
        ("set", "add", json!(1), "read", json!([]), json!([1])),
        ("counter", "add", json!(1), "read", json!(0), json!(1)),
        ("queue", "enqueue", json!(1), "dequeue", json!(null), json!(1)),
        ("lock", "acquire", json!(1), "read", json!(null), json!(1)),
        (
            "list-append",
            "txn",
            append,
            "txn",
            read_of(json!(null)),
            read_of(json!([1])),
        ),
        (
            "rw-register",
            "txn",
            write,
            "txn",
            read_of(json!(null)),
            read_of(json!(1)),
        ),
        ("bank", "transfer", transfer, "read", json!([5, 5]), json!([4, 6])),
    ] {
        for (status, result, code) in [
            ("fail", &unchanged, 2),
            ("timeout", &unchanged, 2),
            ("timeout", &changed, 0),
            ("ok", &changed, 0),
        ] {
            let history = in_sequence([
                json!({"op": read, "value": unchanged}),
                json!({"op": f, "value": input, "status": status}),
                json!({"op": read, "value": result}),
            ]);
            assert_run(&[&history], &format!("check -m {model} a"), code, "");
        }
    }
}

#[test]
fn long_stream_without_a_write_is_unknown() {
    let event = |kind: &str, f: &str, value: Value| {
        json!({"process": 0, "type": kind, "f": f, "value": value}).to_string() + "\n"
    };
    let read = |value| event("invoke", "get", json!(null)) + &event("ok", "get", value);
    let write = |end| event("invoke", "set", json!(1)) + &event(end, "set", json!(1));
    let command = "check --stream -m register --memory-limit 1M --json a";
    let untested = write("fail") + &read(json!(null)).repeat(40_000);
    assert_run(&[&untested], command, 2, r#""streamed":true"#);
    let tested = write("ok") + &read(json!(1)).repeat(40_000);
    assert_run(&[&tested], command, 0, r#""streamed":true"#);
}

#[test]
fn comment_and_empty_history_are_named() {
    let events = "{\"process\":0,\"type\":\"invoke\",\"f\":\"get\"}\n";
    for comment in ["# run 7", "// run 7", "/* run 7 */", "#!/bin/cat"] {
        for history in [events, &records(r#""op":"delete""#, "a")] {
            assert_run(
                &[&format!("{comment}\n{history}")],
                "check a",
                254,
                "starts with a comment",
            );
        }
    }
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("history.edn"), "").expect("written");
    let (code, printed) = check_in(folder.path(), ".");
    assert!(
        code == 254 && printed.contains("history.edn is empty"),
        "{printed}"
    );
}

#[test]
fn proofs_of_release_0_7_hold() {
    for (history, results, flags) in [
        ("proofs-of-0.7/outage.csv", "outage", ""),
        ("csv-text-read-as-number/tenth-write.csv", "tenth-write", ""),
        ("lin-kv-invents-zero/zero.edn", "zero", "-m lin-kv"),
    ] {
        let results = sample(&format!("proofs-of-0.7/{results}.json"));
        assert_run(
            &[&sample(history), &results],
            &format!("verify-proof {flags} b a"),
            0,
            "holds",
        );
    }
}

/// A short serial history of two registers, in which some reads are stale or find no key.
fn random_operations(random: &mut ChaCha8Rng) -> Vec<Value> {
    let mut written = [vec![json!(null)], vec![json!(null)]];
    let operations = (1..random.random_range(3..9)).map(|number| {
        let key = random.random_range(0..2);
        let values = &mut written[key];
        match random.random_range(0..12) {
            0..5 => {
                values.push(json!(number));
                json!({"f": "write", "key": key, "value": number, "type": "ok"})
            }
            5 => json!({"f": "read", "key": key, "value": null, "type": "fail", "error": "nothing here"}),
            6 | 7 => json!({"f": "read", "key": key, "value": values.choose(random), "type": "ok"}),
            _ => json!({"f": "read", "key": key, "value": values.last(), "type": "ok"}),
        }
    });
    operations.collect()
}

/// The operations as records, as events in JSON Lines, and as events in an array.
fn in_each_layout(operations: &[Value]) -> [String; 3] {
    let events = Vec::from_iter((0..).zip(operations).flat_map(|(process, operation)| {
        let mut completion = operation.clone();
        completion["process"] = json!(process);
        let mut invocation = completion.clone();
        invocation["type"] = json!("invoke");
        invocation.as_object_mut().expect("fields").remove("error");
        if operation["f"] == "read" {
            invocation["value"] = json!(null);
        }
        [invocation, completion]
    }));
    [
        in_sequence(operations.to_vec()),
        events.iter().map(|event| event.to_string() + "\n").collect(),
        json!(events).to_string(),
    ]
}

#[test]
fn constant_field_or_outage_never_changes_a_verdict() {
    let names = "table ttl nx db phase cached stored failed retry_on_error response_code reason rc etag";
    let names = Vec::from_iter(names.split(' '));
    let values =
        json!([null, true, false, 0, 7, 404, 503, "main", "failover", "timeout", "not found", {"a": false}]);
    let errors = "no-route-to-host;unexpected EOF;not found;key-does-not-exist;ErrNoKey;no such key;404;conflict;\
                  precondition-failed;mismatch;node n2 is shutting down;dial tcp 192.0.2.1:2379: refused;?";
    let errors = Vec::from_iter(errors.split(';'));
    let folder = tempfile::tempdir().expect("a folder");
    let verdicts = |operations: &[Value]| {
        in_each_layout(operations).map(|history| {
            fs::write(folder.path().join("h"), history).expect("written");
            check_in(folder.path(), "-q h").0
        })
    };
    let mut seen = [0; 3];
    for seed in 0..crate::scaled(300) {
        let random = &mut ChaCha8Rng::seed_from_u64(seed);
        let operations = random_operations(random);
        let expected = verdicts(&operations);
        seen[expected[0] as usize] += 1;

        let mut labelled = operations.clone();
        let name = *names.choose(random).expect("names");
        let value = values
            .as_array()
            .and_then(|all| all.choose(random))
            .expect("values");
        labelled.iter_mut().for_each(|it| it[name] = value.clone());
        assert_eq!(verdicts(&labelled), expected, "seed {seed}: {}", json!(labelled));

        let mut failing = operations.clone();
        let error = errors.choose(random).expect("errors");
        let kind = ["fail", "info"].choose(random).expect("kinds");
        for (f, value) in [("write", json!(99)), ("read", json!(null)), ("read", json!(null))] {
            let key = random.random_range(0..2);
            let operation = json!({"f": f, "key": key, "value": value, "type": kind, "error": error});
            failing.insert(random.random_range(0..=failing.len()), operation);
        }
        assert_eq!(verdicts(&failing), expected, "seed {seed}: {}", json!(failing));
    }
    assert!(
        seen.iter().all(|&count| count > 0),
        "valid, invalid and unknown: {seen:?}"
    );
}

#[test]
fn process_is_no_reason_to_split() {
    let steps = [("ann", "write", 1), ("bob", "write", 2), ("ann", "read", 1)];
    let events = steps.iter().flat_map(|(client, f, value)| {
        ["invoke", "ok"].map(|kind| json!({"client": client, "type": kind, "f": f, "value": value}))
    });
    assert_run(&[&Value::from_iter(events).to_string()], "check a", 1, "");
}
