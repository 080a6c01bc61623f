//! Finds the scans of a history: how far consumers read each key after a rewind, or up to a final poll.

use rustc_hash::{FxHashMap, FxHashSet};

use super::read::{KeyId, Log, MessageId, is_assignment, rewinds};
use crate::history::{OpId, Outcome, ProcessId};

/// Consecutive polls of one key by one consumer, all with known results.
pub(super) struct Scan {
    pub(super) key: KeyId,
    pub(super) is_from_beginning: bool,
    pub(super) messages: FxHashSet<MessageId>,
    /// The lowest and the highest index among its messages.
    pub(super) span: Option<(u32, u32)>,
    first: OpId,
    pub(super) last: OpId,
    pub(super) end: End,
}

/// What the last poll of a scan shows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// The consumer may have stopped anywhere.
    Open,
    /// The scan returned nothing, but the consumer may not have fetched yet.
    Unconfirmed,
    /// A final poll returned nothing, and it was not the scan's only poll.
    Known,
}

impl Scan {
    fn new(key: KeyId, op: OpId, is_from_beginning: bool) -> Scan {
        Scan {
            key,
            is_from_beginning,
            messages: FxHashSet::default(),
            span: None,
            first: op,
            last: op,
            end: End::Open,
        }
    }

    fn add_message(&mut self, log: &Log<'_>, op: OpId, message: MessageId) {
        self.messages.insert(message);
        (self.last, self.end) = (op, End::Open);
        if let Some((index, _)) = log.message(message).indexes {
            let (low, high) = self.span.unwrap_or((index, index));
            self.span = Some((low.min(index), high.max(index)));
        }
    }

    fn add_empty_poll(&mut self, op: OpId, is_final: bool) {
        if self.messages.is_empty() && self.end == End::Open {
            (self.last, self.end) = (op, End::Unconfirmed);
        } else if is_final {
            (self.last, self.end) = (op, End::Known);
        }
    }
}

#[derive(Default)]
struct Consumer {
    scans: FxHashMap<KeyId, Scan>,
    was_assigned: bool,
}

/// The scans of the consumers that rewind or make a final poll.
pub(super) fn find(log: &Log<'_>) -> Vec<Scan> {
    let operations = || {
        log.history
            .operations()
            .filter(|operation| operation.f() != "send")
    };
    let mut consumers: FxHashMap<ProcessId, Consumer> = operations()
        .filter(|&operation| rewinds(operation) || operation.is_marked_final())
        .map(|operation| (operation.process(), Consumer::default()))
        .collect();
    let mut all = Vec::new();
    for operation in operations() {
        let Some(Consumer { scans, was_assigned }) = consumers.get_mut(&operation.process()) else {
            continue;
        };
        let (op, is_ok) = (operation.id(), operation.outcome() == Outcome::Ok);
        *was_assigned |= is_assignment(operation);
        if log.loses_position(operation) {
            all.extend(std::mem::take(scans).into_values());
            continue;
        }
        if is_assignment(operation) && is_ok {
            // A consumer group may move a subscriber at any time, so only `assign` starts or continues a scan.
            let mut keys = log.assigned_keys(operation);
            keys.retain(|_| operation.f() == "assign");
            let is_rewound = rewinds(operation);
            all.extend(
                scans
                    .extract_if(|key, _| is_rewound || !keys.contains(key))
                    .map(|(_, scan)| scan),
            );
            if is_rewound {
                scans.extend(keys.into_iter().map(|key| (key, Scan::new(key, op, true))));
            }
        }
        for entry in log.entries(op).iter().filter(|entry| !entry.is_send) {
            let key = log.message(entry.message).key;
            let scan = scans.entry(key).or_insert_with(|| Scan::new(key, op, false));
            scan.add_message(log, op, entry.message);
        }
        let is_final = operation.is_marked_final();
        let start = log.empty_polls.partition_point(|&(by, ..)| by < op);
        let mut names_a_key = !log.entries(op).is_empty();
        for &(_, key, _) in log.empty_polls[start..].iter().take_while(|&&(by, ..)| by == op) {
            let scan = scans.entry(key).or_insert_with(|| Scan::new(key, op, false));
            scan.add_empty_poll(op, is_final);
            // A run records a read of a whole log as one final operation of a new process.
            scan.is_from_beginning |= !*was_assigned && scan.first == op && scan.end == End::Known;
            names_a_key = true;
        }
        if is_final && is_ok && operation.f() == "poll" && !names_a_key {
            scans.values_mut().for_each(|scan| scan.add_empty_poll(op, false));
        }
    }
    all.extend(
        consumers
            .into_values()
            .flat_map(|consumer| consumer.scans.into_values()),
    );
    all
}
