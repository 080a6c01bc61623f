//! Fractured reads, and the note on models that are only partly checked.

use checker::Validity;
use checker::generate::seeds;
use checker::transactions::{ConsistencyModel, TransactionAnalysis, TransactionOptions, check};
use rand::rngs::ChaCha8Rng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::{proof, script};

/// Checks concurrent transactions, separated by `|`, and verifies the proof.
fn proven(consistency: &str, transactions: &str) -> TransactionAnalysis {
    let model = if transactions.contains("append") {
        "list-append"
    } else {
        "rw-register"
    };
    let history = script::history(model, &format!("0-1 {}", transactions.replace('|', "\n0-1 ")));
    let options = TransactionOptions {
        consistency_models: vec![consistency.parse().unwrap()],
        ..TransactionOptions::default()
    };
    let analysis = check(&history, model.parse().unwrap(), &options).unwrap();
    proof::proven(&history, model, &options, &analysis, false);
    analysis
}

#[test]
fn fractured_reads_break_the_models_with_atomic_visibility() {
    for (transactions, is_monotonic) in [
        ("w x 1; w y 1 | w x 2; w y 2 | r x 1; r y 2", true),
        ("w x 1; w y 1 | r y nil; r x 1", true),
        ("info w x 1; w y 1 | r x 1; r y nil", false),
        ("w y 1 | r y 1; w x 2; w y 2 | r x 2; r y 1", false),
        ("append x 1; append y 1 | r y []; r x [1]", true),
        ("append y 1 | append x 2; append y 2 | r x [2]; r y [1]", false),
    ] {
        let is_valid = |model| proven(model, transactions).valid == Validity::True;
        assert!(is_valid("read-committed"), "{transactions}");
        assert_eq!(is_valid("monotonic-atomic-view"), is_monotonic, "{transactions}");
        for model in ["causal-cerone", "prefix", "PSI", "consistent-view"] {
            assert_eq!(
                proven(model, transactions).valid,
                Validity::False,
                "{model}: {transactions}"
            );
        }
        let found = proven("read-atomic", transactions);
        assert!(
            found.not.contains(&ConsistencyModel::ReadAtomic),
            "{transactions}"
        );
        assert!(found.sentence.unwrap().contains("fractured read"));
    }
}

#[test]
fn read_atomic_registers_match_a_search_of_all_commit_orders() {
    const ORDERS: [[usize; 3]; 6] = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];
    let mut verdicts = [0; 2];
    for seed in seeds(0, 400) {
        let mut random = ChaCha8Rng::seed_from_u64(seed);
        let masks = [(); 3].map(|()| random.random_range(1..8_u8));
        let writes = |writer: usize, key: usize| masks[writer] & (1 << key) != 0;
        let readers = [(); 2].map(|()| {
            [0, 1, 2].map(|key| {
                let writers: Vec<usize> = (0..3).filter(|&writer| writes(writer, key)).collect();
                writers
                    .choose(&mut random)
                    .copied()
                    .filter(|_| random.random_bool(0.9))
            })
        });
        // Each read returns the last write among the transactions that its reader saw.
        let expected = ORDERS.iter().any(|order| {
            readers.iter().all(|read| {
                (0..3).all(|key| {
                    read[key]
                        == order
                            .iter()
                            .copied()
                            .rfind(|&writer| read.contains(&Some(writer)) && writes(writer, key))
                })
            })
        });
        let mut lines: Vec<Vec<String>> = Vec::new();
        for writer in 0..3 {
            lines.push(
                (0..3)
                    .filter(|&key| writes(writer, key))
                    .map(|key| format!("w {key} {writer}"))
                    .collect(),
            );
        }
        for read in readers {
            let values = read.map(|writer| writer.map_or("nil".to_owned(), |writer| writer.to_string()));
            lines.push((0..3).map(|key| format!("r {key} {}", values[key])).collect());
        }
        let text = lines
            .iter()
            .map(|steps| steps.join("; "))
            .collect::<Vec<_>>()
            .join("|");
        assert_eq!(
            proven("read-atomic", &text).valid == Validity::True,
            expected,
            "seed {seed}: {text}"
        );
        verdicts[usize::from(expected)] += 1;
    }
    assert!(!verdicts.contains(&0), "{verdicts:?}");
}

#[test]
fn a_pass_names_a_partly_checked_model() {
    let notes = |model, transactions| proven(model, transactions).notes.concat();
    let forked = notes("PSI", "w x 1 | w y 1 | r x 1; r y nil | r y 1; r x nil");
    assert!(
        forked.contains("parallel-snapshot-isolation is only partly checked") && forked.contains("unnoticed")
    );
    assert!(notes("PSI", "w x 1 | r x 1").contains("proves this history valid"));
    assert_eq!(notes("prefix", "w x 1 | r x 1"), "");
    assert_eq!(notes("serializable", "w x 1 | r x 1"), "");
}

#[test]
fn causality_and_long_forks_separate_the_models() {
    let acausal = "append x 1 | r x [1]; append y 1 | r y [1]; r x []";
    let forked = "append x 1 | append y 1 | r x [1]; r y [] | r x []; r y [1]";
    let lost = "r x []; append x 1; r x [1] | r x []; append x 2; r x [2] | r x [1 2]";
    for (model, expected) in [
        ("read-atomic", [true, true, true]),
        ("causal-cerone", [false, true, true]),
        ("prefix", [false, false, true]),
        ("PSI", [false, true, false]),
    ] {
        assert_eq!(
            [acausal, forked, lost].map(|it| proven(model, it).valid == Validity::True),
            expected,
            "{model}"
        );
    }
    assert!(proven("prefix", acausal).not.contains(&ConsistencyModel::Causal));
}
