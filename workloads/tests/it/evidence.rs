//! A finding needs evidence, and a pass needs a test.

use std::path::Path;

use crate::program::{folder, said, workloads};

const JOURNAL: &str = "workloads/tests/mocks/journal.toml";

/// Runs a command line that must exit with `code`, and returns its output.
fn exits(dir: &Path, line: &str, code: i32) -> String {
    let output = workloads(dir).args(line.split_whitespace()).output();
    let (exit, out, errors) = said(&output.expect("starts"));
    assert_eq!(exit, Some(code), "{line}: {out}{errors}");
    out + &errors
}

/// Runs a variant with restarts and a short recovery limit, and checks that its folder gives the same verdict.
fn restarted(variant: &str, code: i32) -> String {
    let dir = folder();
    let flags = "--nemesis kill-all --keys 2 --time-limit 4s --recovery 1s..3s --seed 1";
    let out = exits(
        dir.path(),
        &format!("run --system {JOURNAL}:{variant} {flags}"),
        code,
    );
    let run = dir.path().join("store/latest");
    assert!(run.join("contrast.json").is_file(), "{out}");
    exits(dir.path(), &format!("analyze {}", run.display()), code);
    out
}

#[test]
fn limit_that_a_control_also_reaches_is_no_finding() {
    let out = restarted("small", 2);
    assert!(out.contains("also fails in a control"), "{out}");
}

#[test]
fn limit_on_keys_that_only_the_audits_exceed_is_no_finding() {
    let dir = folder();
    let mine = dir.path().join("mine");
    exits(dir.path(), &format!("init http {}", mine.display()), 0);
    let (path, place) = (
        mine.join("notes.py"),
        "            if self.command == \"GET\" and now is None:\n",
    );
    let quota = r#"            if self.command != "GET" and now is None and notes.execute("SELECT count(*) FROM notes").fetchone()[0] >= 20:
                return self.answer(507, error="too many notes")
"#;
    let source = std::fs::read_to_string(&path).unwrap();
    assert!(source.contains(place));
    std::fs::write(&path, source.replace(place, &format!("{quota}{place}"))).unwrap();
    let flags = "--rate 100 --nodes 1 --time-limit 12 --recovery 300ms..3s --seed 4";
    let line = format!("run --system {}/system.toml {flags}", mine.display());
    let (exit, out, errors) = said(&workloads(dir.path()).args(line.split(' ')).output().unwrap());
    // Whether the run reaches the limit depends on its timing.
    assert!(matches!(exit, Some(0 | 2)), "{out}{errors}");
}

#[test]
fn stall_that_needs_a_fault_is_a_finding_although_it_looks_like_a_quota() {
    let out = restarted("stuck", 1);
    assert!(out.contains("No recovery of set"), "{out}");
}

#[test]
fn control_that_fails_to_start_once_hides_no_stall() {
    let out = restarted("flaky", 1);
    assert!(out.contains("started once more"), "{out}");
}

#[test]
fn refused_write_that_appears_after_a_restart_is_found() {
    let flags = "--workload write-once --nemesis kill-one --time-limit 8s --seed 1";
    exits(
        folder().path(),
        &format!("run --system {JOURNAL}:keeps {flags}"),
        1,
    );
}

#[test]
fn store_that_never_fails_over_does_not_pass() {
    let flags = "--nemesis partition-leader --fault-duration 1s..2s --time-limit 8s --seed 1";
    let out = exits(
        folder().path(),
        &format!("run --system {JOURNAL}:cluster {flags}"),
        2,
    );
    assert!(out.contains("failover = false"), "{out}");
}

#[test]
fn hunt_that_left_items_open_does_not_pass() {
    let line = format!("hunt --system {JOURNAL}:unsynced --runs 1 --except power-failure");
    let out = exits(folder().path(), &line, 2);
    assert!(
        out.contains("the checklist is not complete. Omit --runs"),
        "{out}"
    );
}

#[test]
fn data_race_is_a_finding_although_the_node_lives_on() {
    let line = format!("run --system {JOURNAL}:racy --nemesis none --time-limit 2s");
    let out = exits(folder().path(), &line, 1);
    assert!(out.contains("at main.put: DATA RACE"), "{out}");
}

#[test]
fn signal_from_outside_is_no_crash() {
    let line = format!("run --system {JOURNAL}:stopped --nemesis none --time-limit 5s");
    let out = exits(folder().path(), &line, 2);
    assert!(out.contains("but not by Ordeal"), "{out}");
}

