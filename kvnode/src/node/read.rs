//! Reads of this node's own state.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Node;
use super::error::RouteError;
use super::service::{Level, Service};
use crate::env::clock::{self, Instant};
use crate::state::State;
use crate::state::command::Versioned;
use crate::state::slots::SlotSet;

/// Most bytes of keys and values in a page; one entry always fits.
const MAX_SCAN_BYTES: usize = 1 << 20;

/// How up to date a read must be.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Freshness {
    pub(crate) level: Level,
    pub(crate) min_index: Option<u64>,
}

/// What a read found, and at which point of the log.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Read<T> {
    pub(crate) found: T,
    pub(crate) term: u64,
    pub(crate) index: u64,
    /// How old the state may be, for a stale read.
    pub(crate) lag_ms: Option<u64>,
}

/// The keys that a scan asks for.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Scan {
    pub(crate) prefix: String,
    pub(crate) after: Option<String>,
    pub(crate) limit: usize,
}

/// One page of a scan.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Entries {
    pub(crate) entries: Vec<(Arc<str>, Versioned)>,
    /// Bytes of their keys and values.
    pub(crate) bytes: usize,
    /// Whether there is another page.
    pub(crate) more: bool,
    /// The slots that were scanned.
    pub(crate) slots: SlotSet,
}

impl Scan {
    /// As many of the first entries as fit into a page.
    pub(crate) fn page<'a>(
        &self,
        slots: SlotSet,
        entries: impl Iterator<Item = (&'a Arc<str>, &'a Versioned)>,
    ) -> Entries {
        let mut page = Entries {
            slots,
            ..Entries::default()
        };
        for (key, entry) in entries {
            let bytes = page.bytes + key.len() + entry.value.len();
            if page.entries.len() == self.limit || (bytes > MAX_SCAN_BYTES && !page.entries.is_empty()) {
                page.more = true;
                break;
            }
            page.bytes = bytes;
            page.entries.push((key.clone(), entry.clone()));
        }
        page
    }
}

/// Reads a key, if this group serves its slot.
pub(crate) async fn get<S: Service>(
    service: &Arc<S>,
    key: &str,
    freshness: Freshness,
    deadline: Instant,
) -> Result<Read<Option<Versioned>>, RouteError> {
    freshen(service, freshness, deadline).await?;
    let node = service.node();
    let lag_ms = lag_ms(node, freshness.level);
    let (index, found) = node.machine.look(|state| match state.elsewhere(key) {
        Some(group) => Err(RouteError::Elsewhere(group)),
        None => Ok((state.revision(), state.get(key).cloned())),
    })?;
    Ok(Read {
        found,
        term: node.term(),
        index,
        lag_ms,
    })
}

/// Reads a page of the keys in the slots that this group serves.
pub(crate) async fn scan<S: Service>(
    service: &Arc<S>,
    scan: &Scan,
    freshness: Freshness,
    deadline: Instant,
) -> Result<Read<Entries>, RouteError> {
    freshen(service, freshness, deadline).await?;
    let node = service.node();
    let lag_ms = lag_ms(node, freshness.level);
    // A clone shares the map, so the lock is not held during the scan.
    let state = node.machine.look(State::clone);
    let entries = state.scan(&scan.prefix, scan.after.as_deref());
    Ok(Read {
        found: scan.page(
            state.serving(),
            entries.filter(|(key, _)| state.elsewhere(key).is_none()),
        ),
        term: node.term(),
        index: state.revision(),
        lag_ms,
    })
}

/// Brings the local state to the requested index and level.
pub(crate) async fn freshen<S: Service>(
    service: &Arc<S>,
    Freshness { mut level, min_index }: Freshness,
    deadline: Instant,
) -> Result<(), RouteError> {
    let machine = &service.node().machine;
    match min_index.filter(|index| *index > machine.look(State::revision)) {
        // In a sharded cluster, `min_index` may come from another group, and this group may never reach it. So read
        // linearizably instead of waiting, which also sees all of the client's writes.
        Some(_) if service.node().shard().is_some() => level = Level::Linearizable,
        Some(index) => {
            let applied = clock::until(deadline, machine.wait_applied(index)).await;
            applied.map_err(|_| RouteError::Behind(index))?;
        }
        None => {}
    }
    Ok(service.freshen(level, deadline).await?)
}

/// The maximum age of the local state, for a stale read.
fn lag_ms(node: &Node, level: Level) -> Option<u64> {
    let lag = (level == Level::Stale).then(|| node.lag()).flatten()?;
    Some(u64::try_from(lag.as_millis()).unwrap_or(u64::MAX))
}
