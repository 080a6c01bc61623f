//! Cluster bootstrap, and detection of a lost data directory.
//!
//! All nodes start with the same `--cluster`. The node with the lowest name initializes the cluster if it has
//! never been a member and all the others report the same, so that no cluster can exist yet. The first log
//! entry is the membership, which records the identity of each node's data directory.
//!
//! A node that starts with an empty directory, although the membership records another one, has lost its
//! votes and acknowledged entries. If it participated again, an acknowledged write could be lost, so it must
//! be removed and added as a new node. A member that was cut off may have missed that change and still expect
//! the old directory. The node therefore believes only the member with the latest membership, and only once
//! the report has persisted for a while.
//!
//! This assumes a cluster that started with all of its members. A cluster restored from a backup starts with
//! one, and nodes started before it could form a second, empty cluster of the same name. With `--join`, a
//! node never initializes a cluster.
//!
//! If all directories of a shard's group were emptied, its nodes look like a new cluster to each other. Only the calls
//! of the other groups tell them apart (`shard::survey`). So the members listen for such a call before they form a
//! cluster, and if one of them gets it, all are fenced before they can serve a request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::{InitializeError, RaftError};
use tracing::{info, warn};

use crate::config::cluster::{NodeId, Peer};
use crate::config::timeout::Timeout;
use crate::env::clock::{self, Instant};
use crate::node::Node;
use crate::node::groups::ANY_GROUP;
use crate::rpc::message::{Reply, Standing};
use crate::state::table::{Group, Table};

/// The pause between rounds of probes.
const RETRY: Duration = Duration::from_millis(50);
/// The timeout for one probe.
const ANSWER: Timeout = Timeout::at_least_ms(500).round_trips(8);

/// How long the members listen for other groups before they form a cluster. It covers the time between two surveys
/// and the opening of a connection.
const LISTEN: Timeout = Timeout::at_least_ms(1_000).round_trips(16);

/// How often to log the members that bootstrap is waiting for.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// How long other members must keep rejecting this node's data directory before the node believes them. At first, it
/// may have reached only a member with an outdated membership.
const GRACE: Duration = Duration::from_secs(3);

/// Why a node must not take part.
#[derive(Debug, thiserror::Error)]
pub(crate) enum BootstrapError {
    /// The membership records a different data directory for this node.
    #[error(
        "{peer} knows {node} with a different data directory; this one is empty, so {node} has lost its votes and \
         log. Check that its disk is mounted, or remove {node} from the cluster and add it again"
    )]
    Wiped {
        /// The member that reported it.
        peer: NodeId,
        /// This node.
        node: NodeId,
    },
    /// Consensus stopped.
    #[error("Raft has stopped: {0}")]
    Stopped(String),
}

/// Initializes the cluster if that is this node's job. Returns once the node is a member.
///
/// # Errors
/// When this node must not take part.
pub(crate) async fn bootstrap(node: Arc<Node>) -> Result<(), BootstrapError> {
    let members = node.config.cluster.members().clone();
    let lowest = members.keys().next() == Some(node.id());
    let caller = &node.caller;
    let mut standings: BTreeMap<NodeId, Standing> = BTreeMap::new();
    let mut rejections = Rejections::default();
    let (mut logged, mut warned) = (false, false);
    let mut log_at = clock::now() + LOG_INTERVAL;
    let mut listens_until = None;
    while node.is_pristine() {
        for (id, peer) in members.iter().filter(|(id, _)| *id != node.id()) {
            if let Ok(Ok(Reply::Probe(standing))) =
                clock::timeout(ANSWER.of(&node.config), caller.probe(id, peer)).await
            {
                let against = standing.is_against(node.incarnation);
                if against && !std::mem::replace(&mut warned, true) {
                    warn!(peer = %id, "a member knows this node with a different data directory; waiting in case its membership is out of date");
                }
                standings.insert(id.clone(), standing);
            }
        }
        if let Some(peer) = rejections.believed(&standings, node.incarnation, clock::now()) {
            let (peer, node) = (peer.clone(), node.id().clone());
            return Err(BootstrapError::Wiped { peer, node });
        }
        if !may_initialize(members.len(), &standings) {
            listens_until = None;
        } else if !node.config.join {
            let until = *listens_until.get_or_insert_with(|| LISTEN.deadline(&node.config));
            let is_listening = clock::now() < until;
            fence_if_emptied(&node).await;
            if is_listening {
                // A leader is to come, so requests wait for it.
                node.note_call();
            } else if lowest {
                return initialize(&node, &members, &standings).await;
            }
        } else if lowest && !std::mem::replace(&mut logged, true) {
            info!("no member is in a cluster yet; waiting to be added, because --join is set");
        }
        if clock::now() >= log_at && !node.config.join {
            log_at = clock::now() + LOG_INTERVAL;
            let silent = silent(node.id(), &members, &standings).join(", ");
            if !silent.is_empty() {
                warn!(
                    silent,
                    "not bootstrapping: unreachable members may already form a cluster. Start them or fix the network"
                );
            }
        }
        clock::sleep(RETRY).await;
    }
    Ok(())
}

