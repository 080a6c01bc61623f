//! Computes each operation's floor: the highest revision that certainly preceded it.
//!
//! Revisions are global, so what one key shows constrains all others, and a write without a reported revision
//! is still constrained by the operations around it. Four rules raise floors until nothing changes:
//!
//! 1. an operation comes after whatever had completed when it was invoked;
//! 2. and after the write whose value it found;
//! 3. that write comes after every other change of its key up to the floor of the operation that found it;
//! 4. a write that a watch does not report lies outside the watch's range of revisions.
//!
//! A write whose floor reaches its own revision is a violation, and so is a read of a value that had been
//! overwritten by its floor. Every floor records its reason, and the chain of reasons is the explanation. If
//! all revisions are reported, one sweep over the history is enough.

use rustc_hash::FxHashMap;

use super::{Case, Watch};
use crate::history::{OpId, Operation, Outcome, Subhistories, Value};
use crate::model::Function;
use crate::sort::ColdSort;
use crate::transactions::budget::WorkBudget;
use crate::transactions::finding::{Finding, Findings};
use crate::verdict::AnomalyKind;

/// Finds the first contradiction among floors. Returns whether it finished within the limits.
///
/// The simpler passes must have found nothing, so that every reported change has a writer and a single
/// revision.
pub(super) fn check(case: &Case<'_>, findings: &mut Findings, budget: &mut WorkBudget) -> bool {
    let mut floors = Floors::new(case);
    // Apply rule 4 last, so that a watch is blamed only if the history is consistent without it.
    let mut settled = floors.settle(budget);
    if settled.is_ok() && floors.apply_watches() {
        settled = floors.settle(budget);
    }
    if let Err(clash) = settled {
        let (kind, finding) = floors.explain(clash);
        findings.add(kind, || finding);
    }
    budget.stopped().is_none()
}

/// An index into the list of derived floors.
#[derive(Clone, Copy)]
struct FloorId(usize);

/// Records that `op` took effect after revision `rev` or, for a write with a reported revision, at it.
#[derive(Clone, Copy)]
struct Floor {
    op: OpId,
    rev: i64,
    reason: Reason,
}

#[derive(Clone, Copy)]
enum Reason {
    /// This operation reported the revision.
    Reported(OpId),
    /// Rule 1.
    After(FloorId),
    /// Rule 2.
    Found(FloorId),
    /// Rule 3, with the operation that reported the other change.
    Outlasted(FloorId, OpId),
    /// Rule 4.
    Unwatched(FloorId, Span),
}

/// The revisions that a watch covered: above `from`, up to and including `until`.
#[derive(Clone, Copy)]
struct Span {
    from: i64,
    until: i64,
    by: OpId,
}

/// A contradiction among floors.
#[derive(Clone, Copy)]
enum Clash {
    /// A write would come after its own revision.
    Late(Floor),
    /// An operation found a value that had been overwritten at `rev`, as `reporter` reported.
    Stale {
        floor: FloorId,
        rev: i64,
        reporter: OpId,
    },
    /// An operation found the value written at `floor.rev`, although an earlier operation had already shown a newer
    /// value, one without a reported revision.
    Back { floor: Floor, reporter: OpId },
    /// An indeterminate cas took effect, but expected a value that was never written.
    Baseless(OpId),
}

/// What the operations that have completed so far in a sweep imply for later ones.
#[derive(Default)]
struct Passed {
    highest: Option<FloorId>,
    /// By key, the highest floor at which it held a value without a reported revision.
    unreported: FxHashMap<Value, FloorId>,
}

/// What an operation did to its key, if it certainly took effect.
#[derive(Clone)]
pub(super) struct Access {
    pub(super) key: Value,
    pub(super) found: Option<Value>,
    /// The writer of the value that it found.
    pub(super) source: Option<OpId>,
    pub(super) writes: bool,
    /// For an indeterminate write without a reported revision: the operation that found its value.
    shown_by: Option<OpId>,
}

