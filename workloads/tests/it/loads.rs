//! End-to-end tests of each workload, and of the flags that shape the load, on a live cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::program::{said, workloads};

/// Performs a short run that must exit with `code`, and returns its `results.json`.
fn run(dir: &Path, workload: &str, more: &[&str], code: i32) -> serde_json::Value {
    let output = workloads(dir)
        .args(["run", "--workload", workload])
        .args(more)
        .args(["--nodes", "3", "--concurrency", "9", "--seed", "5"])
        .output()
        .expect("starts");
    let (exit, out, errors) = said(&output);
    assert_eq!(exit, Some(code), "{workload} {more:?}, seed 5: {out}{errors}");
    let results = std::fs::read(dir.join("store/latest/results.json")).expect("read");
    serde_json::from_slice(&results).expect("JSON")
}

/// How many operations succeeded while the load was on.
fn done(results: &serde_json::Value, f: &str) -> u64 {
    results["conduct"]["done"]["load"][f].as_u64().unwrap_or(0)
}

#[test]
fn what_is_watched_counted_and_moved_at_once_is_valid_and_evidence() {
    let dir = crate::program::folder();
    let cases = [
        ("watch", "10s", &["watch", "set", "get"][..]),
        ("monotonic", "2s", &["inc", "read"]),
        ("list-append", "2s", &["txn"]),
        ("queue", "2s", &["enqueue"]),
        ("lock", "2s", &["acquire", "release"]),
        ("bank", "2s", &["transfer", "read"]),
    ];
    for (workload, seconds, expected) in cases {
        let quiet = [
            "--nemesis",
            "none",
            "--rate",
            "200",
            "--keys",
            "6",
            "--time-limit",
            seconds,
        ];
        let results = run(dir.path(), workload, &quiet, 0);
        for f in expected {
            assert!(done(&results, f) >= 10, "{workload}: {f}: {results}");
        }
    }
    // The watches returned changes, and later watches resumed from earlier ones.
    let watched = std::fs::read_dir(dir.path().join("store/kvnode-watch")).expect("a run");
    let folder = watched
        .map(|entry| entry.expect("an entry").path())
        .next()
        .expect("one run");
    let history = std::fs::read_to_string(folder.join("history.jsonl")).expect("read");
    let events = history
        .lines()
        .map(|line| serde_json::from_str(line).expect("JSON"));
    let watches: Vec<serde_json::Value> = events
        .filter(|event: &serde_json::Value| event["f"] == "watch" && event["type"] == "ok")
        .collect();
    let changes: usize = watches
        .iter()
        .filter_map(|event| event["value"].as_array())
        .map(Vec::len)
        .sum();
    let nodes: BTreeSet<&str> = watches
        .iter()
        .filter_map(|event| event["node"].as_str())
        .collect();
    assert!(
        changes > 50 && nodes.len() == 3,
        "{changes} changes told by {nodes:?}"
    );
}

/// Transactions are emulated by cas if the system has none, and are correct only if its cas is atomic.
#[test]
fn transactions_by_cas_are_valid_where_cas_is_atomic_and_illegal_where_not() {
    let dir = crate::program::folder();
    let file = include_str!("../../../systems/kvnode.toml");
    let (before, _) = file.split_once("[operation.txn]").expect("the last operation");
    let system = dir.path().join("no-txn.toml");
    std::fs::write(&system, before).expect("written");
    let system = system.to_str().expect("text");
    let load = ["--system", system, "--rate", "400", "--time-limit"];
    let faults = ["20s", "--nemesis", "kill-leader,partition-leader"];
    let results = run(dir.path(), "list-append", &[&load[..], &faults].concat(), 0);
    assert!(done(&results, "txn") >= 50, "{results}");
    let settings = &results["settings"]["transactions"];
    assert!(
        settings.as_str().is_some_and(|how| how.contains("cas")),
        "{settings}"
    );
    let bug = ["120s", "--nemesis", "none", "--bug", "cas-not-atomic"];
    run(dir.path(), "list-append", &[&load[..], &bug].concat(), 1);
}

