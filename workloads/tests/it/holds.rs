//! Tests holds of file calls and connections.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::program::folder;
use crate::services::{expect, read};

const MOCK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks/holds");
const RAFT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/raft/system.toml");
const TEMPLATE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/templates/raft/system.toml");

/// Writes a plan of one fault that lasts `seconds`, and returns the flags that run it.
fn planned(dir: &Path, fault: &Value, seconds: u32) -> String {
    let step = json!({"at": "1s", "lasting": format!("{seconds}s"), "recovery": "0s", "fault": fault});
    let plan = json!({"seed": 1, "length": format!("{}s", seconds + 3), "steps": [step]});
    fs::write(dir.join("plan.json"), plan.to_string()).unwrap();
    format!("run --seed 1 --plan {}/plan.json", dir.display())
}

fn hold(point: &str) -> Value {
    json!({"fault": "hold", "target": "n1", "point": point})
}

#[test]
fn held_connection_delivers_the_bytes_of_a_sender_that_gave_up_while_others_go_on() {
    for cluster in ["lab", "loopback"] {
        let dir = folder();
        let run = planned(dir.path(), &hold("connection to n2"), 4);
        let out = expect(
            dir.path(),
            &format!("{run} --system {MOCK}/system.toml --cluster {cluster}"),
            0,
        );
        assert!(out.contains("hold n1 connection to n2: n1 -> n2"), "{out}");
        let log = read(dir.path(), "n2/node.log");
        let (earlier, _) = log.split_once("arrived whole and late").expect(&log);
        // About fifteen messages a second overtake the one that is held.
        assert!(
            earlier.matches("whole and on time").count() > 15,
            "{cluster}: {log}"
        );
    }
}

#[test]
fn stalled_connections_arrive_whole_while_others_overtake_them() {
    let case = |cluster: &str| {
        let dir = folder();
        let fault = json!({"fault": "links", "from": "n1", "to": "n2", "link": {"stall": "1100ms"}});
        // One in twenty stalls, so a run whose 300 messages are all on time is less likely than one in a million.
        let run = planned(dir.path(), &fault, 25);
        let flags = format!("--system {MOCK}/system.toml --cluster {cluster}");
        let out = expect(dir.path(), &format!("{run} {flags}"), 0);
        assert!(out.contains("late-connection ("), "{out}");
        let log = read(dir.path(), "n2/node.log");
        let [late, on_time] = ["whole and late", "whole and on time"].map(|it| log.matches(it).count());
        assert!(0 < late && late < on_time, "{cluster}: {log}");
    };
    std::thread::scope(|threads| {
        threads.spawn(|| case("lab"));
        case("loopback");
    });
}

#[test]
fn pattern_matches_the_text_that_the_diagram_shows_of_a_message() {
    for cluster in ["lab", "loopback"] {
        let dir = folder();
        let run = planned(dir.path(), &hold("message to n2 matching snapshot at index"), 2);
        let flags = format!("--system {MOCK}/system.toml:encoded --cluster {cluster}");
        let out = expect(dir.path(), &format!("{run} {flags}"), 0);
        assert!(out.contains("n1 -> n2"), "{out}");
    }
}

#[test]
fn reset_connection_loses_its_bytes() {
    for cluster in ["lab", "loopback"] {
        let (dir, mut fault) = (folder(), hold("connection"));
        fault["meanwhile"] = json!(["reset"]);
        let run = planned(dir.path(), &fault, 2);
        expect(
            dir.path(),
            &format!("{run} --system {MOCK}/system.toml --cluster {cluster}"),
            0,
        );
        assert!(
            read(dir.path(), "plan.json").contains("connection to n2"),
            "a replay holds the same link"
        );
        let log = read(dir.path(), "n2/node.log");
        assert!(
            log.contains("arrived with ") && !log.contains("whole and late"),
            "{cluster}: {log}"
        );
    }
}

