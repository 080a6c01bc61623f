//! openraft's network traits, with one connection for each kind of call.

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::OptionalSend;
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::v2::RaftNetworkV2;
use openraft::network::{RPCOption, RaftNetworkFactory, stream_append_sequential};
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use openraft::raft::{TransferLeaderRequest, TransferLeaderResponse};
use parking_lot::Mutex;
use tracing::warn;

use super::appended::Span;
use super::connection::Line;
use super::dial::Caller;
use super::message::{Reply, Request};
use super::piggyback::in_company;
use crate::config::cluster::{NodeId, Peer};
use crate::config::timeout::Timeout;
use crate::env::fs::off_worker;
use crate::env::{clock, fs};
use crate::raft::log::{self, LogStore};
use crate::raft::snapshot::SnapshotFile;
use crate::raft::{Snapshot, TypeConfig, Vote};

/// The timeout after which both sides consider a heartbeat's connection dead.
const HEARTBEAT: Timeout = Timeout::at_least_ms(250).round_trips(2);
/// The timeout for one batch of entries. It is what detects a silent link.
const APPEND: Timeout = Timeout::at_least_ms(1_000).round_trips(4);
/// The maximum number of times that this timeout is doubled, for large batches on a slow link.
const MOST_DOUBLED: u32 = 5;
/// The batch size in bytes below which a timeout is not attributed to a slow link.
const LARGE: usize = 64 << 10;
/// How long a vote may take: it includes an fsync on the other side.
const VOTE: Timeout = Timeout::at_least_ms(500).round_trips(1);
/// The timeout for sending one part of a snapshot.
const SNAPSHOT_PART: Timeout = Timeout::at_least_ms(5_000).round_trips(8);
/// The bytes of a snapshot in one frame. Any link that can carry entries must carry this within
/// `SNAPSHOT_PART`.
const SNAPSHOT_CHUNK: usize = 256 << 10;

/// The timeout for a heartbeat or a batch of entries, on both sides.
pub(crate) fn append_timeout(request: &AppendEntriesRequest<TypeConfig>) -> Timeout {
    if request.entries.is_empty() {
        HEARTBEAT
    } else {
        APPEND
    }
}

/// Makes openraft's clients.
#[derive(Clone)]
pub(crate) struct Network {
    caller: Caller,
    log: LogStore,
    ballots: Ballots,
}

/// The connections for vote requests. openraft creates a client for each election and peer, and the
/// connections outlive those clients.
type Ballots = Arc<Mutex<BTreeMap<NodeId, (Peer, Line)>>>;

impl Network {
    /// Clients that call as `caller`, and send what `log` holds.
    pub(crate) fn new(caller: Caller, log: LogStore) -> Network {
        Network {
            caller,
            log,
            ballots: Ballots::default(),
        }
    }
}

/// One of openraft's clients: to one peer, for one purpose, one call at a time.
pub(crate) struct Client {
    line: Line,
    log: LogStore,
    /// The number of times that the append timeout has been doubled after large batches timed out.
    doubled: u32,
    ballots: Line,
    snapshot_part: Duration,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: NodeId, node: &Peer) -> Client {
        let line = || Line::new(self.caller.clone(), target.clone(), node.clone());
        let mut ballots = self.ballots.lock();
        // A peer that has moved gets a new connection. The old one is dropped with its last client.
        let of_peer = ballots
            .get(&target)
            .filter(|(peer, _)| peer == node)
            .map(|(_, line)| line.clone());
        let of_peer = of_peer.unwrap_or_else(|| {
            let made = line();
            ballots.insert(target.clone(), (node.clone(), made.clone()));
            made
        });
        Client {
            line: line(),
            log: self.log.clone(),
            doubled: 0,
            ballots: of_peer,
            snapshot_part: SNAPSHOT_PART.of(self.caller.config()),
        }
    }
}

