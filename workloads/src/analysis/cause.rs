//! The causes that a diagnosis can report. Their names appear in `results.json`, so their meanings must not change.

use serde::Serialize;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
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
    /// A description of the bug. It mentions a leader only if `has_leader` is set.
    pub(super) fn sentence(self, has_leader: bool) -> &'static str {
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
            Self::DamagedFile => "the system used a damaged file without detecting or repairing the damage",
            Self::BadRecovery => {
                "state did not survive a restart: it had never reached a file, or recovery discarded or misread it"
            }
            Self::LostInFailover if has_leader => {
                "a node that lacked acknowledged writes took over as the leader"
            }
            Self::LostInFailover => {
                "writes were acknowledged before they were replicated, and the nodes that lacked them prevailed"
            }
            Self::AdminOperation => "a membership change or an operator's action was not handled safely",
            Self::ClockDependence => "the outcome of a write depends on a node's wall clock",
            Self::DroppedWrite => {
                "the normal request path acknowledges writes that it does not apply: no fault was involved"
            }
            Self::EarlyAcknowledgement => "the leader acknowledges writes before it has applied them",
            Self::StaleRead if has_leader => {
                "a node served reads from outdated state, as a deposed leader or a lagging follower has"
            }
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
            Self::CannotTell => "cannot tell",
        }
    }

    /// Whether it concerns what a node keeps on its disk.
    pub(super) fn is_storage(self) -> bool {
        matches!(
            self,
            Self::UnsyncedData
                | Self::UnsyncedName
                | Self::TornWrite
                | Self::IgnoredDiskError
                | Self::DamagedFile
                | Self::BadRecovery
        )
    }
}
