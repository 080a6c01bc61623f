//! End-to-end tests of the command line: bad flags, nodes that do not start, signals and cleanup.

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::leftovers::all_gone;
use crate::program::{folder, said, workloads};

/// Asserts that the command exits with `code` and prints a one-line error that contains `expected`.
fn refused(dir: &Path, args: &[&str], code: i32, expected: &str) {
    let output = workloads(dir).args(args).output().expect("starts");
    let (status, _, errors) = said(&output);
    assert_eq!(status, Some(code), "{args:?}: {errors}");
    assert!(
        errors.contains(expected),
        "{args:?} should say {expected:?}: {errors}"
    );
    assert!(!errors.contains("panicked"), "{errors}");
}

#[test]
fn bad_arguments_are_254_and_name_what_was_wrong() {
    let dir = folder();
    let cases: [(&[&str], &str); 14] = [
        (&["--nonsense"], "--nonsense"),
        (&["run", "--rate", "0"], "above 0"),
        (&["run", "--rate", "many"], "above 0"),
        (&["run", "--time-limit", "30 parsecs"], "parsecs"),
        (&["run", "--nodes", "0"], "0 is not in"),
        (&["run", "--nemesis", "earthquake"], "unknown fault `earthquake`"),
        (&["run", "--nemesis", "kill,kill"], "named twice"),
        (&["run", "--system", "no-such.toml"], "no-such.toml"),
        (&["run", "--cluster", "docker", "--nodes", "3"], "has 5 nodes"),
        (
            &["run", "--cluster", "docker", "--bug", "follower-read"],
            "no planted bugs",
        ),
        (&["run", "--bug", "folower-read"], "did you mean `follower-read`?"),
        (&["run", "--bug", "elephant"], "`workloads list` names all"),
        (&["analyze", "nowhere"], "nowhere is not a run"),
        (&["frobnicate"], "frobnicate"),
    ];
    for (args, expected) in cases {
        refused(dir.path(), args, 254, expected);
    }
    assert!(!dir.path().join("store").exists(), "nothing was begun");
}

#[test]
fn what_the_system_said_is_said_once() {
    let dir = folder();
    let output = workloads(dir.path())
        .args(["run", "--system", "no-such.toml"])
        .output()
        .expect("starts");
    let (_, _, errors) = said(&output);
    assert_eq!(errors.matches("No such file").count(), 1, "{errors}");
    assert_eq!(errors.lines().count(), 1, "{errors}");
}

#[test]
fn a_reader_that_has_gone_is_no_failure() {
    let dir = folder();
    for (args, code) in [(&["list"][..], 0), (&["run", "--nonsense"], 254)] {
        let gone = || {
            let (reader, writer) = std::io::pipe().expect("a pipe");
            drop(reader);
            writer
        };
        let status = workloads(dir.path())
            .args(args)
            .stdout(gone())
            .stderr(gone())
            .status()
            .expect("starts");
        assert_eq!(status.code(), Some(code), "{args:?}");
    }
}

#[test]
fn help_and_list_succeed() {
    let dir = folder();
    for args in [&["--help"][..], &["run", "--help"], &["list"], &["--version"]] {
        let output = workloads(dir.path()).args(args).output().expect("starts");
        assert_eq!(output.status.code(), Some(0), "{args:?}");
        assert!(!output.stdout.is_empty(), "{args:?}");
    }
}

/// A system whose nodes run `script`, and must be ready within `within_s` seconds.
fn system(dir: &Path, script: &str, within_s: u32) -> PathBuf {
    let text = format!(
        r#"
name = "odd"
[node]
program = "sh"
command = ["{{program}}", "-c", {script:?}]
port = 8000
[ready]
path = "/"
within_s = {within_s}
[operation.get]
method = "GET"
path = "/"
rules = [{{ outcome = "ok", missing = true }}]
[operation.set]
method = "GET"
path = "/"
rules = []
[operation.cas]
method = "GET"
path = "/"
rules = []
"#
    );
    let path = dir.join("odd.toml");
    fs::write(&path, text).expect("written");
    path
}

