//! The write-ahead log: segments of checksummed batches, with one fsync per batch.
//!
//! Why not an embedded database such as redb: here a batch costs one write and one fdatasync, old entries are
//! deleted a file at a time, a full disk is survived by waiting, and damage is reported with an offset. Speed
//! is not the reason.
//!
//! Layout: files `wal-NUMBER.log`, each starting with the magic bytes, a salt, and a batch that repeats the
//! vote and the purge and commit marks, so that older files can be deleted. A batch is
//! `length u32 | crc32 u32 | number u64 | records`; the checksum covers salt, number and
//! records, and batches are numbered without a gap across files.
//!
//! A batch is written only after the previous one was synced. So an unreadable batch is one of two things:
//! - damage, if a later batch is intact. The node must stop, because it may have acknowledged that batch;
//! - a torn write, if no later batch is intact. It was never acknowledged, and is truncated. To distinguish
//!   damage to the *last* batch from a torn write, the writer appends an empty batch (a seal) as soon as it
//!   is idle.
//!
//! A readable batch is not necessarily on disk. A process that stopped before its last sync, or because that
//! sync failed, leaves the batch in the page cache. Pages whose writeback failed count as clean, so no later
//! sync writes them. Since the node trusts and acknowledges what it reads at startup, it first rewrites the
//! last file. Earlier files were synced before the next was started.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::{Entry, LogId, Vote, codec};
use crate::env::fs::{Disk, DiskFile, LEAVING, is_full};
use crate::state::RULES;
use crate::state::command::Operation;

pub(crate) mod batch;

use batch::{HEAD, Salt};

/// Bytes after which a new file is begun.
const SEGMENT_BYTES: u64 = 16 << 20;
/// The bytes preallocated at a time, ahead of the batches.
const RESERVE_BYTES: u64 = 1 << 20;
/// Room that stays reserved after the last batch, so that deletes can be logged when another program has filled the
/// disk.
const HEADROOM_BYTES: u64 = 1 << 20;
/// The size in bytes at which a batch counts as large. No space is preallocated for a large batch.
const LARGE_BYTES: u64 = 128 << 10;
/// One change to the log's persistent state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Record {
    /// The vote is now this.
    Vote(#[serde(with = "codec")] Vote),
    /// This entry follows the last.
    Append(#[serde(with = "codec")] Entry),
    /// Entries from this index on are discarded.
    TruncateFrom(u64),
    /// Entries up to and including this one are in a snapshot.
    Purge(#[serde(with = "codec")] LogId),
    /// Entries up to and including this one are committed. This is only a hint: losing it merely delays the
    /// state machine after a restart.
    Committed(#[serde(with = "codec")] Option<LogId>),
    /// The entries from here on were proposed under these [rules](RULES).
    Rules(u32),
}

/// The state recovered from the log at startup.
#[derive(Debug, Default, Clone, PartialEq)]
pub struct Kept {
    /// The last vote.
    pub vote: Option<Vote>,
    /// The last purged entry's id.
    pub purged: Option<LogId>,
    /// The last entry known to be committed.
    pub committed: Option<LogId>,
    /// All entries after the purged ones, without a hole.
    pub entries: Vec<Entry>,
    /// The last entry that was proposed under other [rules](RULES) and may have a different result under the
    /// current ones.
    pub of_other_rules: Option<LogId>,
}

/// Why the log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum WalError {
    /// An I/O error.
    #[error("{path}: {error}", path = path.display())]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        error: io::Error,
    },
    /// Entries that no snapshot covers were proposed under other [rules](RULES).
    #[error(
        "{path} holds entries (up to {index}) from another version of kvnode, which this version may apply \
         differently. Restart the cluster with that version, stop all writes, take a snapshot on each node in turn \
         (kvnode admin --urls http://NODE:8000 snapshot), then start this version. If other nodes already run this \
         version, remove this node from the cluster and add it again with an empty directory",
        path = path.display()
    )]
    OtherRules {
        /// The log.
        path: PathBuf,
        /// The index of the last such entry.
        index: u64,
    },
    /// Data that was synced is now damaged.
    #[error(
        "{path} is damaged at byte {offset}: {what}; remove this node from the cluster and add it again with an \
         empty directory (do not use an older copy of the directory: that can lose acknowledged writes)",
        path = path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The byte offset in the file.
        offset: u64,
        /// What is wrong there.
        what: String,
    },
}

