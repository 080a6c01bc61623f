//! The numbers of nodes that a system is tested with.

use std::collections::BTreeMap;

use super::System;
use crate::system::{DriverKind, Template};

/// The default cluster sizes. Three nodes come first: that is the cheapest cluster, and every vote in it counts.
const SIZES: [u8; 3] = [3, 1, 5];

impl System {
    /// The cluster sizes to test in the lab, the preferred one first.
    pub fn sizes(&self) -> Vec<u8> {
        let fits = |nodes: &u8| {
            self.deployment
                .require_fit(&self.node, usize::from(*nodes))
                .is_ok()
        };
        let listed = self.node.listed_nodes();
        match &self.scope.nodes {
            promised if !promised.is_empty() => promised.iter().map(|nodes| nodes.get()).collect(),
            _ if listed.is_some() => Vec::from_iter(listed.map(|nodes| nodes.min(50) as u8)),
            // Nodes that do not know of each other would be separate systems.
            _ if !self.is_clustered() => vec![1],
            _ if SIZES.iter().any(fits) => SIZES.to_vec(),
            _ => vec![(2..=50).find(fits).unwrap_or(SIZES[0])],
        }
    }

    /// Whether the file says how many nodes there are, in `[scope]` or by a list of ports.
    pub fn fixes_sizes(&self) -> bool {
        !self.scope.nodes.is_empty() || self.node.listed_nodes().is_some()
    }

    /// Returns an error unless the file's roles and ports fit a lab cluster of `nodes` nodes.
    pub fn require_size(&self, nodes: usize) -> Result<(), String> {
        self.deployment.require_fit(&self.node, nodes)?;
        self.require_ports(nodes)
    }

    /// All ports that the file gives to the node with the zero-based index `place`.
    pub fn ports_of(&self, place: usize) -> Vec<u16> {
        let own = self.node.ports_at(place);
        let ready = self.ready.as_ref().and_then(|ready| ready.port);
        (own.into_iter().map(|(_, port)| port))
            .chain(self.deployment.roles_at(place).filter_map(|role| role.port))
            .chain(ready.filter(|_| self.deployment.serves_clients(place)))
            .collect()
    }

    /// Returns an error if any of `nodes` nodes lacks a port or, with `localhost`, if two nodes share a port.
    pub(super) fn require_ports(&self, nodes: usize) -> Result<(), String> {
        let startup = &self.node;
        startup.require_ports(nodes)?;
        let mut owners = BTreeMap::new();
        for place in (0..nodes).filter(|_| startup.localhost) {
            for port in self.ports_of(place) {
                let owner = *owners.entry(port).or_insert(place);
                if owner != place {
                    return Err(format!(
                        "n{} and n{} both have port {port}, but with `localhost` each node needs its own: write `port` \
                         and `ports` of [node] as \"800{{index}}\" or a list, and give [ready] no `port`",
                        owner + 1,
                        place + 1
                    ));
                }
            }
        }
        match owners.contains_key(&u16::MAX) {
            true => Err("port 65535 cannot be routed with `localhost`: choose another".to_owned()),
            false => Ok(()),
        }
    }

    /// Whether several nodes would form one store, because they learn of each other or have a leader.
    pub fn is_clustered(&self) -> bool {
        let (node, deployment) = (&self.node, &self.deployment);
        let mut templates = (node.command.iter().chain(node.env.values()))
            .chain(node.files.values())
            .chain(self.node.args.templates())
            .chain(&self.node.before_start)
            .chain(&self.node.after_start)
            .chain(self.client.iter().flat_map(|client| &client.command));
        let names_peers = |template: &Template| {
            (["members", "members...", "peers...", "first", "nodes", "addresses"].iter())
                .any(|name| template.names(name))
                || template.names("peers") && !self.params.contains_key("peers")
        };
        templates.any(names_peers)
            || self.node.localhost
            || !self.node.args.join.is_empty()
            || !deployment.roles.is_empty()
            || self.driver == DriverKind::StdinJson
            || self.requests.add.is_some()
            || self.can_change_members()
            || self.requests.leader.is_some()
            || self.leader.is_some()
    }
}
