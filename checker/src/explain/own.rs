//! Explanations that assume nothing about what a function means, for a user's own model and for invariants.

use super::phrases::Explanation;
use super::words::{Words, own_terms};
use super::{Story, faults};
use crate::history::{History, OpId, Operation, Value, abridged};
use crate::model::{Domain, Model};
use crate::reference::{Ruling, reference_search};
use crate::sort::ColdSort;
use crate::verdict::{Anomaly, CoreOperation, Counterexample, Prefix};

/// The step budget for finding the states in which an operation was rejected.
const STEPS: u64 = 20_000;
/// The maximum numbers of other operations, and of reasons, in an explanation.
const OPERATIONS_SHOWN: usize = 6;
const REASONS_SHOWN: usize = 3;
/// The separators between the parts of an explanation. [`rejection_in`] splits the explanation at them.
const PROCESS: &str = " (process ";
const IMPOSSIBLE: &str = " is impossible";
const GIVEN: &str = "; given ";

/// Extracts the rejected operation and the model's reasons from a sentence written by [`tell`]. The sentence must be
/// parsed because a counterexample does not store them separately.
pub(crate) fn rejection_in(sentence: &str) -> Option<(&str, &str)> {
    let (operation, rest) = sentence.split_once(&format!("){IMPOSSIBLE}: "))?;
    let reasons = rest.rsplit_once(GIVEN).map_or(rest, |(reasons, _)| reasons);
    Some((operation.rsplit_once(PROCESS)?.0, reasons))
}

/// Names the operation that the model rejects, the model's reasons, and the counterexample's other operations.
pub(super) fn tell<D: Domain>(history: &History, domain: &D, story: &Story<'_>) -> Explanation {
    let words = Words::of(history);
    let name = |op: OpId| {
        let operation = history.operation(op);
        let (what, when) = (own_terms(operation), words.when(operation));
        format!(
            "{what}{PROCESS}{}, {})",
            operation.process(),
            when.trim_matches(['(', ')'])
        )
    };
    let (rejected, reasons) = rejection(history, domain, story).unwrap_or((story.stuck, Vec::new()));
    let mut sentence = name(rejected) + IMPOSSIBLE;
    if !reasons.is_empty() {
        let more = if reasons.len() > REASONS_SHOWN {
            ", or the like"
        } else {
            ""
        };
        sentence += &format!(
            ": {}{more}",
            reasons[..reasons.len().min(REASONS_SHOWN)].join(", or ")
        );
    }
    let others = story.core.iter().filter(|&&op| op != rejected);
    let mut given: Vec<String> = others.take(OPERATIONS_SHOWN).map(|&op| name(op)).collect();
    if story.core.len() > OPERATIONS_SHOWN + 1 {
        given.push(format!("{} more", story.core.len() - OPERATIONS_SHOWN - 1));
    }
    if !given.is_empty() {
        sentence += &format!("{GIVEN}{}", given.join(" and "));
    }
    Explanation::new(Anomaly::NoOrder, sentence)
}

/// The first operation that no linearization can get past, and why the model rejects it in each state that is
/// possible at that point.
fn rejection<D: Domain>(history: &History, domain: &D, story: &Story<'_>) -> Option<(OpId, Vec<String>)> {
    let Ruling::Illegal(standstill) = reference_search(domain, story.known, STEPS) else {
        return None;
    };
    let call = domain.call(history.operation(standstill.demanded), true).ok()??;
    let mut reasons: Vec<String> = Vec::new();
    for (state, _) in &standstill.configurations {
        let reason = domain.rejection(state, &call);
        let reason = reason.unwrap_or_else(|| domain.rules().describe(state));
        if !reasons.contains(&reason) {
            reasons.push(reason);
        }
        if reasons.len() > REASONS_SHOWN {
            break;
        }
    }
    Some((standstill.demanded, reasons))
}

/// The counterexample for a violation that was found without a search. `describe` formats an operation.
pub(crate) fn reported(
    history: &History,
    anomaly: Anomaly,
    sentence: String,
    key: Option<Value>,
    involved: &[OpId],
    describe: impl Fn(Operation<'_>) -> String,
) -> Counterexample {
    let mut involved = involved.to_vec();
    involved.cold_sort();
    involved.dedup();
    let operations = || involved.iter().map(|&op| history.operation(op));
    let end = |op: &Operation<'_>| op.completed_index().unwrap_or(op.invoked_index());
    let last = operations()
        .max_by_key(end)
        .or_else(|| history.operations().max_by_key(end));
    Counterexample {
        sentence: abridged(sentence),
        anomaly,
        key,
        operations: operations()
            .map(|op| CoreOperation::of(op, false, describe(op)))
            .collect(),
        prefix: Prefix {
            last_index: last.as_ref().map_or(0, end),
            last_time: last
                .map(|op| op.completed_at().unwrap_or(op.invoked_at()))
                .unwrap_or_default(),
        },
        faults: last.map(|op| faults(history, op)).unwrap_or_default(),
        ..Counterexample::default()
    }
}
