//! The lab: a rootless cluster of local processes, each in its own network namespace.
//!
//! Every node gets a network namespace with one device. Its packets pass through a user-space switch in the
//! runner, which injects link faults. On request, or without a TUN driver, the lab uses a kernel bridge and
//! iptables instead: see [`Net`]. The node at index `i` (from 0) has the address 10.99.0.(i+1). The runner is
//! at 10.99.0.254 and can always reach every node: faults affect only the links between nodes, never those
//! between a node and a client.
//!
//! ```no_run
//! use nemesis::backend::lab::{self, Lab, LabOptions, NodeSpec};
//!
//! fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let handle = lab::enter()?; // before any thread; the caller stays outside
//!     let args = ["-m", "http.server", "8000"].map(Into::into).to_vec();
//!     let program = lab::Launch::new("/usr/bin/python3".into(), args, Vec::new());
//!     let mut node = NodeSpec::new("n1".parse()?, "store/n1".into(), program);
//!     node.forward.push(lab::Forwarding { port: 8000, host_port: 0 });
//!     let lab = Lab::start(handle, &LabOptions::default(), vec![node])?;
//!     println!("curl http://{}", lab.forwarded(&"n1".parse()?, 8000).expect("just asked for"));
//!     lab.stop();
//!     Ok(())
//! }
//! ```

mod backend;
mod bridge;
mod clock;
mod disk;
mod enter;
mod error_hook;
mod exchanges;
mod forward;
mod held_flows;
mod instruments;
mod localhost;
mod loopback;
mod machine;
mod net;
mod netlink;
mod recording;
pub(crate) mod replies;
mod sockets;
mod spec;
mod switch;
mod tap;
mod tcp;
mod tracer;
mod user;

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::backend::linux::prober::Prober;
use crate::backend::{BackendError, Unsupported, doctor};
use crate::fault::node::{NodeId, NodeState};
use crate::os::namespace::{Namespace, probe_socket};

pub use crate::backend::linux::vdso::can_shift_clocks;
pub use backend::LabBackend;
pub use clock::can_change_clock_of;
pub use disk::CallKind;
pub use disk::caller::calling_thread;
pub use enter::plain::enter_without_namespaces;
pub use enter::{EnterError, LabHandle, enter};
pub use error_hook::{ErrorHook, PendingCall};
pub use exchanges::{ExchangeTrap, OnExchange};
pub use loopback::{Addresses, Reservation, Routing, start_on_loopback, works_on_loopback};
pub use replies::Replies;
pub use spec::{Commands, DiskSpec, Forwarding, Launch, NodeSpec};
pub use tap::{Fate, OnPacket, TappedPacket};
pub use tcp::split_tcp;
pub use tracer::delay::startup_clock;

/// The maximum number of nodes in the lab's network.
pub const MAX_NODES: usize = 250;
/// The runner's own address.
pub const RUNNER: Ipv4Addr = Ipv4Addr::new(10, 99, 0, 254);

/// The address of the node at this index, counted from 0.
///
/// # Panics
/// If `place` is not less than [`MAX_NODES`].
pub fn address_of(place: usize) -> Ipv4Addr {
    assert!(place < MAX_NODES, "the lab has room for {MAX_NODES} nodes");
    Ipv4Addr::new(10, 99, 0, place as u8 + 1)
}

/// The kind of network between the nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Net {
    /// The switch, or iptables if there is no TUN driver.
    #[default]
    Auto,
    /// Our own user-space switch, which is exact and supports every link fault.
    Switch,
    /// A kernel bridge with iptables and tc in each node's namespace, as with containers and real hosts.
    Iptables,
}

impl std::fmt::Display for Net {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(match self {
            Net::Auto => "auto",
            Net::Switch => "switch",
            Net::Iptables => "iptables",
        })
    }
}

impl std::str::FromStr for Net {
    type Err = String;

    fn from_str(text: &str) -> Result<Net, String> {
        match text {
            "auto" => Ok(Net::Auto),
            "switch" => Ok(Net::Switch),
            "iptables" => Ok(Net::Iptables),
            other => Err(format!(
                "{other:?} is not a lab network: use switch, iptables or auto"
            )),
        }
    }
}

