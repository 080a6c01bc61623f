//! Searches for a position among the revisions for each write that reported none.
//!
//! Registers are judged without revisions, and floors without choosing between orders; what is wrong only for both
//! together is found here, depth first (Wing & Gong 1993) with a memory of where choices were made (Lowe 2017). There is
//! little to choose: told writes come in the order of their revisions, the others only where nobody watched, and a read
//! takes effect as soon as it can, which takes nothing from anybody.
//!
//! Any part of a history can be judged. Values are written once, so that an order of the whole is one of the part, if
//! nothing is asked of a value whose writer was left out. A small part without an order is the explanation.

use std::rc::Rc;
use std::time::{Duration, Instant};

use rustc_hash::{FxHashMap, FxHashSet};

use super::Case;
use super::floors::Access;
use crate::history::{NEVER, OpId, Operation, Outcome, Value};
use crate::transactions::budget::{Bounds, Pace};
use crate::transactions::finding::{Finding, MOST_NAMED, all_of};

/// Writes that may be tried, besides [`TRIES_EACH`] for each operation: seconds.
const TRIES: usize = 4_000_000;
const TRIES_EACH: usize = 16;
/// Bytes that the memory of choices may take.
const MOST_REMEMBERED: usize = 256 << 20;
/// How long an explanation is made smaller; what is left then has no order all the same.
const EXPLAINING: Duration = Duration::from_secs(10);

/// What came of looking for an order.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Found,
    None,
    /// There are more than are tried, or the pace said to stop.
    Undecided,
}

/// Whether one order explains all operations. The other passes must have found nothing.
pub(super) fn order(case: &Case<'_>, pace: &mut Pace) -> Order {
    // Without a revision, keys have nothing to do with each other.
    if case.changes.is_empty() {
        return Order::Found;
    }
    let all: Vec<OpId> = case.history.operations().map(Operation::id).collect();
    Part::of(case, &all, pace).map_or(Order::Undecided, |part| part.search(pace))
}

/// Of a history without an order, a few operations that have none.
pub(super) fn explain(case: &Case<'_>, bounds: Bounds) -> Finding {
    let soon = Instant::now() + EXPLAINING;
    let deadline = Some(bounds.deadline.map_or(soon, |deadline| deadline.min(soon)));
    let pace = &mut Pace::new(Bounds { deadline, ..bounds });
    let mut core: Vec<OpId> = case.history.operations().map(Operation::id).collect();
    let mut length = core.len();
    while length > 1 {
        length = length.div_ceil(2);
        let mut end = core.len();
        while end > 0 && pace.stopped().is_none() {
            let begin = end.saturating_sub(length);
            let rest = [&core[..begin], &core[end..]].concat();
            if Part::of(case, &rest, pace).is_some_and(|part| part.search(pace) == Order::None) {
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
        return format!(
            "T{} reported every change after revision {from} up to {until}",
            op.0
        );
    }
    let operation = case.history.operation(op);
    let (key, f, input) = (
        operation.key().unwrap_or_default(),
        operation.f(),
        operation.input(),
    );
    let told = case
        .revisions
        .iter()
        .find(|(written, _)| case.writes[*written] == op);
    let did = match (Access::of(case, operation), told) {
        (_, Some((_, (rev, _)))) => format!("took effect at revision {rev}"),
        (Some(Access { writes: true, .. }), _) => "has no known revision".to_owned(),
        (
            Some(Access {
                found: Some(found), ..
            }),
            _,
        ) => return format!("T{} read {found} of key {key}", op.0),
        _ => "failed".to_owned(),
    };
    format!("T{} ({f} {input} of key {key}) {did}", op.0)
}

/// What a key holds, by who wrote it; nothing at first.
type Held = Option<OpId>;

/// What must be so when an operation takes effect.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Needs {
    Nothing,
    Holding(Held),
    /// A cas failed, and does not say what it found.
    AnythingBut(Held),
    /// A watch went up to this revision.
    Revision(i64),
}

/// An operation as the search sees it.
struct Step {
    key: usize,
    needs: Needs,
    writes: bool,
    rev: Option<i64>,
    /// The moment by which it has taken effect; none if it need not.
    by: Option<u32>,
}

/// Some operations of a history.
#[derive(Default)]
struct Part {
    steps: FxHashMap<OpId, Step>,
    /// Invocations, and with `true` the moments by which steps have taken effect.
    moments: Vec<(u32, bool, OpId)>,
    keys: FxHashMap<Value, usize>,
    /// Of the told writes, sorted.
    revisions: Vec<i64>,
    /// For each number of told writes, whether a watch would have told another one that came after so many.
    watched: Vec<bool>,
    /// By key, the place among the moments of the last invocation that needs this.
    last_needed: FxHashMap<(usize, Needs), usize>,
}

/// One thing that the store may be.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Configuration {
    /// How many moments have passed, and how many told writes were made.
    passed: usize,
    made: usize,
    /// What was invoked and has not taken effect, in the order of invocation.
    open: Vec<OpId>,
    holds: Vec<Held>,
}

