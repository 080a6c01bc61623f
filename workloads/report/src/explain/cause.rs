//! The causes that a diagnosis can report. Their names appear in `results.json`, so their meanings must not change.

use serde::Serialize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum CauseKind {
    UnsyncedData,
    UnsyncedName,
    TornWrite,
    IgnoredDiskError,
    DamagedFile,
    BadRecovery,
    LostInFailover,
    AdminOperation,
    ClockDependence,
    StaleRead,
    CannotTell,
}

impl CauseKind {
    /// A description of the bug.
    pub(super) fn sentence(self) -> &'static str {
        match self {
            Self::UnsyncedData => {
                "the system relied on data that it had not synced to disk when the power failed"
            }
            Self::UnsyncedName => {
                "a file was synced but its directory was not, so the power failure undid a change of its name"
            }
            Self::TornWrite => "the power failure left a write half done, and recovery does not handle that",
            Self::IgnoredDiskError => {
                "a write or sync failed, and the system carried on as if it had succeeded"
            }
            Self::DamagedFile => "the system does not handle a damaged or missing file",
            Self::BadRecovery => {
                "a restart is not safe: state had never reached a file, or a node recovers or rejoins wrongly"
            }
            Self::LostInFailover => "nodes that lacked acknowledged writes took over",
            Self::AdminOperation => "a membership change or an operator's action was not handled safely",
            Self::ClockDependence => "the outcome of a write depends on a node's wall clock",
            Self::StaleRead => "a node served reads from outdated state",
            Self::CannotTell => "cannot tell from this run",
        }
    }
}
