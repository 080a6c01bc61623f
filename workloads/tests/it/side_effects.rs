//! Tests that tracing and holds do to a store only what they are meant to.

use std::fs;
use std::path::Path;

use serde_json::json;

use crate::program::folder;
use crate::services::{expect, read, results};

const TESTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests");

/// Writes a plan of one hold, and returns the command that runs it on `system`.
fn holding(dir: &Path, system: &str, point: &str, seconds: u32) -> String {
    let fault = json!({"fault": "hold", "target": "n1", "point": point});
    let step = json!({"at": "1s", "lasting": format!("{seconds}s"), "recovery": "0s", "fault": fault});
    let plan = json!({"seed": 1, "length": format!("{}s", seconds + 3), "steps": [step]});
    fs::write(dir.join("plan.json"), plan.to_string()).unwrap();
    format!(
        "run --workload register --seed 1 --plan {}/plan.json --system {system}",
        dir.display()
    )
}

#[test]
fn store_that_moves_its_code_is_held_and_valid() {
    let (dir, system) = (folder(), format!("{TESTS}/data/moving/system.toml"));
    let run = holding(dir.path(), &system, "function store_fill_cache", 1);
    let output = expect(dir.path(), &format!("{run} --rate 200"), 0);
    assert!(output.contains("and 1 were held"), "{output}");
}

#[test]
fn death_by_a_breakpoint_is_a_doubt() {
    let dir = folder();
    let run = "run --workload register --nemesis none --time-limit 3s --rate 200 --functions store_set";
    expect(
        dir.path(),
        &format!("{run} --system {TESTS}/data/moving/system.toml:shared"),
        2,
    );
    let results = results(dir.path());
    assert_eq!(results["findings"], json!([]));
    assert_eq!(results["reasons"][0]["kind"], "killed-by-tracer");
}

#[test]
fn plan_holds_a_rust_function_by_its_name_in_either_mangling() {
    for variant in ["", ":v0"] {
        for name in ["store::Log<T>::append", "<store::Log<u8>>::append"] {
            let dir = folder();
            let system = format!("{TESTS}/data/mangling/system.toml{variant}");
            let run = holding(dir.path(), &system, &format!("function {name}"), 1);
            let output = expect(dir.path(), &format!("{run} --rate 100"), 0);
            assert!(output.contains("and 1 were held"), "{system} {name}: {output}");
        }
    }
}

#[test]
fn held_connection_keeps_its_other_direction_open() {
    let (dir, system) = (folder(), format!("{TESTS}/mocks/duplex/system.toml"));
    expect(
        dir.path(),
        &holding(dir.path(), &system, "connection to n2", 4),
        0,
    );
    let was_silent = |log| read(dir.path(), log).contains("long silence");
    assert_eq!(
        [was_silent("n1/node.log"), was_silent("n2/node.log")],
        [false, true]
    );
}
