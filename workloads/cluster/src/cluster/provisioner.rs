//! The two traits behind every kind of cluster: [`Provisioner`] before it starts, [`Provisioned`] while it runs.

use std::sync::Arc;

use anyhow::Result;
use nemesis::{FaultSpec, NodeId};
use ordeal_model::{RunDir, System};
use tokio::runtime::Runtime;

use super::{Cluster, Member};
use crate::client::maelstrom::network::Network;
use crate::client::{Client, KeySpace, Moves};

/// What every kind of cluster needs in order to start.
#[derive(Clone, Copy)]
pub struct StartPlan<'a> {
    pub system: &'a System,
    /// The number of nodes, for a provisioner that can choose it.
    pub nodes: usize,
    /// The run's folder.
    pub dir: &'a RunDir,
    /// The seed for the nemesis' random choices.
    pub seed: u64,
    /// The faults that may be injected.
    pub faults: &'a [FaultSpec],
    /// Whether `faults` is complete, so that no fault outside that list will be injected later.
    pub has_all_faults: bool,
    /// The pattern of the functions to trace, if the nodes are local.
    pub functions: Option<&'a str>,
    /// Whether the nodes get simulated disks even if no fault needs them.
    pub watches_files: bool,
    /// The id of the process that the user started.
    pub owner: u32,
}

/// Starts one kind of cluster.
pub trait Provisioner {
    /// What is under test, as labelled lines for the report.
    fn versions(&self) -> Vec<(&'static str, String)>;

    /// Changes whenever the software under test does, so that a campaign never mixes two versions.
    fn fingerprint(&self) -> String;

    /// Prepares this process. Called once, before `start` and before any thread is started.
    fn enter(&mut self, _system: &System) -> Result<()> {
        Ok(())
    }

    /// Starts the nodes, and gives their members and their fault backend to `Cluster::assemble`. Does not wait until they
    /// are ready.
    fn start(&mut self, plan: &StartPlan<'_>, runtime: &Runtime) -> Result<Cluster>;
}

/// The nodes of a running cluster.
pub(super) trait Provisioned: Send + Sync {
    /// Whether a node's process has exited.
    fn is_dead(&self, node: &NodeId) -> Result<bool>;

    /// The last lines of a node's log.
    fn log_tail(&self, node: &NodeId, lines: usize) -> Vec<String>;

    /// Removes everything that was started. `healed` is false if faults are still active.
    fn stop(&mut self, healed: bool);

    /// Whether the nodes keep running after `stop`, so that faults must be undone first.
    fn outlives_run(&self) -> bool {
        false
    }

    /// The port that the runner connects to in order to reach a further `port` of a node, such as that of `[ready]`.
    fn mapped_port(&self, _node: &NodeId, port: u16) -> u16 {
        port
    }

    /// Describes, for error messages, where a request to this port of a node goes. `None` stands for the client port.
    fn describe_port(&self, member: &Member, port: Option<u16>) -> String {
        let mut address = member.client;
        address.set_port(port.unwrap_or(address.port()));
        address.to_string()
    }

    /// The keys that clients must stay within, if the nodes may hold other data.
    fn key_space(&self) -> Option<KeySpace> {
        None
    }

    /// The nodes' current addresses, if they can change.
    fn moves(&self) -> Option<Moves> {
        None
    }

    /// The simulated network that clients must use instead of sockets.
    fn network(&self) -> Option<Arc<Network>> {
        None
    }

    /// The lab that the nodes run in.
    fn lab(&self) -> Option<nemesis::backend::lab::Lab> {
        None
    }

    /// Offers a client to a deployment that can observe its nodes only through requests.
    fn observe_with(&self, _system: &System, _client: &Client) {}
}
