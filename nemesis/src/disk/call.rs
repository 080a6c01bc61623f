//! The calls that change a disk. They name inodes, not paths, and have already succeeded.

use std::ffi::OsString;
use std::ops::Range;

use super::image::{Attributes, Inode, Node};

/// A name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) folder: Inode,
    pub(crate) name: OsString,
}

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
    /// `is_mapped` says that the kernel wrote back a memory map, which the process had changed at an unknown time.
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
    /// `sync` or `syncfs`.
    SyncAll,
    /// The kernel commits the journal by itself.
    Commit,
    /// The kernel writes a file back by itself.
    WriteBack {
        inode: Inode,
    },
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
}

/// A journaled change. Each is atomic.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Link {
        entry: Entry,
        inode: Inode,
    },
    Unlink {
        entry: Entry,
        inode: Inode,
    },
    /// `other` is the inode that `to` had named. With `is_exchange` it moves to `from`.
    Rename {
        from: Entry,
        to: Entry,
        inode: Inode,
        other: Option<Inode>,
        is_exchange: bool,
    },
    Resize {
        inode: Inode,
        length: u64,
    },
    /// Zeroes a range of bytes.
    Punch {
        inode: Inode,
        bytes: Range<u64>,
    },
    /// Allocates pages without writing them.
    Reserve {
        inode: Inode,
        pages: Range<u64>,
    },
    Attributes {
        inode: Inode,
        attributes: Attributes,
    },
}

impl Change {
    /// The inode that it names or changes.
    pub(super) fn inode(&self) -> Inode {
        let (Self::Link { inode, .. }
        | Self::Unlink { inode, .. }
        | Self::Rename { inode, .. }
        | Self::Resize { inode, .. }
        | Self::Punch { inode, .. }
        | Self::Reserve { inode, .. }
        | Self::Attributes { inode, .. }) = self;
        *inode
    }

    /// The directories whose entries it changes.
    pub(crate) fn folders(&self) -> Vec<Inode> {
        match self {
            Self::Link { entry, .. } | Self::Unlink { entry, .. } => vec![entry.folder],
            Self::Rename { from, to, .. } => vec![from.folder, to.folder],
            _ => Vec::new(),
        }
    }

    /// Whether it changes the contents of its file.
    pub(super) fn changes_contents(&self) -> bool {
        matches!(self, Self::Resize { .. } | Self::Punch { .. })
    }
}
