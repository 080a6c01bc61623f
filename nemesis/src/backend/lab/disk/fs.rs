//! FUSE file system that serves the disk image and injects disk faults.
//!
//! The kernel never caches attributes or names (their TTL is zero), and caches pages only until the file is
//! closed. After a power failure it must not serve data that the disk has lost.

use crate::fault::CallStep;
use std::collections::HashMap;
use std::ffi::OsStr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use fuser::{
    Errno as FuseErrno, FallocateFlags, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation,
    INodeNo, InitFlags, IoctlFlags, KernelConfig, LockOwner, Mode, OpenFlags, Owner, RenameFlags, ReplyAttr,
    ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyIoctl, ReplyOpen, ReplyStatfs,
    ReplyWrite, ReplyXattr, Request, SecurityContext, SetAttr, TimeOrNow, WriteFlags, XattrFlags,
};
use nix::errno::Errno;
use nix::libc;
use rand::RngExt;

use super::caller::{Caller, calling_thread};
use super::{Shared, State, gate};
use crate::backend::lab::error_hook::{ErrorHook, PendingCall};
use crate::disk::{Call, Change, Entry, Image, Inode, Kind, Node, PAGE, Pages, Paths, ROOT, SyncScope};
use crate::fault::link::Probability;
use crate::fault::{FileCall as Gated, Side};

/// A file that is created with this name prefix gets no directory entry. This emulates `O_TMPFILE`.
pub(super) const UNNAMED: &str = ".ordeal-tmpfile-";
const NEVER_CACHED: Duration = Duration::ZERO;
/// The reported disk size in pages: 64 GiB.
const BLOCKS: u64 = 16 << 20;
/// The kernel's `FMODE_EXEC`, which it adds to the flags of an `open` when the file is opened to be executed.
const FOR_EXECUTION: i32 = 0x20;

/// The FUSE request handler.
#[derive(Debug)]
pub(super) struct Fs(pub(super) Arc<Shared>);

fn now_ns() -> u64 {
    unix_ns(SystemTime::now())
}

fn unix_ns(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH)
        .map_or(0, |since| u64::try_from(since.as_nanos()).unwrap_or(u64::MAX))
}

fn errno(error: Errno) -> FuseErrno {
    FuseErrno::from_i32(error as i32)
}

fn file_type(kind: &Kind) -> FileType {
    match kind {
        Kind::File(_) => FileType::RegularFile,
        Kind::Folder(_) => FileType::Directory,
        Kind::Link(_) => FileType::Symlink,
        Kind::Fifo => FileType::NamedPipe,
        Kind::Socket => FileType::Socket,
    }
}

fn entry_in(folder: INodeNo, name: &OsStr) -> Entry {
    Entry {
        folder: folder.0,
        name: name.to_owned(),
    }
}

/// Describes a call that needs `blocks` new disk blocks, and fails entirely unless all of them are available.
fn needing(blocks: usize) -> PendingCall {
    PendingCall {
        room: vec![0; blocks],
        ..PendingCall::default()
    }
}

