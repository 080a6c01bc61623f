//! Admits each call, and maps its method to a handler.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use tokio::sync::Semaphore;
use tonic::body::Body;

use super::activity::{Activity, InProgress, Tracked};
use super::call::{Answer, Call};
use super::{health, kv, reflection, status, watch};
use crate::api::http::body_limits::SHORT_BYTES;
use crate::api::http::reply::{Failure, Fate, Reply};
use crate::api::http::role;
use crate::api::http::server::{Exchange, busy, read_body};
use crate::env::clock::{self, Instant};
use crate::node::Node;
use crate::node::body_budget::Intake;
use crate::node::service::Service;
use crate::rpc::request_id;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Rpc {
    Get,
    Set,
    Cas,
    Append,
    Delete,
    Scan,
    Txn,
    Watch,
    HealthCheck,
    HealthWatch,
    Reflection,
    Unknown,
}

/// The gRPC method at a path, and the HTTP route whose required role and metrics it shares.
fn resolve(path: &str) -> (Rpc, &'static str) {
    match path {
        "/kvnode.v1.KV/Get" => (Rpc::Get, "/get"),
        "/kvnode.v1.KV/Set" => (Rpc::Set, "/set"),
        "/kvnode.v1.KV/Cas" => (Rpc::Cas, "/cas"),
        "/kvnode.v1.KV/Append" => (Rpc::Append, "/append"),
        "/kvnode.v1.KV/Delete" => (Rpc::Delete, "/delete"),
        "/kvnode.v1.KV/Scan" => (Rpc::Scan, "/scan"),
        "/kvnode.v1.KV/Txn" => (Rpc::Txn, "/txn"),
        "/kvnode.v1.KV/Watch" => (Rpc::Watch, "/watch"),
        "/grpc.health.v1.Health/Check" => (Rpc::HealthCheck, "/ready"),
        "/grpc.health.v1.Health/Watch" => (Rpc::HealthWatch, "/ready"),
        _ if path.starts_with("/grpc.reflection.") => (Rpc::Reflection, "/openapi.json"),
        _ => (Rpc::Unknown, "/unknown"),
    }
}

/// What all gRPC connections of a node share.
pub(crate) struct Router<S> {
    service: Arc<S>,
    /// Limits the calls in flight. Over HTTP/1, `max_connections` does that implicitly.
    calls: Arc<Semaphore>,
    /// Streams that need no token have their own limit, so that they cannot starve other calls.
    open_streams: Arc<Semaphore>,
    /// Health checks also have their own limit, because a node that fails them may be restarted.
    health_checks: Arc<Semaphore>,
}

impl<S: Service> Router<S> {
    pub(crate) fn new(service: Arc<S>) -> Router<S> {
        let limit = service.node().config.max_connections;
        Router {
            service,
            calls: Arc::new(Semaphore::new(limit)),
            open_streams: Arc::new(Semaphore::new(limit)),
            health_checks: Arc::new(Semaphore::new(limit)),
        }
    }

    pub(super) fn node(&self) -> &Arc<Node> {
        self.service.node()
    }

    /// Serves one request of an HTTP/2 connection.
    pub(super) async fn handle(
        &self,
        request: Request<Incoming>,
        activity: Arc<Activity>,
    ) -> Response<Tracked> {
        let node = self.node();
        let (rpc, route) = resolve(request.uri().path());
        // A reflection call does not keep the connection alive, because tools leave that stream open for as long as
        // they run.
        let mut call = InProgress::new(activity, rpc != Rpc::Reflection);
        if !is_grpc(request.method(), request.headers()) {
            return not_grpc().map(|body| Tracked { body, call });
        }
        let exchange = Exchange::begin(node, request.headers());
        let answer = self.answer(rpc, route, request, exchange.begun, &mut call);
        let (mut response, status) = match request_id::tagged(exchange.tag.clone(), answer).await {
            Ok(answer) => (answer.response, answer.status),
            Err(failure) => {
                let status = failure.status;
                (status::of(failure, role::writes(route)).into_http(), status)
            }
        };
        exchange.finish(node, "gRPC", route, status, response.headers_mut());
        response.map(|body| Tracked { body, call })
    }

