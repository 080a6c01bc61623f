//! What a run's progress shows, on the terminal and on the live page.

use checker::Monitor;

/// The status while the online checker has found no violation. It says how far the check has got, so that a
/// lagging checker is not mistaken for a passing one.
pub fn nothing_found(monitor: &Monitor) -> String {
    match monitor.fine_until() {
        Some(until) => format!("no violation up to {:.1} s", until.as_seconds()),
        None => NOT_JUDGED.to_owned(),
    }
}

/// The status before anything has been checked.
pub const NOT_JUDGED: &str = "not checked yet";

/// A snapshot of the [`Tally`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Operations that succeeded.
    pub ok: u64,
    /// Compare-and-sets that found another value.
    pub mismatch: u64,
    /// Operations that certainly had no effect.
    pub fail: u64,
    /// Operations with an unknown outcome.
    pub info: u64,
}

impl Counts {
    /// The number of completed operations.
    #[must_use]
    pub fn total(self) -> u64 {
        self.ok + self.mismatch + self.fail + self.info
    }
}
