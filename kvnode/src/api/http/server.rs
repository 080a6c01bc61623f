//! Serves one HTTP/1 connection, and has the bookkeeping that gRPC calls share with HTTP requests.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::{Body as _, Incoming};
use hyper::header::{CACHE_CONTROL, HeaderMap, HeaderName, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tracing::{debug, warn};

use super::body_limits::{Held, SHORT_BYTES};
use super::reply::{Failure, Fate, Reply};
use super::timeouts::{Paced, Patience, Stage};
use super::{role, routes};
use crate::env::{clock, net};
use crate::node::Node;
use crate::node::body_budget::Intake;
use crate::node::service::Service;
use crate::rpc::request_id;

/// Maximum size of a request head in bytes: hyper's longest URI (64 KiB), plus as much again for headers.
const MAX_HEAD_BYTES: usize = 128 << 10;
/// Maximum number of headers in a request.
const MAX_HEADERS: usize = 64;
/// How long a connection over the limit gets to read its rejection.
const REFUSAL: Duration = Duration::from_millis(200);

/// The response to a connection over the limit, sent without parsing its request.
const TOO_MANY: &str = "HTTP/1.1 503 Service Unavailable\r\ncontent-type: application/json\r\nconnection: close\r\n\
content-length: 106\r\n\r\n{\"error\":\"too_many_connections\",\"message\":\"this node is at its connection limit\",\"outcome\":\"not_applied\"}\n";

const REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
const SERVED_BY: HeaderName = HeaderName::from_static("x-ordeal-served-by");
const LEADER: HeaderName = HeaderName::from_static("x-ordeal-leader");

/// Tells a client that the node is at its connection limit.
pub(crate) async fn refuse(mut stream: net::TcpStream) {
    let refusal = async {
        let _ = stream.write_all(TOO_MANY.as_bytes()).await;
        let _ = stream.shutdown().await;
        // Closing with unread data would reset the connection and discard the response.
        let _ = tokio::io::copy(&mut stream, &mut tokio::io::sink()).await;
    };
    let _ = clock::timeout(REFUSAL, refusal).await;
}

/// Serves requests until the connection or the node ends.
pub(crate) async fn connection<S: Service>(service: Arc<S>, stream: impl AsyncRead + AsyncWrite + Unpin) {
    let node = service.node().clone();
    let timeouts = Patience {
        idle: node.config.idle,
        busy: node.config.patience,
    };
    let stage = Stage::default();
    let handler = service_fn({
        let stage = stage.clone();
        move |request| {
            let (service, stage) = (service.clone(), stage.clone());
            // hyper reserves space for this future even between requests, so boxing keeps idle connections
            // small.
            Box::pin(async move {
                stage.serve();
                let changes = request.method() != Method::GET || role::writes(request.uri().path());
                let mut reply = handle(&service, request).await;
                let bytes = reply.body().size_hint().exact().unwrap_or(0) as usize;
                if bytes > SHORT_BYTES {
                    let node = service.node();
                    match Intake::answer(node, bytes) {
                        Some(untaken) => stage.answers(untaken, bytes, node.config.patience),
                        // The result of a write is sent even if the memory budget is exhausted.
                        None if changes => {}
                        None => reply = busy().into(),
                    }
                }
                stage.rest();
                Ok::<Reply, Infallible>(reply)
            })
        }
    });
    let served = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(None)
        .max_buf_size(MAX_HEAD_BYTES)
        .max_headers(MAX_HEADERS)
        // `pipeline_flush` is not used: it delays a response while any bytes follow the request.
        .writev(false)
        .serve_connection(TokioIo::new(Paced::new(stream, stage, timeouts)), handler);
    tokio::pin!(served);
    let ended = tokio::select! {
        ended = &mut served => ended,
        () = node.work.ending() => {
            // A request in progress is completed; an idle connection closes at once.
            served.as_mut().graceful_shutdown();
            served.await
        }
    };
    if let Err(error) = ended {
        debug!(%error, "a client connection closed");
    }
}

/// The error for a large response that exceeds the memory budget.
pub(crate) fn busy() -> Failure {
    let message = "too many large responses are waiting for slow clients: retry later";
    Failure::unavailable("busy", message)
}

async fn handle<S: Service>(service: &Arc<S>, request: Request<Incoming>) -> Reply {
    let node = service.node();
    let (parts, body) = request.into_parts();
    let (method, path) = (&parts.method, parts.uri.path());
    let exchange = Exchange::begin(node, &parts.headers);
    let answer = async {
        role::admit(&node.keyring, method, path, &parts.headers)?;
        let body = read_body(node, method, path, body).await?;
        Ok::<Reply, Failure>(routes::answer(service, &parts, &body.bytes).await)
    };
    let mut reply = request_id::tagged(exchange.tag.clone(), answer)
        .await
        .unwrap_or_else(Reply::from);
    let status = reply.status();
    let headers = reply.headers_mut();
    // A caching proxy could otherwise answer a GET that writes without the write being executed.
    headers
        .entry(CACHE_CONTROL)
        .or_insert(HeaderValue::from_static("no-store"));
    exchange.finish(node, method.as_str(), path, status, headers);
    reply
}

/// Reads a request's body within the limits of size and time.
pub(crate) async fn read_body<'a>(
    node: &'a Node,
    method: &Method,
    path: &str,
    body: Incoming,
) -> Result<Held<'a>, Failure> {
    let limit = node.config.patience;
    clock::timeout(limit, node.intake.whole(method, path, body))
        .await
        .map_err(|_| Failure::deadline(limit, Fate::NotApplied))?
}

