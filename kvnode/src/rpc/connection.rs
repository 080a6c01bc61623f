//! A reusable connection to one peer for one kind of call, which survives a caller's timeout.
//!
//! openraft gives a heartbeat one interval (40 ms) and a ballot the shortest election
//! timeout (80 ms), and then drops the call. Were the connection dropped with it, the next
//! call would have to connect and be welcomed within the same time, and on a machine that
//! is busy enough to miss it once, no call would ever be in time again: nodes that could
//! answer in 100 ms would never elect a leader.
//!
//! So a call that is given up goes on without its caller ([`Line::ask`]), and leaves its
//! connection to the next. What it is answered is of no use to a heartbeat: openraft
//! counts an answer from when its question was sent. It is to a pre-vote, which is asked
//! again in the same words until one comes in time: an answer that comes late is the next
//! round's. That is how long a round may take in the end, [`Line::ask`]'s limit and not
//! openraft's, while a round that fails quickly is followed by the next as quickly as
//! before.
//!
//! A heartbeat does not wait for the one before. A follower answers none before its disk has
//! written what it was sent earlier; where a disk stands still for as long as an election
//! takes, followers that heard nothing more in that time would elect another leader, and the
//! disk is no better for that. So the next goes over another connection, as long as the peer
//! opens any: one that does not is not there, and is asked one thing at a time.
//!
//! Invariants:
//! - one call at a time is under way on a connection, and its answer is the next that is read;
//! - an answer goes only to the question that was sent, or to one that
//!   [may be late](Late::Serves), is equal to it and follows soon;
//! - a connection on which a call failed, or outlived its limit, is not used again;
//! - what goes on without its caller may be asked twice: only what may be done twice
//!   (heartbeats, ballots) is asked so.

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

/// Heartbeats or ballots in a row with an answer that came too late to count, of which the log tells. A
/// disk that stands still for a moment makes fewer.
const MANY_LATE: u32 = 25;

/// What an answer is good for whose question was given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Late {
    /// Nothing.
    Useless,
    /// Nothing, and who asks next does not wait for it.
    Overtaken,
    /// It serves whoever asks the same next.
    Serves,
}

/// See the module.
pub struct Line {
    caller: Caller,
    to: NodeId,
    peer: Peer,
    /// Connections on which nothing is under way: one, or a few where heartbeats overtook each other.
    idle: Vec<Connection>,
    given_up: Option<Asked>,
    /// Calls that were overtaken. Each ends with its limit, so there are few.
    overtaken: Vec<Asked>,
    /// How many calls in a row were answered after they had been given up.
    late: u32,
}

/// A call that goes on without its caller.
struct Asked {
    /// The question, if its answer may be late.
    question: Option<Vec<u8>>,
    begun: Instant,
    /// Whether the peer has opened a connection for it.
    welcomed: Arc<AtomicBool>,
    answer: JoinHandle<io::Result<(Connection, Reply)>>,
}

impl Drop for Asked {
    fn drop(&mut self) {
        self.answer.abort();
    }
}

impl Line {
    /// A line that is not open yet.
    pub fn new(caller: Caller, to: NodeId, peer: Peer) -> Line {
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

    /// Calls within `limit`. Dropped before its end it takes the connection along, which is
    /// then in the middle of a frame.
    ///
    /// # Errors
    /// When the connection breaks; whether the request took effect is then unknown.
    pub async fn call(&mut self, request: &Request, limit: Duration) -> io::Result<Reply> {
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

    /// Calls within `limit`. Dropped before its end, it goes on.
    ///
    /// # Errors
    /// When the connection breaks; whether the request took effect is then unknown.
    pub async fn ask(&mut self, request: Request, limit: Duration, late: Late) -> io::Result<Reply> {
        let question = (late == Late::Serves).then(|| postcard::to_stdvec(&request).expect("it encodes"));
        if late == Late::Overtaken {
            self.overtake().await;
        }
        if let Some(asked) = &mut self.given_up {
            // What a peer would have granted long ago says nothing of what it grants now.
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
        let tell = welcomed.clone();
        let answer = tokio::spawn(within(limit, async move {
            // A peer that was restarted since has closed the connection, which is only
            // noticed now. To ask it again does no harm, and a ballot lost so costs an
            // election's whole round.
            if let Some(mut connection) = kept
                && let Ok(reply) = connection.call(&request).await
            {
                return Ok((connection, reply));
            }
            let mut connection = caller.connect(&to, &peer).await?;
            tell.store(true, Ordering::Relaxed);
            let reply = connection.call(&request).await?;
            Ok((connection, reply))
        }));
        let asked = self.given_up.insert(Asked {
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

    /// Lets a call that is under way go on beside the next, and takes back the connections of those that have ended.
    async fn overtake(&mut self) {
        let welcomed = |asked: &mut Asked| asked.welcomed.load(Ordering::Relaxed);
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

    /// An answer came after its question had been given up.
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

/// Waits for a call that goes on anyhow.
async fn finished(asked: &mut Asked) -> io::Result<(Connection, Reply)> {
    (&mut asked.answer).await.map_err(io::Error::other)?
}

async fn within<T>(limit: Duration, call: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    clock::timeout(limit, call)
        .await
        .map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?
}

#[cfg(test)]
mod tests;
