//! Finds and signals all processes of one node.
//!
//! No single property identifies them. PostgreSQL's backends leave the process group, a daemon leaves its parent, and a
//! sandbox leaves the network namespace while it keeps serving on an inherited socket. So a process belongs to a node if
//! it carries the node's mark, runs in the node's network namespace, or descends from a process that belongs.
//!
//! The mark is a random soft `RLIMIT_LOCKS`. Linux has not enforced that limit since 2.4.25 (getrlimit(2)), every child
//! inherits it, and unlike the environment it survives `env -i` and rewritten process titles. Control groups would also
//! do, but an unprivileged user cannot count on having one.

use std::fmt::Display;
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::fd::RawFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::LazyLock;

use nix::errno::Errno;
use nix::fcntl::readlinkat;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::Pid;

/// The processes of one node, across its restarts.
///
/// In every method `leader` is the id of the child process that was spawned from a command given to
/// [`ProcessTree::prepare`]. Stop passing it once that child has been waited for.
#[derive(Debug)]
pub struct ProcessTree {
    mark: u64,
    network: Option<NamespaceId>,
}

impl Default for ProcessTree {
    fn default() -> ProcessTree {
        ProcessTree {
            // A random mark is unique among the labs that share a `/proc`. The shift keeps it from being the value that
            // means "unlimited".
            mark: RandomState::new().hash_one(()) >> 2,
            network: None,
        }
    }
}

impl ProcessTree {
    /// A tree that also includes whatever runs in this network namespace, except the tools that we start there.
    pub(crate) fn in_network(namespace: &File) -> ProcessTree {
        ProcessTree {
            network: NamespaceId::of(namespace.metadata()),
            ..ProcessTree::default()
        }
    }

    /// Sets up `command` so that its process becomes the leader of this tree: it gets the mark, and a
    /// process group of its own.
    pub fn prepare(&self, command: &mut Command) {
        let mark = self.mark;
        let set_mark = move || {
            // This fails if the hard limit is below the mark. Processes are then found only by
            // namespace and by descent.
            let _ = getrlimit(Resource::RLIMIT_LOCKS)
                .and_then(|(_, hard)| setrlimit(Resource::RLIMIT_LOCKS, mark, hard));
            Ok(())
        };
        // SAFETY: between fork and exec only system calls are made, no memory is allocated and no lock is taken.
        unsafe { command.process_group(0).pre_exec(set_mark) };
    }

    /// Sends SIGKILL to every process. Returns true if none was left; repeat until then.
    ///
    /// # Errors
    /// If the leader's group may not be signalled.
    pub fn kill(&self, leader: Option<i32>) -> io::Result<bool> {
        // List the members first, because the leader's death reparents its children.
        let members = self.members(leader);
        if let Some(leader) = leader {
            signal_group(leader, Signal::SIGKILL)?;
        }
        members.iter().for_each(|member| member.signal(Signal::SIGKILL));
        Ok(members.is_empty())
    }

    /// Sends SIGSTOP to every process. Repeat until [`ProcessTree::is_paused`]: one may have forked just before.
    ///
    /// # Errors
    /// If the leader's group may not be signalled.
    pub fn pause(&self, leader: i32) -> io::Result<()> {
        signal_group(leader, Signal::SIGSTOP)?;
        let members = self.members(Some(leader));
        members.iter().for_each(|member| member.signal(Signal::SIGSTOP));
        Ok(())
    }

    /// Sends SIGCONT to every process, to the leader last, so that it finds its workers running.
    ///
    /// # Errors
    /// If the leader's group may not be signalled.
    pub fn resume(&self, leader: i32) -> io::Result<()> {
        let members = self.members(Some(leader));
        let workers = members.iter().filter(|member| member.pid.as_raw() != leader);
        workers.for_each(|member| member.signal(Signal::SIGCONT));
        signal_group(leader, Signal::SIGCONT)
    }

    /// Whether every thread of every process is stopped.
    pub fn is_paused(&self, leader: i32) -> bool {
        // The kernel reports a child's stop once all its threads have stopped. WNOWAIT leaves the report in place.
        let flags = WaitPidFlag::WSTOPPED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
        matches!(
            waitid(Id::Pid(Pid::from_raw(leader)), flags),
            Ok(WaitStatus::Stopped(..))
        ) && self.is_stopped(leader)
    }

    /// Whether every thread of the node's processes is stopped, by a signal or by a tracer.
    pub(crate) fn is_stopped(&self, leader: i32) -> bool {
        self.members(Some(leader)).iter().all(Member::is_stopped)
    }

