//! FUSE file system that serves the disk image and injects disk faults.
//!
//! The kernel never caches attributes or names (their TTL is zero), and caches pages only until the file is
//! closed. After a power failure it must not serve data that the disk has lost.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use fuser::{
    BsdFileFlags, Errno as FuseErrno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation,
    INodeNo, KernelConfig, LockOwner, OpenFlags, RenameFlags, ReplyAttr, ReplyCreate, ReplyData,
    ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request, TimeOrNow,
    WriteFlags,
};
use nix::libc;
use rand::RngExt;

use super::gate::{self, Call};
use super::image::{Errno, Image, Inode, Kind, Node, ROOT};
use super::pages::{PAGE, Pages};
use super::{Shared, State};
use crate::fault::link::Probability;

const NEVER_CACHED: Duration = Duration::ZERO;
/// The reported disk size in pages: 64 GiB.
const BLOCKS: u64 = 16 << 20;

/// The FUSE request handler.
#[derive(Debug)]
pub(super) struct Fs(pub(super) Arc<Shared>);

fn now_ns() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
}

fn errno(error: Errno) -> FuseErrno {
    FuseErrno::from_i32(error as i32)
}

impl State {
    fn attr(&self, inode: Inode) -> Result<FileAttr, Errno> {
        let node = self.image.node(inode)?;
        let (kind, size, allocated) = match &node.kind {
            Kind::File { live, .. } => (FileType::RegularFile, live.length(), live.allocated()),
            Kind::Folder { .. } => (FileType::Directory, PAGE as u64, PAGE as u64),
            Kind::Link(target) => (FileType::Symlink, target.as_os_str().len() as u64, 0),
        };
        let time = UNIX_EPOCH + Duration::from_nanos(node.modified_ns);
        Ok(FileAttr {
            ino: INodeNo(inode),
            size,
            blocks: allocated / 512,
            atime: time,
            mtime: time,
            ctime: time,
            crtime: time,
            kind,
            perm: node.mode,
            nlink: self.image.links(inode),
            uid: node.uid,
            gid: node.gid,
            rdev: 0,
            blksize: PAGE as u32,
            flags: 0,
        })
    }

    /// Fails with EIO with this probability, and always while the power is off.
    fn may_fail(&mut self, chance: Probability) -> Result<(), Errno> {
        if self.off {
            return Err(Errno::EIO);
        }
        if chance > Probability::NEVER && self.rng.random_bool(chance.get()) {
            self.refused += 1;
            return Err(Errno::EIO);
        }
        Ok(())
    }

    /// Fails with ENOSPC if the disk is full and `pages` is not zero.
    fn may_grow(&mut self, pages: u64) -> Result<(), Errno> {
        if self.faults.full && pages > 0 {
            self.refused += 1;
            return Err(Errno::ENOSPC);
        }
        Ok(())
    }

    /// Injects write errors. Called before every change to a directory entry.
    fn may_change_names(&mut self) -> Result<(), Errno> {
        self.may_fail(self.faults.write)
    }

    fn make(&mut self, parent: INodeNo, name: &OsStr, mut node: Node) -> Result<FileAttr, Errno> {
        self.may_change_names()?;
        self.may_grow(1)?;
        node.modified_ns = now_ns();
        let inode = self.image.make(parent.0, name, node)?;
        self.image.note_name(inode, Instant::now());
        self.attr(inode)
    }

    /// Injects write errors and records the change. Called before a name is renamed or removed.
    fn before_unlink(&mut self, folder: Inode, name: &OsStr) -> Result<(), Errno> {
        self.may_change_names()?;
        let inode = self.image.lookup(folder, name)?;
        self.image.note_name(inode, Instant::now());
        Ok(())
    }

    pub(super) fn read(&mut self, inode: Inode, offset: u64, length: usize) -> Result<Vec<u8>, Errno> {
        self.may_fail(self.faults.read)?;
        Ok(self.image.file(inode)?.read(offset, length))
    }

