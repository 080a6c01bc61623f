//! Reduces a violation to a minimal counterexample.
//!
//! Removing operations can create a violation: without its write, a valid read becomes invalid. So an operation
//! outside the counterexample (the *core*) is *weakened* instead, that is, treated as indeterminate. It may take
//! effect at any time after its invocation, or never, and its result is ignored. Weakening only allows more
//! linearizations, so an invalid core proves that the history is invalid.

use rustc_hash::FxHashSet;

use super::window::Window;
use crate::history::{History, Moments, OpId};
use crate::search::collections::Violation;
use crate::search::{Budget, Compile, is_illegal};
use crate::sort::ColdSort;

/// The operations whose completions a violation needs.
#[derive(Clone, Debug)]
pub(crate) struct Core {
    pub(crate) operations: Vec<OpId>,
    /// Whether weakening any one of them was shown to make the rest linearizable.
    pub(crate) minimal: bool,
}

impl Core {
    pub(super) fn new(operations: Vec<OpId>, minimal: bool) -> Core {
        Core { operations, minimal }
    }
}

/// Reduces by QuickXplain (Junker 2004): about k log n checks for a core of k among n.
pub(crate) fn reduce<D: Compile>(
    history: &History,
    domain: &D,
    prefix: &[u32],
    candidates: &[OpId],
    budget: &Budget,
) -> Core {
    let mut reducer = Reducer::new(history, domain, prefix, budget);
    let order = latest_first(history, candidates);
    if order.len() >= WORTH_A_WINDOW
        && let Some(core) = reducer.within_window(&order)
    {
        // A core this large is too long to read, and proving it minimal would take far longer.
        if core.len() > MOST_SHOWN {
            return Core::new(core, false);
        }
        return reducer.one_by_one(core);
    }
    reducer.by_halves(order, candidates)
}

/// Reduces a violation that the decision procedure for a set, queue or counter found. It is usually minimal already.
///
/// # Panics
/// If the operations are linearizable, which means that the procedure has a bug.
pub(crate) fn reduce_violation<D: Compile>(
    history: &History,
    domain: &D,
    moments: &Moments<'_>,
    Violation { operations, doubtful }: &Violation,
    budget: &Budget,
) -> Core {
    let completed = |op: OpId| history.operation(op).end();
    let last = operations.iter().copied().max_by_key(|&op| completed(op));
    let end = last.and_then(|last| moments.completion(last));
    let prefix = &moments.packed()[..=end.expect("a violation has completed operations")];
    let mut reducer = Reducer::new(history, domain, prefix, budget);
    let is_small = operations.len() <= MOST_SHOWN;
    if is_small {
        assert_ne!(
            reducer.ask(prefix, operations),
            Some(false),
            "a violation must be illegal alone"
        );
    }
    let is_needed = |op: &OpId| {
        let others: Vec<OpId> = operations.iter().copied().filter(|other| other != op).collect();
        reducer.ask(prefix, &others) == Some(false)
    };
    let minimal = doubtful.len() <= MOST_SHOWN && doubtful.iter().all(is_needed);
    if minimal || !is_small && operations.len().saturating_mul(prefix.len()) > MOST_REDUCED {
        return Core::new(operations.clone(), minimal);
    }
    reducer.by_halves(latest_first(history, operations), operations)
}

/// A large violation is not reduced if its operation count times the length of its prefix exceeds this.
const MOST_REDUCED: usize = 1 << 25;

/// Sorts by completion, latest first. A counterexample is clearest near the point where it was detected.
fn latest_first(history: &History, operations: &[OpId]) -> Vec<OpId> {
    let mut order = operations.to_vec();
    order.cold_sort_by_key(|op| std::cmp::Reverse(history.operation(*op).end()));
    order
}

/// With fewer candidates than this, reduction uses the whole prefix instead of a window.
const WORTH_A_WINDOW: usize = 64;

/// A core with more operations than this is not minimized. Such cores involve a value that was written very often.
const MOST_SHOWN: usize = 64;

struct Reducer<'a, D> {
    history: &'a History,
    domain: &'a D,
    prefix: &'a [u32],
    budget: &'a Budget,
    /// A subset of the prefix's events that is checked first. If the prefix has a linearization, this subset almost
    /// always has one too.
    nearby: Option<Vec<u32>>,
    gave_up: bool,
}

