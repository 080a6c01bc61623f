//! Tests of coverage and situations, on made-up histories.

use serde_json::{Value, json};

use super::*;
use crate::analysis::made_up::Run;

#[test]
fn calls_that_the_disk_does_not_model_are_in_the_summary_once() {
    let mut run = Run::new("kv", 2);
    for node in ["n1", "n2"] {
        let unmodelled = ["`syncfs` has no effect"];
        run.note(
            10,
            json!({"event": "disk-loss", "node": node, "files": [], "omitted": 0, "unmodelled": unmodelled}),
        );
    }
    assert_eq!(
        Coverage::of(&run.history()).summary()[1..],
        ["Disk: `syncfs` has no effect"]
    );
}

#[test]
fn a_kill_of_a_node_that_is_still_starting_is_counted_apart() {
    let mut run = Run::new("kv", 2);
    run.stop("kill", &["n1"], (100, 110))
        .stop("kill", &["n1"], (120, 130));
    run.set(135, "n2", "k", 1).stop("kill", &["n1"], (140, 150));
    run.set(500, "n1", "k", 2).stop("kill", &["n1"], (600, 610));
    let coverage = Coverage::of(&run.history());
    assert_eq!((coverage.restarts, coverage.restarts_while_starting), (4, 2));
}

#[test]
fn deleting_the_pod_of_the_leader_is_a_restart_and_a_failover() {
    let mut run = Run::new("kv", 3);
    run.role(0, "n1", "leader", 1);
    for (at, node) in [(1000, "n1"), (5000, "n3")] {
        let seen = json!([{"probe": "trial", "node": node, "seen": "succeeded", "as_wanted": true}]);
        let fault = json!({"fault": "action", "name": "delete-pod", "target": "leader"});
        run.note(at, json!({"event": "begin"}));
        run.note(at + 2000, json!({"event": "applied", "id": at, "fault": fault, "description": node, "effect": {}, "seen": seen, "bit": true, "over": true}));
    }
    run.role(1200, "n1", "silent", 1).role(1800, "n2", "leader", 2);
    run.note(9000, json!({"event": "measured", "startup_ms": 1, "recovery_ms": null, "recovery_limit_ms": 1, "planned_rate": 1}));
    let coverage = Coverage::of(&run.history());
    assert_eq!(
        (coverage.failovers, coverage.failover_ms, coverage.restarts),
        (Some(1), Some(800), 2)
    );
}

#[test]
fn every_change_of_leader_is_a_failover_but_a_paused_leader_that_returns_is_not() {
    let mut run = Run::new("kv", 3);
    run.role(0, "n1", "leader", 1).stop("kill", &["n3"], (50, 60));
    run.role(100, "n1", "silent", 1).role(300, "n2", "leader", 2);
    run.note(
        400,
        json!({"event": "isolation", "aimed": true, "lasted_ms": 300, "failover_ms": 200, "limit_ms": 9000}),
    );
    run.role(500, "n1", "leader", 1)
        .role(600, "n3", "leader", 3)
        .role(700, "n1", "leader", 4);
    assert_eq!(Coverage::of(&run.history()).failovers, Some(3));
}

#[test]
fn a_system_without_a_leader_gets_no_sentence_about_one() {
    let mut run = Run::new("kv", 3);
    run.note(
        900,
        json!({"event": "isolation", "aimed": true, "lasted_ms": 500, "failover_ms": null, "limit_ms": 9000}),
    );
    let mentions_leader = |run: &mut Run| {
        let coverage = Coverage::of(&run.history());
        [
            coverage.summary().concat(),
            coverage.doubt(&Plan::default()).expect("too short").message,
        ]
        .map(|text| text.contains("leader"))
    };
    assert_eq!(mentions_leader(&mut run), [false; 2]);
    assert_eq!(mentions_leader(run.role(0, "n1", "leader", 1)), [true; 2]);
}

#[test]
fn store_that_never_fails_over_is_in_doubt_only_if_it_promises_to() {
    let mut run = Run::new("kv", 3);
    run.note(
        9900,
        json!({"event": "isolation", "aimed": true, "lasted_ms": 9000, "failover_ms": null, "limit_ms": 9000}),
    );
    let doubt = |fails_over| {
        let plan = Plan {
            fails_over,
            ..Plan::default()
        };
        Coverage::of(&run.clone().history())
            .doubt(&plan)
            .map(|it| it.kind)
    };
    assert_eq!(doubt(true), Some(DoubtKind::NeverFailedOver));
    assert_eq!(doubt(false), None);
}

#[test]
fn coverage_omits_what_cannot_apply_to_the_system() {
    let mut run = Run::new("kv", 2);
    let notes = [
        "kill-leader (the file of system s has no [leader])",
        "power-failure (excluded by [scope])",
        "clock (libfaketime is missing)",
    ];
    run.header["notes"] = json!(notes.map(|note| format!("{SKIPPED}{note}")));
    assert_eq!(
        Coverage::of(&run.history()).summary(),
        ["Not reached: overlap (no race on a key was tested). Skipped: clock"]
    );
}

