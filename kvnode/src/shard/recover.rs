//! Replaces or discards a group that is lost for good, while the other groups serve.
//!
//! All checks come first. If a request fails after them, repeating it completes it.

use std::sync::Arc;

use futures_util::future::{join_all, try_join_all};

use super::admin::{self, fresh_id};
use super::group::{self, unexpected};
use super::survey;
use crate::config::timeout::Timeout;
use crate::env::clock::Instant;
use crate::env::rng;
use crate::node::Node;
use crate::node::error::RouteError;
use crate::node::groups::{ANY_GROUP, GroupStatus};
use crate::node::service::Service;
use crate::state::control::{Control, Rejection};
use crate::state::shard::{Progress, Shard};
use crate::state::slots::SlotSet;
use crate::state::table::{Edit, FIRST_GROUP, Group, Members, Table};

/// How long a node may take to respond before it counts as down.
const SILENCE: Timeout = Timeout::at_least_ms(1_000).round_trips(12);
/// How far above the highest known revision a lost group's slots continue. The group's own last revision is unknown,
/// and no version may be used twice. The gap equals eleven days at 100,000 writes a second.
const REVISION_GAP: u64 = 100_000_000_000;
/// How far the table's epoch jumps when the first group is lost, so that the lost group's tables never count as newer.
const EPOCH_GAP: u64 = 1_000_000;

/// Makes the cluster at `members` the group `name`. Unless `allow_empty`, it must hold a copy of all that group's
/// slots.
pub(crate) async fn replace<S: Service>(
    service: &Arc<S>,
    name: &str,
    members: Members,
    allow_empty: bool,
    deadline: Instant,
) -> Result<(), RouteError> {
    let node = service.node();
    let table = newest_table(service, name, deadline).await?;
    let lost = named(&table, name)?;
    admin::check_members(node, &members).await?;
    let mut new = Group {
        id: ANY_GROUP,
        name: name.to_owned(),
        members,
        ..Group::default()
    };
    let status = group::status(service, &new, deadline).await?;
    new.members = status.members.clone();
    let is_fenced = check_version(node, &new, &table).await?;
    match &status.shard {
        Some(shard) if !is_fenced && shard.group == lost.id && new.members == lost.members => {
            return Ok(());
        }
        Some(shard)
            if shard.group != lost.id
                && (table.group(shard.group).is_some() || !(is_fenced || shard.serving.is_empty())) =>
        {
            return Err(RouteError::refused(format!(
                "these nodes are another group: restore {name} on nodes of its own, with `kvnode restore --rejoin`"
            )));
        }
        None if status.keys > 0 => {
            return Err(RouteError::refused(format!(
                "these nodes hold {} keys that are not those of a group: restore {name} with `kvnode restore --rejoin`, \
                 or start them with empty directories",
                status.keys
            )));
        }
        _ => {}
    }
    let loss = Loss::assess(service, &table, lost, deadline).await?;
    let held = status.shard.as_ref().map(Shard::held).unwrap_or_default();
    let missing = loss.owned().without(held);
    if !missing.is_empty() && !allow_empty {
        return Err(RouteError::refused(format!(
            "{name} owns slots {missing}, of which these nodes have no copy: restore again with `--rejoin --slots {}`, \
             or pass --allow-empty to give up their keys",
            loss.owned()
        )));
    }

    let revision = loss.revision.max(status.revision) + REVISION_GAP;
    let finish = loss
        .settle_move(service, status.shard.as_ref(), revision, deadline)
        .await?;
    let id = fresh_id();
    let replace = Edit::Replace {
        lost: lost.id,
        id,
        members: new.members.clone(),
        revision,
    };
    let edits = finish.into_iter().chain([replace]);
    let table = if lost.id == table.first().id {
        let mut table = table.clone();
        table.epoch += EPOCH_GAP;
        for edit in edits {
            table = table.edited(edit).map_err(RouteError::refused)?;
        }
        table
    } else {
        for edit in edits {
            group::control(service, table.first(), &Control::Edit(edit), deadline).await?;
        }
        admin::current(service, deadline).await?.ok_or_else(unexpected)?
    };
    group::control(service, &new, &Control::Adopt(id, table), deadline).await
}

