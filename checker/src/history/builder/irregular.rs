//! Accepts what other recorders write and Ordeal does not: named processes, no invocations, times out of order.
//!
//! The builder takes such events as they come and counts them here. What they mean depends on the whole history, so
//! [`Irregular::resolve`] decides that at the end, and builds the history again if events must move.

use rustc_hash::FxHashMap;

use super::{Builder, RawEvent};
use crate::history::pool::{Pool, Word, is_scan};
use crate::history::repeats::{recover_request, writes};
use crate::history::{
    Event, EventKind, Flaw, History, HistoryError, Layout, Nanos, OpId, Operation, Outcome, Place, Process,
    ProcessId,
};
use crate::sort::ColdSort;

/// The deviations from Ordeal's format that a builder accepts, and those that it has encountered.
#[derive(Debug, Default)]
pub(crate) struct Irregular {
    /// Whether the history may consist of completions only.
    pub(crate) allows_completions_only: bool,
    /// How to order events if time goes backwards. `None` rejects such histories.
    pub(crate) order: Option<OrderBy>,
    /// The provisional ids of named processes, counting down from `u64::MAX`.
    names: FxHashMap<Box<str>, ProcessId>,
    /// How many completions had no invocation.
    uninvoked: usize,
    /// The lines that only mark a phase of the test: their number, and the first of them.
    markers: Option<(u64, u64)>,
    /// The first line whose time went backwards.
    pub(super) backwards: Option<u64>,
}

/// How to order the events of a file in which time goes backwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OrderBy {
    /// By index, as in Jepsen.
    Index,
    /// By time, as for the concatenated logs of several clients.
    Time,
}

/// An event of the history being rebuilt.
#[derive(Clone, Copy, Debug)]
struct Entry {
    index: u64,
    time: Nanos,
    what: What,
}

#[derive(Clone, Copy, Debug)]
enum What {
    Invocation(OpId),
    Completion(OpId),
    Nemesis(usize),
}

/// The maximum number of process names listed in a note.
const NAMES_SHOWN: usize = 6;

/// Whether a function takes no argument and returns what it saw.
pub(crate) fn reads(f: &str) -> bool {
    matches!(f, "read" | "get" | "r" | "dequeue" | "drain")
}

/// Whether some built-in model has this function.
pub(crate) fn is_client_function(f: &str) -> bool {
    const OTHERS: [&str; 14] = [
        "cas",
        "compare-and-set",
        "delete",
        "del",
        "add",
        "enqueue",
        "acquire",
        "release",
        "txn",
        "transfer",
        "watch",
        "inc",
        "broadcast",
        "generate",
    ];
    reads(f) || writes(f) || is_scan(f) || OTHERS.contains(&f)
}

/// Derives the argument of a missing invocation from the value in its completion.
pub(crate) fn request_of(pool: &mut Pool, f: &str, result: Word) -> Word {
    let has_steps = || {
        let value = pool.value(result);
        let first = value.as_list().and_then(|steps| steps.first()?.as_list());
        first.is_some_and(|step| step.len() == 3 && step[0].as_str() == Some("r"))
    };
    if f == "txn" || reads(f) && has_steps() {
        return recover_request(pool, Word::NIL, result).unwrap_or(result);
    }
    if reads(f) { Word::NIL } else { result }
}

/// Whether the operation had no invocation. A synthesized invocation has the index of its completion.
fn is_uninvoked(operation: Operation<'_>) -> bool {
    operation.completed_index() == Some(operation.invoked_index())
}

impl Builder {
    /// Skips a line that has no process and no operation.
    pub(crate) fn skip_marker(&mut self, line: u64) {
        self.irregular.markers.get_or_insert((0, line)).0 += 1;
    }

    /// The process id for a name. A name that is a plain number stands for that id; other names get provisional ids.
    pub(crate) fn process_named(&mut self, name: &str) -> ProcessId {
        if let Some(id) = name
            .parse()
            .ok()
            .filter(|_| name == "0" || !name.starts_with(['0', '+']))
        {
            return ProcessId(id);
        }
        let names = &mut self.irregular.names;
        if let Some(&known) = names.get(name) {
            return known;
        }
        let id = ProcessId(u64::MAX - names.len() as u64);
        names.insert(name.into(), id);
        self.unpooled += name.len() + 64;
        id
    }
}

