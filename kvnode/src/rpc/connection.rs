//! Reusable connections to one peer.
//!
//! Invariants:
//! - a connection has at most one call in flight, and the next reply read belongs to that call;
//! - a connection on which a call failed, timed out or was dropped is not reused.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::dial::{Caller, Connection};
use super::message::{Reply, Request};
use crate::config::cluster::{NodeId, Peer};
use crate::env::clock;

/// Connections to one peer, which its clones share. Calls that follow each other use one connection, and calls that
/// overlap open more.
#[derive(Clone)]
pub(crate) struct Line {
    caller: Caller,
    to: NodeId,
    peer: Peer,
    idle: Arc<Mutex<Vec<Connection>>>,
}

impl Line {
    /// A line that is not open yet.
    pub(crate) fn new(caller: Caller, to: NodeId, peer: Peer) -> Line {
        Line {
            caller,
            to,
            peer,
            idle: Arc::default(),
        }
    }

    /// Sends a request once, with the timeout `limit`. Opening a connection has timeouts of its own: it takes several round
    /// trips, so within `limit` it might never succeed.
    ///
    /// # Errors
    /// When the connection breaks; whether the request took effect is then unknown.
    pub(crate) async fn call(&self, request: &Request, limit: Duration) -> io::Result<Reply> {
        let kept = self.idle.lock().pop();
        self.call_on(kept, request, limit).await
    }

    /// Like [`Line::call`], for a request that may be sent twice: a heartbeat or a vote. A restart of the peer closes
    /// the idle connections, and a lost vote request would cost a whole election round.
    ///
    /// # Errors
    /// When a new connection breaks too.
    pub(crate) async fn call_with_retry(&self, request: &Request, limit: Duration) -> io::Result<Reply> {
        let kept = self.idle.lock().pop();
        if kept.is_some() {
            match self.call_on(kept, request, limit).await {
                Err(error) if error.kind() != io::ErrorKind::TimedOut => {}
                outcome => return outcome,
            }
        }
        self.call_on(None, request, limit).await
    }

    async fn call_on(
        &self,
        kept: Option<Connection>,
        request: &Request,
        limit: Duration,
    ) -> io::Result<Reply> {
        let mut connection = match kept {
            Some(connection) => connection,
            None => self.caller.connect(&self.to, &self.peer).await?,
        };
        let reply = clock::timeout(limit, connection.call(request)).await;
        let reply = reply.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))??;
        self.idle.lock().push(connection);
        Ok(reply)
    }
}

#[cfg(test)]
mod tests;
