//! The outcome of this node's backups, for `/status` and `/metrics`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use crate::config::backup::Schedule;
use crate::config::duration::Seconds;
use crate::env::clock::utc;

/// The maximum number of concurrent backups. Each keeps its copy of the state in memory.
const AT_ONCE: usize = 2;

/// The status of this node's backups.
#[derive(Debug)]
pub(crate) struct Backups {
    made: AtomicU64,
    failed: AtomicU64,
    last: Mutex<Last>,
    room: Arc<Semaphore>,
}

/// What `/status` and `/metrics` report of a stored backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) id: String,
    pub(crate) index: u64,
    pub(crate) taken: String,
    pub(crate) taken_ms: u64,
    pub(crate) bytes: u64,
}

#[derive(Debug, Default, Clone)]
struct Last {
    backup: Option<Stored>,
    took: Duration,
    /// If the last attempt failed: the error, and the time of the next attempt in Unix milliseconds.
    error: Option<(String, u64)>,
}

impl Default for Backups {
    fn default() -> Backups {
        Backups {
            made: AtomicU64::new(0),
            failed: AtomicU64::new(0),
            last: Mutex::default(),
            room: Arc::new(Semaphore::new(AT_ONCE)),
        }
    }
}

impl Backups {
    /// The semaphore that limits concurrent backups.
    pub(crate) fn room(&self) -> &Arc<Semaphore> {
        &self.room
    }

    /// The backup section of `/status`.
    pub(crate) fn status(&self, schedule: &Schedule) -> Value {
        let last = self.last.lock().clone();
        json!({
            "to": schedule.store.url,
            "every_s": Seconds(schedule.every).ceil(),
            "made": self.made.load(Ordering::Relaxed),
            "failed": self.failed.load(Ordering::Relaxed),
            "last": last.backup.map(|made| json!({ "id": made.id, "index": made.index, "taken": made.taken })),
            "error": last.error.as_ref().map(|(why, _)| why.clone()),
            "next_try": last.error.map(|(_, at)| utc(at)),
        })
    }

    /// The backup metrics, each as name, help, type and value.
    pub(crate) fn metrics(&self) -> [(&'static str, &'static str, &'static str, f64); 6] {
        let last = self.last.lock();
        let made = last.backup.as_ref();
        let of = |value: fn(&Stored) -> u64| made.map_or(0, value) as f64;
        [
            (
                "backups_total",
                "Backups taken by this node since it started.",
                "counter",
                self.made.load(Ordering::Relaxed) as f64,
            ),
            (
                "backup_failures_total",
                "Failed backup attempts on this node.",
                "counter",
                self.failed.load(Ordering::Relaxed) as f64,
            ),
            (
                "backup_failing",
                "1 if the latest backup attempt failed.",
                "gauge",
                f64::from(u8::from(last.error.is_some())),
            ),
            (
                "backup_last_success_seconds",
                "Unix time of the newest backup that this node took or found; 0 if none.",
                "gauge",
                of(|made| made.taken_ms) / 1e3,
            ),
            (
                "backup_last_bytes",
                "Size of the newest backup.",
                "gauge",
                of(|made| made.bytes),
            ),
            (
                "backup_last_duration_seconds",
                "Duration of the newest backup.",
                "gauge",
                last.took.as_secs_f64(),
            ),
        ]
    }

    pub(crate) fn succeeded(&self, backup: Stored, took: Duration) {
        self.made.fetch_add(1, Ordering::Relaxed);
        *self.last.lock() = Last {
            backup: Some(backup),
            took,
            error: None,
        };
    }

    /// Records a backup that already exists in the store.
    pub(crate) fn found(&self, backup: Stored) {
        let mut last = self.last.lock();
        if last.backup.as_ref() != Some(&backup) {
            *last = Last {
                backup: Some(backup),
                ..Last::default()
            };
        }
    }

    pub(crate) fn failed(&self, why: String, next_ms: u64) {
        self.failed.fetch_add(1, Ordering::Relaxed);
        self.last.lock().error = Some((why, next_ms));
    }

    /// Clears the error, because another node is now responsible for backups.
    pub(crate) fn not_mine(&self) {
        self.last.lock().error = None;
    }
}
