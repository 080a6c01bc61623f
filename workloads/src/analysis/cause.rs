//! The causes that a diagnosis can report. Their names appear in `results.json`, so their meanings must not change.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum CauseKind {
    UnsyncedData,
    UnsyncedName,
    TornWrite,
    IgnoredDiskError,
    DamagedFile,
    BadRecovery,
    LostInFailover,
    AdminOperation,
    ClockDependence,
    DroppedWrite,
    EarlyAcknowledgement,
    StaleRead,
    ReplicaDivergence,
    DuplicateApply,
    FailedWriteApplied,
    NonAtomicCas,
    WeakIsolation,
    WatchDelivery,
    BrokenLease,
    CorruptValue,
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
            Self::DroppedWrite => "the system drops acknowledged writes in normal operation",
            Self::EarlyAcknowledgement => "the leader acknowledges writes before its own reads see them",
            Self::StaleRead => "a node served reads from outdated state",
            Self::ReplicaDivergence => {
                "a replica skipped, repeated or reordered writes, or does not apply them deterministically"
            }
            Self::DuplicateApply => "a retried or replayed request was not deduplicated",
            Self::FailedWriteApplied => {
                "a request whose outcome was unknown was reported as failed, by the system or by a rule of the system file"
            }
            Self::NonAtomicCas => {
                "the comparison and the write are separate steps, and another write came between them"
            }
            Self::WeakIsolation => {
                "transactions are not atomic, or run at a weaker isolation level than the one checked"
            }
            Self::WatchDelivery => {
                "a watch resumed from the wrong revision, or is not fed from the committed log"
            }
            Self::BrokenLease => {
                "a lock was granted although its lease had ended, or while another holder's lease was alive"
            }
            Self::CorruptValue => "data was corrupted, or mixed up with another key's or another request's",
            Self::CannotTell => "cannot tell from this run",
        }
    }
}