impl State {
    fn attr(&self, inode: Inode) -> Result<FileAttr, Errno> {
        let node = self.model.live().node(inode)?;
        let (size, allocated) = match &node.kind {
            Kind::File(pages) => (pages.length(), pages.allocated()),
            Kind::Folder(_) => (PAGE as u64, PAGE as u64),
            Kind::Link(target) => (target.as_os_str().len() as u64, 0),
            Kind::Fifo | Kind::Socket => (0, 0),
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
            kind: file_type(&node.kind),
            perm: node.attributes.mode,
            // Report one link for an unnamed file. The kernel does not know that it is an `O_TMPFILE` file, and would
            // refuse to give it a name if its link count were zero.
            nlink: node.links + u32::from(self.unnamed.contains(&inode)),
            uid: node.attributes.uid,
            gid: node.attributes.gid,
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

    /// Asks the error hook whether a call that needs no disk space may proceed.
    fn admit(&self, verb: &'static str, path: impl FnOnce(&Paths) -> String) -> Result<u64, Errno> {
        self.admit_with(verb, path, PendingCall::default)
    }

    /// Asks the error hook whether a call may proceed, and returns how many bytes it may write. `needs` describes the
    /// disk space that the call requires.
    fn admit_with(
        &self,
        verb: &'static str,
        path: impl FnOnce(&Paths) -> String,
        needs: impl FnOnce() -> PendingCall,
    ) -> Result<u64, Errno> {
        let (Some(ErrorHook(hook)), Some(log)) = (&self.errors, &self.log) else {
            return Ok(u64::MAX);
        };
        let (path, mut call) = (path(&log.paths), needs());
        if !call.room.is_empty() || verb == "create" {
            call.used = self.model.live().blocks(|inode| self.opens.contains_key(&inode));
        }
        hook(PendingCall { verb, path, ..call })
    }

    /// Fails with ENOSPC if the disk is full and `pages` is not zero.
    fn may_grow(&mut self, pages: u64) -> Result<(), Errno> {
        if self.faults.full && pages > 0 {
            self.refused += 1;
            return Err(Errno::ENOSPC);
        }
        Ok(())
    }

    /// Makes a journaled change, unless a write error is injected.
    fn change(&mut self, change: Change) -> Result<(), Errno> {
        self.may_fail(self.faults.write)?;
        let verb = match change {
            Change::Link { .. } => "link",
            Change::Unlink { .. } => "unlink",
            Change::Rename { .. } => "rename",
            Change::Resize { .. } => "truncate",
            _ => "setattr",
        };
        self.admit(verb, |paths| paths.get(change.inode()))?;
        let folders = change.folders();
        self.perform(Call::Change(change));
        folders
            .into_iter()
            .for_each(|folder| self.touch(folder, now_ns()));
        Ok(())
    }

    fn require_free(&self, entry: &Entry) -> Result<(), Errno> {
        let is_taken = self.model.live().names(entry.folder)?.contains_key(&entry.name);
        if is_taken { Err(Errno::EEXIST) } else { Ok(()) }
    }

    fn require_no_entries(&self, inode: Inode) -> Result<(), Errno> {
        let has_entries = self
            .model
            .live()
            .names(inode)
            .is_ok_and(|names| !names.is_empty());
        if has_entries {
            Err(Errno::ENOTEMPTY)
        } else {
            Ok(())
        }
    }

    fn make(&mut self, parent: INodeNo, name: &OsStr, mut node: Node) -> Result<FileAttr, Errno> {
        self.may_fail(self.faults.write)?;
        self.may_grow(1)?;
        let (inode, entry) = (self.model.new_inode(), entry_in(parent, name));
        self.require_free(&entry)?;
        let verb = if node.is_folder() { "mkdir" } else { "create" };
        self.admit_with(
            verb,
            |paths| paths.of_entry(&entry),
            || needing(node.is_folder().into()),
        )?;
        node.modified_ns = now_ns();
        let is_unnamed = name.as_encoded_bytes().starts_with(UNNAMED.as_bytes());
        self.perform(Call::Create {
            inode,
            node,
            entry: (!is_unnamed).then_some(entry),
        });
        if is_unnamed {
            self.unnamed.insert(inode);
        } else {
            self.touch(parent.0, now_ns());
        }
        self.attr(inode)
    }

    fn link(&mut self, inode: Inode, entry: Entry) -> Result<FileAttr, Errno> {
        self.model.live().node(inode)?;
        self.require_free(&entry)?;
        self.change(Change::Link { entry, inode })?;
        self.unnamed.remove(&inode);
        self.attr(inode)
    }

    /// Removes a file or an empty directory. The kernel has checked which of them the caller meant.
    fn remove(&mut self, entry: Entry) -> Result<(), Errno> {
        let inode = self.model.live().lookup(entry.folder, &entry.name)?;
        self.require_no_entries(inode)?;
        self.change(Change::Unlink { entry, inode })
    }

    fn rename(&mut self, from: Entry, to: Entry, flags: RenameFlags) -> Result<(), Errno> {
        let is_exchange = flags.contains(RenameFlags::RENAME_EXCHANGE);
        if flags.contains(RenameFlags::RENAME_WHITEOUT) {
            return Err(self.refuse("`rename` with RENAME_WHITEOUT", Errno::EINVAL));
        }
        let inode = self.model.live().lookup(from.folder, &from.name)?;
        let other = self.model.live().names(to.folder)?.get(&to.name).copied();
        match other {
            Some(_) if flags.contains(RenameFlags::RENAME_NOREPLACE) => return Err(Errno::EEXIST),
            Some(other) if other == inode => return Ok(()),
            Some(other) if !is_exchange => self.require_no_entries(other)?,
            None if is_exchange => return Err(Errno::ENOENT),
            _ => {}
        }
        self.change(Change::Rename {
            from,
            to,
            inode,
            other,
            is_exchange,
        })
    }

    /// Reports that a call is not modelled, and returns its error.
    fn refuse(&mut self, call: &str, error: Errno) -> Errno {
        self.report(format!(
            "the simulated disk does not model {call}, and refused it with {error:?}"
        ));
        error
    }

    pub(super) fn opened(&mut self, inode: Inode, flags: i32) {
        if flags & libc::O_ACCMODE == libc::O_RDWR {
            self.mappable.entry(inode).or_insert_with(Instant::now);
        }
        *self.opens.entry(inode).or_default() += 1;
    }

    pub(super) fn closed(&mut self, inode: Inode) {
        match self.opens.get_mut(&inode) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                self.opens.remove(&inode);
                self.mappable.remove(&inode);
                self.unnamed.remove(&inode);
            }
        }
    }

