//! The disk image: its visible contents, and what would survive a power failure. No FUSE, clock or thread.
//!
//! Durability follows POSIX rather than a more forgiving file system: a file's contents are durable after
//! `fsync` of the file, and a name is durable after `fsync` of its directory. There is one exception, which
//! all common Linux file systems provide and programs rely on: `fsync` of a file also makes its current names
//! durable.

mod durable;
mod losses;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use super::pages::{PAGE, Pages};

/// An inode number.
pub(crate) type Inode = u64;
/// The root directory.
pub(crate) const ROOT: Inode = 1;

/// The error of a failed call.
pub(crate) type Errno = nix::errno::Errno;

/// A file, folder or link.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) kind: Kind,
    pub(crate) mode: u16,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    /// The modification time in nanoseconds since the Unix epoch.
    pub(crate) modified_ns: u64,
    /// The number of open handles. An open file outlives its names.
    opens: u32,
    changes: losses::Changes,
}

/// The type and contents of a node.
#[derive(Clone, Debug)]
pub(crate) enum Kind {
    /// A file: its visible and durable contents, and the numbers of its dirty pages.
    File {
        live: Pages,
        safe: Pages,
        dirty: BTreeSet<u64>,
    },
    /// A directory: its visible and durable entries.
    Folder {
        live: BTreeMap<OsString, Inode>,
        safe: BTreeMap<OsString, Inode>,
    },
    /// A symbolic link.
    Link(PathBuf),
}

/// The whole disk.
#[derive(Debug)]
pub(crate) struct Image {
    nodes: BTreeMap<Inode, Node>,
    next: Inode,
}

impl Image {
    pub(crate) fn new(uid: u32, gid: u32) -> Image {
        let kind = Kind::Folder {
            live: BTreeMap::new(),
            safe: BTreeMap::new(),
        };
        let root = Node {
            kind,
            mode: 0o755,
            uid,
            gid,
            modified_ns: 0,
            opens: 1,
            changes: losses::Changes::default(),
        };
        Image {
            nodes: BTreeMap::from([(ROOT, root)]),
            next: ROOT + 1,
        }
    }

    pub(crate) fn node(&self, inode: Inode) -> Result<&Node, Errno> {
        self.nodes.get(&inode).ok_or(Errno::ENOENT)
    }

    pub(crate) fn node_mut(&mut self, inode: Inode) -> Result<&mut Node, Errno> {
        self.nodes.get_mut(&inode).ok_or(Errno::ENOENT)
    }

    /// The visible entries of a directory.
    pub(crate) fn names(&self, folder: Inode) -> Result<&BTreeMap<OsString, Inode>, Errno> {
        match &self.node(folder)?.kind {
            Kind::Folder { live, .. } => Ok(live),
            _ => Err(Errno::ENOTDIR),
        }
    }

    fn names_mut(&mut self, folder: Inode) -> Result<&mut BTreeMap<OsString, Inode>, Errno> {
        match &mut self.node_mut(folder)?.kind {
            Kind::Folder { live, .. } => Ok(live),
            _ => Err(Errno::ENOTDIR),
        }
    }

    pub(crate) fn lookup(&self, folder: Inode, name: &OsStr) -> Result<Inode, Errno> {
        self.names(folder)?.get(name).copied().ok_or(Errno::ENOENT)
    }

    /// The number of visible hard links to an inode.
    pub(crate) fn links(&self, inode: Inode) -> u32 {
        let all = self.nodes.values().filter_map(|node| match &node.kind {
            Kind::Folder { live, .. } => Some(live.values().filter(|found| **found == inode).count() as u32),
            _ => None,
        });
        all.sum::<u32>().max(u32::from(inode == ROOT))
    }

    /// Bytes in use.
    pub(crate) fn allocated(&self) -> u64 {
        let all = self.nodes.values().map(|node| match &node.kind {
            Kind::File { live, .. } => live.allocated(),
            _ => PAGE as u64,
        });
        all.sum()
    }

