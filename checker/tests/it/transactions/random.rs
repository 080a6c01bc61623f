//! Compares the graph checker with brute force on small random histories, valid and invalid.

use checker::Validity;
use checker::history::{Event, EventKind, Header, History, Nanos, ProcessId, Value};
use checker::transactions::{
    AnomalyKind, ConsistencyModel, Evidence, Store, TransactionAnalysis, TransactionOptions,
    TransactionSimulation, Workload, list_append,
};
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use super::brute_force::{self, Respect, Txn};
use super::{proof, setting};

/// A small history of a random store, usually a faulty one, and sometimes with one read altered.
pub(crate) fn random_history(seed: u64, workload: Workload) -> History {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let stores = [
        Store::StrictSerializable,
        Store::StaleReads(3),
        Store::SnapshotIsolation,
        Store::ParallelSnapshotIsolation,
        Store::LostUpdates,
        Store::ReadCommitted,
        Store::ReadUncommitted,
        Store::DirtyWrites,
    ];
    let simulation = TransactionSimulation {
        seed,
        transactions: rng.random_range(2..=6),
        processes: rng.random_range(1..=4),
        keys: rng.random_range(1..=3),
        writes_per_key: 100,
        steps: rng.random_range(1..=3),
        workload,
        store: stores[rng.random_range(0..stores.len())],
        unknown: [0.0, 0.3][rng.random_range(0..2)],
        aborted: [0.0, 0.2][rng.random_range(0..2)],
    };
    let history = simulation.run();
    if rng.random_bool(0.6) {
        history
    } else {
        disturbed(&history, &mut rng)
    }
}

/// The history with one read result changed to another version, or to an unrelated value.
fn disturbed(history: &History, rng: &mut ChaCha8Rng) -> History {
    let victim = rng.random_range(0..history.len());
    rewritten(history, |at, value| match at == victim {
        true => with_another_read(value, rng),
        false => value,
    })
}

/// The history with each `ok` value replaced by `change`, which gets the operation's index and its value.
pub(crate) fn rewritten(history: &History, mut change: impl FnMut(usize, Value) -> Value) -> History {
    let mut events = Vec::new();
    for (at, operation) in history.operations().enumerate() {
        let process = operation.process();
        events.push(Event::new(
            operation.invoked_index(),
            operation.invoked_at(),
            process,
            EventKind::Invoke,
            "txn",
            operation.input(),
        ));
        let Some(index) = operation.completed_index() else {
            continue;
        };
        let kind = match operation.outcome() {
            checker::history::Outcome::Ok => EventKind::Ok,
            checker::history::Outcome::Fail => EventKind::Fail,
            checker::history::Outcome::Info => EventKind::Info,
        };
        let mut value = operation.output();
        if kind == EventKind::Ok {
            value = change(at, value);
        }
        let time = operation.completed_at().unwrap();
        events.push(Event::new(index, time, process, kind, "txn", value));
    }
    events.sort_by_key(|event| event.index);
    History::from_events(history.header().clone(), events).unwrap()
}

fn with_another_read(value: Value, rng: &mut ChaCha8Rng) -> Value {
    let steps = value.as_list().unwrap().iter().map(|step| {
        let parts = step.as_list().unwrap();
        if parts[0].as_str() != Some("r") {
            return step.clone();
        }
        let seen = match &parts[2] {
            Value::List(list) => {
                let mut list = list.clone();
                match rng.random_range(0..4) {
                    0 => list.truncate(list.len() / 2),
                    1 => list.push(Value::Int(rng.random_range(1..6))),
                    2 => list.reverse(),
                    _ => {
                        list.pop();
                    }
                }
                Value::List(list)
            }
            _ => match rng.random_range(0..5) {
                0 => Value::Nil,
                number => Value::Int(number),
            },
        };
        Value::List(vec![parts[0].clone(), parts[1].clone(), seen])
    });
    Value::List(steps.collect())
}

fn analysis_of(history: &History, workload: Workload, model: ConsistencyModel) -> TransactionAnalysis {
    match workload {
        Workload::ListAppend => list_append(history, &options(model)),
        Workload::RwRegister => {
            checker::transactions::check(history, checker::ModelName::RwRegister, &options(model))
        }
    }
    .unwrap()
}

fn options(model: ConsistencyModel) -> TransactionOptions {
    TransactionOptions {
        consistency_models: vec![model],
        ..TransactionOptions::default()
    }
}

