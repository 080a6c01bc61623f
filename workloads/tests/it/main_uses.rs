//! Short live tests of the README's commands. `QUICK_LIVE` in `ci/test` names those of the other main uses.

use std::path::Path;

use crate::program::{folder, said, workloads};

/// Runs `workloads`, which must exit with `code`, and returns its standard output.
fn exits<'a>(dir: &Path, arguments: impl IntoIterator<Item = &'a str>, code: i32) -> String {
    let (exit, out, errors) = said(&workloads(dir).args(arguments).output().expect("starts"));
    assert_eq!(exit, Some(code), "{out}{errors}");
    out
}

#[test]
fn planted_bug_is_invalid() {
    let line = "run --bug cas-not-atomic --workload cas-register --nodes 3 --keys 1 --nemesis none --seed 3";
    let out = exits(folder().path(), line.split(' '), 1);
    assert!(out.contains("not linearizable"), "{out}");
    assert_eq!(out.contains("use --release"), cfg!(debug_assertions), "{out}");
}

#[test]
#[ignore = "needs FUSE"]
fn crash_finds_a_missing_sync_and_replay_reproduces_it() {
    let dir = folder();
    let crash = [
        "crash",
        "--setup=echo old >config",
        "--run=echo new >next; mv next config",
        "--check=grep -qxE 'old|new' config",
    ];
    let out = exits(dir.path(), crash, 1);
    assert!(out.contains("check-failed needs power-failure"), "{out}");
    let finding = dir.path().join("store/latest/findings/1");
    let out = exits(dir.path(), ["replay", finding.to_str().expect("text")], 1);
    assert!(out.contains("REPRODUCED"), "{out}");
}
