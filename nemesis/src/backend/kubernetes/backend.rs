//! [`Pods`], the backend itself.
//!
//! The kubelet restarts a killed container when it chooses. So a kill also fences the pod, and the node counts as dead
//! until it is started, which lifts the fence and waits for the kubelet.

use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::containers::{self, OwnPod};
use super::keeper::{POLL, Shared};
use super::node::{self, Node};
use super::pod::{Pod, Stall, items};
use super::protocol::{PROBE_PORT, Request, Role};
use super::selection::Selection;
use super::{PodsError, probe, watch};
use crate::backend::linux::netfilter::everywhere;
use crate::backend::{Backend, BackendError, Unsupported};
use crate::fault::Ability;
use crate::fault::link::LinkMatrix;
use crate::fault::node::{NodeId, NodeState};
use crate::fault::probe::LinkProbe;

/// How long Kubernetes may take to bring a node back. The kubelet's longest back-off is five minutes.
const RETURN_LIMIT: Duration = Duration::from_secs(360);
/// How long to wait for a node to come back before printing the reason for the delay.
const NOTICE: Duration = Duration::from_secs(8);

/// Injects faults into existing pods. Clones share all state. A pod is not changed until a fault needs an agent in it.
#[derive(Clone, Debug)]
pub struct Pods {
    ids: Vec<NodeId>,
    shared: Arc<Shared>,
    threads: Arc<Threads>,
    is_interrupted: Arc<AtomicBool>,
}

/// A node at one moment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodState {
    /// The node, named after its first pod.
    pub node: NodeId,
    /// The state of its process. A node that crashed stays dead here, even if the kubelet has restarted it, until
    /// [`Backend::start`] is called or [`Backend::state`] has reported the crash.
    pub state: NodeState,
    /// The address of its pod; `None` while it has no pod.
    pub address: Option<Ipv4Addr>,
}

#[derive(Debug)]
struct Threads(Arc<Shared>, Mutex<Vec<JoinHandle<()>>>);

impl Drop for Threads {
    /// Ends the agents, which undo what is still active, and waits for that.
    fn drop(&mut self) {
        self.0.is_closed.store(true, Ordering::Relaxed);
        self.1.lock().drain(..).for_each(|thread| drop(thread.join()));
    }
}

impl Pods {
    /// Starts watching the selected pods.
    pub fn watch(selection: Selection) -> Pods {
        let ids = selection.nodes();
        let shared = Arc::new(Shared::new(selection));
        let watcher = shared.clone();
        let mut threads = vec![std::thread::spawn(move || {
            let Selection {
                kubectl, selector, ..
            } = &watcher.selection;
            watch::watch(
                kubectl,
                selector,
                || watcher.is_closed.load(Ordering::Relaxed),
                |pods| {
                    node::update(&mut watcher.nodes.lock(), pods);
                    explain_exits(&watcher);
                },
            );
        })];
        for (index, pod) in shared.selection.pods.iter().enumerate() {
            if may_have_rules(pod) {
                shared.want(index, Role::Network);
            }
            for role in Role::ALL {
                let shared = shared.clone();
                threads.push(std::thread::spawn(move || shared.keep(index, role)));
            }
        }
        Pods {
            ids,
            threads: Arc::new(Threads(shared.clone(), Mutex::new(threads))),
            shared,
            is_interrupted: Arc::default(),
        }
    }

    /// Describes a pod of our own in the same namespace, which runs `command`.
    pub fn own_pod(selection: &Selection, command: &[&str]) -> OwnPod {
        OwnPod::new(&selection.kubectl, &selection.image, &selection.pods[0], command)
    }

