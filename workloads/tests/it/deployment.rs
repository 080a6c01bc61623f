//! Roles, shell commands, header rules and a file's own faults, on a small store with several processes.

use std::fs;
use std::path::{Path, PathBuf};

use nemesis::plan::FaultPlan;
use serde_json::json;

use crate::program::{folder, said, workloads};

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data");

/// Runs `system` with these flags. Returns the exit code, everything printed, and the run's folder.
fn run_file(dir: &Path, system: &Path, flags: &str) -> (Option<i32>, String, PathBuf) {
    let output = workloads(dir)
        // The space in this path tests that paths in shell commands are quoted.
        .env("ORDEAL_STORE", dir.join("the store"))
        .args("run --rate 50 --concurrency 6 --timeout 5s --seed 1 --system".split(' '))
        .arg(system)
        .args(flags.split(' '))
        .output()
        .expect("starts");
    let (code, out, errors) = said(&output);
    let latest = dir.join("the store/latest");
    (code, out + &errors, latest.canonicalize().unwrap_or(latest))
}

fn run(dir: &Path, flags: &str) -> (Option<i32>, String, PathBuf) {
    run_file(dir, &Path::new(DATA).join("roles.toml"), flags)
}

fn read(path: PathBuf) -> String {
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The flag that injects these faults one after the other, from the first second on.
fn plan(dir: &Path, length: &str, faults: &[serde_json::Value]) -> String {
    let step = |(second, fault)| json!({"at": format!("{second}s"), "fault": fault, "lasting": "200ms", "recovery": "0s"});
    let steps: Vec<_> = (1..).zip(faults).map(step).collect();
    let path = dir.join("plan.json");
    fs::write(
        &path,
        json!({"seed": 1, "length": length, "steps": steps}).to_string(),
    )
    .expect("written");
    format!("--plan {}", path.display())
}

#[test]
fn roles_are_started_and_actions_are_recorded_and_replayed() {
    let dir = folder();
    let flags = "--nodes 3 --workload cas-register --keys 2 --time-limit 4s";
    let (code, text, first) = run(dir.path(), &format!("{flags} --nemesis touch,note"));
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(
        read(first.join("n3/data/a.conf")),
        "2 8000 10.99.0.1:9000 n2:8000,n3:8000 10.99.0.2 2\n"
    );
    assert!(["n2", "n3"].contains(&read(first.join("n1/data/touched")).as_str()));
    let history = read(first.join("history.jsonl"));
    let has = |parts: &[&str]| {
        history
            .lines()
            .any(|line| parts.iter().all(|part| line.contains(part)))
    };
    assert!(
        has(&[r#""type":"ok","f":"cas""#, r#""node":"n3""#]),
        "no cas used its ETag"
    );
    assert!(
        !has(&[r#""type":"invoke""#, r#""node":"n1""#]),
        "n1 has no clients"
    );

    let saved = dir.path().join("saved.json");
    let mut plan = FaultPlan::from_json(&read(first.join("plan.json"))).expect("a plan");
    // A slow machine may not reach the later steps in time.
    let note = plan
        .steps
        .iter()
        .position(|step| step.fault.kind.action() == Some("note"));
    plan.steps.truncate(note.expect("a note was planned") + 1);
    fs::write(&saved, plan.to_json()).expect("written");
    let (code, text, again) = run(dir.path(), &format!("{flags} --plan {}", saved.display()));
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(
        read(again.join("notes")).lines().next(),
        read(first.join("notes")).lines().next()
    );
}

#[test]
fn an_action_that_never_succeeds_leaves_the_run_unknown() {
    let dir = folder();
    let (code, text, _) = run(
        dir.path(),
        "--nodes 2 --workload create --time-limit 6s --nemesis note,broken",
    );
    assert_eq!(code, Some(2), "{text}");
    assert!(
        text.contains("broken faults were planned, but none took effect"),
        "{text}"
    );
    assert!(
        text.contains("exit status: 3; last line of commands.log: no such command"),
        "{text}"
    );
    assert!(
        !text.contains("note faults") && text.contains("--arrivals burst:5"),
        "{text}"
    );
}

#[test]
fn faults_reach_every_process_and_the_exit_of_any_is_a_crash() {
    let dir = folder();
    let faults = [
        json!({"fault": "pause", "target": "n2"}),
        // The kill must reach the sidecar too. Otherwise it would keep its port, and the restarted sidecar would exit
        // with code 1.
        json!({"fault": "kill", "target": "n2"}),
        json!({"fault": "damage", "target": "n1", "damage": {"kind": "truncate", "bytes": 3}, "files": "*.blk"}),
        json!({"fault": "action", "name": "stop-sidecar", "target": "n2"}),
    ];
    let (code, text, run) = run(
        dir.path(),
        &format!("--nodes 2 {}", plan(dir.path(), "60s", &faults)),
    );
    assert_eq!(code, Some(1), "{text}");
    assert!(
        text.contains("n2 CRASHED: exit code 7") && !text.contains("NO effect"),
        "{text}"
    );
    let log = read(run.join("n2/node.log"));
    assert!(
        log.contains("gateway 8001 10.99.0.1:9000` exited with exit code 7"),
        "{log}"
    );
    assert_eq!(read(run.join("n1/data/a.blk")), "0123456");
    assert_eq!(
        read(run.join("n2/data/a.conf")).lines().count(),
        1,
        "before_start runs once"
    );
}

#[test]
#[ignore = "needs FUSE"]
fn what_before_start_wrote_survives_a_power_failure() {
    let dir = folder();
    let faults = [
        json!({"fault": "power-failure", "target": "n2"}),
        json!({"fault": "damage", "target": "n1", "damage": {"kind": "truncate", "bytes": 3}, "files": "*.blk"}),
        json!({"fault": "damage", "target": "n1", "damage": {"kind": "bit-flip", "bits": 1}, "files": "*.none"}),
    ];
    let flags = format!("--nodes 2 {}", plan(dir.path(), "8s", &faults));
    let (code, text, run) = run(dir.path(), &flags);
    assert_eq!(code, Some(2), "{text}");
    assert!(
        text.contains("no file with data in its data directory matches *.none"),
        "{text}"
    );
    assert!(read(run.join("n2/data/a.conf")).starts_with("1 8000 "));
    assert_eq!(read(run.join("n1/data/a.blk")), "0123456");
}

#[test]
fn what_cannot_start_is_refused_with_its_reason() {
    let dir = folder();
    let undefined = plan(
        dir.path(),
        "8s",
        &[json!({"fault": "action", "name": "vacuum", "target": "one"})],
    );
    let valid = read(Path::new(DATA).join("roles.toml")).replace("{here}", DATA);
    let system = dir.path().join("s.toml");
    for (from, to, flags, exit, expected) in [
        ("", "", "--nodes 1", 254, "use --nodes 2 or more"),
        ("", "", "--nodes 2 --nemesis nute", 254, "did you mean `note`?"),
        (
            "\"n2\"",
            "\"n3\"",
            "--nodes 2 --nemesis stop-sidecar",
            254,
            "targets n3",
        ),
        (
            "\"store\"\ntrunc",
            "\"leader\"\ntrunc",
            "--nodes 2 --nemesis cut",
            254,
            "add [leader]",
        ),
        (
            "",
            "",
            &format!("--nodes 2 {undefined}"),
            255,
            "define [fault.vacuum]",
        ),
        (
            "printf",
            "echo oops; false; printf",
            "--nodes 2 --nemesis none",
            255,
            "n1 | oops",
        ),
        (
            "\"store\", \"{port}\"",
            "\"store\", \"x\"",
            "--nodes 2 --nemesis kill-store",
            255,
            "node n1 exited before",
        ),
    ] {
        assert!(valid.contains(from), "{from}");
        fs::write(&system, valid.replacen(from, to, 1)).expect("written");
        let (code, text, _) = run_file(dir.path(), &system, flags);
        assert!(
            code == Some(exit) && text.contains(expected),
            "{flags}: {code:?}: {text}"
        );
    }
}

/// Runs a variant of `exits.toml` under these faults, and requires the exit code.
fn run_exits(dir: &Path, variant: &str, faults: &[serde_json::Value], code: i32) -> (String, PathBuf) {
    let system = Path::new(DATA).join(format!("exits.toml{variant}"));
    let flags = format!("--nodes 1 --workload register {}", plan(dir, "5s", faults));
    let (exit, text, run) = run_file(dir, &system, &flags);
    assert_eq!(exit, Some(code), "{text}");
    crate::schema::history(&run.join("history.jsonl")).expect("as the schema says");
    (text, run)
}

#[test]
fn timed_fault_starts_and_ends_during_an_action() {
    let dir = folder();
    let faults = [
        // Operations count from the first fault on, so a slow restart cannot leave the run with too few.
        json!({"fault": "pause", "target": "n1"}),
        json!({"fault": "action", "name": "outlast", "target": "n1"}),
        json!({"fault": "kill", "target": "n1"}),
    ];
    let (_, run) = run_exits(dir.path(), "", &faults, 0);
    let results: serde_json::Value = serde_json::from_str(&read(run.join("results.json"))).expect("JSON");
    let faults = &results["conduct"]["faults"];
    let seen = faults[1]["seen"].to_string();
    assert!(
        seen.contains("interrupted by kill n1") && seen.contains("connection lost"),
        "{faults}"
    );
    assert!(
        faults[1]["from_ns"].as_u64() < faults[2]["from_ns"].as_u64(),
        "{faults}"
    );
}

#[test]
fn crash_quotes_the_process_that_died() {
    let (text, _) = run_exits(
        folder().path(),
        ":locked",
        &[json!({"fault": "kill", "target": "n1"})],
        1,
    );
    assert!(
        text.contains("(exit code 1); last log line: stale lock file"),
        "{text}"
    );
}

#[test]
fn stop_that_needs_sigkill_is_reported_with_the_fault_that_it_delays() {
    let faults = ["stop", "pause"].map(|fault| json!({"fault": fault, "target": "n1"}));
    let (text, _) = run_exits(folder().path(), ":stubborn", &faults, 0);
    let late = "Late faults: 1 (the first because injecting `stop n1` delayed the start of `pause n1`";
    assert!(text.contains(late), "{text}");
    assert!(
        text.contains("Forced stops: 1 (") && text.contains("n1: it needed SIGKILL"),
        "{text}"
    );
}

#[test]
fn planned_fault_is_not_replaced_by_a_similar_one() {
    let pause = |pattern: &str| json!({"fault": "pause", "target": "n1", "when": {"event": "log", "pattern": pattern}});
    // Only Ordeal's own line between two processes has the second pattern.
    let faults = [
        pause("started"),
        pause("restarting"),
        json!({"fault": "kill", "target": "n1"}),
    ];
    let (text, _) = run_exits(folder().path(), "", &faults, 2);
    assert!(
        text.lines()
            .any(|line| line.contains("restarting") && line.contains("never completed")),
        "{text}"
    );
}