impl Client {
    async fn ask<T>(
        &mut self,
        request: Request,
        limit: Duration,
        answer: impl FnOnce(Reply) -> Option<T>,
    ) -> Result<T, RPCError<TypeConfig>> {
        let reply = match request {
            Request::Append(ref append) if append.entries.is_empty() => {
                self.line.call_with_retry(&request, limit).await
            }
            Request::Vote(_) | Request::PreVote(_) => self.ballots.call_with_retry(&request, limit).await,
            Request::Append(append)
                if append.prev_log_id.as_ref().map_or(0, |id| id.index) < self.log.unsent() =>
            {
                Err(io::Error::other(
                    "the follower is too far behind and will be sent a snapshot",
                ))
            }
            Request::Append(append) => {
                let large = append.entries.iter().map(log::weight).sum::<u64>() > LARGE as u64;
                let extended = limit * (1 << self.doubled);
                let begun = clock::now();
                let reply = self.line.call(&Request::Append(append), extended).await;
                let took = begun.elapsed();
                self.doubled = match &reply {
                    Err(_) if large && took >= extended => (self.doubled + 1).min(MOST_DOUBLED),
                    // An early failure means that the peer is down, not that the link is slow.
                    Err(_) => 0,
                    Ok(_) if took < limit / 2 => self.doubled.saturating_sub(1),
                    Ok(_) => self.doubled,
                };
                reply
            }
            request => self.line.call(&request, limit).await,
        };
        match reply {
            Ok(reply) => answer(reply).ok_or_else(|| unreachable(&unexpected())),
            Err(error) => Err(unreachable(&error)),
        }
    }

    async fn send_snapshot(
        &mut self,
        vote: Vote,
        snapshot: &Snapshot,
        install_within: Duration,
    ) -> io::Result<SnapshotResponse<TypeConfig>> {
        let path = snapshot.snapshot.path.clone();
        let file = Arc::new(off_worker(move || fs::open_to_the_end(&path)).await?);
        let begin = Request::SnapshotBegin {
            vote,
            meta: snapshot.meta.clone(),
        };
        self.line.call(&begin, self.snapshot_part).await?;
        while let Some(chunk) = next_chunk(file.clone()).await? {
            self.line
                .call(&Request::SnapshotBytes(chunk), self.snapshot_part)
                .await?;
        }
        match self.line.call(&Request::SnapshotEnd, install_within).await? {
            Reply::Snapshot(response) => Ok(response),
            _ => Err(unexpected()),
        }
    }
}

/// A follower's replies to a stream of entries, in order.
type Answers<'s> = BoxStream<'s, Result<AppendResult<TypeConfig>, RPCError<TypeConfig>>>;

fn unreachable(error: &io::Error) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::new(error))
}

fn unexpected() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "unexpected reply type")
}

impl RaftNetworkV2<TypeConfig> for Client {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let span = Span::of(&request);
        let limit = append_timeout(&request).of_call(option.hard_ttl());
        self.ask(Request::Append(request), limit, |reply| match reply {
            Reply::Append(appended) => appended.into_result(span),
            _ => None,
        })
        .await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<Answers<'s>, RPCError<TypeConfig>>>
    where
        S: futures_util::Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        stream_append_sequential(self, in_company(input), option)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask(
            Request::Vote(request),
            VOTE.of_call(option.hard_ttl()),
            vote_response,
        )
        .await
    }

    // openraft's default grants every pre-vote without asking the peer, which defeats its purpose.
    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.ask(
            Request::PreVote(request),
            VOTE.of_call(option.hard_ttl()),
            vote_response,
        )
        .await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, &snapshot, option.hard_ttl()) => sent.map_err(|error| {
                // Other errors mean that the peer is unreachable, which heartbeats already report.
                if error.kind() == io::ErrorKind::Other {
                    let snapshot = snapshot.snapshot.path.display();
                    warn!(%error, %snapshot, "a peer rejected this snapshot and will be sent the next one; write one now with `kvnode admin snapshot`");
                }
                StreamingError::Unreachable(Unreachable::new(&error))
            }),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let limit = VOTE.of_call(option.hard_ttl());
        match self.line.call(&Request::TransferLeader(request), limit).await {
            Ok(Reply::TransferLeader(response)) => Ok(response),
            Ok(_) => Err(RPCError::Network(NetworkError::new(&unexpected()))),
            Err(error) => Err(unreachable(&error)),
        }
    }
}

fn vote_response(reply: Reply) -> Option<VoteResponse<TypeConfig>> {
    match reply {
        Reply::Vote(response) => Some(response),
        _ => None,
    }
}

/// Reads the next piece of a snapshot's file, off the worker thread; `None` at its end.
async fn next_chunk(file: Arc<fs::File>) -> io::Result<Option<Vec<u8>>> {
    off_worker(move || {
        let mut chunk = Vec::with_capacity(SNAPSHOT_CHUNK);
        io::Read::read_to_end(&mut io::Read::take(&*file, SNAPSHOT_CHUNK as u64), &mut chunk)?;
        Ok((!chunk.is_empty()).then_some(chunk))
    })
    .await
}
