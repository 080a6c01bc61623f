//! Finds the leader of a system without `[leader]`, by aiming a single-node fault at each node in turn.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use nemesis::{Exclusions, FaultSpec, NodeId};

use crate::config::schedule::{Turn, aimed_at};
use crate::runner::policy::sides::Nodes;

/// Queues `turn` again, for another node. Each other family that is due comes first, since a search can take minutes.
pub(super) fn retry(turn: &Turn, turns: &mut VecDeque<Turn>) {
    let mut families = BTreeSet::from([turn.fault.kind.family()]);
    let is_new = |other: &&Turn| other.owed && families.insert(other.fault.kind.family());
    turns.insert(turns.iter().take_while(is_new).count(), turn.clone());
}

#[derive(Default)]
pub(super) struct LeaderSearch {
    /// By kind of fault, the nodes that may be the leader and were not tried yet.
    suspects: BTreeMap<&'static str, Nodes>,
    /// Whether the system seems to have no leader: every node was tried, and each time the others kept serving.
    is_leaderless: bool,
}

impl LeaderSearch {
    /// `fault`, aimed at the next node that may be the leader. The `writers`, which acknowledged writes just now, are
    /// tried first.
    pub(super) fn next(
        &mut self,
        fault: &FaultSpec,
        nodes: &[NodeId],
        writers: &Nodes,
        exclusions: &Exclusions,
    ) -> Option<FaultSpec> {
        if self.is_leaderless || nodes.len() < 2 {
            return None;
        }
        aimed_at(fault, &nodes[0])?;
        let is_permitted =
            |place: &usize| aimed_at(fault, &nodes[*place]).is_some_and(|it| exclusions.permit(&it));
        let suspects = self.suspects.entry(fault.kind.name());
        let suspects = suspects.or_insert_with(|| (0..nodes.len()).filter(is_permitted).collect());
        let node = *suspects.intersection(writers).next().or(suspects.first())?;
        suspects.remove(&node);
        aimed_at(fault, &nodes[node])
    }

    /// Notes whether `fault` has `found` the leader. Returns whether it should try another node.
    pub(super) fn tried(&mut self, fault: &FaultSpec, found: bool) -> bool {
        let suspects = self.suspects.entry(fault.kind.name()).or_default();
        if found {
            suspects.clear();
        } else if suspects.is_empty() {
            self.is_leaderless = true;
        }
        !suspects.is_empty()
    }
}