    /// Whether a thread runs, or waits for a processor or a disk.
    pub(crate) fn is_busy(&self, leader: Option<i32>) -> bool {
        let members = self.members(leader);
        (members.iter().flat_map(Member::thread_states)).any(|state| matches!(state, 'R' | 'D'))
    }

    /// Returns the pids under which `/proc` lists the node's processes. They can differ from those in our pid
    /// namespace.
    pub(crate) fn shown(&self, leader: Option<i32>) -> Vec<Pid> {
        self.members(leader).iter().map(|member| member.shown).collect()
    }

    fn members(&self, leader: Option<i32>) -> Vec<Member> {
        let us = numbers("self").first().copied();
        let leader = leader.map(Pid::from_raw);
        with_descendants(|process| {
            if process.mark() == Some(self.mark) {
                true
            } else if Some(process.parent) == us {
                leader.is_some() && process.member().map(|member| member.pid) == leader
            } else {
                self.network.is_some_and(|network| process.is_in("net", network)) && process.is_addressable()
            }
        })
    }
}

fn signal_group(leader: i32, signal: Signal) -> io::Result<()> {
    match killpg(Pid::from_raw(leader), signal) {
        Ok(()) | Err(Errno::ESRCH) => Ok(()),
        Err(errno) => Err(errno.into()),
    }
}

/// A process that can be signalled. Its two ids differ in a container whose `/proc` is that of the host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    /// Its id in our pid namespace, which system calls take.
    pub(crate) pid: Pid,
    /// Its id in `/proc`.
    shown: Pid,
}

impl Member {
    /// Whether each of its threads is stopped or has exited.
    pub(crate) fn is_stopped(&self) -> bool {
        self.thread_states()
            .all(|state| matches!(state, 'T' | 't' | 'Z' | 'X'))
    }

    fn thread_states(&self) -> impl Iterator<Item = char> + use<> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.shown));
        (threads.into_iter().flatten().flatten())
            .filter_map(|thread| Some(Stat::of(&thread.path().join("stat").to_string_lossy())?.state))
    }

    /// Errors are ignored: the process may have exited, and callers verify the state that results.
    pub(crate) fn signal(&self, signal: Signal) {
        let _ = kill(self.pid, signal);
    }
}

/// The device and inode that identify a namespace (namespaces(7)).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NamespaceId(u64, u64);

impl NamespaceId {
    fn of(file: io::Result<fs::Metadata>) -> Option<NamespaceId> {
        file.ok().map(|file| NamespaceId(file.dev(), file.ino()))
    }

    /// The namespace of this kind (`net`, `pid`) of an entry of `/proc`; none if we may not inspect it.
    pub(crate) fn of_process(shown: impl Display, kind: &str) -> Option<NamespaceId> {
        NamespaceId::of(fs::metadata(format!("/proc/{shown}/ns/{kind}")))
    }
}

/// A live process in `/proc`, with ids as they are shown there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Process {
    pub(crate) shown: Pid,
    parent: Pid,
    /// How many levels our pid namespace lies below the one that `/proc` shows; 0 if they are the same.
    depth: usize,
}

impl Process {
    pub(crate) fn is_in(&self, kind: &str, namespace: NamespaceId) -> bool {
        NamespaceId::of_process(self.shown, kind) == Some(namespace)
    }

    /// Whether we can safely signal it by pid. False if it may run in a sibling of our pid namespace, because its pid
    /// there would refer to a different process in ours.
    pub(crate) fn is_addressable(&self) -> bool {
        self.depth == 0 || NamespaceId::of_process("self", "pid").is_some_and(|ours| self.is_in("pid", ours))
    }

    fn mark(&self) -> Option<u64> {
        let limits = fs::read_to_string(format!("/proc/{}/limits", self.shown)).ok()?;
        let locks = limits
            .lines()
            .find_map(|line| line.strip_prefix("Max file locks"))?;
        locks.split_whitespace().next()?.parse().ok()
    }

    fn member(&self) -> Option<Member> {
        let shown = self.shown;
        let pid = match self.depth {
            0 => shown,
            depth => *numbers(&shown.to_string()).get(depth)?,
        };
        Some(Member { pid, shown })
    }
}

