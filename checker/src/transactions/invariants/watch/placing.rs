//! Searches for a position among the revisions for each write that reported none.
//!
//! The register check ignores revisions, and floors never choose between orders. Violations that need both
//! are found here, by depth-first search (Wing & Gong 1993) with memoized choice points (Lowe 2017). There
//! are few choices: writes with a reported revision come in that order, the others only outside the ranges of
//! watches, and a read takes effect as soon as it can, which never excludes an order.
//!
//! The search also works on any subset of a history. Values are unique, so an order of the whole is an order
//! of the subset, provided that values whose writers were left out impose no constraint. A small subset
//! without an order serves as the explanation.

use std::rc::Rc;
use std::time::{Duration, Instant};

use rustc_hash::{FxHashMap, FxHashSet};

use super::Case;
use super::floors::Access;
use crate::history::{NEVER, OpId, Operation, Outcome, Value};
use crate::sort::ColdSort;
use crate::transactions::budget::{Bounds, WorkBudget};
use crate::transactions::finding::{Finding, MOST_NAMED, all_of};

/// Maximum number of writes to try, plus [`TRIES_EACH`] per operation. That takes seconds.
const TRIES: usize = 4_000_000;
const TRIES_EACH: usize = 16;
/// Memory limit for memoized configurations, in bytes.
const MOST_REMEMBERED: usize = 256 << 20;
/// Time limit for minimizing an explanation. The result is a counterexample even if it is not minimal.
const EXPLAINING: Duration = Duration::from_secs(10);

/// The result of the search.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Found,
    None,
    /// The search reached its own limit, or the time or memory limit.
    Undecided,
}

/// Whether one order explains all operations. The other passes must have found nothing.
pub(super) fn order(case: &Case<'_>, budget: &mut WorkBudget) -> Order {
    // Without revisions, keys are independent.
    if case.changes.is_empty() {
        return Order::Found;
    }
    let all: Vec<OpId> = case.history.operations().map(Operation::id).collect();
    Part::of(case, &all, budget).map_or(Order::Undecided, |part| part.search(budget))
}

/// Reduces a history that has no order to a few operations that have none, and explains them.
pub(super) fn explain(case: &Case<'_>, bounds: Bounds) -> Finding {
    let soon = Instant::now() + EXPLAINING;
    let deadline = Some(bounds.deadline.map_or(soon, |deadline| deadline.min(soon)));
    let budget = &mut WorkBudget::new(Bounds { deadline, ..bounds });
    let mut core: Vec<OpId> = case.history.operations().map(Operation::id).collect();
    let mut length = core.len();
    while length > 1 {
        length = length.div_ceil(2);
        let mut end = core.len();
        while end > 0 && budget.stopped().is_none() {
            let begin = end.saturating_sub(length);
            let rest = [&core[..begin], &core[end..]].concat();
            if Part::of(case, &rest, budget).is_some_and(|part| part.search(budget) == Order::None) {
                core = rest;
            }
            end = begin;
        }
    }
    let each: Vec<String> = core.iter().take(MOST_NAMED).map(|&op| say(case, op)).collect();
    let sentence = format!(
        "no order of {} fits both their timing and their results: {}",
        all_of(core.iter().copied()),
        each.join("; ")
    );
    Finding::new(None, sentence, core)
}

fn say(case: &Case<'_>, op: OpId) -> String {
    if let Some(watch) = case.watches.iter().find(|watch| watch.by == op) {
        let (from, until) = (watch.from, watch.until());
        return format!("T{op} reported every change after revision {from} up to {until}");
    }
    let operation = case.history.operation(op);
    let (key, f, input) = (
        operation.key().unwrap_or_default(),
        operation.f(),
        operation.input(),
    );
    let reported = case
        .revisions
        .iter()
        .find(|(written, _)| case.writes[*written] == op);
    let did = match (
        Access::of(case, operation).map(|it| (it.writes, it.found)),
        reported,
    ) {
        (_, Some((_, (rev, _)))) => format!("took effect at revision {rev}"),
        (Some((true, _)), _) => "has no known revision".to_owned(),
        (Some((_, Some(found))), _) => return format!("T{op} read {found} of key {key}"),
        _ => "failed".to_owned(),
    };
    format!("T{op} ({f} {input} of key {key}) {did}")
}

/// The value of a key, identified by its writer; `None` initially.
type Held = Option<OpId>;

/// The precondition of an operation.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Needs {
    Nothing,
    Holding(Held),
    /// For a failed cas that did not report what it found.
    AnythingBut(Held),
    /// For a watch that reported up to this revision.
    Revision(i64),
}

/// An operation as the search sees it.
struct Step {
    key: usize,
    needs: Needs,
    writes: bool,
    rev: Option<i64>,
    /// The position by which it must have taken effect; `None` if it is optional.
    by: Option<u32>,
}

