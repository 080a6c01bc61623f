//! The standard health service, `grpc.health.v1.Health`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use hyper::StatusCode;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::call::{Answer, Call};
use crate::api::http::reply::Failure;
use crate::api::http::routes::readiness;
use crate::env::clock;
use crate::node::service::Service;

/// How often the status is checked for a watch.
const INTERVAL: Duration = Duration::from_secs(1);

async fn status<S: Service>(service: &Arc<S>, name: &str) -> ServingStatus {
    match name {
        "liveness" => ServingStatus::Serving,
        "" | "kvnode.v1.KV" if !service.node().work.is_ending() && readiness(service).await.is_ok() => {
            ServingStatus::Serving
        }
        "" | "kvnode.v1.KV" => ServingStatus::NotServing,
        _ => ServingStatus::ServiceUnknown,
    }
}

fn response(status: ServingStatus) -> HealthCheckResponse {
    let status = status.into();
    HealthCheckResponse { status }
}

pub(super) async fn check<S: Service>(call: &Call<'_, S>) -> Result<Answer, Failure> {
    let request: HealthCheckRequest = call.request()?;
    match status(call.service, &request.service).await {
        ServingStatus::ServiceUnknown => {
            let message = "unknown service: use kvnode.v1.KV or an empty name for readiness, or liveness";
            Err(Failure::new(StatusCode::NOT_FOUND, "no_route", message))
        }
        status => Ok(Answer::unary(response(status))),
    }
}

/// Sends the status at once and after each change, until the node stops.
pub(super) fn watch<S: Service>(call: &Call<'_, S>) -> Result<Answer, Failure> {
    let request: HealthCheckRequest = call.request()?;
    let deadline = call.stream_deadline()?;
    let start = (call.service.clone(), request.service, None);
    Ok(Answer::stream(stream::unfold(
        start,
        move |(service, name, sent)| async move {
            let work = &service.node().work;
            loop {
                let is_last = work.is_ending();
                let current = status(&service, &name).await;
                if sent != Some(current) {
                    return Some((Ok(response(current)), (service, name, Some(current))));
                }
                if is_last {
                    return None;
                }
                if let Err(failure) = deadline.run(clock::timeout(INTERVAL, work.ending())).await {
                    // `Answer::stream` ends the response at the first error, so this stream need not end itself.
                    return Some((Err(super::status::of(failure, false)), (service, name, sent)));
                }
            }
        },
    )))
}
