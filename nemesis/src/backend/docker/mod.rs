//! Backend for a cluster run by Docker Compose.
//!
//! Links are cut with iptables inside each container's network namespace, and entering those namespaces
//! requires root. Signals are sent through the engine. Published ports keep working during a partition,
//! because the rules match only the nodes' addresses.

mod compose_files;
mod engine;
mod process_tree;
mod project;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::Ipv4Addr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;

use crate::backend::admin::{AdminClient, Endpoint, Requests};
use crate::backend::doctor;
use crate::backend::linux::damage;
use crate::backend::linux::netfilter::{self, Addresses, Counting, Means};
use crate::backend::linux::prober::Prober;
use crate::backend::{Backend, BackendError, Unsupported, await_state};
use crate::fault::link::LinkMatrix;
use crate::fault::node::{EndStatus, NodeId, NodeState};
use crate::fault::probe::{LinkProbe, Probe};
use crate::fault::{Ability, Damage};
use crate::os::namespace::{Namespace, probe_socket};

use engine::{Container, Volume};
use process_tree::seen_by_host;
use project::node_of;

pub use project::only_running_project;
pub(crate) use volumes::wipe_lines;

/// The polling interval for a process that was sent a signal.
const POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The interval between checks for restarted containers.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Why a compose cluster cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum DockerError {
    /// There is no `docker` command.
    #[error("docker is not installed: install Docker, or run the cluster in the lab")]
    Missing,
    /// The Docker engine cannot be reached.
    #[error("cannot reach the Docker engine: {message} (start it, or run: sudo usermod -aG docker $USER)")]
    Unreachable {
        /// The error message.
        message: String,
    },
    /// No compose project has containers.
    #[error("no running cluster: no compose project has containers; start one with docker-compose up -d")]
    NoProject,
    /// The Compose project is unusable or ambiguous.
    #[error("{0}")]
    Project(String),
    /// Another nemesis controls the project.
    #[error(
        "another nemesis controls compose project {0}: stop it first, or send it commands with `nemesis --cluster`"
    )]
    Claimed(String),
    /// A container no longer exists.
    #[error("{0}")]
    Gone(String),
    /// A command failed.
    #[error("{command}: {message}")]
    Command {
        /// The command line.
        command: String,
        /// Its error message.
        message: String,
    },
}

/// Injects faults into a Compose cluster.
#[derive(Debug)]
pub struct DockerBackend {
    project: String,
    nodes: Vec<NodeId>,
    /// Whether a run has named the nodes. Otherwise the project is the user's, and any service is a node.
    is_copy: bool,
    /// The container of each node. Only [`Backend::instances`] changes it.
    ids: BTreeMap<NodeId, String>,
    /// The engine's latest description of each container. Removed containers have no entry.
    known: BTreeMap<NodeId, Container>,
    /// When each entry of `known` was last refreshed.
    learned: BTreeMap<NodeId, Instant>,
    /// The addresses of each node, kept after its container stops.
    addresses: BTreeMap<NodeId, Vec<Ipv4Addr>>,
    /// Nodes that we killed.
    asked: BTreeSet<NodeId>,
    /// Each node's pid when the rules were last installed. A new pid means a new network namespace.
    laid_for: BTreeMap<NodeId, Option<i32>>,
    last_check: Instant,
    means: Means,
    /// The engine's host name, if it runs on another machine.
    elsewhere: Option<String>,
    /// A lock that keeps a second nemesis off this cluster. The socket has an abstract address, so it leaves
    /// no file behind however the process exits.
    _claim: UnixListener,
}

impl DockerBackend {
    /// Whether a compose project has containers, running or not.
    ///
    /// # Errors
    /// If the engine cannot be queried.
    pub(crate) fn has_containers(project: &str) -> Result<bool, DockerError> {
        Ok(!engine::containers(project)?.is_empty())
    }

