//! Replays a linearization through the model. It shares only the model with the search.

use std::cell::{Cell, OnceCell};

use rustc_hash::{FxHashMap, FxHashSet};
use thiserror::Error;

use crate::history::{History, Moments, NEVER, OpId, Operation, Outcome, ProcessId, Value, Word};
use crate::model::{Contents, Domain, Model, Observed, Role, Stepped, dequeue, returned};

/// Why an order is not a linearization.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum ReplayError {
    /// The order has an operation twice, or one that does not belong into it.
    #[error("operation {} appears twice or does not belong in this order", .0.0)]
    OutOfPlace(OpId),
    /// The order leaves out an operation that completed.
    #[error("operation {} completed but is missing from the order", .0.0)]
    Missing(OpId),
    /// The order puts an operation before one that had completed when it was invoked.
    #[error("operation {} comes before operation {}, which had completed when it was invoked", .0.0, .1.0)]
    OutOfTime(OpId, OpId),
    /// The model does not allow the operation's result at that position.
    #[error("operation {} cannot return its result at that position", .0.0)]
    Impossible(OpId),
}

/// Replays an order of the operations of a subhistory through the model. A drain appears once for each of its steps.
pub(crate) fn replay<D: Domain>(
    domain: &D,
    moments: &Moments<'_>,
    order: &[OpId],
) -> Result<(), ReplayError> {
    let evaluated = if let Some(mut words) = domain.words(moments.history()) {
        retrace(domain, moments, order, |operation, complete, _| {
            Ok(words.step(operation, complete))
        })?
    } else if let Some(collection) = domain.collection() {
        let mut contents = Contents::new(collection, &domain.init_value(), moments);
        retrace(domain, moments, order, |operation, complete, nth| {
            Ok(contents.step(operation, complete, nth))
        })?
    } else {
        Evaluated::NotAll
    };
    match evaluated {
        Evaluated::All => Ok(()),
        Evaluated::NotAll => replay_on_values(domain, moments, order),
    }
}

/// Like [`replay`], but uses only the model, without the fast path on interned words.
pub(crate) fn replay_on_values<D: Domain>(
    domain: &D,
    moments: &Moments<'_>,
    order: &[OpId],
) -> Result<(), ReplayError> {
    let mut state = domain.rules().init();
    let step = |operation: Operation<'_>, complete: bool, nth: usize| {
        let call = match (is_drain(domain, operation.f()), operation.outcome()) {
            (true, Outcome::Ok) if complete => Some(dequeue(Some(
                returned(operation).get(nth).cloned().unwrap_or(Value::Nil),
            ))),
            (true, Outcome::Ok | Outcome::Info) => Some(dequeue(None)),
            _ => domain.call(operation, complete).ok().flatten(),
        };
        let call = call.ok_or(ReplayError::OutOfPlace(operation.id()))?;
        let next = domain.rules().step(&state, &call);
        state = next.ok_or(ReplayError::Impossible(operation.id()))?;
        Ok(Stepped::On)
    };
    retrace(domain, moments, order, step).map(|_| ())
}

fn is_drain<D: Domain>(domain: &D, f: &str) -> bool {
    domain.collection().is_some() && Role::named(f) == Role::Drain
}

/// Whether the fast path could evaluate every step.
enum Evaluated {
    All,
    NotAll,
}

