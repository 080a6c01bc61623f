//! Membership changes and leadership transfer.
//!
//! A node joins as a learner and becomes a voter only after it has caught up. Otherwise, whenever the quorum
//! needed it, every write would wait for it to copy all data. A node is removed only if a majority of the
//! remaining voters responds, unless the operator forces it.
//!
//! These checks take time, and other changes may be requested meanwhile. Each change therefore names the
//! membership that it was checked against (`Basis`), and Raft applies it only if that is still the latest.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::{Instant as _, WatchReceiver};
use openraft::errors::{ClientWriteError, PreconditionFailed, RaftError};
use openraft::raft::Precondition;

use crate::config::cluster::{NodeId, Peer};
use crate::config::timeout::Timeout;
use crate::env::clock;
use crate::node::Node;
use crate::raft::{LogId, StoredMembership, TypeConfig};
use crate::rpc::link::LinkError;
use crate::rpc::message::{Admin, AdminError, Reply, Request};
use crate::rpc::request_id;

/// The timeout for probing a node.
const ANSWER: Timeout = Timeout::at_least_ms(1_000).round_trips(8);
/// How long a transfer of leadership may take.
const TRANSFER: Timeout = Timeout::at_least_ms(3_000).round_trips(8).elections(2);
/// How long to wait for a new node to catch up. Replication to it continues after this timeout.
const CATCH_UP: Duration = Duration::from_secs(600);
/// The polling interval while waiting for a transfer or a catch-up.
const POLL: Duration = Duration::from_millis(10);

/// Executes an administrative request on the leader. If there is no leader, waits for one up to the default
/// request deadline.
///
/// # Errors
/// [`AdminError`] says whether anything may have been done.
pub(crate) async fn request(node: &Arc<Node>, admin: Admin) -> Result<(), AdminError> {
    let until = clock::now() + node.config.deadline;
    let mut half_way = None;
    loop {
        let answer = try_request(node, admin.clone()).await;
        match answer {
            Err(AdminError::HalfWay(why)) => half_way = Some(why),
            // Nothing was done, so a retry is safe.
            Err(AdminError::NotLeader(_)) if clock::now() + POLL < until => {}
            Err(AdminError::NotLeader(_) | AdminError::Refused(_)) if half_way.is_some() => {}
            answer => return answer,
        }
        if let Some(why) = half_way.take_if(|_| clock::now() + POLL >= until) {
            return Err(AdminError::Unknown(why));
        }
        clock::sleep(POLL).await;
    }
}

async fn try_request(node: &Arc<Node>, admin: Admin) -> Result<(), AdminError> {
    let leader = node.leader().ok_or(AdminError::NotLeader(None))?;
    if leader == *node.id() {
        // Spawned, so that it completes even if the caller stops waiting. A new node could otherwise remain a
        // learner.
        let node = node.clone();
        let carried = tokio::spawn(async move { carry_out(&node, admin).await });
        return carried
            .await
            .unwrap_or_else(|error| Err(AdminError::Unknown(error.to_string())));
    }
    match node
        .ask(&leader, Request::Admin(admin, request_id::current()))
        .await
    {
        Ok(Reply::Admin(answer)) => answer,
        Ok(other) => Err(AdminError::Unknown(format!(
            "unexpected reply from {leader}: {other:?}"
        ))),
        Err(LinkError::NotSent { .. }) => Err(AdminError::NotLeader(None)),
        Err(error @ LinkError::Broken { .. }) => Err(AdminError::Unknown(error.to_string())),
    }
}

/// Executes the request on this node, if it is the leader.
///
/// # Errors
/// [`AdminError`] says whether anything may have been done.
pub(crate) async fn carry_out(node: &Arc<Node>, admin: Admin) -> Result<(), AdminError> {
    match admin {
        Admin::Add {
            id,
            http,
            raft,
            voter,
        } => {
            add(
                node,
                id,
                Peer {
                    http,
                    raft,
                    incarnation: None,
                },
                voter,
            )
            .await
        }
        Admin::Remove { id, force } => remove(node, id, force).await,
        Admin::Transfer { to } => transfer(node, to).await,
    }
}

