//! Pairs events into operations and rejects malformed histories.

pub(super) mod irregular;

use rustc_hash::FxHashMap;

use super::operation::{Margin, NEVER, NO_INDEX, OpId, Outcome, Record};
use super::pool::Word;
use super::repeats::{Forbidden, Late, forbidden, late_input, recover_request};
use super::{
    Event, EventKind, Flaw, Form, Header, History, HistoryError, Name, Nanos, Place, Process, ProcessId,
    TimeScale, Value,
};
use irregular::{Irregular, request_of};

/// An event whose values are already in the builder's pool.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RawEvent<'a> {
    pub(crate) line: u64,
    pub(crate) index: Option<u64>,
    pub(crate) time: Nanos,
    pub(crate) process: ProcessId,
    pub(crate) kind: EventKind,
    pub(crate) f: &'a str,
    pub(crate) key: Word,
    pub(crate) value: Word,
    pub(crate) error: Option<&'a str>,
    pub(crate) current: Word,
    pub(crate) rev: Option<i64>,
    pub(crate) node: Option<&'a str>,
    pub(crate) intended: Option<Nanos>,
}

/// Builds a history from its events, which must be pushed in order.
#[derive(Debug, Default)]
pub(crate) struct Builder {
    pub(crate) history: History,
    pub(crate) irregular: Irregular,
    /// The most bytes that [`Builder::check_memory`] allows.
    pub(crate) memory_limit: u64,
    /// The approximate number of bytes in use that [`Builder::bytes`] does not count.
    pub(crate) unpooled: usize,
    open: OpenOperations,
    /// The position of each node in the history's list.
    nodes: FxHashMap<String, usize>,
    /// For each function: what its `ok` must not report under the header's model, if the function is a write.
    forbidden: Vec<Option<Forbidden>>,
    /// For each function: the part of its request that may appear only in the completion.
    late_inputs: Vec<Late>,
    /// The last operation that each process completed among the first `indexed` events of the current instant (the
    /// events that share the latest timestamp). It is filled lazily, because most instants have one event.
    completed_now: FxHashMap<ProcessId, OpId>,
    indexed: usize,
    last_index: Option<u64>,
    last_time: Nanos,
    /// The events of the current instant. They are sorted, invocations first, when the instant ends.
    instant: Vec<(OpId, Side)>,
    /// The time of the latest instant that has ended.
    over_until: Option<Nanos>,
    /// The number of entries of `same_instant` that belong to earlier instants.
    earlier_ties: usize,
    next_place: u32,
    /// The operation that was invoked or completed last.
    last: Option<OpId>,
    /// The events of ended instants in their final order, as (operation, is completion). `None` unless
    /// [`Builder::note_order`] was called.
    passed: Option<Vec<(OpId, bool)>>,
    /// The approximate size of error strings and unrecognized fields, in bytes.
    pub(super) words: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    Invocation,
    Completion,
}

/// The approximate size of a JSON value in bytes.
fn weight(value: &serde_json::Value) -> usize {
    let more = match value {
        serde_json::Value::String(text) => text.len(),
        serde_json::Value::Array(values) => values.iter().map(weight).sum(),
        serde_json::Value::Object(entries) => of_entries(entries),
        _ => 0,
    };
    size_of::<serde_json::Value>() + more
}

fn of_entries(entries: &serde_json::Map<String, serde_json::Value>) -> usize {
    let weights = entries
        .iter()
        .map(|(name, value)| size_of::<String>() + name.len() + weight(value));
    weights.sum()
}

impl Event {
    /// The approximate size of its values, strings and unrecognized fields, in bytes.
    pub(crate) fn heap_bytes(&self) -> usize {
        let values = [Some(&self.value), self.key.as_ref(), self.current.as_ref()];
        let texts = [Some(&*self.f), self.error.as_deref(), self.node.as_deref()];
        let fields = if self.other.is_empty() {
            0
        } else {
            MAP_NODE + of_entries(&self.other)
        };
        values.into_iter().flatten().map(Value::bytes).sum::<usize>()
            + texts.into_iter().flatten().map(str::len).sum::<usize>()
            + fields
    }
}

