//! Multiplexes forwarded client requests over one connection per peer.
//!
//! What matters here is telling "never sent" from "perhaps sent". A request counts
//! as sent from the moment its bytes are handed to the socket; when the connection
//! breaks after that, its fate is unknown and it is not sent again.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncWrite, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::{mpsc, oneshot};

use super::dial::Caller;
use super::frame;
use super::message::{Reply, Request};
use crate::config::cluster::{NodeId, Peer};
use crate::config::timeout::Timeout;
use crate::env::clock;
use crate::secure::stream::Stream;

/// Requests that may wait for the writer.
const QUEUE: usize = 4096;
/// How often a link with unanswered requests is checked.
const CHECK: Duration = Duration::from_millis(250);
/// How long a link with unanswered requests may be silent, despite probes, before it is closed. TCP itself takes
/// minutes to notice a partition, and seconds to notice that it has healed.
const SILENCE: Timeout = Timeout::at_least_ms(1_000).round_trips(4);
/// The number of bytes of requests that are collected for one write.
const WRITE_BYTES: usize = 256 << 10;
/// The size of the pieces in which bytes are written. Each piece must be written within [`SILENCE`].
const PIECE_BYTES: usize = 64 << 10;

/// Why a request got no reply.
#[derive(Debug, Clone, thiserror::Error)]
pub enum LinkError {
    /// Nothing of the request left this node.
    #[error("cannot reach {to}: {why}")]
    NotSent {
        /// The destination node.
        to: NodeId,
        /// The underlying error.
        why: String,
    },
    /// The connection broke after the request's first byte.
    #[error("the connection to {to} broke after the request was sent")]
    Broken {
        /// The destination node.
        to: NodeId,
    },
}

/// The requests of a protocol.
pub(crate) trait Message: Serialize + Send + 'static {
    /// The type of the reply.
    type Reply: DeserializeOwned + Send + 'static;

    /// A request that only checks that the peer is alive.
    fn probe() -> Self;

    /// Whether this is such a request.
    fn is_probe(&self) -> bool;
}

impl Message for Request {
    type Reply = Reply;

    fn probe() -> Request {
        Request::Probe
    }

    fn is_probe(&self) -> bool {
        matches!(self, Request::Probe)
    }
}

/// The links to the members of this node's group.
pub(crate) type Links = Multiplexer<Request>;

/// The links to a set of peers.
pub(crate) struct Multiplexer<M: Message> {
    caller: Caller,
    open: Mutex<BTreeMap<NodeId, Link<M>>>,
}

struct Link<M: Message> {
    peer: Peer,
    requests: mpsc::Sender<Pending<M>>,
}

struct Pending<M: Message> {
    request: M,
    answer: oneshot::Sender<Result<M::Reply, LinkError>>,
}

type Waiting<R> = Arc<Mutex<BTreeMap<u64, oneshot::Sender<Result<R, LinkError>>>>>;

impl<M: Message> Multiplexer<M> {
    /// Links that call as `caller`.
    pub(crate) fn new(caller: Caller) -> Self {
        Multiplexer {
            caller,
            open: Mutex::default(),
        }
    }

    /// Sends a request to a peer and waits for its answer.
    ///
    /// # Errors
    /// [`LinkError`] says whether the request may have been executed. Dropping the future does not cancel the
    /// request.
    pub(crate) async fn call(&self, to: &NodeId, peer: &Peer, request: M) -> Result<M::Reply, LinkError> {
        let (answer, reply) = oneshot::channel();
        let not_sent = |why: &str| LinkError::NotSent {
            to: to.clone(),
            why: why.to_owned(),
        };
        let requests = self.link(to, peer);
        requests
            .send(Pending { request, answer })
            .await
            .map_err(|_| not_sent("the connection is closed"))?;
        // The sender is dropped unanswered only with the runtime.
        reply
            .await
            .unwrap_or_else(|_| Err(LinkError::Broken { to: to.clone() }))
    }

    fn link(&self, to: &NodeId, peer: &Peer) -> mpsc::Sender<Pending<M>> {
        let mut open = self.open.lock();
        if let Some(link) = open
            .get(to)
            .filter(|link| link.peer == *peer && !link.requests.is_closed())
        {
            return link.requests.clone();
        }
        let (requests, pending) = mpsc::channel(QUEUE);
        let task = LinkTask {
            caller: self.caller.clone(),
            to: to.clone(),
            peer: peer.clone(),
        };
        tokio::spawn(task.run(pending));
        open.insert(
            to.clone(),
            Link {
                peer: peer.clone(),
                requests: requests.clone(),
            },
        );
        requests
    }
}

struct LinkTask {
    caller: Caller,
    to: NodeId,
    peer: Peer,
}

