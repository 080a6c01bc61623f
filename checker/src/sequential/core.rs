//! Minimizes and explains a violation of sequential consistency.

use itertools::Itertools;
use rustc_hash::FxHashSet;

use super::Question;
use super::program::{Answer, Need, Piece, Program};
use super::search::search;
use crate::explain::{self, EXPLAINING};
use crate::history::{History, OpId, ProcessId};
use crate::model::{Domain, Effect, Model};
use crate::search::MOMENTS_PER_MOVE;
use crate::sort::ColdSort;
use crate::transactions::visibility::check_visibility;
use crate::verdict::{CoreOperation, Counterexample, Explain, Prefix, Verdict, Visibility};

/// Move budget of each search during minimization. Optional operations multiply the configurations.
const MOVE_BUDGET: u64 = 200_000;
/// Maximum number of operations for which minimization is attempted.
const MOST_REDUCED: usize = 2000;

/// Finds a counterexample in an invalid program: operations that have no valid order even if all the others
/// are optional.
pub(super) fn counterexample<D: Domain>(
    question: &Question<'_>,
    domain: &D,
    program: &Program<'_, D>,
) -> Counterexample {
    let history = question.history;
    let mut ops: Vec<OpId> = program.processes.iter().flatten().map(|piece| piece.op).collect();
    ops.cold_sort();
    let pieces = program.processes.iter().flatten();
    let mut required: Vec<OpId> = pieces
        .filter(|piece| piece.need == Need::Required)
        .map(|piece| piece.op)
        .collect();
    required.cold_sort();
    let reduces = question.options.explain == Explain::Minimal && required.len() <= MOST_REDUCED;
    let mut gave_up = !reduces;
    let budget = question.budget.at_most(EXPLAINING);
    let mut core = if reduces {
        let mut illegal = |known: &[OpId]| {
            let mut meter = budget.meter().with_move_limit(MOVE_BUDGET);
            // Building a large program is slow, so skip it once the time is up.
            if budget.is_over() || !meter.prepare(ops.len() as u64 / MOMENTS_PER_MOVE) {
                gave_up = true;
                return false;
            }
            let known: FxHashSet<OpId> = known.iter().copied().collect();
            let mut less = Program::new(history, domain, &ops, Some(&known));
            match search(&mut less, &mut meter) {
                Answer::Illegal => true,
                Answer::Legal(_) => false,
                Answer::Exhausted { .. } => {
                    gave_up = true;
                    false
                }
            }
        };
        let latest_first = required.iter().rev().map(|&op| vec![op]).collect_vec();
        explain::quickxplain(&mut illegal, &mut Vec::new(), false, &latest_first)
    } else {
        causal_core(question, &required).unwrap_or(required)
    };
    core.cold_sort();
    let left: FxHashSet<OpId> = core.iter().copied().collect();
    let pieces = program.processes.iter().flatten().copied();
    let left_out = pieces.filter(|piece| piece.need == Need::Required && !left.contains(&piece.op));
    let (dropped, weakened): (Vec<Piece>, Vec<Piece>) = left_out.partition(|piece| piece.observes);
    let (concerned, unlisted) = concerned(history, domain, &ops, &core);
    Counterexample {
        weakened: weakened.len(),
        dropped: dropped.len(),
        minimal: !gave_up,
        ..tell(history, domain, &core, &concerned, unlisted)
    }
}

/// The required operations of a violation of causal consistency, which is found without a search.
fn causal_core(question: &Question<'_>, required: &[OpId]) -> Option<Vec<OpId>> {
    let (analysis, _) = check_visibility(question.history, question.options, &[Visibility::Causal]).ok()?;
    let Verdict::Illegal(found) = analysis.verdict else {
        return None;
    };
    let named = found.operations.iter().map(|operation| operation.id);
    Some(Vec::from_iter(
        named.filter(|op| required.binary_search(op).is_ok()),
    ))
    .filter(|core| !core.is_empty())
}

