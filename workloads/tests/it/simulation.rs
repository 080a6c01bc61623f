//! Runs in a real guest. The store is one Redis that does not sync its log.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};

use crate::patience::wait_until;
use crate::program::{folder, said, workloads};

const REDIS: &str = include_str!("../../../ci/bugs/redis-always.toml");
const RUN: &str =
    "run --simulate --system system.toml --workload append --rate 40 --concurrency 2 --keys 2 --seed 1";

fn with_store(fsync: &str) -> tempfile::TempDir {
    let dir = folder();
    fs::write(
        dir.path().join("system.toml"),
        REDIS.replace("\"always\"", &format!("{fsync:?}")),
    )
    .unwrap();
    let step = |at, kind| json!({"at": at, "fault": {"fault": kind, "target": "all"}, "lasting": "300ms", "recovery": "0s"});
    let plan = json!({"seed": 1, "length": "3s", "steps": [step("200ms", "pause"), step("1500ms", "power-failure")]});
    fs::write(dir.path().join("plan.json"), plan.to_string()).unwrap();
    dir
}

/// A store whose node first runs `script`, which ends with a shell operator.
fn with_script(script: &str) -> tempfile::TempDir {
    let dir = folder();
    let start = format!(r#""sh", "-c", '{script} exec "$@"', "sh", "{{program}}","#);
    fs::write(
        dir.path().join("system.toml"),
        REDIS.replace("\"{program}\",", &start),
    )
    .unwrap();
    dir
}

/// Runs `workloads` in `dir`, and returns what it printed. Whatever follows `--exec` is one argument.
fn expect(dir: &Path, line: &str, wanted: i32) -> String {
    let (line, script) = line
        .split_once(" --exec ")
        .map_or((line, None), |(line, script)| (line, Some(script)));
    let mut command = workloads(dir);
    command
        .current_dir(dir)
        .args(line.split(' '))
        .args(script.map(|it| format!("--exec={it}")));
    let (code, out, errors) = said(&command.output().unwrap());
    assert_eq!(code, Some(wanted), "{line}\n{out}{errors}");
    out + &errors
}

fn finding() -> tempfile::TempDir {
    let dir = with_store("no");
    expect(dir.path(), &format!("{RUN} --plan plan.json"), 1);
    dir
}

fn read(dir: &Path, name: &str) -> String {
    fs::read_to_string(dir.join("store/latest").join(name)).expect(name)
}

fn record(dir: &Path) -> Value {
    serde_json::from_str(&read(dir, "simulation.json")).unwrap()
}

#[test]
fn missing_kernel_names_the_command_that_builds_it() {
    let dir = folder();
    let mut command = workloads(dir.path());
    command
        .args(["run", "--simulate"])
        .env("ORDEAL_KERNEL", dir.path().join("absent"));
    let (code, _, errors) = said(&command.output().unwrap());
    assert_eq!(code, Some(254), "{errors}");
    let hint = if cfg!(target_arch = "x86_64") {
        "nemesis/kernel/build"
    } else {
        "x86-64"
    };
    assert!(errors.contains(hint), "{errors}");
}

#[test]
#[ignore = "needs the guest kernel and redis"]
fn seeds_decide_the_run_and_the_folder_does_not() {
    let (first, second) = (finding(), finding());
    for name in ["history.jsonl", "n1/node.log", "n1/disk-calls.log"] {
        assert!(
            read(first.path(), name) == read(second.path(), name),
            "{name} differs"
        );
    }
    expect(
        second.path(),
        &format!("{RUN} --plan plan.json --timing-seed 1"),
        1,
    );
    assert!(read(first.path(), "history.jsonl") != read(second.path(), "history.jsonl"));
}

#[test]
#[ignore = "needs the guest kernel and etcd"]
fn default_load_finds_a_stale_replica_without_faults() {
    let (dir, programs) = (
        folder(),
        Path::new(env!("CARGO_BIN_EXE_workloads")).with_file_name(""),
    );
    let example = Command::new(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/examples/simulated/record-and-replay"
    ))
    .env(
        "PATH",
        format!("{}:{}", programs.display(), std::env::var("PATH").unwrap()),
    )
    .env("ORDEAL_STORE", dir.path().join("store"))
    .current_dir(&dir)
    .output();
    let (code, out, errors) = said(&example.unwrap());
    assert!(
        code == Some(0) && out.contains("exact: every event"),
        "{out}{errors}"
    );
}

#[test]
#[ignore = "needs the guest kernel and redis"]
fn doctor_examines_a_system_in_a_guest() {
    let (dir, line) = (with_store("always"), "doctor --simulate system.toml");
    let out = expect(dir.path(), line, 0);
    assert!(
        out.contains("next: workloads run --system system.toml --simulate"),
        "{out}"
    );
    assert!(
        out.contains("\nsystem.toml: no problems") && !out.contains("/run/ordeal"),
        "{out}"
    );
    fs::write(
        dir.path().join("system.toml"),
        REDIS.replace("\"GET\"", "\"GOT\""),
    )
    .unwrap();
    assert!(expect(dir.path(), line, 1).contains("[operation.get]"));
}

