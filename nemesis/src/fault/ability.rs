//! The kinds of fault that a backend may or may not support.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A kind of fault that a backend may support, named as in plans, options and the output of `doctor`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ability {
    /// Cutting links.
    Partition,
    /// Degrading links in any way: delay, duplication, reordering, corruption, loss and bandwidth limits.
    Links,
    /// Dropping some of a link's packets.
    Loss,
    /// Limiting a link's bandwidth.
    Bandwidth,
    /// SIGKILL and start.
    Kill,
    /// SIGSTOP and SIGCONT.
    Pause,
    /// Discarding unsynced writes.
    PowerFailure,
    /// Disks that fail, fill up, slow down or corrupt data.
    Disk,
    /// Damaging the files of a dead node.
    Damage,
    /// Skewing wall clocks.
    Clock,
    /// Membership changes.
    Membership,
}

impl Ability {
    /// Every ability, in display order.
    pub const ALL: [Ability; 11] = [
        Ability::Partition,
        Ability::Links,
        Ability::Loss,
        Ability::Bandwidth,
        Ability::Kill,
        Ability::Pause,
        Ability::PowerFailure,
        Ability::Disk,
        Ability::Damage,
        Ability::Clock,
        Ability::Membership,
    ];
}

impl fmt::Display for Ability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Ability::Partition => "partition",
            Ability::Links => "links",
            Ability::Loss => "loss",
            Ability::Bandwidth => "bandwidth",
            Ability::Kill => "kill",
            Ability::Pause => "pause",
            Ability::PowerFailure => "power-failure",
            Ability::Disk => "disk",
            Ability::Damage => "damage",
            Ability::Clock => "clock",
            Ability::Membership => "membership",
        })
    }
}
