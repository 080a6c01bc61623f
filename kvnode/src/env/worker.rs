//! Background threads for blocking work.
#![allow(clippy::disallowed_methods)]

/// Something that does what is queued for it.
pub trait Queued: Send + 'static {
    /// Does all of it, until there will never be more.
    fn run(self)
    where
        Self: Sized;
    /// Does what is there, and waits for nothing.
    fn catch_up(&mut self);
}

/// Whoever does it: a thread of its own. In a simulation, which is one thread with a clock that it moves itself, it is done
/// as soon as it is there, and takes no time.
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

    /// There is work. Its queue wakes the thread.
    pub fn wake(&self) {}
}

#[cfg(feature = "simulation")]
impl Worker {
    /// Keeps the work at hand.
    pub fn start(_name: &str, work: impl Queued) -> Worker {
        let work = std::sync::Arc::new(parking_lot::Mutex::new(work));
        Worker { work }
    }

    /// There is work: does it.
    pub fn wake(&self) {
        self.work.lock().catch_up();
    }
}

/// Does what takes long, or waits for a disk, on a thread that may block; in a simulation as a task like others, or nobody
/// could say when it will be done.
#[cfg(not(feature = "simulation"))]
pub fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> tokio::task::JoinHandle<T> {
    tokio::task::spawn_blocking(work)
}

/// Does what takes long, or waits for a disk, on a thread that may block; in a simulation as a task like others, or nobody
/// could say when it will be done.
#[cfg(feature = "simulation")]
pub fn aside<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> tokio::task::JoinHandle<T> {
    tokio::spawn(async move { work() })
}
