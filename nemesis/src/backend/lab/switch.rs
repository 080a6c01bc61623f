//! User-space packet switch that applies link faults between the lab's nodes.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{Read, Write};
use std::os::fd::AsFd;
use std::os::unix::thread::JoinHandleExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::time::TimeSpec;
use rand::rngs::ChaCha8Rng;
use rand::{RngExt, SeedableRng};

use crate::backend::lab::held_flows::{Forged, HeldFlows};
use crate::backend::lab::localhost::Localhost;
use crate::backend::lab::replies::Replies;
use crate::backend::lab::tap::{Fate, Tap};
use crate::backend::latch::ConnectionLatches;
use crate::backend::linux::rules::{Board, Count, Rules};
use crate::backend::{DiskTrap, overload};
use crate::fault::link::{Delay, Distribution, Link, Probability};
use crate::os::scheduling::be_punctual;
use units::Span;

/// The maximum number of packets read from one port before moving to the next.
const BURST: usize = 64;
/// The longest queueing delay on a bandwidth-limited link before it drops packets.
const QUEUE: Duration = Duration::from_millis(200);
/// The delay given to a link that reorders but has no delay of its own, because only a delayed packet can be overtaken.
/// netem needs such a delay too.
const REORDER_DELAY: Delay = Delay {
    mean: Span(Duration::from_millis(1)),
    jitter: Span(Duration::ZERO),
    distribution: Distribution::Uniform,
};
/// With a usual latency, one packet in this many is slower by [`SLOW_FACTOR`].
const SLOW_ONE_IN: u64 = 20;
const SLOW_FACTOR: u64 = 10;
/// The most packets that one cut link holds. It drops any others.
const MOST_HELD: usize = 400;

/// A switch port: a device that transfers one IPv4 packet per read or write, and the last byte of the address
/// behind it.
#[derive(Debug)]
pub(crate) struct Port {
    pub(crate) device: File,
    pub(crate) last_byte: u8,
}

/// A running switch. It stops when dropped.
#[derive(Debug)]
pub(crate) struct Switch {
    board: Arc<Board>,
    pub(super) replies: Arc<Replies>,
    pub(super) tap: Arc<Tap>,
    pub(super) latches: Arc<ConnectionLatches>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Switch {
    /// Starts switching between `ports`, the first `n` of which are nodes.
    pub(super) fn start(
        n: usize,
        ports: Vec<Port>,
        localhost: Option<Localhost>,
        seed: u64,
    ) -> std::io::Result<Switch> {
        let board = Arc::new(Board::new(n, ports.len())?);
        let stop = Arc::new(AtomicBool::new(false));
        let mut works = Works::new(ports, localhost, Arc::clone(&board), seed);
        let (stopped, replies) = (Arc::clone(&stop), Arc::clone(&works.replies));
        let (tap, latches) = (Arc::clone(&works.tap), Arc::clone(&works.flows.latches));
        let thread = std::thread::Builder::new()
            .name("lab-switch".into())
            .spawn(move || works.run(&stopped))?;
        Ok(Switch {
            board,
            replies,
            tap,
            latches,
            stop,
            thread: Some(thread),
        })
    }

    /// The CPU time that the switch has used so far.
    pub(crate) fn busy(&self) -> Duration {
        let thread = self.thread.as_ref().map(JoinHandleExt::as_pthread_t);
        thread.map_or(Duration::ZERO, processor_time)
    }

    /// Returns a value that wakes the switch when it is dropped, so that the switch notices the release of a hold.
    pub(super) fn wake_on_drop(&self) -> DiskTrap {
        let board = Arc::clone(&self.board);
        DiskTrap::new(move || _ = board.wake.write(1))
    }

    /// Its rules and counters.
    pub(crate) fn board(&self) -> &Board {
        &self.board
    }
}

impl Drop for Switch {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Release);
        let _ = self.board.wake.write(1);
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the lab's switch panicked");
        }
    }
}

