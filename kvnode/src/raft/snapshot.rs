//! Snapshots: the whole state in one checksummed file.
//!
//! A snapshot is written to a temporary file, fsynced, and renamed to `snapshot-INDEX.kv`, and then its
//! directory is fsynced, so a file with that name is complete. Layout: the magic bytes, then blocks of
//! `length u32 | crc32 u32 | postcard`. The first block is a header, the following ones hold entries and
//! client sessions, and the last is empty. A file is rejected if it lacks the last block or its entries do
//! not match the header's digest.

use std::io::{self, BufReader, BufWriter, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{SnapshotMeta, codec};
use crate::env::fs::{self, Disk, DiskFile, RealDisk};
use crate::state::State;
use crate::state::command::{RequestId, Versioned};
use crate::state::expired_sessions::Departed;
use crate::state::sessions::{Answer, Client, Sessions};
use crate::state::shard::Shard;
use crate::state::slots::Slot;

mod check;
#[cfg(test)]
mod tests;

pub use check::{About, Check};

const MAGIC: &[u8; 8] = b"KVSNAP1\n";
/// Bytes of entries after which a block is closed.
const BLOCK_BYTES: u64 = 64 << 10;
/// The maximum size of a block in bytes, enough for the encoded response of the largest transaction reading
/// the largest values.
const MAX_BLOCK_BYTES: u32 = 512 << 20;
/// The bytes of a snapshot written between two syncs. A single sync at the end can delay the log's syncs on
/// the same disk by 0.9 s; this keeps the delay below 0.1 s.
pub const SYNC_BYTES: u64 = 8 << 20;

/// A complete snapshot file.
#[derive(Debug, Clone)]
pub struct SnapshotFile {
    /// Where it is.
    pub path: PathBuf,
}

#[derive(Serialize, Deserialize)]
struct Header {
    #[serde(with = "codec")]
    meta: SnapshotMeta,
    applied: u64,
    clock_ms: u64,
    digest: u128,
    keys: u64,
}

/// A block of items of one kind.
#[derive(Serialize, Deserialize)]
enum Block {
    Entries(Vec<(Arc<str>, Versioned)>),
    Answers(Vec<(RequestId, Answer)>),
    Clients(Vec<(Arc<str>, Client)>),
    /// The non-zero words of the filter of expired clients, each with its position.
    Departed(Vec<(u32, u64)>),
    /// This block and `AnswerSlots` occur only in a sharded cluster. A version without sharding cannot decode them, and
    /// refuses the snapshot.
    Shard(Box<Shard>),
    AnswerSlots(Vec<(RequestId, Slot)>),
}

/// The snapshot that this node is writing.
const BUILDING: &str = "building.tmp";

/// Whether the file is named `snapshot-INDEX` plus `suffix`. Any other file, such as an operator's copy, is left alone.
fn is_numbered(path: &Path, suffix: &str) -> bool {
    let index = || {
        path.file_name()?
            .to_str()?
            .strip_prefix("snapshot-")?
            .strip_suffix(suffix)
    };
    index().is_some_and(|index| index.len() == 20 && index.parse::<u64>().is_ok())
}

/// Whether the file is a snapshot that a node was writing, receiving or removing.
fn is_unfinished(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let incoming = || {
        name.strip_prefix("incoming-")?
            .strip_suffix(".tmp")?
            .rsplit_once('-')
    };
    [BUILDING, fs::LEAVING].contains(&&*name)
        || is_numbered(path, ".tmp")
        || incoming().is_some_and(|(_, random)| random.len() == 16)
}

/// The directory that holds the snapshots of this node.
#[derive(Clone)]
pub struct SnapshotDir {
    disk: Arc<dyn Disk>,
    path: PathBuf,
}

impl SnapshotDir {
    /// Opens or creates the directory, and removes files that a crash left half-written. It also syncs the
    /// directory: the previous process may have stopped before a rename was durable, and the log will rely on
    /// that snapshot.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn open(disk: Arc<dyn Disk>, path: &Path) -> io::Result<SnapshotDir> {
        disk.create_dir(path)?;
        for file in disk.list(path)? {
            if is_unfinished(&file) {
                disk.remove(&file)?;
            }
        }
        disk.sync_dir(path)?;
        let path = path.to_owned();
        Ok(SnapshotDir { disk, path })
    }

    /// Opens the directory without modifying it.
    pub fn look(path: &Path) -> SnapshotDir {
        SnapshotDir {
            disk: Arc::new(RealDisk),
            path: path.to_owned(),
        }
    }

    /// The total bytes of snapshots that are being written or received.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn unfinished(&self) -> io::Result<u64> {
        let mut files = fs::list(&self.path)?;
        files.retain(|path| is_unfinished(path));
        let lengths = files.iter().filter_map(|path| fs::mark(path));
        Ok(lengths.map(|(_, length)| length).sum())
    }

    /// The newest snapshot's metadata and file.
    ///
    /// # Errors
    /// When its header cannot be read.
    pub fn newest(&self) -> io::Result<Option<(SnapshotMeta, SnapshotFile)>> {
        loop {
            let Some(file) = self.snapshots()?.pop() else {
                return Ok(None);
            };
            match Reader::open(&file.path) {
                // A newer one has taken its place meanwhile.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                opened => return Ok(Some((opened?.header.meta, file))),
            }
        }
    }

    /// A fresh name for a snapshot being received.
    pub fn incoming(&self, sender: &str) -> PathBuf {
        self.path.join(format!(
            "incoming-{sender}-{:016x}.tmp",
            crate::env::rng::random_u64()
        ))
    }

    /// Writes the state as the newest snapshot and removes the older ones.
    ///
    /// # Errors
    /// Any I/O error. The older snapshots are then still there.
    pub fn save(&self, meta: &SnapshotMeta, state: &State) -> io::Result<SnapshotFile> {
        let aside = self.path.join(BUILDING);
        self.write(&aside, meta, state)
            .inspect_err(|_| drop(self.disk.remove(&aside)))?;
        self.adopt(&aside, state.applied())
    }

    fn write(&self, path: &Path, meta: &SnapshotMeta, state: &State) -> io::Result<()> {
        let file = self.disk.create(path)?;
        let (length, synced) = (0, 0);
        let mut out = BufWriter::with_capacity(256 << 10, Appending { file, length, synced });
        write_to(&mut out, meta, state)?;
        let out = out.into_inner().map_err(io::IntoInnerError::into_error)?;
        out.file.sync()
    }

    /// Renames a complete file to its final name and removes older snapshots. A newer one is kept: the
    /// leader's snapshot may arrive while an older one is being written here, and the log relies on the
    /// newest.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn adopt(&self, file: &Path, applied: u64) -> io::Result<SnapshotFile> {
        let path = self.path.join(format!("snapshot-{applied:020}.kv"));
        if file != path {
            self.disk.rename(file, &path)?;
            self.disk.sync_dir(&self.path)?;
        }
        // Names sort by log index.
        for other in self.snapshots()?.into_iter().filter(|other| other.path < path) {
            // Removal truncates the file in steps, so it must lose its snapshot name first.
            let leaving = other.path.with_extension("tmp");
            let left = self.disk.rename(&other.path, &leaving);
            match left.and_then(|()| self.disk.remove(&leaving)) {
                // A concurrent `adopt` has already removed it.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                done => done?,
            }
        }
        Ok(SnapshotFile { path })
    }

    /// All snapshot files, oldest first.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn snapshots(&self) -> io::Result<Vec<SnapshotFile>> {
        let mut files = self.disk.list(&self.path)?;
        files.retain(|path| is_numbered(path, ".kv"));
        Ok(files.into_iter().map(|path| SnapshotFile { path }).collect())
    }
}

