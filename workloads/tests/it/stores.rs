//! End-to-end tests against well-behaved and misbehaving systems, and of the doctor.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::patience::wait_until;
use crate::program::{folder, said, workloads};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// An HTTP system whose nodes are a Python program. Its function `answer` gets the path, and returns a status and
/// a body or raises. `limit` is a shell command that limits the node's resources.
fn python(dir: &Path, limit: &str, answer: &str) -> PathBuf {
    let script = format!(
        r#"
import http.server, socketserver, threading, time
# Its memory is limited, and every thread wants a stack.
threading.stack_size(256 * 1024)
state = {{}}
{answer}
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def log_message(self, *args): pass
    def do_GET(self):
        if self.path == "/ready":
            status, body = 200, b"yes"
        else:
            status, body = answer(self, self.path)
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
class Server(socketserver.ThreadingMixIn, http.server.HTTPServer):
    daemon_threads = True
Server(("0.0.0.0", 8000), Handler).serve_forever()
"#
    );
    fs::write(dir.join("odd.py"), script).expect("written");
    let file = format!(
        r#"
name = "odd"
[node]
program = "sh"
command = ["{{program}}", "-c", "{limit}; python3 {script} || kill -9 $$"]
port = 8000
[ready]
path = "/ready"
within_s = 20
[operation.get]
path = "/get/{{key}}"
rules = [
  {{ outcome = "ok", status = "200", value = "/value" }},
  {{ outcome = "ok", status = "404", contains = "no such key", missing = true }},
]
[operation.set]
path = "/set/{{key}}/{{value}}"
rules = [{{ outcome = "ok", status = "200", contains = "done" }}]
"#,
        script = dir.join("odd.py").display()
    );
    let path = dir.join("odd.toml");
    fs::write(&path, file).expect("written");
    path
}

/// A short run of registers at one node without faults.
fn short_run(dir: &Path, system: &Path) -> (Option<i32>, String, String) {
    short_run_of("register", dir, system)
}

fn short_run_of(workload: &str, dir: &Path, system: &Path) -> (Option<i32>, String, String) {
    let output = workloads(dir)
        .args([
            "run",
            "--nodes",
            "1",
            "--nemesis",
            "none",
            "--workload",
            workload,
            "--time-limit",
            "2s",
        ])
        .args(["--rate", "100", "--timeout", "500ms", "--seed", "1", "--system"])
        .arg(system)
        .output()
        .expect("starts");
    said(&output)
}

#[test]
fn a_store_that_answers_garbage_is_no_evidence() {
    let dir = folder();
    let system = python(
        dir.path(),
        "true",
        "def answer(handler, path):\n    return 200, b'\\x00\\xff<html>%s' % path.encode()",
    );
    let (code, out, errors) = short_run(dir.path(), &system);
    assert_eq!(code, Some(2), "{out}{errors}");
    let doubt = out
        .lines()
        .find(|line| line.contains("too few get"))
        .expect("said");
    assert!(
        doubt.contains("no rule matches: 200") && doubt.contains("workloads doctor"),
        "{doubt}"
    );
}

#[test]
fn a_store_that_never_answers_is_no_evidence() {
    let dir = folder();
    let system = python(
        dir.path(),
        "true",
        "def answer(handler, path):\n    time.sleep(10000)",
    );
    let (code, out, errors) = short_run(dir.path(), &system);
    assert_eq!(code, Some(2), "{out}{errors}");
    let doubt = out
        .lines()
        .find(|line| line.contains("too few set"))
        .expect("said");
    assert!(doubt.contains("timeout"), "{doubt}");
}

