//! Waiting for a condition, with a timeout.

use std::time::{Duration, Instant};

/// Longer than anything here takes, even on a busy machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// Waits until `holds` returns true. Panics with the message from `missing` on timeout.
pub(crate) fn wait_until(mut holds: impl FnMut() -> bool, missing: impl Fn() -> String) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "{}", missing());
        std::thread::sleep(Duration::from_millis(10));
    }
}