/// The CPU time of a thread that has not been joined.
fn processor_time(thread: nix::libc::pthread_t) -> Duration {
    let mut clock = 0;
    let mut time = nix::libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the thread has not been joined, so its handle is valid, and both
    // calls write to memory of ours.
    unsafe {
        if nix::libc::pthread_getcpuclockid(thread, &raw mut clock) != 0
            || nix::libc::clock_gettime(clock, &raw mut time) != 0
        {
            return Duration::ZERO;
        }
    }
    Duration::from(TimeSpec::from(time))
}

/// A delayed packet.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Late {
    at: Instant,
    number: u64,
    from: usize,
    to: usize,
    packet: Vec<u8>,
    sent: Instant,
    /// Its fate if it arrives; see [`Works::write`].
    fate: Option<Fate>,
}

/// A packet that waits at a cut, and when it was sent.
type Held = (Instant, Vec<u8>);

/// The state that a link keeps between packets.
#[derive(Clone, Copy)]
struct Path {
    /// When the bandwidth-limited link will have sent everything it has queued.
    busy: Instant,
    /// The arrival time of the last in-order packet.
    last: Instant,
}

struct Works {
    ports: Arc<[Port]>,
    to_port: [Option<usize>; 256],
    localhost: Option<Localhost>,
    board: Arc<Board>,
    rules: Arc<Rules>,
    replies: Arc<Replies>,
    tap: Arc<Tap>,
    version: u64,
    late: BinaryHeap<Reverse<Late>>,
    paths: Vec<Path>,
    /// The packets that wait for the end of a cut, by sender and receiver.
    held: BTreeMap<(usize, usize), Vec<Held>>,
    flows: HeldFlows,
    number: u64,
    rng: ChaCha8Rng,
}

impl Works {
    fn new(ports: Vec<Port>, localhost: Option<Localhost>, board: Arc<Board>, seed: u64) -> Works {
        let mut to_port = [None; 256];
        for (k, port) in ports.iter().enumerate() {
            to_port[usize::from(port.last_byte)] = Some(k);
        }
        let (version, rules) = board.current();
        let now = Instant::now();
        Works {
            paths: vec![Path { busy: now, last: now }; ports.len() * ports.len()],
            ports: ports.into(),
            to_port,
            localhost,
            board,
            rules,
            replies: Arc::default(),
            tap: Arc::default(),
            version,
            late: BinaryHeap::new(),
            held: BTreeMap::new(),
            flows: HeldFlows::default(),
            number: 0,
            rng: ChaCha8Rng::seed_from_u64(seed),
        }
    }

    fn run(&mut self, stop: &AtomicBool) {
        be_punctual();
        let (ports, board) = (Arc::clone(&self.ports), Arc::clone(&self.board));
        let devices = ports.iter().map(|port| port.device.as_fd());
        let mut fds: Vec<PollFd<'_>> = devices
            .chain([board.wake.as_fd()])
            .map(|fd| PollFd::new(fd, PollFlags::POLLIN))
            .collect();
        let mut packet = vec![0u8; 65536];
        let mut last_port = None;
        let mut behind_since = None;
        while !stop.load(Ordering::Acquire) {
            if board.version() != self.version {
                (self.version, self.rules) = board.current();
                let may_stall = |(from, to)| self.rules.link(from, to).is_some_and(|it| it.stall.is_some());
                self.flows.end_stalls(may_stall);
                self.release_held();
                board.obey(self.version);
            }
            let now = Instant::now();
            self.deliver_late(now);
            let retry = self.flows.advance(now);
            self.send_forged();
            let due = self
                .late
                .peek()
                .map(|Reverse(late)| late.at)
                .into_iter()
                .chain(retry)
                .min();
            let timeout = due.map(|due| due.saturating_duration_since(now));
            let ready = ppoll(&mut fds, timeout.map(TimeSpec::from_duration), None).unwrap_or(0);
            if ready == 0 {
                behind_since = None;
                continue;
            }
            let mut is_behind = false;
            for (place, _) in fds.iter().enumerate().filter(|(_, fd)| fd.any() == Some(true)) {
                if place < ports.len() {
                    // Most packets come alone, and a second read would find nothing.
                    let is_burst = last_port.replace(place) == Some(place) || ready > 1;
                    is_behind |= self.drain(place, if is_burst { BURST } else { 1 }, &mut packet) == BURST;
                } else {
                    let _ = board.wake.read();
                }
            }
            behind_since = is_behind.then(|| behind_since.unwrap_or_else(Instant::now));
            behind_since.into_iter().for_each(overload::report_wait);
        }
    }

