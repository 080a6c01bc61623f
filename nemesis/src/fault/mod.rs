//! Faults as plain values, with no I/O. [`FaultKind`] lists every kind.

/// Stores a type as the text that its `Display` writes and its `FromStr` reads.
macro_rules! serde_as_text {
    ($type:ty) => {
        impl serde::Serialize for $type {
            fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
                to.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $type {
            fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                let text = <String as serde::Deserialize>::deserialize(from)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}

mod ability;
mod client;
pub mod effect;
mod exclusion;
pub(crate) mod function;
pub mod grudge;
mod hold;
mod kind;
pub mod link;
mod loss;
pub mod node;
mod pattern;
pub mod probe;
pub mod record;
mod spec;
mod storm;
pub mod target;
mod trigger;

pub use ability::Ability;
pub use client::ClientFault;
pub use exclusion::Exclusions;
pub use function::{Function, functions_named};
pub use hold::{CallStep, During, FileCall, HoldPoint, Meanwhile, Side};
pub use kind::{FaultKind, script};
pub use loss::{Loss, LostFile};
pub use pattern::FilePattern;
pub use spec::FaultSpec;
pub use storm::StormPart;
pub use trigger::{Event, Outcome, Trigger};

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::fault::link::Probability;
use units::Span;

/// How a disk misbehaves.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum DiskFault {
    /// Every write that needs space fails with ENOSPC.
    Full,
    /// Calls fail at random with EIO.
    Errors {
        /// Probability that a `read` fails.
        #[serde(default)]
        read: Probability,
        /// Probability that a `write`, or any other call that changes a file or a name, fails.
        #[serde(default)]
        write: Probability,
        /// Probability that an `fsync` or `fdatasync` fails.
        #[serde(default)]
        fsync: Probability,
    },
    /// Fsyncs are slow.
    Slow {
        /// Extra latency of each fsync.
        fsync: Span,
    },
    /// Random bits of the node's files are flipped, on disk and in the cache. This cannot be undone: the node must
    /// detect it.
    BitFlip {
        /// Number of bits to flip.
        bits: u32,
    },
}

impl DiskFault {
    /// Whether a node may exit when it meets this fault, because it can no longer make writes durable.
    pub(crate) fn may_end_its_node(&self) -> bool {
        matches!(self, DiskFault::Full | DiskFault::Errors { .. })
    }
}

/// How the files of a dead node are damaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Damage {
    /// One file loses its last bytes. A shorter file becomes empty.
    #[display("{bytes} bytes off a file's end")]
    Truncate {
        /// Number of bytes to remove.
        bytes: u64,
    },
    /// Random bits of the files are flipped.
    #[display("{bits} bits flipped")]
    BitFlip {
        /// Number of bits to flip.
        bits: u32,
    },
}

/// How a wall clock is skewed.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, derive_more::Display)]
#[serde(tag = "kind", rename_all = "kebab-case", deny_unknown_fields)]
pub enum ClockFault {
    /// The clock is shifted by a fixed offset.
    #[display("{offset_ms:+} ms")]
    Jump {
        /// Milliseconds ahead (or behind, if negative) of the true time.
        offset_ms: i64,
    },
    /// The clock runs faster or slower.
    #[display("rate x{rate}")]
    Rate {
        /// Clock seconds per real second; 1 is a correct clock.
        rate: f64,
    },
    /// The clock alternates between an offset and the true time.
    #[display("strobe {offset_ms:+} ms every {period}")]
    Strobe {
        /// The offset in milliseconds, applied in every other period.
        offset_ms: i64,
        /// Time between switches.
        period: Span,
    },
}

/// How membership changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum MembershipChange {
    /// Add the node to the cluster.
    Add,
    /// Remove the node from the cluster.
    Remove,
    /// Transfer leadership to the node.
    Transfer,
    /// Remove the node, wipe its data, and add it back as a new member.
    Replace,
}

impl fmt::Display for DiskFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DiskFault::Full => f.write_str("full"),
            DiskFault::Errors { read, write, fsync } => {
                let calls = [("read", read), ("write", write), ("fsync", fsync)];
                let failing: Vec<String> = calls
                    .into_iter()
                    .filter(|(_, share)| **share != Probability::NEVER)
                    .map(|(call, share)| format!("{call} {share}"))
                    .collect();
                write!(f, "EIO on {}", failing.join(", "))
            }
            DiskFault::Slow { fsync } => write!(f, "fsync {fsync} slower"),
            DiskFault::BitFlip { bits } => write!(f, "{bits} bits flipped"),
        }
    }
}
