//! Control of a nemesis from other processes: the control socket and its protocol.
//!
//! Each cluster has one nemesis, in the process that owns the cluster (no other process can reach a lab). A request
//! and its response are one line of JSON each, sent over a Unix socket next to `cluster.json` that only the owning
//! user may open.

pub mod attach;
mod client;
pub mod cluster_file;
mod server;
pub mod watchdog;

use std::fs::File;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::fault::Fault;
use crate::fault::duration::Span;
use crate::fault::effect::Effect;
use crate::fault::probe::Probe;
use crate::fault::record::{Applied, FaultId, Healed, Status, Undone};
use crate::fault::target::Target;
use crate::plan::Plan;

pub use client::{Client, ClientError};
pub use server::Server;

/// A request on the control socket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "lowercase")]
pub enum Question {
    /// Report the cluster's status.
    Status,
    /// Apply a fault.
    Apply {
        /// The fault to apply.
        fault: Fault,
        /// If set, the fault is undone automatically after this time.
        #[serde(default, rename = "for", skip_serializing_if = "Option::is_none")]
        lasting: Option<Span>,
    },
    /// Resolve a fault without applying it.
    Preview {
        /// The fault to resolve.
        fault: Fault,
    },
    /// Check that the cluster supports every step of a plan.
    Check {
        /// The plan to check.
        plan: Plan,
    },
    /// Undo one fault.
    Undo {
        /// The fault's ID.
        id: FaultId,
    },
    /// Resume paused nodes.
    Resume {
        /// The nodes to resume.
        target: Target,
    },
    /// Undo everything.
    Heal,
}

/// A response on the control socket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "answer", rename_all = "lowercase")]
pub enum Answer {
    /// Response to [`Question::Status`].
    Status(Status),
    /// Response to [`Question::Apply`].
    Applied(Applied),
    /// Response to [`Question::Preview`].
    Preview {
        /// What the fault would do.
        effect: Effect,
        /// A description of the affected nodes.
        sentence: String,
    },
    /// Response to [`Question::Check`] if the plan is supported. Otherwise a refusal lists every problem.
    Able,
    /// Response to [`Question::Undo`].
    Undone(Undone),
    /// Response to [`Question::Resume`].
    Resumed {
        /// The probes of the resumed nodes.
        seen: Vec<Probe>,
    },
    /// Response to [`Question::Heal`].
    Healed(Healed),
    /// The request failed.
    Refused {
        /// The error message.
        message: String,
        /// True if the request was invalid (an unknown node, for example); false if executing it failed.
        bad_input: bool,
    },
}

/// A short path to `name` in `folder`, valid while the returned file is open. A Unix socket address is limited to
/// 108 bytes.
fn short_path(folder: &Path, name: &str) -> std::io::Result<(File, PathBuf)> {
    let folder = File::open(folder)?;
    let path = PathBuf::from(format!("/proc/self/fd/{}/{name}", folder.as_raw_fd()));
    Ok((folder, path))
}
