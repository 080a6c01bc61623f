//! Tests that `results.json` and histories match `docs/schema` and the manual.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::schema::Validator;
use serde_json::{Value, json};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Has the program check a run with this history. Returns the exit code and the run's folder.
fn judged(dir: &Path, name: &str, lines: &str, more: &[&str]) -> (Option<i32>, PathBuf) {
    let run = dir.join(name);
    fs::create_dir_all(&run).expect("a folder");
    fs::write(run.join("history.jsonl"), lines).expect("written");
    let output = Command::new(env!("CARGO_BIN_EXE_workloads"))
        .arg("analyze")
        .arg(&run)
        .args(more)
        .stdin(Stdio::null())
        .output()
        .expect("starts");
    (output.status.code(), run)
}

/// A history of these events, with consecutive indexes and times.
fn lines(header: Value, events: &[Value]) -> String {
    let mut text = format!("{header}\n");
    for (event, index) in events.iter().zip(0..) {
        let mut event = event.clone();
        event["index"] = json!(index);
        event["time"] = json!(index * 1_000_000);
        text.push_str(&format!("{event}\n"));
    }
    text
}

fn client(kind: &str, f: &str, value: Value) -> Value {
    json!({"process": 0, "type": kind, "f": f, "key": "k", "value": value, "node": "n1"})
}

fn nemesis(f: &str, value: Value) -> Value {
    json!({"process": "nemesis", "type": "info", "f": f, "value": value})
}

/// The history of a complete run, with the events `more` inserted before its end.
fn whole(more: &[Value], replicas: Value) -> String {
    let header = json!({"ordeal": 1, "model": "kv", "seed": 7, "nodes": ["n1", "n2"], "started": "2026-11-21T00:00:00Z"});
    let mut events = vec![
        client("invoke", "set", json!(1)),
        client("ok", "set", json!(1)),
        nemesis(
            "standing",
            json!({"event": "standing", "node": "n1", "role": "leader", "term": 3}),
        ),
        client("invoke", "get", json!(null)),
        json!({"process": 0, "type": "fail", "f": "get", "key": "k", "value": null, "error": "503", "node": "n1"}),
    ];
    events.extend_from_slice(more);
    events.extend([
        nemesis("load-over", json!({"event": "load-over", "cut_short": null})),
        nemesis("healed", json!({"event": "healed", "not_ready": []})),
        client("invoke", "get", json!(null)),
        client("ok", "get", json!(1)),
        nemesis(
            "over",
            json!({"event": "over", "unread": 0, "replicas": replicas}),
        ),
    ]);
    lines(header, &events)
}

/// A history in which sixteen concurrently enqueued elements are dequeued in reverse, so that the search must try
/// many orders.
fn too_hard() -> String {
    let event = |process: u64, kind: &str, f: &str, value: Value| json!({"process": process, "type": kind, "f": f, "value": value});
    let mut events: Vec<Value> = (0..16).map(|n| event(n, "invoke", "enqueue", json!(n))).collect();
    events.extend((0..16).map(|n| event(n, "ok", "enqueue", json!(n))));
    for n in (0..16).rev() {
        events.push(event(99, "invoke", "dequeue", json!(null)));
        events.push(event(99, "ok", "dequeue", json!(n)));
    }
    lines(json!({"ordeal": 1, "model": "queue"}), &events)
}

fn corpus(name: &str) -> String {
    fs::read_to_string(Path::new(ROOT).join("checker/tests/corpus").join(name)).expect("read")
}

