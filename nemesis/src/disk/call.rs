//! The calls that change a disk. They name inodes, not paths, and have already succeeded.

use std::ops::Range;

use super::image::{Change, Entry, Inode, Node};

/// One call. Calls are numbered from 1, in the order in which they took effect.
#[derive(Clone, Debug)]
pub(crate) enum Call {
    /// Creates an inode, with a name unless it is a temporary file.
    Create {
        inode: Inode,
        node: Node,
        entry: Option<Entry>,
    },
    Change(Change),
    /// A write to a file. With `is_mapped` it is the kernel's write-back of a memory map, which the process had changed
    /// at an unknown earlier time.
    Write {
        inode: Inode,
        offset: u64,
        data: Vec<u8>,
        is_mapped: bool,
    },
    /// A sync that began after call number `began`.
    Sync {
        inode: Inode,
        began: usize,
        scope: SyncScope,
    },
    FailedSync {
        inode: Inode,
    },
    /// `fallocate` of a range that ends within the file. ext4 records that end as the length, without waiting for appends.
    Expose {
        inode: Inode,
        length: u64,
    },
    /// `sync_file_range` with its flags. It lets pages overtake earlier ones, and makes nothing durable by itself.
    WriteRange {
        inode: Inode,
        pages: Range<u64>,
        flags: u32,
    },
    /// `sync` or `syncfs`.
    SyncAll,
    /// The kernel commits the journal by itself.
    Commit,
    /// The kernel writes a file back by itself.
    WriteBack {
        inode: Inode,
    },
}

impl Call {
    /// Whether it makes something durable.
    pub(crate) fn is_sync(&self) -> bool {
        matches!(
            self,
            Call::Sync { .. } | Call::SyncAll | Call::Commit | Call::WriteBack { .. }
        )
    }
}

/// What a sync of one inode covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SyncScope {
    /// `fsync`, which includes the modification time.
    All,
    /// `fdatasync`.
    Data,
    /// `msync` of these pages.
    Pages(Range<u64>),
    /// A write to these pages through `O_DSYNC`, or with `has_metadata` through `O_SYNC`.
    Written { pages: Range<u64>, has_metadata: bool },
}