/// The membership against which a change was checked.
struct Basis {
    members: Arc<StoredMembership>,
}

impl Basis {
    /// The members now.
    ///
    /// # Errors
    /// If this node is the leader but not a voter. A removed leader keeps leading until shortly after its
    /// removal is committed (Ongaro 2014, section 4.2.2). openraft does not allow another change in that
    /// time, so the request must go to its successor.
    fn now(node: &Arc<Node>) -> Result<Basis, AdminError> {
        let members = node.membership();
        let basis = Basis { members };
        if node.is_leader() && !basis.voters().contains(node.id()) {
            return Err(AdminError::NotLeader(None));
        }
        Ok(basis)
    }

    fn voters(&self) -> BTreeSet<NodeId> {
        self.members.membership().voter_ids().collect()
    }

    fn peer(&self, id: &NodeId) -> Option<Peer> {
        self.members.membership().get_node(id).cloned()
    }

    /// Applies the change if the membership is still the same, and returns its log id.
    async fn change(
        &self,
        node: &Arc<Node>,
        change: ChangeMembers<NodeId, Peer>,
        departing: Departing,
    ) -> Result<LogId, AdminError> {
        let seen = *self.members.log_id();
        let unchanged = Precondition::LastMembershipLogId {
            last_membership_log_id: seen,
        };
        let retain = departing == Departing::Stay;
        let changed = node.raft.change_membership_if(change, retain, [unchanged]).await;
        let changed = changed.map(|changed| changed.log_id);
        changed.map_err(|error| match error {
            // A change's second step has its own precondition, so only a mismatch with `seen` means that
            // nothing was done.
            RaftError::APIError(ClientWriteError::PreconditionFailed(
                PreconditionFailed::LastMembershipLogIdMismatch { expected, .. },
            )) if expected == seen => AdminError::Refused(
                "the membership changed concurrently, so nothing was done: check the members and retry"
                    .to_owned(),
            ),
            error => match refusal(error) {
                // The first of the change's two steps is already in the log.
                AdminError::NotLeader(_) if *node.membership().log_id() != seen => {
                    AdminError::Unknown("leadership was lost during the change: retry".to_owned())
                }
                refused => refused,
            },
        })
    }
}

/// What happens to the nodes that stop being voters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Departing {
    /// They remain as learners.
    Stay,
    /// They are removed from the cluster.
    Go,
}

async fn add(node: &Arc<Node>, id: NodeId, mut peer: Peer, voter: bool) -> Result<(), AdminError> {
    let basis = Basis::now(node)?;
    let known = basis.peer(&id).map(|recorded| located(node, &id, &recorded));
    if let Some(known) = &known
        && (known.http != peer.http || known.raft != peer.raft)
    {
        let refusal = format!(
            "{id} is already a member, at {} and {}: remove it first",
            known.http, known.raft
        );
        return Err(AdminError::Refused(refusal));
    }
    let ask = node.caller.probe(&id, known.as_ref().unwrap_or(&peer));
    let probed = match clock::timeout(ANSWER.of(&node.config), ask).await {
        Ok(Ok(Reply::Probe(standing))) => Ok(standing),
        Ok(Ok(_)) => Err(format!("{} responds, but is not a kvnode", peer.raft)),
        Ok(Err(error)) => Err(format!("cannot reach {id} at {}: {error}", peer.raft)),
        Err(_) => Err(format!("{id} does not respond at {}", peer.raft)),
    };
    let standing = probed.map_err(AdminError::Refused)?;
    if node.shard().is_some() && known.is_none() {
        node.groups.check(&id, &peer).await.map_err(AdminError::Refused)?;
    }
    let mut member_since = *basis.members.log_id();
    if known.is_none() {
        if !standing.pristine {
            return Err(AdminError::Refused(format!(
                "{id} already has a log: restart it with an empty data directory, then add it"
            )));
        }
        peer.incarnation = Some(standing.incarnation);
        let change = ChangeMembers::AddNodes(BTreeMap::from([(id.clone(), peer)]));
        member_since = Some(basis.change(node, change, Departing::Stay).await?);
    }
    if !basis.voters().contains(&id) {
        catch_up(node, &id, member_since).await?;
    }
    if !voter {
        return Ok(());
    }
    // Do this even if the node is already a voter, for two reasons. It may vote in only one half of an unfinished joint
    // membership, which this change completes. And only a quorum can confirm that this node is still the leader.
    let change = ChangeMembers::AddVoterIds(BTreeSet::from([id.clone()]));
    let added = async { Basis::now(node)?.change(node, change, Departing::Stay).await };
    match added.await.map(drop) {
        // A concurrent request has already promoted it.
        Err(AdminError::Refused(_)) if voters_to_be(node).contains(&id) => Ok(()),
        // This request has already added the node as a learner, so it must not report that nothing was done.
        Err(AdminError::Refused(why)) if known.is_none() => Err(AdminError::Unknown(format!(
            "{id} was added as a learner, but not promoted to voter: {why}"
        ))),
        Err(AdminError::NotLeader(_)) if known.is_none() => Err(AdminError::HalfWay(format!(
            "{id} was added as a learner, but this node lost leadership before promoting it: retry"
        ))),
        added => added,
    }
}