#[test]
#[ignore = "needs the guest kernel and redis"]
fn syncs_take_the_guests_latency() {
    let dir = with_store("always");
    expect(
        dir.path(),
        &format!("{RUN} --nemesis none --time-limit 2s --guest-latency 10ms"),
        0,
    );
    let history =
        checker::history::History::open(dir.path().join("store/latest/history.jsonl"), &Default::default())
            .unwrap();
    let took = history
        .operations()
        .filter_map(|op| Some(op.completed_at()?.0 - op.invoked_at().0));
    assert!(took.filter(|nanos| *nanos > 10_000_000).count() >= 5);
}

#[test]
#[ignore = "needs the guest kernel and etcd"]
fn cluster_in_go_repeats() {
    let histories = [folder(), folder()].map(|dir| {
        let line = "run --simulate --system etcd --nodes 3 --workload register --nemesis kill-one --rate 30 --time-limit 6s --seed 1";
        let out = expect(dir.path(), line, 0);
        assert!(out.contains("times are simulated") && out.contains("pure computation"), "{out}");
        read(dir.path(), "history.jsonl")
    });
    assert!(histories[0] == histories[1]);
}

#[test]
#[ignore = "needs the guest kernel and redis"]
fn replay_is_exact_and_counts_runs_after_a_fix() {
    let dir = finding();
    assert_eq!(record(dir.path())["exact"], false);
    expect(dir.path(), "replay", 1);
    assert!(read(dir.path(), "report.html").contains("The finding is exact"));
    fs::write(dir.path().join("system.toml"), REDIS).unwrap();
    let out = expect(dir.path(), "replay --quick", 0);
    for part in [
        "of the history differs",
        "changed: /run/ordeal/system/system.toml",
        "Before: 3 of 3 runs. Now: 0 of 10",
    ] {
        assert!(out.contains(part), "{part}: {out}");
    }
}

#[test]
#[ignore = "needs the guest kernel and redis"]
fn reduce_finds_the_interval_with_the_decisive_fault() {
    let dir = finding();
    let out = expect(dir.path(), "reduce --tries 2 --reduce-budget 1h", 1);
    let results: Value = serde_json::from_str(&read(dir.path(), "results.json")).unwrap();
    let fault = results["conduct"]["faults"][1]["from_ns"]
        .as_u64()
        .expect("the power failure");
    let [from, to] = ["from_ns", "to_ns"].map(|end| record(dir.path())["onset"][end].as_u64().expect(&out));
    // The injection begins a moment before it is recorded.
    assert!(
        (from..to + 20_000_000).contains(&fault) && to - from < 250_000_000,
        "{fault}: {out}"
    );
    assert!(read(dir.path(), "report.html").contains("goes wrong here"));
}

#[test]
#[ignore = "needs the guest kernel and redis"]
fn replay_at_copies_the_data_and_runs_a_command_in_the_node() {
    let dir = finding();
    let logged_at = |time: &str| {
        let out = expect(
            dir.path(),
            &format!("replay --at {time} --exec redis-cli ping; cat /proc/$PID/comm | tee saved"),
            0,
        );
        assert!(out.contains("PONG\nredis-server"), "{out}");
        let copy = Path::new(out.rsplit_once(" are in ").expect(&out).1.trim());
        assert!(out.contains("this run differs from the finding"), "{out}");
        assert_eq!(
            fs::read_to_string(copy.join("after-exec/n1/saved")).unwrap(),
            "redis-server\n"
        );
        fs::read(copy.join("n1/data/appendonlydir/appendonly.aof.1.incr.aof")).unwrap()
    };
    let (early, late) = (logged_at("700ms"), logged_at("1300ms"));
    assert!(!early.is_empty() && early.len() < late.len() && late.starts_with(&early));
    assert!(expect(dir.path(), "replay --at 1h", 255).contains("ended before"));
}

#[test]
#[ignore = "needs the guest kernel and redis and user namespaces and TUN and FUSE"]
fn normal_finding_is_found_again_in_a_guest() {
    let dir = with_store("no");
    expect(
        dir.path(),
        &format!("{} --plan plan.json", RUN.replace(" --simulate", "")),
        1,
    );
    assert!(expect(dir.path(), "replay --at 1s", 254).contains("replay --simulate"));
    let out = expect(dir.path(), "replay --simulate", 1);
    assert!(out.contains("exact: every event"), "{out}");
}

