//! The workload `exercise` on SQLite, where a temporary table stands for data that a restart loses.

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
