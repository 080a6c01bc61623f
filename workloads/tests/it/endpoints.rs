//! End-to-end tests of `--endpoints`: runs against a cluster that the test has started.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value as Json;

use crate::patience::wait_until;
use crate::program::{folder, said, workloads};

const MOCK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks/running.py");
/// A system file without `[node]`.
const SYSTEM: &str = r#"
name = "running"
[ready]
path = "/ready"
[operation.get]
path = "/get/{key}"
rules = [{ outcome = "ok", status = "200", value = "/value" }]
[operation.set]
path = "/set/{key}/{value}"
rules = [{ outcome = "ok", status = "200", present = ["/value"] }]
"#;
const LOAD: &str = "--workload register --rate 100 --concurrency 6 --timeout 500ms --seed 1";

/// Nodes of `mocks/running.py`, which are killed with the test.
struct Mock {
    dir: tempfile::TempDir,
    nodes: usize,
}

impl Mock {
    /// Starts the nodes, and writes a system file with these of the fault commands.
    fn start(nodes: usize, commands: &[&str]) -> Self {
        let mock = Self { dir: folder(), nodes };
        mock.on_all("start");
        let line = |name: &&str| {
            let nodes = match *name {
                "cut" | "restore" | "reach" => "'{from}', '{to}'",
                _ => "'{node}'",
            };
            format!("{name} = ['python3', '-S', '{MOCK}', '{{here}}', '{name}', {nodes}]\n")
        };
        mock.set_commands(&commands.iter().map(line).collect::<String>());
        mock
    }

    fn set_commands(&self, lines: &str) {
        let text = format!("{SYSTEM}[external.commands]\n{lines}");
        fs::write(self.dir.path().join("s.toml"), text).expect("written");
    }

    fn on_all(&self, command: &str) {
        for node in 1..=self.nodes {
            let mut python = Command::new("python3");
            python.arg(MOCK).arg(self.dir.path());
            python.args([command, &format!("n{node}")]);
            let status = python.stdout(Stdio::null()).stderr(Stdio::null()).status();
            assert!(status.expect("python3 runs").success());
        }
    }

    fn endpoints(&self) -> String {
        let port = |node| fs::read_to_string(self.dir.path().join(format!("n{node}.port"))).expect("a port");
        let endpoints: Vec<String> = (1..=self.nodes)
            .map(|n| format!("localhost:{}", port(n)))
            .collect();
        endpoints.join(",")
    }

    fn workloads(&self, line: &str) -> Command {
        let mut command = workloads(self.dir.path());
        command
            .args(line.split(' '))
            .args(["--endpoints", &self.endpoints()]);
        command.arg("--system").arg(self.dir.path().join("s.toml"));
        command
    }

    fn run(&self, line: &str) -> (Option<i32>, String) {
        let (code, out, errors) = said(&self.workloads(line).output().expect("starts"));
        (code, out + &errors)
    }

    fn active_faults(&self) -> usize {
        fs::read_dir(self.dir.path().join("faults"))
            .expect("a folder")
            .count()
    }
}

impl Drop for Mock {
    fn drop(&mut self) {
        self.on_all("kill");
    }
}

fn results(dir: &Path) -> Json {
    serde_json::from_slice(&fs::read(dir.join("store/latest/results.json")).expect("results")).expect("JSON")
}

