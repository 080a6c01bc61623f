//! Tests stores that start as a typical README describes (on localhost, with peer lists or `--join`), and the advice
//! that the doctor gives about them.

use std::fs;
use std::path::Path;

use crate::program::folder;
use crate::services::{expect, read};

const BACKUPS: &str = r#"
name = "backups"
ready = { path = "/", within_s = 10 }
[node]
command = ["python3", "MOCKS/backups.py", "sound", "localhost", "{port}", "{args...}", "--peer {peers...}"]
member = "{node}:{port.raft}"
port = [8001, 8002, 50051]
ports.raft = "900{index}"
localhost = true
run_in_data = true
files.conf = ""
args.first = ["--first"]
args.others = ["--other"]
args.bootstrap = ["--bootstrap"]
args.join = ["--join", "{first}:{first.port}"]
[operation.get]
path = "/{key}"
rules = [
  { outcome = "ok", status = "200", json = { "/{key}" = "" }, missing = true },
  { outcome = "ok", status = "200", value = "/{key}" },
]
[operation.set]
method = "POST"
path = "/"
json = { "{key}" = "{value}" }
rules = [{ outcome = "ok", status = "200" }, { outcome = "elsewhere", status = "421" }]
"#;

fn changed(text: &str, changes: &[(&str, &str)]) -> String {
    changes.iter().fold(text.to_owned(), |text, (old, new)| {
        assert!(text.contains(old), "{old}");
        text.replace(old, new)
    })
}

/// Writes [`BACKUPS`] with these changes, and returns the flag that selects it.
fn backups(dir: &Path, changes: &[(&str, &str)]) -> String {
    let text = BACKUPS.replace("MOCKS", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks"));
    let path = dir.join("backups.toml");
    fs::write(&path, changed(&text, changes)).unwrap();
    format!("--system {}", path.display())
}

fn doctor(changes: &[(&str, &str)], code: i32) -> String {
    let dir = folder();
    let system = backups(dir.path(), changes);
    expect(dir.path(), &format!("doctor {system} --timeout 1s"), code)
}

#[test]
#[ignore = "needs TUN"]
fn raft_template_is_valid_until_its_leader_reads_locally() {
    let dir = folder();
    let dir = dir.path();
    expect(dir, &format!("init raft {}", dir.display()), 0);
    let run = format!(
        "run --system {}/system.toml --concurrency 6 --seed 1",
        dir.display()
    );
    expect(
        dir,
        &format!("{run} --nemesis partition-leader,kill-leader --time-limit 14s"),
        0,
    );

    // Plant a bug: serve reads locally, without Raft. The bug shows only if the partition really cuts the loopback
    // traffic between the nodes.
    let store = fs::read_to_string(dir.join("kv.py")).unwrap();
    let local_reads = (
        "if not raft.propose(",
        "if self.command == 'PUT' and not raft.propose(",
    );
    fs::write(dir.join("kv.py"), changed(&store, &[local_reads])).unwrap();
    let out = expect(
        dir,
        &format!("{run} --nemesis partition-leader --recovery 3s..60s --time-limit 30s"),
        1,
    );
    assert!(out.contains("stale-read"), "{out}");
}

#[test]
#[ignore = "needs TUN"]
fn nodes_bootstrap_and_join_only_when_they_are_new() {
    let dir = folder();
    let dir = dir.path();
    let plan = r#"{"seed": 1, "length": "3s", "steps": [
        {"at": "200ms", "fault": {"fault": "kill", "target": "all"}, "lasting": "100ms", "recovery": "500ms"},
        {"at": "1500ms", "fault": {"fault": "wipe", "target": "n1"}, "lasting": "100ms", "recovery": "500ms"}]}"#;
    fs::write(dir.join("plan.json"), plan).unwrap();
    // Replace `--join` with a flag that the mock ignores. Otherwise the wiped primary would fail to join, and exit.
    let system = backups(dir, &[("\"--join\"", "\"--via\"")]);
    let flags = "--workload register --rate 50 --concurrency 3 --seed 1 --keep-going";
    let run = format!("run {system} {flags} --plan {}/plan.json", dir.display());
    // The mock loses its data when it is killed. `--keep-going` prevents that violation from stopping the run before
    // the wipe. The exit code is ignored, because only the nodes' arguments matter here.
    crate::program::workloads(dir)
        .args(run.split(' '))
        .output()
        .unwrap();
    let starts = |node: &str| {
        let log = read(dir, &format!("{node}/node.log"));
        let starts = log
            .lines()
            .filter_map(|line| line.strip_prefix("started in data beside conf with "));
        Vec::from_iter(starts.map(str::to_owned))
    };
    let first = ["--first --bootstrap", "--first", "--first --via 127.0.0.1:8002"];
    assert_eq!(
        starts("n1"),
        first.map(|it| format!("{it} --peer n2:9002 --peer n3:9003"))
    );
    let second = ["--other --via 127.0.0.1:8001", "--other"];
    assert_eq!(
        starts("n2"),
        second.map(|it| format!("{it} --peer n1:9001 --peer n3:9003"))
    );
}