/// Options for starting a lab.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LabOptions {
    /// The seed that decides which packets are lost, delayed, duplicated or corrupted.
    pub seed: u64,
    /// The kind of network between the nodes.
    pub net: Net,
    /// The device file of the TUN driver.
    pub tun: PathBuf,
    /// Mount a simulated disk on each node's data directory, for power failures and other disk faults. When
    /// the lab stops, the disk's contents are copied to the directory.
    pub simulated_disks: bool,
    /// Prepare the nodes for clock faults.
    pub fake_clocks: bool,
}

impl Default for LabOptions {
    fn default() -> LabOptions {
        LabOptions {
            seed: 0,
            net: Net::Auto,
            tun: "/dev/net/tun".into(),
            simulated_disks: false,
            fake_clocks: false,
        }
    }
}

/// Why a lab could not be started.
#[derive(Debug, thiserror::Error)]
pub enum LabError {
    /// There are no nodes, too many, or two with the same name.
    #[error("{0}")]
    Nodes(String),
    /// This machine lacks a prerequisite.
    #[error("cannot start the lab: {0}")]
    Unsupported(#[from] Unsupported),
    /// A port of the host could not be opened.
    #[error(
        "cannot listen on port {port} of 127.0.0.1 for node {node}: {source}; choose another port, or 0 for any free one"
    )]
    Port {
        /// The node that the port forwards to.
        node: NodeId,
        /// The host port.
        port: u16,
        /// The underlying error.
        source: std::io::Error,
    },
    /// Namespaces, devices or threads could not be created.
    #[error("{what}: {source}")]
    System {
        /// The operation that failed.
        what: String,
        /// The underlying error.
        source: std::io::Error,
    },
    /// A node could not be started.
    #[error(transparent)]
    Start(#[from] BackendError),
}

/// Statistics of the lab's switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Switched {
    /// The number of packets forwarded between all ports.
    pub packets: u64,
    /// The total CPU time of the switch's thread.
    pub busy: Duration,
}

/// A running lab. Clones refer to the same lab. It shuts down on [`Lab::stop`], or when the last clone is
/// dropped.
#[derive(Clone, Debug)]
pub struct Lab {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    nodes: Vec<NodeId>,
    machines: Vec<Arc<machine::Machine>>,
    forwards: Mutex<BTreeMap<(NodeId, u16), forward::Forward>>,
    network: Network,
    spawner: machine::Spawner,
    _handle: LabHandle,
}

/// The lab's network, with the prober that verifies its link faults.
#[derive(Debug)]
enum Network {
    Switch {
        switch: switch::Switch,
        prober: Mutex<Prober>,
    },
    Bridge(Box<bridge::Bridge>),
    Loopback(Box<loopback::Loopback>),
}