#[test]
fn bad_input_gets_one_line() {
    let mock = Mock::start(1, &["kill", "start"]);
    let (open, system) = (mock.endpoints(), mock.dir.path().join("s.toml"));
    // Connected but not listening: its port refuses connections, and no other test can take it.
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let connected = TcpStream::connect(listener.local_addr().expect("bound")).expect("connects");
    let closed = connected.local_addr().expect("bound");
    let refused = format!("cannot connect to endpoint {closed}: connection refused");
    for (line, expected) in [
        (format!("run --endpoints {open},{closed}"), refused.as_str()),
        (format!("soak --endpoints {closed}"), &refused),
        (format!("doctor --endpoints {closed}"), &refused),
        (format!("run --endpoints {open},{open}"), "twice"),
        (format!("run --endpoints http://{open}"), "without a scheme"),
        (format!("run --endpoints {open} --nodes 5"), "remove --nodes 5"),
        (
            format!("run --endpoints {open} --cluster lab"),
            "cannot be used with",
        ),
        (format!("run --endpoints {open} --bug no-fsync"), "remove --bug"),
        (
            format!("run --endpoints {open} --nemesis pause-one"),
            "add `pause` and `resume`",
        ),
        (
            format!("run --endpoints {open} --nemesis power-failure"),
            "need the lab",
        ),
        ("run".to_owned(), "add `command` to [node]"),
        ("doctor".to_owned(), "add `command` to [node]"),
        ("run --cluster compose".to_owned(), "--compose-file <FILE>"),
        ("run --services a".to_owned(), "--compose-file <FILE>"),
        (
            "run --compose-file none.yml".to_owned(),
            "needs --cluster compose",
        ),
        (
            "run --cluster compose --compose-file none.yml".to_owned(),
            "cannot read the compose file",
        ),
    ] {
        let mut command = workloads(mock.dir.path());
        command.args(line.split(' ')).arg("--system").arg(&system);
        let (code, _, errors) = said(&command.output().expect("starts"));
        assert_eq!((code, errors.lines().count()), (Some(254), 1), "{line}: {errors}");
        assert!(errors.contains(expected), "{line}: {errors}");
    }
    assert!(!mock.dir.path().join("store").exists());
}

#[test]
fn without_a_way_to_inject_faults_every_command_runs_without_them() {
    let mock = Mock::start(2, &[]);
    let (code, out) = mock.run(&format!("run {LOAD} --ops 80"));
    assert_eq!(code, Some(0), "{out}");
    assert!(
        out.contains("no faults are injected") && out.contains("without faults"),
        "{out}"
    );
    let again = results(mock.dir.path())["again"].to_string();
    assert!(
        again.contains(&format!("--endpoints {}", mock.endpoints())),
        "{again}"
    );

    // These repeat the same seed against the same data, so they are valid only if each run uses fresh keys.
    let load = format!("{LOAD} --ops 80 --runs 1");
    for line in [
        format!("soak {load}"),
        format!("matrix --workloads register {load}"),
        "doctor".to_owned(),
    ] {
        let (code, out) = mock.run(&line);
        assert_eq!(code, Some(0), "{line}: {out}");
    }
}

#[test]
fn the_users_commands_inject_faults_that_are_verified_and_undone() {
    let mock = Mock::start(
        2,
        &["kill", "start", "pause", "resume", "cut", "restore", "reach"],
    );
    let plan = mock.dir.path().join("plan.json");
    let steps = r#"{"seed":1,"length":"5s","steps":[
        {"at":"0.3s","fault":{"fault":"kill","target":"n1"},"lasting":"0.5s","recovery":"0.5s"},
        {"at":"1.3s","fault":{"fault":"partition","shape":"n1/n2"},"lasting":"0.5s","recovery":"0.5s"},
        {"at":"2.3s","fault":{"fault":"pause","target":"n2"},"lasting":"0.5s","recovery":"0.5s"}]}"#;
    fs::write(&plan, steps).expect("written");
    let (code, out) = mock.run(&format!("run {LOAD} --plan {}", plan.display()));
    assert_eq!((code, mock.active_faults()), (Some(0), 0), "{out}");
    let summary = fs::read_to_string(mock.dir.path().join("store/latest/summary.md")).expect("written");
    assert!(summary.contains("3 faults, 3 took effect"), "{summary}");
}

#[test]
fn a_command_that_does_nothing_is_no_evidence() {
    let mock = Mock::start(2, &[]);
    for (commands, fault, exit, expected) in [
        (
            "kill = ['true']\nstart = ['true']",
            "kill-n1",
            2,
            "still passes [ready]",
        ),
        (
            "pause = ['./missing']\nresume = ['./missing']",
            "pause-n1",
            2,
            "cannot run `./missing`",
        ),
        (
            "cut = ['true']\nrestore = ['true']\nreach = ['true']",
            "partition-n1",
            2,
            "none took effect",
        ),
        (
            "cut = ['true']\nrestore = ['true']\nreach = ['false']",
            "partition-n1",
            255,
            "before any fault",
        ),
    ] {
        mock.set_commands(commands);
        let (code, out) = mock.run(&format!("run {LOAD} --time-limit 2s --nemesis {fault}"));
        assert_eq!(code, Some(exit), "{out}");
        assert!(out.contains(expected) && !out.contains("cleanup failed"), "{out}");
    }
}

