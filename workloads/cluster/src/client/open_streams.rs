//! Watch streams that stay open between operations.
//!
//! A watch with a `stream` number leaves its connection open, and the next watch with that number reads on from it. The
//! history thus has short operations, while the node sees one watch that lasts through faults.

use std::collections::HashMap;
use std::fmt;
use std::net::SocketAddr;

use ordeal_model::stream::Change;
use parking_lot::Mutex;
use tokio::time::Instant;

/// What one watch operation asks for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Watch {
    pub(super) node: SocketAddr,
    /// The revision after which it wants changes.
    pub(super) from: i64,
    /// A revision at which it stops reading.
    pub(super) to: Option<i64>,
    /// The time at which it stops reading.
    pub(super) until: Instant,
    /// The number of its stream, if that stays open.
    pub(super) stream: Option<i64>,
}

impl Watch {
    /// Whether the watch should keep reading, because none of `changes` has reached the revision `to`.
    pub(super) fn wants_more(&self, changes: &[Change]) -> bool {
        self.to.is_none_or(|to| changes.iter().all(|(rev, ..)| *rev < to))
    }
}

/// By stream number: the node, the revision that the stream has reached, and its connection.
pub(super) struct OpenStreams<C>(Mutex<HashMap<i64, (SocketAddr, i64, C)>>);

impl<C> Default for OpenStreams<C> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<C> fmt::Debug for OpenStreams<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} open streams", self.0.lock().len())
    }
}

impl<C> OpenStreams<C> {
    /// The connection that `watch` continues. One at another node or revision is closed, because its changes would look
    /// like gaps or duplicates.
    pub(super) fn take(&self, watch: &Watch) -> Option<C> {
        let (node, reached, connection) = self.0.lock().remove(&watch.stream?)?;
        (node == watch.node && reached == watch.from).then_some(connection)
    }

    /// Keeps `connection`, from which `watch` has read `changes`. Closes it if the watch has no stream number.
    pub(super) fn keep(&self, watch: &Watch, changes: &[Change], connection: C) {
        let Some(stream) = watch.stream else { return };
        let reached = changes.iter().map(|(rev, ..)| *rev).fold(watch.from, i64::max);
        self.0.lock().insert(stream, (watch.node, reached, connection));
    }
}

#[cfg(test)]
mod tests {
    use checker::history::Value;

    use super::*;

    #[test]
    fn a_stream_is_continued_only_at_its_node_and_revision() {
        let watch = |port, from, stream| Watch {
            node: ([127, 0, 0, 1], port).into(),
            from,
            to: None,
            until: Instant::now(),
            stream,
        };
        let changes = [(7, Value::from("k"), Value::Int(1))];
        for (next, is_continued) in [
            (watch(1, 7, Some(0)), true),
            (watch(1, 3, Some(0)), false),
            (watch(2, 7, Some(0)), false),
            (watch(1, 7, Some(1)), false),
            (watch(1, 7, None), false),
        ] {
            let open = OpenStreams::default();
            open.keep(&watch(1, 3, Some(0)), &changes, ());
            assert_eq!(open.take(&next).is_some(), is_continued, "{next:?}");
        }
    }
}
