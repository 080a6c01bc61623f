//! Verdicts on made-up histories, with and without audits.

use serde_json::{Value, json};

use super::*;
use crate::analysis::made_up::{history, nemesis, operation};

/// Second, node, function, and the error unless it succeeded. The function may include a key, as in "get other".
/// The default key is the node's name.
type Did = (u64, &'static str, &'static str, Option<&'static str>);

const SERVED: [Did; 4] = [
    (1, "n1", "set", None),
    (1, "n2", "set", None),
    (1, "n1", "get", None),
    (1, "n2", "get", None),
];
const NO_RECOVERY: &str = "No recovery after the faults were healed";

/// A run with a fault from second 2 to 3 and a recovery limit of 60 s.
fn history_of(fault: &Value, notes: &[(u64, Value)], operations: &[Did]) -> History {
    let mut events = vec![
        nemesis(
            2,
            &json!({"event": "applied", "id": 1, "fault": fault, "description": "", "effect": {}, "seen": [], "bit": true, "over": false}),
        ),
        nemesis(
            3,
            &json!({"event": "undone", "id": 1, "fault": fault, "description": "", "seen": [], "healed": true}),
        ),
        nemesis(3, &measured()),
    ];
    events.extend(notes.iter().map(|(at, note)| nemesis(*at, note)));
    for (process, &(at, node, f, error)) in operations.iter().enumerate() {
        let (f, key) = f.split_once(' ').unwrap_or((f, node));
        let fields = json!({"process": process, "f": f, "key": key, "value": 1, "node": node});
        let end = match error {
            None => json!({"type": "ok"}),
            Some("timeout") => json!({"type": "info", "error": error}),
            Some(_) => json!({"type": "fail", "error": error}),
        };
        events.extend(operation(at, at, &fields, &end));
    }
    history(&json!({}), events)
}

/// Analyzes the run that [`history_of`] builds. Returns the finding's headline, "doubt" if the run is inconclusive,
/// or else "".
fn check(fault: &Value, notes: &[(u64, Value)], operations: &[Did]) -> String {
    let history = history_of(fault, notes, operations);
    match super::check(&history, &Conduct::of(&history), &Coverage::of(&history)) {
        (incidents, _) if !incidents.is_empty() => {
            assert!(incidents[0].facts.is_sorted_by_key(|(at, _)| *at));
            incidents[0].headline.clone()
        }
        (_, Some(_)) => "doubt".to_owned(),
        (_, None) => String::new(),
    }
}

fn measured() -> Value {
    json!({"event": "measured", "startup_ms": 1, "recovery_ms": null, "recovery_limit_ms": 60_000, "planned_rate": 1})
}

fn after_kill(notes: &[(u64, Value)], later: &[Did]) -> String {
    check(
        &json!({"fault": "kill", "target": "all"}),
        notes,
        &[&SERVED[..], later].concat(),
    )
}

#[test]
fn writes_that_fail_until_the_limit_are_a_finding_however_they_fail() {
    for error in ["503 down", "timeout", "sent to another node: 307"] {
        assert_eq!(after_kill(&[], &[(70, "n1", "set", Some(error))]), NO_RECOVERY);
    }
    let (slipped, failed) = ((20, "n2", "set", None), |at| (at, "n1", "set", Some("timeout")));
    assert_eq!(after_kill(&[], &[slipped, failed(85)]), NO_RECOVERY);
    assert_eq!(after_kill(&[], &[slipped, failed(70)]), "doubt");
    assert_eq!(after_kill(&[], &[failed(5)]), "", "it had no time");
    assert_eq!(after_kill(&[], &[failed(70), (71, "n2", "set", None)]), "");
    assert_eq!(
        after_kill(&[], &[(70, "n1", "cas", Some("404"))]),
        "",
        "no cas ever worked"
    );
    assert_eq!(
        check(&json!({"fault": "kill", "target": "all"}), &[], &[failed(70)]),
        "",
        "it never served"
    );
}

#[test]
fn a_stall_is_excused_by_a_failed_disk_the_system_file_or_an_overloaded_machine() {
    let late = [(70, "n1", "set", Some("timeout"))];
    let full = json!({"fault": "disk", "target": "all", "disk": {"kind": "full"}});
    assert_eq!(check(&full, &[], &[&SERVED[..], &late].concat()), "doubt");
    let mut unpromised = measured();
    unpromised["no_recovery_promised"] = true.into();
    assert_eq!(after_kill(&[(4, unpromised)], &late), "doubt");
    let starved = |at| [(at, json!({"event": "starved", "lasted_ms": 20_000}))];
    assert_eq!(after_kill(&starved(40), &late), "doubt");
    assert_eq!(after_kill(&starved(2), &late), NO_RECOVERY);
}

#[test]
fn failed_liveness_probe_is_excused_by_an_overload_at_the_same_time() {
    let probe = json!({"event": "unresponsive", "node": "n1", "lasted_ms": 10_000, "why": "timeout"});
    let starved = json!({"event": "starved", "lasted_ms": 2_000});
    let starved_at = |at| after_kill(&[(at, starved.clone()), (40, probe.clone())], &[]);
    assert_eq!(starved_at(35), "doubt");
    assert_eq!(starved_at(20), "n1 runs, but has stopped working");
}

/// Checks a run in which, after a kill, `f` fails at `node` every 20 s until second `until`, while all other
/// requests succeed.
fn with_failing(node: &str, f: &str, error: &'static str, until: u64, notes: &[(u64, Value)]) -> String {
    let all = (4..=until)
        .step_by(20)
        .flat_map(|at| SERVED.map(|(_, node, f, _)| (at, node, f)));
    let later = all.map(|it| {
        (
            it.0,
            it.1,
            it.2,
            (it.1.starts_with(node) && it.2 == f).then_some(error),
        )
    });
    let over = (until + 1, json!({"event": "load-over", "cut_short": null}));
    let final_reads = ["n1", "n2"].map(|node| (until + 2, node, "scan", None));
    after_kill(
        &[notes, &[over]].concat(),
        &Vec::from_iter(later.chain(final_reads)),
    )
}

#[test]
fn shorter_failure_is_a_doubt_only_if_the_runner_waited_for_it() {
    assert_eq!(with_failing("n2", "set", "503", 44, &[]), "");
    let note = json!({"event": "unrecovered", "node": "n2", "function": "set", "lasted_ms": 41_000});
    assert_eq!(with_failing("n2", "set", "503", 44, &[(44, note)]), "doubt");
}

#[test]
fn node_that_refuses_as_its_successor_once_did_is_no_finding() {
    let kill = json!({"fault": "kill", "target": "all"});
    let over = [
        (70, json!({"event": "load-over", "cut_short": null})),
        (70, audit(0, &[])),
    ];
    let deposed = |first, later| {
        let mut all: Vec<Did> = vec![(1, "n1", "set", None), (1, "n1", "get", None)];
        all.extend(["get", "set"].map(|f| (1, "n2", f, Some(first))));
        for at in [4, 30, 69, 71] {
            all.extend(["get", "set"].map(|f| (at, "n2", f, None)));
            all.extend(["get", "set"].map(|f| (at, "n1", f, Some(later))));
        }
        check(&kill, &over, &all)
    };
    assert_eq!(deposed("503 n2 is a standby", "503 n1 is a standby"), "");
    assert_eq!(
        deposed("503 n2 is a standby", "503 the log is corrupt"),
        "No recovery of n1 after the faults were healed"
    );
}

#[test]
fn a_stuck_shard_is_no_pass() {
    let redirect = Some("sent to another node: 307");
    for (f, error, owners, until, expected) in [
        ("set", Some("503 read-only"), ["n1", "n2"], 30, "doubt"),
        ("get", redirect, ["n1", "n2"], 30, "doubt"),
        ("set", redirect, ["n1", "n2"], 25, ""),
        ("set", redirect, ["n1", "n1"], 30, ""),
    ] {
        let mut all: Vec<Did> = vec![(1, "n1", "set", redirect)];
        all.extend((0..20).map(|turn| (1, owners[turn % 2], "set", None)));
        for at in 4..30 {
            all.extend([(at, "n1", f, None), (at, "n2", f, error.filter(|_| at < until))]);
        }
        assert_eq!(after_kill(&[], &all), expected, "{f} {owners:?} {until}");
    }
}

#[test]
fn a_node_that_serves_no_final_read_is_a_finding() {
    let over = [(10, json!({"event": "load-over", "cut_short": null}))];
    let (healthy, down) = ((11, "n1", "get", None), (70, "n2", "get", Some("timeout")));
    assert_eq!(
        after_kill(&over, &[healthy, down]),
        "No recovery of n2 after the faults were healed"
    );
    assert_eq!(after_kill(&over, &[down]), NO_RECOVERY);
    let redirect = (70, "n2", "get", Some("sent to another node: 307"));
    assert_eq!(after_kill(&over, &[healthy, redirect]), "");
    assert_eq!(after_kill(&over, &[redirect]), NO_RECOVERY, "there is no leader");
    let one_bad_key = [
        healthy,
        (11, "n2", "get", None),
        (80, "n2", "get", Some("no rule matches: 404")),
    ];
    assert_eq!(after_kill(&over, &one_bad_key), "");
}

fn audit(lasted_s: u64, failures: &[Value]) -> Value {
    json!({"event": "audit", "is_last": true, "lasted_ms": lasted_s * 1000, "limit_ms": 60_000, "requests": 4, "widths": {}, "failures": failures})
}

/// An audit from second 10 to 75, in which a `set` kept failing at n2.
fn failed_audit(reply: &str, error: &str) -> (u64, Value) {
    let failure = json!({"function": "set", "writes": true, "key": "n2", "node": "n2", "nodes": ["n2"], "is_served": true, "reply": reply, "error": error});
    (75, audit(65, &[failure]))
}

fn verdict(history: &History) -> (Vec<Incident>, Option<Doubt>) {
    super::check(history, &Conduct::of(history), &Coverage::of(history))
}

#[test]
fn rejection_is_a_doubt_only_if_its_key_never_worked() {
    for error in ["400 key out of range", "no such register"] {
        let verdict = |key: &str| {
            let failure = json!({"function": "set", "writes": true, "key": key, "node": "n2", "nodes": ["n2"], "is_served": false, "reply": "failed", "error": error});
            let rejected = if key == "new" { "set new" } else { "set" };
            let later = [
                (11, "n2", rejected, Some(error)),
                (12, "n2", "set other", None),
                (74, "n2", rejected, Some(error)),
            ];
            after_kill(&[(75, audit(65, &[failure]))], &later)
        };
        assert_eq!(verdict("new"), "doubt", "{error}");
        assert!(verdict("n2").starts_with("No recovery of set"), "{error}");
    }
}

#[test]
fn failed_audit_names_the_function_the_node_and_the_error() {
    let error = "503 read-only";
    for (served, subject, signature) in [
        (("n1", "get"), "n2", "no-recovery"),
        (("n2", "get"), "set at n2", "no-recovery at set: N read only"),
        (
            ("n2", "set other"),
            "set on some keys at n2",
            "no-recovery at set/some-keys: N read only",
        ),
    ] {
        let later = [
            (11, "n2", "set", Some(error)),
            (12, served.0, served.1, None),
            (74, "n2", "set", Some(error)),
        ];
        let history = history_of(
            &json!({"fault": "kill", "target": "all"}),
            &[failed_audit("failed", error)],
            &[&SERVED[..], &later].concat(),
        );
        let incident = verdict(&history).0.remove(0);
        assert_eq!(
            incident.headline,
            format!("No recovery of {subject} after the faults were healed")
        );
        assert_eq!(incident.occurrence().signature.to_string(), signature);
    }
}

#[test]
fn passed_audit_outweighs_writes_that_failed_under_load() {
    let later = [(70, "n1", "set", Some("409 sold out")), (72, "n1", "get", None)];
    let over = (71, json!({"event": "load-over", "cut_short": null}));
    assert_eq!(after_kill(std::slice::from_ref(&over), &later), NO_RECOVERY);
    assert_eq!(after_kill(&[over, (71, audit(0, &[]))], &later), "");
}

#[test]
fn failed_audit_is_a_doubt_if_a_correct_store_could_fail_it() {
    for (reply, error) in [
        ("failed", "429 slow down"),
        ("failed", "507 full"),
        ("refused", "409 sold out"),
        ("empty", "the result is empty"),
    ] {
        assert_eq!(after_kill(&[failed_audit(reply, error)], &[]), "doubt", "{error}");
    }
    let starved = (40, json!({"event": "starved", "lasted_ms": 20_000}));
    assert_eq!(
        after_kill(&[starved, failed_audit("failed", "503")], &[]),
        "doubt"
    );
}

#[test]
fn long_audit_is_a_doubt_if_it_was_mostly_starved() {
    let (_, mut long) = failed_audit("failed", "503");
    long["lasted_ms"] = 300_000.into();
    let starved_for = |ms: u64| {
        let starved = json!({"event": "starved", "lasted_ms": ms});
        after_kill(&[(290, starved), (310, long.clone())], &[])
    };
    assert_eq!(starved_for(200_000), "doubt");
    assert!(starved_for(20_000).starts_with("No recovery"));
}

#[test]
fn outage_that_precedes_the_first_fault_has_no_later_fact() {
    let failed = |at| (at, "n2", "set", Some("503"));
    let incident = |early: usize| {
        let all = [
            vec![(0, "n2", "set", None)],
            vec![failed(1); early],
            vec![failed(74)],
        ]
        .concat();
        verdict(&history_of(
            &json!({"fault": "kill", "target": "all"}),
            &[failed_audit("failed", "503")],
            &all,
        ))
        .0
        .remove(0)
    };
    assert_eq!(
        incident(3).headline,
        "An outage of n2 began before any fault, and never ended"
    );
    assert!(incident(3).facts.iter().all(|(at, _)| at.as_seconds() < 2.0));
    assert!(
        incident(1).headline.starts_with("No recovery"),
        "one failure may be chance"
    );
}

#[test]
fn backlog_that_outlasts_the_audit_is_a_doubt_about_the_rate() {
    let after = |timeouts: usize| {
        let set = |process| json!({"process": process, "f": "set", "key": "n2", "value": 1, "node": "n2"});
        let mut events = operation(0, 1, &set(0), &json!({"type": "ok"})).to_vec();
        events.extend(
            (1..=timeouts)
                .flat_map(|it| operation(5, 7, &set(it), &json!({"type": "info", "error": "timeout"}))),
        );
        events.push(nemesis(75, &failed_audit("unanswered", "timeout").1));
        verdict(&history(&json!({}), events))
    };
    let (incidents, doubt) = after(100);
    assert!(incidents.is_empty() && doubt.expect("a doubt").message.contains("Lower --rate"));
    assert_eq!(after(10).0.len(), 1, "ten writes take ten seconds");
}

#[test]
fn key_that_stays_refused_gets_a_note() {
    let note = |last| {
        let refused = (5, "n1", "buy p1", Some("409 sold out"));
        let history = history_of(
            &json!({"fault": "kill", "target": "all"}),
            &[],
            &[refused, refused, refused, (6, "n1", last, None)],
        );
        refused_keys_note(&history, &Conduct::of(&history))
    };
    assert!(
        note("buy p2")
            .expect("a note")
            .contains("buy of p1: 409 sold out")
    );
    assert_eq!(note("buy p1"), None);
}
