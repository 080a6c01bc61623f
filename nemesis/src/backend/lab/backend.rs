//! The lab's implementation of [`Backend`].

use std::sync::Arc;
use std::time::Duration;

use rand::SeedableRng;
use rand::rngs::ChaCha8Rng;

use crate::backend::lab::clock::Clock;
use crate::backend::lab::disk::Disk;
use crate::backend::lab::loopback::{needs_full_lab, works_on_loopback};
use crate::backend::lab::machine::Machine;
use crate::backend::lab::{Lab, Network, tracer};
use crate::backend::latch::Latch;
use crate::backend::linux::damage;
use crate::backend::linux::rules::Rules;
use crate::backend::{Backend, BackendError, DiskTrap, Unsupported};
use crate::fault::function::Function;
use crate::fault::link::{Link, LinkMatrix};
use crate::fault::node::{NodeId, NodeState};
use crate::fault::probe::{LinkProbe, Probe};
use crate::fault::target::Target;
use crate::fault::{Ability, ClockFault, Damage, DiskFault, FilePattern, HoldPoint, LostFile};

/// How long a torn power failure waits for the node to start an fsync that the failure can interrupt.
const BUSY: Duration = Duration::from_millis(100);
/// The probe message for a disk fault on a node that does not use its disk.
const UNUSED: &str =
    "its simulated disk is empty; make sure that the node's command stores its data in {data}";

/// Injects faults into a lab.
#[derive(Debug)]
pub struct LabBackend {
    lab: Lab,
}

impl LabBackend {
    pub(super) fn new(lab: Lab) -> LabBackend {
        LabBackend { lab }
    }

    fn network(&self) -> &Network {
        &self.lab.inner.network
    }

    fn is_on_loopback(&self) -> bool {
        matches!(self.network(), Network::Loopback(_))
    }

    fn damage_data(
        &self,
        node: &NodeId,
        damage: Damage,
        files: Option<&FilePattern>,
        seed: u64,
    ) -> Result<Probe, BackendError> {
        let machine = self.lab.machine(node)?;
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let data = &machine.spec.data;
        let (as_wanted, seen) = match machine.with_disk(|disk| disk.damage(damage, files, &mut rng)) {
            Some(struck) => struck,
            None => damage::files_below(std::slice::from_ref(data))
                .map(|found| damage::select(found, data, files))
                .and_then(|found| damage::damage_among(damage, &found, files, &mut rng))
                .map_err(BackendError::system(format!("damaging files of node {node}")))?,
        };
        Ok(Probe::trial(node, seen, as_wanted))
    }

    fn lay(&self, links: &LinkMatrix) -> Result<(), BackendError> {
        match self.network() {
            Network::Switch { switch, .. } => {
                let n = links.nodes().len();
                let all = (0..n * n).map(|k| *links.at(k / n, k % n)).collect();
                let laid = switch.board().lay(Rules::from_links(n, all));
                laid.map_err(BackendError::system("installing rules on the lab's switch"))
            }
            Network::Bridge(bridge) => bridge
                .lay(&self.lab.inner.machines, links)
                .map_err(BackendError::system("installing iptables rules in the lab")),
            Network::Loopback(loopback) => {
                loopback.lay(links);
                Ok(())
            }
        }
    }
}

impl LabBackend {
    /// An empty disk usually means that a node is misconfigured. The exception is a stateless node in front of a
    /// database, which has no data by design.
    fn is_stateless(&self, machine: &Machine) -> bool {
        let has_data = |other: &Machine| other.with_disk(Disk::is_empty) != Some(true);
        let mut all = self.lab.nodes().iter();
        let is_stored_elsewhere = all.any(|other| self.lab.machine(other).is_ok_and(|it| has_data(it)));
        !machine.names_its_data() && !has_data(machine) && is_stored_elsewhere
    }

    fn change_disk(
        &self,
        node: &NodeId,
        faults: &[DiskFault],
        holds_fsyncs: bool,
    ) -> Result<Option<Probe>, BackendError> {
        let machine = self.lab.machine(node)?;
        let is_faulty = holds_fsyncs || !faults.is_empty();
        // Held fsyncs and full disks are injected into all nodes at once, which may include stateless ones.
        let is_for_all = faults.iter().all(|it| *it == DiskFault::Full);
        let is_irrelevant = is_faulty && is_for_all && self.is_stateless(machine);
        let set_and_try = |disk: &Disk| match disk.set_faults(faults, holds_fsyncs) {
            Ok(Some(flipped)) => (true, flipped),
            // A fault has no effect on an empty disk, so report that. When healing, an empty disk is fine.
            Ok(None) if is_faulty && disk.is_empty() => (false, UNUSED.to_owned()),
            Ok(None) => disk.trial(),
            Err(why) => (false, why),
        };
        let seen = machine.with_disk(set_and_try);
        let (as_wanted, seen) = seen.ok_or_else(|| BackendError::unsupported("lab", Ability::Disk, node))?;
        Ok((!is_irrelevant).then(|| Probe::trial(node, seen, as_wanted)))
    }
}

