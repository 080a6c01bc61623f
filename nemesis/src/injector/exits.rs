//! Detects nodes that exit by themselves, and decides whether a fault explains it.

use std::time::{Duration, Instant};

use nix::libc::{SIGHUP, SIGINT, SIGKILL, SIGPIPE, SIGSEGV, SIGTERM};

use super::{DiskState, KILLED, LAST_WORDS, Nemesis};
use crate::fault::node::{EndStatus, NodeId, NodeState};
use crate::fault::probe::Probe;
use crate::fault::record::Record;

/// How long after a fault a cluster's manager may still restart a node for it. This is the default grace period of a pod.
const LATE_RESTART: Duration = Duration::from_secs(30);

/// Whether a node that has just exited with this status logged a panic.
pub(super) type PanicDetector = Box<dyn Fn(&NodeId, Option<EndStatus>) -> bool + Send>;

/// The worst that a node logged between a request to stop and its exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShutdownLog {
    /// No failure, or only that it was told to stop.
    Quiet,
    /// An error that could explain an exit.
    Failure,
    /// A panic that a process can survive, such as that of one thread.
    Panic,
    /// A message with which a runtime ends the process.
    Abort,
}

impl ShutdownLog {
    /// Whether a node that was asked to stop has crashed, if it logged this and ended with `status`.
    pub fn is_crash(self, status: Option<EndStatus>) -> bool {
        let has_panicked = matches!(self, Self::Panic | Self::Abort)
            || is_abnormal(status)
            || status == Some(EndStatus::Breakpoint);
        has_panicked && !is_obedient(status)
    }

    /// Whether it may have crashed. Some stores end every shutdown with an error, and a wrapper script may hide the
    /// status of an abort.
    pub fn is_suspect(self, status: Option<EndStatus>) -> bool {
        let sign = if is_obedient(status) {
            Self::Abort
        } else {
            Self::Failure
        };
        self == sign
    }
}

/// Is called before a node is asked to stop. Its result is called after the exit, and reads what the node has logged.
pub(super) type ShutdownWatcher = Box<dyn Fn(&NodeId) -> Box<dyn FnOnce() -> ShutdownLog> + Send>;

/// Whether a process may have this status just because its group was told to stop, or was killed for taking too long.
fn is_obedient(status: Option<EndStatus>) -> bool {
    let is_stop = |signal| matches!(signal, SIGHUP | SIGINT | SIGKILL | SIGPIPE | SIGTERM);
    match status {
        Some(EndStatus::Exited(code)) => code == 0 || is_stop(code - 128),
        Some(EndStatus::Signaled(signal)) => is_stop(signal),
        Some(EndStatus::Breakpoint) => false,
        None => true,
    }
}

/// Whether the status is that of a panic, an abort or a fatal signal. Some exit codes are ambiguous: a Go panic, for
/// example, exits with 2.
fn is_abnormal(status: Option<EndStatus>) -> bool {
    matches!(
        status,
        Some(EndStatus::Exited(101 | 129..=192) | EndStatus::Signaled(_))
    )
}

impl Nemesis {
    /// Lets `nemesis` recognize the panics that an exit status does not show.
    pub fn detect_panics(&mut self, detector: impl Fn(&NodeId, Option<EndStatus>) -> bool + Send + 'static) {
        self.has_panicked = Box::new(detector);
    }

    /// Lets `nemesis` recognize the failures of a graceful stop that an exit status does not show.
    pub fn watch_shutdowns(
        &mut self,
        watcher: impl Fn(&NodeId) -> Box<dyn FnOnce() -> ShutdownLog> + Send + 'static,
    ) {
        self.watch_shutdown = Box::new(watcher);
    }

    /// Reports a graceful stop in which the node crashed, or may have.
    pub(super) fn notice_shutdown(&mut self, node: &NodeId, state: NodeState, log: ShutdownLog) {
        let NodeState::Dead { asked, status } = state else {
            return;
        };
        let is_suspect = log.is_suspect(status);
        let has_excuse = self.reason_to_end(node, status).is_some();
        if !asked || log.is_crash(status) || is_suspect && has_excuse {
            self.notice_death(node, NodeState::Dead { asked: false, status });
        } else if is_suspect {
            self.notify(&Record::Ended {
                node: node.clone(),
                status,
                reason: "it was asked to stop".to_owned(),
                certain: false,
            });
        }
    }

    /// Reports nodes that exited on their own. An exit that a disk fault explains is not a crash, and the next
    /// enforcement restarts that node.
    pub(super) fn notice_crashes(&mut self) {
        self.notice_restarts();
        for node in self.backend.nodes().to_vec() {
            // Ignore a node that is being replaced. It may exit when a lagging member still takes it
            // for its removed predecessor.
            if self.is_outside(&node) {
                continue;
            }
            match self.backend.state(&node) {
                Ok(state @ NodeState::Dead { asked: false, .. })
                    if self.held.get(&node).is_none_or(|held| held.is_alive()) =>
                {
                    self.notice_death(&node, state);
                }
                Ok(state) if state.is_alive() && self.is_to_be_dead(&node) => self.kill_again(&node),
                Ok(NodeState::Running) => {
                    self.crashed.remove(&node);
                    self.ended.remove(&node);
                    // If a killed node runs again and no fault applies to it, stop holding it, so that a later exit
                    // counts as a crash. A paused node stays held, because it may only seem to run.
                    let was_dead = self.held.get(&node).is_some_and(|state| !state.is_alive());
                    if was_dead && self.desired_state(&node).is_none() {
                        self.held.remove(&node);
                    }
                    // The node has survived its disk fault. Expire the entry only when the node is seen
                    // running: one that is found dead may have exited at any time since the last check.
                    if self
                        .repaired_disks
                        .get(&node)
                        .is_some_and(|at| at.elapsed() >= LAST_WORDS)
                    {
                        self.repaired_disks.remove(&node);
                    }
                }
                _ => {}
            }
        }
    }

