//! Rechecks a history under the conventions of other tools, and names the flags that change the verdict.

use std::time::Duration;

use checker::history::{Form, History, Operation, Outcome, Value};
use checker::{
    Analysis, CasFail, CheckOptions, Counterexample, ModelName, Validity, Verdict, check, pn_counter,
};

use super::doubts::brief;

/// Each recheck may take this long, or a few times as long as the original check if that is longer.
const ALLOWED: Duration = Duration::from_secs(1);

/// The hint for a history that cannot be checked as it is, and whose values may be pairs.
pub(crate) const PAIRS: &str = "if the values are [key value] pairs, use --independent";

/// Checks the history again with different `options` and a short time limit. Returns `None` if that check fails to run.
fn verdict(history: &History, options: CheckOptions, analysis: &Analysis) -> Option<Validity> {
    Some(
        check(history, &brief(&options, analysis.elapsed, ALLOWED))
            .ok()?
            .verdict
            .valid(),
    )
}

/// One line for each flag that makes an invalid history linearizable.
pub(crate) fn if_invalid(history: &History, options: &CheckOptions, analysis: &Analysis) -> Vec<String> {
    let Verdict::Illegal(found) = &analysis.verdict else {
        return Vec::new();
    };
    let is_valid = |history: &History, options| verdict(history, options, analysis) == Some(Validity::True);
    let mut hints = Vec::new();
    // A history that names its model was written for this checker, so these hints do not apply.
    if history.header().model.is_some() {
        return hints;
    }
    if options.init.is_none()
        && history.header().init.is_none()
        && let Some(init) = first_observed(history, found).filter(|init| *init != analysis.init)
    {
        let hint = format!(
            "valid with --init '{}', if that was the value before the run",
            init.json_text()
        );
        let init = Some(init);
        hints.extend(
            is_valid(
                history,
                CheckOptions {
                    init,
                    ..options.clone()
                },
            )
            .then_some(hint),
        );
    }
    let model = analysis.model.parse::<ModelName>().ok();
    if model == Some(ModelName::Counter)
        && pn_counter(history).is_ok_and(|found| found.valid == Validity::True)
    {
        hints.push(
            "valid with --model pn-counter, which checks only the final reads of an eventually consistent counter"
                .to_owned(),
        );
    }
    let reads_nil = found.operations.iter().any(|op| {
        op.outcome == Outcome::Ok && op.output.is_nil() && matches!(op.f.as_str(), "read" | "get" | "r")
    });
    if history.dialect() != Form::Ordeal
        && (model.is_some_and(ModelName::is_register) && reads_nil || model == Some(ModelName::MultiRegister))
        && is_valid(&history.clone().without_nil_reads(), options.clone())
    {
        hints.push(
            "valid with --ignore-nil-reads, if a read of nil means that the value is not known, as in Knossos"
                .to_owned(),
        );
    }
    hints
}

/// The first value observed on the counterexample's key, if the counterexample includes that observation.
fn first_observed(history: &History, found: &Counterexample) -> Option<Value> {
    let observed = |operation: Operation<'_>| match operation.f() {
        "read" | "get" | "r" => Some(operation.output()),
        "cas" | "compare-and-set" => operation.input().as_list()?.first().cloned(),
        _ => None,
    };
    let (first, value) = history
        .operations()
        .filter(|operation| operation.outcome() == Outcome::Ok && operation.key() == found.key)
        .find_map(|operation| Some((operation.id(), observed(operation)?)))?;
    found.operations.iter().any(|op| op.id == first).then_some(value)
}

/// A warning if a valid Jepsen history becomes invalid when each failed cas counts as a mismatch, as it does for
/// Porcupine.
pub(crate) fn if_valid(
    history: &History,
    options: &CheckOptions,
    analysis: &Analysis,
) -> Option<&'static str> {
    let is_plain_failure =
        |op: Operation<'_>| op.outcome() == Outcome::Fail && op.f() == "cas" && op.error().is_none();
    let applies = history.dialect() != Form::Ordeal
        && history.header().model.is_none()
        && options.cas_fail.is_none()
        && analysis.verdict.valid() == Validity::True
        && history.operations().any(is_plain_failure);
    let strict = CheckOptions {
        cas_fail: Some(CasFail::Mismatch),
        ..options.clone()
    };
    (applies && verdict(history, strict, analysis) == Some(Validity::False)).then_some(
        "invalid with --cas-fail mismatch; use that if a cas fails without an error only when it finds another value",
    )
}

/// A hint if the counterexample of a streamed check seems to have `[key value]` pairs, which streaming does not
/// split.
pub(crate) fn if_streamed(analysis: &Analysis) -> Option<String> {
    let Verdict::Illegal(found) = &analysis.verdict else {
        return None;
    };
    let is_pair = |value: &Value| value.as_list().is_some_and(|list| list.len() == 2);
    let is_cas = |f: &str| matches!(f, "cas" | "compare-and-set");
    let has_pairs = found.key.is_none()
        && found.operations.iter().all(|op| is_pair(&op.input))
        && found.operations.iter().any(|op| !is_cas(&op.f));
    has_pairs.then(|| format!("{PAIRS} instead of --stream"))
}
