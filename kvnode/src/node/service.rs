//! The `Service` trait: the read and write paths between the servers and Raft.
//!
//! The HTTP and RPC servers read and write through this trait. [`Node`] implements it; a build
//! with planted bugs wraps it and misbehaves here, so that the code under test is
//! the code that ships.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use crate::config::cluster::NodeId;
use crate::config::timeout::Timeout;
use crate::env::clock::{self, Instant};
use crate::node::Node;
use crate::raft::TypeConfig;
use crate::rpc::appended::{Appended, Span};
use crate::rpc::message::{Proof, Refusal, Reply, Request};
use crate::state::command::{Applied, Command};

/// Pause before asking again when no leader is known or it did not answer.
pub(crate) const RETRY: Duration = Duration::from_millis(10);

/// The operations that serve clients and other nodes.
pub trait Service: Sized + Send + Sync + 'static {
    /// The node underneath.
    fn node(self: &Arc<Self>) -> &Arc<Node>;

    /// Proposes a command here, if this node leads, and waits until it is applied.
    ///
    /// # Errors
    /// [`Refusal::NotLeader`] means that nothing was proposed.
    fn propose(&self, command: Command) -> impl Future<Output = Result<Applied, Refusal>> + Send;

    /// If this node leads: an index such that a state that has applied it reflects
    /// every write acknowledged before the call (ReadIndex, Ongaro 2014, §6.4).
    ///
    /// # Errors
    /// When it does not lead, or no quorum confirms it.
    fn confirm(&self, proof: Proof) -> impl Future<Output = Result<u64, Refusal>> + Send;

    /// Handles entries or a heartbeat from a leader.
    fn append_entries(
        self: &Arc<Self>,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> impl Future<Output = Result<Appended, String>> + Send {
        async move {
            let span = Span::of(&request);
            let result = self.node().raft.append_entries(request).await;
            Ok(Appended::from_result(
                result.map_err(|error| error.to_string())?,
                span,
            ))
        }
    }

    /// Handles a vote or pre-vote request.
    fn vote(
        self: &Arc<Self>,
        _from: &NodeId,
        mut request: VoteRequest<TypeConfig>,
        ballot: Ballot,
    ) -> impl Future<Output = Result<VoteResponse<TypeConfig>, String>> + Send {
        async move {
            let raft = &self.node().raft;
            if request.leadership_transfer_from.is_some() {
                // Only the leader of the previous term can have asked for this election, and so waived its lease.
                let own = raft.with_raft_state(|state| state.vote_ref().clone()).await;
                let previous = request.vote.leader_id.term.checked_sub(1);
                request.leadership_transfer_from =
                    own.ok().filter(|own| Some(own.leader_id.term) == previous);
            }
            let answer = match ballot {
                Ballot::Vote => raft.vote(request).await,
                Ballot::PreVote => raft.pre_vote(request).await,
            };
            answer.map_err(|error| error.to_string())
        }
    }

    /// Waits until the local state reflects every write acknowledged before the call,
    /// whichever node leads.
    ///
    /// # Errors
    /// If that is not confirmed by the deadline.
    fn barrier(self: &Arc<Self>, deadline: Instant) -> impl Future<Output = Result<(), ReadError>> + Send {
        async move {
            let index = ReadGate::index(self, deadline).await?;
            let applied = self.node().machine.wait_applied(index);
            clock::until(deadline, applied)
                .await
                .map_err(|_| ReadError::Timeout)
        }
    }

    /// The error that a client receives for a failed write. A planted bug overrides this.
    fn as_told(&self, error: WriteError) -> WriteError {
        error
    }

    /// Applies a command, either here or by forwarding it one hop to the leader.
    ///
    /// # Errors
    /// [`WriteError`] says whether the command may have taken effect.
    fn write(
        self: &Arc<Self>,
        command: Command,
        deadline: Instant,
    ) -> impl Future<Output = Result<Applied, WriteError>> + Send {
        async move {
            let node = self.node();
            let begun = clock::now();
            let mut leader = node.leader_in_reach();
            loop {
                let refusal = match leader.take() {
                    Some(leader) if leader == *node.id() => {
                        clock::until(deadline, self.propose(command.clone()))
                            .await
                            .map_err(|_| WriteError::Timeout)?
                    }
                    Some(leader) => {
                        let forwarded = clock::until(deadline, node.forward(&leader, command.clone()));
                        forwarded.await.map_err(|_| WriteError::Timeout)?
                    }
                    None => Err(Refusal::NotLeader(None)),
                };
                match refusal {
                    Ok(applied) => return Ok(applied),
                    Err(Refusal::NotLeader(hint)) => {
                        // Nothing was proposed, so a retry is safe.
                        if node.gives_up(begun, deadline) {
                            return Err(WriteError::NoLeader);
                        }
                        clock::sleep(RETRY).await;
                        leader = hint.or_else(|| node.leader_in_reach());
                    }
                    Err(Refusal::DiskFull) => return Err(WriteError::DiskFull),
                    Err(Refusal::DataFull) => return Err(WriteError::DataFull),
                    Err(Refusal::Busy) => return Err(WriteError::Busy),
                    Err(Refusal::NoQuorum) => {
                        return Err(WriteError::Unknown("no quorum responded".to_owned()));
                    }
                    Err(Refusal::Unknown(why)) => return Err(WriteError::Unknown(why)),
                }
            }
        }
    }

    /// Waits until the local state is as fresh as the level promises.
    ///
    /// # Errors
    /// If that is not confirmed by the deadline.
    fn freshen(
        self: &Arc<Self>,
        level: Level,
        deadline: Instant,
    ) -> impl Future<Output = Result<(), ReadError>> + Send {
        async move {
            match level {
                Level::Linearizable => self.barrier(deadline).await,
                Level::Stale => Ok(()),
                Level::Lease => {
                    let begun = clock::now();
                    loop {
                        let asked = clock::until(deadline, confirm(self, Proof::Lease)).await;
                        match asked.map_err(|_| ReadError::Timeout)? {
                            Ok(index) => {
                                let applied = self.node().machine.wait_applied(index);
                                return clock::until(deadline, applied)
                                    .await
                                    .map_err(|_| ReadError::Timeout);
                            }
                            Err(error) if self.node().gives_up(begun, deadline) => {
                                return Err(error.before(deadline));
                            }
                            Err(_) => clock::sleep(RETRY).await,
                        }
                    }
                }
            }
        }
    }
}

