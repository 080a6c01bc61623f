//! Shows an observer each packet between two nodes, at the moment when the switch delivers or drops it.

use std::fmt;
use std::net::SocketAddr;
use std::sync::OnceLock;
use std::time::Instant;

/// What the switch did with a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fate {
    /// It arrived, and no fault affected it.
    Delivered,
    /// It arrived late because of a fault.
    Delayed,
    /// A partition dropped it.
    Cut,
    /// A lossy link dropped it.
    Lost,
    /// One of its bits was flipped, so that its checksum is wrong. The observer sees the original.
    Corrupted,
    /// A fault or a trigger dropped it because it was a reply.
    Withheld,
    /// A queue was full.
    Overflowed,
}

/// A packet between two nodes, which are numbered from 0.
#[derive(Clone, Copy, Debug)]
pub struct TappedPacket<'a> {
    /// The sender.
    pub from: usize,
    /// The receiver.
    pub to: usize,
    /// What became of it.
    pub fate: Fate,
    /// When it was sent, if it waited in the switch.
    pub sent: Option<Instant>,
    /// The whole IPv4 packet.
    pub bytes: &'a [u8],
}

/// An observer. It runs on the switch's thread, so it must be quick.
pub type OnPacket = Box<dyn Fn(TappedPacket<'_>) + Send + Sync>;

/// The observer, and the address of each node's probe socket.
#[derive(Default)]
pub(super) struct Tap(OnceLock<(OnPacket, Vec<Option<SocketAddr>>)>);

impl fmt::Debug for Tap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("tap")
    }
}

impl Tap {
    /// Returns false if there already is an observer.
    pub(super) fn attach(&self, observer: OnPacket, probes: Vec<Option<SocketAddr>>) -> bool {
        self.0.set((observer, probes)).is_ok()
    }

    /// Passes a packet on, unless it is a client's or a probe.
    pub(super) fn show(&self, from: usize, to: usize, bytes: &[u8], fate: Fate, sent: Option<Instant>) {
        if let Some((observer, probes)) = self.0.get()
            && from.max(to) < probes.len()
            && !probes[from].is_some_and(|probe| is_udp_from(bytes, probe.port()))
        {
            observer(TappedPacket {
                from,
                to,
                fate,
                sent,
                bytes,
            });
        }
    }
}

fn is_udp_from(packet: &[u8], port: u16) -> bool {
    let header = usize::from(packet[0] & 0xf) * 4;
    i32::from(packet[9]) == nix::libc::IPPROTO_UDP
        && packet.get(header..header + 2) == Some(&port.to_be_bytes()[..])
}
