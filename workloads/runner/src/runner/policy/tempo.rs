//! Decides when a run only waits, so that `--trickle` may send few requests. All times are on the run's clock.
//!
//! A run waits while no write is acknowledged, or while the driver has nothing to do. It never does so just after an
//! event: the start or end of a fault, a change of leader, or the first write after an outage.

use std::time::Duration;

use parking_lot::Mutex;

/// How long the full rate lasts after an event.
const AFTER_EVENT: Duration = Duration::from_millis(1500);
/// How long before a fault it resumes, so that the fault hits work in progress.
const BEFORE_FAULT: Duration = Duration::from_millis(500);
/// A time of this length without an acknowledged write is an outage.
const OUTAGE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Tempo(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    last_event: Duration,
    last_write: Duration,
    /// When the driver will act again, if it only waits until then.
    next_step: Duration,
}

impl Tempo {
    pub(crate) fn event(&self, now: Duration) {
        self.0.lock().last_event = now;
    }

    pub(crate) fn acknowledged(&self, now: Duration) {
        let state = &mut *self.0.lock();
        if now > state.last_write + OUTAGE {
            state.last_event = now;
        }
        state.last_write = now;
    }

    /// Notes that the driver needs no requests before it acts again, at `at` or later.
    pub(crate) fn idle_until(&self, at: Duration) {
        self.0.lock().next_step = at;
    }

    /// Like [`Self::idle_until`], for a driver that may change its mind before its next `appointment`.
    pub(crate) fn idle(&self, now: Duration, appointment: Option<Duration>) {
        let soon = now + BEFORE_FAULT + Duration::from_millis(100);
        self.idle_until(appointment.map_or(soon, |it| it.min(soon)));
    }

    pub(crate) fn is_waiting(&self, now: Duration) -> bool {
        let state = self.0.lock();
        let has_nothing_to_see = now > state.last_write + OUTAGE || now + BEFORE_FAULT < state.next_step;
        has_nothing_to_see && now > state.last_event + AFTER_EVENT
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For each of 12 seconds, `.` if the run waits and `#` if not. A fault begins after 2 s.
    fn seconds(is_served: impl Fn(u64) -> bool, next_step_s: u64) -> String {
        let tempo = Tempo::default();
        tempo.idle_until(Duration::from_secs(next_step_s));
        let mark = |second: u64| {
            let now = Duration::from_secs(second);
            if second == 2 {
                tempo.event(now);
            }
            if is_served(second) {
                tempo.acknowledged(now);
            }
            if tempo.is_waiting(now) { '.' } else { '#' }
        };
        (0..12).map(mark).collect()
    }

    #[test]
    fn run_waits_in_an_outage_and_for_a_distant_step_but_not_around_events() {
        assert_eq!(seconds(|_| true, 0), "############");
        assert_eq!(seconds(|it| !(2..8).contains(&it), 0), "####....####");
        assert_eq!(seconds(|_| true, 9), "####.....###");
        assert_eq!(seconds(|it| !(2..6).contains(&it), 11), "####..##...#");
    }
}
