//! One version of a disk's contents: a tree of inodes, and the changes that a journal makes to it.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{OsStr, OsString};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::path::{Path, PathBuf};

use nix::errno::Errno;

use super::pages::{PAGE, Pages};

/// An inode number.
pub(crate) type Inode = u64;
/// The root directory.
pub(crate) const ROOT: Inode = 1;

/// A file, directory or other object.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) kind: Kind,
    pub(crate) attributes: Attributes,
    /// The modification time in nanoseconds since the Unix epoch.
    pub(crate) modified_ns: u64,
    /// The number of entries that name it.
    pub(crate) links: u32,
}

/// The type and contents of a node.
#[derive(Clone, Debug)]
pub(crate) enum Kind {
    File(Pages),
    Folder(BTreeMap<OsString, Inode>),
    Link(PathBuf),
    Fifo,
    Socket,
}

/// The permissions, owner and extended attributes of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Attributes {
    pub(crate) mode: u16,
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) extended: BTreeMap<OsString, Vec<u8>>,
    /// The modification time that was last set explicitly. It distinguishes states that differ in nothing else.
    pub(crate) given_time_ns: Option<u64>,
}

impl Node {
    pub(crate) fn new(kind: Kind, mode: u16, uid: u32, gid: u32) -> Node {
        let extended = BTreeMap::new();
        Node {
            kind,
            attributes: Attributes {
                mode,
                uid,
                gid,
                extended,
                given_time_ns: None,
            },
            modified_ns: 0,
            links: 0,
        }
    }

    pub(crate) fn file(mode: u16, uid: u32, gid: u32) -> Node {
        Node::new(Kind::File(Pages::default()), mode, uid, gid)
    }

    pub(crate) fn folder(mode: u16, uid: u32, gid: u32) -> Node {
        Node::new(Kind::Folder(BTreeMap::new()), mode, uid, gid)
    }

    pub(crate) fn is_folder(&self) -> bool {
        matches!(self.kind, Kind::Folder(_))
    }
}

/// A name in a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) folder: Inode,
    pub(crate) name: OsString,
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
    /// Moves `inode` from `from` to `to`. `other` is the inode that `to` named before, which moves to
    /// `from` if `is_exchange`.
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
    /// Frees the whole pages that make up a range of bytes.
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
    pub(crate) fn inode(&self) -> Inode {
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

    /// The bytes that it removes from its file.
    pub(super) fn discarded(&self) -> Range<u64> {
        match self {
            Self::Resize { length, .. } => *length..u64::MAX,
            Self::Punch { bytes, .. } => bytes.clone(),
            _ => 0..0,
        }
    }

    /// Applies what it does to its file's contents. Returns whether it sets the length.
    pub(super) fn apply_to(&self, file: &mut Pages) -> bool {
        match self {
            Self::Resize { length, .. } => file.set_length(*length),
            Self::Punch { bytes, .. } => file.punch(bytes.start, bytes.end - bytes.start),
            Self::Reserve { pages, .. } => file.reserve(pages.clone()),
            _ => {}
        }
        matches!(self, Self::Resize { .. })
    }
}

/// The contents of a directory tree. Clones share their data.
#[derive(Clone, Debug)]
pub struct Image {
    pub(super) nodes: BTreeMap<Inode, Node>,
}

impl Image {
    pub(crate) fn empty(uid: u32, gid: u32) -> Image {
        let root = Node {
            links: 1,
            ..Node::folder(0o755, uid, gid)
        };
        Image {
            nodes: BTreeMap::from([(ROOT, root)]),
        }
    }

    /// The root directory alone.
    pub fn emptied(&self) -> Image {
        let root = |node: &Node| {
            (
                ROOT,
                Node {
                    kind: Kind::Folder(BTreeMap::new()),
                    ..node.clone()
                },
            )
        };
        Image {
            nodes: self.nodes.get(&ROOT).map(root).into_iter().collect(),
        }
    }

