//! The scope of a failure: its interval, the nodes involved, and the faults that can have affected them.

use std::collections::BTreeSet;

use checker::history::{History, Nanos, Operation};

use super::is_acknowledged_write;
use crate::analysis::timeline::{Harm, Injection, Timeline};

/// How long after its end a fault can still cause a failure, in nanoseconds: elections and restarts take time.
pub(super) const AFTERMATH_NS: u64 = 3_000_000_000;
/// How long a response or a sync may be under way, in nanoseconds.
const IN_FLIGHT_NS: u64 = 250_000_000;
/// Losses cluster in an interval if one in this many of its writes is known to be lost. Overwrites conceal the others.
const CLUSTER_RATIO: usize = 4;
/// The fewest writes whose loss together is no coincidence.
const SEVERAL: usize = 3;

#[derive(Default)]
pub struct Scope<'a> {
    /// When the state was last known to be right.
    pub from: Nanos,
    /// When it was first seen to be wrong.
    pub to: Nanos,
    /// The nodes that served the operations or led at the time, or the node that failed. Empty stands for all.
    pub nodes: BTreeSet<String>,
    /// The acknowledged writes that went missing together, by invocation.
    pub writes: Vec<Operation<'a>>,
    pub(super) faults: Vec<&'a Injection>,
    /// Those of the faults that restarted every node that is sure to have had the state.
    pub restarts: Vec<&'a Injection>,
    /// Those that let other nodes take over from the one that had it.
    pub takeovers: Vec<&'a Injection>,
    /// Those at whose start the missing writes cluster.
    pub(super) tied: Vec<&'a Injection>,
}

impl<'a> Scope<'a> {
    pub(super) fn of_nodes<'n>(
        timeline: &'a Timeline<'_>,
        nodes: impl IntoIterator<Item = &'n str>,
        from: Nanos,
        to: Nanos,
    ) -> Self {
        let nodes = BTreeSet::from_iter(nodes.into_iter().map(str::to_owned));
        let is_relevant = |fault: &&Injection| {
            // A damaged file and a wrong timestamp stay after their fault has ended.
            let lasts = matches!(fault.harm, Harm::Damage | Harm::Clock) && fault.record.kind != "wipe";
            let since = if lasts {
                0
            } else {
                from.0.saturating_sub(AFTERMATH_NS)
            };
            let spreads = fault.nodes.is_empty() || matches!(fault.harm, Harm::Administration | Harm::Clock);
            fault.overlaps(Nanos(since), to)
                && (spreads || nodes.is_empty() || !fault.nodes.is_disjoint(&nodes))
        };
        let faults = timeline.faults.iter().filter(is_relevant).collect();
        Self {
            from,
            to,
            nodes,
            faults,
            ..Self::default()
        }
    }

    /// The scope of a state that `earlier` wrote or saw, that existed at `from`, and that `later` contradicts.
    pub(super) fn between(
        timeline: &'a Timeline<'_>,
        earlier: Operation<'_>,
        from: Nanos,
        later: Operation<'_>,
    ) -> Self {
        let to = later.completed_at().unwrap_or(later.invoked_at());
        let [before, after] = [earlier.invoked_at(), to].map(|at| timeline.leader_at(at).map(|it| &*it.node));
        let is_stop = |fault: &&Injection| fault.stops_nodes() && fault.overlaps(from, to);
        let stopped: BTreeSet<_> = timeline
            .faults
            .iter()
            .filter(is_stop)
            .flat_map(|it| &it.nodes)
            .collect();
        // Without a leader, any node may hold the only copy.
        let is_everywhere = before.is_none() || timeline.is_majority(stopped.len());
        let nodes = [earlier.node(), later.node(), before, after]
            .into_iter()
            .flatten();
        let mut scope = Self::of_nodes(timeline, nodes.filter(|_| !is_everywhere), from, to);
        for &fault in scope.faults.iter().filter(|fault| fault.overlaps(from, to)) {
            let hits = |node: Option<&str>| node.is_some_and(|node| fault.nodes.contains(node));
            let is_back = fault.record.to_ns.is_some_and(|end| end <= to.0);
            let leads_again = fault.stops_nodes() && hits(before) && before == after && is_back;
            if fault.stops_nodes() && is_everywhere || leads_again {
                scope.restarts.push(fault);
            }
            let removes_owner = match fault.harm {
                Harm::Isolation => {
                    before.is_none() || before != after || hits(before) || hits(earlier.node())
                }
                _ => {
                    fault.stops_nodes()
                        && fault.nodes.len() < timeline.size
                        && (before.is_none() || hits(before))
                }
            };
            if removes_owner && !leads_again && timeline.size > 1 {
                scope.takeovers.push(fault);
            }
        }
        scope
    }

    /// Adds the missing writes. A system that loses writes all the time also loses some during a fault, so a fault
    /// is tied to them only if they cluster at its start.
    pub(super) fn with_writes(mut self, history: &History, writes: Vec<Operation<'a>>) -> Self {
        self.writes = writes;
        let others = self.faults.iter().filter(|fault| {
            matches!(
                fault.harm,
                Harm::Administration | Harm::Clock | Harm::Damage | Harm::DiskError
            ) && self.writes.len() >= SEVERAL
        });
        let is_tied = |fault: &&Injection| {
            // The majority's writes survive a partition, so those of the minority are compared with each other.
            let is_inside =
                |write: &Operation<'_>| write.node().is_some_and(|node| fault.nodes.contains(node));
            let is_split = fault.harm == Harm::Isolation && self.writes.last().is_some_and(is_inside);
            self.clusters_at(history, Nanos(fault.record.from_ns), |write| {
                !is_split || is_inside(write)
            })
        };
        // A takeover does not explain writes that the remaining nodes acknowledged after the fault began.
        let takeovers = self.takeovers.iter().filter(|fault| {
            self.writes.iter().all(|write| {
                write.node().is_some_and(|node| fault.nodes.contains(node))
                    || write.completed_at() <= Some(Nanos(fault.record.from_ns + IN_FLIGHT_NS))
            })
        });
        let faults = self.restarts.iter().chain(takeovers).chain(others);
        self.tied = faults.copied().filter(is_tied).collect();
        self
    }

    /// Whether the missing writes are a large share of the comparable ones, in an interval that spans them and `at`.
    fn clusters_at(
        &self,
        history: &History,
        at: Nanos,
        is_comparable: impl Fn(&Operation<'_>) -> bool,
    ) -> bool {
        let Some((first, last)) = self.writes.first().zip(self.writes.last()) else {
            return false;
        };
        let span = at.min(first.invoked_at())..=at.max(last.invoked_at());
        let keys: BTreeSet<_> = self.writes.iter().map(|write| write.key()).collect();
        let all = history.operations().filter(|write| {
            span.contains(&write.invoked_at())
                && is_acknowledged_write(write)
                && is_comparable(write)
                && (self.writes.len() < SEVERAL || keys.contains(&write.key()))
        });
        all.count() <= self.writes.len() * CLUSTER_RATIO
    }
}