fn times(run: &mut Run, name: &str) -> u64 {
    let situation: Situation = name.parse().expect(name);
    Coverage::of(&run.history())
        .situations
        .get(&situation)
        .copied()
        .unwrap_or(0)
}

/// Pauses n1 while n2 writes its own key, with the note of a runner that takes this for a failover.
fn two_shards() -> Run {
    let mut run = Run::new("kv", 4);
    run.set(10, "n1", "a", 1).set(20, "n2", "b", 1);
    run.stop("pause", &["n1"], (100, 1000)).set(110, "n2", "b", 2);
    run.note(
        999,
        json!({"event": "isolation", "aimed": true, "lasted_ms": 899, "failover_ms": 11, "limit_ms": 9000}),
    );
    run
}

#[test]
fn shard_fails_over_only_when_a_new_leader_appears() {
    let mut run = two_shards();
    assert_eq!(times(run.role(0, "n1", "leader", 1), "failover"), 1);
    run.role(0, "n2", "leader", 1)
        .role(300, "n2", "silent", 1)
        .role(400, "n2", "leader", 1);
    assert_eq!(times(run.role(9000, "n4", "leader", 2), "failover"), 0);
    assert!(Coverage::of(&run.history()).doubt(&Plan::default()).is_some());
    assert_eq!(times(run.clone().role(1500, "n3", "leader", 2), "failover"), 1);
    let coverage = Coverage::of(&run.role(600, "n3", "leader", 2).history());
    assert_eq!(
        (coverage.failover_ms, coverage.doubt(&Plan::default())),
        (Some(500), None)
    );
    assert_eq!(times(run.role(700, "n3", "follower", 2), "failover"), 0);
}

#[test]
fn shard_without_a_leader_fails_over_only_when_its_key_moves() {
    let mut run = two_shards();
    run.operation(30, "n2", ("set", "a"), json!(2), ("fail", json!(2)));
    run.events.last_mut().expect("a completion").1["error"] = "sent to another node: MOVED".into();
    assert_eq!(times(&mut run, "failover"), 0);
    assert_eq!(times(run.set(600, "n3", "a", 3), "failover"), 1);
    run.note(50, json!({"event": "begin"}));
    run.events.last_mut().expect("a note").1["f"] = "action".into();
    assert_eq!(times(&mut run, "failover"), 0);
}

#[test]
fn overlap_needs_one_key_a_write_and_two_results() {
    let mut run = Run::new("kv", 1);
    run.set(10, "n1", "a", 1).set(10, "n1", "b", 1);
    run.get(20, "n1", "a", 1).get(20, "n1", "a", 1);
    run.set(30, "n1", "a", 2)
        .operation(30, "n1", ("set", "a"), json!(3), ("info", json!(3)));
    assert_eq!(times(&mut run, "overlap"), 0);
    assert_eq!(times(run.get(10, "n1", "a", 1), "overlap"), 1);
    let mut run = Run::new("list-append", 1);
    for (element, key, overlaps) in [(1, 1, 0), (2, 2, 0), (3, 1, 1)] {
        run.write(
            10,
            "n1",
            "txn",
            "",
            json!([["append", key, element], ["r", key, null]]),
        );
        assert_eq!(times(&mut run, "overlap"), overlaps);
    }
}

#[test]
fn recovery_needs_a_response_of_the_struck_node() {
    let mut run = Run::new("kv", 2);
    run.set(10, "n1", "k", 1)
        .stop("power-failure", &["n1"], (100, 200));
    run.lose(101, "n1", &[]).set(300, "n2", "k", 2);
    let names = ["fault:power-failure", "recovery", "unsynced-data-lost"];
    assert_eq!(names.map(|name| times(&mut run, name)), [1, 0, 0]);
    run.lose(102, "n1", &[("log", "writes", 10, 10)])
        .get(400, "n1", "k", 2);
    assert_eq!(names.map(|name| times(&mut run, name)), [1, 1, 1]);
}

#[test]
fn results_name_statuses_and_not_data() {
    let mut run = Run::new("program", 1);
    let mut call = |f: &str, result: Value| {
        let place = run.events.len();
        run.operation(10 * place as i64, "n1", (f, "k"), Value::Null, ("ok", result));
        run.events[place].1["write?"] = (f != "look").into();
    };
    call("book", json!(true));
    call("book", json!(false));
    call("pay", json!({"id": 7, "status": "no funds"}));
    call("look", json!("broken"));
    call("look", json!([]));
    ('a'..='z').for_each(|name| call("rename", json!(name)));
    assert_eq!(
        Coverage::of(&run.history()).summary()[1],
        "Results: book (1 false, 1 true), look (1 empty, 1 value), pay (1 status=no-funds), rename (26 value)"
    );
}
