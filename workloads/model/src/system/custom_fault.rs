//! The `[fault.*]` tables: operator actions, and damage to selected files.

use nemesis::fault::{Damage, FilePattern};
use nemesis::{FaultKind, FaultSpec, Target};
use serde::Deserialize;

use super::operation::Operation;
use super::template::Template;

/// A fault that a system file defines.
#[derive(Debug, Clone, Deserialize)]
#[serde(try_from = "RawFault")]
pub struct CustomFault {
    /// The nodes that the fault targets. If this is a single name, it may name a role instead of a node.
    pub target: Target,
    pub kind: CustomKind,
}

/// What such a fault does to a node.
#[derive(Debug, Clone)]
pub enum CustomKind {
    /// Sends it these requests.
    Request(Box<Operation>),
    /// Runs this command on the clients' side.
    Shell(Template),
    /// Kills it and damages its files.
    Damage(Damage, Option<FilePattern>),
}

impl CustomFault {
    /// This fault as a schedule holds it, called `name` and aimed at `target`.
    pub(super) fn aimed_at(&self, name: &str, target: Target) -> FaultSpec {
        FaultSpec::from(match self.kind.clone() {
            CustomKind::Damage(damage, files) => FaultKind::Damage {
                target,
                damage,
                files,
            },
            CustomKind::Request(_) | CustomKind::Shell(_) => FaultKind::Action {
                name: name.to_owned(),
                target,
            },
        })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RawFault {
    target: Option<Target>,
    request: Option<Operation>,
    shell: Option<Template>,
    flip_bits: Option<u32>,
    truncate_bytes: Option<u64>,
    files: Option<FilePattern>,
}

impl TryFrom<RawFault> for CustomFault {
    type Error = &'static str;

    fn try_from(raw: RawFault) -> Result<Self, Self::Error> {
        let kind = match (raw.request, raw.shell, raw.flip_bits, raw.truncate_bytes) {
            (_, _, Some(0), _) | (_, _, _, Some(0)) => {
                return Err("`flip_bits` and `truncate_bytes` must be at least 1");
            }
            (None, None, Some(bits), None) => CustomKind::Damage(Damage::BitFlip { bits }, raw.files),
            (None, None, None, Some(bytes)) => CustomKind::Damage(Damage::Truncate { bytes }, raw.files),
            (_, _, None, None) if raw.files.is_some() => {
                return Err("`files` needs `flip_bits` or `truncate_bytes`");
            }
            (Some(request), None, None, None) => CustomKind::Request(Box::new(request)),
            (None, Some(shell), None, None) => CustomKind::Shell(shell),
            _ => {
                return Err(
                    "a fault needs exactly one of `request`, `shell`, `flip_bits` and `truncate_bytes`",
                );
            }
        };
        Ok(Self {
            target: raw.target.unwrap_or(Target::One),
            kind,
        })
    }
}
