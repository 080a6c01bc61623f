//! Starts openraft so that a restart does not shorten the leader's lease.
//!
//! A follower that acknowledges a leader promises to elect no other for one lease, and `level=lease` reads rely on that
//! (Ongaro 2014, section 6.4.1). The promise is not on disk, and openraft before 0.10.2 starts without it. A follower
//! that restarted quickly could then help elect a leader while the old one still served reads.

use std::sync::Arc;

use openraft::RaftNetworkFactory;
use openraft::network::NetSnapshot;
use openraft::raft::AppendEntriesRequest;
use openraft::storage::RaftLogReader;
use tracing::warn;

use super::log::LogStore;
use super::machine::Machine;
use super::snapshot::SnapshotFile;
use super::{Raft, TypeConfig, settings};
use crate::config::Config;

/// Starts Raft. If the node followed a leader when it stopped, it neither votes nor campaigns for one lease.
pub(crate) async fn start<N>(
    config: &Config,
    network: N,
    mut log: LogStore,
    machine: Machine,
) -> anyhow::Result<Raft>
where
    N: RaftNetworkFactory<TypeConfig, Network: NetSnapshot<TypeConfig, SnapshotData = SnapshotFile>>,
{
    let workers = tokio::runtime::Handle::current().metrics().num_workers();
    if workers > 1 {
        warn!(
            workers,
            "this version of openraft is safe only on a runtime with one worker thread (its issue 2245)"
        );
    }
    let followed = log.read_vote().await?;
    let followed = followed.filter(|vote| vote.committed && vote.leader_id.voted_for != config.id);
    let settings = openraft::Config {
        enable_elect: false,
        ..settings(config)?
    };
    let raft = Raft::new(config.id.clone(), Arc::new(settings), network, log, machine).await?;
    if let Some(vote) = followed {
        // Simulate a heartbeat from the last leader to renew its lease. With no entries and no log position, it has no
        // other effect.
        let heartbeat = AppendEntriesRequest {
            vote,
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        raft.append_entries(heartbeat).await?;
    }
    raft.runtime_config().elect(true);
    Ok(raft)
}
