//! Starts and stops the cluster that a system file describes.
//!
//! Every kind of cluster looks the same to the runner: members with client addresses, a [`Nemesis`] that injects
//! faults, and a `cluster.json` with a control socket beside it, through which the `nemesis` command finds the
//! cluster.

mod actions;
mod assertion_output;
pub(crate) mod binary;
mod compose;
mod differences;
mod external;
mod janitor;
mod joining;
pub(crate) mod kubernetes;
mod lab;
mod leader;
mod listeners;
mod maelstrom;
mod membership;
mod network;
mod placeholders;
mod preparation;
mod programs;
mod provisioner;
mod proxies;
mod replicas;
mod restartable;
mod roles;
mod saved;
mod shell;
mod spec;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use nemesis::backend::lab::startup_clock;
use nemesis::control::cluster_file::{self, BackendKind, ClusterFile};
use nemesis::fault::node::ClusterNode;
use nemesis::{Nemesis, NodeId, Rejoin, Ticker, control};
use ordeal_model::{Clients, Dependency, DriverKind, RunDir, System, Tls, is_elsewhere};
use parking_lot::Mutex;

pub use actions::act;
pub use assertion_output::assertion_files;
pub use compose::{NODES as DOCKER_NODES, Project};
pub use external::{External, parse_endpoint};
pub use lab::{LabProvisioner, LabSpec};
pub use leader::LeaderProber;
use leader::ProberSlot;
pub use network::{Isolation, LabNetwork, NOT_ON_LOOPBACK, enter, is_link_fault, loopback_reason};
pub(crate) use ordeal_model::Member;
pub use programs::programs_folder;
use provisioner::Provisioned;
pub use provisioner::{Provisioner, StartPlan};
pub use replicas::states_of;
pub use restartable::{Boot, Restartable, other_files};
pub use roles::LivenessProbe;
pub use saved::SavedDisks;
pub use spec::ClusterSpec;

use crate::client::grpc::Grpc;
use crate::client::program::Programs;
use crate::client::{Client, ClientError};

/// How often a node is asked whether it is ready.
const READY_EVERY: Duration = Duration::from_millis(20);
/// How often to check whether a starting node has died. Each query to the Docker engine is slow.
const DEATH_EVERY: Duration = Duration::from_millis(250);
/// How long nodes may take to stop when they are asked to.
const STOPPING: Duration = Duration::from_secs(5);
/// How long shutdown waits for a fault in progress. If the fault is still waiting for a node's response after that,
/// stopping the node ends it.
const LAST_FAULT: Duration = Duration::from_secs(2);
/// How long `[setup]` is sent only to the first node.
const SETUP_TURN: Duration = Duration::from_secs(1);
/// How long `[setup]` may keep failing before its error is shown.
const SETUP_SILENCE: Duration = Duration::from_secs(3);
/// Lines of a node's log that are shown when it fails.
const LOG_LINES: usize = 10;

/// A running cluster. Dropping it shuts it down.
pub struct Cluster {
    /// The nodes in order, except that those that serve clients come first.
    pub members: Vec<Member>,
    /// Injects and heals faults.
    pub nemesis: Arc<Mutex<Nemesis>>,
    keeper: Option<Ticker>,
    control: Option<control::Server>,
    deployment: Box<dyn Provisioned>,
    stops: Vec<Vec<String>>,
    prober_slot: ProberSlot,
    programs: Option<Arc<Programs>>,
    grpc: Option<Grpc>,
    tls: Tls,
    roles: roles::Roles,
    /// The nodes that a wait found not ready, each with whether that wait ran out of time.
    absent: Mutex<BTreeMap<NodeId, bool>>,
    /// Whether all nodes have been ready at least once. If so, their addresses are correct, and later readiness errors
    /// omit the advice about addresses.
    was_ready: AtomicBool,
    operator: actions::Operator,
    /// The proxy in front of each node, if faults of the clients' connections are planned.
    proxies: BTreeMap<NodeId, SocketAddr>,
    pub dependencies: Vec<Dependency>,
    file: PathBuf,
}

/// What a cluster is put together from.
struct Parts {
    deployment: Box<dyn Provisioned>,
    backend: Box<dyn nemesis::Backend>,
    backend_kind: BackendKind,
    members: Vec<Member>,
    /// Commands that ask the nodes to stop.
    stops: Vec<Vec<String>>,
    seed: u64,
    owner: u32,
}

