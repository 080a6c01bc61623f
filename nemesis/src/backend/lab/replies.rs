//! The replies between nodes. The switch loses one by replacing it with a TCP reset, and shows them to traps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::exchanges::{ExchangeTrap, Segment};
use super::tcp::{self, ACK, SYN, split_tcp};

/// The shortest time between two lost replies of one node.
const INTERVAL: Duration = Duration::from_millis(100);
const SYN_ACK: u8 = SYN | ACK;

/// The state that the injector shares with the switch. Nodes are numbered from 0.
#[derive(Debug, Default)]
pub struct Replies {
    is_active: AtomicBool,
    has_traps: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The nodes and ports that have accepted a connection.
    servers: BTreeSet<(usize, [u8; 2])>,
    /// The targets of the fault, each with the earliest time at which its next reply is lost.
    due: BTreeMap<usize, Instant>,
    lost: BTreeMap<usize, u64>,
    traps: Vec<Weak<ExchangeTrap>>,
}

impl Replies {
    /// Starts or stops losing the replies of a node.
    pub(crate) fn set(&self, node: usize, loses: bool) {
        let due = &mut self.state.lock().due;
        if loses {
            due.entry(node).or_insert_with(Instant::now);
        } else {
            due.remove(&node);
        }
        self.is_active.store(!due.is_empty(), Ordering::Relaxed);
    }

    /// How many replies of a node were lost.
    pub(crate) fn lost(&self, node: usize) -> u64 {
        self.state.lock().lost.get(&node).copied().unwrap_or(0)
    }

    /// Sets a trap until the result is dropped.
    pub fn set_trap(&self, trap: ExchangeTrap) -> Arc<ExchangeTrap> {
        let (trap, mut state) = (Arc::new(trap), self.state.lock());
        state.traps.push(Arc::downgrade(&trap));
        self.has_traps.store(true, Ordering::Relaxed);
        trap
    }

    /// Shows an IPv4 packet to the traps, and returns whether one of them withholds it.
    pub(super) fn withholds(&self, from: usize, to: usize, packet: &[u8]) -> bool {
        let watched = self.has_traps.load(Ordering::Relaxed).then_some(packet);
        let Some((header, data @ [_, ..])) = watched.and_then(split_tcp) else {
            return false;
        };
        let (source, destination) = ([header[0], header[1]], [header[2], header[3]]);
        let mut state = self.state.lock();
        let is_reply = state.servers.contains(&(from, source));
        let (client, server, client_port) = if is_reply {
            (to, from, destination)
        } else {
            (from, to, source)
        };
        let reply_to = is_reply.then_some([header[8], header[9], header[10], header[11]]);
        let segment = Segment {
            client,
            server,
            client_port,
            reply_to,
            data,
        };
        state.traps.retain(|trap| trap.strong_count() > 0);
        self.has_traps.store(!state.traps.is_empty(), Ordering::Relaxed);
        let traps = state.traps.iter().filter_map(Weak::upgrade);
        // Every trap must count the segment.
        traps.filter(|trap| trap.withholds(segment)).count() > 0
    }

    /// Examines an IPv4 packet that the node `from` sends to another node. Returns the reset that replaces it, if any.
    /// Only the receiver gets that reset. Its kernel then resets the sender, in response to the sender's next segment.
    pub(super) fn intercept(&self, from: usize, packet: &[u8]) -> Option<Vec<u8>> {
        let (segment, data) = split_tcp(packet)?;
        let server = (from, [segment[0], segment[1]]);
        if segment[13] & SYN_ACK == SYN_ACK {
            self.state.lock().servers.insert(server);
        }
        if !self.is_active.load(Ordering::Relaxed) || data.is_empty() {
            return None;
        }
        let (state, now) = (&mut *self.state.lock(), Instant::now());
        let due = state.due.get_mut(&from)?;
        (*due <= now && state.servers.contains(&server)).then_some(())?;
        *due = now + INTERVAL;
        *state.lost.entry(from).or_default() += 1;
        Some(tcp::Segment::parse(packet)?.reset().packet())
    }
}

#[cfg(test)]
mod tests {
    use super::tcp::{HEADER, RST, TCP, checksum};
    use super::*;

    fn packet(port: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let ip = [0x45, 0, 0, 0, 0, 0, 0, 0, 64, TCP, 0, 0, 10, 0, 0, 1, 10, 0, 0, 2];
        let tcp = [
            0, port, 9, 9, 1, 2, 3, 4, 0, 0, 0, 0, 0x50, flags, 0, 0, 0, 0, 0, 0,
        ];
        [&ip[..], &tcp, payload].concat()
    }

    #[test]
    fn trap_withholds_only_replies_until_it_is_dropped() {
        let (replies, reply) = (Replies::default(), packet(80, 0x18, b"ok"));
        replies.intercept(0, &packet(80, SYN_ACK, b""));
        let trap = replies.set_trap(ExchangeTrap::new(1, vec![0], 1, Box::new(|_, _| true)));
        assert!(!replies.withholds(0, 1, &packet(81, 0x18, b"get")), "a request");
        assert!(!replies.withholds(0, 1, &packet(80, 0x10, b"")), "no data");
        assert!(replies.withholds(0, 1, &reply));
        drop(trap);
        assert!(!replies.withholds(0, 1, &reply));
    }

    #[test]
    fn only_data_from_a_listening_port_of_the_target_is_lost() {
        let (replies, reply) = (Replies::default(), packet(80, 0x18, b"ok"));
        for node in [0, 1] {
            assert_eq!(replies.intercept(node, &packet(80, SYN_ACK, b"")), None);
        }
        assert_eq!(replies.intercept(0, &reply), None, "no fault is active");
        replies.set(0, true);
        assert_eq!(replies.intercept(1, &reply), None, "another node");
        assert_eq!(replies.intercept(0, &packet(81, 0x18, b"get")), None, "a request");
        assert_eq!(replies.intercept(0, &packet(80, 0x10, b"")), None, "no data");
        let reset = replies.intercept(0, &reply).unwrap();
        assert_eq!((&reset[12..28], reset[33]), (&reply[12..28], RST));
        assert_eq!(checksum(&reset[..HEADER]), [0, 0]);
        assert_eq!((replies.lost(0), replies.lost(1)), (1, 0));
    }
}
