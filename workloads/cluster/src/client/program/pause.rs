//! The fault `pause-client`: stops client programs with SIGSTOP, as a long garbage collection would.
//!
//! Only a client knows when it holds a lock. So all clients but one are stopped, each at a random moment of one of its
//! operations. The remaining client can take a lock when its lease expires, before the stopped holder goes on.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::{Arc, Weak, mpsc};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, killpg};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;
use parking_lot::Mutex;
use rand::rngs::ChaCha8Rng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

/// How long to wait for a client's operation. An idle client is stopped too, since it may hold a lock between two.
const CATCHING: Duration = Duration::from_millis(500);
/// How often to check which clients are in an operation.
const POLL: Duration = Duration::from_micros(100);

/// The process group of one client program.
#[derive(Debug)]
pub(super) struct Group {
    pub(super) pid: Pid,
    /// The process is not reaped while this sender exists, so `pid` cannot be reused for another process.
    _unreaped: mpsc::Sender<()>,
    activity: Mutex<Activity>,
}

#[derive(Debug, Default)]
struct Activity {
    /// When the current request was sent.
    busy_since: Option<Instant>,
    /// How long the last request took. `None` until the program has responded.
    took: Option<Duration>,
    is_paused: bool,
    resumed: Option<Instant>,
}

impl Group {
    pub(super) fn new(pid: Pid, unreaped: mpsc::Sender<()>) -> Arc<Self> {
        Arc::new(Self {
            pid,
            _unreaped: unreaped,
            activity: Mutex::default(),
        })
    }

    pub(super) fn sends(&self) {
        self.activity.lock().busy_since = Some(Instant::now());
    }

    pub(super) fn responded(&self) {
        let mut activity = self.activity.lock();
        activity.took = activity.busy_since.take().map(|since| since.elapsed());
    }

    /// Whether it was paused at some time in the last `period`.
    pub(super) fn was_paused_within(&self, period: Duration) -> bool {
        let activity = self.activity.lock();
        activity.is_paused || activity.resumed.is_some_and(|at| at.elapsed() < period)
    }

    /// Whether its request has lasted for this `share` of the previous one.
    fn has_reached(&self, share: f64) -> bool {
        let activity = self.activity.lock();
        (activity.busy_since.zip(activity.took))
            .is_some_and(|(since, took)| since.elapsed() >= took.mul_f64(share))
    }

    fn set_paused(&self, is_paused: bool) {
        let mut activity = self.activity.lock();
        (activity.is_paused, activity.resumed) = (is_paused, Some(Instant::now()));
        // This fails only if the group is gone.
        let _ = killpg(
            self.pid,
            if is_paused {
                Signal::SIGSTOP
            } else {
                Signal::SIGCONT
            },
        );
    }

    /// Whether it stops within [`CATCHING`], as opposed to having exited.
    fn stops(&self) -> bool {
        let flags =
            WaitPidFlag::WSTOPPED | WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT | WaitPidFlag::WNOHANG;
        let began = Instant::now();
        loop {
            match waitid(Id::Pid(self.pid), flags) {
                Ok(WaitStatus::StillAlive) if began.elapsed() < CATCHING => std::thread::sleep(POLL),
                status => return matches!(status, Ok(WaitStatus::Stopped(..))),
            }
        }
    }
}

/// The clients' processes, and which of them are paused.
#[derive(Debug, Default)]
pub(super) struct Pauses {
    /// Each process, with its client and node.
    processes: Mutex<Vec<(usize, SocketAddr, Weak<Group>)>>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    nodes: Vec<SocketAddr>,
    paused: Vec<Arc<Group>>,
    /// How many pauses there have been. It seeds the next.
    count: u64,
    has_ended: bool,
}

impl Pauses {
    pub(super) fn add(&self, client: usize, node: SocketAddr, group: &Arc<Group>) {
        let mut processes = self.processes.lock();
        processes.retain(|(.., group)| group.strong_count() > 0);
        processes.push((client, node, Arc::downgrade(group)));
    }

    /// Pauses the clients of `nodes`, and resumes all others. Returns how many processes are paused.
    pub(super) fn set(&self, nodes: &[SocketAddr]) -> usize {
        let state = &mut *self.state.lock();
        if state.nodes != nodes && !state.has_ended {
            state.paused.drain(..).for_each(|group| group.set_paused(false));
            state.nodes = nodes.to_vec();
            if !nodes.is_empty() {
                state.count += 1;
                state.paused = self.pause(nodes, &mut ChaCha8Rng::seed_from_u64(state.count));
            }
        }
        state.paused.len()
    }

    /// Resumes all clients, and pauses none from now on.
    pub(super) fn end(&self) {
        let mut state = self.state.lock();
        state.has_ended = true;
        state.paused.drain(..).for_each(|group| group.set_paused(false));
    }

    fn pause(&self, nodes: &[SocketAddr], random: &mut ChaCha8Rng) -> Vec<Arc<Group>> {
        let mut processes =
            Vec::from_iter(self.processes.lock().iter().filter_map(|(client, node, group)| {
                let group = group.upgrade().filter(|it| it.activity.lock().took.is_some())?;
                Some((*client, *node, group))
            }));
        let spared = BTreeSet::from_iter(processes.iter().map(|(client, ..)| *client));
        let spared = spared.into_iter().choose(random);
        processes.retain(|(client, node, _)| Some(*client) != spared && nodes.contains(node));
        let mut groups = Vec::from_iter(processes.into_iter().map(|(.., group)| group));
        let mut running = Vec::from_iter(groups.iter().map(|group| (group, random.random::<f64>())));
        let began = Instant::now();
        while !running.is_empty() {
            let is_due = |(group, share): &mut (&Arc<Group>, f64)| {
                group.has_reached(*share) || began.elapsed() > CATCHING
            };
            (running.extract_if(.., is_due)).for_each(|(group, _)| group.set_paused(true));
            std::thread::sleep(POLL);
        }
        groups.retain(|group| {
            let has_stopped = group.stops();
            group.set_paused(has_stopped);
            has_stopped
        });
        groups
    }
}
