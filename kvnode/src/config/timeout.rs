//! Timeouts that grow with the configured timings, so that none of them is too short for a slow link.

use std::time::Duration;

use super::Config;
use crate::env::clock::{self, Instant};

/// A timeout for anything that waits for another node: a minimum, or the time for some round trips and elections if
/// that is longer. The minimum applies under the default timings.
///
/// A round trip counts as one heartbeat interval, which operators set above the round trip plus an fsync. Opening a
/// connection takes up to three round trips.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timeout {
    minimum: Duration,
    round_trips: u32,
    elections: u32,
}

impl Timeout {
    pub(crate) const fn at_least_ms(ms: u64) -> Timeout {
        Timeout {
            minimum: Duration::from_millis(ms),
            round_trips: 0,
            elections: 0,
        }
    }

    pub(crate) const fn round_trips(self, round_trips: u32) -> Timeout {
        Timeout { round_trips, ..self }
    }

    pub(crate) const fn elections(self, elections: u32) -> Timeout {
        Timeout { elections, ..self }
    }

    /// The length under a node's timings.
    pub(crate) fn of(self, config: &Config) -> Duration {
        let round_trips = self.round_trips * Duration::from_millis(config.heartbeat_ms);
        let elections = self.elections * Duration::from_millis(config.election_max_ms);
        self.minimum.max(round_trips + elections)
    }

    /// The length for a call of openraft, which allows `ttl` for one round trip.
    pub(crate) fn of_call(self, ttl: Duration) -> Duration {
        self.minimum.max(self.round_trips * ttl)
    }

    /// When the timeout ends if it starts now.
    pub(crate) fn deadline(self, config: &Config) -> Instant {
        clock::now() + self.of(config)
    }
}
