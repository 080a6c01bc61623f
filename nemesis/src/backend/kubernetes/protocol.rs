//! The requests that an agent serves. Each gets one `Result<Value, String>`.

use std::net::Ipv4Addr;

use serde::{Deserialize, Serialize};

use crate::backend::linux::netfilter::Addresses;
use crate::fault::link::LinkMatrix;
use crate::fault::node::NodeId;

/// The UDP port of link probes. Binding it also keeps a second nemesis out of the pod.
pub(super) const PROBE_PORT: u16 = 24742;
/// The response to [`Request::Hello`].
pub(super) const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), ", protocol 1");

/// The two agents of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Role {
    /// Has its own PID namespace, and so survives a kill of the store.
    Network,
    /// Shares the PID namespace of one instance of the store's container, and ends with it.
    Process,
}

impl Role {
    pub(super) const ALL: [Role; 2] = [Role::Network, Role::Process];

    pub(super) fn name(self) -> &'static str {
        match self {
            Role::Network => "network",
            Role::Process => "process",
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Request {
    Hello,
    /// Replaces the pod's rules.
    Rules(Rules),
    /// Sends the given number of probes to each address.
    Send {
        round: u32,
        targets: Vec<(Ipv4Addr, u32)>,
    },
    /// Returns the number of this round's probes that arrived, by sender.
    Received {
        round: u32,
    },
    /// Returns the number of packets that the rules have dropped, by sender.
    Dropped,
    /// Stops every process of this container instance. If `fatal`, they get SIGKILL instead of ever running again.
    Stop {
        instance: String,
        fatal: bool,
    },
    /// Releases the stopped processes.
    Release,
}

/// All rules of one pod.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Rules {
    pub(super) node: NodeId,
    pub(super) links: LinkMatrix,
    pub(super) addresses: Addresses,
    /// Whether the pod refuses clients and peers, because its store is to be down.
    pub(super) fenced: bool,
    /// The pod's machine, whose health checks pass the fence.
    pub(super) host: Option<Ipv4Addr>,
}
