//! Planted bugs in writing and recovering the log.

use std::io;
use std::path::{Path, PathBuf};

use super::{Bug, Bugs};
use crate::env::fs::{Disk, DiskFile, RealDisk};
use crate::raft::hooks::LogHooks;
use crate::raft::wal::batch::{HEAD, Salt};
use crate::raft::wal::{Kept, Record};

/// How many entries are dropped at a start.
const DROPPED: usize = 8;
/// The largest plausible batch, in bytes. A larger length field is garbage.
const LONGEST: usize = 1 << 24;

impl LogHooks for Bugs {
    fn keeps(&self, record: &Record) -> bool {
        !(self.has(Bug::VoteNotPersisted) && matches!(record, Record::Vote(_)))
    }

    fn found(&self, mut kept: Kept) -> Kept {
        if self.has(Bug::LogTruncatedOnRestart) {
            let left = kept.entries.len().saturating_sub(DROPPED);
            // The first entry is the membership; a node without it would not start.
            kept.entries.truncate(left.max(1));
            let last = kept.entries.last().map(|entry| entry.log_id);
            kept.committed = kept.committed.min(last.or(kept.purged));
        }
        kept
    }
}

/// A disk on which the log is not synced, or whose torn batches are patched up.
#[derive(Clone)]
pub(super) struct PlantedDisk {
    pub(super) bugs: Bugs,
}

impl PlantedDisk {
    /// Whether this file or directory is synced: snapshots always are.
    fn syncs(&self, path: &Path) -> bool {
        let of_log = |path: &Path| path.file_name().is_some_and(|name| name == "log");
        !self.bugs.has(Bug::NoFsync) || !path.ancestors().any(of_log)
    }
}

/// An open file on a [`PlantedDisk`].
pub(super) struct PlantedFile {
    file: Box<dyn DiskFile>,
    syncs: bool,
}

impl Disk for PlantedDisk {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        RealDisk.create_dir(path)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(Box::new(PlantedFile {
            file: RealDisk.create(path)?,
            syncs: self.syncs(path),
        }))
    }

    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let mut bytes = RealDisk.read(path)?;
        if self.bugs.has(Bug::TornTailAccepted) {
            patch(&mut bytes);
        }
        Ok(bytes)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<PathBuf>> {
        RealDisk.list(directory)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        RealDisk.remove(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        RealDisk.rename(from, to)
    }

    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        match self.syncs(directory) {
            true => RealDisk.sync_dir(directory),
            false => Ok(()),
        }
    }
}

impl DiskFile for PlantedFile {
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        if self.syncs { self.file.sync() } else { Ok(()) }
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.file.set_len(length)
    }

    fn reserve(&self, length: u64) -> io::Result<()> {
        self.file.reserve(length)
    }
}

/// Rewrites the checksum of a torn last batch to match its contents, treating missing bytes as zeros. Intact
/// batches and the preallocated space after them are unchanged.
fn patch(bytes: &mut Vec<u8>) {
    let Some((salt, mut at)) = Salt::of(bytes) else {
        return;
    };
    let mut next = None;
    while let Some(batch) = Batch::at(bytes, at, salt) {
        if batch.whole {
            (at, next) = (batch.end, Some(batch.number + 1));
        } else if Batch::at(bytes, at + HEAD, salt).is_some_and(|behind| behind.whole) {
            // Skip a seal that was lost in the crash, as recovery does.
            at += HEAD;
        } else {
            // Patch only a batch with the expected number. Any other number means preallocated space or a torn header.
            if batch.number > 0 && next.is_none_or(|next| next == batch.number) && batch.end - at <= LONGEST {
                bytes.resize(bytes.len().max(batch.end), 0);
                let sum = salt.sum(&bytes[at + 8..batch.end]);
                bytes[at + 4..at + 8].copy_from_slice(&sum.to_le_bytes());
            }
            return;
        }
    }
}

/// The parsed header of a batch.
struct Batch {
    number: u64,
    end: usize,
    whole: bool,
}

impl Batch {
    /// The batch whose header is at offset `at`, torn or not.
    fn at(bytes: &[u8], at: usize, salt: Salt) -> Option<Batch> {
        let head = bytes.get(at..at + HEAD)?;
        let length = u32::from_le_bytes(head[..4].try_into().expect("four bytes")) as usize;
        let sum = u32::from_le_bytes(head[4..8].try_into().expect("four bytes"));
        let end = at + HEAD + length;
        Some(Batch {
            number: u64::from_le_bytes(head[8..].try_into().expect("eight bytes")),
            end,
            whole: bytes.get(at + 8..end).is_some_and(|body| salt.sum(body) == sum),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(number: u64, body: &[u8], salt: Salt) -> Vec<u8> {
        let mut tail = number.to_le_bytes().to_vec();
        tail.extend(body);
        let mut bytes = (body.len() as u32).to_le_bytes().to_vec();
        bytes.extend(salt.sum(&tail).to_le_bytes());
        bytes.extend(tail);
        bytes
    }

    /// A file of intact batches followed by preallocated space, and the offset of that space.
    fn file(bodies: &[&[u8]]) -> (Vec<u8>, usize) {
        let salt = Salt::fresh();
        let mut bytes = salt.beginning();
        for (number, body) in (7..).zip(bodies) {
            bytes.extend(batch(number, body, salt));
        }
        let used = bytes.len();
        bytes.resize(used + 4096, 0);
        (bytes, used)
    }

    /// The number of the batch at `at`, if it is intact.
    fn whole(bytes: &[u8], at: usize) -> Option<u64> {
        let (salt, _) = Salt::of(bytes).expect("a file of the log");
        let batch = Batch::at(bytes, at, salt).filter(|batch| batch.whole);
        batch.map(|batch| batch.number)
    }

    #[test]
    fn whole_batches_and_the_room_behind_them_stay_as_they_are() {
        let (mut bytes, _) = file(&[b"first", b"", b"second"]);
        let before = bytes.clone();
        patch(&mut bytes);
        assert_eq!(bytes, before);
        let mut snapshot = batch(1, b"of another kind", Salt::fresh());
        snapshot[20] ^= 1;
        let before = snapshot.clone();
        patch(&mut snapshot);
        assert_eq!(snapshot, before, "only the log is patched");
    }

    #[test]
    fn the_batch_that_a_crash_tore_is_believed_with_zeros_for_what_is_missing() {
        let (mut bytes, used) = file(&[b"first", b"the second one"]);
        let torn = used - b"the second one".len();
        bytes[torn + 3..used].fill(0);
        let before = bytes.clone();
        assert_eq!(whole(&bytes, torn - HEAD), None);
        patch(&mut bytes);
        assert_eq!(whole(&bytes, torn - HEAD), Some(8));
        assert_eq!(&bytes[torn..], &before[torn..], "only its checksum is new");
        // The result is the same if the file ends in the middle of the batch.
        let mut short = before[..torn + 3].to_vec();
        patch(&mut short);
        assert_eq!(short, bytes[..used]);
    }

    #[test]
    fn a_lost_seal_hides_no_torn_batch_behind_it() {
        let (mut bytes, used) = file(&[b"first", b"", b"second", b"third"]);
        let (_, first) = Salt::of(&bytes).expect("a file of the log");
        let seal = first + HEAD + 5;
        bytes[seal..seal + HEAD].fill(0);
        bytes[used - 1] = 0;
        patch(&mut bytes);
        let third = used - HEAD - 5;
        assert_eq!(whole(&bytes, third), Some(10));
        assert!(bytes[seal..seal + HEAD].iter().all(|byte| *byte == 0));
    }
}
