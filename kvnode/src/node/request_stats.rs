//! Request counters and latencies, by route.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::env::clock;
use crate::histogram::Histogram;
use crate::rpc::request_id::Tags;

/// The routes that have their own metrics.
pub(crate) const ROUTES: [&str; 10] = [
    "set", "get", "cas", "append", "delete", "txn", "scan", "kvraft", "cluster", "other",
];

/// Request counters and latencies.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    pub(crate) latencies: [Histogram; ROUTES.len()],
    pub(crate) answers: Mutex<BTreeMap<(usize, u16), u64>>,
    pub(crate) refused: AtomicU64,
    tags: Tags,
    log_window: Mutex<(u64, u32)>,
}

/// The maximum number of failed requests logged per second. The metrics count them all.
const LOGS_PER_SECOND: u32 = 10;

impl Requests {
    /// The generator of request ids.
    pub(crate) fn tags(&self) -> &Tags {
        &self.tags
    }

    /// Counts a connection rejected at the connection limit.
    pub(crate) fn count_refused(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// Whether another failed request may be logged. The rate limit keeps an outage from burying its own
    /// cause in the log.
    pub(crate) fn may_tell(&self) -> bool {
        let now = clock::wall_ms() / 1000;
        let mut log_window = self.log_window.lock();
        if log_window.0 != now {
            *log_window = (now, 0);
        }
        log_window.1 += 1;
        log_window.1 <= LOGS_PER_SECOND
    }

    /// Counts an answered request.
    pub(crate) fn count(&self, path: &str, status: u16, took: Duration) {
        let first = path.trim_start_matches('/').split('/').next().unwrap_or("");
        let route = ROUTES
            .iter()
            .position(|route| *route == first)
            .unwrap_or(ROUTES.len() - 1);
        self.latencies[route].observe(took);
        *self.answers.lock().entry((route, status)).or_default() += 1;
    }
}