#[test]
fn node_that_obeys_a_signal_with_an_error_code_has_not_crashed() {
    let line = format!("run --system {JOURNAL}:obedient --nemesis none --time-limit 3s");
    assert!(exits(folder().path(), &line, 2).contains("but not by Ordeal"));
}

#[test]
fn node_that_a_signal_suspends_is_no_stall() {
    let flags = "--nemesis kill-all --time-limit 4s --recovery 1s..3s --timeout 500ms --seed 1";
    let out = exits(
        folder().path(),
        &format!("run --system {JOURNAL}:frozen {flags}"),
        2,
    );
    assert!(out.contains("was suspended by a signal"), "{out}");
}

#[test]
fn store_whose_writes_stop_without_a_fault_does_not_pass() {
    let line = format!("run --system {JOURNAL}:tired --nemesis none --time-limit 6s --seed 1");
    let audited = exits(folder().path(), &format!("{line} --recovery 1s..3s"), 2);
    assert!(
        audited.contains("a bug that needs no fault") && audited.contains("still failed after"),
        "{audited}"
    );
    // A run of a fixed number of operations has no audit.
    assert!(exits(folder().path(), &format!("{line} --ops 100000"), 2).contains("no write succeeded from"));
}

#[test]
fn store_whose_reads_stop_without_a_fault_does_not_pass() {
    let line = format!("run --system {JOURNAL}:blind --nemesis none --time-limit 8s --seed 1");
    let audited = exits(folder().path(), &format!("{line} --recovery 1s..3s"), 2);
    assert!(audited.contains("the get of"), "{audited}");
    assert!(exits(folder().path(), &format!("{line} --ops 100000"), 2).contains("no get succeeded from"));
}

#[test]
#[ignore = "needs FUSE"]
fn store_outside_its_data_folder_passes_only_if_power_failures_are_excluded() {
    let dir = folder();
    let mocks = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mocks");
    let system = include_str!("../mocks/journal.toml").replace("{here}", mocks);
    let file = dir.path().join("system.toml");
    std::fs::write(&file, system.replace("{data}", ".")).unwrap();
    let line = format!("run --system {} --seed 1", file.display());
    assert!(exits(dir.path(), &line, 2).contains("no power failure was tested"));
    exits(dir.path(), &format!("{line} --except power-failure"), 0);
}

#[test]
#[ignore = "needs FUSE"]
fn store_must_start_once_its_full_disk_has_room() {
    let flags = "--scenario full-disk --recovery 1s..3s --seed 1";
    for variant in ["", ":exits-when-full"] {
        exits(
            folder().path(),
            &format!("run --system {JOURNAL}{variant} {flags}"),
            0,
        );
    }
    let out = exits(
        folder().path(),
        &format!("run --system {JOURNAL}:in-place {flags}"),
        1,
    );
    assert!(out.contains("the counter is empty"), "{out}");
}

#[test]
fn writes_that_stop_just_before_the_end_do_not_pass() {
    let line = format!("run --system {JOURNAL}:tired --nemesis none --weights get:1,set:9 --ops 85 --seed 1");
    assert!(exits(folder().path(), &line, 2).contains("no write succeeded from"));
}

#[test]
fn kills_of_one_node_must_see_the_failover_that_is_promised() {
    let flags = "--nemesis kill-one --fault-duration 1s..2s --time-limit 8s --seed 1";
    let out = exits(
        folder().path(),
        &format!("run --system {JOURNAL}:cluster {flags}"),
        2,
    );
    assert!(out.contains("no node took over"), "{out}");
}

#[test]
fn durable_allows_stale_reads_but_no_loss_with_only_get_and_set() {
    let flags = "--consistency durable --nemesis kill-all --time-limit 5s --seed 1";
    exits(
        folder().path(),
        &format!("run --system {JOURNAL}:lagging {flags}"),
        0,
    );
    let line = format!("run --system {JOURNAL}:buffered {flags} --recovery 300ms..3s");
    assert!(exits(folder().path(), &line, 1).contains("lost-write"));
}

#[test]
fn loss_shows_the_last_file_calls_and_blames_no_file() {
    let flags = "--nemesis power-failure --time-limit 6s --seed 1";
    let out = exits(
        folder().path(),
        &format!("run --system {JOURNAL}:buffered {flags}"),
        1,
    );
    assert!(!out.contains("Cause:") && !out.contains("Because:"), "{out}");
    let restart = out
        .lines()
        .find(|line| line.contains("its last file calls before that were"));
    assert!(restart.is_some_and(|line| line.contains("visits")), "{out}");
}
