//! A run starts nothing outside its lab, reads its system file once, and does not hang on an extreme fault.

use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use serde_json::json;

use crate::pacing::{FRAGILE, fragile_with, run};
use crate::program::{folder, said, workloads};
use crate::triggers::plan;

#[test]
fn a_start_script_runs_only_as_a_node() {
    let dir = folder();
    let (script, ran) = (dir.path().join("start.sh"), dir.path().join("ran"));
    fs::write(
        &script,
        format!("#!/bin/sh\necho \"[$*] $ROLE\" >> {}\nexit 1\n", ran.display()),
    )
    .expect("written");
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).expect("allowed");
    let system = r#"
        name = "script"
        node = { command = ["{here}/start.sh"], env = { ROLE = "node" }, port = 8000 }
        ready.path = "/"
        operation.get = { path = "/{key}", rules = [{ outcome = "ok", value = "" }] }
        operation.set = { path = "/{key}/{value}", rules = [{ outcome = "ok" }] }
    "#;
    fs::write(dir.path().join("script.toml"), system).expect("written");
    let mut command = workloads(dir.path());
    command.args("run --workload register --nemesis none --system".split(' '));
    let (code, out, errors) = said(
        &command
            .arg(dir.path().join("script.toml"))
            .output()
            .expect("starts"),
    );
    assert_eq!(code, Some(255), "{out}{errors}");
    assert_eq!(fs::read_to_string(ran).expect("it ran"), "[] node\n");
}

#[test]
fn a_system_file_may_come_from_a_pipe() {
    let dir = folder();
    fragile_with(dir.path(), "");
    let text = fs::read(dir.path().join("fragile.toml")).expect("written");
    let piped = |line: &str| {
        let mut command = workloads(dir.path());
        command.args(line.split(' ')).args(["--system", "/dev/stdin"]);
        let command = command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.stderr(Stdio::piped()).spawn().expect("starts");
        child
            .stdin
            .take()
            .expect("piped")
            .write_all(&text)
            .expect("it reads");
        said(&child.wait_with_output().expect("it ends"))
    };
    let flags = "--workload register --nemesis none --concurrency 2 --rate 50 --ops 100 --time-limit 60s";
    for line in [&format!("run {flags}"), "doctor"] {
        let (_, out, errors) = piped(line);
        let has_run = out.contains("\nValid: ") || out.contains("✓ set on a dead node");
        assert!(has_run, "{line}: {out}{errors}");
    }
    let (_, _, errors) = piped(&format!("soak {flags}"));
    assert!(errors.contains("comes from a pipe"), "{errors}");
}

#[test]
fn a_disk_that_is_slow_by_a_day_ends_with_its_step_and_loses_no_power() {
    let dir = folder();
    let slow = |fsync| json!({"fault": "disk", "target": "n1", "disk": {"kind": "slow", "fsync": fsync}});
    let steps = plan(
        dir.path(),
        "8s",
        &[("1s", "1500ms", slow("23h")), ("4s", "1500ms", slow("24h"))],
    );
    // This mode acknowledges writes while its fsyncs wait.
    let run = run(dir.path(), &format!("{FRAGILE}:eager --rate 20 {steps}"), 0);
    let faults = run.results["conduct"]["faults"].as_array().expect("a list");
    let names: Vec<_> = faults.iter().map(|fault| &fault["description"]).collect();
    assert_eq!(
        names,
        ["disk n1: fsync 23h slower: n1", "disk n1: fsync 24h slower: n1"],
        "{}",
        run.out
    );
}