    /// Forwards up to `most` packets from a port, and returns how many it has read.
    fn drain(&mut self, from: usize, most: usize, buffer: &mut [u8]) -> usize {
        for count in 0..most {
            let Ok(length) = (&self.ports[from].device).read(buffer) else {
                return count;
            };
            let packet = &mut buffer[..length];
            // Only IPv4 is supported. Other packets (such as IPv6 router solicitations) and packets to
            // unknown addresses are dropped.
            if length < 20 || packet[0] >> 4 != 4 {
                continue;
            }
            self.flows.observe(from, packet);
            self.route(from, packet);
        }
        most
    }

    fn route(&mut self, from: usize, packet: &mut [u8]) {
        let to = match &mut self.localhost {
            Some(localhost) if packet[16] == 127 => localhost.destination(from, packet),
            _ => self.to_port[usize::from(packet[19])],
        };
        if let Some(to) = to {
            self.forward(from, to, packet);
        }
    }

    fn send_forged(&mut self) {
        while !self.flows.forged.is_empty() {
            for forged in std::mem::take(&mut self.flows.forged) {
                match forged {
                    Forged::From(node, mut packet) => self.route(node, &mut packet),
                    Forged::ToReceiver((from, to), packet, sent) => {
                        self.deliver(from, to, &packet, sent.map(|_| Fate::Delayed), sent);
                    }
                }
            }
        }
    }

    fn forward(&mut self, from: usize, to: usize, packet: &mut [u8]) {
        let rules = Arc::clone(&self.rules);
        let Some(link) = rules.link(from, to) else {
            return self.write(from, to, packet, None, None);
        };
        if !link.cut && self.replies.withholds(from, to, packet) {
            return self.tap.show(from, to, packet, Fate::Withheld, None);
        }
        let mut reset = (!link.cut)
            .then(|| self.replies.intercept(from, packet))
            .flatten();
        if reset.is_some() {
            self.tap.show(from, to, packet, Fate::Withheld, None);
        }
        let packet = reset.as_mut().map_or(packet, |reset| reset);
        let latency_us = self.board.latency_us.load(Ordering::Relaxed);
        // The probes use UDP, and must measure only the faults.
        if latency_us > 0 && link.delay.is_none() && i32::from(packet[9]) == nix::libc::IPPROTO_TCP {
            let delay = Some(usual_delay(latency_us, Instant::now()));
            self.forward_badly(from, to, &Link { delay, ..*link }, packet);
        } else if link.is_good() {
            self.write(from, to, packet, Some(Fate::Delivered), None);
        } else {
            self.forward_badly(from, to, link, packet);
        }
    }

    /// Delivers a packet that has crossed its link, unless its connection is held. `fate` is `None` for a corrupted
    /// packet, which is never held.
    fn write(&mut self, from: usize, to: usize, packet: &[u8], fate: Option<Fate>, sent: Option<Instant>) {
        let is_held = |works: &mut Self| {
            let link = works.rules.link(from, to);
            link.is_some_and(|it| {
                works
                    .flows
                    .withholds((from, to), it.stall, packet, &mut works.rng)
            })
        };
        if fate.is_none() || !is_held(self) {
            self.deliver(from, to, packet, fate, sent);
        }
    }