    pub(super) fn write(&mut self, inode: Inode, offset: u64, data: &[u8]) -> Result<u32, Errno> {
        self.may_fail(self.faults.write)?;
        let missing = self.image.file(inode)?.missing(offset, data.len());
        self.may_grow(missing)?;
        self.image
            .change(inode, Pages::touched(offset, data.len()), |pages| {
                pages.write(offset, data);
            })?;
        self.image.node_mut(inode)?.modified_ns = now_ns();
        self.image.note_write(inode, data.len(), Instant::now());
        self.written += data.len() as u64;
        Ok(data.len() as u32)
    }

    fn set(&mut self, inode: Inode, change: &Change) -> Result<FileAttr, Errno> {
        if let Some(size) = change.size {
            self.may_change_names()?;
            self.image.resize(inode, size)?;
            self.image.note_write(inode, 0, Instant::now());
        }
        let node = self.image.node_mut(inode)?;
        if let Some(mode) = change.mode {
            node.mode = (mode & 0o7777) as u16;
        }
        node.uid = change.uid.unwrap_or(node.uid);
        node.gid = change.gid.unwrap_or(node.gid);
        match change.modified {
            Some(TimeOrNow::SpecificTime(time)) => {
                let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
                node.modified_ns = u64::try_from(since.as_nanos()).unwrap_or(u64::MAX);
            }
            Some(TimeOrNow::Now) => node.modified_ns = now_ns(),
            None if change.size.is_some() => node.modified_ns = now_ns(),
            None => {}
        }
        self.attr(inode)
    }

    fn fallocate(&mut self, inode: Inode, offset: u64, length: u64, mode: i32) -> Result<(), Errno> {
        self.may_fail(self.faults.write)?;
        let old = self.image.file(inode)?.length();
        let zeroes = mode & (libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE) != 0;
        let known = libc::FALLOC_FL_KEEP_SIZE | libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE;
        if mode & !known != 0 {
            return Err(Errno::EOPNOTSUPP);
        }
        let end = offset.checked_add(length).ok_or(Errno::EFBIG)?;
        if zeroes {
            let touched = Pages::touched(offset, end.min(old).saturating_sub(offset) as usize);
            self.image
                .change(inode, touched, |pages| pages.punch(offset, length))?;
        } else {
            self.may_grow(self.image.file(inode)?.missing(offset, length as usize))?;
        }
        if mode & libc::FALLOC_FL_KEEP_SIZE == 0 && end > old {
            self.image.resize(inode, end)?;
        }
        self.image.note_write(inode, 0, Instant::now());
        Ok(())
    }
}

/// Syncs a file. Other calls proceed while a slow fsync waits, and their writes are synced with it, as on a
/// real disk with a queue.
///
/// A slow disk delays it by at most `longest`, and only until the fault ends or the node is killed or paused.
pub(super) fn sync(shared: &Shared, inode: Inode, longest: Duration) -> Result<(), Errno> {
    let mut state = shared.state.lock();
    state.asked += 1;
    let held = state.held;
    shared.changed.notify_all();
    let done = Instant::now() + state.faults.slow.min(longest);
    let slow =
        |state: &mut State| !state.off && !state.faults.slow.is_zero() && state.gate.interrupt.is_none();
    if done > Instant::now() {
        shared.changed.wait_while_until(&mut state, slow, done);
    }
    let waits = |state: &mut State| held.is_some() && state.held == held;
    shared.changed.wait_while(&mut state, waits);
    state.syncs += 1;
    let chance = state.faults.fsync;
    let synced = state.may_fail(chance);
    match synced {
        Ok(()) => state.image.sync(inode),
        // Keep the pages dirty: in a torn power failure, some of their sectors may still survive.
        Err(_) if state.off => {}
        Err(_) => state.image.forget_dirty(inode),
    }
    synced
}

fn sync_folder(shared: &Shared, inode: Inode) -> Result<(), Errno> {
    let mut state = shared.state.lock();
    state.syncs += 1;
    let chance = state.faults.fsync;
    state.may_fail(chance).map(|()| state.image.sync_folder(inode))
}

