//! `kvnode inspect DIR`: describes and verifies a data directory without changing it.

use std::path::Path;

use anyhow::{Context, bail};
use openraft::entry::RaftEntry;

use crate::env::fs::{self, RealDisk};
use crate::raft::LogId;
use crate::raft::data_dir::{self, Owner};
use crate::raft::snapshot::SnapshotDir;
use crate::raft::wal;

/// The result of inspecting a data directory.
#[derive(Debug, Default)]
pub(super) struct Report {
    /// A description of the contents, one line per item.
    pub found: Vec<String>,
    /// Missing or damaged data, with the file and, if known, the offset. The rest is still read, since it may
    /// be the only surviving copy.
    pub damage: Vec<anyhow::Error>,
}

/// Reads and describes everything in a data directory.
///
/// # Errors
/// If it is not a data directory, or a running node uses it.
pub(super) fn inspect(directory: &Path) -> anyhow::Result<Report> {
    let shown = directory.display();
    if fs::is_locked(&directory.join("lock")) {
        // A write in progress would look like damage.
        bail!("{shown}: a running kvnode uses this directory: stop it first")
    }
    let mut report = Report::default();
    match data_dir::owner(directory) {
        Ok(None) => bail!("{shown}: not a kvnode data directory"),
        Ok(Some(owner)) => report.found.push(about(&owner)),
        Err(error) => report.damage.push(error.into()),
    }
    let purged = report.log(directory).unwrap_or_else(|error| {
        report.damage.push(error);
        None
    });
    match report.snapshots(directory) {
        Ok(held) => {
            let held = data_dir::check_snapshot(directory, purged, held);
            report.damage.extend(held.err().map(Into::into));
        }
        Err(error) => report.damage.push(error),
    }
    Ok(report)
}

fn about(owner: &Owner) -> String {
    format!(
        "node {:?} of cluster {:?}, incarnation {}",
        owner.node, owner.cluster, owner.incarnation
    )
}

impl Report {
    /// Describes the log, and returns the last purged entry.
    fn log(&mut self, directory: &Path) -> anyhow::Result<Option<LogId>> {
        let log = wal::inspect(&RealDisk, &directory.join("log"))?;
        self.found.extend(log.files);
        let kept = log.kept;
        self.found.extend(kept.vote.map(|vote| format!("vote {vote}")));
        self.found
            .extend(kept.purged.map(|id| format!("purged up to {id}")));
        self.found
            .push(match (kept.entries.first(), kept.entries.last()) {
                (Some(first), Some(last)) => format!("entries {} to {}", first.index(), last.index()),
                _ => "no entries".to_owned(),
            });
        Ok(kept.purged)
    }

    /// Describes the snapshots, and returns the last entry that the newest one covers.
    fn snapshots(&mut self, directory: &Path) -> anyhow::Result<Option<LogId>> {
        let mut held = None;
        let snapshots = SnapshotDir::look(&directory.join("snapshots"));
        for snapshot in snapshots.snapshots().context("cannot list the snapshots")? {
            let (meta, state) = snapshot.read()?;
            held = meta.last_log_id;
            self.found.push(format!(
                "{}: {} keys, {} bytes, {} idempotency records, state {:032x}, covers {meta}",
                snapshot.path.display(),
                state.len(),
                state.bytes(),
                state.sessions().len(),
                state.digest()
            ));
        }
        Ok(held)
    }
}
