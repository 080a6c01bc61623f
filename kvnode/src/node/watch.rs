//! A watch on this group's change log. Transports use `shard::watch`, which covers all groups.
//!
//! A watch returns every change after a log index once and in order, or ends with an error. It is never silent about
//! changes that it cannot see. A node that applies nothing may be idle or cut off, and heartbeats do not tell which: a
//! deposed leader keeps sending them to its minority. So an idle watch has a quorum confirm that the node is up to
//! date, as a linearizable read does.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::config::timeout::Timeout;
use crate::env::clock::{self, Instant};
use crate::node::service::Service;
use crate::state::slots::{Slot, slot_of, slot_of_prefix};
use crate::state::{Change, State};

/// Time without a matching change after which progress is reported, so that both sides notice a dead connection.
pub(crate) const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// Time without an applied entry after which a quorum must confirm that the node is up to date.
const CONFIRM_AFTER: Duration = Duration::from_secs(1);
/// How long that confirmation may take. A failover takes only a fraction of this, so it does not end a watch.
const CONFIRM_WITHIN: Timeout = Timeout::at_least_ms(3_000).elections(8);
/// Changes examined under one lock of the state machine.
const BATCH_CHANGES: usize = 512;
/// Bytes of values in one batch. A batch always holds whole entries.
const BATCH_BYTES: usize = 256 << 10;

/// The keys that a watch follows.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Keys {
    /// One key.
    Key(Arc<str>),
    /// All keys that start with this.
    Prefix(String),
}

impl Keys {
    /// The slot of all these keys, if they share one.
    pub(crate) fn slot(&self) -> Option<Slot> {
        match self {
            Keys::Key(key) => Some(slot_of(key)),
            Keys::Prefix(prefix) => slot_of_prefix(prefix),
        }
    }

    fn contains(&self, key: &str) -> bool {
        match self {
            Keys::Key(wanted) => **wanted == *key,
            Keys::Prefix(prefix) => key.starts_with(prefix.as_str()),
        }
    }
}

/// What a watch returns.
pub(crate) enum Update {
    /// Changes to watched keys.
    Changes(Batch),
    /// No watched key has changed up to [`Watch::after`].
    Progress,
}

/// The changes of one or more whole log entries.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Batch {
    changes: Vec<(u64, Change)>,
    /// Bytes of their values.
    pub(crate) bytes: usize,
}

impl Batch {
    /// The changes of several groups up to a revision, in order.
    pub(crate) fn merged<'a>(batches: impl Iterator<Item = &'a Batch>, until: u64) -> Batch {
        let all = batches.flat_map(|batch| &batch.changes);
        let mut changes: Vec<_> = all.filter(|(index, _)| *index <= until).cloned().collect();
        changes.sort_by_key(|(index, _)| *index);
        let values = changes.iter().flat_map(|(_, change)| &change.value);
        let bytes = values.map(|value| value.len()).sum();
        Batch { changes, bytes }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    /// Each entry's index and changes, in order.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (u64, impl Iterator<Item = &Change>)> {
        let entries = self.changes.chunk_by(|(one, _), (other, _)| one == other);
        entries.map(|entry| (entry[0].0, entry.iter().map(|(_, change)| change)))
    }
}

/// Why a watch cannot start or continue.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum WatchError {
    /// Some of the changes are no longer kept.
    #[error(
        "changes after index {after} were compacted on this node: read the keys again, and watch from that read's index"
    )]
    Compacted { after: u64 },
    /// Keys may be changing without this node's knowledge.
    #[error(
        "this node cannot confirm with a quorum that it is up to date: watch from index {after} at another node"
    )]
    CutOff { after: u64 },
    /// The node is shutting down.
    #[error("this node is stopping: resume the watch at another node")]
    Stopping,
    /// This node's group, or another that the watch needs, is fenced for this reason.
    #[error("{0}")]
    Fenced(String),
}

/// A position in the change log.
pub(crate) struct Watch<S> {
    service: Arc<S>,
    keys: Keys,
    after: u64,
}

