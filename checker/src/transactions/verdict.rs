//! Dispatches to a transaction checker, and converts its result to the crate's common verdict.

use super::analysis::{Anomalies, Case, TransactionAnalysis};
use super::decide;
use super::invariants::{bank, long_fork, monotonic, watch};
use super::transaction::Form;
use crate::explain;
use crate::history::{Flaw, History, HistoryError, NEVER, Value};
use crate::verdict::{
    Analysis, Anomaly, Asked, Counterexample, Limit, Linearization, ModelName, Prefix, TransactionOptions,
    Validity, Verdict, Witness,
};

/// Checks a history against a transactional model.
///
/// # Errors
/// [`HistoryError::Malformed`] if an operation does not fit the model, or the model is not transactional.
pub fn check(
    history: &History,
    model: ModelName,
    options: &TransactionOptions,
) -> Result<TransactionAnalysis, HistoryError> {
    history.refuse_other_values(model.as_str())?;
    let budget = &mut options.budget();
    match model {
        ModelName::ListAppend => decide(history, Form::ListAppend, options, budget),
        ModelName::RwRegister => decide(history, Form::RwRegister, options, budget),
        ModelName::LongFork => long_fork::check(history, options, budget),
        ModelName::Bank => bank::check(history, options, budget),
        ModelName::Watch => watch::check(history, options, budget),
        ModelName::Monotonic => monotonic::check(history, options, budget),
        other => Err(HistoryError::Malformed {
            place: history
                .operations()
                .next()
                .map_or_else(Default::default, |first| history.place(first)),
            flaw: Flaw::Field(match other {
                ModelName::Scan => "model scan has no dependency graph; use `checker::check`".to_owned(),
                _ => format!("{other} is not a transactional model"),
            }),
        }),
    }
}

impl TransactionAnalysis {
    /// Converts to the [`Analysis`] that all models share. The worst case becomes the counterexample.
    pub(crate) fn into_analysis(self, history: &History, init: Value) -> Analysis {
        let notes = Vec::from_iter(self.partial_note());
        let worst = self.anomalies.first().filter(|found| found.forbidden);
        let serial = self.witness.filter(|it| !it.snapshots).map(|it| it.order);
        let verdict = match (self.valid, worst) {
            (Validity::False, Some(worst)) => {
                let sentence = self.sentence.clone().unwrap_or_default();
                Verdict::Illegal(Box::new(counterexample(history, worst, sentence, init.clone())))
            }
            (Validity::Unknown, _) => {
                let why = self.unknown.unwrap_or_default();
                Verdict::Unknown(match self.gave_up {
                    true => Limit::GivenUp { why },
                    false => Limit::NoEvidence { why },
                })
            }
            _ => Verdict::Linearizable(Witness {
                // An order of snapshots and commits is not a linearization.
                orders: Vec::from_iter(serial.map(|order| Linearization { key: None, order })),
            }),
        };
        Analysis {
            question: Asked::Transactions,
            consistency_models: self.consistency_models,
            init,
            notes,
            elapsed: self.elapsed,
            ..Analysis::new(verdict, self.model, self.operations)
        }
    }
}

fn counterexample(history: &History, worst: &Anomalies, sentence: String, init: Value) -> Counterexample {
    let case: &Case = &worst.cases[0];
    // The prefix ends at the last completion. Indeterminate operations do not count, no matter when their `info` was
    // recorded.
    let last = case
        .transactions
        .iter()
        .map(|operation| history.operation(operation.id))
        .max_by_key(|operation| Some(operation.end()).filter(|&at| at != NEVER));
    Counterexample {
        sentence,
        anomaly: Anomaly::Isolation(worst.kind),
        key: case.key.clone(),
        init,
        faults: last.map_or_else(Vec::new, |last| explain::faults(history, last)),
        operations: case.transactions.clone(),
        prefix: Prefix::until(last),
        dropped: history.len() - case.transactions.len(),
        cycle: case.cycle.clone(),
        ..Counterexample::default()
    }
}
