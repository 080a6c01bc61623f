//! What Ordeal's own crates need from the lab. Not a stable interface.

use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;
use std::process::{Command, Output};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

pub use super::disk::CallKind;
use super::disk::Disk;
pub use super::disk::caller::calling_thread;
pub use super::disk::gate::Catcher;
pub use super::disk::step::CallStep;
pub use super::enter::plain::enter_without_namespaces;
use super::error_hook::ErrorHook;
pub use super::error_hook::PendingCall;
pub use super::exchanges::{ExchangeTrap, OnExchange};
pub use super::loopback::{Addresses, Reservation, Routing, start_on_loopback, works_on_loopback};
pub use super::replies::Replies;
pub use super::tap::{Fate, OnPacket, TappedPacket};
pub use super::tcp::split_tcp;
use super::{Lab, LabHandle, LabOptions, Launch, Network, NodeExtras};
pub use crate::backend::overload::take_overload;
use crate::backend::{DiskTrap, Unsupported, doctor};
use crate::disk::internal::{AtomicWrite, OnFileEvent};
use crate::fault::FilePattern;
use crate::fault::node::NodeId;

/// Why this machine cannot run the lab in namespaces, if it cannot. Without TUN, the lab needs iptables, which does not
/// serve a cluster that `needs_switch`.
pub fn why_unavailable(needs_switch: bool) -> Option<Unsupported> {
    static NO_NAMESPACES: OnceLock<Option<Unsupported>> = OnceLock::new();
    let no_network = || {
        let tun = LabOptions::default().tun;
        let error = super::open_tun(&tun).err()?;
        (needs_switch || !doctor::has_iptables()).then(|| doctor::why_no_tun(&tun, &error))
    };
    let no_namespaces = NO_NAMESPACES.get_or_init(super::enter::why_no_namespaces);
    no_namespaces.clone().or_else(no_network)
}

/// Whether the handle is that of a lab in namespaces.
pub fn has_namespaces(handle: &LabHandle) -> bool {
    handle.has_namespaces
}

/// Sets the size of the blocks that a node's disk writes atomically.
pub fn set_atomic_write(extras: &mut NodeExtras, unit: AtomicWrite) {
    extras.atomic_write = unit;
}

/// Makes a node's power failures leave the matching paths as they are. Other files lose what they otherwise would.
pub fn spare_files(extras: &mut NodeExtras, files: Vec<FilePattern>) {
    extras.spared = files;
}

/// Lets `hook` decide each call of a node that can fail. It returns the error, or the most bytes that may be written.
pub fn fail_calls(
    extras: &mut NodeExtras,
    hook: impl Fn(PendingCall) -> nix::Result<u64> + Send + Sync + 'static,
) {
    extras.errors = Some(ErrorHook(Arc::new(std::panic::AssertUnwindSafe(Box::new(hook)))));
}

/// Gives a node other commands for the time after its data was wiped: those that initialise it, and the processes of
/// each version.
pub fn set_rejoin_commands(extras: &mut NodeExtras, prepare: Vec<Launch>, versions: Vec<Vec<Launch>>) {
    extras.rejoin = Some(super::launch::Commands { prepare, versions });
}

/// Makes a program run as this user, if one is given.
pub fn as_user(launch: Launch, user: Option<String>) -> Launch {
    Launch { user, ..launch }
}

/// Sets the arguments that replace a program's usual ones at a node's first start, and at the first start after its
/// data was wiped.
pub fn with_first_args(launch: Launch, first_args: Option<Vec<OsString>>) -> Launch {
    Launch { first_args, ..launch }
}

/// Lets the other nodes and the runner reach a node on these ports of 127.0.0.1. Two nodes must not share a port.
pub fn set_localhost_ports(extras: &mut NodeExtras, ports: Vec<u16>) {
    extras.localhost_ports = ports;
}

/// Makes a node's data directory the working directory of its commands.
pub fn run_in_data(extras: &mut NodeExtras) {
    extras.runs_in_data = true;
}

/// Makes the lab intercept the node's renames and deletions, so that a hold can block one of them without blocking the
/// other calls in the same folder.
pub fn expect_holds(extras: &mut NodeExtras) {
    extras.expects_holds = true;
}

/// Traces the functions of a node that match `pattern`, so that they can be held.
pub fn trace_functions(extras: &mut NodeExtras, pattern: &str) {
    extras.functions = Some(pattern.to_owned());
}

/// Keeps the node stopped when the lab starts. The caller can start it later through the backend.
pub fn defer_start(extras: &mut NodeExtras) {
    extras.is_deferred = true;
}

/// The arguments of a node's main process at its first start, if they differ from the usual ones.
pub fn first_args(extras: &mut NodeExtras) -> Option<&mut Vec<OsString>> {
    extras.first_args.as_mut()
}

/// Makes a node's first start like a restart: it is not deferred, and has the usual arguments.
pub fn start_as_restarted(extras: &mut NodeExtras) {
    extras.is_deferred = false;
    extras.first_args = None;
    extras
        .processes
        .iter_mut()
        .for_each(|launch| launch.first_args = None);
}

