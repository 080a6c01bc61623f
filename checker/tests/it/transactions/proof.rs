//! Results for transactions are verified independently of the dependency graph, and forged proofs are rejected.

use checker::history::History;
use checker::transactions::{
    self, ConsistencyModel, Store, TransactionAnalysis, TransactionOptions, TransactionSimulation, Workload,
};
use checker::{CheckOptions, ModelName, Proof, Validity, check, verify};
use serde_json::{Value as Json, json};

use super::{random, scenarios, script};

pub(crate) fn model(workload: Workload) -> &'static str {
    match workload {
        Workload::ListAppend => "list-append",
        Workload::RwRegister => "rw-register",
    }
}

pub(crate) fn proof(results: &Json, history: &History, model: &str, options: &TransactionOptions) -> Proof {
    let options = CheckOptions {
        model: Some(model.parse().unwrap()),
        init: options.registers.init.clone(),
        transactions: options.clone(),
        ..CheckOptions::default()
    };
    verify(&results.to_string(), history, &options, checker::Required::Any).unwrap()
}

/// Asserts that an invalid verdict is proven, and a valid one too if it should have a witness.
pub(crate) fn proven(
    history: &History,
    model: &str,
    options: &TransactionOptions,
    analysis: &TransactionAnalysis,
    ordered: bool,
) {
    let results = serde_json::to_value(analysis).unwrap();
    let proof = proof(&results, history, model, options);
    match proof {
        Proof::Holds { .. } => {}
        Proof::Undecided(_) if analysis.valid == Validity::True && !ordered => {}
        Proof::Undecided(_)
            if analysis
                .unknown
                .as_ref()
                .is_some_and(|why| why.starts_with("no operation succeeded")) => {}
        _ => panic!("{proof:?}\n{results}"),
    }
}

fn results_for_model(history: &History, model: &str, options: &TransactionOptions) -> Json {
    let analysis = transactions::check(history, model.parse::<ModelName>().unwrap(), options).unwrap();
    serde_json::to_value(analysis).unwrap()
}

#[test]
fn every_scenario_is_proven() {
    for (name, text) in scenarios::all() {
        let (history, model, options) = scenarios::scenario(&text);
        let results = results_for_model(&history, model, &options);
        let proof = proof(&results, &history, model, &options);
        let outside = options.registers.unwritten.is_some();
        let clean = results["anomalies"].as_array().unwrap().is_empty();
        let expected = results["valid"] == false || clean && !outside;
        assert!(
            !expected || matches!(proof, Proof::Holds { .. }),
            "{name}: {proof:?}\n{results}"
        );
        assert!(!matches!(proof, Proof::Wrong(_)), "{name}: {proof:?}\n{results}");
        // A run stores its results in the format that the other models use.
        let options = CheckOptions {
            model: Some(model.parse().unwrap()),
            init: options.registers.init.clone(),
            transactions: options,
            ..CheckOptions::default()
        };
        let kept = serde_json::to_string(&check(&history, &options).unwrap()).unwrap();
        let proof = verify(&kept, &history, &options, checker::Required::Any).unwrap();
        assert!(
            !expected || matches!(proof, Proof::Holds { .. }),
            "{name}: {proof:?}\n{kept}"
        );
    }
}

/// The results with the value at a JSON pointer replaced.
fn with(results: &Json, place: &str, value: Json) -> Json {
    let mut forged = results.clone();
    *forged
        .pointer_mut(place)
        .unwrap_or_else(|| panic!("no {place} in {results}")) = value;
    forged
}

