//! Simulated stores: the models that a store guarantees always hold, and its anomalies are found and named.

use checker::Validity;
use checker::transactions::{
    AnomalyKind, ConsistencyModel, Evidence, Shape, Store, TransactionOptions, TransactionSimulation,
    Workload, list_append,
};

use super::setting;

/// The expected behaviour of a store.
struct Known {
    store: Store,
    /// The models that it guarantees.
    keeps: &'static [ConsistencyModel],
    /// The models that it violates in every sufficiently long run.
    breaks: &'static [ConsistencyModel],
    /// Anomalies that a list-append run must show.
    shows: &'static [AnomalyKind],
}

const fn cycle(shape: Shape, evidence: Evidence) -> AnomalyKind {
    AnomalyKind::Cycle(shape, evidence)
}

const KNOWN: &[Known] = &[
    Known {
        store: Store::StrictSerializable,
        keeps: &[ConsistencyModel::StrictSerializable],
        breaks: &[],
        shows: &[],
    },
    Known {
        store: Store::StaleReads(30),
        keeps: &[ConsistencyModel::Serializable],
        breaks: &[
            ConsistencyModel::StrictSerializable,
            ConsistencyModel::StrongSnapshotIsolation,
            ConsistencyModel::StrongSessionSerializable,
        ],
        shows: &[
            cycle(Shape::GSingle, Evidence::Realtime),
            cycle(Shape::GSingle, Evidence::Process),
        ],
    },
    Known {
        store: Store::SnapshotIsolation,
        keeps: &[ConsistencyModel::StrongSnapshotIsolation],
        breaks: &[ConsistencyModel::Serializable, ConsistencyModel::RepeatableRead],
        shows: &[cycle(Shape::G2Item, Evidence::Data)],
    },
    Known {
        store: Store::ParallelSnapshotIsolation,
        keeps: &[ConsistencyModel::ParallelSnapshotIsolation],
        breaks: &[
            ConsistencyModel::SnapshotIsolation,
            ConsistencyModel::Serializable,
        ],
        shows: &[cycle(Shape::GNonadjacent, Evidence::Data)],
    },
    Known {
        store: Store::LostUpdates,
        keeps: &[],
        breaks: &[
            ConsistencyModel::CursorStability,
            ConsistencyModel::SnapshotIsolation,
        ],
        shows: &[AnomalyKind::LostUpdate],
    },
    Known {
        store: Store::ReadCommitted,
        keeps: &[ConsistencyModel::ReadCommitted],
        breaks: &[
            ConsistencyModel::ConsistentView,
            ConsistencyModel::SnapshotIsolation,
            ConsistencyModel::RepeatableRead,
        ],
        shows: &[cycle(Shape::GSingle, Evidence::Data), AnomalyKind::Internal],
    },
    Known {
        store: Store::ReadUncommitted,
        keeps: &[ConsistencyModel::ReadUncommitted],
        breaks: &[ConsistencyModel::ReadCommitted],
        shows: &[
            AnomalyKind::G1a,
            AnomalyKind::G1b,
            cycle(Shape::G1c, Evidence::Data),
        ],
    },
    Known {
        store: Store::DirtyWrites,
        keeps: &[],
        breaks: &[ConsistencyModel::ReadUncommitted],
        shows: &[cycle(Shape::G0, Evidence::Data), AnomalyKind::DirtyUpdate],
    },
];