/// Writes a file sequentially, syncing it periodically.
struct Appending {
    file: Box<dyn DiskFile>,
    length: u64,
    /// How much of it is durable.
    synced: u64,
}

impl Write for Appending {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_at(bytes, self.length)?;
        self.length += bytes.len() as u64;
        if self.length - self.synced >= SYNC_BYTES {
            self.file.sync()?;
            self.synced = self.length;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SnapshotFile {
    /// Reads the state back and checks that it is what was written.
    ///
    /// # Errors
    /// `InvalidData`, naming the file and the offset, when a checksum, the digest or
    /// the end is wrong.
    pub fn read(&self) -> io::Result<(SnapshotMeta, State)> {
        Reader::open(&self.path)?.whole()
    }
}

impl<R: Read> Reader<R> {
    fn whole(mut self) -> io::Result<(SnapshotMeta, State)> {
        let reader = &mut self;
        let (mut entries, mut answers, mut clients) = (Vec::new(), Vec::new(), Vec::new());
        let (mut departed, mut shard, mut slots) = (Vec::new(), None, Vec::new());
        while let Some(block) = reader.block::<Block>()? {
            match block {
                Block::Entries(run) => entries.extend(run),
                Block::Answers(run) => answers.extend(run),
                Block::Clients(run) => clients.extend(run),
                Block::Departed(run) => departed.extend(run),
                Block::Shard(found) => shard = Some(*found),
                Block::AnswerSlots(run) => slots.extend(run),
            }
        }
        let header = &reader.header;
        let departed = Departed::from_words(departed).map_err(|position| {
            reader.damaged(&format!(
                "word {position} of the expired-sessions filter is out of range"
            ))
        })?;
        let mut sessions = Sessions::from_parts(answers, clients, departed);
        for (request, slot) in slots {
            sessions.assign(request, slot);
        }
        let state = State::from_parts(header.applied, header.clock_ms, entries, sessions).with_shard(shard);
        if state.digest() != header.digest || state.len() as u64 != header.keys {
            return Err(reader.damaged("the entries do not match the digest in the header"));
        }
        Ok((self.header.meta, state))
    }
}

/// Encodes the state as a snapshot to `out`.
///
/// # Errors
/// Any error from `out`.
pub fn write_to(out: &mut impl Write, meta: &SnapshotMeta, state: &State) -> io::Result<()> {
    out.write_all(MAGIC)?;
    let header = Header {
        meta: meta.clone(),
        applied: state.applied(),
        clock_ms: state.clock_ms(),
        digest: state.digest(),
        keys: state.len() as u64,
    };
    write_block(out, &header)?;
    let entries = state.entries().map(|(key, entry)| (key.clone(), entry.clone()));
    write_runs(out, entries, Block::Entries, |(key, entry)| {
        key.len() + entry.value.len()
    })?;
    let clients = state
        .sessions()
        .clients()
        .map(|(name, client)| (name.clone(), client.clone()));
    write_runs(out, clients, Block::Clients, |(name, _)| name.len())?;
    let answers = state
        .sessions()
        .answers()
        .map(|(request, answer)| (request.clone(), answer.clone()));
    write_runs(out, answers, Block::Answers, |(_, answer)| {
        answer.weight() as usize
    })?;
    let departed = state.sessions().departed().words();
    write_runs(out, departed, Block::Departed, |_| 0)?;
    if let Some(shard) = state.shard() {
        write_block(out, &Block::Shard(Box::new(Shard::clone(shard))))?;
        let slots = state
            .sessions()
            .slots()
            .map(|(request, slot)| (request.clone(), *slot));
        write_runs(out, slots, Block::AnswerSlots, |(request, _)| {
            request.client.len()
        })?;
    }
    out.write_all(&[0; 8])
}

/// Writes things in blocks of about [`BLOCK_BYTES`].
fn write_runs<T>(
    out: &mut impl Write,
    things: impl Iterator<Item = T>,
    block: impl Fn(Vec<T>) -> Block,
    weight: impl Fn(&T) -> usize,
) -> io::Result<()> {
    let (mut run, mut bytes) = (Vec::new(), 0);
    for thing in things {
        bytes += weight(&thing) as u64 + 16;
        run.push(thing);
        if bytes >= BLOCK_BYTES {
            write_block(out, &block(std::mem::take(&mut run)))?;
            bytes = 0;
        }
    }
    if run.is_empty() {
        Ok(())
    } else {
        write_block(out, &block(run))
    }
}

fn write_block<T: Serialize>(out: &mut impl Write, value: &T) -> io::Result<()> {
    let bytes = postcard::to_vec(value).map_err(io::Error::other)?;
    out.write_all(&(bytes.len() as u32).to_le_bytes())?;
    out.write_all(&crc32fast::hash(&bytes).to_le_bytes())?;
    out.write_all(&bytes)
}

struct Reader<R> {
    path: PathBuf,
    file: R,
    offset: u64,
    header: Header,
}

impl Reader<BufReader<fs::File>> {
    fn open(path: &Path) -> io::Result<Self> {
        Reader::of(path, BufReader::with_capacity(256 << 10, fs::open(path)?))
    }
}

impl<R: Read> Reader<R> {
    /// Reads the beginning of `file`, which is at `path`.
    fn of(path: &Path, mut file: R) -> io::Result<Reader<R>> {
        let mut magic = [0; 8];
        if file.read_exact(&mut magic).is_err() || magic != *MAGIC {
            return Err(damaged(path, 0, "not a kvnode snapshot"));
        }
        let mut offset = 8;
        let header = read_block(path, &mut file, &mut offset)?;
        let header = header.ok_or_else(|| damaged(path, offset, "the header is missing"))?;
        Ok(Reader {
            path: path.to_owned(),
            file,
            offset,
            header,
        })
    }

    fn block<T: for<'de> Deserialize<'de>>(&mut self) -> io::Result<Option<T>> {
        read_block(&self.path, &mut self.file, &mut self.offset)
    }

    fn damaged(&self, what: &str) -> io::Error {
        damaged(&self.path, self.offset, what)
    }
}

fn read_block<T: for<'de> Deserialize<'de>>(
    path: &Path,
    file: &mut impl Read,
    offset: &mut u64,
) -> io::Result<Option<T>> {
    let mut head = [0; 8];
    file.read_exact(&mut head)
        .map_err(|_| damaged(path, *offset, "the file is truncated"))?;
    let length = u32::from_le_bytes([head[0], head[1], head[2], head[3]]);
    let sum = u32::from_le_bytes([head[4], head[5], head[6], head[7]]);
    if length == 0 {
        return if sum == 0 {
            Ok(None)
        } else {
            Err(damaged(path, *offset, "the end marker is invalid"))
        };
    }
    if length > MAX_BLOCK_BYTES {
        return Err(damaged(path, *offset, "a block exceeds the size limit"));
    }
    let mut bytes = vec![0; length as usize];
    file.read_exact(&mut bytes)
        .map_err(|_| damaged(path, *offset, "the file is truncated"))?;
    if crc32fast::hash(&bytes) != sum {
        return Err(damaged(path, *offset, "a block does not match its checksum"));
    }
    let value =
        postcard::from_bytes(&bytes).map_err(|_| damaged(path, *offset, "a block cannot be decoded"))?;
    *offset += 8 + u64::from(length);
    Ok(Some(value))
}

/// Where a snapshot is damaged, and how. It travels inside an `io::Error` of the kind `InvalidData`.
#[derive(Debug, thiserror::Error)]
#[error("{} at byte {offset}: {what}", path.display())]
pub(crate) struct Damage {
    path: PathBuf,
    pub(crate) offset: u64,
    pub(crate) what: String,
}

fn damaged(path: &Path, offset: u64, what: &str) -> io::Error {
    let (path, what) = (path.to_owned(), what.to_owned());
    io::Error::new(io::ErrorKind::InvalidData, Damage { path, offset, what })
}