impl Builder {
    pub(crate) fn new(header: Header, form: Form, file: Option<String>) -> Builder {
        let history = History {
            header,
            form,
            file,
            scale: matches!(form, Form::Ordeal | Form::Edn).then_some(TimeScale::NANOSECONDS),
            ..History::default()
        };
        Builder {
            history,
            memory_limit: u64::MAX,
            ..Builder::default()
        }
    }

    /// A builder of a history that follows the same conventions as `other`.
    pub(super) fn like(other: &History) -> Builder {
        let mut builder = Builder::new(other.header.clone(), other.form, other.file.clone());
        builder.history = History {
            merged_form: other.merged_form,
            rules: other.rules,
            layout: other.layout,
            guesses_init: other.guesses_init,
            lacks_sessions: other.lacks_sessions.clone(),
            scale: other.scale,
            split: other.split,
            ..builder.history
        };
        builder
    }

    /// Starts recording the final order of events, for [`Builder::passed`].
    pub(crate) fn note_order(&mut self) {
        self.passed = Some(Vec::new());
    }

    /// Replaces the contents of `into` with the events ordered since the last call. Indeterminate completions are
    /// not included.
    pub(crate) fn passed(&mut self, into: &mut Vec<(OpId, bool)>) {
        into.clear();
        if let Some(passed) = &mut self.passed {
            std::mem::swap(passed, into);
        }
    }

    /// The operation that was invoked or completed last.
    pub(crate) fn last_operation(&self) -> Option<OpId> {
        self.last
    }

    /// The time of the latest instant that has ended. No more events can have that time.
    pub(crate) fn over_until(&self) -> Option<Nanos> {
        self.over_until
    }

    /// The operations that have not completed yet.
    pub(crate) fn open(&self) -> impl Iterator<Item = OpId> {
        self.open.all()
    }

    /// Whether the history so far is a prefix of the final history. It may not be if the current instant has a
    /// completion, because a later invocation with the same time would be ordered before it.
    pub(crate) fn is_beginning(&self) -> bool {
        matches!(self.instant[..], [] | [(_, Side::Invocation)])
    }

    /// The operations that are open or have an event in the current instant.
    pub(super) fn in_work(&self) -> Vec<OpId> {
        let mut all: Vec<OpId> = self.open.all().collect();
        all.extend(self.instant.iter().map(|&(id, _)| id));
        all
    }

    /// Applies new operation ids. `ids` maps each old id to the new one, or to `NEVER` if the operation was
    /// dropped.
    pub(super) fn renumber(&mut self, ids: &[u32]) {
        let renew = |id: &mut OpId| id.0 = ids[id.0 as usize];
        self.open.renumber(ids);
        self.completed_now.values_mut().for_each(renew);
        self.instant.iter_mut().for_each(|(id, _)| renew(id));
        let is_kept = |id: OpId| ids[id.0 as usize] != NEVER;
        let mut at = 0;
        let earlier = self.earlier_ties;
        self.history.same_instant.retain(|&(later, before)| {
            let kept = is_kept(later) && is_kept(before);
            at += 1;
            self.earlier_ties -= usize::from(!kept && at <= earlier);
            kept
        });
        for (later, before) in &mut self.history.same_instant {
            renew(later);
            renew(before);
        }
        self.last = self
            .last
            .filter(|&id| is_kept(id))
            .map(|id| OpId(ids[id.0 as usize]));
    }

    /// Adds an event of any process.
    pub(crate) fn push_event(&mut self, event: Event, line: u64) -> Result<(), HistoryError> {
        match event.process {
            Process::Nemesis => self.push_nemesis(event, line),
            Process::Client(process) => {
                let key = self.history.pool.add_key(event.key);
                let raw = RawEvent {
                    line,
                    index: Some(event.index),
                    time: event.time,
                    process,
                    kind: event.kind,
                    f: &event.f,
                    key,
                    value: self.history.pool.add_for(&event.f, event.value),
                    error: event.error.as_deref(),
                    current: event
                        .current
                        .map_or(Word::ABSENT, |current| self.history.pool.add(current)),
                    rev: event.rev,
                    node: event.node.as_deref(),
                    intended: event.intended,
                };
                let index = self.push(raw)?;
                self.keep_other(index, event.other);
                Ok(())
            }
        }
    }

