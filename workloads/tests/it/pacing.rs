//! Systems that fail over or recover slowly, or never: faults adapt to their pace, and no run passes vacuously.

use std::fs;
use std::path::Path;
use std::time::Duration;

use nemesis::FaultPlan;
use serde_json::Value;

use crate::program::{folder, said, workloads};
use crate::schema;

pub(crate) const FRAGILE: &str =
    "--workload register --nodes 1 --concurrency 4 --system workloads/tests/data/fragile.toml";

/// The flags for the same store with further tables in its file, and without `--nodes`.
pub(crate) fn fragile_with(dir: &Path, tables: &str) -> String {
    let data = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data");
    let text = include_str!("../data/fragile.toml").replace("{here}", data);
    let path = dir.join("fragile.toml");
    fs::write(&path, format!("{text}\n{tables}")).expect("written");
    format!("--workload register --concurrency 4 --system {}", path.display())
}

/// The output, results and plan of a run.
pub(crate) struct Run {
    pub(crate) out: String,
    pub(crate) results: Value,
    pub(crate) plan: FaultPlan,
}

/// A run with these flags, which must exit with `code`.
pub(crate) fn run(dir: &Path, flags: &str, code: i32) -> Run {
    let output = workloads(dir).arg("run").args(flags.split(' ')).output();
    let (exit, out, errors) = said(&output.expect("starts"));
    assert_eq!(exit, Some(code), "{flags}: {out}{errors}");
    latest_run(dir, out)
}

/// The run that has just ended, and printed `out`.
pub(crate) fn latest_run(dir: &Path, out: String) -> Run {
    let latest = dir.join("store/latest");
    schema::results(&latest.join("results.json")).expect("as its schema says");
    schema::history(&latest.join("history.jsonl")).expect("as its schema says");
    schema::document("plan", &latest.join("plan.json")).expect("as its schema says");
    let read = |name| fs::read_to_string(latest.join(name)).expect(name);
    Run {
        out,
        results: serde_json::from_str(&read("results.json")).expect("JSON"),
        plan: FaultPlan::from_json(&read("plan.json")).expect("a plan"),
    }
}

/// The flags for kvnode with timeouts 30 times as long, with or without a leader request.
fn slow_kvnode(dir: &Path, knows_leader: bool) -> String {
    let timeouts = r#""--heartbeat-ms", "1200", "--election-min-ms", "2400", "--election-max-ms", "3600","#;
    let mut text = include_str!("../../../systems/kvnode.toml")
        .replace("\"--insecure\",", &format!("\"--insecure\", {timeouts}"))
        .replace("within_s = 20", "within_s = 90");
    if !knows_leader {
        let from = text.find("[requests.leader]").expect("it has one");
        let to = text.find("[requests.members]").expect("the next table");
        text.replace_range(from..to, "");
    }
    let path = dir.join("slow.toml");
    fs::write(&path, text).expect("written");
    format!(
        "--system {} --nodes 3 --rate 200 --keys 3 --seed 1",
        path.display()
    )
}

#[test]
fn a_cut_lasts_until_a_slow_store_has_failed_over_whether_or_not_its_leader_is_known() {
    let case = |knows_leader| {
        let dir = folder();
        let flags = slow_kvnode(dir.path(), knows_leader);
        let found = run(dir.path(), &format!("{flags} --bug leader-local-read"), 1);
        assert!(found.out.contains("or up to 5m"), "{}", found.out);
        let held = found
            .plan
            .steps
            .iter()
            .any(|step| step.lasting.0 > Duration::from_millis(2400));
        assert!(held, "{}", found.plan);
        assert!(
            found.results["coverage"]["failovers"].as_u64() >= Some(1),
            "{}",
            found.out
        );
    };
    std::thread::scope(|scope| {
        scope.spawn(|| case(true));
        case(false);
    });
}