/// What a candidate asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ballot {
    /// A real vote.
    Vote,
    /// A pre-vote, which asks whether the vote would be granted.
    PreVote,
}

/// How fresh a read must be. A read through the log is not a level here: it is proposed as an
/// `Operation::Get`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Level {
    /// Reflects every write acknowledged before the read began, as confirmed by a quorum.
    Linearizable,
    /// The same, but confirmed by the leader's lease. Safe only while clocks run at the same rate.
    Lease,
    /// The node's local state, however old.
    Stale,
}

/// Why a command has no outcome.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum WriteError {
    /// No leader took it by the deadline, or none is in reach. Nothing was proposed.
    #[error("no leader accepted the write: there is none, or this node cannot reach it")]
    NoLeader,
    /// The disk is full on the leader or on too many followers. Nothing was proposed.
    #[error("the disk is full on the leader or on too many nodes: writes are refused until space is freed")]
    DiskFull,
    /// The write would exceed the leader's data limit. Nothing was proposed.
    #[error("the data has reached max_data_bytes: delete keys, or raise the limit on all nodes")]
    DataFull,
    /// The leader has too many writes in flight. Nothing was proposed.
    #[error("too many writes are in flight: retry later")]
    Busy,
    /// It was proposed and the deadline came first. It may yet take effect.
    #[error("the deadline passed before the write was known to be committed")]
    Timeout,
    /// It may or may not take effect.
    #[error("{0}")]
    Unknown(String),
}

impl ReadError {
    /// Changes the error to `NoLeader` if the node is giving up before `deadline`, because reporting a timeout would
    /// then be wrong.
    pub fn before(self, deadline: Instant) -> ReadError {
        match clock::now() + RETRY >= deadline {
            true => self,
            false => ReadError::NoLeader,
        }
    }
}

