//! A thread that flushes the history, redraws the progress, and notices when the runner is starved or overloaded.

use std::sync::Arc;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use nemesis::backend::take_overload;
use ordeal_cluster::{guest, idle};
use ordeal_judge::Note;
use ordeal_model::recorder::Recorder;
use tokio::sync::watch;

use super::progress::{Live, Tally};

/// How often the history is flushed and the view redrawn.
const PULSE: Duration = Duration::from_millis(100);
/// Sleeps per measurement window. The runner is starved if they take over 1.5 times as long as requested.
const WINDOW: u32 = 10;
/// The number of shorter sleeps that each sleep is split into, to detect CPU throttling. A container that has used up
/// its CPU quota is stopped for the rest of a 100 ms period, which would not delay a single sleep of that length.
const PARTS: u32 = 4;

/// Runs until it is dropped. A history that cannot be written ends the load.
///
/// It has a thread of its own, so that a slow disk or terminal does not hold up the clients.
pub(crate) struct Pulse {
    stop: Option<Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// Sums the actual durations of the thread's sleeps.
#[derive(Default)]
struct Sleeps {
    count: u32,
    total: Duration,
}

impl Sleeps {
    /// Adds one sleep. At the end of a window in which the thread was starved, or in which the proxies or the switch
    /// fell behind, returns the window's length.
    fn add(&mut self, slept: Duration, was_overloaded: impl FnOnce() -> bool) -> Option<Duration> {
        self.count += 1;
        self.total += slept;
        let window = (self.count == WINDOW).then(|| std::mem::take(self))?;
        Some(window.total).filter(|total| was_overloaded() || *total > PULSE * WINDOW * 3 / 2)
    }
}

impl Pulse {
    pub(crate) fn start(
        recorder: &Arc<Recorder>,
        live: &Arc<Live>,
        tally: &Arc<Tally>,
        stop_load: watch::Sender<bool>,
    ) -> Result<Self> {
        let (recorder, live, tally) = (recorder.clone(), live.clone(), tally.clone());
        let (stop, stopped) = channel::<()>();
        let beat = move || {
            let (mut said, mut sleeps, mut asleep) = (false, Sleeps::default(), Instant::now());
            let parts = if guest::is_inside() { 1 } else { PARTS };
            while let pause = idle::pause(PULSE, &recorder)
                && (0..parts).all(|_| stopped.recv_timeout(pause / parts) == Err(RecvTimeoutError::Timeout))
            {
                if let Some(lasted) =
                    sleeps.add((asleep.elapsed() + PULSE).saturating_sub(pause), take_overload)
                {
                    let lasted_ms = lasted.as_millis() as u64;
                    Note::Starved { lasted_ms }.record(&recorder, "starved");
                }
                if let Err(error) = recorder.flush()
                    && !std::mem::replace(&mut said, true)
                {
                    live.say(&format!(
                        "the history cannot be written: {error}; stopping the load"
                    ));
                    stop_load.send_replace(true);
                }
                live.tick(Duration::from_nanos(recorder.now().0), &tally);
                asleep = Instant::now();
            }
        };
        let thread = std::thread::Builder::new()
            .name("pulse".into())
            .spawn(beat)
            .context("cannot start the thread that flushes the history")?;
        Ok(Self {
            stop: Some(stop),
            thread: Some(thread),
        })
    }
}

impl Drop for Pulse {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the thread that flushes the history panicked");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_window_that_took_much_too_long_is_starvation() {
        let mut sleeps = Sleeps::default();
        let mut window = |ms: u64| {
            Vec::from_iter((0..WINDOW).filter_map(|_| sleeps.add(Duration::from_millis(ms), || false)))
        };
        assert_eq!(window(120), [Duration::ZERO; 0]);
        assert_eq!(window(300), [Duration::from_secs(3)]);
        assert_eq!(window(100), [Duration::ZERO; 0]);
    }

    #[test]
    fn window_with_an_overloaded_network_is_starvation() {
        let mut sleeps = Sleeps::default();
        let windows = Vec::from_iter((0..WINDOW).filter_map(|_| sleeps.add(PULSE, || true)));
        assert_eq!(windows, [PULSE * WINDOW]);
    }
}
