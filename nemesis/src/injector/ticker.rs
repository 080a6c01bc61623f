//! Background thread that runs the injector's periodic work.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::Mutex;

use crate::injector::Nemesis;

/// Longest time between two looks at the cluster.
const PULSE: Duration = Duration::from_millis(100);

/// Calls [`Nemesis::tick`] whenever something is due, from a thread of its own,
/// until dropped.
#[derive(Debug)]
pub struct Ticker {
    stop: Option<Sender<()>>,
    over: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Ticker {
    /// Starts keeping `nemesis`.
    ///
    /// # Errors
    /// If no thread can be started.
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
                    // That took as long as a fault under way.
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

    /// The cluster is about to be taken down: from now on nothing is due, and a fault under way, which may wait for
    /// the cluster to agree to something, waits no longer. What it has asked of a node ends with that node, so drop
    /// the ticker after the cluster.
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
