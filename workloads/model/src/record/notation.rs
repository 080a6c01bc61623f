//! The extra fields and special value formats that some models need in their events.

use std::sync::atomic::{AtomicBool, Ordering};

use checker::ModelName;
use checker::history::{Event, EventKind, Header, Value};

use crate::generator::Invocation;

/// The field of a history's header that lists the read-only functions of a user's own workload.
pub const READS: &str = "reads";
/// The field of an invocation that says whether it is a write, where the name of its function does not.
pub const IS_WRITE: &str = "write?";
/// Jepsen's mark of the operations after the final heal.
pub const IS_FINAL: &str = "final?";

#[derive(Debug)]
pub(super) struct Notation {
    model: Option<ModelName>,
    reads: Vec<String>,
    is_final: AtomicBool,
}

impl Notation {
    pub(super) fn of(header: &Header) -> Self {
        let reads = header.other.get(READS).cloned();
        Self {
            model: header.model.as_deref().and_then(|model| model.parse().ok()),
            reads: reads
                .and_then(|reads| serde_json::from_value(reads).ok())
                .unwrap_or_default(),
            is_final: AtomicBool::new(false),
        }
    }

    pub(super) fn start_final_phase(&self) {
        self.is_final.store(true, Ordering::Relaxed);
    }

    /// Adds what the model needs to `event`, which belongs to `invocation`.
    pub(super) fn apply(&self, event: &mut Event, invocation: &Invocation) {
        let is_invocation = event.kind == EventKind::Invoke;
        match self.model {
            model if is_invocation && (model == Some(ModelName::Program) || !self.reads.is_empty()) => {
                let is_write = !self.reads.iter().any(|f| f == invocation.f);
                event.other.insert(IS_WRITE.to_owned(), is_write.into());
            }
            Some(ModelName::KafkaLog) => event.value = log_steps(event, invocation),
            _ => return,
        }
        if is_invocation && self.is_final.load(Ordering::Relaxed) {
            event.other.insert(IS_FINAL.to_owned(), true.into());
        }
    }
}

/// The value of a send or poll as `jepsen.tests.kafka` writes it. A read of a whole log is written as two polls, the
/// second of them empty.
fn log_steps(event: &Event, invocation: &Invocation) -> Value {
    let (key, input) = (Value::from(invocation.key.as_str()), invocation.value.clone());
    let result = (event.kind == EventKind::Ok).then(|| event.value.clone());
    if invocation.f == "send" {
        let message = match result {
            Some(offset) => Value::List(vec![offset, input]),
            None => input,
        };
        return Value::List(vec![Value::List(vec![Value::from("send"), key, message])]);
    }
    let end = input
        .is_nil()
        .then(|| result.as_ref().map(|_| Value::List(Vec::new())));
    let poll = |entries: Option<Value>| {
        let polled = entries.map(|entries| Value::map(vec![(key.clone(), entries)]));
        Value::List([Value::from("poll")].into_iter().chain(polled).collect())
    };
    Value::List([result].into_iter().chain(end).map(poll).collect())
}