#[test]
fn results_of_every_verdict_are_as_their_schema_says() {
    let dir = tempfile::tempdir().expect("a folder");
    let txn = |process: u64, kind: &str, value: Value| json!({"process": process, "type": kind, "f": "txn", "value": value});
    let skew = lines(
        json!({"ordeal": 1, "model": "list-append"}),
        &[
            txn(0, "invoke", json!([["r", "x", null], ["append", "y", 1]])),
            txn(1, "invoke", json!([["r", "y", null], ["append", "x", 2]])),
            txn(0, "ok", json!([["r", "x", []], ["append", "y", 1]])),
            txn(1, "ok", json!([["r", "y", []], ["append", "x", 2]])),
        ],
    );
    let died = nemesis(
        "crash",
        json!({"event": "crashed", "node": "n2", "status": {"exited": 1}}),
    );
    let same = json!([{"node": "n1", "applied": 4, "hash": "a"}, {"node": "n2", "applied": 4, "hash": "a"}]);
    let other = json!([{"node": "n1", "applied": 4, "hash": "a"}, {"node": "n2", "applied": 4, "hash": "b"}]);
    let cases: [(&str, String, &[&str], i32, Value); 9] = [
        ("valid", whole(&[], same.clone()), &[], 0, json!(true)),
        ("crash", whole(&[died], same), &[], 1, json!(false)),
        ("divergence", whole(&[], other), &[], 1, json!(false)),
        ("stale", corpus("stale-read.jsonl"), &[], 1, json!(false)),
        (
            "recorded",
            corpus("recorded-follower-read.jsonl"),
            &[],
            1,
            json!(false),
        ),
        (
            "recorded-legal",
            corpus("recorded-legal-with-unknowns.jsonl"),
            &[],
            0,
            json!(true),
        ),
        ("skew", skew, &[], 1, json!(false)),
        ("too-little", corpus("cut-off.jsonl"), &[], 2, json!("unknown")),
        (
            "out-of-time",
            too_hard(),
            &["--check-limit", "0.000001s"],
            2,
            json!("unknown"),
        ),
    ];
    for (name, text, more, code, valid) in cases {
        let (exit, run) = judged(dir.path(), name, &text, more);
        assert_eq!(exit, Some(code), "{name}");
        crate::schema::results(&run.join("results.json")).unwrap_or_else(|error| panic!("{name}: {error}"));
        let results: Value =
            serde_json::from_slice(&fs::read(run.join("results.json")).expect("read")).expect("JSON");
        assert_eq!(results["valid"], valid, "{name}");
        let read = workloads::Results::read(&run).unwrap_or_else(|error| panic!("{name}: {error:#}"));
        assert_eq!(results["analysis"]["operations"], read.operations(), "{name}");
        assert_eq!(read.anomaly().is_some(), code == 1, "{name}");
        assert_eq!(
            results["violation"].is_null(),
            results["analysis"]["valid"] != json!(false),
            "{name}"
        );
    }
}

#[test]
fn a_crash_after_a_power_failure_names_the_file_and_quotes_the_exception() {
    let dir = tempfile::tempdir().expect("a folder");
    let fault = json!({"fault": "power-failure", "target": "n2", "torn": false});
    let effect = json!({"processes": {"n2": {"process": "power-failure", "torn": false}}});
    let file = |path: &str| json!({"path": path, "lost": "file", "bytes": 9, "from_ns": -250_000_000, "to_ns": -250_000_000});
    let events = [
        json!({"event": "begin"}),
        json!({"event": "disk-loss", "node": "n2", "files": [file("banner"), file("meta/epoch")], "omitted": 0}),
        json!({"event": "applied", "id": 1, "fault": fault, "description": "n2", "effect": effect, "seen": [], "bit": true, "over": false, "took_ms": 0}),
        json!({"event": "undone", "id": 1, "fault": fault, "description": "n2", "seen": [], "healed": true}),
        json!({"event": "crashed", "node": "n2", "status": {"exited": 1}}),
    ];
    let log = dir.path().join("run/n2/node.log");
    fs::create_dir_all(log.parent().expect("a folder")).expect("created");
    let text = "2026-11-21T00:00:00.008Z INFO starting\nFileNotFoundError: meta/epoch\ngoodbye\n";
    fs::write(log, text).expect("written");
    let history = whole(&events.map(|event| nemesis("power-failure", event)), json!([]));
    let (exit, run) = judged(dir.path(), "run", &history, &[]);
    assert_eq!(exit, Some(1));
    crate::schema::history(&run.join("history.jsonl")).expect("as the schema says");
    crate::schema::results(&run.join("results.json")).expect("as the schema says");
    let read = |name: &str| fs::read_to_string(run.join(name)).expect("read");
    let results: Value = serde_json::from_str(&read("results.json")).expect("JSON");
    assert_eq!(results["diagnosis"]["cause"], "cannot-tell");
    assert_eq!(
        results["findings"][0]["lost_files"],
        json!(["meta/epoch", "banner"])
    );
    let page = read("report.html");
    let (verdict, rest) = page.split_once("</header>").expect("a verdict");
    assert!(!verdict.contains("Because"));
    assert!(verdict.contains("it logged: FileNotFoundError: meta/epoch") && !verdict.contains("banner"));
    for part in [
        "`banner` was written",
        "`meta/epoch` was written",
        "First errors",
        "Around its last rejoin",
    ] {
        assert!(rest.contains(part), "{part}");
    }
}

