//! `/watch`: changes as server-sent events, one event per log entry.
//!
//! An event's id is the log index, so that a client that was cut off goes on from
//! there (`Last-Event-ID`, or `from=`): it misses nothing and gets nothing twice. All
//! changes of one entry stand in one event for the same reason. Where changes are no
//! longer kept, the answer is 410, or a last event `gap`: never silence.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Method, Response, StatusCode};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::body::Body;
use super::context::Ask;
use super::kv::LONG_BYTES;
use super::reply::{Failure, Reply};
use super::request::{MAX_NUMBER, checked_key};
use crate::env::clock;
use crate::env::worker::aside;
use crate::node::Node;
use crate::node::service::Service;
use crate::state::Change;

/// Silence after which a comment is sent, so that both sides notice a dead connection.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// Pieces that may wait for a slow client. The feed that all share is what keeps changes for it,
/// and only its own task waits for it.
const QUEUE: usize = 1;
/// Changes looked through at once.
const BATCH: usize = 512;
/// Bytes of values that are told in one piece; one entry always is.
const PIECE_BYTES: usize = 256 << 10;

/// Which keys are watched.
enum Which {
    Key(Arc<str>),
    Prefix(String),
}

impl Which {
    fn has(&self, key: &str) -> bool {
        match self {
            Which::Key(wanted) => **wanted == *key,
            Which::Prefix(prefix) => key.starts_with(prefix.as_str()),
        }
    }
}

/// Answers with a stream of events.
pub async fn watch<S: Service>(ask: &Ask<'_, S>) -> Result<Reply, Failure> {
    ask.only(&[Method::GET], "GET")?;
    let mut fields = ask.fields(&["key", "prefix", "from"])?;
    let which = match (fields.text("key")?, fields.text("prefix")?) {
        (Some(key), None) => Which::Key(checked_key(&key)?),
        (None, Some(prefix)) => Which::Prefix(prefix),
        (None, None) => Which::Prefix(String::new()),
        (Some(_), Some(_)) => return Err(Failure::bad_request("give 'key' or 'prefix', not both")),
    };
    let node = ask.service.node().clone();
    // A browser that comes back sends both: the address as it was, and what it has heard since.
    let from = fields.number("from")?;
    let asked = last_event(&ask.parts.headers)?.or(from);
    let (after, known) = node.machine().look_at_feed(|feed, applied| {
        let after = asked.unwrap_or(applied);
        (after, feed.after(after).is_some())
    });
    if !known {
        let message = format!(
            "changes after index {after} were compacted on this node: read the keys again, and watch from that \
             read's index"
        );
        return Err(Failure::new(StatusCode::GONE, "compacted", message));
    }
    let (events, pieces) = mpsc::channel(QUEUE);
    tokio::spawn(tell(node, which, after, events));
    let mut reply = Response::new(Body::Pieces(pieces));
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    Ok(reply)
}

/// Where a client says that it was cut off. One that says it in other words must not be
/// taken for one that begins: it would miss what came since.
fn last_event(headers: &HeaderMap) -> Result<Option<u64>, Failure> {
    let Some(id) = headers.get("last-event-id").filter(|id| !id.is_empty()) else {
        return Ok(None);
    };
    let index = id.to_str().ok().and_then(|id| id.trim().parse().ok());
    let index = index.filter(|index| *index <= MAX_NUMBER);
    let wrong = || Failure::bad_request("Last-Event-ID must be the id of an event: a whole number");
    index.map(Some).ok_or_else(wrong)
}

/// What there is to tell after an index.
struct News {
    /// The changes, by the entry that made them.
    changes: Vec<(u64, Change)>,
    /// Bytes of their values.
    bytes: usize,
    /// The index up to which there are no others.
    until: u64,
}

async fn tell(node: Arc<Node>, which: Which, mut after: u64, events: mpsc::Sender<Bytes>) {
    let mut text = format!(": from {after}\n\n");
    loop {
        if !text.is_empty() && events.send(Bytes::from(std::mem::take(&mut text))).await.is_err() {
            return;
        }
        // Others may write all the while: what counts is what this client hears.
        let quiet_until = clock::now() + KEEP_ALIVE;
        while text.is_empty() {
            let applied = clock::until(quiet_until, node.machine().wait_applied(after + 1));
            let applied = tokio::select! {
                applied = applied => applied,
                () = node.work().ending() => return,
                () = events.closed() => return,
            };
            if applied.is_err() {
                text = format!(": at {after}\n\n");
                continue;
            }
            let Some(news) = news(&node, &which, after) else {
                let gap = format!("event: gap\nid: {after}\ndata: {{}}\n\n");
                let _ = events.send(Bytes::from(gap)).await;
                return;
            };
            after = news.until;
            text = if news.bytes < LONG_BYTES {
                told(&news.changes)
            } else {
                let _turn = node.long_answers().acquire().await.expect("it is never closed");
                aside(move || told(&news.changes)).await.expect("events encode")
            };
        }
    }
}

/// None if some changes are no longer kept.
fn news(node: &Node, which: &Which, after: u64) -> Option<News> {
    node.machine().look_at_feed(|feed, applied| {
        let mut all = feed.after(after)?.peekable();
        let (mut changes, mut looked, mut bytes, mut until) = (Vec::new(), 0, 0, after);
        while let Some((index, change)) = all.next() {
            looked += 1;
            if which.has(&change.key) {
                bytes += change.value.as_ref().map_or(0, |value| value.len());
                changes.push((*index, change.clone()));
            }
            // Stop only between entries: half an entry is a gap to whoever resumes.
            let entry_ends = all.peek().is_none_or(|(next, _)| next != index);
            if entry_ends {
                until = *index;
                if looked >= BATCH || bytes >= PIECE_BYTES {
                    return Some(News {
                        changes,
                        bytes,
                        until,
                    });
                }
            }
        }
        let until = until.max(applied);
        Some(News {
            changes,
            bytes,
            until,
        })
    })
}

/// The changes as events.
fn told(changes: &[(u64, Change)]) -> String {
    let mut text = String::new();
    for entry in changes.chunk_by(|(one, _), (other, _)| one == other) {
        let index = entry[0].0;
        let changes: Vec<Value> = entry
            .iter()
            .map(|(_, change)| json!({ "key": &*change.key, "value": change.value.as_deref() }))
            .collect();
        let data = json!({ "index": index, "changes": changes });
        text.push_str(&format!("id: {index}\ndata: {data}\n\n"));
    }
    text
}