impl Backend for LabBackend {
    fn name(&self) -> &'static str {
        "lab"
    }

    fn nodes(&self) -> &[NodeId] {
        self.lab.nodes()
    }

    fn can(&self, ability: Ability) -> Result<(), Unsupported> {
        match ability {
            _ if self.is_on_loopback() && !works_on_loopback(ability, None) => Err(needs_full_lab()),
            Ability::Partition | Ability::Links | Ability::Loss | Ability::Bandwidth => {
                match self.network() {
                    Network::Switch { .. } | Network::Loopback(_) => Ok(()),
                    Network::Bridge(bridge) => bridge.means.can(ability),
                }
            }
            Ability::Kill | Ability::Pause | Ability::Damage => Ok(()),
            Ability::PowerFailure | Ability::Disk if self.lab.has_disks() => Ok(()),
            Ability::PowerFailure | Ability::Disk => Err(Unsupported::new(
                "this lab has no simulated disks",
                "start one with them: workloads up --disks, nemesis lab --disks, or workloads run --nemesis power-failure",
            )),
            Ability::Clock => self.lab.can_fake_clocks(),
            // Membership changes go through the system's admin API, not the backend.
            Ability::Membership => Ok(()),
        }
    }

    fn can_degrade(&self, link: &Link) -> Result<(), Unsupported> {
        if self.is_on_loopback() && !works_on_loopback(link.needs(), Some(link)) {
            return Err(needs_full_lab());
        }
        if link.stall.is_some() && matches!(self.network(), Network::Bridge(_)) {
            return Err(crate::backend::stall::needs_switch());
        }
        self.can(link.needs())
    }

    fn bypass(&self) -> Option<Probe> {
        match self.network() {
            Network::Loopback(loopback) => loopback.bypass(),
            _ => None,
        }
    }

    fn set_links(&mut self, links: &LinkMatrix) -> Result<(), BackendError> {
        self.lay(links)
    }

    fn probe_links(
        &mut self,
        wanted: &LinkMatrix,
        links: &[(NodeId, NodeId)],
    ) -> Result<Vec<LinkProbe>, BackendError> {
        let probes = match self.network() {
            Network::Switch { switch, prober } => prober.lock().probe(wanted, links, Some(switch.board())),
            Network::Bridge(bridge) => bridge.probe(&self.lab.inner.machines, wanted, links),
            Network::Loopback(loopback) => {
                let probe = |(from, to): &(NodeId, NodeId)| loopback.links().probe(wanted, from, to);
                Ok(links.iter().filter_map(probe).collect())
            }
        };
        probes.map_err(BackendError::system("probing links of the lab"))
    }

    fn state(&mut self, node: &NodeId) -> Result<NodeState, BackendError> {
        self.lab.machine(node)?.state()
    }

    fn kill(&mut self, node: &NodeId) -> Result<(), BackendError> {
        self.lab.machine(node)?.kill()
    }

    fn start(&mut self, node: &NodeId) -> Result<(), BackendError> {
        self.lab.machine(node)?.start(&self.lab.inner.spawner)
    }

    fn pause(&mut self, node: &NodeId) -> Result<(), BackendError> {
        self.lab.machine(node)?.pause()
    }

    fn resume(&mut self, node: &NodeId) -> Result<(), BackendError> {
        self.lab.machine(node)?.resume()
    }

    fn version(&self, node: &NodeId) -> Option<(usize, usize)> {
        Some(self.lab.machine(node).ok()?.version())
    }

    fn terminate(&mut self, node: &NodeId, version: Option<usize>) -> Result<String, BackendError> {
        self.lab.machine(node)?.terminate(version)
    }

    fn power_off(&mut self, node: &NodeId, torn: bool) -> Result<Probe, BackendError> {
        let machine = self.lab.machine(node)?;
        let unused = machine.with_disk(Disk::is_empty) == Some(true) && !self.is_stateless(machine);
        // Wait for an fsync that the power failure can tear. The network stays up meanwhile, because an
        // isolated node would have little to write.
        if torn {
            machine.with_disk(|disk| disk.be_busy(BUSY));
        }
        // Cut the network too: the kernel closes the connections of a killed process, but a machine without
        // power leaves them open.
        let laid = match self.network() {
            Network::Switch { switch, .. } => switch.board().matrix(self.lab.nodes()),
            Network::Bridge(bridge) => bridge.laid(),
            Network::Loopback(loopback) => loopback.links().laid(),
        };
        self.lay(&without(&laid, node))?;
        // A process that is blocked in fsync exits only once the fsync fails.
        let killed = machine.kill_and(|| {
            machine.with_disk(Disk::power_off);
        });
        let seen = machine.with_disk(|disk| disk.power_on(torn));
        self.lay(&laid)?;
        killed?;
        let seen = seen.ok_or_else(|| BackendError::unsupported("lab", Ability::PowerFailure, node))?;
        let seen = if unused { UNUSED.to_owned() } else { seen };
        Ok(Probe::trial(node, seen, !unused))
    }

    fn lost_files(&self, node: &NodeId) -> Option<Vec<LostFile>> {
        self.lab.machine(node).ok()?.with_disk(Disk::lost_files)
    }

    fn unmodelled_calls(&self, node: &NodeId) -> Vec<String> {
        let machine = self.lab.machine(node).ok();
        let calls = machine.and_then(|machine| machine.with_disk(Disk::unmodelled_calls));
        calls.unwrap_or_default()
    }

    fn damage(&mut self, node: &NodeId, damage: Damage, seed: u64) -> Result<Probe, BackendError> {
        self.damage_data(node, damage, None, seed)
    }

    fn selects_files(&self) -> bool {
        true
    }

    fn damage_files(
        &mut self,
        node: &NodeId,
        damage: Damage,
        files: &FilePattern,
        seed: u64,
    ) -> Result<Probe, BackendError> {
        self.damage_data(node, damage, Some(files), seed)
    }

    fn wipe(&mut self, node: &NodeId) -> Result<(), BackendError> {
        let machine = self.lab.machine(node)?;
        machine.prepare_again();
        if machine.with_disk(Disk::wipe).is_some() {
            return Ok(());
        }
        damage::empty(std::slice::from_ref(&machine.spec.data)).map_err(BackendError::system(format!(
            "wiping the data directory of node {node}"
        )))
    }

    fn set_disk(&mut self, node: &NodeId, faults: &[DiskFault]) -> Result<Option<Probe>, BackendError> {
        self.change_disk(node, faults, false)
    }

    fn hold_fsyncs(&mut self, node: &NodeId, faults: &[DiskFault]) -> Result<Option<Probe>, BackendError> {
        self.change_disk(node, faults, true)
    }

    fn traced_functions(&self) -> Result<Vec<(Function, bool)>, String> {
        tracer::functions(self.lab.inner.machines.iter().flat_map(|machine| &machine.tracer))
    }

    fn watch_for_hold(&mut self, node: &NodeId, latch: &Arc<Latch>) -> Result<DiskTrap, BackendError> {
        if matches!(latch.point, HoldPoint::EachFunction | HoldPoint::Function { .. }) {
            let tracer = self.lab.machine(node)?.tracer.as_ref();
            let watch = tracer.map_or_else(|| Ok(DiskTrap::new(|| ())), |tracer| tracer.watch(latch));
            let what = format!("tracing {node}");
            return watch.map_err(|message| BackendError::Refused { what, message });
        }
        let HoldPoint::Connection {
            to: Target::Named(receivers),
            ..
        } = &latch.point
        else {
            let trap = self
                .lab
                .machine(node)?
                .with_disk(|disk| disk.watch_for_hold(node, latch));
            return trap.ok_or_else(|| BackendError::unsupported("lab", Ability::Disk, node));
        };
        let (latches, trap) = match self.network() {
            Network::Switch { switch, .. } => (&*switch.latches, switch.wake_on_drop()),
            // The proxies poll the latch to notice its release, so nothing has to wake them.
            Network::Loopback(loopback) => (&loopback.links().latches, DiskTrap::new(|| ())),
            Network::Bridge(_) => {
                let why = Unsupported::new("only the lab's switch can hold a connection", "use --net switch");
                return Err(BackendError::Unsupported {
                    ability: Ability::Links,
                    why,
                });
            }
        };
        let nodes = self.lab.nodes();
        let place = |node: &NodeId| nodes.iter().position(|it| it == node);
        let receivers = receivers.iter().filter(|it| *it != node);
        for link in receivers.filter_map(|receiver| place(node).zip(place(receiver))) {
            latches.arm(nodes, link, latch);
        }
        Ok(trap)
    }

    fn set_clock(&mut self, node: &NodeId, fault: Option<ClockFault>) -> Result<Probe, BackendError> {
        let machine = self.lab.machine(node)?;
        let (as_wanted, seen) = match (machine.clock(), &machine.tracer) {
            (Some(Clock::Traced), Some(tracer)) => tracer.set_clock(fault),
            (Some(Clock::Preloaded(clock)), _) => {
                let what = format!("setting the clock of node {node}");
                clock.set(fault).map_err(BackendError::system(what))?;
                clock.trial()
            }
            _ => return Err(BackendError::unsupported("lab", Ability::Clock, node)),
        };
        Ok(Probe::trial(node, seen, as_wanted))
    }
}

/// Returns `links` with every link to and from `node` cut.
fn without(links: &LinkMatrix, node: &NodeId) -> LinkMatrix {
    let mut links = links.clone();
    for other in links.nodes().to_vec() {
        links.worsen(node, &other, &Link::CUT);
        links.worsen(&other, node, &Link::CUT);
    }
    links
}
