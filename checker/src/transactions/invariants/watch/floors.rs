//! Computes each operation's floor: the highest revision that certainly preceded it.
//!
//! Revisions are of the whole store, so what one key shows binds all others, and a write whose revision nobody told
//! is still bound by what came before and after it. Four rules raise floors until none does any more:
//!
//! 1. an operation comes after whatever had completed when it was invoked;
//! 2. and after the write whose value it found;
//! 3. which comes after every other change of its key up to the floor of whoever found it;
//! 4. a write that a watch does not tell is outside the revisions that the watch went through.
//!
//! A write whose floor reaches its own revision is a violation, and so is a read of what had been replaced by then.
//! Every floor keeps its reason, so that the chain of reasons is the explanation. Where all revisions are told, the
//! first sweep over the history settles everything.

use rustc_hash::FxHashMap;

use super::{Case, Watch};
use crate::history::{OpId, Operation, Outcome, Subhistories, Value};
use crate::model::Function;
use crate::transactions::budget::Pace;
use crate::transactions::finding::{Finding, Findings};
use crate::verdict::AnomalyKind;

/// Finds the first contradiction among floors; says whether there was time and room to settle them.
///
/// The simpler passes must have found nothing: every change that is told has a writer, and one revision at most.
pub(super) fn check(case: &Case<'_>, findings: &mut Findings, pace: &mut Pace) -> bool {
    let mut floors = Floors::new(case);
    // A watch is blamed only for what is not wrong without it.
    let mut settled = floors.settle(pace);
    if settled.is_ok() && floors.heed_watches() {
        settled = floors.settle(pace);
    }
    if let Err(clash) = settled {
        let (kind, finding) = floors.explain(clash);
        findings.add(kind, || finding);
    }
    pace.stopped().is_none()
}

/// The place of a floor among all that were derived.
#[derive(Clone, Copy)]
struct FloorId(usize);

/// An operation took effect when this revision had been made; a write whose revision is told made it.
#[derive(Clone, Copy)]
struct Floor {
    op: OpId,
    rev: i64,
    reason: Reason,
}

#[derive(Clone, Copy)]
enum Reason {
    /// This operation tells the revision.
    Told(OpId),
    /// Rule 1.
    After(FloorId),
    /// Rule 2.
    Found(FloorId),
    /// Rule 3, with who tells the other change.
    Outlasted(FloorId, OpId),
    /// Rule 4.
    Unwatched(FloorId, Span),
}

/// The revisions that a watch went through: above the first, up to the second.
#[derive(Clone, Copy)]
struct Span {
    from: i64,
    until: i64,
    by: OpId,
}

/// A floor that cannot be.
#[derive(Clone, Copy)]
enum Clash {
    /// A write would come after its own revision.
    Late(Floor),
    /// An operation found what had been replaced at this revision, as `teller` tells.
    Stale { floor: FloorId, rev: i64, teller: OpId },
    /// An operation found the value of this revision after another had shown a later one, whose revision nobody tells.
    Back { floor: Floor, teller: OpId },
    /// A cas of unknown outcome took effect, and expected what was never there.
    Baseless(OpId),
}

/// What has completed so far in a sweep.
#[derive(Default)]
struct Passed {
    highest: Option<FloorId>,
    /// By key, the highest floor at which it held a value whose revision nobody tells.
    untold: FxHashMap<Value, FloorId>,
}

/// What an operation did to its key, if it certainly took effect.
#[derive(Clone)]
pub(super) struct Access {
    pub(super) key: Value,
    pub(super) found: Option<Value>,
    /// Who wrote what it found.
    pub(super) source: Option<OpId>,
    pub(super) writes: bool,
    /// Of a write whose outcome and revision nobody told: who found its value.
    shown_by: Option<OpId>,
}

struct Floors<'c> {
    case: &'c Case<'c>,
    accesses: Vec<Option<Access>>,
    /// By key its changes in their order: revision, value, and who tells.
    changes: FxHashMap<&'c Value, Vec<(i64, &'c Value, OpId)>>,
    /// Watches by where they began, without those that lie within another.
    spans: Vec<Span>,
    all: Vec<Floor>,
    /// By operation its highest floor.
    of: Vec<Option<FloorId>>,
}