#[test]
fn verdict_proves_a_loss_with_a_lost_write_and_quotes_the_nodes_involved() {
    let dir = tempfile::tempdir().expect("a folder");
    let operation = |f: &str, key: &str, value: Value| {
        ["invoke", "ok"].map(|kind| {
            let mut event = client(
                kind,
                f,
                if (kind, f) == ("invoke", "get") {
                    Value::Null
                } else {
                    value.clone()
                },
            );
            event["key"] = key.into();
            event
        })
    };
    // The checker's counterexample is the stale read of `a`, whose write was not lost.
    let events = [
        &[nemesis(
            "standing",
            json!({"event": "standing", "node": "n1", "role": "leader", "term": 1}),
        )][..],
        &operation("set", "a", json!(1)),
        &operation("get", "a", Value::Null),
        &operation("get", "a", json!(1)),
        &operation("set", "b", json!(1)),
        &operation("set", "b", json!(2)),
        &[nemesis(
            "load-over",
            json!({"event": "load-over", "cut_short": null}),
        )],
        &operation("get", "b", json!(1)),
    ];
    for node in ["n1", "n2"] {
        let folder = dir.path().join("run").join(node);
        fs::create_dir_all(&folder).expect("created");
        let line = |(ms, text)| format!("2026-11-21T00:00:00.{ms:03}Z WARN {text} on {node}\n");
        fs::write(
            folder.join("node.log"),
            [(2, "earlier"), (11, "evicting"), (900, "later")]
                .map(line)
                .concat(),
        )
        .expect("written");
    }
    let header =
        json!({"ordeal": 1, "model": "kv", "nodes": ["n1", "n2"], "started": "2026-11-21T00:00:00Z"});
    let (_, run) = judged(dir.path(), "run", &lines(header, &events.concat()), &[]);
    let text = fs::read_to_string(run.join("summary.md")).expect("read");
    let parts = [
        "Lost 1 of 3",
        "set b 1",
        "set b 2",
        "- lost",
        "misses the write in line 2",
        "evicting on n1",
        "Signature:",
    ];
    assert!(
        parts
            .map(|part| text.find(part).unwrap_or_else(|| panic!("no {part} in {text}")))
            .is_sorted(),
        "{text}"
    );
    for part in ["earlier on", "later on", "on n2", "Explanation", "Cause:"] {
        assert!(!text.contains(part), "{part} in {text}");
    }
    crate::schema::results(&run.join("results.json")).expect("as the schema says");
    let results: Value =
        serde_json::from_slice(&fs::read(run.join("results.json")).expect("read")).expect("JSON");
    assert_eq!(results["diagnosis"]["cause"], "cannot-tell");
    assert!(
        results["proof"]
            .to_string()
            .contains("misses the write in line 2")
    );
}

