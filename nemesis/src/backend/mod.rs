//! The [`Backend`] trait, through which faults reach a cluster, and its implementations.

pub mod admin;
pub mod docker;
pub mod doctor;
pub mod kubernetes;
pub mod lab;
pub mod latch;
pub(crate) mod linux;
mod listener;
mod overload;
pub(crate) mod proxy;
pub mod ssh;
mod stall;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::fault::function::Function;
use crate::fault::link::{Link, LinkMatrix};
use crate::fault::node::{NodeId, NodeState};
use crate::fault::probe::{LinkProbe, Probe};
use crate::fault::{Ability, ClockFault, Damage, DiskFault, FilePattern, LostFile};

pub use overload::take_overload;

/// How long a container engine or a remote machine may take to change a node's state.
const TIMEOUT: Duration = Duration::from_secs(15);

/// A cluster into which faults can be injected.
///
/// Every method that changes something is idempotent: requesting the current state succeeds and changes
/// nothing. A backend does not track the desired state; [`Nemesis`](crate::Nemesis) does.
pub trait Backend: Send {
    /// The backend's name, such as `lab` or `docker`.
    fn name(&self) -> &'static str;

    /// The nodes, in the order of the cluster's configuration. It never changes.
    fn nodes(&self) -> &[NodeId];

    /// Checks that the backend supports this kind of fault in this environment.
    ///
    /// # Errors
    /// [`Unsupported`] gives the reason and a fix.
    fn can(&self, ability: Ability) -> Result<(), Unsupported>;

    /// Like [`Backend::can`], for a backend that supports only some of the link faults that share an ability.
    fn can_degrade(&self, link: &Link) -> Result<(), Unsupported> {
        if link.stall.is_some() {
            return Err(stall::needs_switch());
        }
        self.can(link.needs())
    }

    /// A failed probe, if the nodes communicate in a way that link faults do not affect.
    fn bypass(&self) -> Option<Probe> {
        None
    }

    /// Sets all links to the settings in the matrix, at once.
    ///
    /// # Errors
    /// If the links could not be changed; they may then be in any state.
    fn set_links(&mut self, links: &LinkMatrix) -> Result<(), BackendError>;

    /// Sends packets over these links and reports what arrived. `wanted` has the intended settings of each
    /// link, which determine how long to wait.
    ///
    /// # Errors
    /// If nothing could be sent at all. A lost packet is a result, not an error.
    fn probe_links(
        &mut self,
        wanted: &LinkMatrix,
        links: &[(NodeId, NodeId)],
    ) -> Result<Vec<LinkProbe>, BackendError>;

    /// The node's current state.
    ///
    /// # Errors
    /// If the state cannot be determined.
    fn state(&mut self, node: &NodeId) -> Result<NodeState, BackendError>;

    /// Sends SIGKILL to all of the node's processes, and waits until they have exited.
    ///
    /// # Errors
    /// If they could not be killed.
    fn kill(&mut self, node: &NodeId) -> Result<(), BackendError>;

    /// Starts a dead node. Returns once its process is running, which may be before it is ready.
    ///
    /// # Errors
    /// If it did not start.
    fn start(&mut self, node: &NodeId) -> Result<(), BackendError>;

    /// Sends SIGSTOP to all of the node's processes, and waits until they have stopped.
    ///
    /// # Errors
    /// If they could not be stopped.
    fn pause(&mut self, node: &NodeId) -> Result<(), BackendError>;

    /// Sends SIGCONT to all of the node's processes, and waits until they are running.
    ///
    /// # Errors
    /// If they could not be resumed.
    fn resume(&mut self, node: &NodeId) -> Result<(), BackendError>;

    /// The index of the node's version, and the number of its versions. `None` if the backend does not implement
    /// [`Backend::terminate`].
    fn version(&self, _node: &NodeId) -> Option<(usize, usize)> {
        None
    }

    /// Stops a node gracefully, and describes how it exited. Its next start uses `version`, if that is given.
    ///
    /// # Errors
    /// If it could not be stopped.
    fn terminate(&mut self, node: &NodeId, _version: Option<usize>) -> Result<String, BackendError> {
        Err(BackendError::unsupported(self.name(), Ability::Kill, node))
    }

    /// Kills a node and discards the data that it had not synced to disk.
    ///
    /// # Errors
    /// If the backend has no simulated disk.
    fn power_off(&mut self, node: &NodeId, _torn: bool) -> Result<Probe, BackendError> {
        Err(BackendError::unsupported(
            self.name(),
            Ability::PowerFailure,
            node,
        ))
    }

