//! Creates the lab's namespaces and its three supervising processes.
//!
//! ```text
//! outer    the user's process, in the host's namespaces: passes signals on,
//!  |       opens host ports when asked, exits with the runner's code
//!  +- init     pid 1 of the lab: reaps whatever is orphaned
//!      +- runner   returns from `enter` with a handle and does the work
//!          +- node, node, node ...
//! ```
//!
//! SIGKILL of any of them kills everything below it: init and the runner request SIGKILL on their parent's
//! death (`PR_SET_PDEATHSIG`), and the kernel kills a whole pid namespace when its pid 1 exits. Mounts and
//! network devices disappear with the namespaces after the last process exits.
//!
//! init and the runner form their own process group, so Ctrl-C at the terminal reaches only the outer
//! process, which forwards it once. Nodes have their own groups and never receive it: the runner decides what
//! happens to them.

pub(super) mod plain;

use std::io::{IoSlice, IoSliceMut, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};

use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::CloneFlags;
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{SigHandler, SigSet, Signal, killpg, signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::socket::{
    AddressFamily, ControlMessage, ControlMessageOwned, MsgFlags, SockFlag, SockType, recvmsg, sendmsg,
    socketpair,
};
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork, getegid, geteuid, getppid, setpgid};

use crate::backend::lab::net;
use crate::backend::{Unsupported, doctor};
use crate::os::signals::is_ignored;

/// Why the lab could not be entered. The calling process is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum EnterError {
    /// Namespaces must be created before any thread is started.
    #[error(
        "the lab must be entered before any thread is started, but {0} are running: call `enter` at the start of `main`"
    )]
    Threads(usize),
    /// This machine does not allow creating namespaces.
    #[error("cannot start the lab: {0}")]
    Refused(#[from] Unsupported),
    /// A setup step inside the new namespaces failed.
    #[error("cannot start the lab: {step}: {errno}")]
    Failed {
        /// The step that failed.
        step: String,
        /// The system's error number.
        errno: Errno,
    },
}

/// Proof that this process has entered the lab. It also holds the connection to the outer process.
#[derive(Debug)]
pub struct LabHandle {
    line: OwnedFd,
    /// False if the nodes are plain processes.
    pub has_namespaces: bool,
}

/// Enters the lab. Call it at the start of `main`, before any other thread exists.
///
/// The calling process stays outside as a supervisor, and exits with the runner's exit code (128 plus the
/// signal number if a signal killed the runner). `enter` returns `Ok` only in the runner, a new process
/// inside the lab. `HTTP_PROXY` and the other proxy variables are removed from the runner's environment.
///
/// # Errors
/// An [`EnterError`], returned in the calling process, that explains how to fix the problem.
pub fn enter() -> Result<LabHandle, EnterError> {
    let (outer_line, inner_line) = open_line()?;
    // Read the ids now: inside a new user namespace they are unavailable until mapped.
    let ids = (geteuid().as_raw(), getegid().as_raw());
    let (cloned, unprivileged) = clone_into_namespaces();
    match cloned {
        Err(errno) => Err(EnterError::Refused(doctor::why_no_namespaces(errno))),
        Ok(None) => {
            drop(outer_line);
            Ok(init(inner_line, unprivileged.then_some(ids)))
        }
        Ok(Some(init)) => {
            drop(inner_line);
            match receive(outer_line.as_fd()) {
                Some(Message::Ready) => std::process::exit(supervise(init, outer_line.as_fd())),
                Some(Message::Failed { step, errno }) => {
                    let _ = waitpid(init, None);
                    let errno = Errno::from_raw(errno);
                    // AppArmor allows creating a user namespace but then denies its capabilities, so the
                    // error appears only here.
                    match doctor::known_restriction() {
                        Some(why) if matches!(errno, Errno::EPERM | Errno::EACCES) => Err(why.into()),
                        _ => Err(EnterError::Failed { step, errno }),
                    }
                }
                _ => {
                    let ended = waitpid(init, None);
                    Err(EnterError::Failed {
                        step: format!("the lab's init process exited ({ended:?})"),
                        errno: Errno::ECHILD,
                    })
                }
            }
        }
    }
}