    async fn answer(
        &self,
        rpc: Rpc,
        route: &str,
        request: Request<Incoming>,
        begun: Instant,
        progress: &mut InProgress,
    ) -> Result<Answer, Failure> {
        let node = self.node();
        if rpc == Rpc::Unknown {
            let message = format!("no such method: {}", request.uri().path());
            return Err(Failure::new(StatusCode::NOT_IMPLEMENTED, "no_route", message));
        }
        role::admit(&node.keyring, &Method::POST, route, request.headers())?;
        let calls = match rpc {
            Rpc::HealthCheck => &self.health_checks,
            Rpc::HealthWatch | Rpc::Reflection => &self.open_streams,
            _ => &self.calls,
        };
        let place = calls.clone().try_acquire_owned();
        let full = |_| {
            Failure::unavailable(
                "busy",
                "this node has max_connections calls in flight: retry later",
            )
        };
        progress.place = Some(place.map_err(full)?);
        if rpc == Rpc::Reflection {
            return Ok(Box::pin(reflection::serve(request)).await.into());
        }
        let (parts, body) = request.into_parts();
        let (short, held);
        let body = if role::is_open(route) {
            short = Box::pin(read_short_body(node, body)).await?;
            &short
        } else {
            held = read_body(node, &Method::POST, route, body).await?;
            &held.bytes
        };
        let call = Call {
            service: &self.service,
            metadata: &parts.headers,
            body,
            begun,
        };
        let answer = dispatch(rpc, &call).await?;
        if answer.bytes > SHORT_BYTES {
            progress.memory = Intake::answer(node, answer.bytes);
            // The response to a write is sent even if the memory budget is exhausted.
            if progress.memory.is_none() && !role::writes(route) {
                return Err(busy());
            }
        }
        Ok(answer)
    }
}

async fn dispatch<S: Service>(rpc: Rpc, call: &Call<'_, S>) -> Result<Answer, Failure> {
    match rpc {
        Rpc::Get => kv::get(call).await,
        Rpc::Set => kv::set(call).await,
        Rpc::Cas => kv::cas(call).await,
        Rpc::Append => kv::append(call).await,
        Rpc::Delete => kv::delete(call).await,
        Rpc::Scan => kv::scan(call).await,
        Rpc::Txn => kv::txn(call).await,
        // Boxed, so that these rare methods do not enlarge every call's future.
        Rpc::Watch => Box::pin(watch::watch(call)).await,
        Rpc::HealthCheck => Box::pin(health::check(call)).await,
        Rpc::HealthWatch => health::watch(call),
        Rpc::Reflection | Rpc::Unknown => unreachable!("{rpc:?} has no request message"),
    }
}

/// Reads the body of a call that needs no token, and so gets no share of the memory for bodies.
async fn read_short_body(node: &Node, body: Incoming) -> Result<Bytes, Failure> {
    let limit = node.config.patience;
    match clock::timeout(limit, Limited::new(body, SHORT_BYTES).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) => Err(Failure::bad_request(format!("cannot read the request: {error}"))),
        Err(_) => Err(Failure::deadline(limit, Fate::NotApplied)),
    }
}

fn is_grpc(method: &Method, headers: &HeaderMap) -> bool {
    let content_type = headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    method == Method::POST
        && matches!(
            content_type,
            Some(b"application/grpc" | b"application/grpc+proto")
        )
}

fn not_grpc() -> Response<Body> {
    let message = "HTTP/2 carries only gRPC with protobuf messages: use HTTP/1.1 for the HTTP API";
    Reply::from(Failure::new(
        StatusCode::UNSUPPORTED_MEDIA_TYPE,
        "bad_request",
        message,
    ))
    .map(Body::new)
}
