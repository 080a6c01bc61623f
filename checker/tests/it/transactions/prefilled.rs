//! Registers that held values before the run.

use checker::Validity;
use checker::history::{History, Value};
use checker::transactions::{ConsistencyModel, TransactionOptions, Unwritten, Workload};

use super::random::{random_history, rewritten};
use super::{proof, setting};

pub(crate) fn outside() -> TransactionOptions {
    let mut options = TransactionOptions::default();
    options.registers.unwritten = Some(Unwritten::Outside);
    options
}

/// The same history if every key had started with a value of its own instead of nil.
pub(crate) fn prefilled(history: &History) -> History {
    let step = |step: &Value| match step.as_list().unwrap() {
        [f, Value::Int(key), Value::Nil] => {
            Value::List(vec![f.clone(), Value::Int(*key), Value::Int(500 + key)])
        }
        _ => step.clone(),
    };
    rewritten(history, |_, steps| {
        Value::List(steps.as_list().unwrap().iter().map(step).collect())
    })
}

#[test]
fn a_prefilled_value_is_checked_like_the_initial_one() {
    let (first, cases) = (setting("CHECKER_SEED", 1), setting("CHECKER_CASES", 1000));
    let mut invalid = 0;
    for seed in first..first + cases {
        let original = random_history(seed, Workload::RwRegister);
        let history = prefilled(&original);
        for (model, linearizable_keys) in [
            (ConsistencyModel::StrictSerializable, false),
            (ConsistencyModel::StrictSerializable, true),
            (ConsistencyModel::Serializable, false),
            (ConsistencyModel::SnapshotIsolation, false),
            (ConsistencyModel::CursorStability, false),
        ] {
            let mut options = outside();
            options.consistency_models = vec![model];
            options.registers.linearizable_keys = linearizable_keys;
            let analysis =
                checker::transactions::check(&history, checker::ModelName::RwRegister, &options).unwrap();
            if analysis.valid != Validity::Unknown {
                proof::proven(&history, "rw-register", &options, &analysis, false);
            }
            let expected =
                checker::transactions::check(&original, checker::ModelName::RwRegister, &options).unwrap();
            // Skip the case if the original history itself reads a value that was never written.
            if !expected.notes.is_empty() {
                continue;
            }
            let late = analysis
                .notes
                .iter()
                .any(|note| note.contains("--linearizable-keys"));
            let excused = late && analysis.valid == Validity::True;
            assert!(
                analysis.valid == expected.valid || excused,
                "seed {seed}, {model}: {:?}",
                expected.sentence
            );
            if !late && !linearizable_keys {
                assert_eq!(
                    analysis.witness.is_some(),
                    expected.witness.is_some(),
                    "seed {seed}, {model}"
                );
            }
            invalid += u64::from(analysis.valid == Validity::False);
        }
    }
    assert!(invalid >= cases / 10, "only {invalid} histories were invalid");
}