    /// Starts the agents that faults of these kinds need, so that none of them is delayed, and checks that links can be probed.
    ///
    /// # Errors
    /// If an agent cannot start, or the pods do not reach each other.
    pub fn prepare(&mut self, abilities: &[Ability]) -> Result<(), PodsError> {
        let needs = |kinds: &[Ability]| kinds.iter().any(|kind| abilities.contains(kind));
        let unusable = |error: io::Error| PodsError::Unusable(error.to_string());
        let network = needs(&[Ability::Partition, Ability::Loss, Ability::Kill]).then_some(Role::Network);
        let process = needs(&[Ability::Kill, Ability::Pause]).then_some(Role::Process);
        let agents = (0..self.ids.len())
            .flat_map(|index| network.into_iter().chain(process).map(move |role| (index, role)));
        let started = everywhere(agents, |(index, role)| self.shared.require(index, role));
        started
            .into_iter()
            .try_for_each(|started| started.map(drop))
            .map_err(unusable)?;
        if !needs(&[Ability::Partition, Ability::Loss]) {
            return Ok(());
        }
        let good = LinkMatrix::good(&self.ids);
        let pairs: Vec<_> = good
            .pairs()
            .map(|(from, to, _)| (from.clone(), to.clone()))
            .collect();
        let probes = probe::probe(&self.shared, &good, &pairs).map_err(unusable)?;
        match probes.iter().find(|probe| !probe.as_wanted) {
            Some(LinkProbe { from, to, .. }) => Err(PodsError::Unusable(format!(
                "probes from pod {from} do not reach pod {to}, so network faults cannot be verified; allow UDP port \
                 {PROBE_PORT} between the pods in their NetworkPolicy"
            ))),
            None => Ok(()),
        }
    }

    /// Every node's state and address.
    pub fn states(&self) -> Vec<PodState> {
        let state = |node: &Node| PodState {
            node: node.id.clone(),
            state: node.state(),
            address: node.pod().and_then(Pod::address),
        };
        self.shared.nodes.lock().iter().map(state).collect()
    }

    /// Writes a node's log to `log`, across restarts and replacements, until the last clone is dropped.
    pub fn follow_log(&self, node: &NodeId, mut log: impl io::Write + Send + 'static) {
        let (Ok(index), shared) = (self.index(node), self.shared.clone()) else {
            return;
        };
        self.threads.1.lock().push(std::thread::spawn(move || {
            let is_closed = || shared.is_closed.load(Ordering::Relaxed);
            let mut followed = None;
            while !is_closed() {
                let node = shared.node(index);
                match node.pod().zip(node.instance()) {
                    Some((pod, instance)) if followed.as_deref() != Some(instance) => {
                        // The first instance may have run for months, so copy only the end of its existing log.
                        let tail = if followed.is_none() {
                            "--tail=20"
                        } else {
                            "--tail=-1"
                        };
                        followed = Some(instance.to_owned());
                        let args = [
                            "logs",
                            pod.name(),
                            "--container",
                            pod.container(),
                            "--follow",
                            tail,
                        ];
                        let copy = |mut output| drop(io::copy(&mut output, &mut log));
                        let _ = shared.selection.kubectl.follow(&args, is_closed, copy);
                    }
                    _ => std::thread::sleep(POLL),
                }
            }
        }));
    }

    /// Deletes a node's pod with its usual grace period, and waits until the replacement runs.
    ///
    /// # Errors
    /// If it has no controller, cannot be deleted or is not replaced.
    pub fn delete(&self, node: &NodeId) -> Result<(), String> {
        self.shared
            .selection
            .can_delete()
            .map_err(|why| why.to_string())?;
        let index = self.index(node).map_err(|error| error.to_string())?;
        let pod = self
            .shared
            .node(index)
            .pod()
            .cloned()
            .ok_or("it has no pod now")?;
        let was_held = self.shared.node(index).is_held;
        self.shared.change(index, |node| node.is_held = true);
        let deleted =
            containers::delete(&self.shared.selection.kubectl, &pod).map_err(|error| error.to_string());
        let replaced = deleted.and_then(|()| self.await_return(index, |new| new.uid() != pod.uid()));
        self.shared.change(index, |node| node.is_held = was_held);
        replaced
    }

    /// Stops waiting for Kubernetes to bring nodes back, now and later: the user wants to exit.
    pub fn interrupt(&self) {
        self.is_interrupted.store(true, Ordering::Relaxed);
    }

