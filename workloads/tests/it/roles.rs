//! Background workers: restart policies, probes and the faults of roles; and members that rejoin.

use std::fs;
use std::path::Path;

use crate::program::{folder, said, workloads};
use crate::services::{expect, read, results};

/// Writes a template, with `old` replaced by `new` in its system file. Returns the flag that selects it.
fn template(dir: &Path, name: &str, old: &str, new: &str) -> String {
    let files = dir.join(name);
    expect(dir, &format!("init {name} {}", files.display()), 0);
    let path = files.join("system.toml");
    let text = fs::read_to_string(&path).unwrap();
    assert!(text.contains(old), "{old}");
    fs::write(&path, text.replace(old, new)).unwrap();
    format!("--system {}", path.display())
}

#[test]
#[ignore = "needs redis and FUSE"]
fn crash_does_not_accuse_workers_that_have_yet_to_run_a_job() {
    let dir = folder();
    let system = template(dir.path(), "jobs", "rate = 30", "rate = 45");
    let line = format!("crash {system} --scenario none --writes 40 --budget 20s");
    let (code, out, errors) = said(&workloads(dir.path()).args(line.split(' ')).output().unwrap());
    assert!(code == Some(2) && out.contains("Set `settle`"), "{out}{errors}");
}

#[test]
#[ignore = "needs redis"]
fn jobs_template_loses_jobs_only_in_its_lossy_variant() {
    let dir = folder();
    let dir = dir.path();
    // At the higher rate the workers are always busy, so every stop interrupts a job. The run has no `--time-limit`,
    // because each restart waits for the workers' backlog, which would not fit in a short run.
    let system = template(dir, "jobs", "rate = 30", "rate = 45");
    let faults = "--nemesis stop-n2,kill-redis,lost-reply-redis --seed 1";
    let out = expect(dir, &format!("run {system} {faults}"), 0);
    assert!(
        out.contains("its supervisor restarts it") && out.contains("replies to other nodes are lost"),
        "{out}"
    );
    results(dir);
    assert!(read(dir, "test.toml").contains("rate = 45.0"));

    let text = fs::read_to_string(dir.join("jobs/system.toml")).unwrap();
    fs::write(
        dir.join("jobs/system.toml"),
        text.replace("rule.py\"]", "rule.py\"]\nsettle = \"12s\""),
    )
    .unwrap();
    let out = expect(
        dir,
        &format!("run {system}:lossy --nemesis stop-worker --seed 1"),
        1,
    );
    assert!(out.contains("of the accepted jobs never ran"), "{out}");
    assert!(out.contains("Roles: redis on n1; worker on n2, n3"), "{out}");
}

#[test]
#[ignore = "needs redis"]
fn role_that_never_logs_its_ready_line_gives_no_verdict() {
    let dir = folder();
    let (old, new) = (
        "\"waiting for jobs\"\n\n[ready]",
        "\"serving\"\n\n[ready]\nwithin_s = 5",
    );
    let system = template(dir.path(), "jobs", old, new);
    let out = expect(dir.path(), &format!("run {system} --nemesis none"), 255);
    assert!(out.contains("no line that matches `serving`"), "{out}");
}

#[test]
#[ignore = "needs redis"]
fn doctor_reports_a_role_that_its_supervisor_keeps_restarting() {
    let dir = folder();
    let system = template(dir.path(), "jobs", "worker.py", "failing.py");
    let script = "import time\nprint('waiting for jobs', flush=True)\ntime.sleep(1)\nexit(3)";
    fs::write(dir.path().join("jobs/failing.py"), script).unwrap();
    let output = workloads(dir.path())
        .arg("doctor")
        .args(system.split(' '))
        .output()
        .unwrap();
    let (code, out, errors) = said(&output);
    assert!(
        code != Some(0) && out.contains("exited soon after its start (exit code 3)"),
        "{out}{errors}"
    );
}

#[test]
fn liveness_probe_gets_the_recovery_limit_by_default() {
    let role = r#"[role.sidecar]
nodes = "3"
command = ["sh", "-c", "echo started; exec sleep 1000"]
alive.shell = "test ! -s ../history.jsonl"
"#;
    let dir = folder();
    let system = template(dir.path(), "model", "[ready]", &format!("{role}[ready]"));
    let flags = "--nemesis none --rate 100 --concurrency 4 --time-limit 3s --recovery 1s..7s --seed 1";
    let out = expect(dir.path(), &format!("run {system} {flags}"), 1);
    assert!(out.contains("the liveness probe of n3 failed for 7"), "{out}");
}

