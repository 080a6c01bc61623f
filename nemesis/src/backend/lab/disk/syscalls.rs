//! Intercepts the system calls that FUSE does not deliver, through a seccomp notification (seccomp_unotify(2)).
//!
//! The kernel passes on neither `sync`, `syncfs` and `sync_file_range` nor the range of an `msync`, and the FUSE library
//! lacks `O_TMPFILE`. In a run with [holds](super::holds), renames and deletions are intercepted too.

use crate::fault::CallStep;
use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::fd::{AsFd, AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use nix::errno::Errno;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::Pid;

use super::Shared;
use super::fs::{UNNAMED, on_own_thread};
use super::gate;
use crate::backend::latch::Latch;
use crate::disk::{self, Inode, PAGE, SyncScope, UNSEEN_SYNCS};
use crate::fault::{FileCall as Call, Side};
use crate::os::process_tree::shown_thread;

/// The bit of `O_TMPFILE` that is not `O_DIRECTORY`.
const TMPFILE: i32 = libc::O_TMPFILE & !libc::O_DIRECTORY;
/// `AUDIT_ARCH_*` of this build. The calls of programs for other architectures are not seen.
const ARCHITECTURE: Option<u32> = if cfg!(target_arch = "x86_64") {
    Some(0xc000_003e)
} else if cfg!(target_arch = "aarch64") {
    Some(0xc000_00b7)
} else {
    None
};
/// The number of `sync_file_range`, which the `libc` crate lacks for some targets.
const SYNC_FILE_RANGE: libc::c_long = if cfg!(target_arch = "x86_64") { 277 } else { 84 };
/// The number of `open`, which musl uses. Other architectures have only `openat`.
const OPEN: libc::c_long = if cfg!(target_arch = "x86_64") { 2 } else { -1 };
/// The system call numbers of `rename`, `unlink` and `renameat`. AArch64 lacks the first two, so they get negative
/// numbers that match no call. It has `renameat`, but the `libc` crate does not define that number for every target.
const RENAME: libc::c_long = if cfg!(target_arch = "x86_64") { 82 } else { -2 };
const UNLINK: libc::c_long = if cfg!(target_arch = "x86_64") { 87 } else { -3 };
const RENAMEAT: libc::c_long = if cfg!(target_arch = "x86_64") { 264 } else { 38 };

nix::ioctl_readwrite!(receive, b'!', 0, libc::seccomp_notif);
nix::ioctl_readwrite!(respond, b'!', 1, libc::seccomp_notif_resp);
nix::ioctl_write_ptr!(is_pending, b'!', 2, u64);
nix::ioctl_write_ptr!(add_descriptor, b'!', 3, libc::seccomp_notif_addfd);

/// Serves the intercepted calls of one disk's processes.
pub(super) struct Interceptor {
    pub(super) shared: Arc<Shared>,
    /// The disk's mount point, without symbolic links.
    pub(super) path: PathBuf,
}

/// Filters the calls of this thread and of the processes that it starts. Returns the descriptor that receives them.
fn install_filter(expects_holds: bool) -> io::Result<OwnedFd> {
    let architecture = ARCHITECTURE.ok_or(io::ErrorKind::Unsupported)?;
    let step = |code: u32, k: u32, jt, jf| libc::sock_filter {
        code: code as u16,
        jt,
        jf,
        k,
    };
    let load = |offset| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset, 0, 0);
    let equals = |value: libc::c_long, yes, no| step(libc::BPF_JMP | libc::BPF_JEQ, value as u32, yes, no);
    let has = |bit: i32, yes, no| step(libc::BPF_JMP | libc::BPF_JSET, bit as u32, yes, no);
    // The offsets are those of `seccomp_data`: the number, the architecture, and the second and third arguments.
    // Interception lets a signal interrupt a call, so renames and deletions are intercepted only if a hold may need to
    // catch one.
    let held = [RENAME, RENAMEAT, libc::SYS_renameat2, UNLINK, libc::SYS_unlinkat];
    let count = if expects_holds { held.len() as u8 } else { 0 };
    let mut steps = vec![load(4), equals(architecture.into(), 0, 14 + count), load(0)];
    steps.extend(
        (0..count)
            .zip(held)
            .map(|(place, call)| equals(call, 11 + count - place, 0)),
    );
    steps.extend([
        equals(SYNC_FILE_RANGE, 11, 0),
        equals(libc::SYS_sync, 10, 0),
        equals(libc::SYS_syncfs, 9, 0),
        equals(libc::SYS_msync, 0, 2),
        load(32),
        has(libc::MS_SYNC, 6, 7),
        equals(OPEN, 0, 2),
        load(24),
        has(TMPFILE, 3, 4),
        equals(libc::SYS_openat, 0, 3),
        load(32),
        has(TMPFILE, 0, 1),
        step(libc::BPF_RET, libc::SECCOMP_RET_USER_NOTIF, 0, 0),
        step(libc::BPF_RET, libc::SECCOMP_RET_ALLOW, 0, 0),
    ]);
    let program = libc::sock_fprog {
        len: steps.len() as u16,
        filter: steps.as_mut_ptr(),
    };
    // SAFETY: the program outlives the call, which returns a new descriptor.
    let install = |flags: libc::c_ulong| unsafe {
        let flags = flags | libc::SECCOMP_FILTER_FLAG_NEW_LISTENER | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
        let listener = libc::syscall(
            libc::SYS_seccomp,
            libc::SECCOMP_SET_MODE_FILTER,
            flags,
            &raw const program,
        );
        Errno::result(listener).map(|listener| OwnedFd::from_raw_fd(listener as i32))
    };
    // With this flag (since Linux 5.19), only a fatal signal interrupts a call that is being served. Older kernels
    // refuse it, so fall back to no flags.
    Ok(install(libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV).or_else(|_| install(0))?)
}

