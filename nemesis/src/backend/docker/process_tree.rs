//! Pauses all processes of a container. Docker signals only the first, which may be a shell or an init.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::{DockerBackend, POLL_INTERVAL, engine, refused};
use crate::backend::{Backend, BackendError};
use crate::fault::node::{NodeId, NodeState};
use crate::os::process_tree::{Member, NamespaceId, with_descendants};

/// How long all processes may take to stop.
const TIMEOUT: Duration = Duration::from_secs(5);

impl DockerBackend {
    /// Stops every process of a node's container.
    ///
    /// # Errors
    /// If the container has several processes and we lack the privileges to signal them, or if a process does not stop.
    pub(super) fn stop_all(&mut self, node: &NodeId) -> Result<(), BackendError> {
        let what = format!("SIGSTOP to node {node}");
        let id = self.id(node)?;
        if self.others(node).is_none() {
            let count = engine::processes(&id).map_err(refused(&what))?;
            if count > 1 {
                return Err(BackendError::Refused {
                    what,
                    message: format!(
                        "its container has {count} processes, and pausing them all requires root; run with sudo"
                    ),
                });
            }
        }
        engine::docker(&["kill", "--signal", "STOP", &id]).map_err(refused(&what))?;
        let begun = Instant::now();
        // Repeat, because a process may have forked just before it was stopped.
        while self.state(node)? != NodeState::Paused {
            if begun.elapsed() > TIMEOUT {
                return Err(BackendError::Late {
                    what,
                    waited: TIMEOUT,
                });
            }
            self.signal_others(node, Signal::SIGSTOP);
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Whether the first process and all its visible descendants are stopped. Health checks and `docker exec`
    /// commands are ignored, because the engine starts them even in a paused container.
    pub(super) fn are_descendants_stopped(&self, node: &NodeId) -> bool {
        let Some(first) = self.pid(node) else { return true };
        let family = with_descendants(|process| process.shown.as_raw() == first && process.is_addressable());
        family.iter().all(Member::is_stopped)
    }

    /// All processes of a node's container except the first, including those in nested pid namespaces. `None`
    /// if we may not inspect them.
    fn others(&self, node: &NodeId) -> Option<Vec<Member>> {
        let first = self.pid(node)?;
        let namespace = NamespaceId::of_process(first, "pid")?;
        // With `pid: host` the container shares our pid namespace, which holds every process of this machine. So select
        // processes by namespace only if the container has its own.
        let is_private = NamespaceId::of_process("self", "pid").is_some_and(|ours| ours != namespace);
        let mut all = with_descendants(|process| {
            let belongs = process.shown.as_raw() == first || is_private && process.is_in("pid", namespace);
            belongs && process.is_addressable()
        });
        all.retain(|member| member.pid.as_raw() != first);
        Some(all)
    }

    /// Signals every process but the first.
    pub(super) fn signal_others(&self, node: &NodeId, signal: Signal) {
        for member in self.others(node).into_iter().flatten() {
            member.signal(signal);
        }
    }
}

/// The state of a process in the host's `/proc`; `None` if it has exited.
pub(super) fn seen_by_host(pid: i32) -> Option<NodeState> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The state follows the name, which is in parentheses and may contain any character.
    match stat.rsplit_once(')')?.1.trim_start().chars().next()? {
        'T' | 't' => Some(NodeState::Paused),
        'Z' | 'X' => None,
        _ => Some(NodeState::Running),
    }
}
