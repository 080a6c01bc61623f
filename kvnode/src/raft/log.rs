//! openraft's log store: entries are readable at once and fsynced in batches.
//!
//! The whole retained log is mirrored in memory, where replication and the state machine read it. Writes are
//! queued for a single thread, which writes everything queued as one batch with one fsync, and then runs the
//! callbacks. The next batch accumulates during that fsync.
//!
//! Invariants:
//! - an entry is in the mirror when `append` returns and on disk when its callback is
//!   called; a vote is on disk when `save_vote` returns;
//! - records reach the disk in the order in which they were queued;
//! - after a failed write nothing is written any more: the page cache may claim to
//!   hold what the disk lost, so a second fsync that succeeds proves nothing.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tracing::warn;

use super::queue::{Ended, Haste, Nothing, Receiver, Sender, queue};
use super::wal::{Kept, Record, Wal, WalError, is_covered};
use super::{Entry, LogId, TypeConfig, Vote};
use crate::env::clock;
use crate::env::fs::{Disk, is_full};
use crate::env::worker::{Queued, Worker};
use crate::histogram::Histogram;
use crate::raft::hooks::LogHooks;
use crate::state::command::{MAX_TXN_BYTES, Operation};

/// The maximum bytes of keys and values in one message to a follower. A message always has at least one
/// entry.
const READ_BYTES: usize = 2 << 20;
/// The size in bytes at which a batch takes no more jobs. A job is at most one openraft append, so a batch
/// stays far below the size that recovery accepts.
const BATCH_BYTES: u64 = 8 << 20;
/// The idle time after which the end of the file is sealed.
const IDLE: Duration = Duration::from_millis(20);
/// Pause between tries on a full disk.
const FULL_RETRY: Duration = Duration::from_millis(200);
/// The bytes that deletes must leave free on a full disk. They are reserved for votes and for a new leader's first
/// entry.
const LAST_BYTES: u64 = 64 << 10;

/// Which writes the disk has space for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Room {
    /// All writes.
    #[default]
    Plenty,
    /// The next snapshot, and commands that add no data.
    Little,
    /// Only writes that cannot be refused.
    None,
}

/// The log of this node.
#[derive(Clone)]
pub struct LogStore {
    mirror: Arc<RwLock<Mirror>>,
    queue: Sender<Job>,
    writer: Worker,
    shared: Arc<Shared>,
    has_other_rules: bool,
}

/// What the writer shares with the log. It notices a full disk sooner than the periodic disk check does.
#[derive(Default)]
struct Shared {
    /// The error that stopped the writer, if any.
    failure: OnceLock<String>,
    commits: Histogram,
    /// Bytes of commands on their way to the disk.
    behind: AtomicU64,
    unsent: AtomicU64,
    /// A batch is waiting for free space.
    full: AtomicBool,
    /// The headroom could not be replenished since the disk was last checked.
    short: AtomicBool,
    /// See [`Wal::headroom`].
    headroom: AtomicU64,
}

#[derive(Default)]
struct Mirror {
    entries: VecDeque<Entry>,
    first: u64,
    bytes: u64,
    /// Bytes ever pushed, including those found at start. Never decreases.
    written: u64,
    vote: Option<Vote>,
    purged: Option<LogId>,
    committed: Option<LogId>,
    room: Room,
    /// The value of `written` at which space becomes [`Room::Little`].
    plenty_until: u64,
    /// The value of `written` at which even deletes are refused.
    deletes_until: u64,
}

struct Job {
    records: Records,
    done: Done,
}

enum Records {
    One(Record),
    Entries(Vec<Entry>),
}

enum Done {
    Nobody,
    Raft(IOFlushed<TypeConfig>),
    Waiter(oneshot::Sender<io::Result<()>>),
}

impl Done {
    fn notify(self, written: &io::Result<()>) {
        let result = match written {
            Ok(()) => Ok(()),
            Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
        };
        match self {
            Done::Nobody => {}
            Done::Raft(callback) => callback.io_completed(result),
            Done::Waiter(waiter) => drop(waiter.send(result)),
        }
    }
}