/// Why the filter could not be installed, and what to do about it.
fn unavailable(error: &io::Error) -> String {
    match error.raw_os_error() {
        Some(libc::EBUSY) => {
            "a parent process already has a seccomp listener. Run Ordeal outside that sandbox; in WSL, \
                              set networkingMode=NAT in .wslconfig and run `wsl --shutdown`"
                .to_owned()
        }
        _ => format!(
            "seccomp notifications are not available ({error}). Use a Linux kernel that has them, on x86-64 or ARM64, \
             and start a container with --security-opt seccomp=unconfined"
        ),
    }
}

/// Ends an intercepted call with this result. `None` lets the kernel perform it.
fn reply(listener: &OwnedFd, id: u64, result: Option<Result<i64, Errno>>) {
    let (val, error, flags) = match result {
        Some(Ok(value)) => (value, 0, 0),
        Some(Err(errno)) => (0, -(errno as i32), 0),
        None => (0, 0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32),
    };
    let mut response = libc::seccomp_notif_resp {
        id,
        val,
        error,
        flags,
    };
    // SAFETY: the kernel reads the response. It fails if the caller has been killed meanwhile.
    let _ = unsafe { respond(listener.as_raw_fd(), &raw mut response) };
}

/// Reads the NUL-terminated path at `address` in a process's memory. `process` is that process's folder in /proc.
fn read_path(process: &Path, address: u64) -> Option<PathBuf> {
    let mut bytes = [0; libc::PATH_MAX as usize];
    let length = File::open(process.join("mem"))
        .ok()?
        .read_at(&mut bytes, address)
        .ok()?;
    Some(std::ffi::OsStr::from_bytes(bytes[..length].split(|byte| *byte == 0).next()?).into())
}

/// Returns the link in /proc to the folder that `descriptor` refers to. `descriptor` is the `dirfd` argument of a call
/// such as `openat`, and may be `AT_FDCWD`.
fn base_of(process: &Path, descriptor: u64) -> PathBuf {
    match descriptor as i32 {
        libc::AT_FDCWD => process.join("cwd"),
        descriptor => process.join(format!("fd/{descriptor}")),
    }
}

impl Interceptor {
    /// Intercepts the calls of the processes that this thread starts from now on, or notes that this is impossible.
    pub(super) fn install(self, expects_holds: bool) {
        let shared = Arc::clone(&self.shared);
        let (send, listeners) = std::sync::mpsc::channel();
        // The serving thread starts first, so that it does not inherit the filter.
        let thread = std::thread::Builder::new().name("lab-disk-syscalls".into());
        let started = thread.spawn(move || listeners.into_iter().for_each(|listener| self.serve(&listener)));
        match started.and_then(|_| install_filter(expects_holds)) {
            Ok(listener) => drop(send.send(listener)),
            Err(error) => {
                let why = unavailable(&error);
                let mut state = shared.state.lock();
                state.report(format!(
                    "{UNSEEN_SYNCS} nor the range of an `msync`, so a store may seem to lose or keep data wrongly: \
                     {why}"
                ));
                state.unseen.syncs = Some(why.clone());
                state.unseen.ranges = Some(why);
            }
        }
    }