    /// Adds a nemesis event. Its index must be greater than that of the previous event.
    pub(crate) fn push_nemesis(&mut self, mut event: Event, line: u64) -> Result<(), HistoryError> {
        event.index = self.order(Some(event.index), event.time, line)?;
        self.unpooled += event.heap_bytes();
        self.history.nemesis.push(event);
        Ok(())
    }

    /// Adds an event of a client and returns its index.
    #[inline(always)]
    pub(crate) fn push(&mut self, event: RawEvent<'_>) -> Result<u64, HistoryError> {
        let index = self.order(event.index, event.time, event.line)?;
        let outcome = match event.kind {
            EventKind::Invoke => return self.invoke(event, index).map(|()| index),
            EventKind::Ok => Outcome::Ok,
            EventKind::Fail => Outcome::Fail,
            EventKind::Info => Outcome::Info,
        };
        self.complete(event, index, outcome)?;
        Ok(index)
    }

    /// Keeps the fields of an event that no verdict needs.
    pub(crate) fn keep_other(&mut self, index: u64, other: serde_json::Map<String, serde_json::Value>) {
        if !other.is_empty() {
            self.words += of_entries(&other);
            self.unpooled += MAP_NODE;
            self.history.other.insert(index, other);
        }
    }

    /// Finishes the history. Operations that are still open are indeterminate.
    pub(crate) fn finish(mut self) -> Result<History, HistoryError> {
        self.end_instant();
        self.irregular.resolve(self.history)
    }

    /// Stops reading at this line if the history has outgrown the memory limit.
    pub(crate) fn check_memory(&self, line: u64) -> Result<(), HistoryError> {
        match self.bytes() + self.unpooled as u64 > self.memory_limit {
            true => Err(self.malformed(line, Flaw::MemoryLimit(self.memory_limit))),
            false => Ok(()),
        }
    }

    /// The index of the next event, if the history has none of its own.
    pub(crate) fn next_index(&self) -> u64 {
        self.last_index.map_or(0, |last| last + 1)
    }

    #[inline(always)]
    fn order(&mut self, index: Option<u64>, time: Nanos, line: u64) -> Result<u64, HistoryError> {
        let index = index.unwrap_or_else(|| self.next_index());
        if let Some(before) = self.last_index
            && before >= index
        {
            let flaw = if before == index {
                Flaw::IndexTwice(index)
            } else {
                Flaw::IndexBackwards { before, now: index }
            };
            return Err(self.malformed(line, flaw));
        }
        let is_first = self.last_index.replace(index).is_none();
        if self.history.form == Form::Ordeal && time != self.last_time {
            if time < self.last_time {
                self.went_back(time, line)?;
            }
            self.end_instant();
            self.over_until = (!is_first).then_some(self.last_time);
            self.last_time = time;
        }
        Ok(index)
    }

    #[cold]
    fn went_back(&mut self, time: Nanos, line: u64) -> Result<(), HistoryError> {
        if self.irregular.order.is_none() {
            let (before, now) = (self.last_time.0, time.0);
            return Err(self.malformed(line, Flaw::TimeBackwards { before, now }));
        }
        self.irregular.backwards.get_or_insert(line);
        Ok(())
    }

    /// Treats a completion without an invocation as a whole operation, if the history allows that.
    #[cold]
    #[inline(never)]
    fn complete_uninvoked(
        &mut self,
        event: RawEvent<'_>,
        index: u64,
        outcome: Outcome,
    ) -> Result<(), HistoryError> {
        if !self.irregular.takes_uninvoked(self.history.len()) {
            let (process, f, kind) = (event.process.0, event.f.to_owned(), event.kind.as_str());
            return Err(self.malformed(event.line, Flaw::CompletionWithoutInvocation { process, f, kind }));
        }
        let invocation = RawEvent {
            value: request_of(&mut self.history.pool, event.f, event.value),
            rev: None,
            ..event
        };
        self.invoke(invocation, index)?;
        self.complete(event, index, outcome)
    }