fn run(known: &Known, workload: Workload, seed: u64) {
    let simulation = TransactionSimulation {
        seed,
        transactions: 1500,
        processes: 8,
        keys: 4,
        writes_per_key: 24,
        workload,
        store: known.store,
        unknown: [0.0, 0.03][seed as usize % 2],
        aborted: 0.05,
        ..TransactionSimulation::default()
    };
    let history = simulation.run();
    let name = format!("seed {seed}, {workload:?}, {:?}", known.store);
    let analyze = |model: ConsistencyModel| {
        let options = TransactionOptions {
            consistency_models: vec![model],
            ..TransactionOptions::default()
        };
        match workload {
            Workload::ListAppend => list_append(&history, &options),
            Workload::RwRegister => {
                checker::transactions::check(&history, checker::ModelName::RwRegister, &options)
            }
        }
        .unwrap_or_else(|error| panic!("{name}: {error}"))
    };
    let all = analyze(ConsistencyModel::StrictSerializable);
    for &model in known.keeps {
        let analysis = analyze(model);
        assert_eq!(
            analysis.valid,
            Validity::True,
            "{name}, {model}: {:?}",
            analysis.sentence
        );
        for ruled_out in all.not.iter().chain(&all.also_not) {
            assert!(
                !model.implies(*ruled_out),
                "{name} does keep {ruled_out}: {:?}",
                all.sentence
            );
        }
    }
    // The version order of registers is only partly known, so some violations cannot be detected.
    if workload == Workload::RwRegister {
        let seen = all.valid == Validity::False;
        assert_eq!(seen, !known.breaks.is_empty(), "{name}: {:?}", all.sentence);
        return;
    }
    for &model in known.breaks {
        let analysis = analyze(model);
        assert_eq!(
            analysis.valid,
            Validity::False,
            "{name}: {model} not found broken"
        );
        assert!(
            all.not.contains(&model) || all.also_not.contains(&model),
            "{name}: {model} not ruled out"
        );
    }
    for kind in known.shows {
        assert!(
            all.anomalies.iter().any(|it| it.kind == *kind),
            "{name}: no {kind} among {:?}",
            all.anomaly_types
        );
    }
}

#[test]
fn stores_are_known_by_their_anomalies() {
    let first = setting("CHECKER_SEED", 1);
    for seed in first..first + setting("CHECKER_RUNS", crate::scaled(10)) {
        for known in KNOWN {
            run(known, Workload::ListAppend, seed);
            run(known, Workload::RwRegister, seed);
        }
    }
}

/// Keys retire early here, so that thousands of appends are never read.
#[test]
fn snapshots_are_found_for_long_histories_of_lists() {
    let simulation = TransactionSimulation {
        transactions: crate::scaled(30_000),
        processes: 30,
        keys: 30,
        writes_per_key: 12,
        store: Store::SnapshotIsolation,
        unknown: 0.02,
        ..TransactionSimulation::default()
    };
    let history = simulation.run();
    for model in [
        ConsistencyModel::SnapshotIsolation,
        ConsistencyModel::StrongSnapshotIsolation,
    ] {
        let options = TransactionOptions {
            consistency_models: vec![model],
            ..TransactionOptions::default()
        };
        let analysis = list_append(&history, &options).expect("transactions");
        assert!(
            analysis.witness.is_some_and(|order| order.snapshots),
            "{model}: {:?}",
            analysis.unknown
        );
    }
}

/// One seed gives one history.
#[test]
fn simulations_repeat() {
    let simulation = TransactionSimulation {
        store: Store::ReadUncommitted,
        unknown: 0.1,
        aborted: 0.1,
        ..TransactionSimulation::default()
    };
    let (one, two) = (simulation.run(), simulation.run());
    assert_eq!(one.len(), two.len());
    for (a, b) in one.operations().zip(two.operations()) {
        assert_eq!(
            (a.input(), a.output(), a.invoked_at()),
            (b.input(), b.output(), b.invoked_at())
        );
    }
}

/// If the cycle search did not run, the history must not be reported as valid.
#[test]
fn without_time_cycles_are_unknown() {
    let simulation = TransactionSimulation {
        seed: 5,
        transactions: 2000,
        store: Store::SnapshotIsolation,
        ..TransactionSimulation::default()
    };
    let history = simulation.run();
    let analyze = |time_limit| {
        let options = TransactionOptions {
            consistency_models: vec![ConsistencyModel::Serializable],
            time_limit,
            ..TransactionOptions::default()
        };
        list_append(&history, &options).expect("transactions")
    };
    assert_eq!(analyze(None).valid, Validity::False, "snapshots allow write skew");
    let hurried = analyze(Some(std::time::Duration::ZERO));
    assert_eq!(hurried.valid, Validity::Unknown);
    assert!(hurried.unknown.is_some_and(|why| why.contains("--time-limit")));
}