impl Access {
    pub(super) fn of(case: &Case<'_>, operation: Operation<'_>) -> Option<Access> {
        let (found, writes) = match (Function::named(operation.f())?, operation.outcome()) {
            (Function::Cas, Outcome::Fail) if operation.record().mismatched => (operation.current(), false),
            (_, Outcome::Fail) => return None,
            (Function::Get, _) => (Some(operation.output()), false),
            (Function::Cas, _) => (operation.input().as_list()?.first().cloned(), true),
            _ => (None, true),
        };
        let key = operation.key().unwrap_or_default();
        let source = found
            .clone()
            .and_then(|value| case.writes.get(&(key.clone(), value)).copied())
            .filter(|&source| case.history.operation(source).outcome() != Outcome::Fail);
        Some(Access {
            key,
            found,
            source,
            writes,
            shown_by: None,
        })
    }
}

impl<'c> Floors<'c> {
    fn new(case: &'c Case<'c>) -> Self {
        let mut floors = Floors {
            case,
            accesses: vec![None; case.history.len()],
            changes: FxHashMap::default(),
            spans: Vec::new(),
            all: Vec::new(),
            of: vec![None; case.history.len()],
        };
        for ((rev, key), (value, teller)) in &case.changes {
            floors
                .changes
                .entry(key)
                .or_default()
                .push((*rev, value, *teller));
            let op = case.writes[&(key.clone(), value.clone())];
            floors.put(Floor {
                op,
                rev: *rev,
                reason: Reason::Told(*teller),
            });
        }
        for watch in case.watches.iter().filter(|watch| !watch.told.is_empty()) {
            floors.put(Floor {
                op: watch.by,
                rev: watch.until(),
                reason: Reason::Told(watch.by),
            });
        }
        floors.note_accesses();
        floors
    }

    /// What was answered or told has happened, and so has every write whose value one of those found.
    fn note_accesses(&mut self) {
        let history = self.case.history;
        for operation in history.operations() {
            if operation.outcome() != Outcome::Info || self.told(operation.id()).is_some() {
                self.accesses[operation.id().0 as usize] = Access::of(self.case, operation);
            }
        }
        for mut by in history.operations().map(Operation::id) {
            while let Some(source) = self.access(by).and_then(|access| access.source)
                && self.access(source).is_none()
            {
                let access = Access::of(self.case, history.operation(source));
                self.accesses[source.0 as usize] = access.map(|access| Access {
                    shown_by: Some(by),
                    ..access
                });
                by = source;
            }
        }
    }

    fn access(&self, op: OpId) -> Option<&Access> {
        self.accesses[op.0 as usize].as_ref()
    }

    fn rev(&self, floor: Option<FloorId>) -> Option<i64> {
        floor.map(|floor| self.all[floor.0].rev)
    }

    /// The revision of an operation and who tells it, if anybody does.
    fn told(&self, op: OpId) -> Option<(i64, OpId)> {
        match self.all[self.of[op.0 as usize]?.0] {
            Floor {
                rev,
                reason: Reason::Told(teller),
                ..
            } => Some((rev, teller)),
            _ => None,
        }
    }

    fn put(&mut self, floor: Floor) {
        self.of[floor.op.0 as usize] = Some(FloorId(self.all.len()));
        self.all.push(floor);
    }

    /// Sweeps over the history until no floor rises any more, or the pace says to stop.
    fn settle(&mut self, pace: &mut Pace) -> Result<(), Clash> {
        let whole = Subhistories::whole(self.case.history);
        loop {
            let known = self.all.len();
            let mut passed = Passed::default();
            for (op, completes) in whole.moments(self.case.history, 0).iter() {
                if !pace.goes_on(1) || !pace.holds(size_of_val(&self.all[..]) as u64) {
                    return Ok(());
                }
                match completes {
                    true => self.completed(op, &mut passed),
                    false => self.invoked(op, &passed)?,
                }
            }
            if self.all.len() == known {
                return Ok(());
            }
        }
    }

    fn completed(&self, op: OpId, passed: &mut Passed) {
        let floor = self.of[op.0 as usize];
        if self.rev(floor) > self.rev(passed.highest) {
            passed.highest = floor;
        }
        if let Some(access) = self.access(op)
            && let Some(shown) = access.writes.then_some(op).or(access.source)
            && self.told(shown).is_none()
            && self.rev(floor) > self.rev(passed.untold.get(&access.key).copied())
        {
            passed
                .untold
                .extend(floor.map(|floor| (access.key.clone(), floor)));
        }
    }

