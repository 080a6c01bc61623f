//! Detects nodes that reach each other without the proxies, so that link faults do not apply to them.

use std::collections::{HashMap, HashSet};
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::Shared;
use super::addresses::PROXY_SOURCE;
use crate::backend::lab::sockets::{self, Socket};
use crate::fault::probe::Probe;

/// The shortest time between two searches while the links stay faulty. A storm changes them far more often.
const INTERVAL: Duration = Duration::from_secs(1);
const FIX: &str = "list all `ports` in [node], and let nodes learn only {advertise} (see docs/clusters.md)";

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

    /// A failed probe, if a node has been seen to bypass the proxies, or none has used them.
    pub(super) fn check(&mut self, shared: &Shared) -> Option<Probe> {
        let failed = |node: usize, seen: &str| {
            Probe::trial(&shared.machines[node].spec.id, format!("{seen}: {FIX}"), false)
        };
        if self.found.is_none() && self.searched.is_none_or(|at| at.elapsed() >= INTERVAL) {
            self.found = self.search(shared).map(|(node, address)| {
                failed(
                    node,
                    &format!(
                        "a connection to {address} bypasses the proxies, unless the node itself made it"
                    ),
                )
            });
            self.searched = (!shared.links.laid().is_good()).then(Instant::now);
        }
        let is_unused = shared.machines.len() > 1 && !shared.is_used.load(Ordering::Relaxed);
        let unused = is_unused.then(|| failed(0, "no node has connected to another through the TCP proxies"));
        self.found.clone().or(unused)
    }

    /// Returns a node and an address of it that another node has used, although it was given a different one.
    fn search(&mut self, shared: &Shared) -> Option<(usize, SocketAddr)> {
        let (addresses, table) = (&shared.addresses, sockets::all());
        let mut owners = HashMap::new();
        for (node, machine) in shared.machines.iter().enumerate() {
            owners.extend(machine.sockets().into_iter().map(|inode| (inode, node)));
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