#[test]
fn faults_are_undone_when_the_run_is_interrupted_or_killed() {
    let mock = Mock::start(2, &["kill", "start", "pause", "resume"]);
    for (signal, fault) in [(Signal::SIGINT, "pause-n1"), (Signal::SIGKILL, "kill-n2")] {
        let mut command = mock.workloads(&format!("run {LOAD} --nemesis {fault} --fault-duration 20s"));
        let mut run = command.stdout(Stdio::null()).spawn().expect("starts");
        wait_until(|| mock.active_faults() > 0, || format!("no {fault}"));
        stop(&mut run, signal);
        assert!(signal == Signal::SIGKILL || mock.active_faults() == 0);
        wait_until(
            || mock.active_faults() == 0,
            || format!("{fault} survived {signal}"),
        );
    }
}

fn stop(child: &mut Child, signal: Signal) {
    kill(Pid::from_raw(child.id().cast_signed()), signal).expect("signalled");
    child.wait().expect("exits");
}

/// A kvnode from `workloads up`, which stops with the test.
struct Kvnode(Child, String);

impl Kvnode {
    fn start(dir: &Path) -> Self {
        let mut up = workloads(dir);
        up.args(["up", "--nodes", "1", "--foreground"]);
        let mut child = up.stdout(Stdio::piped()).spawn().expect("starts");
        let mut lines = BufReader::new(child.stdout.as_mut().expect("piped")).lines();
        let first = lines.next().expect("an address").expect("text");
        assert_eq!(lines.next().expect("ready").expect("text"), "ready");
        Self(child, first.trim_start_matches("n1 http://").to_owned())
    }

    fn request(&self, line: &str, body: &str) -> Json {
        let mut stream = TcpStream::connect(&self.1).expect("connects");
        let head = format!("{line} HTTP/1.0\r\nContent-Length: {}\r\n\r\n", body.len());
        stream.write_all((head + body).as_bytes()).expect("sent");
        let mut response = String::new();
        stream.read_to_string(&mut response).expect("a response");
        serde_json::from_str(response.split_once("\r\n\r\n").expect("a body").1).expect("JSON")
    }
}

impl Drop for Kvnode {
    fn drop(&mut self) {
        stop(&mut self.0, Signal::SIGTERM);
    }
}

#[test]
fn transactions_watches_and_retries_stay_within_the_prefix() {
    let (home, dir) = (folder(), folder());
    let kvnode = Kvnode::start(home.path());
    kvnode.request("POST /set", r#"{"key":"k0","value":"mine"}"#);
    // `retries` runs twice, to check that the second run does not reuse the request ids of the first.
    for workload in [
        "watch",
        "watch-delete",
        "list-append",
        "bank",
        "retries",
        "retries",
    ] {
        let mut command = workloads(dir.path());
        command.args(["run", "--endpoints", &kvnode.1, "--workload", workload]);
        command.args("--ops 400 --time-limit 60s --rate 200 --seed 1".split(' '));
        let (code, out, errors) = said(&command.output().expect("starts"));
        assert_eq!(code, Some(0), "{workload}: {out}{errors}");
    }
    let all = kvnode.request("GET /scan?limit=1000", "");
    let entries = all["entries"].as_array().unwrap_or_else(|| panic!("{all}"));
    let is_foreign = |entry: &&Json| !entry["key"].as_str().expect("a key").starts_with("ordeal");
    let foreign: Vec<_> = entries.iter().filter(is_foreign).map(|it| &it["value"]).collect();
    assert!(entries.len() > 30 && foreign == ["mine"], "{all}");
}
