//! Takes a backup, of a remote node's state or of this node's, and prunes old ones.

use std::cell::RefCell;
use std::io::{self, BufWriter, Read, Seek, Write};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use futures_util::future::try_join_all;
use futures_util::{Stream, StreamExt, stream};

use super::store::{Listing, Store, StoreError};
use super::upload::Upload;
use super::{Manifest, fresh_id, groups, is_id};
use crate::client::{Client, Download};
use crate::env::worker::aside;
use crate::env::{clock, fs};
use crate::node::export;
use crate::node::service::Service;
use crate::raft::{SnapshotMeta, snapshot};
use crate::state::State;
use crate::state::shard::Layout;

/// How long a group may take to begin its export.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// The age after which an unfinished upload is considered abandoned.
const DAY_MS: u64 = 24 * 60 * 60 * 1000;
/// Bytes that are checked and passed on at once.
const PIECE_BYTES: usize = 1 << 20;

/// Downloads a node's state and stores it. Calls `fetched` and `stored` with the number of bytes downloaded
/// and uploaded.
///
/// The download is staged in a file, because a node disconnects slow readers and the upload may take hours.
///
/// # Errors
/// If no node responds, the download is interrupted, the temporary file cannot be written, or the store
/// fails.
pub(crate) async fn from_node(
    client: &mut Client,
    store: Store,
    fetched: &mut dyn FnMut(u64),
    stored: &mut dyn FnMut(u64),
) -> anyhow::Result<Manifest> {
    let (layout, mut download) = begin_download(client, None).await?;
    let cluster = download.header("x-ordeal-cluster");
    let cluster = cluster.context("the response has no X-Ordeal-Cluster header")?;
    let (fetched, stored) = (counter(fetched), counter(stored));
    let Some(layout) = layout else {
        let file = stage(&mut download, &fetched).await?;
        return groups::upload_one(Upload::new(store, cluster), pieces(file, &stored)).await;
    };
    drop(download);
    let open = |group| {
        let mut client = client.sibling();
        async move { begin_download(&mut client, group).await }
    };
    let (fetched, stored) = (&fetched, &stored);
    let downloads = groups::open_all(layout.groups, open).await?;
    let staged = downloads.into_iter().map(async |(name, mut download)| {
        anyhow::Ok((name, pieces(stage(&mut download, fetched).await?, stored)))
    });
    groups::upload(&store, &cluster, try_join_all(staged).await?).await
}

/// Adds up byte counts, and reports each new total.
fn counter(report: &mut dyn FnMut(u64)) -> impl Fn(usize) {
    let state = RefCell::new((0, report));
    move |bytes| {
        let (total, report) = &mut *state.borrow_mut();
        *total += bytes as u64;
        report(*total);
    }
}

async fn begin_download(
    client: &mut Client,
    group: Option<String>,
) -> anyhow::Result<(Option<Layout>, Download)> {
    let query = group.map(|name| format!("?group={name}")).unwrap_or_default();
    let download = client.download(&format!("/cluster/backup{query}")).await;
    let download = download.context("cannot download the state from any node")?;
    let layout = download
        .header("x-ordeal-layout")
        .map(|text| serde_json::from_str(&text));
    Ok((
        layout.transpose().context("invalid X-Ordeal-Layout header")?,
        download,
    ))
}

/// Saves a download in a temporary file.
async fn stage(download: &mut Download, count: &impl Fn(usize)) -> anyhow::Result<fs::File> {
    let failed = || {
        format!(
            "cannot write a temporary file in {}",
            std::env::temp_dir().display()
        )
    };
    let mut file = tempfile::tempfile().with_context(failed)?;
    while let Some(piece) = download.next().await? {
        file.write_all(&piece).with_context(failed)?;
        count(piece.len());
    }
    file.rewind().with_context(failed)?;
    Ok(file)
}

