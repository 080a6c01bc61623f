//! Genuine proofs verify, and tampered ones do not.

use std::fs;
use std::path::PathBuf;

use checker::history::{History, Value};
use checker::{
    CheckOptions, ModelName, Proof, ReadOptions, StaleLimits, Violations, check, sequential, stale_bound,
    verify,
};
use serde_json::{Value as Json, json};

fn corpus() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/corpus")
}

fn histories() -> Vec<(String, CheckOptions)> {
    let list = fs::read_to_string(corpus().join("expected.tsv")).expect("the list of expected verdicts");
    let entries = list.lines().filter(|line| !line.is_empty()).map(|line| {
        let mut columns = line.split('\t').map(str::to_owned);
        let path = columns.next().expect("a path");
        let model = columns.next().and_then(|model| model.parse::<ModelName>().ok());
        let options = CheckOptions {
            model,
            ..CheckOptions::default()
        };
        (path, options)
    });
    entries.collect()
}

fn results(history: &History, options: &CheckOptions) -> Json {
    serde_json::to_value(check(history, options).expect("a history that the model knows")).expect("JSON")
}

fn open(name: &str) -> History {
    History::open(corpus().join(name), &ReadOptions::default()).expect("a readable history")
}

/// Every document that differs from this one in one place: a leaf changed, a field or an element left out, an
/// element twice.
fn tampered(document: &Json, place: String, rebuild: &dyn Fn(Json) -> Json, found: &mut Vec<(String, Json)>) {
    match document {
        Json::Object(fields) => {
            for name in fields.keys() {
                let here = format!("{place}.{name}");
                // A null field is equivalent to a missing one.
                if !fields[name].is_null() {
                    let mut without = fields.clone();
                    without.remove(name);
                    found.push((format!("without {here}"), rebuild(Json::Object(without))));
                }
                let inner = |changed: Json| {
                    let mut fields = fields.clone();
                    fields.insert(name.clone(), changed);
                    rebuild(Json::Object(fields))
                };
                tampered(&fields[name], here, &inner, found);
            }
        }
        Json::Array(elements) => {
            for at in 0..elements.len() {
                let here = format!("{place}[{at}]");
                let mut without = elements.clone();
                without.remove(at);
                found.push((format!("without {here}"), rebuild(Json::Array(without))));
                let mut twice = elements.clone();
                twice.push(elements[at].clone());
                found.push((format!("{here} twice"), rebuild(Json::Array(twice))));
                let inner = |changed: Json| {
                    let mut elements = elements.clone();
                    elements[at] = changed;
                    rebuild(Json::Array(elements))
                };
                tampered(&elements[at], here, &inner, found);
            }
        }
        Json::Number(number) => {
            let more = number.as_i64().expect("whole numbers only") + 1;
            found.push((format!("{place} + 1"), rebuild(json!(more))));
            found.push((format!("{place} - 1"), rebuild(json!(more - 2))));
        }
        Json::String(text) => found.push((format!("{place} changed"), rebuild(json!(format!("{text}x"))))),
        Json::Bool(truth) => found.push((format!("not {place}"), rebuild(json!(!truth)))),
        Json::Null => found.push((format!("{place} something"), rebuild(json!(1)))),
    }
}

#[test]
fn every_verdict_of_the_corpus_holds() {
    for (name, options) in histories() {
        let history = open(&name);
        let results = results(&history, &options);
        let proof = verify(&results.to_string(), &history, &options, checker::Required::Any)
            .expect("results of this history");
        assert!(matches!(proof, Proof::Holds { .. }), "{name}: {proof:?}");
        // A run nests the same results under `analysis`, next to its own verdict.
        let nested = json!({"valid": false, "test": "t", "analysis": results}).to_string();
        assert_eq!(
            verify(&nested, &history, &options, checker::Required::Any).expect("results"),
            proof,
            "{name}"
        );
    }
}

/// Every way to tamper with the claims in the results, each with a description. Only the first few orders of a long
/// history are changed, because the rest are alike.
fn forgeries(results: &Json) -> Vec<(String, Json)> {
    let parts = [
        "counterexample",
        "witness",
        "model",
        "init",
        "operations",
        "subhistories",
    ];
    let mut forged = Vec::new();
    for part in parts.into_iter().filter(|part| results.get(part).is_some()) {
        let rebuild = |changed: Json| {
            let mut results = results.clone();
            results[part] = changed;
            results
        };
        let mut found = Vec::new();
        tampered(&results[part], part.to_owned(), &rebuild, &mut found);
        forged.extend(found.into_iter().take(400));
    }
    forged
}