impl Irregular {
    /// Counts a completion without an invocation. Returns `false` if the history is already known not to allow one.
    pub(super) fn takes_uninvoked(&mut self, operations: usize) -> bool {
        let takes = !self.names.is_empty() || self.allows_completions_only && operations == self.uninvoked;
        self.uninvoked += usize::from(takes);
        takes
    }

    fn is_named(&self, process: ProcessId) -> bool {
        u64::MAX - process.0 < self.names.len() as u64
    }

    fn name(&self, process: u64) -> Option<&str> {
        let found = self.names.iter().find(|(_, id)| id.0 == process);
        found.map(|(name, _)| &**name)
    }

    /// The same flaw, with the name of its process in place of the provisional number.
    pub(super) fn with_name(&self, flaw: Flaw) -> Flaw {
        let (Flaw::CompletionWithoutInvocation { process, .. }
        | Flaw::TwoOpenInvocations { process, .. }
        | Flaw::CompletesAnother { process, .. }) = flaw
        else {
            return flaw;
        };
        match self.name(process) {
            Some(name) => Flaw::Field(flaw.to_string().replacen(
                &process.to_string(),
                &format!("{name:?}"),
                1,
            )),
            None => flaw,
        }
    }

    /// Normalizes the history for checking, and adds a note for every assumption made.
    pub(super) fn resolve(&self, mut history: History) -> Result<History, HistoryError> {
        if let Some((count, line)) = self.markers {
            let note = format!(
                "lines without a process and an operation are skipped ({count} in all; the first is line {line})"
            );
            if history.is_empty() {
                let place = Place {
                    file: history.file,
                    line,
                    column: None,
                };
                let flaw = Flaw::other_shape("no line has a process and an operation");
                return Err(HistoryError::Malformed { place, flaw });
            }
            history.notes.push(note);
        }
        if self.names.is_empty() && self.uninvoked == 0 && self.backwards.is_none() {
            return Ok(history);
        }
        let is_client = self.clients(&history);
        let completions_only = self.has_completions_only(&history, &is_client)?;
        self.move_to_nemesis(&mut history, &is_client);
        let mut entries = entries(&history, &is_client);
        if let Some(line) = self.backwards {
            self.order_times(&mut history, &mut entries, line)?;
        }
        if completions_only {
            history.scale = None;
            history.layout = Layout::Completions;
            entries = with_invocations(&history, &entries);
            history.notes.push(
                "the history has no invocations; each operation may have begun as soon as the previous one of \
                 its process completed"
                    .to_owned(),
            );
        }
        self.number_named(&mut history, &is_client);
        let renumber = completions_only || self.backwards.is_some() && self.order == Some(OrderBy::Time);
        rebuild(history, &entries, renumber)
    }

    /// For each operation, whether a client performed it. Jepsen ignores every non-numeric process. Here a named
    /// process's operation is ignored only if it does not look like a client operation.
    fn clients(&self, history: &History) -> Vec<bool> {
        let is_named = |operation: Operation<'_>| self.is_named(operation.process());
        let is_remark =
            |operation: Operation<'_>| is_uninvoked(operation) && operation.outcome() == Outcome::Info;
        let all_named = history.operations().all(is_named);
        let mut of_clients: Vec<bool> = history.functions.iter().map(|f| is_client_function(f)).collect();
        for operation in history.operations() {
            of_clients[usize::from(operation.record().f)] |=
                !is_named(operation) || all_named && !is_remark(operation);
        }
        let has_client_function = |operation: Operation<'_>| of_clients[usize::from(operation.record().f)];
        let has_invocations = history
            .operations()
            .any(|operation| has_client_function(operation) && !is_uninvoked(operation));
        let is_client = |operation| {
            !is_named(operation)
                || has_client_function(operation) && !(has_invocations && is_remark(operation))
        };
        history.operations().map(is_client).collect()
    }

