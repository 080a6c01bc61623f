//! The model `unique-ids`: no two `generate` operations on one key return the same id.

use rustc_hash::FxHashMap;

use crate::explain::{own_terms, reported};
use crate::history::{History, HistoryError, Outcome};
use crate::verdict::{Analysis, Anomaly, Limit, ModelName, Verdict, Witness};

pub(super) fn check(history: &History) -> Result<Analysis, HistoryError> {
    if let Some(other) = history.operations().find(|operation| operation.f() != "generate") {
        return Err(other.unknown_function(ModelName::UniqueIds, "generate"));
    }
    let mut holders = FxHashMap::default();
    let generated = history
        .operations()
        .filter(|operation| operation.outcome() == Outcome::Ok);
    let repeats: Vec<_> = generated
        .filter_map(|later| Some((holders.insert((later.key_word(), later.output()), later)?, later)))
        .collect();
    let verdict = match repeats.first() {
        Some((earlier, later)) => {
            let sentence = format!(
                "the id {} was returned to process {} and again to process {} (repeats in all: {})",
                later.output(),
                earlier.process(),
                later.process(),
                repeats.len()
            );
            let both = [earlier.id(), later.id()];
            Verdict::Illegal(Box::new(reported(
                history,
                Anomaly::Duplicate,
                sentence,
                later.key(),
                &both,
                own_terms,
            )))
        }
        None if holders.is_empty() => Verdict::Unknown(Limit::NoEvidence {
            why: "no id was generated".to_owned(),
        }),
        None => Verdict::Linearizable(Witness::default()),
    };
    Ok(Analysis::of_invariants(history, ModelName::UniqueIds, verdict))
}
