//! End-to-end tests of client programs: every workload, the examples, and each way in which a program can misbehave.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value as Json;
use workloads::Workload;

use crate::leftovers::all_gone;
use crate::program::{folder, said, workloads};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Writes the file of a system whose nodes do nothing. `client` is its `[client]` table.
fn system(dir: &Path, within_s: u8, client: &str) -> PathBuf {
    let text = format!(
        r#"name = "mock"
           driver = "program"
           params.mocks = "{ROOT}/workloads/tests/mocks"
           node = {{ command = ["sleep", "600"], port = 1 }}
           ready.within_s = {within_s}
           [client]
           {client}"#
    );
    let path = dir.join("mock.toml");
    fs::write(&path, text).expect("written");
    path
}

fn faulty(dir: &Path, how: &str, when: &str, within_s: u8) -> PathBuf {
    let client = format!(
        r#"command = ["python3", "{{mocks}}/faulty_client.py", "{{here}}", "{how}", "{when}"]
           operations = ["get", "set", "setup"]"#
    );
    system(dir, within_s, &client)
}

fn sqlite(dir: &Path) -> PathBuf {
    let client = r#"command = ["python3", "{mocks}/sqlite_client.py", "{here}/db"]
        operations = ["get", "set", "cas", "delete", "append", "scan", "txn", "watch", "grant", "lock", "revoke", "setup", "leader"]
        idempotent = true"#;
    let path = system(dir, 60, client);
    let text = fs::read_to_string(&path).expect("read");
    fs::write(&path, format!("scans = \"snapshot\"\n{text}")).expect("written");
    path
}

/// A short run without faults that leaves no process behind. Returns its exit code, standard output and standard error.
fn run(dir: &Path, system: &Path, flags: &str) -> (Option<i32>, String, String) {
    let common = "run --nodes 1 --nemesis none --seed 1 --concurrency 3 --system";
    let mut command = workloads(dir);
    let output = command
        .args(common.split(' '))
        .arg(system)
        .args(flags.split(' '))
        .output();
    all_gone(dir);
    said(&output.expect("starts"))
}

const REGISTER: &str = "--workload register --ops 24 --keys 2 --time-limit 120s --rate 100";

/// Runs a few cases at a time, because each mostly waits.
fn for_each<T: Sync>(cases: &[T], test: impl Fn(&T) + Sync) {
    for batch in cases.chunks(4) {
        std::thread::scope(|scope| {
            for case in batch {
                scope.spawn(|| test(case));
            }
        });
    }
}

#[test]
fn processes_of_a_client_share_a_session_only_if_the_file_allows_it() {
    // Each process has a store of its own, so it sees exactly the writes of its own session.
    for (moves, concurrency, code) in [(false, 3, 2), (false, 2, 2), (true, 3, 1)] {
        let dir = folder();
        let client = format!(
            r#"command = ["python3", "{{mocks}}/private_client.py"]
               operations = ["get", "set"]
               move_sessions = {moves}"#
        );
        let flags = format!(
            "run --nodes 3 --concurrency {concurrency} --nemesis none --seed 1 --workload register --keys 1 --ops 90 \
             --rate 100 --time-limit 120s --consistency read-your-writes --system"
        );
        let output = workloads(dir.path())
            .args(flags.split(' '))
            .arg(system(dir.path(), 60, &client))
            .output();
        let (exit, out, errors) = said(&output.expect("starts"));
        assert_eq!(exit, Some(code), "{out}{errors}");
        assert_eq!(
            out.contains("no session got results from two nodes"),
            !moves,
            "{out}"
        );
    }
}

#[test]
fn final_reads_reach_every_node_although_a_session_moves() {
    let dir = folder();
    let flags = "run --nodes 3 --concurrency 2 --nemesis none --seed 1 --workload register --ops 120 --rate 100 \
                 --time-limit 120s --consistency read-your-writes";
    let output = workloads(dir.path()).args(flags.split(' ')).output();
    let (exit, out, errors) = said(&output.expect("starts"));
    assert_eq!(exit, Some(0), "{out}{errors}");
}

fn latest(dir: &Path, name: &str) -> String {
    fs::read_to_string(dir.join("store/latest").join(name)).expect(name)
}

/// The type and error of each completion of `f`.
fn completions(dir: &Path, f: &str) -> Vec<(String, String)> {
    let history = latest(dir, "history.jsonl");
    let events = history
        .lines()
        .map(|line| serde_json::from_str::<Json>(line).expect("JSON"));
    let text = |json: &Json| json.as_str().unwrap_or_default().to_owned();
    let completed = events.filter(|event| event["f"] == f && event["type"] != "invoke");
    completed
        .map(|event| (text(&event["type"]), text(&event["error"])))
        .collect()
}