impl Part {
    /// Of these operations, which are sorted; nothing if the pace says to stop.
    fn of(case: &Case<'_>, ops: &[OpId], pace: &mut Pace) -> Option<Part> {
        let counts = |op: &OpId| ops.binary_search(op).is_ok();
        let mut left_out: FxHashMap<&Value, Vec<Operation<'_>>> = FxHashMap::default();
        for ((key, _), &op) in case.writes.iter().filter(|(_, op)| !counts(op)) {
            left_out.entry(key).or_default().push(case.history.operation(op));
        }
        pace.goes_on(case.writes.len()).then_some(())?;
        let mut part = Part::default();
        for operation in ops.iter().map(|&op| case.history.operation(op)) {
            pace.goes_on(1).then_some(())?;
            let answered = operation.outcome() != Outcome::Info;
            let Some(access) = Access::of(case, operation).filter(|access| answered || access.writes) else {
                continue;
            };
            let left_out = left_out.get(&access.key).map_or(&[][..], Vec::as_slice);
            let needs = match (&access.found, access.source) {
                (None, _) if !access.writes => mismatch(case, operation, left_out).unwrap_or(Needs::Nothing),
                (Some(Value::Nil), _) => Needs::Holding(None),
                // It expected what never was there.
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
                by: Some(operation.record().completed).filter(|&at| answered && at != NEVER),
            };
            part.steps.insert(operation.id(), step);
        }
        part.heed_watches(case, counts, pace)?;
        part.arrange(case);
        Some(part)
    }

    /// Notes the revisions that watches tell, and between which of them there was nothing else.
    fn heed_watches(
        &mut self,
        case: &Case<'_>,
        counts: impl Fn(&OpId) -> bool,
        pace: &mut Pace,
    ) -> Option<()> {
        let watches = case
            .watches
            .iter()
            .filter(|watch| counts(&watch.by) && !watch.told.is_empty());
        for watch in watches.clone() {
            pace.goes_on(watch.told.len()).then_some(())?;
            let completed = case.history.operation(watch.by).record().completed;
            for (rev, key, value) in &watch.told {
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

    /// Has every write precede those that found its value, drops those that help nobody, and sorts the moments.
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
            self.moments
                .push((case.history.operation(op).record().invoked, false, op));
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

    fn search(&self, pace: &mut Pace) -> Order {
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
            if !pace.goes_on(through) || !pace.holds(bytes as u64) || bytes > MOST_REMEMBERED {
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

    /// Lets reads take effect and time pass, until it takes a write.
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
            // A value never comes back; and a write that nobody saw is good for nothing but to make a cas fail.
            step.writes
                && has_room
                && self.can(now, step)
                && (step.by.is_some() || is_needed(Needs::AnythingBut(now.holds[step.key])))
                && !is_needed(Needs::Holding(now.holds[step.key]))
        };
        let mut writes: Vec<OpId> = now.open.iter().copied().filter(may).collect();
        writes.sort_by_key(|op| self.steps[op].by.unwrap_or(NEVER));
        writes
    }

    fn write(&self, now: &mut Configuration, op: OpId) {
        let step = &self.steps[&op];
        now.open.retain(|&other| other != op);
        now.holds[step.key] = Some(op);
        now.made += usize::from(step.rev.is_some());
    }
}

/// What a cas needs that failed without saying what it found; nothing if a write that is left out may be why.
fn mismatch(case: &Case<'_>, cas: Operation<'_>, left_out: &[Operation<'_>]) -> Option<Needs> {
    let held = match cas.input().as_list()?.first()?.clone() {
        Value::Nil => None,
        expected => Some(*case.writes.get(&(cas.key().unwrap_or_default(), expected))?),
    };
    let since = held.map_or(0, |writer| case.history.operation(writer).record().invoked);
    let may_be_why = |write: &Operation<'_>| {
        let record = write.record();
        write.outcome() != Outcome::Fail
            && record.completed > since
            && record.invoked < cas.record().completed
    };
    (!left_out.iter().any(may_be_why)).then_some(Needs::AnythingBut(held))
}
