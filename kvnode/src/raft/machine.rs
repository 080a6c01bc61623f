//! Applies committed entries to the state, in memory.
//!
//! The state is rebuilt at startup from the newest snapshot and the log after it, so applying does no disk
//! I/O. Readers hold the lock for one lookup, and tasks that wait for an index watch `applied`.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::RwLock;
use tokio::sync::watch;
use tracing::warn;

use super::snapshot::{SnapshotDir, SnapshotFile};
use super::{Entry, LogId, Snapshot, SnapshotMeta, StoredMembership, TypeConfig};
use crate::env::fs::off_worker;
use crate::env::worker::aside;
use crate::env::{clock, fs};
use crate::raft::hooks::{Place, Rules};
use crate::state::change_log::Feed;
use crate::state::command::Outcome;
use crate::state::control::Control;
use crate::state::{Changes, State};

/// Pause before a snapshot is tried again on a full disk.
const FULL_RETRY: Duration = Duration::from_secs(1);
/// After an entry that changes more keys than this, applying yields so that heartbeats can run.
const MANY: usize = 1000;

/// The state machine; clones share one state.
#[derive(Clone)]
pub struct Machine {
    inner: Arc<RwLock<Inner>>,
    applied: watch::Sender<u64>,
    snapshots: SnapshotDir,
    rules: Arc<dyn Rules>,
}

#[derive(Default)]
struct Inner {
    replica: Replica,
    feed: Feed,
}

/// The result of applying the log up to some entry.
#[derive(Default)]
pub(crate) struct Replica {
    /// That entry's id, and the membership at that point.
    pub meta: SnapshotMeta,
    /// The keys.
    pub state: State,
}

impl Replica {
    /// Applies the next entry and returns its outcome.
    pub(crate) fn apply(
        &mut self,
        entry: Entry,
        place: Place,
        rules: &dyn Rules,
        changes: &mut Changes,
    ) -> Outcome {
        let (id, index) = (entry.log_id, entry.log_id.index);
        self.meta.last_log_id = Some(id);
        match entry.payload {
            EntryPayload::Normal(command) => {
                let at = (id.leader_id.term, index, place);
                return rules.apply(&mut self.state, at, &command, changes);
            }
            EntryPayload::Blank => {}
            EntryPayload::Membership(membership) => {
                self.meta.last_membership = StoredMembership::new(Some(id), membership);
            }
        }
        self.state.skip(index);
        Outcome::Nothing
    }
}

/// Fails for an entry that this version must neither apply nor skip.
pub(crate) fn check_decodable(entry: &Entry) -> io::Result<()> {
    let EntryPayload::Normal(command) = &entry.payload else {
        return Ok(());
    };
    Control::of(command).map(drop).map_err(|error| {
        let message = format!("cannot apply log entry {}: {error}", entry.log_id.index);
        io::Error::new(io::ErrorKind::InvalidData, message)
    })
}

impl Machine {
    /// A machine without any state, keeping its snapshots in `snapshots`.
    pub fn new(snapshots: SnapshotDir, rules: Arc<dyn Rules>) -> Machine {
        Machine {
            inner: Arc::default(),
            applied: watch::Sender::new(0),
            snapshots,
            rules,
        }
    }

    /// Calls `look` with the state. Keep it short, since it blocks applying.
    pub fn look<T>(&self, look: impl FnOnce(&State) -> T) -> T {
        look(&self.inner.read().replica.state)
    }

    /// Calls `look` with the change log and the current revision.
    pub fn look_at_feed<T>(&self, look: impl FnOnce(&Feed, u64) -> T) -> T {
        let inner = self.inner.read();
        look(&inner.feed, inner.replica.state.revision())
    }

    /// Where snapshots are kept.
    pub fn snapshots(&self) -> &SnapshotDir {
        &self.snapshots
    }

    /// Waits until the entry at `index` is applied.
    pub async fn wait_applied(&self, index: u64) {
        if *self.applied.borrow() >= index {
            return;
        }
        let mut applied = self.applied.subscribe();
        // The sender lives as long as `self`, so this cannot fail.
        let _ = applied.wait_for(|applied| *applied >= index).await;
    }

    /// Waits until the state has reached this [revision](State::revision).
    pub(crate) async fn wait_revision(&self, revision: u64) {
        let behind = |state: &State| (state.revision() < revision).then(|| state.applied());
        while let Some(applied) = self.look(behind) {
            self.wait_applied(applied + 1).await;
        }
    }

    /// A copy of the current state, with its snapshot metadata. This is cheap, because the copy shares
    /// structure with the original.
    pub fn frozen(&self) -> (SnapshotMeta, State) {
        let replica = &self.inner.read().replica;
        self.rules.frozen(replica.meta.clone(), replica.state.clone())
    }
}

impl RaftStateMachine<TypeConfig> for Machine {
    type SnapshotData = SnapshotFile;
    type SnapshotBuilder = Machine;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        let meta = &self.inner.read().replica.meta;
        Ok((meta.last_log_id, meta.last_membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + OptionalSend,
    {
        let mut changes = Changes::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            check_decodable(&entry)?;
            let index = entry.log_id.index;
            let place = if responder.is_some() {
                Place::Proposer
            } else {
                Place::Follower
            };
            let (outcome, changed) = {
                let mut inner = self.inner.write();
                let outcome = inner.replica.apply(entry, place, &*self.rules, &mut changes);
                let changed = changes.len();
                let revision = inner.replica.state.revision();
                inner.feed.push(revision, &mut changes);
                (outcome, changed)
            };
            self.applied.send_replace(index);
            if let Some(responder) = responder {
                responder.send(outcome);
            }
            if changed > MANY {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotFile) -> io::Result<()> {
        // Decoding a large state takes long enough to miss heartbeats.
        let (found, state) = off_worker({
            let snapshot = snapshot.clone();
            move || snapshot.read()
        })
        .await?;
        if found != *meta {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                format!(
                    "{}: the snapshot covers {found}, but {meta} was announced",
                    snapshot.path.display()
                ),
            ));
        }
        let applied = state.applied();
        let snapshots = self.snapshots.clone();
        off_worker(move || snapshots.adopt(&snapshot.path, applied)).await?;
        let state = self.look(|before| self.rules.installed(before, state));
        let now = Inner {
            feed: Feed::starting_after(state.revision()),
            replica: Replica {
                meta: meta.clone(),
                state,
            },
        };
        let before = std::mem::replace(&mut *self.inner.write(), now);
        // Freeing millions of keys is also slow.
        drop(aside(move || drop(before)));
        self.applied.send_replace(applied);
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self
            .snapshots
            .newest()?
            .map(|(meta, snapshot)| Snapshot { meta, snapshot }))
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Machine {
    type SnapshotData = SnapshotFile;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        loop {
            let (meta, state) = self.frozen();
            let snapshots = self.snapshots.clone();
            let build = move || {
                let snapshot = snapshots.save(&meta, &state)?;
                io::Result::Ok(Snapshot { meta, snapshot })
            };
            match off_worker(build).await {
                // openraft treats any error as fatal, but a full disk may be temporary.
                Err(error) if fs::is_full(&error) => {
                    warn!(%error, "not enough disk space for a snapshot; retrying");
                    clock::sleep(FULL_RETRY).await;
                }
                built => return built,
            }
        }
    }
}
