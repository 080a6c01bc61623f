//! Executes a request in a group: locally if it is this node's group, otherwise at one of its members.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;

use crate::env::clock::{self, Instant};
use crate::node::Node;
use crate::node::error::RouteError;
use crate::node::groups::{GroupChanges, GroupReply, GroupRequest, GroupStatus};
use crate::node::read::{self, Freshness};
use crate::node::service::{Level, ReadError, Service, WriteError};
use crate::node::watch::{Keys, Update, Watch, WatchError};
use crate::state::command::{Applied, Command};
use crate::state::control::{Control, Rejection};
use crate::state::table::Group;

/// How long a request for changes waits if there are none. It is short because the watch learns its new position only
/// from the response, and that position must not fall out of the change log.
const POLL: Duration = Duration::from_millis(500);

pub(super) async fn call<S: Service>(
    service: &Arc<S>,
    group: &Group,
    request: &GroupRequest,
    deadline: Instant,
) -> Result<GroupReply, RouteError> {
    let node = service.node();
    if node.shard().is_some_and(|shard| shard.group == group.id) {
        admit(node, request, deadline).await?;
        serve(service, request, deadline).await
    } else {
        node.groups.call(group, request, deadline).await
    }
}

/// Fails if the fence forbids a request that is addressed to this node's group.
pub(super) async fn admit(node: &Node, request: &GroupRequest, deadline: Instant) -> Result<(), RouteError> {
    match request {
        GroupRequest::Ping => Ok(()),
        GroupRequest::Status => node.check_fence(),
        GroupRequest::Get(_, freshness) | GroupRequest::Scan(_, freshness) => {
            admit_read(node, *freshness, deadline).await
        }
        GroupRequest::Write(_) | GroupRequest::Changes { .. } => node.admit(deadline).await,
    }
}

/// Fails if the fence forbids a read. A stale read must work without a quorum, so it does not wait for a node that has
/// just started to be verified.
pub(super) async fn admit_read(
    node: &Node,
    freshness: Freshness,
    deadline: Instant,
) -> Result<(), RouteError> {
    if freshness.level == Level::Stale && freshness.min_index.is_none() {
        node.check_fence()
    } else {
        node.admit(deadline).await
    }
}

/// Applies a control command in a group.
pub(super) async fn control<S: Service>(
    service: &Arc<S>,
    group: &Group,
    control: &Control,
    deadline: Instant,
) -> Result<(), RouteError> {
    let request = GroupRequest::Write(control.command());
    call(service, group, &request, deadline).await.map(drop)
}

/// Raises the revisions of these groups to at least `revision`.
pub(super) async fn advance<S: Service>(
    service: &Arc<S>,
    groups: Vec<&Group>,
    revision: u64,
    deadline: Instant,
) -> Result<(), RouteError> {
    let advance = Control::Advance(revision);
    let calls = groups
        .iter()
        .map(|group| control(service, group, &advance, deadline));
    try_join_all(calls).await.map(drop)
}

pub(super) async fn status<S: Service>(
    service: &Arc<S>,
    group: &Group,
    deadline: Instant,
) -> Result<GroupStatus, RouteError> {
    match call(service, group, &GroupRequest::Status, deadline).await? {
        GroupReply::Status(status) => Ok(*status),
        _ => Err(unexpected()),
    }
}

/// The error for a reply that does not match its request.
pub(super) fn unexpected() -> RouteError {
    WriteError::Unknown("unexpected reply from another group".to_owned()).into()
}

/// Serves a request in this node's group.
pub(super) async fn serve<S: Service>(
    service: &Arc<S>,
    request: &GroupRequest,
    deadline: Instant,
) -> Result<GroupReply, RouteError> {
    Ok(match request {
        GroupRequest::Ping => GroupReply::Pong,
        GroupRequest::Status => GroupReply::Status(Box::new(own_status(service, deadline).await?)),
        GroupRequest::Write(command) => GroupReply::Write(write(service, command.clone(), deadline).await?),
        GroupRequest::Get(key, freshness) => {
            GroupReply::Get(read::get(service, key, *freshness, deadline).await?)
        }
        GroupRequest::Scan(scan, freshness) => {
            let page = Box::new(read::scan(service, scan, *freshness, deadline).await?);
            let machine = &service.node().machine;
            GroupReply::Page(page, machine.look_at_feed(|feed, _| feed.watchable_from()))
        }
        GroupRequest::Changes { keys, after, wait } => match changes(service, keys, *after, *wait).await {
            Ok(changes) => GroupReply::Changes(Some(changes)),
            Err(WatchError::Compacted { .. }) => GroupReply::Changes(None),
            Err(WatchError::Fenced(why)) => return Err(RouteError::Fenced(why)),
            Err(_) => return Err(ReadError::NoLeader.into()),
        },
    })
}

/// Applies a command in this node's group.
pub(super) async fn write<S: Service>(
    service: &Arc<S>,
    command: Command,
    deadline: Instant,
) -> Result<Applied, RouteError> {
    let applied = service.write(command, deadline).await?;
    Rejection::of(&applied.outcome).map_or(Ok(applied), |rejection| Err(rejection.into()))
}

pub(super) async fn own_status<S: Service>(
    service: &Arc<S>,
    deadline: Instant,
) -> Result<GroupStatus, RouteError> {
    service.barrier(deadline).await?;
    let node = service.node();
    let (members, leader) = (node.members(), node.leader());
    Ok(node.machine.look(|state| GroupStatus {
        shard: state.shard().map(|shard| (**shard).clone()),
        members,
        leader,
        revision: state.revision(),
        keys: state.len() as u64,
        bytes: state.bytes(),
    }))
}

async fn changes<S: Service>(
    service: &Arc<S>,
    keys: &Keys,
    after: u64,
    wait: bool,
) -> Result<GroupChanges, WatchError> {
    let node = service.node();
    let mut watch = Watch::start(service.clone(), keys.clone(), Some(after)).await?;
    let latest = node.machine.look_at_feed(|feed, _| feed.latest());
    let mut batch = watch.advance()?;
    while batch.is_empty() && watch.after() < latest {
        batch = watch.advance()?;
    }
    if wait
        && batch.is_empty()
        && let Ok(update) = clock::timeout(POLL, watch.next()).await
        && let Update::Changes(next) = update?
    {
        batch = next;
    }
    Ok(GroupChanges {
        batch,
        until: watch.after(),
        latest,
        // Read the epoch last. Then, if slots were handed over before `until`, the table of this epoch names their new
        // group.
        epoch: node.shard().map_or(0, |shard| shard.table.epoch),
    })
}
