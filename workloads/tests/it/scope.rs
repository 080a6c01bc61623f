//! No command injects a fault that `[scope]`, `--except` or `--nemesis` rules out.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::Value;
use workloads::Workload;

use crate::program::{folder, said, workloads};
use crate::storms::{SYSTEM, store};

/// Opens the histories below `dir` that are not open yet.
fn open_histories(dir: &Path, histories: &mut BTreeMap<PathBuf, File>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        // A node's data may be on a simulated disk.
        if entry.file_type().is_ok_and(|it| it.is_dir()) && entry.file_name() != "data" {
            open_histories(&entry.path(), histories);
        } else if entry.file_name() == "history.jsonl"
            && let Ok(file) = File::open(entry.path())
        {
            histories.entry(entry.path()).or_insert(file);
        }
    }
}

/// Runs a command that must accuse nobody. Returns the faults in its histories, each as its name and its nodes.
fn injected(line: &str) -> Vec<(String, BTreeSet<String>)> {
    let (dir, mut histories) = (folder(), BTreeMap::new());
    let run = || workloads(dir.path()).args(line.split(' ')).output().unwrap();
    let (code, out, errors) = std::thread::scope(|scope| {
        let command = scope.spawn(run);
        // A campaign deletes the history of a valid run, which an open file survives.
        while !command.is_finished() {
            open_histories(dir.path(), &mut histories);
            std::thread::sleep(Duration::from_millis(20));
        }
        said(&command.join().unwrap())
    });
    // etcd's locks are known to be unsafe.
    let is_expected = matches!(code, Some(0 | 2)) || code == Some(1) && line.contains(" lease ");
    assert!(is_expected, "{line}: {out}{errors}");
    assert!(!histories.is_empty(), "{line} has no history: {out}");
    let mut faults = Vec::new();
    for line in histories.into_values().flat_map(|it| BufReader::new(it).lines()) {
        let event: Value = serde_json::from_str(&line.unwrap()).unwrap();
        if event["process"] == "nemesis" && event["value"]["event"] == "applied" {
            let processes = event["value"]["effect"]["processes"].as_object();
            let nodes = processes.into_iter().flat_map(|it| it.keys().cloned());
            faults.push((event["f"].as_str().unwrap().to_owned(), nodes.collect()));
        }
    }
    faults
}

/// The names of the faults that a command injects.
fn faults_of(line: &str) -> BTreeSet<String> {
    injected(line).into_iter().map(|(name, _)| name).collect()
}

#[test]
#[ignore = "needs FUSE"]
fn hunt_with_exercise_keeps_to_its_scope_and_its_flags() {
    let dir = folder();
    let unsynced =
        include_str!("../../../systems/sqlite.toml").replace("synchronous = extra", "synchronous = off");
    let client = include_str!("../../../systems/sqlite_client.py");
    fs::write(dir.path().join("sqlite_client.py"), client).unwrap();
    for (scope, flags, expected) in [
        ("'power-failure'", "", &["kill", "stop"][..]),
        ("", " --except power-failure,stop", &["kill"]),
        ("", " --nemesis stop", &["stop"]),
        ("", " --nemesis none", &[]),
    ] {
        let file = dir.path().join("system.toml");
        fs::write(&file, format!("{unsynced}\n[scope]\nexcept = [{scope}]\n")).unwrap();
        let hunt = format!(
            "hunt --system {} --runs 1 --time-limit 3s --no-reduce",
            file.display()
        );
        let faults = faults_of(&format!("{hunt}{flags}"));
        assert_eq!(faults.is_empty(), expected.is_empty(), "{scope}{flags}");
        assert!(
            faults.iter().all(|it| expected.contains(&it.as_str())),
            "{scope}{flags}: {faults:?}"
        );
    }
}