#[test]
fn a_store_that_grows_until_it_is_killed_is_no_evidence() {
    let dir = folder();
    let grows = "def answer(handler, path):
    try:
        state[len(state)] = bytearray(50_000_000)
    except MemoryError:
        import os; os._exit(1)
    return 200, b'done'";
    let (code, out, errors) = short_run(dir.path(), &python(dir.path(), "ulimit -v 400000", grows));
    assert_eq!(code, Some(2), "{out}{errors}");
    assert!(
        out.contains("n1 was killed (SIGKILL), but not by Ordeal: it may have run out of memory"),
        "{out}"
    );
}

#[test]
fn a_store_that_appends_to_lists_is_judged_by_their_pieces() {
    for (place, code) in [("len(pieces)", 0), ("0", 1)] {
        let dir = folder();
        let lists = format!(
            "import json, urllib.parse
def answer(handler, path):
    _, f, key, *value = path.split('/')
    with state.setdefault('lock', threading.Lock()):
        pieces = state.setdefault(key, [])
        if f == 'get':
            return 200, json.dumps({{'value': pieces}}).encode()
        pieces.insert({place}, urllib.parse.unquote(value[0]))
        return 200, b'done'"
        );
        let system = python(dir.path(), "true", &lists);
        let file = fs::read_to_string(&system).expect("read");
        fs::write(&system, file.replace("[operation.set]", "[operation.append]")).expect("written");
        let (exit, out, errors) = short_run_of("append", dir.path(), &system);
        assert_eq!(exit, Some(code), "inserted at {place}: {out}{errors}");
    }
}

#[test]
fn nodes_get_their_files_and_variables_and_are_asked_to_stop_whatever_they_speak() {
    let maelstrom = format!("python3 {ROOT}/workloads/examples/maelstrom/node.py --bug none");
    for (driver, node) in [
        ("stdin-json", maelstrom.as_str()),
        ("http", "python3 -m http.server 8000"),
    ] {
        let dir = folder();
        let over_http = r#"port = 8000
[ready]
path = "/"
[operation.get]
path = "/"
rules = [{ outcome = "ok", status = "200", missing = true }]
[operation.set]
path = "/"
rules = []"#;
        let rest = if driver == "http" { over_http } else { "" };
        let text = format!(
            r#"name = "furnished"
driver = "{driver}"
[node]
program = "sh"
command = ["sh", "-c", "echo $GREETING | cat - conf >{{data}}/seen; exec {node}"]
env = {{ GREETING = "hello {{node}}" }}
files = {{ conf = "one of {{nodes}}" }}
stop = ["sh", "-c", "cat {{data}}/seen >&2; exit 7"]
{rest}
"#
        );
        let system = dir.path().join("furnished.toml");
        fs::write(&system, text).expect("written");
        let (_, out, errors) = short_run(dir.path(), &system);
        for said in ["hello n1\none of 1", "[node] stop", "exit status: 7"] {
            assert!(errors.contains(said), "{driver}: {said:?}: {out}{errors}");
        }
    }
}

#[test]
fn nodes_and_their_stop_commands_inherit_no_proxy() {
    let dir = folder();
    let system = dir.path().join("proxied.toml");
    let text = format!(
        r#"name = "proxied"
driver = "stdin-json"
[node]
command = ["sh", "-c", "env >{{data}}/env; exec python3 {ROOT}/workloads/examples/maelstrom/node.py"]
env = {{ ftp_proxy = "from the file" }}
stop = ["sh", "-c", "env | cat - {{data}}/env | grep -i _proxy= | sed 's/^/sees /' >&2"]
"#
    );
    fs::write(&system, text).expect("written");
    let proxies = [
        "HTTP_PROXY",
        "http_proxy",
        "Https_Proxy",
        "ALL_PROXY",
        "grpc_proxy",
        "NO_PROXY",
        "ftp_proxy",
    ];
    let output = workloads(dir.path())
        .envs(proxies.map(|name| (name, "http://127.0.0.1:1")))
        .env("STORE_PROXY", "a setting of the store")
        .args("run --nodes 1 --nemesis none --time-limit 1s --rate 50 --seed 1 --system".split(' '))
        .arg(&system)
        .output()
        .expect("starts");
    let (_, out, errors) = said(&output);
    assert!(!errors.contains("http://127.0.0.1:1"), "{errors}");
    for kept in [
        "sees ftp_proxy=from the file",
        "sees STORE_PROXY=a setting of the store",
    ] {
        assert!(errors.contains(kept), "{kept}: {out}{errors}");
    }
}

