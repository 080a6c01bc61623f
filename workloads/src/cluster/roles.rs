//! What roles and `after_start` add to waiting for a cluster.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use nemesis::NodeId;
use parking_lot::Mutex;
use tokio::net::TcpStream;

use super::shell::Script;
use super::{Cluster, READY_EVERY};
use crate::system::Member;

/// Time between two attempts of an `after_start` command.
const RETRY: Duration = Duration::from_millis(250);

/// The roles of a running cluster. The default value describes a cluster without roles.
#[derive(Debug, Default)]
pub(super) struct Roles {
    /// How many members, at the end of the list, have no clients.
    pub(super) internal: usize,
    /// The ports that must accept connections, with their nodes.
    pub(super) listeners: Vec<(NodeId, SocketAddr)>,
    /// The `after_start` commands that have not run yet.
    pub(super) after_start: Mutex<Vec<(NodeId, Script)>>,
}

impl Cluster {
    /// The members that serve clients.
    pub(crate) fn serving(&self) -> &[Member] {
        &self.members[..self.members.len() - self.roles.internal]
    }

    /// Runs the `after_start` commands, on the first call only, and waits until the roles' ports accept connections.
    pub(super) async fn await_roles(&self, within: Duration) -> Result<()> {
        let scripts = std::mem::take(&mut *self.roles.after_start.lock());
        for (node, script) in scripts {
            let deadline = Instant::now() + within;
            while let Err(why) = script.run(within).await {
                self.require_alive(&self.members)?;
                if Instant::now() > deadline {
                    bail!("`after_start` of node {node} did not succeed within {within:?}: {why}");
                }
                tokio::time::sleep(RETRY).await;
            }
        }
        let deadline = Instant::now() + within;
        for (node, address) in &self.roles.listeners {
            let connect = || tokio::time::timeout(RETRY, TcpStream::connect(address));
            while !matches!(connect().await, Ok(Ok(_))) {
                self.require_alive(&self.members)?;
                if Instant::now() > deadline {
                    let log = self.log_tail(node);
                    bail!(
                        "node {node} was not ready within {within:?} (nothing listens on {address}, the `port` of one \
                         of its roles); its last log lines:{log}"
                    );
                }
                tokio::time::sleep(READY_EVERY).await;
            }
        }
        self.require_internal_alive()
    }

    /// Fails if a node without clients has exited: the others may never become ready without it.
    pub(super) fn require_internal_alive(&self) -> Result<()> {
        self.require_alive(&self.members[self.serving().len()..])
    }

    fn require_alive(&self, members: &[Member]) -> Result<()> {
        for Member { id, .. } in members {
            if self.deployment.is_dead(id)? {
                let log = self.log_tail(id);
                bail!("node {id} exited before it was ready; its last log lines:{log}");
            }
        }
        Ok(())
    }
}