#[test]
#[ignore = "needs TUN"]
fn nodes_join_once_the_first_has_become_leader() {
    let out = doctor(&[], 0);
    assert!(out.contains("no problems found"), "{out}");
}

#[test]
fn doctor_says_where_an_unready_node_listens() {
    let changes = [("localhost = true", ""), ("within_s = 10", "within_s = 3")];
    let out = doctor(&changes, 255);
    assert!(
        out.contains("n1 listens on 127.0.0.1:8001: set `localhost = true`"),
        "{out}"
    );
}

#[test]
#[ignore = "needs TUN"]
fn doctor_reports_nodes_that_writes_never_reach() {
    let out = doctor(&[("args.join", "# args.join"), (", 50051]", "]")], 1);
    assert!(
        out.contains("has not formed: a write that n1 acknowledged did not reach n2"),
        "{out}"
    );
}

#[test]
#[ignore = "needs TUN"]
fn doctor_reports_a_cluster_without_a_leader() {
    let out = doctor(&[("args.join", "# args.join"), ("sound", "leaderless")], 1);
    assert!(
        out.contains("has not formed: every node redirects writes"),
        "{out}"
    );
}

#[test]
#[ignore = "needs TUN"]
fn doctor_blames_the_store_for_a_write_that_is_readable_only_later() {
    let out = doctor(&[("sound", "early")], 1);
    assert!(
        out.contains("[store] the store acknowledged a write") && out.contains("1 problem"),
        "{out}"
    );
    assert_eq!(out.matches("! get afterwards").count(), 2, "{out}");
}

#[test]
#[ignore = "needs iptables"]
fn localhost_is_refused_without_the_switch() {
    let dir = folder();
    let run = format!(
        "run {} --workload register --net iptables",
        backups(dir.path(), &[])
    );
    let out = expect(dir.path(), &run, 255);
    assert!(out.contains("nodes on localhost do not work"), "{out}");
}

/// Runs `workloads` with Docker's flags `$@`, in an image that borrows this machine's programs.
const IN_CONTAINER: &str = r#"
root=$(mktemp -d -p .) && mkdir "$root/tmp"
for name in bin lib lib64; do ln -s usr/$name "$root"; done
image=$(tar -C "$root" -c . | docker import -)
trap 'docker rmi "$image"' EXIT
docker run --rm --network none "$@" -v /usr:/usr:ro -v "$0:/workloads:ro" -v "$PWD/mine:/mine:ro" "$image" \
    /workloads run --system /mine/system.toml --nemesis power-failure --rate 50 --concurrency 3 --seed 1 --time-limit 12s
"#;

#[test]
#[ignore = "needs Docker and FUSE"]
fn dev_container_flags_allow_nodes_on_localhost() {
    let dir = folder();
    expect(dir.path(), &format!("init raft {}/mine", dir.path().display()), 0);
    let file = include_str!("../../../.devcontainer/devcontainer.json");
    let mut file: serde_json::Value = serde_json::from_str(file).unwrap();
    let flags: Vec<String> = serde_json::from_value(file["runArgs"].take()).unwrap();
    let output = std::process::Command::new("sh")
        .args(["-ec", IN_CONTAINER, env!("CARGO_BIN_EXE_workloads")])
        .args(flags)
        .current_dir(dir.path())
        .output();
    let (code, out, errors) = crate::program::said(&output.unwrap());
    assert_eq!(code, Some(0), "{out}{errors}");
}