    /// Notes that the arguments of a call cannot be resolved, unless that is because its caller has been killed.
    fn note_unreadable(&self, listener: &OwnedFd, request: &libc::seccomp_notif) {
        // SAFETY: the kernel reads the id.
        if unsafe { is_pending(listener.as_raw_fd(), &raw const request.id) }.is_ok() {
            let why = "the store's memory maps cannot be read in /proc. Keep its process dumpable, and start a \
                       container with --privileged";
            let mut state = self.shared.state.lock();
            state.report(format!("an `msync` counts as a sync of its whole file: {why}"));
            state.unseen.ranges = Some(why.to_owned());
        }
    }

    /// Serves calls until no process has the filter.
    fn serve(&self, listener: &OwnedFd) {
        // In a container, /proc may show threads under the ids of an outer pid namespace.
        let mut entries = HashMap::new();
        loop {
            let mut polled = [PollFd::new(listener.as_fd(), PollFlags::POLLIN)];
            if poll(&mut polled, PollTimeout::NONE) == Err(Errno::EINTR) {
                continue;
            }
            if !polled[0]
                .revents()
                .is_some_and(|events| events.contains(PollFlags::POLLIN))
            {
                return;
            }
            // SAFETY: the request is plain bytes, which the kernel requires to be zero.
            let mut request: libc::seccomp_notif = unsafe { std::mem::zeroed() };
            // SAFETY: the kernel fills in the request. It fails if the caller has been killed meanwhile.
            if unsafe { receive(listener.as_raw_fd(), &raw mut request) }.is_err() {
                continue;
            }
            let entry = entries.entry(request.pid).or_default();
            *entry = shown_thread(Pid::from_raw(request.pid as i32), *entry);
            let process = entry.map(|shown| PathBuf::from(format!("/proc/{shown}")));
            let caught = process
                .as_deref()
                .and_then(|process| self.catch(&request, process));
            if let Some(latch) = caught
                && let Ok(listener) = listener.try_clone()
            {
                let shared = Arc::clone(&self.shared);
                on_own_thread(move || {
                    let released = gate::await_release(&shared, &mut shared.state.lock(), &latch);
                    reply(&listener, request.id, released.err().map(Err));
                });
            } else {
                reply(
                    listener,
                    request.id,
                    self.perform(listener, &request, process.as_deref()),
                );
            }
        }
    }

    /// Returns the latch that catches this intercepted call, if the call is a rename or a deletion that a hold waits
    /// for.
    fn catch(&self, request: &libc::seccomp_notif, process: &Path) -> Option<Arc<Latch>> {
        let ([first, second, third, fourth, ..], here) = (request.data.args, libc::AT_FDCWD as u64);
        let (call, names) = match libc::c_long::from(request.data.nr) {
            RENAME => (Call::Rename, vec![(here, first), (here, second)]),
            RENAMEAT | libc::SYS_renameat2 => (Call::Rename, vec![(first, second), (third, fourth)]),
            UNLINK => (Call::Delete, vec![(here, first)]),
            libc::SYS_unlinkat => (Call::Delete, vec![(first, second)]),
            _ => return None,
        };
        let mut state = self.shared.state.lock();
        if !state.gate.has_hold() {
            state.gate.too_early.insert(request.pid);
            return None;
        }
        state.gate.too_early.remove(&request.pid);
        drop(state);
        // A path that reaches the disk through a symbolic link is not recognised here. A hold can still catch that call
        // later, when it arrives through FUSE.
        let on_disk = |(base, address): (u64, u64)| {
            let path = fs::read_link(base_of(process, base))
                .ok()?
                .join(read_path(process, address)?);
            Some(path.strip_prefix(&self.path).ok()?.components().collect())
        };
        let paths: &Vec<PathBuf> = &names.into_iter().map(on_disk).collect::<Option<_>>()?;
        let state = self.shared.state.lock();
        state.model.live().find(&paths[0]).ok()?;
        let side = Side::Before;
        gate::catch(&state, CallStep { call, side, paths }, false)
    }

