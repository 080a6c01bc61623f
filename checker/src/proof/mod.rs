//! Verifies a check's results: a valid verdict by its witness, an invalid one by its counterexample.
//!
//! A witness is replayed. A counterexample's operations are compared with the history field by field, and searched
//! by [`crate::reference`]; every edge of its cycle must follow from the history. The results record which
//! consistency model they claim, and are verified against that one.
//!
//! The submodules decide, and import nothing from `search` or `explain`. This file only dispatches to them, and
//! hands them two functions that cannot make a proof hold: one rejects malformed transactions, and the other
//! rewords a counterexample for a note.

mod claim;
mod convergence;
mod counterexample;
mod cycle;
mod invariants;
mod messages;
mod outcome;
mod sequential;
mod transactions;
mod witness;

use crate::explain::describe;
use crate::history::{History, Subhistories};
use crate::model::eventual::{Eventual, Replicated};
use crate::model::{
    CheckError, Domain, General, Model, ModelFailure, Registers, WithDomain, caught, model_of,
    model_settings, with_domain,
};
use crate::transactions::validate;
use crate::verdict::{Asked, CheckOptions, Counterexample, ModelName, Visibility};
use claim::{Claim, ClaimedVerdict};
use outcome::UNKNOWN;

pub use claim::ClaimError;
pub use outcome::{Fault, Proof};

/// Why a proof could not be examined.
#[derive(Debug, thiserror::Error)]
pub enum ProofError {
    /// The results hold no claim that can be checked.
    #[error(transparent)]
    Claim(#[from] ClaimError),
    /// The history cannot be checked with the model named by the options or its header.
    #[error(transparent)]
    History(#[from] CheckError),
}

/// The consistency model that results must be about, where [`CheckOptions`] cannot name it.
#[derive(Clone, Copy, Debug)]
pub enum Required<'a> {
    /// The one that the results record.
    Any,
    /// These rules, or any if there are none.
    Rules(&'a [Visibility]),
    /// Eventual consistency with this limit.
    Eventual(Eventual),
}

/// Verifies a results file against a history.
///
/// `results` is the text of a file written by `checker check --json` or by a run. If it covers several
/// histories, the entry that names this history's file is used. `options` supply what the history leaves open
/// (model, initial value, failed cas) and must be those of the original check; the settings recorded in the
/// results are compared with them, not trusted. If `options` name no consistency models for transactions,
/// those in the results are used.
///
/// # Errors
/// [`ProofError`] if `results` cannot be parsed, or the history cannot be checked with these options.
pub fn verify(
    results: &str,
    history: &History,
    options: &CheckOptions,
    required: Required<'_>,
) -> Result<Proof, ProofError> {
    let claim = Claim::read(results, history.file())?;
    let wanted = match required {
        Required::Eventual(promise) if claim.eventual(history) != Some(promise) => {
            return Ok(Fault::new("consistency_models", NOT_REQUESTED).into());
        }
        Required::Rules(rules) => rules,
        Required::Any | Required::Eventual(_) => &[],
    };
    if let ClaimedVerdict::Other(question) = &claim.verdict {
        let why = format!(
            "results of {question} contain no proof; repeat the check with `checker check --checker`"
        );
        return Ok(Proof::Undecided(why));
    }
    let model = model_of(history, options)?;
    if let Some(fault) = claim.contradicts(history, model) {
        return Ok(fault.into());
    }
    if model.is_broker() || model == ModelName::UniqueIds {
        return Ok(messages::verify(&claim, history, model).unwrap_or_else(Proof::from));
    }
    if let Some(promise) = claim.eventual(history).filter(|_| wanted.is_empty()) {
        let state = Replicated::of(history, options)?;
        return Ok(convergence::verify(&claim, history, &state, promise).unwrap_or_else(Proof::from));
    }
    let rules = claim.visibility(history, model);
    let wants_other = match wanted {
        [] => {
            !rules.is_empty()
                && model.is_transactional()
                && !options.transactions.consistency_models.is_empty()
        }
        wanted => wanted != rules,
    };
    let proof = match model.is_transactional() {
        _ if wants_other => Fault::new("consistency_models", NOT_REQUESTED).into(),
        _ if !rules.is_empty() => {
            transactions::verify_visibility(&claim, history, model, options, &rules, validate)?
        }
        true => transactions::verify(&claim, history, model, options, validate)?,
        false => of_operations(&claim, history, options, model)?,
    };
    Ok(match proof {
        Proof::Wrong(fault) if claim.streamed => Proof::Undecided(format!("{STREAMED} ({fault})")),
        proof => proof,
    })
}

/// Verifies the results of a program against the `violation` that its invariants report. Returns `None` if the
/// program's model must decide.
pub(crate) fn verify_invariants(
    results: &str,
    history: &History,
    violation: Option<&Counterexample>,
    has_model: bool,
) -> Result<Option<Proof>, ProofError> {
    let claim = Claim::read(results, history.file())?;
    Ok(match claim.contradicts(history, ModelName::Program) {
        Some(fault) => Some(fault.into()),
        None => invariants::verify(&claim, violation, has_model),
    })
}

/// Verifies results about linearizability in a domain.
pub(crate) fn verify_domain<D: Domain>(
    results: &str,
    history: &History,
    domain: &D,
) -> Result<Proof, ProofError> {
    let question = Question {
        claim: &Claim::read(results, history.file())?,
        asked: Asked::Linearizable,
        history,
    };
    question.run(domain, false)
}

/// Verifies a claim about a non-transactional history.
fn of_operations(
    claim: &Claim,
    history: &History,
    options: &CheckOptions,
    model: ModelName,
) -> Result<Proof, ProofError> {
    let mut by = model_settings(history, options, model);
    by.rules.init = claim.init(history, options, model);
    let answers = |asked: Asked| {
        let question = Question {
            claim,
            asked,
            history,
        };
        with_domain(history, &by, question).map_err(|problem| CheckError::Init { model, problem })?
    };
    let proof = answers(claim.question.unwrap_or(Asked::Linearizable))?;
    // Older results do not record the property, so linearizability is assumed. If the proof fails for that but holds
    // for sequential consistency, it is undecided instead of wrong.
    let is_other = claim.question.is_none()
        && matches!(proof, Proof::Wrong(_))
        && matches!(answers(Asked::Sequential)?, Proof::Holds { .. });
    Ok(match is_other {
        true => Proof::Undecided(MODEL_NOT_RECORDED.to_owned()),
        false => proof,
    })
}

struct Question<'a> {
    claim: &'a Claim,
    /// The property that the claim is verified against.
    asked: Asked,
    history: &'a History,
}

impl WithDomain for Question<'_> {
    type Output = Result<Proof, ProofError>;