struct Floors<'c> {
    case: &'c Case<'c>,
    accesses: Vec<Option<Access>>,
    /// By key, its changes in order: revision, value, and the operation that reported it.
    changes: FxHashMap<&'c Value, Vec<(i64, &'c Value, OpId)>>,
    /// The ranges of the watches, sorted by start, without those contained in another.
    spans: Vec<Span>,
    all: Vec<Floor>,
    /// The highest floor of each operation.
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
        for ((rev, key), (value, reporter)) in &case.changes {
            floors
                .changes
                .entry(key)
                .or_default()
                .push((*rev, value, *reporter));
            let op = case.writes[&(key.clone(), value.clone())];
            floors.put(Floor {
                op,
                rev: *rev,
                reason: Reason::Reported(*reporter),
            });
        }
        for watch in case.watches.iter().filter(|watch| !watch.changes.is_empty()) {
            floors.put(Floor {
                op: watch.by,
                rev: watch.until(),
                reason: Reason::Reported(watch.by),
            });
        }
        floors.note_accesses();
        floors
    }

    /// Records the operations known to have taken effect: those with a response or a reported revision and,
    /// transitively, the writes whose values they found.
    fn note_accesses(&mut self) {
        let history = self.case.history;
        for operation in history.operations() {
            if operation.outcome() != Outcome::Info || self.reported_rev(operation.id()).is_some() {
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

    /// The reported revision of an operation, if any, and the operation that reported it.
    fn reported_rev(&self, op: OpId) -> Option<(i64, OpId)> {
        match self.all[self.of[op.0 as usize]?.0] {
            Floor {
                rev,
                reason: Reason::Reported(reporter),
                ..
            } => Some((rev, reporter)),
            _ => None,
        }
    }

    fn put(&mut self, floor: Floor) {
        self.of[floor.op.0 as usize] = Some(FloorId(self.all.len()));
        self.all.push(floor);
    }

    /// Sweeps the history until no floor rises or a limit is reached.
    fn settle(&mut self, budget: &mut WorkBudget) -> Result<(), Clash> {
        let whole = Subhistories::whole(self.case.history);
        loop {
            let known = self.all.len();
            let mut passed = Passed::default();
            for (op, completes) in whole.moments(self.case.history, 0).iter() {
                if !budget.goes_on(1) || !budget.holds(size_of_val(&self.all[..]) as u64) {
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
            && self.reported_rev(shown).is_none()
            && self.rev(floor) > self.rev(passed.unreported.get(&access.key).copied())
        {
            passed
                .unreported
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
        if let Some((rev, reporter)) = source.and_then(|source| self.reported_rev(source))
            && let Some(&other) = passed.unreported.get(&access.key)
            && self.all[other.0].rev >= rev
        {
            let floor = Floor {
                op,
                rev,
                reason: Reason::After(other),
            };
            return Err(Clash::Back { floor, reporter });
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

    /// Applies rule 3 backward along a chain of cas operations.
    fn raise_sources(&mut self, mut op: OpId) -> Result<(), Clash> {
        while let Some((floor, rev, reporter)) = self.other_change(op) {
            let source = self.access(op).and_then(|access| access.source);
            let unreported = source.filter(|&source| self.reported_rev(source).is_none());
            op = unreported.ok_or(Clash::Stale { floor, rev, reporter })?;
            if self.rev(self.of[op.0 as usize]) >= Some(rev) {
                break;
            }
            self.put(Floor {
                op,
                rev,
                reason: Reason::Outlasted(floor, reporter),
            });
        }
        Ok(())
    }

    /// Finds a change that overwrote the value that `op` found: the last change of its key up to its floor. Returns the
    /// floor, the change's revision and its reporter. `None` if the value found is at least as new as that change.
    fn other_change(&self, op: OpId) -> Option<(FloorId, i64, OpId)> {
        let (access, floor) = (self.access(op)?, self.of[op.0 as usize]?);
        let changes = self.changes.get(&access.key)?;
        let made = changes.partition_point(|&(rev, ..)| rev <= self.all[floor.0].rev);
        let own = usize::from(self.reported_rev(op).is_some());
        let &(rev, value, reporter) = changes[..made - own].last()?;
        // The floor may still be below the revision of the write that was found. A change older than that write cannot
        // have overwritten it, so it does not count.
        let found_at = access
            .source
            .and_then(|source| Some(self.reported_rev(source)?.0));
        (value != access.found.as_ref()? && found_at < Some(rev)).then_some((floor, rev, reporter))
    }

    fn raise(&mut self, op: OpId, rev: i64, reason: Reason) -> Result<(), Clash> {
        let floor = Floor { op, rev, reason };
        if self.reported_rev(op).is_some_and(|(own, _)| own <= rev) {
            return Err(Clash::Late(floor));
        }
        if Some(rev) <= self.rev(self.of[op.0 as usize]) {
            return Ok(());
        }
        self.put(floor);
        Ok(())
    }

    /// Enables rule 4. Returns whether it applies to any write.
    fn apply_watches(&mut self) -> bool {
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

    /// The floor of an unreported write, and the furthest-reaching watch that covers that floor.
    fn silent_watch(&self, op: OpId) -> Option<(FloorId, Span)> {
        let floor = self.of[op.0 as usize].filter(|_| self.reported_rev(op).is_none())?;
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

/// Explanations.
impl Floors<'_> {
    fn explain(&self, clash: Clash) -> (AnomalyKind, Finding) {
        let (mut kind, last, rev, reporter, but) = match clash {
            Clash::Baseless(op) => return (AnomalyKind::GarbageRead, self.baseless(op)),
            Clash::Late(floor) => {
                let (rev, reporter) = self
                    .reported_rev(floor.op)
                    .expect("only a told revision can be reached");
                (
                    AnomalyKind::RevisionOrder,
                    floor,
                    rev,
                    reporter,
                    "it took effect at",
                )
            }
            Clash::Stale { floor, rev, reporter } => {
                let but = "what it found had been replaced by";
                (AnomalyKind::StaleRead, self.all[floor.0], rev, reporter, but)
            }
            Clash::Back { floor, reporter } => {
                let but = "it found the older value from";
                (AnomalyKind::StaleRead, floor, floor.rev, reporter, but)
            }
        };
        let access = self.access(last.op).expect("rules are applied to accesses");
        let chain = self.chain(last, rev);
        let mut named = vec![reporter];
        for floor in &chain {
            named.extend(self.witnesses(floor.op));
            match floor.reason {
                Reason::Reported(by) | Reason::Outlasted(_, by) => named.push(by),
                Reason::Unwatched(_, span) => {
                    named.push(span.by);
                    kind = AnomalyKind::WatchGap;
                }
                Reason::After(_) | Reason::Found(_) => {}
            }
        }
        if matches!(clash, Clash::Stale { .. }) {
            named.extend(
                access
                    .source
                    .and_then(|source| Some(self.reported_rev(source)?.1)),
            );
        }
        let steps: Vec<String> = chain.iter().map(|&floor| self.step(floor)).collect();
        let sentence = format!(
            "{}; but {but} revision {rev}{}",
            steps.join("; "),
            attribution(last.op, reporter)
        );
        named.cold_sort();
        named.dedup();
        (kind, Finding::new(Some(access.key.clone()), sentence, named))
    }

    fn baseless(&self, op: OpId) -> Finding {
        let (operation, named) = (self.case.history.operation(op), self.witnesses(op));
        let (key, shows) = (operation.key().unwrap_or_default(), named[named.len() - 1]);
        let sentence = format!(
            "T{shows} shows that T{op} (cas {} of key {key}) took effect, but what that expected was never written",
            operation.input()
        );
        Finding::new(Some(key), sentence, named)
    }

    /// An operation, and those that show that it took effect.
    fn witnesses(&self, op: OpId) -> Vec<OpId> {
        let next = |&op: &OpId| {
            let reporter = self
                .reported_rev(op)
                .map(|(_, reporter)| reporter)
                .filter(|&reporter| reporter != op);
            reporter.or(self.access(op)?.shown_by)
        };
        std::iter::successors(Some(op), next).collect()
    }

    /// The chain of floors that leads to `floor`. A step by rule 4 is omitted if the floor had already reached `needed`
    /// without it.
    fn chain(&self, mut floor: Floor, mut needed: i64) -> Vec<Floor> {
        let mut chain = Vec::new();
        loop {
            chain.push(floor);
            let below = match floor.reason {
                Reason::Reported(_) => break,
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
            return format!("T{op} reported changes up to revision {rev}");
        };
        let operation = self.case.history.operation(op);
        let who = match found.as_ref().filter(|_| !writes) {
            Some(value) => format!("T{op} (read {value} of key {key})"),
            None => format!("T{op} ({} {} of key {key})", operation.f(), operation.input()),
        };
        match reason {
            Reason::Reported(reporter) => {
                format!("{who} took effect at revision {rev}{}", attribution(op, reporter))
            }
            Reason::After(below) => format!("{who} began after T{} had completed", self.all[below.0].op),
            Reason::Found(below) => format!("{who} found what T{} wrote", self.all[below.0].op),
            Reason::Outlasted(_, reporter) => {
                format!(
                    "so {who} came after the change of that key at revision {rev}, which T{reporter} reports"
                )
            }
            Reason::Unwatched(_, Span { from, until, by }) => format!(
                "T{by} watched from revision {from} up to {until} and did not report T{op}, which must then be \
                 later"
            ),
        }
    }
}

fn attribution(op: OpId, reporter: OpId) -> String {
    match op == reporter {
        true => String::new(),
        false => format!(", as T{reporter} reports"),
    }
}