/// Whether only human-readable text was changed, which another version may word differently.
fn is_telling(what: &str) -> bool {
    let fields = [
        "counterexample.sentence",
        "counterexample.anomaly",
        "counterexample.weakened",
        "counterexample.dropped",
        "counterexample.faults",
        "counterexample.stuck",
        "].said",
        "].because",
    ];
    fields.iter().any(|field| what.contains(field)) || what == "without counterexample.cycle"
}

/// Whether the change only weakens the claim: it drops operations listed beside the counterexample, the claim of
/// minimality, or the order of a subhistory that did nothing.
fn claims_less(what: &str, forged: &Json, results: &Json) -> bool {
    let core = |results: &Json| {
        let listed = results["counterexample"]["operations"].as_array().cloned();
        let needed = listed.unwrap_or_default().into_iter();
        needed
            .filter(|operation| operation["weakened"] == false && !operation["completed_at"].is_null())
            .collect::<Vec<Json>>()
    };
    let left_out = what.starts_with("without counterexample.operations[") && what.ends_with(']');
    what == "not counterexample.minimal"
        || left_out && core(forged) == core(results)
        || what.starts_with("witness") && forged["witness"]["orders"] == results["witness"]["orders"]
}

#[test]
fn no_proof_holds_that_was_tampered_with() {
    let (mut tried, mut reworded) = (0, 0);
    // Transactional models have their own tests.
    let of_transactions =
        |options: &CheckOptions| matches!(options.model, Some(ModelName::ListAppend | ModelName::Monotonic));
    for (name, options) in histories() {
        if of_transactions(&options) {
            continue;
        }
        let history = open(&name);
        let results = results(&history, &options);
        for (what, forged) in forgeries(&results) {
            let proof = verify(&forged.to_string(), &history, &options, checker::Required::Any);
            match proof {
                // If the wording differs, the verifier prints its own explanation in a note.
                Ok(Proof::Holds { notes, .. }) if is_telling(&what) => {
                    let sentence = results["counterexample"]["sentence"]
                        .as_str()
                        .expect("a sentence");
                    assert!(
                        notes.iter().any(|note| note.ends_with(sentence)),
                        "{name}, {what}: {notes:?}"
                    );
                    reworded += 1;
                }
                Ok(Proof::Holds { .. })
                    if claims_less(&what, &forged, &results) || reorders_alike(&name, &what) => {}
                Ok(Proof::Undecided(_)) if forged["witness"]["orders"] == json!([]) => {}
                Ok(Proof::Wrong(_)) | Err(_) if !is_telling(&what) => tried += 1,
                other => panic!("{name}, {what}: {other:?}"),
            }
        }
    }
    assert!(tried > 1000, "only {tried} proofs were tampered with");
    assert!(reworded > 20, "only {reworded} were told in other words");
}

/// Removing an indeterminate operation from an order may leave a valid proof.
fn reorders_alike(name: &str, what: &str) -> bool {
    name == "recorded-legal-with-unknowns.jsonl" && what.starts_with("without witness.orders")
}

/// Operations as (process, f, key, value), one after another in time.
fn one_by_one(steps: &[(u64, &str, &str, Json)]) -> History {
    let mut text = String::from("{\"ordeal\":1,\"model\":\"kv\"}\n");
    for (at, (process, f, key, value)) in steps.iter().enumerate() {
        for (index, kind) in [(2 * at, "invoke"), (2 * at + 1, "ok")] {
            let event = json!({
                "index": index, "time": index, "process": process, "type": kind, "f": f, "key": key,
                "value": if *f == "get" && kind == "invoke" { &Json::Null } else { value },
            });
            text += &format!("{event}\n");
        }
    }
    History::read(text.as_bytes(), None, &ReadOptions::default()).expect("a history")
}

fn sequentially(history: &History) -> Json {
    let analysis = sequential(history, &CheckOptions::default()).expect("registers");
    serde_json::to_value(analysis).expect("JSON")
}

