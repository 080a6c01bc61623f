//! Finds the committed messages that a log does not hold.

use rustc_hash::FxHashMap;

use super::anomalies::{Case, Jump, Sighting};
use super::read::{KeyId, Log, Message, MessageId};
use super::scans::{self, End, Scan};
use crate::history::{OpId, Outcome};
use crate::sort::ColdSort;

#[derive(Default)]
pub(super) struct Losses {
    /// The `lost-write` cases.
    pub(super) lost: Vec<Case>,
    pub(super) unseen: Vec<Case>,
    /// Messages that no poll returned, but that a consumer might still get or may have got.
    pub(super) undecided: Vec<MessageId>,
    /// A message that was polled, and the last poll of a scan that lacks it but may have ended early.
    pub(super) short_scan: Option<(MessageId, OpId)>,
    keys: Vec<Extent>,
    has_retention: bool,
}

/// What the scans show of one key.
#[derive(Clone, Copy, Default)]
struct Extent {
    /// The last poll that found its end.
    end: Option<OpId>,
    /// The highest index that a scan from the beginning reached.
    reached: Option<u32>,
    /// The highest index at which such a scan found the log to begin; `u32::MAX` if the log was empty.
    beginning: Option<u32>,
}

impl Losses {
    /// With `has_retention`, the log may delete its oldest messages.
    pub(super) fn find(log: &Log<'_>, has_retention: bool) -> Losses {
        let mut scans = scans::find(log);
        scans.cold_sort_by_key(|scan| (scan.key, scan.last));
        let mut keys = vec![Extent::default(); log.keys.len()];
        for scan in &scans {
            let extent = &mut keys[scan.key as usize];
            let end = (scan.end == End::Known).then_some(scan.last);
            extent.end = end.or(extent.end);
            if scan.is_from_beginning {
                let (low, high) = scan.span.unzip();
                extent.reached = extent.reached.max(high);
                extent.beginning = extent.beginning.max(low.or(end.map(|_| u32::MAX)));
            }
        }
        let mut losses = Losses {
            keys,
            has_retention,
            ..Losses::default()
        };
        losses.add_unpolled(log);
        scans.retain(|scan| scan.is_from_beginning);
        for scans in scans.chunk_by(|one, other| one.key == other.key) {
            losses.add_vanished(log, scans);
        }
        losses
    }

    /// Whether retention may have deleted the message that is `back` places before this one.
    fn is_before_beginning(&self, message: &Message<'_>, back: u32) -> bool {
        let bounds = message.indexes.zip(self.keys[message.key as usize].beginning);
        self.has_retention && bounds.is_none_or(|((index, _), beginning)| index - back < beginning)
    }

    pub(super) fn may_have_expired(&self, message: &Message<'_>) -> bool {
        self.is_before_beginning(message, 0)
    }

    /// Whether a consumer skipped only messages that retention may have deleted.
    pub(super) fn excuses(&self, log: &Log<'_>, jump: &Jump) -> bool {
        jump.delta > 1 && self.is_before_beginning(log.message(jump.to.message), 1)
    }

    /// The number of a key with retention whose beginning is unknown, so that any loss could be an expiry.
    pub(super) fn unscanned_key(&self, log: &Log<'_>) -> Option<usize> {
        (0..self.keys.len()).find(|&key| {
            self.has_retention && self.keys[key].beginning.is_none() && !log.keys[key].numbers.is_empty()
        })
    }

    /// Whether scans from the beginning reached every message.
    pub(super) fn is_fully_scanned(&self, log: &Log<'_>) -> bool {
        log.messages
            .iter()
            .all(|message| message.indexes.unzip().0 <= self.keys[message.key as usize].reached)
    }