/// The open log.
pub struct Wal {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    file: Box<dyn DiskFile>,
    /// Bytes of the current file that are whole batches.
    length: u64,
    /// The preallocated size of the current file in bytes; `None` if the file system cannot preallocate.
    reserved: Option<u64>,
    /// Whether a reservation has found the disk full since [`Wal::take_shortage`].
    shortage: bool,
    salt: Salt,
    /// Number of the next batch.
    next: u64,
    /// Whether an empty batch ends the file.
    sealed: bool,
    segments: Vec<Segment>,
    segment_bytes: u64,
    marks: Marks,
}

/// A file of the log.
#[derive(Debug, Clone)]
struct Segment {
    number: u64,
    path: PathBuf,
    /// The highest index of any entry in it.
    last: Option<u64>,
}

/// The vote and the purge and commit marks, which every file repeats at its start.
#[derive(Debug, Default, Clone)]
struct Marks {
    vote: Option<Vote>,
    purged: Option<LogId>,
    committed: Option<LogId>,
}

impl Wal {
    /// Opens or creates the log in `directory` and reads all of it.
    ///
    /// # Errors
    /// [`WalError`] names file and offset.
    pub fn open(disk: Arc<dyn Disk>, directory: &Path) -> Result<(Wal, Kept), WalError> {
        Wal::open_if(disk, directory, |_| Ok(()))
    }

    /// Like [`Wal::open`], but first passes the recovered state to `check`. If that fails, nothing is
    /// written, so the version that wrote the log can still read it.
    ///
    /// # Errors
    /// As [`Wal::open`], or the error from `check`.
    pub fn open_if(
        disk: Arc<dyn Disk>,
        directory: &Path,
        check: impl FnOnce(&Kept) -> Result<(), WalError>,
    ) -> Result<(Wal, Kept), WalError> {
        let failed = |error| WalError::Io {
            path: directory.to_owned(),
            error,
        };
        disk.create_dir(directory).map_err(failed)?;
        let mut replay = Replay::default();
        let mut segments = segments(&*disk, directory).map_err(failed)?;
        let count = segments.len();
        let mut last = FileScan::default();
        for (position, segment) in segments.iter_mut().enumerate() {
            last = read_segment(&*disk, segment, Place::of(position, count), &mut replay)?;
        }
        let (next, marks) = (replay.next, replay.marks.clone());
        let kept = replay.finish(segments.first().map(|first| first.path.as_path()))?;
        check(&kept)?;
        // Delete the remainder of an interrupted removal first, since a full disk may need that space.
        disk.remove(&directory.join(LEAVING)).map_err(failed)?;
        if !last.whole.is_empty() {
            let (path, offset) = (&segments.last().expect("it was read").path, last.whole.len());
            if last.torn > 0 {
                warn!(file = %path.display(), offset, bytes = last.torn, "truncated a torn write at the end of the log");
            }
            write_anew(&*disk, path, &last.whole).map_err(failed)?;
        } else if let Some(empty) = segments.pop() {
            // A crash while creating this file left it without any batch.
            disk.remove(&empty.path).map_err(failed)?;
        }
        let (directory, number) = (
            directory.to_owned(),
            segments.last().map_or(0, |last| last.number),
        );
        let Begun {
            segment,
            file,
            length,
            salt,
        } = begin_segment(&*disk, &directory, number + 1, next, &marks).map_err(failed)?;
        segments.push(segment);
        Ok((
            Wal {
                disk,
                directory,
                file,
                length,
                reserved: Some(length),
                shortage: false,
                salt,
                next: next + 1,
                sealed: true,
                segments,
                segment_bytes: SEGMENT_BYTES,
                marks,
            },
            kept,
        ))
    }