#[test]
fn a_node_that_does_not_start_shows_its_last_words() {
    let dir = folder();
    let path = system(dir.path(), "echo the disk is on fire >&2; exit 3", 60);
    let path = path.to_str().expect("text");
    refused(
        dir.path(),
        &["run", "--system", path, "--nodes", "1", "--time-limit", "5"],
        255,
        "the disk is on fire",
    );
}

#[test]
fn a_node_that_never_serves_is_given_up() {
    let dir = folder();
    let path = system(dir.path(), "exec sleep 1000", 1);
    let path = path.to_str().expect("text");
    refused(
        dir.path(),
        &["run", "--system", path, "--nodes", "2", "--time-limit", "5"],
        255,
        "not ready within 1s at 10.99.0.1:8000: nothing is listening there; its log, ",
    );
}

/// A run under way, its output read line by line.
struct Run {
    child: Child,
    lines: std::io::Lines<BufReader<std::process::ChildStdout>>,
    seen: Vec<String>,
}

impl Run {
    fn start(dir: &Path, args: &[&str]) -> Run {
        let mut command = workloads(dir);
        let mut child = command.args(args).stdout(Stdio::piped()).spawn().expect("starts");
        let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        Run {
            child,
            lines,
            seen: Vec::new(),
        }
    }

    fn until(&mut self, needle: &str) {
        for line in self.lines.by_ref().map_while(Result::ok) {
            let found = line.contains(needle);
            self.seen.push(line);
            if found {
                return;
            }
        }
        panic!("never said {needle:?}:\n{}", self.seen.join("\n"));
    }

    fn end(mut self) -> (Option<i32>, String) {
        self.seen.extend(self.lines.by_ref().map_while(Result::ok));
        let status = self.child.wait().expect("waits");
        (status.code(), self.seen.join("\n"))
    }

    fn pid(&self) -> Pid {
        Pid::from_raw(i32::try_from(self.child.id()).expect("a pid"))
    }
}

const QUIET: [&str; 9] = [
    "run",
    "--nodes",
    "3",
    "--nemesis",
    "none",
    "--rate",
    "200",
    "--seed",
    "1",
];