    /// Classifies the committed messages that no successful poll returned.
    fn add_unpolled(&mut self, log: &Log<'_>) {
        let mut highest: Vec<Option<(u32, Sighting)>> = vec![None; log.keys.len()];
        for (id, message) in (0..).zip(&log.messages) {
            let highest = &mut highest[message.key as usize];
            if let (Some(op), Some((index, _))) = (message.reader, message.indexes)
                && highest.is_none_or(|(before, _)| before < index)
            {
                *highest = Some((index, Sighting { message: id, op }));
            }
        }
        for (id, message) in (0..)
            .zip(&log.messages)
            .filter(|(_, message)| message.reader.is_none())
        {
            let Some(writer) = self.required_writer(log, message) else {
                continue;
            };
            let key = message.key as usize;
            // A batch of sends need not be atomic, but a transaction is committed once one of its messages is polled.
            let is_transaction = log.history.operation(writer).f() == "txn";
            let is_acknowledged = message.outcome == Some(Outcome::Ok);
            let commit = self.keys[key]
                .end
                .filter(|_| is_transaction && !is_acknowledged)
                .and_then(|end| polled_before(log, writer, message.key, end));
            let end = self.keys[key]
                .end
                .filter(|&end| log.precedes(writer, end) || commit.is_some());
            let is_below = |bound: u32| message.indexes.is_some_and(|(_, last)| last <= bound);
            let is_certain =
                !log.has_blind_poll || end.is_some() || self.keys[key].reached.is_some_and(is_below);
            match (highest[key].filter(|&(bound, _)| is_below(bound)), end) {
                (Some((_, later)), _) if is_certain => self.lost.push(Case::Passed(id, later)),
                (Some(_), _) => self.undecided.push(id),
                (None, Some(end)) => self
                    .unseen
                    .push(commit.map_or(Case::Unseen(id, end), |seen| Case::Torn(id, end, seen))),
                (None, None) if is_acknowledged || is_transaction => self.undecided.push(id),
                (None, None) => {}
            }
        }
    }

    /// The writer of a message that the log must hold.
    fn required_writer(&self, log: &Log<'_>, message: &Message<'_>) -> Option<OpId> {
        message
            .writer
            .filter(|writer| log.is_committed[writer.0 as usize] && !self.may_have_expired(message))
    }

    /// Classifies the messages that were polled once, and that a later scan lacks. `scans` are those of one key from
    /// its beginning, in order.
    fn add_vanished(&mut self, log: &Log<'_>, scans: &[Scan]) {
        // A node may catch up, so only its last complete scan shows where its log ends.
        let node = |scan: &Scan| log.history.operation(scan.last).node();
        let complete = scans.iter().filter(|scan| scan.end == End::Known);
        let latest: FxHashMap<_, &Scan> = complete.map(|scan| (node(scan), scan)).collect();
        let may_lack = |scan: &&Scan| scan.end != End::Open || scan.span.is_some_and(|(low, _)| low > 0);
        let scans: Vec<&Scan> = scans.iter().filter(may_lack).collect();
        let Some(first) = scans.first() else { return };
        let mut ids: Vec<MessageId> = log.keys[first.key as usize].numbers.values().copied().collect();
        ids.sort_unstable();
        let allows_skips = log.history.knows("subscribe");
        for id in ids {
            let message = log.message(id);
            let (Some(writer), Some(reader), Some(last_reader)) = (
                self.required_writer(log, message),
                message.reader,
                message.last_reader,
            ) else {
                continue;
            };
            for scan in scans.iter().filter(|scan| !scan.messages.contains(&id)) {
                if !log.precedes(writer, scan.last) && !log.precedes(reader, scan.last) {
                    continue;
                }
                let exists = !log.precedes(last_reader, scan.last)
                    || latest.values().any(|other| other.messages.contains(&id));
                let (is_lost, is_in_doubt) = match (message.indexes.zip(scan.span), scan.end) {
                    (Some(((index, _), (low, _))), _) if index < low => (true, false),
                    // A gap is reported as a skip, where that is forbidden.
                    (Some(((index, _), (_, high))), _) if index <= high => (allows_skips, false),
                    (_, End::Known) if latest[&node(scan)].last == scan.last => (!exists, exists),
                    (_, End::Unconfirmed) => (false, !exists),
                    _ => (false, false),
                };
                if is_lost {
                    self.lost.push(Case::Vanished(id, scan.last));
                    break;
                }
                if is_in_doubt {
                    self.short_scan.get_or_insert((id, scan.last));
                }
            }
        }
    }
}

/// A message of `writer` that was polled before the operation `end` found the end of `key`.
fn polled_before(log: &Log<'_>, writer: OpId, key: KeyId, end: OpId) -> Option<Sighting> {
    let polls = &log.empty_polls[..log.empty_polls.partition_point(|poll| poll.0 <= end)];
    let &(.., earlier) = polls.iter().rfind(|poll| poll.1 == key)?;
    log.entries(writer)
        .iter()
        .filter(|entry| entry.is_send)
        .find_map(|entry| {
            let message = entry.message;
            let is_in_end = || {
                log.entries(end)[..earlier]
                    .iter()
                    .any(|polled| polled.message == message)
            };
            let reader = log.message(message).reader?;
            let op = if log.precedes(reader, end) {
                reader
            } else {
                is_in_end().then_some(end)?
            };
            Some(Sighting { message, op })
        })
}
