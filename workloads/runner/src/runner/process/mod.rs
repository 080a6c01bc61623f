//! The runner's own process: its signals, its limits and its display.

pub(super) mod file_limit;
pub(crate) mod progress;
pub(super) mod pulse;
pub(crate) mod signals;
