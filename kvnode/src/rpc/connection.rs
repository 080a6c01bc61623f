//! A reusable connection to one peer for one kind of call, which survives a caller's timeout.
//!
//! openraft drops a heartbeat after one interval (40 ms), and a vote request after the minimum election
//! timeout (80 ms). If the connection were dropped too, the next call would have to connect and complete the
//! handshake within the same time. On a machine busy enough to miss that once, no call would ever succeed
//! again, and nodes that respond in 100 ms would never elect a leader.
//!
//! An abandoned call therefore continues in the background ([`Line::ask`]), and passes its connection to the
//! next call. A late reply to a heartbeat is useless, because openraft counts a reply from when its request
//! was sent. A pre-vote, however, is repeated unchanged until a reply arrives in time, so a late reply can
//! serve the next round. The effective timeout of a round is thus [`Line::ask`]'s limit rather than
//! openraft's, while a round that fails quickly is still retried quickly.
//!
//! A heartbeat does not wait for the previous one. A follower replies only after its disk has written the
//! earlier entries. If a disk stalled for an election timeout, followers that received nothing more would
//! elect another leader, which would not help the disk. So the next heartbeat uses another connection,
//! provided that the peer accepts connections. A peer that does not is down, and gets one call at a time.
//!
//! Invariants:
//! - a connection has at most one call in flight, and the next reply read belongs to that call;
//! - a reply goes only to its own request, or to an identical one that follows soon and [accepts a late
//!   reply](Late::Serves);
//! - a connection on which a call failed or timed out is not reused;
//! - a call that continues in the background may be sent twice, so only idempotent requests (heartbeats and
//!   votes) are sent that way.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;
use tracing::warn;

use super::dial::{Caller, Connection};
use super::message::{Reply, Request};
use crate::config::cluster::{NodeId, Peer};
use crate::env::clock::{self, Instant};

/// The number of consecutive late replies to heartbeats or votes that triggers a warning. A brief disk stall
/// causes fewer.
const MANY_LATE: u32 = 25;

/// How to treat the reply to an abandoned call.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Late {
    /// Discard it. The next call waits for it first.
    Useless,
    /// Discard it. The next call does not wait for it.
    Overtaken,
    /// Use it for the next call, if that request is identical.
    Serves,
}

/// A reusable connection to one peer; see the module documentation.
pub(crate) struct Line {
    caller: Caller,
    to: NodeId,
    peer: Peer,
    /// Idle connections: one, or a few if heartbeats have overlapped.
    idle: Vec<Connection>,
    given_up: Option<BackgroundCall>,
    /// Abandoned calls that a later one did not wait for. Each has a timeout, so there are few.
    overtaken: Vec<BackgroundCall>,
    /// The number of consecutive calls whose replies arrived after they were abandoned.
    late: u32,
}

/// A call that continues in the background.
struct BackgroundCall {
    /// The encoded request, if a late reply can be reused.
    question: Option<Vec<u8>>,
    begun: Instant,
    /// Whether the peer has accepted a connection for it.
    welcomed: Arc<AtomicBool>,
    answer: JoinHandle<io::Result<(Connection, Reply)>>,
}

impl Drop for BackgroundCall {
    fn drop(&mut self) {
        self.answer.abort();
    }
}

impl Line {
    /// A line that is not open yet.
    pub(crate) fn new(caller: Caller, to: NodeId, peer: Peer) -> Line {
        Line {
            caller,
            to,
            peer,
            idle: Vec::new(),
            given_up: None,
            overtaken: Vec::new(),
            late: 0,
        }
    }

