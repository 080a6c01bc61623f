//! `workloads crash` on a cluster in its situations.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::program::{folder, workloads};
use crate::services::{expect, read};
use crate::storms::{SYSTEM, store};

/// Writes the Raft store with one change, and returns the start of a command that ends once a pass is possible.
fn crash(dir: &Path, system: &str, change: (&str, &str)) -> String {
    store(dir, system, change);
    format!(
        "crash --budget 10m --enough 30 --jobs 3 --system {}/system.toml",
        dir.display()
    )
}

fn results(dir: &Path) -> Value {
    serde_json::from_str(&read(dir, "crash.json")).unwrap()
}

fn situations(results: &Value) -> Vec<&str> {
    let all = results["by_situation"].as_array().unwrap();
    assert!(
        all.iter().all(|it| it["states_together"].as_u64() > Some(0)),
        "{results:#}"
    );
    all.iter().map(|it| it["situation"].as_str().unwrap()).collect()
}

#[test]
#[ignore = "needs FUSE"]
fn correct_cluster_passes_in_each_situation_and_its_files_show_the_snapshot_transfer() {
    let dir = folder();
    let dir = dir.path();
    expect(dir, &crash(dir, SYSTEM, ("", "")), 0);
    let results = results(dir);
    let situations = situations(&results);
    for name in ["load", "election", "snapshot", "catch-up", "restart"] {
        assert!(situations.contains(&name), "{name}: {results:#}");
    }
}

#[test]
#[ignore = "needs FUSE"]
fn node_that_cannot_start_between_two_calls_is_found_in_a_users_scenario_and_replays() {
    let dir = folder();
    let dir = dir.path();
    let system = format!("{SYSTEM}\n[scenario.busy]\nsteps = [{{ await = 'write', count = 400 }}]\n");
    // The first snapshot comes long after the situation `load`.
    let leftover = (
        "class Raft:\n",
        "SNAPSHOT_EVERY = 400\nassert not os.path.exists('snapshot.new'), 'a snapshot is half saved'\n\n\nclass Raft:\n",
    );
    let out = expect(
        dir,
        &format!("{} --scenario busy", crash(dir, &system, leftover)),
        1,
    );
    let results = results(dir);
    let finding = &results["findings"][0];
    let cause = finding["cause"].as_str().unwrap();
    assert!(cause.contains("(create `snapshot.new`) and call"), "{out}");
    assert!(cause.contains("(rename `snapshot` from snapshot.new)"), "{out}");
    assert!(out.contains("a snapshot is half saved"), "{out}");
    assert_eq!(finding["scene"]["situation"], "busy", "{out}");

    let replay = format!("crash --replay {}", finding["folder"].as_str().unwrap());
    expect(dir, &replay, 1);
    store(dir, &system, ("", ""));
    expect(dir, &replay, 0);
}