    /// Writes a batch and makes it durable. Notify its waiters before calling [`Wal::tidy`].
    ///
    /// # Errors
    /// `StorageFull`: nothing of the batch remains, and it may be tried again. Anything
    /// else: what the disk holds is unknown, and nothing may be written any more.
    pub fn commit(&mut self, records: &[Record]) -> io::Result<()> {
        self.write(records)?;
        // A failed sync is never retried, whatever its error kind: the page cache may have dropped the
        // unwritten data.
        self.file
            .sync()
            .map_err(|error| io::Error::other(format!("fsync failed: {error}")))?;
        self.sealed = false;
        self.note(records);
        Ok(())
    }

    /// Starts a new file if the current one is full, and removes one file that is no longer needed.
    ///
    /// # Errors
    /// Any error is fatal: nothing may be written afterwards.
    pub fn tidy(&mut self) -> io::Result<()> {
        let tidied = match self.length >= self.segment_bytes {
            true => self.rotate(),
            // Remove purged files between rotations too, since a write on a full disk may be waiting for their space.
            false => self.remove_purged(),
        };
        // Without space for a new file, keep using the current one.
        match tidied {
            Err(error) if is_full(&error) => Ok(()),
            tidied => tidied,
        }
    }

    /// Appends an empty batch without syncing it. It shows recovery that the previous batch was synced.
    ///
    /// # Errors
    /// As [`Wal::commit`].
    pub fn seal(&mut self) -> io::Result<()> {
        if !self.sealed {
            self.write(&[])?;
            self.sealed = true;
        }
        Ok(())
    }

    /// Preallocates the headroom if it is missing, as it is after startup, a rotation or a large batch.
    pub(super) fn restore_headroom(&mut self) {
        self.reserve(self.length);
    }

    /// Bytes that can be written without any free space on the disk.
    pub(super) fn headroom(&self) -> u64 {
        self.reserved
            .map_or(0, |reserved| reserved.saturating_sub(self.length))
    }

    /// Whether a reservation has found the disk full since the last call.
    pub(super) fn take_shortage(&mut self) -> bool {
        std::mem::take(&mut self.shortage)
    }

    fn write(&mut self, records: &[Record]) -> io::Result<()> {
        let bytes = batch::encode(self.next, records, self.salt);
        self.reserve(self.length + bytes.len() as u64);
        if let Err(error) = self.file.write_at(&bytes, self.length) {
            // A full disk may have accepted part of the batch. Truncating restores the file.
            if is_full(&error) {
                self.file.set_len(self.length)?;
                self.reserved = self.reserved.and(Some(self.length));
            }
            return Err(error);
        }
        self.length += bytes.len() as u64;
        self.next += 1;
        Ok(())
    }

    /// Preallocates space up to `end` and some more. Large batches skip this: their data outweighs the
    /// metadata update, and the space would be written twice. Without preallocation the file grows with each
    /// batch, which is only slower, and the write itself reports a full disk.
    fn reserve(&mut self, end: u64) {
        let large = end - self.length >= LARGE_BYTES;
        let needed = end + HEADROOM_BYTES.min(self.segment_bytes);
        if !large && self.reserved.is_some_and(|reserved| reserved < needed) {
            let room = needed + RESERVE_BYTES.min(self.segment_bytes);
            match self.file.reserve(room) {
                Ok(()) => self.reserved = Some(room),
                Err(error) if is_full(&error) => self.shortage = true,
                Err(_) => self.reserved = None,
            }
        }
    }

    fn note(&mut self, records: &[Record]) {
        let last = self.segments.last_mut().expect("there is a current file");
        for record in records {
            match record {
                Record::Vote(vote) => self.marks.vote = Some(vote.clone()),
                Record::Append(entry) => last.last = last.last.max(Some(entry.index())),
                Record::TruncateFrom(_) | Record::Rules(_) => {}
                Record::Purge(log_id) => self.marks.purged = Some(*log_id),
                Record::Committed(log_id) => self.marks.committed = *log_id,
            }
        }
    }

