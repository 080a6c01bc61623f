//! Faults between a node and its callers. They live in this process, in proxies and in the lab's switch, so a crash of
//! it leaves nothing to undo.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Nemesis, NemesisError};
use crate::backend::lab::replies::Replies;
use crate::backend::proxy::Proxy;
use crate::backend::{BackendError, Unsupported};
use crate::fault::node::NodeId;
use crate::fault::probe::Probe;
use crate::fault::target::Target;
use crate::fault::{ClientFault, FaultKind};

/// How long a new fault waits for a request to affect.
const FIRST_REQUEST: Duration = Duration::from_secs(3);

pub(super) type Pauser = Box<dyn Fn(&[SocketAddr]) -> usize + Send>;

impl Nemesis {
    /// Lets `nemesis` lose replies between the nodes of a lab, through its switch's filter.
    pub fn lose_replies_with(&mut self, replies: Option<Arc<Replies>>) {
        self.replies = replies;
    }

    /// Enables [`ClientFault::Pause`]. `pause` gets the addresses of the proxies whose clients must be paused. It resumes
    /// all other clients, and returns how many processes are paused.
    pub fn pause_clients_with(&mut self, pause: impl Fn(&[SocketAddr]) -> usize + Send + 'static) {
        self.pause_clients = Some(Box::new(pause));
    }

    /// Starts a proxy for the clients of `node`, which listens at `address`. Returns the address to which clients must
    /// connect for [`FaultKind::Clients`] to reach them.
    ///
    /// # Errors
    /// If no port can be opened.
    pub fn proxy_clients(&mut self, node: &NodeId, address: SocketAddr) -> Result<SocketAddr, NemesisError> {
        let proxy =
            Proxy::start(address).map_err(BackendError::system(format!("starting a proxy for {node}")))?;
        let address = proxy.address();
        self.proxies.insert(node.clone(), proxy);
        Ok(address)
    }

    pub(super) fn can_reach_clients(&self, fault: ClientFault) -> Result<(), Unsupported> {
        if fault == ClientFault::LostReplyToNode {
            return self.replies.as_ref().map(drop).ok_or_else(|| {
                Unsupported::new(
                    "its nodes are not connected by the lab's switch",
                    "run the cluster in the lab, without --net iptables",
                )
            });
        }
        if fault == ClientFault::Pause && self.pause_clients.is_none() && !self.proxies.is_empty() {
            return Err(Unsupported::new(
                "only a client program can be paused",
                "use `driver = \"program\"` in the system file",
            ));
        }
        if !self.proxies.is_empty() {
            return Ok(());
        }
        Err(Unsupported::new(
            "the clients of this cluster do not connect through the nemesis",
            "name the fault in --nemesis or --plan of `workloads run`",
        ))
    }

    /// Gives each proxy the newest active fault that targets its node, and tells the switch whose replies to lose.
    /// Returns how many clients are paused.
    pub(super) fn enforce_clients(&self) -> usize {
        let mut paused = Vec::new();
        for (place, node) in self.backend.nodes().iter().enumerate() {
            let faults = self.desired().filter_map(|active| match &active.kind {
                FaultKind::Clients {
                    target: Target::Named(nodes),
                    clients,
                } if nodes.contains(node) => Some(*clients),
                _ => None,
            });
            let faults = Vec::from_iter(faults);
            if let Some(proxy) = self.proxies.get(node) {
                let is_of_requests =
                    |it: &&ClientFault| !matches!(it, ClientFault::Pause | ClientFault::LostReplyToNode);
                proxy.set(faults.iter().rfind(is_of_requests).copied());
                paused.extend(faults.contains(&ClientFault::Pause).then(|| proxy.address()));
            }
            if let Some(replies) = &self.replies {
                replies.set(place, faults.contains(&ClientFault::LostReplyToNode));
            }
        }
        self.pause_clients.as_ref().map_or(0, |pause| pause(&paused))
    }

    /// Enforces a new fault, and waits until it has affected a request to one of `nodes`.
    pub(super) fn await_affected_request(&self, nodes: &[NodeId], fault: ClientFault) -> Probe {
        if fault == ClientFault::Pause {
            return match self.enforce_clients() {
                0 => Probe::trial(
                    &nodes[0],
                    "no client was paused; use --concurrency 2 or more",
                    false,
                ),
                count => Probe::trial(&nodes[0], format!("client programs stopped: {count}"), true),
            };
        }
        let count = |node: &NodeId| match fault {
            ClientFault::LostReplyToNode => Some(
                self.replies
                    .as_ref()?
                    .lost(self.nodes().iter().position(|it| it == node)?),
            ),
            _ => self.proxies.get(node).map(Proxy::affected),
        };
        let counts = || nodes.iter().map(count);
        let before: Vec<_> = counts().collect();
        self.enforce_clients();
        let deadline = Instant::now() + FIRST_REQUEST;
        loop {
            if let Some(place) = counts().zip(&before).position(|(now, before)| now != *before) {
                return Probe::trial(&nodes[place], "a request was affected", true);
            }
            if !self.may_wait(deadline) {
                let seen = match fault {
                    ClientFault::LostReplyToNode => "it sent no TCP reply to another node",
                    _ => "no request came; a client program must connect to {address} or {addresses}",
                };
                return Probe::trial(&nodes[0], seen, false);
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }
}
