//! Decides whether the power fails while fsyncs are held, and on which nodes.
//!
//! A power failure is a fault that may come at any time, so neither decision can make a correct system look invalid.
//! They only choose the moment and the nodes at which a write that was acknowledged too early is lost.

use std::time::Duration;

use nemesis::NodeId;

use super::observer::Observer;

/// An active fsync hold.
#[derive(Debug)]
pub(crate) struct Hold {
    /// When every target's disk was known to hold its fsyncs.
    since: Duration,
    /// How many writes had been acknowledged before any disk began to hold its fsyncs.
    acknowledged: u64,
}

impl Hold {
    pub(crate) fn new(acknowledged: u64, now: Duration) -> Self {
        Self {
            since: now,
            acknowledged,
        }
    }

    /// The reason to cut the power now, if any.
    ///
    /// A write that was sent during the hold cannot have been synced by a held node, so its acknowledgement cuts the
    /// power at once. A write that was sent earlier may have been synced. Its acknowledgement cuts the power only when
    /// the hold `is_ending`, in case a later write is acknowledged first.
    pub(crate) fn reason(&self, observer: &Observer, nodes: &[NodeId], is_ending: bool) -> Option<String> {
        if let Some(node) = observer.writers(self.since).first() {
            return Some(format!(
                "{} acknowledged a write that was sent while fsyncs were held",
                nodes[*node]
            ));
        }
        (is_ending && observer.acknowledged() > self.acknowledged)
            .then(|| "a write that was in flight when the hold began was acknowledged".to_owned())
    }
}

/// The other nodes, which lose power together with the `held` ones and return later. Empty unless a majority is held.
///
/// A write that the held majority loses could survive on another node. So the other nodes stay down until the majority
/// has made progress without them. A held minority cannot make progress alone, so then only its own disks are tested.
pub(crate) fn bystanders(nodes: &[NodeId], held: &[NodeId]) -> Vec<NodeId> {
    let others = nodes.iter().filter(|node| !held.contains(node));
    others.filter(|_| held.len() * 2 > nodes.len()).cloned().collect()
}

#[cfg(test)]
mod tests {
    use checker::history::{Nanos, Value};
    use ordeal_model::{Invocation, Outcome};

    use super::*;

    #[test]
    fn a_write_sent_during_the_hold_cuts_the_power_at_once_and_an_earlier_one_at_its_end() {
        let (observer, nodes) = (Observer::default(), [1, 2].map(NodeId::numbered));
        let complete = |f, from, outcome: &Outcome| {
            observer.invoked(0, 1, &Invocation::new(f, "k", Value::Int(1)), Nanos(from));
            observer.completed(0, 1, outcome, Nanos(from), Nanos(200));
        };
        complete("set", 10, &Outcome::DONE);
        let hold = Hold::new(observer.acknowledged(), Duration::from_nanos(100));
        complete("get", 150, &Outcome::DONE);
        complete("set", 150, &Outcome::info("timeout"));
        assert_eq!(hold.reason(&observer, &nodes, true), None);
        complete("set", 90, &Outcome::DONE);
        assert_eq!(hold.reason(&observer, &nodes, false), None);
        assert!(hold.reason(&observer, &nodes, true).is_some());
        complete("set", 150, &Outcome::DONE);
        assert!(
            hold.reason(&observer, &nodes, false)
                .is_some_and(|why| why.starts_with("n2 "))
        );
    }

    #[test]
    fn other_nodes_lose_power_only_beside_a_majority() {
        let nodes = [1, 2, 3, 4].map(NodeId::numbered);
        assert_eq!(bystanders(&nodes, &nodes[..3]), nodes[3..]);
        assert_eq!(bystanders(&nodes, &nodes[..2]), []);
        assert_eq!(bystanders(&nodes, &nodes), []);
    }
}
