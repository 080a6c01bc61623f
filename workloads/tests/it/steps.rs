//! The steps that choose a leader, aim the clients, forbid an event or hold a message, and clients with sessions.

use std::fs;
use std::path::Path;

use crate::program::folder;
use crate::schema;
use crate::services::expect;

const RAFT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/raft");

/// Writes the Raft store's file with this `bug` and `more` tables, and returns the flag that names it.
fn system(dir: &Path, bug: &str, more: &str) -> String {
    let text = fs::read_to_string(format!("{RAFT}/system.toml")).unwrap();
    let text = text
        .replace("{here}", RAFT)
        .replace("\nbug = \"none\"", &format!("\nbug = \"{bug}\""))
        .replace("\ntransport = \"stream\"", "\ntransport = \"rpc\"");
    fs::write(dir.join("raft.toml"), format!("{text}\n{more}")).unwrap();
    format!("--system {}/raft.toml", dir.display())
}

#[test]
fn late_snapshot_of_the_manual_shows_its_bug_only_if_it_is_delivered() {
    let mut blocks = include_str!("../../../docs/scenarios.md").split("```");
    let example = blocks.find_map(|it| it.strip_prefix("toml\n")).unwrap();
    let example = example.replace("nodes = 3", "nodes = 3\nrepeat = 3");
    for (bug, verb, code) in [
        ("old-snapshot-installed", "release", 1),
        ("old-snapshot-installed", "reset", 0),
        ("none", "release", 0),
    ] {
        let dir = folder();
        let system = system(dir.path(), bug, &example.replace("release", verb));
        let out = expect(
            dir.path(),
            &format!("run {system} --scenario late-snapshot"),
            code,
        );
        assert!(out.contains("consensus-write-once"), "{out}");
    }
}

#[test]
fn write_from_before_a_timed_wait_is_not_forbidden() {
    let dir = folder();
    let scenario = r#"
        [scenario.reading]
        steps = [
          { pause = "one", not_at = "leader" },
          { await = "1s" },
          { load = "reads" },
          { await = "1s" },
          { forbid = "write", within = "200ms" },
          { load = "usual" },
          { heal = "all" },
          { await = "write", count = 50 },
        ]
    "#;
    let system = system(dir.path(), "none", scenario);
    let out = expect(dir.path(), &format!("run {system} --scenario reading"), 0);
    assert!(out.contains("scenario ran to its end: reading"), "{out}");
}

#[test]
fn forbidden_write_is_a_finding_only_at_a_node_that_serves() {
    let dir = folder();
    let scenarios = r#"
        [scenario.cut-off]
        steps = [
          { isolate = "leader", as = "old" },
          { forbid = "write", at = "old", within = "1s" },
          { await = "write" },
          { heal = "all" },
        ]
        [scenario.only-a-follower]
        steps = [
          { pick = "one", not_at = "leader", as = "alone" },
          { isolate = "alone" },
          { clients = "alone" },
          { await = "1s" },
          { forbid = "write", within = "1s" },
          { clients = "all" },
          { heal = "all" },
          { await = "write", count = 50 },
        ]
    "#;
    let correct = system(dir.path(), "none", scenarios);
    let out = expect(dir.path(), &format!("matrix {correct} --scenarios"), 0);
    assert!(
        out.contains("scenario:cut-off") && out.contains("scenario:only-a-follower"),
        "{out}"
    );

    let wrong = scenarios.replace(
        r#"at = "old", within = "1s""#,
        r#"not_at = "old", within = "30s""#,
    );
    let wrong = system(dir.path(), "none", &wrong);
    let out = expect(dir.path(), &format!("run {wrong} --scenario cut-off"), 1);
    assert!(out.contains("forbidden-event"), "{out}");
    schema::history(&dir.path().join("store/latest/history.jsonl")).expect("as its schema says");
}

#[test]
fn retry_is_applied_twice_only_by_a_store_that_forgets_its_sessions() {
    let template = include_str!("../../templates/raft/system.toml");
    let append = template
        .split_once("[operation.append]")
        .unwrap()
        .1
        .split_once("\n\n")
        .unwrap()
        .0;
    let tables = format!(
        r#"[operation.append]{append}
        [scenario.restarts]
        workload = "retries"
        repeat = 12
        steps = [{{ await = "write", count = 110 }}, {{ restart = "all" }}, {{ await = "write" }}]
        "#
    );
    for (bug, code) in [("sessions-not-in-snapshot", 1), ("none", 0)] {
        let dir = folder();
        let system = system(dir.path(), bug, &tables);
        expect(dir.path(), &format!("run {system} --scenario restarts"), code);
    }
}
