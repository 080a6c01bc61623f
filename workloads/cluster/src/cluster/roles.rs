//! What roles and `after_start` add to waiting for a cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use nemesis::backend::lab::startup_clock;
use nemesis::os::node_log::RESTART_LINE;
use nemesis::{NodeId, RestartPolicy};
use ordeal_model::Member;
use parking_lot::Mutex;
use regex_lite::Regex;
use tokio::net::TcpStream;

use super::shell::Script;
use super::{Cluster, READY_EVERY};

/// Time between two attempts of a shell command.
const RETRY: Duration = Duration::from_millis(250);
/// How long a probe's shell command may take.
const PROBE_LIMIT: Duration = Duration::from_secs(10);
/// A supervised node that stays dead for this long will not be started again.
const SUPERVISED_OUTAGE: Duration = Duration::from_secs(3);

/// The roles of a running cluster. The default value describes a cluster without roles.
#[derive(Debug, Default)]
pub(super) struct Roles {
    /// How many members, at the end of the list, have no clients.
    pub(super) internal: usize,
    /// What must hold before each node is ready.
    pub(super) probes: Vec<(NodeId, Probe)>,
    pub(super) liveness: Vec<LivenessProbe>,
    pub(super) supervised: BTreeMap<NodeId, RestartPolicy>,
    /// The `after_start` commands that have not run yet.
    pub(super) after_start: Mutex<Vec<(NodeId, Script)>>,
    /// The nodes that have not been started yet, because each must wait until the node before it is ready.
    pub(super) deferred: Mutex<Vec<NodeId>>,
    /// Whether startup may send a `set` to test whether the cluster has a leader. This is allowed only if the write
    /// needs no `[setup]`, and no workload can see the extra key that it creates.
    pub(super) allows_extra_key: bool,
    /// Where the system file tells each node to listen.
    pub(super) sockets: BTreeMap<NodeId, Vec<SocketAddr>>,
    /// How the nodes reach each other, if they share the machine's network.
    pub(super) loopback: Option<nemesis::backend::lab::Routing>,
}

/// A condition for a node to be ready.
#[derive(Debug)]
pub(super) enum Probe {
    /// The port accepts connections.
    Port(SocketAddr),
    /// A line that the current process has written to this log matches.
    Log(PathBuf, Regex),
    /// The command succeeds.
    Shell(Script),
}

impl Probe {
    /// Why the condition does not hold, if it does not.
    async fn failure(&self) -> Option<String> {
        match self {
            Self::Port(address) => {
                let connected = tokio::time::timeout(RETRY, TcpStream::connect(address)).await;
                (!matches!(connected, Ok(Ok(_))))
                    .then(|| format!("nothing listens on {address}, the `port` of one of its roles"))
            }
            Self::Log(path, pattern) => {
                let log = std::fs::read(path).unwrap_or_default();
                let log = String::from_utf8_lossy(&log);
                let mut lines = log.rsplit(RESTART_LINE).take(1).flat_map(str::lines);
                (!lines.any(|line| pattern.is_match(line))).then(|| {
                    format!("it has logged no line that matches `{pattern}`, the `ready` of one of its roles")
                })
            }
            Self::Shell(script) => {
                let error = script.run(PROBE_LIMIT).await.err()?;
                Some(format!("the probe `{}` failed: {error}", script.text.trim()))
            }
        }
    }
}

/// The `alive` of a role, on one node.
#[derive(Debug, Clone)]
pub struct LivenessProbe {
    pub node: NodeId,
    pub(super) script: Script,
    /// How long it may fail, if the system file says so.
    pub(super) within: Option<Duration>,
    /// Whether the node is then restarted.
    pub is_supervised: bool,
}

impl LivenessProbe {
    /// How long it may fail. A restart is no verdict, so a supervisor need not wait for the `recovery_limit`.
    pub fn limit(&self, recovery_limit: Duration) -> Duration {
        const SUPERVISED: Duration = Duration::from_secs(20);
        self.within.unwrap_or(if self.is_supervised {
            SUPERVISED
        } else {
            recovery_limit
        })
    }

    pub async fn run(&self) -> Result<String, String> {
        self.script.run(PROBE_LIMIT).await
    }
}

impl Cluster {
    /// The members that serve clients.
    pub fn serving(&self) -> &[Member] {
        &self.members[..self.members.len() - self.roles.internal]
    }

    pub fn liveness_probes(&self) -> &[LivenessProbe] {
        &self.roles.liveness
    }

    /// Runs the `after_start` commands, on the first call only, and waits until the roles' probes succeed.
    pub(super) async fn await_roles(&self, within: Duration) -> Result<()> {
        let scripts = std::mem::take(&mut *self.roles.after_start.lock());
        for (node, script) in scripts {
            let deadline = startup_clock() + within;
            while let Err(why) = script.run(within).await {
                self.require_alive(&self.members).await?;
                if startup_clock() > deadline {
                    bail!("`after_start` of node {node} did not succeed within {within:?}: {why}");
                }
                tokio::time::sleep(RETRY).await;
            }
        }
        let deadline = startup_clock() + within;
        for (node, probe) in &self.roles.probes {
            while let Some(why) = probe.failure().await {
                self.require_alive(&self.members).await?;
                if startup_clock() > deadline {
                    self.absent.lock().insert(node.clone(), true);
                    let log = self.log_tail(node);
                    bail!("node {node} was not ready within {within:?} ({why}); its last log lines:{log}");
                }
                tokio::time::sleep(if matches!(probe, Probe::Port(_)) {
                    READY_EVERY
                } else {
                    RETRY
                })
                .await;
            }
        }
        self.require_internal_alive().await
    }

    /// Fails if a node without clients has exited: the others may never become ready without it.
    pub(super) async fn require_internal_alive(&self) -> Result<()> {
        self.require_alive(&self.members[self.serving().len()..]).await
    }

    async fn require_alive(&self, members: &[Member]) -> Result<()> {
        for Member { id, .. } in members {
            if self.has_exited(id).await? {
                let log = self.log_tail(id);
                bail!("node {id} exited before it was ready; its last log lines:{log}");
            }
        }
        Ok(())
    }

    /// Whether a node is dead, and no supervisor starts it again.
    pub(super) async fn has_exited(&self, node: &NodeId) -> Result<bool> {
        let deadline = Instant::now() + SUPERVISED_OUTAGE;
        while self.deployment.is_dead(node)? {
            if !self.roles.supervised.contains_key(node) || Instant::now() > deadline {
                self.absent.lock().insert(node.clone(), false);
                return Ok(true);
            }
            tokio::time::sleep(READY_EVERY).await;
        }
        Ok(false)
    }
}