#[test]
fn sequential_consistency_verdicts_are_proven() {
    let options = CheckOptions::default();
    // Only real time orders the first read after the write.
    let late = one_by_one(&[
        (0, "set", "x", json!(1)),
        (1, "get", "x", Json::Null),
        (1, "get", "x", json!(1)),
    ]);
    // Each key is consistent on its own. The writes of process 5 make no difference.
    let crossed = one_by_one(&[
        (5, "set", "x", json!(7)),
        (0, "set", "x", json!(1)),
        (1, "set", "y", json!(1)),
        (5, "set", "y", json!(7)),
        (2, "get", "x", json!(1)),
        (2, "get", "y", Json::Null),
        (3, "get", "y", json!(1)),
        (3, "get", "x", Json::Null),
    ]);
    for (history, shown) in [(&late, "valid"), (&crossed, "invalid")] {
        let results = sequentially(history);
        assert_eq!(results["question"], "sequential");
        let proof = verify(&results.to_string(), history, &options, checker::Required::Any).expect("results");
        let Proof::Holds { shown: found, .. } = &proof else {
            panic!("{proof:?}\n{results}")
        };
        assert!(
            found.starts_with(shown) && found.contains("process order"),
            "{found}"
        );
        for (what, forged) in forgeries(&results) {
            let proof = verify(&forged.to_string(), history, &options, checker::Required::Any);
            let holds = matches!(proof, Ok(Proof::Holds { .. }));
            let may = is_telling(&what) || claims_less(&what, &forged, &results);
            assert_eq!(holds, may, "{what}: {proof:?}");
        }
        // The same results do not prove linearizability. Results that name no property are undecided, not wrong.
        let mut other = results.clone();
        other["question"] = json!("linearizable");
        let proof = verify(&other.to_string(), history, &options, checker::Required::Any).expect("results");
        assert!(matches!(proof, Proof::Wrong(_)), "{proof:?}");
        other.as_object_mut().expect("an object").remove("question");
        let proof = verify(&other.to_string(), history, &options, checker::Required::Any).expect("results");
        assert!(
            matches!(&proof, Proof::Undecided(why) if why.contains("do not record the consistency model")),
            "{proof:?}"
        );
    }
}

#[test]
fn an_order_that_breaks_only_time_proves_only_what_needs_no_clock() {
    let options = CheckOptions::default();
    // Any order of the reads explains their results, but the last two belong to one process and must stay in order.
    let history = one_by_one(&[
        (0, "set", "x", json!(1)),
        (1, "get", "x", json!(1)),
        (2, "get", "x", json!(1)),
        (2, "get", "x", json!(1)),
    ]);
    let linearizable = results(&history, &options);
    let sequential = sequentially(&history);
    let place = "/witness/orders/0/order";
    for (order, in_time, by_process) in [
        (json!([0, 1, 2, 3]), true, true),
        (json!([0, 2, 1, 3]), false, true),
        (json!([0, 1, 3, 2]), false, false),
        (json!([0, 1, 2]), false, false),
        (json!([0, 1, 2, 3, 3]), false, false),
        (json!([1, 0, 2, 3]), false, false),
    ] {
        for (found, holds) in [(&linearizable, in_time), (&sequential, by_process)] {
            let mut forged = found.clone();
            *forged.pointer_mut(place).expect("an order") = order.clone();
            let proof =
                verify(&forged.to_string(), &history, &options, checker::Required::Any).expect("results");
            assert_eq!(matches!(proof, Proof::Holds { .. }), holds, "{order}: {proof:?}");
            assert_eq!(matches!(proof, Proof::Wrong(_)), !holds, "{order}: {proof:?}");
        }
    }
}

#[test]
fn every_key_reported_invalid_is_verified() {
    let all = CheckOptions {
        violations: Violations::All,
        ..CheckOptions::default()
    };
    let stale = |key| [(0, "set", key, json!(1)), (1, "get", key, Json::Null)];
    let fine = [(0, "set", "c", json!(1)), (1, "get", "c", json!(1))];
    let history = one_by_one(&[stale("a"), stale("b"), fine].concat());
    let found = results(&history, &all);
    assert_eq!(found["illegal_keys"].as_array().map(Vec::len), Some(2), "{found}");
    for (keys, holds) in [
        (json!(["a", "b"]), true),
        (found["illegal_keys"].clone(), true),
        (json!(["a", "b", "c"]), false),
        (json!(["a", "b", "d"]), false),
        (json!(["a", "b", "b"]), false),
        (json!(["c"]), false),
    ] {
        let mut forged = found.clone();
        forged["illegal_keys"] = keys.clone();
        let proof = verify(&forged.to_string(), &history, &all, checker::Required::Any).expect("results");
        assert_eq!(matches!(proof, Proof::Holds { .. }), holds, "{keys}: {proof:?}");
        assert_eq!(matches!(proof, Proof::Wrong(_)), !holds, "{keys}: {proof:?}");
    }
}

#[test]
fn a_question_that_such_a_history_is_not_asked_is_refused() {
    let history = open("stale-read.jsonl");
    let options = CheckOptions::default();
    let mut forged = results(&history, &options);
    forged["question"] = json!("transactions");
    let Proof::Wrong(fault) =
        verify(&forged.to_string(), &history, &options, checker::Required::Any).expect("results")
    else {
        panic!("it holds no transactions");
    };
    assert_eq!(fault.place, "question");
}

