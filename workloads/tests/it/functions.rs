//! Tests holds of functions, on a store in C whose races are a few instructions wide.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::program::folder;
use crate::services::{expect, read};

const STORE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/threads/system.toml");

/// Writes a plan that holds `function` eight times, and returns the command that runs it.
fn holding(dir: &Path, function: &str) -> String {
    let fault = json!({"fault": "hold", "target": "n1", "point": format!("function {function}"), "meanwhile": ["load"]});
    let step =
        |second| json!({"at": format!("{second}s"), "lasting": "500ms", "recovery": "0s", "fault": fault});
    let plan = json!({"seed": 1, "length": "10s", "steps": Vec::from_iter((1..=8).map(step))});
    fs::write(dir.join("plan.json"), plan.to_string()).unwrap();
    let load = "--workload register --rate 1000 --seed 1";
    format!("run {load} --plan {}/plan.json --system {STORE}", dir.display())
}

#[test]
fn held_thread_exposes_a_race_and_the_finding_names_its_line() {
    let dir = folder();
    let output = expect(
        dir.path(),
        &format!("{}:stale-fill", holding(dir.path(), "store_fill_cache")),
        1,
    );
    assert!(
        output.contains("function store_fill_cache") && output.contains("n1 at store.c:"),
        "{output}"
    );
}

#[test]
fn correct_store_passes_and_its_run_records_what_each_function_reached() {
    let dir = folder();
    expect(dir.path(), &holding(dir.path(), "store_fill_cache"), 0);
    let coverage: Value = serde_json::from_str(&read(dir.path(), "functions.json")).unwrap();
    let functions = coverage["functions"].as_array().unwrap();
    let reach = |name: &str| &functions.iter().find(|it| it["name"] == name).expect(name)["reach"];
    assert_eq!([reach("store_fill_cache"), reach("store_pin")], ["held", "ran"]);
}

#[test]
fn plan_is_unknown_once_its_function_is_inlined() {
    let dir = folder();
    let run = holding(dir.path(), "store_fill_cache");
    let output = expect(dir.path(), &format!("{run}:inlined"), 2);
    assert!(output.contains("renamed or inlined"), "{output}");
}

#[test]
fn traced_node_is_paused_and_killed_like_any_other() {
    let dir = folder();
    let faults = "--nemesis pause-one,kill-one --fault-duration 500ms --recovery 500ms --time-limit 6s";
    let output = expect(
        dir.path(),
        &format!("run --system {STORE} --functions store_ --rate 200 {faults}"),
        0,
    );
    assert!(
        output.contains("that match `store_` ran, and 0 were held"),
        "{output}"
    );
}

#[test]
fn doctor_suggests_a_pattern_with_its_number_of_points() {
    let dir = folder();
    let here = Path::new(STORE).parent().unwrap().to_str().unwrap();
    let file = fs::read_to_string(STORE)
        .unwrap()
        .replace("functions = ", "# ")
        .replace("{here}", here);
    fs::write(dir.path().join("system.toml"), file).unwrap();
    let output = expect(
        dir.path(),
        &format!("doctor --system {}/system.toml", dir.path().display()),
        0,
    );
    let suggestion = output
        .lines()
        .find(|line| line.contains("functions = "))
        .expect(&output);
    assert!(
        suggestion.contains("data/threads/\"") && suggestion.contains("# points: 15,"),
        "{output}"
    );
}
