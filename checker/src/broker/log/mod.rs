//! A Kafka-style log, with the history format and the anomalies of `jepsen.tests.kafka`.
//!
//! It differs from Jepsen in assuming nothing about a consumer's position after a seek to the beginning or an
//! indeterminate operation. A cycle through the order of one process is reported as `G1c-realtime`. `G0-process` and
//! `G0-realtime` are always allowed, so they are not reported. A successful poll without a recorded result is treated
//! as indeterminate.

mod anomalies;
mod cycles;
mod losses;
mod read;
mod scans;
mod sentences;

use super::findings::{BrokerAnalysis, Findings, Names};
use crate::history::{History, OpId, Outcome};
use crate::model::CheckError;
use crate::verdict::{BrokerAnomaly, ModelName};
use anomalies::Case;
use losses::Losses;
use read::{Log, Message, Unpacked};

/// The field of a history's header that is `true` if the log may delete its oldest messages.
pub const RETENTION: &str = "retention";

fn has_retention(history: &History) -> Result<bool, CheckError> {
    let Some(stated) = history.declared(RETENTION) else {
        return Ok(false);
    };
    stated.as_bool().ok_or_else(|| {
        let file = history.file().unwrap_or("the history");
        CheckError::NoMeasure(format!(
            "{file}: the header's {RETENTION:?} is {stated}; use true or false"
        ))
    })
}

pub(super) fn check(history: &History) -> Result<BrokerAnalysis, CheckError> {
    let has_retention = has_retention(history)?;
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
    let (mut polls, sends) = (anomalies::poll_jumps(&log), anomalies::send_jumps(&log));
    let losses = Losses::find(&log, has_retention);
    polls.between.retain(|jump| !losses.excuses(&log, jump));
    // A final read takes many requests, between which messages may expire.
    polls
        .within
        .retain(|jump| !(history.operation(jump.to.op).is_marked_final() && losses.excuses(&log, jump)));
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
    add(BrokerAnomaly::LostWrite, &losses.lost);
    add(BrokerAnomaly::Unseen, &losses.unseen);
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
    let is_after_all_deliveries = |poll: &OpId| {
        log.messages
            .iter()
            .all(|message| message.last_reader <= Some(*poll))
    };
    let poll = log.without_result.last().copied().filter(is_after_all_deliveries);
    findings.doubt(poll.map(|poll| sentences::without_result(poll, names)));
    let undecided = &losses.undecided;
    findings.doubt(
        undecided
            .first()
            .map(|&first| sentences::undecided(first, undecided.len(), &log)),
    );
    findings.doubt(
        losses
            .short_scan
            .map(|scan| sentences::short_scan(scan, &log, names)),
    );
    findings.doubt(
        losses
            .unscanned_key(&log)
            .map(|key| sentences::unscanned(key, &log)),
    );
    let delivered = count(|message| message.reader.is_some());
    findings.doubt((delivered == 0).then(|| "no message was polled, so nothing was tested".to_owned()));
    if has_retention {
        let is_expired =
            |message: &&Message<'_>| message.outcome == Some(Outcome::Ok) && losses.may_have_expired(message);
        let expired = log.messages.iter().filter(is_expired).count();
        findings.note(format!("loss is only partly checked: retention may have deleted {expired} of {confirmed} acknowledged messages"));
    } else if !losses.is_fully_scanned(&log) {
        findings.note("loss is only partly checked: not every key was read from its beginning to its end, so a message may have \
             vanished after it was polled".to_owned());
    }
    let messages = [
        count(|message| message.outcome.is_some()),
        confirmed,
        delivered,
        count(|message| message.outcome == Some(Outcome::Info) && message.reader.is_some()),
    ];
    Ok(findings.finish(ModelName::KafkaLog, log.keys.len(), messages))
}
