//! Raft on openraft: its type parameters, settings and storage.
//!
//! The version is pinned exactly, since the 0.10 alphas change their API. An upgrade affects more than this
//! folder: `rpc`, `node`, `api`, `planted`, `run`, `backup::restore` and `cli::inspect` use openraft's types
//! too. 0.10 is used because it confirms reads in batches (0.9 needs a round of messages for each), and has
//! pre-vote and leader transfer.
//!
//! - [`log`] stores entries and votes, with one fsync per batch;
//! - [`queue`] is the job queue of its writer thread;
//! - [`wal`] is the on-disk format of the log;
//! - [`machine`] applies committed entries to the [`State`](crate::state::State);
//! - [`snapshot`] writes that state to files and reads it back;
//! - [`data_dir`] opens the directory that holds both;
//! - `codec` defines how openraft's types are encoded, so that an upgrade changes no stored byte.

pub(crate) mod codec;
pub(crate) mod data_dir;
pub mod hooks;
pub mod log;
pub(crate) mod machine;
#[cfg(test)]
mod mem_disk;
pub(crate) mod proposals;
pub(crate) mod queue;
pub mod snapshot;
pub mod wal;

use openraft::alias as of;

use crate::config::Config;
use crate::config::cluster::{NodeId, Peer};
use crate::state::command::{Command, Outcome};

/// The runtime for openraft's tasks.
#[cfg(not(feature = "simulation"))]
pub type Runtime = openraft::impls::TokioRuntime;
/// The runtime for openraft's tasks, with seeded randomness for election timeouts.
#[cfg(feature = "simulation")]
pub type Runtime = openraft_rt::deterministic_rng::DeterministicRng<openraft::impls::TokioRuntime>;

openraft::declare_raft_types!(
    /// openraft's parameters for this store.
    pub TypeConfig:
        D = Command,
        R = Outcome,
        NodeId = NodeId,
        Node = Peer,
        LeaderId = openraft::impls::leader_id_std::LeaderId<u64, NodeId>,
        AsyncRuntime = Runtime,
);

/// The consensus engine of this store.
pub type Raft = openraft::Raft<TypeConfig, machine::Machine>;
/// An entry of the log.
pub type Entry = of::EntryOf<TypeConfig>;
/// Term and index of an entry.
pub type LogId = of::LogIdOf<TypeConfig>;
/// A term, and the node that this one voted for or follows in it.
pub type Vote = of::VoteOf<TypeConfig>;
/// The membership as of some log entry.
pub type StoredMembership = of::StoredMembershipOf<TypeConfig>;
/// A snapshot's last log id and membership.
pub type SnapshotMeta = of::SnapshotMetaOf<TypeConfig>;
/// A snapshot's metadata and file.
pub type Snapshot = of::SnapshotOf<TypeConfig, snapshot::SnapshotFile>;

/// openraft's settings for this node.
///
/// # Errors
/// openraft's validation error, if the timings are inconsistent.
pub fn settings(config: &Config) -> Result<openraft::Config, openraft::ConfigError> {
    openraft::Config {
        cluster_name: config.cluster_id.clone(),
        heartbeat_interval: config.heartbeat_ms,
        election_timeout_min: config.election_min_ms,
        election_timeout_max: config.election_max_ms,
        enable_pre_vote: Some(true),
        // A restarted leader must win a new election. With restored leadership it could serve reads from a
        // state machine that lacks acknowledged writes.
        enable_leader_restore: Some(false),
        // The node triggers snapshots itself, by entry count or log size.
        snapshot_policy: openraft::SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: config.log_keep,
        purge_batch_size: 1,
        replication_lag_threshold: u64::MAX,
        max_payload_entries: 1024,
        install_snapshot_timeout: 60_000,
        backoff: Some("50ms 50ms 50ms ..100ms".to_owned()),
        ..openraft::Config::default()
    }
    .validate()
}
