//! The times at which a run in progress is interrupted or killed, because its campaign's budget has ended.

use std::time::{Duration, Instant};

/// How long a run has after a [`Stop::Deadline`] to stop its cluster and check its history.
const CHECK: Duration = Duration::from_secs(5);

/// When a run gets a SIGINT.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stop {
    At(Instant),
    /// Like `At`, but the run is also killed if it has not exited [`CHECK`] after the SIGINT.
    Deadline(Instant),
}

impl Stop {
    pub(super) fn at(self) -> Instant {
        let (Self::At(at) | Self::Deadline(at)) = self;
        at
    }

    /// Returns when to kill the run, or `None` if it only gets a SIGINT.
    pub(super) fn kill_at(self) -> Option<Instant> {
        matches!(self, Self::Deadline(_)).then(|| self.at() + CHECK)
    }
}
