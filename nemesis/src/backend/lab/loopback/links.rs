//! Applies link faults to byte streams.
//!
//! A stream cannot lose a part, so a cut holds the bytes back until it ends, as TCP's retransmissions would.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::{Arc, Condvar, PoisonError};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, ppoll};
use parking_lot::{Mutex, RwLock};
use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;
use units::Span;

use crate::backend::lab::switch::draw;
use crate::backend::latch::{ConnectionLatches, Latch, Piece};
use crate::backend::stall;
use crate::fault::link::LinkMatrix;
use crate::fault::node::NodeId;
use crate::fault::probe::LinkProbe;

/// The most reads that a delayed stream keeps in memory.
const IN_FLIGHT: usize = 1024;
/// How often a connection that waits for a cut to end checks whether its sender has given up.
const HANG_UP_POLL: Duration = Duration::from_millis(250);
/// How often a held connection checks whether it was released.
const RELEASE_POLL: Duration = Duration::from_millis(2);
/// How long a receiver has to take the bytes that precede a reset.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of all links. A link from a node to itself is always healthy.
#[derive(Debug)]
pub(in crate::backend::lab) struct Links {
    matrix: RwLock<LinkMatrix>,
    /// Wakes the connections that wait for a cut to end, whenever `matrix` changes. It uses the types of `std`, because
    /// the fair mutex of `parking_lot` would let the waiting connections continue only one at a time.
    changed: (std::sync::Mutex<()>, Condvar),
    random: Mutex<ChaCha8Rng>,
    pub(in crate::backend::lab) latches: ConnectionLatches,
}

impl Links {
    pub(super) fn new(nodes: &[NodeId], seed: u64) -> Self {
        Self {
            matrix: RwLock::new(LinkMatrix::good(nodes)),
            changed: Default::default(),
            random: Mutex::new(ChaCha8Rng::seed_from_u64(seed)),
            latches: ConnectionLatches::default(),
        }
    }

    pub(super) fn lay(&self, matrix: &LinkMatrix) {
        self.matrix.write().clone_from(matrix);
        drop(self.changed.0.lock());
        self.changed.1.notify_all();
    }

    pub(in crate::backend::lab) fn laid(&self) -> LinkMatrix {
        self.matrix.read().clone()
    }

    /// Whether no link has a fault, and no hold is waiting to catch a connection.
    pub(super) fn are_good(&self) -> bool {
        self.matrix.read().is_good() && !self.latches.is_active()
    }

    /// Reports what a link would do to one message now. Nothing is sent, because the node would receive it.
    pub(in crate::backend::lab) fn probe(
        &self,
        wanted: &LinkMatrix,
        from: &NodeId,
        to: &NodeId,
    ) -> Option<LinkProbe> {
        let (link, wanted) = (*self.matrix.read().get(from, to)?, *wanted.get(from, to)?);
        Some(LinkProbe {
            from: from.clone(),
            to: to.clone(),
            wanted,
            sent: 1,
            arrived: (!link.cut).into(),
            mean_us: None,
            rate: None,
            stopped: None,
            as_wanted: link == wanted,
        })
    }

    /// Waits until both directions are open, which a TCP handshake needs. Returns false if `client` gives up first.
    pub(super) fn await_handshake(&self, from: usize, to: usize, client: &TcpStream) -> bool {
        while !self.await_open(&[(from, to), (to, from)], HANG_UP_POLL) {
            if is_ready(
                client,
                PollFlags::from_bits_retain(nix::libc::POLLRDHUP),
                Duration::ZERO,
            ) {
                return false;
            }
        }
        true
    }

    /// Waits until none of these links is cut, and returns false after a timeout.
    fn await_open(&self, links: &[(usize, usize)], within: Duration) -> bool {
        let is_cut = |&(from, to): &(usize, usize)| self.matrix.read().at(from, to).cut;
        if !links.iter().any(is_cut) {
            return true;
        }
        let guard = self.changed.0.lock().unwrap_or_else(PoisonError::into_inner);
        let waited = (self.changed.1).wait_timeout_while(guard, within, |()| links.iter().any(is_cut));
        waited.is_ok_and(|(_, it)| !it.timed_out())
    }

    /// Copies one direction of a connection until it ends or fails. `link` returns the sending and the receiving node.
    pub(super) fn carry(
        &self,
        link: impl Fn() -> io::Result<(usize, usize)>,
        mut source: &TcpStream,
        mut sink: &TcpStream,
    ) -> io::Result<()> {
        let mut buffer = vec![0; 32 * 1024];
        let ports = [source, sink].map(|it| it.peer_addr().map_or(0, |it| it.port()));
        // The results of reads, each with its time of arrival. The end of the stream is delayed like its bytes.
        let mut in_flight: VecDeque<(Instant, io::Result<Vec<u8>>)> = VecDeque::new();
        let mut has_ended = false;
        // The latch that holds this stream, if any. A held stream is still read, so that its sender does not back off.
        let mut hold: Option<Arc<Latch>> = None;
        // The number of bytes so far, and when the last ones came.
        let (mut sequence, mut last_data) = (0_u32, None::<Instant>);
        loop {
            if let Some(stall) = hold.as_ref().filter(|it| it.until.is_some())
                && self.shortest_stall(link()?).is_none()
            {
                stall.release();
            }
            if hold.take_if(|it| it.is_released()).is_some_and(|it| it.resets()) {
                return Err(io::ErrorKind::ConnectionReset.into());
            }
            while let Some((_, read)) =
                in_flight.pop_front_if(|(due, _)| hold.is_none() && *due <= Instant::now())
            {
                self.await_open(&[link()?], Duration::MAX);
                match &read.inspect_err(|_| await_delivery(sink))?[..] {
                    [] => return Ok(()),
                    bytes => sink.write_all(bytes)?,
                }
            }
            let until_due = in_flight
                .front()
                .map(|(due, _)| due.saturating_duration_since(Instant::now()));
            match hold.as_ref().map(|_| RELEASE_POLL).or(until_due) {
                Some(wait) if has_ended || in_flight.len() == IN_FLIGHT => std::thread::sleep(wait),
                Some(wait) if !is_ready(source, PollFlags::POLLIN, wait) => {}
                _ => {
                    let read = source.read(&mut buffer);
                    has_ended = !matches!(read, Ok(1..));
                    let bytes = read.map(|length| buffer[..length].to_vec());
                    let (from, to) = link()?;
                    if let Ok(data @ [_, ..]) = bytes.as_deref() {
                        let piece = Piece {
                            link: (from, to),
                            ports,
                            sequence,
                            data,
                        };
                        let text = self.latches.decode(piece);
                        let silence = last_data.map(|it| it.elapsed());
                        hold = hold
                            .or_else(|| self.latches.catch(piece, text.as_deref()))
                            .or_else(|| self.stall((from, to), silence));
                        sequence = sequence.wrapping_add(data.len() as u32);
                        last_data = Some(Instant::now());
                    }
                    in_flight.push_back((Instant::now() + self.delay(from, to), bytes));
                }
            }
        }
    }

