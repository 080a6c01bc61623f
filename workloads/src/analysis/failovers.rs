//! Finds the failovers that the runner's own measurements cannot show: those of a sharded system, where the other shards
//! write all along, and those that follow the deletion of a pod.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use checker::history::{History, Nanos, Operation, Outcome};

use super::events::{Role, Standing};
use super::operations::mutates;
use super::timeline::Injection;
use crate::system::is_elsewhere;

pub(super) struct Ownership<'a> {
    /// Whether the system had several leaders before its first fault, or nodes that each wrote only their own keys.
    pub(super) is_sharded: bool,
    standings: &'a [(Nanos, Standing)],
    /// Where keys have owners: when a node first wrote the key of another, the old owner and the new one.
    handovers: Vec<(Nanos, &'a str, &'a str)>,
}

impl<'a> Ownership<'a> {
    pub(super) fn of(history: &'a History, standings: &'a [(Nanos, Standing)], first_fault: Nanos) -> Self {
        let is_calm = |it: &Operation<'_>| it.invoked_at() < first_fault;
        let writes = || (history.operations()).filter(|it| it.outcome() == Outcome::Ok && mutates(*it));
        let writers = BTreeSet::from_iter(writes().take_while(is_calm).filter_map(Operation::node));
        let mut errors = history
            .operations()
            .take_while(is_calm)
            .filter_map(Operation::error);
        let redirects = writers.len() > 1 && errors.any(is_elsewhere);
        let mut owners = HashMap::new();
        let handovers = writes().take_while(|_| redirects).filter_map(|write| {
            let new = write.node()?;
            let old = owners.insert(write.key()?, new).filter(|old| *old != new)?;
            Some((write.completed_at()?, old, new))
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

    /// How long it took until another node had the role or a key of a node that `fault` hit, if that was before `until`.
    pub(super) fn failover_ms(&self, fault: &Injection, until: u64) -> Option<u64> {
        let from = fault.record.from_ns;
        let leaders = leaders(self.standings, Nanos(from));
        let is_hit = |node: &str| fault.nodes.contains(node);
        let hits_leader = leaders.keys().any(|node| is_hit(node));
        let promotions = self.standings.iter().filter(|(_, it)| {
            let is_new = leaders.get(it.node.as_str()) != Some(&it.term);
            hits_leader && it.role == Role::Leader && is_new && !is_hit(&it.node)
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