    /// The files that the node's last [power failure](Backend::power_off) changed; `None` if the backend cannot list them.
    fn lost_files(&self, _node: &NodeId) -> Option<Vec<LostFile>> {
        None
    }

    /// One sentence for each kind of call that the node's simulated disk has seen and does not model.
    fn unmodelled_calls(&self, _node: &NodeId) -> Vec<String> {
        Vec::new()
    }

    /// Replaces the faults of the node's disk. An empty list heals it. There is no probe if the node
    /// stores nothing by design, so that the other targets decide whether the fault took effect.
    ///
    /// # Errors
    /// If the backend has no simulated disk.
    fn set_disk(&mut self, node: &NodeId, _faults: &[DiskFault]) -> Result<Option<Probe>, BackendError> {
        Err(BackendError::unsupported(self.name(), Ability::Disk, node))
    }

    /// Like [`Backend::set_disk`], but also blocks every fsync until `set_disk` is next called. The default
    /// implementation delays fsyncs by a day.
    ///
    /// # Errors
    /// If the backend has no simulated disk.
    fn hold_fsyncs(&mut self, node: &NodeId, faults: &[DiskFault]) -> Result<Option<Probe>, BackendError> {
        self.set_disk(node, &[faults, &[crate::fault::effect::HELD_FSYNC]].concat())
    }

    /// Lets `latch` catch a file call, a connection or a thread of `node`. Release the latch before dropping the
    /// returned guard: the drop wakes the disk or the switch, so that it notices the release.
    fn watch_for_hold(
        &mut self,
        node: &NodeId,
        _latch: &Arc<latch::Latch>,
    ) -> Result<DiskTrap, BackendError> {
        Err(BackendError::unsupported(self.name(), Ability::Disk, node))
    }

    /// Returns the traced functions, each with whether it has run on any node. If there are none, returns the reason as
    /// an error.
    fn traced_functions(&self) -> Result<Vec<(Function, bool)>, String> {
        Err("only local nodes can be traced".to_owned())
    }

    /// Sets the node's clock fault. `None` clears it.
    ///
    /// # Errors
    /// If the backend cannot control the node's clock.
    fn set_clock(&mut self, node: &NodeId, _clock: Option<ClockFault>) -> Result<Probe, BackendError> {
        Err(BackendError::unsupported(self.name(), Ability::Clock, node))
    }

    /// Damages the files of a dead node. `seed` decides where.
    ///
    /// # Errors
    /// If the backend cannot reach them, or there is nothing to damage.
    fn damage(&mut self, node: &NodeId, _damage: Damage, _seed: u64) -> Result<Probe, BackendError> {
        Err(BackendError::unsupported(self.name(), Ability::Damage, node))
    }

    /// Whether it implements [`Backend::damage_files`].
    fn selects_files(&self) -> bool {
        false
    }

    /// Like [`Backend::damage`], but only to the files that match `files`.
    ///
    /// # Errors
    /// If the backend cannot reach or select them.
    fn damage_files(
        &mut self,
        node: &NodeId,
        _damage: Damage,
        _files: &FilePattern,
        _seed: u64,
    ) -> Result<Probe, BackendError> {
        Err(BackendError::unsupported(self.name(), Ability::Damage, node))
    }

    /// Deletes a dead node's data, so that it starts like a new machine.
    ///
    /// # Errors
    /// If the backend cannot reach it.
    fn wipe(&mut self, node: &NodeId) -> Result<(), BackendError> {
        Err(BackendError::unsupported(self.name(), Ability::Damage, node))
    }

    /// Whether the link rules were lost since the last call and must be reinstalled, for example because a
    /// container restarted with a new network namespace. Must be cheap enough to call ten times a second.
    fn forgot_links(&mut self) -> bool {
        false
    }

    /// The exits since the last call after which the cluster's own manager restarts the node, and that it may have caused.
    fn take_restarts(&mut self) -> Vec<Restart> {
        Vec::new()
    }

    /// What each node runs on now, such as a container's id, for clusters whose nodes can be removed or replaced from
    /// outside. A fault applies only to the instances that existed when it was applied.
    ///
    /// A node is missing from the result only if its instance is certainly gone. Only this method may move a node to a
    /// new instance, so that no other method acts on a replacement by accident. Called ten times a second.
    fn instances(&mut self) -> BTreeMap<NodeId, String> {
        BTreeMap::new()
    }
}