    /// Finds the containers of a Compose project, or of the only project if `project` is `None`. Each service
    /// becomes a node with the same name.
    ///
    /// # Errors
    /// If the engine is unreachable, or the project is missing or ambiguous.
    pub fn find(project: Option<&str>) -> Result<DockerBackend, DockerError> {
        let project = match project {
            Some(project) => project.to_owned(),
            None => only_running_project()?,
        };
        let containers = engine::containers(&project)?;
        if containers.is_empty() {
            let message =
                format!("compose project {project} has no containers: start it with docker-compose up -d");
            return Err(DockerError::Project(message));
        }
        let claim = SocketAddr::from_abstract_name(format!("ordeal-nemesis-{project}"))
            .and_then(|address| UnixListener::bind_addr(&address))
            .map_err(|_| DockerError::Claimed(project.clone()))?;
        let mut backend = DockerBackend {
            project,
            _claim: claim,
            nodes: Vec::new(),
            is_copy: false,
            ids: BTreeMap::new(),
            known: BTreeMap::new(),
            learned: BTreeMap::new(),
            addresses: BTreeMap::new(),
            asked: BTreeSet::new(),
            laid_for: BTreeMap::new(),
            last_check: Instant::now(),
            means: Means::default(),
            elsewhere: engine::elsewhere()?,
        };
        // If there are kvnode containers, other services (an application, another database) are not nodes.
        let has_kvnode = containers.iter().any(|container| container.is_kvnode);
        for container in containers {
            let node = node_of(&container)?;
            if container.is_kvnode || !has_kvnode {
                backend.nodes.push(node.clone());
            }
            backend.ids.insert(node.clone(), container.id.clone());
            backend.learn(node, container);
        }
        Ok(backend)
    }

    /// Restricts the backend to these nodes, since a project may have other services too.
    ///
    /// # Errors
    /// If one of them has no container.
    pub fn keep(&mut self, nodes: &[NodeId]) -> Result<(), DockerError> {
        if let Some(node) = nodes.iter().find(|node| !self.ids.contains_key(node)) {
            let message = format!("compose project {} has no service {node}", self.project);
            return Err(DockerError::Project(message));
        }
        self.nodes = nodes.to_vec();
        self.is_copy = true;
        Ok(())
    }

    /// First address of a node on the compose network.
    pub fn address(&self, node: &NodeId) -> Option<Ipv4Addr> {
        self.addresses.get(node)?.first().copied()
    }

    /// Creates an admin client for a cluster without a description. It sends kvnode's requests to each node's
    /// first published port.
    ///
    /// # Errors
    /// If the HTTP client cannot be built.
    pub fn asker(&self) -> io::Result<AdminClient> {
        let endpoint = |node: &NodeId| {
            let port = self.known.get(node)?.ports.first()?;
            let address = self.address(node)?.to_string();
            Some((
                node.clone(),
                Endpoint {
                    url: format!("http://{address}:{port}"),
                    address,
                },
            ))
        };
        let endpoints = self.nodes.iter().filter_map(endpoint).collect();
        AdminClient::new(Requests::of_kvnode(), endpoints)
    }

    /// The id of a node's container.
    fn id(&self, node: &NodeId) -> Result<String, BackendError> {
        let id = self.ids.get(node).cloned();
        id.ok_or_else(|| BackendError::UnknownNode(node.clone()))
    }

    fn learn(&mut self, node: NodeId, container: Container) {
        if !container.addresses.is_empty() {
            assign(&mut self.addresses, &node, &container.addresses);
        }
        self.learned.insert(node.clone(), Instant::now());
        self.known.insert(node, container);
    }

    /// The containers of the nodes, without those of other services.
    fn containers(&self) -> impl Iterator<Item = &Container> {
        self.nodes.iter().filter_map(|node| self.known.get(node))
    }

    /// Refreshes the state of all nodes from the engine.
    fn refresh(&mut self) -> Result<(), BackendError> {
        let asked: Vec<NodeId> = self.nodes.clone();
        let ids: Vec<&str> = asked.iter().map(|node| self.ids[node].as_str()).collect();
        match engine::inspect(&ids) {
            Ok(containers) => {
                for (node, container) in asked.into_iter().zip(containers) {
                    self.learn(node, container);
                }
            }
            Err(DockerError::Gone(_)) => self.forget_removed()?,
            Err(error) => return Err(refused("querying the Docker engine")(error)),
        }
        self.last_check = Instant::now();
        Ok(())
    }

    /// Finds out which containers were removed, and refreshes the others, which may still need healing.
    fn forget_removed(&mut self) -> Result<(), BackendError> {
        let containers = engine::containers(&self.project).map_err(refused("querying the Docker engine"))?;
        for (node, id) in self.ids.clone() {
            match containers.iter().find(|container| container.id == id) {
                Some(container) => self.learn(node, container.clone()),
                None => drop(self.known.remove(&node)),
            }
        }
        self.first_removed()
            .map_or(Ok(()), |node| Err(self.removed(node)))
    }

