//! What a system file says about its deployment beyond one command a node: roles, shell commands and its own faults.

use std::collections::{BTreeMap, BTreeSet};

use nemesis::fault::ClientFault;
use nemesis::fault::grudge::{Direction, Shape};
use nemesis::plan::specs_named;
use nemesis::{FaultKind, FaultSpec, NodeId, Target};

use super::custom_fault::CustomFault;
use super::membership::{MemberCall, MemberRequest};
use super::node::Node;
use super::role::Role;

/// Something without clients that the nodes depend on: a role in the lab, or a service of a compose project.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Dependency {
    pub name: String,
    /// What its faults target; empty if it cannot be faulted.
    pub nodes: Vec<NodeId>,
    /// Whether the default faults include it.
    pub is_default: bool,
}

/// The `[role.*]`, `[fault.*]` and `[membership.*]` tables of a system file.
#[derive(Debug, Clone, Default)]
pub struct Deployment {
    pub membership: BTreeMap<MemberCall, MemberRequest>,
    pub roles: BTreeMap<String, Role>,
    pub faults: BTreeMap<String, CustomFault>,
}

impl Deployment {
    /// The names of the placeholders that describe the nodes of each role.
    pub(super) fn role_placeholders(&self) -> Vec<String> {
        let of_role = |role| ["members", "first", "nodes"].map(|part| format!("{role}.{part}"));
        self.roles.keys().flat_map(of_role).collect()
    }

    /// The roles of the node at `place`, counted from 0.
    pub fn roles_at(&self, place: usize) -> impl Iterator<Item = &Role> {
        self.roles.values().filter(move |role| role.nodes.includes(place))
    }

    /// Whether clients use the node at `place`.
    pub fn serves_clients(&self, place: usize) -> bool {
        self.roles_at(place).any(|role| role.clients) || !self.roles.values().any(|role| role.clients)
    }

    /// The nodes that have this role in a cluster of `nodes` nodes; none if there is no such role.
    pub fn members(&self, role: &str, nodes: usize) -> Option<Vec<NodeId>> {
        let places = self.roles.get(role)?.nodes.places(nodes);
        Some(places.map(|place| NodeId::numbered(place + 1)).collect())
    }

    /// Each role with its nodes, as in `redis on n1; worker on n2, n3`. `None` without roles.
    pub fn describe_roles(&self, nodes: usize) -> Option<String> {
        let roles = Vec::from_iter(self.roles.iter().filter_map(|(name, role)| {
            let members = Vec::from_iter(role.nodes.places(nodes).map(|place| format!("n{}", place + 1)));
            (!members.is_empty()).then(|| format!("{name} on {}", members.join(", ")))
        }));
        (!roles.is_empty()).then(|| roles.join("; "))
    }

    /// `target`, with each role that it names replaced by that role's nodes.
    pub fn expand_roles(&self, target: &Target, nodes: usize) -> Target {
        let expand = |name: &NodeId| {
            self.members(name.as_str(), nodes)
                .unwrap_or_else(|| vec![name.clone()])
        };
        match target {
            Target::Named(names) => {
                Target::Named(Vec::from_iter(BTreeSet::from_iter(names.iter().flat_map(expand))))
            }
            other => other.clone(),
        }
    }

    /// The nodes of each role that is likely to send requests to another: it runs the user's own code, or is given
    /// another role's address. Workers come first.
    pub fn callers(&self, nodes: usize) -> Vec<Vec<NodeId>> {
        let own = self.own_nodes(nodes);
        let mut roles = Vec::from_iter(&self.roles);
        roles.sort_by_key(|(_, role)| role.clients || role.port.is_some());
        let of_caller = |(name, role): (&String, &Role)| {
            let members = self
                .members(name, nodes)
                .filter(|it| (1..nodes).contains(&it.len()))?;
            let others = self.roles.keys().filter(|other| *other != name);
            let mut addresses =
                others.flat_map(|other| [format!("{other}.first"), format!("{other}.members")]);
            let is_given = addresses.any(|address| role.templates().any(|it| it.names(&address)));
            (is_given || own.contains(&members[0].to_string())).then_some(members)
        };
        roles.into_iter().filter_map(of_caller).collect()
    }

    /// The roles whose nodes all have no clients, in a cluster of `nodes` nodes.
    pub fn dependencies(&self, nodes: usize) -> Vec<Dependency> {
        let is_internal = |role: &Role| role.nodes.places(nodes).all(|place| !self.serves_clients(place));
        let internal = self.roles.iter().filter(|(_, role)| is_internal(role));
        let dependency = |(name, _): (&String, &Role)| Dependency {
            name: name.clone(),
            nodes: self.members(name, nodes).unwrap_or_default(),
            is_default: true,
        };
        internal.map(dependency).collect()
    }

    /// The nodes that are likely to run the user's own code: a command from `{here}`, or a worker without a port.
    pub fn own_nodes(&self, nodes: usize) -> Vec<String> {
        let is_own = |place: &usize| {
            self.roles_at(*place).any(|role| {
                let is_worker = role.port.is_none() && !self.serves_clients(*place);
                role.command.iter().any(|word| is_worker || word.names("here"))
            })
        };
        (0..nodes)
            .filter(is_own)
            .map(|place| format!("n{}", place + 1))
            .collect()
    }