/// The live processes that `is_root` selects, and all their descendants. A root must be in our pid namespace or below it.
pub(crate) fn with_descendants(is_root: impl Fn(&Process) -> bool) -> Vec<Member> {
    let (Some(depth), Ok(entries)) = (numbers("self").len().checked_sub(1), fs::read_dir("/proc")) else {
        return Vec::new();
    };
    let live = entries.flatten().filter_map(|entry| {
        let shown = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?);
        let parent = Stat::of(&format!("/proc/{shown}/stat"))
            .filter(Stat::is_alive)?
            .parent;
        Some(Process { shown, parent, depth })
    });
    let (mut family, mut others): (Vec<Process>, Vec<Process>) = live.partition(is_root);
    let mut next = 0;
    while let Some(parent) = family.get(next).map(|process| process.shown) {
        family.extend(others.extract_if(.., |other| other.parent == parent));
        next += 1;
    }
    family.iter().filter_map(Process::member).collect()
}

/// The live descendants of this process, without the children in `except` and their own descendants.
pub(crate) fn descendants(except: &[Member]) -> Vec<Member> {
    let us = numbers("self").first().copied();
    with_descendants(|it| Some(it.parent) == us && except.iter().all(|other| other.shown != it.shown))
}

/// Returns the descriptor and the inode of each open socket of the process `/proc/{shown}`. Fails if the process
/// forbids reading its descriptors, as after `PR_SET_DUMPABLE` or `setuid`.
pub(crate) fn sockets_of(shown: Pid) -> io::Result<Vec<(RawFd, u64)>> {
    let files = fs::read_dir(format!("/proc/{shown}/fd"))?.flatten();
    let mut sockets = Vec::new();
    for descriptor in files.filter_map(|file| file.file_name().to_str()?.parse().ok()) {
        sockets.extend(socket_at(shown, descriptor)?.map(|inode| (descriptor, inode)));
    }
    Ok(sockets)
}

/// Returns the inode of the socket that the process `/proc/{shown}` has open as `descriptor`, or `None` if that
/// descriptor is closed or is not a socket.
pub(crate) fn socket_at(shown: Pid, descriptor: RawFd) -> io::Result<Option<u64>> {
    // Keep `/proc` open and use relative paths, because an absolute path starts with a lookup in the root file system.
    // In a container whose root is on FUSE, that can be a request to a daemon, which costs far more than reading the
    // link.
    static PROC: LazyLock<Option<File>> = LazyLock::new(|| File::open("/proc").ok());
    let proc = PROC.as_ref().ok_or(Errno::ENOENT)?;
    let inode = |target: &str| target.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok();
    match readlinkat(proc, format!("{shown}/fd/{descriptor}").as_str()) {
        Err(Errno::EACCES) => Err(Errno::EACCES.into()),
        target => Ok(target.ok().and_then(|it| inode(it.to_str()?))),
    }
}

/// The entry of `/proc` for a thread of our pid namespace. `likely` is tried before all threads are searched.
pub(crate) fn shown_thread(thread: Pid, likely: Option<Pid>) -> Option<Pid> {
    let depth = numbers("self").len().checked_sub(1)?;
    if depth == 0 {
        return Some(thread);
    }
    let is_it = |shown: &Pid| numbers(&shown.to_string()).get(depth) == Some(&thread);
    likely.filter(is_it).or_else(|| {
        let processes = with_descendants(Process::is_addressable).into_iter();
        let tasks = processes.flat_map(|it| fs::read_dir(format!("/proc/{}/task", it.shown)));
        (tasks.flatten().flatten())
            .filter_map(|task| task.file_name().to_str()?.parse().ok().map(Pid::from_raw))
            .find(is_it)
    })
}

/// The ids of a thread and of its process.
pub(crate) struct ThreadIds {
    /// The ids under which `/proc` lists the thread and its process.
    pub(crate) shown_thread: Pid,
    pub(crate) shown_process: Pid,
    /// The process's id in our pid namespace.
    pub(crate) process: Pid,
}

/// Returns the ids of `thread` and of its process. `thread` is an id in our pid namespace. Returns `None` if the thread
/// has exited.
pub(crate) fn process_of(thread: Pid) -> Option<ThreadIds> {
    let shown_thread = shown_thread(thread, None)?;
    let ids = status_ids(&shown_thread.to_string(), "NStgid:");
    Some(ThreadIds {
        shown_thread,
        shown_process: *ids.first()?,
        process: *ids.get(numbers("self").len().checked_sub(1)?)?,
    })
}

/// The pids of the `/proc` entry `shown`, from the pid namespace of `/proc` down to its innermost one. Empty
/// if the process has exited.
fn numbers(shown: &str) -> Vec<Pid> {
    status_ids(shown, "NSpid:")
}