#[test]
fn a_time_limit_that_is_too_short_for_a_failover_is_obeyed_and_inconclusive() {
    let dir = folder();
    let flags = format!(
        "{} --nemesis pause-leader --time-limit 2s",
        slow_kvnode(dir.path(), true)
    );
    let short = run(dir.path(), &flags, 2);
    assert_eq!(short.plan.length.0, Duration::from_secs(2));
    for expected in ["no failover was seen", "give at least 4"] {
        assert!(short.out.contains(expected), "{}", short.out);
    }
}

#[test]
fn a_store_that_never_fails_over_is_valid_and_every_output_says_so() {
    let dir = folder();
    let flags = "--system workloads/examples/maelstrom/maelstrom.toml --nodes 3 --rate 200 --timeout 500ms --seed 1 \
                 --nemesis partition-one --fault-duration 500ms..2s --time-limit 6s";
    let valid = run(dir.path(), flags, 0);
    assert_eq!(
        valid.results["coverage"]["never_failed_over"], true,
        "{}",
        valid.out
    );
    let latest = dir.path().join("store/latest");
    let annotations = workloads(dir.path()).arg("annotate").arg(&latest).output();
    let files = ["report.html", "summary.md", "junit.xml"];
    let files = files.map(|name| fs::read_to_string(latest.join(name)).expect(name));
    for text in files
        .iter()
        .chain([&valid.out, &said(&annotations.expect("starts")).1])
    {
        for expected in [
            "Reached: partition",
            "never failed over",
            "Results: ",
            "indeterminate",
        ] {
            assert!(text.contains(expected), "{expected}: {text}");
        }
    }
}

#[test]
fn the_next_fault_waits_for_service_and_a_replay_keeps_the_recorded_times() {
    let dir = folder();
    let flags = format!("{FRAGILE}:late --nemesis kill-one --recovery 200ms --time-limit 8s --seed 1");
    let first = run(dir.path(), &format!("{flags} --discard-data"), 0);
    let node = dir.path().join("store/latest/n1");
    assert!(node.join("node.log").exists() && !node.join("data").exists());
    let (_, earlier) = first.plan.steps.split_last().expect("a fault");
    assert!(!earlier.is_empty(), "{}", first.plan);
    assert!(
        earlier.iter().all(|step| step.recovery.0.as_secs() >= 2),
        "{}",
        first.plan
    );
    assert_eq!(first.results["coverage"]["restarts"], first.plan.steps.len());

    let plan = dir.path().join("plan.json");
    fs::write(&plan, first.plan.to_json()).expect("written");
    let second = run(dir.path(), &format!("{FRAGILE} --plan {}", plan.display()), 0);
    assert_eq!(second.results["seed"], 1);
    assert_eq!(second.plan.steps.len(), first.plan.steps.len());
    for (replayed, recorded) in second.plan.steps.iter().zip(&first.plan.steps) {
        assert!(
            replayed.at >= recorded.at && replayed.lasting >= recorded.lasting,
            "{}",
            second.plan
        );
    }
}

#[test]
fn faults_last_as_long_as_a_load_that_is_slower_than_its_rate() {
    let dir = folder();
    let flags = format!("{FRAGILE} --nemesis pause-one --ops 300 --rate 150 --time-limit 60s --seed 1");
    let slow = run(dir.path(), &flags, 0);
    let history = fs::read_to_string(dir.path().join("store/latest/history.jsonl")).expect("a history");
    let (during, _) = history.split_once("\"load-over\"").expect("the load has ended");
    assert_eq!(during.matches("\"invoke\"").count(), 300);
    let load = Duration::from_nanos(slow.results["conduct"]["load_end_ns"].as_u64().expect("a time"));
    assert!(
        slow.plan.steps.len() >= 3 && slow.plan.calm_from().0 > load / 2,
        "{load:?}: {}",
        slow.plan
    );
}