/// Removes the group `name` and gives up its keys. The other groups serve its slots, which are empty at first.
pub(crate) async fn discard<S: Service>(
    service: &Arc<S>,
    name: &str,
    deadline: Instant,
) -> Result<(), RouteError> {
    if name == FIRST_GROUP {
        return Err(RouteError::refused(format!(
            "{FIRST_GROUP} holds the slot table and cannot be discarded: replace it with `kvnode admin recover-group`, \
             and pass --allow-empty if there is no backup"
        )));
    }
    let table = newest_table(service, name, deadline).await?;
    let lost = named(&table, name)?;
    let loss = Loss::assess(service, &table, lost, deadline).await?;
    let revision = loss.revision + REVISION_GAP;
    let finish = loss.settle_move(service, None, revision, deadline).await?;
    for edit in finish.into_iter().chain([Edit::Discard {
        lost: lost.id,
        revision,
    }]) {
        group::control(service, table.first(), &Control::Edit(edit), deadline).await?;
    }
    Ok(())
}

fn named<'t>(table: &'t Table, name: &str) -> Result<&'t Group, RouteError> {
    table.group(admin::find(table, name)?).ok_or_else(unexpected)
}

/// Returns the first group's table. If the first group is the lost one, returns the newest copy among the other groups,
/// which must then all respond.
async fn newest_table<S: Service>(
    service: &Arc<S>,
    lost: &str,
    deadline: Instant,
) -> Result<Table, RouteError> {
    let unsharded =
        || RouteError::refused("this node is in no sharded cluster: ask a node of a group that still serves");
    let mut table = service.node().shard().ok_or_else(unsharded)?.table.clone();
    if lost != FIRST_GROUP {
        return admin::current(service, deadline).await?.ok_or_else(unsharded);
    }
    loop {
        let statuses = table.groups[1..]
            .iter()
            .map(|group| group::status(service, group, deadline));
        let shards = try_join_all(statuses)
            .await?
            .into_iter()
            .filter_map(|status| status.shard);
        match shards.map(|shard| shard.table).max_by_key(|table| table.epoch) {
            // Ask again with the newer table, which may list further groups.
            Some(newer) if newer.epoch > table.epoch => table = newer,
            newest => return Ok(newest.unwrap_or(table)),
        }
    }
}

/// Checks that every member can apply the commands of a recovery, and returns whether one is fenced.
async fn check_version(node: &Node, group: &Group, table: &Table) -> Result<bool, RouteError> {
    let outcomes = node
        .groups
        .survey(group, table.version(), SILENCE.deadline(&node.config))
        .await;
    let mut is_fenced = false;
    for (id, outcome) in group.members.keys().zip(outcomes) {
        let report = outcome.map_err(|why| {
            RouteError::refused(format!(
                "{}: {why}; the version of {id} is unknown, so start it or remove it first",
                group.name
            ))
        })?;
        is_fenced |= report.fenced.is_some();
    }
    Ok(is_fenced)
}

/// What the other groups know about a lost one.
struct Loss<'t> {
    table: &'t Table,
    lost: &'t Group,
    /// If the lost group is part of the move in progress: the other group in that move, and its status.
    partner: Option<(&'t Group, GroupStatus)>,
    /// The highest revision of any group that responds.
    revision: u64,
}