impl Cluster {
    /// Builds the cluster from its parts, writes `cluster.json`, and starts the nemesis' ticker.
    fn assemble(parts: Parts, system: &System, dir: &RunDir) -> Result<Self> {
        let Parts {
            deployment,
            backend,
            backend_kind,
            members,
            stops,
            seed,
            owner,
        } = parts;
        let mut system = system.clone();
        system.tls.is_external = deployment.outlives_run();
        let system = &system;
        let programs = programs::prepare(system, &members, dir, deployment.key_space().as_ref())?;
        let grpc = system
            .rpcs()
            .next()
            .map(|_| Grpc::new(binary::drivers()?, system))
            .transpose()?;
        let mut nemesis = Nemesis::new(backend, &dir.join(cluster_file::JOURNAL_NAME), seed)?;
        let scheme = system.driver.scheme();
        let nodes = members.iter().map(|member| ClusterNode {
            id: member.id.clone(),
            address: member.address.clone(),
            url: format!("{scheme}://{}", member.client),
            host_url: member.host.map(|host| format!("{scheme}://{host}")),
            log: member.log.clone(),
        });
        let file = ClusterFile {
            ordeal: 1,
            backend: backend_kind,
            system: system.name.clone(),
            owner,
            nodes: nodes.collect(),
            requests: system.requests.clone(),
            identity: system.login.identity.clone(),
            trust: system.tls.trust(),
            server_names: system.tls.names.clone(),
        };
        let prober_slot = ProberSlot::default();
        let operator = actions::Operator::of(system, &members, dir.path(), &mut nemesis);
        let membership = membership::Membership {
            operator: operator.clone(),
            system: system.clone(),
            members: members.clone(),
            folder: dir.path().to_owned(),
        };
        nemesis.set_admin(
            prober_slot
                .admin_client(&file, system)?
                .with_member_requests(Box::new(membership)),
        );
        if let Some(rejoin) = &system.node.rejoin {
            let (empty_disk, add_first) = (rejoin.empty_disk, rejoin.add_first);
            nemesis.set_rejoin(Rejoin {
                empty_disk,
                add_first,
            });
        }
        let path = file.write(dir.path())?;
        let nemesis = Arc::new(Mutex::new(nemesis));
        let keeper = Ticker::start(nemesis.clone()).context("cannot start the nemesis' thread")?;
        let control =
            control::Server::start(dir.path(), nemesis.clone()).context("cannot open the control socket")?;
        Ok(Self {
            members,
            nemesis,
            keeper: Some(keeper),
            control: Some(control),
            deployment,
            stops,
            prober_slot,
            programs,
            grpc,
            tls: system.tls.clone(),
            roles: roles::Roles::default(),
            absent: Mutex::default(),
            was_ready: AtomicBool::new(false),
            operator,
            proxies: BTreeMap::new(),
            dependencies: Vec::new(),
            file: path,
        })
    }

    /// Records what the nodes depend on, and tells the nemesis.
    fn with_dependencies(mut self, dependencies: Vec<Dependency>) -> Self {
        for node in dependencies.iter().flat_map(|dependency| &dependency.nodes) {
            let is_member = self.members.iter().any(|member| member.id == *node);
            self.nemesis.lock().add_dependency(node, is_member);
        }
        self.dependencies = dependencies;
        self
    }

    /// Starts a cluster of local processes, in the lab's network or as Maelstrom nodes, depending on the driver.
    /// Returns when the processes are running, which may be before they are ready.
    ///
    /// # Errors
    /// When the machine lacks something or a node does not start.
    pub fn launch(
        seat: nemesis::backend::lab::LabHandle,
        plan: &LabSpec<'_>,
        runtime: &tokio::runtime::Runtime,
    ) -> Result<Self> {
        match plan.start.system.driver {
            DriverKind::StdinJson => Self::start_stdin_json(seat, plan, runtime.handle()),
            _ => Self::in_lab(seat, plan),
        }
    }

    /// Creates a client of this cluster whose operations time out after `patience`.
    ///
    /// # Errors
    /// If this build lacks the driver, or the client cannot be set up.
    pub fn client(&self, system: &System, patience: Duration) -> Result<Client, ClientError> {
        let client = match (&self.programs, self.deployment.network()) {
            (Some(programs), _) => Client::of_programs(programs.clone(), system, patience)?,
            (None, Some(network)) => Client::inside(network, patience)?,
            (None, None) => Client::with_tls(system.driver, system.login.clone(), &self.tls, patience)?
                .with_grpc(self.grpc.as_ref()),
        };
        let client = client.following(self.deployment.moves());
        self.deployment.observe_with(system, &client);
        Ok(client.within(self.deployment.key_space()))
    }

    /// The prefix of all keys that its clients use, if the nodes may hold other data.
    pub fn key_prefix(&self) -> Option<String> {
        self.deployment.key_space().map(|keys| keys.prefix().to_owned())
    }

    /// Whether the nodes keep running after the run.
    pub fn outlives_run(&self) -> bool {
        self.deployment.outlives_run()
    }

    /// The last lines of a node's log, each on a line of its own.
    #[must_use]
    pub fn log_tail(&self, node: &NodeId) -> String {
        let lines = self.deployment.log_tail(node, LOG_LINES);
        lines
            .iter()
            .map(|line| format!("\n    {}", ordeal_model::redact(line)))
            .collect()
    }

