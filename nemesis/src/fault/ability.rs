//! The kinds of fault that a backend may or may not support.

use serde::{Deserialize, Serialize};

/// A kind of fault that a backend may support, named as in plans, options and the output of `doctor`.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, derive_more::Display,
)]
#[display(rename_all = "kebab-case")]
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
