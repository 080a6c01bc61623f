//! The `disk-loss` event of a history: the files that one node lost in a power failure.

use std::time::Instant;

use nemesis::NodeId;
use nemesis::fault::{Loss, LostFile};
use serde::{Deserialize, Serialize};

use super::numbers::count;

/// The most files that one event lists.
const MOST_FILES: usize = 200;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DiskLoss {
    pub node: String,
    pub files: Vec<FileLoss>,
    /// How many more files there were.
    pub omitted: usize,
    /// One sentence for each kind of call that the disk had seen and does not model.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unmodelled: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct FileLoss {
    /// The path, relative to the node's data directory.
    pub path: String,
    pub lost: LossKind,
    /// The bytes written since the last successful sync.
    pub bytes: u64,
    /// The path that the file reverted to, if a rename was lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) earlier_path: Option<String>,
    /// The first lost change, on the run's clock. That clock starts after the nodes, so this can be negative.
    pub from_ns: i64,
    /// The last lost change.
    pub to_ns: i64,
    /// When the node last synced any other file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) synced_elsewhere_ns: Option<i64>,
}

/// See [`Loss`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LossKind {
    File,
    Writes,
    Torn,
    FailedSync,
    Rename,
    Name,
    Deletion,
}

impl DiskLoss {
    /// `start` is the zero of the run's clock.
    pub fn new(node: &NodeId, files: &[LostFile], unmodelled: &[String], start: Instant) -> Self {
        let on_clock = |at: Instant| {
            let (after, before) = (
                at.saturating_duration_since(start),
                start.saturating_duration_since(at),
            );
            after.as_nanos() as i64 - before.as_nanos() as i64
        };
        let convert = |file: &LostFile| {
            let (lost, earlier_path) = match &file.loss {
                Loss::File => (LossKind::File, None),
                Loss::Torn => (LossKind::Torn, None),
                Loss::FailedSync => (LossKind::FailedSync, None),
                Loss::Rename(path) => (LossKind::Rename, Some(path.display().to_string())),
                Loss::Name => (LossKind::Name, None),
                Loss::Deletion => (LossKind::Deletion, None),
                _ => (LossKind::Writes, None),
            };
            FileLoss {
                path: file.path.display().to_string(),
                lost,
                bytes: file.bytes,
                earlier_path,
                from_ns: on_clock(file.first_change),
                to_ns: on_clock(file.last_change),
                synced_elsewhere_ns: file.synced_elsewhere.map(on_clock),
            }
        };
        let mut listed: Vec<FileLoss> = files.iter().map(convert).collect();
        listed.sort_by_key(|file| (file.lost == LossKind::Deletion, file.from_ns));
        listed.truncate(MOST_FILES);
        Self {
            node: node.to_string(),
            omitted: files.len() - listed.len(),
            files: listed,
            unmodelled: unmodelled.to_vec(),
        }
    }
}

impl FileLoss {
    /// What happened to the file, as a sentence without its node.
    pub fn sentence(&self) -> String {
        let (path, bytes) = (&self.path, count(self.bytes));
        let (from, to) = (moment(self.from_ns), moment(self.to_ns));
        let when = if self.to_ns - self.from_ns < 10_000_000 || self.to_ns < 0 {
            if self.from_ns < 0 {
                from
            } else {
                format!("at {from}")
            }
        } else {
            format!("from {from} to {to}")
        };
        match self.lost {
            LossKind::File => format!("`{path}` was written {when} and never synced ({bytes} bytes)"),
            LossKind::Writes => {
                format!("`{path}` lost {bytes} bytes that were written {when} and not synced")
            }
            LossKind::Torn => {
                format!("`{path}` kept only a part of the {bytes} unsynced bytes written {when}")
            }
            LossKind::FailedSync => format!(
                "`{path}` lost writes whose sync had failed; the first was at {}",
                moment(self.from_ns)
            ),
            LossKind::Rename => format!(
                "`{path}` was renamed from `{}` {when}, and its directory was not synced",
                self.earlier_path.as_deref().unwrap_or_default()
            ),
            LossKind::Name => {
                format!("`{path}` got its name {when}, and is gone: its directory was not synced")
            }
            LossKind::Deletion => {
                format!("`{path}` was deleted {when}, and came back: its directory was not synced")
            }
        }
    }
}

fn moment(nanos: i64) -> String {
    let seconds = nanos.unsigned_abs() as f64 / 1e9;
    if nanos < 0 {
        format!("{seconds:.2} s before the load")
    } else {
        format!("{seconds:.2} s")
    }
}