impl<'a, D: Compile> Reducer<'a, D> {
    fn new(history: &'a History, domain: &'a D, prefix: &'a [u32], budget: &'a Budget) -> Self {
        Reducer {
            history,
            domain,
            prefix,
            budget,
            nearby: None,
            gave_up: false,
        }
    }

    /// Reduces `order` by QuickXplain, preferring to keep the operations that come early in it.
    fn by_halves(&mut self, order: Vec<OpId>, candidates: &[OpId]) -> Core {
        if !self.illegal(&order) {
            // Happens only if the budget ran out, because the search already found this prefix invalid.
            return Core::new(candidates.to_vec(), false);
        }
        let groups: Vec<Vec<OpId>> = order.into_iter().map(|op| vec![op]).collect();
        let core = quickxplain(&mut |known| self.illegal(known), &mut Vec::new(), false, &groups);
        // The core is minimal unless some check ran out of budget. Then more operations may be removable.
        if self.gave_up {
            return Core::new(self.one_by_one(core).operations, false);
        }
        Core::new(core, true)
    }

    /// Whether the prefix is invalid when every operation outside `known` is indeterminate.
    fn illegal(&mut self, known: &[OpId]) -> bool {
        // The operations that `nearby` omits are indeterminate and need not take effect. So if `nearby` is valid, the
        // whole prefix is too.
        let nearby = self.nearby.as_ref().map(|nearby| self.ask(nearby, known));
        if nearby == Some(Some(false)) {
            return false;
        }
        let illegal = self.ask(self.prefix, known);
        self.gave_up |= illegal.is_none();
        illegal.unwrap_or(false)
    }

    /// Whether `moments` is invalid when every operation outside `known` is indeterminate. `None` if the budget runs
    /// out.
    fn ask(&self, moments: &[u32], known: &[OpId]) -> Option<bool> {
        let complete: FxHashSet<OpId> = known.iter().copied().collect();
        let moments = Moments::some(self.history, moments, &complete);
        let mut meter = self.budget.meter().with_move_limit(MOVE_BUDGET);
        is_illegal(self.history, self.domain, &moments, &mut meter)
    }

    /// Finds a core, not necessarily minimal, from the window around the violation. `None` if no window proves
    /// the violation.
    fn within_window(&mut self, order: &[OpId]) -> Option<Vec<OpId>> {
        let (history, domain, prefix, budget) = (self.history, self.domain, self.prefix, self.budget);
        let all: FxHashSet<OpId> = order.iter().copied().collect();
        let moments = Moments::some(history, prefix, &all);
        let meter = || budget.meter().with_move_limit(MOVE_BUDGET);
        let window = Window::find(history, domain, &moments, &mut meter())?;
        let shows = |moments: &[u32], known: &[OpId]| {
            let complete: FxHashSet<OpId> = known.iter().copied().collect();
            let moments = Moments::some(history, moments, &complete);
            window.shows(history, domain, &moments, &mut meter())
        };
        let ground = window.ground(history, domain, &moments);
        let groups: Vec<Vec<OpId>> = ground.groups.iter().map(|group| group.some.clone()).collect();
        let everything: Vec<OpId> = groups.iter().flatten().copied().collect();
        if !shows(&ground.moments, &everything) {
            return None;
        }
        let mut nearby = |known: &[OpId]| shows(&ground.moments, known);
        let needed = quickxplain(&mut nearby, &mut Vec::new(), false, &groups);
        let needed: FxHashSet<OpId> = needed.into_iter().collect();
        let groups = ground.groups.iter().rev();
        let groups = groups.filter(|group| group.some.iter().any(|op| needed.contains(op)));
        let core: Vec<OpId> = groups.flat_map(|group| &group.all).copied().collect();
        // Confirm on the whole prefix that the omitted events make no difference.
        if !shows(prefix, &core) {
            return None;
        }
        let mut near: FxHashSet<u32> = ground.moments.iter().map(|moment| moment >> 1).collect();
        near.extend(core.iter().map(|op| op.0));
        let near = prefix.iter().filter(|&moment| near.contains(&(moment >> 1)));
        self.nearby = Some(near.copied().collect());
        Some(core)
    }