impl Lab {
    /// Creates the network and starts the nodes. Returns once their processes are running, which may be
    /// before they are ready: see [`Lab::wait_until`]. Each node is initialised and started before the next one.
    ///
    /// # Errors
    /// A [`LabError`]; nothing is then left running.
    pub fn start(handle: LabHandle, options: &LabOptions, specs: Vec<NodeSpec>) -> Result<Lab, LabError> {
        let nodes: Vec<NodeId> = specs.iter().map(|spec| spec.id.clone()).collect();
        check_nodes(&nodes)?;
        let net = choose_net(options)?;
        let localhost = prepare_localhost(&specs, net)?;
        let mut ports = Vec::new();
        let mut sockets = Vec::new();
        let mut machines = Vec::new();
        let is_localhost = localhost.is_some();
        if net == Net::Iptables {
            bridge::create(RUNNER).map_err(|errno| no_bridge(errno.into()))?;
        }
        for (place, spec) in specs.into_iter().enumerate() {
            let address = address_of(place);
            let (namespace, device) = Namespace::new(|| {
                net::loopback_up()?;
                if net == Net::Iptables {
                    return Ok(None);
                }
                // The driver creates the device in the namespace in which it was opened.
                let device = open_tun(&options.tun)?;
                net::tun(&device, address)?;
                localhost.iter().try_for_each(|it| it.configure(place))?;
                Ok(Some(device))
            })
            .map_err(system(format!("creating the network of node {}", spec.id)))?;
            match device {
                Some(device) => ports.push(switch::Port {
                    device,
                    last_byte: address.octets()[3],
                }),
                None => bridge::cable(&namespace, place, address).map_err(no_bridge)?,
            }
            let socket = namespace
                .inside(|| probe_socket(address))
                .map_err(system(format!("opening a probe socket on node {}", spec.id)))?;
            sockets.push(socket);
            let disk = if options.simulated_disks {
                Some(mount_disk(
                    &spec.data,
                    &spec.disk,
                    disk::seed_of(options.seed, place),
                )?)
            } else {
                None
            };
            let clock = options.fake_clocks.then(|| clock::Clock::new(&spec.dir));
            let what = format!("setting up the clock of node {}", spec.id);
            let clock = clock.transpose().map_err(system(what))?;
            machines.push(machine::Machine::new(spec, Some(namespace), disk, clock));
        }
        let network = if net == Net::Iptables {
            let bridge =
                bridge::Bridge::new(&nodes, sockets).map_err(system("opening probe sockets".into()))?;
            Network::Bridge(Box::new(bridge))
        } else {
            let device = open_tun(&options.tun)
                .and_then(|device| net::tun(&device, RUNNER).map(|()| device).map_err(Into::into))
                .map_err(system("creating the runner's network".into()))?;
            (localhost.iter().try_for_each(|it| it.configure(machines.len())))
                .map_err(system("routing the runner's loopback ports".into()))?;
            ports.push(switch::Port {
                device,
                last_byte: RUNNER.octets()[3],
            });
            let switch = switch::Switch::start(machines.len(), ports, localhost, options.seed)
                .map_err(system("starting the switch".into()))?;
            let sockets = sockets.into_iter().map(Some).collect();
            let prober = Prober::new(sockets).map_err(system("opening probe sockets".into()))?;
            Network::Switch {
                switch,
                prober: Mutex::new(prober),
            }
        };
        Lab::launch(handle, machines, network, |place| match is_localhost {
            true => Ipv4Addr::LOCALHOST,
            false => address_of(place),
        })
    }

    /// Opens the forwarded ports, and starts the nodes. `address` gives the address at which the runner reaches a node.
    fn launch(
        handle: LabHandle,
        machines: Vec<Arc<machine::Machine>>,
        network: Network,
        address: impl Fn(usize) -> Ipv4Addr,
    ) -> Result<Lab, LabError> {
        let nodes = Vec::from_iter(machines.iter().map(|machine| machine.spec.id.clone()));
        let spawner = machine::Spawner::start(|| ())
            .map_err(system("starting the thread that launches nodes".into()))?;
        let (mut forwards, mut pairs) = (BTreeMap::new(), Vec::new());
        for (place, node) in nodes.iter().enumerate() {
            for forwarding in &machines[place].spec.forward {
                let forward = open_forward(&handle, node, address(place), *forwarding)?;
                pairs.push(format!(
                    "{}:{}={}",
                    address(place),
                    forwarding.port,
                    forward.host()
                ));
                forwards.insert((node.clone(), forwarding.port), forward);
            }
        }
        for machine in &machines {
            machine.forwarded_ports.get_or_init(|| pairs.join(","));
        }
        let lab = Lab {
            inner: Arc::new(Inner {
                nodes,
                machines,
                forwards: Mutex::new(forwards),
                network,
                spawner,
                _handle: handle,
            }),
        };
        for machine in lab
            .inner
            .machines
            .iter()
            .filter(|machine| !machine.spec.is_deferred)
        {
            machine.start(&lab.inner.spawner)?;
        }
        Ok(lab)
    }

    /// The nodes, in order.
    pub fn nodes(&self) -> &[NodeId] {
        &self.inner.nodes
    }

    /// Address of a node, as the other nodes and the runner reach it.
    pub fn address(&self, node: &NodeId) -> Option<Ipv4Addr> {
        self.inner
            .nodes
            .iter()
            .position(|other| other == node)
            .map(address_of)
    }

    /// The address on the host's loopback that forwards to this port of the node.
    pub fn forwarded(&self, node: &NodeId, port: u16) -> Option<SocketAddr> {
        self.inner
            .forwards
            .lock()
            .get(&(node.clone(), port))
            .map(forward::Forward::host)
    }

    /// The node's current state.
    ///
    /// # Errors
    /// If there is no such node.
    pub fn state(&self, node: &NodeId) -> Result<NodeState, BackendError> {
        self.machine(node)?.state()
    }

