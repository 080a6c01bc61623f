//! A cluster of Maelstrom nodes: JSON lines on standard input and output, over a simulated network.
//!
//! A node is a process that reads and writes one message `{"src", "dest", "body"}` per line. Messages between nodes
//! go through the [`Network`], whose links can be cut, delayed or lossy. As in the lab, faults never affect client
//! messages. The protocol is described in
//! <https://github.com/jepsen-io/maelstrom/blob/main/doc/protocol.md>.

mod backend;
mod process;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Result;
use nemesis::NodeId;
use nemesis::backend::lab::LabHandle;
use serde_json::json;

use super::lab::{LabSpec, create_node_dir, stops};
use super::provisioner::Provisioned;
use super::{Cluster, Member, Parts};
use crate::client::maelstrom::{
    keys::IntegerKeys,
    network::{Message, Network},
};
use backend::StdinJsonBackend;
use process::Process;

/// The nodes and their network, which live as long as the cluster.
#[derive(Debug)]
struct Nodes {
    network: Arc<Network>,
    processes: Arc<Vec<Process>>,
    /// The nodes die with the namespaces that it holds.
    _seat: LabHandle,
}

/// A placeholder address that identifies a node. No packet is ever sent to it.
fn address(place: usize) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::new(127, 0, 0, 1), place as u16 + 1))
}

impl Cluster {
    /// Starts Maelstrom nodes, and returns when they are running.
    ///
    /// # Errors
    /// When one does not start.
    pub(super) fn start_stdin_json(
        seat: LabHandle,
        plan: &LabSpec<'_>,
        runtime: &tokio::runtime::Handle,
    ) -> Result<Self> {
        let ids: Vec<NodeId> = (1..=plan.start.nodes).map(NodeId::numbered).collect();
        let network = Network::new(
            &ids,
            plan.start.seed,
            IntegerKeys::of(plan.start.system),
            runtime.clone(),
        );
        let mut processes = Vec::new();
        let mut members = Vec::new();
        for (place, id) in ids.iter().enumerate() {
            let (dir, bound) = create_node_dir(plan, place)?;
            let log = dir.join("node.log");
            let words = plan
                .start
                .system
                .node
                .command
                .iter()
                .flat_map(|word| word.fill_arguments(&bound))
                .collect();
            let env = plan.start.system.node.env.iter();
            let env = env
                .map(|(name, value)| (name.clone(), value.fill(&bound)))
                .collect();
            let start = process::Start {
                id: id.clone(),
                words,
                env,
                dir,
                log: log.clone(),
                hello: hello(id, &ids),
            };
            processes.push(Process::new(start, network.clone()));
            members.push(Member {
                id: id.clone(),
                address: address(place).to_string(),
                client: address(place),
                host: None,
                log: Some(log),
            });
        }
        let stops = stops(plan)?;
        let processes = Arc::new(processes);
        for process in processes.iter() {
            process.start()?;
        }
        let backend = StdinJsonBackend::new(ids, network.clone(), processes.clone());
        let nodes = Nodes {
            network,
            processes,
            _seat: seat,
        };
        let parts = Parts {
            deployment: Box::new(nodes),
            backend: Box::new(backend),
            backend_kind: nemesis::control::cluster_file::BackendKind::Lab,
            members,
            stops,
            seed: plan.start.seed,
            owner: plan.start.owner,
        };
        Self::assemble(parts, plan.start.system, plan.start.dir)
    }
}

/// The `init` message, which gives a node its own id and those of the others.
fn hello(id: &NodeId, ids: &[NodeId]) -> Message {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    Message {
        src: "c0".to_owned(),
        dest: id.to_string(),
        body: json!({
            "type": "init",
            "msg_id": NEXT.fetch_add(1, Ordering::Relaxed),
            "node_id": id.as_str(),
            "node_ids": ids.iter().map(NodeId::as_str).collect::<Vec<_>>(),
        }),
    }
}

impl Provisioned for Nodes {
    fn network(&self) -> Option<Arc<Network>> {
        Some(self.network.clone())
    }

    fn log_tail(&self, node: &NodeId, lines: usize) -> Vec<String> {
        let log = |process: &&Process| process.id() == node;
        let path: Option<PathBuf> = self
            .processes
            .iter()
            .find(log)
            .map(|process| process.log().to_owned());
        let text = path
            .and_then(|path| std::fs::read_to_string(path).ok())
            .unwrap_or_default();
        let all: Vec<&str> = text.lines().collect();
        all[all.len().saturating_sub(lines)..]
            .iter()
            .map(|line| (*line).to_owned())
            .collect()
    }

    fn is_dead(&self, node: &NodeId) -> Result<bool> {
        let process = self.processes.iter().find(|process| process.id() == node);
        Ok(process.is_some_and(|process| !process.state().is_alive()))
    }

    fn stop(&mut self, _healed: bool) {
        for process in self.processes.iter() {
            if let Err(error) = process.kill() {
                tracing::warn!(%error, "cannot stop node {}", process.id());
            }
        }
    }
}
