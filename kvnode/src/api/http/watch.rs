//! `/watch`: changes as server-sent events, one event per log entry.
//!
//! An event's id is the log index, so a client resumes from it (`Last-Event-ID`, or `from=`) without gaps or
//! duplicates. A watch that cannot continue ends with an event `gap` or `error`.

use std::sync::Arc;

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
use crate::env::worker::aside;
use crate::node::Node;
use crate::node::service::Service;
use crate::node::watch::{Batch, Keys, Update, WatchError};
use crate::shard::watch::Watch;

/// The number of chunks queued for a slow client. The shared change log holds the rest.
const QUEUE: usize = 1;

impl From<WatchError> for Failure {
    fn from(error: WatchError) -> Failure {
        let message = error.to_string();
        match error {
            WatchError::Compacted { .. } => Failure::new(StatusCode::GONE, "compacted", message),
            WatchError::CutOff { .. } => Failure::unavailable("no_leader", message),
            WatchError::Fenced(_) => Failure::unavailable("fenced", message),
            WatchError::Stopping => Failure::unavailable("not_ready", message),
        }
    }
}

/// Answers with a stream of events.
pub(crate) async fn watch<S: Service>(ask: &Ask<'_, S>) -> Result<Reply, Failure> {
    ask.only(&[Method::GET], "GET")?;
    let mut fields = ask.fields(&["key", "prefix", "from"])?;
    let keys = match (fields.text("key")?, fields.text("prefix")?) {
        (Some(key), None) => Keys::Key(checked_key(&key)?),
        (None, Some(prefix)) => Keys::Prefix(prefix),
        (None, None) => Keys::Prefix(String::new()),
        (Some(_), Some(_)) => return Err(Failure::bad_request("give 'key' or 'prefix', not both")),
    };
    // A reconnecting browser sends both its original `from` and the newer `Last-Event-ID`.
    let from = fields.number("from")?;
    let from = last_event(&ask.parts.headers)?.or(from);
    let watch = Watch::start(ask.service.clone(), keys, from).await?;
    let (events, pieces) = mpsc::channel(QUEUE);
    tokio::spawn(stream(ask.service.node().clone(), watch, events));
    let mut reply = Response::new(Body::Pieces(pieces));
    let headers = reply.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    Ok(reply)
}

/// The index in `Last-Event-ID`. A malformed header is an error, because treating it as a new watch would
/// make the client miss changes.
fn last_event(headers: &HeaderMap) -> Result<Option<u64>, Failure> {
    let Some(id) = headers.get("last-event-id").filter(|id| !id.is_empty()) else {
        return Ok(None);
    };
    let index = id.to_str().ok().and_then(|id| id.trim().parse().ok());
    let index = index.filter(|index| *index <= MAX_NUMBER);
    let wrong = || Failure::bad_request("Last-Event-ID must be the id of an event: a whole number");
    index.map(Some).ok_or_else(wrong)
}

/// Sends events until the watch ends or the client leaves.
async fn stream<S: Service>(node: Arc<Node>, mut watch: Watch<S>, events: mpsc::Sender<Bytes>) {
    let mut text = format!(": from {}\n\n", watch.after());
    while events.send(Bytes::from(text)).await.is_ok() {
        let update = tokio::select! {
            update = watch.next() => update,
            () = events.closed() => return,
        };
        text = match update {
            Ok(Update::Progress) => format!(": at {}\n\n", watch.after()),
            Ok(Update::Changes(batch)) if batch.bytes < LONG_BYTES => encode(&batch),
            Ok(Update::Changes(batch)) => {
                let _turn = node.long_answers.acquire().await.expect("it is never closed");
                aside(move || encode(&batch)).await.expect("events encode")
            }
            Err(WatchError::Stopping) => return,
            Err(error) => {
                let _ = events.send(Bytes::from(final_event(error, watch.after()))).await;
                return;
            }
        };
    }
}

fn final_event(error: WatchError, after: u64) -> String {
    if matches!(error, WatchError::Compacted { .. }) {
        return format!("event: gap\nid: {after}\ndata: {{}}\n\n");
    }
    let Failure {
        code, message, fate, ..
    } = error.into();
    let data = json!({ "error": code, "message": message, "outcome": fate });
    // Without the optional space after `data:`, a script that reads `data: ` lines does not take this for a change.
    format!("event: error\nid: {after}\ndata:{data}\n\n")
}

/// One event for each log entry.
fn encode(batch: &Batch) -> String {
    let mut text = String::new();
    for (index, changes) in batch.entries() {
        let changes: Vec<Value> = changes
            .map(|change| json!({ "key": &*change.key, "value": change.value.as_deref() }))
            .collect();
        let data = json!({ "index": index, "changes": changes });
        text.push_str(&format!("id: {index}\ndata: {data}\n\n"));
    }
    text
}
