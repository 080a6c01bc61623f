//! Decides read atomic, causal consistency and the session guarantees (see [`Visibility`]).
//!
//! What a read must see follows from reads and sessions alone. Each visible write of its key must precede the version
//! that it returned, so a commit order exists unless these constraints form a cycle. [`graph`] lists the constraints of
//! the rules that look only one step back, as AWDIT does (Møldrup & Pavlogiannis, PLDI 2025). [`sort`] finds the others
//! while it sorts the graph. The rules read-your-writes and monotonic-reads do not require all sessions to agree on one
//! order of writes, so [`sessions`] checks them separately.
//!
//! A write is newer than everything that its session wrote or read before it. In a history of plain registers, a cas
//! with an unknown outcome counts only as a write, and a mismatch counts as a read if it reports the value that it
//! found. If a store merges concurrent appends to a list, a consistency model without sessions reports
//! `incompatible-order`, as Elle does. Under a model with sessions, except read-your-writes and monotonic-reads, such a
//! list makes the verdict unknown.

mod accesses;
mod describe;
mod graph;
mod sessions;
mod sort;

use rustc_hash::FxHashSet;

use super::analysis::{Frame, TransactionAnalysis};
use super::budget::WorkBudget;
use super::finding::{Cases, Findings, MAX_EXAMPLES};
use super::list_append::Lists;
use super::prefilled::Prefilled;
use super::rw_register::Registers;
use super::transaction::{Form, Step, Transactions, describe_transaction};
use crate::explain::{describe_operation, reported};
use crate::history::{Elements, History, OpId, Operation};
use crate::model::{CheckError, as_transactions, choose_init, model_of, registers};
use crate::verdict::{
    Analysis, AnomalyKind, CheckOptions, Counterexample, Limit, Linearization, ModelName, Verdict,
    Visibility, Witness,
};
pub(super) use accesses::Accesses;
use graph::Graph;

/// Finds a commit order for a history whose reads return committed versions. If there is none, returns the
/// simplest rule that is broken, with its cases. Returns `None` if time or memory ran out.
pub(super) fn commit_order(
    accesses: &Accesses<'_>,
    rule: Visibility,
    budget: &mut WorkBudget,
) -> Option<Result<Vec<OpId>, (Visibility, Cases)>> {
    let has_own_orders = rule.is_per_key();
    let mut decide = |rule| {
        let mut graph = Graph::of(accesses, rule, has_own_orders, budget)?;
        if has_own_orders {
            sessions::check(&mut graph, budget)?;
        }
        let order = sort::sort(&mut graph, budget)?;
        let found = &graph.contradictions;
        let cases = || {
            let examples = found.iter().take(MAX_EXAMPLES);
            let examples = examples.map(|case| describe::finding(&graph, case)).collect();
            Cases {
                count: found.len(),
                examples,
            }
        };
        Some(order.ok_or_else(|| (rule, cases())))
    };
    Some(decide(rule)?.map_err(|found| {
        let simpler = rule.simpler().iter().find_map(|&simpler| decide(simpler)?.err());
        simpler.unwrap_or(found)
    }))
}

/// Whether two reads show neighbouring appends of other transactions in opposite orders, which no merge explains.
fn has_swapped_appends(transactions: &Transactions<'_>) -> bool {
    let mut pairs = FxHashSet::<(u32, u32)>::default();
    for by in transactions.ids() {
        for step in transactions.steps(by) {
            let Step::Read { key, seen } = step else { continue };
            let elements = seen.elements().unwrap_or(Elements::NONE).iter();
            let writes = elements.filter_map(|element| transactions.writer(key, element));
            for two in Vec::from_iter(writes.filter(|&write| transactions.write(write).by != by)).windows(2) {
                if pairs.insert((two[0].0, two[1].0)) && pairs.contains(&(two[1].0, two[0].0)) {
                    return true;
                }
            }
        }
    }
    false
}

