//! Notices, while the load runs, that a [`COMPOSITE`] function or the delivery of messages may be stuck after a heal.
//!
//! The fault driver then delays the next restart, which could repair the node. This module decides no verdict. The
//! delay only puts enough attempts into the history for the analysis to tell a stuck key from a brief outage.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use checker::history::{Nanos, Value};

use crate::analysis::{COMPOSITE, MANY_FAILURES, Reply, accesses};
use crate::generator::Invocation;
use crate::system::{Outcome, is_overdraft, is_rejection, is_unavailable};

/// How many conflicts are remembered for each node.
const MOST_CONFLICTS: usize = 64;

/// The keys of a request, each with whether the request writes it.
type Accesses = BTreeMap<Value, bool>;

#[derive(Debug, Default)]
pub(super) struct Relapses {
    /// Each worker's write in flight.
    open: BTreeMap<usize, Write>,
    /// For each lock that may be held, the number of clients that may have acquired it and have not released it.
    owners: BTreeMap<Value, usize>,
    /// The heal after which `nodes` and `queues` were collected.
    healed: Option<Nanos>,
    nodes: BTreeMap<usize, Node>,
    /// The deliveries from each queue or log.
    queues: BTreeMap<String, Deliveries>,
    /// The nodes that have ever delivered a message.
    deliverers: BTreeSet<usize>,
}

#[derive(Debug)]
struct Write {
    f: &'static str,
    keys: Accesses,
    /// Whether another write to one of its keys may have taken effect while it was in flight.
    is_contested: bool,
}

impl Write {
    fn changes_keys_of(&self, other: &Self) -> bool {
        (self.keys.iter()).any(|(key, writes)| *writes && other.keys.contains_key(key))
    }
}

/// How the requests at one node have ended since the last heal.
#[derive(Debug, Default)]
struct Node {
    has_served: bool,
    /// The end of the last write that timed out or found the node unavailable, after the node had served one.
    outage: Option<Nanos>,
    /// The conflicts that no other write explains. Each has its time, and those of its keys that have not worked since.
    conflicts: VecDeque<(Nanos, Accesses)>,
    /// The number of such conflicts whose keys have all worked again.
    resolved: usize,
    deliveries: Deliveries,
}

/// What the receives or polls of one node or queue have returned since the last heal.
#[derive(Debug, Default)]
struct Deliveries {
    has_delivered: bool,
    /// The number of empty responses since the last message, and the time of the latest.
    empty: Option<(usize, Nanos)>,
}

impl Deliveries {
    fn add(&mut self, is_empty: bool, at: Nanos) {
        self.has_delivered |= !is_empty;
        self.empty = is_empty.then(|| (self.empty.map_or(1, |(count, _)| count + 1), at));
    }

    fn last_relapse(&self) -> Option<Nanos> {
        let (count, at) = self.empty?;
        (!self.has_delivered || count >= MANY_FAILURES).then_some(at)
    }
}

impl Node {
    fn served(&mut self, served: &Accesses) {
        let before = self.conflicts.len();
        self.conflicts.retain_mut(|(_, keys)| {
            keys.retain(|key, writes| served.get(key).is_none_or(|wrote| *writes && !wrote));
            !keys.is_empty()
        });
        self.resolved += before - self.conflicts.len();
        self.has_served = true;
    }

    /// A correct store may abort at random, so conflicts count only while most of them are unresolved.
    fn last_relapse(&self) -> Option<Nanos> {
        let conflict = self
            .conflicts
            .back()
            .filter(|_| self.conflicts.len() > self.resolved);
        self.outage
            .max(conflict.map(|(at, _)| *at))
            .max(self.deliveries.last_relapse())
    }
}