impl LogStore {
    /// Opens the log kept in `directory` beside a snapshot that ends with `held`, and starts its writer thread.
    ///
    /// # Errors
    /// If a file is damaged, on an I/O error, or if entries not covered by the snapshot were proposed under
    /// other [rules](crate::state::RULES).
    pub fn open(
        disk: Arc<dyn Disk>,
        directory: &Path,
        held: Option<LogId>,
        keeping: Arc<dyn LogHooks>,
    ) -> Result<LogStore, WalError> {
        let (wal, kept) = Wal::open_if(disk, directory, |kept| match kept.of_other_rules {
            Some(other) if held.is_none_or(|held| !is_covered(&other, &held)) => Err(WalError::OtherRules {
                path: directory.to_owned(),
                index: other.index,
            }),
            _ => Ok(()),
        })?;
        let kept = keeping.found(kept);
        let (queue, jobs) = queue();
        let shared = Arc::new(Shared::default());
        let has_other_rules = kept.of_other_rules.is_some();
        let writer = Writer {
            wal,
            jobs,
            keeping,
            shared: shared.clone(),
            committed: None,
            records: Vec::new(),
            waiting: Vec::new(),
            untidy: None,
        };
        Ok(LogStore {
            mirror: Arc::new(RwLock::new(Mirror::new(kept))),
            queue,
            writer: Worker::start("log-writer", writer),
            shared,
            has_other_rules,
        })
    }

    /// The space level after another `coming` bytes of commands have been written.
    pub fn room(&self, coming: u64) -> Room {
        if self.shared.full.load(Ordering::Relaxed) || self.shared.short.load(Ordering::Relaxed) {
            return Room::None;
        }
        let mirror = self.mirror.read();
        match mirror.written + coming > mirror.plenty_until {
            true => mirror.room.max(Room::Little),
            false => mirror.room,
        }
    }

    /// Like [`LogStore::room`], for one operation. Deletes may also use the last free space and the log's headroom.
    pub(crate) fn room_for(&self, operation: &Operation, coming: u64) -> Room {
        let deletes = matches!(operation, Operation::Delete { .. } | Operation::Txn(_)) && !operation.adds();
        match self.room(coming) {
            Room::None if deletes && self.takes_deletes(coming) => Room::Little,
            room => room,
        }
    }

    /// The space level that a follower reports to its leader, given its disk's `room`. The leader proposes no deletes
    /// at [`Room::None`], so the follower reports [`Room::Little`] as long as it can still log them.
    pub(crate) fn room_to_report(&self, room: Room) -> Room {
        match room {
            Room::None if self.takes_deletes(LAST_BYTES) => Room::Little,
            room => room,
        }
    }

    fn takes_deletes(&self, coming: u64) -> bool {
        let mirror = self.mirror.read();
        !self.shared.full.load(Ordering::Relaxed) && mirror.written + coming <= mirror.deletes_until
    }

    /// Records the disk's free bytes, which determine how much more deletes may write.
    pub(crate) fn note_free(&self, free: u64) {
        let usable = free.saturating_add(self.shared.headroom.load(Ordering::Relaxed));
        let usable = usable.saturating_sub(LAST_BYTES + self.behind());
        let mut mirror = self.mirror.write();
        // Allow only half, because a command's weight only estimates its size in the log. The next disk check allows
        // half of what is left then.
        mirror.deletes_until = mirror.written.saturating_add(usable / 2);
    }

    /// Whether space may be too short for a single command of the maximum size.
    pub fn is_short_of_room(&self) -> bool {
        self.room(MAX_TXN_BYTES as u64) != Room::Plenty
    }

    /// The histogram of batch commit latencies.
    pub fn commits(&self) -> &Histogram {
        &self.shared.commits
    }

    /// Records the disk's space level, and the `spare` bytes that can be written before the level drops. Returns the
    /// previous level.
    pub fn note_room(&self, room: Room, spare: u64) -> Room {
        self.shared.short.store(false, Ordering::Relaxed);
        let mut mirror = self.mirror.write();
        mirror.plenty_until = mirror.written.saturating_add(spare);
        std::mem::replace(&mut mirror.room, room)
    }

