//! Checks that a run has really tested its session guarantee. Some session must switch nodes, because a client that
//! stays with one node sees its own writes even if the nodes replicate nothing.

use std::collections::{BTreeMap, BTreeSet};

use checker::history::{History, Operation, Outcome};
use ordeal_model::{Doubt, DoubtKind, System};

use super::consistency::Consistency;

/// The field of a history's header that records [`are_pinned`].
pub const PINNED: &str = "pinned-sessions";

/// Whether each session must stay with one process of the client program, which may hold a token for it.
pub fn are_pinned(system: &System, consistency: Option<&str>) -> bool {
    Consistency::has_sessions(consistency) && system.client.as_ref().is_some_and(|it| !it.move_sessions)
}

/// Why the run is inconclusive, if it tests a session guarantee on several nodes but each session used only one node.
pub(crate) fn never_moved(history: &History) -> Option<Doubt> {
    let Ok(Consistency::Sessions(rule)) = Consistency::of(history.header()) else {
        return None;
    };
    let mut homes = BTreeMap::new();
    for operation in history.operations().filter(|it| it.outcome() == Outcome::Ok) {
        let node = operation.node()?;
        if *homes.entry(operation.process()).or_insert(node) != node {
            return None;
        }
    }
    let advice = match history.header().other.contains_key(PINNED) {
        true => {
            "Each session stayed with one process of the client program. If the program keeps no session state, such as a token, set `move_sessions = true` in [client]"
        }
        false => "Increase --time-limit or --concurrency",
    };
    let asked = BTreeSet::from_iter(history.operations().filter_map(Operation::node));
    (asked.len() > 1).then(|| {
        DoubtKind::SituationMissed.because(format!(
            "no session got results from two nodes, so {} was not tested. {advice}",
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
        assert!(is_doubted("causal", &[(0, "n1", "ok"), (1, "n2", "fail")]));
    }

    #[test]
    fn pinned_sessions_leave_the_guarantee_untested() {
        let events = [(1, "n1"), (2, "n2")].into_iter().flat_map(|(at, node)| {
            let read = json!({"process": at, "f": "get", "key": "k", "node": node});
            operation(at, at, &read, &json!({"type": "ok"}))
        });
        let header = json!({"consistency": "causal", "nodes": ["n1", "n2"], PINNED: true});
        let history = history(&header, events.collect());
        assert!(never_moved(&history).is_some_and(|it| it.message.contains("move_sessions")));
    }
}