    /// Whether a role works in the background: it has no port and no clients, and `file` never names its addresses.
    pub(super) fn has_workers(&self, file: &str) -> bool {
        self.roles.iter().any(|(name, role)| {
            let is_named = ["first", "members"]
                .iter()
                .any(|part| file.contains(&format!("{{{name}.{part}")));
            !is_named && role.port.is_none() && !self.serves_clients(role.nodes.first - 1)
        })
    }

    /// Fails unless, in a cluster of `nodes` nodes, every role has a node and every node has a process.
    pub fn require_fit(&self, node: &Node, nodes: usize) -> Result<(), String> {
        let last = self.roles.iter().max_by_key(|(_, role)| role.nodes.first);
        if let Some((name, role)) = last.filter(|(_, role)| role.nodes.first > nodes) {
            let first = role.nodes.first;
            return Err(format!(
                "[role.{name}] starts at node n{first}, but the cluster has {nodes}: use --nodes {first} or more"
            ));
        }
        let is_idle = |place: &usize| self.roles_at(*place).all(|role| role.command.is_empty());
        match (0..nodes).find(is_idle) {
            Some(place) if node.command.is_empty() && !self.roles.is_empty() => Err(format!(
                "node n{} would run nothing: use fewer --nodes, or include it in `nodes` of a role that has a `command`",
                place + 1
            )),
            _ => Ok(()),
        }
    }

    /// The faults that a name stands for in this system alone: a `[fault.NAME]`, or `stop-ROLE` and the like. A fault
    /// of a role is one fault for each of its members.
    pub fn faults_named(&self, name: &str, nodes: usize) -> Option<Vec<FaultSpec>> {
        let Some(custom) = self.faults.get(name) else {
            return self.roles.keys().find_map(|role| {
                let kind = name.strip_suffix(role.as_str())?.strip_suffix('-')?;
                aimed_at_each(kind, &self.members(role, nodes)?)
            });
        };
        let targets = match self.members(&custom.target.to_string(), nodes) {
            Some(members) => members.into_iter().map(|it| Target::Named(vec![it])).collect(),
            None => vec![custom.target.clone()],
        };
        Some(targets.into_iter().map(|it| custom.aimed_at(name, it)).collect())
    }
}

/// The faults that can name a role, a service or a node, besides `partition` and `lost-reply`.
const AIMED: [&str; 14] = [
    "kill",
    "pause",
    "stop",
    "restart",
    "crash-loop",
    "power-failure",
    "torn-write",
    "wipe",
    "hold-fsync",
    "disk-full",
    "disk-error",
    "fsync-error",
    "slow-disk",
    "clock",
];

/// The fault `kind`, once for each of `nodes`; `None` if it cannot target one node.
pub fn aimed_at_each(kind: &str, nodes: &[NodeId]) -> Option<Vec<FaultSpec>> {
    let aimed = |node: &NodeId| {
        let target = Target::Named(vec![node.clone()]);
        let fault = match kind {
            "partition" => FaultKind::Partition {
                shape: Shape::One(Some(node.clone())),
                direction: Direction::Both,
            },
            "lost-reply" => FaultKind::Clients {
                target,
                clients: ClientFault::LostReplyToNode,
            },
            _ => {
                let mut fault = specs_named(kind)
                    .filter(|_| AIMED.contains(&kind))?
                    .swap_remove(0)
                    .kind;
                *fault.target_mut()? = target;
                fault
            }
        };
        Some(fault.into())
    };
    // Wiping one node after another could destroy every copy of the data.
    let count = if kind == "wipe" { 1 } else { nodes.len() };
    nodes.iter().take(count).map(aimed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worker_is_a_role_that_nothing_connects_to() {
        let has_workers = |more: &str, file| {
            let roles = toml::from_str(&format!(
                "app = {{ nodes = '1', clients = true }}\nb.nodes = '2'\n{more}"
            ))
            .unwrap();
            Deployment {
                roles,
                ..Deployment::default()
            }
            .has_workers(file)
        };
        assert!(has_workers("", "{app.first}"));
        assert!(!has_workers("", "{b.first}") && !has_workers("b.port = 1", ""));
    }

    #[test]
    fn faults_name_roles_that_have_hyphens_too() {
        let deployment = Deployment {
            roles: toml::from_str("db.nodes = '1'\nslow-worker.nodes = '2-'\nworker.nodes = '3'").unwrap(),
            ..Deployment::default()
        };
        for (name, expected) in [
            ("stop-slow-worker", "stop n2; stop n3"),
            ("stop-worker", "stop n3"),
            ("power-failure-db", "power-failure n1"),
            ("wipe-slow-worker", "wipe n2"),
            ("lost-reply-db", "clients of n1: replies to other nodes are lost"),
            ("delay-db", ""),
            ("kill-cache", ""),
        ] {
            let faults = deployment.faults_named(name, 3).unwrap_or_default();
            assert_eq!(
                Vec::from_iter(faults.iter().map(ToString::to_string)).join("; "),
                expected
            );
        }
    }
}
