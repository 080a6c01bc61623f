//! Verdicts on made-up histories.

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
    match verdict(&history) {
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
fn failed_liveness_probe_is_excused_by_an_overload_at_the_same_time() {
    let probe = json!({"event": "unresponsive", "node": "n1", "lasted_ms": 10_000, "why": "timeout"});
    let starved = json!({"event": "starved", "lasted_ms": 2_000});
    let starved_at = |at| after_kill(&[(at, starved.clone()), (40, probe.clone())], &[]);
    assert_eq!(starved_at(35), "doubt");
    assert_eq!(starved_at(20), "n1 runs, but has stopped working");
}

fn audit(lasted_s: u64, failures: &[Value]) -> Value {
    json!({"event": "audit", "is_last": true, "lasted_ms": lasted_s * 1000, "limit_ms": 60_000, "requests": 4, "widths": {}, "failures": failures})
}

/// An audit from second 10 to 75, in which a `set` kept failing at n2.
fn failed_audit(reply: &str, error: &str) -> (u64, Value) {
    let failure = json!({"function": "set", "writes": true, "key": "n2", "node": "n2", "nodes": ["n2"], "is_served": true, "reply": reply, "error": error});
    (75, audit(65, &[failure]))
}

fn verdict_by(history: &History, baseline: Baseline<'_>) -> (Vec<Incident>, Option<Doubt>) {
    super::check(history, &Conduct::of(history), &Coverage::of(history), baseline)
}

fn control(errors: &[&str]) -> Contrast {
    Contrast::Finished {
        folder: "control/1".into(),
        failures: errors.iter().map(ToString::to_string).collect(),
        functions: Vec::new(),
    }
}

/// The verdict after a control that has passed its audit.
fn verdict(history: &History) -> (Vec<Incident>, Option<Doubt>) {
    verdict_by(history, Baseline::Control(Some(&control(&[]))))
}

#[test]
fn control_decides_whether_a_stall_is_a_finding_whatever_its_error() {
    for error in [
        "429 slow down",
        "507 quota 17 exceeded",
        "400 value too large",
        "503 down",
        "timeout",
    ] {
        let kill = json!({"fault": "kill", "target": "all"});
        let history = history_of(&kill, &[failed_audit("failed", error)], &SERVED);
        assert!(needs_control(
            &history,
            &Conduct::of(&history),
            &Coverage::of(&history)
        ));
        let is_finding = |control: Option<&Contrast>| {
            let (incidents, doubt) = verdict_by(&history, Baseline::Control(control));
            assert_eq!(incidents.is_empty(), doubt.is_some(), "{error}");
            doubt.is_none()
        };
        let inconclusive = Contrast::Inconclusive {
            reason: "it did not start".to_owned(),
        };
        assert!(is_finding(Some(&control(&[]))), "{error}");
        assert!(
            !is_finding(Some(&control(&[&error.replace("17", "21")]))),
            "{error}"
        );
        let with_other_words = |function: &str| {
            let (function, error) = (function.to_owned(), "507 request QXZ".to_owned());
            Contrast::without_faults("control/1".into(), vec![Stall { function, error }], Vec::new())
        };
        assert!(!is_finding(Some(&with_other_words("set"))), "{error}");
        assert!(is_finding(Some(&with_other_words("append"))), "{error}");
        let unserved = Contrast::without_faults("control/1".into(), Vec::new(), vec!["set".to_owned()]);
        assert!(!is_finding(Some(&unserved)), "{error}");
        assert!(!is_finding(Some(&inconclusive)) && !is_finding(None), "{error}");
    }
}

#[test]
fn without_a_control_the_very_same_request_must_have_worked() {
    let is_finding = |request| {
        let later = [
            (11, "n2", request, Some("400 no")),
            (74, "n2", request, Some("400 no")),
        ];
        let history = history_of(
            &json!({"fault": "kill", "target": "all"}),
            &[failed_audit("failed", "400 no")],
            &[&SERVED[..], &later].concat(),
        );
        !verdict_by(&history, Baseline::SameRequest).0.is_empty()
    };
    assert!(is_finding("set"));
    assert!(!is_finding("set new"));
}

#[test]
fn store_may_stay_stalled_after_a_disk_fault_or_if_its_file_says_so() {
    let failed = failed_audit("failed", "503");
    assert!(after_kill(std::slice::from_ref(&failed), &[]).starts_with("No recovery"));
    let full = json!({"fault": "disk", "target": "all", "disk": {"kind": "full"}});
    assert_eq!(check(&full, std::slice::from_ref(&failed), &SERVED), "doubt");
    let mut unpromised = measured();
    unpromised["no_recovery_promised"] = true.into();
    assert_eq!(after_kill(&[(4, unpromised), failed], &[]), "doubt");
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
    assert_eq!(after_kill(&[over, (71, audit(0, &[]))], &later), "");
}

#[test]
fn failed_audit_is_a_doubt_if_a_correct_store_could_fail_it() {
    for (reply, error) in [("refused", "409 sold out"), ("empty", "the result is empty")] {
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

#[test]
fn wipe_excuses_only_the_stalls_after_it() {
    let fault = json!({"fault": "wipe", "target": "one"});
    let wipe = json!({"event": "applied", "id": 2, "fault": fault, "description": "", "effect": {}, "seen": [], "bit": true, "over": true});
    let wiped_at = |at| after_kill(&[failed_audit("failed", "503"), (at, wipe.clone())], &[]);
    assert_eq!(wiped_at(5), "doubt");
    assert_eq!(wiped_at(80), "No recovery of n2 after the faults were healed");
}

#[test]
fn stored_stalls_of_exercise_keep_their_signatures() {
    for (failing, signature, has_had_control) in [
        (json!("start"), "no-recovery at start", false),
        (json!("dump"), "no-recovery at dump: disk is read only", true),
        (
            json!("requests"),
            "no-recovery at requests: disk is read only",
            true,
        ),
        (
            json!({"request": "SET"}),
            "no-recovery at SET: disk is read only",
            true,
        ),
    ] {
        let stuck = json!({
            "event": "exercise", "step": "stuck", "node": "n1", "failing": failing, "fault": "kill",
            "error": "disk is read-only", "lasted_ms": 60_000,
        });
        let starved = json!({"event": "starved", "lasted_ms": 2_000});
        let header = json!({"model": "exercise", "controls": true});
        let history = history(&header, vec![nemesis(30, &starved), nemesis(70, &stuck)]);
        let found = verdict(&history).0.remove(0).occurrence();
        assert_eq!(String::from(found.signature), signature);
        assert_eq!(has_stalls_without_control(&history), !has_had_control);
    }
}

#[test]
fn control_in_which_nothing_worked_cannot_tell() {
    for (requests, expected) in [(0, None), (1, Some(Vec::new()))] {
        let audit = serde_json::json!({
            "event": "audit", "is_last": true, "lasted_ms": 1, "limit_ms": 60_000, "requests": requests,
            "widths": {}, "failures": [],
        });
        let event = serde_json::json!({
            "index": 0, "time": 0, "process": "nemesis", "type": "info", "f": "audit", "value": audit,
        });
        let text = format!("{{\"ordeal\":1,\"model\":\"kv\"}}\n{event}\n");
        let history = History::read(text.as_bytes(), None, &Default::default()).expect("a history");
        assert_eq!(lasting_errors(&history), expected, "{requests}");
    }
}

#[test]
fn control_that_failed_an_audit_under_load_has_stalled_although_it_passes_its_last() {
    let (at, mut failed) = failed_audit("failed", "507 full");
    failed["is_last"] = false.into();
    let history = history(
        &json!({}),
        vec![nemesis(at, &failed), nemesis(80, &audit(1, &[]))],
    );
    let stalls = lasting_errors(&history).expect("it can tell");
    assert_eq!(Vec::from_iter(stalls.iter().map(|it| &*it.error)), ["507 full"]);
}
