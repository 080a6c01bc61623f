//! A broker's queue: `publish`, `receive`, `ack` and a final `drain`, checked against a promise.

mod anomalies;
mod messages;
mod sentences;

use super::findings::{BrokerAnalysis, Findings, Names};
use crate::history::{History, Outcome};
use crate::model::CheckError;
use crate::verdict::{BrokerAnomaly, ModelName, QueuePromise};
use anomalies::Case;
use messages::{Message, Queues};

pub(super) fn check(history: &History) -> Result<BrokerAnalysis, CheckError> {
    let promise = promise_of(history)?;
    let queues = Queues::read(history)?;
    let (lost, undecided) = anomalies::lost(&queues);
    let all: [(BrokerAnomaly, Vec<Case<'_>>); 6] = [
        (BrokerAnomaly::Lost, lost),
        (BrokerAnomaly::Unexpected, anomalies::unexpected(&queues)),
        (
            BrokerAnomaly::RedeliveredAfterAck,
            anomalies::redelivered_after_ack(&queues),
        ),
        (BrokerAnomaly::Duplicated, anomalies::duplicated(&queues)),
        (BrokerAnomaly::Redelivered, anomalies::redelivered(&queues)),
        (
            BrokerAnomaly::OutOfOrder,
            anomalies::out_of_order(&queues, !promise.forbids(BrokerAnomaly::Redelivered)),
        ),
    ];
    let names = Names::of(history);
    let mut findings = Findings::new(history);
    for (anomaly, cases) in all {
        let describe = |case: &Case<'_>| sentences::describe(case, names);
        findings.add(anomaly, promise.forbids(anomaly), &cases, describe);
    }

    let count =
        |counts: fn(&Message<'_>) -> bool| queues.messages().filter(|message| counts(message)).count();
    let confirmed = count(|message| message.outcome() == Some(Outcome::Ok));
    let delivered = count(|message| !message.deliveries.is_empty());
    findings.doubt((confirmed == 0).then(|| "no publish succeeded, so nothing was tested".to_owned()));
    let is_outstanding = |message: &Message<'_>| {
        message.outcome() == Some(Outcome::Ok)
            && (message.deliveries.is_empty() || !queues.is_consumed(message))
    };
    let undrained = || queues.all.iter().filter(|queue| !queue.is_drained());
    findings.doubt(
        undrained()
            .find(|queue| queue.messages.iter().any(is_outstanding))
            .map(sentences::not_drained),
    );
    if undrained().next().is_some() {
        findings.note(format!("{promise} is only partly checked: without a final drain, a queue may still hold duplicates or unexpected \
             messages"));
    }
    let mut acks = queues.messages().flat_map(|message| &message.acks);
    let needs_acks =
        promise.forbids(BrokerAnomaly::Duplicated) && !promise.forbids(BrokerAnomaly::Redelivered);
    if needs_acks && queues.has_acks && !acks.any(|ack| ack.outcome() == Outcome::Ok) {
        findings.note(format!("{promise} is only partly checked: the broker confirmed no acknowledgement, so any redelivery is allowed"));
    }
    if promise.forbids(BrokerAnomaly::Lost) {
        findings.doubt(
            undecided
                .first()
                .map(|first| sentences::undecided(first, undecided.len())),
        );
    }
    findings.doubt((delivered == 0).then(|| "no message was delivered, so nothing was tested".to_owned()));
    let messages = [
        count(|message| message.publish.is_some()),
        confirmed,
        delivered,
        count(|message| message.outcome() == Some(Outcome::Info) && !message.deliveries.is_empty()),
    ];
    Ok(BrokerAnalysis {
        promise: Some(promise.to_string()),
        ..findings.finish(ModelName::BrokerQueue, queues.all.len(), messages)
    })
}

fn promise_of(history: &History) -> Result<QueuePromise, CheckError> {
    let Some(stated) = history.declared(QueuePromise::HEADER_FIELD) else {
        return Ok(QueuePromise::default());
    };
    let text = stated.as_str().map_or_else(|| stated.to_string(), str::to_owned);
    text.parse().map_err(|problem| {
        let file = history.file().unwrap_or("the history");
        CheckError::NoMeasure(format!("{file}: the header has an {problem}"))
    })
}
