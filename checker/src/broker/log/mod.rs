//! A Kafka-style log, with the history format and the anomalies of `jepsen.tests.kafka`.

mod anomalies;
mod cycles;
mod read;
mod sentences;

use super::findings::{BrokerAnalysis, Findings, Names};
use crate::history::{History, HistoryError, Outcome};
use crate::verdict::{BrokerAnomaly, ModelName};
use anomalies::Case;
use read::{Log, Message, Unpacked};

pub(super) fn check(history: &History) -> Result<BrokerAnalysis, HistoryError> {
    let unpacked = Unpacked::of(history);
    let log = Log::read(history, &unpacked)?;
    let names = Names::of(history);
    let mut findings = Findings::new(history);
    // A consumer group may move a key to another consumer between two polls. So if consumers subscribe, jumps between
    // their polls are allowed.
    let subscribes = history.knows("subscribe");
    let mut add = |anomaly, cases: &[Case]| {
        let is_allowed = match anomaly {
            BrokerAnomaly::IntSendSkip | BrokerAnomaly::G0 => true,
            BrokerAnomaly::PollSkip | BrokerAnomaly::NonmonotonicPoll => subscribes,
            _ => false,
        };
        findings.add(anomaly, !is_allowed, cases, |case| {
            sentences::describe(anomaly, case, &log, names)
        });
    };
    let (polls, sends) = (anomalies::poll_jumps(&log), anomalies::send_jumps(&log));
    let (lost, unseen, undecided) = anomalies::unpolled(&log, &polls.swept);
    add(
        BrokerAnomaly::InconsistentOffsets,
        &anomalies::inconsistent_offsets(&log),
    );
    add(BrokerAnomaly::Duplicate, &anomalies::duplicate(&log));
    add(BrokerAnomaly::Unexpected, &anomalies::unexpected(&log));
    add(BrokerAnomaly::G1a, &anomalies::g1a(&log));
    add(
        BrokerAnomaly::PrecommittedRead,
        &anomalies::precommitted_read(&log),
    );
    add(BrokerAnomaly::LostWrite, &lost);
    add(BrokerAnomaly::Unseen, &unseen);
    add(
        BrokerAnomaly::IntNonmonotonicPoll,
        &anomalies::backwards(&polls.within),
    );
    add(BrokerAnomaly::IntPollSkip, &anomalies::skips(&polls.within));
    add(
        BrokerAnomaly::NonmonotonicPoll,
        &anomalies::backwards(&polls.between),
    );
    add(BrokerAnomaly::PollSkip, &anomalies::skips(&polls.between));
    add(
        BrokerAnomaly::IntNonmonotonicSend,
        &anomalies::backwards(&sends.within),
    );
    add(BrokerAnomaly::IntSendSkip, &anomalies::skips(&sends.within));
    add(
        BrokerAnomaly::NonmonotonicSend,
        &anomalies::backwards(&sends.between),
    );
    add(BrokerAnomaly::G0, &cycles::g0(&log));
    let g1c = cycles::g1c(&log);
    add(BrokerAnomaly::G1c, &g1c);
    if g1c.is_empty() {
        add(BrokerAnomaly::G1cRealtime, &cycles::g1c_realtime(&log));
    }

    let count =
        |counts: fn(&Message<'_>) -> bool| log.messages.iter().filter(|message| counts(message)).count();
    let confirmed = count(|message| message.outcome == Some(Outcome::Ok));
    findings.doubt((confirmed == 0).then(|| "no send succeeded, so nothing was tested".to_owned()));
    findings.doubt(
        undecided
            .first()
            .map(|&first| sentences::undecided(first, undecided.len(), &log)),
    );
    let messages = [
        count(|message| message.outcome.is_some()),
        confirmed,
        count(|message| message.reader.is_some()),
        count(|message| message.outcome == Some(Outcome::Info) && message.reader.is_some()),
    ];
    Ok(findings.finish(ModelName::KafkaLog, log.keys.len(), messages))
}