/// The system serves HTTPS with a self-signed certificate that names no address, and requires a client certificate.
/// Both the clients and the nemesis' leader query get through.
#[test]
fn a_store_behind_tls_is_tested_like_any_other() {
    let dir = crate::program::folder();
    let own = rcgen::generate_simple_self_signed(["ordeal.example".to_owned()]).expect("a certificate");
    std::fs::write(dir.path().join("own.pem"), own.cert.pem()).expect("written");
    std::fs::write(dir.path().join("own.key"), own.signing_key.serialize_pem()).expect("written");
    let login = "[login]\ncertificate = \"own.pem\"\nkey = \"own.key\"\n\n[params]";
    let tls = "\"--tls-cert\", \"{here}/own.pem\", \"--tls-key\", \"{here}/own.key\", \"--client-ca\", \"{here}/own.pem\",";
    let file = include_str!("../../../systems/kvnode.toml")
        .replace("name = \"kvnode\"", "name = \"kvnode-tls\"\ndriver = \"https\"")
        .replace("[params]", login)
        .replace("\"--insecure\",", &format!("\"--insecure\", {tls}"));
    let system = dir.path().join("tls.toml");
    std::fs::write(&system, file).expect("written");
    let system = system.to_str().expect("text");
    let load = [
        "--system",
        system,
        "--rate",
        "400",
        "--time-limit",
        "10s",
        "--nemesis",
        "kill-leader",
    ];
    let results = run(dir.path(), "register", &load, 0);
    assert!(done(&results, "set") >= 50, "{results}");
}

