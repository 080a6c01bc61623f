//! The server-sent events of a run in progress.

use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use http_body_util::channel::Channel;
use hyper::{Response, StatusCode};
use tokio::sync::OwnedSemaphorePermit;

use super::frame::Policy;
use super::live::Tail;
use super::response::{Body, response};

/// The content type of event streams.
pub(super) const TYPE: &str = "text/event-stream";
/// How often a view is sent.
const EVERY: Duration = Duration::from_millis(500);
/// If a history has not grown for this long, its run was killed. This leaves time for the longest check, plus healing.
const LOST: Duration = Duration::from_secs(300);

/// Sends a view twice a second, until the run in `folder` has finished or was killed, or the client disconnects.
pub(super) fn stream(mut tail: Tail, folder: PathBuf, place: OwnedSemaphorePermit) -> Response<Body> {
    let (mut sender, body) = Channel::<Bytes, Infallible>::new(2);
    tokio::spawn(async move {
        let mut still = Duration::ZERO;
        let mut last = None;
        loop {
            // Look for the results before reading the history, so that the last view includes all of the history.
            let over = folder.join(ordeal_judge::results::FILE).is_file();
            let read = tokio::task::block_in_place(|| tail.read());
            let view = tail.view();
            still = if last.as_ref() == Some(&view) {
                still + EVERY
            } else {
                Duration::ZERO
            };
            let json = serde_json::to_string(&view).expect("a view is plain data");
            let mut text = format!("event: view\ndata: {json}\n\n");
            last = Some(view);
            if over {
                text.push_str("event: over\ndata: the run has finished\n\n");
            } else if let Err(error) = &read {
                let why = error.to_string().replace(['\n', '\r'], " ");
                text.push_str(&format!("event: lost\ndata: cannot read the history: {why}\n\n"));
            } else if still >= LOST {
                text.push_str(
                    "event: lost\ndata: the history has stopped growing; the run was probably killed\n\n",
                );
            }
            if sender.send_data(Bytes::from(text)).await.is_err() || over || read.is_err() || still >= LOST {
                break;
            }
            tokio::time::sleep(EVERY).await;
        }
        drop(place);
    });
    response(StatusCode::OK, TYPE, Policy::File, None, body.boxed_unsync())
}
