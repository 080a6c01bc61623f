//! Detects nodes that reach each other without the proxies, so that link faults do not apply to them.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use super::Shared;
use super::addresses::PROXY_SOURCE;
use crate::backend::lab::sockets::{self, NodeSockets, Socket};
use crate::fault::probe::Probe;

/// The shortest time between two searches while the links stay faulty. A storm changes them far more often.
const INTERVAL: Duration = Duration::from_secs(1);
const FIX: &str = "list all `ports` in [node], and let nodes learn only {advertise} (see docs/clusters.md)";
const NOT_TCP: &str = "the proxies carry only TCP: use the full lab, or make the nodes use TCP";
/// The kernel gives lower ports only to sockets that ask for them.
const FIRST_EPHEMERAL_PORT: u16 = 32768;
const HIDDEN: &str = "a node forbids reading its /proc/PID/fd, so Ordeal cannot tell whether link faults apply to its \
                      connections: use the full lab, or run Ordeal as root with CAP_SYS_PTRACE";

#[derive(Debug, Default)]
pub(super) struct Detector {
    /// The time of the last search since the links were healthy.
    pub(super) searched: Option<Instant>,
    found: Option<Probe>,
    /// The addresses at which a node has connected to itself, as etcd does.
    self_connected: HashSet<SocketAddr>,
    /// The connections that were closed before the cluster started.
    earlier: HashSet<(SocketAddr, SocketAddr)>,
}

impl Detector {
    pub(super) fn new() -> Self {
        Self {
            earlier: sockets::all().iter().map(|it| (it.local, it.remote)).collect(),
            ..Self::default()
        }
    }

    /// Returns a failed probe if link faults may miss traffic between the nodes: a node has been seen to bypass the
    /// proxies, no node has used them, or a node forbids reading which sockets it has open.
    pub(super) fn check(&mut self, shared: &Shared) -> Option<Probe> {
        let failed = |node: usize, seen: &str| Probe::trial(&shared.machines[node].spec.id, seen, false);
        if self.found.is_none() && self.searched.is_none_or(|at| at.elapsed() >= INTERVAL) {
            let table = sockets::all();
            let open = Vec::from_iter(shared.machines.iter().map(|it| sockets::of_node(it)));
            let is_hidden = |&(node, port): &(usize, u16)| {
                let listener = sockets::listener_at(shared.addresses.seen_by(node, node, port));
                open[node].is_partial && listener.is_some_and(|it| !open[node].inodes.contains(&it))
            };
            if let Some((node, _)) = shared.addresses.all_ports().find(is_hidden) {
                return (shared.machines.len() > 1).then(|| failed(node, HIDDEN));
            }
            let over_tcp = self.search(shared, &table, &open).map(|(node, to)| {
                let seen = format!("a connection to {to} bypasses the proxies: {FIX}");
                (
                    node,
                    format!("{seen}. If the node connects to itself there, use the full lab"),
                )
            });
            let found = over_tcp
                .or_else(|| over_udp(&open))
                .or_else(|| over_unix(&table, &open));
            self.found = found.map(|(node, seen)| failed(node, &seen));
            self.searched = (!shared.links.are_good()).then(Instant::now);
        }
        let unused = format!("no node has connected to another through the TCP proxies: {FIX}");
        (self.found.clone()).or_else(|| shared.is_unused().then(|| failed(0, &unused)))
    }

    /// Returns a node and an address of it that another node has used, although it was given a different one.
    fn search(
        &mut self,
        shared: &Shared,
        table: &[Socket],
        open: &[NodeSockets],
    ) -> Option<(usize, SocketAddr)> {
        let (addresses, mut owners) = (&shared.addresses, HashMap::new());
        for (node, sockets) in open.iter().enumerate() {
            owners.extend(sockets.inodes.iter().map(|inode| (*inode, node)));
        }
        let owner = |socket: &Socket| owners.get(&socket.inode).copied();
        let listeners = table.iter().filter(|it| it.is_listening);
        let listeners: HashMap<_, _> = listeners.filter_map(|it| Some((it.local, owner(it)?))).collect();

        for (socket, sender) in table.iter().filter_map(|it| Some((it, owner(it)?))) {
            let is_foreign_proxy = |&(node, port): &(usize, u16)| {
                let given = addresses.seen_by(sender, node, port);
                addresses
                    .slots(node, port)
                    .any(|it| it != given && socket.remote == it.into())
            };
            let node = listeners.get(&socket.remote).copied();
            match node.or_else(|| Some(addresses.all_ports().find(is_foreign_proxy)?.0)) {
                Some(node) if node != sender => return Some((node, socket.remote)),
                Some(_) => drop(self.self_connected.insert(socket.remote)),
                None => {}
            }
        }

        // A short connection is rarely seen while it is open, but the kernel lists it for another minute, without its
        // owner. It counts unless the node is known to connect to itself there.
        let connections = table
            .iter()
            .filter(|it| !it.is_listening && !self.earlier.contains(&(it.local, it.remote)));
        connections
            .flat_map(|it| [(it.local, it.remote), (it.remote, it.local)])
            .filter(|(to, from)| from.ip() != PROXY_SOURCE && !self.self_connected.contains(to))
            .find_map(|(to, _)| Some((*listeners.get(&to)?, to)))
    }
}

/// Describes a node that listens for datagrams, if another node can send them.
fn over_udp(open: &[NodeSockets]) -> Option<(usize, String)> {
    let table = sockets::udp();
    let owned = Vec::from_iter(
        table
            .iter()
            .filter_map(|it| Some((owner_of(open, it.inode)?, it))),
    );
    let is_listening = |it: &Socket| {
        it.remote.port() == 0 && (!it.local.ip().is_unspecified() || it.local.port() < FIRST_EPHEMERAL_PORT)
    };
    let has_sender = |node: usize| owned.iter().any(|(other, _)| *other != node);
    let (node, socket) = owned
        .iter()
        .find(|(node, it)| is_listening(it) && has_sender(*node))?;
    Some((
        *node,
        format!("it listens for UDP at {}, but {NOT_TCP}", socket.local),
    ))
}

/// Describes a node that is connected to another through a Unix socket.
fn over_unix(tcp: &[Socket], open: &[NodeSockets]) -> Option<(usize, String)> {
    let tcp: HashSet<u64> = tcp.iter().map(|it| it.inode).collect();
    let is_connected = |node: usize| {
        let others = open[node].inodes.iter().filter(|it| !tcp.contains(it));
        let mut peers = others.filter_map(|it| owner_of(open, sockets::unix_peer(*it)?));
        peers.any(|peer| peer != node)
    };
    let node = (0..open.len()).find(|node| is_connected(*node))?;
    Some((
        node,
        format!("it has a Unix socket to another node, but {NOT_TCP}"),
    ))
}

fn owner_of(open: &[NodeSockets], inode: u64) -> Option<usize> {
    open.iter().position(|it| it.inodes.contains(&inode))
}