    /// Delivers a packet. The tap sees it only if it has a `fate`.
    fn deliver(&mut self, from: usize, to: usize, packet: &[u8], fate: Option<Fate>, sent: Option<Instant>) {
        // The receiver may preempt this thread and respond, so the tap must date the packet first.
        if let Some(fate) = fate {
            self.tap.show(from, to, packet, fate, sent);
        }
        // A full device drops the packet, as a real one would.
        let written = (&self.ports[to].device).write(packet);
        let count = self.board.count(from, to);
        Count::add(if written.is_ok() {
            &count.passed
        } else {
            &count.overflowed
        });
    }

    fn forward_badly(&mut self, from: usize, to: usize, link: &Link, packet: &mut [u8]) {
        let board = Arc::clone(&self.board);
        let count = board.count(from, to);
        if link.cut {
            return self.stop_at_cut(from, to, packet, Instant::now());
        }
        if self.happens(link.loss.get()) {
            self.tap.show(from, to, packet, Fate::Lost, None);
            return Count::add(&count.lost);
        }
        let mut fate = Some(Fate::Delivered);
        if self.happens(link.corrupt.get()) && packet.len() > 20 {
            Count::add(&count.corrupted);
            self.tap.show(from, to, packet, Fate::Corrupted, None);
            fate = None;
            let bit = self.rng.random_range(20 * 8..packet.len() * 8);
            packet[bit / 8] ^= 1 << (bit % 8);
        }
        let copies = if self.happens(link.duplicate.get()) { 2 } else { 1 };
        if copies == 2 {
            Count::add(&count.duplicated);
        }
        for _ in 0..copies {
            match self.arrival(from, to, link, packet.len()) {
                Arrival::Now => self.write(from, to, packet, fate, None),
                Arrival::Never => {
                    self.tap.show(from, to, packet, Fate::Overflowed, None);
                    Count::add(&count.overflowed);
                }
                Arrival::At(at) => {
                    self.number += 1;
                    // The usual latency of a simulation is no fault.
                    let is_fault = self.rules.link(from, to).is_some_and(|link| !link.is_good());
                    let late = Late {
                        at,
                        number: self.number,
                        from,
                        to,
                        packet: packet.to_vec(),
                        sent: Instant::now(),
                        fate: fate.map(|fate| if is_fault { Fate::Delayed } else { fate }),
                    };
                    self.late.push(Reverse(late));
                }
            }
        }
    }

    /// Drops or holds a packet on a cut link. TCP backs off after a drop, so its connection may stay silent long after
    /// the cut. A packet that was held wakes the connection as soon as the cut ends.
    fn stop_at_cut(&mut self, from: usize, to: usize, packet: &[u8], sent: Instant) {
        Count::add(&self.board.count(from, to).cut);
        let held = self.held.entry((from, to)).or_default();
        if self.board.holds_cut_packets.load(Ordering::Relaxed)
            && i32::from(packet[9]) == nix::libc::IPPROTO_TCP
            && held.len() < MOST_HELD
        {
            held.push((sent, packet.to_vec()));
        } else {
            self.tap.show(from, to, packet, Fate::Cut, Some(sent));
        }
    }

    /// Delivers the held packets of the links that are no longer cut.
    fn release_held(&mut self) {
        let rules = Arc::clone(&self.rules);
        let is_open = |(from, to): &(usize, usize)| rules.link(*from, *to).is_some_and(|link| !link.cut);
        for ((from, to), packets) in Vec::from_iter(self.held.extract_if(.., |link, _| is_open(link))) {
            for (sent, packet) in packets {
                self.write(from, to, &packet, Some(Fate::Delayed), Some(sent));
            }
        }
    }

    fn happens(&mut self, probability: f64) -> bool {
        probability > 0.0 && self.rng.random_bool(probability)
    }