impl Relapses {
    /// Records the start of a built-in write.
    pub(super) fn invoked(&mut self, worker: usize, invocation: &Invocation) {
        let f = invocation.f;
        // An enqueue competes with the dequeues of its queue.
        if COMPOSITE.contains(&f) || f == "enqueue" {
            let keys = accesses(f, Some(invocation.key.as_str().into()), &invocation.value);
            self.open.insert(
                worker,
                Write {
                    f,
                    keys,
                    is_contested: false,
                },
            );
        }
    }

    /// Records that a worker's request ended at time `at`. `healed` is the last heal, unless the request overlapped a
    /// fault or preceded the first one.
    pub(super) fn completed(
        &mut self,
        worker: usize,
        node: usize,
        outcome: &Outcome,
        at: Nanos,
        healed: Option<Nanos>,
    ) {
        let Some(write) = self.open.remove(&worker) else {
            return;
        };
        let is_empty_dequeue = write.f == "dequeue"
            && matches!(outcome, Outcome::Ok { value, .. } if value.as_ref().is_none_or(Value::is_nil));
        if matches!(outcome, Outcome::Ok { .. } | Outcome::Info { .. }) && !is_empty_dequeue {
            self.add_effect(&write, outcome);
        }
        if healed.is_none() || !COMPOSITE.contains(&write.f) {
            return;
        }
        let is_unexplained = is_conflict(write.f, outcome) && !self.has_competitor(&write);
        let node = self.node(node, healed);
        match outcome {
            _ if is_unexplained => {
                if node.conflicts.len() == MOST_CONFLICTS {
                    node.conflicts.pop_front();
                }
                node.conflicts.push_back((at, write.keys));
            }
            _ if is_empty_dequeue => node.has_served = true,
            Outcome::Ok { .. } => node.served(&write.keys),
            Outcome::Mismatch { .. } => {}
            Outcome::Fail { error } if !is_unavailable(error) => {}
            _ => node.outage = node.has_served.then_some(at),
        }
    }

    /// Records what a successful `receive` or `poll` returned. The other arguments are those of [`Self::completed`].
    pub(super) fn received(
        &mut self,
        node: usize,
        key: &str,
        messages: &Value,
        at: Nanos,
        healed: Option<Nanos>,
    ) {
        let is_empty = messages.is_nil() || messages.as_list().is_some_and(<[Value]>::is_empty);
        self.deliverers.extend((!is_empty).then_some(node));
        if healed.is_some() && self.deliverers.contains(&node) {
            self.node(node, healed).deliveries.add(is_empty, at);
            self.queues.entry(key.to_owned()).or_default().add(is_empty, at);
        }
    }

    fn node(&mut self, node: usize, healed: Option<Nanos>) -> &mut Node {
        if std::mem::replace(&mut self.healed, healed) != healed {
            self.nodes.clear();
            self.queues.clear();
        }
        self.nodes.entry(node).or_default()
    }

    /// When a request last ended in a way that may mean that its key or node is stuck.
    pub(super) fn last(&self) -> Option<Nanos> {
        let queues = self.queues.values().filter_map(Deliveries::last_relapse);
        self.nodes
            .values()
            .filter_map(Node::last_relapse)
            .chain(queues)
            .max()
    }

    /// Records that `write` may have changed its keys.
    fn add_effect(&mut self, write: &Write, outcome: &Outcome) {
        for other in self.open.values_mut() {
            other.is_contested |= write.changes_keys_of(other);
        }
        for lock in write.keys.keys() {
            match (write.f, outcome) {
                ("acquire", _) => *self.owners.entry(lock.clone()).or_default() += 1,
                ("release", Outcome::Ok { .. }) => {
                    if let Some(owners @ 2..) = self.owners.remove(lock) {
                        self.owners.insert(lock.clone(), owners - 1);
                    }
                }
                _ => {}
            }
        }
    }

    fn has_competitor(&self, write: &Write) -> bool {
        write.is_contested
            || self.open.values().any(|other| other.changes_keys_of(write))
            || write.f == "acquire" && write.keys.keys().any(|lock| self.owners.contains_key(lock))
    }
}

