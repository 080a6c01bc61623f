//! The `kill-election` fault: after the leader, kills the first candidate to replace it.

use std::time::{Duration, Instant};

use super::{LEADER_TIMEOUT, Nemesis, NemesisError};
use crate::backend::admin::View;
use crate::fault::effect::ProcessChange;
use crate::fault::node::NodeId;
use crate::fault::probe::Probe;
use crate::fault::record::FaultId;

/// How long to wait for an election after the leader is killed. Slow failure detectors take seconds.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout of each poll for a node's role and term.
const ANSWER: Duration = Duration::from_millis(250);

impl Nemesis {
    /// The highest term that any node reports.
    pub(super) fn newest_term(&self) -> u64 {
        let views = self.admin.as_ref().map(|admin| admin.views(LEADER_TIMEOUT));
        views
            .unwrap_or_default()
            .iter()
            .map(|view| view.term)
            .max()
            .unwrap_or(0)
    }

    /// Waits for the election after the leader's death, and kills its first observed candidate or winner.
    pub(super) fn kill_candidate(&mut self, id: FaultId, old_term: u64) -> Result<Probe, NemesisError> {
        let effect = self.effect_of(id);
        let dead = effect
            .processes
            .keys()
            .next()
            .expect("a leader was killed")
            .clone();
        let started = Instant::now();
        let Some((victim, how)) = self.await_candidate(&dead, old_term) else {
            let seen = format!("no election was observed within {ELECTION_TIMEOUT:?} after it was killed");
            return Ok(Probe::trial(&dead, seen, false));
        };
        let after = started.elapsed();
        let active = self
            .active
            .iter_mut()
            .find(|active| active.entry.id == id)
            .expect("the fault was just added");
        active
            .entry
            .effect
            .processes
            .insert(victim.clone(), ProcessChange::Kill);
        active.entry.sentence = format!("{dead}, then {victim}");
        // As always, write to the journal before acting.
        self.journal.amend(id, &active.entry.effect)?;
        self.enforce()?;
        let ms = after.as_millis();
        let seen = format!("{how} {ms} ms after {dead} was killed, and was killed too");
        Ok(Probe::trial(&victim, seen, true))
    }

    fn await_candidate(&self, dead: &NodeId, old_term: u64) -> Option<(NodeId, String)> {
        let admin = self.admin.as_ref()?;
        let deadline = Instant::now() + ELECTION_TIMEOUT;
        while self.may_wait(deadline) {
            if let Some(found) = candidate(&admin.views(ANSWER), dead, old_term) {
                return Some(found);
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        None
    }
}

/// The node that is a candidate or has just won an election, according to the nodes' reports.
fn candidate(views: &[View], dead: &NodeId, old_term: u64) -> Option<(NodeId, String)> {
    let alive = || views.iter().filter(|view| view.node != *dead);
    if let Some(view) = alive().find(|view| view.candidate == Some(true)) {
        let how = format!("became a candidate in term {}", view.term);
        return Some((view.node.clone(), how));
    }
    let newer = |view: &&View| view.term > old_term;
    // If the system reports no terms, a different leader is the only sign of an election.
    let changed = |view: &View| view.term > old_term || old_term == 0;
    let winner = alive()
        .filter(|view| changed(view))
        .filter_map(|view| Some((view.term, view.leader.clone().filter(|leader| leader != dead)?)))
        .max();
    if let Some((term, leader)) = winner {
        return Some((leader, format!("was elected in term {term}")));
    }
    let first = alive()
        .filter(|view| view.candidate.is_none())
        .filter(newer)
        .max_by_key(|view| view.term)?;
    let how = format!("was the first to report term {}", first.term);
    Some((first.node.clone(), how))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn view(node: usize, term: u64, leader: Option<usize>, candidate: Option<bool>) -> View {
        View {
            node: NodeId::numbered(node),
            term,
            leader: leader.map(NodeId::numbered),
            candidate,
        }
    }

    #[test]
    fn whoever_reaches_for_the_place_of_the_dead_is_the_next() {
        let n1 = NodeId::numbered(1);
        let who = |views: &[View]| candidate(views, &n1, 4).map(|(node, _)| node.to_string());
        // The followers still report the dead leader.
        let before = [view(2, 4, Some(1), Some(false)), view(3, 4, Some(1), None)];
        assert_eq!(who(&before), None);
        let standing = [view(2, 5, None, Some(false)), view(3, 5, None, Some(true))];
        assert_eq!(who(&standing).as_deref(), Some("n3"));
        // Voters also know the new term, so a higher term counts only for a node that does not report its role.
        assert_eq!(who(&standing[..1]), None);
        assert_eq!(who(&[view(2, 5, None, None)]).as_deref(), Some("n2"));
        let won = [view(2, 5, Some(3), Some(false))];
        assert_eq!(who(&won).as_deref(), Some("n3"));
        // A leader reported in the old term is stale information.
        assert_eq!(who(&[view(2, 4, Some(3), None)]), None);
        let without_terms = candidate(&[view(2, 0, Some(3), None)], &n1, 0);
        assert_eq!(without_terms.map(|(node, _)| node), Some(NodeId::numbered(3)));
    }
}