    /// Computes when a packet of this size arrives over a degraded link.
    fn arrival(&mut self, from: usize, to: usize, link: &Link, bytes: usize) -> Arrival {
        let now = Instant::now();
        let path = from * self.ports.len() + to;
        let mut at = now;
        if let Some(bits) = link.bandwidth {
            let busy = self.paths[path].busy.max(now);
            if busy - now > QUEUE {
                return Arrival::Never;
            }
            at = busy + Duration::from_secs_f64(bytes as f64 * 8.0 / bits as f64);
            self.paths[path].busy = at;
        }
        // Only a delayed packet can be overtaken.
        let reorders = link.reorder != Probability::NEVER;
        let delay = link.delay.or(reorders.then_some(REORDER_DELAY));
        if self.happens(link.reorder.get()) {
            if self.paths[path].last > at {
                Count::add(&self.board.count(from, to).overtook);
            }
        } else if let Some(delay) = &delay {
            // Preserve order: a packet never arrives before the previous one.
            at = (at + draw(delay, &mut self.rng)).max(self.paths[path].last);
            self.paths[path].last = at;
        }
        if at <= now { Arrival::Now } else { Arrival::At(at) }
    }

    /// Delivers the packets that are due.
    fn deliver_late(&mut self, now: Instant) {
        while self.late.peek().is_some_and(|Reverse(late)| late.at <= now)
            && let Some(Reverse(late)) = self.late.pop()
        {
            // A cut also drops the packets in flight.
            if self.rules.link(late.from, late.to).is_some_and(|link| link.cut) {
                self.stop_at_cut(late.from, late.to, &late.packet, late.sent);
            } else {
                self.write(late.from, late.to, &late.packet, late.fate, Some(late.sent));
            }
        }
    }
}

enum Arrival {
    Now,
    At(Instant),
    Never,
}

/// The delay of a packet that is sent `now`. In a guest the clock follows from the seeds, and differs after a branch.
fn usual_delay(latency_us: u64, now: Instant) -> Delay {
    let mut hasher = DefaultHasher::new();
    now.hash(&mut hasher);
    let hash = hasher.finish();
    let factor = if hash.is_multiple_of(SLOW_ONE_IN) {
        SLOW_FACTOR
    } else {
        1
    };
    Delay {
        mean: Span(Duration::from_micros(
            hash / SLOW_ONE_IN % (2 * latency_us * factor),
        )),
        jitter: Span(Duration::ZERO),
        distribution: Distribution::Uniform,
    }
}

/// Samples one delay from the distribution.
pub(super) fn draw(delay: &Delay, rng: &mut ChaCha8Rng) -> Duration {
    let (mean, jitter) = (delay.mean.0.as_secs_f64(), delay.jitter.0.as_secs_f64());
    if jitter == 0.0 {
        return delay.mean.0;
    }
    let deviation = match delay.distribution {
        Distribution::Uniform => rng.random_range(-1.0..=1.0),
        Distribution::Normal => {
            // Box and Muller 1958.
            let (u, v): (f64, f64) = (1.0 - rng.random::<f64>(), rng.random());
            (-2.0 * u.ln()).sqrt() * (std::f64::consts::TAU * v).cos()
        }
        // A Pareto distribution of shape 3, shifted to a mean of zero. The minimum is -0.5, and one sample in a
        // thousand exceeds 8.5.
        Distribution::Pareto => (1.0 - rng.random::<f64>()).powf(-1.0 / 3.0) - 1.5,
    };
    Duration::from_secs_f64((mean + jitter * deviation).max(0.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use units::Span;

    #[test]
    fn delays_are_distributed_as_they_say() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        for (distribution, low, high) in [
            (Distribution::Uniform, 30.0, 70.0),
            (Distribution::Normal, 0.0, 150.0),
            (Distribution::Pareto, 40.0, f64::INFINITY),
        ] {
            let delay = Delay {
                mean: Span::from_millis(50),
                jitter: Span::from_millis(20),
                distribution,
            };
            let drawn: Vec<f64> = (0..100_000)
                .map(|_| draw(&delay, &mut rng).as_secs_f64() * 1e3)
                .collect();
            let mean = drawn.iter().sum::<f64>() / drawn.len() as f64;
            assert!((mean - 50.0).abs() < 0.5, "{distribution:?}: mean {mean}");
            assert!(
                drawn.iter().all(|ms| (low..=high).contains(ms)),
                "{distribution:?}"
            );
        }
    }
}