#[test]
#[ignore = "needs the guest kernel and redis"]
fn guest_that_hangs_or_runs_out_of_memory_is_unknown() {
    for (script, flag, reason) in [
        (
            // The host may have something at a fixed path, and the guest would then see that.
            "cat /dev/zero >$(mktemp)",
            "--guest-memory=400",
            "ran out of memory",
        ),
        (
            "i=0; while :; do i=$((i+1)); done",
            "--guest-timeout=15s",
            "`sh` on n1 loops without a system call",
        ),
    ] {
        let dir = with_script(&format!("(sleep 1; {script}) &"));
        let out = expect(dir.path(), &format!("{RUN} --nemesis none {flag}"), 2);
        assert!(out.contains(reason), "{out}");
    }
}

#[test]
#[ignore = "needs the guest kernel and redis"]
fn node_writes_to_its_own_copy_of_the_hosts_temporary_files() {
    let file = tempfile::NamedTempFile::new_in("/tmp").unwrap();
    let parent = tempfile::tempdir_in("/tmp").unwrap();
    let paths = [file.path().to_owned(), parent.path().join("log")];
    let mut script = String::new();
    for path in &paths {
        fs::write(path, "host ").unwrap();
        script += &format!("echo guest >>{0}; cat {0};", path.display());
    }
    let dir = with_script(&script);
    expect(dir.path(), &format!("{RUN} --nemesis none --time-limit 2s"), 0);
    let log = read(dir.path(), "n1/node.log");
    assert!(log.contains("host guest\nhost guest\n"), "{log}");
    assert_eq!(paths.map(|path| fs::read_to_string(path).unwrap()), ["host "; 2]);
}

#[test]
#[ignore = "needs the guest kernel and redis"]
fn long_wait_ends_and_progress_follows_real_time() {
    let dir = folder();
    let rule = "
from ordeal_workload import *
class Rule(Workload):
    functions, reads = ['set', 'get'], ['get']
    def generate(self, random): return (('set', 'session', str(n)) for n in range(1000))
    def final(self, keys): return [('get', key, None) for key in keys]
    def invariants(self, history): return [('not expired', [op]) for op in history if op.final and op.result]
serve(Rule())";
    fs::write(dir.path().join("rule.py"), rule).unwrap();
    let system = REDIS
        .replace(
            r#""SET", "{key}", "{value}""#,
            r#""SETEX", "{key}", "1000", "{value}""#,
        )
        .replace(r#""--save","#, r#""--hz", "1", "--save","#)
        + "[workload.expiry]\ncommand = ['python3', '{here}/rule.py']\nsettle = '20m'";
    fs::write(dir.path().join("system.toml"), system).unwrap();
    let started = std::time::Instant::now();
    let line = "run --simulate --system system.toml --workload expiry --nemesis none --time-limit 5s --rate 5 --concurrency 1 --seed 1";
    let out = expect(dir.path(), line, 0);
    assert!(
        out.matches(" op/s ").count() as u64 <= started.elapsed().as_secs() / 5,
        "{out}"
    );
    let history = read(dir.path(), "history.jsonl");
    let last: Value = serde_json::from_str(history.lines().last().unwrap()).unwrap();
    assert!(last["time"].as_u64() > Some(1_000_000_000_000), "{last}");
}

#[test]
#[ignore = "needs the guest kernel and redis"]
fn signals_leave_no_process() {
    for (signal, code) in [(Signal::SIGINT, Some(2)), (Signal::SIGKILL, None)] {
        let dir = with_store("always");
        let mut command = workloads(dir.path());
        command
            .current_dir(&dir)
            .args(RUN.split(' '))
            .args(["--nemesis=none", "--time-limit=1h"]);
        let mut run = command.stdout(Stdio::null()).spawn().unwrap();
        wait_until(
            || dir.path().join("store/current/history.jsonl").exists(),
            || "a history".to_owned(),
        );
        let processes = || {
            let all = fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path());
            let is_ours = |process: &PathBuf| {
                process
                    .join("cwd")
                    .read_link()
                    .is_ok_and(|it| it.starts_with(&dir))
            };
            Vec::from_iter(all.filter(is_ours))
        };
        assert!(processes().len() > 2);
        kill(Pid::from_raw(run.id() as i32), signal).unwrap();
        assert_eq!(run.wait().unwrap().code(), code);
        wait_until(
            || processes().is_empty(),
            || format!("the end of {:?}", processes()),
        );
    }
}

#[test]
#[ignore = "needs the guest kernel"]
fn nodes_on_localhost_replicate_and_repeat() {
    let dir = folder();
    expect(dir.path(), "init raft mine", 0);
    let run = "run --simulate --system mine/system.toml --nemesis partition-leader --rate 20 --concurrency 3 \
               --time-limit 8s --seed 1";
    let [first, second] = [(); 2].map(|()| {
        expect(dir.path(), run, 0);
        read(dir.path(), "history.jsonl")
    });
    assert!(first == second, "the histories differ");
}
