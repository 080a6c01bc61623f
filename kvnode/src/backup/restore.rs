//! Restores a backup into the data directory of a new single-node cluster.
//!
//! The backup is downloaded and verified before the directory is touched. While the directory is being
//! written it contains a file `restoring`, and a node refuses to start in it: a partial directory would
//! otherwise look like that of a new node.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, bail};
use futures_util::TryStreamExt;
use object_store::ObjectStoreExt;
use openraft::Membership;
use ring::digest;

use super::store::{Listing, Store, StoreError};
use super::{Manifest, SNAPSHOT, input};
use crate::config::cluster::{NodeId, Peer};
use crate::env::fs::{self, RealDisk};
use crate::env::rng;
use crate::raft::data_dir::{self, RESTORING};
use crate::raft::snapshot::{Damage, SnapshotDir, SnapshotFile};
use crate::raft::wal::{Record, Wal};
use crate::raft::{SnapshotMeta, StoredMembership, Vote};
use crate::secure::tokens::hex;
use crate::state::State;

/// The node that will own the restored directory.
#[derive(Debug, Clone)]
pub(crate) struct Owner {
    /// The node's id.
    pub id: NodeId,
    /// The node's addresses.
    pub peer: Peer,
    /// The new cluster's name; derived from the old name by default.
    pub cluster: Option<String>,
}

/// What was restored.
#[derive(Debug)]
pub(crate) struct Restored {
    /// The new cluster's name.
    pub cluster: String,
    /// The manifest of the restored backup.
    pub manifest: Manifest,
}

/// Finds the backup with this name, or else the newest.
///
/// # Errors
/// If there is no such backup, the newest is ambiguous, or the store fails.
pub(crate) async fn find(store: &Store, id: Option<&str>) -> anyhow::Result<Manifest> {
    if let Some(id) = id {
        return Ok(store.manifest(id).await?);
    }
    let Listing {
        backups,
        unfinished,
        damaged,
    } = store.list().await?;
    let Some(last) = backups.last() else {
        bail!(
            "{}: no backup found ({} unfinished, {} damaged)",
            store.shown(""),
            unfinished.len(),
            damaged.len()
        );
    };
    // If an earlier backup has a higher index, either a clock was wrong or the cluster was recreated under the same
    // name. Only the operator can tell which backup is the newest.
    let of_cluster = backups.iter().filter(|backup| backup.cluster == last.cluster);
    if let Some(ahead) = of_cluster.rev().find(|backup| backup.index > last.index) {
        bail!(
            "{}: the newest backup is ambiguous: {} has the latest date, but {} has a higher log index ({} against \
             {}); name one as URL/NAME",
            store.shown(""),
            last.id,
            ahead.id,
            ahead.index,
            last.index
        );
    }
    Ok(last.clone())
}

/// Downloads a backup and verifies its length, SHA-256, blocks and state hash. Calls `progress` with the
/// number of bytes received.
///
/// # Errors
/// The error names the object and, for a damaged block, the offset.
pub(crate) async fn fetch(
    store: &Store,
    manifest: &Manifest,
    progress: &mut dyn FnMut(u64),
) -> anyhow::Result<(SnapshotMeta, State)> {
    if manifest.is_sharded() {
        bail!(
            "{}: a sharded backup has one state for each group",
            store.shown(&manifest.id)
        );
    }
    let within = format!("{}/{SNAPSHOT}", manifest.id);
    let place = store.shown(&within);
    let scratch =
        tempfile::NamedTempFile::with_prefix("kvnode-restore-").context("cannot create a temporary file")?;
    let file = scratch.path().to_owned();
    let (objects, path) = store.object(&manifest.id, SNAPSHOT);
    let got = objects
        .get(&path)
        .await
        .map_err(|error| store.refused(&within, &error))?;
    let (mut stream, mut sum, mut bytes) = (got.into_stream(), digest::Context::new(&digest::SHA256), 0);
    let mut out = BufWriter::with_capacity(1 << 20, scratch.as_file());
    while let Some(piece) = stream
        .try_next()
        .await
        .map_err(|error| store.refused(&within, &error))?
    {
        sum.update(&piece);
        bytes += piece.len() as u64;
        out.write_all(&piece)
            .with_context(|| file.display().to_string())?;
        progress(bytes);
    }
    out.flush().with_context(|| file.display().to_string())?;
    drop(out);
    let damaged = |what: String| StoreError::Damaged {
        place: place.clone(),
        what,
    };
    // Check the blocks first, because their errors locate the damage.
    let shown = SnapshotFile { path: file.clone() };
    let (meta, state) = shown.read().map_err(|error| match error.downcast::<Damage>() {
        // The file is only a temporary copy, so its path is left out.
        Ok(Damage { offset, what, .. }) => damaged(format!("at byte {offset}: {what}")),
        Err(error) => damaged(error.to_string()),
    })?;
    if bytes != manifest.bytes {
        return Err(damaged(format!(
            "it has {bytes} bytes, but its manifest says {}",
            manifest.bytes
        ))
        .into());
    }
    let found = hex(sum.finish().as_ref());
    if found != manifest.sha256 {
        return Err(damaged(format!(
            "its SHA-256 is {found}, but its manifest says {}",
            manifest.sha256
        ))
        .into());
    }
    let hash = format!("{:032x}", state.digest());
    if hash != manifest.state_hash || state.applied() != manifest.index || state.len() as u64 != manifest.keys
    {
        return Err(damaged(
            "its checksums are valid, but its contents do not match its manifest".to_owned(),
        )
        .into());
    }
    Ok((meta, state))
}