fn shown(transactions: &[Txn]) -> String {
    let lines = transactions.iter().map(|txn| {
        let end = txn.end.map_or("?".to_owned(), |end| end.to_string());
        let steps: Vec<String> = txn
            .steps
            .iter()
            .map(|(f, key, value)| format!("{f} {key} {value}"))
            .collect();
        format!(
            "T{} p{} {}-{end} {}",
            txn.id.0,
            txn.process,
            txn.begin,
            steps.join("; ")
        )
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Counts over all cases, so that a test that never met an invalid history fails.
#[derive(Default, Debug)]
struct Seen {
    legal: u64,
    illegal: u64,
}

/// The number of cases from which the proportions of outcomes are stable enough to assert. Fewer cases are used to
/// reproduce a failure or for a quick run.
const MANY: u64 = 500;

impl Seen {
    fn is_much(&self) -> bool {
        self.legal + self.illegal >= MANY
    }

    fn are_of_both_kinds(&self) {
        let least = (self.legal + self.illegal) / 20;
        assert!(
            !self.is_much() || self.legal > least && self.illegal > least,
            "too few of one kind: {self:?}"
        );
    }
}

/// Compares one model with its oracle on many histories.
fn compare(workload: Workload, model: ConsistencyModel, is_legal: impl Fn(&[Txn]) -> bool) {
    let mut seen = Seen::default();
    let first = setting("CHECKER_SEED", 1);
    for seed in first..first + setting("CHECKER_CASES", 2000) {
        let history = random_history(seed, workload);
        let transactions = brute_force::transactions(&history);
        let legal = is_legal(&transactions);
        let analysis = analysis_of(&history, workload, model);
        proof::proven(&history, proof::model(workload), &options(model), &analysis, true);
        let failure = || {
            format!(
                "seed {seed}: {model} is {legal} by brute force, the graph says {:?}: {:?}\n{}",
                analysis.valid,
                analysis.sentence,
                shown(&transactions)
            )
        };
        match (legal, analysis.valid) {
            (true, Validity::True) => seen.legal += 1,
            (false, Validity::False) => seen.illegal += 1,
            (true, Validity::Unknown) if transactions.iter().all(|txn| txn.end.is_none()) => {}
            _ => panic!("{}", failure()),
        }
        for case in analysis.anomalies.iter().flat_map(|found| &found.cases) {
            for (at, edge) in case.cycle.iter().enumerate() {
                let next = &case.cycle[(at + 1) % case.cycle.len()];
                assert_eq!(edge.to, next.from, "{}: no circle: {}", failure(), case.sentence);
            }
        }
    }
    println!("{workload:?} {model}: {seen:?}");
    seen.are_of_both_kinds();
}

#[test]
fn lists_are_serializable_exactly_if_some_order_explains_them() {
    compare(
        Workload::ListAppend,
        ConsistencyModel::Serializable,
        |transactions| brute_force::serializable(transactions, Respect::Nothing),
    );
}

#[test]
fn lists_are_session_serializable_exactly_if_some_order_explains_them() {
    compare(
        Workload::ListAppend,
        ConsistencyModel::StrongSessionSerializable,
        |transactions| brute_force::serializable(transactions, Respect::Processes),
    );
}

#[test]
fn lists_are_strict_serializable_exactly_if_some_order_explains_them() {
    compare(
        Workload::ListAppend,
        ConsistencyModel::StrictSerializable,
        |transactions| brute_force::serializable(transactions, Respect::Time),
    );
}

#[test]
fn lists_are_isolated_exactly_if_some_snapshots_explain_them() {
    for (model, respect) in [
        (ConsistencyModel::SnapshotIsolation, Respect::Nothing),
        (
            ConsistencyModel::StrongSessionSnapshotIsolation,
            Respect::Processes,
        ),
        (ConsistencyModel::StrongSnapshotIsolation, Respect::Time),
    ] {
        compare(Workload::ListAppend, model, |transactions| {
            brute_force::snapshots(transactions, respect)
        });
    }
}

/// Concurrent transactions on few keys, where every commit succeeds. The order of unread appends decides the verdict.
#[test]
fn unread_appends_are_illegal_exactly_if_they_must_have_overlapped() {
    let (first, cases) = (setting("CHECKER_SEED", 1), setting("CHECKER_CASES", 2000));
    let (model, mut by_search) = (ConsistencyModel::SnapshotIsolation, 0);
    for seed in first..first + cases {
        let simulation = TransactionSimulation {
            seed,
            transactions: 4,
            keys: 5,
            steps: 5,
            store: Store::LostUpdates,
            ..TransactionSimulation::default()
        };
        let history = simulation.run();
        let legal = brute_force::snapshots(&brute_force::transactions(&history), Respect::Nothing);
        let analysis = analysis_of(&history, Workload::ListAppend, model);
        assert_eq!(analysis.valid == Validity::True, legal, "seed {seed}");
        proof::proven(&history, "list-append", &options(model), &analysis, true);
        by_search += u64::from(
            analysis
                .anomalies
                .iter()
                .any(|it| it.kind == AnomalyKind::NoSnapshotOrder(Evidence::Data)),
        );
    }
    println!("{by_search} of {cases} show no forbidden cycle");
    assert!(cases < MANY || by_search > 0);
}

/// The store reads from a snapshot, buffers appends until commit, and never aborts.
#[test]
fn appends_that_wait_for_their_commit_are_read_committed() {
    let mut moved = 0;
    for seed in 0..crate::scaled(200) {
        let simulation = TransactionSimulation {
            seed,
            transactions: 30,
            keys: 2,
            store: Store::LostUpdates,
            unknown: 0.1,
            aborted: 0.1,
            ..TransactionSimulation::default()
        };
        let history = simulation.run();
        for model in [ConsistencyModel::StrongReadCommitted, ConsistencyModel::Prefix] {
            let analysis = analysis_of(&history, Workload::ListAppend, model);
            assert_eq!(
                analysis.valid,
                Validity::True,
                "seed {seed}: {:?}",
                analysis.sentence
            );
            proof::proven(&history, "list-append", &options(model), &analysis, false);
        }
        let strict = analysis_of(
            &history,
            Workload::ListAppend,
            ConsistencyModel::SnapshotIsolation,
        );
        moved += u64::from(
            strict
                .anomalies
                .iter()
                .any(|it| it.kind == AnomalyKind::IncompatibleOrder),
        );
    }
    assert!(
        moved > crate::scaled(100),
        "appends ended up elsewhere than they were seen in only {moved} histories"
    );
}

#[test]
fn read_committed_verdicts_on_lists_are_proven() {
    let (first, model) = (setting("CHECKER_SEED", 1), ConsistencyModel::ReadCommitted);
    for seed in first..first + setting("CHECKER_CASES", 2000) {
        let history = random_history(seed, Workload::ListAppend);
        let analysis = analysis_of(&history, Workload::ListAppend, model);
        proof::proven(&history, "list-append", &options(model), &analysis, false);
    }
}

#[test]
fn registers_are_serializable_exactly_if_some_order_explains_them() {
    compare(
        Workload::RwRegister,
        ConsistencyModel::Serializable,
        |transactions| brute_force::serializable(transactions, Respect::Nothing),
    );
}

#[test]
fn registers_are_strict_serializable_exactly_if_some_order_explains_them() {
    compare(
        Workload::RwRegister,
        ConsistencyModel::StrictSerializable,
        |transactions| brute_force::serializable(transactions, Respect::Time),
    );
}

#[test]
fn registers_are_session_serializable_exactly_if_some_order_explains_them() {
    compare(
        Workload::RwRegister,
        ConsistencyModel::StrongSessionSerializable,
        |transactions| brute_force::serializable(transactions, Respect::Processes),
    );
}

#[test]
fn registers_are_isolated_exactly_if_some_snapshots_explain_them() {
    compare(
        Workload::RwRegister,
        ConsistencyModel::SnapshotIsolation,
        |transactions| brute_force::snapshots(transactions, Respect::Nothing),
    );
}

#[test]
fn registers_are_session_isolated_exactly_if_some_snapshots_explain_them() {
    compare(
        Workload::RwRegister,
        ConsistencyModel::StrongSessionSnapshotIsolation,
        |transactions| brute_force::snapshots(transactions, Respect::Processes),
    );
}

#[test]
fn registers_are_strongly_isolated_exactly_if_some_snapshots_explain_them() {
    compare(
        Workload::RwRegister,
        ConsistencyModel::StrongSnapshotIsolation,
        |transactions| brute_force::snapshots(transactions, Respect::Time),
    );
}

/// Tests the oracle itself on obvious cases.
#[test]
fn brute_force_knows_skew_from_order() {
    let event = |index, process, kind, value: &str| {
        let value: serde_json::Value = serde_json::from_str(value).unwrap();
        Event::new(index, Nanos(index), ProcessId(process), kind, "txn", value.into())
    };
    let skew = vec![
        event(0, 0, EventKind::Invoke, r#"[["r","x",null],["append","y",1]]"#),
        event(1, 1, EventKind::Invoke, r#"[["r","y",null],["append","x",2]]"#),
        event(2, 0, EventKind::Ok, r#"[["r","x",[]],["append","y",1]]"#),
        event(3, 1, EventKind::Ok, r#"[["r","y",[]],["append","x",2]]"#),
    ];
    let history = History::from_events(Header::default(), skew).unwrap();
    let transactions = brute_force::transactions(&history);
    assert!(!brute_force::serializable(&transactions, Respect::Nothing));
    assert!(brute_force::snapshots(&transactions, Respect::Time));
    assert!(brute_force::serializable(&transactions[..1], Respect::Time));
}
