//! The data that a node's disk lost in a power failure.

use std::path::PathBuf;
use std::time::Instant;

/// A file that a power failure changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostFile {
    /// Its path below the node's data directory, as the node last saw it.
    pub path: PathBuf,
    /// What was lost.
    pub loss: Loss,
    /// The bytes written to it since its last successful sync.
    pub bytes: u64,
    /// When the first lost change was made.
    pub first_change: Instant,
    /// When the last lost change was made.
    pub last_change: Instant,
    /// When any other file of the same disk was last synced.
    pub synced_elsewhere: Option<Instant>,
}

/// The part of a file that was not durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Loss {
    /// It was never synced. It is now missing or empty, or its path names the file that it had replaced.
    File,
    /// The writes since its last sync are gone.
    Writes,
    /// Some sectors of the writes since its last sync are gone, and others survived.
    Torn,
    /// Writes were lost because their sync failed. Later syncs succeeded without them.
    FailedSync,
    /// A rename was lost: the file is back at this earlier path, under which it was synced.
    Rename(PathBuf),
    /// It was synced under an earlier path that now names another file, and so it is missing.
    Name,
    /// It had been deleted, and exists again.
    Deletion,
}
