//! Background thread that runs the injector's periodic work.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;

use crate::injector::Nemesis;

/// Maximum time between two ticks.
const PULSE: Duration = Duration::from_millis(100);

/// A background thread that calls [`Nemesis::tick`] whenever work is due, until dropped.
#[derive(Debug)]
pub struct Ticker {
    stop: Option<Sender<()>>,
    over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Ticker {
    /// Starts the thread for `nemesis`.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn start(nemesis: Arc<Mutex<Nemesis>>) -> std::io::Result<Ticker> {
        let (stop, stopped) = channel();
        let over = nemesis.lock().over();
        let retired = Arc::clone(&over);
        let thread = std::thread::Builder::new()
            .name("nemesis-ticker".into())
            .spawn(move || {
                let mut wait = Duration::ZERO;
                while let Err(RecvTimeoutError::Timeout) = stopped.recv_timeout(wait) {
                    let mut nemesis = nemesis.lock();
                    // The ticker may have been retired while it waited for the lock.
                    if retired.load(Ordering::Acquire) {
                        return;
                    }
                    let due = nemesis.tick();
                    drop(nemesis);
                    wait = due.map_or(PULSE, |due| due.clamp(Duration::from_millis(1), PULSE));
                }
            })?;
        Ok(Ticker {
            stop: Some(stop),
            over,
            thread: Some(thread),
        })
    }

    /// Stops ticking because the cluster is about to be taken down, and makes a fault in progress stop waiting for
    /// the cluster. A request that is already in flight ends only when its node exits, so drop the ticker after the
    /// cluster.
    pub fn retire(&mut self) {
        self.over.store(true, Ordering::Release);
        drop(self.stop.take());
    }
}

impl Drop for Ticker {
    fn drop(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the nemesis ticker panicked");
        }
    }
}
