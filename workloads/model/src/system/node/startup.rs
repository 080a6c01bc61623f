//! The keys of `[node]` that make nodes differ: their ports, their arguments, and the order of their first starts.

use serde::Deserialize;

use super::Node;
use crate::system::ports::Port;
use crate::system::template::Template;

/// The placeholder for [`StartArgs`] in the command.
pub const ARGS: &str = "args...";

/// The `args` table of `[node]`: extra command-line arguments that depend on which node starts, and on whether it
/// starts for the first time.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct StartArgs {
    /// For every start of the first node.
    pub first: Vec<Template>,
    /// For every start of the other nodes.
    pub others: Vec<Template>,
    /// For the first start of the first node.
    pub bootstrap: Vec<Template>,
    /// For the first start of the other nodes, and of any node after its data was wiped.
    pub join: Vec<Template>,
}

impl StartArgs {
    pub(in crate::system) fn templates(&self) -> impl Iterator<Item = &Template> {
        [&self.first, &self.others, &self.bootstrap, &self.join]
            .into_iter()
            .flatten()
    }

    /// Whether a node's first start has different arguments from its later starts.
    pub fn has_first_start(&self) -> bool {
        !self.bootstrap.is_empty() || !self.join.is_empty()
    }
}

impl Node {
    /// The port on which the first node serves clients, or 0 if the file has none.
    pub fn first_port(&self) -> u16 {
        self.port.at(0).unwrap_or(0)
    }

    /// Whether the port for clients differs from node to node.
    pub(in crate::system) fn has_own_ports(&self) -> bool {
        !matches!(self.port, Port::Same(_))
    }

    /// Whether each node's first start waits until the preceding nodes are serving requests.
    pub fn in_turn(&self) -> bool {
        self.start_in_turn.unwrap_or(!self.args.join.is_empty())
    }

    /// Whether all nodes start at once, in their own directories, with the same port and arguments.
    pub(in crate::system) fn is_plain(&self) -> bool {
        !(self.localhost || self.run_in_data || self.in_turn() || self.has_own_ports())
            && self.ports.is_empty()
            && self.args.templates().next().is_none()
    }

    /// Whether a new cluster is started differently from one that restarts.
    pub fn has_first_start(&self) -> bool {
        self.args.has_first_start() || self.in_turn()
    }

    fn all_ports(&self) -> impl Iterator<Item = (String, &Port)> {
        let further = self
            .ports
            .iter()
            .map(|(name, port)| (format!("port.{name}"), port));
        std::iter::once(("port".to_owned(), &self.port)).chain(further)
    }

    /// Returns the `port` and `port.NAME` placeholders of the node at `place`, with their values. The client port comes
    /// first.
    pub fn ports_at(&self, place: usize) -> Vec<(String, u16)> {
        // The fallback to 0 is never used, because `require_ports` rejects a cluster in which a node lacks a port.
        self.all_ports()
            .map(|(name, port)| (name, port.at(place).unwrap_or(0)))
            .collect()
    }

    /// The length of the shortest list of ports, which limits the number of nodes. `None` if no port is given as a
    /// list.
    pub(in crate::system) fn listed_nodes(&self) -> Option<usize> {
        let lengths = self.all_ports().filter_map(|(_, port)| match port {
            Port::Listed(ports) => Some(ports.len()),
            _ => None,
        });
        lengths.min()
    }

    /// Fails unless each of `nodes` nodes has all its ports.
    pub(in crate::system) fn require_ports(&self, nodes: usize) -> Result<(), String> {
        for (name, port) in self.all_ports() {
            if let Some(place) = (0..nodes).find(|place| port.at(*place).is_none()) {
                return Err(format!(
                    "node n{} has no {{{name}}}: list a port for each node in [node], or use fewer --nodes",
                    place + 1
                ));
            }
        }
        Ok(())
    }
}