    /// Whether clients recorded only completions. If they recorded any invocation, a completion without one is an
    /// error.
    fn has_completions_only(&self, history: &History, is_client: &[bool]) -> Result<bool, HistoryError> {
        let clients = || history.operations().filter(|op| is_client[op.id().0 as usize]);
        let Some(first) = clients().find(|&operation| is_uninvoked(operation)) else {
            return Ok(false);
        };
        if self.allows_completions_only && clients().all(is_uninvoked) {
            return Ok(true);
        }
        let flaw = Flaw::CompletionWithoutInvocation {
            process: first.process().0,
            f: first.f().to_owned(),
            kind: first.outcome().kind().as_str(),
        };
        Err(history.malformed(first.id(), self.with_name(flaw)))
    }

    fn move_to_nemesis(&self, history: &mut History, is_client: &[bool]) {
        let mut others = history
            .operations()
            .filter(|op| !is_client[op.id().0 as usize])
            .peekable();
        let Some(&first) = others.peek() else { return };
        let events = others.flat_map(|operation| {
            let invocation = (!is_uninvoked(operation)).then(|| history.invocation(operation));
            invocation.into_iter().chain(history.completion(operation))
        });
        let of_nemesis = |event| Event {
            process: Process::Nemesis,
            ..event
        };
        let events: Vec<Event> = events.map(of_nemesis).collect();
        let note = format!(
            "events of named processes that are not client operations count as nemesis events ({} in all; the \
             first is {:?} by {:?} on line {})",
            events.len(),
            first.f(),
            self.name(first.process().0).unwrap_or_default(),
            first.line()
        );
        history.notes.push(note);
        history.nemesis.extend(events);
    }

    /// Repairs a history in which time goes backwards on `line`: either raises the times to follow the indexes, or
    /// sorts the entries by time.
    fn order_times(
        &self,
        history: &mut History,
        entries: &mut [Entry],
        line: u64,
    ) -> Result<(), HistoryError> {
        if self.order == Some(OrderBy::Index) {
            history.scale = None;
            for at in 1..entries.len() {
                let next = Nanos(entries[at - 1].time.0.saturating_add(1));
                entries[at].time = entries[at].time.max(next);
            }
            let note = format!("time goes backwards on line {line}; events are ordered by their index");
            history.notes.push(note);
            return Ok(());
        }
        let mut latest: FxHashMap<ProcessId, Nanos> = FxHashMap::default();
        for entry in entries.iter() {
            let (What::Invocation(op) | What::Completion(op)) = entry.what else {
                continue;
            };
            if let Some(before) = latest.insert(history.operation(op).process(), entry.time)
                && before > entry.time
            {
                let (before, now) = (before.0, entry.time.0);
                return Err(history.malformed(op, Flaw::TimeBackwards { before, now }));
            }
        }
        entries.sort_by_key(|entry| entry.time);
        let note =
            format!("time goes backwards on line {line}; events have no index and are ordered by time");
        history.notes.push(note);
        Ok(())
    }

    /// Gives named clients the lowest numbers above those of all other clients.
    fn number_named(&self, history: &mut History, is_client: &[bool]) {
        let numbered = history.margins.iter().map(|margin| margin.process);
        let highest = numbered.filter(|&process| !self.is_named(process)).max();
        let first = highest.map_or(0, |highest| highest.0.saturating_add(1));
        let mut numbers: FxHashMap<ProcessId, u64> = FxHashMap::default();
        let mut shown = Vec::new();
        for (margin, &is_client) in history.margins.iter_mut().zip(is_client) {
            if !is_client || !self.is_named(margin.process) {
                continue;
            }
            let next = first + numbers.len() as u64;
            let number = *numbers.entry(margin.process).or_insert(next);
            if number == next && shown.len() < NAMES_SHOWN {
                let name = self.name(margin.process.0).unwrap_or_default();
                shown.push(format!("{name:?} is {number}"));
            }
            margin.process = ProcessId(number);
        }
        if !shown.is_empty() {
            let more = if numbers.len() > shown.len() { ", ..." } else { "" };
            let note = format!(
                "named processes are checked as clients: {}{more}",
                shown.join(", ")
            );
            history.notes.push(note);
        }
    }
}

