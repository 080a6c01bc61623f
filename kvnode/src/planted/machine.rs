//! Planted bugs in the state machine and in snapshots.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use openraft::Membership;
use parking_lot::Mutex;

use super::{Bug, Bugs};
use crate::config::cluster::{NodeId, Peer};
use crate::env::clock;
use crate::raft::hooks::{Place, Rules};
use crate::raft::{SnapshotMeta, StoredMembership};
use crate::state::command::{Command, Operation, Outcome};
use crate::state::control::{Control, Item, Rejection};
use crate::state::sessions::Sessions;
use crate::state::{Changes, State};

/// One entry in this many is skipped.
const SKIP: u64 = 64;

/// Rules that misbehave.
pub(super) struct PlantedRules {
    node: NodeId,
    bugs: Bugs,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    /// The state before the last command.
    before: Option<State>,
    /// The stamp of each key's last set.
    stamps: BTreeMap<Arc<str>, u64>,
}

impl PlantedRules {
    /// A node's rules with these bugs.
    pub(super) fn new(node: NodeId, bugs: Bugs) -> PlantedRules {
        PlantedRules {
            node,
            bugs,
            inner: Mutex::default(),
        }
    }

    /// The outcome to report if a bug skips the command instead of applying it.
    fn drops(&self, state: &State, index: u64, place: Place, command: &Command) -> Option<Outcome> {
        let follower = place == Place::Follower;
        if self.bugs.has(Bug::ApplySkipsOne) && follower && index.is_multiple_of(SKIP) {
            return Some(Outcome::Written);
        }
        if self.bugs.has(Bug::SessionSeqGreater)
            && let Some(request) = &command.request
        {
            let of_client = state
                .sessions()
                .answers()
                .filter(|(other, _)| other.client == request.client);
            let highest = of_client.map(|(other, _)| other.number).max();
            // A retry of the highest number is handled correctly; any lower number is mistaken for a retry.
            if highest.is_some_and(|highest| request.number < highest) {
                return Some(Outcome::Written);
            }
        }
        match &command.operation {
            Operation::Delete { .. } if self.bugs.has(Bug::DeleteIgnoredOnReplica) && follower => {
                Some(Outcome::Deleted(true))
            }
            Operation::Set { key, .. } if self.bugs.has(Bug::ClockOrderedWrites) => {
                let stamp = self.inner.lock().stamps.insert(key.clone(), command.stamp_ms);
                let newer = stamp.filter(|stamp| *stamp > command.stamp_ms)?;
                self.inner.lock().stamps.insert(key.clone(), newer);
                Some(Outcome::Written)
            }
            _ => None,
        }
    }
}

/// A stale membership in which this node is the only voter.
///
/// A kvnode cluster starts with all of its voters and changes them one at a time, so consecutive majorities
/// always overlap. A snapshot with only the previous membership would therefore just stall the cluster, when
/// nodes refuse those that were replaced since. A single-voter membership is the stale one found in systems
/// that grow from one node.
fn as_it_began(node: &NodeId, now: &StoredMembership) -> StoredMembership {
    let members: BTreeMap<NodeId, Peer> = now
        .membership()
        .nodes()
        .map(|(id, peer)| (id.clone(), peer.clone()))
        .collect();
    match Membership::new(vec![BTreeSet::from([node.clone()])], members) {
        Ok(began) => StoredMembership::new(*now.log_id(), began),
        // This node is not a member.
        Err(_) => now.clone(),
    }
}

impl Rules for PlantedRules {
    fn stamp_ms(&self, time_ms: u64) -> u64 {
        if self.bugs.has(Bug::ClockOrderedWrites) {
            clock::wall_ms()
        } else {
            time_ms
        }
    }

    fn apply(
        &self,
        state: &mut State,
        at: (u64, u64, Place),
        command: &Command,
        changes: &mut Changes,
    ) -> Outcome {
        let (term, index, place) = at;
        if self.bugs.has(Bug::SnapshotOffByOne) {
            self.inner.lock().before = Some(state.clone());
        }
        if let Some(outcome) = self.drops(state, index, place, command) {
            state.skip(index);
            return outcome;
        }
        if self.bugs.has(Bug::DupApply) {
            return state.apply(
                term,
                index,
                &Command {
                    request: None,
                    ..command.clone()
                },
                changes,
            );
        }
        if self.bugs.has(Bug::MoveWithoutSessions)
            && let Ok(Some(Control::Import(mut chunk))) = Control::of(command)
        {
            chunk.items.retain(|item| matches!(item, Item::Key(..)));
            let command = Command {
                stamp_ms: command.stamp_ms,
                ..Control::Import(chunk).command()
            };
            return state.apply(term, index, &command, changes);
        }
        let outcome = state.apply(term, index, command, changes);
        if self.bugs.has(Bug::WriteAfterHandover)
            && matches!(Rejection::of(&outcome), Some(Rejection::Elsewhere(_)))
            && let Some(frozen) = state.shard().and_then(|shard| shard.frozen())
            && command.operation.keys().all(|key| frozen.slots.contains_key(key))
        {
            return state.accept(term, command, changes);
        }
        outcome
    }

    fn frozen(&self, mut meta: SnapshotMeta, mut state: State) -> (SnapshotMeta, State) {
        let mut inner = self.inner.lock();
        if self.bugs.has(Bug::SnapshotStaleMembership) {
            meta.last_membership = as_it_began(&self.node, &meta.last_membership);
        }
        if self.bugs.has(Bug::SnapshotOffByOne)
            && let Some(mut before) = inner.before.take()
        {
            before.skip(state.applied());
            state = before;
        }
        if self.bugs.has(Bug::SnapshotWithoutSessions) {
            let entries = state.entries().map(|(key, entry)| (key.clone(), entry.clone()));
            let shard = state.shard().map(|shard| (**shard).clone());
            state = State::from_parts(state.applied(), state.clock_ms(), entries, Sessions::default())
                .with_shard(shard);
        }
        (meta, state)
    }

    fn installed(&self, before: &State, received: State) -> State {
        if !self.bugs.has(Bug::StaleSnapshotInstall) || before.applied() >= received.applied() {
            return received;
        }
        let mut kept = before.clone();
        if kept.applied() == 0 {
            // Nothing to keep: the node has just started.
            return received;
        }
        kept.skip(received.applied());
        kept
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_is_the_only_voter_and_the_others_learn() {
        let id = |name: &str| name.parse::<NodeId>().unwrap();
        let names = ["n1", "n2", "n3"].map(id);
        let nodes: BTreeMap<_, _> = names.iter().map(|id| (id.clone(), Peer::default())).collect();
        let now = Membership::new(vec![BTreeSet::from(names.clone())], nodes).unwrap();
        let began = as_it_began(&id("n2"), &StoredMembership::new(None, now));
        assert_eq!(began.membership().voter_ids().collect::<Vec<_>>(), [id("n2")]);
        assert_eq!(began.membership().nodes().count(), 3);
    }
}
