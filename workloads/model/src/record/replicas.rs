//! The states that replicas report at the end of a run.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The state that a replica reports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaState {
    /// The node.
    pub node: String,
    /// The index of the last applied log entry.
    pub applied: u64,
    /// The digest of the state at that index.
    pub hash: String,
    /// Some of its fields that another replica at that index lacks, or has with another value. By path, as JSON.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub differing: BTreeMap<String, String>,
}

/// Groups of replicas whose states differ at the same applied index.
#[must_use]
pub fn divergences(states: &[ReplicaState]) -> Vec<(u64, Vec<(String, String)>)> {
    let mut by_index = BTreeMap::<u64, Vec<(String, String)>>::new();
    for state in states {
        by_index
            .entry(state.applied)
            .or_default()
            .push((state.node.clone(), state.hash.clone()));
    }
    by_index.retain(|_, replicas| replicas.windows(2).any(|w| w[0].1 != w[1].1));
    by_index.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_differ_only_where_they_stand_at_the_same_index() {
        let state = |node: &str, applied, hash: &str| ReplicaState {
            node: node.into(),
            applied,
            hash: hash.into(),
            differing: BTreeMap::new(),
        };
        let apart = [state("n1", 5, "a"), state("n2", 6, "b"), state("n3", 6, "b")];
        assert!(divergences(&apart).is_empty());
        let differ = [state("n1", 6, "a"), state("n2", 6, "b"), state("n3", 7, "c")];
        assert_eq!(
            divergences(&differ),
            [(6, vec![("n1".into(), "a".into()), ("n2".into(), "b".into())])]
        );
    }
}