/// The summary and exit code of a run with these events. Each node has logged one text at its start and one later.
fn summary_with_logs(events: &[Value], logs: [(&str, &str); 2]) -> (String, Option<i32>) {
    let dir = tempfile::tempdir().expect("a folder");
    for (node, (start, later)) in ["n1", "n2"].into_iter().zip(logs) {
        let folder = dir.path().join("run").join(node);
        fs::create_dir_all(&folder).expect("created");
        fs::write(folder.join("node.log"), [start, later].concat()).expect("written");
        let sizes = format!("0 {}\n3000000 {}\n", start.len(), start.len() + later.len());
        fs::write(folder.join("log-sizes.txt"), sizes).expect("written");
    }
    let history = whole(events, json!([])).replacen('{', r#"{"own_nodes":["n2"],"#, 1);
    let (exit, run) = judged(dir.path(), "run", &history, &[]);
    (fs::read_to_string(run.join("summary.md")).expect("read"), exit)
}

const DEAD_THREAD: &str =
    "Exception in thread Timer:\nTraceback (most recent call last):\n  File x\nOSError: down\n";

#[test]
fn verdict_quotes_new_errors_and_own_roles_first() {
    let wrong_read = [
        client("invoke", "get", Value::Null),
        client("ok", "get", Value::Null),
    ];
    let database = (
        "ERROR 1 overcommit\n",
        "ERROR 2 overcommit\nERROR disk\nERROR again\n",
    );
    let (text, _) = summary_with_logs(&wrong_read, [database, ("", DEAD_THREAD)]);
    let places = ["thread Timer: OSError: down", "ERROR disk"].map(|part| text.find(part).expect(&text));
    assert!(
        places.is_sorted() && !text.contains("overcommit") && !text.contains("ERROR again"),
        "{text}"
    );
}

#[test]
fn valid_run_mentions_an_uncaught_exception() {
    let (text, exit) = summary_with_logs(&[], [("", ""), ("", DEAD_THREAD)]);
    assert!(text.contains("n2 logged an uncaught exception"), "{text}");
    assert_eq!(exit, Some(0));
}

#[test]
fn no_recovery_quotes_the_stuck_node() {
    let stuck = json!({"event": "unresponsive", "node": "n1", "lasted_ms": 1, "why": "exit code 1"});
    let logs = [("waiting for a lock\n", ""), ("", "ERROR peer is slow\n")];
    let (text, _) = summary_with_logs(&[nemesis("probe", stuck)], logs);
    assert!(
        text.contains("waiting for a lock") && !text.contains("peer is slow"),
        "{text}"
    );
}

#[test]
fn recorded_histories_are_as_their_schema_says() {
    let dir = tempfile::tempdir().expect("a folder");
    let path = dir.path().join("history.jsonl");
    fs::write(&path, whole(&[], json!([]))).expect("written");
    crate::schema::history(&path).expect("as the schema says");
    for name in [
        "recorded-follower-read.jsonl",
        "recorded-ack-before-commit.jsonl",
        "recorded-cas-not-atomic.jsonl",
        "recorded-legal-with-unknowns.jsonl",
    ] {
        crate::schema::history(&Path::new(ROOT).join("checker/tests/corpus").join(name))
            .expect("as the schema says");
    }
}

#[test]
fn the_schemas_refuse_what_is_wrong() {
    let dir = tempfile::tempdir().expect("a folder");
    let (_, run) = judged(dir.path(), "valid", &whole(&[], json!([])), &[]);
    let good: Value =
        serde_json::from_slice(&fs::read(run.join("results.json")).expect("read")).expect("JSON");
    let validator = Validator::closed("results");
    assert_eq!(validator.check(&good, "good"), Ok(()));
    type Spoil = fn(&mut Value);
    let spoils: [Spoil; 5] = [
        |results| results["valid"] = json!("maybe"),
        |results| results["invented"] = json!(1),
        |results| results["conduct"]["done"]["load"]["get"] = json!("many"),
        |results| {
            results["analysis"]
                .as_object_mut()
                .expect("an object")
                .remove("model");
        },
        |results| results["conduct"]["crashes"] = json!([["n1"]]),
    ];
    for (spoil, number) in spoils.iter().zip(1..) {
        let mut bad = good.clone();
        spoil(&mut bad);
        assert!(
            validator.check(&bad, "bad").is_err(),
            "spoil {number} went unnoticed"
        );
    }
    let validator = Validator::closed("history-line");
    for bad in [
        json!({"ordeal": 2}),
        json!({"index": 0, "time": 0, "process": "somebody", "type": "ok", "f": "get"}),
        json!({"index": 0, "time": 0, "process": 1, "type": "done", "f": "get"}),
        json!({"index": 0, "time": 0, "process": "nemesis", "type": "info", "f": "kill", "value": {"event": "bite"}}),
    ] {
        assert!(validator.check(&bad, "bad").is_err(), "{bad}");
    }
}

#[test]
fn every_benchmark_bug_expects_causes_that_a_diagnosis_can_name() {
    let read = |name: &str| fs::read_to_string(Path::new(ROOT).join(name)).expect("read");
    let table = |name: &str| toml::from_str::<Value>(&read(name)).expect("TOML");
    let schema = crate::schema::published("results");
    let words = schema["$defs"]["diagnosis"]["properties"]["cause"]["enum"]
        .as_array()
        .expect("a list");
    // The words after this one are retired.
    let words = words
        .split_inclusive(|word| word == "cannot-tell")
        .next()
        .expect("some words");
    let manual = read("docs/reports.md");
    for word in words.iter().filter_map(Value::as_str) {
        assert!(
            manual.contains(&format!("| `{word}` |")),
            "docs/reports.md lacks {word}"
        );
    }
    let expected = table("ci/bugs/rows.toml");
    let rows = expected["row"].as_object().expect("a table").iter();
    let rows = rows.map(|(name, row)| (name.as_str(), &row["causes"]));
    let bugs = workloads::BUGS
        .iter()
        .map(|bug| (bug.name, &expected["planted"][bug.name]["causes"]));
    for (name, causes) in rows.chain(bugs) {
        let causes = causes
            .as_array()
            .unwrap_or_else(|| panic!("{name} has no causes"));
        assert!(
            causes.iter().all(|cause| words.contains(cause)),
            "{name}: {causes:?}"
        );
    }
}

/// The names of all fields that a schema knows.
fn fields(schema: &Value, into: &mut BTreeSet<String>) {
    if let Some(properties) = schema["properties"].as_object() {
        into.extend(properties.keys().cloned());
    }
    match schema {
        Value::Object(map) => map.values().for_each(|value| fields(value, into)),
        Value::Array(list) => list.iter().for_each(|value| fields(value, into)),
        _ => {}
    }
}

#[test]
fn every_field_has_its_line_in_the_docs() {
    for (name, page) in ["results", "history-line"].map(|name| (name, format!("reference/{name}-keys.md"))) {
        let text = fs::read_to_string(Path::new(ROOT).join("docs").join(&page)).expect("read");
        let mut names = BTreeSet::new();
        fields(&crate::schema::published(name), &mut names);
        assert!(names.len() > 30, "{name}: {names:?}");
        let missing: Vec<_> = names
            .iter()
            .filter(|field| {
                !text.contains(&format!("`{field}` |")) && !text.contains(&format!(".{field}` |"))
            })
            .collect();
        assert!(missing.is_empty(), "docs/{page} does not name {missing:?}");
    }
}
