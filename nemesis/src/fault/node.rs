//! Node names, addresses and process states.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Name of a node: `n1`, `n2`, ...
///
/// Only letters, digits, `-`, `_` and `.` are allowed, so that a name can appear unquoted in a partition
/// (`n1,n2/n3`), a file name or a command line.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
pub struct NodeId(String);

impl NodeId {
    /// The default name of the `number`th node, counted from 1.
    pub fn numbered(number: usize) -> NodeId {
        NodeId(format!("n{number}"))
    }

    /// Skips validation, so the result can be a name that no real node has.
    pub(super) fn unchecked(name: String) -> NodeId {
        NodeId(name)
    }

    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// A node name is empty or contains an invalid character.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a node name: use letters, digits, '-', '_' and '.'")]
pub struct BadNodeName(String);

impl FromStr for NodeId {
    type Err = BadNodeName;

    fn from_str(name: &str) -> Result<NodeId, BadNodeName> {
        let fits = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        if name.is_empty() || !name.chars().all(fits) {
            return Err(BadNodeName(name.to_owned()));
        }
        Ok(NodeId(name.to_owned()))
    }
}

serde_as_text!(NodeId);

/// One node of a running cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterNode {
    /// Its name.
    pub id: NodeId,
    /// The address at which the other nodes reach it.
    pub address: String,
    /// Its base URL for the process that owns the cluster. In the lab, it works only inside the lab.
    pub url: String,
    /// Its base URL for other processes on this machine, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_url: Option<String>,
    /// Its log file, if it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<PathBuf>,
}

/// The observed state of a node's process, which may differ from the desired state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "lowercase")]
pub enum NodeState {
    /// The process is running.
    Running,
    /// It is stopped by SIGSTOP and holds its memory, files and sockets.
    Paused,
    /// The process has exited, or was never started.
    Dead {
        /// True if it was stopped on purpose; false if it crashed.
        asked: bool,
        /// Its exit status, if known.
        status: Option<EndStatus>,
    },
}

impl NodeState {
    /// True for a process that exists, running or paused.
    pub fn is_alive(self) -> bool {
        matches!(self, NodeState::Running | NodeState::Paused)
    }

    /// The exit status, if the process is dead and its status is known.
    pub fn end_status(self) -> Option<EndStatus> {
        match self {
            NodeState::Dead { status, .. } => status,
            _ => None,
        }
    }

    /// True for a process that exited unexpectedly.
    pub fn has_crashed(self) -> bool {
        matches!(self, NodeState::Dead { asked: false, .. })
    }
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeState::Running => f.write_str("running"),
            NodeState::Paused => f.write_str("paused"),
            NodeState::Dead { asked: true, .. } => f.write_str("dead"),
            NodeState::Dead { status, .. } => {
                let how = status.map_or_else(String::new, |status| format!(": {status}"));
                write!(f, "dead (exited unexpectedly{how})")
            }
        }
    }
}

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EndStatus {
    /// It exited with this code.
    Exited(i32),
    /// It was terminated by this signal.
    Signaled(i32),
    /// The tracer killed it, because it had stopped at a breakpoint that the tracer could not remove.
    Breakpoint,
}

impl EndStatus {
    /// The status behind a container's exit code, which is 128 more than the number of a fatal signal.
    pub(crate) fn of_container(code: i32) -> EndStatus {
        match code {
            // The highest signal is 64, so anything above 192 is the program's own exit code.
            129..=192 => EndStatus::Signaled(code - 128),
            _ => EndStatus::Exited(code),
        }
    }
}

impl fmt::Display for EndStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            EndStatus::Exited(code) => write!(f, "exit code {code}"),
            EndStatus::Breakpoint => f.write_str("a breakpoint of Ordeal's tracer"),
            EndStatus::Signaled(number) => match nix::sys::signal::Signal::try_from(*number) {
                Ok(signal) => write!(f, "{signal}"),
                Err(_) => write!(f, "signal {number}"),
            },
        }
    }
}

/// Joins names with commas: `n1, n2, n3`.
pub(crate) fn join<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    nodes
        .into_iter()
        .map(NodeId::as_str)
        .collect::<Vec<_>>()
        .join(", ")
}

/// The names as a command line lists them: `n1,n2`.
pub(super) fn listed(nodes: &[NodeId]) -> String {
    Vec::from_iter(nodes.iter().map(NodeId::as_str)).join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_would_break_a_partition_are_refused() {
        for bad in ["", "n1,n2", "n1/n2", "a b", "ü"] {
            assert!(bad.parse::<NodeId>().is_err(), "{bad:?}");
        }
        for good in ["n1", "node-1", "db_2.local"] {
            assert_eq!(good.parse::<NodeId>().unwrap().as_str(), good);
        }
    }

    #[test]
    fn states_read_as_sentences_and_survive_json() {
        let dead = NodeState::Dead {
            asked: false,
            status: Some(EndStatus::Signaled(11)),
        };
        assert_eq!(dead.to_string(), "dead (exited unexpectedly: SIGSEGV)");
        let json = serde_json::to_string(&dead).expect("plain data");
        assert_eq!(json, r#"{"state":"dead","asked":false,"status":{"signaled":11}}"#);
        assert_eq!(
            serde_json::from_str::<NodeState>(&json).expect("what we wrote"),
            dead
        );
    }
}