/// The events recorded in the file, in index order.
fn entries(history: &History, is_client: &[bool]) -> Vec<Entry> {
    let mut entries = Vec::with_capacity(history.len() * 2 + history.nemesis.len());
    let mut add = |index, time, what| entries.push(Entry { index, time, what });
    for operation in history.operations().filter(|op| is_client[op.id().0 as usize]) {
        if !is_uninvoked(operation) {
            add(
                operation.invoked_index(),
                operation.invoked_at(),
                What::Invocation(operation.id()),
            );
        }
        if let (Some(index), Some(time)) = (operation.completed_index(), operation.completed_at()) {
            add(index, time, What::Completion(operation.id()));
        }
    }
    for (at, event) in history.nemesis.iter().enumerate() {
        add(event.index, event.time, What::Nemesis(at));
    }
    entries.sort_unstable_by_key(|entry| entry.index);
    entries
}

/// Adds an invocation for each completion, as early as its process allows, so that no ordering is invented.
fn with_invocations(history: &History, completions: &[Entry]) -> Vec<Entry> {
    let invocation = |op, at: &Entry| Entry {
        index: u64::MAX,
        time: at.time,
        what: What::Invocation(op),
    };
    // Backwards, so that the next operation of each process is known at its completion.
    let mut next: FxHashMap<ProcessId, OpId> = FxHashMap::default();
    let mut entries = Vec::with_capacity(completions.len() * 2);
    for entry in completions.iter().rev() {
        if let What::Completion(op) = entry.what {
            let later = next.insert(history.operation(op).process(), op);
            entries.extend(later.map(|later| invocation(later, entry)));
        }
        entries.push(*entry);
    }
    let mut firsts: Vec<OpId> = next.into_values().collect();
    firsts.cold_sort();
    entries.extend(firsts.into_iter().rev().map(|op| invocation(op, &completions[0])));
    entries.reverse();
    entries
}

/// Orders the events of a history again, after an indeterminate operation has been given an outcome.
pub(in crate::history) fn reordered(history: History) -> Result<History, HistoryError> {
    let entries = entries(&history, &vec![true; history.len()]);
    rebuild(history, &entries, false)
}

/// Builds a new history from `entries`, in that order.
fn rebuild(mut old: History, entries: &[Entry], renumber: bool) -> Result<History, HistoryError> {
    let mut builder = Builder::like(&old);
    builder.history.pool = std::mem::take(&mut old.pool);
    builder.history.notes = std::mem::take(&mut old.notes);
    let mut other = std::mem::take(&mut old.other);
    for entry in entries {
        let index = if renumber {
            builder.next_index()
        } else {
            entry.index
        };
        let event = match entry.what {
            What::Invocation(op) => invocation(old.operation(op), index, entry.time),
            What::Completion(op) => completion(old.operation(op), index, entry.time),
            What::Nemesis(at) => {
                let event = Event {
                    index,
                    time: entry.time,
                    ..old.nemesis[at].clone()
                };
                builder.push_nemesis(event, 1)?;
                continue;
            }
        };
        builder.push(event)?;
        if let What::Invocation(op) = entry.what
            && let Some(labels) = old.operation(op).record_labels()
        {
            builder.label_last(labels.clone());
        }
        builder.keep_other(index, other.remove(&entry.index).unwrap_or_default());
    }
    builder.finish()
}

fn invocation(operation: Operation<'_>, index: u64, time: Nanos) -> RawEvent<'_> {
    RawEvent {
        line: operation.line(),
        index: Some(index),
        time,
        process: operation.process(),
        kind: EventKind::Invoke,
        f: operation.f(),
        key: operation.key_word(),
        value: operation.record().input,
        error: None,
        current: Word::ABSENT,
        rev: operation.asked_rev(),
        node: operation.node(),
        intended: operation.intended(),
    }
}

fn completion(operation: Operation<'_>, index: u64, time: Nanos) -> RawEvent<'_> {
    RawEvent {
        kind: operation.outcome().kind(),
        value: operation.record().output,
        error: operation.error(),
        current: operation
            .details()
            .map_or(Word::ABSENT, |details| details.current),
        rev: operation.told_rev(),
        intended: None,
        ..invocation(operation, index, time)
    }
}