    /// Creates a leader prober, which the nemesis also uses from now on; `None` if the system has no leader request.
    pub fn leader_prober(&self, system: &System, client: &Client) -> Option<LeaderProber> {
        let prober = LeaderProber::of(system, client, &self.members)?;
        self.prober_slot.install(prober.clone());
        Some(prober)
    }

    /// Waits until every node is ready.
    ///
    /// # Errors
    /// If a node dies or is not ready in time. The message names the node and shows the end of its log.
    pub async fn wait_ready(&self, system: &System, client: &Client) -> Result<()> {
        self.wait_ready_within(system, client, system.ready_within())
            .await
    }

    /// Like [`Cluster::wait_ready`], with the timeout `within`.
    ///
    /// # Errors
    /// As [`Cluster::wait_ready`].
    pub async fn wait_ready_within(&self, system: &System, client: &Client, within: Duration) -> Result<()> {
        self.start_in_turn(system, client, within).await?;
        self.await_roles(within).await?;
        let deadline = startup_clock() + within;
        for member in self.serving() {
            self.await_member(system, client, member, within, deadline)
                .await?;
            self.absent.lock().remove(&member.id);
        }
        self.absent.lock().clear();
        self.require_private()?;
        // The search for a bypass must see the nodes' connections to themselves before a kill closes them.
        self.bypass();
        self.was_ready.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Waits until `member` is ready. `within` is the total time allowed, and `deadline` is when that time expires
    /// on [`startup_clock`].
    async fn await_member(
        &self,
        system: &System,
        client: &Client,
        member: &Member,
        within: Duration,
        deadline: Instant,
    ) -> Result<()> {
        let probed = self.with_ready_port(system, &member.id);
        let mut last = "nothing is listening there".to_owned();
        let mut looked = None;
        loop {
            let ready = client.is_ready(&probed, member.client).await;
            client.check_rpcs(system, member.client).await?;
            match ready {
                Ok(()) => return Ok(()),
                Err(Some(said)) => last = said,
                Err(None) => {}
            }
            let is_due = looked.is_none_or(|looked: Instant| looked.elapsed() >= DEATH_EVERY);
            if is_due {
                looked = Some(Instant::now());
                self.require_private()?;
                self.require_internal_alive().await?;
            }
            if is_due && self.has_exited(&member.id).await? {
                bail!(self.not_ready(system, member, "exited before it was ready", &last));
            }
            let is_late = startup_clock() > deadline;
            if let Some(why) = self.programs.as_ref().and_then(|it| it.unusable(is_late)) {
                bail!(why);
            }
            if is_late {
                self.absent.lock().insert(member.id.clone(), true);
                bail!(self.not_ready(system, member, &format!("was not ready within {within:?}"), &last));
            }
            tokio::time::sleep(READY_EVERY).await;
        }
    }

    /// The nodes that never came back after a fault: they were not ready in time, or exited and are still dead.
    pub fn absent(&self) -> Vec<NodeId> {
        let mut absent = self.absent.lock().clone();
        absent.retain(|node, was_late| *was_late || self.deployment.is_dead(node).unwrap_or(false));
        absent.into_keys().collect()
    }

    /// `system`, with `[ready] port` replaced by the port at which the runner reaches it on `node`.
    pub fn with_ready_port<'a>(&self, system: &'a System, node: &NodeId) -> Cow<'a, System> {
        let mut system = Cow::Borrowed(system);
        let port = system.ready.as_ref().and_then(|ready| ready.port);
        let mapped = port.map(|port| self.deployment.mapped_port(node, port));
        if mapped != port
            && let Some(ready) = &mut system.to_mut().ready
        {
            ready.port = mapped;
        }
        system
    }

    /// The message for a node that did not come up: what happened, where it was tried, and its log.
    fn not_ready(&self, system: &System, member: &Member, what: &str, last_error: &str) -> String {
        let mut message = format!("node {} {what}", member.id);
        let port = system.ready.as_ref().and_then(|ready| ready.port);
        if system.driver != DriverKind::StdinJson {
            message += &format!(" at {}", self.deployment.describe_port(member, port));
        }
        message += &format!(": {last_error}");
        let tried = SocketAddr::new(member.client.ip(), port.unwrap_or(member.client.port()));
        if !self.was_ready.load(Ordering::Relaxed) {
            message.extend(
                self.listening_advice(&member.id, tried)
                    .map(|advice| format!(". {advice}")),
            );
        }
        if let Some(log) = &member.log {
            message += &match self.log_tail(&member.id).as_str() {
                "" => format!("; its log, {}, is empty", log.display()),
                tail => format!("; its log, {}, ends with:{tail}", log.display()),
            };
        }
        message
    }

    /// Sends `[setup]` until it succeeds or the time to be ready is over: to the first node, and then to each in turn.
    ///
    /// # Errors
    /// The last error of each node.
    pub async fn set_up(&self, system: &System, client: &Client) -> Result<()> {
        self.operator.connect(client);
        self.send_setup(system, client).await?;
        let nodes = self.serving().iter().map(|member| member.client);
        client.find_first_revision(system, nodes.collect()).await;
        Ok(())
    }

    async fn send_setup(&self, system: &System, client: &Client) -> Result<()> {
        let mut members = self.serving().iter().cycle();
        let (Some(setup), Some(mut asked)) = (&system.setup, members.next()) else {
            return Ok(());
        };
        let within = system.ready_within();
        // A setup with several steps may be left half done on a node, so the first node gets longer to finish it.
        let first_turn = match system.clients {
            Clients::First => within,
            Clients::All if setup.steps.len() > 1 => within / 2,
            Clients::All => SETUP_TURN,
        };
        let (started, mut errors, mut is_announced) = (Instant::now(), BTreeMap::new(), false);
        while let Err(error) = client
            .set_up(system, setup, asked.client, self.members.len())
            .await
        {
            let waited = started.elapsed();
            if waited > SETUP_SILENCE && !std::mem::replace(&mut is_announced, true) {
                nemesis::say!(
                    "  waiting up to {within:?} for [setup]; node {}: {error}",
                    asked.id
                );
            }
            let moves_on = is_elsewhere(&error) || waited > first_turn;
            errors.insert(&asked.id, error);
            if waited > within {
                let errors = errors
                    .iter()
                    .map(|(node, error)| format!("from node {node}: {error}"));
                let errors = errors.collect::<Vec<_>>().join("; ");
                bail!("[setup] did not succeed within {within:?}; the last error, {errors}");
            }
            if moves_on {
                asked = members.next().unwrap_or(asked);
            }
            tokio::time::sleep(READY_EVERY).await;
        }
        Ok(())
    }

    /// Shuts the cluster down, leaving no process, namespace or file outside the run's folder.
    pub fn stop(mut self) {
        self.end();
    }

    /// The folder of the run whose cluster this is.
    #[must_use]
    pub fn folder(&self) -> &Path {
        self.file.parent().unwrap_or(Path::new("."))
    }

    fn end(&mut self) {
        self.keeper.iter_mut().for_each(Ticker::retire);
        // Wait for a fault in progress, which holds the nemesis' lock.
        drop(self.nemesis.try_lock_for(LAST_FAULT));
        drop(self.control.take());
        let healed = !self.outlives_run() || self.undo_faults();
        if self.outlives_run() {
            self.programs.iter().for_each(Programs::tear_down);
        }
        self.programs.iter().for_each(|programs| programs.stop());
        ask_to_stop(&self.stops);
        self.deployment.stop(healed);
        drop(self.keeper.take());
        // If faults remain, keep the file: a later heal needs it to find the cluster.
        if healed {
            let _ = std::fs::remove_file(&self.file);
        }
    }

    /// Undoes the faults that are still active. Returns whether none is left.
    fn undo_faults(&self) -> bool {
        let mut nemesis = self.nemesis.lock();
        if !nemesis.in_force().is_empty()
            && let Err(error) = nemesis.heal()
        {
            nemesis::complain!("a fault is still active: {error}");
        }
        nemesis.in_force().is_empty()
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if self.keeper.is_some() {
            self.end();
        }
    }
}

