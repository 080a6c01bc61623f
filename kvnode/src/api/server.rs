//! The client port: accepts connections, limits their number, and hands each to the HTTP/1 or the gRPC server.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;
use tracing::{debug, warn};

use super::preface::Sniffed;
use super::{grpc, http};
use crate::env::{clock, net};
use crate::node::service::Service;
use crate::secure::stream::Stream;

/// Maximum number of rejections in progress. Beyond it, connections are closed without a response.
const MAX_REFUSALS: usize = 64;

/// Accepts connections until the node ends.
pub(crate) async fn serve<S: Service>(service: Arc<S>, listener: net::TcpListener) {
    let node = service.node().clone();
    let room = Arc::new(Semaphore::new(node.config.max_connections));
    let grpc = Arc::new(grpc::routes::Router::new(service.clone()));
    let refusals = Arc::new(Semaphore::new(MAX_REFUSALS));
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = node.work.ending() => return,
        };
        let stream = match accepted {
            Ok((stream, _)) => stream,
            Err(error) => {
                warn!(%error, "cannot accept a connection");
                clock::sleep(Duration::from_millis(50)).await;
                continue;
            }
        };
        let _ = stream.set_nodelay(true);
        match room.clone().try_acquire_owned() {
            Ok(place) => {
                let (service, grpc) = (service.clone(), grpc.clone());
                tokio::spawn(async move {
                    connection(service, grpc, stream).await;
                    drop(place);
                });
            }
            Err(_) => {
                node.requests.count_refused();
                if let Ok(place) = refusals.clone().try_acquire_owned() {
                    let in_plain = node.keyring.http().is_none();
                    tokio::spawn(async move {
                        if in_plain {
                            http::server::refuse(stream).await;
                        }
                        drop(place);
                    });
                }
            }
        }
    }
}

async fn connection<S: Service>(service: Arc<S>, grpc: Arc<grpc::routes::Router<S>>, stream: net::TcpStream) {
    let node = service.node().clone();
    let (idle, timeout) = (node.config.idle, node.config.patience);
    let stream: Stream = match node.keyring.http() {
        None => Box::new(stream),
        // Boxed, so that the handshake does not enlarge the connection's task for its whole life.
        Some(tls) => match Box::pin(clock::timeout(timeout, tls.accept(stream))).await {
            Ok(Ok(stream)) => Box::new(stream),
            Ok(Err(error)) => return debug!(%error, "a client's TLS handshake failed"),
            Err(_) => return debug!("a client's TLS handshake timed out"),
        },
    };
    let _working = node.work.begin();
    let mut stream = Sniffed::new(stream);
    let is_http2 = tokio::select! {
        biased;
        is_http2 = stream.is_http2(idle, timeout) => is_http2,
        () = node.work.ending() => return,
    };
    match is_http2 {
        Ok(true) => Box::pin(grpc::connection::serve(grpc, stream)).await,
        Ok(false) => http::server::connection(service, stream).await,
        Err(error) => debug!(%error, "a client connection closed"),
    }
}