/// The path of the synced file or directory, for matching traps.
fn synced_path(image: &Image, inode: Inode) -> Vec<PathBuf> {
    match inode {
        ROOT => vec![".".into()],
        inode => image.path_of(inode).into_iter().collect(),
    }
}

impl Fs {
    /// Performs a call that the gate may block. It waits on its own thread, so that the disk keeps serving
    /// reads and writes however many calls are blocked.
    fn gated(
        &self,
        call: Call,
        paths: impl FnOnce(&Image) -> Vec<PathBuf> + Send + 'static,
        perform: impl FnOnce(&Shared) -> Result<(), Errno> + Send + 'static,
        reply: ReplyEmpty,
    ) {
        if !self.0.state.lock().gate.is_active() {
            return empty(perform(&self.0), reply);
        }
        let shared = Arc::clone(&self.0);
        let serve = move || empty(gate::pass(&shared, call, paths, || perform(&shared)), reply);
        // A call must not fail for a lack of threads, so the job is handed over only to a thread that runs.
        let (jobs, job) = std::sync::mpsc::channel::<Box<dyn FnOnce() + Send>>();
        let waiter = std::thread::Builder::new().name("lab-disk-call".into());
        drop(waiter.spawn(move || job.into_iter().for_each(|serve| serve())));
        if let Err(unsent) = jobs.send(Box::new(serve)) {
            (unsent.0)();
        }
    }
}

/// What `setattr` may change.
struct Change {
    mode: Option<u32>,
    uid: Option<u32>,
    gid: Option<u32>,
    size: Option<u64>,
    modified: Option<TimeOrNow>,
}

fn entry(made: Result<FileAttr, Errno>, reply: ReplyEntry) {
    match made {
        Ok(attr) => reply.entry(&NEVER_CACHED, &attr, Generation(0)),
        Err(error) => reply.error(errno(error)),
    }
}

fn empty(done: Result<(), Errno>, reply: ReplyEmpty) {
    match done {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(errno(error)),
    }
}

fn permissions(mode: u32, umask: u32) -> u16 {
    (mode & 0o7777 & !umask) as u16
}

impl Filesystem for Fs {
    fn init(&mut self, _request: &Request, config: &mut KernelConfig) -> std::io::Result<()> {
        // Use the largest write size that the kernel allows.
        if let Err(most) = config.set_max_write(1 << 20) {
            let _ = config.set_max_write(most);
        }
        Ok(())
    }

    fn lookup(&self, _request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let state = self.0.state.lock();
        entry(
            state
                .image
                .lookup(parent.0, name)
                .and_then(|inode| state.attr(inode)),
            reply,
        );
    }

