//! The RPC server, which handles requests from other nodes.

use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::oneshot::error::TryRecvError;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tracing::{debug, error, info, warn};

use crate::config::cluster::NodeId;
use crate::config::timeout::Timeout;
use crate::env::fs::off_worker;
use crate::env::{clock, fs, net};
use crate::node::Node;
use crate::node::export::{self, EXPORT_PROTOCOL};
use crate::node::groups::GROUP_PROTOCOL;
use crate::node::in_flight::Working;
use crate::node::membership;
use crate::node::service::{Ballot, Service};
use crate::raft::snapshot::{Check, SYNC_BYTES, SnapshotFile};
use crate::raft::{Snapshot, SnapshotMeta, Vote};
use crate::rpc::appended::Appended;
use crate::rpc::frame;
use crate::rpc::message::{Hello, PROTOCOL, Reply, Request, Welcome};
use crate::rpc::network::append_timeout;
use crate::secure::stream::Stream;
use crate::shard;

/// Timeout for a new connection's handshake.
const HELLO: Timeout = Timeout::at_least_ms(2_000).round_trips(4);
/// Replies that may wait for the writer of one connection.
const QUEUE: usize = 4096;
/// Maximum number of peer connections. Each peer opens only a few.
const MAX_CONNECTIONS: usize = 1024;
/// Maximum number of connections that have not completed the handshake. Beyond it the oldest is closed: real
/// peers finish quickly, and silent connections must not lock them out.
const MAX_STRANGERS: usize = 256;
/// The number of bytes of replies that are collected for one write.
const WRITE_BYTES: usize = 256 << 10;

/// How long repeats of a refusal are left out of the log. A refused peer retries many times a second.
const LOG_AGAIN: Duration = Duration::from_secs(60);
/// Maximum number of refusals logged within `LOG_AGAIN`.
const MAX_LOGGED: usize = 32;

/// The refusals that were logged recently.
#[derive(Default)]
struct Logged(Mutex<Vec<(String, clock::Instant)>>);

impl Logged {
    /// Whether a refusal should be logged now.
    fn is_new(&self, refusal: String) -> bool {
        let mut logged = self.0.lock();
        logged.retain(|(_, at)| at.elapsed() < LOG_AGAIN);
        let new = logged.len() < MAX_LOGGED && logged.iter().all(|(other, _)| *other != refusal);
        logged.extend(new.then(|| (refusal, clock::now())));
        new
    }
}

