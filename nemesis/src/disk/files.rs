//! Copies an image from and to a directory of a real file system.

use std::collections::BTreeMap;
use std::ffi::{CString, OsStr, OsString};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::fcntl::AT_FDCWD;
use nix::libc;
use nix::sys::stat::{Mode, SFlag, UtimensatFlags, mknod, utimensat};
use nix::sys::time::TimeSpec;

use super::image::{Entry, Image, Inode, Kind, Node, ROOT};
use super::pages::{PAGE, Pages};

/// The kernel's limit on the value of an extended attribute, and on a list of their names.
const XATTR_BYTES: usize = 1 << 16;

impl Image {
    /// Reads a directory, without the entries in it that are named in `except`. Device files are left out.
    ///
    /// # Errors
    /// If something in it cannot be read.
    pub fn load(path: &Path, except: &[&str]) -> io::Result<Image> {
        let owner = fs::metadata(path)?;
        let mut image = Image::empty(owner.uid(), owner.gid());
        image
            .nodes
            .entry(ROOT)
            .and_modify(|root| (root.attributes.mode, root.modified_ns) = (mode_of(&owner), time_of(&owner)));
        let (mut open, mut linked) = (vec![(path.to_owned(), ROOT)], BTreeMap::new());
        while let Some((path, folder)) = open.pop() {
            for entry in fs::read_dir(path)? {
                let entry = entry?;
                let name = entry.file_name();
                if folder == ROOT && except.iter().any(|left_out| name == *left_out) {
                    continue;
                }
                let meta = entry.metadata()?;
                let Some(node) = read(&entry.path(), &meta)? else {
                    continue;
                };
                let next = image.nodes.len() as Inode + 1;
                let inode = *linked.entry((meta.dev(), meta.ino())).or_insert(next);
                open.extend(node.is_folder().then(|| (entry.path(), inode)));
                image.nodes.entry(inode).or_insert(node);
                image.set_entry(&Entry { folder, name }, Some(inode));
            }
        }
        Ok(image)
    }

    /// Replaces the contents of a directory, which is created if it is missing. Files are written sparsely.
    ///
    /// # Errors
    /// If the directory cannot be emptied or written.
    pub fn save(&self, path: &Path) -> io::Result<()> {
        // A directory stays writable for its owner, who must be able to remove it.
        self.save_with(path, 0o700)
    }

    /// Like [`Self::save`]. Directories get `more` permissions than they have.
    pub(super) fn save_with(&self, path: &Path, more: u32) -> io::Result<()> {
        fs::create_dir_all(path)?;
        for entry in fs::read_dir(path)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                fs::remove_dir_all(entry.path())?;
            } else {
                fs::remove_file(entry.path())?;
            }
        }
        let mut written: BTreeMap<Inode, PathBuf> = BTreeMap::new();
        for (below, inode, node) in self.walk() {
            let path = path.join(below);
            match written.get(&inode) {
                Some(first) => fs::hard_link(first, &path)?,
                None => write(&path, node)?,
            }
            written.entry(inode).or_insert(path);
        }
        written.insert(ROOT, path.to_owned());
        for (inode, path) in written {
            let node = self.node(inode)?;
            let time = TimeSpec::from(Duration::from_nanos(node.modified_ns));
            utimensat(AT_FDCWD, &path, &time, &time, UtimensatFlags::NoFollowSymlink)?;
            let mode = u32::from(node.attributes.mode) | if node.is_folder() { more } else { 0 };
            if !matches!(node.kind, Kind::Link(_)) {
                fs::set_permissions(path, Permissions::from_mode(mode))?;
            }
        }
        Ok(())
    }
}

fn mode_of(meta: &fs::Metadata) -> u16 {
    (meta.mode() & 0o7777) as u16
}

fn time_of(meta: &fs::Metadata) -> u64 {
    let seconds = u64::try_from(meta.mtime()).unwrap_or(0);
    seconds
        .saturating_mul(1_000_000_000)
        .saturating_add_signed(meta.mtime_nsec())
}