    #[inline(always)]
    fn invoke(&mut self, event: RawEvent<'_>, index: u64) -> Result<(), HistoryError> {
        let id = OpId(u32::try_from(self.history.records.len()).expect("places are counted below"));
        if let Some(open) = self.open.get(event.process) {
            let record = &self.history.records[open.0 as usize];
            let flaw = Flaw::TwoOpenInvocations {
                process: event.process.0,
                f: event.f.to_owned(),
                open_f: self.history.functions[usize::from(record.f)].to_string(),
                open_line: self.history.operation(open).line(),
            };
            return Err(self.malformed(event.line, flaw));
        }
        if !self.instant.is_empty()
            && let Some(before) = self.completed_now(event.process)
        {
            self.history.same_instant.push((id, before));
        }
        let margin = Margin {
            process: event.process,
            invoked_at: event.time,
            completed_at: event.time,
            invoked_index: index,
            completed_index: NO_INDEX,
            line: u32::try_from(event.line).unwrap_or(u32::MAX),
            error: NEVER,
            labels: NEVER,
            node: self.node(event.node, event.line)?,
        };
        let record = Record {
            input: event.value,
            output: Word::NIL,
            invoked: NEVER,
            completed: NEVER,
            details: NEVER,
            f: self.function(event.f, event.line)?,
            outcome: Outcome::Info,
            answered: false,
            mismatched: false,
        };
        self.history.records.push(record);
        self.history.keys.push(event.key);
        self.history.margins.push(margin);
        if event.rev.is_some() || event.intended.is_some() {
            let details = self.history.details_mut(id);
            details.asked_rev = event.rev;
            details.intended = event.intended;
        }
        self.open.put(event.process, id);
        self.last = Some(id);
        self.put(id, Side::Invocation, event.line)
    }

    /// The last operation that a process completed in the current instant, if any.
    fn completed_now(&mut self, process: ProcessId) -> Option<OpId> {
        for &(id, side) in &self.instant[self.indexed..] {
            if side == Side::Completion {
                self.completed_now
                    .insert(self.history.margins[id.0 as usize].process, id);
            }
        }
        self.indexed = self.instant.len();
        self.completed_now.get(&process).copied()
    }

    #[inline(always)]
    fn complete(&mut self, event: RawEvent<'_>, index: u64, outcome: Outcome) -> Result<(), HistoryError> {
        let Some(id) = self.open.take(event.process) else {
            return self.complete_uninvoked(event, index, outcome);
        };
        self.last = Some(id);
        self.same_as_invoked(&event, id)?;
        let record = &self.history.records[id.0 as usize];
        if outcome == Outcome::Ok
            && let Some(forbidden) = self.forbidden[usize::from(record.f)]
            && forbidden.is_done(&self.history.pool, record.input, event.value)
        {
            return Err(self.malformed(event.line, self.history.other_value(id, event.value)));
        }
        let node = self.node(event.node, event.line)?;
        let error = self.error(event.error, event.line)?;
        let record = &mut self.history.records[id.0 as usize];
        if outcome != Outcome::Fail && event.value != Word::NIL {
            let recovered = match self.late_inputs[usize::from(record.f)] {
                Late::Never => None,
                Late::Value => (record.input == Word::NIL).then_some(event.value),
                Late::Steps => recover_request(&mut self.history.pool, record.input, event.value),
            };
            record.input = recovered.unwrap_or(record.input);
        }
        record.output = event.value;
        record.outcome = outcome;
        record.answered = true;
        record.mismatched = event.error == Some("mismatch");
        let margin = &mut self.history.margins[id.0 as usize];
        margin.completed_at = event.time;
        margin.completed_index = index;
        margin.error = error;
        if node != u16::MAX {
            margin.node = node;
        }
        if event.rev.is_some() || event.current != Word::ABSENT {
            let details = self.history.details_mut(id);
            details.reported_rev = event.rev;
            details.current = event.current;
        }
        if outcome != Outcome::Info {
            self.put(id, Side::Completion, event.line)?;
        }
        Ok(())
    }