/// Runs the nodes' stop commands concurrently, with a timeout, and logs a warning for each that fails. Nodes that
/// are still running are killed later.
fn ask_to_stop(stops: &[Vec<String>]) {
    let start = |words: &Vec<String>| {
        Command::new(&words[0])
            .args(&words[1..])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
    };
    let asked: Vec<_> = stops.iter().map(start).collect();
    let deadline = Instant::now() + STOPPING;
    for (words, child) in stops.iter().zip(asked) {
        let how = match child.and_then(|child| ended(child, deadline)) {
            Ok(Some(status)) if status.success() => continue,
            Ok(Some(status)) => status.to_string(),
            Ok(None) => format!("did not finish within {STOPPING:?}"),
            Err(error) => error.to_string(),
        };
        tracing::warn!("[node] stop: `{}`: {how}; killing the node", words.join(" "));
    }
}

/// Waits for a command until `deadline`. Returns its exit status, or `None` if it had to be killed.
fn ended(mut child: Child, deadline: Instant) -> std::io::Result<Option<ExitStatus>> {
    while Instant::now() < deadline && child.try_wait()?.is_none() {
        std::thread::sleep(READY_EVERY);
    }
    let status = child.try_wait()?;
    if status.is_none() {
        child.kill()?;
        child.wait()?;
    }
    Ok(status)
}
