//! Extracts part of a history without introducing a violation.
//!
//! A part of a valid history stays valid only if the omitted operations may still have taken effect. So an
//! operation that may have changed the state is *weakened* instead of removed: its outcome becomes indeterminate
//! (`info`), meaning that it may take effect at any time after its invocation, or never. Every violation found in
//! the part is a violation of the whole history. A violation that depends on removed or weakened operations is
//! missed.
//!
//! - **End.** Operations invoked after the end are removed. This is sound because no linearization puts them before
//!   an operation that had already completed. Operations still open at the end become indeterminate.
//! - **Start.** Reads that completed before the start are removed, and writes are weakened. A write is removed only
//!   if a later write that replaces the whole value was invoked after it completed, and itself completed before any
//!   kept operation was invoked.
//! - **Keys.** Keys are checked independently, so other keys are removed. This is not allowed for models in which
//!   one operation touches several keys.
//! - **Processes.** Reads by other processes are removed, and their writes are weakened.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use rustc_hash::FxHashMap;
use thiserror::Error;

use crate::convert::Explicit;
use crate::history::is_read;
use crate::history::{
    Event, EventKind, History, HistoryError, NEVER, Nanos, OpId, Operation, Outcome, Process, Value,
};
use crate::model::{CheckError, Function, model_of};
use crate::verdict::{CheckOptions, ModelName};

/// Selects the part of a history to keep. A field that is `None` imposes no restriction.
#[derive(Clone, Debug, Default)]
pub struct Cut {
    /// The start of the time range to keep.
    pub from: Option<Nanos>,
    /// The end of the time range to keep.
    pub to: Option<Nanos>,
    /// The range of event indexes to keep.
    pub indexes: Option<RangeInclusive<u64>>,
    /// The keys to keep.
    pub keys: Option<Vec<Value>>,
    /// The processes to keep.
    pub processes: Option<BTreeSet<u64>>,
}

/// The result of cutting a history.
#[derive(Clone, Debug)]
pub struct Part {
    /// The remaining history, in Ordeal's format.
    pub history: Explicit,
    /// The number of operations kept unchanged.
    pub kept: usize,
    /// The number of operations kept but made indeterminate.
    pub weakened: usize,
    /// The number of operations removed.
    pub removed: usize,
}

/// Why a history could not be cut.
#[derive(Debug, Error)]
pub enum CutError {
    /// The original history cannot be checked.
    #[error(transparent)]
    Check(#[from] CheckError),
    /// The extracted part is malformed, which indicates a bug in this module.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The model does not allow this kind of cut.
    #[error("{0}")]
    Unsound(String),
}

/// What the cut does to an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Kept,
    /// The invocation is kept, and the outcome becomes indeterminate.
    Weakened,
    /// The operation is still open at the end of the part, so it becomes indeterminate.
    Open,
    Removed,
}

/// The `error` field of weakened operations.
const CUT: &str = "cut";

impl Cut {
    /// Cuts a part out of a history.
    ///
    /// # Errors
    /// [`CutError::Unsound`] where the model does not allow such a cut.
    pub fn apply(&self, history: &History, options: &CheckOptions) -> Result<Part, CutError> {
        let model = model_of(history, options)?;
        self.allowed(model)?;
        let Explicit { header, events } = Explicit::of(history, options)?;
        let times: FxHashMap<u64, Nanos> = events.iter().map(|event| (event.index, event.time)).collect();
        let up_to = self.indexes.as_ref().map(|range| *range.end());
        let kept = events
            .iter()
            .filter(|event| up_to.is_some_and(|end| event.index <= end));
        let last_instant = kept.map(|event| event.time).max();
        let span = Span {
            cut: self,
            times: &times,
            last_instant,
        };
        let mut fates: Vec<Fate> = history.operations().map(|op| self.fate(op, &span)).collect();
        remove_replaced(history, model, &mut fates);
        let events = kept_events(history, events, &span, &fates);
        History::from_events(header.clone(), events.clone())?;
        let count = |wanted: &[Fate]| fates.iter().filter(|fate| wanted.contains(fate)).count();
        Ok(Part {
            history: Explicit { header, events },
            kept: count(&[Fate::Kept]),
            weakened: count(&[Fate::Weakened, Fate::Open]),
            removed: count(&[Fate::Removed]),
        })
    }

    fn allowed(&self, model: ModelName) -> Result<(), CutError> {
        if model.needs_whole_history() {
            return Err(CutError::Unsound(format!(
                "a history of model {model} cannot be cut, because a part of a valid one may be invalid"
            )));
        }
        let together = model.is_transactional() || model == ModelName::MultiRegister;
        let refuse = |what: &str| {
            Err(CutError::Unsound(format!(
                "operations of model {model} touch several keys at once: {what}"
            )))
        };
        if together && self.keys.is_some() {
            return refuse("it cannot be cut by key");
        }
        let begins = self.from.is_some() || self.indexes.as_ref().is_some_and(|range| *range.start() > 0);
        if model.is_transactional() && (begins || self.processes.is_some()) {
            return refuse("it can be cut only at its end (--to)");
        }
        Ok(())
    }

