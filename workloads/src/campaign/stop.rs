//! The time at which a run in progress is interrupted, because its campaign's budget has ended.

use std::time::Instant;

/// When a run gets a SIGINT.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stop {
    At(Instant),
    /// The run gets this deadline in its task. It ends its load by itself, and then waits for the store to recover, so
    /// that no stall is dropped. It gets the SIGINT only if its cluster is still starting.
    Load(Instant),
}

impl Stop {
    pub(super) fn at(self) -> Instant {
        let (Self::At(at) | Self::Load(at)) = self;
        at
    }
}