/// Why a read has no answer. A read changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ReadError {
    /// No leader was known by the deadline, or none is in reach.
    #[error("no leader is known, or this node cannot reach it")]
    NoLeader,
    /// No quorum confirmed the leader by the deadline.
    #[error("the deadline passed before a quorum confirmed that the read is up to date")]
    Timeout,
}

/// How long one confirmation may take before it is tried again.
pub(crate) const CONFIRM: Timeout = Timeout::at_least_ms(500).round_trips(8);

/// Batches linearizable reads onto shared confirmations of leadership.
///
/// A confirmation serves every read that began before it did; a read that begins while one runs waits for
/// the next. So a burst of reads costs two rounds of messages, on the leader and on every other node alike.
#[derive(Default)]
pub(crate) struct ReadGate {
    inner: Mutex<Gate>,
}

#[derive(Default)]
struct Gate {
    running: bool,
    waiting: Vec<oneshot::Sender<Result<u64, ReadError>>>,
    /// When the last confirmation succeeded, and its index.
    confirmed: Option<(Instant, u64)>,
}

impl ReadGate {
    /// The index of the last confirmation, if it succeeded at `since` or later.
    pub(crate) fn confirmed_since(&self, since: Instant) -> Option<u64> {
        let (at, index) = self.inner.lock().confirmed?;
        (at >= since).then_some(index)
    }

    /// Waits for an index confirmed by a quorum after this call.
    ///
    /// # Errors
    /// If no index is confirmed by the deadline.
    pub(crate) async fn index<S: Service>(service: &Arc<S>, deadline: Instant) -> Result<u64, ReadError> {
        let begun = clock::now();
        loop {
            let (sender, index) = oneshot::channel();
            let start = {
                let mut gate = service.node().gate.inner.lock();
                gate.waiting.push(sender);
                !std::mem::replace(&mut gate.running, true)
            };
            if start {
                tokio::spawn(rounds(service.clone()));
            }
            match clock::until(deadline, index).await {
                Ok(Ok(Ok(index))) => return Ok(index),
                Ok(Ok(Err(error))) if service.node().gives_up(begun, deadline) => {
                    return Err(error.before(deadline));
                }
                Ok(_) => clock::sleep(RETRY).await,
                Err(_) => return Err(ReadError::Timeout),
            }
        }
    }
}

async fn rounds<S: Service>(service: Arc<S>) {
    loop {
        let waiting = {
            let mut gate = service.node().gate.inner.lock();
            if gate.waiting.is_empty() {
                gate.running = false;
                return;
            }
            std::mem::take(&mut gate.waiting)
        };
        let limit = CONFIRM.of(&service.node().config);
        let round = clock::timeout(limit, confirm(&service, Proof::Quorum)).await;
        let result = round.unwrap_or(Err(ReadError::Timeout));
        if let Ok(index) = result {
            service.node().gate.inner.lock().confirmed = Some((clock::now(), index));
        }
        for waiter in waiting {
            let _ = waiter.send(result.clone());
        }
    }
}

/// Asks the leader, local or remote, to confirm its leadership, and returns the read index.
///
/// # Errors
/// When no leader is known, or it cannot confirm it.
pub(crate) async fn confirm<S: Service>(service: &Arc<S>, proof: Proof) -> Result<u64, ReadError> {
    let node = service.node();
    let leader = node.leader_in_reach().ok_or(ReadError::NoLeader)?;
    let answer = if leader == *node.id() {
        service.confirm(proof).await
    } else {
        match node.ask(&leader, Request::ReadIndex(proof)).await {
            Ok(Reply::ReadIndex(answer)) => answer,
            Ok(_) | Err(_) => return Err(ReadError::Timeout),
        }
    };
    answer.map_err(|refusal| match refusal {
        Refusal::NotLeader(_) => ReadError::NoLeader,
        Refusal::NoQuorum | Refusal::DiskFull | Refusal::DataFull | Refusal::Busy | Refusal::Unknown(_) => {
            ReadError::Timeout
        }
    })
}
