//! The workload `exercise` on SQLite, where a temporary table stands for data that a restart loses, and on small servers.

use std::fs;
use std::path::Path;

use crate::program::{folder, said, workloads};
use crate::schema;

const RUN: &str = "run --system s.toml --nemesis kill-all --ops 1 --timeout 50s --seed 1";

/// Writes a system whose dump is the `column` of each table, of which some are of this `kind`.
fn system(dir: &Path, kind: &str, column: &str) {
    let client = include_str!("../../../systems/sqlite_client.py").replace(
        r#"return dump(request["key"])"#,
        &format!(r#"return dict(db.execute("select name, {column} from (select * from sqlite_master union select * from sqlite_temp_master)"))"#),
    );
    let file = format!(
        r#"name = "s"
        driver = "embedded"
        client = {{ command = ["python3", "c.py", "{{data}}/db", "synchronous = off"], operations = ["request", "dump"] }}
        exercise = {{ sequences = 8, requests = ["CREATE {kind} TABLE {{key}} (a)", "SELECT {{number}}", "NONSENSE {{key}}"] }}"#
    );
    fs::write(dir.join("c.py"), client).expect("written");
    fs::write(dir.join("s.toml"), file).expect("written");
}

fn exits(dir: &Path, line: &str, code: i32) -> String {
    let output = workloads(dir).current_dir(dir).args(line.split(' ')).output();
    let (exit, out, errors) = said(&output.expect("starts"));
    assert_eq!(exit, Some(code), "{out}{errors}");
    out
}

#[test]
fn lost_table_is_shrunk_and_its_script_repeats_it() {
    let dir = folder();
    let (dir, signature) = (
        dir.path(),
        "Signature: state-differs needs kill at CREATE-TEMP-TABLE",
    );
    system(dir, "TEMP", "type");
    for line in [RUN, "analyze store/latest"] {
        let out = exits(dir, line, 1);
        assert!(
            out.contains(signature) && out.matches("CREATE TEMP").count() == 1,
            "{out}"
        );
    }
    assert_eq!(schema::history(&dir.join("store/latest/history.jsonl")), Ok(()));
    assert_eq!(schema::results(&dir.join("store/latest/results.json")), Ok(()));
    let results = fs::read(dir.join("store/latest/results.json")).expect("read");
    let results: serde_json::Value = serde_json::from_slice(&results).expect("JSON");
    assert_eq!(results["analysis"]["valid"], false);
    fs::copy(dir.join("store/latest/script-1.json"), dir.join("script.json")).expect("a script");
    let out = exits(
        dir,
        &format!("{RUN} --script script.json --known-bug state-differs=temporary"),
        0,
    );
    assert!(out.contains(signature), "{out}");
}

#[test]
fn pass_requires_a_stable_dump_that_changes() {
    for (kind, column, code, expected) in [
        ("", "type", 0, "Always refused (1 of 3 requests): NONSENSE"),
        ("NO", "type", 2, "the dump never changed"),
        ("", "random()", 2, "two dumps of the idle store differ"),
    ] {
        let dir = folder();
        system(dir.path(), kind, column);
        let out = exits(dir.path(), RUN, code);
        assert!(out.contains(expected), "{out}");
    }
}

#[test]
fn graceful_stop_lets_an_embedded_store_close() {
    let dir = folder();
    system(dir.path(), "", "type");
    let path = dir.path().join("c.py");
    let client = fs::read_to_string(&path).expect("read");
    fs::write(path, client + "    open(sys.argv[1], 'w').close()\n").expect("written");
    let out = exits(dir.path(), &RUN.replace("kill-all", "stop"), 1);
    assert!(out.contains("state-differs needs stop"), "{out}");
}

/// An HTTP server that keeps its keys in memory. `PATCH /KEY` stores a key, and `GET /KEY` finds it. If its third
/// argument is `once`, the server fails on every start after the first.
const SERVER: &str = r#"
import http.server, os, sys
if sys.argv[3] == "once":
    os.mkdir(sys.argv[2] + "/lock")
keys = set()
class Handler(http.server.BaseHTTPRequestHandler):
    def do_PATCH(self):
        keys.add(self.path)
        self.do_GET()
    def do_GET(self):
        self.send_response(200 if self.path in keys | {"/"} else 404)
        self.end_headers()
        self.wfile.write(b"1")
http.server.HTTPServer((sys.argv[1], 8000), Handler).serve_forever()
"#;

#[test]
fn http_store_is_checked_for_its_start_and_its_dump_requests() {
    for (mode, dump, code, expected) in [
        ("once", "/{key}", 1, "Signature: crash"),
        (
            "again",
            "/typo/{key}",
            2,
            "the dump request `keys` has never returned any data",
        ),
        (
            "again",
            "/{key}",
            1,
            "Signature: state-differs needs kill at PATCH",
        ),
    ] {
        let dir = folder();
        let file = format!(
            r#"name = "s"
            node = {{ program = "python3", command = ["{{program}}", "{{here}}/s.py", "{{address}}", "{{data}}", "{mode}"], port = 8000 }}
            ready.path = "/"
            exercise = {{ sequences = 3, settle = "20ms", requests = ["PATCH /{{key}}"], dump.requests.keys = "GET {dump}" }}"#
        );
        fs::write(dir.path().join("s.py"), SERVER).expect("written");
        fs::write(dir.path().join("s.toml"), file).expect("written");
        let out = exits(dir.path(), &format!("{RUN} --nodes 1"), code);
        assert!(out.contains(expected), "{out}");
    }
}

#[test]
fn script_without_faults_says_that_it_compared_nothing() {
    let dir = folder();
    system(dir.path(), "", "type");
    let script = r#"{"rounds": [{"faults": [], "sequences": [[{"name": "SELECT", "text": "SELECT 1"}]]}]}"#;
    fs::write(dir.path().join("script.json"), script).expect("written");
    let out = exits(dir.path(), &format!("{RUN} --script script.json"), 0);
    assert!(out.contains("No data was compared"), "{out}");
}

#[test]
fn request_that_is_always_indeterminate_prevents_a_pass() {
    let dir = folder();
    system(dir.path(), "", "type");
    let path = dir.path().join("c.py");
    let client = fs::read_to_string(&path).expect("read");
    fs::write(path, client.replace("raise Fail(", "raise RuntimeError(")).expect("written");
    let out = exits(dir.path(), RUN, 2);
    assert!(out.contains("every `NONSENSE` was indeterminate"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn crash_names_a_field_that_every_start_changes() {
    let dir = folder();
    system(dir.path(), "", "type");
    let path = dir.path().join("c.py");
    let client = fs::read_to_string(&path).expect("read");
    let boot = r#"return {"boot": globals().setdefault("BOOT", __import__("uuid").uuid4().hex)} | dict(db"#;
    fs::write(path, client.replace("return dict(db", boot)).expect("written");
    let mut command = workloads(dir.path());
    command
        .current_dir(&dir)
        .args(["crash", "--system=s.toml", "--seed=1"]);
    let (code, out, errors) = said(&command.output().expect("starts"));
    assert_eq!(code, Some(255), "{out}{errors}");
    assert!(errors.contains("add \"/boot\" to `ignore`"), "{errors}");
}

#[test]
#[ignore = "needs FUSE"]
fn known_power_failure_bug_does_not_hide_one_that_a_kill_shows() {
    let dir = folder();
    system(dir.path(), "{TEMP|}", "type");
    let mut command = workloads(dir.path());
    command
        .current_dir(&dir)
        .args(RUN.replace("kill-all", "power-failure").split(' '));
    command.arg("--known-bug=state-differs needs power-failure=no sync");
    let (code, out, errors) = said(&command.output().expect("starts"));
    assert!(
        code == Some(1) && out.contains("state-differs needs kill"),
        "{out}{errors}"
    );
}

#[test]
fn known_request_does_not_excuse_every_sequence_that_has_it() {
    let dir = folder();
    system(dir.path(), "TEMP", "type");
    let create = |kind: &str, key: u8| {
        let text = format!("CREATE TEMP {kind} {{prefix}}{key} AS SELECT 1");
        serde_json::json!({"name": kind, "text": text})
    };
    let kill = nemesis::FaultKind::Kill {
        target: nemesis::Target::All,
    };
    let script = serde_json::json!({"shrink": true, "rounds": [{
        "faults": [nemesis::FaultSpec::from(kill)],
        "sequences": [[create("TABLE", 1)], [create("TABLE", 1), create("VIEW", 2)]],
    }]});
    fs::write(dir.path().join("script.json"), script.to_string()).expect("written");
    let mut command = workloads(dir.path());
    command.current_dir(&dir).args(RUN.split(' '));
    command.args([
        "--script=script.json",
        "--known-bug=state-differs at TABLE=temporary",
    ]);
    let (code, out, errors) = said(&command.output().expect("starts"));
    assert!(code == Some(1) && out.contains("at VIEW"), "{out}{errors}");
}

/// A server whose nodes share a log of keys in the run's folder. Its last argument is what a node does wrong after a restart: it `skips` the
/// keys that were written meanwhile, `refuses` writes, or `hangs`.
const REPLICA: &str = r#"
import http.server, os, sys, time
address, data, bug = sys.argv[1:]
path = os.path.dirname(os.path.dirname(data)) + "/shared.log"
log = open(path, "ab", buffering=0)
news = open(path, "rb")
bug = bug if os.path.exists(data + "/keys") else ""
own = open(data + "/keys", "a+b", buffering=0)
own.seek(0)
keys = set(own.read().split())
if bug == "skips":
    news.read()
if bug == "hangs":
    time.sleep(1000)
class Handler(http.server.BaseHTTPRequestHandler):
    def do_PUT(self):
        if bug == "refuses":
            return self.reply(500, b"read-only")
        log.write(self.path.encode().ljust(32))
        self.do_GET()
    def do_GET(self):
        new = news.read()
        own.write(new)
        keys.update(new.split())
        self.reply(200 if self.path == "/" or self.path.encode() in keys else 404, b"1")
    def reply(self, status, body):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body)
    def log_message(self, *_):
        pass
http.server.HTTPServer((address, 8000), Handler).serve_forever()
"#;

const RUN_REPLICAS: &str = "run --system s.toml --nodes 2 --rate 100 --timeout 20s --seed 1";
/// The limit grows on a slow machine, with the time that the nodes take to start.
const SHORT_LIMIT: &str = "--recovery 1s..2s";

fn replicas(dir: &Path, bug: &str) {
    let file = format!(
        r#"name = "s"
        node = {{ program = "python3", command = ["{{program}}", "{{here}}/s.py", "{{address}}", "{{data}}", "{bug}"], port = 8000 }}
        ready.path = "/"
        exercise = {{ sequences = 3, settle = "20ms", requests = ["PUT /{{key}}"], dump.requests.keys = "GET /{{key}}" }}
        scenario.absence.steps = [{{ kill = "n2" }}, {{ await = "write", count = 30 }}, {{ heal = "n2" }}, {{ read = "all" }}, {{ audit = true }}]
        scenario.endless.steps = [{{ restart = "n2" }}, {{ await = "write", count = 1000000 }}]
        scenario.reads.steps = [{{ await = "read" }}]
        scenario.wipes.steps = [{{ fault = "wipe", at = "all" }}]"#
    );
    fs::write(dir.join("s.py"), REPLICA).expect("written");
    fs::write(dir.join("s.toml"), file).expect("written");
}

fn latest(dir: &Path, file: &str) -> String {
    fs::read_to_string(dir.join("store/latest").join(file)).expect(file)
}

#[test]
fn correct_replicas_pass_a_scenario_that_waits_for_writes() {
    let dir = folder();
    let dir = dir.path();
    replicas(dir, "none");
    exits(dir, &format!("{RUN_REPLICAS} --scenario absence"), 0);
    let history = latest(dir, "history.jsonl");
    assert_eq!(history.matches(r#""scenario":"absence""#).count(), 5);
    assert_eq!(schema::history(&dir.join("store/latest/history.jsonl")), Ok(()));
    let plan: serde_json::Value = serde_json::from_str(&latest(dir, "plan.json")).expect("JSON");
    assert_eq!(plan["steps"][0]["fault"]["name"], "absence");
}

#[test]
fn writes_that_a_replica_misses_in_a_scenario_are_found_and_repeated_by_the_script() {
    let dir = folder();
    let dir = dir.path();
    replicas(dir, "skips");
    let out = exits(
        dir,
        &format!("{RUN_REPLICAS} {SHORT_LIMIT} --scenario absence"),
        1,
    );
    assert!(
        out.contains("Replicas differ") && out.contains("[script absence]"),
        "{out}"
    );
    fs::copy(dir.join("store/latest/script-1.json"), dir.join("script.json")).expect("a script");
    let out = exits(
        dir,
        &format!("{RUN_REPLICAS} {SHORT_LIMIT} --script script.json"),
        1,
    );
    assert!(out.contains("Replicas differ"), "{out}");
}

#[test]
fn scenario_that_is_cut_short_is_unknown() {
    let dir = folder();
    replicas(dir.path(), "none");
    let out = exits(
        dir.path(),
        &format!("{RUN_REPLICAS} --scenario endless --time-limit 7s"),
        2,
    );
    assert!(
        out.contains("the load ended") || out.contains("the load has ended"),
        "{out}"
    );
}

#[test]
fn unfair_or_impossible_scenario_is_refused() {
    let dir = folder();
    replicas(dir.path(), "none");
    for (flags, expected) in [
        ("absence --except kill", "excludes `kill`"),
        ("wipes", "disks empty at once"),
        ("reads", "counts every request as a write"),
    ] {
        let mut command = workloads(dir.path());
        command
            .current_dir(&dir)
            .args(format!("{RUN_REPLICAS} --scenario {flags}").split(' '));
        let (code, _, errors) = said(&command.output().expect("starts"));
        assert!(code == Some(254) && errors.contains(expected), "{errors}");
    }
}

fn assert_stall_has_an_audit_and_a_control(bug: &str, signature: &str) {
    let dir = folder();
    let dir = dir.path();
    replicas(dir, bug);
    let out = exits(
        dir,
        &format!("{RUN_REPLICAS} {SHORT_LIMIT} --nemesis kill-all --ops 1"),
        1,
    );
    assert!(out.contains(signature), "{out}");
    assert!(latest(dir, "history.jsonl").contains(r#""event":"audit""#));
    assert_eq!(schema::history(&dir.join("store/latest/history.jsonl")), Ok(()));
    fs::remove_file(dir.join("store/latest/contrast.json")).expect("a control");
    let out = exits(dir, "analyze store/latest", 2);
    assert!(out.contains("no control run"), "{out}");
}

#[test]
fn node_that_hangs_at_its_start_fails_an_audit() {
    assert_stall_has_an_audit_and_a_control("hangs", "Signature: no-recovery at start");
}

#[test]
fn request_that_stays_refused_fails_an_audit() {
    assert_stall_has_an_audit_and_a_control("refuses", "Signature: no-recovery at PUT");
}