    /// The node's log file.
    pub fn log(&self, node: &NodeId) -> Option<&Path> {
        self.machine(node).ok().map(|machine| machine.spec.log.as_path())
    }

    /// The last lines of the node's log.
    pub fn log_tail(&self, node: &NodeId, lines: usize) -> Vec<String> {
        self.log(node)
            .map(|log| machine::tail(log, lines))
            .unwrap_or_default()
    }

    /// Polls until `ready` returns true.
    ///
    /// # Errors
    /// If the node dies first, or `timeout` expires. The error includes the last lines of its log.
    pub fn wait_until(
        &self,
        node: &NodeId,
        ready: impl FnMut() -> bool,
        timeout: Duration,
    ) -> Result<(), BackendError> {
        self.machine(node)?.wait_until(ready, timeout)
    }

    /// Whether the nodes' data is on simulated disks.
    pub fn has_disks(&self) -> bool {
        self.inner
            .machines
            .iter()
            .all(|machine| machine.with_disk(|_| ()).is_some())
    }

    /// Checks that clock faults can be injected.
    ///
    /// # Errors
    /// If they were not enabled for this lab, or cannot affect a node's program.
    pub fn can_fake_clocks(&self) -> Result<(), Unsupported> {
        for machine in &self.inner.machines {
            if machine.clock().is_none() {
                return Err(Unsupported::new(
                    "this lab was started without support for clock faults",
                    "start one with them: nemesis lab --clocks, or workloads run --nemesis clock",
                ));
            }
            (machine.commands().versions.iter().flatten())
                .try_for_each(|launch| can_change_clock_of(&launch.program))?;
        }
        Ok(())
    }

    /// The network in use. Never [`Net::Auto`].
    pub fn net(&self) -> Net {
        match &self.inner.network {
            Network::Switch { .. } => Net::Switch,
            Network::Bridge(_) => Net::Iptables,
            // The public API cannot start such a lab.
            Network::Loopback(_) => Net::Auto,
        }
    }

    /// The switch's statistics; `None` if the lab uses the kernel bridge.
    pub fn switched(&self) -> Option<Switched> {
        match &self.inner.network {
            Network::Switch { switch, .. } => Some(Switched {
                packets: switch.board().passed(),
                busy: switch.busy(),
            }),
            _ => None,
        }
    }

    /// A backend for a [`Nemesis`](crate::Nemesis).
    pub fn backend(&self) -> LabBackend {
        LabBackend::new(self.clone())
    }

    /// Kills all nodes and closes their forwarded ports. Idempotent.
    pub fn stop(&self) {
        self.inner.stop();
    }

    fn machine(&self, node: &NodeId) -> Result<&Arc<machine::Machine>, BackendError> {
        let found = self
            .inner
            .machines
            .iter()
            .find(|machine| machine.spec.id == *node);
        found.ok_or_else(|| BackendError::UnknownNode(node.clone()))
    }
}

impl Inner {
    fn stop(&self) {
        self.forwards.lock().clear();
        // Kill concurrently, because each kill waits for its process to exit.
        std::thread::scope(|scope| {
            for machine in &self.machines {
                scope.spawn(|| {
                    if let Err(error) = machine.kill() {
                        tracing::warn!(%error, "could not kill a node while stopping the lab");
                    }
                });
            }
        });
        self.spawner.stop();
        self.machines.iter().for_each(|machine| machine.unmount());
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.stop();
    }
}

fn check_nodes(nodes: &[NodeId]) -> Result<(), LabError> {
    if nodes.is_empty() || nodes.len() > MAX_NODES {
        return Err(LabError::Nodes(format!(
            "a lab has 1 to {MAX_NODES} nodes, not {}",
            nodes.len()
        )));
    }
    match (1..nodes.len()).find(|k| nodes[..*k].contains(&nodes[*k])) {
        Some(k) => Err(LabError::Nodes(format!("node {} is named twice", nodes[k]))),
        None => Ok(()),
    }
}