/// A request from its arrival to its response.
pub(crate) struct Exchange {
    pub(crate) begun: clock::Instant,
    /// Its id in the logs.
    pub(crate) tag: Arc<str>,
}

impl Exchange {
    pub(crate) fn begin(node: &Node, request: &HeaderMap) -> Exchange {
        let given = request.get(REQUEST_ID).map(HeaderValue::as_bytes);
        Exchange {
            begun: clock::now(),
            tag: node.requests.tags().of(given),
        }
    }

    /// Counts and logs the request, and adds the headers that every response has.
    pub(crate) fn finish(
        self,
        node: &Node,
        method: &str,
        path: &str,
        status: StatusCode,
        response: &mut HeaderMap,
    ) {
        let (tag, status, took) = (self.tag, status.as_u16(), self.begun.elapsed());
        node.requests.count(path, status, took);
        // Keys are user data and must not be logged.
        let path = match path {
            path if path.starts_with("/kvraft/") => "/kvraft/",
            path => path,
        };
        if status >= 500 && node.requests.may_tell() {
            warn!(request_id = %tag, %method, path, status, ?took, "request failed");
        } else {
            debug!(request_id = %tag, %method, path, status, ?took, "request completed");
        }
        if let Ok(mut tag) = HeaderValue::from_str(&tag) {
            // A request id never repeats, so indexing it is useless. Marking it as sensitive keeps it out of HTTP/2's
            // header table.
            tag.set_sensitive(true);
            response.insert(REQUEST_ID, tag);
        }
        if let Ok(me) = HeaderValue::from_str(node.id().as_str()) {
            response.insert(SERVED_BY, me);
        }
        if let Some(leader) = node
            .leader()
            .and_then(|leader| HeaderValue::from_str(leader.as_str()).ok())
        {
            response.insert(LEADER, leader);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::TOO_MANY;

    #[test]
    fn the_refusal_is_as_long_as_it_says() {
        let (head, body) = TOO_MANY.split_once("\r\n\r\n").unwrap();
        assert!(
            head.ends_with(&format!("content-length: {}", body.len())),
            "{}",
            body.len()
        );
        let reply: serde_json::Value = serde_json::from_str(body).unwrap();
        assert_eq!(reply["outcome"], "not_applied");
    }
}
