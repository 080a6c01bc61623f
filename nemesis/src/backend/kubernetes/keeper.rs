//! The state that all threads of the backend share, and the keepers: one thread for each agent, which replaces it when its
//! container or pod is replaced, and keeps its rules up to date with the pods' addresses.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::PodsError;
use super::containers;
use super::node::Node;
use super::pod::{PENDING_LIMIT, Pod, Stall, explanation};
use super::protocol::{Request, Role, Rules, VERSION};
use super::selection::Selection;
use super::stream::Stream;
use crate::fault::link::LinkMatrix;

/// The polling interval for the shared state.
pub(super) const POLL: Duration = Duration::from_millis(20);
/// How long an agent may take to respond.
const RESPONSE: Duration = Duration::from_secs(30);
/// How long an agent may take to start. The image is known to work, but the pod's machine may have to pull it.
const START_LIMIT: Duration = Duration::from_secs(180);
/// The delay before retrying an agent that failed to start. Each attempt permanently adds a container to the
/// pod.
const RETRY: Duration = Duration::from_secs(30);

/// The state shared by the backend's threads. Nodes are identified by their index.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) selection: Selection,
    pub(super) nodes: Mutex<Vec<Node>>,
    pub(super) links: Mutex<LinkMatrix>,
    /// The agents' slots, indexed by node and then by role.
    slots: Vec<[Slot; 2]>,
    pub(super) is_closed: AtomicBool,
}

/// The state of one agent, whether or not it is running.
#[derive(Debug, Default)]
struct Slot {
    is_wanted: AtomicBool,
    agent: Mutex<Option<Agent>>,
    /// Why the last attempt to start it failed.
    failure: Mutex<Option<String>>,
}

#[derive(Debug)]
struct Agent {
    /// The id of the pod or container instance that the agent is tied to. See [`Shared::target`].
    target: String,
    stream: Stream,
    last_error: Arc<Mutex<String>>,
    rules: Option<Rules>,
}

impl Agent {
    /// Sends a request. Errors that the agent returns have the kind `Other`. Any other error ends the agent,
    /// which undoes its faults.
    fn call<T: DeserializeOwned>(&self, request: &Request) -> io::Result<T> {
        let sent = self
            .stream
            .send(request)
            .map_err(|error| io::Error::new(ErrorKind::UnexpectedEof, error));
        match sent.and_then(|()| self.stream.receive::<Result<T, String>>(RESPONSE)) {
            Ok(response) => response.map_err(io::Error::other),
            Err(error) => {
                self.stream.close();
                let message = format!("{error} {}", self.last_error.lock());
                Err(io::Error::new(error.kind(), message.trim_end()))
            }
        }
    }
}

impl Shared {
    pub(super) fn new(selection: Selection) -> Shared {
        let ids = selection.nodes();
        let nodes = ids.iter().cloned().zip(selection.pods.iter().cloned());
        Shared {
            nodes: Mutex::new(nodes.map(|(id, pod)| Node::new(id, pod)).collect()),
            links: Mutex::new(LinkMatrix::good(&ids)),
            slots: ids.iter().map(|_| Default::default()).collect(),
            is_closed: AtomicBool::new(false),
            selection,
        }
    }

    pub(super) fn node(&self, index: usize) -> Node {
        self.nodes.lock()[index].clone()
    }

    pub(super) fn change(&self, index: usize, change: impl FnOnce(&mut Node)) {
        change(&mut self.nodes.lock()[index]);
    }

    fn slot(&self, index: usize, role: Role) -> &Slot {
        &self.slots[index][role as usize]
    }

    /// The id of what the agent is tied to: the node's pod, or the instance of its container.
    fn target(&self, index: usize, role: Role) -> Option<String> {
        let node = &self.nodes.lock()[index];
        let target = match role {
            Role::Network => node.pod().filter(|pod| pod.address().is_some()).map(Pod::uid),
            Role::Process => node.instance(),
        };
        target.map(str::to_owned)
    }

    /// The node's pod, if an agent for `target` can start in it.
    fn host(&self, index: usize, role: Role, target: &str) -> Option<Pod> {
        let pod = self.node(index).pod().filter(|pod| pod.is_up()).cloned();
        pod.filter(|_| self.target(index, role).as_deref() == Some(target))
    }