    /// Starts a new file, and removes one that holds only purged entries.
    fn rotate(&mut self) -> io::Result<()> {
        if self.reserved.is_some_and(|reserved| reserved > self.length) {
            self.file.set_len(self.length)?;
            self.reserved = Some(self.length);
        }
        let number = self.segments.last().map_or(0, |last| last.number) + 1;
        let begun = begin_segment(&*self.disk, &self.directory, number, self.next, &self.marks)?;
        (self.file, self.length, self.salt) = (begun.file, begun.length, begun.salt);
        (self.next, self.sealed) = (self.next + 1, true);
        self.reserved = self.reserved.and(Some(self.length));
        self.segments.push(begun.segment);
        self.remove_purged()
    }

    /// Removes the oldest file if it holds only purged entries. Only one is removed per call, since removing
    /// eight at once can delay the next sync by 0.1 s.
    fn remove_purged(&mut self) -> io::Result<()> {
        let Some(purged) = self.marks.purged.map(|log_id| log_id.index) else {
            return Ok(());
        };
        if self.segments.len() > 1 && self.segments[0].last.is_none_or(|last| last <= purged) {
            self.disk.remove(&self.segments[0].path)?;
            self.segments.remove(0);
        }
        Ok(())
    }
}

/// A file with its first batch.
struct Begun {
    segment: Segment,
    file: Box<dyn DiskFile>,
    length: u64,
    salt: Salt,
}

/// Creates a file that starts with the marks, and makes both its contents and its name durable.
fn begin_segment(
    disk: &dyn Disk,
    directory: &Path,
    number: u64,
    next: u64,
    marks: &Marks,
) -> io::Result<Begun> {
    let path = directory.join(format!("wal-{number:012}.log"));
    let mut records = vec![Record::Rules(RULES), Record::Committed(marks.committed)];
    records.extend(marks.vote.clone().map(Record::Vote));
    records.extend(marks.purged.map(Record::Purge));
    let salt = Salt::fresh();
    let mut bytes = salt.beginning();
    bytes.extend(batch::encode(next, &records, salt));
    let file = disk.create(&path)?;
    let made = file
        .write_at(&bytes, 0)
        .and_then(|()| file.sync())
        .and_then(|()| disk.sync_dir(directory));
    if let Err(error) = made {
        // Remove the new file. The log continues in the old one, whose next batch would have the same number as this
        // file's first.
        let removed = disk.remove(&path).and_then(|()| disk.sync_dir(directory));
        removed.map_err(io::Error::other)?;
        return Err(error);
    }
    let segment = Segment {
        number,
        path,
        last: None,
    };
    Ok(Begun {
        segment,
        file,
        length: bytes.len() as u64,
        salt,
    })
}

/// Atomically and durably replaces the file at `path` with these bytes.
fn write_anew(disk: &dyn Disk, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let aside = path.with_file_name("last.tmp");
    let file = disk.create(&aside)?;
    file.write_at(bytes, 0)
        .and_then(|()| file.sync())
        .inspect_err(|_| drop(disk.remove(&aside)))?;
    disk.rename(&aside, path)?;
    path.parent().map_or(Ok(()), |directory| disk.sync_dir(directory))
}

fn segments(disk: &dyn Disk, directory: &Path) -> io::Result<Vec<Segment>> {
    let mut segments: Vec<Segment> = disk
        .list(directory)?
        .into_iter()
        .filter_map(|path| {
            let name = path.file_name()?.to_str()?;
            let number = name.strip_prefix("wal-")?.strip_suffix(".log")?.parse().ok()?;
            Some(Segment {
                number,
                path,
                last: None,
            })
        })
        .collect();
    segments.sort_by_key(|segment| segment.number);
    Ok(segments)
}