    fn fate(&self, operation: Operation<'_>, span: &Span<'_>) -> Fate {
        let invoked = operation.invoked_index();
        let key = operation.key().unwrap_or_default();
        if self.keys.as_ref().is_some_and(|keys| !keys.contains(&key)) || span.is_after(invoked) {
            return Fate::Removed;
        }
        let ends = operation.completed_index();
        let open_at_end = ends.is_none_or(|index| span.is_after(index));
        let others = self.processes.as_ref();
        let ours = others.is_none_or(|processes| processes.contains(&operation.process().0));
        let past = ends.is_some_and(|index| span.is_before(index));
        let open_before = ends.is_none() && span.is_before(invoked);
        if ours && !past && !open_before {
            return if open_at_end && ends.is_some() {
                Fate::Open
            } else {
                Fate::Kept
            };
        }
        if !may_change(operation) {
            Fate::Removed
        } else if open_at_end {
            Fate::Open
        } else {
            Fate::Weakened
        }
    }
}

/// Decides whether an event lies before or after the part.
struct Span<'c> {
    cut: &'c Cut,
    times: &'c FxHashMap<u64, Nanos>,
    /// The time of the last event in the index range. Later events with the same time are kept too, because an
    /// invocation among them may be ordered before a completion that is in the range.
    last_instant: Option<Nanos>,
}

impl Span<'_> {
    fn is_before(&self, index: u64) -> bool {
        let Cut { from, indexes, .. } = self.cut;
        from.is_some_and(|from| self.times[&index] < from)
            || indexes.as_ref().is_some_and(|range| index < *range.start())
    }

    fn is_after(&self, index: u64) -> bool {
        let Cut { to, indexes, .. } = self.cut;
        let late = to.is_some_and(|to| self.times[&index] > to);
        let beyond = indexes.as_ref().is_some_and(|range| index > *range.end());
        late || beyond && self.last_instant.is_none_or(|last| self.times[&index] > last)
    }
}

/// Whether an operation may have changed the state. Unknown functions are assumed to.
fn may_change(operation: Operation<'_>) -> bool {
    operation.outcome() != Outcome::Fail && !is_read(operation.f())
}

/// Whether an operation certainly replaced the whole value.
fn replaces(operation: Operation<'_>, model: ModelName) -> bool {
    let whole = matches!(
        Function::named(operation.f()),
        Some(Function::Set | Function::Delete)
    );
    model.is_register() && whole && operation.outcome() == Outcome::Ok
}

/// Removes weakened operations that no kept operation can have observed.
///
/// Suppose a write W replaces the whole value and completed before any unchanged operation was invoked. Every
/// linearization puts those operations after W, so they cannot observe anything that completed before W was
/// invoked.
fn remove_replaced(history: &History, model: ModelName, fates: &mut [Fate]) {
    let place = |op: Operation<'_>| op.start();
    let mut horizons: FxHashMap<Option<Value>, u32> = FxHashMap::default();
    for operation in history.operations() {
        if fates[operation.id().0 as usize] == Fate::Kept && operation.end() != NEVER {
            let horizon = horizons.entry(operation.key()).or_insert(u32::MAX);
            *horizon = (*horizon).min(place(operation));
        }
    }
    let horizon = |key: &Option<Value>| horizons.get(key).copied().unwrap_or(u32::MAX);
    let mut replaced: FxHashMap<Option<Value>, u32> = FxHashMap::default();
    for operation in history.operations().filter(|op| replaces(*op, model)) {
        let key = operation.key();
        let weakened = fates[operation.id().0 as usize] == Fate::Weakened;
        if weakened && operation.end() < horizon(&key) {
            let latest = replaced.entry(key).or_insert(0);
            *latest = (*latest).max(place(operation));
        }
    }
    for operation in history.operations() {
        let fate = &mut fates[operation.id().0 as usize];
        let by = replaced.get(&operation.key());
        if *fate == Fate::Weakened && by.is_some_and(|&by| operation.end() < by) {
            *fate = Fate::Removed;
        }
    }
}

/// The events of the remaining operations. Weakened and open ones get `info` completions.
fn kept_events(history: &History, events: Vec<Event>, span: &Span<'_>, fates: &[Fate]) -> Vec<Event> {
    let mut of: FxHashMap<u64, OpId> = FxHashMap::default();
    for operation in history.operations() {
        of.insert(operation.invoked_index(), operation.id());
        of.extend(operation.completed_index().map(|index| (index, operation.id())));
    }
    let mut kept: Vec<Event> = Vec::new();
    let mut ends: Vec<Event> = Vec::new();
    for mut event in events {
        if event.process == Process::Nemesis {
            if !span.is_after(event.index) && !span.is_before(event.index) {
                kept.push(event);
            }
            continue;
        }
        let op = of[&event.index];
        let fate = fates[op.0 as usize];
        let begins = event.kind == EventKind::Invoke;
        if fate == Fate::Removed {
            continue;
        }
        if fate != Fate::Kept && !begins {
            event.kind = EventKind::Info;
            event.error = Some(CUT.to_owned());
            event.value = history.operation(op).input();
            (event.current, event.rev) = (None, None);
        }
        if fate != Fate::Kept && begins {
            event.value = history.operation(op).input();
        }
        if fate == Fate::Open && !begins {
            ends.push(event);
            continue;
        }
        kept.push(event);
    }
    // Completions beyond the end of the part are appended last, with the time of its last event.
    let last = kept
        .last()
        .map_or((0, Nanos(0)), |event| (event.index, event.time));
    for (at, mut event) in ends.into_iter().enumerate() {
        (event.index, event.time) = (last.0 + 1 + at as u64, last.1);
        kept.push(event);
    }
    kept
}
