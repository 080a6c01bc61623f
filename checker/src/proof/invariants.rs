//! Verifies results against what a program's invariants say about the history.

use serde_json::Value as Json;

use super::claim::{Claim, ClaimedVerdict, same};
use super::outcome::{Fault, Proof, UNKNOWN};
use crate::verdict::{Asked, Counterexample};

/// Compares a claim with the violation that the invariants report now. Returns `None` if the claim must be verified
/// against the program's model instead.
pub(super) fn verify(claim: &Claim, violation: Option<&Counterexample>, has_model: bool) -> Option<Proof> {
    let holds = |shown: &str| Proof::Holds {
        question: Asked::Transactions,
        shown: shown.to_owned(),
        notes: vec!["invariants have no proof of their own, so the program checked them again".to_owned()],
    };
    let is_models = has_model && claim.question == Some(Asked::Linearizable);
    Some(match (&claim.verdict, violation) {
        (ClaimedVerdict::Unknown, _) => Proof::Undecided(UNKNOWN.to_owned()),
        (ClaimedVerdict::Legal(_), Some(found)) => {
            Fault::new("valid", format!("an invariant is violated: {}", found.sentence)).into()
        }
        (ClaimedVerdict::Legal(_), None) if has_model => return None,
        (ClaimedVerdict::Legal(_), None) => holds("valid: the program's invariants hold"),
        (ClaimedVerdict::Illegal(_), _) if is_models => return None,
        (ClaimedVerdict::Illegal(claimed), Some(found)) => {
            let truth: Json = serde_json::to_value(found).expect("a counterexample is JSON");
            match ["sentence", "operations"]
                .into_iter()
                .find(|&field| !same(&claimed[field], &truth[field]))
            {
                None => holds("invalid: the program's invariants report this violation"),
                Some(field) => {
                    let problem = format!("the program reports another violation: {}", found.sentence);
                    Fault::new(format!("counterexample.{field}"), problem).into()
                }
            }
        }
        (ClaimedVerdict::Illegal(_), None) => {
            Fault::new("valid", "the program reports no violated invariant").into()
        }
        (ClaimedVerdict::Other(_) | ClaimedVerdict::Anomalies(_), _) => {
            Fault::new("question", "it is not one for a program").into()
        }
    })
}