/// Why this process could not enter the lab, if it could not. It tries in a child process, and may have threads.
pub(super) fn why_no_namespaces() -> Option<Unsupported> {
    let errno = match clone_into_namespaces().0 {
        // AppArmor allows the namespaces, and denies their use.
        Ok(None) => quit(
            make_mounts_private()
                .and_then(|()| net::loopback_up())
                .is_err()
                .into(),
        ),
        Ok(Some(child)) => {
            matches!(waitpid(child, None), Ok(WaitStatus::Exited(_, 1))).then_some(Errno::EPERM)?
        }
        Err(errno) => errno,
    };
    Some(doctor::why_no_namespaces(errno))
}

/// Checks that this process can fork, and returns the outer and the inner end of the line between the processes.
fn open_line() -> Result<(OwnedFd, OwnedFd), EnterError> {
    let threads = std::fs::read_dir("/proc/self/task").map_or(1, Iterator::count);
    if threads != 1 {
        return Err(EnterError::Threads(threads));
    }
    // Otherwise both processes would write the buffered output.
    let _ = std::io::stdout().flush();
    let pair = socketpair(
        AddressFamily::Unix,
        SockType::SeqPacket,
        None,
        SockFlag::SOCK_CLOEXEC,
    );
    pair.map_err(failed("socketpair"))
}

/// Forks into the lab's namespaces. Also returns whether they include a user namespace.
fn clone_into_namespaces() -> (Result<Option<Pid>, Errno>, bool) {
    let plain = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWPID;
    match doctor::can_administer().then(|| clone_process(plain)) {
        // Even root may be refused inside a container, where a user namespace may still be allowed.
        None | Some(Err(Errno::EPERM)) => (clone_process(plain | CloneFlags::CLONE_NEWUSER), true),
        Some(cloned) => (cloned, false),
    }
}

fn make_mounts_private() -> Result<(), Errno> {
    let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
    mount(None::<&str>, "/", None::<&str>, private, None::<&str>)
}

fn failed(step: &str) -> impl FnOnce(Errno) -> EnterError {
    let step = step.to_owned();
    move |errno| EnterError::Failed { step, errno }
}

/// Forks into new namespaces. Returns `None` in the child.
fn clone_process(flags: CloneFlags) -> Result<Option<Pid>, Errno> {
    let flags = libc_long(flags.bits()) | libc_long(nix::libc::SIGCHLD);
    // SAFETY: without CLONE_VM and without a stack this is a fork: the child continues here with a copy of
    // everything. Either there is one thread, or the child takes no lock, which a thread that it lacks
    // might hold. glibc's cached thread id is stale in the child, but that is only init: it starts the
    // runner with glibc's own fork, which corrects the id there.
    let pid = unsafe { nix::libc::syscall(nix::libc::SYS_clone, flags, 0, 0, 0, 0) };
    match Errno::result(pid)? {
        0 => Ok(None),
        pid => Ok(Some(Pid::from_raw(
            i32::try_from(pid).expect("a pid fits in an i32"),
        ))),
    }
}

fn libc_long(bits: i32) -> nix::libc::c_long {
    nix::libc::c_long::from(bits)
}

/// A message between the outer process and the lab.
#[derive(Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
enum Message {
    /// The lab is set up, and the runner is about to return from `enter`.
    Ready,
    /// The lab could not be set up.
    Failed { step: String, errno: i32 },
    /// A request to listen on this port of the host's loopback (0 for any free port).
    Listen { port: u16 },
    /// The reply to `Listen`, with the listening socket attached.
    Listening,
    /// The port could not be opened.
    Refused { errno: i32 },
}

