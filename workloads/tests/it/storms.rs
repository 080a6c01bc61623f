//! Tests storms on a small Raft store with switchable bugs.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::program::folder;
use crate::schema;
use crate::services::{expect, read};

const SYSTEM: &str = include_str!("../data/raft/system.toml");
/// Makes every leader report the same term.
const ONE_TERM: (&str, &str) = ("\"term\": self.raft.term", "\"term\": 7");

/// Writes the store with one change, and returns the start of a command that runs it.
fn store(dir: &Path, system: &str, (old, new): (&str, &str)) -> String {
    let source = include_str!("../data/raft/kv.py");
    assert!(source.contains(old), "{old}");
    fs::write(dir.join("kv.py"), source.replace(old, new)).unwrap();
    fs::write(dir.join("system.toml"), system).unwrap();
    format!("run --seed 1 --rate 100 --system {}/system.toml", dir.display())
}

#[test]
fn correct_store_passes_a_storm_and_two_leaders_are_a_note_by_default() {
    let dir = folder();
    let dir = dir.path();
    let run = store(dir, &SYSTEM.replace("exclusive_terms = true", ""), ONE_TERM);
    let storm = json!({"fault": "storm", "with": ["partition", "hold", "kill-all"]});
    let plan = json!({"seed": 1, "length": "12s", "steps": [{"at": "1s", "lasting": "8s", "recovery": "0s", "fault": storm}]});
    fs::write(dir.join("plan.json"), plan.to_string()).unwrap();
    let out = expect(
        dir,
        &format!("{run} --workload write-once --plan {}/plan.json", dir.display()),
        0,
    );
    assert!(out.contains("both reported being the leader of term 7"), "{out}");
    assert!(
        out.matches("healed partition").count() >= 2 && out.contains("kill n1,n2,n3"),
        "{out}"
    );
    let executed: Value = serde_json::from_str(&read(dir, "plan.json")).unwrap();
    assert_eq!(
        [&executed["steps"][0]["fault"], &executed["steps"][1]],
        [&storm, &Value::Null]
    );
}

#[test]
fn two_leaders_in_an_exclusive_term_are_invalid_with_both_responses() {
    let dir = folder();
    let out = expect(
        dir.path(),
        &format!("{} --nemesis storm", store(dir.path(), SYSTEM, ONE_TERM)),
        1,
    );
    assert!(out.contains("Two leaders in term 7"), "{out}");
    assert_eq!(
        out.matches(r#"responded: {"role": "leader", "term": 7}"#).count(),
        2,
        "{out}"
    );
    schema::history(&dir.path().join("store/latest/history.jsonl")).expect("as its schema says");
}

#[test]
#[ignore = "needs FUSE"]
fn kill_at_save_reaches_truncations_deletions_and_the_rare_rename_of_a_snapshot() {
    let dir = folder();
    let save = "self.base, self.base_term, self.base_data = index, term, data";
    let busier = format!("{save}; self.disk.append('old', [1]); os.truncate('old', 0); os.remove('old')");
    let run = store(dir.path(), SYSTEM, (save, &busier));
    let out = expect(
        dir.path(),
        &format!("{run}:log-cut-before-snapshot --nemesis kill-at-save --time-limit 5m"),
        1,
    );
    for step in [
        "was about to truncate old",
        "truncated old",
        "was about to delete old",
        "deleted old",
    ] {
        assert!(out.contains(step), "{step}: {out}");
    }
}
