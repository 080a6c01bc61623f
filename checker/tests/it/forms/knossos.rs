//! Exports for Knossos and for Jepsen's bank checker.

use checker::CheckOptions;
use checker::convert::{Explicit, Target};
use checker::generate::{Bug, Mix, Simulation, Values, seeds};
use checker::history::{EventKind, History, Value};

use super::{read, text, word};

fn explicit(history: &History) -> Explicit {
    Explicit::of(history, &CheckOptions::default()).expect("a model")
}

fn edn(history: Explicit) -> Vec<u8> {
    let mut out = Vec::new();
    history.write(Target::EdnVector, &mut out).expect("written");
    out
}

/// Operations on one key, one after another: the function, its argument and its result, as JSON.
fn serial(header: &str, operations: &[(&str, &str, &str)]) -> History {
    let mut lines = format!("{{\"ordeal\":1,{header}}}\n");
    for (f, argument, result) in operations {
        for (kind, value) in [("invoke", argument), ("ok", result)] {
            lines += &format!("{{\"process\":0,\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n");
        }
    }
    read(lines.as_bytes())
}

#[test]
fn one_register_in_the_terms_of_knossos_has_the_same_verdict() {
    let bugs = [Bug::None, Bug::StaleReads(0.1), Bug::LostUpdates(0.1)];
    let mut compared = [0, 0];
    for (at, seed) in seeds(21, crate::scaled(240)).enumerate() {
        let appends = at % 4 == 0;
        let simulation = Simulation {
            seed,
            operations: 60,
            processes: 4,
            keys: 1 + at as u64 % 5,
            values: if at % 2 == 0 {
                Values::Distinct
            } else {
                Values::Few(4)
            },
            mix: Mix {
                get: 4,
                set: 1,
                cas: 2,
                append: if appends { 3 } else { 0 },
                delete: 1,
            },
            unknown: 0.08,
            tells_current: true,
            bug: bugs[at % bugs.len()],
            ..Simulation::default()
        };
        let history = simulation.history().expect("a history");
        let (register, note) = match explicit(&history).for_knossos() {
            Ok(converted) => converted,
            Err(_) if appends => continue,
            Err(problem) => panic!("seed {seed}: {problem}"),
        };
        let mut crashed = Vec::new();
        for event in &register.events {
            assert!(
                event.key.is_none() && !crashed.contains(&event.process),
                "seed {seed}"
            );
            assert!(matches!(&*event.f, "read" | "write" | "cas"), "seed {seed}");
            assert!(
                event.kind != EventKind::Ok || !event.value.is_nil(),
                "seed {seed}"
            );
            crashed.extend((event.kind == EventKind::Info).then_some(event.process));
        }
        let options = CheckOptions::default();
        let verdict = word(&history, &options);
        if verdict == "legal" || note.is_none() {
            assert_eq!(word(&read(&edn(register)), &options), verdict, "seed {seed}");
            compared[usize::from(verdict == "illegal")] += usize::from(appends);
        }
    }
    assert!(
        compared
            .iter()
            .all(|&count| count >= crate::scaled(240) as usize / 48),
        "with appends: {compared:?}"
    );
}

#[test]
fn what_knossos_would_misread_is_refused() {
    let append = |suffix| ("append", suffix, suffix);
    for (model, operations, why) in [
        ("kv", &[append("\"a\""), append("\"a\"")][..], "repeated"),
        (
            "kv",
            &[
                append("\"a\""),
                append("\"b\""),
                append("\"ab\""),
                ("get", "null", "\"abab\""),
            ],
            "how \"abab\" was built",
        ),
        ("set", &[("add", "1", "1")], "only registers"),
    ] {
        let history = serial(&format!("\"model\":\"{model}\""), operations);
        let problem = explicit(&history).for_knossos().expect_err("refused").to_string();
        assert!(problem.contains(why), "{problem}");
    }
}

#[test]
fn a_bank_has_numeric_accounts_and_a_nil_balance_only_where_money_is_missing() {
    let header = r#""model":"bank","total-amount":30,"untouched-balance":10"#;
    let transfer = r#"{"from":0,"to":1,"amount":3}"#;
    for (last_read, expected, verdict) in [
        (r#"{"0":7,"1":13,"2":null}"#, "{0 7, 1 13, 2 10}", "legal"),
        (
            r#"{"0":null,"1":null,"2":null}"#,
            "{0 nil, 1 nil, 2 10}",
            "illegal",
        ),
    ] {
        let first_read = ("read", "null", r#"{"0":null,"1":null,"2":null}"#);
        let history = serial(
            header,
            &[
                first_read,
                ("transfer", transfer, transfer),
                ("read", "null", last_read),
            ],
        );
        let written = edn(explicit(&history));
        for part in ["{0 10, 1 10, 2 10}", "{:amount 3, :from 0, :to 1}", expected] {
            assert!(text(&written).contains(part), "{}", text(&written));
        }
        let again = read(&written);
        assert_eq!(
            again.operations().nth(1).map(checker::history::Operation::input),
            Value::from_json(transfer).ok()
        );
        for history in [history, again] {
            assert_eq!(word(&history, &CheckOptions::default()), verdict);
        }
    }
}
