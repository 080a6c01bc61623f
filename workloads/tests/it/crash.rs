//! `workloads crash` and embedded stores.

use std::fs;
use std::path::Path;

use serde_json::Value as Json;

use crate::program::{folder, said, workloads};

/// Writes the system file of `tests/data/journal.py` with one of its bugs, and returns its path.
fn journal(dir: &Path, bug: &str, top: &str) -> String {
    let (file, script) = (
        dir.join("journal.toml"),
        concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/journal.py"),
    );
    let text = format!(
        "name = \"journal\"\ndriver = \"embedded\"\n{top}\n[client]\n\
         command = [\"python3\", \"-S\", \"{script}\", \"{{data}}\", \"{bug}\"]\noperations = [\"get\", \"set\", \"maintain\"]\n"
    );
    fs::write(&file, text).expect("writable");
    file.display().to_string()
}

/// Runs a command that must exit with `code`, and returns its output.
fn expect(dir: &Path, words: &str, code: i32) -> String {
    let (exit, out, errors) = said(&workloads(dir).args(words.split(' ')).output().expect("it runs"));
    assert_eq!(exit, Some(code), "{words}\n{out}{errors}");
    out + &errors
}

/// Explores every state, and returns `crash.json`.
fn explore(dir: &Path, system: &str, code: i32) -> Json {
    expect(dir, &format!("crash --system {system} --budget 10m"), code);
    serde_json::from_slice(&fs::read(dir.join("store/latest/crash.json")).expect("written")).expect("JSON")
}

/// The only finding for a bug of the journal.
fn finding(dir: &Path, bug: &str) -> Json {
    let results = explore(dir, &journal(dir, bug, ""), 1);
    assert_eq!(
        results["findings"].as_array().map(Vec::len),
        Some(1),
        "{results:#}"
    );
    results["findings"][0].clone()
}

fn cause(finding: &Json) -> &str {
    finding["cause"].as_str().expect("a sentence")
}

#[test]
#[ignore = "needs /dev/fuse"]
fn a_store_that_relies_on_syncfs_is_valid_in_all_its_states() {
    let dir = folder();
    let results = explore(dir.path(), &journal(dir.path(), "none", ""), 0);
    assert_eq!(results["states_left"], 0, "{results:#}");
    assert!(
        results["states_checked"].as_u64() > results["calls"].as_u64(),
        "{results:#}"
    );
}

#[test]
#[ignore = "needs /dev/fuse"]
fn a_rename_without_a_sync_is_one_finding_that_names_the_file_and_replays() {
    let dir = folder();
    let finding = finding(dir.path(), "unsynced-snapshot");
    let cause = cause(&finding);
    assert!(
        cause.starts_with("`snapshot` must be durable before call "),
        "{cause}"
    );
    assert!(
        cause.ends_with("(rename `snapshot` from snapshot.tmp)"),
        "{cause}"
    );
    let report = fs::read_to_string(dir.path().join("store/latest/report.html")).expect("written");
    assert!(report.contains("class=\"window\"") && report.contains("class=\"lost\""));
    let moved = dir.path().join("moved");
    fs::rename(finding["folder"].as_str().expect("a path"), &moved).expect("it exists");
    let out = expect(dir.path(), &format!("crash --replay {}", moved.display()), 1);
    assert!(
        out.contains("invalid: the store does not open") && out.contains("JSONDecodeError"),
        "{out}"
    );
}

#[test]
#[ignore = "needs /dev/fuse"]
fn a_torn_tail_that_shows_only_after_further_writes_is_found() {
    let finding = finding(folder().path(), "torn-tail");
    assert!(
        cause(&finding).starts_with("recovery must cope with a torn write: `log` "),
        "{finding}"
    );
    assert!(
        finding["effect"].to_string().contains("further writes"),
        "{finding}"
    );
}

#[test]
#[ignore = "needs /dev/fuse"]
fn a_write_that_stays_in_memory_needs_only_a_kill() {
    assert_eq!(finding(folder().path(), "buffered")["kill_is_enough"], true);
}

#[test]
#[ignore = "needs /dev/fuse"]
fn a_gap_between_two_renames_is_blamed_on_the_first() {
    let finding = finding(folder().path(), "two-renames");
    let cause = cause(&finding);
    assert!(
        cause.starts_with("recovery must cope with a crash") && cause.contains("rename `snapshot.old`"),
        "{cause}"
    );
}

#[test]
#[ignore = "needs /dev/fuse"]
fn a_store_that_is_wrong_before_any_crash_gets_no_finding() {
    let dir = folder();
    let words = format!("crash --system {}", journal(dir.path(), "truncates", ""));
    let out = expect(dir.path(), &words, 255);
    assert!(
        out.contains("does not return what was written, without any fault"),
        "{out}"
    );
}

#[test]
#[ignore = "needs /dev/fuse"]
fn a_run_asks_an_embedded_store_for_maintenance_and_its_faults_strike_the_program() {
    let dir = folder();
    let flags = "--workload register --nemesis power-failure --recovery 200ms..2s --time-limit 4s --rate 300 --seed 1";
    expect(
        dir.path(),
        &format!("run --system {} {flags}", journal(dir.path(), "no-sync", "")),
        1,
    );
    let system = journal(dir.path(), "none", "");
    expect(
        dir.path(),
        &format!("run --system {system} --workload register --nemesis none --ops 400 --rate 1000"),
        0,
    );
    let log = fs::read_to_string(dir.path().join("store/latest/n1/node.log")).expect("written");
    assert!(log.contains("maintained"), "{log}");
}

#[test]
#[ignore = "needs /dev/fuse"]
fn the_embedded_template_loses_its_last_commit_with_a_rollback_journal_and_a_hunt_finds_that() {
    let dir = folder();
    let path = dir.path().display();
    expect(dir.path(), &format!("init embedded {path}"), 0);
    let out = expect(
        dir.path(),
        &format!("hunt --system {path}/system.toml:rollback --budget 50s"),
        1,
    );
    assert!(out.contains("the unlink of `db-journal`"), "{out}");
}

#[test]
fn bad_input_is_refused() {
    let dir = folder();
    let system = journal(dir.path(), "none", "");
    for (words, expected) in [
        (format!("crash --system {system} --nodes 3"), "remove --nodes"),
        (
            format!("run --system {system} --nodes 3"),
            "an embedded store is one process",
        ),
        (
            format!("crash --system {system} --bug no-fsync"),
            "only with kvnode",
        ),
        (
            format!("crash --replay {}", dir.path().display()),
            "takes the folder of a finding",
        ),
    ] {
        let out = expect(dir.path(), &words, 254);
        assert!(out.contains(expected), "{out}");
    }
}
