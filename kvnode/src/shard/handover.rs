//! Copies slots to their next owner. The leader of the source group runs this.
//!
//! The leader first copies the slots while the group keeps serving them. In further rounds it copies what has changed
//! meanwhile, until little is left. Writers that would outrun the copy are [throttled](crate::node::throttle). Only
//! then does it freeze the slots and send the rest, so they are unavailable for just a few round trips however much
//! data they hold. All decisions are in the two groups' logs: after a failure, any leader starts the copy again.

use std::sync::Arc;

use tracing::info;

use super::group;
use crate::config::timeout::Timeout;
use crate::env::rng;
use crate::env::worker::aside;
use crate::node::error::RouteError;
use crate::node::service::{Service, WriteError};
use crate::node::throttle::ITEM_BYTES;
use crate::state::State;
use crate::state::control::{Chunk, Control, Item, Rejection};
use crate::state::shard::{Progress, Shard};
use crate::state::table::{Group, Move};

/// Most items and bytes in a chunk, so that applying it does not delay other entries. One item always fits.
const CHUNK_ITEMS: usize = CHUNK_BYTES / ITEM_BYTES;
const CHUNK_BYTES: usize = 256 << 10;
/// The slots are frozen once a round has sent at most this many chunks.
const FEW_CHUNKS: usize = 2;
/// The slots are frozen after this many rounds in any case. This limit is reached if the destination is so slow that
/// the throttle lets writes through.
const MAX_ROUNDS: usize = 32;
/// How long one step may take.
const STEP: Timeout = Timeout::at_least_ms(5_000).round_trips(32);

/// Ends the move in both groups. Returns the revision at which the slots were handed over, or none if the move was
/// abandoned because the operator has chosen another target.
pub(super) async fn hand_over<S: Service>(
    service: &Arc<S>,
    shard: &Shard,
    moving: Move,
) -> Result<Option<u64>, RouteError> {
    let table = &shard.table;
    let group = |id| table.group(id).expect("the groups of a move stay in the table");
    let mut copy = Handover {
        service,
        moving,
        from: group(moving.from),
        to: group(moving.to),
        attempt: rng::random_u64(),
        chunks: 0,
    };
    if is_cancelled(shard, &moving) {
        copy.send_control(copy.from, Control::Abandon(moving.id)).await?;
        return Ok(None);
    }
    copy.send_control(copy.to, Control::Install(table.clone()))
        .await?;
    let (id, attempt) = (moving.id, copy.attempt);
    match copy.send_control(copy.to, Control::Receive { id, attempt }).await {
        Ok(()) => copy.run().await?,
        Err(RouteError::Rejected(Rejection::Received)) => {}
        Err(error) => return Err(error),
    }
    // Get the revision from an up-to-date status rather than the local state, because a new leader may not have applied
    // everything yet.
    let status = group::own_status(service, STEP.deadline(&service.node().config)).await?;
    Ok(Some(status.revision))
}

fn is_cancelled(shard: &Shard, moving: &Move) -> bool {
    match shard.progress {
        Progress::Frozen => false,
        Progress::Abandoned => true,
        _ => !shard.table.still_wants(moving),
    }
}

/// One attempt to copy the slots.
struct Handover<'a, S> {
    service: &'a Arc<S>,
    moving: Move,
    from: &'a Group,
    to: &'a Group,
    attempt: u64,
    chunks: u64,
}

impl<S: Service> Handover<'_, S> {
    async fn run(&mut self) -> Result<(), RouteError> {
        let node = self.service.node();
        let (mut sent, mut throttling) = (State::default(), None);
        for round in 1.. {
            let now = self.state()?;
            let frozen = now.shard().is_some_and(|shard| shard.frozen().is_some());
            let (slots, state) = (self.moving.slots, now.clone());
            let chunks = aside(move || into_chunks(state.export(&sent, slots))).await;
            let chunks = chunks.expect("an export does not panic");
            let count = chunks.len();
            if frozen {
                // Release the throttled writes: the slots are frozen, so these writes go to the destination now.
                throttling = None;
            } else if round > 1 && throttling.is_none() {
                throttling = Some(node.throttle.start(slots));
            }
            for (number, items) in (1..).zip(chunks) {
                let bytes = items.iter().map(|item| ITEM_BYTES.max(item.weight())).sum();
                let last = (frozen && number == count).then(|| now.revision());
                self.send(items, frozen, last).await?;
                *node.groups.move_failure.lock() = None;
                if let Some(throttling) = &throttling {
                    throttling.copied(bytes);
                }
            }
            if frozen {
                info!(%slots, rounds = round, frozen_chunks = count, "handed slots over");
                break;
            }
            // Never freeze after the first round. It reads the whole state, so much may have changed during it even if
            // it sent little.
            if (round > 1 && count <= FEW_CHUNKS) || round >= MAX_ROUNDS {
                match self
                    .send_control(self.from, Control::Freeze(self.moving.id))
                    .await
                {
                    // If the freeze was rejected, the next round decides whether to try again.
                    Ok(()) | Err(RouteError::Rejected(_)) => {}
                    Err(error) => return Err(error),
                }
            }
            sent = now;
        }
        Ok(())
    }

    async fn send(&mut self, items: Vec<Item>, frozen: bool, last: Option<u64>) -> Result<(), RouteError> {
        self.state()?;
        let chunk = Chunk {
            attempt: self.attempt,
            number: self.chunks,
            clock_ms: self.service.node().time_ms(),
            items,
            frozen,
            last,
        };
        self.chunks += 1;
        let import = Control::Import(chunk);
        match self.send_control(self.to, import.clone()).await {
            // Resend the chunk once, so that a failover in the destination does not restart the whole copy.
            Err(RouteError::Write(WriteError::Unknown(_) | WriteError::Timeout)) => {
                self.send_control(self.to, import).await
            }
            sent => sent,
        }
    }

    /// The current state, or an error if this attempt must stop.
    fn state(&self) -> Result<State, RouteError> {
        let node = self.service.node();
        let state = node.machine.look(State::clone);
        let goes_on = |shard: &Arc<Shard>| {
            shard.table.moving == Some(self.moving) && !is_cancelled(shard, &self.moving)
        };
        match node.is_leader() && state.shard().is_some_and(goes_on) {
            true => Ok(state),
            false => Err(RouteError::refused("the move or the leader has changed")),
        }
    }

    async fn send_control(&self, group: &Group, control: Control) -> Result<(), RouteError> {
        let deadline = STEP.deadline(&self.service.node().config);
        group::control(self.service, group, &control, deadline).await
    }
}

/// Splits items into chunks. There is always at least one, which may be empty.
fn into_chunks(items: Vec<Item>) -> Vec<Vec<Item>> {
    let (mut chunks, mut chunk, mut bytes) = (Vec::new(), Vec::new(), 0);
    for item in items {
        if chunk.len() == CHUNK_ITEMS || bytes >= CHUNK_BYTES {
            chunks.push(std::mem::take(&mut chunk));
            bytes = 0;
        }
        bytes += item.weight();
        chunk.push(item);
    }
    chunks.push(chunk);
    chunks
}