    fn first_removed(&self) -> Option<&NodeId> {
        self.nodes.iter().find(|node| !self.known.contains_key(node))
    }

    fn removed(&self, node: &NodeId) -> BackendError {
        BackendError::Refused {
            what: format!("node {node} of compose project {}", self.project),
            message: "its container is gone; start the cluster again (docker-compose up -d), \
                      then run: nemesis heal"
                .to_owned(),
        }
    }

    /// Moves each node whose container was removed to its replacement: the project's new container for the same node
    /// name, if there is one.
    fn adopt_replacements(&mut self) -> Result<(), DockerError> {
        for container in engine::containers(&self.project)? {
            let node = node_of(&container)?;
            if self.ids.contains_key(&node) && !self.known.contains_key(&node) {
                self.asked.remove(&node);
                self.ids.insert(node.clone(), container.id.clone());
                self.learn(node, container);
            }
        }
        Ok(())
    }

    /// Refreshes all nodes, unless their state is recent and their processes still exist. Querying the engine
    /// costs more than installing rules.
    fn refresh_if_stale(&mut self) -> Result<(), BackendError> {
        let is_fresh = |node: &NodeId| {
            let lately = self
                .learned
                .get(node)
                .is_some_and(|when| when.elapsed() < CHECK_INTERVAL);
            lately && self.pid(node).is_none_or(|pid| seen_by_host(pid).is_some())
        };
        if self.nodes.iter().all(is_fresh) {
            return Ok(());
        }
        self.refresh()
    }

    fn refresh_one(&mut self, node: &NodeId) -> Result<(), BackendError> {
        match engine::inspect(&[self.id(node)?.as_str()]) {
            Ok(containers) => {
                for container in containers {
                    self.learn(node.clone(), container);
                }
                Ok(())
            }
            Err(DockerError::Gone(_)) => {
                self.known.remove(node);
                Err(self.removed(node))
            }
            Err(error) => Err(refused("querying the Docker engine")(error)),
        }
    }

    /// The node's pid on this machine; `None` if it is dead or runs on another machine.
    fn pid(&self, node: &NodeId) -> Option<i32> {
        let container = self.known.get(node).filter(|_| self.elsewhere.is_none());
        container.and_then(|container| container.pid)
    }

    /// The last known pid of each node.
    fn processes(&self) -> BTreeMap<NodeId, Option<i32>> {
        let nodes = self.nodes.iter();
        nodes.map(|node| (node.clone(), self.pid(node))).collect()
    }

    /// Installs the rules of all nodes in their last known namespaces.
    fn lay(&self, links: &LinkMatrix) -> Result<(), BackendError> {
        let addresses = self.kept_addresses();
        let lay = |node: &NodeId| {
            // A stopped container has no namespace, and gets a new one when it restarts.
            let Some(pid) = self.pid(node) else { return Ok(()) };
            let namespace = Namespace::of_process(pid)?;
            netfilter::lay(&namespace, node, links, &addresses, Counting::Stopped)
        };
        let laid = netfilter::everywhere(&self.nodes, lay);
        for (node, laid) in self.nodes.iter().zip(laid) {
            laid.map_err(BackendError::system(format!(
                "installing iptables rules for node {node}"
            )))?;
        }
        Ok(())
    }

    /// Sends a signal through the engine, and waits until the node's state satisfies `done`.
    fn signal(
        &mut self,
        node: &NodeId,
        signal: &str,
        done: impl Fn(NodeState) -> bool,
    ) -> Result<(), BackendError> {
        let id = self.id(node)?;
        let what = format!("SIG{signal} to node {node}");
        engine::docker(&["kill", "--signal", signal, &id]).map_err(refused(&what))?;
        await_state(self, node, &what, done, POLL_INTERVAL)
    }

    /// The addresses of the nodes.
    fn kept_addresses(&self) -> Addresses {
        let kept = self.nodes.iter();
        kept.filter_map(|node| Some((node.clone(), self.addresses.get(node)?.clone())))
            .collect()
    }

    /// The host paths of a node's data: the volumes that the project created for it.
    ///
    /// # Errors
    /// If it has no volume.
    fn volumes(&self, node: &NodeId) -> Result<Vec<PathBuf>, BackendError> {
        let container = self.known.get(node);
        let container = container.ok_or_else(|| BackendError::UnknownNode(node.clone()))?;
        let own = volumes::Volumes::of(&self.project, container, self.is_copy)
            .map_err(refused(&format!("the data of node {node}")))?
            .own;
        let shared = |volume: &&Volume| {
            let mut others = self.known.iter().filter(|(other, _)| *other != node);
            others.any(|(_, other)| other.volumes.contains(volume))
        };
        if let Some(volume) = own.iter().find(shared) {
            return Err(BackendError::Refused {
                what: format!("the data of node {node}"),
                message: format!("its volume {} is shared with other nodes", volume.path.display()),
            });
        }
        Ok(own.into_iter().map(|volume| volume.path).collect())
    }
}