    /// Reports the nodes that the cluster's manager has restarted. Only a fault certainly explains that.
    fn notice_restarts(&mut self) {
        if !self.active.is_empty() {
            self.last_faulty = Some(Instant::now());
        }
        let certain = self.last_faulty.is_some_and(|at| at.elapsed() < LATE_RESTART);
        for restart in self.backend.take_restarts() {
            self.notify(&Record::Ended {
                node: restart.node,
                status: Some(restart.status),
                reason: restart.reason.to_owned(),
                certain,
            });
        }
    }

    /// Reports a node's unrequested exit, unless it was already reported.
    pub(super) fn notice_death(&mut self, node: &NodeId, state: NodeState) {
        let NodeState::Dead { asked: false, status } = state else {
            return;
        };
        if self.crashed.contains_key(node) || self.is_outside(node) || self.dependencies.is_outside(node) {
            return;
        }
        let node = node.clone();
        if let Some((reason, certain)) = self.reason_to_end(&node, status) {
            self.held.entry(node.clone()).or_insert(KILLED);
            // A node that exited while paused is still held as paused, so every check gets here. Report it once.
            if !self.ended.insert(node.clone()) {
                return;
            }
            let lacks_dependency = self.lacks_dependency(&node);
            self.dependencies.note_exit(&node, lacks_dependency);
            (self.supervisor).note_exit(&node, status, !self.active.is_empty());
            let reason = reason.to_owned();
            self.notify(&Record::Ended {
                node,
                status,
                reason,
                certain,
            });
            return;
        }
        self.crashed.insert(node.clone(), state);
        self.notify(&Record::Crashed { node, status });
    }

    /// Reports a crash if a node that is being replaced panicked at its removal. Its other exits are expected.
    pub(super) fn notice_panic(&mut self, node: &NodeId) {
        if let Ok(NodeState::Dead { asked: false, status }) = self.backend.state(node)
            && !self.crashed.contains_key(node)
            && !self.ended.contains(node)
            && self.reason_to_end(node, status).is_none()
            && self.is_panic(node, status)
        {
            self.notify(&Record::Crashed {
                node: node.clone(),
                status,
            });
        }
    }

    /// Whether a node that has just exited with this status panicked, aborted or got a fatal signal.
    pub(super) fn is_panic(&self, node: &NodeId, status: Option<EndStatus>) -> bool {
        is_abnormal(status) || (self.has_panicked)(node, status)
    }

    /// Whether the node was killed by a fault that still requires it to be dead.
    fn is_to_be_dead(&self, node: &NodeId) -> bool {
        let is_dead = |state: &NodeState| !state.is_alive();
        self.held.get(node).is_some_and(is_dead) && self.desired_state(node).as_ref().is_some_and(is_dead)
    }

    /// Kills a node that something else restarted during a kill fault.
    fn kill_again(&mut self, node: &NodeId) {
        let seen = "it was restarted during a kill fault; disable automatic restarts, for example by systemd";
        for active in &mut self.active {
            if active.entry.effect.processes.contains_key(node) {
                active.later.push(Probe::trial(node, seen, false));
            }
        }
        self.trouble(format!("{node}: {seen}"));
        if let Err(error) = self.backend.kill(node) {
            self.trouble(format!("could not kill {node} again: {error}"));
        }
    }

    /// The fault that allows a node to exit, if any, and whether it is certainly the cause. Damaged files are never a
    /// certain cause, because the node may read them at any time, or never.
    fn reason_to_end(&self, node: &NodeId, status: Option<EndStatus>) -> Option<(&'static str, bool)> {
        let broke = is_abnormal(status);
        let may_have_panicked = matches!(status, Some(EndStatus::Exited(2 | 255)));
        // A store may abort on a failing disk. A few do so by a segmentation fault, but that is usually a bug.
        let is_segfault =
            status == Some(EndStatus::Signaled(SIGSEGV)) || status == Some(EndStatus::Exited(128 + SIGSEGV));
        if self.stalled.contains(node)
            && (self.has_failing_disk(node) || self.repaired_disks.contains_key(node))
        {
            // Some systems exit by design when their disk stalls.
            Some((Record::FSYNCS_HELD, false))
        } else if self.has_failing_disk(node) {
            Some(("a disk fault had begun", !is_segfault))
        } else if self.repaired_disks.contains_key(node) {
            Some(("a disk fault had just ended", !is_segfault))
        } else if self.is_removed(node) && !self.is_panic(node, status) {
            Some(("it was removed from the cluster", !may_have_panicked))
        } else if self.supervisor.restarts(node, status) && !self.is_panic(node, status) {
            Some(("its supervisor restarts it", true))
        } else if self.lacks_dependency(node) && !broke {
            Some(("a dependency was unavailable", !may_have_panicked))
        } else if self.damaged.contains(node) {
            Some((Record::FILES_DAMAGED, false))
        } else {
            None
        }
    }

    pub(super) fn has_failing_disk(&self, node: &NodeId) -> bool {
        self.disks.get(node).is_some_and(DiskState::may_end_its_node) || self.is_stalled_by_hold(node)
    }
}