    /// Makes a call with the timeout `limit`. Dropping the future closes the connection, which may be in the
    /// middle of a frame.
    ///
    /// # Errors
    /// When the connection breaks; whether the request took effect is then unknown.
    pub(crate) async fn call(&mut self, request: &Request, limit: Duration) -> io::Result<Reply> {
        if let Some(mut asked) = self.given_up.take() {
            self.idle
                .extend(finished(&mut asked).await.map(|(connection, _)| connection));
        }
        let kept = self.idle.pop();
        let call = async {
            let mut connection = match kept {
                Some(connection) => connection,
                None => self.caller.connect(&self.to, &self.peer).await?,
            };
            let reply = connection.call(request).await?;
            Ok((connection, reply))
        };
        let (connection, reply) = within(limit, call).await?;
        self.idle.push(connection);
        Ok(reply)
    }

    /// Makes a call with the timeout `limit`. If the future is dropped, the call continues in the background.
    ///
    /// # Errors
    /// When the connection breaks; whether the request took effect is then unknown.
    pub(crate) async fn ask(&mut self, request: Request, limit: Duration, late: Late) -> io::Result<Reply> {
        let question = (late == Late::Serves).then(|| postcard::to_stdvec(&request).expect("it encodes"));
        if late == Late::Overtaken {
            self.overtake().await;
        }
        if let Some(asked) = &mut self.given_up {
            // An old reply says nothing about what the peer would grant now.
            let same = question.is_some() && asked.question == question && asked.begun.elapsed() < 2 * limit;
            let finished = finished(asked).await;
            self.given_up = None;
            match finished {
                Ok((connection, reply)) => {
                    self.idle.push(connection);
                    if same {
                        return Ok(reply);
                    }
                    self.note_late();
                }
                Err(error) if same => return Err(error),
                Err(_) => {}
            }
        }
        let (caller, to, peer) = (self.caller.clone(), self.to.clone(), self.peer.clone());
        let kept = self.idle.pop();
        let welcomed = Arc::new(AtomicBool::new(kept.is_some()));
        let welcomed_flag = welcomed.clone();
        let answer = tokio::spawn(within(limit, async move {
            // The connection may have been closed by a restart of the peer. Resending is harmless, and a lost
            // vote request would cost a whole election round.
            if let Some(mut connection) = kept
                && let Ok(reply) = connection.call(&request).await
            {
                return Ok((connection, reply));
            }
            let mut connection = caller.connect(&to, &peer).await?;
            welcomed_flag.store(true, Ordering::Relaxed);
            let reply = connection.call(&request).await?;
            Ok((connection, reply))
        }));
        let asked = self.given_up.insert(BackgroundCall {
            question,
            begun: clock::now(),
            welcomed,
            answer,
        });
        let finished = finished(asked).await;
        self.given_up = None;
        let (connection, reply) = finished?;
        self.idle.push(connection);
        self.late = 0;
        Ok(reply)
    }

    /// Lets the call in flight continue alongside the next one, and reclaims the connections of finished
    /// calls.
    async fn overtake(&mut self) {
        let welcomed = |asked: &mut BackgroundCall| asked.welcomed.load(Ordering::Relaxed);
        self.overtaken.extend(self.given_up.take_if(welcomed));
        let ended = self.overtaken.extract_if(.., |asked| asked.answer.is_finished());
        for mut asked in ended.collect::<Vec<_>>() {
            let Ok((connection, _)) = finished(&mut asked).await else {
                continue;
            };
            self.idle.push(connection);
            self.note_late();
        }
    }

    /// Records a reply that arrived after its call was abandoned.
    fn note_late(&mut self) {
        self.late += 1;
        if self.late == MANY_LATE {
            warn!(
                peer = %self.to,
                "this peer's replies keep missing their timeout, which can stall elections, reads and writes: with a \
                 slow network or slow disks, raise heartbeat_ms, election_min_ms and election_max_ms"
            );
        }
    }
}

/// Waits for a background call.
async fn finished(asked: &mut BackgroundCall) -> io::Result<(Connection, Reply)> {
    (&mut asked.answer).await.map_err(io::Error::other)?
}

async fn within<T>(limit: Duration, call: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    clock::timeout(limit, call)
        .await
        .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?
}

#[cfg(test)]
mod tests;