    pub(super) fn read(&mut self, inode: Inode, offset: u64, length: usize) -> Result<Vec<u8>, Errno> {
        self.may_fail(self.faults.read)?;
        self.admit("read", |paths| paths.get(inode))?;
        Ok(self.model.live().file(inode)?.read(offset, length))
    }

    pub(super) fn write(
        &mut self,
        inode: Inode,
        offset: u64,
        mut data: &[u8],
        is_mapped: bool,
    ) -> Result<u32, Errno> {
        // A dying process hands over the maps that it changed before the power failed. They are unsynced data like any other.
        if !(self.off && is_mapped) {
            self.may_fail(self.faults.write)?;
        }
        let (file, length) = (self.model.live().file(inode)?, data.len() as u64);
        let missing = file.missing(offset, data.len()).count() as u64;
        if !is_mapped {
            let (end, page) = (offset + length, PAGE as u64);
            let needs = || PendingCall {
                bytes: offset..end,
                room: (file.missing(offset, data.len()))
                    .map(|number| (number * page).saturating_sub(offset))
                    .collect(),
                appends: end > file.length() && !file.is_reserved((end - 1) / page),
                ..PendingCall::default()
            };
            let most = self.admit_with("write", |paths| paths.get(inode), needs)?;
            data = &data[..most.min(length) as usize];
        }
        self.may_grow(missing)?;
        self.perform(Call::Write {
            inode,
            offset,
            data: data.to_vec(),
            is_mapped,
        });
        if let Some(since) = self.mappable.get(&inode).filter(|_| is_mapped) {
            self.model.backdate(inode, *since);
        }
        self.touch(inode, now_ns());
        self.written += data.len() as u64;
        Ok(data.len() as u32)
    }

    /// Notes a write through `O_DSYNC` or `O_SYNC`. The kernel may split it, and sends a sync after its last part.
    fn expect_sync(&mut self, thread: u32, inode: Inode, mut pages: Range<u64>, has_metadata: bool) {
        if let Some((_, SyncScope::Written { pages: earlier, .. })) = self.range_syncs.get(&thread) {
            pages = pages.start.min(earlier.start)..pages.end.max(earlier.end);
        }
        self.range_syncs
            .insert(thread, (inode, SyncScope::Written { pages, has_metadata }));
    }

    fn set(&mut self, inode: Inode, wanted: &SetAttr) -> Result<FileAttr, Errno> {
        if let Some(length) = wanted.size {
            self.model.live().file(inode)?;
            self.change(Change::Resize { inode, length })?;
        }
        let current = &self.model.live().node(inode)?.attributes;
        let mut attributes = current.clone();
        attributes.mode = wanted.mode.map_or(current.mode, |mode| mode.bits());
        attributes.uid = wanted.uid.unwrap_or(current.uid);
        attributes.gid = wanted.gid.unwrap_or(current.gid);
        let time = match wanted.mtime {
            Some(TimeOrNow::SpecificTime(time)) => Some(unix_ns(time)),
            None if wanted.size.is_none() => None,
            _ => Some(now_ns()),
        };
        attributes.given_time_ns = time.filter(|_| wanted.size.is_none()).or(current.given_time_ns);
        if attributes != *current || time.is_some() && wanted.size.is_none() {
            self.change(Change::Attributes { inode, attributes })?;
        }
        time.into_iter().for_each(|time| self.touch(inode, time));
        self.attr(inode)
    }