/// Reads a file into `replay`.
fn read_segment(
    disk: &dyn Disk,
    segment: &mut Segment,
    place: Place,
    replay: &mut Replay,
) -> Result<FileScan, WalError> {
    let path = segment.path.clone();
    let failed = |error| WalError::Io {
        path: path.clone(),
        error,
    };
    let mut bytes = disk.read(&path).map_err(failed)?;
    let damaged = |offset: usize, what: &str| WalError::Damaged {
        path: path.clone(),
        offset: offset as u64,
        what: what.to_owned(),
    };
    let Some((salt, mut offset)) = Salt::of(&bytes) else {
        if place != Place::Inner && Salt::was_just_begun(&bytes, replay.next) {
            return Ok(FileScan {
                torn: bytes.len() as u64,
                ..FileScan::default()
            });
        }
        return Err(damaged(0, "not a kvnode log file"));
    };
    let (mut batches, mut torn) = (0, 0);
    // Trailing zeros are unused preallocated space. For an inner file, the next file's batch number proves
    // that no batch is missing.
    let used = bytes
        .iter()
        .rposition(|byte| *byte != 0)
        .map_or(0, |last| last + 1);
    while offset < bytes.len() {
        // A crash can lose a seal but keep the batch after it, since one sync covers both. A seal has no
        // records, so nothing is missing.
        let behind_seal = |(number, _): &(u64, _)| *number == replay.next + 1;
        if batch::read(&bytes, offset, salt).is_none()
            && batch::read(&bytes, offset + HEAD, salt)
                .filter(behind_seal)
                .is_some()
        {
            offset += HEAD;
            replay.next += 1;
        }
        let Some((number, body)) = batch::read(&bytes, offset, salt) else {
            if offset >= used {
                break;
            }
            if place == Place::Inner || batch::find(&bytes, offset + 1, replay.next, salt).is_some() {
                return Err(damaged(
                    offset,
                    "a previously synced batch does not match its checksum",
                ));
            }
            torn = (used - offset) as u64;
            break;
        };
        if replay.next != 0 && number != replay.next {
            return Err(damaged(
                offset,
                &format!("found batch {number}, expected {}", replay.next),
            ));
        }
        replay.next = number + 1;
        let mut rest = body;
        while !rest.is_empty() {
            let (record, after) = postcard::take_from_bytes::<Record>(rest)
                .map_err(|_| damaged(offset, "a batch cannot be decoded"))?;
            if let Record::Append(entry) = &record {
                segment.last = segment.last.max(Some(entry.index()));
            }
            replay.take(record).map_err(|what| damaged(offset, &what))?;
            rest = after;
        }
        offset += HEAD + body.len();
        batches += 1;
    }
    bytes.truncate(if batches > 0 { offset } else { 0 });
    Ok(FileScan {
        whole: bytes,
        batches,
        torn,
    })
}

/// A file's position in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// Other files follow it, so it must be intact.
    Inner,
    /// The last: a crash may have torn its tail.
    Last,
}

impl Place {
    fn of(position: usize, count: usize) -> Place {
        match position + 1 == count {
            true => Place::Last,
            false => Place::Inner,
        }
    }
}

/// What was found in a file.
#[derive(Debug, Default)]
struct FileScan {
    /// The file's header and intact batches; empty if even the start of the file is torn.
    whole: Vec<u8>,
    /// How many batches.
    batches: u64,
    /// Bytes of a torn tail.
    torn: u64,
}

/// The result of inspecting a log.
#[derive(Debug, Default)]
pub struct Report {
    /// A one-line description of each file.
    pub files: Vec<String>,
    /// The state that a node would recover.
    pub kept: Kept,
}

