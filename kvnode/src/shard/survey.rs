//! Compares this node's state with the other groups', and raises the fence if it has been lost or rolled back.
//!
//! Twice a second, each node of the first group calls every member of the other groups, and each of those calls every
//! member of the first group. A node that starts calls all groups before it serves, and so does one that gets no report
//! from the first group. Both sides of such a call learn the other's table. Emptied nodes learn from these calls that
//! they were a group ([`bootstrap`](crate::node::bootstrap)).
//!
//! A node that merely lags looks like one that has lost its state. So a node repeats a failed check after a read
//! barrier. Whatever another group has seen was committed before that barrier, so it must then be in this node's state.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tracing::{error, info};

use super::group;
use crate::config::timeout::Timeout;
use crate::env::clock::{self, Instant};
use crate::node::Node;
use crate::node::error::RouteError;
use crate::node::groups::{Call, Extension, GroupRequest, Report};
use crate::node::service::{RETRY, Service};
use crate::state::control::Control;
use crate::state::shard::Shard;
use crate::state::table::{Edit, FIRST_GROUP, Group, Table, TableVersion};

/// The time between the starts of two surveys.
const INTERVAL: Duration = Duration::from_millis(500);
/// The timeout of a survey.
const SURVEY: Timeout = Timeout::at_least_ms(500).round_trips(12);
/// How long a read barrier or a write may take.
const CALL: Timeout = Timeout::at_least_ms(2_000).round_trips(16);

/// Runs for as long as the node does.
pub(super) async fn run<S: Service>(service: &Arc<S>) {
    let node = service.node();
    let mut logged = None;
    let mut is_first_silent = false;
    loop {
        let begun = clock::now();
        if let Some(shard) = node.shard()
            && let Ok(table) = compare(node, &shard, &mut is_first_silent).await
        {
            node.note_verified();
            if node.is_leader() {
                // Ignore errors: the next survey tries again.
                let _ = exchange(service, table).await;
            }
        }
        let fenced = node.fenced();
        match &fenced {
            _ if fenced == logged => {}
            Some(why) => error!("{why}"),
            None => info!("the fence is lifted"),
        }
        logged = fenced;
        let interval = if node.is_verified() { INTERVAL } else { RETRY };
        clock::sleep(interval.saturating_sub(begun.elapsed()).max(RETRY)).await;
    }
}

/// Asks the other groups, and fences this node if their responses call for it. Returns the newest table.
/// `is_first_silent` records for the next survey whether the first group sent no report.
async fn compare(node: &Arc<Node>, shard: &Shard, is_first_silent: &mut bool) -> Result<Table, RouteError> {
    let asks_all = shard.holds_table() || !node.is_verified() || *is_first_silent;
    let groups = &shard.table.groups[..if asks_all { shard.table.groups.len() } else { 1 }];
    let others = groups.iter().filter(|group| group.id != shard.group);
    let surveys = join_all(others.map(|group| reports(node, group, &shard.table, SURVEY))).await;
    let reports: Vec<Report> = surveys.into_iter().flatten().collect();
    let is_from_first = |report: &Report| report.shard.is_some_and(|(id, _)| id == shard.table.first().id);
    *is_first_silent = !reports.iter().any(is_from_first);
    let mut table = &shard.table;
    if shard.holds_table() {
        for (_, version) in reports.iter().filter_map(|report| report.shard) {
            check_table(node, version, CALL.deadline(&node.config)).await?;
        }
    } else if let Some(newest) =
        (reports.iter().filter_map(|report| report.newer.as_ref())).max_by_key(|table| table.epoch)
    {
        table = newest;
        let shard = current(node, CALL.deadline(&node.config)).await?;
        if let Some(conflict) = shard.conflict_with(table) {
            node.raise_fence(Some(shard.group), conflict.to_string()).await;
        }
    }
    check_for_twin(node, shard, table).await?;
    Ok(table.clone())
}

/// Asks the members of `group` for their reports. Reports from nodes with another group id are dropped.
pub(super) async fn reports(node: &Node, group: &Group, table: &Table, limit: Timeout) -> Vec<Report> {
    let outcomes = node
        .groups
        .survey(group, table.version(), limit.deadline(&node.config))
        .await;
    let reports = outcomes.into_iter().flatten();
    reports
        .filter(|report| report.shard.is_some_and(|(id, _)| id == group.id))
        .collect()
}

