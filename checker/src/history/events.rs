//! Turns a history back into events.

use super::operation::NO_INDEX;
use super::{Event, EventKind, History, Name, Operation, Outcome, Process};

impl Outcome {
    /// The type of a completion with this outcome.
    pub(crate) fn kind(self) -> EventKind {
        match self {
            Outcome::Ok => EventKind::Ok,
            Outcome::Fail => EventKind::Fail,
            Outcome::Info => EventKind::Info,
        }
    }
}

impl History {
    /// The events of the history in index order. Client events are rebuilt from each [`Operation`], whose node is
    /// given on the completion if there is one.
    pub fn events(&self) -> Vec<Event> {
        let mut events = Vec::with_capacity(self.len() * 2 + self.nemesis.len());
        for operation in self.operations() {
            events.push(self.invocation(operation));
            events.extend(self.completion(operation));
        }
        events.extend(self.nemesis.iter().cloned());
        events.sort_by_key(|event| event.index);
        events
    }

    pub(super) fn invocation(&self, operation: Operation<'_>) -> Event {
        let answered = operation.completed_index().is_some();
        Event {
            index: operation.invoked_index(),
            time: operation.invoked_at(),
            process: Process::Client(operation.process()),
            kind: EventKind::Invoke,
            f: Name::from(operation.f().to_owned()),
            key: operation.key(),
            value: operation.input(),
            error: None,
            current: None,
            rev: operation.asked_rev(),
            node: operation.node().filter(|_| !answered).map(str::to_owned),
            intended: operation.intended(),
            other: self.other_of(operation.invoked_index()),
        }
    }

    pub(super) fn completion(&self, operation: Operation<'_>) -> Option<Event> {
        let index = operation.completed_index()?;
        Some(Event {
            index,
            time: operation.completed_at()?,
            kind: operation.outcome().kind(),
            value: operation.output(),
            error: operation.error().map(str::to_owned),
            current: operation.current(),
            rev: operation.told_rev(),
            node: operation.node().map(str::to_owned),
            intended: None,
            other: self.other_of(index),
            ..self.invocation(operation)
        })
    }

    fn other_of(&self, index: u64) -> serde_json::Map<String, serde_json::Value> {
        debug_assert!(index != NO_INDEX);
        self.other.get(&index).cloned().unwrap_or_default()
    }
}
