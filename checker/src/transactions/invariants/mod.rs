//! Checkers that need no dependency graph: bank, long fork, monotonic counters and watches.

pub(super) mod bank;
pub(super) mod long_fork;
pub(super) mod monotonic;
mod passed;
pub(super) mod watch;