    /// Whether this node has never been part of a cluster: it has no entries and has purged none.
    pub fn is_pristine(&self) -> bool {
        let mirror = self.mirror.read();
        mirror.entries.is_empty() && mirror.purged.is_none()
    }

    /// Bytes of the commands that the log retains.
    pub fn bytes(&self) -> u64 {
        self.mirror.read().bytes
    }

    /// Bytes of commands ever appended, including those found at start.
    pub fn written(&self) -> u64 {
        self.mirror.read().written
    }

    /// The index to purge up to so that the remaining entries take at most `bytes`; `None` if they already
    /// do.
    pub fn index_leaving(&self, bytes: u64) -> Option<u64> {
        let mirror = self.mirror.read();
        let mut left = 0;
        let first_too_many = mirror.entries.iter().rev().find(|entry| {
            left += weight(entry);
            left > bytes
        });
        first_too_many.map(|entry| entry.log_id.index)
    }

    /// Stops replicating entries up to `index`, so that openraft, which retains the entries that it is
    /// sending, can purge them. A follower that still lacks them gets a snapshot. An index of 0 lifts the
    /// restriction.
    pub fn give_up_sending(&self, index: u64) {
        self.shared.unsent.store(index, Ordering::Relaxed);
    }

    /// The index that was last given to [`LogStore::give_up_sending`].
    pub fn unsent(&self) -> u64 {
        self.shared.unsent.load(Ordering::Relaxed)
    }

    /// The last purged entry, if any. A snapshot covers it.
    pub fn purged(&self) -> Option<LogId> {
        self.mirror.read().purged
    }

    /// Discards the log if it conflicts with another leader's snapshot, and returns whether it did. This
    /// happens when the node stopped after installing the snapshot but before truncating its uncommitted
    /// entries.
    ///
    /// # Errors
    /// When the writer has stopped.
    pub fn yield_to(&self, snapshot: LogId) -> io::Result<bool> {
        let mut mirror = self.mirror.write();
        let at = snapshot.index.checked_sub(mirror.first);
        let same = at.and_then(|at| mirror.entries.get(at as usize));
        let last = mirror.entries.back().map(|entry| entry.log_id);
        let overtaken = match same {
            Some(entry) => entry.log_id != snapshot,
            // The log ends before the snapshot, but its last entries may be from a leader that never
            // committed them.
            None => last.is_some_and(|last| last.index < snapshot.index && last > snapshot),
        };
        if overtaken {
            // Entries after a conflicting entry cannot be part of the committed log.
            let first = mirror.first;
            mirror.truncate_from(first);
            mirror.purge(snapshot);
            self.enqueue(Records::One(Record::TruncateFrom(first)), Done::Nobody)?;
            self.enqueue(Records::One(Record::Purge(snapshot)), Done::Nobody)?;
        }
        Ok(overtaken)
    }

    /// Purges all entries that `snapshot` covers. A follower that lacks them gets the snapshot.
    ///
    /// # Errors
    /// When the writer has stopped.
    pub fn let_go(&self, snapshot: LogId) -> io::Result<()> {
        self.mirror.write().purge(snapshot);
        self.enqueue(Records::One(Record::Purge(snapshot)), Done::Nobody)
    }

    /// Whether some entries found at start were proposed under other [rules](crate::state::RULES).
    pub fn has_other_rules(&self) -> bool {
        self.has_other_rules
    }

    /// Bytes of commands that wait for this node's disk.
    pub fn behind(&self) -> u64 {
        self.shared.behind.load(Ordering::Relaxed)
    }

    /// Index of the last entry, if there is one.
    pub fn last_index(&self) -> Option<u64> {
        let mirror = self.mirror.read();
        mirror
            .entries
            .back()
            .map(|entry| entry.log_id.index)
            .or(mirror.purged.as_ref().map(|id| id.index))
    }