    /// A hash of the paths, attributes and contents, and of the order in which the files were modified. It is valid only
    /// within one process.
    pub fn digest(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        let mut nodes = self.walk();
        nodes.sort_by_key(|(.., node)| matches!(node.kind, Kind::File(_)).then_some(node.modified_ns));
        for (path, _, node) in nodes {
            (
                path,
                &node.attributes,
                node.links,
                std::mem::discriminant(&node.kind),
            )
                .hash(&mut hasher);
            match &node.kind {
                Kind::File(pages) => pages.hash(&mut hasher),
                Kind::Link(target) => target.hash(&mut hasher),
                Kind::Folder(_) | Kind::Fifo | Kind::Socket => {}
            }
        }
        hasher.finish()
    }

    pub(crate) fn node(&self, inode: Inode) -> Result<&Node, Errno> {
        self.nodes.get(&inode).ok_or(Errno::ENOENT)
    }

    /// The entries of a directory.
    pub(crate) fn names(&self, folder: Inode) -> Result<&BTreeMap<OsString, Inode>, Errno> {
        match &self.node(folder)?.kind {
            Kind::Folder(names) => Ok(names),
            _ => Err(Errno::ENOTDIR),
        }
    }

    pub(crate) fn lookup(&self, folder: Inode, name: &OsStr) -> Result<Inode, Errno> {
        self.names(folder)?.get(name).copied().ok_or(Errno::ENOENT)
    }

    pub(crate) fn file(&self, inode: Inode) -> Result<&Pages, Errno> {
        match &self.node(inode)?.kind {
            Kind::File(pages) => Ok(pages),
            Kind::Folder(_) => Err(Errno::EISDIR),
            _ => Err(Errno::EINVAL),
        }
    }

    pub(super) fn file_mut(&mut self, inode: Inode) -> Option<&mut Pages> {
        match &mut self.nodes.get_mut(&inode)?.kind {
            Kind::File(pages) => Some(pages),
            _ => None,
        }
    }

    /// Bytes in use.
    pub(crate) fn allocated(&self) -> u64 {
        let all = self.nodes.values().map(|node| match &node.kind {
            Kind::File(pages) => pages.allocated(),
            _ => PAGE as u64,
        });
        all.sum()
    }

    /// The number of blocks that the directories and files occupy. An unlinked file still counts while it is open.
    pub(crate) fn blocks(&self, is_open: impl Fn(Inode) -> bool) -> u64 {
        let kept = (self.nodes.iter()).filter(|(inode, node)| node.links > 0 || is_open(**inode));
        kept.map(|(_, node)| match &node.kind {
            Kind::File(pages) => pages.allocated() / PAGE as u64,
            _ => node.is_folder().into(),
        })
        .sum()
    }

    /// Applies a change, whether or not the changes before it were applied.
    pub(super) fn apply(&mut self, change: &Change) {
        match change {
            Change::Link { entry, inode } => self.set_entry(entry, Some(*inode)),
            Change::Unlink { entry, .. } => self.set_entry(entry, None),
            Change::Rename {
                from,
                to,
                inode,
                other,
                is_exchange,
            } => {
                self.set_entry(from, other.filter(|_| *is_exchange));
                self.set_entry(to, Some(*inode));
            }
            Change::Resize { inode, .. } | Change::Punch { inode, .. } | Change::Reserve { inode, .. } => {
                self.change_file(*inode, |file| _ = change.apply_to(file));
            }
            Change::Attributes { inode, attributes } => {
                if let Some(node) = self.nodes.get_mut(inode) {
                    node.attributes.clone_from(attributes);
                }
            }
        }
    }

    pub(super) fn change_file(&mut self, inode: Inode, change: impl FnOnce(&mut Pages)) {
        if let Some(pages) = self.file_mut(inode) {
            change(pages);
        }
    }

    pub(super) fn set_entry(&mut self, entry: &Entry, inode: Option<Inode>) {
        let Some(Kind::Folder(names)) = self.nodes.get_mut(&entry.folder).map(|node| &mut node.kind) else {
            return;
        };
        let before = match inode {
            Some(inode) => names.insert(entry.name.clone(), inode),
            None => names.remove(&entry.name),
        };
        for (inode, step) in [(inode, 1), (before, -1)] {
            if let Some(node) = inode.and_then(|inode| self.nodes.get_mut(&inode)) {
                node.links = node.links.saturating_add_signed(step);
            }
        }
    }

