//! Which kind of cluster a run uses, and its provisioner.

use anyhow::Result;
use nemesis::backend::kubernetes::DELETE_POD;
use nemesis::{FaultKind, FaultSpec, NodeId};
use ordeal_model::{Dependency, System};

use super::binary::client_program;
use super::compose::{ComposeProvisioner, Project};
use super::external::External;
use super::kubernetes::Kubernetes;
use super::lab::LabProvisioner;
use super::network::{LabNetwork, needs_namespaces};
use super::provisioner::Provisioner;

/// Where the nodes of a run come from.
pub enum ClusterSpec {
    /// Local processes, started as `[node]` says.
    Lab(LabNetwork),
    /// The containers of our own `docker-compose.yml`.
    BuiltInCompose,
    /// The containers of the user's compose file.
    Compose(Project),
    /// A cluster that is already running.
    External(Box<External>),
    /// Existing pods.
    Kubernetes(Box<Kubernetes>),
}

impl ClusterSpec {
    /// The nodes, if the user's own cluster determines them.
    pub fn nodes(&self) -> Option<Vec<NodeId>> {
        match self {
            Self::Lab(_) | Self::BuiltInCompose => None,
            Self::Compose(project) => Some(project.nodes().to_vec()),
            Self::External(external) => Some(external.nodes()),
            Self::Kubernetes(pods) => Some(pods.nodes()),
        }
    }

    /// What the nodes depend on, in a cluster of `nodes` nodes.
    pub fn dependencies(&self, system: &System, nodes: usize) -> Vec<Dependency> {
        match self {
            Self::Lab(_) => system.deployment.dependencies(nodes),
            Self::Compose(project) => project.dependencies(),
            Self::BuiltInCompose | Self::External(_) | Self::Kubernetes(_) => Vec::new(),
        }
    }

    /// Why a fault is impossible, as far as that is known before the cluster starts.
    pub fn cannot(&self, fault: &FaultSpec) -> Option<String> {
        let is_of_clients = matches!(fault.kind, FaultKind::Clients { .. });
        let stops = matches!(
            fault.kind,
            FaultKind::Stop { .. } | FaultKind::Upgrade { .. } | FaultKind::Downgrade { .. }
        );
        let stalls = matches!(fault.kind, FaultKind::Links { link, .. } if link.stall.is_some());
        match self {
            _ if stalls && !self.can_hold_connections() => Some("it needs the lab's switch".to_owned()),
            Self::Lab(LabNetwork::Loopback) if needs_namespaces(fault) => {
                Some("it needs the full lab".to_owned())
            }
            Self::Kubernetes(_) if is_of_clients => Some("the clients of pods have no proxy".to_owned()),
            _ if is_of_clients => None,
            _ if stops && !matches!(self, Self::Lab(_)) => Some("it needs the lab".to_owned()),
            Self::Kubernetes(pods) => pods.cannot(fault),
            _ if fault.kind.action() == Some(DELETE_POD) => Some("it needs --cluster kubernetes".to_owned()),
            Self::External(external) => external.cannot(fault),
            _ => None,
        }
    }

    /// Whether a member can return as the system file describes. Only the lab can start a node with other params.
    pub fn can_rejoin(&self, system: &System) -> bool {
        let rejoin = system.node.rejoin.as_ref();
        matches!(self, Self::Lab(_)) || rejoin.is_none_or(|it| it.params.is_empty())
    }

    /// Whether the nodes are local processes without namespaces.
    pub fn is_on_loopback(&self) -> bool {
        matches!(self, Self::Lab(LabNetwork::Loopback))
    }

    /// Whether the traffic between the nodes passes through the lab's switch or its proxies.
    pub fn can_hold_connections(&self) -> bool {
        self.is_on_loopback() || matches!(self, Self::Lab(network) if network.has_switch())
    }

    /// Whether the user has given no way to inject any fault.
    pub fn is_faultless(&self) -> bool {
        matches!(self, Self::External(external) if external.is_faultless())
    }

    /// Finds or builds what the nodes run.
    pub fn provisioner(self, system: &System, bug: Option<&str>) -> Result<Box<dyn Provisioner>> {
        // Report a missing client program before anything starts. The launcher of a Kubernetes run skips this check,
        // because the program has to be in the runner's image, not on this machine.
        let is_remote = matches!(&self, Self::Kubernetes(pods) if pods.selection().is_some());
        if let Some(client) = system.client.as_ref().filter(|_| !is_remote) {
            client_program(system, client)?;
        }
        Ok(match self {
            Self::Lab(net) => Box::new(LabProvisioner::new(system, bug, net)?),
            Self::BuiltInCompose => Box::new(ComposeProvisioner::built_in()?),
            Self::Compose(project) => Box::new(ComposeProvisioner::new(project)?),
            Self::External(external) => external,
            Self::Kubernetes(pods) => pods,
        })
    }
}