/// Whether a write ended with an abort, a mismatch or a rejection.
fn is_conflict(f: &str, outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Mismatch { .. } => true,
        Outcome::Fail { error } => {
            is_rejection(error) || Reply::of_error(f, error, false) == Reply::Answer && !is_overdraft(error)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const HEALED: Option<Nanos> = Some(Nanos(1));

    fn aborted() -> Outcome {
        Outcome::fail("in vain: aborted")
    }

    fn on_key(f: &'static str) -> Invocation {
        Invocation::new(f, "k", Value::Nil)
    }

    /// Performs a write at `node`, and returns whether there is a relapse afterwards.
    fn perform(relapses: &mut Relapses, node: usize, write: &Invocation, outcome: &Outcome) -> bool {
        relapses.invoked(0, write);
        relapses.completed(0, node, outcome, Nanos(2), HEALED);
        relapses.last().is_some()
    }

    #[test]
    fn timeout_counts_only_at_a_node_that_has_resumed_service() {
        let (it, inc) = (&mut Relapses::default(), &on_key("inc"));
        assert!(!perform(it, 0, inc, &Outcome::DONE));
        assert!(!perform(it, 1, inc, &Outcome::info("timeout")));
        assert!(perform(it, 0, inc, &Outcome::info("timeout")));
    }

    #[test]
    fn conflict_counts_until_its_key_works_at_the_same_node() {
        let (it, inc) = (&mut Relapses::default(), &on_key("inc"));
        assert!(perform(it, 0, inc, &aborted()));
        assert!(perform(it, 1, inc, &Outcome::DONE));
        assert!(!perform(it, 0, inc, &Outcome::DONE));
        assert!(!perform(it, 0, inc, &aborted()), "the store may abort at random");
        assert!(perform(it, 0, inc, &aborted()));
    }

    #[test]
    fn conflict_with_a_competitor_does_not_count() {
        let (it, inc) = (&mut Relapses::default(), &on_key("inc"));
        it.invoked(1, inc);
        assert!(!perform(it, 0, inc, &aborted()), "the other write is in flight");
        perform(it, 0, inc, &Outcome::DONE);
        it.completed(1, 1, &aborted(), Nanos(2), HEALED);
        assert_eq!(it.last(), None, "the other write has won");
    }

    #[test]
    fn refused_acquire_counts_only_if_the_lock_is_free() {
        let (it, acquire) = (&mut Relapses::default(), &on_key("acquire"));
        perform(it, 0, acquire, &Outcome::DONE);
        assert!(!perform(it, 0, acquire, &aborted()));
        perform(it, 0, &on_key("release"), &Outcome::DONE);
        assert!(perform(it, 0, acquire, &aborted()));
    }

    #[test]
    fn empty_receives_count_until_a_node_that_has_delivered_does_so_again() {
        let mut relapses = Relapses::default();
        relapses.received(0, "q", &Value::Int(1), Nanos(0), None);
        let mut receive = |node, message| {
            relapses.received(node, "q", &message, Nanos(2), HEALED);
            relapses.last().is_some()
        };
        assert!(!receive(1, Value::Nil));
        assert!(receive(0, Value::Nil));
        assert!(!receive(0, Value::Int(2)));
        assert_eq!((1..100).find(|_| receive(0, Value::Nil)), Some(MANY_FAILURES));
    }

    #[test]
    fn reading_a_key_does_not_show_that_it_can_be_written() {
        let txn = |f| Invocation::new("txn", "", json!([[f, "a", 1], ["w", "b", 1]]).into());
        let it = &mut Relapses::default();
        assert!(perform(it, 0, &txn("w"), &aborted()));
        assert!(perform(it, 0, &txn("r"), &Outcome::DONE));
        assert!(!perform(it, 0, &txn("w"), &Outcome::DONE));
    }
}