fn read(path: &Path, meta: &fs::Metadata) -> io::Result<Option<Node>> {
    let kind = match meta.file_type() {
        kind if kind.is_dir() => Kind::Folder(BTreeMap::new()),
        kind if kind.is_symlink() => Kind::Link(fs::read_link(path)?),
        kind if kind.is_fifo() => Kind::Fifo,
        kind if kind.is_socket() => Kind::Socket,
        kind if kind.is_file() => {
            let mut pages = Pages::default();
            let (bytes, is_sparse) = (fs::read(path)?, meta.blocks() * 512 < meta.len());
            for (offset, page) in (0..).step_by(PAGE).zip(bytes.chunks(PAGE)) {
                if !is_sparse || page != &[0; PAGE][..page.len()] {
                    pages.write(offset, page);
                }
            }
            pages.resize(bytes.len() as u64);
            let reserved = meta.len().div_ceil(PAGE as u64)..meta.blocks() * 512 / PAGE as u64;
            if !reserved.is_empty() {
                pages.reserve(reserved);
            }
            Kind::File(pages)
        }
        _ => return Ok(None),
    };
    let mut node = Node::new(kind, mode_of(meta), meta.uid(), meta.gid());
    node.modified_ns = time_of(meta);
    node.attributes.extended = extended_attributes(&CString::new(path.as_os_str().as_bytes())?);
    Ok(Some(node))
}

/// A file's extended attributes in the `user` namespace; none if its file system has none.
fn extended_attributes(path: &CString) -> BTreeMap<OsString, Vec<u8>> {
    let mut names = vec![0u8; XATTR_BYTES];
    // SAFETY: the call writes at most `names.len()` bytes to the buffer.
    let length = unsafe { libc::llistxattr(path.as_ptr(), names.as_mut_ptr().cast(), names.len()) };
    names.truncate(length.try_into().unwrap_or(0));
    let with_value = |name: &[u8]| {
        let (text, mut value) = (CString::new(name).ok()?, vec![0u8; XATTR_BYTES]);
        // SAFETY: the call writes at most `value.len()` bytes to the buffer.
        let length = unsafe {
            libc::lgetxattr(
                path.as_ptr(),
                text.as_ptr(),
                value.as_mut_ptr().cast(),
                value.len(),
            )
        };
        Some((
            OsStr::from_bytes(name).to_owned(),
            value[..length.try_into().ok()?].to_vec(),
        ))
    };
    names
        .split(|byte| *byte == 0)
        .filter(|name| name.starts_with(b"user."))
        .filter_map(with_value)
        .collect()
}

fn write(path: &Path, node: &Node) -> io::Result<()> {
    match &node.kind {
        Kind::Folder(_) => fs::create_dir(path)?,
        Kind::Link(target) => std::os::unix::fs::symlink(target, path)?,
        Kind::Fifo => mknod(path, SFlag::S_IFIFO, Mode::S_IRWXU, 0)?,
        Kind::Socket => mknod(path, SFlag::S_IFSOCK, Mode::S_IRWXU, 0)?,
        Kind::File(pages) => {
            let file = File::create(path)?;
            for number in pages.page_numbers() {
                file.write_all_at(pages.page(number), number * PAGE as u64)?;
            }
            file.set_len(pages.length())?;
        }
    }
    // Ignore errors. Only root can change a file's owner, but the owner can differ only if the node ran as root too.
    let _ = std::os::unix::fs::lchown(path, Some(node.attributes.uid), Some(node.attributes.gid));
    for (name, value) in &node.attributes.extended {
        let (path, name) = (
            CString::new(path.as_os_str().as_bytes())?,
            CString::new(name.as_bytes())?,
        );
        // SAFETY: the call only reads the two strings and `value.len()` bytes of the value.
        if unsafe {
            libc::lsetxattr(
                path.as_ptr(),
                name.as_ptr(),
                value.as_ptr().cast(),
                value.len(),
                0,
            )
        } != 0
        {
            let error = io::Error::last_os_error();
            return Err(io::Error::new(
                error.kind(),
                format!("cannot set the extended attribute {name:?} of {path:?}: {error}"),
            ));
        }
    }
    Ok(())
}
