//! Checkers for message brokers: a queue with acknowledgements, and a Kafka-style log. See `docs/queues.md`.
//!
//! Neither needs a search: messages are unique for each key, so each anomaly is found in near-linear time. An anomaly
//! is reported only if the history proves it. If an indeterminate operation or a missing drain could explain it, the
//! verdict is unknown instead.

mod findings;
pub(crate) mod log;
mod queue;
mod total_queue;

use std::time::Instant;

use crate::history::{History, HistoryError, Operation};
use crate::model::{CheckError, model_of};
use crate::verdict::{CheckOptions, ModelName};

pub use crate::verdict::{BrokerAnomaly, QueuePromise};
pub use findings::{BrokerAnalysis, Finding};

/// Checks a history of the model `broker-queue`, `total-queue` or `kafka-log`. [`check`](crate::check) returns only the
/// [`analysis`](BrokerAnalysis::analysis) of this result.
///
/// # Errors
/// If the history has another model, is malformed, or publishes one message twice.
pub fn check(history: &History, options: &CheckOptions) -> Result<BrokerAnalysis, CheckError> {
    let started = Instant::now();
    let mut result = match model_of(history, options)? {
        ModelName::BrokerQueue => queue::check(history)?,
        ModelName::KafkaLog => log::check(history)?,
        ModelName::TotalQueue => total_queue::check(history)?,
        other => {
            return Err(CheckError::NoMeasure(format!(
                "model {other} is not a broker's; use broker-queue, total-queue or kafka-log"
            )));
        }
    };
    result.analysis.elapsed = started.elapsed();
    Ok(result)
}

fn wrong_value(operation: Operation<'_>, wanted: &'static str) -> HistoryError {
    operation.wrong_value(wanted, format!("{} -> {}", operation.input(), operation.output()))
}

/// The error for a message that `again` publishes after `first` did.
fn not_unique(again: Operation<'_>, first: Operation<'_>) -> HistoryError {
    let problem = format!(
        "this message is also sent on line {}; give every message of a key its own value, and record a retry as part \
         of its operation",
        first.line()
    );
    again.refuse(problem)
}