/// Checks the order against real time. `step` gets each operation, whether its completion counts, and how often it
/// has appeared before.
fn retrace<D: Domain>(
    domain: &D,
    moments: &Moments<'_>,
    order: &[OpId],
    step: impl FnMut(Operation<'_>, bool, usize) -> Result<Stepped, ReplayError>,
) -> Result<Evaluated, ReplayError> {
    let mut left = Left::of(moments);
    let evaluated = trace(domain, moments, order, step, &mut left);
    left.forget(moments);
    evaluated
}

/// The operations not yet replayed, as a bit set indexed by ID in the whole history. A key's IDs are few and
/// far apart, and searching its own list for each would dominate the replay time.
struct Left(Vec<u64>);

thread_local! {
    /// A reusable bit set, all zero between uses.
    static MARKS: Cell<Vec<u64>> = const { Cell::new(Vec::new()) };
}

impl Left {
    /// Marks every invoked operation.
    fn of(moments: &Moments<'_>) -> Left {
        let mut left = Left(MARKS.take());
        let words = moments.history().len().div_ceil(64);
        if left.0.len() < words {
            left.0.resize(words, 0);
        }
        for op in moments.invoked() {
            left.0[op.0 as usize / 64] |= 1 << (op.0 % 64);
        }
        left
    }

    fn has(&self, op: OpId) -> bool {
        let word = self.0.get(op.0 as usize / 64);
        word.is_some_and(|word| word >> (op.0 % 64) & 1 == 1)
    }

    /// Removes an operation that is in the set.
    fn take(&mut self, op: OpId) {
        self.0[op.0 as usize / 64] &= !(1 << (op.0 % 64));
    }

    /// Clears the bit set and returns it for reuse.
    fn forget(mut self, moments: &Moments<'_>) {
        for op in moments.invoked() {
            self.0[op.0 as usize / 64] = 0;
        }
        MARKS.set(self.0);
    }
}

fn trace<D: Domain>(
    domain: &D,
    moments: &Moments<'_>,
    order: &[OpId],
    mut step: impl FnMut(Operation<'_>, bool, usize) -> Result<Stepped, ReplayError>,
    left: &mut Left,
) -> Result<Evaluated, ReplayError> {
    let ties = moments.has_ties();
    // Built only if operations are tied at one timestamp.
    let members: OnceCell<FxHashSet<OpId>> = OnceCell::new();
    let drain = moments
        .history()
        .functions
        .iter()
        .position(|f| is_drain(domain, f));
    let mut drained: FxHashMap<OpId, usize> = FxHashMap::default();
    // The operation with the latest invocation so far. No later one in the order may have completed before
    // that.
    let mut latest: Option<Operation<'_>> = None;
    for &op in order {
        if !left.has(op) {
            return Err(ReplayError::OutOfPlace(op));
        }
        let operation = moments.operation(op);
        let (complete, mut nth) = (moments.has_completed(operation), 0);
        if drain == Some(usize::from(operation.record().f)) {
            nth = *drained.entry(op).and_modify(|nth| *nth += 1).or_default();
            // An indeterminate drain has any number of steps.
            if complete && operation.outcome() == Outcome::Ok && nth == returned(operation).len() {
                left.take(op);
            }
        } else {
            left.take(op);
        }
        if let Some(latest) = latest
            && operation.end() < latest.start()
        {
            return Err(ReplayError::OutOfTime(latest.id(), op));
        }
        if latest.is_none_or(|latest| latest.start() < operation.start()) {
            latest = Some(operation);
        }
        let must = |before| {
            let members = members.get_or_init(|| moments.invoked().collect());
            let counts = members.contains(&before) && must_count(domain, moments, before);
            counts.then(|| left.has(before).then_some(before))
        };
        if ties && let Some(Some(before)) = moments.after(op, must) {
            return Err(ReplayError::OutOfTime(op, before));
        }
        match step(operation, complete, nth)? {
            Stepped::On => {}
            Stepped::Impossible => return Err(ReplayError::Impossible(op)),
            Stepped::Undecided => return Ok(Evaluated::NotAll),
        }
    }
    match moments
        .invoked()
        .find(|&op| left.has(op) && must_count(domain, moments, op))
    {
        Some(op) => Err(ReplayError::Missing(op)),
        None => Ok(Evaluated::All),
    }
}

/// Replays one order of a whole history, checking process order and ignoring real time. An indeterminate
/// operation must follow the earlier operations of its process, but later ones may precede it.
pub(crate) fn replay_processes<D: Domain>(
    history: &History,
    domain: &D,
    order: &[OpId],
) -> Result<(), ReplayError> {
    let call = |op: OpId| {
        let operation = history.operation(op);
        let complete = operation.end() != NEVER;
        domain.call(operation, complete).ok().flatten()
    };
    let mut last: FxHashMap<ProcessId, OpId> = FxHashMap::default();
    let mut states: FxHashMap<Word, <D::Rules as Model>::State> = FxHashMap::default();
    let mut seen = vec![false; history.len()];
    for &op in order {
        let operation = history.operation(op);
        let call = call(op).ok_or(ReplayError::OutOfPlace(op))?;
        if std::mem::replace(&mut seen[op.0 as usize], true) {
            return Err(ReplayError::OutOfPlace(op));
        }
        // IDs increase in process order; `last` is the highest that this process has had so far.
        let last = last.entry(operation.process()).or_insert(op);
        if *last > op && operation.end() != NEVER {
            return Err(ReplayError::OutOfTime(*last, op));
        }
        *last = op.max(*last);
        let state = states
            .entry(operation.key_word())
            .or_insert_with(|| domain.rules().init());
        *state = domain
            .rules()
            .step(state, &call)
            .ok_or(ReplayError::Impossible(op))?;
    }
    let must = |op: &OpId| call(*op).is_some_and(|call| call.result != Observed::Unknown);
    let missing = (0..history.len() as u32)
        .map(OpId)
        .find(|op| !seen[op.0 as usize] && must(op));
    missing.map_or(Ok(()), |op| Err(ReplayError::Missing(op)))
}

/// Whether an operation must have taken effect.
pub(crate) fn must_count<D: Domain>(domain: &D, moments: &Moments<'_>, op: OpId) -> bool {
    let operation = moments.operation(op);
    let record = operation.record();
    let complete = moments.is_complete(op) && record.completed != NEVER;
    if !complete || record.outcome == Outcome::Info {
        return false;
    }
    let call = domain.call(operation, complete).ok().flatten();
    call.is_some_and(|call| call.result != Observed::Unknown)
}