    /// Removes each operation without which the rest is still invalid. The result is minimal if every remaining
    /// operation was shown to be necessary.
    fn one_by_one(&mut self, mut core: Vec<OpId>) -> Core {
        self.gave_up = false;
        let mut at = 0;
        while at < core.len() {
            if self.budget.is_over() {
                self.gave_up = true;
                break;
            }
            let one = core.remove(at);
            if !self.illegal(&core) {
                core.insert(at, one);
                at += 1;
            }
        }
        Core::new(core, !self.gave_up)
    }
}

/// Returns the groups in `among` that the violation needs in addition to `chosen`. `grew` says whether `chosen`
/// has grown since the last check, in which case it may already be enough.
pub(crate) fn quickxplain(
    illegal: &mut impl FnMut(&[OpId]) -> bool,
    chosen: &mut Vec<OpId>,
    grew: bool,
    among: &[Vec<OpId>],
) -> Vec<OpId> {
    if grew && illegal(chosen) {
        return Vec::new();
    }
    match among {
        [] => return Vec::new(),
        [one] => return one.clone(),
        _ => {}
    }
    let (first, second) = among.split_at(among.len() / 2);
    let before = chosen.len();
    chosen.extend(first.iter().flatten());
    let mut needed = quickxplain(illegal, chosen, true, second);
    chosen.truncate(before);
    chosen.extend(&needed);
    let more = quickxplain(illegal, chosen, !needed.is_empty(), first);
    chosen.truncate(before);
    needed.extend(more);
    needed
}

/// The budget for one check during reduction, in search moves. A check that exceeds it counts as valid, and the
/// core as not minimal.
const MOVE_BUDGET: u64 = 400_000;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generate::{Bug, Simulation};
    use crate::history::Subhistories;
    use crate::model::{Guarded, RegisterRules, Registers};
    use crate::verdict::Verdict;
    use crate::verdict::{CasFail, CheckOptions};
    use crate::{check, history::Value};

    /// A core found from a window is also invalid in the whole history, and minimal if it claims to be.
    #[test]
    fn cores_found_close_to_a_violation_hold_in_the_whole_history() {
        let domain = Registers {
            name: "cas-register",
            rules: Guarded::new(RegisterRules {
                init: Value::Nil,
                cas_fail: CasFail::Mismatch,
                counts_versions: false,
            }),
        };
        let budget = Budget::new(None, None);
        let (mut large, mut minimal) = (0, 0);
        for seed in 0..20 {
            let simulation = Simulation {
                seed,
                operations: 400,
                unknown: 0.02,
                bug: [Bug::StaleReads(0.08), Bug::LostUpdates(0.03)][seed as usize % 2],
                ..Simulation::default()
            };
            let history = simulation.history().expect("simulations are valid");
            let analysis = check(&history, &CheckOptions::default()).expect("it is judged");
            let Verdict::Illegal(found) = analysis.verdict else {
                continue;
            };
            let known = |op: &OpId| history.operation(*op).outcome() != crate::history::Outcome::Info;
            let core = found.operations.iter().filter(|one| !one.weakened);
            let core: FxHashSet<OpId> = core.map(|one| one.id).filter(known).collect();
            let all = Subhistories::whole(&history);
            let all = all.moments(&history, 0);
            let is_illegal = |complete: &FxHashSet<OpId>| {
                let moments = Moments::some(&history, all.packed(), complete);
                is_illegal(&history, &domain, &moments, &mut budget.meter())
            };
            assert_eq!(is_illegal(&core), Some(true), "seed {seed}: {}", found.sentence);
            large += usize::from(found.weakened + found.dropped + core.len() >= WORTH_A_WINDOW);
            if found.minimal {
                minimal += 1;
                for op in &core {
                    let mut rest = core.clone();
                    rest.remove(op);
                    assert_eq!(
                        is_illegal(&rest),
                        Some(false),
                        "seed {seed}: {op:?} is not needed"
                    );
                }
            }
        }
        assert!(
            large >= 4 && minimal >= 4,
            "{large} were among many, {minimal} minimal"
        );
    }
}