    /// Checks that a completion has the function and key of its invocation. The key may be omitted.
    #[inline(always)]
    fn same_as_invoked(&self, event: &RawEvent<'_>, id: OpId) -> Result<(), HistoryError> {
        let record = &self.history.records[id.0 as usize];
        let key = self.history.keys[id.0 as usize];
        let invoked: &str = &self.history.functions[usize::from(record.f)];
        if !same(invoked, event.f) {
            let flaw = self
                .history
                .operation(id)
                .completes_another("function", event.f, invoked);
            return Err(self.malformed(event.line, flaw));
        }
        if event.key != Word::ABSENT && event.key != key {
            let (operation, found) = (self.history.operation(id), self.history.pool.value(event.key));
            let invoked = operation.key().map_or("(none)".to_owned(), |key| key.to_string());
            let flaw = operation.completes_another("key", found, invoked);
            return Err(self.malformed(event.line, flaw));
        }
        Ok(())
    }

    #[inline(always)]
    fn put(&mut self, id: OpId, side: Side, line: u64) -> Result<(), HistoryError> {
        if self.next_place >= NEVER - 1 {
            return Err(self.malformed(
                line,
                Flaw::TooMuch("more than four billion events; split the history"),
            ));
        }
        match side {
            Side::Invocation => self.history.records[id.0 as usize].invoked = self.next_place,
            Side::Completion => self.history.records[id.0 as usize].completed = self.next_place,
        }
        self.next_place += 1;
        if self.history.form == Form::Ordeal {
            self.instant.push((id, side));
        }
        Ok(())
    }

    /// Ends the current instant: no more events will have this time.
    #[inline(always)]
    pub(crate) fn end_instant(&mut self) {
        if self.instant.len() > 1 {
            self.sort_instant();
        }
        if let Some(passed) = &mut self.passed {
            let order = self.instant.iter();
            passed.extend(order.map(|&(id, side)| (id, side == Side::Completion)));
        }
        self.earlier_ties = self.history.same_instant.len();
        self.instant.clear();
    }

    /// Orders the events of one instant: invocations precede completions, except that each process keeps its own
    /// order.
    ///
    /// A *tie* is a process that completes `a` and invokes `b` in the same instant. A single tie can be ordered
    /// exactly: the other invocations, the completion of `a`, the invocation of `b`, the other completions. This
    /// covers nearly all cases. Several ties in one instant have no exact order, and stay in `same_instant`.
    fn sort_instant(&mut self) {
        let ties = &self.history.same_instant[self.earlier_ties..];
        let tie = if let &[tie] = ties { Some(tie) } else { None };
        if tie.is_some() {
            self.history.same_instant.pop();
        }
        let turn = |&(id, side): &(OpId, Side)| match (side, tie) {
            (Side::Completion, Some((_, before))) if id == before => 1,
            (Side::Invocation, Some((later, _))) if id == later => 2,
            (Side::Invocation, _) => 0,
            (Side::Completion, _) => 3,
        };
        self.instant.sort_by_key(turn);
        let count = u32::try_from(self.instant.len()).expect("places are counted above");
        for (&(id, side), place) in self.instant.iter().zip(self.next_place - count..) {
            let record = &mut self.history.records[id.0 as usize];
            match side {
                Side::Invocation => record.invoked = place,
                Side::Completion => record.completed = place,
            }
        }
        self.indexed = 0;
        self.completed_now.clear();
    }

    #[inline(always)]
    fn function(&mut self, f: &str, line: u64) -> Result<u8, HistoryError> {
        let known = self.history.functions.iter().position(|known| same(known, f));
        let at = known.unwrap_or(self.history.functions.len());
        if known.is_none() {
            let model = self.history.header.model.as_deref();
            self.forbidden.push(model.and_then(|model| forbidden(model, f)));
            let is_own = self.history.header.names_program();
            self.late_inputs.push(if is_own {
                Late::Never
            } else {
                late_input(self.history.form, f)
            });
            self.unpooled += f.len();
            self.history.functions.push(Name::from(f.to_owned()));
        }
        u8::try_from(at).map_err(|_| self.malformed(line, Flaw::TooMuch("more than 256 different functions")))
    }