/// Some operations of a history.
#[derive(Default)]
struct Part {
    steps: FxHashMap<OpId, Step>,
    /// Invocations (`false`) and deadlines (`true`), by position.
    moments: Vec<(u32, bool, OpId)>,
    keys: FxHashMap<Value, usize>,
    /// The reported revisions of the writes, sorted.
    revisions: Vec<i64>,
    /// Entry `n` is whether a watch covers the gap after the first `n` writes with a reported revision.
    watched: Vec<bool>,
    /// By key and precondition, the index in `moments` of the last invocation that requires it.
    last_needed: FxHashMap<(usize, Needs), usize>,
}

/// A state of the search.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Configuration {
    /// The number of moments passed. `made` counts the applied writes that have a reported revision.
    passed: usize,
    made: usize,
    /// What was invoked and has not taken effect, in the order of invocation.
    open: Vec<OpId>,
    holds: Vec<Held>,
}

impl Part {
    /// Builds the part for `ops`, which must be sorted. Returns `None` if a limit is reached.
    fn of(case: &Case<'_>, ops: &[OpId], budget: &mut WorkBudget) -> Option<Part> {
        let counts = |op: &OpId| ops.binary_search(op).is_ok();
        let mut left_out: FxHashMap<&Value, Vec<Operation<'_>>> = FxHashMap::default();
        for ((key, _), &op) in case.writes.iter().filter(|(_, op)| !counts(op)) {
            left_out.entry(key).or_default().push(case.history.operation(op));
        }
        budget.goes_on(case.writes.len()).then_some(())?;
        let mut part = Part::default();
        for operation in ops.iter().map(|&op| case.history.operation(op)) {
            budget.goes_on(1).then_some(())?;
            let answered = operation.outcome() != Outcome::Info;
            let Some(access) = Access::of(case, operation).filter(|access| answered || access.writes) else {
                continue;
            };
            let left_out = left_out.get(&access.key).map_or(&[][..], Vec::as_slice);
            let needs = match (&access.found, access.source) {
                (None, _) if !access.writes => mismatch(case, operation, left_out).unwrap_or(Needs::Nothing),
                (Some(Value::Nil), _) => Needs::Holding(None),
                // It expected a value that was never written.
                (Some(_), None) => continue,
                (_, Some(source)) if counts(&source) => Needs::Holding(Some(source)),
                _ => Needs::Nothing,
            };
            let next = part.keys.len();
            let step = Step {
                key: *part.keys.entry(access.key).or_insert(next),
                needs,
                writes: access.writes,
                rev: operation.told_rev().filter(|_| answered && access.writes),
                by: Some(operation.end()).filter(|&at| answered && at != NEVER),
            };
            part.steps.insert(operation.id(), step);
        }
        part.apply_watches(case, counts, budget)?;
        part.arrange(case);
        Some(part)
    }

    /// Records the revisions that watches reported, and the gaps between them that can hold no other write.
    fn apply_watches(
        &mut self,
        case: &Case<'_>,
        counts: impl Fn(&OpId) -> bool,
        budget: &mut WorkBudget,
    ) -> Option<()> {
        let watches = case
            .watches
            .iter()
            .filter(|watch| counts(&watch.by) && !watch.changes.is_empty());
        for watch in watches.clone() {
            budget.goes_on(watch.changes.len()).then_some(())?;
            let completed = case.history.operation(watch.by).end();
            for (rev, key, value) in &watch.changes {
                if let Some(step) = self.steps.get_mut(&case.writes[&(key.clone(), value.clone())]) {
                    step.rev = Some(*rev);
                    step.by = Some(step.by.map_or(completed, |by| by.min(completed)));
                }
            }
            let step = Step {
                key: 0,
                needs: Needs::Revision(watch.until()),
                writes: false,
                rev: None,
                by: Some(completed),
            };
            self.steps.insert(watch.by, step);
        }
        self.revisions = self.steps.values().filter_map(|step| step.rev).collect();
        self.revisions.sort_unstable();
        self.watched = vec![false; self.revisions.len() + 1];
        for watch in watches {
            let until = watch.until();
            let first = self.revisions.partition_point(|&rev| rev < watch.from);
            for made in first + 1..self.revisions.partition_point(|&rev| rev <= until) {
                self.watched[made] |= self.revisions[made] > watch.from;
            }
        }
        Some(())
    }

    /// Gives each write the deadline of the operations that found its value, drops irrelevant optional
    /// writes, and sorts the moments.
    fn arrange(&mut self, case: &Case<'_>) {
        let mut due: Vec<(u32, OpId)> = self
            .steps
            .iter()
            .filter_map(|(&op, step)| Some((step.by?, op)))
            .collect();
        due.sort_unstable();
        for (by, mut op) in due {
            while let Needs::Holding(Some(source)) = self.steps[&op].needs
                && let Some(step) = self.steps.get_mut(&source)
                && step.by.is_none_or(|later| later > by)
            {
                step.by = Some(by);
                op = source;
            }
        }
        let blind = self
            .steps
            .values()
            .filter(|step| matches!(step.needs, Needs::AnythingBut(_)));
        let blind: FxHashSet<usize> = blind.map(|step| step.key).collect();
        self.steps
            .retain(|_, step| step.by.is_some() || blind.contains(&step.key));
        for (&op, step) in &self.steps {
            self.moments.push((case.history.operation(op).start(), false, op));
            self.moments.extend(step.by.map(|by| (by, true, op)));
        }
        self.moments.sort_unstable();
        for (place, (_, due, op)) in self.moments.iter().enumerate() {
            let step = &self.steps[op];
            if !due && step.by.is_some() {
                self.last_needed.insert((step.key, step.needs), place);
            }
        }
    }

