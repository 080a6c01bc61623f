//! Minimizes and explains a violation of sequential consistency.

use std::fmt::Write;

use rustc_hash::FxHashSet;

use super::Question;
use super::program::{Answer, Need, Piece, Program};
use super::search::search;
use crate::explain::{self, EXPLAINING};
use crate::history::{History, OpId, Operation, ProcessId};
use crate::model::{Domain, Effect, Model};
use crate::search::MOMENTS_PER_MOVE;
use crate::sort::ColdSort;
use crate::transactions::visibility::check_visibility;
use crate::verdict::{Anomaly, CoreOperation, Counterexample, Explain, Prefix, Verdict, Visibility};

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
        let mut reduction = Reduction {
            illegal: |known: &[OpId]| {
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
            },
        };
        reduction.smallest(&[], &required)
    } else {
        causal_core(question, &required).unwrap_or(required)
    };
    core.cold_sort();
    let left: FxHashSet<OpId> = core.iter().copied().collect();
    let pieces = program.processes.iter().flatten().copied();
    let left_out = pieces.filter(|piece| piece.need == Need::Required && !left.contains(&piece.op));
    let (dropped, weakened): (Vec<Piece>, Vec<Piece>) = left_out.partition(|piece| piece.observes);
    let (concerned, unlisted) = concerned(history, domain, &ops, &core);
    let story = Story {
        concerned,
        unlisted,
        core,
        weakened: weakened.len(),
        dropped: dropped.len(),
        minimal: !gave_up,
    };
    tell(history, domain, &story)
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

/// QuickXplain (Junker 2004): finds a minimal invalid subset by bisection.
struct Reduction<F> {
    illegal: F,
}

impl<F: FnMut(&[OpId]) -> bool> Reduction<F> {
    /// A minimal subset of `candidates` that is invalid together with `kept`. Their union must be invalid.
    fn smallest(&mut self, kept: &[OpId], candidates: &[OpId]) -> Vec<OpId> {
        if candidates.len() <= 1 {
            return candidates.to_vec();
        }
        let (left, right) = candidates.split_at(candidates.len() / 2);
        let with = |kept: &[OpId], more: &[OpId]| [kept, more].concat();
        let kept_right = with(kept, right);
        if (self.illegal)(&kept_right) {
            return self.once_more(kept, right);
        }
        let needed_left = self.smallest(&kept_right, left);
        let kept_left = with(kept, &needed_left);
        let needed_right = if (self.illegal)(&kept_left) {
            Vec::new()
        } else {
            self.smallest(&kept_left, right)
        };
        with(&needed_left, &needed_right)
    }

    fn once_more(&mut self, kept: &[OpId], candidates: &[OpId]) -> Vec<OpId> {
        if candidates.len() == 1 && (self.illegal)(kept) {
            return Vec::new();
        }
        self.smallest(kept, candidates)
    }
}

/// The input to an explanation: the counterexample and the writers of the values that it mentions.
struct Story {
    core: Vec<OpId>,
    concerned: Vec<OpId>,
    /// The number of other writes whose process order may matter.
    unlisted: usize,
    weakened: usize,
    dropped: usize,
    minimal: bool,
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
    let mut text = String::new();
    // Long explanations are truncated; the list of operations is complete.
    let mut processes = ops.chunk_by(|(one, _), (other, _)| one == other);
    for own in processes.by_ref().take(MOST_PROCESSES) {
        let described = own.iter().take(MAX_DESCRIBED);
        let described: Vec<String> = described
            .map(|&(_, op)| explain::describe_operation(domain, history.operation(op)))
            .collect();
        let apart = if text.is_empty() { "" } else { "; " };
        let _ = write!(
            text,
            "{apart}process {} {}",
            own[0].0.0,
            described.join(", then ")
        );
        if own.len() > described.len() {
            let _ = write!(text, ", and {} more", own.len() - described.len());
        }
    }
    match processes.count() {
        0 => {}
        more => {
            let _ = write!(text, "; and {more} more processes");
        }
    }
    text
}

fn tell<D: Domain>(history: &History, domain: &D, story: &Story) -> Counterexample {
    let mut sentence = format!(
        "no order consistent with process order explains these operations: {}",
        by_process(history, domain, &[&story.core[..], &story.concerned].concat())
    );
    if story.unlisted > 0 {
        let _ = write!(
            sentence,
            ". This also rests on the process order of up to {} other writes",
            story.unlisted
        );
    }
    let mut listed: Vec<(OpId, bool)> = story.core.iter().map(|&op| (op, false)).collect();
    listed.extend(story.concerned.iter().map(|&op| (op, true)));
    listed.cold_sort();
    let operations = listed.into_iter().map(|(op, weakened)| {
        let operation = history.operation(op);
        CoreOperation::of(
            operation,
            weakened,
            explain::describe_operation(domain, operation),
        )
    });
    let last = story.core.iter().map(|&op| history.operation(op));
    let last = last.max_by_key(|operation| operation.record().completed);
    Counterexample {
        sentence,
        anomaly: Anomaly::NoOrder,
        key: None,
        init: domain.init_value(),
        operations: operations.collect(),
        prefix: Prefix {
            last_index: last.and_then(Operation::completed_index).unwrap_or(0),
            last_time: last.and_then(Operation::completed_at).unwrap_or_default(),
        },
        weakened: story.weakened,
        dropped: story.dropped,
        minimal: story.minimal,
        faults: last.map_or_else(Vec::new, |last| explain::faults(history, last)),
        cycle: Vec::new(),
        stuck: Vec::new(),
    }
}

/// The number of writes that may be listed with a counterexample, besides one for each of its operations.
const MOST_CONCERNED: usize = 12;
/// Maximum number of processes in an explanation.
const MOST_PROCESSES: usize = 24;
/// Maximum number of operations per process in an explanation.
const MAX_DESCRIBED: usize = 6;
