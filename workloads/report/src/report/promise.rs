//! What a valid run shows under each consistency model, and what it does not.

use checker::history::Header;
use checker::{Analysis, Asked};
use ordeal_judge::consistency::Consistency;

/// What [`promise`] and [`kept`] are for the workload `exercise`.
pub(super) const OF_DUMPS: [&str; 2] = [
    "all dumps agree",
    "the dump was the same on every node and after every fault. A result that is equally wrong everywhere would not show.",
];

/// The property that was checked, such as `linearizable`.
pub(super) fn promise(analysis: &Analysis, header: &Header) -> String {
    if let Ok(Consistency::Sessions(rule)) = Consistency::of(header) {
        return rule.as_str().to_owned();
    }
    match (analysis.question, &*analysis.model) {
        _ if Consistency::is_eventual(header) => "eventually consistent".to_owned(),
        (_, "kv") if matches!(Consistency::of(header), Ok(Consistency::Durable)) => "durable".to_owned(),
        (_, "program") => "the workload's rules hold".to_owned(),
        (_, "broker-queue") => "delivered as promised".to_owned(),
        (_, "kafka-log") => "a consistent log".to_owned(),
        (_, "scan")
            if header
                .other
                .get(checker::SCANS)
                .is_some_and(|it| *it == "per-key") =>
        {
            "linearizable key by key".to_owned()
        }
        (_, "unique-ids") => "all ids are unique".to_owned(),
        (Asked::Transactions, "bank") => "all accounts add up".to_owned(),
        (Asked::Transactions, "long-fork") => "no long fork".to_owned(),
        (Asked::Transactions, "watch") => "watched without a gap".to_owned(),
        (Asked::Transactions, "monotonic") => "monotonic".to_owned(),
        (Asked::Transactions, _) => {
            let models = analysis.consistency_models.iter();
            let names: Vec<String> = models.map(|model| model.as_str().replace('-', " ")).collect();
            names.join(" and ")
        }
        (Asked::Sequential, _) => "sequentially consistent".to_owned(),
        (Asked::SetFull, _) => "durable".to_owned(),
        _ => "linearizable".to_owned(),
    }
}

/// What a valid run demonstrates, and which anomalies it could not have detected.
pub(super) fn kept(analysis: &Analysis, header: &Header) -> &'static str {
    match (analysis.question, &*analysis.model) {
        _ if Consistency::is_eventual(header) => {
            "reads returned only written values, and the replicas agreed in the end. Stale reads would not show, nor the loss of one of two concurrent writes to a register."
        }
        (Asked::Transactions, "program") => "the workload's invariants hold for the whole history.",
        (_, "program") => "the operations fit one order that respects real time and the workload's model.",
        (_, "broker-queue") => "every queue was drained, and no message broke the broker's promise.",
        (_, "kafka-log") => {
            "every acknowledged message that the log must retain was polled, at one offset, and no poll skipped it or went back."
        }
        (_, "unique-ids") => "no id was returned twice.",
        (Asked::Transactions, "bank") => {
            "every read of all accounts had the same total, and every balance is one that the transfers could produce."
        }
        (Asked::Transactions, "long-fork") => {
            "all reads agree on one order of the writes. A write that was lost for every reader would not show."
        }
        (Asked::Transactions, "watch") => {
            "every watcher received every change, once and in order, and no read was stale."
        }
        (Asked::Transactions, "monotonic") => "no value was produced twice, and no read went backwards.",
        (Asked::Transactions, _) => "the operations show no anomaly that this consistency model forbids.",
        (Asked::Sequential, _) => {
            "the operations fit one order that preserves each client's own. Stale reads would not show, nor a lost \
             write that no later operation depends on."
        }
        (Asked::SetFull, _) => {
            "every acknowledged write was read at the end. Reads during the load were not checked."
        }
        _ => "the operations fit one order that respects real time and explains every response.",
    }
}
