//! Planted bugs, which test the test suite. Compiled only with the feature `planted-bugs`.
//!
//! Each bug is a wrapper around a hook, so the surrounding code is the production code:
//! - [`service`]: the request paths, and replies to other nodes;
//! - [`machine`]: applying commands and taking snapshots;
//! - [`storage`]: writing and recovering the log.

mod machine;
mod service;
mod storage;

use std::sync::Arc;

use anyhow::bail;

use crate::config::Config;
use crate::raft::hooks::Seams;
use crate::run::{Ready, Running};

/// A planted bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Bug {
    /// Reads answer from the local state, unconfirmed, on every node.
    FollowerRead,
    /// A node that believes it is the leader serves reads without asking a quorum.
    LeaderLocalRead,
    /// A leader trusts a confirmation for ten seconds.
    LeaseTooLong,
    /// A new leader answers reads before it has committed an entry of its own term, so
    /// it does not know yet what its predecessor acknowledged.
    ReadIndexBeforeFirstCommit,
    /// A set is acknowledged when it is handed to the log, before a majority has it.
    AckBeforeCommit,
    /// A cas reads first, compares, and then proposes a plain set; a transaction that compares does likewise.
    CasNotAtomic,
    /// A write that timed out is reported as not applied.
    TimeoutAsFail,
    /// Retries with the same idempotency key are applied again.
    DupApply,
    /// Only a client's highest request number is checked: late requests are dropped, but reported as applied.
    SessionSeqGreater,
    /// A vote is not written to disk.
    VoteNotPersisted,
    /// Nothing is ever fsynced.
    NoFsync,
    /// Recovery repairs the checksum of a torn batch and accepts it.
    TornTailAccepted,
    /// The last entries of the log are dropped at every start.
    LogTruncatedOnRestart,
    /// Snapshots omit the stored responses of client sessions.
    SnapshotWithoutSessions,
    /// A snapshot lacks the last entry that it claims to hold.
    SnapshotOffByOne,
    /// A snapshot holds a membership in which the node that wrote it is the only voter.
    SnapshotStaleMembership,
    /// A node that installs a snapshot keeps its old data, but adopts the snapshot's index.
    StaleSnapshotInstall,
    /// Deletes are applied only where they were proposed.
    DeleteIgnoredOnReplica,
    /// Followers skip one entry in 64.
    ApplySkipsOne,
    /// A follower accepts entries although it lacks those before them.
    AppendEntriesIgnoresPrev,
    /// A node that was removed is given every vote it asks for.
    MemberRemovedStillVotes,
    /// A set with an older wall clock than the key's last is dropped.
    ClockOrderedWrites,
    /// A group goes on applying writes to slots that it has handed over.
    WriteAfterHandover,
    /// A move leaves the idempotency records in the source group.
    MoveWithoutSessions,
}

const BUGS: &[(&str, Bug)] = &[
    ("ack-before-commit", Bug::AckBeforeCommit),
    ("append-entries-ignores-prev", Bug::AppendEntriesIgnoresPrev),
    ("apply-skips-one", Bug::ApplySkipsOne),
    ("cas-not-atomic", Bug::CasNotAtomic),
    ("clock-ordered-writes", Bug::ClockOrderedWrites),
    ("delete-ignored-on-replica", Bug::DeleteIgnoredOnReplica),
    ("dup-apply", Bug::DupApply),
    ("follower-read", Bug::FollowerRead),
    ("leader-local-read", Bug::LeaderLocalRead),
    ("lease-too-long", Bug::LeaseTooLong),
    ("log-truncated-on-restart", Bug::LogTruncatedOnRestart),
    ("member-removed-still-votes", Bug::MemberRemovedStillVotes),
    ("move-without-sessions", Bug::MoveWithoutSessions),
    ("no-fsync", Bug::NoFsync),
    ("readindex-before-first-commit", Bug::ReadIndexBeforeFirstCommit),
    ("session-seq-greater", Bug::SessionSeqGreater),
    ("snapshot-off-by-one", Bug::SnapshotOffByOne),
    ("snapshot-stale-membership", Bug::SnapshotStaleMembership),
    ("snapshot-without-sessions", Bug::SnapshotWithoutSessions),
    ("stale-snapshot-install", Bug::StaleSnapshotInstall),
    ("timeout-as-fail", Bug::TimeoutAsFail),
    ("torn-tail-accepted", Bug::TornTailAccepted),
    ("vote-not-persisted", Bug::VoteNotPersisted),
    ("write-after-handover", Bug::WriteAfterHandover),
];

/// The names of all bugs, in order.
pub fn names() -> impl Iterator<Item = &'static str> {
    BUGS.iter().map(|(name, _)| *name)
}

/// Validates bug names.
///
/// # Errors
/// If a name is unknown.
pub fn checked_names(names: Vec<String>) -> anyhow::Result<Vec<String>> {
    for name in &names {
        if !BUGS.iter().any(|(known, _)| known == name) {
            bail!("unknown planted bug '{name}': see `kvnode bugs`");
        }
    }
    Ok(names)
}

/// The bugs of one run.
#[derive(Debug, Clone)]
pub struct Bugs(Arc<[Bug]>);

impl Bugs {
    /// Those that the configuration names.
    pub fn of(config: &Config) -> Bugs {
        let named = |(name, _): &&(&str, Bug)| config.bugs.iter().any(|bug| bug == name);
        Bugs(BUGS.iter().filter(named).map(|(_, bug)| *bug).collect())
    }

    fn has(&self, bug: Bug) -> bool {
        self.0.contains(&bug)
    }
}

/// Runs a node that misbehaves as its configuration says.
///
/// # Errors
/// As [`crate::run::run`].
pub fn run(config: Config, ready: Ready) -> Running {
    let bugs = Bugs::of(&config);
    let seams = Seams {
        rules: Arc::new(machine::PlantedRules::new(config.id.clone(), bugs.clone())),
        keeping: Arc::new(bugs.clone()),
    };
    let disk = Arc::new(storage::PlantedDisk { bugs: bugs.clone() });
    let wrap = |node| Arc::new(service::Planted::new(node, bugs));
    Box::pin(crate::run::run(config, disk, seams, wrap, ready))
}