    fn index(&self, node: &NodeId) -> Result<usize, BackendError> {
        let index = self.ids.iter().position(|id| id == node);
        index.ok_or_else(|| BackendError::UnknownNode(node.clone()))
    }

    /// Waits until the store runs in a pod that `is_new`, with the agents that the next fault needs.
    fn await_return(&self, index: usize, is_new: impl Fn(&Pod) -> bool) -> Result<(), String> {
        let (begun, mut is_announced) = (Instant::now(), false);
        let has_agent =
            |role| !self.shared.is_wanted(index, role) || self.shared.require(index, role).unwrap_or(true);
        while !self.is_interrupted.load(Ordering::Relaxed) && !self.shared.is_closed.load(Ordering::Relaxed) {
            let node = self.shared.node(index);
            let is_back =
                node.pod().is_some_and(|pod| is_new(pod) && pod.is_up()) && node.instance().is_some();
            if is_back && Role::ALL.into_iter().all(has_agent) {
                break;
            }
            let why = || match node.pod() {
                Some(pod) => Stall::of_pod(&pod.json).map_or_else(|| pod.why_down(), |stall| stall.message),
                None => "its pod has not been replaced".to_owned(),
            };
            if begun.elapsed() > RETURN_LIMIT {
                return Err(format!(
                    "Kubernetes did not bring it back within {RETURN_LIMIT:?}: {}",
                    why()
                ));
            }
            if begun.elapsed() > NOTICE && !std::mem::replace(&mut is_announced, true) {
                crate::complain!("  waiting for Kubernetes to bring {} back: {}", node.id, why());
            }
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    /// Stops the node's processes, and returns their container instance.
    fn stop(&self, index: usize, fatal: bool) -> io::Result<String> {
        let is_attached = self.shared.require(index, Role::Process)?;
        let instance = self.shared.node(index).instance().map(str::to_owned);
        let instance = instance
            .filter(|_| is_attached)
            .ok_or_else(|| io::Error::other("its container is not running"))?;
        let request = Request::Stop {
            instance: instance.clone(),
            fatal,
        };
        self.shared.call::<()>(index, Role::Process, &request)?;
        Ok(instance)
    }

    fn release(&self, index: usize) -> io::Result<()> {
        self.shared.change(index, |node| node.paused = None);
        match self.shared.call::<()>(index, Role::Process, &Request::Release) {
            // The agent has exited, as it does when PID 1 is killed. Its exit releases the processes too.
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(()),
            released => released,
        }
    }

    fn kill_and_fence(&self, index: usize) -> io::Result<()> {
        self.shared.want(index, Role::Process);
        self.shared.require(index, Role::Network)?;
        self.stop(index, false)?;
        // Mark the node as held before the fatal stop. From that stop on, the store dies if the agent exits for any
        // reason, and that must not count as a crash.
        self.shared
            .change(index, |node| (node.is_held, node.is_fenced) = (true, true));
        let doomed = self
            .shared
            .install_rules(index)
            .and_then(|()| self.stop(index, true));
        self.shared.change(index, |node| match &doomed {
            Ok(instance) => node.killed = Some(instance.clone()),
            Err(_) => (node.is_held, node.is_fenced) = (false, false),
        });
        doomed.and(self.release(index))
    }
}

/// Classifies each unexplained exit by reading its container's log.
fn explain_exits(shared: &Shared) {
    for index in 0..shared.selection.pods.len() {
        let exit = shared.nodes.lock()[index].unexplained.take();
        if let Some(exit) = exit
            && let Some(pod) = shared.node(index).pod()
        {
            let log = containers::log_of(&shared.selection.kubectl, pod, &exit);
            shared.nodes.lock()[index].explain_exit(&exit, &log);
        }
    }
}

/// Whether the pod's last network agent failed, and so may have left its rules behind. The next agent removes them.
fn may_have_rules(pod: &Pod) -> bool {
    let prefix = containers::agent_prefix(Role::Network);
    let names = items(&pod.json["spec"]["ephemeralContainers"]).filter_map(|spec| spec["name"].as_str());
    let last = names.filter(|name| name.starts_with(&prefix)).last();
    let status = pod.ephemeral().find(|status| status["name"].as_str() == last);
    status.is_some_and(|status| {
        status["state"]["terminated"]["exitCode"]
            .as_i64()
            .is_some_and(|code| code != 0)
    })
}

impl Backend for Pods {
    fn name(&self) -> &'static str {
        "kubernetes"
    }

    fn nodes(&self) -> &[NodeId] {
        &self.ids
    }

    fn take_restarts(&mut self) -> Vec<crate::backend::Restart> {
        let mut nodes = self.shared.nodes.lock();
        nodes.iter_mut().flat_map(|it| it.restarts.drain(..)).collect()
    }

    fn can(&self, ability: Ability) -> Result<(), Unsupported> {
        self.shared.selection.can(ability)
    }

    fn set_links(&mut self, links: &LinkMatrix) -> Result<(), BackendError> {
        let failed = |(node, result): (&NodeId, io::Result<()>)| {
            result.map_err(BackendError::system(format!(
                "installing network rules in pod {node}"
            )))
        };
        // Start all agents before installing any rules, so that the links change at once.
        let started = everywhere(0..self.ids.len(), |index| {
            let is_needed = !links.is_good() || self.shared.is_wanted(index, Role::Network);
            is_needed
                .then(|| self.shared.require(index, Role::Network))
                .transpose()
                .map(drop)
        });
        *self.shared.links.lock() = links.clone();
        let installed = everywhere(0..self.ids.len(), |index| self.shared.install_rules(index));
        // When healing, ignore agents that failed to start: their pods have no rules to remove.
        self.ids
            .iter()
            .zip(started)
            .filter(|_| !links.is_good())
            .try_for_each(failed)?;
        self.ids.iter().zip(installed).try_for_each(failed)
    }

    fn probe_links(
        &mut self,
        wanted: &LinkMatrix,
        links: &[(NodeId, NodeId)],
    ) -> Result<Vec<LinkProbe>, BackendError> {
        probe::probe(&self.shared, wanted, links)
            .map_err(BackendError::system("probing the links between the pods"))
    }

    fn state(&mut self, node: &NodeId) -> Result<NodeState, BackendError> {
        let index = self.index(node)?;
        let node = &mut self.shared.nodes.lock()[index];
        let state = node.state();
        // Clear a crash only after `state` has captured it, so that it is reported at least once, however fast the
        // kubelet restarted the container.
        if node.instance().is_some() {
            node.crash = None;
        }
        Ok(state)
    }

    fn kill(&mut self, node: &NodeId) -> Result<(), BackendError> {
        let index = self.index(node)?;
        if !self.shared.node(index).state().is_alive() {
            return Ok(());
        }
        self.kill_and_fence(index)
            .map_err(BackendError::system(format!("killing node {node}")))
    }

    fn start(&mut self, node: &NodeId) -> Result<(), BackendError> {
        let index = self.index(node)?;
        self.shared.change(index, |node| node.is_fenced = false);
        let lifted = self
            .shared
            .install_rules(index)
            .map_err(|error| error.to_string());
        lifted
            .and_then(|()| self.await_return(index, |_| true))
            .map_err(|why| BackendError::Start {
                node: node.clone(),
                why,
                log: String::new(),
            })?;
        self.shared
            .change(index, |node| (node.is_held, node.crash) = (false, None));
        Ok(())
    }

    fn pause(&mut self, node: &NodeId) -> Result<(), BackendError> {
        let index = self.index(node)?;
        let instance = self
            .stop(index, false)
            .map_err(BackendError::system(format!("pausing node {node}")))?;
        self.shared.change(index, |node| node.paused = Some(instance));
        Ok(())
    }

    fn resume(&mut self, node: &NodeId) -> Result<(), BackendError> {
        self.release(self.index(node)?)
            .map_err(BackendError::system(format!("resuming node {node}")))
    }
}