    /// Applies the rules to an operation.
    fn invoked(&mut self, op: OpId, passed: &Passed) -> Result<(), Clash> {
        let Some(access) = self.access(op) else {
            return Ok(());
        };
        let source = access.source;
        if source.is_none() && access.found.as_ref().is_some_and(|found| !found.is_nil()) {
            return Err(Clash::Baseless(op));
        }
        if let Some((rev, teller)) = source.and_then(|source| self.told(source))
            && let Some(&other) = passed.untold.get(&access.key)
            && self.all[other.0].rev >= rev
        {
            let floor = Floor {
                op,
                rev,
                reason: Reason::After(other),
            };
            return Err(Clash::Back { floor, teller });
        }
        if let Some(highest) = passed.highest {
            self.raise(op, self.all[highest.0].rev, Reason::After(highest))?;
        }
        if let Some(written) = source.and_then(|source| self.of[source.0 as usize]) {
            self.raise(op, self.all[written.0].rev, Reason::Found(written))?;
        }
        self.pass_watches(op);
        self.raise_sources(op)
    }

    /// Rule 3, back along a chain of cas.
    fn raise_sources(&mut self, mut op: OpId) -> Result<(), Clash> {
        while let Some((floor, rev, teller)) = self.other_change(op) {
            let source = self.access(op).and_then(|access| access.source);
            let untold = source.filter(|&source| self.told(source).is_none());
            op = untold.ok_or(Clash::Stale { floor, rev, teller })?;
            if self.rev(self.of[op.0 as usize]) >= Some(rev) {
                break;
            }
            self.put(Floor {
                op,
                rev,
                reason: Reason::Outlasted(floor, teller),
            });
        }
        Ok(())
    }

    /// The floor of an operation, with the last change of its key before it and who tells that, unless what it found is as new.
    fn other_change(&self, op: OpId) -> Option<(FloorId, i64, OpId)> {
        let (access, floor) = (self.access(op)?, self.of[op.0 as usize]?);
        let changes = self.changes.get(&access.key)?;
        let made = changes.partition_point(|&(rev, ..)| rev <= self.all[floor.0].rev);
        let own = usize::from(self.told(op).is_some());
        let &(rev, value, teller) = changes[..made - own].last()?;
        // A floor may still lie below the write whose value was found: what is older than that has not replaced it.
        let found_at = access.source.and_then(|source| Some(self.told(source)?.0));
        (value != access.found.as_ref()? && found_at < Some(rev)).then_some((floor, rev, teller))
    }

    fn raise(&mut self, op: OpId, rev: i64, reason: Reason) -> Result<(), Clash> {
        let floor = Floor { op, rev, reason };
        if self.told(op).is_some_and(|(own, _)| own <= rev) {
            return Err(Clash::Late(floor));
        }
        if Some(rev) <= self.rev(self.of[op.0 as usize]) {
            return Ok(());
        }
        self.put(floor);
        Ok(())
    }

    /// Has rule 4 apply from now on; says whether there is anything for it to raise.
    fn heed_watches(&mut self) -> bool {
        let span = |watch: &Watch| Span {
            from: watch.from,
            until: watch.until(),
            by: watch.by,
        };
        self.spans = self.case.watches.iter().map(span).collect();
        self.spans.sort_by_key(|span| span.from);
        self.spans.dedup_by(|later, earlier| later.until <= earlier.until);
        self.case
            .writes
            .values()
            .any(|&op| self.silent_watch(op).is_some())
    }

    /// The floor of a write that nobody tells, and the watch that went furthest from there.
    fn silent_watch(&self, op: OpId) -> Option<(FloorId, Span)> {
        let floor = self.of[op.0 as usize].filter(|_| self.told(op).is_none())?;
        let rev = self.all[floor.0].rev;
        let &span = self.spans[..self.spans.partition_point(|span| span.from <= rev)].last()?;
        (self.access(op)?.writes && rev < span.until).then_some((floor, span))
    }

    fn pass_watches(&mut self, op: OpId) {
        while let Some((below, span)) = self.silent_watch(op) {
            self.put(Floor {
                op,
                rev: span.until,
                reason: Reason::Unwatched(below, span),
            });
        }
    }
}

