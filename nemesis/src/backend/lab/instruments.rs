//! Ways to observe and intercept what a running lab's nodes do.

use std::io;
use std::net::SocketAddr;
use std::process::{Command, Output};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use super::disk::Disk;
use super::{CallKind, Lab, Network, OnPacket, Replies};
use crate::backend::latch::Decoder;
use crate::disk::OnFileEvent;
use crate::fault::node::NodeId;

impl Lab {
    /// The addresses on which a node accepts TCP connections.
    pub fn listening(&self, node: &NodeId) -> io::Result<Vec<SocketAddr>> {
        let machine = self.machine(node).map_err(io::Error::other)?;
        if let Ok(namespace) = machine.namespace() {
            return namespace.inside(|| Ok(super::sockets::listening(|_| true)));
        }
        let mut own = super::sockets::of_node(machine).inodes;
        if let Network::Loopback(loopback) = &self.inner.network {
            own.extend(loopback.listeners(node));
        }
        Ok(super::sockets::listening(|inode| own.contains(&inode)))
    }

    /// The filter of the lab's switch that loses or withholds replies between nodes; `None` on another network.
    pub fn replies(&self) -> Option<Arc<Replies>> {
        match &self.inner.network {
            Network::Switch { switch, .. } => Some(Arc::clone(&switch.replies)),
            _ => None,
        }
    }

    /// Shows the packets between nodes to `observer` from now on. Returns false without the switch, or for a second observer.
    pub fn tap(&self, observer: OnPacket) -> bool {
        match &self.inner.network {
            Network::Switch { switch, prober } => {
                switch.tap.attach(observer, prober.lock().addresses.clone())
            }
            _ => false,
        }
    }

    /// Lets the patterns of holds also match the text that `decoder` makes of a message. A second decoder is ignored.
    pub fn decode_messages(&self, decoder: Box<dyn Decoder>) {
        let latches = match &self.inner.network {
            Network::Switch { switch, .. } => &*switch.latches,
            Network::Loopback(loopback) => &loopback.links().latches,
            Network::Bridge(_) => return,
        };
        latches.decoder.get_or_init(|| decoder.into());
    }

    /// Delays TCP packets between nodes by about this many microseconds, unless a fault delays them. Requires the switch.
    pub fn set_link_latency(&self, micros: u64) {
        if let Network::Switch { switch, .. } = &self.inner.network {
            switch.board().latency_us.store(micros, Ordering::Relaxed);
        }
    }

    /// Sets whether the TCP packets that a cut stops arrive when it ends. Requires the switch.
    pub fn hold_cut_packets(&self, holds: bool) {
        if let Network::Switch { switch, .. } = &self.inner.network {
            switch.board().holds_cut_packets.store(holds, Ordering::Relaxed);
        }
    }

    /// Runs `hook` before each call takes effect on a disk, except for the write-back of memory maps. That disk serves
    /// nothing meanwhile.
    pub fn before_each_call(&self, hook: Arc<dyn Fn(CallKind) + Send + Sync>) {
        self.each_disk(|disk| disk.before_each_call(Arc::clone(&hook)));
    }

    /// Makes the changes in all memory maps appear as unsynced writes. It waits for the disks.
    pub fn observe_maps(&self) {
        self.each_disk(Disk::observe_maps);
    }

    /// Calls `observer` for each change to a node's files from now on. Returns `None` if the node has no simulated disk.
    pub fn watch_files(&self, node: &NodeId, observer: OnFileEvent) -> Option<()> {
        self.machine(node)
            .ok()?
            .with_disk(|disk| disk.watch_files(observer))
    }

    /// Makes the simulated disks keep their latest calls.
    pub fn log_disk_calls(&self) {
        self.each_disk(Disk::log_calls);
    }

    /// The last `count` of those calls of one node, if it has a simulated disk.
    pub fn last_disk_calls(&self, node: &NodeId, count: usize) -> Option<Vec<String>> {
        let calls = self
            .machine(node)
            .ok()?
            .with_disk(|disk| disk.logged_calls(count))?;
        Some(calls.into_iter().map(|(_, call)| call).collect())
    }

    /// Those calls in words, for each node that has a simulated disk.
    pub fn logged_disk_calls(&self) -> Vec<(NodeId, Vec<(Instant, String)>)> {
        let calls = |node: &NodeId| {
            Some((
                node.clone(),
                self.machine(node)
                    .ok()?
                    .with_disk(|disk| disk.logged_calls(usize::MAX))?,
            ))
        };
        self.nodes().iter().filter_map(calls).collect()
    }

    /// Runs a command in a node's network and folder. It gets the node's `ADDRESS`, and its `PID` unless it is down.
    pub fn run_in_node(&self, node: &NodeId, command: &mut Command) -> io::Result<Output> {
        let machine = self.machine(node).map_err(io::Error::other)?;
        command.current_dir(&machine.spec.dir);
        command.envs(self.address(node).map(|address| ("ADDRESS", address.to_string())));
        command.envs(machine.pid().map(|pid| ("PID", pid.to_string())));
        machine.namespace()?.inside(|| command.output())
    }

    fn each_disk(&self, work: impl Fn(&Disk)) {
        for machine in self.nodes().iter().flat_map(|node| self.machine(node)) {
            machine.with_disk(&work);
        }
    }
}