    /// Sets an extended attribute, or without a `value` removes it.
    fn set_extended(
        &mut self,
        inode: Inode,
        name: &OsStr,
        value: Option<&[u8]>,
        flags: i32,
    ) -> Result<(), Errno> {
        if name.as_encoded_bytes().starts_with(b"system.") {
            return Err(self.refuse("access control lists", Errno::EOPNOTSUPP));
        }
        let mut attributes = self.model.live().node(inode)?.attributes.clone();
        let before = match value {
            Some(value) => attributes.extended.insert(name.to_owned(), value.to_vec()),
            None => attributes.extended.remove(name),
        };
        match before {
            Some(_) if flags & libc::XATTR_CREATE != 0 => Err(Errno::EEXIST),
            None if flags & libc::XATTR_REPLACE != 0 => Err(Errno::ENODATA),
            _ => self.change(Change::Attributes { inode, attributes }),
        }
    }

    /// Frees the whole pages in a range through the journal, and overwrites the rest of the range with zeros. As on
    /// ext4, a hole can include the page in which the file's `length` ends, but no page after it.
    fn punch(&mut self, inode: Inode, range: Range<u64>, length: u64) {
        let (page, end) = (PAGE as u64, range.end.min(length));
        let pages = Pages::within(&(range.start..range.end.min(length.next_multiple_of(page))));
        let bytes = pages.start * page..pages.end * page;
        for edge in [range.start..bytes.start.min(end), bytes.end..end] {
            if !edge.is_empty()
                && self
                    .model
                    .live()
                    .file(inode)
                    .is_ok_and(|file| file.has(edge.start / page))
            {
                let (offset, data) = (edge.start, vec![0; (edge.end - edge.start) as usize]);
                self.perform(Call::Write {
                    inode,
                    offset,
                    data,
                    is_mapped: false,
                });
            }
        }
        if !bytes.is_empty() {
            self.perform(Call::Change(Change::Punch { inode, bytes }));
        }
        self.touch(inode, now_ns());
    }

    fn fallocate(&mut self, inode: Inode, offset: u64, length: u64, mode: i32) -> Result<(), Errno> {
        self.may_fail(self.faults.write)?;
        let known = libc::FALLOC_FL_KEEP_SIZE | libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE;
        if mode & !known != 0 {
            return Err(self.refuse(&format!("`fallocate` with mode {mode:#x}"), Errno::EOPNOTSUPP));
        }
        let (file, end) = (
            self.model.live().file(inode)?,
            offset.checked_add(length).ok_or(Errno::EFBIG)?,
        );
        let (old, reserves) = (file.length(), mode & libc::FALLOC_FL_PUNCH_HOLE == 0);
        let missing = || {
            file.missing(offset, if reserves { length as usize } else { 0 })
                .count()
        };
        self.admit_with("fallocate", |paths| paths.get(inode), || needing(missing()))?;
        if reserves && self.faults.full {
            self.may_grow(missing() as u64)?;
        }
        if offset < old && mode != libc::FALLOC_FL_KEEP_SIZE && (end <= old || mode != 0) {
            let length = end.min(old);
            self.perform(Call::Expose { inode, length });
        }
        if mode & (libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_ZERO_RANGE) != 0 && offset < old {
            self.punch(inode, offset..end, old);
        }
        if reserves {
            self.perform(Call::Change(Change::Reserve {
                inode,
                pages: Pages::touched(offset, length as usize),
            }));
        }
        if mode & libc::FALLOC_FL_KEEP_SIZE == 0 && end > old {
            self.perform(Call::Change(Change::Resize { inode, length: end }));
        }
        Ok(())
    }
}