    fn registers(self, domain: &Registers) -> Self::Output {
        self.run(domain, false)
    }

    fn general<M: Model>(self, domain: &General<M>, whole: bool) -> Self::Output {
        self.run(domain, whole)
    }
}

impl Question<'_> {
    fn run<D: Domain>(self, domain: &D, whole: bool) -> Result<Proof, ProofError> {
        let Question {
            claim,
            asked,
            history,
        } = self;
        domain.validate(history).map_err(CheckError::from)?;
        history
            .refuse_other_values(domain.name())
            .map_err(CheckError::from)?;
        let subhistories = Subhistories::of(history, whole);
        // A mismatch is ignored for an unknown verdict, because a check that stopped early may not have known these
        // values.
        let fits = claim.check_settings(&domain.init_value(), subhistories.len());
        if let Err(fault) = fits
            && !matches!(claim.verdict, ClaimedVerdict::Unknown)
        {
            return Ok(fault.into());
        }
        let proof = caught(|| match (&claim.verdict, asked) {
            (ClaimedVerdict::Legal(witness), Asked::Sequential) => {
                sequential::verify_witness(witness, history, domain)
            }
            (ClaimedVerdict::Illegal(found), Asked::Sequential) => {
                sequential::verify_counterexample(found, history, domain)
            }
            (ClaimedVerdict::Legal(witness), _) => witness::verify(witness, history, domain, &subhistories),
            (ClaimedVerdict::Illegal(found), _) => {
                let describe: counterexample::Describe<'_> =
                    &|moments, core, minimal| describe(history, domain, moments, core, minimal);
                counterexample::verify(
                    found,
                    &claim.illegal_keys,
                    history,
                    domain,
                    &subhistories,
                    describe,
                )
            }
            (ClaimedVerdict::Unknown | ClaimedVerdict::Other(_), _) => Proof::Undecided(UNKNOWN.to_owned()),
            (ClaimedVerdict::Anomalies(_), _) => Fault::new(
                "anomalies",
                "the history holds no transactions, but the results are about transactions",
            )
            .into(),
        });
        Ok(proof.unwrap_or_else(|ModelFailure { message }| {
            Proof::Undecided(format!("the model failed: {message}; fix the model"))
        }))
    }
}

const NOT_REQUESTED: &str = "are not those requested; change --consistency-models to match";
const MODEL_NOT_RECORDED: &str = "the results do not record the consistency model, and prove only sequential consistency, not \
     linearizability; run `checker check` again to record it";
const STREAMED: &str = "the results come from a streamed check, whose counterexample starts mid-history and cannot be \
     verified; run `checker check` without --stream";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::check;
    use crate::model::fragile;
    use crate::verdict::Explain;

    /// Checks a history with the plain counter, then verifies the results with a model that fails.
    fn looked_at(operations: &[(&str, &'static str, i64, i64)], explain: Explain) -> Proof {
        let history = fragile::history(operations);
        let options = CheckOptions {
            explain,
            ..CheckOptions::default()
        };
        let analysis = check(&history, &options).expect("judged");
        let results = serde_json::to_string(&analysis).expect("JSON");
        let claim = Claim::read(&results, None).expect("a claim");
        let question = Question {
            claim: &claim,
            asked: Asked::Linearizable,
            history: &history,
        };
        question.run(&fragile::domain(), false).expect("it can be read")
    }

    #[test]
    fn a_model_that_fails_leaves_a_proof_undecided() {
        let failed = "the model failed: thirteen is too much (at add 13); fix the model";
        let legal = [("a", "add", 13, 13)];
        assert_eq!(
            looked_at(&legal, Explain::Minimal),
            Proof::Undecided(failed.to_owned())
        );
        let illegal = [("a", "add", 13, 13), ("a", "read", 0, 5)];
        assert_eq!(
            looked_at(&illegal, Explain::Minimal),
            Proof::Undecided(failed.to_owned())
        );
    }

    #[test]
    fn a_counterexample_without_operations_is_neither_proved_nor_wrong() {
        let illegal = [("a", "add", 1, 1), ("a", "read", 0, 5)];
        assert_eq!(
            looked_at(&illegal, Explain::Nothing),
            Proof::Undecided(counterexample::NO_OPERATIONS.to_owned())
        );
    }
}
