//! Finds the anomalies of a log, except for cycles.

use rustc_hash::FxHashMap;

use super::read::{KeyId, Log, Message, MessageId, Placement, is_assignment, rewinds};
use crate::history::{OpId, Operation, Outcome, ProcessId};
use crate::sort::ColdSort;

/// A message, and an operation that sent or polled it.
#[derive(Clone, Copy)]
pub(super) struct Sighting {
    pub(super) message: MessageId,
    pub(super) op: OpId,
}

/// Two messages of one key that were sent or polled one after the other, although the second does not directly follow
/// the first in the key's version order.
#[derive(Clone, Copy)]
pub(super) struct Jump {
    pub(super) from: Sighting,
    pub(super) to: Sighting,
    /// The index of `to` in the version order, minus that of `from`.
    pub(super) delta: i64,
}

/// One case of an anomaly.
pub(super) enum Case {
    /// Two placements that share their offset or their message.
    Conflict(Placement, Placement),
    /// A message, and a poll that should not have returned it.
    Polled(Sighting),
    /// A message that was not polled, and the poll of a later one.
    Passed(MessageId, Sighting),
    /// A message that was not polled, and the final poll that found the end of its key.
    Unseen(MessageId, OpId),
    /// Like `Unseen`, for an indeterminate transaction of which another message had been polled.
    Torn(MessageId, OpId, Sighting),
    /// A message that was polled once, and the last poll of a read from the beginning that lacks it.
    Vanished(MessageId, OpId),
    Jump(Jump),
    /// A cycle of operations: each precedes the next, and the last precedes the first.
    Cycle(Vec<OpId>),
}

/// Offsets that hold several values.
pub(super) fn inconsistent_offsets(log: &Log<'_>) -> Vec<Case> {
    let offsets = log
        .keys
        .iter()
        .flat_map(|key| key.order.chunk_by(|one, other| one.offset == other.offset));
    offsets
        .filter_map(|placements| Some(Case::Conflict(placements[0], *placements.get(1)?)))
        .collect()
}

/// Values that are at several offsets.
pub(super) fn duplicate(log: &Log<'_>) -> Vec<Case> {
    let is_duplicate = |placement: &Placement| {
        log.message(placement.message)
            .indexes
            .is_some_and(|(first, last)| first != last)
    };
    let mut placements: Vec<Placement> = log
        .keys
        .iter()
        .flat_map(|key| &key.order)
        .copied()
        .filter(is_duplicate)
        .collect();
    placements.cold_sort_by_key(|placement| placement.message);
    let messages = placements.chunk_by(|one, other| one.message == other.message);
    messages
        .map(|placements| Case::Conflict(placements[0], placements[1]))
        .collect()
}

/// For each message that satisfies `wrong`, the first successful poll that returned it.
fn polled(log: &Log<'_>, wrong: impl Fn(&Message<'_>) -> bool) -> Vec<Case> {
    let messages = (0..).zip(&log.messages).filter(|(_, message)| wrong(message));
    let sightings = messages.filter_map(|(id, message)| {
        Some(Sighting {
            message: id,
            op: message.reader?,
        })
    });
    sightings.map(Case::Polled).collect()
}

/// Values that were polled and never sent.
pub(super) fn unexpected(log: &Log<'_>) -> Vec<Case> {
    polled(log, |message| message.writer.is_none())
}

/// Values that were polled although their send failed.
pub(super) fn g1a(log: &Log<'_>) -> Vec<Case> {
    polled(log, |message| message.outcome == Some(Outcome::Fail))
}

/// Operations that polled a value that they sent themselves.
pub(super) fn precommitted_read(log: &Log<'_>) -> Vec<Case> {
    let own = |op: OpId| {
        let mut polls = log.entries(op).iter().filter(|entry| !entry.is_send);
        let message = polls
            .find(|entry| log.message(entry.message).writer == Some(op))?
            .message;
        Some(Case::Polled(Sighting { message, op }))
    };
    let ops = (0..log.history.len() as u32).map(OpId);
    ops.filter(|&op| log.entries(op).len() > 1)
        .filter_map(own)
        .collect()
}

/// The jumps among the sends or the polls of a history.
#[derive(Default)]
pub(super) struct Jumps {
    /// Those within one operation.
    pub(super) within: Vec<Jump>,
    /// Those from one operation of a process to its next.
    pub(super) between: Vec<Jump>,
}

/// The jumps that skip forward over a part of the log.
pub(super) fn skips(jumps: &[Jump]) -> Vec<Case> {
    jumps
        .iter()
        .copied()
        .filter(|jump| jump.delta > 1)
        .map(Case::Jump)
        .collect()
}

