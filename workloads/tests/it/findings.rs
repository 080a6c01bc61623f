//! Bugs that a linearizable history or a known bug hides, and loads that would otherwise test too little.

use std::fs;

use serde_json::{Value, json};

use crate::pacing::{FRAGILE, fragile_with, run};
use crate::program::{folder, said, workloads};

const BRIEF: &str = "--recovery 200ms..2s --rate 100 --seed 1";

#[test]
fn revisions_that_start_again_after_a_restart_are_invalid() {
    let dir = folder();
    // With a single key, the first write after a restart already reuses a revision.
    let flags = format!("{FRAGILE}:counted {BRIEF} --nemesis kill-one --keys 1 --time-limit 10s");
    let run = run(dir.path(), &flags, 1);
    assert_eq!(
        run.results["anomalies"][0]["kind"], "revision-reused",
        "{}",
        run.out
    );
}

#[test]
fn a_store_that_hangs_after_one_more_write_is_invalid_unless_it_promises_no_recovery() {
    let case = |scope: &str, code| {
        let dir = folder();
        let store = fragile_with(dir.path(), scope);
        run(
            dir.path(),
            &format!("{store}:hung {BRIEF} --timeout 500ms --nemesis kill-all"),
            code,
        )
    };
    std::thread::scope(|threads| {
        threads.spawn(|| case("[scope]\nno_recovery = [\"kill-all\"]", 2));
        let hung = case("", 1);
        assert_eq!(
            hung.results["anomalies"][0]["kind"], "no-recovery",
            "{}",
            hung.out
        );
    });
}

#[test]
fn replicas_are_compared_through_an_operation() {
    let dir = folder();
    let replica =
        "[replica]\npath = \"/state\"\nrules = [{ outcome = \"ok\", rev = \"/index\", value = \"/state\" }]";
    let store = fragile_with(dir.path(), replica);
    let flags = format!("{store} --nemesis none --time-limit 1s --rate 50 --weights set:1");
    let alone = run(dir.path(), &flags, 0);
    assert_eq!(alone.results["conduct"]["replicas"][0]["applied"], 1);
    let two = run(dir.path(), &format!("{flags} --nodes 2"), 1);
    assert_eq!(two.results["anomalies"][0]["kind"], "divergence", "{}", two.out);
}