/// Waits for a learner to catch up, in rounds (Ongaro 2014, section 4.2.1). Each round ends when the learner
/// has the log as it was at the round's start. It has caught up once a round takes no longer than an election
/// timeout.
async fn catch_up(node: &Arc<Node>, id: &NodeId, member_since: Option<LogId>) -> Result<(), AdminError> {
    let until = clock::now() + CATCH_UP;
    let soon = Duration::from_millis(node.config.election_max_ms);
    loop {
        let (begun, end) = (clock::now(), node.log.last_index());
        while matched(node, id, member_since)? < end {
            if clock::now() > until {
                return Err(AdminError::Unknown(format!(
                    "{id} was added as a learner, but has not caught up after {CATCH_UP:?}: retry"
                )));
            }
            clock::sleep(POLL).await;
        }
        if begun.elapsed() <= soon {
            return Ok(());
        }
    }
}

/// The highest log index that a member is known to have.
fn matched(node: &Arc<Node>, id: &NodeId, member_since: Option<LogId>) -> Result<Option<u64>, AdminError> {
    let lost = |why: &str| AdminError::Unknown(format!("{id} was added as a learner, but {why}: retry"));
    let metrics = node.raft.metrics();
    let metrics = metrics.borrow_watched();
    let members = &metrics.membership_config;
    // The metrics may not show the new member yet.
    if members.membership().get_node(id).is_none() && *members.log_id() > member_since {
        return Err(lost("has since been removed"));
    }
    let Some(progress) = &metrics.replication else {
        return Err(lost("this node lost leadership"));
    };
    let matched = progress.get(id).and_then(Option::as_ref);
    Ok(matched.map(|log_id| log_id.index))
}

async fn remove(node: &Arc<Node>, id: NodeId, force: bool) -> Result<(), AdminError> {
    let basis = Basis::now(node)?;
    if basis.peer(&id).is_none() {
        return Err(AdminError::Refused(format!("{id} is not a member")));
    }
    let voters = basis.voters();
    if !voters.contains(&id) {
        let change = ChangeMembers::RemoveNodes(BTreeSet::from([id]));
        return basis.change(node, change, Departing::Go).await.map(drop);
    }
    let left: BTreeSet<NodeId> = voters.into_iter().filter(|voter| *voter != id).collect();
    if left.is_empty() {
        return Err(AdminError::Refused(format!(
            "{id} is the last voter and cannot be removed"
        )));
    }
    let up = answering(node, &left).await.len();
    if up < left.len() / 2 + 1 && !force {
        return Err(AdminError::Refused(format!(
            "removing {id} would leave no quorum: only {up} of the remaining {} voters respond. Fix the others \
             first, or use --force (force=1)",
            left.len()
        )));
    }
    let change = ChangeMembers::RemoveVoters(BTreeSet::from([id]));
    basis.change(node, change, Departing::Go).await.map(drop)
}