/// Runs `act` on the containers at their last known pids, and returns the pids for which it succeeded.
///
/// `act` fails if a container has exited in the meantime, because its namespace is gone, and a restarted container has
/// a new namespace without our rules. So after a failure, `ask` refreshes the pids and `act` is retried. One exit
/// causes at most one retry.
///
/// # Errors
/// The error of `ask`, or that of `act` if no pid has changed.
fn retry_while_moved<W, P: PartialEq, E>(
    world: &mut W,
    known: impl Fn(&W) -> P,
    act: impl Fn(&W) -> Result<(), E>,
    ask: impl Fn(&mut W) -> Result<(), E>,
) -> Result<P, E> {
    loop {
        let places = known(world);
        match act(world) {
            Ok(()) => return Ok(places),
            Err(error) => {
                ask(world)?;
                if known(world) == places {
                    return Err(error);
                }
            }
        }
    }
}

/// Records a node's addresses, and removes them from every other node. The engine gives the address of a stopped
/// container to the next one that starts, and rules for the stopped node must not affect that container.
fn assign(known: &mut Addresses, node: &NodeId, addresses: &[Ipv4Addr]) {
    for of_node in known.values_mut() {
        of_node.retain(|address| !addresses.contains(address));
    }
    known.insert(node.clone(), addresses.to_vec());
}

fn refused(what: &str) -> impl FnOnce(DockerError) -> BackendError {
    let what = what.to_owned();
    move |error| BackendError::Refused {
        what,
        message: error.to_string(),
    }
}

