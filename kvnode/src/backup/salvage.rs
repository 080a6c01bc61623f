//! Recovers the state from a stopped node's data directory, after a quorum is permanently lost.

use std::path::Path;

use anyhow::Context;

use super::input;
use crate::env::fs::{self, RealDisk};
use crate::raft::Entry;
use crate::raft::data_dir::{self, DataDirError};
use crate::raft::hooks::{Honest, Place};
use crate::raft::machine::{Replica, check_decodable};
use crate::raft::snapshot::SnapshotDir;
use crate::raft::wal::{self, is_covered};
use crate::state::Changes;

/// The state recovered from a data directory.
pub(crate) struct Salvaged {
    /// The cluster's name, or a placeholder if it is unreadable.
    pub cluster: String,
    /// The state after the last entry in the log.
    pub replica: Replica,
    /// The number of trailing entries that this node did not know to be committed. They may never have been
    /// acknowledged.
    pub uncertain: u64,
}

/// The name used when the cluster's name is damaged.
const NAMELESS: &str = "salvaged";

/// Applies a directory's whole log to its newest snapshot. Entries that were committed on other nodes only
/// are not recovered.
///
/// # Errors
/// When a node uses the directory, or something in it is missing or damaged.
pub(crate) fn read(directory: &Path) -> anyhow::Result<Salvaged> {
    let shown = directory.display();
    let cluster = match data_dir::owner(directory) {
        Ok(Some(owner)) => owner.cluster,
        Ok(None) => return Err(input(format!("{shown}: not a kvnode data directory"))),
        // The name is only informational; the data is in the log and the snapshot.
        Err(DataDirError::Damaged(_)) => NAMELESS.to_owned(),
        Err(error) => return Err(error.into()),
    };
    let lock = fs::lock(&directory.join("lock"));
    let _lock = lock.map_err(|error| input(format!("{shown}: {error}")))?;
    let snapshots = SnapshotDir::look(&directory.join("snapshots"));
    let newest = snapshots.newest().with_context(|| shown.to_string())?;
    let (meta, state) = match newest {
        Some((_, newest)) => newest.read()?,
        None => Default::default(),
    };
    let mut replica = Replica { meta, state };
    let kept = wal::inspect(&RealDisk, &directory.join("log"))?.kept;
    data_dir::check_snapshot(directory, kept.purged, replica.meta.last_log_id)?;
    let committed = kept.committed.map_or(0, |id| id.index);
    let mut changes = Changes::new();
    // If the log has a different entry at the snapshot's last index, skip the whole log: its entries from there on were
    // never committed.
    let held = replica.meta.last_log_id;
    let differs =
        |entry: &Entry| held.is_some_and(|held| entry.log_id.index == held.index && entry.log_id != held);
    let entries = match kept.entries.iter().any(differs) {
        true => Vec::new(),
        false => kept.entries,
    };
    for entry in entries {
        let held = replica.meta.last_log_id;
        if held.is_none_or(|held| !is_covered(&entry.log_id, &held)) {
            check_decodable(&entry).with_context(|| shown.to_string())?;
            replica.apply(entry, Place::Follower, &Honest, &mut changes);
            changes.clear();
        }
    }
    Ok(Salvaged {
        uncertain: replica.state.applied().saturating_sub(committed),
        cluster,
        replica,
    })
}
