//! Campaigns with `--on kubernetes`, against a mock kubectl whose pods are local processes. `ci/kubernetes` uses a real cluster.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::Deserialize;
use serde_json::Value;

use crate::patience::wait_until;
use crate::program::{folder, said, workloads};

const ON: &str = "--on kubernetes --image example.com/runner:1 --parallel 2 --linger 2m";
const QUIET: &str =
    "--nodes 1 --nemesis none --workload register --rate 100 --ops 150 --time-limit 60s --concurrency 4";
const STALE: &str = "--bug follower-read --nodes 3 --workload register --concurrency 6 --rate 200 --keys 2";

/// A mock cluster and a campaign's folder. Dropping it ends the pods.
struct Mock(tempfile::TempDir);

impl Mock {
    fn new() -> Self {
        let mock = Self(folder());
        for name in ["bin", "cluster"] {
            fs::create_dir(mock.path(name)).expect("made");
        }
        let kubectl = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks/kubectl_jobs.py");
        symlink(kubectl, mock.path("bin/kubectl")).expect("linked");
        symlink(env!("CARGO_BIN_EXE_workloads"), mock.path("bin/workloads")).expect("linked");
        // The python3 on PATH may be a slow wrapper, such as pyenv's.
        let python = Command::new("python3")
            .args(["-c", "import sys; print(sys.executable)"])
            .output();
        let (_, python, _) = said(&python.expect("python3 is installed"));
        symlink(python.trim(), mock.path("bin/python3")).expect("linked");
        mock
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn command(&self, line: &str) -> Command {
        let path = format!(
            "{}:{}",
            self.path("bin").display(),
            std::env::var("PATH").expect("set")
        );
        let mut command = workloads(self.0.path());
        command
            .args(line.split(' '))
            .args(ON.split(' '))
            .arg("--out")
            .arg(self.path("out"));
        command
            .env("PATH", path)
            .env("MOCK_CLUSTER", self.path("cluster"));
        command
    }

    fn run(&self, line: &str) -> (Option<i32>, String, String) {
        said(&self.command(line).output().expect("starts"))
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    /// The journal's entries.
    fn trials(&self) -> Vec<Value> {
        let journal = self.read("out/trials.jsonl");
        journal
            .lines()
            .skip(1)
            .filter_map(|line| serde_json::from_str(line).ok())
            .collect()
    }

    fn assert_no_job(&self) {
        assert!(!self.path("cluster/job.json").exists() && !self.path("out/job.json").exists());
    }
}

impl Drop for Mock {
    fn drop(&mut self) {
        let mut kubectl = Command::new(self.path("bin/kubectl"));
        let _ = kubectl
            .args(["delete", "job"])
            .env("MOCK_CLUSTER", self.path("cluster"))
            .status();
    }
}

/// A copy of a system file and its client program.
fn own_system(mock: &Mock) -> PathBuf {
    let clients = Path::new(env!("CARGO_MANIFEST_DIR")).join("../clients");
    fs::create_dir_all(mock.path("own/python")).expect("made");
    for name in ["kvnode.toml", "python/kvnode.py"] {
        fs::copy(clients.join(name), mock.path("own").join(name)).expect("copied");
    }
    mock.path("own/kvnode.toml")
}

#[test]
fn a_dry_run_needs_no_cluster_and_writes_nothing() {
    let mock = Mock::new();
    fs::remove_file(mock.path("bin/kubectl")).expect("removed");
    for (campaign, privileged) in [
        ("soak --runs 12 --system etcd", true),
        ("soak --runs 12 --nemesis partition,kill", false),
        ("soak --runs 12 --privilege none", false),
        ("hunt --system etcd --budget 1h", true),
        ("matrix --systems kvnode,nats --nemeses kill,power-failure", true),
    ] {
        let (code, out, errors) = mock.run(&format!("{campaign} --dry-run --namespace team"));
        assert_eq!(code, Some(0), "{errors}");
        let documents = yaml_serde::Deserializer::from_str(&out).map(Value::deserialize);
        let [job, secret] = &documents.collect::<Result<Vec<_>, _>>().expect("YAML")[..] else {
            panic!("{out}");
        };
        let (spec, pod) = (&job["spec"], &job["spec"]["template"]["spec"]);
        assert_eq!(
            (&spec["completionMode"], &spec["completions"]),
            (&"Indexed".into(), &2.into())
        );
        assert!(spec["activeDeadlineSeconds"].is_u64() && spec["ttlSecondsAfterFinished"].is_u64());
        assert_eq!(
            pod["containers"][0]["securityContext"]["privileged"] == true,
            privileged,
            "{campaign}"
        );
        assert_eq!(
            pod["volumes"][1]["projected"]["sources"][0]["secret"]["name"],
            secret["metadata"]["name"]
        );
        assert!(
            [job, secret]
                .iter()
                .all(|it| it["metadata"]["namespace"] == "team")
        );
    }
    assert!(!mock.path("out").exists());
}

#[test]
fn each_seed_counts_once_when_the_command_and_a_pod_are_killed() {
    let mock = Mock::new();
    let soak = format!("soak --runs 6 {QUIET} --system {}", own_system(&mock).display());
    let mut first = mock.command(&soak).stdout(Stdio::null()).spawn().expect("starts");
    wait_until(|| !mock.trials().is_empty(), || mock.read("cluster/pod-0-0/log"));
    first.kill().expect("killed");
    first.wait().expect("ended");
    // The pod dies with a result that nobody has collected.
    let waiting = mock.path("cluster/pod-0-0/outbox/000000002.json");
    wait_until(|| waiting.exists(), || mock.read("cluster/pod-0-0/log"));
    let pid = mock.read("cluster/pod-0-0/pid").trim().parse().expect("a pid");
    kill(Pid::from_raw(pid), Signal::SIGKILL).expect("killed");
    let (code, out, errors) = mock.run(&soak);
    assert_eq!(code, Some(0), "{out}{errors}");
    assert!(
        out.contains("reattaching") && out.contains("\n6 runs in "),
        "{out}"
    );
    let mut seeds: Vec<u64> = mock
        .trials()
        .iter()
        .filter_map(|trial| trial["seed"].as_u64())
        .collect();
    seeds.sort_unstable();
    assert_eq!(seeds, [1, 2, 3, 4, 5, 6]);
    assert!(
        mock.read("cluster/pod-0-1/log").contains("seed 5: "),
        "the replacement ran it"
    );
    assert_eq!(mock.read("cluster/submitted").lines().count(), 1);
    mock.assert_no_job();
}

#[test]
fn an_invalid_run_comes_back_whole_and_names_local_paths() {
    let mock = Mock::new();
    let system = mock.path("kvnode.toml");
    fs::write(&system, include_str!("../../../systems/kvnode.toml")).expect("written");
    let (code, out, errors) = mock.run(&format!(
        "soak --runs 20 --stop-on-first --no-reduce --nemesis none --time-limit 10s {STALE} --system {}",
        system.display()
    ));
    assert_eq!(code, Some(1), "{out}{errors}");
    assert!(
        mock.trials().len() < 20 && out.contains("runs not started"),
        "{out}"
    );
    for name in [
        "report.html",
        "history.jsonl",
        "plan.json",
        "results.json",
        "test.toml",
    ] {
        let text = mock.read(&format!("out/runs/latest/{name}"));
        assert!(!text.is_empty() && !text.contains("/cluster/pod-"), "{name}");
    }
    let test: toml::Value = toml::from_str(&mock.read("out/runs/latest/test.toml")).expect("TOML");
    assert_eq!(
        test["system"].as_str(),
        system.canonicalize().expect("there").to_str()
    );
    let analyzed = workloads(mock.0.path())
        .arg("analyze")
        .arg(mock.path("out/runs/latest"))
        .output();
    assert_eq!(analyzed.expect("starts").status.code(), Some(1));
    mock.assert_no_job();
}

#[test]
fn the_finding_of_a_hunt_in_a_pod_comes_back() {
    let mock = Mock::new();
    let hunt = format!("hunt --seed 7 --no-reduce --nemesis none {STALE}");
    let (code, out, errors) = mock.run(&hunt);
    assert_eq!(code, Some(1), "{out}{errors}");
    let found = mock.trials().pop().expect("a finding");
    let summary = mock.read(&format!("out/seed-{}/hunt.json", found["seed"]));
    let summary: Value = serde_json::from_str(&summary).expect("JSON");
    let report = Path::new(summary["finding"]["report"].as_str().expect("a path"));
    assert!(
        report.is_file() && !report.starts_with(mock.path("cluster")),
        "{report:?}"
    );
    mock.assert_no_job();
    assert_eq!(mock.run(&hunt).0, Some(1));
    assert_eq!(
        mock.read("cluster/submitted").lines().count(),
        1,
        "it is not repeated"
    );
}

#[test]
fn a_job_that_cannot_start_gets_one_line_and_is_deleted() {
    for (fault, flags, cause) in [
        (
            "forbidden",
            "--runs 2",
            "may not create pods/exec in namespace default",
        ),
        ("pull", "--runs 2", "cannot pull image"),
        ("pending", "--start-timeout 1s", "stays pending"),
        ("", "--system MISSING", "no-such-store is neither on PATH"),
        ("", "--cluster docker", "each pod starts its own lab"),
    ] {
        let mock = Mock::new();
        let text = include_str!("../../../docs/tutorial/notes.toml").replace("python3", "no-such-store");
        fs::write(mock.path("missing.toml"), text).expect("written");
        let flags = flags.replace("MISSING", &mock.path("missing.toml").to_string_lossy());
        let output = mock
            .command(&format!("soak {flags}"))
            .env("MOCK_FAULT", fault)
            .output();
        let (code, out, errors) = said(&output.expect("starts"));
        assert_eq!((code, errors.lines().count()), (Some(254), 1), "{out}{errors}");
        assert!(errors.contains(cause), "{errors}");
        mock.assert_no_job();
    }
}

#[test]
fn seeds_without_a_result_do_not_pass_and_are_run_by_the_next_command() {
    let mock = Mock::new();
    let soak = format!("soak --runs 2 {QUIET}");
    let (code, out, _) = said(
        &mock
            .command(&soak)
            .env("MOCK_FAULT", "deadline")
            .output()
            .expect("starts"),
    );
    assert_eq!(code, Some(255), "{out}");
    assert!(
        out.contains("2 without a verdict") && out.contains("past its deadline"),
        "{out}"
    );
    let (code, out, errors) = mock.run(&soak);
    assert_eq!(code, Some(0), "{out}{errors}");
    assert!(
        out.contains("\n2 runs in ") && !out.contains("without a verdict"),
        "{out}"
    );
}