/// Reads a log without modifying it.
///
/// # Errors
/// [`WalError`] names file and offset.
pub fn inspect(disk: &dyn Disk, directory: &Path) -> Result<Report, WalError> {
    let failed = |error| WalError::Io {
        path: directory.to_owned(),
        error,
    };
    let mut replay = Replay::default();
    let mut segments = segments(disk, directory).map_err(failed)?;
    let count = segments.len();
    let mut files = Vec::new();
    for (position, segment) in segments.iter_mut().enumerate() {
        let found = read_segment(disk, segment, Place::of(position, count), &mut replay)?;
        let highest = segment
            .last
            .map_or("no entries".to_owned(), |last| format!("entries up to {last}"));
        let torn = if found.torn > 0 {
            format!(", a torn tail of {} bytes", found.torn)
        } else {
            String::new()
        };
        files.push(format!(
            "{}: {} batches, {} bytes, {highest}{torn}",
            segment.path.display(),
            found.batches,
            found.whole.len()
        ));
    }
    let kept = replay.finish(segments.first().map(|first| first.path.as_path()))?;
    Ok(Report { files, kept })
}

/// Whether a snapshot that ends at `held` supersedes an entry. It does if the entry's index is at most `held`'s, or if
/// the entry has an older term, which shows that it was never committed.
pub(crate) fn is_covered(entry: &LogId, held: &LogId) -> bool {
    entry.index <= held.index || entry <= held
}

/// Whether an entry may have a different result under other rules. Ticks only remove expired keys, which are
/// already invisible.
fn may_differ(entry: &Entry) -> bool {
    match &entry.payload {
        EntryPayload::Normal(command) => command.operation != Operation::Tick,
        EntryPayload::Blank | EntryPayload::Membership(_) => false,
    }
}

/// The state built from the records read so far.
#[derive(Default)]
struct Replay {
    /// Number of the next batch; 0 before the first.
    next: u64,
    marks: Marks,
    entries: std::collections::VecDeque<Entry>,
    /// The rules in effect; `None` for files from before the rules were recorded.
    rules: Option<u32>,
    of_other_rules: Option<LogId>,
}

impl Replay {
    fn take(&mut self, record: Record) -> Result<(), String> {
        match record {
            Record::Vote(vote) => self.marks.vote = Some(vote),
            Record::Committed(log_id) => self.marks.committed = log_id,
            Record::TruncateFrom(index) => {
                while self.entries.back().is_some_and(|entry| entry.index() >= index) {
                    self.entries.pop_back();
                }
                if self.of_other_rules.is_some_and(|other| other.index >= index) {
                    self.of_other_rules = self.entries.back().map(|entry| entry.log_id);
                }
            }
            Record::Rules(rules) => self.rules = Some(rules),
            Record::Purge(log_id) => {
                self.marks.purged = Some(log_id);
                while self
                    .entries
                    .front()
                    .is_some_and(|entry| is_covered(&entry.log_id, &log_id))
                {
                    self.entries.pop_front();
                }
            }
            Record::Append(entry) => {
                let purged = self.marks.purged.map(|log_id| log_id.index);
                if let Some(last) = self.entries.back()
                    && entry.index() != last.index() + 1
                {
                    return Err(format!("entry {} follows entry {}", entry.index(), last.index()));
                }
                if purged.is_none_or(|purged| entry.index() > purged) {
                    if self.rules != Some(RULES) && may_differ(&entry) {
                        self.of_other_rules = Some(entry.log_id);
                    }
                    self.entries.push_back(entry);
                }
            }
        }
        Ok(())
    }

    fn finish(self, first: Option<&Path>) -> Result<Kept, WalError> {
        let begins = self.marks.purged.map_or(0, |log_id| log_id.index + 1);
        if let Some(entry) = self.entries.front()
            && entry.index() != begins
        {
            return Err(WalError::Damaged {
                path: first.map(Path::to_owned).unwrap_or_default(),
                offset: 0,
                what: format!("entries {begins} to {} are missing", entry.index() - 1),
            });
        }
        let first = self.entries.front().map(RaftEntry::index);
        let is_there = |other: &LogId| first.is_some_and(|first| first <= other.index);
        let of_other_rules = self.of_other_rules.filter(is_there);
        let Marks {
            vote,
            purged,
            committed,
        } = self.marks;
        Ok(Kept {
            vote,
            purged,
            committed,
            entries: self.entries.into(),
            of_other_rules,
        })
    }
}

#[cfg(test)]
mod tests;
