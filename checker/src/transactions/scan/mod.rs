//! The checker of model `scan`.
//!
//! It searches for an order of the transactions, within a budget, and reports at most one violation. If the search
//! finds neither an order nor a violation, the checker falls back on weaker checks of the dependencies, which can
//! establish only read committed. If a violation depends on whether a delete found its key, and the history does not
//! record that, the verdict is unknown.

mod describe;
mod flow;
mod search;
mod sequence;

use super::budget::WorkBudget;
use crate::history::{History, Outcome, Value};
use crate::model::CheckError;
use crate::model::scan::{CIRCULAR_FLOW, Gaps, OrderKind, ScanHistory, as_registers};
use crate::verdict::{
    Analysis, ConsistencyModel, CoreOperation, Evidence, Limit, Linearization, ModelName, TransactionOptions,
    Verdict, Witness, partial_check,
};
use search::{Unordered, orders};

/// If a refutation has more parts than this, the checker looks for a simpler one.
const SMALL: usize = 12;

pub(crate) fn check(history: &History, options: &TransactionOptions) -> Result<Analysis, CheckError> {
    let (models, mut budget) = (&options.consistency_models, options.budget());
    let kind = OrderKind::of(history, models).map_err(CheckError::NoMeasure)?;
    let mut verdict = decide(history, kind, models, &mut budget)?;
    // Scans are blamed for mixing states only if each key alone is right.
    let may_be_simpler = verdict
        .as_ref()
        .is_none_or(|it| matches!(it, Verdict::Illegal(found) if found.key.is_none()));
    if may_be_simpler && !kind.per_key && kind.splits(history) {
        let by_key = decide(
            history,
            OrderKind {
                per_key: true,
                ..kind
            },
            models,
            &mut budget,
        )?;
        verdict = by_key.filter(|it| matches!(it, Verdict::Illegal(_))).or(verdict);
    }
    let is_proved = match &verdict {
        Some(Verdict::Linearizable(witness)) => !witness.orders.is_empty(),
        verdict => matches!(verdict, Some(Verdict::Illegal(_))),
    };
    if !is_proved && !kind.per_key {
        verdict = match by_dependencies(history, options, &budget)? {
            found @ Verdict::Illegal(_) => Some(found),
            found @ Verdict::Unknown(_) if matches!(verdict, Some(Verdict::Linearizable(_))) => Some(found),
            _ => verdict,
        };
        if !matches!(verdict, Some(Verdict::Illegal(_))) && models.iter().any(|it| it.forbids(CIRCULAR_FLOW))
        {
            verdict = parse(history, kind, Gaps::Live(&[]), &mut budget)?
                .and_then(|scans| flow::circular_flow(history, &scans).or(verdict));
        }
    }
    let too_hard =
        "the search for an order reached its limit; use fewer clients, or delete each key less often";
    let why = options
        .ran_out(history, &budget)
        .unwrap_or_else(|| too_hard.to_owned());
    let verdict = verdict.unwrap_or(Verdict::Unknown(Limit::GivenUp { why }));
    let note = match &verdict {
        Verdict::Linearizable(witness) => partial_check("scan", models, !witness.orders.is_empty()),
        _ => None,
    };
    Ok(Analysis {
        consistency_models: models.clone(),
        notes: Vec::from_iter(note),
        elapsed: budget.elapsed(),
        ..Analysis::of_invariants(history, ModelName::Scan, verdict)
    })
}

/// Looks for the anomalies of `rw-register`, among the reads that can be traced to their writes.
fn by_dependencies(
    history: &History,
    options: &TransactionOptions,
    budget: &WorkBudget,
) -> Result<Verdict, CheckError> {
    let (registers, mut options) = as_registers(history, options)?;
    options.time_limit = options.time_limit.map(|all| all.saturating_sub(budget.elapsed()));
    let mut verdict = super::check(&registers, ModelName::RwRegister, &options)?
        .into_analysis(history, Value::Nil)
        .verdict;
    if let Verdict::Illegal(found) = &mut verdict {
        for named in &mut found.operations {
            let operation = history.operation(named.id);
            *named = CoreOperation::of(operation, false, describe::said(operation));
        }
    }
    Ok(verdict)
}