    /// Handles an intercepted call and returns its result; `None` lets the kernel perform it. `process` is the
    /// caller's folder in /proc.
    fn perform(
        &self,
        listener: &OwnedFd,
        request: &libc::seccomp_notif,
        process: Option<&Path>,
    ) -> Option<Result<i64, Errno>> {
        let [first, second, third, fourth, ..] = request.data.args;
        let file = || fs::read_link(process?.join(format!("fd/{}", first as i32))).ok();
        match libc::c_long::from(request.data.nr) {
            libc::SYS_sync => {
                // `sync` cannot report an error.
                let _ = self.sync_all();
                Some(Ok(0))
            }
            libc::SYS_syncfs => {
                // If the file cannot be identified, sync anyway: syncing too much is safer than too little.
                file()
                    .is_none_or(|file| file.starts_with(&self.path))
                    .then(|| self.sync_all().map(|()| 0))
            }
            libc::SYS_msync => {
                let Some(Ok(maps)) = process.map(|it| fs::read_to_string(it.join("maps"))) else {
                    self.note_unreadable(listener, request);
                    return None;
                };
                let (inode, pages) = maps
                    .lines()
                    .find_map(|line| mapped_pages(line, first, second, &self.path))?;
                self.shared
                    .state
                    .lock()
                    .range_syncs
                    .insert(request.pid, (inode, SyncScope::Pages(pages)));
                None
            }
            SYNC_FILE_RANGE => {
                let file = file()?;
                let (mut state, page) = (self.shared.state.lock(), second / PAGE as u64);
                let inode = state
                    .model
                    .live()
                    .find(file.strip_prefix(&self.path).ok()?)
                    .ok()?;
                // A length of 0 means the rest of the file.
                let end = if third == 0 {
                    u64::MAX
                } else {
                    second.checked_add(third)?
                };
                let (pages, flags) = (page..end.div_ceil(PAGE as u64), fourth as u32);
                state.perform(disk::Call::WriteRange { inode, pages, flags });
                None
            }
            OPEN => self.open_unnamed(
                listener,
                request,
                process?,
                [libc::AT_FDCWD as u64, first, second, third],
            ),
            libc::SYS_openat => {
                self.open_unnamed(listener, request, process?, [first, second, third, fourth])
            }
            _ => None,
        }
    }

    fn sync_all(&self) -> Result<(), Errno> {
        self.shared.observe_maps();
        let sync = || super::fs::sync(&self.shared, None, std::time::Duration::MAX);
        gate::pass(&self.shared, Call::Fsync, |_| vec![".".into()], sync)
    }

    /// Performs `openat` with `O_TMPFILE`, if its directory is on this disk.
    fn open_unnamed(
        &self,
        listener: &OwnedFd,
        request: &libc::seccomp_notif,
        process: &Path,
        [base, path, flags, mode]: [u64; 4],
    ) -> Option<Result<i64, Errno>> {
        let folder = base_of(process, base)
            .join(read_path(process, path)?)
            .canonicalize()
            .ok()
            .filter(|folder| folder.starts_with(&self.path))?;
        let status = fs::read_to_string(process.join("status")).ok()?;
        let umask = status
            .lines()
            .find_map(|line| u32::from_str_radix(line.strip_prefix("Umask:")?.trim(), 8).ok())?;
        let flags = flags as i32;
        let created = OpenOptions::new()
            .read(flags & libc::O_ACCMODE == libc::O_RDWR)
            .write(true)
            .create_new(true)
            .mode(mode as u32 & !umask)
            .custom_flags(flags & !libc::O_TMPFILE)
            .open(folder.join(format!("{UNNAMED}{}", request.id)));
        let file = match created {
            Ok(file) => file,
            Err(error) => return Some(Err(Errno::from_raw(error.raw_os_error()?))),
        };
        let addition = libc::seccomp_notif_addfd {
            id: request.id,
            flags: 0,
            srcfd: file.as_raw_fd() as u32,
            newfd: 0,
            newfd_flags: (flags & libc::O_CLOEXEC) as u32,
        };
        // SAFETY: the kernel reads the request, and copies an open descriptor to the caller.
        Some(unsafe { add_descriptor(listener.as_raw_fd(), &raw const addition) }.map(i64::from))
    }
}

/// Finds the inode and the pages that an `msync` of `length` bytes at `address` covers. `None` unless `line`, from
/// `/proc/PID/maps`, is a shared, writable map of a file below `disk` that contains the whole range. For such a range,
/// the kernel turns the `msync` into exactly one `fsync` request.
fn mapped_pages(line: &str, address: u64, length: u64, disk: &Path) -> Option<(Inode, std::ops::Range<u64>)> {
    let [range, "rw-s", offset, _, inode, path] = line.splitn(6, ' ').collect::<Vec<_>>()[..] else {
        return None;
    };
    let (hex, page) = (|text| u64::from_str_radix(text, 16).ok(), PAGE as u64);
    let (start, end) = range.split_once('-')?;
    let (start, end) = (hex(start)?, hex(end)?);
    let is_within = start <= address && length > 0 && address.checked_add(length)? <= end;
    if !is_within || !address.is_multiple_of(page) || !Path::new(path.trim_start()).starts_with(disk) {
        return None;
    }
    let first = hex(offset)? + address - start;
    Some((inode.parse().ok()?, first / page..(first + length).div_ceil(page)))
}
