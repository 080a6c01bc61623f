//! Finds the failovers that the runner's own measurements cannot show: those of a sharded system, where the other shards
//! write all along, and those that follow the deletion of a pod.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use checker::history::{History, Nanos, Operation, Outcome};
use ordeal_model::is_elsewhere;

use super::events::{Role, Standing};
use super::operations::mutates;
use super::timeline::Injection;

/// A claim to lead that is withdrawn within this time is no promotion: a replica may make one while it starts.
const BRIEF_NS: u64 = 1_000_000_000;
/// How far from its recorded time an operator action may move a key.
const ACTION_NS: u64 = 1_000_000_000;

pub struct Ownership<'a> {
    /// Whether the system had several leaders before its first fault, or nodes that each wrote only their own keys.
    pub is_sharded: bool,
    standings: &'a [(Nanos, Standing)],
    /// Where keys have owners: when a node first wrote the key of another, the old owner and the new one. Keys
    /// that an operator action may have moved are left out.
    handovers: Vec<(Nanos, &'a str, &'a str)>,
}

impl<'a> Ownership<'a> {
    pub fn of(history: &'a History, standings: &'a [(Nanos, Standing)], first_fault: Nanos) -> Self {
        let is_calm = |it: &Operation<'_>| it.invoked_at() < first_fault;
        let writes = || (history.operations()).filter(|it| it.outcome() == Outcome::Ok && mutates(*it));
        let writers = BTreeSet::from_iter(writes().take_while(is_calm).filter_map(Operation::node));
        let mut errors = history
            .operations()
            .take_while(is_calm)
            .filter_map(Operation::error);
        let redirects = writers.len() > 1 && errors.any(is_elsewhere);
        let actions = Vec::from_iter(history.nemesis_events().iter().filter(|it| it.f == "action"));
        let mut owners = HashMap::new();
        let handovers = writes().take_while(|_| redirects).filter_map(|write| {
            let (new, at) = (write.node()?, write.completed_at()?);
            let (old, since) = owners
                .insert(write.key()?, (new, at))
                .filter(|(old, _)| *old != new)?;
            let between = since.0.saturating_sub(ACTION_NS)..at.0 + ACTION_NS;
            (!actions.iter().any(|it| between.contains(&it.time.0))).then_some((at, old, new))
        });
        let mut handovers = Vec::from_iter(handovers);
        let has_owners = redirects && handovers.iter().all(|(at, ..)| *at >= first_fault);
        handovers.retain(|_| has_owners);
        Self {
            is_sharded: has_owners || leaders(standings, first_fault).len() > 1,
            standings,
            handovers,
        }
    }

    /// How often another node than the last leader made a new claim to lead. A sharded system has no single leader.
    pub(crate) fn leader_changes(&self) -> usize {
        let (mut reports, mut leaders) = (BTreeMap::new(), Vec::new());
        for (_, it) in self.standings.iter().filter(|(_, it)| it.role != Role::Silent) {
            if reports.insert(&it.node, it) != Some(it) && it.role == Role::Leader && !self.is_sharded {
                leaders.push(&it.node);
            }
        }
        leaders.dedup();
        leaders.len().saturating_sub(1)
    }

    /// How long it took until another node had the role or a key of a node that `fault` hit, if that was before `until`.
    pub fn failover_ms(&self, fault: &Injection, until: u64) -> Option<u64> {
        let from = fault.record.from_ns;
        let leaders = leaders(self.standings, Nanos(from));
        let is_hit = |node: &str| fault.nodes.contains(node);
        let hits_leader = leaders.keys().any(|node| is_hit(node));
        let promotions = self.standings.iter().filter(|(at, it)| {
            let withdraws = |(time, later): &(Nanos, Standing)| {
                later.node == it.node
                    && later.role == Role::Follower
                    && (at.0..at.0 + BRIEF_NS).contains(&time.0)
            };
            let is_new = leaders.get(it.node.as_str()) != Some(&it.term);
            hits_leader
                && it.role == Role::Leader
                && is_new
                && !is_hit(&it.node)
                && !self.standings.iter().any(withdraws)
        });
        let handovers = (self.handovers.iter()).filter(|(_, old, new)| is_hit(old) && !is_hit(new));
        let times = (promotions.map(|(at, _)| at.0)).chain(handovers.map(|(at, ..)| at.0));
        let first = times.filter(|at| (from..until).contains(at)).min()?;
        Some((first - from) / 1_000_000)
    }
}

/// The nodes whose last response before `at` said that they are a leader, with their terms.
fn leaders(standings: &[(Nanos, Standing)], at: Nanos) -> BTreeMap<&str, Option<u64>> {
    let mut leaders = BTreeMap::new();
    for (_, standing) in standings.iter().take_while(|(time, _)| *time < at) {
        match standing.role {
            Role::Leader => leaders.insert(standing.node.as_str(), standing.term),
            Role::Follower => leaders.remove(standing.node.as_str()),
            Role::Silent => None,
        };
    }
    leaders
}