async fn transfer(node: &Arc<Node>, to: Option<NodeId>) -> Result<(), AdminError> {
    if !node.is_leader() {
        return Err(AdminError::NotLeader(node.leader()));
    }
    let voters = voters(node);
    let to = match to {
        Some(to) if to == *node.id() => return Ok(()),
        Some(to) if !voters.contains(&to) => return Err(AdminError::Refused(format!("{to} is not a voter"))),
        Some(to) => to,
        None => successor(node)
            .await
            .ok_or_else(|| AdminError::Refused("no other voter responds".to_owned()))?,
    };
    if answering(node, &BTreeSet::from([to.clone()])).await.is_empty() {
        return Err(AdminError::Refused(format!("{to} does not respond")));
    }
    let failed = |error: &dyn std::fmt::Display| AdminError::Unknown(error.to_string());
    node.raft
        .trigger()
        .transfer_leader(to.clone())
        .await
        .map_err(|error| failed(&error))?;
    let limit = TRANSFER.of(&node.config);
    let deadline = clock::now() + limit;
    while node.leader().as_ref() != Some(&to) {
        if clock::now() > deadline {
            return Err(AdminError::Unknown(format!(
                "{to} did not become leader within {limit:?}"
            )));
        }
        clock::sleep(POLL).await;
    }
    Ok(())
}

/// The most up-to-date of the other voters that respond.
pub(crate) async fn successor(node: &Arc<Node>) -> Option<NodeId> {
    let answering = answering(node, &voters(node)).await;
    let progress = node.metrics().replication?;
    answering
        .into_iter()
        .filter(|voter| voter != node.id())
        .max_by_key(|voter| {
            progress
                .get(voter)
                .and_then(|matched| matched.as_ref().map(|id| id.index))
        })
}

/// A member with the addresses that this node uses for it. The `cluster` setting takes precedence, because the
/// membership keeps a node's old addresses after the node has moved.
pub(crate) fn located(node: &Node, id: &NodeId, recorded: &Peer) -> Peer {
    let configured = node.config.cluster.members().get(id);
    Peer {
        incarnation: recorded.incarnation,
        ..configured.unwrap_or(recorded).clone()
    }
}

/// The members that vote.
pub(crate) fn voters(node: &Arc<Node>) -> BTreeSet<NodeId> {
    node.membership().membership().voter_ids().collect()
}

/// The voters after the change in progress, if any, has completed.
fn voters_to_be(node: &Arc<Node>) -> BTreeSet<NodeId> {
    let members = node.membership();
    let halves = members.membership().get_joint_config();
    halves.last().cloned().unwrap_or_default()
}

/// The members that respond to a probe now. Past heartbeats are not used, because a node that has just died
/// must not count.
async fn answering(node: &Arc<Node>, members: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
    let caller = &node.caller;
    let limit = ANSWER.of(&node.config);
    let ask = |id: &NodeId| {
        let (id, peer, caller) = (id.clone(), node.peer(id), caller.clone());
        let own = id == *node.id();
        tokio::spawn(async move {
            let peer = peer?;
            if !own {
                clock::timeout(limit, caller.probe(&id, &peer)).await.ok()?.ok()?;
            }
            Some(id)
        })
    };
    let asked: Vec<_> = members.iter().map(ask).collect();
    let mut answering = BTreeSet::new();
    for answer in asked {
        answering.extend(answer.await.ok().flatten());
    }
    answering
}

/// The time since each member last responded to this leader; empty on other nodes.
pub(crate) fn silence(node: &Arc<Node>) -> BTreeMap<NodeId, Option<Duration>> {
    let metrics = node.metrics();
    let heard = metrics.heartbeat.unwrap_or_default();
    heard
        .into_iter()
        .map(|(id, at)| {
            let silence = if id == *node.id() {
                Some(Duration::ZERO)
            } else {
                at.map(|at| at.elapsed())
            };
            (id, silence)
        })
        .collect()
}

fn refusal(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> AdminError {
    match error {
        RaftError::APIError(ClientWriteError::ForwardToLeader(forward)) => {
            AdminError::NotLeader(forward.leader_id)
        }
        RaftError::APIError(ClientWriteError::ChangeMembershipError(error)) => {
            AdminError::Refused(error.to_string())
        }
        error => AdminError::Unknown(error.to_string()),
    }
}

#[cfg(test)]
mod tests;
