//! Observations that verify whether a fault took effect or was undone.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::fault::link::Link;
use crate::fault::node::{NodeId, NodeState};

/// How the probe of a graceful stop begins if the node did not exit in time.
pub(crate) const FORCED_STOP: &str = "it needed SIGKILL";

/// One observation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "probe", rename_all = "lowercase")]
pub enum Probe {
    /// Packets were sent over a link.
    Link(LinkProbe),
    /// The state of a process was read.
    Process {
        /// The probed node.
        node: NodeId,
        /// The observed state.
        #[serde(flatten)]
        seen: NodeState,
        /// True if the observed state is the expected one.
        as_wanted: bool,
    },
    /// Any other check, such as of a disk, a clock or a membership list.
    Trial {
        /// The probed node.
        node: NodeId,
        /// A description of the check and its result.
        seen: String,
        /// True if the result is the expected one.
        as_wanted: bool,
    },
}

impl Probe {
    /// A [`Probe::Trial`] on `node`.
    pub(crate) fn trial(node: &NodeId, seen: impl Into<String>, as_wanted: bool) -> Probe {
        let (node, seen) = (node.clone(), seen.into());
        Probe::Trial {
            node,
            seen,
            as_wanted,
        }
    }

    /// True if the observation is the expected one.
    pub fn as_wanted(&self) -> bool {
        match self {
            Probe::Link(probe) => probe.as_wanted,
            Probe::Process { as_wanted, .. } | Probe::Trial { as_wanted, .. } => *as_wanted,
        }
    }
}

/// The result of sending test packets over one link.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LinkProbe {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// The desired state of the link.
    pub wanted: Link,
    /// Packets sent.
    pub sent: u32,
    /// Packets that arrived, duplicates not counted.
    pub arrived: u32,
    /// Mean latency of the packets that arrived, in microseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mean_us: Option<u64>,
    /// Measured throughput in bits per second, if the link has a bandwidth limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<u64>,
    /// Packets of any kind that the link has dropped since it last changed, if the backend counts them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<u64>,
    /// True if the link behaves as expected.
    pub as_wanted: bool,
}

impl fmt::Display for Probe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Probe::Link(probe) => probe.fmt(f)?,
            Probe::Process { node, seen, .. } => write!(f, "{node} is {seen}")?,
            Probe::Trial { node, seen, .. } => write!(f, "{node}: {seen}")?,
        }
        f.write_str(if self.as_wanted() {
            ""
        } else {
            " (NOT as expected)"
        })
    }
}

impl fmt::Display for LinkProbe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let arrow = if self.arrived == 0 { "-/->" } else { "->" };
        write!(
            f,
            "{} {arrow} {}: {} of {} arrived",
            self.from, self.to, self.arrived, self.sent
        )?;
        if let Some(us) = self.mean_us {
            write!(f, ", {}.{:03} ms", us / 1000, us % 1000)?;
        }
        if let Some(rate) = self.rate {
            write!(f, ", {} kbit/s", rate / 1000)?;
        }
        match self.stopped {
            Some(stopped) if stopped > 0 => write!(f, ", {stopped} dropped"),
            _ => Ok(()),
        }
    }
}
