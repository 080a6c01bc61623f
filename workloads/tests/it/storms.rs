//! Tests storms on a small Raft store with switchable bugs.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::program::folder;
use crate::schema;
use crate::services::{expect, read};

pub(crate) const SYSTEM: &str = include_str!("../data/raft/system.toml");
/// Makes every leader report the same term.
const ONE_TERM: (&str, &str) = ("\"term\": self.raft.term", "\"term\": 7");

/// Writes the store with one change, and returns the start of a command that runs it.
pub(crate) fn store(dir: &Path, system: &str, (old, new): (&str, &str)) -> String {
    let source = include_str!("../data/raft/kv.py");
    assert!(source.contains(old), "{old}");
    fs::write(dir.join("kv.py"), source.replace(old, new)).unwrap();
    fs::write(dir.join("system.toml"), system).unwrap();
    format!("run --seed 1 --rate 100 --system {}/system.toml", dir.display())
}

/// Writes a plan of one storm, and returns the flags that run it.
fn planned(dir: &Path, storm: &Value) -> String {
    planned_for(dir, storm, 8)
}

fn planned_for(dir: &Path, storm: &Value, seconds: u32) -> String {
    let step = json!({"at": "1s", "lasting": format!("{seconds}s"), "recovery": "0s", "fault": storm});
    let plan = json!({"seed": 1, "length": format!("{}s", seconds + 4), "steps": [step]});
    fs::write(dir.join("plan.json"), plan.to_string()).unwrap();
    format!("--workload write-once --plan {}/plan.json", dir.display())
}

#[test]
fn correct_store_passes_a_storm_and_two_leaders_are_a_note_by_default() {
    let dir = folder();
    let dir = dir.path();
    let run = store(dir, &SYSTEM.replace("exclusive_terms = true", ""), ONE_TERM);
    let storm = json!({"fault": "storm", "with": ["partition", "hold", "kill-all"]});
    let out = expect(dir, &format!("{run} {}", planned(dir, &storm)), 0);
    assert!(out.contains("both reported being the leader of term 7"), "{out}");
    assert!(
        out.matches("healed partition").count() >= 2 && out.contains("kill n1,n2,n3"),
        "{out}"
    );
    let executed: Value = serde_json::from_str(&read(dir, "plan.json")).unwrap();
    let steps = executed["steps"][0]["fault"]["steps"]
        .as_array()
        .expect("the storm's steps");
    assert!(steps.iter().any(|it| it["kill"] == "n1,n2,n3"), "{executed}");
    assert_eq!(executed["steps"][1], Value::Null);
    // The record is a plan that takes the same steps.
    fs::write(dir.join("plan.json"), executed.to_string()).unwrap();
    let again = expect(
        dir,
        &format!("{run} --workload write-once --plan {}/plan.json", dir.display()),
        0,
    );
    assert_eq!(
        again.matches("healed partition").count(),
        out.matches("healed partition").count(),
        "{again}"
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

#[test]
fn storm_is_refused_if_the_system_promises_no_failover() {
    let dir = folder();
    let system = SYSTEM.replace("[scope]", "[scope]\nfailover = false");
    let run = store(dir.path(), &system, ONE_TERM);
    let out = expect(dir.path(), &format!("{run} --nemesis storm"), 254);
    assert!(out.contains("a storm needs failovers"), "{out}");
}

#[test]
fn doctor_reports_exclusive_terms_that_cannot_be_read() {
    let dir = folder();
    store(dir.path(), &SYSTEM.replace("/term", "/epoch"), ONE_TERM);
    let doctor = format!("doctor --system {}/system.toml", dir.path().display());
    let out = expect(dir.path(), &doctor, 1);
    assert!(out.contains("no node reports a term"), "{out}");
}

#[test]
fn deposed_leader_that_reports_the_new_term_before_its_new_role_is_not_accused() {
    let dir = folder();
    // A node that has once reported being the leader never reports another role.
    let stale = r#""term": self.raft.term, "role": (
        vars(self.raft).setdefault("shown", "leader") if self.raft.role == "leader" else vars(self.raft).get("shown"))"#;
    let run = store(dir.path(), SYSTEM, (ONE_TERM.0, stale));
    let storm = json!({"fault": "storm", "with": ["partition"]});
    let out = expect(dir.path(), &format!("{run} {}", planned(dir.path(), &storm)), 0);
    assert!(
        out.contains("healed partition") && !out.contains("both reported"),
        "{out}"
    );
}

#[test]
fn storm_that_cannot_withhold_writes_goes_on_after_a_restart_of_all_nodes() {
    let dir = folder();
    let run = store(
        dir.path(),
        &SYSTEM.replace("exclusive_terms = true", ""),
        ONE_TERM,
    );
    let storm = json!({"fault": "storm", "with": ["partition", "kill-all"]});
    // On a busy machine, a short storm can end before its first restart.
    let plan = planned_for(dir.path(), &storm, 24).replace("write-once", "register");
    let out = expect(
        dir.path(),
        &format!("{run} {plan} --consistency sequential --extend-to 2m"),
        0,
    );
    let (_, later) = out.split_once("kill n1,n2,n3").expect("a restart");
    assert!(later.matches("healed partition").count() >= 2, "{out}");
}

#[test]
fn quiet_period_shows_a_log_that_is_replayed_only_at_the_next_write() {
    let dir = folder();
    let run = store(
        dir.path(),
        &SYSTEM.replace("exclusive_terms = true", ""),
        ONE_TERM,
    );
    let plan = planned(dir.path(), &json!({"fault": "kill", "target": "all"}));
    let text = fs::read_to_string(dir.path().join("plan.json")).unwrap();
    fs::write(
        dir.path().join("plan.json"),
        text.replace("\"1s\"", "\"3s\"").replace("8s", "100ms"),
    )
    .unwrap();
    let flags = format!("{plan} --quiet-period 5s --extend-to 2m");
    expect(dir.path(), &format!("{run}:replay-waits-for-write {flags}"), 1);
    let history = read(dir.path(), "history.jsonl");
    let (_, later) = history.split_once(r#""event":"ready""#).expect("a restart");
    assert!(
        later.contains(r#""f":"get""#) && !later.contains(r#""type":"invoke","f":"set""#),
        "{later}"
    );
    assert!(read(dir.path(), "test.toml").contains("--quiet-period 5s"));
}