impl<S: Service> Watch<S> {
    /// Starts after the index `from`, or else after every write that was acknowledged before the call.
    pub(crate) async fn start(service: Arc<S>, keys: Keys, from: Option<u64>) -> Result<Self, WatchError> {
        let confirmed = is_up_to_date(&service).await;
        let (after, kept) = service.node().machine.look_at_feed(|feed, applied| {
            let after = from.unwrap_or(applied);
            (after, feed.after(after).is_some())
        });
        match (confirmed, kept) {
            (false, _) => Err(WatchError::CutOff { after }),
            (true, false) => Err(WatchError::Compacted { after }),
            (true, true) => Ok(Watch { service, keys, after }),
        }
    }

    /// The index up to which all changes have been returned. Another watch can resume from it, at any node.
    pub(crate) fn after(&self) -> u64 {
        self.after
    }

    /// Waits for the next update. Dropping the future loses no change.
    pub(crate) async fn next(&mut self) -> Result<Update, WatchError> {
        let keep_alive = clock::now() + KEEP_ALIVE;
        let is_sharded = |watch: &Self| watch.service.node().shard().is_some();
        let was_sharded = is_sharded(self);
        loop {
            let node = self.service.node();
            tokio::select! {
                biased;
                () = node.work.ending() => return Err(WatchError::Stopping),
                () = node.machine.wait_revision(self.after + 1) => {}
                confirmed = self.confirm_when_idle(keep_alive) => {
                    if !confirmed {
                        return Err(WatchError::CutOff { after: self.after });
                    }
                }
            }
            if let Some(why) = node.fenced() {
                return Err(WatchError::Fenced(why));
            }
            let batch = self.advance()?;
            if !batch.changes.is_empty() {
                return Ok(Update::Changes(batch));
            }
            // Also return when the cluster becomes sharded, because the caller must then follow the other groups too.
            if clock::now() >= keep_alive || is_sharded(self) != was_sharded {
                return Ok(Update::Progress);
            }
        }
    }

    /// Waits a while, and returns whether the node is still up to date. One confirmation serves all watches.
    async fn confirm_when_idle(&self, at_latest: Instant) -> bool {
        let idle_since = clock::now();
        clock::sleep(CONFIRM_AFTER.min(at_latest.saturating_duration_since(idle_since))).await;
        let node = self.service.node();
        let confirmed = node.gate.confirmed_since(idle_since);
        confirmed.is_some_and(|index| index <= node.machine.look(State::applied))
            || is_up_to_date(&self.service).await
    }

    /// Takes the next matching changes, if any, and moves past the entries that were examined.
    pub(crate) fn advance(&mut self) -> Result<Batch, WatchError> {
        let after = self.after;
        let found = self.service.node().machine.look_at_feed(|feed, applied| {
            let mut all = feed.after(after)?.peekable();
            let (mut batch, mut examined) = (Batch::default(), 0);
            while let Some((index, change)) = all.next() {
                examined += 1;
                if self.keys.contains(&change.key) {
                    batch.bytes += change.value.as_ref().map_or(0, |value| value.len());
                    batch.changes.push((*index, change.clone()));
                }
                // Stop only between entries: a client resumes after a whole entry.
                let entry_ends = all.peek().is_none_or(|(next, _)| next != index);
                if entry_ends && (examined >= BATCH_CHANGES || batch.bytes >= BATCH_BYTES) {
                    return Some((batch, *index));
                }
            }
            Some((batch, after.max(applied)))
        });
        let (batch, until) = found.ok_or(WatchError::Compacted { after })?;
        self.after = until;
        Ok(batch)
    }
}

/// Whether the node has applied every write that was acknowledged before the call.
async fn is_up_to_date<S: Service>(service: &Arc<S>) -> bool {
    let deadline = CONFIRM_WITHIN.deadline(&service.node().config);
    service.barrier(deadline).await.is_ok()
}