/// Forged versions of the proof, each with a description of the change.
fn forgeries(results: &Json) -> Vec<(String, Json)> {
    let mut forged = Vec::new();
    let mut put = |place: String, value: Json| {
        if results.pointer(&place) != Some(&value) {
            forged.push((format!("{place} = {value}"), with(results, &place, value)));
        }
    };
    put("/valid".to_owned(), json!(results["valid"] != true));
    put("/not".to_owned(), json!(["read-uncommitted"]));
    put("/anomaly_types".to_owned(), json!(["G0"]));
    for (number, found) in results["anomalies"].as_array().unwrap().iter().enumerate() {
        let here = format!("/anomalies/{number}");
        put(format!("{here}/forbidden"), json!(found["forbidden"] != true));
        for kind in [
            "G0",
            "G1a",
            "G1b",
            "G1c",
            "internal",
            "lost-update",
            "garbage-read",
            "no-serial-order",
            "no-snapshot-order",
            "x",
        ] {
            put(format!("{here}/kind"), json!(kind));
        }
        let case = &found["cases"][0];
        let here = format!("{here}/cases/0");
        for (at, edge) in case["cycle"].as_array().into_iter().flatten().enumerate() {
            for relation in ["ww", "wr", "rw", "process", "realtime"] {
                put(format!("{here}/cycle/{at}/relation"), json!(relation));
            }
            put(format!("{here}/cycle/{at}/from"), edge["to"].clone());
            put(format!("{here}/cycle/{at}/to"), edge["from"].clone());
        }
        put(format!("{here}/transactions"), json!([]));
        for (at, transaction) in case["transactions"].as_array().unwrap().iter().enumerate() {
            let id = transaction["id"].as_u64().unwrap();
            put(format!("{here}/transactions/{at}/id"), json!(id + 1));
            put(
                format!("{here}/transactions/{at}/output"),
                json!([["r", "x", 77]]),
            );
        }
    }
    if let Some(order) = results["witness"]["order"]
        .as_array()
        .filter(|order| order.len() > 1)
    {
        put("/witness/order".to_owned(), json!(&order[1..]));
        put(
            "/witness/order".to_owned(),
            json!([order.clone(), order.clone()].concat()),
        );
        put("/witness/order/0".to_owned(), json!(1000));
    }
    forged
}

#[test]
fn no_forged_proof_holds() {
    let (mut tried, mut independently) = (0, 0);
    for (name, text) in scenarios::all() {
        let (history, model, options) = scenarios::scenario(&text);
        let results = results_for_model(&history, model, &options);
        for (what, forged) in forgeries(&results) {
            match proof(&forged, &history, model, &options) {
                Proof::Wrong(fault) => {
                    tried += 1;
                    // If only the wording differs, the claim itself may still be true.
                    independently += usize::from(!fault.problem.contains("but these operations give"));
                }
                // A valid verdict without a witness cannot be verified.
                Proof::Undecided(_) if what.starts_with("/valid") => {}
                other => panic!("{name}, {what}: {other:?}\n{forged}"),
            }
        }
    }
    println!("{tried} forged, {independently} found out by what they tell of");
    assert!(
        independently > 300 && independently * 3 > tried * 2,
        "{independently} of {tried}"
    );
}

#[test]
fn an_order_that_explains_nothing_is_found_out() {
    for (workload, seed) in [(Workload::ListAppend, 3), (Workload::RwRegister, 4)] {
        let history = TransactionSimulation {
            seed,
            transactions: 200,
            workload,
            store: Store::StrictSerializable,
            unknown: 0.1,
            aborted: 0.1,
            ..TransactionSimulation::default()
        }
        .run();
        let options = TransactionOptions::default();
        let results = results_for_model(&history, model(workload), &options);
        assert_eq!(results["valid"], true, "{results}");
        let whole = proof(&results, &history, model(workload), &options);
        assert!(matches!(whole, Proof::Holds { .. }), "{whole:?}");
        let order = results["witness"]["order"].as_array().unwrap();
        let mut backwards = order.clone();
        backwards.reverse();
        for wrong in [backwards, order[..order.len() / 2].to_vec()] {
            let forged = with(&results, "/witness/order", json!(wrong));
            let proof = proof(&forged, &history, model(workload), &options);
            assert!(matches!(proof, Proof::Wrong(_)), "{proof:?}");
        }
    }
}

