//! The kinds of fault that a backend may or may not support.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What a backend may or may not be able to do, by the name used in plans,
/// options and the doctor's table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ability {
    /// Cutting links.
    Partition,
    /// Worsening links in every way: delay, duplication, reordering, corruption, and
    /// the two below.
    Links,
    /// Losing some packets of a link.
    Loss,
    /// Making a link narrow.
    Bandwidth,
    /// SIGKILL and start.
    Kill,
    /// SIGSTOP and SIGCONT.
    Pause,
    /// Losing what was not synced.
    PowerFailure,
    /// Disks that fail, fill up, slow down or rot.
    Disk,
    /// Damaging the files of a dead node.
    Damage,
    /// Wrong wall clocks.
    Clock,
    /// Membership changes.
    Membership,
}

impl Ability {
    /// Every ability, in the order of tables.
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