#[test]
fn server_sent_events_may_have_a_byte_order_mark_or_end_lines_in_cr() {
    for variant in ["bom", "cr"] {
        let dir = folder();
        let output = workloads(dir.path())
            .args(
                "run --nodes 1 --nemesis none --workload watch --time-limit 3s --rate 50 --seed 1".split(' '),
            )
            .args(["--system", &format!("workloads/tests/mocks/sse.toml:{variant}")])
            .output()
            .expect("starts");
        let (code, out, errors) = said(&output);
        assert_eq!(code, Some(0), "{variant}, seed 1: {out}{errors}");
    }
}

#[test]
fn a_full_disk_stops_the_run_and_leaves_a_history_that_can_be_judged() {
    let dir = folder();
    let mount = dir.path().join("small");
    fs::create_dir(&mount).expect("a folder");
    let kept = dir.path().join("kept");
    fs::create_dir(&kept).expect("a folder");
    // The tmpfs exists only during this command, so the history is copied out first.
    let script = format!(
        "mount -t tmpfs -o size=300k none {mount} && {program} run --store {mount} --nodes 3 --nemesis none \
         --time-limit 60s --rate 2000 --seed 1 --system workloads/examples/maelstrom/maelstrom.toml; code=$?; \
         cp {mount}/*/*/history.jsonl {kept}/; exit $code",
        program = env!("CARGO_BIN_EXE_workloads"),
        mount = mount.display(),
        kept = kept.display()
    );
    let output = Command::new("unshare")
        .args(["--user", "--map-root-user", "--mount", "sh", "-c", &script])
        .current_dir(ROOT)
        .output()
        .expect("unshare starts");
    let (code, out, errors) = said(&output);
    assert_eq!(code, Some(255), "{out}{errors}");
    let last = errors.lines().last().expect("said");
    assert!(
        last.contains("No space left on device") && last.contains("make room"),
        "{errors}"
    );
    let judged = workloads(dir.path())
        .arg("analyze")
        .arg(&kept)
        .output()
        .expect("starts");
    let (code, out, errors) = said(&judged);
    assert_eq!(code, Some(2), "{out}{errors}");
    assert!(
        out.contains("No violation in") && out.contains("has no end"),
        "{out}"
    );
}

#[test]
fn ctrl_c_while_the_cluster_starts_ends_it() {
    let dir = folder();
    let path = dir.path().join("slow.toml");
    let text = "name = \"slow\"\n[node]\nprogram = \"sh\"\ncommand = [\"sh\", \"-c\", \"exec sleep 1000\"]\nport = 8000\n\
                [ready]\npath = \"/\"\nwithin_s = 1000\n[operation.get]\npath = \"/\"\nrules = []\n\
                [operation.set]\npath = \"/\"\nrules = []\n";
    fs::write(&path, text).expect("written");
    let mut child = workloads(dir.path())
        .args([
            "run",
            "--nodes",
            "1",
            "--nemesis",
            "none",
            "--workload",
            "register",
            "--system",
        ])
        .arg(&path)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("starts");
    // The node's log is created when its process starts.
    let current = dir.path().join("store/current");
    let begun = || {
        assert!(child.try_wait().expect("waits").is_none(), "it ended early");
        current.join("n1/node.log").exists()
    };
    wait_until(begun, || "no node was started".to_owned());
    // Wait for `cluster.json`: signals are handled only once the cluster is up, shortly after its first process starts.
    let pid = Pid::from_raw(i32::try_from(child.id()).expect("a pid"));
    wait_until(
        || current.join("cluster.json").exists(),
        || "no cluster was written down".to_owned(),
    );
    kill(pid, Signal::SIGINT).expect("signalled");
    let output = child.wait_with_output().expect("ends");
    let (code, out, errors) = said(&output);
    assert!(
        code != Some(0) && !out.contains("Everything looks good"),
        "{out}{errors}"
    );
}

