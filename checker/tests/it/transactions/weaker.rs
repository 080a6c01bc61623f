//! A history that is valid under a strong model is valid under every weaker one.

use checker::Validity;
use checker::history::{Event, EventKind, History, Nanos, ProcessId, Value};
use checker::transactions::{
    AnomalyKind, ConsistencyModel, Evidence, Store, TransactionAnalysis, TransactionOptions,
    TransactionSimulation, Workload, check,
};

use super::prefilled::{outside, prefilled};
use super::random::random_history;
use super::{proof, setting};

fn analysis_of(
    history: &History,
    workload: Workload,
    options: &TransactionOptions,
    model: ConsistencyModel,
) -> TransactionAnalysis {
    let options = TransactionOptions {
        consistency_models: vec![model],
        ..options.clone()
    };
    check(history, proof::model(workload).parse().unwrap(), &options).unwrap()
}

/// Returns whether the history is valid under some models and not under others.
fn assert_monotonic(history: &History, workload: Workload, options: &TransactionOptions, seed: u64) -> bool {
    let is_valid =
        |model: &ConsistencyModel| analysis_of(history, workload, options, *model).valid == Validity::True;
    let (valid, others): (Vec<_>, Vec<_>) = ConsistencyModel::ALL.iter().copied().partition(is_valid);
    for strong in &valid {
        let weak = others.iter().find(|&&weak| strong.implies(weak));
        assert_eq!(weak, None, "seed {seed}, {workload:?}: valid under {strong}");
    }
    !valid.is_empty() && !others.is_empty()
}

#[test]
fn small_histories_of_any_store() {
    let (first, cases) = (setting("CHECKER_SEED", 1), setting("CHECKER_CASES", 300));
    let mut mixed = 0;
    for seed in first..first + cases {
        for workload in [Workload::ListAppend, Workload::RwRegister] {
            let history = random_history(seed, workload);
            mixed += u64::from(assert_monotonic(
                &history,
                workload,
                &TransactionOptions::default(),
                seed,
            ));
        }
        let history = prefilled(&random_history(seed, Workload::RwRegister));
        assert_monotonic(&history, Workload::RwRegister, &outside(), seed);
    }
    assert!(mixed >= cases / 10, "only {mixed} histories tell models apart");
}

/// A weaker model leaves more version orders to search, and these histories are too long for that search. They must
/// still be found valid under the weaker model.
#[test]
fn long_register_histories() {
    use ConsistencyModel::{Serializable, SnapshotIsolation, StrictSerializable, StrongSnapshotIsolation};
    for (store, transactions, strong, weak) in [
        (
            Store::StrictSerializable,
            25_000,
            StrictSerializable,
            Serializable,
        ),
        (
            Store::SnapshotIsolation,
            15_000,
            StrongSnapshotIsolation,
            SnapshotIsolation,
        ),
    ] {
        let simulation = TransactionSimulation {
            seed: setting("CHECKER_SEED", 1),
            transactions,
            keys: 10,
            workload: Workload::RwRegister,
            store,
            ..TransactionSimulation::default()
        };
        let history = simulation.run();
        for model in [strong, weak] {
            let options = TransactionOptions {
                consistency_models: vec![model],
                ..TransactionOptions::default()
            };
            let analysis = analysis_of(&history, Workload::RwRegister, &options, model);
            assert_eq!(
                analysis.valid,
                Validity::True,
                "seed {}, {model}: {:?}",
                simulation.seed,
                analysis.unknown
            );
            proof::proven(&history, "rw-register", &options, &analysis, true);
        }
    }
}

fn registers(store: Store, transactions: u64) -> History {
    let simulation = TransactionSimulation {
        seed: setting("CHECKER_SEED", 1),
        transactions,
        keys: 8,
        workload: Workload::RwRegister,
        store,
        unknown: 0.01,
        ..TransactionSimulation::default()
    };
    println!("seed {}", simulation.seed);
    simulation.run()
}

fn proven_under(history: &History, model: ConsistencyModel) -> TransactionAnalysis {
    let options = TransactionOptions {
        consistency_models: vec![model],
        ..TransactionOptions::default()
    };
    let analysis = analysis_of(history, Workload::RwRegister, &options, model);
    assert_eq!(analysis.unknown, None, "{model}");
    proof::proven(history, "rw-register", &options, &analysis, true);
    analysis
}

/// The history satisfies no stronger model than these, and its transactions do not complete in commit order.
#[test]
fn long_register_histories_with_stale_reads() {
    let history = registers(Store::StaleReads(6), 20_000);
    for model in [
        ConsistencyModel::Serializable,
        ConsistencyModel::SnapshotIsolation,
    ] {
        assert_eq!(proven_under(&history, model).valid, Validity::True, "{model}");
    }
}

#[test]
fn a_small_violation_is_found_after_a_long_valid_history() {
    let history = registers(Store::SnapshotIsolation, 20_000);
    let reads = history
        .operations()
        .flat_map(|op| op.output().as_list().unwrap_or_default().to_vec());
    let is_read = |step: &Value| matches!(step.as_list(), Some([f, _, seen]) if f.as_str() == Some("r") && !seen.is_nil());
    // With this read, the violation depends on much of the history.
    let late_read = reads.filter(is_read).last().unwrap().json_text();
    for more in [String::new(), format!(",{late_read}")] {
        let mut events = history.events();
        for (process, steps) in [
            (1 << 20, r#"["w","x",1]"#.to_owned()),
            (2 << 20, format!(r#"["r","x",1],["r","y",null]{more}"#)),
            (3 << 20, r#"["w","y",1],["r","x",null],["w","x",2]"#.to_owned()),
        ] {
            for kind in [EventKind::Invoke, EventKind::Ok] {
                let last = events.last().unwrap();
                let (index, time) = (last.index + 1, Nanos(last.time.0 + 1));
                let value = Value::from_json(&format!("[{steps}]")).unwrap();
                events.push(Event::new(index, time, ProcessId(process), kind, "txn", value));
            }
        }
        let longer = History::from_events(history.header().clone(), events).unwrap();
        let analysis = proven_under(&longer, ConsistencyModel::SnapshotIsolation);
        let found = analysis.anomaly(AnomalyKind::NoSnapshotOrder(Evidence::Data));
        assert_eq!(found.expect("a violation").cases[0].transactions.len(), 3);
    }
}

/// With many keys, an indeterminate write is first read long after it took effect.
#[test]
fn register_histories_with_timeouts_and_many_keys_are_decided() {
    let simulation = TransactionSimulation {
        seed: setting("CHECKER_SEED", 1),
        transactions: 30_000,
        processes: 20,
        keys: 1000,
        writes_per_key: 1000,
        workload: Workload::RwRegister,
        store: Store::StaleReads(50),
        unknown: 0.05,
        ..TransactionSimulation::default()
    };
    println!("seed {}", simulation.seed);
    assert_eq!(
        proven_under(&simulation.run(), ConsistencyModel::Serializable).valid,
        Validity::True
    );
}
