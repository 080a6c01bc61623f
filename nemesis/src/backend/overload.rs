//! Records that a proxy or the lab's switch could not keep up with its traffic.
//!
//! The nodes must not be blamed for the requests that fail meanwhile. There is one flag for the process, because all
//! proxies share its threads, descriptors and processors.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// How long a proxy or the switch may be behind.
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