/// Reads and verifies a bare snapshot, such as the response of `/cluster/backup`. The file does not record its cluster,
/// so that field of the manifest is empty.
pub(super) fn read_file(path: &Path) -> anyhow::Result<(Manifest, SnapshotMeta, State)> {
    let file = SnapshotFile {
        path: path.to_owned(),
    };
    let (meta, state) = file.read()?;
    let manifest = Manifest {
        format: super::FORMAT,
        id: path.display().to_string(),
        cluster: String::new(),
        taken_ms: 0,
        taken: String::new(),
        version: String::new(),
        term: meta.last_log_id.map_or(0, |last| last.leader_id.term),
        index: state.applied(),
        keys: state.len() as u64,
        state_hash: format!("{:032x}", state.digest()),
        bytes: fs::open(path)?.metadata()?.len(),
        sha256: String::new(),
    };
    Ok((manifest, meta, state))
}

/// Creates the data directory.
///
/// # Errors
/// If the directory is not empty, the new cluster would have the old one's name, or an I/O operation fails.
pub(crate) fn make_directory(
    directory: &Path,
    owner: Owner,
    manifest: Manifest,
    meta: &SnapshotMeta,
    state: &State,
) -> anyhow::Result<Restored> {
    let cluster = match owner.cluster {
        Some(name) if name == manifest.cluster => {
            return Err(input(format!(
                "the backup comes from cluster '{name}': choose another --cluster-id, so that old and new nodes \
                 cannot mix; to replace one lost group of a sharded cluster, pass --rejoin"
            )));
        }
        Some(name) => name,
        None if manifest.cluster.is_empty() => format!("restored-{:08x}", rng::random_u64() >> 32),
        None => format!("{}-{:08x}", manifest.cluster, rng::random_u64() >> 32),
    };
    write_directory(directory, owner.id, owner.peer, &cluster, &manifest, meta, state)?;
    Ok(Restored { cluster, manifest })
}

/// Writes the data directory, like [`make_directory`], but accepts any cluster name, including the backup's own.
pub(super) fn write_directory(
    directory: &Path,
    id: NodeId,
    peer: Peer,
    cluster: &str,
    manifest: &Manifest,
    meta: &SnapshotMeta,
    state: &State,
) -> anyhow::Result<()> {
    let Some(last) = meta.last_log_id else {
        bail!(
            "{}: the backup holds no log entry, so there is nothing to restore",
            manifest.id
        );
    };
    let shown = directory.display();
    fs::create_dir_all(directory).with_context(|| shown.to_string())?;
    let ours = |path: &PathBuf| path.file_name().is_some_and(|name| name != "lost+found");
    if let Some(file) = fs::list(directory)
        .with_context(|| shown.to_string())?
        .into_iter()
        .find(ours)
    {
        return Err(input(format!(
            "{shown} is not empty (it contains {}): restore into an empty directory",
            file.display()
        )));
    }
    let marker = directory.join(RESTORING);
    fs::write_durably(&marker, manifest.id.as_bytes()).with_context(|| marker.display().to_string())?;

    let incarnation = data_dir::fresh_incarnation();
    let peer = Peer {
        incarnation: Some(incarnation),
        ..peer
    };
    let voters = BTreeSet::from([id.clone()]);
    let membership = Membership::new(vec![voters], BTreeMap::from([(id.clone(), peer)]))
        .context("cannot create a single-node membership")?;
    let meta = SnapshotMeta {
        last_log_id: Some(last),
        last_membership: StoredMembership::new(Some(last), membership),
    };
    let snapshots = directory.join("snapshots");
    SnapshotDir::open(Arc::new(RealDisk), &snapshots)
        .and_then(|snapshots| snapshots.save(&meta, state))
        .with_context(|| snapshots.display().to_string())?;
    let log = directory.join("log");
    let (mut wal, _) = Wal::open(Arc::new(RealDisk), &log)?;
    // Keep the backup's term: the new cluster's entries must never appear older than those in the backup.
    let term = last.leader_id.term;
    let records = [
        Record::Vote(Vote::new(term, id.clone())),
        Record::Purge(last),
        Record::Committed(Some(last)),
    ];
    wal.commit(&records)
        .and_then(|()| wal.seal())
        .with_context(|| log.display().to_string())?;
    drop(wal);
    data_dir::write_owner(directory, id.as_str(), cluster, incarnation)?;
    fs::sync_dir(directory).with_context(|| shown.to_string())?;
    fs::remove(&marker)
        .and_then(|()| fs::sync_dir(directory))
        .with_context(|| shown.to_string())
}