    #[inline(always)]
    fn node(&mut self, node: Option<&str>, line: u64) -> Result<u16, HistoryError> {
        let Some(node) = node else { return Ok(u16::MAX) };
        let known = match self.history.nodes.len() {
            ..=FEW_NODES => self.history.nodes.iter().position(|known| same(known, node)),
            _ => self.nodes.get(node).copied(),
        };
        let at = known.unwrap_or(self.history.nodes.len());
        if at >= usize::from(u16::MAX) {
            return Err(self.malformed(line, Flaw::TooMuch("more than 65,534 different nodes")));
        }
        if known.is_none() {
            self.unpooled += 2 * node.len();
            self.nodes.insert(node.to_owned(), at);
            self.history.nodes.push(node.to_owned());
        }
        Ok(at as u16)
    }

    #[inline(always)]
    fn error(&mut self, error: Option<&str>, line: u64) -> Result<u32, HistoryError> {
        let Some(error) = error else { return Ok(NEVER) };
        // Errors are few and come in runs, so deduplicate only against recent ones.
        let recent = self.history.errors.len().saturating_sub(RECENT_ERRORS);
        let known = self.history.errors[recent..]
            .iter()
            .position(|known| known == error);
        let at = known.map_or(self.history.errors.len(), |at| recent + at);
        if known.is_none() {
            self.words += error.len();
            self.history.errors.push(error.to_owned());
        }
        u32::try_from(at).map_err(|_| self.malformed(line, Flaw::TooMuch("too many different errors")))
    }

    #[cold]
    pub(crate) fn malformed(&self, line: u64, flaw: Flaw) -> HistoryError {
        HistoryError::Malformed {
            place: Place {
                file: self.history.file.clone(),
                line,
                column: None,
            },
            flaw: self.irregular.with_name(flaw),
        }
    }
}

/// Whether two names are equal. Most have two to four bytes, where a call to `memcmp` would dominate the cost.
#[inline(always)]
fn same(one: &str, other: &str) -> bool {
    let (one, other) = (one.as_bytes(), other.as_bytes());
    let ends = |name: &[u8]| (name.first_chunk::<2>().copied(), name.last_chunk::<2>().copied());
    one.len() == other.len()
        && if matches!(one.len(), 2..=4) {
            ends(one) == ends(other)
        } else {
            one == other
        }
}

/// The approximate overhead of a non-empty map, in bytes.
const MAP_NODE: usize = 640;
/// Up to this many nodes, a linear search is faster than hashing.
const FEW_NODES: usize = 16;
/// The number of recent error strings searched for a duplicate.
const RECENT_ERRORS: usize = 32;

/// Which operation each process has open.
#[derive(Debug, Default)]
struct OpenOperations {
    small: Vec<u32>,
    large: FxHashMap<u64, u32>,
}

/// Process ids below this are looked up in a table.
const SMALL_PROCESS: u64 = 1 << 16;

impl OpenOperations {
    #[inline(always)]
    fn get(&self, process: ProcessId) -> Option<OpId> {
        let found = if process.0 < SMALL_PROCESS {
            self.small
                .get(process.0 as usize)
                .copied()
                .filter(|&id| id != NEVER)
        } else {
            self.large.get(&process.0).copied()
        };
        found.map(OpId)
    }

    #[inline(always)]
    fn put(&mut self, process: ProcessId, id: OpId) {
        if process.0 < SMALL_PROCESS {
            let at = process.0 as usize;
            if at >= self.small.len() {
                self.small.resize(at + 1, NEVER);
            }
            self.small[at] = id.0;
        } else {
            self.large.insert(process.0, id.0);
        }
    }

    fn all(&self) -> impl Iterator<Item = OpId> {
        let small = self.small.iter().copied().filter(|&id| id != NEVER);
        small.chain(self.large.values().copied()).map(OpId)
    }

    fn renumber(&mut self, ids: &[u32]) {
        let open = self.small.iter_mut().filter(|id| **id != NEVER);
        for id in open.chain(self.large.values_mut()) {
            *id = ids[*id as usize];
        }
    }

    #[inline(always)]
    fn take(&mut self, process: ProcessId) -> Option<OpId> {
        let found = self.get(process)?;
        if process.0 < SMALL_PROCESS {
            self.small[process.0 as usize] = NEVER;
        } else {
            self.large.remove(&process.0);
        }
        Some(found)
    }
}
