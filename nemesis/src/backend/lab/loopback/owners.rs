//! Finds the node that owns a socket.
//!
//! The kernel has no index from sockets to processes, so the descriptors in `/proc` must be read. A lookup first tries
//! a few descriptor numbers around that of each process's last connection, because a new socket gets the lowest free
//! number. If that fails, it scans all descriptors. Only one scan runs at a time, and its result is shared by the
//! lookups of all connections that were open when it began.
//!
//! The state's mutex is never held while `/proc` is read. On an overloaded machine, a contended lock passes to only one
//! waiting thread per turn of the scheduler, which is slower than new connections arrive.

use std::collections::HashMap;
use std::os::fd::RawFd;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Instant;

use nix::unistd::{Pid, getpid};

use crate::os::process_tree::{socket_at, sockets_of};

/// How many descriptors are tried on each side of a process's last connection.
const NEARBY: RawFd = 8;

/// A process, and the index of its node. The index is `None` for the runner, which is this process.
pub(super) type Process = (Pid, Option<usize>);

#[derive(Debug, Default)]
pub(super) struct Owners(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The latest scan, which may still be running.
    scan: Arc<OnceLock<Scan>>,
    /// The known processes, as of the last time that they were listed. Each has the descriptor of its last connection
    /// that was looked up, or 0 if there has been none.
    latest: HashMap<Process, RawFd>,
}

#[derive(Debug)]
struct Scan {
    /// The time at which this scan listed the nodes' processes. `None` if it only read the processes that were already
    /// known, and so may have missed a new one.
    listed: Option<Instant>,
    /// The process and the descriptor of each socket, by inode.
    sockets: HashMap<u64, (Process, RawFd)>,
}

impl Owners {
    /// Returns the index of the node that owns the socket `inode`, or `None` if no node does, as for a client's socket.
    /// The socket must have been opened before `since`. `list` returns the processes of all nodes.
    pub(super) fn find(&self, inode: u64, since: Instant, list: impl Fn() -> Vec<Process>) -> Option<usize> {
        let (process, descriptor) = self.nearby(inode).or_else(|| self.scanned(inode, since, list))?;
        self.state()
            .latest
            .entry(process)
            .and_modify(|it| *it = descriptor);
        process.1
    }

    fn nearby(&self, inode: u64) -> Option<(Process, RawFd)> {
        let latest = self.state().latest.clone();
        let around = |(process, latest): (Process, RawFd)| {
            (latest - NEARBY..=latest + NEARBY).map(move |it| (process, it))
        };
        let mut candidates = latest
            .into_iter()
            .filter(|(_, latest)| *latest > 0)
            .flat_map(around);
        candidates
            .find(|&((pid, _), descriptor)| socket_at(pid, descriptor).is_ok_and(|it| it == Some(inode)))
    }

    fn scanned(
        &self,
        inode: u64,
        since: Instant,
        list: impl Fn() -> Vec<Process>,
    ) -> Option<(Process, RawFd)> {
        loop {
            let shared = Arc::clone(&self.state().scan);
            let scan = shared.get_or_init(|| self.scan(inode, &list));
            let found = scan.sockets.get(&inode).copied();
            if found.is_some() || scan.listed >= Some(since) {
                return found;
            }
            let mut state = self.state();
            if Arc::ptr_eq(&state.scan, &shared) {
                state.scan = Arc::default();
            }
        }
    }

    /// Reads the sockets of the known processes. If `inode` is not among them, lists the processes again and reads the
    /// sockets of all of them. `list` is slow, so it is called only in that case.
    fn scan(&self, inode: u64, list: impl Fn() -> Vec<Process>) -> Scan {
        let known = self.state().latest.clone();
        let sockets = read(known.keys().copied());
        if sockets.contains_key(&inode) {
            return Scan {
                listed: None,
                sockets,
            };
        }
        let (listed, mut all) = (Some(Instant::now()), list());
        all.push((getpid(), None));
        let latest = HashMap::from_iter(all.iter().map(|it| (*it, known.get(it).copied().unwrap_or(0))));
        self.state().latest = latest;
        Scan {
            listed,
            sockets: read(all),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn read(processes: impl IntoIterator<Item = Process>) -> HashMap<u64, (Process, RawFd)> {
    let mut processes = Vec::from_iter(processes);
    // Read the runner last, so that it counts as the owner of a shared socket. Between fork and exec, a starting node
    // has copies of the runner's sockets.
    processes.sort_by_key(|(_, node)| node.is_none());
    let mut all = HashMap::new();
    for process in processes {
        let sockets = sockets_of(process.0).into_iter().flatten();
        all.extend(sockets.map(|(descriptor, inode)| (inode, (process, descriptor))));
    }
    all
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn backlog_shares_a_scan_and_later_sockets_need_none() {
        // For each line of input, the process opens a socket and prints its inode.
        let script =
            "import os, socket, sys\nfor _ in sys.stdin: print(os.fstat(socket.socket().detach()).st_ino)";
        let mut node = Command::new("python3");
        node.args(["-uc", script]);
        let mut node = node.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (mut input, output) = (node.stdin.take().unwrap(), node.stdout.take().unwrap());
        let mut lines = BufReader::new(output).lines();
        let mut open = || -> u64 {
            writeln!(input).unwrap();
            lines.next().unwrap().unwrap().parse().unwrap()
        };
        let owners = Owners::default();
        let find =
            |inode, since| owners.find(inode, since, || vec![(Pid::from_raw(node.id() as i32), Some(2))]);

        let backlog = Vec::from_iter((0..200).map(|_| (open(), Instant::now())));
        assert_eq!(find(backlog[100].0, backlog[100].1), Some(2));
        let first_scan = Arc::clone(&owners.state().scan);
        for (inode, since) in backlog {
            assert_eq!(find(inode, since), Some(2));
        }
        for _ in 0..200 {
            assert_eq!(find(open(), Instant::now()), Some(2));
        }
        assert!(Arc::ptr_eq(&owners.state().scan, &first_scan));

        let distant = (0..50).map(|_| open()).max().unwrap();
        assert_eq!(find(distant, Instant::now()), Some(2));
        assert_eq!(find(u64::MAX, Instant::now()), None);
        drop(input);
        node.wait().unwrap();
    }
}
