//! Selects the nodes that a fault targets.

use std::str::FromStr;

use rand::RngExt;
use rand::seq::SliceRandom;

use crate::fault::grudge::{ShapeError, check_groups};
use crate::fault::node::NodeId;

/// Selects the nodes that a fault targets. It is resolved to names when the fault is injected.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "kebab-case")]
pub enum Target {
    /// These nodes.
    #[display("{}", super::node::listed(_0))]
    Named(Vec<NodeId>),
    /// One random node.
    One,
    /// A random group smaller than half, at least one node.
    Minority,
    /// A random majority of the smallest size.
    Majority,
    /// Every node.
    All,
    /// The leader at the time of injection.
    Leader,
    /// Every node except the leader.
    Followers,
}

impl Target {
    /// The nodes that it selects now. Named nodes keep their order; others are in the order of `nodes`.
    ///
    /// # Errors
    /// If it names a node that does not exist or one twice, or needs a leader
    /// and none is known.
    pub fn resolve(
        &self,
        nodes: &[NodeId],
        leader: Option<&NodeId>,
        rng: &mut impl RngExt,
    ) -> Result<Vec<NodeId>, ShapeError> {
        let mut pick = |count: usize| {
            let mut shuffled: Vec<&NodeId> = nodes.iter().collect();
            shuffled.shuffle(rng);
            shuffled.truncate(count);
            nodes
                .iter()
                .filter(|node| shuffled.contains(node))
                .cloned()
                .collect::<Vec<_>>()
        };
        Ok(match self {
            Target::Named(named) => {
                check_groups(std::slice::from_ref(named), nodes)?;
                named.clone()
            }
            Target::One | Target::Minority | Target::Majority => pick(self.count(nodes.len())),
            Target::All => nodes.to_vec(),
            Target::Leader => vec![leader.ok_or(ShapeError::NoLeader)?.clone()],
            Target::Followers => {
                let leader = leader.ok_or(ShapeError::NoLeader)?;
                nodes.iter().filter(|node| *node != leader).cloned().collect()
            }
        })
    }

    /// How many nodes it selects in a cluster of this size.
    pub fn count(&self, nodes: usize) -> usize {
        match self {
            Target::One | Target::Leader => 1,
            Target::Minority => (nodes.saturating_sub(1) / 2).max(1),
            Target::Majority => nodes / 2 + 1,
            Target::Followers => nodes.saturating_sub(1),
            Target::All => nodes,
            Target::Named(named) => named.len(),
        }
    }

    /// True if resolving it requires the current leader.
    pub fn needs_leader(&self) -> bool {
        matches!(self, Target::Leader | Target::Followers)
    }
}

/// The string is not a target.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a target: use node names (n1,n3), or one, minority, majority, all, leader, followers")]
pub struct BadTarget(String);

impl FromStr for Target {
    type Err = BadTarget;

    fn from_str(text: &str) -> Result<Target, BadTarget> {
        Ok(match text {
            "one" => Target::One,
            "minority" => Target::Minority,
            "majority" => Target::Majority,
            "all" => Target::All,
            "leader" => Target::Leader,
            "followers" => Target::Followers,
            names => Target::Named(
                names
                    .split(',')
                    .map(str::parse)
                    .collect::<Result<Vec<NodeId>, _>>()
                    .map_err(|_| BadTarget(text.to_owned()))?,
            ),
        })
    }
}

serde_as_text!(Target);

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand::rngs::ChaCha8Rng;

    use super::*;

    #[test]
    fn targets_pick_as_many_as_they_say() {
        for n in 1..=9 {
            let nodes: Vec<NodeId> = (1..=n).map(NodeId::numbered).collect();
            for seed in 0..50 {
                let mut rng = ChaCha8Rng::seed_from_u64(seed);
                let mut count = |target: Target| {
                    target
                        .resolve(&nodes, Some(&nodes[0]), &mut rng)
                        .expect("resolvable")
                        .len()
                };
                assert_eq!(count(Target::One), 1);
                assert_eq!(count(Target::All), n);
                assert_eq!(count(Target::Leader), 1);
                assert_eq!(count(Target::Followers), n - 1);
                assert!(count(Target::Majority) * 2 > n);
                assert!(n < 3 || count(Target::Minority) * 2 < n);
            }
        }
    }

    #[test]
    fn unknown_and_repeated_nodes_are_refused() {
        let nodes: Vec<NodeId> = (1..=3).map(NodeId::numbered).collect();
        let mut rng = ChaCha8Rng::seed_from_u64(0);
        let mut resolve = |text: &str| {
            text.parse::<Target>()
                .expect("parses")
                .resolve(&nodes, None, &mut rng)
        };
        assert!(matches!(resolve("n4"), Err(ShapeError::UnknownNode { .. })));
        assert!(matches!(resolve("n1,n1"), Err(ShapeError::Overlap(_))));
        assert_eq!(resolve("leader"), Err(ShapeError::NoLeader));
        assert!("n1,,n2".parse::<Target>().is_err());
    }
}