#[test]
#[ignore = "needs FUSE"]
fn cluster_that_never_syncs_loses_an_acknowledged_write() {
    let dir = folder();
    let dir = dir.path();
    let system = format!("{SYSTEM}\n[scenario.brief]\nsteps = [{{ await = 'write', count = 20 }}]\n");
    let line = crash(dir, &system, ("        os.fsync(file)\n", ""));
    let out = expect(dir, &format!("{line} --scenario brief"), 1);
    assert!(out.contains("lost-write needs power-failure"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn cluster_that_does_not_sync_one_operation_loses_it_in_a_trial_that_analyze_reads() {
    let dir = folder();
    let dir = dir.path();
    let system = format!("{SYSTEM}\n[scenario.brief]\nsteps = [{{ await = 'write', count = 60 }}]\n");
    // The command of a cas has three parts.
    let unsynced_cas = (
        "        os.fsync(file)\n",
        "        if name != 'log' or not any(len(it[2] or []) == 3 for it in records):\n            os.fsync(file)\n",
    );
    let out = expect(
        dir,
        &format!("{} --scenario brief", crash(dir, &system, unsynced_cas)),
        1,
    );
    assert!(out.contains("needs power-failure in log"), "{out}");
    let results = results(dir);
    expect(
        dir,
        &format!("analyze {}", results["findings"][0]["trial"].as_str().unwrap()),
        1,
    );
}

#[test]
#[ignore = "needs FUSE"]
fn node_that_dies_while_it_is_recorded_is_a_finding() {
    let dir = folder();
    let dir = dir.path();
    let dies = (
        "    def save_snapshot(self, index, term, data):\n",
        "    def save_snapshot(self, index, term, data):\n        os.abort()\n",
    );
    let out = expect(dir, &crash(dir, SYSTEM, dies), 1);
    assert!(
        out.contains("while the cluster was recorded") && out.contains("SIGABRT"),
        "{out}"
    );
    let page = read(dir, "report.html");
    assert!(page.contains("findings/1/trial/report.html"), "{page}");
}

#[test]
#[ignore = "needs FUSE"]
fn node_that_sleeps_before_it_opens_its_files_is_screened_after_that() {
    let dir = folder();
    let dir = dir.path();
    let system = format!("{SYSTEM}\n[scenario.busy]\nsteps = [{{ await = 'write', count = 250 }}]\n");
    let in_place = (
        "class Raft:\n",
        "__import__('time').sleep(0.5)\n\
         assert not os.path.exists('snapshot.new') or not os.path.getsize('snapshot.new'), 'half saved'\n\n\nclass Raft:\n",
    );
    let out = expect(
        dir,
        &format!("{} --scenario busy", crash(dir, &system, in_place)),
        1,
    );
    assert!(out.contains("half saved"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn cluster_with_a_weak_consistency_model_is_recorded_too() {
    let dir = folder();
    let dir = dir.path();
    let system =
        format!("consistency = 'eventual'\n{SYSTEM}\n[scenario.brief]\nsteps = [{{ await = 'write' }}]\n");
    expect(
        dir,
        &format!("{} --scenario brief", crash(dir, &system, ("", ""))),
        0,
    );
    assert_eq!(situations(&results(dir)), ["load", "brief"]);
}

#[test]
#[ignore = "needs FUSE"]
fn leftover_file_that_harms_only_the_next_snapshot_is_found() {
    let dir = folder();
    let dir = dir.path();
    let system = format!("{SYSTEM}\n[scenario.busy]\nsteps = [{{ await = 'write', count = 450 }}]\n");
    let save = "    def replace(self, name, records):\n";
    let exit = format!(
        "{save}        if name == 'snapshot' and os.path.exists('snapshot.new'):\n            os._exit(3)\n"
    );
    let out = expect(
        dir,
        &format!("{} --scenario busy", crash(dir, &system, (save, &exit))),
        1,
    );
    // If another node exits first, the window starts at a later call on that file.
    let window = regex_lite::Regex::new(r"between call \d+ \(\w+ `snapshot.new`[^)]*\) and call").unwrap();
    assert!(window.is_match(&out), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn cluster_that_cannot_read_a_torn_record_does_not_pass_although_its_log_is_short() {
    let dir = folder();
    let dir = dir.path();
    let system = format!("{SYSTEM}\n[scenario.brief]\nsteps = [{{ await = 'write', count = 100 }}]\n");
    let strict = (
        "except (FileNotFoundError, ValueError):",
        "except FileNotFoundError:",
    );
    let out = expect(
        dir,
        &format!("{} --scenario brief", crash(dir, &system, strict)),
        1,
    );
    assert!(out.contains("does-not-open needs torn-write in log"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn broker_that_forgets_its_messages_does_not_pass() {
    let dir = folder();
    let system = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks/broker/system.toml");
    let out = expect(dir.path(), &format!("crash --jobs 1 --system {system}"), 1);
    assert!(out.contains("lost"), "{out}");
}

#[test]
fn scenario_whose_states_cannot_be_restored_is_refused() {
    let dir = folder();
    let dir = dir.path();
    let system =
        format!("{SYSTEM}\n[scenario.outage]\nsteps = [{{ fault = 'power-failure' }}, {{ heal = 'all' }}]\n");
    let out = expect(
        dir,
        &format!("{} --scenario outage", crash(dir, &system, ("", ""))),
        254,
    );
    assert!(out.contains("remove this step"), "{out}");
}

const EXERCISE: &str = r#"
[exercise]
requests = ["PUT /kv/{key} {word}"]
dump.requests.data = "GET /dump"

[scenario.brief]
steps = [{ isolate = "leader", as = "old" }, { await = "write", count = 60, not_at = "old" }, { heal = "old" }]
"#;

#[test]
#[ignore = "needs FUSE"]
fn exercise_checks_the_dump_of_each_node_in_a_cluster() {
    let dir = folder();
    let dir = dir.path();
    let status = "        if path == \"/status\":\n";
    let dump = "        if path == '/dump':\n            self.respond(200, self.raft.data)\n        elif path == '/status':\n";
    let line = crash(dir, &format!("{SYSTEM}{EXERCISE}"), (status, dump));
    let line = format!("{line} --workload exercise --scenario brief");
    expect(dir, &line, 0);
    assert_eq!(situations(&results(dir)), ["load", "brief"]);

    let correct = std::fs::read_to_string(dir.join("kv.py")).unwrap();
    std::fs::write(dir.join("kv.py"), correct.replace("        os.fsync(file)\n", "")).unwrap();
    let out = expect(dir, &line, 1);
    assert!(
        out.contains("although these acknowledged requests made it"),
        "{out}"
    );
    let folder = &results(dir)["findings"][0]["folder"];
    expect(dir, &format!("crash --replay {}", folder.as_str().unwrap()), 1);
}

#[test]
#[ignore = "needs FUSE"]
fn exercise_cuts_the_power_after_each_request() {
    let dir = folder();
    let data = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data");
    let system = include_str!("../data/matrix.toml")
        .replace("{here}", data)
        .replace("\"durable\"", "\"durable unsynced-delete\"");
    let system = format!("{system}\n[scenario.busy]\nsteps = [{{ await = 'write', count = 400 }}]\n");
    let file = dir.path().join("system.toml");
    std::fs::write(&file, system).unwrap();
    let flags = "--workload exercise --scenario busy --enough 0 --stop-on-first --seed 1";
    let out = expect(
        dir.path(),
        &format!("crash --system {} {flags}", file.display()),
        1,
    );
    assert!(out.contains("GET /delete/"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn exercise_does_not_pass_if_a_replica_differs_after_the_recording() {
    let dir = folder();
    let dir = dir.path();
    let status = "        if path == \"/status\":\n";
    let dump = "        if path == '/dump':
            self.respond(200, {key: 'wrong' if self.raft.me == '3' else it for key, it in self.raft.data.items()})
        elif path == '/status':\n";
    let line = crash(dir, &format!("{SYSTEM}{EXERCISE}"), (status, dump));
    let out = expect(dir, &format!("{line} --workload exercise --scenario brief"), 2);
    assert!(out.contains("at one node and \"wrong\" at another"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn ctrl_c_during_a_trial_keeps_the_results() {
    let dir = folder();
    let dir = dir.path();
    // The store creates this file once it applies a write after a restart, which only a trial has.
    let mark = dir.join("restarted");
    let apply = "    def apply(self, key, value, *old):\n";
    let marking = format!(
        "{apply}        if RESTARTED:\n            open('{}', 'w').close()\n",
        mark.display()
    );
    let line = crash(dir, &format!("{SYSTEM}{EXERCISE}"), (apply, &marking));
    let source = std::fs::read_to_string(dir.join("kv.py")).unwrap();
    let source = source.replace(
        "class Raft:\n",
        "RESTARTED = os.path.exists('log')\n\n\nclass Raft:\n",
    );
    std::fs::write(dir.join("kv.py"), source).unwrap();

    let mut command = workloads(dir);
    command.args(line.split(' ')).args(["--scenario", "brief"]);
    let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap())
        .lines()
        .map(Result::unwrap);
    assert!(lines.any(|it| it.contains(" recorded ")));
    while !mark.exists() && child.try_wait().unwrap().is_none() {
        std::thread::sleep(std::time::Duration::from_millis(10));
    }
    kill(Pid::from_raw(child.id() as i32), Signal::SIGINT).unwrap();
    let rest = String::from_iter(lines);
    assert_eq!(child.wait().unwrap().code(), Some(2), "{rest}");
    assert!(read(dir, "crash.json").contains("interrupted"), "{rest}");
}