/// The example node under partitions; returns the exit code and what was printed.
fn maelstrom(dir: &Path, system: &str, seed: &str) -> (Option<i32>, String) {
    let output = workloads(dir)
        .args([
            "run",
            "--nodes",
            "3",
            "--nemesis",
            "partition-halves,delay,pause-one",
        ])
        .args([
            "--time-limit",
            "8s",
            "--rate",
            "400",
            "--keys",
            "4",
            "--timeout",
            "500ms",
        ])
        .args(["--seed", seed, "--system", system])
        .output()
        .expect("starts");
    let (code, out, errors) = said(&output);
    (code, format!("{out}{errors}"))
}

#[test]
fn a_maelstrom_node_is_linearizable_under_partitions_delays_and_pauses() {
    let dir = folder();
    let (code, out) = maelstrom(dir.path(), "workloads/examples/maelstrom/maelstrom.toml", "7");
    assert_eq!(code, Some(0), "seed 7: {out}");
}

#[test]
fn a_maelstrom_node_that_reads_its_own_copy_is_not() {
    let dir = folder();
    let system = "workloads/examples/maelstrom/maelstrom.toml:local-read";
    let (code, out) = maelstrom(dir.path(), system, "7");
    assert_eq!(code, Some(1), "seed 7: {out}");
    assert!(out.contains("Invalid:"), "{out}");
}

#[test]
fn a_pause_reaches_a_maelstrom_node_in_a_session_of_its_own() {
    let dir = folder();
    let system = dir.path().join("wrapped.toml");
    let node = format!("{ROOT}/workloads/examples/maelstrom/node.py");
    let text = format!(
        "name = 'wrapped'\ndriver = 'stdin-json'\nnode.command = ['setsid', '--fork', '--wait', 'python3', '{node}']"
    );
    fs::write(&system, text).expect("written");
    let output = workloads(dir.path())
        .args(["doctor", "--timeout", "2s", "--system"])
        .arg(&system)
        .output()
        .expect("starts");
    let (code, out, errors) = said(&output);
    assert_eq!(code, Some(0), "{out}{errors}");
}

#[test]
fn a_typed_maelstrom_node_gets_only_integers() {
    let dir = folder();
    let system = dir.path().join("typed.toml");
    let node = format!("{ROOT}/workloads/tests/mocks/typed.py");
    let text = format!("name = 'typed'\ndriver = 'stdin-json'\nnode.command = ['python3', '{node}']");
    fs::write(&system, text).expect("written");
    let (code, out, errors) = short_run_of("cas-register", dir.path(), &system);
    assert_eq!(code, Some(0), "seed 1: {out}{errors}");
    let history = fs::read_to_string(dir.path().join("store/latest/history.jsonl")).expect("a history");
    assert!(history.contains("[null,"), "seed 1 has a cas from nothing");
}

/// Runs the doctor on kvnode's file with `from` replaced by `to`. Returns the exit code and the output.
fn doctor(dir: &Path, from: &str, to: &str) -> (Option<i32>, String) {
    let text = include_str!("../../../systems/kvnode.toml");
    assert!(text.contains(from), "the test must change something");
    let path = dir.join("changed.toml");
    fs::write(&path, text.replace(from, to)).expect("written");
    let output = workloads(dir)
        .args(["doctor", "--nodes", "1", "--timeout", "5s", "--system"])
        .arg(&path)
        .output()
        .expect("starts");
    let (code, out, errors) = said(&output);
    (code, format!("{out}{errors}"))
}