/// The jumps that go backwards or stay at the same index.
pub(super) fn backwards(jumps: &[Jump]) -> Vec<Case> {
    jumps
        .iter()
        .copied()
        .filter(|jump| jump.delta < 1)
        .map(Case::Jump)
        .collect()
}

/// The jump between two messages, unless they are neighbours or the index of one is unknown.
fn jump(log: &Log<'_>, from: Sighting, to: Sighting) -> Option<Jump> {
    let index = |sighting: Sighting| Some(i64::from(log.message(sighting.message).indexes?.0));
    let delta = index(to)? - index(from)?;
    (delta != 1).then_some(Jump { from, to, delta })
}

/// Fills `sightings` with an operation's sends or polls, grouped by key and otherwise in order.
fn group(log: &Log<'_>, op: OpId, sends: bool, sightings: &mut Vec<(KeyId, Sighting)>) {
    sightings.clear();
    for entry in log.entries(op).iter().filter(|entry| entry.is_send == sends) {
        let message = entry.message;
        sightings.push((log.message(message).key, Sighting { message, op }));
    }
    sightings.sort_by_key(|&(key, _)| key);
}

fn jumps_within<'a>(log: &'a Log<'_>, run: &'a [(KeyId, Sighting)]) -> impl Iterator<Item = Jump> + 'a {
    run.windows(2).filter_map(|pair| jump(log, pair[0].1, pair[1].1))
}

fn was_rebalanced(log: &Log<'_>, operation: Operation<'_>, key: KeyId) -> bool {
    let events = operation
        .marks("rebalance-log")
        .filter_map(serde_json::Value::as_array)
        .flatten();
    let mut keys = events.filter_map(|event| event["keys"].as_array()).flatten();
    keys.any(|name| log.key_named(name.clone().into()) == Some(key))
}

/// Follows each consumer through its polls.
pub(super) fn poll_jumps(log: &Log<'_>) -> Jumps {
    let mut jumps = Jumps::default();
    // The last message that each consumer polled from each key.
    let mut consumers: FxHashMap<ProcessId, FxHashMap<KeyId, Sighting>> = FxHashMap::default();
    let mut sightings = Vec::new();
    for operation in log
        .history
        .operations()
        .filter(|operation| operation.f() != "send")
    {
        let consumer = consumers.entry(operation.process()).or_default();
        let is_blind = log.loses_position(operation);
        if is_blind {
            consumer.clear();
        } else if is_assignment(operation) && operation.outcome() == Outcome::Ok {
            let (keys, is_rewound) = (log.assigned_keys(operation), rewinds(operation));
            consumer.retain(|key, _| !is_rewound && keys.contains(key));
        }
        group(log, operation.id(), false, &mut sightings);
        for run in sightings.chunk_by(|one, other| one.0 == other.0) {
            let ((key, first), (_, last)) = (run[0], run[run.len() - 1]);
            let mut within = jumps_within(log, run).peekable();
            if within.peek().is_some() && !was_rebalanced(log, operation, key) {
                jumps.within.extend(within);
            }
            if is_blind || operation.outcome() != Outcome::Ok {
                continue;
            }
            let before = consumer.insert(key, last);
            jumps
                .between
                .extend(before.and_then(|before| jump(log, before, first)));
        }
    }
    jumps
}

/// Follows each producer through its sends. Between operations, only jumps back are returned.
pub(super) fn send_jumps(log: &Log<'_>) -> Jumps {
    let mut jumps = Jumps::default();
    let mut producers: FxHashMap<ProcessId, FxHashMap<KeyId, Sighting>> = FxHashMap::default();
    let mut sightings = Vec::new();
    for operation in log
        .history
        .operations()
        .filter(|operation| operation.f() != "poll")
    {
        let latest = producers.entry(operation.process()).or_default();
        // As in Jepsen, a process that gives up a key starts a new sequence of sends to it.
        if is_assignment(operation) && operation.outcome() != Outcome::Fail {
            let keys = log.assigned_keys(operation);
            latest.retain(|key, _| keys.contains(key));
        }
        group(log, operation.id(), true, &mut sightings);
        for run in sightings.chunk_by(|one, other| one.0 == other.0) {
            jumps.within.extend(jumps_within(log, run));
            let ((key, first), (_, last)) = (run[0], run[run.len() - 1]);
            // An indeterminate send may take effect after the process's later ones, so it is not recorded as the
            // latest send.
            let before = match operation.outcome() {
                Outcome::Ok => latest.insert(key, last),
                Outcome::Info => latest.get(&key).copied(),
                Outcome::Fail => None,
            };
            let between = before.and_then(|before| jump(log, before, first));
            jumps.between.extend(between.filter(|jump| jump.delta < 1));
        }
    }
    jumps
}