/// The writes outside `core` of the values that it saw, and of those that a cas replaced with one of them. Also counts
/// the other writes that may matter. `core` must be sorted.
fn concerned<D: Domain>(
    history: &History,
    domain: &D,
    candidates: &[OpId],
    core: &[OpId],
) -> (Vec<OpId>, usize) {
    let keys: FxHashSet<_> = core.iter().map(|&op| history.operation(op).key_word()).collect();
    let (mut seen, mut writes, mut is_traceable) =
        (FxHashSet::default(), Vec::new(), domain.compares_values());
    for &op in candidates {
        let (operation, is_core) = (history.operation(op), core.binary_search(&op).is_ok());
        let key = operation.key_word();
        let Some(call) = domain
            .call(operation, is_core)
            .ok()
            .flatten()
            .filter(|_| keys.contains(&key))
        else {
            continue;
        };
        let effect = Effect::of(domain.name(), &call);
        is_traceable &= effect.missed.is_none() && effect.added.is_none() && call.asked_rev.is_none();
        if is_core {
            seen.insert((
                key,
                effect
                    .saw
                    .or_else(|| (!domain.compares_values()).then(|| operation.output())),
            ));
        } else if !domain.rules().only_observes(&call) {
            writes.push((op, (key, effect.made.or(Some(call.input))), (key, effect.saw)));
        }
    }
    let (mut listed, most) = (Vec::new(), core.len().min(MOST_PROCESSES) + MOST_CONCERNED);
    let lists_all = !is_traceable && writes.len() <= MOST_CONCERNED;
    while let Some(at) = writes
        .iter()
        .position(|(_, made, _)| lists_all || seen.contains(made))
    {
        if listed.len() == most {
            return (listed, writes.len());
        }
        let (op, _, replaced) = writes.remove(at);
        listed.push(op);
        seen.insert(replaced);
    }
    (listed, if is_traceable { 0 } else { writes.len() })
}

/// `process 0 wrote x=1, then wrote x=2; process 1 read x=2`.
fn by_process<D: Domain>(history: &History, domain: &D, ops: &[OpId]) -> String {
    let of = |&op: &OpId| (history.operation(op).process(), op);
    let mut ops: Vec<(ProcessId, OpId)> = ops.iter().map(of).collect();
    ops.cold_sort();
    let mut processes = ops.chunk_by(|(one, _), (other, _)| one == other);
    let mut each = Vec::new();
    for own in processes.by_ref().take(MOST_PROCESSES) {
        let describe = |&(_, op): &(_, OpId)| explain::describe_operation(domain, history.operation(op));
        let did = own.iter().take(MAX_DESCRIBED).map(describe).join(", then ");
        each.push(match own.len().saturating_sub(MAX_DESCRIBED) {
            0 => format!("process {} {did}", own[0].0),
            more => format!("process {} {did}, and {more} more", own[0].0),
        });
    }
    if let more @ 1.. = processes.count() {
        each.push(format!("and {more} more processes"));
    }
    each.join("; ")
}

/// Words a violation. `concerned` are the writes that explain what the `core` saw; `unlisted` more of them are omitted.
fn tell<D: Domain>(
    history: &History,
    domain: &D,
    core: &[OpId],
    concerned: &[OpId],
    unlisted: usize,
) -> Counterexample {
    let mut listed = [core, concerned].concat();
    let mut sentence = format!(
        "no order consistent with process order explains these operations: {}",
        by_process(history, domain, &listed)
    );
    if unlisted > 0 {
        sentence += &format!(". This also rests on the process order of up to {unlisted} other writes");
    }
    listed.cold_sort();
    let operations = listed.into_iter().map(|op| {
        let operation = history.operation(op);
        let said = explain::describe_operation(domain, operation);
        CoreOperation::of(operation, concerned.contains(&op), said)
    });
    let last = core
        .iter()
        .map(|&op| history.operation(op))
        .max_by_key(|op| op.end());
    Counterexample {
        sentence,
        init: domain.init_value(),
        operations: operations.collect(),
        prefix: Prefix::until(last),
        faults: last.map_or_else(Vec::new, |last| explain::faults(history, last)),
        ..Counterexample::default()
    }
}

/// The number of writes that may be listed with a counterexample, besides one for each of its operations.
const MOST_CONCERNED: usize = 12;
/// Maximum number of processes in an explanation.
const MOST_PROCESSES: usize = 24;
/// Maximum number of operations per process in an explanation.
const MAX_DESCRIBED: usize = 6;
