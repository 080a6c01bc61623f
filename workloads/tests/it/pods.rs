//! End-to-end tests of `--cluster kubernetes`, with a mock kubectl. `ci/kubernetes` tests a real cluster.

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value as Json, json};

use crate::patience::wait_until;
use crate::program::{folder, said, workloads};

const MOCK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks/kubectl_pods.py");
const SYSTEM: &str = r#"
name = "db"
[ready]
path = "/ready"
[operation.get]
path = "/get/{key}"
rules = [{ outcome = "ok", status = "200", value = "/value" }]
[operation.set]
path = "/set/{key}/{value}"
rules = [{ outcome = "ok", status = "200", present = ["/value"] }]
"#;
const PODS: &str = "--cluster kubernetes --namespace ns --selector app=db";
const LOAD: &str = "--workload register --rate 50 --concurrency 6 --seed 1";

struct Mock {
    _store: Killed,
    dir: tempfile::TempDir,
}

impl Mock {
    fn start(problem: &str) -> Self {
        let dir = folder();
        let write = |name: &str, text: &str| fs::write(dir.path().join(name), text).expect("written");
        write("s.toml", SYSTEM);
        write("problem", problem);
        write("calls", "");
        let mut python = Command::new("python3");
        python.args([MOCK, "store"]).env("MOCK", dir.path());
        python
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut store = python.spawn().expect("python3 runs");
        let ready = BufReader::new(store.stdout.take().expect("piped")).lines().next();
        let interpreter = ready.expect("the mock store starts").expect("a line");
        let script = format!("#!/bin/sh\nexec '{interpreter}' -S '{MOCK}' \"$@\"\n");
        write("kubectl", &script);
        let executable = PermissionsExt::from_mode(0o755);
        fs::set_permissions(dir.path().join("kubectl"), executable).expect("changed");
        let _store = Killed(store);
        Self { _store, dir }
    }

    fn workloads(&self, line: &str) -> Command {
        let dir = self.dir.path();
        let mut command = workloads(dir);
        command
            .args(line.split(' '))
            .arg("--system")
            .arg(dir.join("s.toml"));
        command.env(
            "PATH",
            format!("{}:{}", dir.display(), std::env::var("PATH").expect("set")),
        );
        command
            .env("MOCK", dir)
            .env("MOCK_RUNNER", env!("CARGO_BIN_EXE_workloads"));
        command.env("MOCK_VERSION", concat!(env!("CARGO_PKG_VERSION"), ", protocol 1"));
        command
    }