/// Checks registers or transactions against each of `rules`. The witness has one commit order for each. Also returns
/// notes on what the check assumed.
///
/// # Errors
/// [`CheckError`] if the history has another model, or its reads cannot be traced to their writes.
pub fn check_visibility(
    history: &History,
    options: &CheckOptions,
    rules: &[Visibility],
) -> Result<(Analysis, Vec<String>), CheckError> {
    let model = model_of(history, options)?;
    let (steps, _, mut settings) = as_transactions(history, options, model)?;
    settings.consistency_models = rules.iter().map(|rule| rule.base()).collect();
    let init = settings.registers.init_of(history);
    let form = if model == ModelName::ListAppend {
        Form::ListAppend
    } else {
        Form::RwRegister
    };
    let (mut findings, mut budget) = (Findings::default(), settings.budget());
    let (mut decided, mut notes, mut may_merge) = (None, Vec::new(), false);
    if let Some(transactions) = Transactions::of(&steps, form, &mut budget)? {
        let prefilled = Prefilled::of(&transactions, &settings.registers);
        let may_diverge = rules.iter().all(|rule| rule.is_per_key());
        let accesses = Accesses::of(&transactions, &prefilled, model.is_register(), may_diverge);
        if form == Form::ListAppend {
            Lists::of(&transactions, settings.own_appends(), &mut findings, &mut budget);
            if may_diverge {
                findings.remove(AnomalyKind::IncompatibleOrder);
            }
        } else {
            transactions.refuse_writes_of(&init)?;
            if accesses.has_irregular_read {
                Registers::of(&transactions, &prefilled, &settings, &mut findings, &mut budget);
            }
        }
        notes = prefilled.notes();
        let forbidden = Vec::from_iter(
            findings
                .kinds()
                .into_iter()
                .filter(|&kind| settings.forbids(kind)),
        );
        may_merge = forbidden == [AnomalyKind::IncompatibleOrder] && !has_swapped_appends(&transactions);
        if budget.stopped().is_none() && forbidden.is_empty() {
            let orders = rules
                .iter()
                .map(|&rule| commit_order(&accesses, rule, &mut budget));
            decided = orders.collect::<Option<Result<Vec<_>, _>>>();
        }
    }
    let domain = model.is_register().then(|| registers(history, options, model));
    let describe = |operation: Operation<'_>| match &domain {
        Some(domain) => describe_operation(domain, operation),
        None => describe_transaction(operation),
    };
    let frame = Frame::without_graph(history, model.as_str(), &settings, &budget);
    let mut analysis = TransactionAnalysis::new(frame, findings, |id| describe(history.operation(id)))
        .into_analysis(history, init.clone());
    analysis.consistency_models.clear();
    analysis.notes.clear();
    analysis.init_guessed = choose_init(history, options, model).guessed;
    if may_merge && let Verdict::Illegal(found) = &analysis.verdict {
        let why = format!(
            "{}. This model lets replicas merge concurrent appends, but such lists cannot be checked; use rw-register, \
             or check read-committed if lists must grow only at their ends",
            found.sentence
        );
        analysis.verdict = Verdict::Unknown(Limit::NoEvidence { why });
    }
    match (decided, &mut analysis.verdict) {
        (Some(Err((rule, mut found))), verdict) => {
            let (case, (anomaly, _)) = (found.examples.swap_remove(0), rule.violation());
            *verdict = Verdict::Illegal(Box::new(Counterexample {
                init,
                dropped: history.len() - case.transactions.len(),
                ..reported(
                    history,
                    anomaly,
                    case.sentence,
                    None,
                    &case.transactions,
                    describe,
                )
            }));
        }
        (Some(Ok(found)), Verdict::Linearizable(Witness { orders })) => {
            orders.extend(found.into_iter().map(|order| Linearization { key: None, order }));
        }
        _ => {}
    }
    Ok((analysis, notes))
}
