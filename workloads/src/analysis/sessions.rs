//! Checks that a run has really tested its session guarantee. Some session must switch nodes, because a client that
//! stays with one node sees its own writes even if the nodes replicate nothing.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{History, Outcome};

use super::consistency::Consistency;
use crate::system::SystemSpec;
use crate::verdict::{Doubt, DoubtKind};

/// The field of a history's header that records [`are_pinned`].
pub(crate) const PINNED: &str = "pinned-sessions";

/// Whether each session must stay with one process of the client program, which may hold a token for it.
pub(crate) fn are_pinned(system: &SystemSpec, consistency: Option<&str>) -> bool {
    Consistency::has_sessions(consistency) && system.client.as_ref().is_some_and(|it| !it.move_sessions)
}

/// What a pass does not show, if sessions were pinned and there were other nodes to move them to.
pub(crate) fn pinned_note(history: &History) -> Option<String> {
    let header = history.header();
    (header.other.contains_key(PINNED) && header.nodes.len() > 1).then(|| {
        "Sessions were not moved between nodes: each stayed with one process of the client program. If the program \
         keeps no session state, such as a token, set `move_sessions = true` in [client]"
            .to_owned()
    })
}

/// Why the run is inconclusive, if it tests a session guarantee on several nodes but each session used only one node.
pub(crate) fn never_moved(history: &History) -> Option<Doubt> {
    let Ok(Consistency::Sessions(rule)) = Consistency::of(history.header()) else {
        return None;
    };
    if history.header().other.contains_key(PINNED) {
        return None;
    }
    let mut homes = BTreeMap::new();
    for operation in history.operations().filter(|it| it.outcome() == Outcome::Ok) {
        let node = operation.node()?;
        if *homes.entry(operation.process()).or_insert(node) != node {
            return None;
        }
    }
    (BTreeSet::from_iter(homes.values()).len() > 1).then(|| {
        DoubtKind::SituationMissed.because(format!(
            "no session got results from two nodes, so {} was not tested. Increase --time-limit or --concurrency",
            rule.as_str()
        ))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::analysis::made_up::{history, operation};

    #[test]
    fn session_model_needs_a_session_that_changed_nodes() {
        let is_doubted = |model: &str, reads: &[(u64, &str, &str)]| {
            let events = (1..).zip(reads).flat_map(|(at, (process, node, end))| {
                let read = json!({"process": process, "f": "get", "key": "k", "node": node});
                operation(at, at, &read, &json!({"type": end}))
            });
            never_moved(&history(&json!({"consistency": model}), events.collect())).is_some()
        };
        let apart = [(0, "n1", "ok"), (1, "n2", "ok"), (0, "n2", "fail")];
        assert!(is_doubted("read-your-writes", &apart));
        assert!(!is_doubted("linearizable", &apart));
        assert!(!is_doubted(
            "causal",
            &[(0, "n1", "ok"), (1, "n2", "ok"), (0, "n2", "ok")]
        ));
        assert!(!is_doubted("causal", &[(0, "n1", "ok"), (1, "n1", "ok")]));
    }

    #[test]
    fn pinned_sessions_get_a_note_in_place_of_a_doubt() {
        let events = [(1, "n1"), (2, "n2")].into_iter().flat_map(|(at, node)| {
            let read = json!({"process": at, "f": "get", "key": "k", "node": node});
            operation(at, at, &read, &json!({"type": "ok"}))
        });
        let header = json!({"consistency": "causal", "nodes": ["n1", "n2"], PINNED: true});
        let history = history(&header, events.collect());
        assert_eq!(never_moved(&history), None);
        assert!(pinned_note(&history).is_some_and(|it| it.contains("move_sessions")));
    }
}