    fn shortest_stall(&self, (from, to): (usize, usize)) -> Option<Span> {
        self.matrix.read().at(from, to).stall
    }

    fn stall(&self, link: (usize, usize), silence: Option<Duration>) -> Option<Arc<Latch>> {
        stall::draw(self.shortest_stall(link)?, silence, &mut self.random.lock()).map(Latch::stall)
    }

    fn delay(&self, from: usize, to: usize) -> Duration {
        let delay = self.matrix.read().at(from, to).delay;
        delay.map_or(Duration::ZERO, |delay| draw(&delay, &mut self.random.lock()))
    }
}

/// Waits until the receiver has acknowledged all bytes that were written to `sink`, or has hung up, for at most
/// [`DELIVERY_TIMEOUT`]. Resetting `sink` earlier would discard the unacknowledged bytes, although the proxy has
/// already acknowledged them to their sender.
fn await_delivery(sink: &TcpStream) {
    let (deadline, mut unacknowledged) = (Instant::now() + DELIVERY_TIMEOUT, 0);
    loop {
        // SAFETY: TIOCOUTQ writes one int through the pointer.
        unsafe { nix::libc::ioctl(sink.as_raw_fd(), nix::libc::TIOCOUTQ, &raw mut unacknowledged) };
        if unacknowledged == 0
            || Instant::now() > deadline
            || is_ready(sink, PollFlags::POLLHUP, RELEASE_POLL)
        {
            return;
        }
    }
}

fn is_ready(socket: &TcpStream, events: PollFlags, within: Duration) -> bool {
    ppoll(
        &mut [PollFd::new(socket.as_fd(), events)],
        Some(within.into()),
        None,
    ) == Ok(1)
}

#[cfg(test)]
mod tests {
    use std::net::{Shutdown, TcpListener};

    use super::*;
    use crate::backend::proxy::reset_on_close;
    use crate::fault::link::Link;

    fn connection() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        (
            TcpStream::connect(listener.local_addr().unwrap()).unwrap(),
            listener.accept().unwrap().0,
        )
    }

    #[test]
    fn acknowledged_bytes_reach_a_slow_receiver_before_the_senders_reset() {
        let links = Links::new(&[NodeId::numbered(1), NodeId::numbered(2)], 1);
        let ((mut sender, near), (far, mut receiver)) = (connection(), connection());
        let (message, mut received) = (vec![7; 300_000], Vec::new());
        std::thread::scope(|scope| {
            scope.spawn(move || {
                links.carry(|| Ok((0, 1)), &near, &far).unwrap_err();
                reset_on_close(&far);
            });
            sender.write_all(&message).unwrap();
            await_delivery(&sender);
            reset_on_close(&sender);
            drop(sender);
            // Simulate a slow receiver: read nothing for 200 ms, or until a reset arrives.
            is_ready(&receiver, PollFlags::POLLHUP, Duration::from_millis(200));
            receiver.read_to_end(&mut received).unwrap_err();
        });
        assert_eq!(received.len(), message.len());
    }

    #[test]
    fn one_way_cut_holds_one_direction_until_it_ends() {
        let nodes = [NodeId::numbered(1), NodeId::numbered(2)];
        let (links, mut cut) = (Links::new(&nodes, 1), LinkMatrix::good(&nodes));
        cut.worsen(&nodes[0], &nodes[1], &Link::CUT);
        links.lay(&cut);
        let ((first, near), (far, second)) = (connection(), connection());
        for mut node in [&first, &second] {
            node.write_all(b"hello").unwrap();
            node.shutdown(Shutdown::Write).unwrap();
        }
        let has_passed_early = std::thread::scope(|scope| {
            scope.spawn(|| links.carry(|| Ok((0, 1)), &near, &far).unwrap());
            links.carry(|| Ok((1, 0)), &far, &near).unwrap();
            let has_passed = is_ready(&second, PollFlags::POLLIN, Duration::from_millis(100));
            links.lay(&LinkMatrix::good(&nodes));
            has_passed
        });
        assert!(!has_passed_early);
        drop((near, far));
        assert_eq!(
            [first, second].map(|node| io::read_to_string(node).unwrap()),
            ["hello"; 2]
        );
    }
}