#[test]
fn every_workload_runs_through_a_program() {
    let list = workloads::cli::list::text();
    let section = list
        .lines()
        .skip_while(|line| !line.starts_with("workloads,"))
        .skip(1);
    let names = section.map_while(|line| line.split_whitespace().next());
    // It has no fixed operations. `exercise.rs` runs it through a program.
    let names = names.filter(|name| *name != "exercise");
    let mut all: Vec<_> = names.map(|name| Workload::named(name).expect(name)).collect();
    assert!(all.len() >= 21, "{list}");
    // Membership changes do not go through clients.
    all.retain(|workload| !workload.is_about_members());
    // These need operations that a key-value store lacks. `services.rs` runs them through another program.
    all.retain(|workload| !["broker", "log", "unique-ids"].contains(&workload.name));
    for_each(&all, |workload| {
        let dir = folder();
        let flags = format!(
            "--workload {} --ops 600 --time-limit 120s --rate 1000 --timeout 30s",
            workload.name
        );
        let (code, out, errors) = run(dir.path(), &sqlite(dir.path()), &flags);
        assert_eq!(code, Some(0), "{}: {out}{errors}", workload.name);
        assert!(latest(dir.path(), "clients.log").contains("[n1 client 2] a client may print"));
    });
}

#[test]
fn a_program_that_loses_writes_is_invalid() {
    let dir = folder();
    let (code, out, errors) = run(dir.path(), &faulty(dir.path(), "", "", 60), REGISTER);
    assert_eq!(code, Some(1), "{out}{errors}");
}

#[test]
fn a_write_without_a_proper_response_is_indeterminate_and_the_program_is_restarted() {
    let cases = [
        ("crash", "30s", "exited with status 1: RuntimeError: out of luck"),
        (
            "print",
            "30s",
            "not a JSON object (logs belong on standard error): `connecting`",
        ),
        ("flood", "30s", "wrote a line of more than 16 MiB"),
        ("wrong-id", "30s", "with the wrong id"),
        ("hang", "200ms", "timeout"),
    ];
    for_each(&cases, |&(how, timeout, error)| {
        let dir = folder();
        let flags = format!("{REGISTER} --timeout {timeout}");
        let (code, out, errors) = run(dir.path(), &faulty(dir.path(), how, "set", 60), &flags);
        assert_eq!(code, Some(2), "{how}: {out}{errors}");
        let sets = completions(dir.path(), "set");
        let is_expected = |(kind, why): &(String, String)| kind == "info" && why.contains(error);
        assert!(
            !sets.is_empty() && sets.iter().all(is_expected),
            "{how}: {sets:?}"
        );
        let (kind, _) = completions(dir.path(), "get").pop().expect("a final read");
        assert_eq!(kind, "ok", "{how}: the restarted program reads");
        assert_eq!(
            errors.matches(error).count(),
            usize::from(how != "hang"),
            "{errors}"
        );
        assert!(latest(dir.path(), "clients.log").contains("ordeal: the client program"));
    });
}

#[test]
fn a_program_that_cannot_get_a_cluster_ready_gets_one_line() {
    let cases = [
        (
            "crash",
            "ready",
            60,
            "faulty_client.py` exited with status 1: RuntimeError: out of luck",
        ),
        ("wrong-id", "ready", 60, "with the wrong id"),
        ("flood", "ready", 4, "more than 16 MiB"),
        ("hang", "start", 1, "did not read its standard input within 1s"),
        ("hang", "ready", 4, "did not respond within 5s"),
        ("fail", "ready", 4, "not today"),
        ("fail", "setup", 4, "not today"),
    ];
    for_each(&cases, |&(how, when, within_s, expected)| {
        let dir = folder();
        let (code, out, errors) = run(dir.path(), &faulty(dir.path(), how, when, within_s), REGISTER);
        assert_eq!(code, Some(255), "{how} at {when}: {out}{errors}");
        assert!(
            errors.contains(expected) && errors.lines().count() == 1,
            "{errors}"
        );
    });
}

#[test]
fn a_missing_program_is_reported_before_any_node_starts() {
    let dir = folder();
    let file = system(
        dir.path(),
        60,
        "command = [\"./absent\"]\noperations = [\"get\", \"set\"]",
    );
    let (code, out, errors) = run(dir.path(), &file, REGISTER);
    assert_eq!((code, errors.lines().count()), (Some(255), 1), "{out}{errors}");
    assert!(
        errors.contains("client program of system mock cannot be started: ./absent"),
        "{errors}"
    );
    assert!(!dir.path().join("store").exists());
}

#[test]
fn a_workload_that_needs_an_unlisted_operation_is_refused() {
    let dir = folder();
    let (code, _, errors) = run(
        dir.path(),
        &faulty(dir.path(), "", "", 60),
        "--workload cas-register",
    );
    assert_eq!(code, Some(254), "{errors}");
    assert!(errors.contains("`cas` in `operations` of [client]"), "{errors}");
}

#[test]
fn the_log_of_a_flood_is_cut_off() {
    let dir = folder();
    let flags = format!("{REGISTER} --timeout 30s");
    run(dir.path(), &faulty(dir.path(), "flood-log", "setup", 60), &flags);
    let log = latest(dir.path(), "clients.log");
    assert!(
        log.len() < 17 << 20 && log.ends_with("the rest is discarded\n"),
        "{} bytes",
        log.len()
    );
    assert!(
        completions(dir.path(), "get")
            .iter()
            .any(|(kind, _)| kind == "ok")
    );
}

