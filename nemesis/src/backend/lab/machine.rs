//! One lab node: its network namespace, log and processes.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sched::{CloneFlags, setns};
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::{SigHandler, Signal, killpg, signal};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::{Pid, getppid};
use parking_lot::{Condvar, Mutex};

use crate::backend::BackendError;
use crate::backend::lab::clock::Clock;
use crate::backend::lab::disk::{Disk, Interrupt};
use crate::backend::lab::spec::{Commands, Launch, NodeSpec};
use crate::backend::lab::tracer::Tracer;
use crate::fault::node::{EndStatus, NodeState};
use crate::fault::probe::FORCED_STOP;
use crate::os::namespace::Namespace;
use crate::os::node_log::mark_restart;
use crate::os::process_tree::ProcessTree;

/// How long a signal may take to have its effect.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The number of log lines shown when a node does not start.
const LOG_LINES: usize = 20;

/// The state of a node's process.
#[derive(Debug)]
enum Process {
    Alive(Pid),
    Dead { asked: bool, status: Option<EndStatus> },
}

/// One lab node.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) spec: NodeSpec,
    was_wiped: AtomicBool,
    /// True from the node's creation, or from a wipe of its data, until its next start.
    is_new: AtomicBool,
    /// The index of the current version. It changes only while the node is dead.
    version: AtomicUsize,
    prepared: AtomicBool,
    /// `None` on the loopback network.
    namespace: Option<Namespace>,
    tree: ProcessTree,
    process: Mutex<Process>,
    ended: Condvar,
    /// Whether the next exit was requested. Set before the signal is sent, so that an exit we caused is never
    /// mistaken for a crash.
    asked: Mutex<bool>,
    disk: Mutex<Option<Disk>>,
    /// A node with a simulated disk has its own spawner thread. It carries the disk's system-call filter, which the
    /// node's processes inherit.
    disk_spawner: Mutex<Option<Spawner>>,
    clock: Option<Clock>,
    pub(super) tracer: Option<Arc<Tracer>>,
    /// `ADDRESS:PORT=HOST:PORT,...` for every forwarded port of the lab, so that a node can redirect clients on the host.
    pub(super) forwarded_ports: OnceLock<String>,
    /// The identity of the program's file at the first start.
    program: OnceLock<FileIdentity>,
}

/// Why the tracer has killed a node.
const TRAPPED: &str =
    "it stopped at a breakpoint that Ordeal could not remove; leave that code out of `functions`";

/// One of a node's processes.
struct Started {
    child: Child,
    /// Receives the exit status if the process is traced, because the tracer then reaps it.
    traced: Option<Receiver<ExitStatus>>,
}

impl Started {
    fn pid(&self) -> Pid {
        pid_of(&self.child)
    }

    fn wait(mut self) -> Option<ExitStatus> {
        let traced = self.traced.and_then(|status| status.recv().ok());
        traced.or_else(|| self.child.wait().ok())
    }
}

/// File metadata that changes when the file is written or replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileIdentity {
    device: u64,
    inode: u64,
    length: u64,
    /// The modification time in seconds and nanoseconds since the Unix epoch.
    modified: (i64, i64),
}

impl FileIdentity {
    /// The identity of the file at `path`; `None` if it is missing or would be looked up on `PATH`.
    fn of(path: &Path) -> Option<Self> {
        let meta = std::fs::metadata(path)
            .ok()
            .filter(|_| path.components().count() > 1)?;
        Some(Self {
            device: meta.dev(),
            inode: meta.ino(),
            length: meta.len(),
            modified: (meta.mtime(), meta.mtime_nsec()),
        })
    }
}