/// Syncs `file`, or the whole disk if it is `None`. Other calls proceed while a slow fsync waits, and the fsync does
/// not cover their writes.
///
/// A slow disk delays the sync by at most `longest`, and only until the fault ends or the node is killed or paused.
pub(super) fn sync(
    shared: &Shared,
    file: Option<(Inode, SyncScope)>,
    longest: Duration,
) -> Result<(), Errno> {
    let mut state = shared.state.lock();
    state.asked += 1;
    let (held, began) = (state.held, state.model.calls());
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
    let mut synced = state.may_fail(chance);
    if let (Ok(()), Some((inode, _))) = (synced, &file) {
        synced = state.admit("fsync", |paths| paths.get(*inode)).map(drop);
    }
    match (synced, file) {
        (Ok(()), Some((inode, scope))) => {
            if let (Some(since), SyncScope::All | SyncScope::Data) = (state.mappable.get_mut(&inode), &scope)
            {
                *since = Instant::now();
            }
            state.perform(Call::Sync { inode, began, scope });
        }
        (Ok(()), None) => state.perform(Call::SyncAll),
        (Err(_), Some((inode, _))) if !state.off => state.perform(Call::FailedSync { inode }),
        // After a power cut, keep the pages dirty: in a torn power failure, some of them may still survive.
        (Err(_), _) => {}
    }
    synced
}

fn sync_folder(shared: &Shared, inode: Inode) -> Result<(), Errno> {
    let mut state = shared.state.lock();
    state.syncs += 1;
    let chance = state.faults.fsync;
    state.may_fail(chance)?;
    state.admit("fsync", |paths| paths.get(inode))?;
    let (began, scope) = (state.model.calls(), SyncScope::All);
    state.perform(Call::Sync { inode, began, scope });
    Ok(())
}

/// The path of the synced file or directory, for matching traps.
fn synced_path(image: &Image, inode: Inode) -> Vec<PathBuf> {
    match inode {
        ROOT => vec![".".into()],
        inode => image.path_of(inode).into_iter().collect(),
    }
}

impl Fs {
    /// Replies with the directory entry that `find` finds or makes.
    fn entry(&self, reply: ReplyEntry, find: impl FnOnce(&mut State) -> Result<FileAttr, Errno>) {
        let mut state = self.0.state.lock();
        match find(&mut state) {
            Ok(attr) if attr.kind == FileType::RegularFile => {
                reply.entry(&NEVER_CACHED, &attr, Generation(state.generation));
            }
            Ok(attr) => reply.entry(&NEVER_CACHED, &attr, Generation(0)),
            Err(error) => reply.error(errno(error)),
        }
    }

    /// Performs a call that the gate may block.
    fn gated(
        &self,
        call: Gated,
        paths: impl FnOnce(&Image) -> Vec<PathBuf> + Send + 'static,
        perform: impl FnOnce(&Shared) -> Result<(), Errno> + Send + 'static,
        reply: ReplyEmpty,
    ) {
        if self.0.state.lock().gate.is_active() {
            self.after_maps(
                true,
                move |shared| gate::pass(shared, call, paths, || perform(shared)),
                reply,
            );
        } else {
            self.after_maps(false, perform, reply);
        }
    }

    /// Performs a call. A recording first gets the changes in memory maps, which precede it. A call that waits for those,
    /// or that `may_block`, has its own thread, so that the disk keeps serving reads and writes.
    fn after_maps(
        &self,
        may_block: bool,
        perform: impl FnOnce(&Shared) -> Result<(), Errno> + Send + 'static,
        reply: ReplyEmpty,
    ) {
        let state = self.0.state.lock();
        let needs_maps = state.trace.is_some() && !state.mappable.is_empty();
        drop(state);
        if !may_block && !needs_maps {
            return empty(perform(&self.0), reply);
        }
        let shared = Arc::clone(&self.0);
        let thread = calling_thread();
        let serve = move || {
            let _caller = thread.map(Caller::enter);
            if needs_maps {
                shared.observe_maps();
            }
            empty(perform(&shared), reply);
        };
        on_own_thread(serve);
    }
}

/// Serves a call that may wait, so that the disk can serve others meanwhile.
pub(super) fn on_own_thread(serve: impl FnOnce() + Send + 'static) {
    // The call must not fail just because no thread can be spawned. So the job goes through a channel: if the
    // thread did not start, `send` returns the job and it runs here.
    let (jobs, job) = std::sync::mpsc::channel::<Box<dyn FnOnce() + Send>>();
    let waiter = std::thread::Builder::new().name("lab-disk-call".into());
    drop(waiter.spawn(move || job.into_iter().for_each(|serve| serve())));
    if let Err(unsent) = jobs.send(Box::new(serve)) {
        (unsent.0)();
    }
}

