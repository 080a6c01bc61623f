//! The messages between the launcher and the runner in its pod.

use std::collections::BTreeMap;
use std::path::PathBuf;

use nemesis::backend::kubernetes::PodState;
use nemesis::{Ability, LinkMatrix, NodeId, Unsupported};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

/// The version, which must be the same in the launcher and the runner.
pub(super) const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), ", protocol 2");

/// From the launcher: `Hello`, files, `States`, `Run`, and then the others in any order.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ToRunner {
    Hello,
    File(Chunk),
    Run(Box<Order>),
    /// Sent after each change, and before each reply.
    States(Vec<PodState>),
    Reply(Result<Json, String>),
    /// The user pressed Ctrl-C.
    Interrupt,
}

/// From the runner: `Hello`, calls, the run's files, and `Done`. What it prints goes to its standard error.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum FromRunner {
    Hello(String),
    Call(Call),
    File(Chunk),
    /// The end of the run. An error says why there is no history to check.
    Done(Result<(), String>),
}

/// A method of the launcher's backend.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Call {
    SetLinks(LinkMatrix),
    ProbeLinks(LinkMatrix, Vec<(NodeId, NodeId)>),
    Kill(NodeId),
    Start(NodeId),
    Pause(NodeId),
    Resume(NodeId),
    Delete(NodeId),
}

/// A part of a file, in base64.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Chunk {
    /// The file's relative path.
    pub(super) path: PathBuf,
    pub(super) offset: u64,
    pub(super) is_executable: bool,
    pub(super) data: String,
}

/// The run that the runner is to perform.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Order {
    /// Its `RunSpec` as JSON, with the user's paths.
    pub spec: String,
    /// The values of `--system` and `--plan` in the pod.
    pub system_name: String,
    pub plan: Option<PathBuf>,
    pub left_out: Vec<String>,
    /// The variable of `password_env`, and its value. It travels here because a pod's manifest is not secret.
    pub(super) password: Option<(String, String)>,
    pub(super) pods: Description,
}

/// What the runner must know of the pods, which it cannot list.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Description {
    pub(super) nodes: Vec<NodeId>,
    /// The clients' port.
    pub(super) port: u16,
    pub(super) images: String,
    pub(super) unsupported: BTreeMap<Ability, Unsupported>,
    pub(super) undeletable: Option<Unsupported>,
}
