//! A watch over all groups: their changes, merged in the order of revisions.
//!
//! Revisions serve as Lamport clocks (Lamport 1978). A change is returned once every group has reached its revision,
//! because no group can then make an earlier one; groups that lag are told to advance. A handover raises the
//! destination's revision to the source's, so the changes of one key stay in order across moves, and one number is
//! enough to resume from.
//!
//! A group without slots makes no changes, so it is asked only for those from before it handed its last slots over.

use std::sync::Arc;

use futures_util::TryFutureExt;
use futures_util::future::{join_all, select_all, try_join_all};

use super::group::{self, unexpected};
use crate::config::timeout::Timeout;
use crate::env::clock::{self, Instant};
use crate::node::error::RouteError;
use crate::node::groups::{GroupChanges, GroupReply, GroupRequest, GroupStatus};
use crate::node::service::{RETRY, Service};
use crate::node::watch::{self as local, Batch, KEEP_ALIVE, Keys, Update, WatchError};
use crate::state::table::{Group, Table};

/// How long a group may be out of reach before the watch ends. A failover takes a fraction of it.
const TIMEOUT: Timeout = Timeout::at_least_ms(3_000).round_trips(16).elections(4);

/// A position in the changes of the whole cluster.
pub(crate) struct Watch<S> {
    service: Arc<S>,
    keys: Keys,
    after: u64,
    /// Until the cluster is sharded, this node's own changes are all there are.
    local: Option<local::Watch<S>>,
}

impl<S: Service> Watch<S> {
    /// Starts after the revision `from`, or else after every write that was acknowledged before the call.
    pub(crate) async fn start(service: Arc<S>, keys: Keys, from: Option<u64>) -> Result<Self, WatchError> {
        let admitted = service
            .node()
            .admit(TIMEOUT.deadline(&service.node().config))
            .await;
        admitted.map_err(|error| ended(error, from.unwrap_or(0)))?;
        let local = local::Watch::start(service.clone(), keys.clone(), from).await;
        let mut watch = Watch {
            service,
            keys,
            after: from.unwrap_or(0),
            local: None,
        };
        let Some(shard) = watch.service.node().shard() else {
            let local = local?;
            (watch.after, watch.local) = (local.after(), Some(local));
            return Ok(watch);
        };
        let deadline = TIMEOUT.deadline(&watch.service.node().config);
        let now = watch.synchronize(&shard.table, deadline).await;
        let now = now.map_err(|error| ended(error, watch.after))?;
        watch.after = from.unwrap_or(now);
        watch.ask_all(&shard.table, deadline).await?;
        Ok(watch)
    }

    /// The revision up to which all changes have been returned. Another watch can resume from it, at any node.
    pub(crate) fn after(&self) -> u64 {
        self.after
    }

    /// Waits for the next update. Dropping the future loses no change.
    pub(crate) async fn next(&mut self) -> Result<Update, WatchError> {
        let node = self.service.node().clone();
        if let Some(local) = self.local.as_mut().filter(|_| node.shard().is_none()) {
            let update = local.next().await;
            if node.shard().is_none() {
                self.after = local.after();
                return update;
            }
        }
        tokio::select! {
            biased;
            () = node.work.ending() => Err(WatchError::Stopping),
            update = Box::pin(self.next_merged()) => update,
        }
    }

    async fn next_merged(&mut self) -> Result<Update, WatchError> {
        let keep_alive = clock::now() + KEEP_ALIVE;
        let mut deadline = TIMEOUT.deadline(&self.service.node().config);
        loop {
            let shard = self.service.node().shard().expect("a cluster stays sharded");
            let table = &shard.table;
            let (asked, parts) = match self.ask_all(table, deadline).await {
                Ok((asked, parts)) if parts.iter().all(|part| part.epoch <= table.epoch) => (asked, parts),
                // A group has a newer table or did not respond. Retry, because a newer table may add a group that was
                // not asked, or drop the one that did not respond.
                Ok(_) | Err(WatchError::CutOff { .. }) if clock::now() + 2 * RETRY < deadline => {
                    clock::sleep(RETRY).await;
                    continue;
                }
                failed => return Err(failed.err().unwrap_or(WatchError::CutOff { after: self.after })),
            };
            let horizon = parts.iter().map(|part| part.until).min().unwrap_or(self.after);
            let latest = parts
                .iter()
                .map(|part| part.latest)
                .fold(table.settled_at(), u64::max);
            let batch = Batch::merged(parts.iter().map(|part| &part.batch), horizon);
            self.after = horizon;
            if !batch.is_empty() {
                return Ok(Update::Changes(batch));
            }
            let groups = || asked.iter().copied().zip(&parts);
            // Advance only the groups that returned no changes. In the others, `until` is just where the batch ended,
            // so they do not hold the watch back.
            let lagging = groups().filter(|(_, part)| part.until < latest && part.batch.is_empty());
            let advanced = group::advance(
                &self.service,
                lagging.map(|(group, _)| group).collect(),
                latest,
                deadline,
            )
            .await;
            if advanced.is_err() {
                // Retry without renewing the deadline, so that the watch ends if the failure lasts.
                clock::sleep(RETRY).await;
                continue;
            }
            if parts.iter().all(|part| part.batch.is_empty()) {
                if clock::now() >= keep_alive {
                    return Ok(Update::Progress);
                }
                let polls =
                    groups().map(|(group, part)| Box::pin(self.ask(group, part.until, true, deadline)));
                // Wait until any group responds. The result is not needed, because the next round asks every group
                // again.
                let _ = select_all(polls).await;
            }
            deadline = TIMEOUT.deadline(&self.service.node().config);
        }
    }

