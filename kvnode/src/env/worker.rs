//! Background threads for blocking work.
#![allow(clippy::disallowed_methods)]

/// A consumer of a job queue.
pub trait Queued: Send + 'static {
    /// Processes jobs until the queue is closed.
    fn run(self)
    where
        Self: Sized;
    /// Processes the jobs that are already queued, without waiting.
    fn catch_up(&mut self);
}

/// Runs a [`Queued`] on a dedicated thread. A simulation has one thread and a virtual clock, so there each
/// job runs as soon as it is queued and takes no time.
#[derive(Clone)]
pub struct Worker {
    #[cfg(feature = "simulation")]
    work: std::sync::Arc<parking_lot::Mutex<dyn Queued>>,
}

#[cfg(not(feature = "simulation"))]
impl Worker {
    /// Starts a thread of this name.
    ///
    /// # Panics
    /// When the system cannot start one.
    pub fn start(name: &str, work: impl Queued) -> Worker {
        std::thread::Builder::new()
            .name(name.to_owned())
            .spawn(move || work.run())
            .expect("the system can start one thread");
        Worker {}
    }

    /// Signals that a job was queued. Does nothing here, because the queue wakes the thread.
    pub fn wake(&self) {}
}

#[cfg(feature = "simulation")]
impl Worker {
    /// Stores `work` without starting a thread.
    pub fn start(_name: &str, work: impl Queued) -> Worker {
        let work = std::sync::Arc::new(parking_lot::Mutex::new(work));
        Worker { work }
    }

    /// Processes the queued jobs at once.
    pub fn wake(&self) {
        self.work.lock().catch_up();
    }
}

/// Runs slow or disk-bound work on a blocking thread. A simulation runs it as an ordinary task, to stay
/// deterministic.
#[cfg(not(feature = "simulation"))]
pub fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> tokio::task::JoinHandle<T> {
    tokio::task::spawn_blocking(work)
}

/// Runs slow or disk-bound work as an ordinary task instead of on a blocking thread, so that the simulation
/// stays deterministic.
#[cfg(feature = "simulation")]
pub fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> tokio::task::JoinHandle<T> {
    tokio::spawn(async move { work() })
}
