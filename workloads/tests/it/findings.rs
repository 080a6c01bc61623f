//! Bugs that a linearizable history hides, and loads that would otherwise test too little.

use std::fs;

use crate::pacing::{FRAGILE, fragile_with, run};
use crate::program::folder;

const BRIEF: &str = "--recovery 200ms..2s --rate 100 --seed 1";

#[test]
fn revisions_that_start_again_after_a_restart_are_invalid() {
    let dir = folder();
    // With a single key, the first write after a restart already reuses a revision.
    let flags = format!("{FRAGILE}:counted {BRIEF} --nemesis kill-one --keys 1 --time-limit 10s");
    let run = run(dir.path(), &flags, 1);
    assert_eq!(
        run.results["anomalies"][0]["kind"], "revision-reused",
        "{}",
        run.out
    );
}

#[test]
fn a_store_that_hangs_after_one_more_write_is_invalid_unless_it_promises_no_recovery() {
    let case = |scope: &str, code| {
        let dir = folder();
        let store = fragile_with(dir.path(), scope);
        run(
            dir.path(),
            &format!("{store}:hung {BRIEF} --timeout 500ms --nemesis kill-all"),
            code,
        )
    };
    std::thread::scope(|threads| {
        threads.spawn(|| case("[scope]\nno_recovery = [\"kill-all\"]", 2));
        let hung = case("", 1);
        assert_eq!(
            hung.results["anomalies"][0]["kind"], "no-recovery",
            "{}",
            hung.out
        );
    });
}

#[test]
fn replicas_are_compared_through_an_operation() {
    let dir = folder();
    let replica =
        "[replica]\npath = \"/state\"\nrules = [{ outcome = \"ok\", rev = \"/index\", value = \"/state\" }]";
    let store = fragile_with(dir.path(), replica);
    let flags = format!("{store} --nemesis none --time-limit 1s --rate 50 --weights set:1");
    let alone = run(dir.path(), &flags, 0);
    assert_eq!(alone.results["conduct"]["replicas"][0]["applied"], 1);
    let two = run(dir.path(), &format!("{flags} --nodes 2"), 1);
    assert_eq!(two.results["anomalies"][0]["kind"], "divergence", "{}", two.out);
}

#[test]
fn clients_follow_the_leader_and_some_stay_behind() {
    let dir = folder();
    let flags = "--system workloads/tests/mocks/picky.toml --workload register --nemesis none --concurrency 15 \
                 --rate 200 --ops 600 --time-limit 60s";
    let coverage = run(dir.path(), flags, 0).results["coverage"].clone();
    let count = |name: &str| coverage[name].as_u64().expect("a count");
    assert!(2 * count("succeeded") > count("operations"), "{coverage}");
    let history = fs::read_to_string(dir.path().join("store/latest/history.jsonl")).expect("a history");
    // The first client sends all its requests to n1.
    let of_first = history.lines().filter(|line| line.contains(r#""process":0,"#));
    let nodes: Vec<bool> = of_first.map(|line| line.contains(r#""node":"n1""#)).collect();
    assert!(nodes.len() > 4 && !nodes.contains(&false), "{nodes:?}");
}
