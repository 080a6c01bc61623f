//! An operator's requests: listing the shards, and editing the slot table. Any node takes them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt;
use futures_util::future::{join_all, try_join_all};

use super::group::{self, unexpected};
use super::survey;
use crate::config::timeout::Timeout;
use crate::env::clock::{self, Instant};
use crate::env::rng;
use crate::node::Node;
use crate::node::error::RouteError;
use crate::node::groups::{ANY_GROUP, GroupStatus};
use crate::node::service::Service;
use crate::state::control::Control;
use crate::state::table::{Edit, Group, GroupId, Members, Table};

/// How long a listing waits for the status of each group.
const STATUS: Timeout = Timeout::at_least_ms(500).round_trips(12);
/// How often the end of the moves is checked for.
const POLL: Duration = Duration::from_millis(20);

/// The state of a cluster's groups. One that is not sharded is listed as one group.
pub(crate) struct Listing {
    pub(crate) table: Table,
    /// For each group of the table: its status, or why it does not serve.
    pub(crate) statuses: Vec<Result<GroupStatus, String>>,
    /// Why the move in progress cannot proceed.
    pub(crate) blocked: Option<String>,
}

pub(crate) async fn list<S: Service>(service: &Arc<S>, deadline: Instant) -> Result<Listing, RouteError> {
    let Some(table) = current(service, deadline).await? else {
        let status = group::own_status(service, deadline).await?;
        return Ok(Listing {
            table: Table::new(ANY_GROUP, status.members.clone()),
            statuses: vec![Ok(status)],
            blocked: None,
        });
    };
    let deadline = deadline.min(STATUS.deadline(&service.node().config));
    let statuses = table.groups.iter().map(|group| {
        group::status(service, group, deadline).map_err(|error| match error {
            RouteError::Fenced(why) => why,
            error => format!("{} cannot be reached, or has no leader ({error})", group.name),
        })
    });
    let (statuses, failure) = tokio::join!(join_all(statuses), move_failure(service.node(), &table));
    let is_party = |group: &Group| {
        table
            .moving
            .is_some_and(|moving| [moving.from, moving.to].contains(&group.id))
    };
    let mut parties = table
        .groups
        .iter()
        .zip(&statuses)
        .filter(|(group, _)| is_party(group));
    let problem = parties.find_map(|(_, status)| status.as_ref().err().cloned());
    Ok(Listing {
        blocked: problem.or(failure),
        table,
        statuses,
    })
}

/// Why the source's leader has failed to copy the slots that are moving, such as a full destination.
async fn move_failure(node: &Node, table: &Table) -> Option<String> {
    let moving = table.moving?;
    let (from, to) = (table.group(moving.from)?, table.group(moving.to)?);
    let reports = survey::reports(node, from, table, STATUS).await;
    let mut failures = reports.into_iter().filter_map(|report| report.move_failure);
    let (_, why) = failures.find(|(id, _)| *id == moving.id)?;
    Some(format!("{} cannot copy them to {}: {why}", from.name, to.name))
}

/// Commits the edit that `choose` makes for the current table. The moves that follow from it run in the background.
pub(crate) async fn edit<S: Service>(
    service: &Arc<S>,
    choose: impl FnOnce(&Table) -> Result<Edit, RouteError>,
    deadline: Instant,
) -> Result<(), RouteError> {
    let table = current(service, deadline).await?;
    let table =
        table.ok_or_else(|| RouteError::refused("the cluster has only one group: add a group first"))?;
    group::control(service, table.first(), &Control::Edit(choose(&table)?), deadline).await
}

/// Waits until no slot is left to move, and returns whether that was before the deadline.
pub(crate) async fn moves_finish<S: Service>(service: &Arc<S>, deadline: Instant) -> bool {
    while clock::now() < deadline {
        if matches!(current(service, deadline).await, Ok(Some(table)) if table.pending() == 0) {
            return true;
        }
        clock::sleep(POLL).await;
    }
    false
}

/// The id of the group with this name.
pub(crate) fn find(table: &Table, name: &str) -> Result<GroupId, RouteError> {
    table.named(name).map(|group| group.id).ok_or_else(|| {
        let names: Vec<_> = table.groups.iter().map(|group| group.name.as_str()).collect();
        RouteError::refused(format!(
            "there is no group {name}; the groups are {}",
            names.join(", ")
        ))
    })
}

/// Adds a running, empty cluster to this one as a group, without any slots yet. If the request fails midway, repeating
/// it completes the change.
pub(crate) async fn add_group<S: Service>(
    service: &Arc<S>,
    name: String,
    members: Members,
    deadline: Instant,
) -> Result<(), RouteError> {
    // All checks come first: sharding a cluster cannot be undone.
    let node = service.node();
    check_members(node, &members).await?;
    let mut new = Group {
        id: ANY_GROUP,
        name,
        members,
        ..Group::default()
    };
    let status = group::status(service, &new, deadline).await?;
    new.members = status.members.clone();
    check_members(node, &new.members).await?;
    let existing = current(service, deadline).await?;
    let table = existing
        .clone()
        .unwrap_or_else(|| Table::new(fresh_id(), node.members()));
    let id = admit(&table, &new, &status)?;
    let add = Edit::AddGroup {
        id,
        name: new.name.clone(),
        members: new.members.clone(),
    };
    table.edited(add.clone()).map_err(RouteError::refused)?;

    if existing.is_none() {
        check_members(node, &table.first().members).await?;
        let join = Control::Join(table.first().id, table.clone());
        group::write(service, join.command(), deadline).await?;
    }
    group::control(service, &new, &Control::Join(id, table.clone()), deadline).await?;
    group::control(service, table.first(), &Control::Edit(add), deadline).await
}

/// Checks that the cluster with this `status` may join as a group, and returns its group id. The id is new unless an
/// earlier attempt has already assigned one.
fn admit(table: &Table, new: &Group, status: &GroupStatus) -> Result<GroupId, RouteError> {
    let is_first = |raft: &String| table.first().members.values().any(|peer| peer.raft == *raft);
    match &status.shard {
        Some(shard) if shard.table.first().id == table.first().id => Ok(shard.group),
        Some(_) => Err(RouteError::refused(
            "these nodes belong to another sharded cluster",
        )),
        None if new.members.values().any(|peer| is_first(&peer.raft)) => Err(RouteError::refused(
            "these nodes are this cluster's own: start the new group with a --cluster of its own",
        )),
        None if status.keys > 0 => Err(RouteError::refused(format!(
            "a new group must be empty, but these nodes hold {} keys",
            status.keys
        ))),
        None => Ok(fresh_id()),
    }
}

pub(crate) fn fresh_id() -> GroupId {
    rng::random_u64().max(ANY_GROUP + 1)
}

/// Checks that all members support sharding. Every one must respond, because a member that is down may run a version
/// without it.
pub(super) async fn check_members(node: &Node, members: &Members) -> Result<(), RouteError> {
    let checks = members.iter().map(|(id, peer)| node.groups.check(id, peer));
    try_join_all(checks).await.map(drop).map_err(RouteError::refused)
}

/// The table as the first group has it now; none if the cluster is not sharded.
pub(super) async fn current<S: Service>(
    service: &Arc<S>,
    deadline: Instant,
) -> Result<Option<Table>, RouteError> {
    if service.node().shard().is_none() {
        service.barrier(deadline).await?;
    }
    let Some(shard) = service.node().shard() else {
        service.node().check_fence()?;
        return Ok(None);
    };
    let first = group::status(service, shard.table.first(), deadline).await?;
    Ok(Some(first.shard.ok_or_else(unexpected)?.table))
}