/// The addresses on which a node accepts TCP connections.
pub fn listening(lab: &Lab, node: &NodeId) -> io::Result<Vec<SocketAddr>> {
    let machine = lab.machine(node).map_err(io::Error::other)?;
    if let Ok(namespace) = machine.namespace() {
        return namespace.inside(|| Ok(super::sockets::listening(|_| true)));
    }
    let mut own = super::sockets::of_node(machine).inodes;
    if let Network::Loopback(loopback) = &lab.inner.network {
        own.extend(loopback.listeners(node));
    }
    Ok(super::sockets::listening(|inode| own.contains(&inode)))
}

/// Removes and returns the first of a node's processes, so that it can become the program of the node's `NodeSpec`. A
/// `NodeSpec` has no fields for the process's `user` and `first_args`, so they are copied to `extras`.
pub fn take_main_process(extras: &mut NodeExtras) -> Launch {
    let main = extras.processes.remove(0);
    extras.user.clone_from(&main.user);
    extras.first_args.clone_from(&main.first_args);
    main
}

/// The filter of the lab's switch that loses or withholds replies between nodes; `None` on another network.
pub fn replies(lab: &Lab) -> Option<Arc<Replies>> {
    match &lab.inner.network {
        Network::Switch { switch, .. } => Some(Arc::clone(&switch.replies)),
        _ => None,
    }
}

/// Shows the packets between nodes to `observer` from now on. Returns false without the switch, or for a second observer.
pub fn tap(lab: &Lab, observer: OnPacket) -> bool {
    match &lab.inner.network {
        Network::Switch { switch, prober } => switch.tap.attach(observer, prober.lock().addresses.clone()),
        _ => false,
    }
}

/// Delays TCP packets between nodes by about this many microseconds, unless a fault delays them. Requires the switch.
pub fn set_link_latency(lab: &Lab, micros: u64) {
    if let Network::Switch { switch, .. } = &lab.inner.network {
        switch.board().latency_us.store(micros, Ordering::Relaxed);
    }
}

/// Sets whether the TCP packets that a cut stops arrive when it ends. Requires the switch.
pub fn hold_cut_packets(lab: &Lab, holds: bool) {
    if let Network::Switch { switch, .. } = &lab.inner.network {
        switch.board().holds_cut_packets.store(holds, Ordering::Relaxed);
    }
}

/// Shows a node's fsyncs, renames, truncations and deletions to `catches`. A call for which it returns true waits until
/// the trap is dropped. Returns `None` if the node has no simulated disk.
pub fn trap_calls(lab: &Lab, node: &NodeId, catches: Catcher) -> Option<DiskTrap> {
    lab.machine(node)
        .ok()?
        .with_disk(|disk| disk.catch_calls(catches))
}

/// Runs `hook` before each call takes effect on a disk, except for the write-back of memory maps. That disk serves
/// nothing meanwhile.
pub fn before_each_call(lab: &Lab, hook: Arc<dyn Fn(CallKind) + Send + Sync>) {
    each_disk(lab, |disk| disk.before_each_call(Arc::clone(&hook)));
}

/// Makes the changes in all memory maps appear as unsynced writes. It waits for the disks.
pub fn observe_maps(lab: &Lab) {
    each_disk(lab, Disk::observe_maps);
}

/// Calls `observer` for each change to a node's files from now on. Returns `None` if the node has no simulated disk.
pub fn watch_files(lab: &Lab, node: &NodeId, observer: OnFileEvent) -> Option<()> {
    lab.machine(node)
        .ok()?
        .with_disk(|disk| disk.watch_files(observer))
}

/// Makes the simulated disks keep their latest calls.
pub fn log_disk_calls(lab: &Lab) {
    each_disk(lab, Disk::log_calls);
}

/// Those calls in words, for each node that has a simulated disk.
pub fn logged_disk_calls(lab: &Lab) -> Vec<(NodeId, Vec<(Instant, String)>)> {
    let calls = |node: &NodeId| {
        Some((
            node.clone(),
            lab.machine(node).ok()?.with_disk(Disk::logged_calls)?,
        ))
    };
    lab.nodes().iter().filter_map(calls).collect()
}

/// Runs a command in a node's network and folder. It gets the node's `ADDRESS`, and its `PID` unless it is down.
pub fn run_in_node(lab: &Lab, node: &NodeId, command: &mut Command) -> io::Result<Output> {
    let machine = lab.machine(node).map_err(io::Error::other)?;
    command.current_dir(&machine.spec.dir);
    command.envs(lab.address(node).map(|address| ("ADDRESS", address.to_string())));
    command.envs(machine.pid().map(|pid| ("PID", pid.to_string())));
    machine.namespace()?.inside(|| command.output())
}

/// Brings up the loopback device of this network namespace.
pub fn loopback_up() -> io::Result<()> {
    Ok(super::net::loopback_up()?)
}

fn each_disk(lab: &Lab, work: impl Fn(&Disk)) {
    for machine in lab.nodes().iter().flat_map(|node| lab.machine(node)) {
        machine.with_disk(&work);
    }
}