#[test]
fn a_quiet_run_is_linearizable_and_can_be_judged_again() {
    let dir = folder();
    let run = Run::start(dir.path(), &[&QUIET[..], &["--time-limit", "4s"]].concat());
    let (code, seen) = run.end();
    assert_eq!(code, Some(0), "{seen}");
    assert!(seen.ends_with("Everything looks good! ヽ(‘ー`)ノ"), "{seen}");
    all_gone(dir.path());
    let latest = dir.path().join("store/latest");
    for file in [
        "history.jsonl",
        "results.json",
        "report.html",
        "over-time.svg",
        "junit.xml",
        "test.toml",
        "plan.json",
        "n1/node.log",
    ] {
        assert!(latest.join(file).is_file(), "{file}");
    }
    assert!(!dir.path().join("store/current").exists());
    let results: serde_json::Value =
        serde_json::from_slice(&fs::read(latest.join("results.json")).expect("read")).expect("JSON");
    assert_eq!(results["valid"], serde_json::json!(true));
    crate::schema::results(&latest.join("results.json")).expect("as its schema says");
    crate::schema::history(&latest.join("history.jsonl")).expect("as its schema says");

    fs::remove_file(latest.join("results.json")).expect("removed");
    let again = workloads(dir.path())
        .arg("analyze")
        .arg(&latest)
        .output()
        .expect("starts");
    assert_eq!(again.status.code(), Some(0), "{}", said(&again).1);
    assert!(latest.join("results.json").is_file());

    // With one read falsified, the same history is reported as invalid.
    let history = fs::read_to_string(latest.join("history.jsonl")).expect("read");
    let mut lied = false;
    let lie = history.lines().map(|line| {
        let mut event: serde_json::Value = serde_json::from_str(line).expect("JSON");
        if !lied && event["type"] == "ok" && event["f"] == "get" && event["value"].is_number() {
            event["value"] = 999_999.into();
            lied = true;
        }
        event.to_string() + "\n"
    });
    fs::write(latest.join("history.jsonl"), lie.collect::<String>()).expect("written");
    let (code, out, _) = said(
        &workloads(dir.path())
            .arg("analyze")
            .arg(&latest)
            .output()
            .expect("starts"),
    );
    assert_eq!(code, Some(1), "{out}");
    assert!(
        out.contains("999999") && out.trim_end().ends_with("Analysis invalid! (ﾉಥ益ಥ）ﾉ ┻━┻"),
        "{out}"
    );

    // A malformed history gets an error that names the line.
    let broken: String = history
        .lines()
        .take(5)
        .map(|line| format!("{line}\n"))
        .collect::<String>()
        + "{\"index\":4,\n";
    fs::write(latest.join("history.jsonl"), broken + &history).expect("written");
    let (code, _, errors) = said(
        &workloads(dir.path())
            .arg("analyze")
            .arg(&latest)
            .output()
            .expect("starts"),
    );
    assert_eq!(code, Some(254), "{errors}");
    assert!(
        errors.contains("history.jsonl") && errors.contains('6') && errors.lines().count() == 1,
        "{errors}"
    );
}

#[test]
fn ctrl_c_checks_what_there_is() {
    let dir = folder();
    let mut run = Run::start(dir.path(), &[&QUIET[..], &["--time-limit", "10m"]].concat());
    run.until("op/s");
    kill(run.pid(), Signal::SIGINT).expect("signalled");
    let (code, seen) = run.end();
    assert_eq!(code, Some(2), "cut short is no evidence: {seen}");
    assert!(
        seen.contains("cut short: Ctrl-C")
            && (seen.contains("No violation in") || seen.contains("The check was interrupted")),
        "{seen}"
    );
    assert!(dir.path().join("store/latest/report.html").is_file());
    all_gone(dir.path());
}

#[test]
fn ctrl_c_after_the_load_is_no_evidence_and_a_second_one_ends_at_once() {
    let dir = folder();
    // Many keys make the final reads take long.
    let many_keys = ["--time-limit", "3s", "--ops-per-key", "1"];
    let mut run = Run::start(dir.path(), &[&QUIET[..], &many_keys].concat());
    run.until("load over; healing");
    kill(run.pid(), Signal::SIGINT).expect("signalled");
    let (code, seen) = run.end();
    // Keys that missed their final read may have lost writes, so the verdict is unknown.
    assert_eq!(code, Some(2), "{seen}");
    assert!(seen.contains("cut short: Ctrl-C"), "{seen}");
    assert!(dir.path().join("store/latest/results.json").is_file());
    all_gone(dir.path());

    let mut run = Run::start(dir.path(), &[&QUIET[..], &["--time-limit", "10m"]].concat());
    run.until("op/s");
    kill(run.pid(), Signal::SIGINT).expect("signalled");
    run.until("again exits at once");
    kill(run.pid(), Signal::SIGINT).expect("signalled");
    let (code, seen) = run.end();
    // If the second signal arrives late, the run has already been checked.
    assert!(matches!(code, Some(255 | 2)), "{code:?}: {seen}");
    all_gone(dir.path());
}