fn pieces(mut file: fs::File, count: &impl Fn(usize)) -> impl Stream<Item = anyhow::Result<Bytes>> {
    stream::iter(std::iter::from_fn(move || {
        let mut piece = Vec::new();
        let read = (&mut file).take(PIECE_BYTES as u64).read_to_end(&mut piece);
        count(piece.len());
        let read = read.context("cannot read a temporary file");
        read.map(|length| (length > 0).then(|| piece.into())).transpose()
    }))
}

/// Stores the states of all groups of this node's sharded cluster.
pub(super) async fn of_all_groups<S: Service>(
    service: &Arc<S>,
    layout: Layout,
    store: Store,
) -> anyhow::Result<Manifest> {
    let open = async |group: Option<String>| {
        let export = export::open(service, group.as_deref(), clock::now() + EXPORT_TIMEOUT).await?;
        Ok((export.head.layout, export.pieces))
    };
    let opened = groups::open_all(layout.groups, &open).await?;
    let cluster = service.node().config.cluster_id.clone();
    // Hashing and encrypting would hold up the worker.
    aside(move || {
        let streams = opened.into_iter().map(|(name, mut pieces)| {
            (
                name,
                stream::poll_fn(move |context| pieces.poll_recv(context)).map(Ok),
            )
        });
        upload_runtime()?.block_on(groups::upload(&store, &cluster, streams.collect()))
    })
    .await?
}

fn upload_runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("cannot start the upload's runtime")
}

/// Backs up a state. Call it off the worker thread: it encodes, hashes and encrypts on the calling thread.
///
/// # Errors
/// If the store fails.
pub(crate) fn of_state(
    cluster: String,
    meta: &SnapshotMeta,
    state: &State,
    store: Store,
) -> anyhow::Result<Manifest> {
    let runtime = upload_runtime()?;
    let upload = Upload::new(store, cluster);
    let sink = Sink {
        runtime: &runtime,
        upload,
    };
    let mut out = BufWriter::with_capacity(PIECE_BYTES, sink);
    let written = snapshot::write_to(&mut out, meta, state).and_then(|()| out.flush());
    let (sink, _) = out.into_parts();
    if let Err(error) = written {
        runtime.block_on(sink.upload.abort());
        return Err(error.into());
    }
    Ok(runtime.block_on(sink.upload.finish())?)
}

/// A writer that feeds an upload.
struct Sink<'a> {
    runtime: &'a tokio::runtime::Runtime,
    upload: Upload,
}

impl Write for Sink<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.runtime.block_on(self.upload.write(bytes));
        written.map(|()| bytes.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// This cluster's backups, oldest first. Those dated in the future are skipped: their writer's clock was
/// wrong, so they may in fact be the oldest.
fn dated(listing: Listing, cluster: &str) -> Vec<Manifest> {
    let (now_ms, mut own) = (clock::wall_ms(), listing.backups);
    own.retain(|backup| backup.cluster == cluster && backup.taken_ms <= now_ms);
    own
}

/// Removes all but the newest `keep` backups of this cluster. Other clusters' backups are not touched. It stops at
/// the first backup that cannot be removed, and the next call tries again.
///
/// Also removes unfinished uploads, but only those that are more than a day old and older than every kept backup. An
/// unfinished upload does not record its cluster, so it is removed only when it has certainly been abandoned.
///
/// # Errors
/// If the store fails.
pub(crate) async fn prune(store: &Store, cluster: &str, keep: usize) -> Result<usize, StoreError> {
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
/// If the store fails.
pub(crate) async fn newest(store: &Store, cluster: &str) -> Result<Option<Manifest>, StoreError> {
    let listing = clock::timeout(Duration::from_secs(120), store.list())
        .await
        .map_err(|_| StoreError::Refused {
            place: store.shown(""),
            why: "listing the backups timed out after two minutes".to_owned(),
        })??;
    Ok(dated(listing, cluster).pop())
}
