//! A precise timer for the clients.
//!
//! tokio's timers have millisecond resolution and round up, so an operation would start a millisecond or two late,
//! which an open loop would count as latency. This timer uses a timerfd to wake the client thread directly, as
//! precisely as the kernel can. A separate timer thread would add a second wakeup.

use std::collections::BTreeMap;
use std::io;
use std::os::fd::{AsFd, AsRawFd, RawFd};
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{ClockId, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use parking_lot::Mutex;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

/// A handle to the timer, which stops when the last clone is dropped.
#[derive(Debug, Clone)]
pub(crate) struct AlarmClock(Arc<WakeTask>);

/// Owns the wakeup task, and aborts it on drop.
#[derive(Debug)]
struct WakeTask {
    shared: Arc<Shared>,
    waking: JoinHandle<()>,
}

#[derive(Debug)]
struct Shared {
    sleepers: Mutex<Sleepers>,
    timer: AsyncFd<Timer>,
}

#[derive(Debug, Default)]
struct Sleepers {
    /// The sleepers, ordered by deadline and then by arrival.
    due: BTreeMap<(Instant, u64), oneshot::Sender<()>>,
    next: u64,
}

/// A timerfd, which becomes readable when it expires.
#[derive(Debug)]
struct Timer(TimerFd);

impl AsRawFd for Timer {
    fn as_raw_fd(&self) -> RawFd {
        self.0.as_fd().as_raw_fd()
    }
}

impl Timer {
    /// Arms the timer for `at`, replacing any earlier deadline.
    fn set(&self, at: Instant) -> io::Result<()> {
        // A zero duration would disarm the timer.
        let left = at
            .saturating_duration_since(Instant::now())
            .max(Duration::from_nanos(1));
        let once = Expiration::OneShot(TimeSpec::from_duration(left));
        Ok(self.0.set(once, TimerSetTimeFlags::empty())?)
    }
}

impl AlarmClock {
    /// Creates a timer that wakes its sleepers on the current runtime.
    ///
    /// # Errors
    /// When the timerfd cannot be created.
    pub(crate) fn start() -> io::Result<Self> {
        let timer = TimerFd::new(
            ClockId::CLOCK_MONOTONIC,
            TimerFlags::TFD_NONBLOCK | TimerFlags::TFD_CLOEXEC,
        )?;
        // SAFETY: `Timer` is the only owner of the descriptor, and keeps it open for as long as it lives.
        let timer = unsafe { AsyncFd::register_with_interest(Timer(timer), Interest::READABLE) };
        let shared = Arc::new(Shared {
            sleepers: Mutex::default(),
            timer: timer.map_err(io::Error::from)?,
        });
        let waking = tokio::spawn(wake(shared.clone()));
        Ok(Self(Arc::new(WakeTask { shared, waking })))
    }

    /// Sleeps until `at`.
    pub(crate) async fn until(&self, at: Instant) {
        let awoken = self.0.shared.add_sleeper(at);
        // An error means that the timer is gone, so there is nothing to wait for.
        let _ = awoken.await;
    }
}

impl Drop for WakeTask {
    fn drop(&mut self) {
        self.waking.abort();
    }
}

impl Shared {
    fn add_sleeper(&self, at: Instant) -> oneshot::Receiver<()> {
        let (wake, awoken) = oneshot::channel();
        let mut sleepers = self.sleepers.lock();
        let place = (at, sleepers.next);
        sleepers.next += 1;
        sleepers.due.insert(place, wake);
        // Rearm the timer if this is now the earliest deadline.
        if sleepers
            .due
            .first_key_value()
            .is_some_and(|(first, _)| *first == place)
        {
            self.set(at);
        }
        awoken
    }

    fn set(&self, at: Instant) {
        let set = self.timer.get_ref().set(at);
        set.expect("a timer that is open takes any time");
    }

    /// Wakes every sleeper that is due, and arms the timer for the next one.
    fn ring(&self) {
        let mut sleepers = self.sleepers.lock();
        while let Some(first) = sleepers.due.first_entry() {
            let (at, _) = *first.key();
            if at > Instant::now() {
                self.set(at);
                return;
            }
            // The sleeper may have been cancelled.
            let _ = first.remove().send(());
        }
    }
}

async fn wake(shared: Arc<Shared>) {
    while let Ok(mut ready) = shared.timer.readable().await {
        // Each expiry is a new edge, so the timer need not be read.
        ready.clear_ready();
        shared.ring();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn sleepers_wake_in_the_order_in_which_they_are_due_and_never_early() {
        let clock = AlarmClock::start().expect("a timer");
        let begun = Instant::now();
        let order = Arc::<Mutex<Vec<u64>>>::default();
        let mut sleepers = tokio::task::JoinSet::new();
        // The deadlines are registered out of order, and one sleep is cancelled.
        for ms in [40, 20, 5, 30] {
            let (clock, order) = (clock.clone(), order.clone());
            sleepers.spawn(async move {
                let at = begun + Duration::from_millis(ms);
                if ms == 30 {
                    drop(clock.until(at));
                    return;
                }
                clock.until(at).await;
                assert!(Instant::now() >= at, "early");
                order.lock().push(ms);
            });
        }
        while let Some(slept) = sleepers.join_next().await {
            slept.expect("no panic");
        }
        assert_eq!(*order.lock(), [5, 20, 40]);
        clock.until(begun).await;
    }

    #[tokio::test]
    async fn one_who_asks_for_an_earlier_time_does_not_make_others_oversleep() {
        let clock = AlarmClock::start().expect("a timer");
        let begun = Instant::now();
        // After it fires for the earlier deadline, the timer must be rearmed for the later one.
        let late = clock.until(begun + Duration::from_millis(30));
        let early = clock.until(begun + Duration::from_millis(5));
        tokio::pin!(late);
        tokio::select! {
            biased;
            () = &mut late => panic!("too early"),
            () = early => {}
        }
        drop(clock.0.shared.add_sleeper(begun + Duration::from_millis(10)));
        late.await;
        assert!(begun.elapsed() >= Duration::from_millis(30));
    }
}
