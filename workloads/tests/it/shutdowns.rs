//! Tests which exits of a node are the store's fault.

use crate::program::folder;
use crate::services::{expect, results};

pub(crate) const FAILING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/failing");

fn run(variant: &str, nemesis: &str) -> String {
    let load = "--workload register --nodes 1 --rate 40 --seed 1 --time-limit 5s --fault-duration 300ms --recovery 1s";
    format!("run --system {FAILING}/system.toml{variant} --nemesis {nemesis} {load}")
}

#[test]
fn panic_during_a_graceful_stop_is_a_crash() {
    let output = expect(folder().path(), &run(":panic", "stop"), 1);
    assert!(
        output.contains("crash: panic close of closed channel"),
        "{output}"
    );
}

#[test]
fn error_code_after_a_graceful_stop_is_a_doubt_only_with_a_logged_failure() {
    let dir = folder();
    expect(dir.path(), &run("", "stop"), 0);
    expect(dir.path(), &run(":verify", "stop"), 2);
    assert_eq!(results(dir.path())["reasons"][0]["kind"], "suspect-exit");
}

#[test]
fn exit_for_lack_of_real_disk_space_is_a_doubt() {
    let dir = folder();
    expect(dir.path(), &run(":no-space", "none"), 2);
    assert_eq!(results(dir.path())["reasons"][0]["kind"], "out-of-space");
}