/// Sentences.
impl Floors<'_> {
    fn explain(&self, clash: Clash) -> (AnomalyKind, Finding) {
        let (mut kind, last, rev, teller, but) = match clash {
            Clash::Baseless(op) => return (AnomalyKind::GarbageRead, self.baseless(op)),
            Clash::Late(floor) => {
                let (rev, teller) = self.told(floor.op).expect("only a told revision can be reached");
                (
                    AnomalyKind::RevisionOrder,
                    floor,
                    rev,
                    teller,
                    "it took effect at",
                )
            }
            Clash::Stale { floor, rev, teller } => {
                let but = "what it found had been replaced by";
                (AnomalyKind::StaleRead, self.all[floor.0], rev, teller, but)
            }
            Clash::Back { floor, teller } => {
                let but = "it found the older value from";
                (AnomalyKind::StaleRead, floor, floor.rev, teller, but)
            }
        };
        let access = self.access(last.op).expect("rules are applied to accesses");
        let chain = self.chain(last, rev);
        let mut named = vec![teller];
        for floor in &chain {
            named.extend(self.witnesses(floor.op));
            match floor.reason {
                Reason::Told(by) | Reason::Outlasted(_, by) => named.push(by),
                Reason::Unwatched(_, span) => {
                    named.push(span.by);
                    kind = AnomalyKind::WatchGap;
                }
                Reason::After(_) | Reason::Found(_) => {}
            }
        }
        if matches!(clash, Clash::Stale { .. }) {
            named.extend(access.source.and_then(|source| Some(self.told(source)?.1)));
        }
        let steps: Vec<String> = chain.iter().map(|&floor| self.step(floor)).collect();
        let sentence = format!(
            "{}; but {but} revision {rev}{}",
            steps.join("; "),
            as_told(last.op, teller)
        );
        named.sort_unstable();
        named.dedup();
        (kind, Finding::new(Some(access.key.clone()), sentence, named))
    }

    fn baseless(&self, op: OpId) -> Finding {
        let (operation, named) = (self.case.history.operation(op), self.witnesses(op));
        let (key, shows) = (operation.key().unwrap_or_default(), named[named.len() - 1]);
        let sentence = format!(
            "T{} shows that T{} (cas {} of key {key}) took effect, but what that expected was never written",
            shows.0,
            op.0,
            operation.input()
        );
        Finding::new(Some(key), sentence, named)
    }

    /// An operation, and those that show that it took effect.
    fn witnesses(&self, op: OpId) -> Vec<OpId> {
        let next = |&op: &OpId| {
            let teller = self
                .told(op)
                .map(|(_, teller)| teller)
                .filter(|&teller| teller != op);
            teller.or(self.access(op)?.shown_by)
        };
        std::iter::successors(Some(op), next).collect()
    }

    /// The floors that lead up to one, without the watches that take it higher than is `needed`.
    fn chain(&self, mut floor: Floor, mut needed: i64) -> Vec<Floor> {
        let mut chain = Vec::new();
        loop {
            chain.push(floor);
            let below = match floor.reason {
                Reason::Told(_) => break,
                Reason::After(below) | Reason::Found(below) => below,
                Reason::Outlasted(below, _) => {
                    needed = floor.rev;
                    below
                }
                Reason::Unwatched(below, _) if self.all[below.0].rev >= needed => {
                    chain.pop();
                    below
                }
                Reason::Unwatched(below, span) => {
                    needed = span.from;
                    below
                }
            };
            floor = self.all[below.0];
        }
        chain.reverse();
        chain
    }

    fn step(&self, Floor { op, rev, reason }: Floor) -> String {
        let Some(Access {
            key, found, writes, ..
        }) = self.access(op)
        else {
            return format!("T{} reported changes up to revision {rev}", op.0);
        };
        let operation = self.case.history.operation(op);
        let who = match found.as_ref().filter(|_| !writes) {
            Some(value) => format!("T{} (read {value} of key {key})", op.0),
            None => format!("T{} ({} {} of key {key})", op.0, operation.f(), operation.input()),
        };
        match reason {
            Reason::Told(teller) => format!("{who} took effect at revision {rev}{}", as_told(op, teller)),
            Reason::After(below) => format!("{who} began after T{} had completed", self.all[below.0].op.0),
            Reason::Found(below) => format!("{who} found what T{} wrote", self.all[below.0].op.0),
            Reason::Outlasted(_, teller) => {
                format!(
                    "so {who} came after the change of that key at revision {rev}, which T{} reports",
                    teller.0
                )
            }
            Reason::Unwatched(_, Span { from, until, by }) => format!(
                "T{} watched from revision {from} up to {until} and did not report T{}, which must then be \
                 later",
                by.0, op.0
            ),
        }
    }
}

fn as_told(op: OpId, teller: OpId) -> String {
    match op == teller {
        true => String::new(),
        false => format!(", as T{} reports", teller.0),
    }
}
