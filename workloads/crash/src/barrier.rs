//! Orders a store's responses against its file calls.
//!
//! A response passes through several threads before the runner timestamps it: the switch, a client program, the host of
//! an embedded store. Each wakes the next one before it sleeps itself. So when all of them sleep, no response is in
//! transit. While a request is pending, the disk holds each call until then.
//!
//! Holding a call only makes the disk slower, so it cannot cause a false finding.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The longest that a call is held. A client program that polls never sleeps.
const TIMEOUT: Duration = Duration::from_secs(1);
/// After this many timeouts, calls are no longer held.
const MOST_TIMEOUTS: u64 = 3;
const POLL: Duration = Duration::from_micros(50);
/// How the names of the simulated disks' threads begin. They run the barrier, and carry no response.
const DISK_THREADS: [&str; 2] = ["fuser", "lab-disk"];

#[derive(Default)]
pub(super) struct Barrier {
    /// Incremented before and after each request, so it is odd while one is pending.
    epoch: AtomicU64,
    timeouts: AtomicU64,
    carriers: Mutex<Carriers>,
}

/// The threads that carry responses.
#[derive(Default)]
struct Carriers {
    /// The `status` file of each, in /proc.
    statuses: Vec<File>,
    /// Their counts of context switches at the last scan, if each was asleep.
    asleep: Option<Vec<String>>,
}

impl Barrier {
    /// Finds the threads that carry responses to the calling thread, which has its own network and mounts.
    pub(super) fn find_carriers(&self) {
        let shares = |process: &Path, link: &str| {
            let own = fs::read_link(Path::new("/proc/thread-self").join(link));
            own.is_ok_and(|own| fs::read_link(process.join(link)).is_ok_and(|other| other == own))
        };
        let others = entries(Path::new("/proc")).filter(|process| {
            shares(process, "ns/mnt") && (shares(process, "ns/net") || shares(process, "exe"))
        });
        let is_carrier = |thread: &PathBuf| {
            fs::read_to_string(thread.join("comm"))
                .is_ok_and(|name| !DISK_THREADS.iter().any(|start| name.starts_with(start)))
        };
        let statuses = (others.chain(["/proc/self".into()]))
            .flat_map(|process| entries(&process.join("task")))
            .filter(is_carrier)
            .filter_map(|thread| File::open(thread.join("status")).ok())
            .collect();
        *self.carriers.lock() = Carriers {
            statuses,
            asleep: None,
        };
    }

    /// Runs `request`, which must timestamp its responses before it returns.
    pub(super) fn during<T>(&self, request: impl FnOnce() -> T) -> T {
        self.epoch.fetch_add(1, SeqCst);
        let response = request();
        self.epoch.fetch_add(1, SeqCst);
        response
    }

    /// Returns once every response that the store has sent so far has been timestamped.
    pub(super) fn wait(&self) {
        let (epoch, deadline) = (self.epoch.load(SeqCst), Instant::now() + TIMEOUT);
        if epoch.is_multiple_of(2) || self.timeouts.load(SeqCst) >= MOST_TIMEOUTS {
            return;
        }
        let mut carriers = self.carriers.lock();
        while self.epoch.load(SeqCst) == epoch {
            // A scan is not atomic. Two equal ones show that all threads slept at the same time.
            let scan: Option<Vec<String>> = carriers.statuses.iter().map(switches_if_asleep).collect();
            if scan.is_none() {
                std::thread::sleep(POLL);
            } else if scan == carriers.asleep {
                return;
            }
            carriers.asleep = scan;
            if Instant::now() > deadline {
                self.timeouts.fetch_add(1, SeqCst);
                return;
            }
        }
    }

    /// Whether every call was held for as long as necessary.
    pub(super) fn was_exact(&self) -> bool {
        self.timeouts.load(SeqCst) == 0 && !self.carriers.lock().statuses.is_empty()
    }
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
}

/// The lines of a thread's `status` that count its context switches; `None` if it can run. Empty if it has exited.
fn switches_if_asleep(status: &File) -> Option<String> {
    let mut bytes = [0; 8192];
    let length = status.read_at(&mut bytes, 0).unwrap_or(0);
    let text = String::from_utf8_lossy(&bytes[..length]);
    let state = text.split_once("\nState:\t").unwrap_or_default().1;
    let switches = text.rsplit_once("\nvoluntary").unwrap_or_default().1;
    (!state.starts_with(['R', 'D'])).then(|| switches.to_owned())
}
