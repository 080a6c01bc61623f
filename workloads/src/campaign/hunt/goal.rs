//! The goals of the scenarios: the situations that a hunt tries to bring about.

use super::experiment::{Entry, Scenario};
use crate::verdict::situation::Situation;

/// What a scenario must reach to have tested anything.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Goal {
    Overlap,
    Recovery,
    Failover,
    SnapshotTransfer,
    UnsyncedDataLost,
    /// A fault outlasted the system's timeouts.
    Timeout,
    /// Each family of faults took effect.
    Faults,
}

impl Goal {
    pub(super) const ALL: [Self; 7] = [
        Self::Overlap,
        Self::Recovery,
        Self::Failover,
        Self::SnapshotTransfer,
        Self::UnsyncedDataLost,
        Self::Timeout,
        Self::Faults,
    ];

    /// The scenario that tries again after a miss.
    pub(super) fn pursuer(self) -> Scenario {
        match self {
            Self::Overlap => Scenario::Quiet,
            Self::Recovery => Scenario::Crashes,
            Self::Failover => Scenario::Failover,
            Self::SnapshotTransfer => Scenario::Absence,
            Self::UnsyncedDataLost => Scenario::Outage,
            Self::Timeout => Scenario::Timeouts,
            Self::Faults => Scenario::Survey,
        }
    }

    /// The situation by which a run records it.
    pub(super) fn situation(self) -> Option<Situation> {
        match self {
            Self::Overlap => Some(Situation::Overlap),
            Self::Recovery => Some(Situation::Recovery),
            Self::Failover => Some(Situation::Failover),
            Self::SnapshotTransfer => Some(Situation::SnapshotTransfer),
            Self::UnsyncedDataLost => Some(Situation::UnsyncedDataLost),
            Self::Timeout | Self::Faults => None,
        }
    }

    /// How often the conclusive runs have reached it.
    pub(super) fn count(self, past: &[Entry]) -> u64 {
        let of_run = |entry: &Entry| match self.situation() {
            Some(situation) => entry.observation.situations.get(&situation).copied().unwrap_or(0),
            None if self == Self::Timeout && !entry.reached(Scenario::Timeouts) => 0,
            None => entry.observation.faults.values().sum::<usize>() as u64,
        };
        past.iter()
            .filter(|entry| entry.is_conclusive())
            .map(of_run)
            .sum()
    }

    /// How many runs have aimed at it. Those of a release that recorded no situations do not count.
    pub(super) fn attempts(self, past: &[Entry]) -> u32 {
        let recorded = past
            .iter()
            .filter(|entry| !entry.observation.situations.is_empty());
        recorded
            .filter(|entry| entry.scenarios().any(|it| it.row().goal == self))
            .count() as u32
    }

    /// The number of attempts, as long as none has reached it.
    pub(super) fn misses(self, past: &[Entry]) -> u32 {
        if self.count(past) == 0 {
            self.attempts(past)
        } else {
            0
        }
    }
}