fn empty(done: Result<(), Errno>, reply: ReplyEmpty) {
    match done {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(errno(error)),
    }
}

fn attributes(found: Result<FileAttr, Errno>, reply: ReplyAttr) {
    match found {
        Ok(attr) => reply.attr(&NEVER_CACHED, &attr),
        Err(error) => reply.error(errno(error)),
    }
}

/// Replies with `value`, or with its length if the caller has no buffer yet.
fn extended(value: Result<Vec<u8>, Errno>, size: u32, reply: ReplyXattr) {
    match value {
        Ok(value) if size == 0 => reply.size(value.len() as u32),
        Ok(value) if value.len() <= size as usize => reply.data(&value),
        Ok(_) => reply.error(FuseErrno::ERANGE),
        Err(error) => reply.error(errno(error)),
    }
}

fn permissions(mode: Mode, umask: Mode) -> u16 {
    (mode - umask).bits()
}

impl Filesystem for Fs {
    fn init(&mut self, _request: &Request, config: &mut KernelConfig) -> std::io::Result<()> {
        // Otherwise the kernel asks for the attribute `security.capability` before every write.
        let _ = config.add_capabilities(InitFlags::FUSE_HANDLE_KILLPRIV_V2);
        // Direct writes must arrive one by one, in order: the disk may answer one with fewer bytes, as a full disk does.
        config.remove_capabilities(InitFlags::FUSE_ASYNC_DIO);
        // Use the largest write size that the kernel allows.
        if let Err(most) = config.set_max_write(1 << 20) {
            let _ = config.set_max_write(most);
        }
        Ok(())
    }

    fn lookup(&self, _request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        self.entry(reply, |state| {
            state.attr(state.model.live().lookup(parent.0, name)?)
        });
    }

    fn getattr(&self, _request: &Request, inode: INodeNo, _handle: Option<FileHandle>, reply: ReplyAttr) {
        attributes(self.0.state.lock().attr(inode.0), reply);
    }

    fn setattr(
        &self,
        request: &Request,
        inode: INodeNo,
        wanted: SetAttr,
        _handle: Option<FileHandle>,
        _kill_suid_gid: bool,
        reply: ReplyAttr,
    ) {
        let _caller = Caller::enter(request.pid());
        let mut state = self.0.state.lock();
        let is_shorter = |size: u64| state.attr(inode.0).is_ok_and(|attr| size < attr.size);
        if !(state.gate.is_active() && wanted.size.is_some_and(is_shorter)) {
            return attributes(state.set(inode.0, &wanted), reply);
        }
        drop(state);
        let shared = Arc::clone(&self.0);
        on_own_thread(move || {
            let paths = |image: &Image| Vec::from_iter(image.path_of(inode.0));
            let truncate = || shared.state.lock().set(inode.0, &wanted).map(drop);
            let done = gate::pass(&shared, Gated::Truncate, paths, truncate);
            attributes(done.and_then(|()| shared.state.lock().attr(inode.0)), reply);
        });
    }

    fn readlink(&self, _request: &Request, inode: INodeNo, reply: ReplyData) {
        let state = self.0.state.lock();
        match state.model.live().node(inode.0).map(|node| &node.kind) {
            Ok(Kind::Link(target)) => reply.data(target.as_os_str().as_encoded_bytes()),
            Ok(_) => reply.error(FuseErrno::EINVAL),
            Err(error) => reply.error(errno(error)),
        }
    }

    fn mknod(
        &self,
        _request: &Request,
        parent: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        umask: Mode,
        _device: u32,
        owner: Owner,
        _labels: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let kind = match kind {
            FileType::RegularFile => Kind::File(Pages::default()),
            FileType::NamedPipe => Kind::Fifo,
            FileType::Socket => Kind::Socket,
            _ => return reply.error(errno(self.0.state.lock().refuse("device files", Errno::EPERM))),
        };
        let node = Node::new(kind, permissions(mode, umask), owner.uid, owner.gid);
        self.entry(reply, |state| state.make(parent, name, node));
    }

    fn mkdir(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        owner: Owner,
        _labels: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let _caller = Caller::enter(request.pid());
        let node = Node::folder(permissions(mode, umask), owner.uid, owner.gid);
        self.entry(reply, |state| state.make(parent, name, node));
    }