impl<'t> Loss<'t> {
    /// Checks that the group is down or fenced, and that the groups which must apply a command can do so.
    async fn assess<S: Service>(
        service: &Arc<S>,
        table: &'t Table,
        lost: &'t Group,
        deadline: Instant,
    ) -> Result<Loss<'t>, RouteError> {
        let node = service.node();
        let others = || table.groups.iter().filter(|group| group.id != lost.id);
        let soon = deadline.min(SILENCE.deadline(&node.config));
        let (reports, statuses) = tokio::join!(
            survey::reports(node, lost, table, SILENCE),
            join_all(
                table
                    .groups
                    .iter()
                    .map(|group| group::status(service, group, soon))
            ),
        );
        let mut statuses: Vec<_> = table.groups.iter().zip(statuses).collect();
        if reports.iter().any(|report| report.fenced.is_none()) {
            return Err(RouteError::refused(format!(
                "nodes of {} are still running: stop them first. Their directories may hold newer data than a backup \
                 (`kvnode backup --from-dir`), and `remove-group` keeps the keys of a group that works",
                lost.name
            )));
        }
        let revisions = statuses
            .iter()
            .flat_map(|(_, status)| status)
            .map(|status| status.revision);
        let revision = revisions.fold(table.settled_at(), u64::max);
        let partner = table.moving.and_then(|moving| match lost.id {
            id if id == moving.from => Some(moving.to),
            id if id == moving.to => Some(moving.from),
            _ => None,
        });
        for group in others().filter(|group| group.id == table.first().id || Some(group.id) == partner) {
            check_version(node, group, table).await?;
        }
        statuses.retain(|(group, _)| Some(group.id) == partner);
        let partner = statuses
            .pop()
            .map(|(group, status)| status.map(|status| (group, status)));
        Ok(Loss {
            table,
            lost,
            partner: partner.transpose()?,
            revision,
        })
    }

    /// Whether the group with this `shard` state has reached `progress` in the table's current move.
    fn has_reached(&self, shard: Option<&Shard>, progress: Progress) -> bool {
        shard.is_some_and(|shard| shard.table.moving == self.table.moving && shard.progress == progress)
    }

    /// The lost group's slots, without those that have already reached their destination.
    fn owned(&self) -> SlotSet {
        match (self.table.moving, &self.partner) {
            (Some(moving), Some((_, status)))
                if self.has_reached(status.shard.as_ref(), Progress::Received) =>
            {
                self.lost.slots.without(moving.slots)
            }
            _ => self.lost.slots,
        }
    }

    /// Ends the lost group's move in the other group of that move, so that the slots stay with the newest complete
    /// copy. If the destination has that copy, returns the edit that records the handover. `restored` is the state that
    /// replaces the lost group.
    async fn settle_move<S: Service>(
        &self,
        service: &Arc<S>,
        restored: Option<&Shard>,
        revision: u64,
        deadline: Instant,
    ) -> Result<Option<Edit>, RouteError> {
        let (Some(moving), Some((partner, status))) = (self.table.moving, &self.partner) else {
            return Ok(None);
        };
        let id = moving.id;
        let finish = Edit::FinishMove {
            id,
            revision: Some(status.revision),
        };
        let control = if partner.id == moving.to {
            // The source is lost. Start a new attempt in the destination, so that it refuses the source's last chunk
            // from now on. If it already has that chunk, it rejects this command with `Received`.
            Control::Receive {
                id,
                attempt: rng::random_u64(),
            }
        } else if self.has_reached(restored, Progress::Received)
            && restored.is_some_and(|restored| moving.slots.without(restored.serving).is_empty())
        {
            return Ok(Some(finish));
        } else {
            // The destination is lost, and may have written to the slots. Raise the source's revision before it serves
            // them again, so that no version is used twice.
            group::advance(service, vec![partner], revision, deadline).await?;
            Control::Thaw(id)
        };
        match group::control(service, partner, &control, deadline).await {
            Err(RouteError::Rejected(Rejection::Received)) => Ok(Some(finish)),
            // Any other rejection means that the partner has not begun its part of the move, so there is nothing to
            // undo.
            Ok(()) | Err(RouteError::Rejected(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