fn say(line: BorrowedFd<'_>, word: &Message, fd: Option<RawFd>) -> Result<(), Errno> {
    let text = serde_json::to_vec(word).expect("words are plain data");
    let fds: Vec<RawFd> = fd.into_iter().collect();
    let control = [ControlMessage::ScmRights(&fds)];
    let control = if fds.is_empty() { &[][..] } else { &control[..] };
    sendmsg::<()>(
        line.as_raw_fd(),
        &[IoSlice::new(&text)],
        control,
        MsgFlags::MSG_NOSIGNAL,
        None,
    )
    .map(drop)
}

fn receive(line: BorrowedFd<'_>) -> Option<Message> {
    receive_with_fd(line).map(|(word, _)| word)
}

fn receive_with_fd(line: BorrowedFd<'_>) -> Option<(Message, Option<OwnedFd>)> {
    let mut text = [0u8; 4096];
    let mut control = nix::cmsg_space!([RawFd; 1]);
    let (length, fd) = loop {
        let mut parts = [IoSliceMut::new(&mut text)];
        match recvmsg::<()>(
            line.as_raw_fd(),
            &mut parts,
            Some(&mut control),
            MsgFlags::MSG_CMSG_CLOEXEC,
        ) {
            Ok(message) => {
                let mut fd = None;
                for part in message.cmsgs().ok()? {
                    if let ControlMessageOwned::ScmRights(fds) = part {
                        // SAFETY: the kernel has just made this descriptor for us.
                        fd = fds.first().map(|fd| unsafe { OwnedFd::from_raw_fd(*fd) });
                    }
                }
                break (message.bytes, fd);
            }
            Err(Errno::EINTR) => {}
            Err(_) => return None,
        }
    };
    Some((serde_json::from_slice(&text[..length]).ok()?, fd))
}

// ---- the outer process ----

const PASSED_ON: [Signal; 6] = [
    Signal::SIGINT,
    Signal::SIGTERM,
    Signal::SIGHUP,
    Signal::SIGQUIT,
    Signal::SIGUSR1,
    Signal::SIGUSR2,
];

/// Supervises the lab from outside, and returns its exit code.
fn supervise(init: Pid, line: BorrowedFd<'_>) -> i32 {
    let mut set = SigSet::empty();
    set.add(Signal::SIGCHLD);
    // A signalfd receives even ignored signals. Respect an ignored SIGHUP, which `nohup` sets on purpose. Do
    // not respect an ignored SIGINT, which shells set for every background job.
    let is_forwarded = |signal: &Signal| *signal != Signal::SIGHUP || !is_ignored(*signal);
    let forwarded = PASSED_ON.into_iter().filter(is_forwarded);
    forwarded.for_each(|signal| set.add(signal));
    set.thread_block().expect("blocking signals needs no permission");
    let signals = SignalFd::with_flags(&set, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)
        .expect("a signalfd needs no permission");
    let mut line_open = true;
    loop {
        // Check before polling: init may have exited before the signals were blocked.
        pass_signals_on(&signals, init);
        if let Some(code) = ended(init) {
            return code;
        }
        let mut fds = vec![PollFd::new(signals.as_fd(), PollFlags::POLLIN)];
        if line_open {
            fds.push(PollFd::new(line, PollFlags::POLLIN));
        }
        let _ = poll(&mut fds, PollTimeout::NONE);
        let line_ready = fds
            .get(1)
            .and_then(PollFd::revents)
            .is_some_and(|events| !events.is_empty());
        if line_ready {
            match receive(line) {
                Some(Message::Listen { port }) => listen(line, port),
                _ => line_open = false,
            }
        }
    }
}