    /// Brings all groups that serve slots to one revision, and returns it. Every later write has a higher one.
    async fn synchronize(&self, table: &Table, deadline: Instant) -> Result<u64, RouteError> {
        let status =
            |group| group::status(&self.service, group, deadline).map_ok(move |status| (group, status));
        let (idle, owners): (Vec<_>, Vec<_>) = table.groups.iter().partition(|group| group.slots.is_empty());
        let mut statuses = try_join_all(owners.into_iter().map(status)).await?;
        if statuses
            .iter()
            .any(|(_, status)| may_have_handed_over(status, table))
        {
            statuses.extend(join_all(idle.into_iter().map(status)).await.into_iter().flatten());
        }
        let revisions = statuses.iter().map(|(_, status)| status.revision);
        let now = revisions.fold(table.settled_at(), u64::max);
        let lagging = statuses.iter().filter(|(_, status)| status.revision < now);
        group::advance(
            &self.service,
            lagging.map(|(group, _)| *group).collect(),
            now,
            deadline,
        )
        .await?;
        Ok(now)
    }

    /// The groups that may have made changes after the watch's position, and the next changes of each.
    async fn ask_all<'t>(
        &self,
        table: &'t Table,
        deadline: Instant,
    ) -> Result<(Vec<&'t Group>, Vec<GroupChanges>), WatchError> {
        let after = self.after;
        let replies = self.gather(table, deadline).await;
        let (mut asked, mut parts) = (Vec::new(), Vec::new());
        for (group, changes) in replies.map_err(|error| ended(error, after))? {
            match changes {
                Some(changes) => {
                    asked.push(group);
                    parts.push(changes);
                }
                None if self.concerns(table, group) => return Err(WatchError::Compacted { after }),
                None => {}
            }
        }
        if after < table.watch_floor {
            return Err(WatchError::Compacted { after });
        }
        Ok((asked, parts))
    }

    async fn gather<'t>(
        &self,
        table: &'t Table,
        deadline: Instant,
    ) -> Result<Vec<(&'t Group, Option<GroupChanges>)>, RouteError> {
        self.service.node().check_fence()?;
        let ask = |group| {
            self.ask(group, self.after, false, deadline)
                .map_ok(move |changes| (group, changes))
        };
        let is_needed = |group: &&Group| !group.slots.is_empty() || group.handed_over_at > self.after;
        let mut replies = try_join_all(table.groups.iter().filter(is_needed).map(ask)).await?;
        // A move's destination that has no slots yet was not asked above. Ask it if the source may have handed over. If
        // the source has still not frozen the slots, all of the destination's changes will come after those just
        // gathered.
        if let Some(moving) = table.moving
            && let (Some(from), Some(to)) = (table.group(moving.from), table.group(moving.to))
            && !is_needed(&to)
            && may_have_handed_over(&group::status(&self.service, from, deadline).await?, table)
        {
            replies.push(ask(to).await?);
        }
        Ok(replies)
    }

    /// Whether a group may have changed a watched key after the watch's position.
    fn concerns(&self, table: &Table, group: &Group) -> bool {
        let receiving = table.moving.filter(|moving| moving.to == group.id);
        let slots = group
            .slots
            .union(receiving.map(|moving| moving.slots).unwrap_or_default());
        group.handed_over_at > self.after || self.keys.slot().is_none_or(|slot| slots.contains(slot))
    }

    async fn ask(
        &self,
        group: &Group,
        after: u64,
        wait: bool,
        deadline: Instant,
    ) -> Result<Option<GroupChanges>, RouteError> {
        let keys = self.keys.clone();
        match group::call(
            &self.service,
            group,
            &GroupRequest::Changes { keys, after, wait },
            deadline,
        )
        .await?
        {
            GroupReply::Changes(changes) => Ok(changes),
            _ => Err(unexpected()),
        }
    }
}

/// Whether the group with this `status` may have handed over slots without `table` showing it yet.
fn may_have_handed_over(status: &GroupStatus, table: &Table) -> bool {
    let shard = status.shard.as_ref();
    shard.is_some_and(|shard| shard.frozen().is_some() || shard.table.epoch > table.epoch)
}

/// Converts a group's error into the error that ends a watch at position `after`.
fn ended(error: RouteError, after: u64) -> WatchError {
    match error {
        RouteError::Fenced(why) => WatchError::Fenced(why),
        _ => WatchError::CutOff { after },
    }
}