#[test]
fn every_recorded_history_has_its_sequential_verdict_proven() {
    let options = CheckOptions::default();
    for (name, _) in histories()
        .iter()
        .filter(|(name, _)| name.starts_with("recorded"))
    {
        let history = open(name);
        let results = sequentially(&history);
        let proof =
            verify(&results.to_string(), &history, &options, checker::Required::Any).expect("results");
        assert!(matches!(proof, Proof::Holds { .. }), "{name}: {proof:?}");
    }
}

#[test]
fn a_question_of_which_there_is_no_proof_is_undecided() {
    let history = open("stale-read.jsonl");
    let options = CheckOptions::default();
    let measured = stale_bound(&history, &options, StaleLimits::default()).expect("registers");
    let measured = serde_json::to_string(&measured).expect("JSON");
    for results in [&*measured, r#"{"valid":true,"question":"some-day","witness":{}}"#] {
        let proof = verify(results, &history, &options, checker::Required::Any).expect("results");
        assert!(matches!(proof, Proof::Undecided(_)), "{results}: {proof:?}");
    }
}

#[test]
fn a_fault_names_the_place_and_the_line() {
    let history = open("stale-read.jsonl");
    let options = CheckOptions::default();
    let mut results = results(&history, &options);
    let read = &mut results["counterexample"]["operations"][2];
    assert_eq!(read["f"], "get");
    read["output"] = json!(5);
    let Proof::Wrong(fault) =
        verify(&results.to_string(), &history, &options, checker::Required::Any).expect("results")
    else {
        panic!("the history says 4");
    };
    assert_eq!(
        fault.to_string(),
        "counterexample.operations[2].output: is 5, but the history says 4 (line 7 of the history)"
    );
}

#[test]
fn an_edge_that_does_not_follow_is_named() {
    let history = open("stale-read.jsonl");
    let options = CheckOptions::default();
    let mut results = results(&history, &options);
    // The read follows the write in real time, but nothing supports the edge from it to the older write.
    results["counterexample"]["cycle"] = json!([
        {"from": 2, "to": 0, "because": "so"},
        {"from": 0, "to": 2, "because": "so"},
    ]);
    let Proof::Wrong(fault) =
        verify(&results.to_string(), &history, &options, checker::Required::Any).expect("results")
    else {
        panic!("nothing says that the read came before the write that it read");
    };
    assert_eq!(fault.place, "counterexample.cycle[0]");
}

#[test]
fn a_proof_of_another_history_is_none() {
    let options = CheckOptions::default();
    let results = results(&open("stale-read.jsonl"), &options).to_string();
    let proof = verify(
        &results,
        &open("cas-not-atomic.jsonl"),
        &options,
        checker::Required::Any,
    )
    .expect("results");
    assert!(matches!(proof, Proof::Wrong(_)), "{proof:?}");
    let other = CheckOptions {
        init: Some(Value::Int(7)),
        ..CheckOptions::default()
    };
    let proof = verify(
        &results,
        &open("stale-read.jsonl"),
        &other,
        checker::Required::Any,
    )
    .expect("results");
    let Proof::Wrong(fault) = proof else {
        panic!("the proof begins with nil");
    };
    assert_eq!(fault.place, "init");
}

#[test]
fn what_is_no_proof_is_bad_input() {
    let history = open("stale-read.jsonl");
    let options = CheckOptions::default();
    for text in [
        "",
        "{",
        "[]",
        "{}",
        r#"{"valid":true}"#,
        r#"{"valid":false}"#,
        r#"{"valid":7}"#,
        "{}{}",
    ] {
        assert!(
            verify(text, &history, &options, checker::Required::Any).is_err(),
            "{text}"
        );
    }
    let unknown = r#"{"valid":"unknown","model":"kv","init":null,"operations":4,"subhistories":1}"#;
    let proof = verify(unknown, &history, &options, checker::Required::Any).expect("results");
    assert!(matches!(proof, Proof::Undecided(_)), "{proof:?}");
}

/// Fields that were added to the results are not verified, and the verifier says so.
#[test]
fn what_results_invent_is_named() {
    let history = one_by_one(&[(0, "set", "x", json!(1)), (1, "get", "x", Json::Null)]);
    let options = CheckOptions::default();
    let results = results(&history, &options);
    assert!(results["counterexample"].get("faults").is_none(), "{results}");
    for (field, invented) in [("faults", json!(["n2 was killed"])), ("culprit", json!("n2"))] {
        let mut forged = results.clone();
        forged["counterexample"][field] = invented;
        let proof = verify(&forged.to_string(), &history, &options, checker::Required::Any).expect("results");
        let Proof::Holds { notes, .. } = &proof else {
            panic!("{proof:?}")
        };
        let named = format!("({field})");
        assert!(notes.iter().any(|note| note.contains(&named)), "{notes:?}");
    }
}