/// While no member has a log: fences this node if another group has called it, or another member is fenced.
async fn fence_if_emptied(node: &Node) {
    let mut others = Group {
        id: ANY_GROUP,
        members: node.config.cluster.members().clone(),
        ..Group::default()
    };
    others.members.remove(node.id());
    let no_table = Table::new(ANY_GROUP, BTreeMap::new()).version();
    let reports = node
        .groups
        .survey(&others, no_table, ANSWER.deadline(&node.config))
        .await;
    if node.is_expected() || reports.iter().flatten().any(|report| report.fenced.is_some()) {
        node.fence_as_emptied().await;
    }
}

/// The other members that have never answered.
fn silent<'m>(
    own: &NodeId,
    members: &'m BTreeMap<NodeId, Peer>,
    standings: &BTreeMap<NodeId, Standing>,
) -> Vec<&'m str> {
    let others = members.keys().filter(|id| *id != own);
    others
        .filter(|id| !standings.contains_key(*id))
        .map(NodeId::as_str)
        .collect()
}

/// Tracks how long other members have been rejecting this node's data directory.
#[derive(Debug, Default)]
struct Rejections {
    since: Option<Instant>,
}

impl Rejections {
    /// Returns the member whose rejection this node must believe, if any. That is the member with the latest
    /// membership, once it has expected another data directory for this node for [`GRACE`]. A member's last report
    /// still counts after it becomes unreachable.
    fn believed<'s>(
        &mut self,
        standings: &'s BTreeMap<NodeId, Standing>,
        own: u64,
        now: Instant,
    ) -> Option<&'s NodeId> {
        let latest = standings
            .iter()
            .max_by_key(|(_, standing)| standing.members_since);
        let against = latest.filter(|(_, standing)| standing.is_against(own));
        let Some((peer, _)) = against else {
            self.since = None;
            return None;
        };
        let since = *self.since.get_or_insert(now);
        (now.duration_since(since) >= GRACE).then_some(peer)
    }
}

/// Whether every other member has reported that it is in no cluster. A majority is not enough: a silent
/// member's data directory would not be recorded, so it could lose that directory unnoticed and vote again.
fn may_initialize(members: usize, standings: &BTreeMap<NodeId, Standing>) -> bool {
    let pristine = standings.values().filter(|standing| standing.pristine).count();
    pristine == members - 1
}