    /// Adds `node` to a directory under `name`.
    pub(crate) fn make(&mut self, folder: Inode, name: &OsStr, node: Node) -> Result<Inode, Errno> {
        if self.names(folder)?.contains_key(name) {
            return Err(Errno::EEXIST);
        }
        let inode = self.next;
        self.next += 1;
        self.nodes.insert(inode, node);
        self.names_mut(folder)?.insert(name.to_owned(), inode);
        Ok(inode)
    }

    /// Creates an open file without a name. Closing it removes it.
    pub(crate) fn anonymous(&mut self) -> Inode {
        let inode = self.next;
        self.next += 1;
        self.nodes.insert(
            inode,
            Node {
                opens: 1,
                ..Node::file(0o600, 0, 0)
            },
        );
        inode
    }

    /// Creates a hard link.
    pub(crate) fn link(&mut self, inode: Inode, folder: Inode, name: &OsStr) -> Result<(), Errno> {
        self.node(inode)?;
        let names = self.names_mut(folder)?;
        if names.contains_key(name) {
            return Err(Errno::EEXIST);
        }
        names.insert(name.to_owned(), inode);
        Ok(())
    }

    pub(crate) fn unlink(&mut self, folder: Inode, name: &OsStr) -> Result<(), Errno> {
        let inode = self.lookup(folder, name)?;
        if matches!(self.node(inode)?.kind, Kind::Folder { .. }) {
            return Err(Errno::EISDIR);
        }
        self.names_mut(folder)?.remove(name);
        self.collect();
        Ok(())
    }

    pub(crate) fn rmdir(&mut self, folder: Inode, name: &OsStr) -> Result<(), Errno> {
        let inode = self.lookup(folder, name)?;
        if !self.names(inode)?.is_empty() {
            return Err(Errno::ENOTEMPTY);
        }
        self.names_mut(folder)?.remove(name);
        self.collect();
        Ok(())
    }

    /// Renames an entry. An existing target is replaced only if `replace` is set.
    pub(crate) fn rename(
        &mut self,
        (folder, name): (Inode, &OsStr),
        (to_folder, to_name): (Inode, &OsStr),
        replace: bool,
    ) -> Result<(), Errno> {
        let inode = self.lookup(folder, name)?;
        if let Ok(there) = self.lookup(to_folder, to_name) {
            if !replace {
                return Err(Errno::EEXIST);
            }
            if there == inode {
                return Ok(());
            }
            let is_folder = |kind: &Kind| matches!(kind, Kind::Folder { .. });
            match (
                is_folder(&self.node(inode)?.kind),
                is_folder(&self.node(there)?.kind),
            ) {
                (true, false) => return Err(Errno::ENOTDIR),
                (false, true) => return Err(Errno::EISDIR),
                (true, true) if !self.names(there)?.is_empty() => return Err(Errno::ENOTEMPTY),
                _ => {}
            }
        }
        self.names(to_folder)?;
        self.names_mut(folder)?.remove(name);
        self.names_mut(to_folder)?.insert(to_name.to_owned(), inode);
        self.collect();
        Ok(())
    }

    pub(crate) fn opened(&mut self, inode: Inode) -> Result<(), Errno> {
        self.node_mut(inode)?.opens += 1;
        Ok(())
    }

    pub(crate) fn closed(&mut self, inode: Inode) {
        if let Ok(node) = self.node_mut(inode) {
            node.opens = node.opens.saturating_sub(1);
        }
        self.collect();
    }

    /// A file's visible contents.
    pub(crate) fn file(&self, inode: Inode) -> Result<&Pages, Errno> {
        match &self.node(inode)?.kind {
            Kind::File { live, .. } => Ok(live),
            Kind::Folder { .. } => Err(Errno::EISDIR),
            Kind::Link(_) => Err(Errno::EINVAL),
        }
    }

