//! The disk model: which states a power failure can leave after a sequence of file-system calls.
//!
//! It has no FUSE, clock or thread. The lab's simulated disk feeds it a node's calls, and draws one state when the power
//! fails. A [`Trace`] keeps the calls, so that a [`Replay`] can list the states after each of them.
//!
//! # Rules
//! Under [`Rules::Journaled`] every state is one that ext4 or xfs can leave:
//! - Changes of names, lengths and attributes are journaled. They persist as a prefix of their order.
//! - A sync makes its file's data durable, and the journal up to that file's last change of metadata. It covers only the
//!   writes that ended before it began. `fdatasync` needs only the metadata that locates the data, and `msync` or a
//!   synchronous write covers only its range.
//! - Each dirty page survives in any of the versions that it has had. An overwritten page can also tear between sectors.
//! - A write that allocates space or extends the file is visible only through the journal, so it survives only together
//!   with every earlier journaled change. An overwrite needs nothing from the journal.
//! - Appended data survives as a prefix, with the two exceptions of `Model::needed_beyond`.
//! - Pages that `sync_file_range` has written and waited for become durable at a later sync of any file. If they needed
//!   space, that sync must commit a later part of the journal.
//! - A failed sync marks its pages clean without writing them (Rebello et al., ATC 2020).
//! - The journal is committed after 5 seconds, and a dirty file is written back after 30.

mod call;
mod dirty;
mod files;
mod image;
mod losses;
mod model;
mod pages;
mod spoil;
mod states;
#[cfg(test)]
mod tests;
mod trace;
mod watcher;

use serde::{Deserialize, Serialize};

pub(crate) use call::{Call, SyncScope};
pub use image::Image;
pub(crate) use image::{Change, Entry, Inode, Kind, Node, ROOT};
pub(crate) use model::Model;
pub use pages::AtomicWrite;
pub(crate) use pages::{PAGE, Pages};
pub use spoil::{Spoil, spoiled};
pub use states::Deviation;
pub(crate) use trace::{CallLog, Paths, Unseen};
pub use trace::{Replay, Trace, TracedCall, UNSEEN_SYNCS};
pub(crate) use watcher::Watcher;
pub use watcher::{FileChange, FileEvent, OnFileEvent};

/// What a file system guarantees about the changes that were not synced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Rules {
    /// Only the states that ext4 or xfs can leave
    #[default]
    Journaled,
    /// A name is durable only after a sync of its directory, and each unsynced name can be lost alone
    Posix,
}
