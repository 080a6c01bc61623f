//! Chooses and reserves the addresses of the nodes and their proxies.

use std::io;
use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};

use rand::RngExt;

use crate::backend::Unsupported;
use crate::backend::lab::sockets::listener_at;
use crate::backend::listener::Entrance;

/// The address from which the proxies connect to the nodes. Other programs connect from 127.0.0.1.
pub(super) const PROXY_SOURCE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
/// How many random blocks of addresses are tried.
const TRIES: usize = 50;

/// Which address a node uses for another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Routing {
    /// The address at which the receiver itself listens. This bypasses the proxies, so link faults have no effect.
    Direct,
    /// An address of the receiver's proxy that only this sender uses, and that thus identifies the sender. Each node
    /// therefore has different addresses for its peers.
    PerSender,
    /// The receiver's public address, which is the same for all senders. The receiver's proxy identifies the sender by
    /// looking up which process owns the connecting socket.
    Advertised,
}

/// Where each node listens, and where the others reach it.
///
/// A cluster takes a random block of loopback addresses, and keeps the declared ports. If its nodes must all be on
/// 127.0.0.1, it takes a block of ports instead. Each node gets adjacent slots of the block, so that all nodes sort
/// their members alike: the first to listen on, and one for the proxy of each sender.
#[derive(Debug, Clone)]
pub struct Addresses {
    /// The declared ports of each node.
    pub(super) ports: Vec<Vec<u16>>,
    is_localhost: bool,
    /// Which addresses the nodes use for each other.
    pub routing: Routing,
    /// The first address or port of the block.
    block: usize,
}

/// The sockets that keep other programs from taking a cluster's [`Addresses`].
#[derive(Debug)]
pub struct Reservation {
    /// What is reserved.
    pub addresses: Addresses,
    /// For each port of each node, the entrance of each sender, or only the public one.
    pub(super) entrances: Vec<Vec<Entrance>>,
    /// These claim the nodes' own ports in a block of ports, and keep a node from listening on 0.0.0.0.
    pub(super) guards: Vec<TcpListener>,
}

impl Addresses {
    /// Reserves addresses for nodes with these ports.
    pub fn reserve(
        ports: Vec<Vec<u16>>,
        is_localhost: bool,
        routing: Routing,
    ) -> Result<Reservation, Unsupported> {
        require_socket_lookup()?;
        let mut random = rand::make_rng::<rand::rngs::ChaCha8Rng>();
        let mut addresses = Self {
            ports,
            is_localhost,
            routing,
            block: 0,
        };
        let mut attempt = || {
            addresses.block = match is_localhost {
                // These ports are below those that the kernel gives to outgoing connections.
                true => random.random_range(40..124) << 8,
                false => (127 << 24) + (random.random_range(16..4000) << 12) + 100,
            };
            addresses.bind()
        };
        let first = attempt();
        (1..TRIES).fold(first, |outcome, _| outcome.or_else(|_| attempt()))
    }

    fn bind(&self) -> Result<Reservation, Unsupported> {
        let (mut entrances, mut guards) = (Vec::new(), Vec::new());
        for (node, port) in self.all_ports() {
            let own = self.seen_by(node, node, port);
            let refused = |error: io::Error| {
                Unsupported::new(
                    format!("port {} is not available for the nodes ({error})", own.port()),
                    "stop the program that listens on it, or use the full lab, whose ports are private",
                )
            };
            if listener_at(own).is_some() {
                return Err(refused(io::ErrorKind::AddrInUse.into()));
            }
            if self.is_localhost {
                guards.push(TcpListener::bind((PROXY_SOURCE, own.port())).map_err(refused)?);
            }
            let senders =
                (0..self.ports.len()).filter(|sender| *sender == node || self.routing == Routing::PerSender);
            let bound = senders.map(|sender| Entrance::bind(self.slot(node, 1 + sender, port).into()));
            entrances.push(bound.collect::<io::Result<_>>().map_err(refused)?);
        }
        Ok(Reservation {
            addresses: self.clone(),
            entrances,
            guards,
        })
    }

    /// Each declared port, with the index of its node.
    pub(super) fn all_ports(&self) -> impl Iterator<Item = (usize, u16)> {
        let nodes = self.ports.iter().enumerate();
        nodes.flat_map(|(node, ports)| ports.iter().map(move |port| (node, *port)))
    }

    /// The proxy through which clients reach a declared port of `node`.
    pub fn public(&self, node: usize, port: u16) -> SocketAddrV4 {
        self.slot(node, 1 + node, port)
    }

    /// The address that the node `viewer` uses for a declared port of `node`. For its own port, that is where it listens.
    pub fn seen_by(&self, viewer: usize, node: usize, port: u16) -> SocketAddrV4 {
        match self.routing {
            Routing::PerSender if viewer != node => self.slot(node, 1 + viewer, port),
            Routing::Advertised if viewer != node => self.public(node, port),
            _ => self.slot(node, 0, port),
        }
    }

    /// All addresses that lead to a declared port of `node`.
    pub(super) fn slots(&self, node: usize, port: u16) -> impl Iterator<Item = SocketAddrV4> {
        (0..=self.ports.len()).map(move |slot| self.slot(node, slot, port))
    }

    fn slot(&self, node: usize, slot: usize, port: u16) -> SocketAddrV4 {
        let slots = self.ports.len() + 1;
        if !self.is_localhost {
            return SocketAddrV4::new(((self.block + node * slots + slot) as u32).into(), port);
        }
        let index = self.all_ports().position(|it| it == (node, port));
        let mapped = index.map_or(0, |index| self.block + index * slots + slot);
        SocketAddrV4::new(Ipv4Addr::LOCALHOST, mapped as u16)
    }
}

/// The proxies cannot work unless the kernel reports which socket listens at an address.
fn require_socket_lookup() -> Result<(), Unsupported> {
    let finds_listener = || {
        let listener = TcpListener::bind((PROXY_SOURCE, 0)).ok()?;
        listener_at(SocketAddrV4::new(
            PROXY_SOURCE,
            listener.local_addr().ok()?.port(),
        ))
    };
    finds_listener().map(drop).ok_or_else(|| {
        Unsupported::new(
            "this kernel does not report who listens on a loopback port",
            "run: sudo modprobe tcp_diag",
        )
    })
}
