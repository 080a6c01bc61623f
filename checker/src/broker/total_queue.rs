//! Jepsen's `total-queue`: what goes in must come out, in any order and any number of times. Values may repeat.

use std::collections::BTreeMap;

use super::findings::{BrokerAnalysis, Described, Findings, Names};
use super::wrong_value;
use crate::history::{History, HistoryError, OpId, Operation, Outcome, Value};
use crate::verdict::{BrokerAnomaly, ModelName};

/// The operations on one value.
#[derive(Default)]
struct Tally {
    attempts: usize,
    enqueues: Vec<OpId>,
    dequeues: Vec<OpId>,
}

#[derive(Default)]
struct Queue {
    values: BTreeMap<Value, Tally>,
    /// The last operation that found the queue empty.
    emptied: Option<OpId>,
    /// How many values indeterminate operations may have taken.
    blind: usize,
}

impl Queue {
    fn add(&mut self, operation: Operation<'_>) -> Result<(), HistoryError> {
        let (op, outcome) = (operation.id(), operation.outcome());
        let means_empty = |word: Option<&str>| matches!(word, Some("empty" | "exhausted"));
        match (operation.f(), outcome, operation.output()) {
            ("enqueue", ..) if operation.input().is_nil() => {
                return Err(wrong_value(operation, "a value other than nil"));
            }
            ("enqueue", ..) => {
                let tally = self.values.entry(operation.input()).or_default();
                tally.attempts += 1;
                tally.enqueues.extend((outcome == Outcome::Ok).then_some(op));
            }
            ("dequeue", Outcome::Ok, Value::Nil) => self.emptied = Some(op),
            ("dequeue", Outcome::Fail, value)
                if means_empty(operation.error()) || means_empty(value.as_str()) =>
            {
                self.emptied = Some(op);
            }
            ("dequeue" | "drain", Outcome::Fail, _) => {}
            ("dequeue", Outcome::Ok, value) => self.values.entry(value).or_default().dequeues.push(op),
            ("dequeue", Outcome::Info, _) => self.blind = self.blind.saturating_add(1),
            ("drain", _, Value::List(values)) => {
                for value in values {
                    self.values.entry(value).or_default().dequeues.push(op);
                }
                self.emptied = (outcome == Outcome::Ok).then_some(op).or(self.emptied);
            }
            ("drain", Outcome::Info, _) => self.blind = usize::MAX,
            ("drain", ..) => return Err(wrong_value(operation, "no argument and returns a list of values")),
            _ => return Err(operation.unknown_function(ModelName::TotalQueue, "enqueue, dequeue, drain")),
        }
        Ok(())
    }
}

pub(super) fn check(history: &History) -> Result<BrokerAnalysis, HistoryError> {
    let mut queues: BTreeMap<Option<Value>, Queue> = BTreeMap::new();
    for operation in history.operations() {
        queues.entry(operation.key()).or_default().add(operation)?;
    }
    let record = |op| history.operation(op).record();
    let (mut lost, mut unexpected, mut duplicated) = (Vec::new(), Vec::new(), Vec::new());
    let [mut attempted, mut confirmed, mut delivered, mut recovered] = [0; 4];
    let mut outstanding = None;
    for (key, queue) in &queues {
        let mut missing = Vec::new();
        for (value, tally) in &queue.values {
            let (attempts, enqueues, dequeues) = (tally.attempts, &tally.enqueues, &tally.dequeues);
            let expected = dequeues.len().min(attempts);
            attempted += attempts;
            confirmed += enqueues.len();
            delivered += expected;
            recovered += expected.saturating_sub(enqueues.len());
            let surplus = if attempts == 0 {
                &mut unexpected
            } else {
                &mut duplicated
            };
            surplus.extend(dequeues[expected..].iter().map(|&op| (key, value, vec![op])));
            outstanding = outstanding.or((dequeues.len() < enqueues.len()).then_some(value));
            if let Some(emptied) = queue.emptied {
                let due = enqueues
                    .iter()
                    .filter(|&&op| record(op).completed < record(emptied).invoked);
                missing.extend(
                    due.skip(dequeues.len())
                        .map(|&op| (key, value, vec![op, emptied])),
                );
            }
        }
        if missing.len() > queue.blind {
            lost.extend(missing);
        }
    }
    let (names, mut findings) = (Names::of(history), Findings::new(history));
    for (anomaly, cases) in [
        (BrokerAnomaly::Lost, lost),
        (BrokerAnomaly::Unexpected, unexpected),
        (BrokerAnomaly::Duplicated, duplicated),
    ] {
        let is_forbidden = anomaly != BrokerAnomaly::Duplicated;
        findings.add(anomaly, is_forbidden, &cases, |(key, value, operations)| {
            let the = |at: usize| names.the(operations[at]);
            let sentence = match anomaly {
                BrokerAnomaly::Lost => format!(
                    "{value} was lost: {} succeeded, but {} left the queue empty without it",
                    the(0),
                    the(1)
                ),
                BrokerAnomaly::Unexpected => format!("{} returned {value}, which no client enqueued", the(0)),
                _ => format!("{} returned {value} again", the(0)),
            };
            Described {
                sentence,
                key: (*key).clone(),
                operations: operations.clone(),
            }
        });
    }
    findings.doubt(outstanding.map(|value| format!(
        "{value} was not dequeued, but it may still be queued, or an indeterminate operation may have taken it; end \
             the test with a complete drain")));
    findings.doubt((delivered == 0).then(|| "nothing was dequeued, so nothing was tested".to_owned()));
    Ok(findings.finish(
        ModelName::TotalQueue,
        queues.len(),
        [attempted, confirmed, delivered, recovered],
    ))
}
