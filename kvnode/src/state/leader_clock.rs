//! The leader's clock, by which keys expire.
//!
//! Commands carry this clock into the log, and the largest timestamp there is the replicated clock, so every
//! node expires a key at the same entry. A new leader continues from the replicated clock, using its own
//! monotonic clock. Wall clocks are never used: one that was an hour ahead would irreversibly expire keys an
//! hour early on all nodes.
//!
//! Invariant: between two log entries, the clock advances by no more than the real time elapsed, to the
//! millisecond, so no key expires early. A key may live longer, by the time without a leader, by any of a
//! deposed leader's time that was not yet in the log, and by the time that a leader is paused.
//!
//! Time accumulates between readings, by at most [`MAX_STEP`] each. If the monotonic clock does jump forward,
//! as it may when a virtual machine migrates, keys expire early by no more than that. A backward jump loses
//! only that step.

use std::time::Duration;

use crate::env::clock::Instant;

/// The most that the clock advances between two readings. A leader reads it far more often, and one that was
/// paused for this long has lost its leadership.
pub(crate) const MAX_STEP: Duration = Duration::from_secs(1);

/// The clock of the term in which this node leads.
#[derive(Debug, Default)]
pub(crate) struct LeaderClock {
    last: Option<Look>,
}

#[derive(Debug)]
struct Look {
    term: u64,
    shown: Duration,
    at: Instant,
}

impl LeaderClock {
    /// The time at `now` for the leader of `term`, whose replicated clock is at `replicated_ms`. Read `now`
    /// while holding the lock on this clock: two readings applied out of order would count the time between
    /// them twice.
    pub(crate) fn read(&mut self, term: u64, replicated_ms: u64, now: Instant) -> u64 {
        let replicated = Duration::from_millis(replicated_ms);
        let shown = match &self.last {
            Some(last) if last.term == term => {
                let passed = now.saturating_duration_since(last.at).min(MAX_STEP);
                // Never fall behind the replicated clock. It may have jumped, because the log can hold entries that
                // this node had not yet applied when its term began.
                last.shown.saturating_add(passed).max(replicated)
            }
            _ => replicated,
        };
        self.last = Some(Look { term, shown, at: now });
        u64::try_from(shown.as_millis()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::ChaCha8Rng;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::env::clock;

    /// Reads the clock `at_ms` after the test began.
    fn reader(mut leader: LeaderClock) -> impl FnMut(u64, u64, u64) -> u64 {
        let begun = clock::now();
        move |term, replicated_ms, at_ms| {
            leader.read(term, replicated_ms, begun + Duration::from_millis(at_ms))
        }
    }

    #[test]
    fn time_goes_on_from_where_the_log_has_it() {
        let mut read = reader(LeaderClock::default());
        assert_eq!(read(1, 0, 0), 0, "a new cluster");
        assert_eq!(read(1, 0, 70), 70);
        // Applying the entry stamped 70 meanwhile changes nothing.
        assert_eq!(read(1, 70, 90), 90);
    }

    #[test]
    fn time_without_this_leader_counts_only_as_the_log_has_it() {
        let mut read = reader(LeaderClock::default());
        read(1, 5_000, 0);
        assert_eq!(read(1, 5_000, 100), 5_100);
        // The node leads again an hour later. In between, the cluster had another leader for only a second.
        assert_eq!(read(3, 6_100, 3_600_000), 6_100);
        assert_eq!(read(3, 6_100, 3_600_010), 6_110);
    }

    #[test]
    fn a_leader_that_had_not_applied_all_of_the_log_catches_up() {
        let mut read = reader(LeaderClock::default());
        assert_eq!(read(2, 1_000, 0), 1_000);
        assert_eq!(read(2, 9_000, 10), 9_000);
        assert_eq!(read(2, 9_000, 15), 9_005);
    }

    #[test]
    fn a_clock_that_jumps_moves_time_by_a_step_at_most() {
        const HOUR: u64 = 3_600_000;
        let mut read = reader(LeaderClock::default());
        assert_eq!(read(1, 0, HOUR), 0);
        assert_eq!(read(1, 0, 2 * HOUR), 1_000, "forth");
        assert_eq!(read(1, 0, 0), 1_000, "back");
        assert_eq!(read(1, 0, 10), 1_010, "and on from there");
    }

    /// Leaders change, read the clock at random times, know varying amounts of the log, and have clocks an
    /// hour apart.
    #[test]
    fn the_log_never_shows_more_time_than_there_was() {
        for seed in 0..200 {
            let mut random = ChaCha8Rng::seed_from_u64(seed);
            let begun = clock::now();
            let mut nodes: Vec<LeaderClock> = (0..3).map(|_| LeaderClock::default()).collect();
            let (mut term, mut leader, mut now_ms) = (1, 0, 0);
            // When each entry was stamped, and the replicated clock after it.
            let mut log: Vec<(u64, u64)> = vec![(0, 0)];
            let mut known = 0;
            for _ in 0..300 {
                now_ms += random.random_range(0..400);
                if random.random_ratio(1, 20) {
                    (term, leader) = (term + 1, random.random_range(0..nodes.len()));
                    known = random.random_range(0..log.len());
                }
                known = random.random_range(known..log.len());
                let offset_ms = leader as u64 * 3_600_000;
                let now = begun + Duration::from_millis(now_ms + offset_ms);
                let stamp_ms = nodes[leader].read(term, log[known].1, now);
                // Only some readings produce an entry.
                if random.random_ratio(1, 3) {
                    let clock_ms = stamp_ms.max(log[log.len() - 1].1);
                    for (at_ms, before_ms) in &log {
                        let (shown, passed) = (clock_ms - before_ms, now_ms - at_ms);
                        assert!(
                            shown <= passed,
                            "seed {seed}: {shown} ms shown, {passed} ms passed"
                        );
                    }
                    log.push((now_ms, clock_ms));
                }
            }
            assert!(log[log.len() - 1].1 > 0, "seed {seed}: time stands still");
        }
    }
}
