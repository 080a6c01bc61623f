//! Takes a backup, of a remote node's state or of this node's, and prunes old ones.

use std::io::{self, BufWriter, Read, Seek, Write};
use std::sync::Arc;

use anyhow::{Context, bail};

use super::store::{Listing, Store, StoreError};
use super::upload::Upload;
use super::{Manifest, SNAPSHOT, fresh_id, is_id};
use crate::client::Client;
use crate::env::{clock, fs};
use crate::node::Node;
use crate::raft::{SnapshotMeta, snapshot};
use crate::state::State;

/// What is broken off longer ago is under way no more.
const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// Bytes that are checked and passed on at once.
const PIECE_BYTES: usize = 1 << 20;

/// Has a node send its state and stores it. `fetched` and `stored` are told how many bytes
/// have come, and how many have gone on.
///
/// What comes goes into a file first: a node hangs up on whoever does not take its answer, and a
/// store may take hours.
///
/// # Errors
/// When no node answers, the answer breaks off, there is no room for it, or the store refuses.
pub async fn from_node(
    client: &mut Client,
    store: Store,
    fetched: &mut dyn FnMut(u64),
    stored: &mut dyn FnMut(u64),
) -> anyhow::Result<Manifest> {
    let scratch = tempfile::Builder::new()
        .prefix("kvnode-backup-")
        .tempdir()
        .context("cannot create a temporary directory")?;
    let path = scratch.path().join(SNAPSHOT);
    let shown = || path.display().to_string();
    let mut file = fs::create(&path).with_context(shown)?;
    let mut stream = client
        .download("/cluster/backup")
        .await
        .context("cannot download the state from any node")?;
    let cluster = stream
        .header("x-ordeal-cluster")
        .context("the response has no X-Ordeal-Cluster header")?;
    let mut upload = Upload::new(store, cluster);
    let mut bytes = 0;
    while let Some(piece) = stream.next().await? {
        file.write_all(&piece).with_context(shown)?;
        bytes += piece.len() as u64;
        fetched(bytes);
    }
    file.rewind().with_context(shown)?;
    let carried = async {
        let (mut piece, mut passed) = (vec![0; PIECE_BYTES], 0);
        loop {
            let length = file.read(&mut piece).with_context(shown)?;
            if length == 0 {
                return anyhow::Ok(());
            }
            upload.write(&piece[..length]).await?;
            passed += length as u64;
            stored(passed);
        }
    };
    if let Err(error) = carried.await {
        upload.abort().await;
        return Err(error);
    }
    Ok(upload.finish().await?)
}

/// Stores this node's state as it is now. Call it after a barrier, and as [`of_state`].
///
/// # Errors
/// When the store refuses.
pub fn of_this_node(node: &Arc<Node>, store: Store) -> anyhow::Result<Manifest> {
    let (meta, state) = node.machine().frozen();
    of_state(node.config().cluster_id.clone(), &meta, &state, store)
}

/// Stores a state of this cluster. Call it off the worker: it encodes, hashes and encrypts on
/// this thread, and nobody waits for it.
///
/// # Errors
/// When the store refuses.
pub fn of_state(
    cluster: String,
    meta: &SnapshotMeta,
    state: &State,
    store: Store,
) -> anyhow::Result<Manifest> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the upload's runtime")?;
    let upload = Upload::new(store, cluster);
    let sink = Sink {
        runtime: &runtime,
        upload,
        failed: None,
    };
    let mut out = BufWriter::with_capacity(PIECE_BYTES, sink);
    let written = snapshot::write_to(&mut out, meta, state).and_then(|()| out.flush());
    let (sink, _) = out.into_parts();
    match (written, sink.failed) {
        (Ok(()), None) => Ok(runtime.block_on(sink.upload.finish())?),
        (written, failed) => {
            runtime.block_on(sink.upload.abort());
            match (failed, written) {
                (Some(error), _) => Err(error.into()),
                (None, Err(error)) => Err(error.into()),
                (None, Ok(())) => bail!("the upload failed for an unknown reason"),
            }
        }
    }
}

/// Sends what is written into it.
struct Sink<'a> {
    runtime: &'a tokio::runtime::Runtime,
    upload: Upload,
    failed: Option<StoreError>,
}

impl Write for Sink<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.runtime.block_on(self.upload.write(bytes)) {
            Ok(()) => Ok(bytes.len()),
            Err(error) => {
                self.failed = Some(error);
                Err(io::Error::other("the upload failed"))
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Backups of this cluster, oldest first, as far as their dates can be believed: whoever wrote one
/// that is ahead had a wrong clock, and it may be older than any.
fn dated(listing: Listing, cluster: &str) -> Vec<Manifest> {
    let (now_ms, mut own) = (clock::wall_ms(), listing.backups);
    own.retain(|backup| backup.cluster == cluster && backup.taken_ms <= now_ms);
    own
}

/// Removes the backups beyond the newest `keep` of this cluster, and what was broken off before the oldest of those and
/// more than a day ago: it does not say whose it was, so it must not be under way any more. Of other clusters nothing else
/// is touched, and what cannot be removed is left for the next time.
///
/// # Errors
/// When the store refuses.
pub async fn prune(store: &Store, cluster: &str, keep: usize) -> Result<usize, StoreError> {
    let mut listing = store.list().await?;
    let unfinished = std::mem::take(&mut listing.unfinished);
    let own = dated(listing, cluster);
    let (old, kept) = own.split_at(own.len().saturating_sub(keep));
    for backup in old {
        store.remove(&backup.id).await?;
    }
    // Names sort by time.
    let a_day_ago = fresh_id(clock::wall_ms().saturating_sub(DAY_MS));
    for id in unfinished {
        if is_id(&id) && id < a_day_ago && kept.first().is_some_and(|oldest| id < oldest.id) {
            store.remove(&id).await?;
        }
    }
    Ok(old.len())
}

/// The newest backup of this cluster.
///
/// # Errors
/// When the store refuses.
pub async fn newest(store: &Store, cluster: &str) -> Result<Option<Manifest>, StoreError> {
    let listing = clock::timeout(std::time::Duration::from_secs(120), store.list())
        .await
        .map_err(|_| StoreError::Refused {
            place: store.shown(""),
            why: "listing the backups timed out after two minutes".to_owned(),
        })??;
    Ok(dated(listing, cluster).pop())
}