/// Forwards the pending signals, each only once even if it was sent to both the process and its group (as
/// `timeout` does).
fn pass_signals_on(signals: &SignalFd, init: Pid) {
    let mut seen = SigSet::empty();
    while let Ok(Some(info)) = signals.read_signal() {
        if let Ok(signal) = Signal::try_from(i32::try_from(info.ssi_signo).unwrap_or(0)) {
            seen.add(signal);
        }
    }
    for signal in PASSED_ON {
        if seen.contains(signal) {
            let _ = killpg(init, signal);
        }
    }
}

fn ended(init: Pid) -> Option<i32> {
    match waitpid(init, Some(nix::sys::wait::WaitPidFlag::WNOHANG)) {
        Ok(status) => exit_code(status),
        Err(Errno::EINTR) => None,
        Err(_) => Some(255),
    }
}

fn exit_code(status: WaitStatus) -> Option<i32> {
    match status {
        WaitStatus::Exited(_, code) => Some(code),
        WaitStatus::Signaled(_, signal, _) => Some(128 + signal as i32),
        _ => None,
    }
}

/// Opens a port on the host and passes the listening socket into the lab. It still accepts connections from
/// the host there, because a socket belongs to the network namespace in which it was created.
fn listen(line: BorrowedFd<'_>, port: u16) {
    let answer = match TcpListener::bind((Ipv4Addr::LOCALHOST, port)) {
        Ok(listener) => say(line, &Message::Listening, Some(listener.as_raw_fd())),
        Err(error) => say(
            line,
            &Message::Refused {
                errno: error.raw_os_error().unwrap_or(0),
            },
            None,
        ),
    };
    if let Err(errno) = answer {
        tracing::warn!(%errno, "could not reply to the lab");
    }
}

// ---- pid 1 of the lab ----

/// Sets up the namespaces, forks the runner, and reaps processes until the runner exits. Returns only in the
/// runner.
fn init(line: OwnedFd, map: Option<(u32, u32)>) -> LabHandle {
    let give_up = |step: &str, errno: Errno| -> ! {
        let _ = say(
            line.as_fd(),
            &Message::Failed {
                step: step.to_owned(),
                errno: errno as i32,
            },
            None,
        );
        quit(255)
    };
    let set_up = || -> Result<(), (&str, Errno)> {
        set_pdeathsig(Signal::SIGKILL)
            .map_err(|errno| ("setting the parent-death signal of the lab's init process", errno))?;
        if let Some((uid, gid)) = map {
            map_user(uid, gid).map_err(|errno| ("mapping the user into its namespace", errno))?;
        }
        setpgid(Pid::from_raw(0), Pid::from_raw(0)).map_err(|errno| ("creating a process group", errno))?;
        make_mounts_private().map_err(|errno| ("making mounts private", errno))?;
        // Programs that look themselves up by pid need a /proc for this pid namespace. Containers forbid
        // mounting one, but the host's /proc works for almost everything.
        let quiet = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
        let _ = mount(Some("proc"), "/proc", Some("proc"), quiet, None::<&str>);
        // Libraries name shared memory by pid, and pids repeat across labs, so a program could find the
        // leftovers of a killed one. A private /dev/shm disappears with the lab.
        let shared = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        let _ = mount(Some("tmpfs"), "/dev/shm", Some("tmpfs"), shared, None::<&str>);
        net::loopback_up().map_err(|errno| ("bringing up the loopback device", errno))
    };
    if let Err((step, errno)) = set_up() {
        give_up(step, errno);
    }
    // The outer process may have died before the parent-death signal was set.
    if has_hung_up(line.as_fd()) {
        quit(255);
    }
    // SAFETY: this process has one thread.
    match unsafe { fork() } {
        Err(errno) => give_up("forking the runner", errno),
        Ok(ForkResult::Parent { child }) => {
            drop(line);
            reap(child)
        }
        Ok(ForkResult::Child) => {
            if let Err(errno) = set_pdeathsig(Signal::SIGKILL) {
                give_up("setting the parent-death signal of the runner", errno);
            }
            if getppid() != Pid::from_raw(1) {
                quit(255);
            }
            // The runner is in a background process group, and writing to the terminal must not stop it.
            // SAFETY: ignoring a signal installs no handler.
            let ignored = unsafe { signal(Signal::SIGTTOU, SigHandler::SigIgn) };
            if let Err(errno) = ignored.and(say(line.as_fd(), &Message::Ready, None)) {
                give_up("reporting to the lab's supervisor process", errno);
            }
            // SAFETY: this process has one thread.
            unsafe { remove_proxy_variables() };
            LabHandle {
                line,
                has_namespaces: true,
            }
        }
    }
}