#[test]
#[ignore = "needs FUSE"]
fn held_call_leaves_the_other_calls_of_its_folder_running() {
    for point in ["before rename a.tmp", "before write a.tmp", "after write a.tmp"] {
        let dir = folder();
        let run = planned(dir.path(), &hold(point), 2);
        expect(dir.path(), &format!("{run} --system {MOCK}/system.toml"), 0);
        let log = read(dir.path(), "n1/node.log");
        assert!(
            log.contains("b was saved while the other file waited"),
            "{point}: {log}"
        );
    }
}

#[test]
#[ignore = "needs FUSE"]
fn exit_during_a_hold_is_a_crash_unless_the_system_file_expects_it() {
    let dir = folder();
    let dir = dir.path();
    let run = planned(dir, &hold("before rename a.tmp"), 2);
    let out = expect(dir, &format!("{run} --system {MOCK}/system.toml:watchdog"), 1);
    assert!(
        out.contains("Node n1 crashed") && out.contains("proof: hold n1 before rename a.tmp: n1 ("),
        "{out}"
    );

    let system = fs::read_to_string(format!("{MOCK}/system.toml")).unwrap();
    let system = system
        .replace("{here}", MOCK)
        .replace("[scope]", "[scope]\nexits_on_stall = true");
    fs::write(dir.join("system.toml"), system).unwrap();
    let out = expect(
        dir,
        &format!("{run} --system {}/system.toml:watchdog", dir.display()),
        0,
    );
    assert!(out.contains("exit code 3"), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn hold_that_never_happens_is_not_a_pass() {
    let dir = folder();
    let run = planned(dir.path(), &hold("before delete nothing"), 1);
    let out = expect(dir.path(), &format!("{run} --system {MOCK}/system.toml"), 2);
    assert!(
        out.contains("`hold n1 before delete nothing` never happened"),
        "{out}"
    );
}

#[test]
fn hold_that_cannot_work_is_refused_with_the_remedy() {
    for (field, value, remedy) in [
        ("during", json!("snapshots"), "has no [fault.snapshots]"),
        ("during", json!("election"), "use --nodes 3"),
        ("meanwhile", json!(["reset"]), "only a connection can be reset"),
        ("point", json!("at rename"), "is not a point of a hold"),
    ] {
        let (dir, mut fault) = (folder(), hold("before rename"));
        fault[field] = value;
        let run = planned(dir.path(), &fault, 1);
        let out = expect(dir.path(), &format!("{run} --system {MOCK}/system.toml"), 254);
        assert!(out.contains(remedy), "{out}");
    }
}

#[test]
#[ignore = "needs FUSE"]
fn sweep_finds_the_calls_of_a_snapshot_transfer_and_records_each_try() {
    let dir = folder();
    let sweep = json!({
        "fault": "hold", "target": "all", "point": "each call", "during": "snapshot", "meanwhile": ["kill"],
    });
    let run = planned(dir.path(), &sweep, 1);
    expect(
        dir.path(),
        &format!("{run} --system {RAFT} --workload write-once"),
        0,
    );
    let executed: Value = serde_json::from_str(&read(dir.path(), "plan.json")).unwrap();
    let steps = executed["steps"].as_array().unwrap();
    let points = Vec::from_iter(steps.iter().map(|step| step["fault"]["point"].as_str().unwrap()));
    assert!(
        matches!(points[..], ["none", .., last] if last.starts_with("before rename ")),
        "{points:?}"
    );
}

#[test]
fn template_passes_a_storm_with_late_connections_and_handovers() {
    let dir = folder();
    let storm = json!({"fault": "storm", "with": ["late-connection", "handover", "partition", "hold"]});
    let run = planned(dir.path(), &storm, 20);
    let out = expect(
        dir.path(),
        &format!("{run} --system {TEMPLATE} --workload write-once --rate 60"),
        0,
    );
    assert!(
        out.contains("late-connection (") && out.contains("step-down ("),
        "{out}"
    );
}
