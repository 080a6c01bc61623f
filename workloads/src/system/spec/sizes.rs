//! The numbers of nodes that a system is tested with.

use super::SystemSpec;
use crate::system::{DriverKind, Template};

/// The default cluster sizes. Three nodes come first: that is the cheapest cluster, and every vote in it counts.
const SIZES: [u8; 3] = [3, 1, 5];

impl SystemSpec {
    /// The cluster sizes to test in the lab, the preferred one first.
    pub(crate) fn sizes(&self) -> Vec<u8> {
        let fits = |nodes: &u8| {
            self.deployment
                .require_fit(&self.node, usize::from(*nodes))
                .is_ok()
        };
        match &self.scope.nodes {
            promised if !promised.is_empty() => promised.iter().map(|nodes| nodes.get()).collect(),
            // Nodes that do not know of each other would be separate systems.
            _ if !self.is_clustered() => vec![1],
            _ if SIZES.iter().any(fits) => SIZES.to_vec(),
            _ => vec![(2..=50).find(fits).unwrap_or(SIZES[0])],
        }
    }

    /// Whether several nodes would form one store, because they learn of each other or have a leader.
    pub(crate) fn is_clustered(&self) -> bool {
        let (node, deployment) = (&self.node, &self.deployment);
        let mut templates = (node.command.iter().chain(node.env.values()))
            .chain(node.files.values())
            .chain(&deployment.before_start)
            .chain(&deployment.after_start)
            .chain(self.client.iter().flat_map(|client| &client.command));
        let names_peers = |template: &Template| {
            (["members", "first", "nodes", "addresses"].iter()).any(|name| template.names(name))
        };
        templates.any(names_peers)
            || !deployment.roles.is_empty()
            || self.driver == DriverKind::StdinJson
            || self.requests.add.is_some()
            || self.requests.leader.is_some()
            || self.leader.is_some()
    }
}