#[test]
fn random_kills_spare_an_excluded_node_and_overlapping_kills_leave_one_node() {
    let dir = folder();
    let run = store(dir.path(), SYSTEM, ("import", "import"));
    let kill = |at: u64, lasting: u64, target: &str| {
        serde_json::json!({
            "at": format!("{at}ms"), "lasting": format!("{lasting}ms"), "recovery": "0s",
            "fault": {"fault": "kill", "target": target},
        })
    };
    let random = Vec::from_iter((1..=8).map(|it| kill(it * 400, 100, "one")));
    let overlapping = vec![
        kill(500, 2000, "n1"),
        kill(800, 1000, "n2"),
        kill(1100, 500, "n3"),
    ];
    for (steps, except, spared) in [(random, "kill-n2", "n2"), (overlapping, "kill-all", "n3")] {
        let plan = dir.path().join("plan.json");
        fs::write(
            &plan,
            serde_json::json!({"seed": 1, "length": "4s", "steps": steps}).to_string(),
        )
        .unwrap();
        let line = format!("{run} --nodes 3 --plan {} --except {except}", plan.display());
        let kills = injected(&line);
        assert!(kills.len() >= 2, "{kills:?}");
        assert!(
            kills.iter().all(|(_, nodes)| !nodes.contains(spared)),
            "{kills:?}"
        );
    }
}

#[test]
fn run_passes_although_its_kills_must_spare_the_leader_or_other_nodes() {
    for except in ["kill-leader", "kill-n1,kill-n2"] {
        let load = "--nodes 3 --rate 50 --time-limit 6s --seed 1";
        let line = format!("run {load} --nemesis kill-one --except {except}");
        crate::services::expect(folder().path(), &line, 0);
    }
}

#[test]
fn matrix_runs_only_the_given_workload() {
    let line = "matrix --workload set --nodes 1 --nemesis none --rate 100 --time-limit 2s";
    let out = crate::services::expect(folder().path(), line, 0);
    assert!(out.contains("set") && !out.contains("register"), "{out}");
}

/// Every built-in workload, `exercise` and a user's workload, each with a system that can run it.
fn all_workloads() -> Vec<String> {
    let systems = [
        "kvnode --nodes 3",
        "etcd --nodes 3",
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks/services/system.toml"),
        "sqlite",
    ];
    let list = workloads::cli::list::text();
    let listed = list
        .lines()
        .filter_map(|line| Workload::named(line.split_whitespace().next()?));
    let names = BTreeSet::from_iter(listed.map(|it| it.name).chain(["exercise"])).into_iter();
    let with_system = |name| {
        let mut all = systems
            .iter()
            .map(|system| format!("--workload {name} --system {system}"));
        let is_valid = |flags: &String| {
            // Valid settings get as far as the results directory, and fail there with 255.
            let line = format!("run {flags} --store /dev/null/store");
            workloads(folder().path())
                .args(line.split(' '))
                .output()
                .unwrap()
                .status
                .code()
                != Some(254)
        };
        all.find(is_valid)
            .unwrap_or_else(|| panic!("no system runs {name}"))
    };
    let own = concat!(
        "--system ",
        env!("CARGO_MANIFEST_DIR"),
        "/templates/jobs/system.toml"
    );
    names.map(with_system).chain([own.to_owned()]).collect()
}

fn assert_no_workload_gets_an_excluded_fault(command: &str) {
    let mut seen = BTreeSet::new();
    for workload in all_workloads() {
        let flags = "--except kill,pause,partition-leader --time-limit 4s --rate 50 --seed 1";
        let faults = faults_of(&format!("{command} {workload} {flags}"));
        let excluded = ["kill", "restart", "crash-loop", "power-failure", "wipe", "pause"];
        assert!(
            !excluded.iter().any(|it| faults.contains(*it)),
            "{workload}: {faults:?}"
        );
        seen.extend(faults);
    }
    assert!(seen.contains("partition") && seen.contains("stop"), "{seen:?}");
}

#[test]
#[ignore = "needs etcd and FUSE"]
fn run_injects_no_excluded_fault_with_any_workload() {
    assert_no_workload_gets_an_excluded_fault("run");
}

#[test]
#[ignore = "needs etcd and FUSE"]
fn soak_injects_no_excluded_fault_with_any_workload() {
    assert_no_workload_gets_an_excluded_fault("soak --runs 1 --keep-all --no-reduce");
}

#[test]
#[ignore = "needs etcd and FUSE"]
fn matrix_injects_no_excluded_fault_with_any_workload() {
    assert_no_workload_gets_an_excluded_fault("matrix --runs 1 --keep-all --no-reduce");
}

#[test]
#[ignore = "needs etcd and FUSE"]
fn hunt_injects_no_excluded_fault_with_any_workload() {
    assert_no_workload_gets_an_excluded_fault("hunt --runs 1 --no-reduce");
}
