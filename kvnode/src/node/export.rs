//! Streams a group's state as a snapshot, for backups: this node's own, or another group's over the Raft port.

use std::io::{self, BufWriter, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;

use super::error::RouteError;
use super::service::Service;
use crate::config::cluster::{NodeId, Peer};
use crate::env::clock::{self, Instant};
use crate::raft::snapshot;
use crate::rpc::dial::Caller;
use crate::rpc::frame;
use crate::state::shard::Layout;
use crate::state::table::GroupId;

/// The protocol number in the handshake. The caller then sends a group's id and a timeout, and receives a [`Head`] or
/// an error, followed by the snapshot's bytes.
pub(crate) const EXPORT_PROTOCOL: u32 = 1002;
/// The size of one piece of a snapshot in bytes, and the number of pieces that are queued for a slow reader.
const PIECE_BYTES: usize = 256 << 10;
const PIECES: usize = 4;
/// How long the other node may stall. This must be long enough for it to retry an upload to the backup store.
const STALL: Duration = Duration::from_secs(300);

/// A stream of a group's state, which is no older than the request. If the transfer breaks, `pieces` ends early,
/// without the snapshot's last block.
pub(crate) struct Export {
    pub(crate) head: Head,
    pub(crate) pieces: mpsc::Receiver<Bytes>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) term: u64,
    pub(crate) index: u64,
    pub(crate) layout: Option<Layout>,
}

#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum ExportError {
    #[error("this node is already sending backups: retry later, or use another node")]
    Busy,
    #[error(transparent)]
    Route(#[from] RouteError),
}

/// Starts an export of the named group, or of this node's.
pub(crate) async fn open<S: Service>(
    service: &Arc<S>,
    name: Option<&str>,
    deadline: Instant,
) -> Result<Export, ExportError> {
    let node = service.node();
    let Some(name) = name else {
        return local(service, deadline).await;
    };
    let shard = node.shard();
    let Some((own, group)) = shard
        .as_ref()
        .and_then(|shard| Some((shard.group, shard.table.named(name)?)))
    else {
        return Err(
            RouteError::refused(format!("there is no group {name}: see `kvnode admin shards`")).into(),
        );
    };
    if group.id == own {
        return local(service, deadline).await;
    }
    let caller = node.groups.caller().speaking(EXPORT_PROTOCOL);
    let mut last = "it has no members".to_owned();
    for (tried, (id, peer)) in group.members.iter().enumerate() {
        let left = deadline.saturating_duration_since(clock::now());
        let share = left / (group.members.len() - tried) as u32;
        match clock::timeout(share, remote(&caller, id, peer, group.id, share)).await {
            Ok(Ok(export)) => return Ok(export),
            Ok(Err(error)) => last = format!("{id}: {error}"),
            Err(error) => last = format!("{id}: {error}"),
        }
    }
    Err(RouteError::Unreachable(format!("group {name}: {last}")).into())
}

async fn local<S: Service>(service: &Arc<S>, deadline: Instant) -> Result<Export, ExportError> {
    let node = service.node();
    node.admit(deadline).await?;
    let room = node.backups.room().clone().try_acquire_owned();
    let room = room.map_err(|_| ExportError::Busy)?;
    service.barrier(deadline).await.map_err(RouteError::from)?;
    let (meta, state) = node.machine.frozen();
    let head = Head {
        term: meta.last_log_id.map_or(0, |last| last.leader_id.term),
        index: state.applied(),
        layout: state.layout(),
    };
    let (sender, pieces) = mpsc::channel(PIECES);
    #[expect(
        clippy::disallowed_methods,
        reason = "it blocks until the reader takes the pieces"
    )]
    tokio::task::spawn_blocking(move || {
        let _room = room;
        let mut out = BufWriter::with_capacity(PIECE_BYTES, Sender(sender));
        // An error means that the reader has gone.
        let _ = snapshot::write_to(&mut out, &meta, &state).and_then(|()| out.flush());
    });
    Ok(Export { head, pieces })
}

async fn remote(
    caller: &Caller,
    id: &NodeId,
    peer: &Peer,
    group: GroupId,
    timeout: Duration,
) -> io::Result<Export> {
    let mut stream = caller.connect(id, peer).await?.into_stream();
    send(&mut stream, &(group, timeout)).await?;
    let head = frame::read::<Result<Head, ExportError>>(&mut stream).await?;
    let head = head
        .ok_or(io::ErrorKind::UnexpectedEof)?
        .map_err(io::Error::other)?;
    let (sender, pieces) = mpsc::channel(PIECES);
    tokio::spawn(async move {
        loop {
            let mut piece = BytesMut::with_capacity(PIECE_BYTES);
            let read = clock::timeout(STALL, stream.read_buf(&mut piece)).await;
            if !matches!(read, Ok(Ok(1..))) || sender.send(piece.freeze()).await.is_err() {
                return;
            }
        }
    });
    Ok(Export { head, pieces })
}

/// Serves a node of another group. The handshake is already done.
pub(crate) async fn serve<S: Service>(
    service: Arc<S>,
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
) -> io::Result<()> {
    let request = clock::timeout(STALL, frame::read::<(GroupId, Duration)>(&mut stream)).await;
    let Some((group, timeout)) = request.map_err(io::Error::other)?? else {
        return Ok(());
    };
    let export = match service.node().shard().is_some_and(|shard| shard.group == group) {
        true => local(&service, clock::now() + timeout.min(STALL)).await,
        false => Err(RouteError::Unreachable("the node is not in this group".to_owned()).into()),
    };
    send(&mut stream, &export.as_ref().map(|export| &export.head)).await?;
    if let Ok(mut export) = export {
        while let Some(piece) = export.pieces.recv().await {
            let written = clock::timeout(STALL, stream.write_all(&piece)).await;
            written.map_err(io::Error::other)??;
        }
    }
    stream.shutdown().await
}

async fn send(stream: &mut (impl AsyncWrite + Unpin), message: &impl Serialize) -> io::Result<()> {
    let mut bytes = Vec::new();
    frame::encode(message, &mut bytes);
    stream.write_all(&bytes).await?;
    stream.flush().await
}

/// Passes what is written to a channel.
struct Sender(mpsc::Sender<Bytes>);

impl Write for Sender {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Bytes::copy_from_slice(bytes));
        sent.map(|()| bytes.len())
            .map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
