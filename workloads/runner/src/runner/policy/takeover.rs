//! Follows one fault that isolates a minority, until the other nodes have taken over.

use std::collections::BTreeMap;
use std::time::Duration;

use nemesis::{Applied, NodeId};
use ordeal_judge::Isolation;

use super::observer::{Claim, Observer};
use super::sides::{Nodes, quorum_side};

/// A shorter gap in the writes never counts as a failover, because a busy machine also causes such gaps.
pub(crate) const SHORTEST_GAP: Duration = Duration::from_secs(1);
/// A gap must also span this many average intervals between writes.
const GAP_INTERVALS: f64 = 10.0;
/// Fewer writes may all have gone to one node by chance.
const FEWEST_WRITES: u64 = 10;

/// What was known of the cluster just before a fault.
#[derive(Debug)]
pub(crate) struct Before {
    pub at: Duration,
    /// How many writes had been acknowledged.
    pub acknowledged: u64,
    leaders: Nodes,
    claims: BTreeMap<usize, Claim>,
    writers: Nodes,
    /// A gap in the writes of at least this length counts as a failover.
    gap: Duration,
}

impl Before {
    pub(crate) fn observe(observer: &Observer, at: Duration) -> Self {
        let acknowledged = observer.acknowledged();
        let interval = at.div_f64(acknowledged.max(1) as f64);
        let gap = SHORTEST_GAP.max(interval.mul_f64(GAP_INTERVALS));
        Self {
            at,
            acknowledged,
            leaders: observer.leaders(),
            claims: observer.claims(),
            writers: observer.writers(at.saturating_sub(gap)),
            gap,
        }
    }
}

/// The progress of a failover under a cut, pause or kill that leaves a quorum.
#[derive(Debug)]
pub(crate) struct Takeover {
    before: Before,
    /// When the fault was seen to be active.
    applied: Duration,
    /// The nodes that should take over.
    pub others: Nodes,
    /// Whether the fault was meant for the leader.
    pub aimed: bool,
    /// Whether clients send requests to any of the others.
    has_clients: bool,
    /// When the others were first seen to serve.
    resumed: Option<Duration>,
}

impl Takeover {
    /// None if the fault isolated no node, or left none that could take over. Clients use the first `clients` nodes.
    pub(crate) fn of(
        applied: &Applied,
        nodes: &[NodeId],
        clients: usize,
        aimed: bool,
        before: Before,
        now: Duration,
    ) -> Option<Self> {
        let mut others = quorum_side(nodes, &[&applied.effect]);
        if nodes.len() == 2 && others.len() == 2 {
            // Both nodes count as a quorum, so the link between a primary and its standby is cut. The standby should
            // take over.
            let primary = before.leaders.first().or(before.writers.first());
            others.retain(|node| Some(node) != primary);
        }
        (applied.bit && (1..nodes.len()).contains(&others.len())).then(|| Self {
            has_clients: others.iter().any(|node| *node < clients),
            before,
            applied: now,
            others,
            aimed,
            resumed: None,
        })
    }

    /// Whether every node that claimed to be the leader is isolated.
    fn isolates_leader(&self) -> bool {
        !self.before.leaders.is_empty() && self.before.leaders.is_disjoint(&self.others)
    }

    /// Whether the fault was aimed at one of several leaders, as in a sharded system, and left a node that can replace it.
    /// The other leaders write all along, so only a new one shows a failover.
    fn isolates_shard(&self) -> bool {
        let leaders = &self.before.leaders;
        self.aimed && !leaders.is_subset(&self.others) && !self.others.is_subset(leaders)
    }

    /// Whether the nodes that acknowledged writes are all isolated.
    fn isolates_writers(&self) -> bool {
        self.before.acknowledged >= FEWEST_WRITES
            && !self.before.writers.is_empty()
            && self.before.writers.is_disjoint(&self.others)
    }

    /// Whether a takeover would be observable.
    pub(crate) fn is_visible(&self) -> bool {
        self.has_clients || self.aimed
    }

    /// Checks whether the others acknowledge writes and, if the leader is isolated, have a new leader.
    pub(crate) fn observe(&mut self, observer: &Observer, now: Duration) {
        if self.resumed.is_some() {
            return;
        }
        let write = !observer.writers(self.applied).is_disjoint(&self.others);
        let lead = !observer.leaders().is_disjoint(&self.others);
        let resumed = match self.isolates_leader() {
            true => lead && (write || !self.has_clients),
            false if self.isolates_shard() => {
                let is_new = |node: &usize| observer.claim(*node).as_ref() != self.before.claims.get(node);
                write && observer.leaders().intersection(&self.others).any(is_new)
            }
            false => write,
        };
        self.resumed = resumed.then_some(now);
    }

    /// Whether the other nodes have served for long enough that a client of the isolated nodes could see a stale value.
    /// They must serve for as long as the failover took, up to `dwell`.
    ///
    /// Writes that still hang mean that the failover is not over, unless the workload `waits` for locks.
    pub(crate) fn is_complete(
        &self,
        observer: &Observer,
        dwell: Duration,
        waits: bool,
        now: Duration,
    ) -> bool {
        self.resumed.is_some_and(|resumed| {
            now >= resumed + dwell.min(resumed - self.before.at)
                && (waits || !observer.writes_hang(&self.others, resumed, now))
        })
    }

    /// How long the failover took, if there was one. Without a known leader it shows as a change of the nodes that
    /// acknowledge writes, or as a gap in the writes.
    pub(crate) fn failover(&self) -> Option<Duration> {
        let resumed = self.resumed?;
        let failed_over = match self.before.leaders.is_empty() {
            false => self.isolates_leader() || self.isolates_shard(),
            true => self.isolates_writers() || resumed - self.applied >= self.before.gap || self.aimed,
        };
        failed_over.then(|| resumed - self.before.at)
    }

    /// Whether the isolated nodes seem to include the leader: they were the only writers, or the rest stalled
    /// for `long`.
    pub(crate) fn found_leader(&self, long: Duration, now: Duration) -> bool {
        self.isolates_writers() || self.resumed.unwrap_or(now) - self.applied >= long
    }

    /// What the history records when the fault ends; nothing if the others served all along.
    pub(crate) fn summary(&self, limit: Duration, searching: bool, now: Duration) -> Option<Isolation> {
        let lasted = now.saturating_sub(self.before.at);
        let stalled = self.resumed.is_none()
            && (self.aimed
                || self.isolates_leader()
                || self.has_clients && (searching || lasted >= self.before.gap));
        let millis = |duration: Duration| duration.as_millis() as u64;
        let failover = self.failover();
        (stalled || failover.is_some()).then(|| Isolation {
            aimed: self.aimed || searching,
            lasted_ms: millis(lasted),
            failover_ms: failover.map(millis),
            limit_ms: millis(limit),
        })
    }
}
