//! Counts requests in flight, for graceful shutdown.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::env::clock::{self, Instant};

/// How often the count is polled during shutdown.
const POLL: Duration = Duration::from_millis(10);

/// Counts the requests in flight, and signals shutdown.
#[derive(Default)]
pub(crate) struct Work {
    inner: Arc<Mutex<Inner>>,
    ending: watch::Sender<bool>,
}

#[derive(Default)]
struct Inner {
    under_way: usize,
    last_begun: Option<Instant>,
}

/// A guard for one request in flight, which ends when the guard is dropped.
pub(crate) struct Working {
    inner: Arc<Mutex<Inner>>,
}

impl Work {
    /// Registers a request.
    pub(crate) fn begin(&self) -> Working {
        let mut inner = self.inner.lock();
        inner.under_way += 1;
        inner.last_begun = Some(clock::now());
        Working {
            inner: self.inner.clone(),
        }
    }

    /// The number of requests in flight.
    pub(crate) fn under_way(&self) -> usize {
        self.inner.lock().under_way
    }

    /// Signals shutdown, so that no new work is started.
    pub(crate) fn end(&self) {
        self.ending.send_replace(true);
    }

    /// Whether the node is shutting down.
    pub(crate) fn is_ending(&self) -> bool {
        *self.ending.borrow()
    }

    /// Waits until the node is shutting down.
    pub(crate) async fn ending(&self) {
        // The sender lives as long as `self`, so this cannot fail.
        let _ = self.ending.subscribe().wait_for(|ending| *ending).await;
    }

    /// Waits until no request is in flight and none has started within `for_long`.
    pub(crate) async fn quiet(&self, for_long: Duration) {
        loop {
            {
                let inner = self.inner.lock();
                let lately = inner.last_begun.is_some_and(|at| at.elapsed() < for_long);
                if inner.under_way == 0 && !lately {
                    return;
                }
            }
            clock::sleep(POLL).await;
        }
    }
}

impl Drop for Working {
    fn drop(&mut self) {
        self.inner.lock().under_way -= 1;
    }
}