    fn getattr(&self, _request: &Request, inode: INodeNo, _handle: Option<FileHandle>, reply: ReplyAttr) {
        match self.0.state.lock().attr(inode.0) {
            Ok(attr) => reply.attr(&NEVER_CACHED, &attr),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn setattr(
        &self,
        _request: &Request,
        inode: INodeNo,
        mode: Option<u32>,
        uid: Option<u32>,
        gid: Option<u32>,
        size: Option<u64>,
        _accessed: Option<TimeOrNow>,
        modified: Option<TimeOrNow>,
        _changed: Option<SystemTime>,
        _handle: Option<FileHandle>,
        _created: Option<SystemTime>,
        _chgtime: Option<SystemTime>,
        _bkuptime: Option<SystemTime>,
        _flags: Option<BsdFileFlags>,
        reply: ReplyAttr,
    ) {
        match self.0.state.lock().set(
            inode.0,
            &Change {
                mode,
                uid,
                gid,
                size,
                modified,
            },
        ) {
            Ok(attr) => reply.attr(&NEVER_CACHED, &attr),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn readlink(&self, _request: &Request, inode: INodeNo, reply: ReplyData) {
        let state = self.0.state.lock();
        match state.image.node(inode.0).map(|node| &node.kind) {
            Ok(Kind::Link(target)) => reply.data(target.as_os_str().as_encoded_bytes()),
            Ok(_) => reply.error(FuseErrno::EINVAL),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn mknod(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        umask: u32,
        _device: u32,
        reply: ReplyEntry,
    ) {
        if mode & libc::S_IFMT != libc::S_IFREG {
            return reply.error(FuseErrno::EPERM);
        }
        let node = Node::file(permissions(mode, umask), request.uid(), request.gid());
        entry(self.0.state.lock().make(parent, name, node), reply);
    }

    fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        umask: u32,
        reply: ReplyEntry,
    ) {
        let node = Node::folder(permissions(mode, umask), request.uid(), request.gid());
        entry(self.0.state.lock().make(parent, name, node), reply);
    }

    fn unlink(&self, _request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let mut state = self.0.state.lock();
        empty(
            state
                .before_unlink(parent.0, name)
                .and_then(|()| state.image.unlink(parent.0, name)),
            reply,
        );
    }

    fn rmdir(&self, _request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let mut state = self.0.state.lock();
        empty(
            state
                .may_change_names()
                .and_then(|()| state.image.rmdir(parent.0, name)),
            reply,
        );
    }

    fn symlink(&self, request: &Request, parent: INodeNo, name: &OsStr, target: &Path, reply: ReplyEntry) {
        let node = Node::new(Kind::Link(target.to_owned()), 0o777, request.uid(), request.gid());
        entry(self.0.state.lock().make(parent, name, node), reply);
    }

    fn rename(
        &self,
        _request: &Request,
        parent: INodeNo,
        name: &OsStr,
        to_parent: INodeNo,
        to_name: &OsStr,
        flags: RenameFlags,
        reply: ReplyEmpty,
    ) {
        if flags.contains(RenameFlags::RENAME_EXCHANGE) {
            return reply.error(FuseErrno::EINVAL);
        }
        let replace = !flags.contains(RenameFlags::RENAME_NOREPLACE);
        let ends = [(parent.0, name.to_owned()), (to_parent.0, to_name.to_owned())];
        let [from, to] = ends.clone();
        let paths = move |image: &Image| {
            let paths = ends
                .iter()
                .filter_map(|(folder, name)| Some(image.path_of(*folder)?.join(name)));
            paths.collect()
        };
        let rename = move |shared: &Shared| {
            let mut state = shared.state.lock();
            state.before_unlink(from.0, &from.1)?;
            state.image.rename((from.0, &from.1), (to.0, &to.1), replace)
        };
        self.gated(Call::Rename, paths, rename, reply);
    }

    fn link(&self, _request: &Request, inode: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let mut state = self.0.state.lock();
        let linked = state
            .may_change_names()
            .and_then(|()| state.image.link(inode.0, parent.0, name));
        state.image.note_name(inode.0, Instant::now());
        entry(linked.and_then(|()| state.attr(inode.0)), reply);
    }

    fn open(&self, _request: &Request, inode: INodeNo, _flags: OpenFlags, reply: ReplyOpen) {
        match self.0.state.lock().image.opened(inode.0) {
            Ok(()) => reply.opened(FileHandle(0), FopenFlags::empty()),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: u32,
        umask: u32,
        _flags: i32,
        reply: ReplyCreate,
    ) {
        let mut state = self.0.state.lock();
        let node = Node::file(permissions(mode, umask), request.uid(), request.gid());
        let made = state
            .make(parent, name, node)
            .and_then(|attr| state.image.opened(attr.ino.0).map(|()| attr));
        match made {
            Ok(attr) => {
                reply.created(
                    &NEVER_CACHED,
                    &attr,
                    Generation(0),
                    FileHandle(0),
                    FopenFlags::empty(),
                );
            }
            Err(error) => reply.error(errno(error)),
        }
    }

    fn read(
        &self,
        _request: &Request,
        inode: INodeNo,
        _handle: FileHandle,
        offset: u64,
        size: u32,
        _flags: OpenFlags,
        _owner: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let read = self.0.state.lock().read(inode.0, offset, size as usize);
        match read {
            Ok(bytes) => reply.data(&bytes),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn write(
        &self,
        _request: &Request,
        inode: INodeNo,
        _handle: FileHandle,
        offset: u64,
        data: &[u8],
        _write_flags: WriteFlags,
        _flags: OpenFlags,
        _owner: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let mut state = self.0.state.lock();
        let written = state.write(inode.0, offset, data);
        if state.held.is_some() {
            self.0.changed.notify_all();
        }
        drop(state);
        match written {
            Ok(written) => reply.written(written),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn flush(
        &self,
        _request: &Request,
        _inode: INodeNo,
        _handle: FileHandle,
        _owner: LockOwner,
        reply: ReplyEmpty,
    ) {
        reply.ok();
    }

    fn release(
        &self,
        _request: &Request,
        inode: INodeNo,
        _handle: FileHandle,
        _flags: OpenFlags,
        _owner: Option<LockOwner>,
        _flush: bool,
        reply: ReplyEmpty,
    ) {
        self.0.state.lock().image.closed(inode.0);
        reply.ok();
    }

    fn fsync(&self, _request: &Request, inode: INodeNo, _handle: FileHandle, _data: bool, reply: ReplyEmpty) {
        let paths = move |image: &Image| synced_path(image, inode.0);
        self.gated(
            Call::Fsync,
            paths,
            move |shared| sync(shared, inode.0, Duration::MAX),
            reply,
        );
    }

    fn fsyncdir(
        &self,
        _request: &Request,
        inode: INodeNo,
        _handle: FileHandle,
        _data: bool,
        reply: ReplyEmpty,
    ) {
        let paths = move |image: &Image| synced_path(image, inode.0);
        self.gated(
            Call::Fsync,
            paths,
            move |shared| sync_folder(shared, inode.0),
            reply,
        );
    }

    fn readdir(
        &self,
        _request: &Request,
        inode: INodeNo,
        _handle: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        let state = self.0.state.lock();
        let names = match state.image.names(inode.0) {
            Ok(names) => names,
            Err(error) => return reply.error(errno(error)),
        };
        // A listing must resume at the right entry even if others were added or removed, so each entry's
        // offset is derived from its inode. Hard links to one inode get consecutive offsets.
        let mut met: HashMap<u64, u64> = HashMap::new();
        let places = names.iter().map(|(name, inode)| {
            let nth = met.entry(*inode).or_default();
            *nth += 1;
            (2 + (*inode << 16) + *nth, name.as_os_str(), *inode)
        });
        let here = [(1, OsStr::new("."), inode.0), (2, OsStr::new(".."), inode.0)];
        let mut all: Vec<(u64, &OsStr, u64)> = here.into_iter().chain(places).collect();
        all.sort_unstable();
        for (place, name, inode) in all.into_iter().filter(|(place, ..)| *place > offset) {
            let kind = match state.image.node(inode).map(|node| &node.kind) {
                Ok(Kind::Folder { .. }) => FileType::Directory,
                Ok(Kind::Link(_)) => FileType::Symlink,
                _ => FileType::RegularFile,
            };
            if reply.add(INodeNo(inode), place, kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn statfs(&self, _request: &Request, _inode: INodeNo, reply: ReplyStatfs) {
        let state = self.0.state.lock();
        let used = state.image.allocated() / PAGE as u64;
        let free = if state.faults.full {
            0
        } else {
            BLOCKS.saturating_sub(used)
        };
        reply.statfs(
            BLOCKS,
            free,
            free,
            1 << 20,
            1 << 19,
            PAGE as u32,
            255,
            PAGE as u32,
        );
    }

    fn fallocate(
        &self,
        _request: &Request,
        inode: INodeNo,
        _handle: FileHandle,
        offset: u64,
        length: u64,
        mode: i32,
        reply: ReplyEmpty,
    ) {
        empty(
            self.0.state.lock().fallocate(inode.0, offset, length, mode),
            reply,
        );
    }
}
