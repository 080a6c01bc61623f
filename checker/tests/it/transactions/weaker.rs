//! A history that is valid under a strong model is valid under every weaker one.

use checker::Validity;
use checker::history::{Event, EventKind, History, Nanos, ProcessId, Value};
use checker::transactions::{
    AnomalyKind, ConsistencyModel, Evidence, Store, TransactionAnalysis, TransactionOptions,
    TransactionSimulation, Workload, check,
};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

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
            crate::scaled(25_000),
            StrictSerializable,
            Serializable,
        ),
        (
            Store::SnapshotIsolation,
            crate::scaled(15_000),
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
    let history = registers(Store::StaleReads(6), crate::scaled(20_000));
    for model in [
        ConsistencyModel::Serializable,
        ConsistencyModel::SnapshotIsolation,
    ] {
        assert_eq!(proven_under(&history, model).valid, Validity::True, "{model}");
    }
}

#[test]
fn a_small_violation_is_found_after_a_long_valid_history() {
    let history = registers(Store::SnapshotIsolation, crate::scaled(20_000));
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
        let found = analysis
            .anomalies
            .iter()
            .find(|it| it.kind == AnomalyKind::NoSnapshotOrder(Evidence::Data));
        assert_eq!(found.expect("a violation").cases[0].transactions.len(), 3);
    }
}

/// With many keys, an indeterminate write is first read long after it took effect.
#[test]
fn register_histories_with_timeouts_and_many_keys_are_decided() {
    let simulation = TransactionSimulation {
        seed: setting("CHECKER_SEED", 1),
        transactions: crate::scaled(30_000),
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

/// A serial store whose read-only transactions lag, and whose timed-out ones commit up to 3,000 transactions later.
#[test]
fn late_commits_are_decided() {
    let (seed, count) = (
        setting("CHECKER_SEED", 1),
        50 * setting("CHECKER_CASES", 2000).min(2000) as usize,
    );
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let (mut versions, mut due) = (vec![Vec::new(); 1000], vec![Vec::new(); count + 3000]);
    let mut script = String::new();
    for now in 0..count {
        let mut keys: Vec<usize> = (0..random.random_range(1..=4))
            .map(|_| (random.random::<f64>().powi(2) * 1000.0) as usize)
            .collect();
        keys.sort_unstable();
        keys.dedup();
        let (writes, reads): (Vec<usize>, Vec<usize>) = keys.iter().partition(|_| random.random_bool(0.5));
        let lag = if writes.is_empty() {
            random.random_range(0..30)
        } else {
            0
        };
        let delay = if random.random_bool(0.03) {
            random.random_range(1..3000)
        } else {
            0
        };
        let reads = reads.iter().map(|&key| {
            match versions[key]
                .iter()
                .rfind(|version: &&(usize, usize)| version.0 + lag < now)
            {
                Some((_, value)) => format!("r {key} {value}"),
                None => format!("r {key} nil"),
            }
        });
        let steps: Vec<String> = reads
            .chain(writes.iter().map(|key| format!("w {key} {now}")))
            .collect();
        let (end, outcome) = (
            now + random.random_range(1..20),
            if delay > 0 { "info" } else { "" },
        );
        script += &format!("{now}-{end} {outcome} {}\n", steps.join("; "));
        due[now + delay].splice(0..0, writes.iter().map(|&key| (key, now)));
        for &(key, value) in &due[now] {
            versions[key].push((now, value));
        }
    }
    println!("seed {seed}");
    let history = super::script::history("rw-register", &script);
    assert_eq!(
        proven_under(&history, ConsistencyModel::Serializable).valid,
        Validity::True
    );
}
