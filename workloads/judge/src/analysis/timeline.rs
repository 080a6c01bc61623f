//! The state of the cluster over time: which faults hit which nodes, and which node was the leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use checker::history::{History, Nanos, Operation};
use nemesis::fault::DiskFault;
use nemesis::fault::effect::{Effect, ProcessChange};
use nemesis::{LinkMatrix, NodeId};

use super::events::{Entry, Role, Standing};
use super::faults::{FaultLog, FaultRecord};
use super::summary::Conduct;

/// How long after a partition or pause a node may still be catching up, in nanoseconds.
const CATCH_UP_NS: u64 = 1_000_000_000;
/// How much earlier than its recorded end a fault may really have ended, in nanoseconds.
const UNDO_NS: u64 = 250_000_000;

/// What a fault can do to a system's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Harm {
    PowerFailure,
    /// A process loses its memory.
    Restart,
    /// A partition or pause.
    Isolation,
    Damage,
    DiskError,
    Clock,
    /// A membership change or an operator's action.
    Administration,
    /// Slow or lossy links, or a slow disk.
    Slowness,
}

/// A fault that took effect.
#[derive(Debug, Clone)]
pub struct Injection {
    pub record: FaultRecord,
    pub harm: Harm,
    /// The nodes that it hit. For a partition, these are the nodes cut off from a majority.
    pub nodes: BTreeSet<String>,
    pub(crate) deletes_pods: bool,
    /// When it was confirmed; `None` for an intermittent fault.
    steady_from: Option<Nanos>,
}

impl Injection {
    pub fn overlaps(&self, from: Nanos, to: Nanos) -> bool {
        self.record.from_ns <= to.0 && self.record.to_ns.is_none_or(|end| end >= from.0)
    }

    /// Whether it stops, pauses or cuts off some node.
    pub fn removes_nodes(&self) -> bool {
        !self.nodes.is_empty() && (self.stops_nodes() || matches!(self.harm, Harm::Isolation | Harm::Damage))
    }

    /// Whether it ends the process of `node`, which starts again when the fault is over.
    pub fn restarts(&self, node: &str) -> bool {
        self.nodes.contains(node) && (self.stops_nodes() || matches!(&*self.record.kind, "wipe" | "damage"))
    }

    pub(crate) fn stops_nodes(&self) -> bool {
        matches!(self.harm, Harm::PowerFailure | Harm::Restart)
    }
}

pub struct Timeline<'a> {
    pub faults: Vec<Injection>,
    /// The number of nodes.
    pub size: usize,
    standings: &'a [(u64, Standing)],
}

impl<'a> Timeline<'a> {
    pub fn of(history: &History, conduct: &'a Conduct) -> Self {
        let names = &history.header().nodes;
        let mut log = FaultLog::default();
        for event in history.nemesis_events() {
            log.read(event.time, &Entry::of(event));
        }
        Self {
            faults: injections(history, &log),
            size: names.len().max(1),
            standings: &conduct.standings,
        }
    }