    /// Removes the inodes that cannot be reached from the root, and any second name of a directory, as
    /// a file system's recovery does.
    pub(super) fn prune(&mut self) {
        let reached: Vec<(PathBuf, Inode)> = self
            .walk()
            .into_iter()
            .map(|(path, inode, _)| (path, inode))
            .collect();
        let kept: BTreeSet<Inode> = reached.iter().map(|(_, inode)| *inode).chain([ROOT]).collect();
        self.nodes.retain(|inode, _| kept.contains(inode));
        for (inode, node) in &mut self.nodes {
            node.links = u32::from(*inode == ROOT);
            if let Kind::Folder(names) = &mut node.kind {
                names.clear();
            }
        }
        for (path, inode) in reached {
            if let Some(entry) = self.entry_of(&path) {
                self.set_entry(&entry, Some(inode));
            }
        }
    }

    /// Makes the paths that match, and everything below them, the same as in `live`, another version of this image.
    pub(crate) fn spare(&mut self, live: &Image, matches: impl Fn(&Path) -> bool) {
        let is_spared = |path: &Path| path.ancestors().any(&matches);
        let spared = Vec::from_iter(live.walk().into_iter().filter(|(path, ..)| is_spared(path)));
        // With the directories above them, which sort first.
        let paths = BTreeSet::from_iter(spared.iter().flat_map(|(path, ..)| path.ancestors()));
        let inodes = BTreeSet::from_iter(paths.iter().flat_map(|path| live.find(path)));
        let before = self.clone();
        for (path, inode, _) in before.walk() {
            let is_outdated = (is_spared(&path) || inodes.contains(&inode)) && live.find(&path) != Ok(inode);
            if let Some(entry) = before.entry_of(&path).filter(|_| is_outdated) {
                self.set_entry(&entry, None);
            }
        }
        for path in paths {
            let (Some(entry), Ok(inode)) = (live.entry_of(path), live.find(path)) else {
                continue;
            };
            let mut node = live.nodes[&inode].clone();
            if node.is_folder() {
                node.kind = Kind::Folder(self.names(inode).cloned().unwrap_or_default());
            }
            self.nodes.insert(inode, node);
            self.set_entry(&entry, Some(inode));
        }
        self.prune();
    }

    pub(super) fn entry_of(&self, path: &Path) -> Option<Entry> {
        let (folder, name) = (self.find(path.parent()?).ok()?, path.file_name()?.to_owned());
        Some(Entry { folder, name })
    }

    /// Resolves a path relative to the root.
    pub(crate) fn find(&self, path: &Path) -> Result<Inode, Errno> {
        path.iter()
            .try_fold(ROOT, |folder, name| self.lookup(folder, name))
    }

    /// A path of an inode, relative to the root; `None` if it has no name.
    pub(crate) fn path_of(&self, inode: Inode) -> Option<PathBuf> {
        if inode == ROOT {
            return Some(PathBuf::new());
        }
        self.walk()
            .into_iter()
            .find_map(|(path, found, _)| (found == inode).then_some(path))
    }

    /// Whether the root directory is empty.
    pub(crate) fn is_empty(&self) -> bool {
        self.names(ROOT).is_ok_and(BTreeMap::is_empty)
    }

    /// Every name below the root, with its inode. A directory comes before its contents, and only once.
    pub(crate) fn walk(&self) -> Vec<(PathBuf, Inode, &Node)> {
        let (mut found, mut visited) = (Vec::new(), BTreeSet::new());
        let mut open = vec![(PathBuf::new(), ROOT)];
        while let Some((path, inode)) = open.pop() {
            let Ok(node) = self.node(inode) else { continue };
            if let Kind::Folder(names) = &node.kind {
                if !visited.insert(inode) {
                    continue;
                }
                open.extend(names.iter().rev().map(|(name, inode)| (path.join(name), *inode)));
            }
            if inode != ROOT {
                found.push((path, inode, node));
            }
        }
        found
    }
}

impl Image {
    /// Like [`Image::save`], but read-only directories stay so. Only the lab's privileges can remove them.
    pub fn save_exactly(&self, path: &Path) -> std::io::Result<()> {
        self.save_with(path, 0)
    }
}