    /// Waits until everything that has been queued is on disk.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        let (waiter, done) = oneshot::channel();
        self.enqueue(Records::Entries(Vec::new()), Done::Waiter(waiter))?;
        done.await.map_err(|_| self.stopped())?
    }

    fn stopped(&self) -> io::Error {
        let why = self.shared.failure.get().map_or("it panicked", String::as_str);
        io::Error::other(format!("the log writer has stopped: {why}"))
    }

    fn enqueue(&self, records: Records, done: Done) -> io::Result<()> {
        if self.shared.failure.get().is_some() {
            return Err(self.stopped());
        }
        // A commit mark alone is not worth an fsync, so it does not wake the writer.
        let haste = match &records {
            Records::One(Record::Committed(_)) => Haste::Waits,
            Records::One(_) => Haste::Presses,
            Records::Entries(entries) => {
                let weight = entries.iter().map(weight).sum();
                self.shared.behind.fetch_add(weight, Ordering::Relaxed);
                Haste::Presses
            }
        };
        let sent = self.queue.send(Job { records, done }, haste);
        sent.map_err(|Ended| self.stopped())?;
        if haste == Haste::Presses {
            self.writer.wake();
        }
        Ok(())
    }
}

impl Mirror {
    fn new(kept: Kept) -> Mirror {
        let first = kept
            .entries
            .first()
            .map(|entry| entry.log_id.index)
            .or(kept.purged.as_ref().map(|log_id| log_id.index + 1))
            .unwrap_or(0);
        let bytes = kept.entries.iter().map(weight).sum();
        let written = bytes;
        let entries = kept.entries.into();
        Mirror {
            entries,
            first,
            bytes,
            written,
            vote: kept.vote,
            purged: kept.purged,
            committed: kept.committed,
            room: Room::Plenty,
            plenty_until: u64::MAX,
            deletes_until: u64::MAX,
        }
    }

    fn push(&mut self, entry: Entry) {
        let index = entry.log_id.index;
        assert_eq!(
            index,
            self.first + self.entries.len() as u64,
            "the log must not have a hole"
        );
        self.bytes += weight(&entry);
        self.written += weight(&entry);
        self.entries.push_back(entry);
    }

    fn truncate_from(&mut self, index: u64) {
        while self
            .entries
            .back()
            .is_some_and(|entry| entry.log_id.index >= index)
        {
            self.bytes -= self.entries.pop_back().as_ref().map_or(0, weight);
        }
    }

    fn purge(&mut self, log_id: LogId) {
        while self
            .entries
            .front()
            .is_some_and(|entry| is_covered(&entry.log_id, &log_id))
        {
            self.bytes -= self.entries.pop_front().as_ref().map_or(0, weight);
        }
        self.first = log_id.index + 1;
        self.purged = Some(log_id);
    }

    fn range(&self, start: u64, end: u64) -> impl Iterator<Item = &Entry> {
        let last = self.first + self.entries.len() as u64;
        let (start, end) = (start.clamp(self.first, last), end.clamp(self.first, last));
        let start = (start - self.first) as usize;
        self.entries.range(start..start.max((end - self.first) as usize))
    }
}

/// An entry's approximate size in memory and on disk, in bytes.
pub fn weight(entry: &Entry) -> u64 {
    match &entry.payload {
        EntryPayload::Normal(command) => command.weight() as u64,
        EntryPayload::Blank | EntryPayload::Membership(_) => 64,
    }
}

/// The thread that writes.
struct Writer {
    wal: Wal,
    jobs: Receiver<Job>,
    keeping: Arc<dyn LogHooks>,
    shared: Arc<Shared>,
    /// A commit mark, which rides along with the next batch.
    committed: Option<Record>,
    records: Vec<Record>,
    waiting: Vec<Done>,
    /// A fatal error from tidying the files. The next batch fails with it.
    untidy: Option<io::Error>,
}

impl Queued for Writer {
    fn run(mut self) {
        while let Some(job) = self.next_job() {
            let written = self.write(job);
            if written.is_err() {
                // Fail the jobs that were queued before the error was known.
                while let Ok(job) = self.jobs.next(None) {
                    job.done.notify(&written);
                }
                return;
            }
        }
    }