/// Followers that redirect to the leader serve no reads, not even final ones, and the run is still valid.
#[test]
fn a_store_whose_followers_send_clients_to_the_leader_is_valid_and_evidence() {
    let dir = crate::program::folder();
    let elsewhere = "rules = [\n  { outcome = \"elsewhere\", status = \"307\" },";
    let file = include_str!("../../../systems/kvnode.toml")
        .replace(
            "query = { key = \"{key}\"",
            "query = { forward = \"0\", key = \"{key}\"",
        )
        .replace(
            "json = { key = \"{key}\"",
            "json = { forward = false, key = \"{key}\"",
        )
        .replace("rules = [", elsewhere);
    assert_eq!(
        file.matches("forward").count(),
        5,
        "of get, set, cas, append, delete"
    );
    let system = dir.path().join("redirecting.toml");
    std::fs::write(&system, file).expect("written");
    let system = system.to_str().expect("text");
    let output = workloads(dir.path())
        .args(["doctor", "--nodes", "3", "--timeout", "5s", "--system", system])
        .output()
        .expect("starts");
    let (exit, out, errors) = said(&output);
    assert_eq!(exit, Some(0), "{out}{errors}");
    assert!(out.contains("sent to another node: 307"), "{out}");
    let faults = ["--nemesis", "kill-leader,partition-leader", "--time-limit", "10s"];
    let results = run(
        dir.path(),
        "register",
        &[&["--system", system, "--rate", "600"][..], &faults].concat(),
        0,
    );
    assert!(done(&results, "set") >= 50, "{results}");
    let history = std::fs::read_to_string(dir.path().join("store/latest/history.jsonl")).expect("a history");
    let is_redirected = |line: &&str| line.contains(r#""f":"get""#) && line.contains("sent to another node");
    assert!(history.lines().filter(is_redirected).count() >= 10, "{results}");
}

/// The invocations of the last run, up to the end of its load.
fn invoked(dir: &Path) -> Vec<serde_json::Value> {
    let history = std::fs::read_to_string(dir.join("store/latest/history.jsonl")).expect("read");
    let events = history.lines().skip(1);
    let events = events.map(|line| serde_json::from_str::<serde_json::Value>(line).expect("JSON"));
    // The `load-over` event marks the end of the load.
    events
        .take_while(|event| event["f"] != "load-over")
        .filter(|event| event["type"] == "invoke")
        .collect()
}

/// The load's shape shows in the history, the results, and the command that reproduces the run.
#[test]
fn bursts_reserved_clients_and_unequal_keys_are_as_they_were_asked_for() {
    const BURST: usize = 30;
    let dir = crate::program::folder();
    let shaped = [
        "--nemesis",
        "none",
        "--rate",
        "300",
        "--time-limit",
        "120s",
        "--ops",
        "600",
        "--open-loop",
        "--arrivals",
        "burst:30",
        "--reserve",
        "2:get,1:set",
        "--key-distribution",
        "zipf:1.5",
        "--ops-per-key",
        "100000",
    ];
    let results = run(dir.path(), "register", &shaped, 0);
    let setting = |name: &str| {
        let settings = results["settings"].as_object().expect("by name");
        settings[name].as_str().expect("text").to_owned()
    };
    assert_eq!(
        setting("rate"),
        "300 operations a second, open loop, in bursts of 30"
    );
    assert_eq!(setting("clients"), "9 (reserved: 2:get,1:set)");
    assert!(setting("keys").ends_with(", zipf:1.5"), "{}", setting("keys"));
    let again = results["again"].as_str().expect("a command");
    for flags in [
        "--arrivals burst:30",
        "--reserve 2:get,1:set",
        "--key-distribution zipf:1.5",
    ] {
        assert!(again.contains(flags), "{again}");
    }

    let load = invoked(dir.path());
    let (mut bursts, mut keys) = (BTreeMap::<u64, usize>::new(), BTreeMap::<&str, usize>::new());
    let mut by_client = BTreeMap::<u64, BTreeSet<&str>>::new();
    for event in &load {
        *bursts
            .entry(event["intended"].as_u64().expect("due"))
            .or_default() += 1;
        *keys.entry(event["key"].as_str().expect("a key")).or_default() += 1;
        let client = event["process"].as_u64().expect("a client") % 9;
        by_client
            .entry(client)
            .or_default()
            .insert(event["f"].as_str().expect("a name"));
    }
    let whole = bursts.values().filter(|count| **count == BURST).count();
    // The last burst may be cut short.
    assert!(bursts.len() >= 3 && whole >= bursts.len() - 1, "{bursts:?}");
    let does = |fs: &[&'static str]| BTreeSet::from_iter(fs.iter().copied());
    for (client, fs) in &by_client {
        let expected = match client {
            0 | 1 => does(&["get"]),
            2 => does(&["set"]),
            _ => does(&["get", "set"]),
        };
        assert!(fs.is_subset(&expected), "client {client} did {fs:?}");
    }
    assert_eq!(by_client[&0], does(&["get"]));
    assert_eq!(by_client[&2], does(&["set"]));
    // With weights 1/n^1.5, the first of ten keys gets half of the operations instead of a tenth.
    let most = keys.values().max().expect("some");
    assert!(most * 3 > load.len(), "{keys:?}");
}

#[test]
fn phases_weights_and_a_number_of_operations_are_as_they_were_asked_for() {
    let dir = crate::program::folder();
    let shaped = [
        "--nemesis",
        "none",
        "--phases",
        "1s:150,1s:300:set",
        "--weights",
        "get:2,set:1",
        "--ops",
        "600",
        "--open-loop",
        "--time-limit",
        "60s",
    ];
    let results = run(dir.path(), "cas-register", &shaped, 0);
    let again = results["again"].as_str().expect("a command");
    for flags in ["--phases 1s:150,1s:300:set", "--weights get:2,set:1", "--ops 600"] {
        assert!(again.contains(flags), "{again}");
    }
    assert!(!again.contains("--rate"), "{again}");

    let load = invoked(dir.path());
    assert_eq!(load.len(), 600);
    let mut done = BTreeMap::<(bool, &str), usize>::new();
    for event in &load {
        let due = event["intended"].as_u64().expect("due") / 1_000_000_000;
        let f = event["f"].as_str().expect("a name");
        *done.entry((due % 2 == 1, f)).or_default() += 1;
    }
    let names: Vec<(bool, &str)> = done.keys().copied().collect();
    assert_eq!(names, [(false, "get"), (false, "set"), (true, "set")], "{done:?}");
    assert!(done[&(false, "get")] > done[&(false, "set")], "{done:?}");
}

/// For each model, the online checker finds the violation during the load and ends it.
#[test]
fn what_is_not_atomic_and_what_is_stale_ends_the_run_of_whoever_looks_for_it() {
    let dir = crate::program::folder();
    let cases = [
        // A node that was paused serves stale state.
        ("monotonic", "follower-read", "pause"),
        ("watch", "follower-read", "pause"),
        ("set", "follower-read", "none"),
        ("counter", "follower-read", "none"),
        ("queue", "cas-not-atomic", "none"),
        ("lock", "cas-not-atomic", "none"),
        ("bank", "cas-not-atomic", "none"),
    ];
    for (workload, bug, nemesis) in cases {
        let more = [
            "--bug",
            bug,
            "--nemesis",
            nemesis,
            "--time-limit",
            "120s",
            "--keys",
            "2",
            "--rate",
            "1000",
        ];
        let results = run(dir.path(), workload, &more, 1);
        assert_eq!(results["valid"], false, "{workload} {bug}");
        let ended = results["conduct"]["cut_short"].as_str().unwrap_or_default();
        assert!(
            ended.starts_with("a violation was found"),
            "{workload} {bug}: {ended:?}"
        );
        let report = std::fs::read_to_string(dir.path().join("store/latest/report.html")).expect("read");
        assert!(report.contains("a violation was found"), "{workload} {bug}");
    }
}

#[test]
#[ignore = "needs etcd"]
fn transactions_of_etcd_are_spoken_in_its_own_way() {
    let dir = crate::program::folder();
    let quiet = [
        "--system",
        "etcd",
        "--nemesis",
        "none",
        "--rate",
        "150",
        "--time-limit",
        "4s",
    ];
    for (workload, expected) in [("list-append", "txn"), ("bank", "transfer"), ("long-fork", "txn")] {
        let results = run(dir.path(), workload, &quiet, 0);
        assert!(done(&results, expected) >= 20, "{workload}: {results}");
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_cas_in_two_steps_sends_what_the_first_found() {
    let dir = crate::program::folder();
    let more = [
        "--system",
        "etcd:two-step-cas",
        "--nemesis",
        "none",
        "--rate",
        "150",
        "--time-limit",
        "4s",
    ];
    let results = run(dir.path(), "cas-register", &more, 0);
    let swapped = results["figures"]["by_f"]["cas"]["ok"].as_u64();
    assert!(swapped >= Some(10), "{results}");
}

#[test]
#[ignore = "needs etcd"]
fn etcd_tells_its_changes_through_its_gateway() {
    let dir = tempfile::tempdir().expect("a folder");
    let more = [
        "--system",
        "etcd",
        "--nemesis",
        "none",
        "--rate",
        "200",
        "--time-limit",
        "8s",
    ];
    let results = run(dir.path(), "watch", &more, 0);
    assert!(done(&results, "watch") >= 5, "{results}");
    let history = std::fs::read_to_string(dir.path().join("store/latest/history.jsonl")).expect("read");
    let has_changes = history.lines().any(|line| {
        let event: serde_json::Value = serde_json::from_str(line).expect("JSON");
        event["f"] == "watch"
            && event["type"] == "ok"
            && event["value"].as_array().is_some_and(|changes| changes.len() > 1)
    });
    assert!(has_changes, "nothing was told");
}