/// Returns `None` if a limit was reached.
fn parse(
    history: &History,
    kind: OrderKind,
    gaps: Gaps<'_>,
    budget: &mut WorkBudget,
) -> Result<Option<ScanHistory>, CheckError> {
    let mut fits = |bytes| budget.goes_on(16) && budget.holds(bytes);
    Ok(ScanHistory::of(history, kind, gaps, &mut fits)?)
}

/// Returns `None` if a limit was reached.
fn decide(
    history: &History,
    kind: OrderKind,
    models: &[ConsistencyModel],
    budget: &mut WorkBudget,
) -> Result<Option<Verdict>, CheckError> {
    let Some(mut scans) = parse(history, kind, Gaps::Live(&[]), budget)? else {
        return Ok(None);
    };
    if let Some(wrong) = scans.forbidden(models) {
        let (sentence, key) = (wrong.sentence.clone(), Some(wrong.key.clone()));
        return Ok(Some(describe::illegal(
            history,
            wrong.anomaly,
            sentence,
            key,
            &wrong.operations,
        )));
    }
    if history
        .operations()
        .all(|operation| operation.outcome() != Outcome::Ok)
    {
        let why = super::analysis::NOTHING_SUCCEEDED.to_owned();
        return Ok(Some(Verdict::Unknown(Limit::NoEvidence { why })));
    }
    // Real time leaves the fewest choices, and most systems respect it without promising to.
    let mut found = Err(Unordered::GivenUp);
    if scans.wrong.is_empty() {
        found = orders(&scans, Evidence::Realtime, false, budget);
        if found.is_err() && kind.respects != Evidence::Realtime {
            let Some(whole) = parse(history, kind, Gaps::All, budget)? else {
                return Ok(None);
            };
            scans = whole;
            found = with_stale_reads(&mut scans, budget)
                .or_else(|_| orders(&scans, kind.respects, false, budget));
        }
    }
    let mut core = match found {
        Ok(found) => {
            let orders = found
                .into_iter()
                .zip(&scans.groups)
                .map(|(order, (key, _))| Linearization {
                    key: key.clone(),
                    order: order.into_iter().map(|part| scans.part(part).op).collect(),
                });
            return Ok(Some(Verdict::Linearizable(Witness {
                orders: orders.collect(),
            })));
        }
        Err(_) if !kind.is_required_by(models) => return Ok(Some(without_order(kind, models))),
        Err(Unordered::Refuted(core)) => Some(core),
        Err(Unordered::GivenUp) => None,
    };
    let size = core.as_ref().map_or(usize::MAX, Vec::len);
    if size > SMALL
        && let Err(Unordered::Refuted(other)) = orders(&scans, kind.respects, true, budget)
        && other.len() < size
    {
        core = Some(other);
    }
    Ok(core.map(|core| describe::refutation(history, &scans, &core)))
}

/// Searches for an order in which only the parts that write nothing go back in time.
fn with_stale_reads(scans: &mut ScanHistory, budget: &mut WorkBudget) -> Result<Vec<Vec<u32>>, Unordered> {
    let recorded = scans.parts.clone();
    for at in 0..recorded.len() {
        if scans.writes(at as u32).is_empty() {
            scans.parts[at].invoked = 0;
        }
        if scans.kind.respects == Evidence::Data {
            scans.parts[at].process = scans.parts[at].op.0.into();
        }
    }
    let found = orders(scans, Evidence::Realtime, false, budget);
    scans.parts = recorded;
    found
}

/// The verdict under models that allow histories without an order.
fn without_order(kind: OrderKind, models: &[ConsistencyModel]) -> Verdict {
    if models
        .iter()
        .all(|&model| ConsistencyModel::ReadCommitted.implies(model))
    {
        return Verdict::Linearizable(Witness::default());
    }
    let stronger = kind.model();
    let why = format!(
        "for scans and deletes, this consistency model can only be proved through {stronger}, and no such order was \
         found; check {stronger} or read-committed"
    );
    Verdict::Unknown(Limit::GivenUp { why })
}