    fn catch_up(&mut self) {
        while let Ok(job) = self.jobs.next(Some(Duration::ZERO)) {
            let written = self.write(job);
            if written.is_err() {
                // As in `run`, nothing is written after a failure.
                while let Some(job) = self.jobs.waiting() {
                    job.done.notify(&written);
                }
            }
        }
    }
}

impl Writer {
    /// Writes a job and those queued behind it as one batch, and notifies their waiters.
    fn write(&mut self, job: Job) -> io::Result<()> {
        let mut weight = 0;
        let mut next = Some(job);
        while let Some(Job { records, done }) = next {
            match records {
                Records::One(record @ Record::Committed(_)) => self.committed = Some(record),
                Records::One(record) => self.records.push(record),
                Records::Entries(entries) => {
                    weight += entries.iter().map(self::weight).sum::<u64>();
                    self.records.extend(entries.into_iter().map(Record::Append));
                }
            }
            self.waiting.push(done);
            next = if weight < BATCH_BYTES {
                self.jobs.waiting()
            } else {
                None
            };
        }
        self.records.retain(|record| self.keeping.keeps(record));
        let written = match self.untidy.take() {
            Some(error) => Err(error),
            None if self.records.is_empty() => Ok(()),
            None => {
                self.records.extend(self.committed.take());
                self.commit()
            }
        };
        self.records.clear();
        self.shared.behind.fetch_sub(weight, Ordering::Relaxed);
        if let Err(error) = &written {
            let _ = self.shared.failure.set(error.to_string());
        }
        self.waiting.drain(..).for_each(|done| done.notify(&written));
        if written.is_ok() {
            self.untidy = self.wal.tidy().err();
            self.publish_space();
        }
        written
    }

    fn publish_space(&mut self) {
        self.shared.headroom.store(self.wal.headroom(), Ordering::Relaxed);
        if self.wal.take_shortage() {
            self.shared.short.store(true, Ordering::Relaxed);
        }
    }

    /// Waits for the next job. If none arrives within [`IDLE`], seals the end of the file and keeps waiting.
    fn next_job(&mut self) -> Option<Job> {
        let job = self.jobs.next(Some(IDLE)).or_else(|nothing| match nothing {
            Nothing::More => Err(nothing),
            Nothing::Yet => {
                // The seal is only a hint for recovery, so a full disk does not matter here. Any other error
                // will recur on the next batch.
                if self.untidy.is_none() {
                    let _ = self.wal.seal();
                    self.wal.restore_headroom();
                    self.publish_space();
                }
                self.jobs.next(None)
            }
        });
        job.ok()
    }

    /// Writes the batch. On a full disk it waits for space, which is safe because nothing was partly written
    /// or acknowledged.
    fn commit(&mut self) -> io::Result<()> {
        loop {
            let begun = clock::now();
            let written = self.wal.commit(&self.records);
            self.shared.commits.observe(begun.elapsed());
            let full = matches!(&written, Err(error) if is_full(error));
            if full != self.shared.full.swap(full, Ordering::Relaxed) {
                match full {
                    true => warn!("the disk is full: writes are refused until space is freed"),
                    false => warn!("the disk has free space again"),
                }
            }
            if !full {
                return written;
            }
            clock::block(FULL_RETRY);
        }
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let start = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        Ok(self.mirror.read().range(start, end).cloned().collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mirror = self.mirror.read();
        let mut room = READ_BYTES as u64;
        let mut entries = Vec::new();
        for entry in mirror.range(start, end) {
            let weight = weight(entry);
            if !entries.is_empty() && weight > room {
                break;
            }
            room = room.saturating_sub(weight);
            entries.push(entry.clone());
        }
        Ok(entries)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.mirror.read().vote.clone())
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = LogStore;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let mirror = self.mirror.read();
        let last = mirror.entries.back().map(|entry| entry.log_id);
        Ok(LogState {
            last_purged_log_id: mirror.purged,
            last_log_id: last.or_else(|| mirror.purged),
        })
    }

