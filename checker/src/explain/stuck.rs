//! Explains why no open operation could be linearized next.

use super::words::Words;
use crate::history::{History, Moments, OpId};
use crate::model::{Domain, Model, Role};
use crate::reference::{Ruling, Standstill, UNSEEN, reference_search};
use crate::sort::ColdSort;

/// The step budget. A counterexample that needs more is too complex to explain step by step.
const STEPS: u64 = 20_000;
/// The maximum numbers of operations, and of states per operation, that are listed.
const SHOWN: usize = 6;
const STATES_SHOWN: usize = 3;

/// One line for each operation that had to take effect and could not.
///
/// `moments` are those of a counterexample. The result is empty if they are too many for the reference search.
///
/// # Panics
/// If the reference search finds a linearization, which means that a search engine has a bug.
pub(super) fn reasons<D: Domain>(
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    words: &Words,
) -> Vec<String> {
    let standstill = match reference_search(domain, moments, STEPS) {
        Ruling::Illegal(standstill) => standstill,
        Ruling::TooLarge => return Vec::new(),
        // This cross-checks every small counterexample, so that no false positive rests on one search alone.
        Ruling::Legal => panic!("the engines call operations illegal that the plain search explains"),
    };
    let mut open = standstill.open.clone();
    open.cold_sort_by_key(|&op| (op != standstill.demanded, history.operation(op).start()));
    let lines = open
        .into_iter()
        .filter_map(|op| reason(history, domain, op, &standstill, words));
    lines.take(SHOWN).collect()
}

fn reason<D: Domain>(
    history: &History,
    domain: &D,
    op: OpId,
    standstill: &Standstill<<D::Rules as Model>::State>,
    words: &Words,
) -> Option<String> {
    let call = domain.call(history.operation(op), true).ok().flatten()?;
    if domain.collection().is_some() && Role::named(&call.f) == Role::Drain {
        // Skip a drain: it is not one atomic step, so no single state rules it out.
        return None;
    }
    let name = words.name(domain, history.operation(op));
    let (mut states, mut after) = (Vec::new(), Vec::new());
    for (state, taken) in &standstill.configurations {
        if taken.contains(&op) {
            continue;
        }
        match domain.rules().step(state, &call) {
            None => note(&mut states, domain.rules().describe(state)),
            Some(next) => note(&mut after, domain.rules().describe(&next)),
        }
    }
    if states.is_empty() && after.is_empty() {
        return None;
    }
    Some(match after.is_empty() {
        true => format!("{name} cannot go next: {}", listed(&states)),
        false => format!(
            "{name} can go next, but that does not help: then {}",
            listed(&after)
        ),
    })
}

fn note(states: &mut Vec<String>, state: String) {
    let state = state.replace(&format!("{UNSEEN:?}"), UNSEEN);
    if !states.contains(&state) {
        states.push(state);
    }
}

/// `the value is 5`, or for several states `the value is 5, 7, or ...`, with the common prefix only once.
fn listed(states: &[String]) -> String {
    let shown = &states[..states.len().min(STATES_SHOWN)];
    let begins = |words: &&&str| states.iter().all(|state| state.starts_with(**words));
    let common = COMMON.iter().find(begins).copied().unwrap_or_default();
    let mut parts: Vec<&str> = shown.iter().map(|state| &state[common.len()..]).collect();
    let more = match states.len() - shown.len() {
        0 => None,
        1 => Some("one other".to_owned()),
        more => Some(format!("one of {more} others")),
    };
    parts.extend(more.as_deref());
    let last = parts.pop().unwrap_or_default();
    match parts.is_empty() {
        true => format!("{common}{last}"),
        false => format!("{common}{}, or {last}", parts.join(", ")),
    }
}

/// The common prefixes of state descriptions.
const COMMON: [&str; 3] = ["the value is ", "the queue is ", "the count is "];