/// The shard state after a read barrier.
async fn current(node: &Arc<Node>, deadline: Instant) -> Result<Arc<Shard>, RouteError> {
    node.barrier(deadline).await?;
    Ok(node.shard().expect("a cluster stays sharded"))
}

/// In the first group: fences this node if another group has `seen` a table that this group never had. Every table
/// comes from the first group, so this node's state must then be an old copy.
async fn check_table(node: &Arc<Node>, seen: TableVersion, deadline: Instant) -> Result<(), RouteError> {
    let is_behind = |shard: &Shard| shard.holds_table() && shard.table.version().is_behind(seen);
    if node.fenced().is_some() || !node.shard().is_some_and(|shard| is_behind(&shard)) {
        return Ok(());
    }
    let shard = current(node, deadline).await?;
    if is_behind(&shard) {
        let why = format!(
            "it is an old copy of {FIRST_GROUP}; its slot table has epoch {}, but another group has a different one \
             with epoch {}",
            shard.table.epoch, seen.epoch
        );
        node.raise_fence(Some(shard.group), why).await;
    }
    Ok(())
}

/// Fences this node if the table lists other nodes for its group, and those have a quorum of their own.
async fn check_for_twin(node: &Arc<Node>, shard: &Shard, table: &Table) -> Result<(), RouteError> {
    let listed = table.group(shard.group);
    let Some(listed) = listed.filter(|listed| listed.members != node.members() && node.fenced().is_none())
    else {
        return Ok(());
    };
    let reports = reports(node, listed, table, SURVEY).await;
    let is_twin = |report: &Report| report.incarnations.is_disjoint(&node.incarnations());
    if reports.is_empty() || !reports.iter().all(is_twin) {
        return Ok(());
    }
    node.barrier(CALL.deadline(&node.config)).await?;
    let status = node
        .groups
        .call(listed, &GroupRequest::Status, CALL.deadline(&node.config));
    if status.await.is_ok() && reports.iter().all(is_twin) {
        let addresses: Vec<_> = listed.members.values().map(|peer| peer.raft.as_str()).collect();
        let why = format!("another copy of {} runs at {}", listed.name, addresses.join(", "));
        node.raise_fence(Some(shard.group), why).await;
    }
    Ok(())
}

/// On a leader: installs `table` if it is newer than the group's copy, even if the group has been removed from it. Also
/// reports the group's members to the first group if the table lists different ones.
async fn exchange<S: Service>(service: &Arc<S>, table: Table) -> Result<(), RouteError> {
    let node = service.node();
    node.check_fence()?;
    let shard = node.shard().expect("a cluster stays sharded");
    let members = node.members();
    let deadline = CALL.deadline(&node.config);
    if table.epoch > shard.table.epoch {
        group::write(service, Control::Install(table.clone()).command(), deadline).await?;
    }
    if table.group(shard.group).is_some_and(|own| own.members != members) {
        let edit = Control::Edit(Edit::SetMembers(shard.group, members));
        group::control(service, table.first(), &edit, deadline).await?;
    }
    Ok(())
}

/// Checks this node's state against a call from another group, and fences the node if they disagree. The call shows
/// that the caller expects a group at this address, and may carry the version of the caller's table.
pub(super) async fn examine(node: &Arc<Node>, call: &Call, deadline: Instant) {
    let deadline = deadline.min(SURVEY.deadline(&node.config));
    if let Some(shard) = node.shard() {
        if let Some(Extension::Survey(table)) = call.extension
            && shard.group == call.group
        {
            // The check fails without a quorum. Ignore that, since the next call repeats it.
            let _ = check_table(node, table, deadline).await;
        }
    } else if node.is_pristine() {
        node.note_expected();
    } else if node.fenced().is_none()
        && node.leader_in_reach().is_some()
        && node.barrier(deadline).await.is_ok()
        && node.shard().is_none()
    {
        node.fence_as_emptied().await;
    }
}

/// This node's response to a caller that has the table `known`.
pub(super) fn report(node: &Node, known: TableVersion) -> Report {
    let shard = node.shard();
    let newer = shard.as_ref().filter(|shard| shard.table.epoch > known.epoch);
    Report {
        shard: shard.as_ref().map(|shard| (shard.group, shard.table.version())),
        newer: newer.map(|shard| shard.table.clone()),
        fenced: node.fenced(),
        incarnations: node.incarnations(),
        move_failure: node
            .groups
            .move_failure
            .lock()
            .clone()
            .filter(|_| node.is_leader()),
    }
}