    fn search(&self, budget: &mut WorkBudget) -> Order {
        let mut now = Configuration {
            passed: 0,
            made: 0,
            open: Vec::new(),
            holds: vec![None; self.keys.len()],
        };
        let mut met: FxHashSet<Rc<Configuration>> = FxHashSet::default();
        let mut untried: Vec<(Rc<Configuration>, OpId)> = Vec::new();
        let mut bytes = 0;
        for _ in 0..TRIES + TRIES_EACH * self.steps.len() {
            let before = now.passed;
            self.go_on(&mut now);
            if now.passed == self.moments.len() {
                return Order::Found;
            }
            let through = now.passed - before + now.open.len();
            if !budget.goes_on(through) || !budget.holds(bytes as u64) || bytes > MOST_REMEMBERED {
                break;
            }
            let writes = self.next_writes(&now);
            if let [only] = writes[..] {
                self.write(&mut now, only);
                continue;
            }
            let here = Rc::new(now);
            if !writes.is_empty() && met.insert(here.clone()) {
                bytes +=
                    size_of::<Configuration>() + size_of_val(&here.open[..]) + size_of_val(&here.holds[..]);
                untried.extend(writes.into_iter().rev().map(|op| (here.clone(), op)));
            }
            let Some((from, op)) = untried.pop() else {
                return Order::None;
            };
            now = Configuration::clone(&from);
            self.write(&mut now, op);
        }
        Order::Undecided
    }

    /// Applies the possible reads and advances time until a write is required.
    fn go_on(&self, now: &mut Configuration) {
        let waits = |now: &Configuration, op: &OpId| self.steps[op].writes || !self.can(now, &self.steps[op]);
        let mut open = std::mem::take(&mut now.open);
        open.retain(|op| waits(now, op));
        for (_, due, op) in &self.moments[now.passed..] {
            match due {
                true if open.contains(op) => break,
                false if waits(now, op) => open.push(*op),
                _ => {}
            }
            now.passed += 1;
        }
        now.open = open;
    }

    fn can(&self, now: &Configuration, step: &Step) -> bool {
        match step.needs {
            Needs::Nothing => true,
            Needs::Holding(held) => now.holds[step.key] == held,
            Needs::AnythingBut(held) => now.holds[step.key] != held,
            Needs::Revision(until) => self.revisions.get(now.made).is_none_or(|&next| next > until),
        }
    }

    /// The writes that may come next, the most urgent first.
    fn next_writes(&self, now: &Configuration) -> Vec<OpId> {
        let may = |op: &OpId| {
            let step = &self.steps[op];
            let is_needed = |needs: Needs| {
                let others = now.open.iter().filter(|other| *other != op);
                self.last_needed.get(&(step.key, needs)).is_some_and(|&last| {
                    last >= now.passed
                        || others
                            .map(|other| &self.steps[other])
                            .any(|other| other.by.is_some() && (other.key, other.needs) == (step.key, needs))
                })
            };
            let has_room = match step.rev {
                Some(rev) => self.revisions[now.made] == rev,
                None => !self.watched[now.made],
            };
            // Try an optional write only if a failed cas needs the current value to be gone. Never overwrite a value
            // that another operation still needs, because it cannot return.
            step.writes
                && has_room
                && self.can(now, step)
                && (step.by.is_some() || is_needed(Needs::AnythingBut(now.holds[step.key])))
                && !is_needed(Needs::Holding(now.holds[step.key]))
        };
        let mut writes: Vec<OpId> = now.open.iter().copied().filter(may).collect();
        writes.cold_sort_by_key(|op| self.steps[op].by.unwrap_or(NEVER));
        writes
    }

    fn write(&self, now: &mut Configuration, op: OpId) {
        let step = &self.steps[&op];
        now.open.retain(|&other| other != op);
        now.holds[step.key] = Some(op);
        now.made += usize::from(step.rev.is_some());
    }
}

/// The precondition of a failed cas that did not report what it found. `None` if a write that was left out
/// may explain the failure.
fn mismatch(case: &Case<'_>, cas: Operation<'_>, left_out: &[Operation<'_>]) -> Option<Needs> {
    let held = match cas.input().as_list()?.first()?.clone() {
        Value::Nil => None,
        expected => Some(*case.writes.get(&(cas.key().unwrap_or_default(), expected))?),
    };
    let since = held.map_or(0, |writer| case.history.operation(writer).start());
    let may_be_why = |write: &Operation<'_>| {
        let record = write.record();
        write.outcome() != Outcome::Fail && record.completed > since && record.invoked < cas.end()
    };
    (!left_out.iter().any(may_be_why)).then_some(Needs::AnythingBut(held))
}
