//! The data directory: its owner, the log and the snapshots.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tracing::warn;

use crate::config::Config;
use crate::env::{fs, rng};
use crate::raft::LogId;
use crate::raft::hooks::LogHooks;
use crate::raft::log::LogStore;
use crate::raft::snapshot::SnapshotDir;
use crate::raft::wal::WalError;

/// A marker file that exists while a backup is being restored into the directory.
pub(crate) const RESTORING: &str = "restoring";

/// An open data directory.
pub struct DataDir {
    /// A random number chosen when the directory was created. A node that returns with another number has
    /// lost its votes and log.
    pub incarnation: u64,
    /// The log.
    pub log: LogStore,
    /// The snapshots.
    pub snapshots: SnapshotDir,
    /// Held while the directory is used.
    pub lock: fs::File,
}

/// Why a directory cannot be used. All of these need action by the operator.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// An I/O error.
    #[error("{0}: {1}")]
    Io(PathBuf, std::io::Error),
    /// It belongs to another node or cluster.
    #[error(
        "{path} belongs to node {node} of cluster '{cluster}': to use it, start with --node {node} --cluster-id \
         {cluster} (a restored directory has a new cluster id); otherwise give this node its own --data-dir"
    )]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// The node that owns it.
        node: String,
        /// That node's cluster.
        cluster: String,
    },
    /// The owner file, `node.json`, is damaged.
    #[error(
        "{0} is damaged: remove this node from the cluster and add it again with an empty directory, never with an older copy of this one; if no other node has its data, `kvnode backup --from-dir` still reads it"
    )]
    Damaged(PathBuf),
    /// A snapshot is missing: the log begins after entries that nothing holds any more.
    #[error(
        "{0} has no snapshot up to entry {1}, after which the log starts: remove this node from the cluster \
         and add it again with an empty directory, never with an older copy of this one"
    )]
    NoSnapshot(PathBuf, u64),
    /// The directory has been used, but its log, which held the node's votes and entries, is missing.
    #[error(
        "{0} holds no log, although this data directory has been used: check that its disk is mounted, or remove \
         this node from the cluster and add it again with an empty directory"
    )]
    NoLog(PathBuf),
    /// A restore into the directory did not finish.
    #[error("{0} holds an incomplete restore: empty it and restore again")]
    Restoring(PathBuf),
    /// The log cannot be used.
    #[error(transparent)]
    Log(#[from] WalError),
}

impl DataDirError {
    /// Whether the disk was full, which may be temporary.
    pub fn is_full_disk(&self) -> bool {
        let (DataDirError::Io(_, error) | DataDirError::Log(WalError::Io { error, .. })) = self else {
            return false;
        };
        fs::is_full(error)
    }
}

/// The owner of a directory, as stored in `node.json`. Unknown fields are rejected, so that a damaged field
/// name is not mistaken for a missing field.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Owner {
    /// The node.
    pub node: String,
    /// Its cluster.
    pub cluster: String,
    /// See [`DataDir::incarnation`].
    pub incarnation: u64,
    /// The CRC-32 of the other fields; absent in directories from older versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    crc32: Option<u32>,
}

impl Owner {
    /// Parses a `node.json`; `None` if it is damaged.
    fn read(bytes: &[u8]) -> Option<Owner> {
        let owner: Owner = serde_json::from_slice(bytes).ok()?;
        owner.crc32.is_none_or(|sum| sum == owner.sum()).then_some(owner)
    }

    fn sum(&self) -> u32 {
        let fields = (&self.node, &self.cluster, self.incarnation);
        crc32fast::hash(&serde_json::to_vec(&fields).expect("three fields encode"))
    }
}

impl DataDir {
    /// Opens or creates the directory of this node.
    ///
    /// # Errors
    /// [`DataDirError`] says what failed, where, and how to fix it.
    pub fn open(
        config: &Config,
        disk: Arc<dyn fs::Disk>,
        keeping: Arc<dyn LogHooks>,
    ) -> Result<DataDir, DataDirError> {
        let path = &config.data_dir;
        let failed = |path: &Path, error| DataDirError::Io(path.to_owned(), error);
        fs::create_dir_all(path).map_err(|error| failed(path, error))?;
        let lock = fs::lock(&path.join("lock")).map_err(|error| failed(path, error))?;
        let marker = path.join(RESTORING);
        if fs::read_if_there(&marker)
            .map_err(|error| failed(&marker, error))?
            .is_some()
        {
            return Err(DataDirError::Restoring(path.clone()));
        }
        let known = incarnation(config)?;
        // Opened first, because it removes unfinished snapshots: on a full disk the log may need that space.
        let snapshots = path.join("snapshots");
        let snapshots =
            SnapshotDir::open(disk.clone(), &snapshots).map_err(|error| failed(&snapshots, error))?;
        let log = path.join("log");
        if known.is_some() && !fs::list(&log).is_ok_and(|files| !files.is_empty()) {
            return Err(DataDirError::NoLog(log));
        }
        // An earlier version, or a copy, may have left these readable by all.
        for folder in ["log", "snapshots"].map(|name| path.join(name)) {
            if let Some(Err(error)) = known.map(|_| fs::make_private(&folder)) {
                warn!(folder = %folder.display(), %error, "cannot make the folder private");
            }
        }
        let newest = snapshots.newest().map_err(|error| failed(path, error))?;
        let held = newest.as_ref().and_then(|(meta, _)| meta.last_log_id);
        let log = LogStore::open(disk, &log, held, keeping)?;
        // Verify the whole snapshot now, so that damage is one clear error before the node joins the cluster.
        if let Some((_, newest)) = &newest {
            newest.read().map_err(|error| failed(&newest.path, error))?;
        }
        check_snapshot(path, log.purged(), held)?;
        if let Some(held) = held
            && log.yield_to(held).map_err(|error| failed(path, error))?
        {
            warn!(%held, "discarding uncommitted log entries that the newest snapshot supersedes");
        }
        // Entries proposed under other rules must not be replicated to other nodes, so purge what the snapshot covers.
        if let Some(held) = held.filter(|_| log.has_other_rules()) {
            log.let_go(held).map_err(|error| failed(path, error))?;
        }
        // Written last, so that the owner file implies that a log has existed.
        let incarnation = match known {
            Some(incarnation) => incarnation,
            None => made(config)?,
        };
        fs::sync_dir(path).map_err(|error| failed(path, error))?;
        Ok(DataDir {
            incarnation,
            log,
            snapshots,
            lock,
        })
    }
}

