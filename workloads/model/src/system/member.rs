//! A node of a running cluster.

use std::net::SocketAddr;
use std::path::PathBuf;

use nemesis::NodeId;

/// One node of a running cluster.
#[derive(Debug, Clone)]
pub struct Member {
    /// Its name: `n1`.
    pub id: NodeId,
    /// The address at which the other nodes reach it.
    pub address: String,
    /// The address that the runner connects to.
    pub client: SocketAddr,
    /// The address for other programs on this machine.
    pub host: Option<SocketAddr>,
    /// Its log file, if it has one.
    pub log: Option<PathBuf>,
}
