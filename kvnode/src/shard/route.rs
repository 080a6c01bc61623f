//! Sends each read and write to the group that serves its key, and merges the scans of all groups.
//!
//! A cluster that is not sharded takes the same path: its one group serves every slot. The futures for remote calls are
//! boxed, so that they do not enlarge the future of every local request.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::try_join_all;

use super::group::{self, unexpected};
use crate::config::timeout::Timeout;
use crate::env::clock::{self, Instant};
use crate::node::Node;
use crate::node::error::RouteError;
use crate::node::groups::{ANY_GROUP, GroupReply, GroupRequest};
use crate::node::read::{self, Entries, Freshness, Read, Scan};
use crate::node::service::{Level, Service};
use crate::state::command::{Applied, Command, Versioned};
use crate::state::slots::{SlotSet, slot_of, slot_of_prefix};
use crate::state::table::{Group, GroupId, Table};

/// The pause before a request is repeated while its slot is being handed over.
const PAUSE: Duration = Duration::from_millis(5);
/// A request is not repeated this close to its deadline, so that it fails as not applied rather than as unknown.
const MARGIN: Timeout = Timeout::at_least_ms(100).round_trips(2);
/// How long a scan waits for groups to advance their revisions.
const ADVANCE: Timeout = Timeout::at_least_ms(1_000).round_trips(12);

/// Applies a command in the group of its first key.
pub(crate) async fn write<S: Service>(
    service: &Arc<S>,
    command: Command,
    deadline: Instant,
) -> Result<Applied, RouteError> {
    service.node().admit(deadline).await?;
    let key = command.operation.keys().next().map_or("", |key| key);
    let here = match elsewhere(service.node(), key) {
        None => group::write(service, command.clone(), deadline).await,
        Some(group) => Err(RouteError::Elsewhere(group)),
    };
    let Err(RouteError::Elsewhere(group)) = here else {
        return here;
    };
    let request = GroupRequest::Write(command.clone());
    match Box::pin(follow(service, key, group, request, deadline)).await? {
        GroupReply::Write(applied) => Ok(applied),
        _ => Err(unexpected()),
    }
}

/// Reads a key in its group.
pub(crate) async fn get<S: Service>(
    service: &Arc<S>,
    key: &Arc<str>,
    freshness: Freshness,
    deadline: Instant,
) -> Result<Read<Option<Versioned>>, RouteError> {
    group::admit_read(service.node(), freshness, deadline).await?;
    let here = match elsewhere(service.node(), key) {
        None => read::get(service, key, freshness, deadline).await,
        Some(group) => Err(RouteError::Elsewhere(group)),
    };
    let Err(RouteError::Elsewhere(group)) = here else {
        return here;
    };
    let request = GroupRequest::Get(key.clone(), freshness);
    match Box::pin(follow(service, key, group, request, deadline)).await? {
        GroupReply::Get(read) => Ok(read),
        _ => Err(unexpected()),
    }
}

fn elsewhere(node: &Node, key: &str) -> Option<GroupId> {
    node.machine.look(|state| state.elsewhere(key))
}

/// Sends the request to the group `next`, and follows redirects until a group serves the key.
async fn follow<S: Service>(
    service: &Arc<S>,
    key: &str,
    mut next: GroupId,
    mut request: GroupRequest,
    deadline: Instant,
) -> Result<GroupReply, RouteError> {
    let mut redirected = false;
    loop {
        let shard = service.node().shard();
        let result = match shard.as_ref().map(|shard| &shard.table) {
            // If `next` is too new to be in this node's table, ask the slot's owner according to that table.
            Some(table) => {
                let group = table.group(next).unwrap_or_else(|| table.owner(slot_of(key)));
                group::call(service, group, &request, deadline).await
            }
            // The leader is ahead of this node, which has yet to learn that the cluster is sharded.
            None => Err(RouteError::Elsewhere(next)),
        };
        match result {
            Err(RouteError::Elsewhere(group)) if MARGIN.deadline(&service.node().config) < deadline => {
                next = group;
            }
            result => return result,
        }
        if std::mem::replace(&mut redirected, true) {
            // Two stale replicas could redirect to each other forever, so read linearizably from now on.
            if let GroupRequest::Get(_, freshness) = &mut request {
                freshness.level = Level::Linearizable;
            }
            clock::sleep(PAUSE).await;
        }
    }
}

