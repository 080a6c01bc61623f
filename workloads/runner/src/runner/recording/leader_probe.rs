//! Polls each node's role and term. Records the changes, and any two nodes that lead in one term.

use std::sync::Arc;
use std::time::Duration;

use nemesis::{FaultSpec, NodeId};
use ordeal_cluster::{LeaderProber, idle};
use ordeal_judge::{LeaderClaim, LeaderTerms, Note, Role, Standing};
use ordeal_model::recorder::Recorder;
use parking_lot::Mutex;
use tokio::task::{JoinHandle, JoinSet};

use super::Recording;
use super::faults::Watch;
use crate::config::Settings;
use crate::runner::policy::observer::{Claim, Observer};

/// The polling interval.
const EVERY: Duration = Duration::from_millis(200);
/// The interval during a storm, and while the storm waits for the node's side to elect a leader.
const IN_STORM: (Duration, Duration) = (Duration::from_millis(50), Duration::from_millis(8));
/// The shortest such intervals while the load is a trickle.
const WHILE_WAITING: (Duration, Duration) = (Duration::from_millis(400), Duration::from_millis(80));
/// A node that does not respond within this time is recorded as silent.
const TIMEOUT: Duration = Duration::from_millis(400);
/// How many characters of a response are recorded.
const QUOTED: usize = 500;

struct Poller {
    prober: LeaderProber,
    recorder: Arc<Recorder>,
    observer: Arc<Observer>,
    faults: Watch,
    terms: Mutex<LeaderTerms>,
    trickles: bool,
}

/// Spawns a task that polls until it is aborted.
pub(crate) fn watch(prober: LeaderProber, config: &Settings, recording: &Recording) -> JoinHandle<()> {
    // A node that has lost its files may have lost its vote with them.
    let destroys_votes = |fault: &FaultSpec| matches!(fault.kind.family(), "wipe" | "damage" | "bit-flip");
    let is_forbidden =
        config.system.has_exclusive_terms && !config.families.iter().flatten().any(destroys_votes);
    let poller = Arc::new(Poller {
        prober,
        recorder: recording.recorder.clone(),
        observer: recording.observer.clone(),
        faults: recording.faults.clone(),
        terms: Mutex::new(LeaderTerms::new(is_forbidden)),
        trickles: config.trickle,
    });
    // Each node has its own task, so that a silent node does not delay the others.
    let nodes = poller.prober.nodes().enumerate();
    let tasks = JoinSet::from_iter(nodes.map(|(place, node)| poller.clone().poll(place, node)));
    tokio::spawn(async move { drop(tasks.join_all().await) })
}

impl Poller {
    async fn poll(self: Arc<Self>, place: usize, node: NodeId) {
        let (mut last, mut was_leader) = (None, false);
        loop {
            let report = self.prober.standing(place, TIMEOUT).await;
            let claim = report.as_ref().map(|report| Claim::of(&node, report));
            self.observer.role(place, claim);
            let standing = Standing {
                node: node.to_string(),
                role: match claim {
                    Some(Claim { leads: true, .. }) => Role::Leader,
                    Some(_) => Role::Follower,
                    None => Role::Silent,
                },
                term: claim.and_then(|claim| claim.term),
            };
            if last.as_ref() != Some(&standing) {
                Note::Standing(standing.clone()).record(&self.recorder, "standing");
                last = Some(standing);
                // A deposed leader may show its successor's term for a while before it shows its new role.
                if let Some(Claim {
                    leads: true,
                    term: Some(term),
                }) = claim
                    && !was_leader
                {
                    self.confirm(place, &node, term).await;
                }
            }
            let now = Duration::from_nanos(self.recorder.now().0);
            if claim.is_some_and(|it| it.leads && !was_leader) {
                self.observer.tempo.event(now);
            }
            was_leader = claim.map_or(was_leader, |claim| claim.leads);
            let in_storm = self
                .observer
                .storm
                .lock()
                .as_ref()
                .map(|storm| storm.electing.contains(&place));
            let is_waiting = self.trickles && self.observer.tempo.is_waiting(now);
            let pause = match in_storm {
                Some(true) if is_waiting => WHILE_WAITING.1,
                Some(false) if is_waiting => WHILE_WAITING.0,
                None => idle::pause(EVERY, &self.recorder),
                Some(false) => IN_STORM.0,
                Some(true) => IN_STORM.1,
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Asks a new leader again. A status page may read its role and its term at different moments. LeaderTerms only grow, so
    /// if two responses in a row agree, one of the roles was read during that term.
    async fn confirm(&self, place: usize, node: &NodeId, term: u64) {
        let expected = Claim {
            leads: true,
            term: Some(term),
        };
        let report = self.prober.standing(place, TIMEOUT).await;
        let Some(report) = report.filter(|report| Claim::of(node, report) == expected) else {
            return;
        };
        let claim = LeaderClaim {
            node: node.to_string(),
            at_ns: self.recorder.now().0,
            response: nemesis::os::out::one_line(report.response.trim())
                .chars()
                .take(QUOTED)
                .collect(),
        };
        if let Some(rivals) = self.terms.lock().add(term, claim) {
            Note::TwoLeaders(rivals.clone()).record(&self.recorder, "two-leaders");
            if rivals.is_forbidden {
                self.faults.node_failed(format!("term {term} had two leaders"));
            }
        }
    }
}