impl LinkTask {
    /// Connects when there is something to send, and again after a break.
    async fn run<M: Message>(self, mut pending: mpsc::Receiver<Pending<M>>) {
        while let Some(first) = pending.recv().await {
            match self.caller.connect(&self.to, &self.peer).await {
                Ok(connection) => {
                    let (reader, writer) = tokio::io::split(connection.into_stream());
                    self.carry(reader, writer, first, &mut pending).await;
                }
                Err(error) => {
                    let why = error.to_string();
                    let mut next = Some(first);
                    while let Some(Pending { answer, .. }) = next {
                        let _ = answer.send(Err(LinkError::NotSent {
                            to: self.to.clone(),
                            why: why.clone(),
                        }));
                        next = pending.try_recv().ok();
                    }
                }
            }
        }
    }

    async fn carry<M: Message>(
        &self,
        reader: ReadHalf<tokio::io::BufReader<Stream>>,
        mut writer: WriteHalf<tokio::io::BufReader<Stream>>,
        first: Pending<M>,
        pending: &mut mpsc::Receiver<Pending<M>>,
    ) {
        let silence = SILENCE.of(self.caller.config());
        let waiting: Waiting<M::Reply> = Arc::default();
        let last_activity = Arc::new(Mutex::new(clock::now()));
        let mut replies = tokio::spawn(read_replies(reader, waiting.clone(), last_activity.clone()));
        let (mut number, mut bytes, mut next) = (0, Vec::new(), Some(first));
        loop {
            // tokio runs a newly woken task before all others, so each request would get its own packet.
            // Yielding lets the tasks that are ready queue theirs first, without waiting for any.
            tokio::task::yield_now().await;
            bytes.clear();
            while let Some(Pending { request, answer }) = next.take() {
                // Skip a request whose caller has stopped waiting: that caller has already responded to its client.
                let probe = request.is_probe();
                if probe || !answer.is_closed() {
                    number += 1;
                    frame::encode(&(number, &request), &mut bytes);
                    if !probe && is_first(&waiting, number, answer) {
                        // Silence counts only from the first unanswered request.
                        *last_activity.lock() = clock::now();
                    }
                }
                if bytes.len() < WRITE_BYTES {
                    next = pending.try_recv().ok();
                }
            }
            let begun = clock::now();
            if !bytes.is_empty() && write(&mut writer, &bytes, silence).await.is_err() {
                break;
            }
            if begun.elapsed() > CHECK {
                // A slow write that completed shows that the peer is reading.
                *last_activity.lock() = clock::now();
            }
            tokio::select! {
                _ = &mut replies => break,
                more = pending.recv() => match more {
                    Some(more) => next = Some(more),
                    None => break,
                },
                () = clock::sleep(CHECK) => {
                    let silent = last_activity.lock().elapsed();
                    if waiting.lock().is_empty() {
                        continue;
                    }
                    if silent > silence {
                        break;
                    }
                    // Any reply proves that the peer is alive, so the probe's own reply is not awaited.
                    next = Some(Pending { request: M::probe(), answer: oneshot::channel().0 });
                }
            }
        }
        replies.abort();
        for answer in std::mem::take(&mut *waiting.lock()).into_values() {
            let _ = answer.send(Err(LinkError::Broken { to: self.to.clone() }));
        }
    }
}

/// Writes in pieces, each with a timeout. This detects a partition much sooner than TCP, which is even slower
/// to notice that it has healed.
async fn write(writer: &mut (impl AsyncWrite + Unpin), bytes: &[u8], limit: Duration) -> io::Result<()> {
    for piece in bytes.chunks(PIECE_BYTES) {
        let written = async {
            writer.write_all(piece).await?;
            writer.flush().await
        };
        clock::timeout(limit, written)
            .await
            .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
    }
    Ok(())
}

/// Registers a request as waiting for its reply, and returns whether it is the only one.
fn is_first<R>(waiting: &Waiting<R>, number: u64, answer: oneshot::Sender<Result<R, LinkError>>) -> bool {
    let mut waiting = waiting.lock();
    waiting.insert(number, answer);
    waiting.len() == 1
}

async fn read_replies<R: DeserializeOwned>(
    mut reader: ReadHalf<tokio::io::BufReader<Stream>>,
    waiting: Waiting<R>,
    last_activity: Arc<Mutex<clock::Instant>>,
) -> io::Result<()> {
    while let Some((number, reply)) = frame::read::<(u64, R)>(&mut reader).await? {
        *last_activity.lock() = clock::now();
        if let Some(answer) = waiting.lock().remove(&number) {
            let _ = answer.send(Ok(reply));
        }
    }
    Ok(())
}
