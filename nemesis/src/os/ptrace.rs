//! The requests of ptrace(2), and the files that a traced process has mapped.
//!
//! The kernel accepts requests about a traced thread only from the thread that seized it.

use std::ops::Range;

use nix::errno::Errno;
use nix::libc::{self, c_int};

/// A thread's general registers, in the order of the kernel's `user_regs_struct`.
pub type Registers = [u64; 34];

/// A thread, by its id in our pid namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tracee(pub i32);

impl Tracee {
    /// Starts to trace the thread, with these `PTRACE_O_` options.
    ///
    /// # Errors
    /// If tracing is forbidden, or the thread is gone or has a tracer.
    pub fn seize(self, options: c_int) -> Result<(), Errno> {
        self.request(libc::PTRACE_SEIZE as _, options)
    }

    /// Stops the thread as soon as it runs outside a system call.
    ///
    /// # Errors
    /// If it is gone.
    pub fn interrupt(self) -> Result<(), Errno> {
        self.request(libc::PTRACE_INTERRUPT as _, 0)
    }

    /// Replaces its options.
    pub(crate) fn set_options(self, options: c_int) -> Result<(), Errno> {
        self.request(libc::PTRACE_SETOPTIONS as _, options)
    }

    /// Resumes the thread, and delivers `signal` unless that is 0. Errors are ignored here and in `listen` and
    /// `detach`, because these requests fail only if the stopped thread was killed.
    pub(crate) fn resume(self, signal: c_int) {
        let _ = self.request(libc::PTRACE_CONT as _, signal);
    }

    /// Resumes a thread that has entered a system call, and stops it again when the call returns.
    pub(crate) fn finish_call(self) {
        let _ = self.request(libc::PTRACE_SYSCALL as _, 0);
    }

    /// Leaves a thread that a signal such as SIGSTOP has stopped in that state, until its process gets SIGCONT.
    pub(crate) fn listen(self) {
        let _ = self.request(libc::PTRACE_LISTEN as _, 0);
    }

    /// Lets it run, and stops tracing it.
    pub fn detach(self) {
        let _ = self.request(libc::PTRACE_DETACH as _, 0);
    }

    /// Waits until it has stopped or exited.
    pub fn wait(self) {
        while wait_for(self.0, 0) == Err(Errno::EINTR) {}
    }

    /// The registers of a stopped thread.
    pub fn registers(self) -> Option<Registers> {
        let mut registers = [0; 34];
        self.transfer(libc::PTRACE_GETREGSET as _, &mut registers)?;
        Some(registers)
    }

    pub(crate) fn set_registers(self, mut registers: Registers) {
        self.transfer(libc::PTRACE_SETREGSET as _, &mut registers);
    }

    /// Whether the signal that has stopped it comes from the kernel, and not from a process.
    pub(crate) fn has_signal_from_kernel(self) -> bool {
        // SAFETY: the type is plain data, and the kernel writes one value of it.
        let (result, info) = unsafe {
            let mut info: libc::siginfo_t = std::mem::zeroed();
            (
                libc::ptrace(libc::PTRACE_GETSIGINFO, self.0, 0_usize, &raw mut info),
                info,
            )
        };
        result == 0 && info.si_code == libc::SI_KERNEL
    }

    /// The process that it has just forked.
    pub(crate) fn new_child(self) -> Option<Tracee> {
        let mut id: libc::c_ulong = 0;
        // SAFETY: the kernel writes one such number.
        let result = unsafe { libc::ptrace(libc::PTRACE_GETEVENTMSG, self.0, 0_usize, &raw mut id) };
        (result == 0).then_some(Tracee(id as i32))
    }

    /// Makes a ptrace request that takes no pointer. It uses the raw system call, because the type of the `request`
    /// parameter of `libc::ptrace` differs between glibc and musl.
    pub(crate) fn request(self, request: i64, data: c_int) -> Result<(), Errno> {
        // SAFETY: the requests that come here take no pointer.
        let result = unsafe {
            libc::syscall(
                libc::SYS_ptrace,
                request,
                i64::from(self.0),
                0_i64,
                i64::from(data),
            )
        };
        Errno::result(result).map(drop)
    }

    fn transfer(self, request: i64, registers: &mut Registers) -> Option<()> {
        let mut buffer = libc::iovec {
            iov_base: registers.as_mut_ptr().cast(),
            iov_len: size_of::<Registers>(),
        };
        let (thread, kind) = (i64::from(self.0), i64::from(libc::NT_PRSTATUS));
        // SAFETY: the kernel reads or writes at most `iov_len` bytes of `registers`.
        let result = unsafe { libc::syscall(libc::SYS_ptrace, request, thread, kind, &raw mut buffer) };
        (result == 0).then_some(())
    }
}

/// Returns the next stop or exit among the calling thread's tracees, with its status as from waitpid(2). Returns `None`
/// if `may_block` is false and there is no event yet, or if a signal interrupts the wait. The error is `ECHILD` once no
/// tracee is left.
pub(crate) fn next_event(may_block: bool) -> Result<Option<(Tracee, c_int)>, Errno> {
    match wait_for(-1, libc::__WNOTHREAD | if may_block { 0 } else { libc::WNOHANG }) {
        Ok((0, _)) | Err(Errno::EINTR) => Ok(None),
        result => result.map(|(thread, status)| Some((Tracee(thread), status))),
    }
}

fn wait_for(thread: i32, flags: c_int) -> Result<(i32, c_int), Errno> {
    let mut status = 0;
    // SAFETY: the kernel writes one status.
    let result = unsafe { libc::waitpid(thread, &raw mut status, libc::__WALL | flags) };
    Errno::result(result).map(|thread| (thread, status))
}

/// Machine code that a process has mapped from a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mapping {
    /// Where it is in the process.
    pub addresses: Range<u64>,
    /// Where it starts in the file.
    pub offset: u64,
    /// The file, which may have been replaced since.
    pub path: String,
    /// The file's inode.
    pub inode: u64,
}

/// Returns the executable file mappings in `/proc/{process}/maps`. The result is empty if that file cannot be read.
pub fn mapped_code(process: impl std::fmt::Display) -> Vec<Mapping> {
    let maps = std::fs::read_to_string(format!("/proc/{process}/maps")).unwrap_or_default();
    let hex = |text| u64::from_str_radix(text, 16).ok();
    let parse = |line| {
        let [addresses, "r-xp" | "rwxp", offset, _, inode, path] =
            Vec::from_iter(str::splitn(line, 6, ' '))[..]
        else {
            return None;
        };
        let (start, end) = addresses.split_once('-')?;
        Some(Mapping {
            addresses: hex(start)?..hex(end)?,
            offset: hex(offset)?,
            path: path.trim_start().trim_end_matches(" (deleted)").to_owned(),
            inode: inode.parse().ok().filter(|inode| *inode != 0)?,
        })
    };
    maps.lines().filter_map(parse).collect()
}