    fn run(&self, line: &str) -> (Option<i32>, String, String) {
        said(&self.workloads(line).output().expect("starts"))
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.dir.path().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    fn count(&self, folder: &str) -> usize {
        fs::read_dir(self.dir.path().join(folder))
            .expect("a folder")
            .count()
    }

    fn is_clean(&self) -> bool {
        self.count("rules") + self.count("runners") == 0
    }
}

/// A process that gets SIGKILL when this is dropped.
struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn bad_input_gets_one_line_and_leaves_nothing() {
    let (mock, confirmed) = (Mock::start(""), format!("{PODS} --yes"));
    for (problem, flags, expected) in [
        ("cluster", confirmed.as_str(), "no Kubernetes cluster"),
        ("rbac", &confirmed, "may not update pods/ephemeralcontainers"),
        ("image", &confirmed, "cannot pull image"),
        ("policy", &confirmed, "NetworkPolicy"),
        ("", PODS, "add --yes"),
        ("", &format!("{PODS}x --yes"), "no pod matches --selector app=dbx"),
        (
            "",
            &format!("{confirmed} --context other"),
            "no context \"other\"",
        ),
        (
            "",
            &format!("{confirmed} --container web"),
            "has the containers db",
        ),
        (
            "",
            &format!("{confirmed} --nemesis power-failure"),
            "pods do not support",
        ),
        ("", &format!("{confirmed} --nodes 5"), "remove --nodes 5"),
        ("", "--cluster kubernetes --selector app=db", "needs --namespace"),
        ("", "--cluster kubernetes --namespace ns --selector=", "is empty"),
        ("", "--cluster kubernetes --namespace ns", "--selector LABELS"),
        ("", "--namespace ns --selector app=db", "--cluster kubernetes"),
        ("", "--namespace ns", "--namespace needs --selector"),
    ] {
        fs::write(mock.dir.path().join("problem"), problem).expect("written");
        fs::write(mock.dir.path().join("calls"), "").expect("written");
        let (code, out, errors) = mock.run(&format!("run {LOAD} {flags}"));
        assert_eq!(
            (code, errors.lines().count()),
            (Some(254), 1),
            "{problem} {flags}: {errors}"
        );
        assert!(errors.contains(expected), "{problem} {flags}: {errors}");
        assert!(out.lines().count() <= 4, "only the pods are listed: {out}");
        assert!(mock.is_clean(), "{problem} {flags}");
        let calls = mock.read("calls");
        assert!(problem == "policy" || !calls.contains("replace"), "{calls}");
    }
}

#[test]
fn a_run_without_faults_needs_no_confirmation_and_its_verdict_is_local() {
    for (problem, expected) in [("", 0), ("stale", 1), ("registry", 0)] {
        let mock = Mock::start(problem);
        let (code, out, errors) = mock.run(&format!("run {LOAD} {PODS} --nemesis none --ops 80"));
        assert_eq!(code, Some(expected), "{out}{errors}");
        let first =
            "context mock, namespace ns, selector app=db\n  pod db-0 (127.0.0.2), container db, image db:1\n";
        assert!(out.starts_with(first), "{out}");
        assert!(mock.read("store/latest/report.html").contains("</html>"));
        let results: Json = serde_json::from_str(&mock.read("store/latest/results.json")).expect("JSON");
        let again = results["again"].as_str().expect("a command");
        let system = format!("--system {}/s.toml", mock.dir.path().display());
        assert!(
            again.contains(&system) && again.contains("--context mock"),
            "{again}"
        );
        assert!(results["settings"]["key prefix"].is_string(), "{results}");
        assert!(mock.is_clean() && !mock.read("calls").contains("replace"));
    }
}

#[test]
fn a_campaign_needs_yes_for_faults_and_runs_without_them() {
    let mock = Mock::start("");
    let (code, _, errors) = mock.run(&format!("soak {LOAD} {PODS} --runs 1"));
    assert!(code != Some(0) && errors.ends_with("add --yes\n"), "{errors}");
    let (code, out, errors) = mock.run(&format!("soak {LOAD} {PODS} --runs 1 --nemesis none --ops 80"));
    assert_eq!(code, Some(0), "{out}{errors}");
    assert!(mock.is_clean() && mock.read("calls").contains("attach ordeal-runner"));
}

/// Writes a plan whose faults start 300 ms apart, and returns its flag.
fn plan(mock: &Mock, length: &str, lasting: &str, faults: &[&str]) -> String {
    let step = |(number, fault): (usize, &&str)| {
        let at = 1000 + 300 * number;
        format!(r#"{{"at": "{at}ms", "fault": {fault}, "lasting": "{lasting}", "recovery": "0s"}}"#)
    };
    let steps: Vec<String> = faults.iter().enumerate().map(step).collect();
    let path = mock.dir.path().join("plan.json");
    let text = format!(
        r#"{{"seed": 1, "length": "{length}", "steps": [{}]}}"#,
        steps.join(",")
    );
    fs::write(&path, text).expect("written");
    format!("--plan {}", path.display())
}

const PARTITION: &str = r#"{"fault": "partition", "shape": "db-0/db-1,db-2"}"#;

#[test]
fn faults_and_clients_follow_a_pod_to_its_new_address() {
    let mock = Mock::start("");
    let delete = r#"{"fault": "action", "name": "delete-pod", "target": "db-0"}"#;
    let kill = r#"{"fault": "kill", "target": "db-0"}"#;
    let plan = plan(&mock, "12s", "200ms", &[delete, PARTITION, kill]);
    let (code, out, errors) = mock.run(&format!("run {LOAD} {PODS} --yes {plan}"));
    // A valid verdict needs final reads through every node, which would fail at the pod's old address.
    assert_eq!(code, Some(0), "{out}{errors}");
    assert!(
        mock.read("pods/db-0").contains("mock://127.0.0.5+"),
        "replaced, then killed"
    );
    assert_eq!(
        mock.read("store/latest/history.jsonl")
            .matches(r#""bit":true"#)
            .count(),
        3,
        "{out}"
    );
    assert!(
        mock.read("store/latest/db-1/node.log")
            .contains("the log of db-1")
    );
    assert!(mock.is_clean());
}

#[test]
fn deletion_is_refused_if_it_would_erase_the_data() {
    let mock = Mock::start("emptyDir");
    let delete = r#"{"fault": "action", "name": "delete-pod", "target": "db-0"}"#;
    for faults in ["--nemesis delete-pod", &plan(&mock, "6s", "200ms", &[delete])] {
        let (code, _, errors) = mock.run(&format!("run {LOAD} {PODS} --yes {faults}"));
        assert_eq!(code, Some(254), "{errors}");
        assert!(errors.contains("persistent volume"), "{errors}");
    }
}

#[test]
fn exit_code_2_is_a_crash_after_a_panic_and_not_after_a_failed_health_check() {
    for (problem, expected) in [("", 0), ("panic", 1)] {
        let mock = Mock::start(problem);
        let plan = plan(&mock, "6s", "3s", &[PARTITION]);
        let mut command = mock.workloads(&format!("run {LOAD} {PODS} --yes {plan}"));
        let run = command
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("starts");
        wait_until(|| mock.count("rules") == 3, || mock.read("calls"));
        let mut pod: Json = serde_json::from_str(&mock.read("pods/db-1")).expect("JSON");
        let status = &mut pod["status"]["containerStatuses"][0];
        status["lastState"] = json!({"terminated": {"containerID": status["containerID"], "exitCode": 2}});
        status["containerID"] = "mock://restarted".into();
        let aside = mock.dir.path().join("restarted");
        fs::write(&aside, pod.to_string()).expect("written");
        fs::rename(aside, mock.dir.path().join("pods/db-1")).expect("renamed");
        let (code, out, errors) = said(&run.wait_with_output().expect("exits"));
        assert_eq!(code, Some(expected), "{out}{errors}");
        let is_excused = out.contains("db-1 exited with exit code 2, which is allowed");
        assert_eq!(is_excused, expected == 0, "{out}{errors}");
    }
}

#[test]
fn the_roles_allow_both_protocols_of_exec_and_attach() {
    for (manifest, resource) in [
        (
            include_str!("../../deploy/kubernetes/rbac-jobs.yaml"),
            "pods/exec",
        ),
        (
            include_str!("../../deploy/kubernetes/rbac-pods.yaml"),
            "pods/attach",
        ),
    ] {
        let role = manifest.split("\n---\n").nth(1).expect("a Role");
        let role: Json = yaml_serde::from_str(role).expect("YAML");
        let mut rules = role["rules"].as_array().expect("rules").iter();
        let rule = rules
            .find(|rule| rule["resources"][0] == resource)
            .expect(resource);
        assert_eq!(rule["verbs"], json!(["get", "create"]), "{resource}");
    }
}

/// Starts a long run, and waits until its partition is active.
fn partitioned(mock: &Mock) -> Killed {
    let plan = plan(mock, "10m", "9m", &[PARTITION]);
    let mut command = mock.workloads(&format!("run {LOAD} {PODS} --yes {plan}"));
    let run = Killed(command.stdout(Stdio::null()).spawn().expect("starts"));
    wait_until(|| mock.count("rules") == 3, || mock.read("calls"));
    run
}

#[test]
fn ctrl_c_undoes_the_faults_and_still_gives_a_report() {
    let mock = Mock::start("");
    let mut run = partitioned(&mock);
    kill(Pid::from_raw(run.0.id() as i32), Signal::SIGINT).expect("sent");
    assert_eq!(run.0.wait().expect("exited").code(), Some(2));
    assert!(mock.is_clean() && mock.read("store/latest/report.html").contains("Ctrl-C"));
}

#[test]
fn nothing_outlives_a_killed_run() {
    let mock = Mock::start("");
    drop(partitioned(&mock));
    wait_until(|| mock.is_clean(), || mock.read("calls"));
}