    async fn get_log_reader(&mut self) -> LogStore {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let (waiter, done) = oneshot::channel();
        self.enqueue(Records::One(Record::Vote(vote.clone())), Done::Waiter(waiter))?;
        done.await.map_err(|_| self.stopped())??;
        self.mirror.write().vote = Some(vote.clone());
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.mirror.write().committed.clone_from(&committed);
        self.enqueue(Records::One(Record::Committed(committed)), Done::Nobody)
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.mirror.read().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries: Vec<Entry> = entries.into_iter().collect();
        {
            let mut mirror = self.mirror.write();
            for entry in &entries {
                mirror.push(entry.clone());
            }
        }
        self.enqueue(Records::Entries(entries), Done::Raft(callback))
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last.map_or(0, |log_id| log_id.index + 1);
        self.mirror.write().truncate_from(from);
        self.enqueue(Records::One(Record::TruncateFrom(from)), Done::Nobody)
    }

    async fn purge(&mut self, log_id: LogId) -> io::Result<()> {
        self.mirror.write().purge(log_id);
        self.enqueue(Records::One(Record::Purge(log_id)), Done::Nobody)
    }
}

#[cfg(test)]
mod tests {
    use openraft::StorageHelper;
    use openraft::entry::RaftEntry;
    use openraft::vote::leader_id_std::CommittedLeaderId;

    use super::*;
    use crate::env::fs::RealDisk;
    use crate::raft::SnapshotMeta;
    use crate::raft::hooks::Honest;
    use crate::raft::machine::Machine;
    use crate::raft::snapshot::SnapshotDir;
    use crate::state::State;

    #[tokio::test]
    async fn a_log_yields_to_a_snapshot_that_has_overtaken_it() {
        // The next leader had only 12 of these entries, and its snapshot arrived before the power failed.
        yields(1, 20, Some(12)).await;
        // Uncommitted entries from a leader with a later term than the snapshot's.
        yields(3, 12, None).await;
        yields(3, 15, None).await;
        yields(3, 20, None).await;
    }

    /// Checks that a log with entries of `term` up to index `last` is discarded for a snapshot of term 2 up to index
    /// 15, and that the log then continues after the snapshot.
    async fn yields(term: u64, last: u64, committed: Option<u64>) {
        let id = |term, index| LogId::new(CommittedLeaderId::new(term), index);
        let directory = tempfile::tempdir().unwrap();
        let log_path = directory.path().join("log");
        let (mut wal, _) = Wal::open(Arc::new(RealDisk), &log_path).unwrap();
        let entries =
            (0..=last).map(|index| Record::Append(Entry::new(id(term, index), EntryPayload::Blank)));
        let committed = Record::Committed(committed.map(|index| id(term, index)));
        wal.commit(&entries.chain([committed]).collect::<Vec<_>>())
            .unwrap();
        drop(wal);
        let held = id(2, 15);
        let snapshots = SnapshotDir::open(Arc::new(RealDisk), &directory.path().join("snapshots")).unwrap();
        let meta = SnapshotMeta {
            last_log_id: Some(held),
            ..SnapshotMeta::default()
        };
        let state = State::from_parts(15, 0, [], crate::state::sessions::Sessions::default());
        snapshots.save(&meta, &state).unwrap();
        for start in [1, 2] {
            let mut log =
                LogStore::open(Arc::new(RealDisk), &log_path, Some(held), Arc::new(Honest)).unwrap();
            assert_eq!(log.yield_to(held).unwrap(), start == 1);
            let mut machine = Machine::new(snapshots.clone(), Arc::new(Honest));
            let mut storage = StorageHelper::new(&mut log, &mut machine).with_id("n1".parse().unwrap());
            storage.get_initial_state().await.expect("openraft starts");
            assert_eq!(log.get_log_state().await.unwrap().last_log_id, Some(held));
            let next = Entry::new(id(2, 16), EntryPayload::Blank);
            if start == 1 {
                // Append and truncate, as after a leader change: records after the purge must stay in order.
                log.append([next], IOFlushed::noop()).await.unwrap();
                log.truncate_after(Some(held)).await.unwrap();
            }
            let vote = Vote::new(start, "n1".parse().unwrap());
            log.save_vote(&vote).await.unwrap();
        }
    }
}
