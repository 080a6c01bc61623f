//! Operations that can be edited and made into a history again.

use std::collections::{BTreeMap, HashMap};

use checker::ModelName;
use checker::history::{Event, EventKind, Header, History, HistoryError, Value};
use ordeal_model::notation::IS_FINAL;

/// How many distinct values stand for all that were seen in one place.
const SAMPLES: usize = 3;

#[derive(Debug, Clone)]
pub(super) struct Op {
    pub(super) invocation: Event,
    pub(super) completion: Option<Event>,
}

impl Op {
    pub(super) fn f(&self) -> &str {
        &self.invocation.f
    }

    pub(super) fn kind(&self) -> EventKind {
        self.completion.as_ref().map_or(EventKind::Info, |end| end.kind)
    }

    pub(super) fn is_final(&self) -> bool {
        self.invocation.other.contains_key(IS_FINAL)
    }

    /// What it returned, if it succeeded.
    pub(super) fn result(&self) -> Option<&Value> {
        let end = self.completion.as_ref()?;
        (end.kind == EventKind::Ok).then_some(&end.value)
    }

    pub(super) fn succeed(&mut self, result: Option<&Value>) {
        self.complete(EventKind::Ok, result.cloned().unwrap_or_default(), None);
    }

    pub(super) fn fail(&mut self) {
        self.complete(EventKind::Fail, self.invocation.value.clone(), Some("refused"));
    }

    pub(super) fn complete(&mut self, kind: EventKind, value: Value, error: Option<&str>) {
        if let Some(end) = &mut self.completion {
            (end.kind, end.value) = (kind, value);
            (end.error, end.current) = (error.map(str::to_owned), None);
        }
    }
}

/// The operations of a history, in the order of their ids.
pub(super) fn ops_of(history: &History) -> Vec<Op> {
    let events = history.events().into_iter();
    let mut events: HashMap<u64, Event> = events.map(|event| (event.index, event)).collect();
    let ops = history.operations().map(|op| Op {
        invocation: events.remove(&op.invoked_index()).expect("it was invoked"),
        completion: op.completed_index().and_then(|index| events.remove(&index)),
    });
    ops.collect()
}

pub(super) fn history_of(ops: &[Op]) -> Result<History, HistoryError> {
    let events = ops
        .iter()
        .flat_map(|op| [&op.invocation].into_iter().chain(&op.completion));
    let mut events = Vec::from_iter(events.cloned());
    events.sort_by_key(|event| (event.time, event.index));
    for (index, event) in (0..).zip(&mut events) {
        event.index = index;
    }
    History::from_events(Header::for_model(ModelName::Program.as_str()), events)
}

/// The first few distinct results of each function.
pub(super) fn usual_results(ops: &[Op]) -> BTreeMap<String, Vec<Value>> {
    let mut results = BTreeMap::<String, Vec<Value>>::new();
    for op in ops {
        if let Some(result) = op.result() {
            keep_sample(results.entry(op.f().to_owned()).or_default(), result);
        }
    }
    results
}

/// Adds `value` to `samples`, unless they have it or are enough.
pub(super) fn keep_sample(samples: &mut Vec<Value>, value: &Value) {
    if samples.len() < SAMPLES && !samples.contains(value) {
        samples.push(value.clone());
    }
}