/// An exit that is not certainly a crash. See [`Backend::take_restarts`].
#[derive(Clone, Debug)]
pub struct Restart {
    /// The node that exited.
    pub node: NodeId,
    /// How it exited.
    pub status: crate::fault::node::EndStatus,
    /// What may explain it.
    pub reason: &'static str,
}

/// A trap on a node's disk. Dropping it removes the trap and releases any call that it caught.
#[must_use]
pub struct DiskTrap(Option<Box<dyn FnOnce() + Send + Sync>>);

impl DiskTrap {
    /// Creates a trap that calls `remove` when it is dropped.
    pub fn new(remove: impl FnOnce() + Send + Sync + 'static) -> DiskTrap {
        DiskTrap(Some(Box::new(remove)))
    }
}

impl Drop for DiskTrap {
    fn drop(&mut self) {
        if let Some(remove) = self.0.take() {
            remove();
        }
    }
}

/// Polls a node's state at the interval `every` until it satisfies `done`.
///
/// # Errors
/// If the state cannot be read, or on a timeout. The timeout error names `what`.
pub(crate) fn await_state(
    backend: &mut impl Backend,
    node: &NodeId,
    what: &str,
    done: impl Fn(NodeState) -> bool,
    every: Duration,
) -> Result<(), BackendError> {
    await_state_by(backend, node, what, done, |_| {
        std::thread::sleep(every);
        Ok(())
    })
}

/// Like [`await_state`], but calls `meanwhile` between polls.
pub(crate) fn await_state_by<B: Backend>(
    backend: &mut B,
    node: &NodeId,
    what: &str,
    done: impl Fn(NodeState) -> bool,
    mut meanwhile: impl FnMut(&mut B) -> Result<(), BackendError>,
) -> Result<(), BackendError> {
    let deadline = Instant::now() + TIMEOUT;
    while !done(backend.state(node)?) {
        if Instant::now() > deadline {
            return Err(BackendError::Late {
                what: what.to_owned(),
                waited: TIMEOUT,
            });
        }
        meanwhile(backend)?;
    }
    Ok(())
}

/// Why a backend cannot inject a kind of fault in this environment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, serde::Serialize, serde::Deserialize)]
#[error("{reason}; {mend}")]
pub struct Unsupported {
    /// The cause.
    pub reason: String,
    /// How to fix it, as a command if possible.
    pub mend: String,
}

impl Unsupported {
    /// Creates the error from its cause and its fix.
    pub fn new(reason: impl Into<String>, mend: impl Into<String>) -> Unsupported {
        Unsupported {
            reason: reason.into(),
            mend: mend.into(),
        }
    }
}

/// A backend operation failed.
#[derive(Debug, thiserror::Error)]
pub enum BackendError {
    /// There is no such node.
    #[error("unknown node {0}")]
    UnknownNode(NodeId),
    /// The backend does not support this kind of fault.
    #[error("{ability} faults are not supported here: {why}")]
    Unsupported {
        /// The requested kind of fault.
        ability: Ability,
        /// The reason and a fix.
        why: Unsupported,
    },
    /// A node did not start.
    #[error("node {node} did not start: {why}{log}")]
    Start {
        /// The node.
        node: NodeId,
        /// The cause.
        why: String,
        /// The last lines of its log, each preceded by a newline. May be empty.
        log: String,
    },
    /// The operating system returned an error.
    #[error("{what}: {source}")]
    System {
        /// The operation that failed.
        what: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// An external command or service failed.
    #[error("{what}: {message}")]
    Refused {
        /// The operation that failed.
        what: String,
        /// The error message.
        message: String,
    },
    /// An operation timed out.
    #[error("timed out after {waited:?} waiting for {what}")]
    Late {
        /// The event that was awaited.
        what: String,
        /// The timeout.
        waited: Duration,
    },
}

impl BackendError {
    /// The error for a kind of fault that the backend never supports.
    pub fn unsupported(backend: &str, ability: Ability, node: &NodeId) -> BackendError {
        let reason = format!("the {backend} backend cannot inject {ability} faults on {node}");
        BackendError::Unsupported {
            ability,
            why: Unsupported::new(reason, "run the cluster in the lab"),
        }
    }

    /// Returns a function that wraps an I/O error with the operation `what`.
    pub fn system(what: impl Into<String>) -> impl FnOnce(std::io::Error) -> BackendError {
        let what = what.into();
        move |source| BackendError::System { what, source }
    }
}
