//! Link rules and packet counters, shared by the lab's switch and the prober.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use nix::sys::eventfd::{EfdFlags, EventFd};
use parking_lot::{Condvar, Mutex};

use crate::fault::link::{Link, LinkMatrix};
use crate::fault::node::NodeId;

/// The links between `n` nodes, indexed as `links[from * n + to]`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Rules {
    n: usize,
    links: Vec<Link>,
}

impl Rules {
    pub(crate) fn good(n: usize) -> Rules {
        Rules {
            n,
            links: vec![Link::default(); n * n],
        }
    }

    pub(crate) fn from_links(n: usize, links: Vec<Link>) -> Rules {
        assert_eq!(links.len(), n * n, "a rule for every link");
        Rules { n, links }
    }

    /// The link between two ports. `None` for ports from `n` on (the runner's), because faults affect only
    /// links between nodes.
    pub(crate) fn link(&self, from: usize, to: usize) -> Option<&Link> {
        (from < self.n && to < self.n).then(|| &self.links[from * self.n + to])
    }
}

/// The packet counters of one link. Only the switch writes them.
#[derive(Debug, Default)]
pub(crate) struct Count {
    pub(crate) passed: AtomicU64,
    pub(crate) cut: AtomicU64,
    pub(crate) lost: AtomicU64,
    pub(crate) overflowed: AtomicU64,
    pub(crate) duplicated: AtomicU64,
    pub(crate) overtook: AtomicU64,
    pub(crate) corrupted: AtomicU64,
}

impl Count {
    pub(crate) fn add(counter: &AtomicU64) {
        // There is a single writer, and readers need no ordering.
        counter.store(counter.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    }

    /// Packets that did not arrive.
    pub(crate) fn stopped(&self) -> u64 {
        [&self.cut, &self.lost, &self.overflowed]
            .into_iter()
            .map(|count| count.load(Ordering::Acquire))
            .sum()
    }
}

/// The rules and counters that the switch shares with the rest of the lab.
#[derive(Debug)]
pub(crate) struct Board {
    rules: Mutex<Arc<Rules>>,
    wanted: AtomicU64,
    obeyed: Mutex<u64>,
    obeying: Condvar,
    pub(crate) counts: Vec<Count>,
    ports: usize,
    pub(crate) wake: EventFd,
    /// The usual latency of TCP between nodes, in microseconds.
    pub(crate) latency_us: AtomicU64,
    /// Whether the TCP packets that a cut stops arrive when it ends.
    pub(crate) holds_cut_packets: AtomicBool,
}

/// How long the switch may take to apply new rules before it is presumed dead.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

impl Board {
    /// A board for a switch of `ports` ports of which the first `n` are nodes.
    pub(crate) fn new(n: usize, ports: usize) -> std::io::Result<Board> {
        Ok(Board {
            rules: Mutex::new(Arc::new(Rules::good(n))),
            wanted: AtomicU64::new(0),
            obeyed: Mutex::new(0),
            obeying: Condvar::new(),
            counts: std::iter::repeat_with(Count::default)
                .take(ports * ports)
                .collect(),
            ports,
            latency_us: AtomicU64::new(0),
            holds_cut_packets: AtomicBool::new(false),
            wake: EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?,
        })
    }

    /// The counters of a link.
    pub(crate) fn count(&self, from: usize, to: usize) -> &Count {
        &self.counts[from * self.ports + to]
    }

    /// The number of packets forwarded over all links.
    pub(crate) fn passed(&self) -> u64 {
        self.counts
            .iter()
            .map(|count| count.passed.load(Ordering::Acquire))
            .sum()
    }

    /// Installs rules, and waits until the switch has applied them. The old rules affect no packet that it
    /// reads after that.
    pub(crate) fn lay(&self, rules: Rules) -> std::io::Result<()> {
        let mut current = self.rules.lock();
        *current = Arc::new(rules);
        let version = self.wanted.fetch_add(1, Ordering::AcqRel) + 1;
        drop(current);
        self.wake.write(1)?;
        let mut obeyed = self.obeyed.lock();
        let waited = self
            .obeying
            .wait_while_for(&mut obeyed, |obeyed| *obeyed < version, APPLY_TIMEOUT);
        if waited.timed_out() {
            return Err(std::io::Error::new(
                std::io::ErrorKind::TimedOut,
                "the switch does not respond",
            ));
        }
        Ok(())
    }

    /// The rules as links between these nodes.
    pub(crate) fn matrix(&self, nodes: &[NodeId]) -> LinkMatrix {
        let rules = Arc::clone(&self.rules.lock());
        let mut matrix = LinkMatrix::good(nodes);
        for (from, a) in nodes.iter().enumerate() {
            for (to, b) in nodes.iter().enumerate().filter(|(to, _)| *to != from) {
                matrix.worsen(a, b, &rules.links[from * rules.n + to]);
            }
        }
        matrix
    }

    /// The latest version of the rules. Cheap enough for the switch to call on every iteration.
    pub(crate) fn version(&self) -> u64 {
        self.wanted.load(Ordering::Acquire)
    }

    /// A version number, and rules that are at least that recent.
    pub(crate) fn current(&self) -> (u64, Arc<Rules>) {
        let rules = self.rules.lock();
        (self.wanted.load(Ordering::Acquire), Arc::clone(&rules))
    }

    /// Called by the switch to acknowledge that it has applied `version`.
    pub(crate) fn obey(&self, version: u64) {
        *self.obeyed.lock() = version;
        self.obeying.notify_all();
    }
}