impl Machine {
    pub(crate) fn new(
        spec: NodeSpec,
        namespace: Option<Namespace>,
        disk: Option<Disk>,
        clock: Option<Clock>,
    ) -> Arc<Machine> {
        let shifts_clock = matches!(clock, Some(Clock::Traced));
        let is_traced = shifts_clock || spec.functions.is_some();
        Arc::new(Machine {
            tracer: is_traced.then(|| Tracer::new(spec.id.clone(), spec.functions.clone(), shifts_clock)),
            spec,
            was_wiped: AtomicBool::new(false),
            is_new: AtomicBool::new(true),
            version: AtomicUsize::new(0),
            prepared: AtomicBool::new(false),
            tree: namespace
                .as_ref()
                .map_or_else(ProcessTree::default, |it| ProcessTree::in_network(it.file())),
            namespace,
            disk: Mutex::new(disk),
            disk_spawner: Mutex::new(None),
            clock,
            process: Mutex::new(Process::Dead {
                asked: true,
                status: None,
            }),
            ended: Condvar::new(),
            asked: Mutex::new(false),
            forwarded_ports: OnceLock::new(),
            program: OnceLock::new(),
        })
    }

    /// Starts the processes if the node is dead. Fails if the binary has changed since the first start,
    /// because a run's results must describe a single build.
    pub(crate) fn start(self: &Arc<Machine>, spawner: &Spawner) -> Result<(), BackendError> {
        let mut process = self.process.lock();
        if matches!(*process, Process::Alive(_)) {
            return Ok(());
        }
        // After a restart, the system might show a loss of data that only the tracer has caused.
        if matches!(*process, Process::Dead { asked: false, .. }) && self.was_killed_by_tracer() {
            return Err(self.not_started(&self.launches()[0], &std::io::Error::other(TRAPPED)));
        }
        mark_restart(&self.spec.log);
        self.initialise(spawner)?;
        *self.asked.lock() = false;
        self.same_program()
            .map_err(|error| self.not_started(&self.launches()[0], &error))?;
        let mut children: Vec<Started> = Vec::new();
        for launch in self.launches() {
            let leader = children.first().map(Started::pid);
            match self.spawn(spawner, launch, leader, self.tracer.as_ref()) {
                Ok(child) => children.push(child),
                Err(error) => {
                    self.kill_tree(leader)?;
                    for child in children {
                        child.wait();
                    }
                    return Err(error);
                }
            }
        }
        *process = Process::Alive(children[0].pid());
        self.is_new.store(false, Ordering::Relaxed);
        drop(process);
        let machine = Arc::clone(self);
        let waiting = std::thread::Builder::new()
            .name(format!("lab-{}", self.spec.id))
            .stack_size(256 * 1024)
            .spawn(move || machine.wait_for_end(children));
        waiting
            .map(drop)
            .map_err(BackendError::system(format!("watching node {}", self.spec.id)))
    }

    fn was_killed_by_tracer(&self) -> bool {
        self.tracer.as_ref().is_some_and(|it| it.has_killed())
    }

    pub(super) fn commands(&self) -> &Commands {
        let rejoin = self
            .spec
            .rejoin
            .as_ref()
            .filter(|_| self.was_wiped.load(Ordering::Relaxed));
        rejoin.unwrap_or(&self.spec.commands)
    }

    /// Called when the data of the dead node is wiped. The next start runs the initialisation commands again.
    pub(crate) fn prepare_again(&self) {
        self.was_wiped.store(true, Ordering::Relaxed);
        self.is_new.store(true, Ordering::Relaxed);
        self.prepared.store(false, Ordering::Relaxed);
    }