impl Backend for DockerBackend {
    fn name(&self) -> &'static str {
        "docker"
    }

    fn nodes(&self) -> &[NodeId] {
        &self.nodes
    }

    fn can(&self, ability: Ability) -> Result<(), Unsupported> {
        match ability {
            Ability::Kill | Ability::Membership => Ok(()),
            _ if let Some(host) = &self.elsewhere => Err(Unsupported::new(
                format!(
                    "the Docker engine runs on {host}, so its processes, networks and volumes cannot be reached from here"
                ),
                "run this on that machine",
            )),
            Ability::Pause => Ok(()),
            Ability::Partition | Ability::Links | Ability::Loss | Ability::Bandwidth
                if let Some(container) = self.containers().find(|container| container.has_ipv6) =>
            {
                Err(Unsupported::new(
                    format!(
                        "container {} also has an IPv6 address, which would bypass network faults",
                        container.service
                    ),
                    "set `enable_ipv6: false` on the compose network",
                ))
            }
            Ability::Partition | Ability::Links | Ability::Loss | Ability::Bandwidth
                if let Some(container) = self.containers().find(|container| container.shares_network) =>
            {
                Err(Unsupported::new(
                    format!(
                        "container {} shares its network namespace, so network faults would also hit other processes",
                        container.service
                    ),
                    "remove `network_mode` from the compose file",
                ))
            }
            Ability::Partition => doctor::can_cut_containers(),
            Ability::Links | Ability::Loss | Ability::Bandwidth => {
                doctor::can_cut_containers().and_then(|()| self.means.can(ability))
            }
            // In the user's own project, a service without data must not rule out faults of the others.
            Ability::Damage if !self.is_copy && self.nodes.iter().any(|node| self.volumes(node).is_ok()) => {
                Ok(())
            }
            Ability::Damage => match self.nodes.iter().find_map(|node| self.volumes(node).err()) {
                Some(error) => Err(Unsupported::new(
                    error.to_string(),
                    "or run the cluster in the lab",
                )),
                None => Ok(()),
            },
            Ability::PowerFailure | Ability::Disk | Ability::Clock => Err(Unsupported::new(
                format!("the docker backend does not support {ability} faults"),
                "run the cluster in the lab",
            )),
        }
    }

    fn set_links(&mut self, links: &LinkMatrix) -> Result<(), BackendError> {
        let refreshed = self.refresh_if_stale();
        let lay = |docker: &DockerBackend| docker.lay(links);
        self.laid_for = retry_while_moved(self, DockerBackend::processes, lay, DockerBackend::refresh)?;
        refreshed
    }

    fn probe_links(
        &mut self,
        wanted: &LinkMatrix,
        links: &[(NodeId, NodeId)],
    ) -> Result<Vec<LinkProbe>, BackendError> {
        self.refresh_if_stale()?;
        let mut sockets = Vec::new();
        let mut namespaces = BTreeMap::new();
        for node in wanted.nodes() {
            let meant = links.iter().any(|(from, to)| from == node || to == node);
            let socket = match (self.pid(node), self.address(node)) {
                (Some(pid), Some(address)) if meant => {
                    let namespace = Namespace::of_process(pid);
                    let socket = namespace.and_then(|namespace| {
                        let socket = namespace.inside(|| probe_socket(address))?;
                        namespaces.insert(node.clone(), namespace);
                        Ok(socket)
                    });
                    Some(socket.map_err(BackendError::system(format!(
                        "opening a probe socket on node {node}"
                    )))?)
                }
                // A node that is dead or not on a probed link gets no socket.
                _ => None,
            };
            sockets.push(socket);
        }
        let probe = || {
            let mut probes = Prober::new(sockets)?.probe(wanted, links, None)?;
            let counts_of = |node: &NodeId| netfilter::counts(&namespaces[node]);
            netfilter::count_in(&mut probes, &self.kept_addresses(), counts_of)?;
            Ok(probes)
        };
        probe().map_err(BackendError::system("probing links between containers"))
    }

    fn state(&mut self, node: &NodeId) -> Result<NodeState, BackendError> {
        // Read the state of a known process from the host, without querying the engine. If the process has exited, ask
        // the engine below: it would not start the container again until it has noticed the exit itself.
        if let Some(seen) = self.pid(node).and_then(seen_by_host) {
            // The first process may be a shell or an init that is stopped while the store still runs.
            return Ok(match seen {
                NodeState::Paused if !self.are_descendants_stopped(node) => NodeState::Running,
                seen => seen,
            });
        }
        // A stopped container stays stopped unless it is started externally, so it is enough to check for
        // that occasionally.
        let known_dead = self
            .known
            .get(node)
            .is_some_and(|container| container.pid.is_none());
        let asked_lately = self
            .learned
            .get(node)
            .is_some_and(|when| when.elapsed() < CHECK_INTERVAL / 2);
        if !(known_dead && asked_lately) {
            self.refresh_one(node)?;
        }
        let container = &self.known[node];
        if let Some(pid) = container.pid {
            let seen = self.pid(node).and(seen_by_host(pid));
            return Ok(seen.unwrap_or(NodeState::Running));
        }
        // The engine reports 128 plus the signal number, or the program's exit code.
        let status = EndStatus::of_container(container.exit_code);
        let never = container.status == "created";
        // Any status other than SIGKILL means that the node exited by itself just before the kill.
        let asked = never || (self.asked.contains(node) && status == EndStatus::Signaled(9));
        Ok(NodeState::Dead {
            asked,
            status: (!never).then_some(status),
        })
    }

    fn kill(&mut self, node: &NodeId) -> Result<(), BackendError> {
        if !self.state(node)?.is_alive() {
            return Ok(());
        }
        self.asked.insert(node.clone());
        match self.signal(node, "KILL", |state| !state.is_alive()) {
            // The engine refuses to kill a container that has just exited.
            Err(_) if !self.state(node)?.is_alive() => Ok(()),
            killed => killed,
        }
    }

    fn start(&mut self, node: &NodeId) -> Result<(), BackendError> {
        if self.state(node)?.is_alive() {
            // It was started externally, so its next exit counts as a crash.
            self.asked.remove(node);
            return Ok(());
        }
        let id = self.ids[node].clone();
        engine::docker(&["start", &id]).map_err(|error| {
            let tail = engine::docker(&["logs", "--tail", "20", &id]).unwrap_or_default();
            let log = tail.lines().map(|line| format!("\n  {node} | {line}")).collect();
            BackendError::Start {
                node: node.clone(),
                why: error.to_string(),
                log,
            }
        })?;
        self.asked.remove(node);
        self.refresh_one(node)
    }

    fn pause(&mut self, node: &NodeId) -> Result<(), BackendError> {
        self.stop_all(node)
    }

    fn resume(&mut self, node: &NodeId) -> Result<(), BackendError> {
        self.signal_others(node, Signal::SIGCONT);
        self.signal(node, "CONT", |state| state != NodeState::Paused)
    }

    fn damage(&mut self, node: &NodeId, damage: Damage, seed: u64) -> Result<Probe, BackendError> {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let (as_wanted, seen) = damage::damage_folders(damage, &self.volumes(node)?, &mut rng)
            .map_err(BackendError::system(format!("damaging files of node {node}")))?;
        Ok(Probe::trial(node, seen, as_wanted))
    }

    fn wipe(&mut self, node: &NodeId) -> Result<(), BackendError> {
        damage::empty(&self.volumes(node)?)
            .map_err(BackendError::system(format!("wiping the volumes of node {node}")))
    }

    fn instances(&mut self) -> BTreeMap<NodeId, String> {
        // If the engine does not respond, the containers are taken to exist. Other calls report the error.
        let _ = self.refresh_if_stale();
        if self.first_removed().is_some() {
            let _ = self.adopt_replacements();
        }
        let instance = |node: &NodeId| Some((node.clone(), self.known.get(node)?.id.clone()));
        self.nodes.iter().filter_map(instance).collect()
    }

    fn forgot_links(&mut self) -> bool {
        // Only a running container can have lost its rules.
        let came_back = |docker: &DockerBackend| {
            let mut laid_for = docker.laid_for.iter();
            laid_for.any(|(node, pid)| docker.pid(node).is_some() && docker.pid(node) != *pid)
        };
        if self.last_check.elapsed() < CHECK_INTERVAL && !came_back(self) {
            return false;
        }
        self.last_check = Instant::now();
        if let Err(error) = self.refresh() {
            tracing::warn!(%error, "could not check for restarted containers");
            return false;
        }
        came_back(self)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// The actual and the last known pids of two containers.
    struct World {
        run: [Option<i32>; 2],
        known: [Option<i32>; 2],
        /// The pids that the first container takes on while rules are being installed.
        to_come: Vec<Option<i32>>,
        laid: Cell<usize>,
    }

    fn two_containers() -> World {
        World {
            run: [Some(1), Some(2)],
            known: [Some(1), Some(2)],
            to_come: Vec::new(),
            laid: Cell::new(0),
        }
    }

    fn laid(world: &mut World) -> Result<[Option<i32>; 2], String> {
        let lay = |world: &World| {
            world.laid.set(world.laid.get() + 1);
            let gone = |(known, run): (&Option<i32>, &Option<i32>)| known.is_some() && known != run;
            match world.known.iter().zip(&world.run).any(gone) {
                true => Err("no such process".to_owned()),
                false => Ok(()),
            }
        };
        let ask = |world: &mut World| {
            world.known = world.run;
            if let Some(next) = world.to_come.pop() {
                world.run[0] = next;
            }
            Ok(())
        };
        retry_while_moved(world, |world| world.known, lay, ask)
    }

    #[test]
    fn a_container_that_ends_while_rules_are_laid_is_asked_for_again() {
        let mut world = two_containers();
        assert_eq!(laid(&mut world), Ok([Some(1), Some(2)]));
        assert_eq!(world.laid.get(), 1);
        // The first container restarts. It then restarts once more and exits, each time just after its pid was queried.
        world.run[0] = Some(3);
        world.to_come = vec![None, Some(4)];
        assert_eq!(laid(&mut world), Ok([None, Some(2)]));
        assert_eq!(world.laid.get(), 1 + 4);
        assert!(world.to_come.is_empty());
    }

    #[test]
    fn an_address_belongs_to_the_container_that_had_it_last() {
        let [stopped, restarted] = [1, 2].map(NodeId::numbered);
        let [first, second] = [2, 3].map(|host| Ipv4Addr::new(192, 0, 2, host));
        let mut known = Addresses::from([(stopped.clone(), vec![first]), (restarted.clone(), vec![second])]);
        assign(&mut known, &restarted, &[first]);
        assert_eq!(known, [(stopped, vec![]), (restarted, vec![first])].into());
    }

    #[test]
    fn rules_that_cannot_be_laid_where_nothing_has_changed_are_an_error() {
        let mut world = two_containers();
        let lay = |world: &World| {
            world.laid.set(world.laid.get() + 1);
            Err("iptables refused")
        };
        let refused = retry_while_moved(&mut world, |world| world.known, lay, |_| Ok(()));
        assert_eq!((refused, world.laid.get()), (Err("iptables refused"), 1));
    }
}