fn status_ids(shown: &str, field: &str) -> Vec<Pid> {
    let status = fs::read_to_string(format!("/proc/{shown}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let numbers = line.unwrap_or_default().split_whitespace();
    numbers
        .map_while(|pid| pid.parse().ok().map(Pid::from_raw))
        .collect()
}

/// The relevant fields of a process's or thread's `stat` file (proc_pid_stat(5)).
#[derive(Debug, PartialEq, Eq)]
struct Stat {
    state: char,
    parent: Pid,
    threads: u32,
}

impl Stat {
    /// A process whose main thread has exited is shown as a zombie while its other threads run.
    fn is_alive(&self) -> bool {
        !matches!(self.state, 'Z' | 'X') || self.threads > 1
    }

    /// `None` if the process no longer exists.
    fn of(path: &str) -> Option<Stat> {
        Stat::parse(&fs::read_to_string(path).ok()?)
    }

    fn parse(text: &str) -> Option<Stat> {
        // The program name may contain spaces and parentheses, so parse from the last `)`.
        let mut fields = text.rsplit_once(')')?.1.split_whitespace();
        Some(Stat {
            state: fields.next()?.chars().next()?,
            parent: Pid::from_raw(fields.next()?.parse().ok()?),
            threads: fields.nth(15)?.parse().ok()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::process::Stdio;
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn stat_is_parsed_whatever_the_program_is_called() {
        let parse = |name: &str, state: char, threads: u32| {
            Stat::parse(&format!(
                "7 ({name}) {state} 31 7 7 0 -1 4 9 0 0 0 1 2 0 0 20 0 {threads} 0 55"
            ))
        };
        let expected = Stat {
            state: 'T',
            parent: Pid::from_raw(31),
            threads: 3,
        };
        assert_eq!(parse("a) b (c", 'T', 3), Some(expected));
        assert_eq!(Stat::parse("7 (sh"), None);
        let is_alive = |threads| parse("sh", 'Z', threads).expect("parses").is_alive();
        assert!(is_alive(2) && !is_alive(1));
    }

    fn until(what: &str, mut done: impl FnMut() -> bool) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !done() {
            assert!(Instant::now() < deadline, "{what}");
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    #[test]
    fn workers_are_found_however_they_detach() {
        // Each worker prints its id in /proc, then blocks on our pipe, so none outlives a failed test.
        let script = r#"
            export worker='read -r id rest </proc/self/stat; echo $id; read -r line <&3'
            exec 3<&0
            (setsid env -i sh -c "$worker" &)
            setsid bash -c 'ulimit -Sx hard; eval "$worker"' &
            read -r line
        "#;
        let (tree, stranger) = (ProcessTree::default(), ProcessTree::default());
        let mut command = Command::new("sh");
        tree.prepare(&mut command);
        command
            .args(["-c", script])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = command.spawn().expect("sh starts");
        let leader = i32::try_from(child.id()).expect("a pid");
        let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        let workers: Vec<String> = lines.take(2).map(|line| line.expect("an id")).collect();
        assert_eq!(
            workers.len(),
            2,
            "an orphan with the mark, and a child without it"
        );
        let stats = || {
            workers
                .iter()
                .filter_map(|id| Stat::of(&format!("/proc/{id}/stat")))
        };
        assert_eq!(stranger.members(None), []);

        until("the pause", || {
            tree.pause(leader).is_ok() && tree.is_paused(leader)
        });
        let paused: String = stats().map(|stat| stat.state).collect();
        tree.resume(leader).expect("resumes");
        assert_eq!(paused, "TT");
        until("the resumption", || stats().all(|stat| stat.state != 'T'));

        assert!(!tree.kill(Some(leader)).expect("kills"));
        until("the kill", || stats().all(|stat| !stat.is_alive()));
        child.wait().expect("our child");
    }

    /// As in a container that may not mount a `/proc` of its own.
    #[test]
    #[ignore = "needs user namespaces"]
    fn workers_are_found_where_proc_has_other_ids() {
        let apart = |program: &std::path::Path, arguments: &[&str]| {
            let mut unshare = Command::new("unshare");
            unshare.args(["--user", "--map-root-user", "--pid", "--fork", "--"]);
            let done = unshare.arg(program).args(arguments).output();
            done.expect("unshare is a part of util-linux")
        };
        let program = std::env::current_exe().expect("this program");
        let name = "os::process_tree::tests::workers_are_found_however_they_detach";
        let done = apart(&program, &["--exact", name]);
        let stdout = String::from_utf8_lossy(&done.stdout);
        assert!(done.status.success() && stdout.contains("1 passed"), "{done:?}");
    }
}
