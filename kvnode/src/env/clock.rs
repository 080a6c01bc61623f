//! Time: a monotonic clock for deadlines, and a wall clock for display.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use std::future::Future;
use std::time::Duration;

use futures_util::TryFutureExt;
pub use tokio::time::Instant;

/// The monotonic clock, now.
pub fn now() -> Instant {
    Instant::now()
}

/// Milliseconds since the Unix epoch on this host's wall clock. It may jump either
/// way; nothing that decides a result may depend on it alone.
pub fn wall_ms() -> u64 {
    #[cfg(feature = "simulation")]
    if let Some(since) = turmoil::since_epoch() {
        return since.as_millis() as u64;
    }
    std::time::SystemTime::now()
        .duration_since(std::time::SystemTime::UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as u64)
}

/// Formats milliseconds since the Unix epoch as an RFC 3339 time in UTC.
pub fn utc(ms: u64) -> String {
    format!("{:.0}", timestamp(ms))
}

/// Converts milliseconds since the Unix epoch. A time after the year 9999 becomes the end of that year.
pub fn timestamp(ms: u64) -> jiff::Timestamp {
    jiff::Timestamp::UNIX_EPOCH
        .checked_add(Duration::from_millis(ms))
        .unwrap_or(jiff::Timestamp::MAX)
}

/// Waits for `duration`.
pub async fn sleep(duration: Duration) {
    tokio::time::sleep(duration).await;
}

/// A timer that can be polled and thrown away.
pub type Timer = std::pin::Pin<Box<tokio::time::Sleep>>;

/// A timer that is ready after `duration`.
pub fn timer(duration: Duration) -> Timer {
    Box::pin(tokio::time::sleep(duration))
}

/// Resets a timer to fire after `duration` from now. A task that is waiting for it stays registered.
pub fn rearm(timer: &mut Timer, duration: Duration) {
    timer.as_mut().reset(now() + duration);
}

/// Blocks this thread for `duration`. Never call it on the worker thread, where it would stall the node.
pub fn block(duration: Duration) {
    std::thread::sleep(duration);
}

/// The deadline of a timeout passed before its future was ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the deadline passed")]
pub struct Elapsed;

/// Runs `future` until `deadline`.
///
/// # Errors
/// [`Elapsed`] when the deadline comes first; the future is dropped.
pub fn until<F: Future>(deadline: Instant, future: F) -> impl Future<Output = Result<F::Output, Elapsed>> {
    // An `async fn` would hold `future` twice: as its argument, and within what it awaits.
    tokio::time::timeout_at(deadline, future).map_err(|_| Elapsed)
}

/// Runs `future` for at most `limit` from now.
///
/// # Errors
/// [`Elapsed`] when the limit comes first; the future is dropped.
pub fn timeout<F: Future>(limit: Duration, future: F) -> impl Future<Output = Result<F::Output, Elapsed>> {
    tokio::time::timeout(limit, future).map_err(|_| Elapsed)
}