    fn unlink(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let _caller = Caller::enter(request.pid());
        let entry = entry_in(parent, name);
        let name = name.to_owned();
        let paths =
            move |image: &Image| Vec::from_iter(image.path_of(parent.0).map(|folder| folder.join(name)));
        self.gated(
            Gated::Delete,
            paths,
            move |shared| shared.state.lock().remove(entry),
            reply,
        );
    }

    fn rmdir(&self, request: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let _caller = Caller::enter(request.pid());
        empty(self.0.state.lock().remove(entry_in(parent, name)), reply);
    }

    fn symlink(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        target: &Path,
        owner: Owner,
        _labels: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let _caller = Caller::enter(request.pid());
        let node = Node::new(Kind::Link(target.to_owned()), 0o777, owner.uid, owner.gid);
        self.entry(reply, |state| state.make(parent, name, node));
    }

    fn rename(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        to_parent: INodeNo,
        to_name: &OsStr,
        flags: RenameFlags,
        _owner: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let _caller = Caller::enter(request.pid());
        let ends = [entry_in(parent, name), entry_in(to_parent, to_name)];
        let [from, to] = ends.clone();
        let paths = move |image: &Image| {
            let paths = ends
                .iter()
                .filter_map(|end| Some(image.path_of(end.folder)?.join(&end.name)));
            paths.collect()
        };
        let rename = move |shared: &Shared| shared.state.lock().rename(from, to, flags);
        self.gated(Gated::Rename, paths, rename, reply);
    }

    fn link(&self, request: &Request, inode: INodeNo, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let _caller = Caller::enter(request.pid());
        self.entry(reply, |state| state.link(inode.0, entry_in(parent, name)));
    }

    fn open(
        &self,
        request: &Request,
        inode: INodeNo,
        flags: OpenFlags,
        _kill_suid_gid: bool,
        reply: ReplyOpen,
    ) {
        let _caller = Caller::enter(request.pid());
        let mut state = self.0.state.lock();
        if let Err(error) = state.model.live().node(inode.0) {
            return reply.error(errno(error));
        }
        // Report opens for reading to the hook so that it can capture the caller's stack. Skip those made by `execve`,
        // during which a thread cannot be traced.
        if flags.0 & FOR_EXECUTION == 0 && flags.0 & libc::O_ACCMODE != libc::O_WRONLY {
            let _ = state.admit("open", |paths| paths.get(inode.0));
        }
        state.opened(inode.0, flags.0);
        drop(state);
        reply.opened(FileHandle(0), FopenFlags::empty());
    }

    fn setxattr(
        &self,
        _request: &Request,
        inode: INodeNo,
        name: &OsStr,
        value: &[u8],
        flags: XattrFlags,
        _position: u32,
        _kill_sgid: bool,
        reply: ReplyEmpty,
    ) {
        empty(
            self.0
                .state
                .lock()
                .set_extended(inode.0, name, Some(value), flags.bits()),
            reply,
        );
    }

    fn removexattr(&self, _request: &Request, inode: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        empty(
            self.0
                .state
                .lock()
                .set_extended(inode.0, name, None, libc::XATTR_REPLACE),
            reply,
        );
    }

    fn getxattr(&self, _request: &Request, inode: INodeNo, name: &OsStr, size: u32, reply: ReplyXattr) {
        let value = |node: &Node| node.attributes.extended.get(name).cloned().ok_or(Errno::ENODATA);
        extended(
            self.0.state.lock().model.live().node(inode.0).and_then(value),
            size,
            reply,
        );
    }

    fn listxattr(&self, _request: &Request, inode: INodeNo, size: u32, reply: ReplyXattr) {
        let names = |node: &Node| {
            let names = node.attributes.extended.keys();
            names
                .flat_map(|name| [name.as_encoded_bytes(), b"\0"].concat())
                .collect()
        };
        extended(
            self.0.state.lock().model.live().node(inode.0).map(names),
            size,
            reply,
        );
    }

