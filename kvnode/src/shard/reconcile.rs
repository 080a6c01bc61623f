//! The background work that makes a group match the slot table. It keeps no state of its own, so any leader continues
//! it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tracing::{debug, info, warn};

use super::handover::hand_over;
use super::{group, survey};
use crate::config::timeout::Timeout;
use crate::env::clock::{self, Instant};
use crate::node::Node;
use crate::node::error::RouteError;
use crate::node::service::Service;
use crate::state::control::{Control, Rejection};
use crate::state::shard::Shard;
use crate::state::table::{Edit, GroupId};

/// How often the state is checked for work.
const TICK: Duration = Duration::from_millis(20);
/// The timeout for sending the table to another group.
const PUSH: Timeout = Timeout::at_least_ms(500).round_trips(12);
/// The pause after a move has failed, unless a group merely refused a step or the slots are frozen.
const SLOW_TICK: Duration = Duration::from_millis(500);
/// How long a call may take.
const CALL: Timeout = Timeout::at_least_ms(2_000).round_trips(16);

/// Runs for as long as the node does.
pub(crate) async fn run<S: Service>(service: Arc<S>) {
    tokio::join!(survey::run(&service), follow_table(&service));
}

async fn follow_table<S: Service>(service: &Arc<S>) {
    while service.node().shard().is_none() {
        clock::sleep(5 * TICK).await;
    }
    tokio::join!(
        snapshot_once(service.node()),
        move_slots(service),
        sweep(service),
        push_table(service),
    );
}

/// Takes a snapshot once the cluster is sharded, and purges the start of the log.
///
/// A version without sharding would misread the log, but refuses such a snapshot. So the snapshot prevents a downgrade,
/// and the purge makes sure that a new member is sent a snapshot instead of the log.
async fn snapshot_once(node: &Node) {
    let since = node.shard().map_or(0, |shard| shard.since);
    while node
        .metrics()
        .snapshot
        .is_none_or(|snapshot| snapshot.index < since)
    {
        let _ = node.raft.trigger().snapshot().await;
        clock::sleep(TICK).await;
    }
    // Purging the first entry is enough. The others are kept for followers that lag.
    let _ = node.raft.trigger().purge_log(0).await;
}

/// Waits until this node leads, may serve, and `work` finds something to do.
async fn leading<T>(node: &Node, work: impl Fn(&Shard) -> Option<T>) -> (Arc<Shard>, T) {
    loop {
        if let Some(shard) = node.shard().filter(|_| node.is_leader())
            && let Some(found) = work(&shard)
            && node.is_verified()
            && node.fenced().is_none()
        {
            return (shard, found);
        }
        clock::sleep(TICK).await;
    }
}

async fn move_slots<S: Service>(service: &Arc<S>) {
    let mut logged = None;
    loop {
        let outgoing = |shard: &Shard| shard.table.moving.filter(|moving| moving.from == shard.group);
        let (shard, moving) = leading(service.node(), outgoing).await;
        let (slots, to) = (
            moving.slots,
            shard.table.group(moving.to).map_or("", |to| &to.name),
        );
        let finished = async {
            let (id, revision) = (moving.id, hand_over(service, &shard, moving).await?);
            edit(service, &shard, Edit::FinishMove { id, revision }).await?;
            refresh(service, &shard).await?;
            Ok::<_, RouteError>(revision)
        };
        match finished.await {
            Ok(Some(_)) => info!(%slots, to, "moved slots"),
            Ok(None) => info!(%slots, to, "abandoned a move"),
            Err(RouteError::Rejected(Rejection::Refused(why))) => {
                debug!(%slots, to, why, "a move starts again");
                clock::sleep(TICK).await;
            }
            Err(error) => {
                *service.node().groups.move_failure.lock() = Some((moving.id, error.to_string()));
                if logged.replace(moving.id) != Some(moving.id) {
                    warn!(%slots, to, %error, "cannot move slots; retrying");
                }
                // Retry sooner if the slots are frozen, because clients are waiting for them.
                let is_frozen = service
                    .node()
                    .shard()
                    .is_some_and(|shard| shard.frozen().is_some());
                clock::sleep(if is_frozen { TICK } else { SLOW_TICK }).await;
            }
        }
    }
}

async fn sweep<S: Service>(service: &Arc<S>) {
    loop {
        leading(service.node(), |shard| shard.sweep.clone()).await;
        if group::write(service, Control::Sweep.command(), deadline(service))
            .await
            .is_err()
        {
            clock::sleep(TICK).await;
        }
    }
}

/// On the first group's leader: sends each new table to the other groups. They cannot always fetch it, because they may
/// not know this group's addresses, as after a restore.
async fn push_table<S: Service>(service: &Arc<S>) {
    let mut installed: BTreeMap<GroupId, u64> = BTreeMap::new();
    loop {
        let (shard, ()) = leading(service.node(), |shard| shard.holds_table().then_some(())).await;
        let epoch = shard.table.epoch;
        let mut behind: Vec<_> = shard.table.groups[1..].iter().collect();
        behind.retain(|group| installed.get(&group.id) != Some(&epoch));
        let install = Control::Install(shard.table.clone());
        let deadline = PUSH.deadline(&service.node().config);
        let pushes = behind
            .iter()
            .map(|group| group::control(service, group, &install, deadline));
        // Stop waiting as soon as there is a newer table, so that a group that is down does not delay it.
        let is_newer = |shard: &Shard| (shard.table.epoch > epoch).then_some(());
        let pushed = tokio::select! {
            biased;
            pushed = join_all(pushes) => pushed,
            _ = leading(service.node(), is_newer) => continue,
        };
        for (group, pushed) in behind.iter().zip(pushed) {
            if let Ok(()) | Err(RouteError::Fenced(_)) = pushed {
                installed.insert(group.id, epoch);
            }
        }
        clock::sleep(TICK).await;
    }
}

async fn refresh<S: Service>(service: &Arc<S>, shard: &Shard) -> Result<(), RouteError> {
    if shard.holds_table() {
        return Ok(());
    }
    let first = group::status(service, shard.table.first(), deadline(service)).await?;
    let known = service.node().shard().map_or(0, |shard| shard.table.epoch);
    if let Some(first) = first.shard.filter(|first| first.table.epoch > known) {
        let install = Control::Install(first.table).command();
        group::write(service, install, deadline(service)).await?;
    }
    Ok(())
}

async fn edit<S: Service>(service: &Arc<S>, shard: &Shard, edit: Edit) -> Result<(), RouteError> {
    let edit = Control::Edit(edit);
    group::control(service, shard.table.first(), &edit, deadline(service)).await
}

fn deadline<S: Service>(service: &Arc<S>) -> Instant {
    CALL.deadline(&service.node().config)
}
