//! Records that a proxy or the lab's switch could not keep up with its traffic.
//!
//! Requests that fail during such an overload must not count against the nodes. There is one flag for the whole
//! process, because all proxies share the process's threads, descriptors and CPUs.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The longest that traffic may wait for a proxy or the switch before that counts as an overload.
const LONGEST_LAG: Duration = Duration::from_millis(500);

static IS_OVERLOADED: AtomicBool = AtomicBool::new(false);

pub(super) fn report() {
    IS_OVERLOADED.store(true, Ordering::Relaxed);
}

/// Reports an overload if traffic has waited for too long.
pub(super) fn report_wait(since: Instant) {
    if since.elapsed() > LONGEST_LAG {
        report();
    }
}

/// Whether a proxy or the switch has been overloaded since the last call.
pub fn take_overload() -> bool {
    IS_OVERLOADED.swap(false, Ordering::Relaxed)
}