async fn initialize(
    node: &Node,
    members: &BTreeMap<NodeId, Peer>,
    standings: &BTreeMap<NodeId, Standing>,
) -> Result<(), BootstrapError> {
    let mut remembered = members.clone();
    for (id, peer) in &mut remembered {
        let own = (id == node.id()).then_some(node.incarnation);
        peer.incarnation = own.or_else(|| standings.get(id).map(|standing| standing.incarnation));
    }
    info!(members = remembered.len(), "bootstrapping the cluster");
    match node.raft.initialize(remembered).await {
        Ok(()) => Ok(()),
        // A leader reached us first: there is a cluster.
        Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
        Err(error) => Err(BootstrapError::Stopped(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use openraft::vote::leader_id_std::CommittedLeaderId;

    use super::*;
    use crate::raft::LogId;

    fn standings(pristine: usize, initialized: usize) -> BTreeMap<NodeId, Standing> {
        (0..pristine + initialized)
            .map(|n| {
                let standing = Standing {
                    incarnation: n as u64,
                    pristine: n < pristine,
                    expects: None,
                    members_since: None,
                };
                (format!("n{}", n + 2).parse().unwrap(), standing)
            })
            .collect()
    }

    /// The report of a member that knows the membership at this index.
    fn member(index: u64, expects: Option<u64>) -> Standing {
        Standing {
            incarnation: 1,
            pristine: false,
            expects,
            members_since: Some(LogId::new(CommittedLeaderId::new(1), index)),
        }
    }

    /// Whether the rejection is believed at each of these times (ms), given the members' reports at that
    /// time.
    fn believed(rounds: &[(u64, &[Standing])]) -> Vec<bool> {
        const OWN: u64 = 7;
        let (begun, mut rejections, mut standings) = (clock::now(), Rejections::default(), BTreeMap::new());
        let look = |(after_ms, reports): &(u64, &[Standing])| {
            let names = (2..).map(|n| format!("n{n}").parse().unwrap());
            standings.extend(names.zip(reports.iter().cloned()));
            let now = begun + Duration::from_millis(*after_ms);
            rejections.believed(&standings, OWN, now).is_some()
        };
        rounds.iter().map(look).collect()
    }

    const WIPED: Option<u64> = Some(9);
    const LATER: u64 = 3_000;

    #[test]
    fn whoever_is_turned_away_for_long_has_lost_its_directory() {
        let away = [member(5, WIPED), member(5, WIPED)];
        assert_eq!(
            believed(&[(0, &away), (2_999, &away), (LATER, &away)]),
            [false, false, true]
        );
        // A second member is reached late, and agrees.
        assert_eq!(believed(&[(0, &away[..1]), (LATER, &away)]), [false, true]);
        // The reports still count when no member responds any more.
        assert_eq!(believed(&[(0, &away), (LATER, &[])]), [false, true]);
    }

    /// This node replaces one of the same name, and one member was cut off when the old node was removed.
    #[test]
    fn a_member_that_lags_turns_nobody_away() {
        let (lags, knows) = (member(5, WIPED), member(8, None));
        let both = [lags.clone(), knows.clone()];
        assert_eq!(
            believed(&[(0, &both), (LATER, &both), (9 * LATER, &both)]),
            [false; 3]
        );
        // At first only the lagging member is reached, and it is not believed at once.
        assert_eq!(
            believed(&[(0, &both[..1]), (2_999, &both), (9 * LATER, &both)]),
            [false; 3]
        );
        // The lagging member has caught up, and this node was added with its current directory.
        let heard = [knows, member(9, Some(7))];
        assert_eq!(believed(&[(0, &both[..1]), (LATER, &heard)]), [false; 2]);
        // Added and then wiped again: the latest membership also counts against the node.
        let again = [lags, member(9, Some(11))];
        assert_eq!(believed(&[(0, &again), (LATER, &again)]), [false, true]);
        // A favourable report restarts the waiting period.
        let better = [member(8, None)];
        let worse = [member(9, WIPED)];
        assert_eq!(
            believed(&[
                (0, &[member(5, WIPED)]),
                (1_000, &better),
                (LATER, &worse),
                (5_999, &worse),
                (6_000, &worse)
            ]),
            [false, false, false, false, true]
        );
    }

    /// For every cluster size, a node initializes only if all others report that they are in no cluster. An existing
    /// cluster needs only a majority, which may include this (wiped) node and any silent member.
    #[test]
    fn no_second_cluster_can_be_made() {
        for members in 1..=7_usize {
            for pristine in 0..members {
                for initialized in 0..members - pristine {
                    let all_know_of_none = initialized == 0 && pristine == members - 1;
                    let may = may_initialize(members, &standings(pristine, initialized));
                    assert_eq!(
                        may, all_know_of_none,
                        "{members} members, {pristine} pristine, {initialized} not"
                    );
                }
            }
        }
    }
}
