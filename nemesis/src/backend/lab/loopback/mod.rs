//! The lab's network on a machine without namespaces: nodes listen on loopback, behind TCP proxies.
//!
//! Each port of a node has a proxy with one entrance for clients, and one for each other node. The entrance tells the
//! proxy which link a connection belongs to. Systems such as etcd replicate one address for each member, so all nodes
//! share an entrance there, and the proxy looks up the process that connects.

mod addresses;
mod bypass;
mod links;
mod owners;
mod port;

use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

pub use addresses::{Addresses, Reservation, Routing};

use super::machine::Machine;
use super::{Lab, LabError, LabHandle, Network, NodeSpec, check_nodes, system};
use crate::backend::{Unsupported, listener};
use crate::fault::Ability;
use crate::fault::link::{Link, LinkMatrix};
use crate::fault::node::NodeId;
use crate::fault::probe::Probe;
use links::Links;
use port::PortProxy;

/// The running proxies.
#[derive(Debug)]
pub(super) struct Loopback {
    shared: Arc<Shared>,
    detector: Mutex<bypass::Detector>,
    proxies: Vec<Arc<PortProxy>>,
    _guards: Vec<TcpListener>,
}

#[derive(Debug)]
struct Shared {
    addresses: Addresses,
    machines: Vec<Arc<Machine>>,
    links: Links,
    owners: owners::Owners,
    /// Whether any node has connected to another through a proxy.
    is_used: AtomicBool,
}

impl Shared {
    fn processes(&self) -> Vec<owners::Process> {
        let nodes = self.machines.iter().enumerate();
        let of_node = |(node, machine): (_, &Arc<Machine>)| {
            machine.processes().into_iter().map(move |pid| (pid, Some(node)))
        };
        nodes.flat_map(of_node).collect()
    }

    /// Whether there are several nodes, and none has connected to another through a proxy yet.
    fn is_unused(&self) -> bool {
        self.machines.len() > 1 && !self.is_used.load(Ordering::Relaxed)
    }
}

impl Loopback {
    pub(super) fn links(&self) -> &Links {
        &self.shared.links
    }

    pub(super) fn lay(&self, links: &LinkMatrix) {
        if links.is_good() && !self.shared.links.are_good() {
            // A node may use another route only while its link is cut. The detector remembers what it finds.
            self.bypass();
        }
        self.shared.links.lay(links);
        if links.is_good() {
            self.detector.lock().searched = None;
        }
    }

    /// Returns, for each of a node's proxies, the inode of the listening socket that it last accepted as the node's
    /// own. The inode is 0 if there has been none.
    pub(super) fn listeners(&self, node: &NodeId) -> impl Iterator<Item = u64> {
        let own = (self.proxies.iter()).filter(|it| self.shared.machines[it.node].spec.id == *node);
        own.map(|it| it.verified.load(Ordering::Relaxed))
    }

    /// A failed probe, if link faults do not apply to all traffic between the nodes.
    pub(super) fn bypass(&self) -> Option<Probe> {
        self.detector.lock().check(&self.shared)
    }
}

/// Like [`Lab::start`], for nodes whose commands use the addresses of `reservation`.
pub fn start_on_loopback(
    handle: LabHandle,
    reservation: Reservation,
    seed: u64,
    specs: Vec<NodeSpec>,
) -> Result<Lab, LabError> {
    let nodes = Vec::from_iter(specs.iter().map(|spec| spec.id.clone()));
    check_nodes(&nodes)?;
    let machines = specs.into_iter().map(|spec| Machine::new(spec, None, None, None));
    let shared = Arc::new(Shared {
        addresses: reservation.addresses,
        machines: machines.collect(),
        links: Links::new(&nodes, seed),
        owners: owners::Owners::default(),
        is_used: AtomicBool::new(false),
    });
    let mut proxies = Vec::new();
    for ((node, port), entrances) in shared.addresses.all_ports().zip(reservation.entrances) {
        let proxy = Arc::new(PortProxy {
            shared: Arc::clone(&shared),
            node,
            address: shared.addresses.seen_by(node, node, port),
            verified: AtomicU64::new(0),
            foreign: AtomicU64::new(0),
        });
        listener::start(entrances, &proxy).map_err(system("starting a proxy".into()))?;
        proxies.push(proxy);
    }
    let network = Network::Loopback(Box::new(Loopback {
        shared: Arc::clone(&shared),
        detector: Mutex::new(bypass::Detector::new()),
        proxies,
        _guards: reservation.guards,
    }));
    Lab::launch(handle, shared.machines.clone(), network, |node| {
        *shared.addresses.public(node, 0).ip()
    })
}

/// Whether plain processes and proxies can inject a fault that needs `ability`, and that makes links behave as `link`.
pub fn works_on_loopback(ability: Ability, link: Option<&Link>) -> bool {
    match ability {
        Ability::Partition | Ability::Kill | Ability::Pause | Ability::Damage | Ability::Membership => true,
        Ability::Links => link.is_none_or(|link| {
            Link {
                delay: None,
                stall: None,
                ..*link
            }
            .is_good()
        }),
        Ability::Clock | Ability::Loss | Ability::Bandwidth | Ability::PowerFailure | Ability::Disk => false,
    }
}

/// The error for a fault that does not work on loopback.
pub(super) fn needs_full_lab() -> Unsupported {
    Unsupported::new(
        "the nodes are plain processes behind TCP proxies",
        "start the cluster in the full lab; `nemesis doctor` says what that needs",
    )
}