/// Results are verified on their content alone. So those of one history may hold for another, but only if their claim
/// is true of that history too.
#[test]
fn results_of_another_history_hold_only_if_they_are_true_of_it() {
    let mut alike = 0;
    for workload in [Workload::ListAppend, Workload::RwRegister] {
        for asked in [
            ConsistencyModel::Serializable,
            ConsistencyModel::StrictSerializable,
        ] {
            let options = TransactionOptions {
                consistency_models: vec![asked],
                ..TransactionOptions::default()
            };
            let found: Vec<(History, Json)> = (1..=80)
                .map(|seed| {
                    let history = random::random_history(seed, workload);
                    let results = results_for_model(&history, model(workload), &options);
                    (history, results)
                })
                .collect();
            // If the options name no consistency model, those in the results apply.
            let unasked = TransactionOptions {
                consistency_models: Vec::new(),
                ..options
            };
            for (at, (history, own)) in found.iter().enumerate() {
                for (from, (_, results)) in found.iter().enumerate() {
                    let context = || {
                        format!(
                            "{asked}, results of seed {}, seed {}: {results}",
                            from + 1,
                            at + 1
                        )
                    };
                    match proof(results, history, model(workload), &unasked) {
                        Proof::Holds { .. } => {
                            assert_eq!(results["valid"], own["valid"], "{}", context());
                            alike += usize::from(at != from);
                        }
                        other => assert!(
                            at != from || own["valid"] == "unknown",
                            "{}\n{other:?}",
                            context()
                        ),
                    }
                }
            }
        }
    }
    println!("{alike} proofs hold of other histories as well");
    assert!(alike > 0);
}

/// The results in the format common to all models, as a run and `checker follow` write them.
fn results_of(history: &History, options: &TransactionOptions) -> Json {
    let options = CheckOptions {
        transactions: options.clone(),
        ..CheckOptions::default()
    };
    serde_json::to_value(check(history, &options).unwrap()).unwrap()
}

#[test]
fn a_violation_does_not_end_with_what_got_no_answer() {
    let history = script::history("list-append", "0-9 info append x 1\n1-2 r x [1]\n3-4 r x []\n");
    let options = TransactionOptions::default();
    let results = results_of(&history, &options);
    let found = &results["counterexample"];
    assert_eq!(found["operations"].as_array().unwrap().len(), 3, "{results}");
    assert_eq!(found["prefix"], json!({"last_index": 4, "last_time": 4}));
    let proof = proof(&results, &history, "list-append", &options);
    assert!(matches!(proof, Proof::Holds { .. }), "{proof:?}");
}

#[test]
fn results_are_held_to_the_consistency_models_that_they_name() {
    // Valid only if real time is ignored: the read is ordered first.
    let history = script::history("list-append", "0-1 append x 1\n2-3 r x []\n");
    let asked = |model| TransactionOptions {
        consistency_models: vec![model],
        ..TransactionOptions::default()
    };
    let results = results_of(&history, &asked(ConsistencyModel::Serializable));
    assert_eq!(results["valid"], true, "{results}");
    let unasked = TransactionOptions {
        consistency_models: Vec::new(),
        ..TransactionOptions::default()
    };
    let shown = proof(&results, &history, "list-append", &unasked);
    assert!(matches!(shown, Proof::Holds { .. }), "{shown:?}");
    let strict = asked(ConsistencyModel::StrictSerializable);
    let shown = proof(&results, &history, "list-append", &strict);
    assert!(
        matches!(&shown, Proof::Wrong(fault) if fault.place == "consistency_models"),
        "{shown:?}"
    );
    // The same order does not prove a stronger model either.
    let forged = with(&results, "/consistency_models", json!(["strict-serializable"]));
    let shown = proof(&forged, &history, "list-append", &unasked);
    assert!(matches!(shown, Proof::Wrong(_)), "{shown:?}");
}