    /// Keeps this agent running from now on.
    pub(super) fn want(&self, index: usize, role: Role) {
        self.slot(index, role).is_wanted.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_wanted(&self, index: usize, role: Role) -> bool {
        self.slot(index, role).is_wanted.load(Ordering::Relaxed)
    }

    pub(super) fn is_attached(&self, index: usize, role: Role) -> bool {
        let agent = self.slot(index, role).agent.lock();
        let target = self.target(index, role);
        agent
            .as_ref()
            .is_some_and(|agent| target.as_ref() == Some(&agent.target) && agent.stream.is_open())
    }

    /// Waits until the agent is attached. False if the node's pod or container is not running.
    pub(super) fn require(&self, index: usize, role: Role) -> io::Result<bool> {
        self.want(index, role);
        while !self.is_attached(index, role) {
            let host = self
                .target(index, role)
                .and_then(|target| self.host(index, role, &target));
            if host.is_none() || self.is_closed.load(Ordering::Relaxed) {
                return Ok(false);
            }
            if let Some(failure) = &*self.slot(index, role).failure.lock() {
                return Err(io::Error::other(failure.clone()));
            }
            std::thread::sleep(POLL);
        }
        Ok(true)
    }

    pub(super) fn call<T: DeserializeOwned>(
        &self,
        index: usize,
        role: Role,
        request: &Request,
    ) -> io::Result<T> {
        let agent = self.slot(index, role).agent.lock();
        let gone = || io::Error::new(ErrorKind::UnexpectedEof, "the pod's agent has exited");
        agent.as_ref().ok_or_else(gone)?.call(request)
    }

    /// Brings the pod's rules up to date, if it has an agent.
    pub(super) fn install_rules(&self, index: usize) -> io::Result<()> {
        let mut agent = self.slot(index, Role::Network).agent.lock();
        let Some(agent) = agent.as_mut() else {
            return Ok(());
        };
        let links = self.links.lock().clone();
        let nodes = self.nodes.lock();
        let address = |node: &Node| Some((node.id.clone(), vec![node.pod()?.address()?]));
        let rules = Rules {
            node: nodes[index].id.clone(),
            links,
            addresses: nodes.iter().filter_map(address).collect(),
            fenced: nodes[index].is_fenced,
            host: nodes[index].pod().and_then(Pod::host),
        };
        drop(nodes);
        if agent.rules.as_ref() == Some(&rules) {
            return Ok(());
        }
        agent.rules = None;
        match agent.call::<()>(&Request::Rules(rules.clone())) {
            Ok(()) => agent.rules = Some(rules),
            // Ignore the error if the pod is going away, because its rules go with it.
            Err(_) if self.host(index, Role::Network, &agent.target).is_none() => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// The keeper of one agent. Returns when the backend is closed and the agent has exited.
    pub(super) fn keep(&self, index: usize, role: Role) {
        let slot = self.slot(index, role);
        let mut not_before = Instant::now();
        while !self.is_closed.load(Ordering::Relaxed) {
            std::thread::sleep(POLL);
            if !self.is_wanted(index, role) || Instant::now() < not_before {
                continue;
            }
            if self.is_attached(index, role) {
                // An error here only delays the retry. The next call that changes the rules gets it
                // too, and reports it.
                if role == Role::Network && self.install_rules(index).is_err() {
                    not_before = Instant::now() + Duration::from_secs(1);
                }
                continue;
            }
            let ended = slot.agent.lock().take();
            drop(ended);
            if role == Role::Process {
                self.change(index, |node| node.paused = None);
            }
            *slot.failure.lock() = None;
            let Some(target) = self.target(index, role) else {
                continue;
            };
            match self.start_agent(index, role, &target) {
                Ok(agent) => *slot.agent.lock() = agent,
                // The start may have failed because the target had just ended, which the API server reports a moment
                // later. That is not a failure of the agent.
                Err(_) if self.is_replaced_soon(index, role, &target) => {}
                Err(error) => {
                    *slot.failure.lock() = Some(error.to_string());
                    not_before = Instant::now() + RETRY;
                }
            }
        }
        let agent = slot.agent.lock().take();
        drop(agent);
    }

    fn is_replaced_soon(&self, index: usize, role: Role, target: &str) -> bool {
        std::thread::sleep(Duration::from_secs(2));
        self.host(index, role, target).is_none()
    }

    /// Starts an agent and attaches to it. `None` if `target` has ended in the meantime.
    fn start_agent(&self, index: usize, role: Role, target: &str) -> Result<Option<Agent>, PodsError> {
        let Selection { kubectl, image, .. } = &self.selection;
        let mut deadline = Instant::now() + START_LIMIT;
        let mut added: Option<String> = None;
        while let Some(pod) = self.host(index, role, target) {
            let is_late = Instant::now() > deadline;
            let unusable =
                |why: String| PodsError::Unusable(format!("the agent in pod {} {why}", pod.name()));
            let status = pod
                .ephemeral()
                .find(|status| status["name"].as_str() == added.as_deref());
            match (&added, status.map(|status| &status["state"])) {
                (Some(name), Some(state)) if state.get("running").is_some() => {
                    let agent = self.attach(&pod, name, target);
                    return agent
                        .map(Some)
                        .map_err(|error| unusable(format!("failed: {error}")));
                }
                (_, Some(state)) if state.get("terminated").is_some() => {
                    return Err(unusable(format!("exited: {}", explanation(&state["terminated"]))));
                }
                (None, _) if self.is_closed.load(Ordering::Relaxed) => break,
                (None, _) => {
                    let container = containers::agent(role, image, &pod);
                    if containers::add_ephemeral(kubectl, &pod, &container)? {
                        added = container["name"].as_str().map(str::to_owned);
                    }
                }
                _ => {}
            }
            match status.and_then(|status| Stall::of_container(&pod.json, status)) {
                Some(stall) if stall.permanent || is_late => return Err(stall.into()),
                Some(stall) if stall.is_failed_pull => {
                    deadline = deadline.min(Instant::now() + PENDING_LIMIT);
                    std::thread::sleep(POLL);
                }
                None if is_late => return Err(unusable(format!("did not start within {START_LIMIT:?}"))),
                _ => std::thread::sleep(POLL),
            }
        }
        Ok(None)
    }

    fn attach(&self, pod: &Pod, container: &str, target: &str) -> io::Result<Agent> {
        let last_error = Arc::new(Mutex::new(String::new()));
        let latest = last_error.clone();
        let on_stderr = move |line: String| *latest.lock() = format!("({line})");
        let agent = Agent {
            target: target.to_owned(),
            stream: Stream::attach(&self.selection.kubectl, pod.name(), container, on_stderr)?,
            last_error,
            rules: None,
        };
        match agent.call::<String>(&Request::Hello)? {
            version if version == VERSION => Ok(agent),
            version => Err(io::Error::other(format!(
                "image {} has version {version}, and this program {VERSION}; rebuild it with `ci/image --runner`",
                self.selection.image
            ))),
        }
    }
}