/// Accepts connections until the listener fails.
pub(crate) async fn serve<S: Service>(service: Arc<S>, listener: net::TcpListener) {
    let room = Arc::new(Semaphore::new(MAX_CONNECTIONS));
    let logged = Arc::new(Logged::default());
    let mut strangers: VecDeque<oneshot::Receiver<()>> = VecDeque::new();
    loop {
        match listener.accept().await {
            Ok((stream, from)) => {
                let (service, room, logged) = (service.clone(), room.clone(), logged.clone());
                let (stranger, known) = oneshot::channel();
                // Connections that have completed the handshake or closed have dropped their sender.
                strangers.retain_mut(|known| matches!(known.try_recv(), Err(TryRecvError::Empty)));
                if strangers.len() >= MAX_STRANGERS {
                    strangers.pop_front();
                }
                strangers.push_back(known);
                tokio::spawn(async move {
                    if let Err(error) = connection(service, stream, stranger, &room, &logged).await {
                        debug!(%from, %error, "a peer connection closed");
                    }
                });
            }
            Err(error) => {
                warn!(%error, "cannot accept a peer's connection");
                clock::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

/// Serves a connection. It counts as a stranger until its handshake completes, and then takes a permit from
/// `room`.
async fn connection<S: Service>(
    service: Arc<S>,
    stream: net::TcpStream,
    mut stranger: oneshot::Sender<()>,
    room: &Semaphore,
    logged: &Logged,
) -> io::Result<()> {
    net::set_up(&stream)?;
    let greeted = async {
        let stream: Stream = match service.node().keyring.peer_acceptor() {
            None => Box::new(stream),
            Some(tls) => Box::new(tls.accept(stream).await.inspect_err(|error| {
                if logged.is_new(error.to_string()) {
                    warn!(%error, "refused a peer connection: TLS handshake failed");
                }
            })?),
        };
        let mut stream = BufReader::with_capacity(64 << 10, stream);
        let hello: Option<Hello> = frame::read_within(&mut stream, frame::MAX_GREETING_BYTES).await?;
        io::Result::Ok((stream, hello.ok_or(io::ErrorKind::UnexpectedEof)?))
    };
    let (mut stream, hello) = tokio::select! {
        greeted = clock::timeout(HELLO.of(&service.node().config), greeted) => {
            greeted.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??
        }
        () = stranger.closed() => {
            return Err(io::Error::other("too many connections are waiting for their handshake"));
        }
    };
    let _place = room
        .try_acquire()
        .map_err(|_| io::Error::other("too many peer connections"))?;
    drop(stranger);
    let welcome = welcome(service.node(), &hello, logged);
    let mut bytes = Vec::new();
    frame::encode(&welcome, &mut bytes);
    stream.write_all(&bytes).await?;
    stream.flush().await?;
    if let Welcome::Refused(why) = welcome {
        if logged.is_new(format!("{}: {why}", hello.from)) {
            warn!(from = %hello.from, "refused a connection: {why}");
        }
        return Ok(());
    }
    if hello.protocol == EXPORT_PROTOCOL {
        return export::serve(service, stream).await;
    }
    if hello.protocol == GROUP_PROTOCOL {
        return shard::server::serve(service, stream).await;
    }
    let (mut reader, writer) = tokio::io::split(stream);
    let (replies, pending) = mpsc::channel(QUEUE);
    let writing = tokio::spawn(write_replies(writer, pending));
    let mut session = Session {
        service,
        from: hello.from,
        replies,
        asked_after: clock::now(),
        incoming: None,
    };
    let ended = async {
        let mut last = 0;
        while let Some((number, request)) = frame::read::<(u64, Request)>(&mut reader).await? {
            // A replayed frame must not be executed twice.
            if number <= last {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    format!("frame {number} after frame {last}"),
                ));
            }
            last = number;
            session.answer(number, request).await;
        }
        Ok(())
    }
    .await;
    session.discard_incoming();
    writing.abort();
    ended
}

fn welcome(node: &Node, hello: &Hello, logged: &Logged) -> Welcome {
    let refuse = |why: String| Welcome::Refused(why);
    // The name becomes part of a file name, so it must be a valid node id.
    if hello.from.as_str().parse::<NodeId>().is_err() {
        return refuse("the caller's node name is invalid".to_owned());
    }
    if ![PROTOCOL, GROUP_PROTOCOL, EXPORT_PROTOCOL].contains(&hello.protocol) {
        return refuse(format!(
            "the caller uses protocol {}, but the receiver uses {PROTOCOL}",
            hello.protocol
        ));
    }
    if hello.cluster != node.config.cluster_id {
        return refuse(format!(
            "the caller is in cluster '{}', but the receiver is in '{}'",
            hello.cluster, node.config.cluster_id
        ));
    }
    if hello.to != *node.id() {
        return refuse(format!(
            "the caller expected node {}, but reached {}",
            hello.to,
            node.id()
        ));
    }
    match hello.to_incarnation {
        Some(expected) if expected != node.incarnation => {
            if logged.is_new(format!("incarnation {expected}")) {
                error!(
                    from = %hello.from,
                    "the cluster knows this node with a different data directory, so it has lost its votes and log: \
                     remove it from the cluster and add it again"
                );
            }
            refuse(format!("{} lost its data directory", node.id()))
        }
        _ => Welcome::Ready {
            incarnation: node.incarnation,
        },
    }
}

async fn write_replies(
    mut writer: impl AsyncWrite + Unpin,
    mut pending: mpsc::Receiver<Answered>,
) -> io::Result<()> {
    let (mut bytes, mut answered) = (Vec::new(), Vec::new());
    while let Some(first) = pending.recv().await {
        // Commands are applied in batches, and the first reply wakes this task before the others are ready,
        // so yield to collect them. Raft RPCs arrive one at a time and gain nothing from waiting.
        if matches!(first, (_, Reply::Propose(_), _)) {
            tokio::task::yield_now().await;
        }
        bytes.clear();
        let mut next = Some(first);
        while let Some((number, reply, working)) = next.take() {
            frame::encode(&(number, &reply), &mut bytes);
            answered.extend(working);
            if bytes.len() < WRITE_BYTES {
                next = pending.try_recv().ok();
            }
        }
        writer.write_all(&bytes).await?;
        writer.flush().await?;
        answered.clear();
    }
    Ok(())
}

/// A request number, its reply, and for a client's request the in-flight guard to drop once the reply is
/// written.
type Answered = (u64, Reply, Option<Working>);

/// One connection's requests, in order.
struct Session<S> {
    service: Arc<S>,
    from: NodeId,
    replies: mpsc::Sender<Answered>,
    /// A lower bound on when the next Raft RPC was sent: the time at which the previous one was answered, or the
    /// handshake completed. These RPCs are sequential, so the bound holds however long the RPC waited unread.
    asked_after: clock::Instant,
    incoming: Option<Incoming>,
}

/// A snapshot being received.
struct Incoming {
    vote: Vote,
    meta: SnapshotMeta,
    path: PathBuf,
    file: Arc<fs::File>,
    /// Bytes received since the last sync.
    unsynced: u64,
    /// Verifies the bytes received so far. Installing a damaged snapshot would be fatal to this node.
    check: Check,
}

impl<S: Service> Session<S> {
    /// Handles Raft RPCs in order. Each client request gets its own task, since it waits for a quorum.
    async fn answer(&mut self, number: u64, request: Request) {
        let (service, replies) = (self.service.clone(), self.replies.clone());
        match request {
            Request::Propose(command, tag) => {
                let (working, from) = (service.node().work.begin(), self.from.clone());
                tokio::spawn(async move {
                    let answer = service.propose(command).await;
                    if let Some(tag) = tag {
                        match &answer {
                            Ok(applied) => {
                                debug!(request_id = %tag, %from, index = applied.index, "forwarded request applied");
                            }
                            Err(refusal) => {
                                debug!(request_id = %tag, %from, %refusal, "forwarded request failed");
                            }
                        }
                    }
                    let _ = replies
                        .send((number, Reply::Propose(answer), Some(working)))
                        .await;
                });
            }
            Request::ReadIndex(proof) => {
                tokio::spawn(async move {
                    let reply = Reply::ReadIndex(service.confirm(proof).await);
                    let _ = replies.send((number, reply, None)).await;
                });
            }
            Request::Admin(admin, tag) => {
                let (working, from) = (service.node().work.begin(), self.from.clone());
                tokio::spawn(async move {
                    let request_id = tag.as_deref().unwrap_or_default();
                    info!(request_id, %from, ?admin, "forwarded admin request");
                    let reply = Reply::Admin(membership::carry_out(service.node(), admin).await);
                    let _ = replies.send((number, reply, Some(working))).await;
                });
            }
            request => {
                let reply = self.raft(request).await.unwrap_or_else(Reply::Failed);
                self.asked_after = clock::now();
                let _ = replies.send((number, reply, None)).await;
            }
        }
    }

    async fn raft(&mut self, request: Request) -> Result<Reply, String> {
        let raft = self.service.node().raft.clone();
        match request {
            Request::Append(request) => {
                let at = self.asked_after;
                let committed = request.leader_commit.map_or(0, |id| id.index);
                self.service.node().note_call();
                // The reply waits until the log is on disk up to the end of the request. The timeout keeps
                // connections from piling up while the disk is full.
                let timeout = append_timeout(&request).of(&self.service.node().config);
                // openraft holds a request until it is on disk, even if the caller times out. The task
                // therefore keeps its permit, so that the leader's retries are rejected instead of
                // accumulating.
                let late = || "the follower's disk is too slow".to_owned();
                let calls = self.service.node().calls(request.entries.is_empty());
                let place = calls.try_acquire_owned().map_err(|_| late())?;
                let service = self.service.clone();
                let taken = tokio::spawn(async move {
                    let _place = place;
                    service.append_entries(request).await
                });
                let in_time = clock::timeout(timeout, taken).await;
                let answer = in_time.map_err(|_| late())?.map_err(text)??;
                if !matches!(answer, Appended::HigherVote(_)) {
                    self.service.node().note_heard(at, committed);
                }
                Ok(Reply::Append(answer))
            }
            Request::Vote(request) => self
                .service
                .vote(&self.from, request, Ballot::Vote)
                .await
                .map(Reply::Vote),
            Request::PreVote(request) => self
                .service
                .vote(&self.from, request, Ballot::PreVote)
                .await
                .map(Reply::Vote),
            Request::TransferLeader(request) => raft
                .handle_transfer_leader(request)
                .await
                .map(Reply::TransferLeader)
                .map_err(text),
            Request::SnapshotBegin { vote, meta } => {
                self.discard_incoming();
                let path = self
                    .service
                    .node()
                    .machine
                    .snapshots()
                    .incoming(self.from.as_str());
                let file = off_worker({
                    let path = path.clone();
                    move || fs::create(&path)
                })
                .await
                .map_err(text)?;
                self.incoming = Some(Incoming {
                    vote,
                    meta,
                    path,
                    file: Arc::new(file),
                    unsynced: 0,
                    check: Check::default(),
                });
                Ok(Reply::More)
            }
            Request::SnapshotBytes(bytes) => {
                let incoming = self
                    .incoming
                    .as_mut()
                    .ok_or("no snapshot transfer is in progress")?;
                incoming.check.push(&bytes).map_err(text)?;
                let file = incoming.file.clone();
                incoming.unsynced += bytes.len() as u64;
                let sync = incoming.unsynced >= SYNC_BYTES;
                if sync {
                    incoming.unsynced = 0;
                }
                let write = move || {
                    io::Write::write_all(&mut &*file, &bytes)?;
                    if sync { file.sync_data() } else { Ok(()) }
                };
                off_worker(write).await.map_err(text)?;
                Ok(Reply::More)
            }
            Request::SnapshotEnd => {
                let Incoming {
                    vote,
                    meta,
                    path,
                    file,
                    check,
                    ..
                } = self
                    .incoming
                    .take()
                    .ok_or("no snapshot transfer is in progress")?;
                if let Err(error) = check.finish() {
                    let _ = fs::remove(&path);
                    return Err(format!("the snapshot is damaged: {error}"));
                }
                if let Err(error) = off_worker(move || file.sync_all()).await {
                    let _ = fs::remove(&path);
                    return Err(text(error));
                }
                info!(from = %self.from, "installing a snapshot");
                let snapshot = Snapshot {
                    meta,
                    snapshot: SnapshotFile { path: path.clone() },
                };
                // openraft takes an installed snapshot as proof that the log up to it is on disk. It also acknowledges
                // a snapshot immediately if it does not need it. So flush the log both before openraft sees the
                // snapshot and before the reply.
                let log = &self.service.node().log;
                let install = async {
                    log.flush().await.map_err(text)?;
                    let response = raft.install_full_snapshot(vote, snapshot).await.map_err(text)?;
                    log.flush().await.map_err(text)?;
                    Ok(Reply::Snapshot(response))
                };
                let reply = install.await;
                // An installed snapshot has been renamed by now, so this removes only one that was refused.
                let _ = fs::remove(&path);
                reply
            }
            Request::Room(room) => {
                self.service.node().note_room_of(&self.from, room);
                Ok(Reply::More)
            }
            Request::Probe => Ok(Reply::Probe(self.service.node().standing(&self.from))),
            Request::Propose(..) | Request::ReadIndex(_) | Request::Admin(..) => {
                unreachable!("answered in tasks of their own")
            }
        }
    }
}

impl<S> Session<S> {
    fn discard_incoming(&mut self) {
        if let Some(incoming) = self.incoming.take() {
            let _ = fs::remove(&incoming.path);
        }
    }
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Poll};

    use super::*;
    use crate::rpc::message::Refusal;

    /// Records each write separately.
    struct Packets(Vec<Vec<u8>>);

    impl AsyncWrite for Packets {
        fn poll_write(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            self.0.push(bytes.to_vec());
            Poll::Ready(Ok(bytes.len()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
            self.poll_flush(context)
        }
    }

    /// This needs a runtime like the node's. A current-thread runtime runs tasks in FIFO order, so there the test would
    /// pass even if the writer did not yield to collect replies.
    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn replies_to_a_group_of_commands_go_together() {
        let writing = tokio::spawn(async {
            let (replies, pending) = mpsc::channel(QUEUE);
            for (number, replies) in (1..).zip(vec![replies; 20]) {
                let reply = Reply::Propose(Err(Refusal::Busy));
                tokio::spawn(async move { replies.send((number, reply, None)).await.is_ok() });
            }
            let mut packets = Packets(Vec::new());
            write_replies(&mut packets, pending).await.map(|()| packets.0)
        });
        let packets = writing.await.unwrap().unwrap();
        assert!(packets.len() <= 2, "{} packets", packets.len());
        let (mut bytes, mut numbers) = (&packets.concat()[..], Vec::new());
        while let Some((number, _)) = frame::read::<(u64, Reply)>(&mut bytes).await.unwrap() {
            numbers.push(number);
        }
        numbers.sort_unstable();
        assert_eq!(numbers, Vec::from_iter(1..=20));
    }
}
