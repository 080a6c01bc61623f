//! The `[node]`, `[ready]` and `[state]` tables: starting a node and probing it.

pub(super) mod startup;

use std::collections::BTreeMap;

use serde::Deserialize;

use self::startup::StartArgs;
use super::operation::CallTemplate;
use super::ports::Port;
use super::role::Role;
use super::template::{Bindings, JsonTemplate, Template};
use super::{Answer, Pointer, StatusPattern};

/// How one node is started.
///
/// Placeholders in all of its texts: `{program}`, `{node}`, `{address}`, `{port}`, `{index}`, `{index0}`, `{data}`,
/// `{members}`, `{peers}`, `{first}`, `{nodes}`, those of the file's roles, and the system's own `params`.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Node {
    /// A cargo package of this workspace that provides `{program}`.
    pub cargo: Option<String>,
    /// The value of `{program}`: a name on `PATH`, or a path relative to the working directory or to the system file's
    /// folder. `{here}` is that folder.
    pub program: Option<Template>,
    /// Program and arguments of a node; empty if only its roles have processes.
    pub command: Vec<Template>,
    /// How one member is written in `{members}`; placeholders: `{node}`, `{address}`, `{port}`, `{index}`, `{index0}`.
    pub member: Option<Template>,
    /// The separator in `{members}`.
    #[serde(default = "comma")]
    pub separator: String,
    /// The TCP port on which a node serves clients.
    pub(super) port: Port,
    /// Further ports, by name.
    pub(super) ports: BTreeMap<String, Port>,
    /// Whether the nodes reach each other at 127.0.0.1, each on its own ports.
    pub localhost: bool,
    /// Whether the nodes may run as plain processes on a machine without namespaces.
    pub loopback: bool,
    /// The addresses that were reserved for the nodes, once they start as plain processes.
    #[serde(skip)]
    pub addresses: Option<nemesis::backend::lab::Addresses>,
    pub run_in_data: bool,
    pub args: StartArgs,
    pub(super) start_in_turn: Option<bool>,
    /// The pattern of the functions that may be held.
    pub functions: Option<String>,
    /// Environment of the node.
    pub env: BTreeMap<String, Template>,
    /// Files written into the node's folder before its first start, by their names.
    pub files: BTreeMap<String, Template>,
    /// A command that asks the node to stop when the cluster is taken down; what still runs after it is killed.
    pub stop: Option<Vec<Template>>,
    /// A shell command that runs on the node before its first start.
    pub before_start: Option<Template>,
    /// A shell command that runs for the node, on the clients' side, once all nodes are started.
    pub after_start: Option<Template>,
    /// The values of `{program}` after each upgrade, oldest first.
    pub upgrades: Vec<Template>,
    /// The user of the node's commands and `before_start`.
    pub user: Option<String>,
    pub rejoin: Option<Rejoin>,
}

/// `rejoin` of `[node]`: how a node returns to the running cluster.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Rejoin {
    /// The values that params have in a node's commands once its data was wiped.
    pub params: BTreeMap<String, String>,
    pub empty_disk: bool,
    pub add_first: bool,
}

impl Node {
    /// Takes the program and the port from the roles where they are missing. Roles with clients come first.
    pub(super) fn complete_from(&mut self, roles: &BTreeMap<String, Role>) {
        let (serving, others): (Vec<&Role>, Vec<&Role>) = roles.values().partition(|role| role.clients);
        if matches!(self.port, Port::Same(0)) {
            self.port = Port::Same(serving.iter().find_map(|role| role.port).unwrap_or(0));
        }
        let names_program = roles
            .values()
            .flat_map(Role::templates)
            .any(|it| it.names("program"));
        if self.command.is_empty() && self.program.is_none() && self.cargo.is_none() && !names_program {
            self.program = serving
                .iter()
                .chain(&others)
                .find_map(|role| role.command.first().cloned());
        }
    }

    /// What a file without `[node]` has.
    pub(super) fn absent() -> Self {
        Self {
            separator: comma(),
            ..Self::default()
        }
    }

    /// Whether the file names nothing to start, as for a cluster of the user's own.
    pub(super) fn is_absent(&self) -> bool {
        self.command.is_empty() && self.program.is_none() && self.cargo.is_none()
    }
}

fn comma() -> String {
    ",".to_owned()
}

/// The readiness check of a node.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ready {
    /// The path of the GET request, for HTTP systems.
    pub path: Option<Template>,
    /// The method to call, for gRPC systems.
    pub rpc: Option<Template>,
    /// The headers of that request.
    #[serde(default)]
    pub headers: BTreeMap<String, Template>,
    /// The command, for systems with a native client.
    pub command: Option<Vec<Template>>,
    /// The port, if it differs from the client port.
    pub port: Option<u16>,
    /// The status that means ready.
    #[serde(default)]
    pub status: StatusPattern,
    /// The values that the response must also contain, by JSON pointer.
    #[serde(default)]
    pub json: BTreeMap<Pointer, JsonTemplate>,
    /// A string that the response must contain.
    pub contains: Option<String>,
    /// How long a node may take, in seconds.
    #[serde(default = "default_within_s")]
    pub within_s: u64,
}

fn default_within_s() -> u64 {
    30
}

impl Ready {
    /// The request.
    #[must_use]
    pub fn call(&self) -> Option<CallTemplate> {
        if let Some(name) = self.rpc.clone() {
            let metadata = self.headers.clone();
            return Some(CallTemplate::Rpc {
                name,
                metadata,
                message: None,
            });
        }
        match (&self.path, &self.command) {
            (Some(path), _) => Some(CallTemplate::get(path.clone(), self.headers.clone())),
            (None, Some(words)) => Some(CallTemplate::Command(words.clone())),
            (None, None) => None,
        }
    }

    /// Whether a response shows that the node is ready.
    #[must_use]
    pub fn is_met(&self, answer: &Answer, bindings: &Bindings<'_>) -> bool {
        self.status.matches(answer.status)
            && self
                .json
                .iter()
                .all(|(pointer, wanted)| answer.at(&pointer.fill(bindings)) == Some(wanted.fill(bindings)))
            && self
                .contains
                .as_ref()
                .is_none_or(|text| answer.text.contains(text.as_str()))
    }
}

/// Where a node shows a digest of its replicated state.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StateProbe {
    /// Path of the GET request.
    pub path: String,
    /// JSON pointer to the index up to which the log was applied.
    pub applied: String,
    /// JSON pointer to the digest of the state at that index.
    pub hash: String,
}
