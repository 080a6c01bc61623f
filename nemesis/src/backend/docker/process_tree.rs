//! Pauses all processes of a container. Docker signals only the first, which may be a shell or an init.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::{DockerBackend, LOOK, engine, refused};
use crate::backend::{Backend, BackendError};
use crate::fault::node::{NodeId, NodeState};
use crate::os::process_tree::{Member, NamespaceId, with_descendants};

/// How long it may take until all of them have stopped.
const PATIENCE: Duration = Duration::from_secs(5);

impl DockerBackend {
    /// Stops every process of a node's container.
    ///
    /// # Errors
    /// If there are several and we may not signal them, or one does not stop.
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
        // Until there is none that another had started meanwhile.
        while self.state(node)? != NodeState::Paused {
            if begun.elapsed() > PATIENCE {
                return Err(BackendError::Late {
                    what,
                    waited: PATIENCE,
                });
            }
            self.tell_others(node, Signal::SIGSTOP);
            std::thread::sleep(LOOK);
        }
        Ok(())
    }

    /// Whether every process that the first has started, or one of those, has stopped, as far as we may look. The engine
    /// starts others in a container, paused or not: health checks, and what people type after `docker exec`.
    pub(super) fn are_others_still(&self, node: &NodeId) -> bool {
        let Some(first) = self.pid(node) else { return true };
        let family = with_descendants(|process| process.shown.as_raw() == first && process.is_addressable());
        family.iter().all(Member::is_stopped)
    }

    /// The processes of a node's container but the first, also those in nested pid namespaces; none where we may not look.
    fn others(&self, node: &NodeId) -> Option<Vec<Member>> {
        let first = self.pid(node)?;
        let namespace = NamespaceId::of_process(first, "pid")?;
        // With `pid: host` its namespace holds every process of this machine.
        let is_private = NamespaceId::of_process("self", "pid").is_some_and(|ours| ours != namespace);
        let mut all = with_descendants(|process| {
            let belongs = process.shown.as_raw() == first || is_private && process.is_in("pid", namespace);
            belongs && process.is_addressable()
        });
        all.retain(|member| member.pid.as_raw() != first);
        Some(all)
    }

    /// Signals every process but the first.
    pub(super) fn tell_others(&self, node: &NodeId, signal: Signal) {
        for member in self.others(node).into_iter().flatten() {
            member.signal(signal);
        }
    }
}

/// What the host sees a process doing; none if it has ended.
pub(super) fn seen_by_host(pid: i32) -> Option<NodeState> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // After the name, which is in brackets and may hold anything.
    match stat.rsplit_once(')')?.1.trim_start().chars().next()? {
        'T' | 't' => Some(NodeState::Paused),
        'Z' | 'X' => None,
        _ => Some(NodeState::Running),
    }
}
