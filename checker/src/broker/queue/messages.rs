//! What happened to each message of each queue.

use rustc_hash::FxHashMap;

use crate::broker::{not_unique, wrong_value};
use crate::history::{History, HistoryError, Numbers, Operation, Outcome, Value};
use crate::model::QUEUE_FUNCTIONS;
use crate::verdict::ModelName;

pub(super) struct Queues<'h> {
    pub(super) all: Vec<Queue<'h>>,
    /// Whether the history has any `ack`. Otherwise a receive consumes its message.
    pub(super) has_acks: bool,
}

#[derive(Default)]
pub(super) struct Queue<'h> {
    pub(super) key: Option<Value>,
    pub(super) messages: Vec<Message<'h>>,
    numbers: FxHashMap<Value, usize>,
    /// The drains that list their messages, each with the messages' indexes in order.
    pub(super) drains: Vec<(Operation<'h>, Vec<usize>)>,
    /// The complete drain that was invoked last.
    pub(super) last_drain: Option<Operation<'h>>,
    /// The invocation positions of the indeterminate receives, in ascending order. Each may have taken one message.
    pub(super) blind_receives: Vec<u32>,
    /// The invocation position of the first indeterminate drain that lists no messages. It may have taken any number
    /// of them.
    pub(super) blind_drain: Option<u32>,
}

pub(super) struct Message<'h> {
    pub(super) value: Value,
    pub(super) publish: Option<Operation<'h>>,
    /// The receives and drains that returned it, in invocation order. One that returned it twice is listed twice.
    pub(super) deliveries: Vec<Operation<'h>>,
    /// The acknowledgements that did not fail.
    pub(super) acks: Vec<Operation<'h>>,
}

impl Message<'_> {
    pub(super) fn outcome(&self) -> Option<Outcome> {
        self.publish.map(Operation::outcome)
    }
}

impl<'h> Queue<'h> {
    /// Whether a complete drain was invoked after every successful publish.
    pub(super) fn is_drained(&self) -> bool {
        let publishes = self.messages.iter().filter_map(|message| message.publish);
        let last = publishes
            .filter(|publish| publish.outcome() == Outcome::Ok)
            .map(Operation::end)
            .max();
        last.is_none_or(|last| self.last_drain.is_some_and(|drain| last < drain.start()))
    }

    fn number(&mut self, value: Value) -> usize {
        *self.numbers.entry(value).or_insert_with_key(|value| {
            self.messages.push(Message {
                value: value.clone(),
                publish: None,
                deliveries: Vec::new(),
                acks: Vec::new(),
            });
            self.messages.len() - 1
        })
    }

    fn deliver(&mut self, value: Value, operation: Operation<'h>) -> usize {
        let number = self.number(value);
        self.messages[number].deliveries.push(operation);
        number
    }

    fn add(&mut self, operation: Operation<'h>) -> Result<(), HistoryError> {
        match (operation.f(), operation.outcome()) {
            ("publish" | "ack", _) if operation.input().is_nil() => {
                return Err(wrong_value(operation, "a message other than null"));
            }
            ("publish", _) => {
                let number = self.number(operation.input());
                if let Some(first) = self.messages[number].publish.replace(operation) {
                    return Err(not_unique(operation, first));
                }
            }
            ("ack" | "receive" | "drain", Outcome::Fail) => {}
            ("ack", _) => {
                let number = self.number(operation.input());
                self.messages[number].acks.push(operation);
            }
            ("receive", Outcome::Info) => self.blind_receives.push(operation.start()),
            ("receive", Outcome::Ok) => {
                if let Some(value) = Some(operation.output()).filter(|value| !value.is_nil()) {
                    self.deliver(value, operation);
                }
            }
            ("drain", _) => self.add_drain(operation)?,
            _ => return Err(operation.unknown_function(ModelName::BrokerQueue, &QUEUE_FUNCTIONS.join(", "))),
        }
        Ok(())
    }

    fn add_drain(&mut self, drain: Operation<'h>) -> Result<(), HistoryError> {
        let is_complete = drain.outcome() == Outcome::Ok;
        match drain.output() {
            Value::List(values) => {
                let numbers = values
                    .into_iter()
                    .map(|value| self.deliver(value, drain))
                    .collect();
                self.drains.push((drain, numbers));
            }
            Value::Nil if !is_complete => self.blind_drain = self.blind_drain.or(Some(drain.start())),
            _ => return Err(wrong_value(drain, "no argument and returns a list of messages")),
        }
        if is_complete {
            self.last_drain = Some(drain);
        }
        Ok(())
    }
}

impl<'h> Queues<'h> {
    pub(super) fn read(history: &'h History) -> Result<Queues<'h>, HistoryError> {
        let mut operations: Vec<Operation<'h>> = history.operations().collect();
        operations.sort_by_key(|&operation| operation.start());
        let (mut all, mut numbers) = (Vec::new(), Numbers::default());
        for operation in operations {
            let number = numbers.of(operation.key_word()) as usize;
            if number == all.len() {
                all.push(Queue {
                    key: operation.key(),
                    ..Queue::default()
                });
            }
            all[number].add(operation)?;
        }
        let has_acks = history.knows("ack");
        Ok(Queues { all, has_acks })
    }

    /// Whether a client may have removed the message for good.
    pub(super) fn is_consumed(&self, message: &Message<'_>) -> bool {
        let consumes = |delivery: &Operation<'_>| !self.has_acks || delivery.f() == "drain";
        !message.acks.is_empty() || message.deliveries.iter().any(consumes)
    }

    pub(super) fn messages(&self) -> impl Iterator<Item = &Message<'h>> {
        self.all.iter().flat_map(|queue| &queue.messages)
    }
}