#[test]
fn failing_liveness_probe_is_a_finding_unless_the_role_is_restarted() {
    // The probe succeeds until the runner has begun the history, and again after a restart.
    let role = r#"[role.sidecar]
nodes = "3"
command = ["sh", "-c", "echo started; exec sleep 1000"]
alive = { shell = "test ! -s ../history.jsonl || grep -q restarting node.log", within_s = 1 }
"#;
    let flags = "--nemesis none --rate 100 --concurrency 4 --time-limit 6s --seed 1";
    let dir = folder();
    let system = template(dir.path(), "model", "[ready]", &format!("{role}[ready]"));
    let system = format!("{system} {flags}");
    let out = expect(dir.path(), &format!("run {system}"), 1);
    assert!(out.contains("n3 runs, but has stopped working"), "{out}");
    results(dir.path());

    let dir = folder();
    let role = role.replace("\"3\"", "\"2\"");
    let system = template(
        dir.path(),
        "model",
        "[ready]",
        &format!("{role}restart = \"always\"\n[ready]"),
    );
    let out = expect(dir.path(), &format!("run {system} {flags}"), 0);
    assert!(
        out.contains("n2 exited, which is allowed because its supervisor"),
        "{out}"
    );
}

#[test]
#[ignore = "needs etcd"]
fn etcd_member_returns_as_a_new_one_after_a_wipe() {
    let dir = folder();
    let dir = dir.path();
    let plan = r#"{"seed": 1, "length": "4s", "steps": [
        {"at": "1s", "fault": {"fault": "wipe", "target": "n1"}, "lasting": "500ms", "recovery": "1s"}]}"#;
    let path = dir.join("plan.json");
    fs::write(&path, plan).unwrap();
    let flags = "--system etcd --nodes 3 --workload register --rate 100 --concurrency 6 --seed 1";
    let out = expect(dir, &format!("run {flags} --plan {}", path.display()), 0);
    assert!(out.contains("healed wipe n1"), "{out}");
    assert!(read(dir, "history.jsonl").contains("replaced: members are n1, n2, n3"));
}

#[test]
#[ignore = "needs redis"]
fn role_runs_as_its_user_and_dies_before_it_sees_the_trapped_reply() {
    let dir = folder();
    let dir = dir.path();
    let roles = r#"[role.caller]
nodes = "3"
user = "nobody"
command = ["python3", "-u", "{here}/caller.py", "{redis.first}"]
restart = "on-failure"
ready.log = "nobody got"

[role.worker]
nodes = "2""#;
    let system = template(dir, "jobs", "[role.worker]\nnodes = \"2-\"", roles);
    let script = "import itertools, os, pwd, socket, sys, time
redis = socket.create_connection((sys.argv[1], 6379))
for command in itertools.cycle(['PING', 'TIME']):
    redis.sendall(command.encode() + b'\\r\\n')
    redis.recv(999)
    print(pwd.getpwuid(os.getuid()).pw_name, 'got', command)
    time.sleep(0.02)";
    fs::write(dir.join("jobs/caller.py"), script).unwrap();
    let plan = r#"{"seed": 1, "length": "6s", "steps": [{"at": "500ms", "lasting": "100ms", "recovery": "0s", "fault":
        {"fault": "kill", "target": "trigger", "when": {"event": "exchange", "node": "caller", "with": "redis", "nth": 3}}}]}"#;
    let path = dir.join("exchange.json");
    fs::write(&path, plan).unwrap();
    let out = expect(dir, &format!("run {system} --plan {}", path.display()), 0);
    let (_, trapped) = out
        .split_once("n3 was about to receive n1's reply to ")
        .expect(&out);
    assert!(read(dir, "n3/exchanges.json").contains("\"TIME\""));
    let log = read(dir, "n3/node.log");
    let (killed, _) = log.rsplit_once(nemesis::os::node_log::RESTART_LINE).expect(&log);
    let previous = if trapped.starts_with("PING") {
        "TIME"
    } else {
        "PING"
    };
    assert!(killed.trim_end().ends_with(previous), "{out}\n{killed}");
}