#[test]
fn lost_data_is_a_finding_whether_the_store_says_so_or_only_returns_errors() {
    let case = |variant: &str, anomaly: &str, headline: &str| {
        let dir = folder();
        let flags =
            format!("{FRAGILE}:{variant} --nemesis kill-one --recovery 200ms..2s --time-limit 3s --seed 1");
        let lost = run(dir.path(), &format!("{flags} --rate 100 --discard-data"), 1);
        assert_eq!(lost.results["anomalies"][0]["kind"], anomaly, "{}", lost.out);
        assert_eq!(lost.results["sentence"], headline);
        let facts = format!("\n{headline}\n  1. ");
        assert!(
            lost.out.contains(&facts) && lost.out.contains("kill one: n1 ("),
            "{}",
            lost.out
        );
        assert!(dir.path().join("store/latest/n1/data").exists());
    };
    std::thread::scope(|scope| {
        scope.spawn(|| case("forgetful", "data-lost", "Invalid: Data loss reported by n1"));
        case(
            "wedged",
            "no-recovery",
            "Invalid: No recovery after the faults were healed",
        );
    });
}

#[test]
fn plan_with_extend_to_finds_a_store_that_stays_read_only() {
    let dir = folder();
    let plan = dir.path().join("plan.json");
    let step = r#"{"at":"2s","fault":{"fault":"kill","target":"all"},"lasting":"200ms","recovery":"0s"}"#;
    fs::write(&plan, format!(r#"{{"seed":1,"length":"4s","steps":[{step}]}}"#)).expect("written");
    let flags = format!(
        "{FRAGILE}:read-only --plan {} --extend-to 2m --recovery 200ms..6s --rate 50",
        plan.display()
    );
    let stuck = run(dir.path(), &flags, 1);
    assert_eq!(
        stuck.results["anomalies"][0]["kind"], "no-recovery",
        "{}",
        stuck.out
    );
}

#[test]
fn last_audit_follows_the_load_until_the_store_has_recovered_or_is_overdue() {
    let case = |variant: &str, code| {
        let dir = folder();
        let plan = dir.path().join("plan.json");
        // The kill comes too late for enough operations to succeed after it. The early pause makes the operations
        // between the two faults count as successes after the first fault.
        let steps = r#"{"seed":1,"length":"3s","steps":[
            {"at":"300ms","fault":{"fault":"pause","target":"all"},"lasting":"100ms","recovery":"0s"},
            {"at":"2500ms","fault":{"fault":"kill","target":"all"},"lasting":"500ms","recovery":"0s"}]}"#;
        fs::write(&plan, steps).expect("written");
        let flags = format!(
            "--plan {} --time-limit 3s --recovery 200ms..6s --rate 50",
            plan.display()
        );
        run(dir.path(), &format!("{FRAGILE}:{variant} {flags}"), code)
    };
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let late = case("late", 0);
            let conduct = &late.results["conduct"];
            assert!(conduct["end_ns"].as_u64() > Some(5_000_000_000));
            assert!(conduct["done"]["final"]["set"].as_u64() > Some(0), "{conduct}");
            assert_eq!(late.plan.length.0, Duration::from_secs(3));
        });
        let stuck = case("read-only", 1);
        assert_eq!(
            stuck.results["anomalies"][0]["kind"], "no-recovery",
            "{}",
            stuck.out
        );
    });
}

#[test]
fn wait_for_a_node_that_never_returns_does_not_count_as_a_recovery() {
    let dir = folder();
    // The readiness probe is a write, which n3 refuses after a restart. The other nodes keep serving.
    let text = include_str!("../data/mutant.toml")
        .replace("{here}", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data"))
        .replace("\"durable\"", "\"durable restart/n3/any/refuse\"")
        .replace(
            "ready.path = \"/ready\"",
            "ready = { path = \"/probe/1\", within_s = 10 }",
        );
    let path = dir.path().join("system.toml");
    fs::write(&path, text).expect("written");
    let flags = "--workload register --nemesis kill-n3 --recovery 1s..15s --seed 1";
    let stuck = run(dir.path(), &format!("--system {} {flags}", path.display()), 1);
    let recovery_ms = stuck.results["coverage"]["recovery_ms"].as_u64();
    assert!(recovery_ms.expect("measured") < 10_000, "{}", stuck.out);
}