#[test]
fn placeholders_reach_the_program() {
    let dir = folder();
    let client = r#"command = ["sh", "-c", "echo $0 $WHERE >&2", "{node}/{nodes} {host} {port}"]
        env.WHERE = "{address} of {addresses}"
        operations = ["get", "set"]"#;
    let file = system(dir.path(), 1, client);
    let output = workloads(dir.path())
        .args(["doctor", "--nodes", "2"])
        .arg(file)
        .output();
    let (code, _, errors) = said(&output.expect("starts"));
    let [first, second] = [0, 1].map(nemesis::backend::lab::address_of);
    let expected = format!("exited with status 0: n1/2 {first} 1 {first}:1 of {first}:1,{second}:1;");
    assert!(code == Some(255) && errors.contains(&expected), "{errors}");
}

#[test]
fn program_can_name_the_nodes_of_a_role() {
    let dir = folder();
    let client = r#"command = ["sh", "-c", "echo $0 >&2", "{writer.members} {writer.first} {reader.nodes}"]
        operations = ["get", "set"]
        [role]
        writer = { nodes = "1", member = "{address}:9000" }
        reader = { nodes = "2-", clients = true }"#;
    let file = system(dir.path(), 1, client);
    let output = workloads(dir.path())
        .args(["doctor", "--nodes", "3"])
        .arg(file)
        .output();
    let (_, _, errors) = said(&output.expect("starts"));
    let first = nemesis::backend::lab::address_of(0);
    assert!(
        errors.contains(&format!("status 0: {first}:9000 {first} 2;")),
        "{errors}"
    );
}

#[test]
fn doctor_expects_no_value_from_a_write_that_failed() {
    let dir = folder();
    let program = "from ordeal_client import Client, Fail, serve\n\
                   class Refuses(Client):\n\
                   \tdef ready(self): return True\n\
                   \tdef get(self, key): return None\n\
                   \tdef set(self, key, value): raise Fail('read-only')\n\
                   serve(Refuses())";
    fs::write(dir.path().join("refuses.py"), program).expect("written");
    let client = r#"command = ["python3", "{here}/refuses.py"]
        operations = ["get", "set"]"#;
    let file = system(dir.path(), 10, client);
    let output = workloads(dir.path())
        .args(["doctor", "--nodes", "1"])
        .arg(file)
        .output();
    let (code, out, errors) = said(&output.expect("starts"));
    assert_eq!(code, Some(1), "{out}{errors}");
    assert!(
        out.contains("set to 1 did not succeed") && !out.contains("but 1 was written"),
        "{out}"
    );
}

/// The doctor finds nothing wrong with the example client that this file runs against kvnode.
fn passes_the_doctor(dir: &Path, system: &str) {
    let output = workloads(dir).args(["doctor", "--system", system]).output();
    let (code, out, errors) = said(&output.expect("starts"));
    assert_eq!(code, Some(0), "{out}{errors}");
    assert!(
        out.contains("mismatch, found 3") && out.contains("✓ leader"),
        "{out}"
    );
    all_gone(dir);
}

#[test]
fn the_python_example_passes_the_doctor() {
    passes_the_doctor(folder().path(), "clients/kvnode.toml");
}

#[test]
fn the_doctor_reports_a_program_whose_failed_write_takes_effect() {
    let dir = folder();
    let read = |name: &str| fs::read_to_string(format!("{ROOT}/clients/{name}")).expect(name);
    let careless = read("python/kvnode.py").replace("error, ConnectionRefusedError", "error, OSError");
    // Keep a duplicate of the socket open, so that the node cannot discard the request of a closed connection.
    let careless = careless.replace(
        "self.connection.close()",
        "kept.append(self.connection.sock and self.connection.sock.dup()); self.connection.close()",
    );
    let careless = careless.replacen("\nclass ", "\nkept = []\nclass ", 1);
    fs::write(dir.path().join("careless.py"), careless).expect("written");
    let file = dir.path().join("kvnode.toml");
    fs::write(
        &file,
        read("kvnode.toml").replace("\"{client}\"", "\"python3\", \"careless.py\""),
    )
    .expect("written");
    let output = workloads(dir.path()).arg("doctor").arg(file).output();
    let (code, out, errors) = said(&output.expect("starts"));
    assert_eq!(code, Some(1), "{out}{errors}");
    assert!(
        out.contains("[client] a write to a paused node was classified as fail, but it took effect"),
        "{out}"
    );
}

#[test]
#[ignore = "needs go"]
fn the_go_example_passes_the_doctor() {
    let dir = folder();
    let source = format!("{ROOT}/clients/go/kvnode.go");
    let built = Command::new("go")
        .args(["build", "-o", "go/kvnode", &source])
        .current_dir(&dir)
        .status();
    assert!(built.expect("go starts").success());
    let file = dir.path().join("kvnode.toml");
    fs::copy(format!("{ROOT}/clients/kvnode.toml"), &file).expect("copied");
    passes_the_doctor(dir.path(), &format!("{}:go", file.display()));
}
