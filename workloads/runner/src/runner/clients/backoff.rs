//! Slows the workers' search for a leader while no node serves.
//!
//! A redirect takes no time, so during a long election the workers would fill the history with requests that test
//! nothing. They take turns instead. The gap between turns is a tenth of the time since the last success, so a quick
//! failover is still noticed quickly.

use std::time::Duration;

use checker::history::Nanos;
use parking_lot::Mutex;

/// The longest gap between two turns.
const LONGEST_GAP: Duration = Duration::from_secs(1);

/// What the workers of one phase know of the system's progress.
#[derive(Debug, Default)]
pub(crate) struct Backoff(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    last_success: Nanos,
    last_turn: Nanos,
    is_over: bool,
}

impl State {
    fn gap(&self, now: Nanos) -> Duration {
        Duration::from_nanos(now.0.saturating_sub(self.last_success.0) / 10).min(LONGEST_GAP)
    }
}

impl Backoff {
    pub(crate) fn succeeded(&self, at: Nanos) {
        self.0.lock().last_success = at;
    }

    /// Releases the waiting workers, because the phase has no more operations.
    pub(crate) fn end(&self) {
        self.0.lock().is_over = true;
    }

    /// The current gap between two turns.
    pub(crate) fn gap(&self, now: Nanos) -> Duration {
        self.0.lock().gap(now)
    }

    /// Whether a worker whose request failed at `failed` may try the next node now.
    pub(crate) fn admits(&self, failed: Nanos, now: Nanos) -> bool {
        let state = &mut *self.0.lock();
        if state.is_over || state.last_success > failed {
            return true;
        }
        let is_due = Duration::from_nanos(now.0.saturating_sub(state.last_turn.0)) >= state.gap(now);
        if is_due {
            state.last_turn = now;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(millis: u64) -> Nanos {
        Nanos(millis * 1_000_000)
    }

    #[test]
    fn workers_take_turns_until_a_node_serves_or_the_phase_ends() {
        let backoff = Backoff::default();
        backoff.succeeded(ms(1_000));
        let admitted = |now| (0..30).filter(|_| backoff.admits(ms(2_000), ms(now))).count();
        assert_eq!([3_000, 3_100, 3_300].map(admitted), [1, 0, 1]);
        assert_eq!([60_000, 60_900, 61_000].map(admitted), [1, 0, 1]);
        backoff.succeeded(ms(61_100));
        assert_eq!(admitted(61_100), 30);

        assert!(backoff.admits(ms(70_000), ms(70_000)) && !backoff.admits(ms(70_000), ms(70_000)));
        backoff.end();
        assert!(backoff.admits(ms(70_000), ms(70_000)));
    }
}
