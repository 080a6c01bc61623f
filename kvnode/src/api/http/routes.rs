//! Maps each path to its handler.

use std::sync::Arc;

use bytes::Bytes;
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use serde_json::json;

use super::context::Ask;
use super::reply::{Failure, Reply, json_reply, typed};
use super::{cluster, kv, shards, watch};
use crate::api::metrics;
use crate::config::timeout::Timeout;
use crate::node::error::RouteError;
use crate::node::service::Service;

/// How long `/ready` waits for a quorum.
const READY: Timeout = Timeout::at_least_ms(500).round_trips(12);
/// The OpenAPI description of the API.
const OPENAPI: &str = include_str!("openapi.json");

/// Answers one request.
pub(crate) async fn answer<S: Service>(service: &Arc<S>, parts: &Parts, body: &Bytes) -> Reply {
    let ask = Ask { service, parts, body };
    dispatch(&ask).await.unwrap_or_else(Reply::from)
}

async fn dispatch<S: Service>(ask: &Ask<'_, S>) -> Result<Reply, Failure> {
    let path = ask.parts.uri.path();
    match path {
        "/set" => kv::write(ask, kv::SET).await,
        "/cas" => kv::write(ask, kv::CAS).await,
        "/append" => kv::write(ask, kv::APPEND).await,
        "/delete" => kv::write(ask, kv::DELETE).await,
        "/txn" => {
            ask.only(&[Method::POST], "POST")?;
            kv::write(ask, kv::TXN).await
        }
        "/get" => kv::get(ask).await,
        "/scan" => kv::scan(ask).await,
        "/watch" => watch::watch(ask).await,
        "/status" => {
            ask.only(&[Method::GET], "GET")?;
            Ok(cluster::status(ask.service.node()))
        }
        "/metrics" => {
            ask.only(&[Method::GET], "GET")?;
            Ok(typed(
                StatusCode::OK,
                "text/plain; version=0.0.4",
                metrics::text(ask.service.node()),
            ))
        }
        "/health" => {
            ask.only(&[Method::GET], "GET")?;
            Ok(json_reply(StatusCode::OK, &json!({ "ok": true })))
        }
        "/openapi.json" => {
            ask.only(&[Method::GET], "GET")?;
            Ok(typed(StatusCode::OK, "application/json", OPENAPI))
        }
        "/ready" => ready(ask).await,
        // Boxed, so that these rare handlers do not enlarge every request's future.
        "/cluster/members" => Box::pin(cluster::members(ask)).await,
        "/cluster/transfer" => Box::pin(cluster::transfer(ask)).await,
        "/cluster/backup" => Box::pin(cluster::backup(ask)).await,
        "/cluster/snapshot" => Box::pin(cluster::snapshot(ask)).await,
        "/cluster/shards" => Box::pin(shards::list(ask)).await,
        "/cluster/shards/move" => Box::pin(shards::move_slots(ask)).await,
        "/cluster/shards/rebalance" => Box::pin(shards::rebalance(ask)).await,
        "/cluster/groups" => Box::pin(shards::add_group(ask)).await,
        _ => {
            if let Some(key) = path.strip_prefix("/kvraft/") {
                kv::kvraft(ask, key).await
            } else if let Some(id) = path.strip_prefix("/cluster/members/") {
                Box::pin(cluster::remove(ask, id)).await
            } else if let Some(name) = path.strip_prefix("/cluster/groups/") {
                if let Some(name) = name.strip_suffix("/recover") {
                    Box::pin(shards::recover_group(ask, name)).await
                } else if let Some(name) = name.strip_suffix("/discard") {
                    Box::pin(shards::discard_group(ask, name)).await
                } else {
                    Box::pin(shards::change_group(ask, name)).await
                }
            } else {
                Err(Failure::new(
                    StatusCode::NOT_FOUND,
                    "no_route",
                    format!("no such route: {path}"),
                ))
            }
        }
    }
}

async fn ready<S: Service>(ask: &Ask<'_, S>) -> Result<Reply, Failure> {
    ask.only(&[Method::GET], "GET")?;
    readiness(ask.service).await?;
    Ok(json_reply(StatusCode::OK, &json!({ "ready": true })))
}

/// Checks readiness: a leader is known and confirmed, this node has applied every acknowledged write, and it is not
/// fenced.
pub(crate) async fn readiness<S: Service>(service: &Arc<S>) -> Result<(), Failure> {
    let deadline = READY.deadline(&service.node().config);
    let confirmed = service.barrier(deadline).await;
    match service
        .node()
        .admit(deadline)
        .await
        .and(confirmed.map_err(RouteError::from))
    {
        Ok(()) => Ok(()),
        Err(fenced @ RouteError::Fenced(_)) => Err(fenced.into()),
        Err(error) => Err(Failure::unavailable("not_ready", error.to_string())),
    }
}
