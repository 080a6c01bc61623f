//! The kinds of cluster that `--cluster` names.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// A value of `--cluster`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClusterName {
    /// Local processes in Linux namespaces; needs no root and no other software.
    Lab,
    /// The containers of docker-compose.yml; needs Docker, and root for iptables.
    Docker,
    /// Plain processes behind TCP proxies; needs no namespaces, and has fewer faults
    Loopback,
    /// The containers of your own --compose-file; needs the same
    Compose,
    /// The existing pods of --namespace and --selector; needs kubectl
    Kubernetes,
}

/// Whether the nodes are local processes or containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterKind {
    Lab,
    Docker,
}