/// If any node declares localhost ports, assigns the loopback ports and makes `localhost` resolve only to IPv4.
fn prepare_localhost(specs: &[NodeSpec], net: Net) -> Result<Option<localhost::Localhost>, LabError> {
    let ports = Vec::from_iter(specs.iter().map(|spec| &spec.localhost_ports[..]));
    let Some(localhost) = localhost::Localhost::new(&ports) else {
        return Ok(None);
    };
    if net != Net::Switch {
        let fix = "use --net switch, which needs access to /dev/net/tun; or make the nodes listen on their own addresses";
        return Err(Unsupported::new(
            "nodes on localhost do not work on the lab's iptables network",
            fix,
        )
        .into());
    }
    localhost::resolve_to_ipv4(&specs[0].dir)
        .map_err(system("resolving localhost to 127.0.0.1 in the lab".into()))?;
    Ok(Some(localhost))
}

fn open_tun(path: &Path) -> std::io::Result<File> {
    OpenOptions::new()
        .read(true)
        .write(true)
        .custom_flags(nix::libc::O_NONBLOCK)
        .open(path)
}

/// Resolves the requested network to one that works on this machine.
fn choose_net(options: &LabOptions) -> Result<Net, LabError> {
    let why_no_switch = match (options.net, open_tun(&options.tun)) {
        (Net::Iptables, _) => return can_iptables().map(|()| Net::Iptables).map_err(Into::into),
        (_, Ok(_)) => return Ok(Net::Switch),
        (_, Err(error)) => doctor::why_no_tun(&options.tun, &error),
    };
    if options.net == Net::Auto && can_iptables().is_ok() {
        tracing::warn!("{why_no_switch}; using a kernel bridge with iptables instead");
        return Ok(Net::Iptables);
    }
    Err(why_no_switch.into())
}

fn can_iptables() -> Result<(), Unsupported> {
    crate::backend::linux::netfilter::Means::default().can(crate::fault::Ability::Partition)
}

fn no_bridge(source: std::io::Error) -> LabError {
    match source.raw_os_error().map(nix::errno::Errno::from_raw) {
        Some(nix::errno::Errno::EOPNOTSUPP | nix::errno::Errno::ENOPKG | nix::errno::Errno::ENOTTY) => {
            Unsupported::new(
                format!("this kernel has no bridge or no veth devices ({source})"),
                "run: sudo modprobe bridge veth; or use the switch (--net switch)",
            )
            .into()
        }
        _ => system("creating the lab's bridge".into())(source),
    }
}

fn mount_disk(path: &Path, spec: &DiskSpec, seed: u64) -> Result<disk::Disk, LabError> {
    disk::Disk::mount(path, spec, seed).map_err(|error| {
        match OpenOptions::new().read(true).open(disk::DEVICE) {
            Err(device) => doctor::why_no_fuse(Path::new(disk::DEVICE), &device).into(),
            Ok(_) => system(format!("mounting a simulated disk at {}", path.display()))(error),
        }
    })
}

fn open_forward(
    handle: &LabHandle,
    node: &NodeId,
    address: Ipv4Addr,
    wanted: Forwarding,
) -> Result<forward::Forward, LabError> {
    let refused = |source| LabError::Port {
        node: node.clone(),
        port: wanted.host_port,
        source,
    };
    let (listener, host) = handle.listen_on_host(wanted.host_port).map_err(refused)?;
    forward::Forward::start(listener, host, SocketAddr::from((address, wanted.port)))
        .map_err(system(format!("forwarding to node {node}")))
}

fn system(what: String) -> impl FnOnce(std::io::Error) -> LabError {
    move |source| LabError::System { what, source }
}

/// Why this machine cannot run the lab in namespaces, if it cannot. Without TUN, the lab needs iptables, which does not
/// serve a cluster that `needs_switch`.
pub fn why_unavailable(needs_switch: bool) -> Option<Unsupported> {
    static NO_NAMESPACES: OnceLock<Option<Unsupported>> = OnceLock::new();
    let no_network = || {
        let tun = LabOptions::default().tun;
        let error = open_tun(&tun).err()?;
        (needs_switch || !doctor::has_iptables()).then(|| doctor::why_no_tun(&tun, &error))
    };
    let no_namespaces = NO_NAMESPACES.get_or_init(enter::why_no_namespaces);
    no_namespaces.clone().or_else(no_network)
}

/// Brings up the loopback device of this network namespace.
pub fn loopback_up() -> std::io::Result<()> {
    Ok(net::loopback_up()?)
}