#[test]
fn the_doctor_finds_nothing_in_a_file_that_is_right() {
    let dir = folder();
    let (code, out) = doctor(dir.path(), "# Ordeal's own store", "# Ordeal's own store");
    assert_eq!(code, Some(0), "{out}");
    assert!(out.contains("no problems found"), "{out}");
}

#[test]
fn the_doctor_says_what_is_missing_or_too_trusting() {
    let cases = [
        (
            "{ outcome = \"ok\", status = \"404\", json = { \"/error\" = \"not_found\" }, missing = true },",
            "",
            "[operation.get] get of a key that was never written",
        ),
        (
            "{ outcome = \"mismatch\", status = \"409\", current = \"/current\" },\n  { outcome = \"fail\", status = \"4xx\", json = { \"/outcome\" = \"not_applied\" } },",
            "",
            "[operation.cas] no rule for cas from 2 to 4 (should mismatch)",
        ),
        (
            "{ outcome = \"fail\", status = \"503\", json = { \"/outcome\" = \"not_applied\" } },",
            "{ outcome = \"fail\", status = \"5xx\" },",
            "[operation.set] unsafe rule: a 500 with an empty body is classified as fail",
        ),
        (
            "value = \"/value\" }",
            "value = \"/version\" }",
            "[operation.get] get afterwards read",
        ),
        (
            "expected = \"{old}\", value",
            "expected = \"{new}\", value",
            "[operation.cas] cas from 2 to 3 (should succeed) was classified as mismatch",
        ),
    ];
    for (from, to, expected) in cases {
        let dir = folder();
        let (code, out) = doctor(dir.path(), from, to);
        assert_eq!(code, Some(1), "{from}: {out}");
        assert!(out.contains(expected), "{from} should say {expected:?}: {out}");
    }
}

#[test]
fn a_store_that_is_not_installed_is_named_with_its_package() {
    let dir = folder();
    let path = dir.path().join("none.toml");
    let text = fs::read_to_string(Path::new(ROOT).join("systems/etcd.toml")).expect("there");
    fs::write(
        &path,
        text.replace("program = \"etcd\"", "program = \"no-such-etcd\""),
    )
    .expect("written");
    let output = workloads(dir.path())
        .args(["run", "--system"])
        .arg(&path)
        .output()
        .expect("starts");
    let (code, _, errors) = said(&output);
    assert_eq!(code, Some(255), "{errors}");
    assert!(
        errors.contains("apt-get install etcd-server") && errors.lines().count() == 1,
        "{errors}"
    );
}

#[test]
fn replicas_that_never_get_a_write_do_not_converge() {
    let dir = folder();
    let unreplicated = r#"
def answer(handler, path):
    _, f, key, *value = path.split("/")
    if f == "set":
        state[key] = value[0]
        return 200, b"done"
    return (200, b'{"value": %s}' % state[key].encode()) if key in state else (404, b"no such key")
"#;
    let flags = "run --nodes 2 --nemesis none --consistency eventual:1s --ops 60 --concurrency 2 --timeout 20s --seed 1 --system";
    let system = python(dir.path(), "true", unreplicated);
    let output = workloads(dir.path()).args(flags.split(' ')).arg(system).output();
    let (code, out, errors) = said(&output.expect("starts"));
    assert_eq!(code, Some(1), "{out}{errors}");
    assert!(out.contains("Replicas did not converge"), "{out}");
}

#[test]
#[ignore = "needs redis"]
fn doctor_follows_keys_and_accepts_a_leader_for_each_shard() {
    let dir = folder();
    let output = workloads(dir.path())
        .args("doctor redis:cluster --nodes 3 --timeout 4s".split(' '))
        .output();
    let (code, out, errors) = said(&output.expect("starts"));
    assert_eq!(code, Some(0), "{out}{errors}");
    assert!(out.contains("clients follow each key to its node"), "{out}");
}