#[test]
fn sigkill_leaves_nothing_running_and_a_history_that_can_be_judged() {
    let dir = folder();
    let mut run = Run::start(dir.path(), &[&QUIET[..], &["--time-limit", "10m"]].concat());
    run.until("op/s");
    kill(run.pid(), Signal::SIGKILL).expect("signalled");
    run.end();
    all_gone(dir.path());
    let current = dir.path().join("store/current");
    let (code, out, errors) = said(
        &workloads(dir.path())
            .arg("analyze")
            .arg(&current)
            .output()
            .expect("starts"),
    );
    assert_eq!(code, Some(2), "{out}{errors}");
    assert!(out.contains("was the runner killed?"), "{out}");
    // The next command finds that the leftover files have no owner.
    refused(dir.path(), &["status"], 255, "The last run was killed");
    refused(dir.path(), &["status"], 255, "no cluster is running");
}

#[test]
fn a_cluster_goes_up_serves_and_goes_down() {
    let dir = folder();
    let output = workloads(dir.path())
        .args(["up", "--nodes", "3"])
        .output()
        .expect("starts");
    let (code, out, errors) = said(&output);
    assert_eq!(code, Some(0), "{out}{errors}");
    let urls: Vec<&str> = out
        .lines()
        .filter_map(|line| line.split_once(" http://"))
        .map(|(_, host)| host)
        .collect();
    assert_eq!(urls.len(), 3, "{out}");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    runtime.block_on(async {
        let client = ordeal_cluster::Client::new(Duration::from_secs(10)).expect("a client");
        let address = |i: usize| urls[i].parse().expect("an address");
        let (status, _) = client
            .get(address(0), "/set?key=a&value=1")
            .await
            .expect("answers");
        assert_eq!(status, 200);
        let (status, body) = client.get(address(2), "/get?key=a").await.expect("answers");
        assert_eq!((status, body["value"].as_str()), (200, Some("1")));
    });
    refused(dir.path(), &["up"], 255, "running already");
    let (code, out, _) = said(&workloads(dir.path()).arg("status").output().expect("starts"));
    assert_eq!(code, Some(0));
    assert!(out.contains("leader") && out.contains(urls[0]), "{out}");
    let (code, out, errors) = said(&workloads(dir.path()).arg("down").output().expect("starts"));
    assert_eq!(code, Some(0), "{out}{errors}");
    all_gone(dir.path());
    refused(dir.path(), &["down"], 255, "no cluster is running");
}

#[test]
#[ignore = "needs FUSE"]
fn up_with_disks_allows_disk_faults() {
    let dir = folder();
    crate::services::expect(dir.path(), "up --nodes 1 --disks", 0);
    let nemesis = Path::new(env!("CARGO_BIN_EXE_workloads")).with_file_name("nemesis");
    let fault = std::process::Command::new(nemesis)
        .args(["disk", "n1", "slow", "--fsync-time", "50ms", "--cluster"])
        .arg(dir.path().join("store/current"))
        .output();
    crate::services::expect(dir.path(), "down", 0);
    let (code, out, errors) = said(&fault.expect("the workspace is built"));
    assert_eq!(code, Some(0), "{out}{errors}");
    all_gone(dir.path());
}

/// Both start before either can see the other running.
#[test]
fn of_two_clusters_that_come_up_at_once_one_does() {
    let dir = folder();
    let mut up = workloads(dir.path());
    up.args(["up", "--nodes", "1"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let both = [(); 2].map(|()| up.spawn().expect("starts"));
    let mut ended = both.map(|one| said(&one.wait_with_output().expect("ends")));
    ended.sort();
    let down = workloads(dir.path()).arg("down").output().expect("starts");
    assert_eq!([ended[0].0, ended[1].0], [Some(0), Some(255)], "{ended:?}");
    assert!(ended[1].2.contains("already"), "{ended:?}");
    assert_eq!(said(&down).0, Some(0), "{down:?}");
    all_gone(dir.path());
}

#[test]
fn a_port_in_use_is_named() {
    let dir = folder();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port().to_string();
    refused(
        dir.path(),
        &["up", "--nodes", "1", "--port", &port],
        255,
        &format!("port {port}"),
    );
}