/// No proxy is reachable from the lab, and a node that inherited these variables would send its peer traffic to one.
///
/// # Safety
/// No other thread may be running.
unsafe fn remove_proxy_variables() {
    const PREFIXES: [&str; 11] = [
        "http", "https", "all", "ftp", "grpc", "socks", "socks5", "ws", "wss", "no", "no_grpc",
    ];
    for (name, _) in std::env::vars_os() {
        let lowercase = name.to_string_lossy().to_ascii_lowercase();
        if lowercase
            .strip_suffix("_proxy")
            .is_some_and(|prefix| PREFIXES.contains(&prefix))
        {
            // SAFETY: guaranteed by the caller.
            unsafe { std::env::remove_var(name) };
        }
    }
}

/// Maps the user to itself. Files keep their owner, and nodes run as the invoking user, without the
/// capabilities that the runner holds in the namespaces.
fn map_user(uid: u32, gid: u32) -> Result<(), Errno> {
    let write = |path: &str, text: String| {
        std::fs::write(path, text).map_err(|error| Errno::from_raw(error.raw_os_error().unwrap_or(0)))
    };
    write("/proc/self/setgroups", "deny".into())?;
    write("/proc/self/uid_map", format!("{uid} {uid} 1"))?;
    write("/proc/self/gid_map", format!("{gid} {gid} 1"))
}

fn has_hung_up(line: BorrowedFd<'_>) -> bool {
    let mut fds = [PollFd::new(line, PollFlags::POLLIN)];
    let _ = poll(&mut fds, PollTimeout::ZERO);
    fds[0]
        .revents()
        .is_some_and(|events| events.contains(PollFlags::POLLHUP))
}

/// The main loop of pid 1: reaps every process in the lab, and exits when the runner does.
fn reap(runner: Pid) -> ! {
    loop {
        match waitpid(None, None) {
            Ok(status) if status.pid() == Some(runner) => {
                if let Some(code) = exit_code(status) {
                    quit(code)
                }
            }
            Ok(_) | Err(Errno::EINTR) => {}
            Err(_) => quit(255),
        }
    }
}

/// Exits this forked process without running the caller's exit handlers, which belong to the original
/// process.
fn quit(code: i32) -> ! {
    // SAFETY: _exit only ends the process.
    unsafe { nix::libc::_exit(code) }
}

// ---- the runner ----

impl LabHandle {
    pub(super) fn duplicate(&self) -> std::io::Result<LabHandle> {
        Ok(LabHandle {
            line: self.line.try_clone()?,
            ..*self
        })
    }

    /// Listens on a port of the host's loopback. Port 0 selects any free port.
    ///
    /// # Errors
    /// If the port is in use or may not be opened, or the outer process is gone.
    pub(crate) fn listen_on_host(&self, port: u16) -> std::io::Result<(TcpListener, SocketAddr)> {
        say(self.line.as_fd(), &Message::Listen { port }, None)?;
        match receive_with_fd(self.line.as_fd()) {
            Some((Message::Listening, Some(fd))) => {
                let listener = TcpListener::from(fd);
                let address = listener.local_addr()?;
                Ok((listener, address))
            }
            Some((Message::Refused { errno }, _)) => Err(std::io::Error::from_raw_os_error(errno)),
            _ => Err(std::io::Error::other(
                "the lab's supervisor process does not respond",
            )),
        }
    }
}
