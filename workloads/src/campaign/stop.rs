//! The times at which a run in progress is interrupted or killed, because its campaign's budget has ended.

use std::time::{Duration, Instant, SystemTime};

/// How long a run has after a [`Stop::Deadline`] to stop its cluster and check its history.
const CHECK: Duration = Duration::from_secs(5);

/// When a run gets a SIGINT.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Stop {
    At(Instant),
    /// Like `At`, but the run is also killed if it has not exited [`CHECK`] after the SIGINT.
    Deadline(Instant),
    /// The run ends its load by itself, and then waits for the store to recover, so that no stall is dropped. It gets
    /// the SIGINT only if its cluster is still starting.
    Load(Instant),
}

impl Stop {
    pub(super) fn at(self) -> Instant {
        let (Self::At(at) | Self::Deadline(at) | Self::Load(at)) = self;
        at
    }

    /// The value of the run's [`DEADLINE`](crate::runner::DEADLINE), if it gets one.
    pub(super) fn variable(self) -> Option<String> {
        let Self::Load(at) = self else { return None };
        let at = SystemTime::now() + at.saturating_duration_since(Instant::now());
        Some(
            at.duration_since(SystemTime::UNIX_EPOCH)
                .ok()?
                .as_millis()
                .to_string(),
        )
    }

    /// Returns when to kill the run, or `None` if it only gets a SIGINT.
    pub(super) fn kill_at(self) -> Option<Instant> {
        matches!(self, Self::Deadline(_)).then(|| self.at() + CHECK)
    }
}
