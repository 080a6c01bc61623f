//! Serves one HTTP/2 connection.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tracing::debug;

use super::activity::Activity;
use super::routes::Router;
use crate::env::clock;
use crate::node::Node;
use crate::node::service::Service;

/// Most calls at once on one connection; a client's library queues further ones.
const MAX_STREAMS: u32 = 1024;
/// The maximum number of calls that the client has cancelled before the node accepted them. Beyond it the connection is
/// closed, which limits the memory that a flood of such calls takes. The limit is high because, while the node stalls,
/// every call that times out counts against it.
const MAX_CANCELLED: usize = 4 * MAX_STREAMS as usize;
/// Bytes of one stream that may wait for the client before the next message is produced.
const SEND_BUFFER_BYTES: usize = 64 << 10;
/// How long a stopping node waits for calls sent before the client learned of the shutdown.
const LINGER: Duration = Duration::from_millis(100);

/// Serves calls until the connection or the node ends.
pub(crate) async fn serve<S: Service>(
    router: Arc<Router<S>>,
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) {
    let node = router.node().clone();
    let config = &node.config;
    let activity = Activity::new(config.patience);
    let handler = service_fn(|request| {
        let (router, activity) = (router.clone(), activity.clone());
        // Boxed, because hyper moves it several times on the way to its task.
        Box::pin(async move { Ok::<_, Infallible>(router.handle(request, activity).await) })
    });
    let served = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .auto_date_header(false)
        .max_concurrent_streams(MAX_STREAMS)
        .max_pending_accept_reset_streams(MAX_CANCELLED)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        // Keep-alive pings detect a client that has vanished while one of its streams is open but silent.
        .keep_alive_interval(config.idle)
        .keep_alive_timeout(config.patience)
        .serve_connection(TokioIo::new(stream), handler);
    tokio::pin!(served);
    let ended = tokio::select! {
        biased;
        ended = &mut served => ended,
        () = should_close(&node, &activity) => {
            // GOAWAY tells the client which calls were not started, so that it can send them again.
            served.as_mut().graceful_shutdown();
            tokio::select! {
                ended = served => ended,
                () = drained(&node, &activity) => return,
            }
        }
    };
    if let Err(error) = ended {
        debug!(%error, "a gRPC connection closed");
    }
}

async fn should_close(node: &Node, activity: &Activity) {
    let config = &node.config;
    let interval = config.patience.min(config.idle) / 4;
    while !activity.is_overdue() && !activity.is_idle_for(config.idle) {
        if clock::timeout(interval, node.work.ending()).await.is_ok() {
            return;
        }
    }
}

/// Waits until a connection that is closing may be dropped. An idle client may never confirm the GOAWAY.
async fn drained(node: &Node, activity: &Activity) {
    let begun = clock::now();
    loop {
        clock::sleep(LINGER).await;
        if activity.is_overdue() {
            return debug!("a gRPC client read a response too slowly");
        }
        let has_waited = node.work.is_ending() || begun.elapsed() >= node.config.patience;
        if has_waited && activity.is_idle_for(LINGER) {
            return;
        }
    }
}