    /// Runs the initialisation commands, unless they have already run.
    fn initialise(&self, spawner: &Spawner) -> Result<(), BackendError> {
        if self.commands().prepare.is_empty() || self.prepared.load(Ordering::Relaxed) {
            return Ok(());
        }
        for launch in &self.commands().prepare {
            let mut child = self.spawn(spawner, launch, None, None)?.child;
            let deadline = Instant::now() + self.spec.prepare_within;
            let how = loop {
                match child
                    .try_wait()
                    .map_err(|error| self.not_started(launch, &error))?
                {
                    Some(status) if status.success() => break None,
                    Some(status) => break Some(format!("failed ({status})")),
                    None if Instant::now() < deadline => std::thread::sleep(Duration::from_millis(5)),
                    None => {
                        self.kill_tree(Some(pid_of(&child)))?;
                        drop(child.wait());
                        break Some(format!("did not finish within {:?}", self.spec.prepare_within));
                    }
                }
            };
            if let Some(how) = how {
                return Err(BackendError::Start {
                    node: self.spec.id.clone(),
                    why: format!("`{launch}`, which runs before its first start, {how}"),
                    log: self.log_tail(),
                });
            }
        }
        // Sync what these commands wrote. They stand for an installation long before the test, which a
        // power failure must not undo.
        self.with_disk(Disk::sync_all);
        self.prepared.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Starts one process, in the process group of `leader` if there is one.
    fn spawn(
        &self,
        spawner: &Spawner,
        launch: &Launch,
        leader: Option<Pid>,
        tracer: Option<&Arc<Tracer>>,
    ) -> Result<Started, BackendError> {
        let spawned = self.command(launch).and_then(|mut command| {
            command.process_group(leader.map_or(0, Pid::as_raw));
            let mut own = self.disk_spawner.lock();
            if own.is_none() {
                *own = self
                    .with_disk(|disk| Spawner::start(disk.interceptor()))
                    .transpose()?;
            }
            let traced = tracer.map(|it| it.follow(&mut command)).transpose()?;
            let child = own.as_ref().unwrap_or(spawner).spawn(command)?;
            Ok(Started { child, traced })
        });
        spawned.map_err(|error| self.not_started(launch, &error))
    }

    fn not_started(&self, launch: &Launch, error: &std::io::Error) -> BackendError {
        BackendError::Start {
            node: self.spec.id.clone(),
            why: format!("{}: {error}", launch.program.display()),
            log: String::new(),
        }
    }

    fn same_program(&self) -> std::io::Result<()> {
        let Some(now) = FileIdentity::of(&self.spec.commands.versions[0][0].program) else {
            return Ok(());
        };
        if *self.program.get_or_init(|| now) == now {
            return Ok(());
        }
        Err(std::io::Error::other(
            "the binary has changed since the node was first started; do not rebuild or replace it during a run",
        ))
    }

    fn command(&self, launch: &Launch) -> std::io::Result<Command> {
        let spec = &self.spec;
        std::fs::create_dir_all(&spec.dir)?;
        if let Some(folder) = spec.log.parent() {
            std::fs::create_dir_all(folder)?;
        }
        let log = self.open_log()?;
        let mut command = Command::new(&launch.program);
        let first_args = (launch.first_args.as_ref()).filter(|_| self.is_new.load(Ordering::Relaxed));
        command
            .args(first_args.unwrap_or(&launch.args))
            .envs(
                self.forwarded_ports
                    .get()
                    .map(|it| ("ORDEAL_FORWARDED_PORTS", it)),
            )
            .envs(launch.env.iter().cloned())
            .current_dir(if self.spec.runs_in_data {
                &spec.data
            } else {
                &spec.dir
            });
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.tree.prepare(&mut command);
        if let Some(Clock::Preloaded(clock)) = &self.clock {
            clock.starting()?;
            command.envs(clock.env());
        }
        let namespace = self
            .namespace
            .as_ref()
            .map(|it| it.file().try_clone())
            .transpose()?;
        let runner = nix::unistd::getpid();
        // SAFETY: between fork and exec only system calls are made, no memory is
        // allocated and no lock is taken.
        unsafe { command.pre_exec(move || prepare(namespace.as_ref(), runner)) };
        if let Some(user) = &launch.user {
            super::user::run_as(&mut command, user)?;
        }
        Ok(command)
    }

    /// Waits for all processes. The first one to exit decides how the node ended.
    fn wait_for_end(&self, children: Vec<Started>) {
        let (leader, first) = (children[0].pid(), OnceLock::new());
        let wait = |(launch, child): (&Launch, Started)| {
            let status = child.wait().and_then(end_status);
            first.get_or_init(|| self.first_exit(leader, launch, status));
        };
        std::thread::scope(|scope| {
            let mut all = self.launches().iter().zip(children);
            let own = all.next();
            for other in all {
                scope.spawn(move || wait(other));
            }
            own.into_iter().for_each(wait);
        });
        *self.process.lock() = first.into_inner().expect("a node has a process");
        self.ended.notify_all();
    }

    /// If a process exited by itself, kills the node's other processes and logs which one exited.
    fn first_exit(&self, leader: Pid, launch: &Launch, status: Option<EndStatus>) -> Process {
        let asked = *self.asked.lock();
        let status = self
            .was_killed_by_tracer()
            .then_some(EndStatus::Breakpoint)
            .or(status);
        if !asked && self.launches().len() > 1 {
            let killed = self.kill_tree(Some(leader));
            let gone = killed.and_then(|_| self.until("the exit of the processes", || self.kill_tree(None)));
            if let Err(error) = gone {
                tracing::warn!(%error, "could not kill the other processes of a node");
            }
            let how = status.map_or_else(String::new, |status| format!(" with {status}"));
            // The exit is reported even if the log cannot be written.
            let _ = (self.open_log()).and_then(|mut log| writeln!(log, "ordeal: `{launch}` exited{how}"));
        }
        if self.was_killed_by_tracer() {
            let _ = (self.open_log()).and_then(|mut log| writeln!(log, "ordeal: {TRAPPED}"));
        }
        Process::Dead { asked, status }
    }

    fn open_log(&self) -> std::io::Result<File> {
        crate::os::node_log::append_to(&self.spec.log)
    }

    /// Its network namespace.
    pub(crate) fn namespace(&self) -> std::io::Result<&Namespace> {
        let missing = || std::io::Error::other("the node has no network namespace");
        self.namespace.as_ref().ok_or_else(missing)
    }

    /// Returns the pids under which `/proc` lists the node's processes.
    pub(super) fn processes(&self) -> Vec<Pid> {
        self.tree.shown(self.pid().map(Pid::as_raw))
    }

    pub(super) fn is_busy(&self) -> bool {
        self.tree.is_busy(self.pid().map(Pid::as_raw))
    }

    pub(crate) fn pid(&self) -> Option<Pid> {
        match *self.process.lock() {
            Process::Alive(pid) => Some(pid),
            Process::Dead { .. } => None,
        }
    }

    /// The node's current state.
    pub(crate) fn state(&self) -> Result<NodeState, BackendError> {
        let process = self.process.lock();
        match *process {
            Process::Dead { asked, status } => Ok(NodeState::Dead { asked, status }),
            Process::Alive(pid) if self.is_paused(pid.as_raw()) => Ok(NodeState::Paused),
            Process::Alive(_) => Ok(NodeState::Running),
        }
    }

    /// Whether the node is paused. The kernel reports the stop of a traced process only to its tracer, so for a traced
    /// node this asks the tracer instead of calling `waitid`.
    fn is_paused(&self, leader: i32) -> bool {
        match self.tracer.as_ref().and_then(|it| it.has_paused_thread()) {
            Some(has_paused_thread) => has_paused_thread && self.tree.is_stopped(leader),
            None => self.tree.is_paused(leader),
        }
    }

    /// The index of the current version, and the number of versions.
    pub(crate) fn version(&self) -> (usize, usize) {
        (
            self.version.load(Ordering::Relaxed),
            self.spec.commands.versions.len(),
        )
    }

    fn launches(&self) -> &[Launch] {
        &self.commands().versions[self.version().0]
    }

    /// Whether the node's configuration refers to its data directory: either a process has the path in its arguments or
    /// environment, or the node uses the directory as its working directory.
    pub(crate) fn names_its_data(&self) -> bool {
        let data = &self.spec.data;
        let mut words = (self.spec.commands.versions.iter().flatten()).flat_map(|launch| {
            launch
                .args
                .iter()
                .chain(launch.env.iter().map(|(_, value)| value))
        });
        self.spec.runs_in_data || words.any(|word| word.to_string_lossy().contains(&*data.to_string_lossy()))
    }

    /// Sends SIGTERM to the node's process group, kills what is left after [`TIMEOUT`], and selects the `version` for
    /// the next start. Describes how the node exited.
    pub(crate) fn terminate(&self, version: Option<usize>) -> Result<String, BackendError> {
        let leader = match *self.process.lock() {
            Process::Alive(pid) => Some(pid),
            Process::Dead { .. } => None,
        };
        let mut is_graceful = true;
        if let Some(pid) = leader {
            *self.asked.lock() = !has_ended(pid);
            // Also resume the node, so that a paused one can handle the signal. Both calls fail only if
            // it has just exited.
            let _ = (killpg(pid, Signal::SIGTERM), self.tree.resume(pid.as_raw()));
            let is_gone = || Ok(killpg(pid, None) == Err(Errno::ESRCH) && !self.state()?.is_alive());
            is_graceful = self.until("the exit", is_gone).is_ok();
        }
        self.kill()?;
        if let Some(version) = version {
            self.version.store(version, Ordering::Relaxed);
        }
        Ok(match self.state()?.end_status() {
            _ if !is_graceful => format!("{FORCED_STOP} {TIMEOUT:?} after SIGTERM"),
            Some(status) => format!("it exited with {status}"),
            None => "it exited".to_owned(),
        })
    }

    /// Sends SIGKILL to the process and all its descendants.
    pub(crate) fn kill(&self) -> Result<(), BackendError> {
        self.kill_and(|| ())
    }

    /// Sends SIGTERM to the process, and waits at most `timeout` for its exit.
    pub(crate) fn request_exit(&self, timeout: Duration) {
        let mut process = self.process.lock();
        if let Process::Alive(pid) = *process {
            *self.asked.lock() = true;
            let _ = nix::sys::signal::kill(pid, Signal::SIGTERM);
            let alive = |process: &mut Process| matches!(process, Process::Alive(_));
            self.ended.wait_while_for(&mut process, alive, timeout);
        }
    }

    /// Sends SIGKILL and calls `and` before waiting for the exit. At that point the process runs no more
    /// code, but it cannot exit until its pending system call returns.
    pub(crate) fn kill_and(&self, and: impl FnOnce()) -> Result<(), BackendError> {
        let killed = self.kill_and_wait(|| {
            and();
            self.with_disk(|disk| disk.interrupt(Some(Interrupt::Fail)));
        });
        self.with_disk(|disk| disk.interrupt(None));
        killed
    }

    fn kill_and_wait(&self, and: impl FnOnce()) -> Result<(), BackendError> {
        let mut process = self.process.lock();
        let Process::Alive(pid) = *process else {
            // The process exited by itself, but its descendants may still be running.
            self.kill_tree(None)?;
            and();
            drop(process);
            return self.until("the exit of the child processes", || self.kill_tree(None));
        };
        *self.asked.lock() = !has_ended(pid);
        self.kill_tree(Some(pid))?;
        and();
        let alive = |process: &mut Process| matches!(process, Process::Alive(_));
        if self
            .ended
            .wait_while_for(&mut process, alive, TIMEOUT)
            .timed_out()
        {
            return Err(self.late("the exit"));
        }
        drop(process);
        // No thread here waits for the other processes, so poll until they are gone.
        self.until("the exit of the child processes", || {
            let gone = killpg(pid, None) == Err(Errno::ESRCH);
            Ok(self.kill_tree(None)? && gone)
        })
    }

    /// Sends SIGKILL to all of the node's processes. Returns true if none was left.
    fn kill_tree(&self, leader: Option<Pid>) -> Result<bool, BackendError> {
        let killed = self.tree.kill(leader.map(Pid::as_raw));
        killed.map_err(self.refused(Signal::SIGKILL))
    }

    /// Sends SIGSTOP to all of the node's processes.
    pub(crate) fn pause(&self) -> Result<(), BackendError> {
        let paused = self.until("the pause", || {
            let Process::Alive(pid) = *self.process.lock() else {
                return Err(self.dead());
            };
            let leader = pid.as_raw();
            self.tree.pause(leader).map_err(self.refused(Signal::SIGSTOP))?;
            self.with_disk(|disk| disk.interrupt(Some(Interrupt::Complete)));
            self.tracer.iter().for_each(|it| it.interrupt());
            Ok(self.is_paused(leader))
        });
        self.with_disk(|disk| disk.interrupt(None));
        paused
    }

    /// Sends SIGCONT to all of the node's processes.
    pub(crate) fn resume(&self) -> Result<(), BackendError> {
        let process = self.process.lock();
        let Process::Alive(pid) = *process else {
            return Err(self.dead());
        };
        let resumed = self.tree.resume(pid.as_raw());
        resumed.map_err(self.refused(Signal::SIGCONT))?;
        drop(process);
        self.until("the resumption", || {
            self.state().map(|state| state != NodeState::Paused)
        })
    }

    /// Calls `work` with the node's simulated disk; `None` if it has none.
    pub(crate) fn with_disk<T>(&self, work: impl FnOnce(&Disk) -> T) -> Option<T> {
        self.disk.lock().as_ref().map(work)
    }

    /// The node's clock, if clock faults are enabled.
    pub(crate) fn clock(&self) -> Option<&Clock> {
        self.clock.as_ref()
    }

    /// Unmounts the node's simulated disk, if it has one.
    pub(crate) fn unmount(&self) {
        self.disk_spawner.lock().take().iter().for_each(Spawner::stop);
        drop(self.disk.lock().take());
    }

    fn refused(&self, signal: Signal) -> impl FnOnce(std::io::Error) -> BackendError {
        BackendError::system(format!("{signal} to node {}", self.spec.id))
    }

    fn dead(&self) -> BackendError {
        let what = format!("node {}", self.spec.id);
        BackendError::Refused {
            what,
            message: "it is not running; start it with `nemesis restart`".into(),
        }
    }

    fn late(&self, what: &str) -> BackendError {
        BackendError::Late {
            what: format!("{what} of node {}", self.spec.id),
            waited: TIMEOUT,
        }
    }

    fn until(
        &self,
        what: &str,
        mut done: impl FnMut() -> Result<bool, BackendError>,
    ) -> Result<(), BackendError> {
        let deadline = Instant::now() + TIMEOUT;
        let mut pause = Duration::from_micros(50);
        while !done()? {
            if Instant::now() > deadline {
                return Err(self.late(what));
            }
            std::thread::sleep(pause);
            pause = (pause * 2).min(Duration::from_millis(5));
        }
        Ok(())
    }

    /// Polls until `ready` returns true.
    pub(crate) fn wait_until(
        &self,
        mut ready: impl FnMut() -> bool,
        timeout: Duration,
    ) -> Result<(), BackendError> {
        let deadline = Instant::now() + timeout;
        loop {
            if ready() {
                return Ok(());
            }
            let why = match self.state()? {
                NodeState::Dead {
                    status: Some(status), ..
                } => format!("it exited with {status}"),
                NodeState::Dead { status: None, .. } => "it exited".to_owned(),
                _ if Instant::now() > deadline => format!("it was not ready after {timeout:?}"),
                _ => {
                    std::thread::sleep(Duration::from_millis(5));
                    continue;
                }
            };
            let log = self.log_tail();
            let log = if log.is_empty() {
                format!("; its log {} is empty", self.spec.log.display())
            } else {
                log
            };
            return Err(BackendError::Start {
                node: self.spec.id.clone(),
                why,
                log,
            });
        }
    }

    fn log_tail(&self) -> String {
        tail(&self.spec.log, LOG_LINES)
            .iter()
            .map(|line| format!("\n  {} | {line}", self.spec.id))
            .collect()
    }
}

/// Sets up the child process between fork and exec.
fn prepare(namespace: Option<&File>, runner: Pid) -> std::io::Result<()> {
    if let Some(namespace) = namespace {
        setns(namespace.as_fd(), CloneFlags::CLONE_NEWNET)?;
    }
    set_pdeathsig(Signal::SIGKILL)?;
    // The runner may have died before the parent-death signal was set.
    if getppid() != runner {
        return Err(Errno::ESRCH.into());
    }
    // SAFETY: this only restores the default action of a signal that the runner ignores.
    unsafe { signal(Signal::SIGTTOU, SigHandler::SigDfl) }?;
    Ok(())
}

fn pid_of(child: &Child) -> Pid {
    Pid::from_raw(i32::try_from(child.id()).expect("a pid fits in an i32"))
}

fn end_status(status: ExitStatus) -> Option<EndStatus> {
    status
        .code()
        .map(EndStatus::Exited)
        .or(status.signal().map(EndStatus::Signaled))
}

/// Whether a child has exited but has not been reaped yet, that is, it died just before we would have killed
/// it.
fn has_ended(pid: Pid) -> bool {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    matches!(
        waitid(Id::Pid(pid), flags),
        Ok(WaitStatus::Exited(..) | WaitStatus::Signaled(..))
    )
}

/// The last lines of a file, without reading all of it.
pub(crate) fn tail(path: &Path, lines: usize) -> Vec<String> {
    let read = || -> std::io::Result<String> {
        let mut file = File::open(path)?;
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(16 * 1024)))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    };
    let text = read().unwrap_or_default();
    let all: Vec<&str> = text.lines().collect();
    all[all.len().saturating_sub(lines)..]
        .iter()
        .map(|line| (*line).to_owned())
        .collect()
}

