//! Tests clusters of plain processes behind proxies, and the fallback to them.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::leftovers::all_gone;
use crate::program::{folder, said, workloads};
use crate::services::{expect, read, results};

/// Each node has a wrapper, and a daemon that has left its process group.
const CALLERS: &str = r#"
name = "callers"
ready = { path = "/address" }
operation.get = { path = "/address", rules = [{ outcome = "ok", missing = true }] }
operation.set = { path = "/address", rules = [{ outcome = "fail" }] }
[node]
command = ["sh", "-c", "(setsid tail -F {data}/none &); python3 MOCKS/callers.py {address}:{port} {members} {data}; exit"]
member = "{address}:{port}"
port = "700{index}"
loopback = true
"#;
const ON_LOCALHOST: (&str, &str) = ("[node]", "[node]\nlocalhost = true");
const ADVERTISED: (&str, &str) = ("= \"{address}:{port}", "= \"{advertise}:{advertise.port}");

/// Writes [`CALLERS`] with these changes, and returns the flags that select it.
fn callers(dir: &Path, changes: &[(&str, &str)]) -> String {
    let mut text = CALLERS.replace("MOCKS", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks"));
    for (old, new) in changes {
        assert!(text.contains(old), "{old}");
        text = text.replace(old, new);
    }
    fs::write(dir.join("callers.toml"), text).unwrap();
    format!("--nodes 3 --system {}/callers.toml", dir.display())
}

/// A cluster of `workloads up`, whose owner gets SIGKILL when this is dropped.
struct Up {
    owner: Child,
    hosts: Vec<String>,
    dir: tempfile::TempDir,
}

impl Up {
    fn start(changes: &[(&str, &str)]) -> Self {
        let dir = folder();
        let line = format!(
            "up --foreground --cluster loopback {}",
            callers(dir.path(), changes)
        );
        let owner = workloads(dir.path())
            .args(line.split(' '))
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut up = Self {
            owner,
            hosts: Vec::new(),
            dir,
        };
        let lines = BufReader::new(up.owner.stdout.as_mut().unwrap())
            .lines()
            .map(Result::unwrap);
        let lines = lines.take_while(|line| line != "ready");
        up.hosts = lines
            .filter_map(|line| Some(line.split_once("http://")?.1.to_owned()))
            .collect();
        assert_eq!(up.hosts.len(), 3);
        up
    }

    /// The body of a node's response. The node waits for `timeout` seconds for any call that it makes.
    fn get(&self, node: usize, path: &str, timeout: u32) -> io::Result<String> {
        let mut stream = TcpStream::connect(&self.hosts[node - 1])?;
        stream.write_all(format!("GET /{path} HTTP/1.0\r\nTimeout: {timeout}\r\n\r\n").as_bytes())?;
        Ok(io::read_to_string(stream)?
            .lines()
            .last()
            .unwrap_or_default()
            .to_owned())
    }

    fn assert_reaches(&self, node: usize, path: &str) {
        assert_eq!(
            self.get(node, path, 60).unwrap(),
            "reached",
            "n{node} calls {path}"
        );
    }

    /// Runs the `nemesis` command, and returns whether it succeeded, and its output.
    fn try_nemesis(&self, line: &str) -> (bool, String) {
        let program = Path::new(env!("CARGO_BIN_EXE_workloads")).with_file_name("nemesis");
        let mut command = Command::new(program);
        command
            .args(line.split(' '))
            .arg("--cluster")
            .arg(self.dir.path().join("store/current"));
        let (code, out, errors) = said(&command.output().unwrap());
        (code == Some(0), out + &errors)
    }

    fn nemesis(&self, line: &str) {
        let (has_succeeded, out) = self.try_nemesis(line);
        assert!(has_succeeded, "{line}: {out}");
    }
}

impl Drop for Up {
    fn drop(&mut self) {
        let _ = (self.owner.kill(), self.owner.wait());
    }
}

#[test]
fn faults_affect_only_their_links_with_each_kind_of_address() {
    for changes in [
        &[][..],
        &[ON_LOCALHOST],
        &[ADVERTISED],
        &[ON_LOCALHOST, ADVERTISED],
    ] {
        println!("{changes:?}");
        let up = Up::start(changes);
        up.assert_reaches(1, "2");
        up.nemesis("partition one n1");
        for (from, to) in [(1, "2"), (3, "1")] {
            assert_eq!(up.get(from, to, 1).unwrap(), "failed");
        }
        up.assert_reaches(2, "3");
        up.nemesis("heal");
        up.nemesis("links all all --delay 200ms");
        let started = Instant::now();
        up.assert_reaches(1, "2");
        assert!(started.elapsed() >= Duration::from_millis(400));
        for fault in [
            "links all all --loss 5%",
            "links all all --duplicate 5%",
            "power-failure n1",
        ] {
            let (has_succeeded, out) = up.try_nemesis(fault);
            assert!(!has_succeeded && out.contains("full lab"), "{fault}: {out}");
        }
    }
}

/// The proxy does not look up which node opened a connection while all links are healthy, so it must identify the
/// senders of existing connections when a partition begins.
#[test]
fn partition_holds_a_connection_that_was_opened_before_it() {
    let up = Up::start(&[ADVERTISED]);
    up.assert_reaches(1, "3");
    up.assert_reaches(1, "keep/2");
    up.nemesis("partition one n3");
    up.assert_reaches(1, "kept/2");
    up.nemesis("heal");
    up.assert_reaches(1, "keep/2");
    up.nemesis("partition one n1");
    assert_eq!(up.get(1, "kept/2", 1).unwrap(), "failed");
}

#[test]
fn partition_does_not_count_if_nodes_avoid_the_proxies() {
    let up = Up::start(&[ON_LOCALHOST]);
    let is_refuted = |reason: &str| {
        let (has_succeeded, out) = up.try_nemesis("partition one n1");
        up.nemesis("heal");
        !has_succeeded && out.contains(reason)
    };
    assert!(is_refuted("no node has connected to another"));
    up.assert_reaches(1, "2");
    assert!(!is_refuted(""));
    let real = up.get(2, "address", 1).unwrap();
    up.assert_reaches(1, &format!("to/{real}"));
    assert!(is_refuted(&format!("{real} bypasses")));
}

#[test]
fn partition_does_not_count_if_nodes_use_udp_or_unix_sockets() {
    let unix = format!("unix/callers-{}", std::process::id());
    for (path, reason) in [("udp", "listens for UDP"), (&unix, "has a Unix socket")] {
        let up = Up::start(&[ON_LOCALHOST]);
        up.assert_reaches(1, "2");
        up.assert_reaches(1, path);
        up.nemesis("partition one n1");
        up.nemesis("heal");
        up.assert_reaches(2, path);
        let (has_succeeded, out) = up.try_nemesis("partition one n1");
        assert!(!has_succeeded && out.contains(reason), "{out}");
    }
}

#[test]
fn program_on_a_dead_nodes_port_gets_no_connection() {
    let up = Up::start(&[ON_LOCALHOST]);
    let real = up.get(1, "address", 1).unwrap();
    up.nemesis("kill n1");
    let stranger = TcpListener::bind(real).unwrap();
    assert_eq!(up.get(2, "1", 2).unwrap(), "failed");
    stranger.set_nonblocking(true).unwrap();
    assert_eq!(stranger.accept().unwrap_err().kind(), io::ErrorKind::WouldBlock);
}

#[test]
fn signals_leave_no_process_even_if_a_node_is_paused() {
    use nix::sys::signal::{Signal, kill};
    // Depth 0 is the user's process, 1 the reaper, and 2 the runner.
    for (signal, depth) in [
        (Signal::SIGINT, 0),
        (Signal::SIGKILL, 0),
        (Signal::SIGKILL, 1),
        (Signal::SIGKILL, 2),
    ] {
        println!("{signal} at depth {depth}");
        let up = Up::start(&[ON_LOCALHOST]);
        up.nemesis("pause n1");
        let child_of = |parent: String| {
            let entries = fs::read_dir("/proc").unwrap().flatten();
            let status =
                |entry: &fs::DirEntry| fs::read_to_string(entry.path().join("status")).unwrap_or_default();
            let mut children = entries.filter(|entry| status(entry).contains(&format!("PPid:\t{parent}\n")));
            children.next().unwrap().file_name().into_string().unwrap()
        };
        let pid = (0..depth).fold(up.owner.id().to_string(), |pid, _| child_of(pid));
        kill(nix::unistd::Pid::from_raw(pid.parse().unwrap()), signal).unwrap();
        all_gone(up.dir.path());
    }
}

/// Runs `workloads` where it cannot create a network namespace. It has no network, so nodes may listen anywhere.
fn without_namespaces(dir: &Path, variables: &str, line: &str, code: i32) -> String {
    let script =
        format!("ip link set lo up && echo 0 >/proc/sys/user/max_net_namespaces && {variables} exec \"$@\"");
    let mut command = Command::new("unshare");
    command.args([
        "--map-root-user",
        "--net",
        "sh",
        "-c",
        &script,
        "-",
        env!("CARGO_BIN_EXE_workloads"),
    ]);
    command
        .args(line.split(' '))
        .current_dir(dir)
        .env_remove("ORDEAL_REQUIRE_LAB");
    let (exit, out, errors) = said(&command.output().unwrap());
    assert_eq!(exit, Some(code), "{line}: {out}{errors}");
    out + &errors
}

#[test]
#[ignore = "needs iptables"]
fn fit_system_falls_back_and_says_what_it_did_not_test() {
    let dir = folder();
    let dir = dir.path();
    expect(dir, &format!("init raft {}", dir.display()), 0);
    without_namespaces(dir, "", "doctor system.toml", 0);
    let run = "run --system system.toml --concurrency 6 --rate 50 --seed 1";
    let out = without_namespaces(
        dir,
        "",
        &format!("{run} --nemesis partition-leader,kill-leader --time-limit 14s"),
        0,
    );
    assert!(
        out.contains("did not test power failures") && out.contains("sudo sysctl"),
        "{out}"
    );
    assert!(results(dir).to_string().contains("did not test power failures"));
    assert!(read(dir, "test.toml").contains("--cluster loopback"));

    for fault in ["power-failure", "loss", "kill-at-save"] {
        let out = without_namespaces(dir, "", &format!("{run} --nemesis {fault}"), 254);
        assert!(
            out.contains("cannot inject") && out.contains("sudo sysctl"),
            "{out}"
        );
    }
    without_namespaces(dir, "", &format!("{run} --cluster lab"), 255);
    without_namespaces(dir, "ORDEAL_REQUIRE_LAB=1", run, 255);
}

#[test]
#[ignore = "needs iptables"]
fn unfit_systems_are_refused_without_namespaces() {
    for (change, code, expected) in [
        (
            ("loopback = true", ""),
            255,
            "=15000. Or, to test plain processes with fewer faults, set `loopback = true`",
        ),
        (("py {address}", "py 0.0.0.0"), 254, "replace 0.0.0.0"),
        (("py {address}", "py "), 255, "must listen on exactly"),
        (
            ("py {address}:{port}", "py :600{index}"),
            255,
            "which other machines may reach",
        ),
    ] {
        let dir = folder();
        let line = format!("run --workload register {}", callers(dir.path(), &[change]));
        let out = without_namespaces(dir.path(), "", &line, code);
        assert!(out.contains(expected), "{out}");
        all_gone(dir.path());
    }
}

#[test]
#[ignore = "needs iptables and TUN"]
fn finding_is_replayed_only_on_its_own_kind_of_cluster() {
    for (cluster, code, expected) in [("loopback", 1, "REPRODUCED"), ("lab", 2, "could not be tested")] {
        let dir = folder();
        let lossy = callers(dir.path(), &[ON_LOCALHOST, ("\"fail\"", "\"ok\"")]);
        let flags = "--workload register --rate 50 --concurrency 3 --nemesis none --time-limit 3s --seed 1";
        expect(dir.path(), &format!("run {lossy} {flags} --cluster {cluster}"), 1);
        let out = without_namespaces(dir.path(), "", "replay store/latest --quick", code);
        assert!(out.contains(expected), "{out}");
    }
}

const HASHED: &str = concat!(
    "run --cluster loopback --concurrency 3 --seed 1 --system ",
    env!("CARGO_MANIFEST_DIR"),
    "/tests/mocks/hashed.toml"
);

#[test]
fn nodes_get_different_addresses_only_for_link_faults_and_a_control_rules_them_out() {
    let dir = folder();
    let dir = dir.path();
    expect(dir, &format!("{HASHED} --nemesis none --ops 100"), 0);
    assert!(!read(dir, "history.jsonl").contains("different-addresses"));
    let out = expect(
        dir,
        &format!("{HASHED} --nemesis partition-one --time-limit 10s"),
        2,
    );
    assert!(out.contains("{advertise}"), "{out}");
    assert!(results(dir)["reasons"].to_string().contains("addresses-changed"));
}

#[test]
fn nodes_that_hide_their_sockets_get_a_verdict_or_the_reason() {
    let dir = folder();
    let run = |flags: &str, code: i32| {
        let mut command = Command::new("setpriv");
        // Root can read the nodes' `/proc` entries unless it lacks CAP_SYS_PTRACE. Drop that capability, as a default
        // container does.
        command.args(
            nix::unistd::geteuid()
                .is_root()
                .then_some("--bounding-set=-sys_ptrace"),
        );
        command
            .arg(env!("CARGO_BIN_EXE_workloads"))
            .args(HASHED.split(' '));
        command.args(["--param", "mode=hidden"]).args(flags.split(' '));
        let (exit, out, errors) = said(
            &command
                .current_dir(dir.path())
                .env_remove("ORDEAL_STORE")
                .output()
                .unwrap(),
        );
        assert_eq!(exit, Some(code), "{flags}: {out}{errors}");
        out
    };
    run("--nemesis none --ops 100", 0);
    let out = run("--nemesis partition-one --time-limit 3s", 2);
    assert!(out.contains("forbids reading its /proc"), "{out}");
    assert!(results(dir.path()).to_string().contains("links-bypassed"));
}