#[test]
fn divergence_is_not_gone_once_the_replicas_are_no_longer_compared() {
    let dir = folder();
    let replica =
        "[replica]\npath = '/state'\nrules = [{ outcome = 'ok', rev = '/index', value = '/state' }]";
    let write = |more: &str| {
        let text = include_str!("../data/mutant.toml");
        let text = text.replace("{here}", concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data"));
        fs::write(dir.path().join("system.toml"), format!("{text}\n{more}")).unwrap();
    };
    write(replica);
    let system = format!("--system {}/system.toml", dir.path().display());
    run(
        dir.path(),
        &format!("{system} --workload register --nemesis none --time-limit 1s"),
        1,
    );
    let finding = dir.path().join("store/latest").canonicalize().unwrap();
    let replay = |code| {
        let output = workloads(dir.path())
            .args(["replay", "--quick"])
            .arg(&finding)
            .output();
        let (exit, out, errors) = said(&output.expect("starts"));
        assert_eq!(exit, Some(code), "{out}{errors}");
        out
    };
    replay(1);
    write("");
    let out = replay(2);
    assert!(
        out.contains("--waive changed-check") && out.contains("A fix needs 10"),
        "{out}"
    );
}

#[test]
fn replica_diverges_only_if_it_does_not_catch_up() {
    const LAGGING: &str = "--system workloads/tests/mocks/lagging.toml";
    let case = |variant: &str, class: &str| {
        let dir = folder();
        let run = run(
            dir.path(),
            &format!("{LAGGING}{variant} --nemesis none --seed 1"),
            1,
        );
        assert_eq!(run.results["cause"]["class"], class, "{}", run.out);
        assert!(!run.out.contains("Cause:"), "{}", run.out);
    };
    std::thread::scope(|threads| {
        threads.spawn(|| case(":frozen", "divergence"));
        case("", "stale-read");
    });
}

#[test]
fn hunt_prints_the_proof_of_its_finding() {
    let dir = folder();
    let store = fragile_with(dir.path(), "[variant.stale.params]\nmode = 'stale'");
    let flags = format!("hunt {store}:stale --no-reduce --nemesis none --rate 50 --seed 1");
    let output = workloads(dir.path()).args(flags.split(' ')).output();
    let (code, out, errors) = said(&output.expect("starts"));
    assert!(
        code == Some(1) && out.matches("<- misses the write in line").count() == 1,
        "{out}{errors}"
    );
}

#[test]
fn clients_follow_the_leader_and_some_stay_behind() {
    let dir = folder();
    let flags = "--system workloads/tests/mocks/picky.toml --workload register --nemesis none --concurrency 15 \
                 --rate 200 --ops 600 --time-limit 60s";
    let coverage = run(dir.path(), flags, 0).results["coverage"].clone();
    let count = |name: &str| coverage[name].as_u64().expect("a count");
    assert!(2 * count("succeeded") > count("operations"), "{coverage}");
    let history = fs::read_to_string(dir.path().join("store/latest/history.jsonl")).expect("a history");
    // The first client sends all its requests to n1.
    let of_first = history.lines().filter(|line| line.contains(r#""process":0,"#));
    let nodes: Vec<bool> = of_first.map(|line| line.contains(r#""node":"n1""#)).collect();
    assert!(nodes.len() > 4 && !nodes.contains(&false), "{nodes:?}");
}

/// Analyzes a recorded run with these known bugs. In it, 1 is written to each key, and the given value is then read.
fn analyze_reads(reads: &[Option<u64>], known: &[&str], cut_short: Option<&str>) -> (Option<i32>, String) {
    let operations = (0..)
        .zip(reads)
        .flat_map(|(key, read)| [("set", key, Some(1)), ("get", key, *read)]);
    analyze("kv", &Vec::from_iter(operations), known, cut_short)
}

/// Analyzes a run of one client. An operation is its function, its key, and the value that it wrote or read.
fn analyze(
    model: &str,
    operations: &[(&str, u8, Option<u64>)],
    known: &[&str],
    cut_short: Option<&str>,
) -> (Option<i32>, String) {
    let mut events = Vec::new();
    for (f, key, value) in operations {
        for (kind, value) in [
            ("invoke", value.filter(|_| ["set", "add"].contains(f))),
            ("ok", *value),
        ] {
            events
                .push(json!({"process": 0, "type": kind, "f": f, "key": format!("k{key}"), "value": value}));
        }
    }
    analyze_events(model, events, known, cut_short)
}

fn analyze_events(
    model: &str,
    mut events: Vec<Value>,
    known: &[&str],
    cut_short: Option<&str>,
) -> (Option<i32>, String) {
    let known = Vec::from_iter(
        known
            .iter()
            .map(|it| json!({"signature": it, "reason": "reported"})),
    );
    for note in [
        json!({"event": "load-over", "cut_short": cut_short}),
        json!({"event": "over", "unread": 0, "replicas": []}),
    ] {
        if events.iter().all(|it| it["value"]["event"] != note["event"]) {
            events.push(json!({"process": "nemesis", "type": "info", "f": note["event"], "value": note}));
        }
    }
    let mut history = format!(
        "{}\n",
        json!({"ordeal": 1, "model": model, "init": (model == "counter").then_some(0), "known_bugs": known})
    );
    let mut time = 0;
    for (index, mut event) in events.into_iter().enumerate() {
        time = event["time"].as_u64().unwrap_or(time + 1);
        (event["index"], event["time"]) = (index.into(), time.into());
        history += &format!("{event}\n");
    }
    let dir = folder();
    fs::write(dir.path().join("history.jsonl"), history).expect("written");
    let (code, out, errors) = said(
        &workloads(dir.path())
            .arg("analyze")
            .arg(dir.path())
            .output()
            .expect("starts"),
    );
    (code, out + &errors)
}

#[test]
fn proof_lists_only_the_faults_before_the_first_miss() {
    let operation = |second: u64, node: &str, f: &str, value: Option<u64>| {
        let event = |kind: &str, value: Option<u64>| json!({"process": 0, "type": kind, "f": f, "key": "k", "value": value, "node": node});
        let mut invocation = event("invoke", value.filter(|_| f == "set"));
        invocation["time"] = (second * 1_000_000_000).into();
        vec![invocation, event("ok", value)]
    };
    let note = |second: u64, value: Value| json!({"time": second * 1_000_000_000, "process": "nemesis", "type": "info", "f": "x", "value": value});
    let kill = |second: u64, node: &str| {
        let fault = json!({"fault": "kill", "target": node});
        let effect = json!({"processes": {node: {"process": "kill"}}});
        let applied = json!({"event": "applied", "id": second, "fault": fault, "description": node, "effect": effect, "seen": [], "bit": true, "over": false});
        let undone = json!({"event": "undone", "id": second, "fault": fault, "description": node, "seen": [], "healed": true});
        vec![note(second, applied), note(second + 1, undone)]
    };
    // The write is lost if n2 ends without it too, and diverged otherwise.
    for (at_n2, fate) in [(None, "never came back"), (Some(7), "on some nodes only")] {
        let events = [
            operation(1, "n2", "set", Some(7)),
            kill(2, "n3"),
            operation(4, "n1", "get", None),
            kill(6, "n2"),
            vec![note(8, json!({"event": "load-over", "cut_short": null}))],
            operation(20, "n1", "get", None),
            operation(21, "n2", "get", at_n2),
            operation(40, "n1", "get", None),
        ];
        let (code, out) = analyze_events("kv", events.concat(), &[], None);
        assert!(code == Some(1) && out.contains(fate), "{out}");
        assert!(
            out.contains("2. 4.000") && out.contains("n3 (2.000 to 3.000 s)"),
            "{out}"
        );
        assert!(!out.contains("kill n2"), "{out}");
    }
}

#[test]
fn known_bug_is_shown_and_hides_neither_another_bug_nor_an_early_end() {
    let (right, phantom, missing) = (Some(1), Some(9), None);
    let (lost, unwritten) = ("missing-write|stale-read", "phantom-value");
    for (reads, known, cut_short, code, text) in [
        (&[phantom, right][..], &[][..], None, 1, unwritten),
        (&[phantom, right], &[unwritten], None, 0, "reported"),
        (
            &[phantom, right],
            &[unwritten],
            None,
            0,
            "Only known bugs were found.",
        ),
        (
            &[phantom, right],
            &["phantom-value needs kill"],
            None,
            1,
            "not seen: phantom-value needs kill (reported). The new finding may hide it",
        ),
        (&[phantom, right], &[unwritten], Some("n1 died"), 2, "Not a pass"),
        (
            &[phantom],
            &[unwritten],
            None,
            0,
            "Not checked: other bugs that show as",
        ),
        (&[phantom, missing], &[unwritten], None, 1, "The new finding is"),
        (
            &[missing, phantom],
            &[lost],
            None,
            1,
            "The new finding is phantom-value",
        ),
        (
            &[missing, phantom],
            &[lost, unwritten],
            None,
            0,
            "Also found, and known",
        ),
        (
            &[right, right],
            &[unwritten],
            None,
            0,
            "Known bug not seen: phantom-value",
        ),
    ] {
        let (exit, out) = analyze_reads(reads, known, cut_short);
        assert!(
            exit == Some(code) && out.contains(text),
            "{reads:?}, {known:?}: {exit:?} {out}"
        );
    }
}

#[test]
fn known_violation_hides_no_later_one_on_its_key() {
    let stale = [("set", 1), ("set", 2), ("get", 1), ("get", 2)];
    let backwards = [("set", 3), ("set", 4), ("get", 3), ("get", 4)];
    for (later, code, text) in [
        (&backwards[..], 0, "Only known bugs"),
        (&[("get", 9)], 1, "new finding is phantom-value"),
    ] {
        let operations = Vec::from_iter(stale.iter().chain(later).map(|(f, value)| (*f, 0, Some(*value))));
        let (exit, out) = analyze("kv", &operations, &["stale-read"], None);
        assert!(exit == Some(code) && out.contains(text), "{exit:?} {out}");
    }
    let (exit, out) = analyze(
        "counter",
        &[("add", 0, Some(1)), ("read", 0, Some(9))],
        &["*"],
        None,
    );
    assert!(
        exit == Some(2) && out.contains("the check ended at a known bug"),
        "{exit:?} {out}"
    );
}

#[test]
fn known_stale_read_explains_a_race_that_only_a_read_shows() {
    let overlapping = |f: &'static str, first: Value, second: Value| {
        vec![
            (0, "invoke", "cas", first.clone()),
            (1, "invoke", f, second.clone()),
            (0, "ok", "cas", first),
            (1, "ok", f, second),
        ]
    };
    let alone = |f: &'static str, input: Value, output: u8| {
        vec![(0, "invoke", f, input), (0, "ok", f, json!(output))]
    };
    let stale = [
        overlapping("set", json!([null, 1]), json!(3)),
        alone("get", json!(null), 1),
    ]
    .concat();
    let race = [
        alone("set", json!(4), 4),
        overlapping("cas", json!([4, 5]), json!([4, 6])),
    ]
    .concat();
    for (events, code, text) in [
        (stale.clone(), 0, "Not checked: a `non-atomic-cas`"),
        ([stale, race].concat(), 1, "Signature: non-atomic-cas"),
    ] {
        let events = events.iter().map(|(process, kind, f, value)| json!({"process": process, "type": kind, "f": f, "key": "k", "value": value}));
        let (exit, out) = analyze_events("kv", events.collect(), &["stale-read"], None);
        assert!(exit == Some(code) && out.contains(text), "{exit:?} {out}");
    }
}