    /// The leader at `at`. If several nodes claim the role, the highest term wins, and then the latest claim. A
    /// system that had several leaders before its first fault is sharded, and has none for all keys.
    pub fn leader_at(&self, at: Nanos) -> Option<&'a Standing> {
        let calm = Nanos(self.faults.first().map_or(u64::MAX, |it| it.record.from_ns));
        let (_, leader) = self
            .leaders(at)
            .max_by_key(|(time, standing)| (standing.term, *time))?;
        (self.leaders(calm).count() < 2).then_some(leader)
    }

    fn leaders(&self, at: Nanos) -> impl Iterator<Item = &'a (u64, Standing)> {
        let before = self.standings.iter().take_while(|(time, _)| *time <= at.0);
        let latest: BTreeMap<&str, &'a (u64, Standing)> =
            before.map(|report| (&*report.1.node, report)).collect();
        latest
            .into_values()
            .filter(|(_, standing)| standing.role == Role::Leader)
    }

    /// Whether the operation's node was cut off from a majority or paused, or had only just returned.
    pub fn is_isolated(&self, operation: Operation<'_>) -> bool {
        let from = Nanos(operation.invoked_at().0.saturating_sub(CATCH_UP_NS));
        let to = operation.completed_at().unwrap_or(operation.invoked_at());
        self.faults.iter().any(|fault| {
            fault.harm == Harm::Isolation
                && fault.overlaps(from, to)
                && fault.nodes.len() < self.size
                && operation.node().is_some_and(|node| fault.nodes.contains(node))
        })
    }

    /// Whether the operation began and ended while its node was cut off from a majority without a break.
    pub fn is_cut_off(&self, operation: Operation<'_>) -> bool {
        self.faults.iter().any(|fault| {
            fault.harm == Harm::Isolation
                && fault.nodes.len() < self.size
                && fault
                    .steady_from
                    .is_some_and(|from| from <= operation.invoked_at())
                && operation
                    .completed_at()
                    .is_some_and(|at| at.0 + UNDO_NS <= fault.record.to_ns.unwrap_or(u64::MAX))
                && operation.node().is_some_and(|node| fault.nodes.contains(node))
        })
    }

    /// When a node was last restarted or reconnected before `until`.
    pub(crate) fn last_rejoin(&self, node: &str, until: Nanos) -> Option<Nanos> {
        let removes = |fault: &&Injection| {
            fault.nodes.contains(node)
                && !matches!(fault.harm, Harm::Clock | Harm::DiskError | Harm::Slowness)
        };
        // For a stopped node, the start of the fault is precise enough: the node logs nothing while it is down, so its
        // next log line is the first after the restart.
        let rejoin = |fault: &Injection| match fault.harm {
            Harm::Isolation => fault.record.to_ns,
            _ => Some(fault.record.from_ns),
        };
        let rejoins = self.faults.iter().filter(removes).filter_map(rejoin);
        rejoins.map(Nanos).filter(|at| *at <= until).max()
    }

    /// The last fault that stopped a node before `until`.
    pub fn last_stop(&self, node: &str, until: Nanos) -> Option<&Injection> {
        (self.faults.iter())
            .rfind(|it| it.stops_nodes() && it.nodes.contains(node) && it.record.from_ns <= until.0)
    }

    pub fn is_majority(&self, nodes: usize) -> bool {
        nodes > self.size / 2
    }
}

/// The faults of `log` that took effect.
pub(crate) fn injections(history: &History, log: &FaultLog) -> Vec<Injection> {
    let names = &history.header().nodes;
    let nodes: Vec<NodeId> = names.iter().filter_map(|name| name.parse().ok()).collect();
    let effective = log.intervals().iter().filter(|fault| fault.record.bit);
    let faults = effective.map(|fault| {
        let (harm, mut hit) = harm(&fault.effect, &nodes);
        hit.extend(fault.action.iter().flat_map(|action| &action.nodes).cloned());
        Injection {
            record: fault.record.clone(),
            harm: match &*fault.record.kind {
                _ if fault.deletes_pods() => Harm::Restart,
                "wipe" => Harm::Damage,
                "clients" | "hold" => Harm::Slowness,
                _ => harm,
            },
            nodes: hit,
            deletes_pods: fault.deletes_pods(),
            steady_from: fault.effect.rhythm.is_none().then_some(fault.confirmed),
        }
    });
    faults.collect()
}

fn harm(effect: &Effect, nodes: &[NodeId]) -> (Harm, BTreeSet<String>) {
    let mut hit: BTreeSet<String> = (effect.processes.keys())
        .chain(effect.disks.keys())
        .chain(effect.clocks.keys())
        .chain(effect.members.keys())
        .map(NodeId::to_string)
        .collect();
    let harm = match (effect.processes.values().next(), effect.disks.values().next()) {
        _ if !effect.damaged.is_empty() => Harm::Damage,
        (Some(ProcessChange::PowerFailure { .. }), _) => Harm::PowerFailure,
        (Some(ProcessChange::Pause), _) => Harm::Isolation,
        (Some(_), _) => Harm::Restart,
        (_, Some(DiskFault::BitFlip { .. })) => Harm::Damage,
        (_, Some(DiskFault::Slow { .. })) => Harm::Slowness,
        (_, Some(_)) => Harm::DiskError,
        _ if !effect.clocks.is_empty() => Harm::Clock,
        _ if effect.links.iter().any(|change| change.link.cut) => {
            hit = without_majority(effect, nodes);
            Harm::Isolation
        }
        _ if !effect.links.is_empty() => Harm::Slowness,
        _ => Harm::Administration,
    };
    (harm, hit)
}

fn without_majority(effect: &Effect, nodes: &[NodeId]) -> BTreeSet<String> {
    let mut links = LinkMatrix::good(nodes);
    effect.worsen(&mut links, Duration::ZERO);
    let connected =
        |one: usize, other: usize| one == other || !(links.at(one, other).cut || links.at(other, one).cut);
    let is_cut_off =
        |node: &usize| (0..nodes.len()).filter(|peer| connected(*node, *peer)).count() <= nodes.len() / 2;
    let places = (0..nodes.len()).filter(is_cut_off);
    places.map(|place| nodes[place].to_string()).collect()
}