/// A random incarnation number for a new directory. It has 53 bits, so that tools that parse JSON numbers as
/// floats read it exactly.
pub(crate) fn fresh_incarnation() -> u64 {
    rng::random_u64() >> 11
}

/// Checks that the newest snapshot, which ends at `held`, covers all purged entries.
///
/// # Errors
/// [`DataDirError::NoSnapshot`] if it does not.
pub(crate) fn check_snapshot(
    directory: &Path,
    purged: Option<LogId>,
    held: Option<LogId>,
) -> Result<(), DataDirError> {
    match purged {
        Some(purged) if held.is_none_or(|held| held.index < purged.index) => Err(DataDirError::NoSnapshot(
            directory.join("snapshots"),
            purged.index,
        )),
        _ => Ok(()),
    }
}

/// Reads a directory's owner; `None` if it has no owner file.
///
/// # Errors
/// [`DataDirError::Io`] and [`DataDirError::Damaged`].
pub(crate) fn owner(directory: &Path) -> Result<Option<Owner>, DataDirError> {
    let file = directory.join("node.json");
    let bytes = fs::read_if_there(&file).map_err(|error| DataDirError::Io(file.clone(), error))?;
    let damaged = || DataDirError::Damaged(file);
    bytes
        .map(|bytes| Owner::read(&bytes).ok_or_else(damaged))
        .transpose()
}

/// Writes a directory's owner file.
///
/// # Errors
/// [`DataDirError::Io`].
pub(crate) fn write_owner(
    directory: &Path,
    node: &str,
    cluster: &str,
    incarnation: u64,
) -> Result<(), DataDirError> {
    let file = directory.join("node.json");
    let mut owner = Owner {
        node: node.to_owned(),
        cluster: cluster.to_owned(),
        incarnation,
        crc32: None,
    };
    owner.crc32 = Some(owner.sum());
    let text = serde_json::to_vec_pretty(&owner).expect("four fields encode");
    fs::write_durably(&file, &text).map_err(|error| DataDirError::Io(file, error))
}

/// The incarnation number of this node's directory; `None` if the directory is not initialized.
///
/// # Errors
/// When it is another node's, or cannot be read.
pub(crate) fn incarnation(config: &Config) -> Result<Option<u64>, DataDirError> {
    match owner(&config.data_dir)? {
        Some(owner) if owner.node != config.id.as_str() || owner.cluster != config.cluster_id => {
            Err(DataDirError::Foreign {
                path: config.data_dir.clone(),
                node: owner.node,
                cluster: owner.cluster,
            })
        }
        owner => Ok(owner.map(|owner| owner.incarnation)),
    }
}

/// Records this node as the directory's owner, and returns the new incarnation number.
fn made(config: &Config) -> Result<u64, DataDirError> {
    let incarnation = fresh_incarnation();
    write_owner(
        &config.data_dir,
        config.id.as_str(),
        &config.cluster_id,
        incarnation,
    )?;
    Ok(incarnation)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flipped_bit_never_makes_a_directory_anothers() {
        let directory = tempfile::tempdir().unwrap();
        let directory = directory.path();
        write_owner(directory, "n1", "ordeal", 1234).unwrap();
        let whole = owner(directory).unwrap().expect("an owner");
        let file = directory.join("node.json");
        let mut bytes = fs::read_if_there(&file).unwrap().unwrap();
        for bit in 0..bytes.len() * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            // A flipped bit between the fields may be harmless.
            if let Some(found) = Owner::read(&bytes) {
                assert_eq!(found, whole, "bit {bit}");
            }
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
        let named = bytes
            .windows(2)
            .position(|two| two == b"n1")
            .expect("the node's name");
        bytes[named + 1] = b'2';
        fs::write_durably(&file, &bytes).unwrap();
        let error = owner(directory).unwrap_err().to_string();
        assert!(error.contains("node.json is damaged"), "{error}");
    }

    #[test]
    fn a_directory_from_before_there_was_a_checksum_is_read() {
        let directory = tempfile::tempdir().unwrap();
        let old = br#"{ "node": "n1", "cluster": "ordeal", "incarnation": 7 }"#;
        fs::write_durably(&directory.path().join("node.json"), old).unwrap();
        let found = owner(directory.path()).unwrap().expect("an owner");
        assert_eq!(
            (&*found.node, &*found.cluster, found.incarnation),
            ("n1", "ordeal", 7)
        );
    }
}
