//! `workloads serve`: a web server for the results directory.
//!
//! The server is read-only, and accepts only `GET` and `HEAD`. Every page works without JavaScript; with it, the page
//! of a run in progress updates itself.
//!
//! Invariants:
//! - It serves nothing without the random token in the address that it prints. A cookie carries it to later pages.
//! - It listens on loopback by default, and warns otherwise, because it has no TLS.
//! - No path leads out of the results directory: `route` accepts only plain names, and `files` has the kernel resolve
//!   them beneath that directory.
//! - Other sites cannot read its responses: a request that names another host is rejected (`guard`).
//! - Files written by the system under test are never served as HTML. Only reports are, and they run in a sandbox.

mod answer;
mod events;
mod files;
mod frame;
mod guard;
mod index;
mod live;
mod pages;
mod response;
mod route;
mod table;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Semaphore;

use answer::Server;

/// The maximum number of concurrent connections.
const CONNECTIONS: usize = 256;
/// The timeout for reading a request's headers.
const HEAD: Duration = Duration::from_secs(10);

/// Flags of `serve`.
#[derive(Debug, Clone, Args)]
pub struct ServeArgs {
    /// Address to listen on; port 0 picks a free one. There is no TLS, so prefer loopback
    #[arg(long, default_value = "127.0.0.1:8080", value_name = "ADDRESS:PORT")]
    pub listen: SocketAddr,
    /// Also accept this name in the Host header; IP addresses and localhost are always accepted
    #[arg(long, value_name = "NAME")]
    pub allow_host: Vec<String>,
    /// Results directory
    #[arg(long, default_value = "store", env = "ORDEAL_STORE", value_name = "DIR")]
    pub store: PathBuf,
}

/// Serves the results directory until Ctrl-C.
///
/// # Errors
/// When the results directory does not exist, or the address cannot be bound.
pub fn run(args: &ServeArgs) -> Result<u8> {
    let root = args.store.canonicalize().with_context(|| {
        format!(
            "no results directory at {} (`workloads run` creates one; choose another with --store)",
            args.store.display()
        )
    })?;
    let server = Server::open(root, args.allow_host.clone())
        .with_context(|| format!("cannot open the results directory {}", args.store.display()))?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the async runtime")?;
    let outcome = runtime.block_on(serve(Arc::new(server), args.listen));
    // Abort the streams and downloads that are still in progress.
    runtime.shutdown_timeout(Duration::from_secs(1));
    outcome.map(|()| 0)
}

async fn serve(server: Arc<Server>, address: SocketAddr) -> Result<()> {
    let mut interrupt = signal(SignalKind::interrupt()).context("cannot catch Ctrl-C")?;
    let mut terminate = signal(SignalKind::terminate()).context("cannot catch SIGTERM")?;
    let listener = TcpListener::bind(address)
        .await
        .with_context(|| format!("cannot listen on {address} (choose another with --listen)"))?;
    let local = listener
        .local_addr()
        .context("cannot get the listening address")?;
    if !local.ip().is_loopback() {
        nemesis::complain!(
            "workloads: {local} is reachable from other machines, and there is no TLS: anyone who sees the traffic can read the token and every run"
        );
    }
    // `say!` would redact the token.
    nemesis::os::out::text(format!(
        "http://{local}/?token={}  (Ctrl-C to stop)\n",
        server.token
    ));
    let room = Arc::new(Semaphore::new(CONNECTIONS));
    loop {
        // At the connection limit, new clients wait in the kernel's accept queue.
        let next = async {
            let place = room.clone().acquire_owned().await.expect("never closed");
            listener.accept().await.map(|(stream, _)| (place, stream))
        };
        let (place, stream) = tokio::select! {
            accepted = next => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    continue;
                }
            },
            _ = interrupt.recv() => return Ok(()),
            _ = terminate.recv() => return Ok(()),
        };
        let server = server.clone();
        tokio::spawn(async move {
            let service = service_fn(move |request| {
                let server = server.clone();
                async move { Ok::<_, Infallible>(server.respond(request).await) }
            });
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEAD)
                .serve_connection(TokioIo::new(stream), service);
            if let Err(error) = connection.await {
                tracing::debug!(%error, "a connection failed");
            }
            drop(place);
        });
    }
}