/// Reads a page of keys. Each slot is read at one point in time, but different groups at different ones.
pub(crate) async fn scan<S: Service>(
    service: &Arc<S>,
    scan: &Scan,
    mut freshness: Freshness,
    deadline: Instant,
) -> Result<Read<Entries>, RouteError> {
    group::admit_read(service.node(), freshness, deadline).await?;
    let only = slot_of_prefix(&scan.prefix);
    let (mut retried, mut advanced) = (false, false);
    loop {
        let Some(shard) = service.node().shard() else {
            let page = read::scan(service, scan, freshness, deadline).await?;
            if page.found.slots == SlotSet::ALL {
                return Ok(page);
            }
            // The cluster has been sharded meanwhile.
            continue;
        };
        let (table, request) = (&shard.table, GroupRequest::Scan(scan.clone(), freshness));
        let owns = |group: &Group| only.map_or(!group.slots.is_empty(), |slot| group.slots.contains(slot));
        // This node's table may be outdated, so a retry also asks the groups that own none of the slots. Their errors
        // are ignored, because such groups may well be down.
        let groups = table.groups.iter().filter(|group| retried || owns(group));
        let calls = groups.map(|group| {
            let reply = group::call(service, group, &request, deadline);
            reply.map(move |reply| match reply {
                Ok(GroupReply::Page(page, watchable_from)) => Ok(Some((group, *page, watchable_from))),
                Ok(_) => Err(unexpected()),
                Err(error) if owns(group) => Err(error),
                Err(_) => Ok(None),
            })
        });
        let pages: Vec<_> = try_join_all(calls).await?.into_iter().flatten().collect();
        let scanned = pages.iter().map(|(_, page, _)| page.found.slots);
        let is_complete = match only {
            Some(slot) => scanned.filter(|slots| slots.contains(slot)).count() == 1,
            None => SlotSet::not_covered_once(scanned).is_none(),
        };
        if is_complete {
            if !std::mem::replace(&mut advanced, true)
                && make_watchable(service, table, &pages, deadline).await
            {
                continue;
            }
            return Ok(merge(scan, pages.into_iter().map(|(_, page, _)| page).collect()));
        }
        if MARGIN.deadline(&service.node().config) >= deadline {
            return Err(RouteError::Elsewhere(ANY_GROUP));
        }
        (retried, freshness.level) = (true, Level::Linearizable);
        clock::sleep(PAUSE).await;
    }
}

/// Makes sure that a watch can start from a scan's index, which is the lowest revision among `pages`.
///
/// An idle group's revision may be so low that busier groups no longer keep their changes after it. In that case, this
/// advances the groups that lag. Returns true if it did, and the scan should then be repeated.
async fn make_watchable<S: Service>(
    service: &Arc<S>,
    table: &Table,
    pages: &[(&Group, Read<Entries>, u64)],
    deadline: Instant,
) -> bool {
    let floor = pages.iter().map(|(.., watchable_from)| *watchable_from);
    let floor = floor.fold(table.settled_at(), u64::max);
    if pages.iter().all(|(_, page, _)| page.index >= floor) {
        return false;
    }
    let latest = pages.iter().map(|(_, page, _)| page.index).fold(floor, u64::max);
    let lagging = pages.iter().filter(|(_, page, _)| page.index < latest);
    // The scan itself must not fail or wait long because a group cannot write.
    let limit = ADVANCE
        .of(&service.node().config)
        .min(deadline.saturating_duration_since(clock::now()) / 3);
    let lagging = lagging.map(|(group, ..)| *group).collect();
    group::advance(service, lagging, latest, clock::now() + limit)
        .await
        .is_ok()
}

/// Merges the pages of several groups into one. Its index is the lowest of theirs, so a watch from it misses nothing.
fn merge(scan: &Scan, mut pages: Vec<Read<Entries>>) -> Read<Entries> {
    pages.sort_by_key(|page| page.index);
    if pages.len() == 1 {
        return pages.remove(0);
    }
    // A group whose page is full has more keys after its last one. End the merged page at the lowest such last key, so
    // that none of them is skipped.
    let full = pages.iter().filter(|page| page.found.more);
    let end = full
        .filter_map(|page| page.found.entries.last())
        .map(|(key, _)| key)
        .min();
    let all = pages.iter().flat_map(|page| &page.found.entries);
    let mut entries: Vec<_> = all.filter(|(key, _)| end.is_none_or(|end| key <= end)).collect();
    entries.sort_by_key(|(key, _)| key);
    let mut found = scan.page(SlotSet::ALL, entries.into_iter().map(|(key, entry)| (key, entry)));
    found.more |= end.is_some();
    Read {
        found,
        term: pages[0].term,
        index: pages[0].index,
        lag_ms: pages.iter().filter_map(|page| page.lag_ms).max(),
    }
}
