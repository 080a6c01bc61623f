//! `Watch`: changes as a stream of messages, one for each log entry.

use futures_util::{StreamExt, stream};
use tonic::Status;

use super::call::{Answer, Call, checked_index};
use super::pb::{self, watch_request};
use super::status;
use crate::api::http::reply::Failure;
use crate::api::http::request::checked_key;
use crate::node::service::Service;
use crate::node::watch::{Batch, Keys, Update};
use crate::shard::watch::Watch;

pub(super) async fn watch<S: Service>(call: &Call<'_, S>) -> Result<Answer, Failure> {
    let request: pb::WatchRequest = call.request()?;
    let keys = match request.keys {
        Some(watch_request::Keys::Key(key)) => Keys::Key(checked_key(&key)?),
        Some(watch_request::Keys::Prefix(prefix)) => Keys::Prefix(prefix),
        None => Keys::Prefix(String::new()),
    };
    let after = checked_index("after_index", request.after_index)?;
    let deadline = call.stream_deadline()?;
    let watch = deadline
        .run(Watch::start(call.service.clone(), keys, after))
        .await??;
    let first = stream::iter([Ok(progress(watch.after()))]);
    // `Answer::stream` ends the response at the first error, so this stream need not end itself.
    let updates = stream::unfold(watch, move |mut watch| async move {
        let update = deadline.run(watch.next()).await;
        let responses = match update.and_then(|update| Ok(update?)) {
            Ok(Update::Changes(batch)) => changes(&batch),
            Ok(Update::Progress) => vec![Ok(progress(watch.after()))],
            Err(failure) => {
                let failure = failure.with("index", watch.after().into());
                vec![Err(status::of(failure, false))]
            }
        };
        Some((stream::iter(responses), watch))
    });
    Ok(Answer::stream(first.chain(updates.flatten())))
}

fn progress(index: u64) -> pb::WatchResponse {
    let changes = Vec::new();
    pb::WatchResponse { index, changes }
}

fn changes(batch: &Batch) -> Vec<Result<pb::WatchResponse, Status>> {
    let responses = batch.entries().map(|(index, changes)| {
        let changes = changes.map(|change| pb::Change {
            key: change.key.to_string(),
            value: change.value.as_deref().map(str::to_owned),
        });
        let changes = changes.collect();
        Ok(pb::WatchResponse { index, changes })
    });
    responses.collect()
}