    /// Changes a file's bytes; `touched` are the pages that it may change.
    pub(crate) fn change(
        &mut self,
        inode: Inode,
        touched: std::ops::Range<u64>,
        change: impl FnOnce(&mut Pages),
    ) -> Result<(), Errno> {
        let Kind::File { live, dirty, .. } = &mut self.node_mut(inode)?.kind else {
            return Err(Errno::EISDIR);
        };
        change(live);
        dirty.extend(touched);
        Ok(())
    }

    pub(crate) fn resize(&mut self, inode: Inode, length: u64) -> Result<(), Errno> {
        let old = self.file(inode)?.length();
        let (from, to) = (old.min(length), old.max(length));
        // Any page from the shorter length on may have changed. Pages that never existed need no syncing.
        let page = PAGE as u64;
        let present = from / page..to.div_ceil(page).min(from / page + 1);
        let Kind::File { live, safe, dirty } = &mut self.node_mut(inode)?.kind else {
            return Err(Errno::EISDIR);
        };
        live.resize(length);
        dirty.extend(present);
        if length < old {
            dirty.extend(safe.page_numbers(from / page));
        }
        Ok(())
    }

    /// Removes the nodes that are not open and have neither a visible nor a durable name.
    fn collect(&mut self) {
        loop {
            let mut named = BTreeSet::from([ROOT]);
            for node in self.nodes.values() {
                if let Kind::Folder { live, safe } = &node.kind {
                    named.extend(live.values().chain(safe.values()).copied());
                }
            }
            let before = self.nodes.len();
            self.nodes
                .retain(|inode, node| named.contains(inode) || node.opens > 0);
            if self.nodes.len() == before {
                return;
            }
        }
    }

    /// Resolves a path relative to the root.
    pub(crate) fn find(&self, path: &Path) -> Result<Inode, Errno> {
        path.iter()
            .try_fold(ROOT, |folder, name| self.lookup(folder, name))
    }

    /// A visible path of an inode, relative to the root; `None` if it has no name.
    pub(crate) fn path_of(&self, inode: Inode) -> Option<PathBuf> {
        if inode == ROOT {
            return Some(PathBuf::new());
        }
        self.nodes.keys().find_map(|folder| {
            let (name, _) = self
                .names(*folder)
                .ok()?
                .iter()
                .find(|(_, found)| **found == inode)?;
            Some(self.path_of(*folder)?.join(name))
        })
    }

    /// Whether the root directory is empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.names(ROOT).is_ok_and(BTreeMap::is_empty)
    }

    /// All visible nodes with their paths. Directories come before their contents.
    pub(crate) fn walk(&self) -> Vec<(PathBuf, &Node)> {
        let mut found = Vec::new();
        let mut open = vec![(PathBuf::new(), ROOT)];
        while let Some((path, inode)) = open.pop() {
            let Ok(node) = self.node(inode) else { continue };
            if let Kind::Folder { live, .. } = &node.kind {
                open.extend(live.iter().map(|(name, inode)| (path.join(name), *inode)));
            }
            if inode != ROOT {
                found.push((path, node));
            }
        }
        found.sort_by(|a, b| a.0.cmp(&b.0));
        found
    }
}

impl Node {
    pub(crate) fn new(kind: Kind, mode: u16, uid: u32, gid: u32) -> Node {
        Node {
            kind,
            mode,
            uid,
            gid,
            modified_ns: 0,
            opens: 0,
            changes: losses::Changes::default(),
        }
    }

    pub(crate) fn file(mode: u16, uid: u32, gid: u32) -> Node {
        let kind = Kind::File {
            live: Pages::default(),
            safe: Pages::default(),
            dirty: BTreeSet::new(),
        };
        Node::new(kind, mode, uid, gid)
    }

    pub(crate) fn folder(mode: u16, uid: u32, gid: u32) -> Node {
        Node::new(
            Kind::Folder {
                live: BTreeMap::new(),
                safe: BTreeMap::new(),
            },
            mode,
            uid,
            gid,
        )
    }
}
