//! Tracks the calls and unsent messages of one connection, so that an idle or slow client can be disconnected.
//!
//! The socket cannot show this as it does for HTTP/1: an HTTP/2 client can read everything that is sent, and still
//! leave a response in the node's memory by not opening its flow-control window.

use std::collections::BTreeSet;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Frame;
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tonic::Status;

use crate::api::http::timeouts::read_deadline;
use crate::env::clock::{self, Instant};
use crate::node::body_budget::Untaken;

/// What one connection is doing.
pub(super) struct Activity {
    read_timeout: Duration,
    inner: Mutex<Inner>,
}

struct Inner {
    calls: usize,
    /// When the last call ended.
    since: Instant,
    /// The deadline and the serial number of each unsent message.
    unsent: BTreeSet<(Instant, u64)>,
    serial: u64,
}

impl Activity {
    pub(super) fn new(read_timeout: Duration) -> Arc<Activity> {
        let inner = Mutex::new(Inner {
            calls: 0,
            since: clock::now(),
            unsent: BTreeSet::new(),
            serial: 0,
        });
        Arc::new(Activity { read_timeout, inner })
    }

    /// Whether nothing has been in progress for `duration`.
    pub(super) fn is_idle_for(&self, duration: Duration) -> bool {
        let inner = self.inner.lock();
        inner.calls == 0 && inner.unsent.is_empty() && inner.since.elapsed() >= duration
    }

    /// Whether the client has taken too long to read a message.
    pub(super) fn is_overdue(&self) -> bool {
        let first = self.inner.lock().unsent.first().copied();
        first.is_some_and(|(deadline, _)| deadline < clock::now())
    }
}

/// The resources that a call holds until its last response has been produced.
pub(super) struct InProgress {
    activity: Arc<Activity>,
    keeps_alive: bool,
    /// Its permit under the node's limit on concurrent calls.
    pub(super) place: Option<OwnedSemaphorePermit>,
    /// The memory reserved for its response, if that is large.
    pub(super) memory: Option<Untaken>,
}

impl InProgress {
    /// Begins a call. If `keeps_alive` is false, the call does not stop the connection from counting as idle.
    pub(super) fn new(activity: Arc<Activity>, keeps_alive: bool) -> InProgress {
        activity.inner.lock().calls += usize::from(keeps_alive);
        InProgress {
            activity,
            keeps_alive,
            place: None,
            memory: None,
        }
    }

    /// Wraps `bytes` so that they count as unsent until HTTP/2 drops them.
    fn track(&mut self, bytes: Bytes) -> Bytes {
        let deadline = read_deadline(bytes.len(), self.activity.read_timeout);
        let mut inner = self.activity.inner.lock();
        inner.serial += 1;
        let entry = (deadline, inner.serial);
        inner.unsent.insert(entry);
        drop(inner);
        Bytes::from_owner(Unsent {
            bytes,
            entry,
            activity: self.activity.clone(),
            _memory: self.memory.take(),
        })
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        let mut inner = self.activity.inner.lock();
        inner.calls -= usize::from(self.keeps_alive);
        inner.since = clock::now();
    }
}

struct Unsent {
    bytes: Bytes,
    entry: (Instant, u64),
    activity: Arc<Activity>,
    _memory: Option<Untaken>,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Unsent {
    fn drop(&mut self) {
        self.activity.inner.lock().unsent.remove(&self.entry);
    }
}

/// The body of a response, with each message tracked.
pub(super) struct Tracked {
    pub(super) body: tonic::body::Body,
    pub(super) call: InProgress,
}

impl hyper::body::Body for Tracked {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Tracked { body, call } = self.get_mut();
        let frame = Pin::new(body).poll_frame(context);
        frame.map_ok(|frame| frame.map_data(|bytes| call.track(bytes)))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