/// Each order of the two blind writes closes a cycle, but not the same one.
#[test]
fn what_no_order_explains_is_reported_with_few_transactions() {
    let history = script::history(
        "rw-register",
        "0-9 w x 1; r y nil\n0-9 w x 2; r z nil\n0-9 r x 1; w y 1\n0-9 r x 2; w z 1\n0-9 w u 5\n0-9 r x 1; r z 1; r y nil\n",
    );
    let options = TransactionOptions::default();
    let results = results_for_model(&history, "rw-register", &options);
    let proof = proof(&results, &history, "rw-register", &options);
    assert!(matches!(proof, Proof::Holds { .. }), "{proof:?}\n{results}");
}

/// T1's read shows that it overwrote T0's write, and so does the order of process 1.
#[test]
fn a_cycle_is_not_reported_as_a_weaker_anomaly() {
    let history = script::history(
        "rw-register",
        "0-14 p1 w x 1; r x 4\n9-18 p2 r x 1; w x 3\n16-23 p1 r x 3; w x 4\n",
    );
    let options = TransactionOptions::default();
    let results = results_for_model(&history, "rw-register", &options);
    assert_eq!(results["anomaly_types"], json!(["internal", "G1c"]), "{results}");
    let proof = proof(&results, &history, "rw-register", &options);
    assert!(matches!(proof, Proof::Holds { .. }), "{proof:?}\n{results}");
}

#[test]
fn a_yes_of_banks_and_long_forks_is_read_again() {
    let bank = |balances: &str| {
        format!(
            "{{:process 0, :type :invoke, :f :read, :value nil}}\n{{:process 0, :type :ok, :f :read, :value {{0 5, 1 5}}}}\n\
             {{:process 1, :type :invoke, :f :read, :value nil}}\n{{:process 1, :type :ok, :f :read, :value {balances}}}\n"
        )
    };
    let open = |text: &str| {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("history.edn");
        std::fs::write(&file, text).unwrap();
        History::open(&file, &checker::ReadOptions::default()).unwrap()
    };
    let options = TransactionOptions::default();
    let (good, bad) = (open(&bank("{0 4, 1 6}")), open(&bank("{0 4, 1 7}")));
    for (history, valid) in [(&good, true), (&bad, false)] {
        let results = results_for_model(history, "bank", &options);
        assert_eq!(results["valid"], valid);
        let proof = proof(&results, history, "bank", &options);
        assert!(matches!(proof, Proof::Holds { .. }), "{proof:?}");
    }
    let fork = |read: &str| {
        format!(
            "{{:process 0, :type :invoke, :f :txn, :value [[:w 1 1]]}}\n{{:process 0, :type :ok, :f :txn, :value [[:w 1 1]]}}\n\
             {{:process 1, :type :invoke, :f :txn, :value [[:r 1 nil] [:r 2 nil]]}}\n{{:process 1, :type :ok, :f :txn, :value {read}}}\n"
        )
    };
    for (read, valid) in [("[[:r 1 1] [:r 2 nil]]", true), ("[[:r 1 3] [:r 2 nil]]", false)] {
        let history = open(&fork(read));
        let results = results_for_model(&history, "long-fork", &options);
        assert_eq!(results["valid"], valid, "{results}");
        let proof = proof(&results, &history, "long-fork", &options);
        assert!(matches!(proof, Proof::Holds { .. }), "{proof:?}");
    }
    let mut forged = results_for_model(&good, "bank", &options);
    let wrong = proof(&forged, &bad, "bank", &options);
    assert!(matches!(wrong, Proof::Wrong(_)), "{wrong:?}");
    forged["valid"] = json!(false);
    let wrong = proof(&forged, &good, "bank", &options);
    assert!(matches!(wrong, Proof::Wrong(_)), "{wrong:?}");
}