/// The thread that starts all processes. Each process requests SIGKILL on its parent's death, and the kernel
/// treats the forking *thread* as the parent. So that thread must live as long as the lab.
#[derive(Debug)]
pub(crate) struct Spawner {
    requests: Mutex<Option<Sender<Request>>>,
    thread: Mutex<Option<std::thread::JoinHandle<()>>>,
}

type Request = (Command, Sender<std::io::Result<Child>>);

impl Spawner {
    /// Starts the thread, which calls `set_up` first.
    pub(crate) fn start(set_up: impl FnOnce() + Send + 'static) -> std::io::Result<Spawner> {
        let (requests, incoming) = channel::<Request>();
        let thread = std::thread::Builder::new()
            .name("lab-spawner".into())
            .spawn(move || {
                set_up();
                for (mut command, answer) in incoming {
                    let _ = answer.send(command.spawn());
                }
            })?;
        Ok(Spawner {
            requests: Mutex::new(Some(requests)),
            thread: Mutex::new(Some(thread)),
        })
    }

    fn spawn(&self, command: Command) -> std::io::Result<Child> {
        let gone = || std::io::Error::other("the lab is shutting down");
        let (answer, answered) = channel();
        let requests = self.requests.lock().clone().ok_or_else(gone)?;
        requests.send((command, answer)).map_err(|_| gone())?;
        answered.recv().map_err(|_| gone())?
    }

    /// Stops the thread, which kills every remaining process.
    pub(crate) fn stop(&self) {
        drop(self.requests.lock().take());
        if let Some(thread) = self.thread.lock().take() {
            let _ = thread.join();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tail_is_the_last_lines_even_of_a_long_file() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        let path = dir.path().join("log");
        assert!(tail(&path, 3).is_empty());
        let text: String = (0..10_000).map(|k| format!("line {k}\n")).collect();
        std::fs::write(&path, text).expect("writable");
        assert_eq!(tail(&path, 2), ["line 9998", "line 9999"]);
    }
}
