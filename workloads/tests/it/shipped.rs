//! The start scripts of the built-in systems must not hide a crash. Stand-ins replace the stores.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Command, ExitStatus};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use crate::program::{folder, said, workloads};

/// A store with the API of dqlite-demo, which dies of SIGSEGV at its tenth write.
const DQLITE: &str = r#"#!/usr/bin/env python3
import http.server, os, signal, sys
options, values, writes = dict(zip(sys.argv[1::2], sys.argv[2::2])), {}, []
class Handler(http.server.BaseHTTPRequestHandler):
    def reply(self, body):
        self.send_response(200)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)
    def do_GET(self):
        self.reply(values.get(self.path, b"Error: no rows in result set"))
    def do_PUT(self):
        values[self.path] = self.rfile.read(int(self.headers["Content-Length"]))
        writes.append(self.path)
        if len(writes) == 10:
            os.kill(os.getpid(), signal.SIGSEGV)
        self.reply(b"done")
host, port = options["--api"].split(":")
http.server.HTTPServer((host, int(port)), Handler).serve_forever()
"#;

fn write_program(path: &Path, text: &str) {
    fs::write(path, text).expect("written");
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("executable");
}

/// Runs one node of `system` without faults, with `dir` first on PATH. Returns the exit code and the output.
fn run(dir: &Path, system: &str) -> (Option<i32>, String) {
    let flags =
        "run --nodes 1 --workload register --nemesis none --rate 50 --concurrency 2 --ops 200 --seed 1";
    let output = workloads(dir)
        .args(flags.split(' '))
        .args(["--time-limit", "2m", "--system", system])
        .env(
            "PATH",
            format!("{}:{}", dir.display(), std::env::var("PATH").expect("set")),
        )
        .output();
    let (code, out, errors) = said(&output.expect("starts"));
    (code, out + &errors)
}

#[test]
fn segmentation_fault_of_dqlite_is_a_crash() {
    let dir = folder();
    write_program(&dir.path().join("dqlite-demo"), DQLITE);
    let (code, out) = run(dir.path(), "dqlite-demo");
    assert_eq!(code, Some(1), "{out}");
    assert!(
        out.contains("Signature: crash") && out.contains("SIGSEGV"),
        "{out}"
    );
}

#[test]
#[ignore = "needs redis"]
fn crash_of_a_sentinel_is_reported() {
    let dir = folder();
    let script =
        "#!/bin/sh\n[ \"$2\" != --sentinel ] || kill -SEGV $$\nPATH=${PATH#*:}\nexec redis-server \"$@\"\n";
    write_program(&dir.path().join("redis-server"), script);
    let (code, out) = run(dir.path(), "redis-sentinel");
    // The sentinel may die before or after its node is ready.
    assert!(matches!(code, Some(1 | 255)) && out.contains("SIGSEGV"), "{out}");
}

/// Runs the `start.sh` of a system file with a stand-in for the store. The stand-in runs the shell command `first` at
/// its first start, and exits with 42 at any later start, so status 42 shows that the script restarted it.
fn start_script(system: &str, first: &str) -> ExitStatus {
    let dir = folder();
    let file: toml::Table = system.parse().expect("TOML");
    let script = file["node"]["files"]["start.sh"].as_str().expect("a script");
    let script = script.replace("{program}", "./store").replace("{data}", ".");
    let store = format!("#!/bin/sh\nulimit -c 0\nmkdir started || exit 42\n{first}\n");
    write_program(&dir.path().join("store"), &store);
    let mut child = Command::new("sh")
        .args(["-c", &script.replace("{{", "{").replace("}}", "}")])
        .current_dir(dir.path())
        .stderr(fs::File::create(dir.path().join("node.log")).expect("a log"))
        .process_group(0)
        .spawn()
        .expect("sh starts");
    let status = child.wait().expect("it exits");
    // The group is empty unless the script has left a background job.
    let _ = killpg(Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL);
    status
}

#[test]
fn restart_loops_repeat_only_deliberate_exits() {
    let dqlite = include_str!("../../../systems/dqlite-demo.toml");
    let galera = include_str!("../../../systems/galera.toml");
    for system in [dqlite, galera] {
        assert_eq!(start_script(system, "exit 1").code(), Some(42));
        assert_eq!(start_script(system, "exit 0").code(), Some(0));
        assert_eq!(start_script(system, "exit 2").code(), Some(2));
        for signal in [Signal::SIGSEGV, Signal::SIGKILL] {
            let status = start_script(system, &format!("kill -{} $$", signal as i32));
            assert_eq!(status.signal(), Some(signal as i32));
        }
    }
    let abort = |line| start_script(galera, &format!("echo '[ERROR] {line}' >&2; kill -ABRT $$"));
    assert_eq!(
        abort("WSREP: Will never receive state. Need to abort.").code(),
        Some(42)
    );
    for line in [
        "mysqld got signal 6 ;",
        "WSREP: Certification exception",
        "WSREP: inconsistent state",
    ] {
        assert_eq!(abort(line).signal(), Some(Signal::SIGABRT as i32), "{line}");
    }
}
