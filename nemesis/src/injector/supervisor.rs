//! Restarts the nodes that run under a supervisor, as systemd or Kubernetes would.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde::Deserialize;

use super::{KILLED, Nemesis, NemesisError};
use crate::fault::node::{EndStatus, NodeId};
use crate::fault::record::Record;

/// The time from an exit to the next start.
const DELAY: Duration = Duration::from_millis(500);
/// The supervisor gives up after this many failures in a row that no fault explains.
const MOST_FAILURES: u32 = 5;
/// Failures that are further apart than this are not in a row.
const WINDOW: Duration = Duration::from_secs(10);

/// The exits after which a node is started again. Later variants include the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RestartPolicy {
    /// Those with a code other than 0.
    OnFailure,
    /// All.
    Always,
}

struct Supervised {
    policy: RestartPolicy,
    last_exit: Option<Instant>,
    failures: u32,
}

#[derive(Default)]
pub(super) struct Supervisor(BTreeMap<NodeId, Supervised>);

impl Supervisor {
    /// Whether the node is started again after an exit with this status.
    pub(super) fn restarts(&self, node: &NodeId, status: Option<EndStatus>) -> bool {
        self.0.get(node).is_some_and(|it| {
            it.failures < MOST_FAILURES && (it.policy == RestartPolicy::Always || !is_success(status))
        })
    }

    /// Records an exit. `under_fault` is whether any fault is active.
    pub(super) fn note_exit(&mut self, node: &NodeId, status: Option<EndStatus>, under_fault: bool) {
        let Some(node) = self.0.get_mut(node) else { return };
        let is_in_row = node
            .last_exit
            .replace(Instant::now())
            .is_some_and(|at| at.elapsed() < WINDOW);
        node.failures = match (under_fault || is_success(status), is_in_row) {
            (true, _) => 0,
            (false, true) => node.failures + 1,
            (false, false) => 1,
        };
    }
}

fn is_success(status: Option<EndStatus>) -> bool {
    status == Some(EndStatus::Exited(0))
}

impl Nemesis {
    /// Puts `node` under a supervisor. A panic or a fatal signal is still a crash.
    pub fn supervise(&mut self, node: &NodeId, policy: RestartPolicy) {
        let supervised = Supervised {
            policy,
            last_exit: None,
            failures: 0,
        };
        self.supervisor.0.insert(node.clone(), supervised);
    }

    /// Kills a supervised node whose liveness probe fails, and starts it again.
    ///
    /// # Errors
    /// If it cannot be killed or started.
    pub fn restart_unresponsive(&mut self, node: &NodeId) -> Result<(), NemesisError> {
        if self.held.contains_key(node) {
            return Ok(());
        }
        self.held.insert(node.clone(), KILLED);
        self.backend.kill(node)?;
        self.notify(&Record::Ended {
            node: node.clone(),
            status: None,
            reason: "its supervisor restarts it when its liveness probe fails".to_owned(),
            certain: true,
        });
        self.enforce().map(drop)
    }

    /// Whether a supervised node has exited, and should be started now.
    pub(super) fn is_supervised_due_to_start(&self) -> bool {
        self.supervisor.0.iter().any(|(node, supervised)| {
            self.ended.contains(node)
                && supervised.last_exit.is_some_and(|at| at.elapsed() > DELAY)
                && self.desired_state(node).is_none()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn supervisor_gives_up_only_after_repeated_failures_without_a_fault() {
        let (node, failure) = (NodeId::numbered(1), Some(EndStatus::Exited(1)));
        let supervised = Supervised {
            policy: RestartPolicy::OnFailure,
            last_exit: None,
            failures: 0,
        };
        let mut supervisor = Supervisor([(node.clone(), supervised)].into());
        assert!(!supervisor.restarts(&node, Some(EndStatus::Exited(0))));
        assert!(!supervisor.restarts(&NodeId::numbered(2), failure));
        for under_fault in [true, false] {
            for _ in 0..MOST_FAILURES {
                assert!(supervisor.restarts(&node, failure));
                supervisor.note_exit(&node, failure, under_fault);
            }
            assert_eq!(supervisor.restarts(&node, failure), under_fault);
        }
    }
}