    fn ioctl(
        &self,
        _request: &Request,
        _inode: INodeNo,
        _handle: FileHandle,
        _flags: IoctlFlags,
        command: u32,
        input: &[u8],
        _out_size: u32,
        reply: ReplyIoctl,
    ) {
        // Report only an ioctl with input as unmodelled. One without input is a query, such as whether
        // the file is a terminal.
        if !input.is_empty() {
            self.0
                .state
                .lock()
                .refuse(&format!("`ioctl` {command:#x}"), Errno::ENOTTY);
        }
        reply.error(FuseErrno::ENOTTY);
    }

    fn create(
        &self,
        request: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        umask: Mode,
        flags: OpenFlags,
        _kill_suid_gid: bool,
        owner: Owner,
        _labels: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let _caller = Caller::enter(request.pid());
        let mut state = self.0.state.lock();
        let node = Node::file(permissions(mode, umask), owner.uid, owner.gid);
        let made = state
            .make(parent, name, node)
            .inspect(|attr| state.opened(attr.ino.0, flags.0));
        match made {
            Ok(attr) => {
                reply.created(
                    &NEVER_CACHED,
                    &attr,
                    Generation(state.generation),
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
        request: &Request,
        inode: INodeNo,
        _handle: FileHandle,
        offset: u64,
        data: &[u8],
        write_flags: WriteFlags,
        flags: OpenFlags,
        _owner: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let _caller = Caller::enter(request.pid());
        let mut state = self.0.state.lock();
        let is_mapped = write_flags.contains(WriteFlags::FUSE_WRITE_CACHE);
        // A hold may block this FUSE thread. It catches only one call, so the remaining FUSE threads keep serving the
        // disk.
        let is_watched = !is_mapped && state.gate.has_hold();
        let paths = &Vec::from_iter(is_watched.then(|| state.model.live().path_of(inode.0)).flatten());
        let step = |side| CallStep {
            call: Gated::Write,
            side,
            paths,
        };
        let written = gate::offer(&self.0, &mut state, step(Side::Before))
            .and_then(|()| state.write(inode.0, offset, data, is_mapped))
            .and_then(|written| gate::offer(&self.0, &mut state, step(Side::After)).map(|()| written));
        // A thread of another PID namespace has the id 0. Its sync covers the whole file.
        if written.is_ok() && !is_mapped && flags.0 & libc::O_DSYNC != 0 && request.pid() != 0 {
            let has_metadata = flags.0 & libc::O_SYNC == libc::O_SYNC;
            state.expect_sync(
                request.pid(),
                inode.0,
                Pages::touched(offset, data.len()),
                has_metadata,
            );
        }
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
        self.0.state.lock().closed(inode.0);
        reply.ok();
    }

    fn fsync(
        &self,
        request: &Request,
        inode: INodeNo,
        _handle: FileHandle,
        only_data: bool,
        reply: ReplyEmpty,
    ) {
        let _caller = Caller::enter(request.pid());
        let scope = match self.0.state.lock().range_syncs.remove(&request.pid()) {
            Some((file, scope))
                if file == inode.0 && (only_data || !matches!(scope, SyncScope::Pages(_))) =>
            {
                scope
            }
            _ if only_data => SyncScope::Data,
            _ => SyncScope::All,
        };
        let paths = move |image: &Image| synced_path(image, inode.0);
        self.gated(
            Gated::Fsync,
            paths,
            move |shared| sync(shared, Some((inode.0, scope)), Duration::MAX),
            reply,
        );
    }

    fn fsyncdir(
        &self,
        request: &Request,
        inode: INodeNo,
        _handle: FileHandle,
        _data: bool,
        reply: ReplyEmpty,
    ) {
        let _caller = Caller::enter(request.pid());
        let paths = move |image: &Image| synced_path(image, inode.0);
        self.gated(
            Gated::Fsync,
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
        let names = match state.model.live().names(inode.0) {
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
            let node = state.model.live().node(inode);
            let kind = node.map_or(FileType::RegularFile, |node| file_type(&node.kind));
            if reply.add(INodeNo(inode), place, kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn statfs(&self, _request: &Request, _inode: INodeNo, reply: ReplyStatfs) {
        let state = self.0.state.lock();
        let used = state.model.live().allocated() / PAGE as u64;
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
        request: &Request,
        inode: INodeNo,
        _handle: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let _caller = Caller::enter(request.pid());
        empty(
            self.0
                .state
                .lock()
                .fallocate(inode.0, offset, length, mode.bits()),
            reply,
        );
    }
}
