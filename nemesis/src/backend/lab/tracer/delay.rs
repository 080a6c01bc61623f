//! The time for which the tracer keeps starting nodes stopped while it reads their symbols.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The length of all finished reads, and the start of the current one.
static DELAY: Mutex<(Duration, Option<Instant>)> = Mutex::new((Duration::ZERO, None));

/// A clock for the deadlines of starting nodes. It stands still while the tracer reads symbols, which can take longer
/// than a node is given to start.
#[must_use]
pub fn startup_clock() -> Instant {
    let (total, since) = *DELAY.lock();
    since.unwrap_or_else(Instant::now) - total
}

/// Runs `read` with [`startup_clock`] stopped. Calls must not overlap.
pub(super) fn uncounted<T>(read: impl FnOnce() -> T) -> T {
    let begun = Instant::now();
    DELAY.lock().1 = Some(begun);
    let result = read();
    let mut delay = DELAY.lock();
    *delay = (delay.0 + begun.elapsed(), None);
    result
}
