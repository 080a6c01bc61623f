//! Sockets.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use std::io;
#[cfg(not(feature = "simulation"))]
use std::time::Duration;

#[cfg(not(feature = "simulation"))]
use socket2::{SockRef, TcpKeepalive};
#[cfg(not(feature = "simulation"))]
pub use tokio::net::{TcpListener, TcpStream};
#[cfg(feature = "simulation")]
pub use turmoil::net::{TcpListener, TcpStream};

/// Listens on `address` (`host:port`; port 0 takes any free one).
///
/// # Errors
/// Any resolver or socket error, with the address added.
pub async fn listen(address: &str) -> io::Result<TcpListener> {
    TcpListener::bind(address.to_owned())
        .await
        .map_err(|error| io::Error::new(error.kind(), format!("cannot listen on {address}: {error}")))
}

/// The idle time before the first TCP keepalive probe, and the interval between probes.
#[cfg(not(feature = "simulation"))]
const KEEPALIVE: Duration = Duration::from_secs(15);
/// The number of unanswered probes after which the connection is closed.
#[cfg(not(feature = "simulation"))]
const PROBES: u32 = 4;

/// Enables `TCP_NODELAY` and keepalive. The connection then closes about a minute after the remote machine
/// disappears, which TCP would otherwise never notice on an idle connection.
///
/// # Errors
/// Any socket error.
pub fn set_up(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    #[cfg(not(feature = "simulation"))]
    SockRef::from(stream).set_tcp_keepalive(
        &TcpKeepalive::new()
            .with_time(KEEPALIVE)
            .with_interval(KEEPALIVE)
            .with_retries(PROBES),
    )?;
    Ok(())
}

/// Connects to `address` (`host:port`) and applies [`set_up`]. The host is resolved on every call, since a
/// restarted container may have moved.
///
/// # Errors
/// Any resolver or socket error.
pub async fn connect(address: &str) -> io::Result<TcpStream> {
    // turmoil requires an owned string.
    let stream = TcpStream::connect(address.to_owned()).await?;
    set_up(&stream)?;
    Ok(stream)
}

/// Binds and releases a loopback port (0 for any), and returns its number.
///
/// # Errors
/// If the port is in use or cannot be bound.
pub fn free_port(port: u16) -> io::Result<u16> {
    Ok(std::net::TcpListener::bind(("127.0.0.1", port))?
        .local_addr()?
        .port())
}
