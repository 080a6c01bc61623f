//! The listening side of a TCP proxy.
//!
//! A proxy refuses connections while its node does. A client must be able to tell that its request was never sent, or
//! every write to a dead node would be indeterminate.

use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, AsRawFd};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::socket::{Backlog, Shutdown, listen, setsockopt, shutdown, sockopt};

use super::overload;

/// How often a proxy that refuses connections checks whether its node is up again.
const CLOSED_POLL: Duration = Duration::from_millis(10);
/// How often an idle proxy checks whether its node has gone down, in milliseconds. It also checks after each
/// connection.
const IDLE_POLL_MS: u8 = 100;
/// The stack size of a proxy's threads, in bytes.
const STACK: usize = 128 * 1024;

/// The port of a node that a proxy leads to.
pub(super) trait Upstream: Send + Sync + 'static {
    /// Whether the node accepts connections, as far as is known.
    fn is_up(&self) -> bool;

    /// Serves one connection until it ends. `entrance` is the index of the [`Entrance`] that accepted it.
    fn serve(&self, entrance: usize, client: TcpStream);
}

/// A port that can refuse connections without becoming free for another program.
#[derive(Debug)]
pub(super) struct Entrance {
    listener: TcpListener,
    pub(super) address: SocketAddr,
}

impl Entrance {
    /// Takes an address. The entrance is open at first.
    pub(super) fn bind(wanted: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind(wanted)?;
        let address = listener.local_addr()?;
        if wanted.port() == 0 {
            // The kernel frees a port of its own choice when the socket stops listening, so request it by number.
            shutdown(listener.as_raw_fd(), Shutdown::Both)?;
            return Self::bind(address);
        }
        Ok(Self { listener, address })
    }

    fn set_open(&self, is_open: bool) -> nix::Result<()> {
        // Listening needs this option while old connections linger. On a closed entrance, it would let others bind.
        setsockopt(&self.listener, sockopt::ReuseAddr, &is_open)?;
        match is_open {
            true => listen(&self.listener, Backlog::MAXCONN),
            false => shutdown(self.listener.as_raw_fd(), Shutdown::Both),
        }
    }
}

pub(super) fn proxy_thread() -> thread::Builder {
    thread::Builder::new().name("proxy".into()).stack_size(STACK)
}

/// Accepts connections at `entrances` until `upstream` is dropped and its last connection has ended.
pub(super) fn start(entrances: Vec<Entrance>, upstream: &Arc<impl Upstream>) -> io::Result<()> {
    let upstream = Arc::downgrade(upstream);
    proxy_thread().spawn(move || run(&entrances, &upstream)).map(drop)
}

fn run(entrances: &[Entrance], upstream: &Weak<impl Upstream>) {
    let mut is_open = true;
    while let Some(upstream) = upstream.upgrade() {
        let mut outcome = Ok(());
        if upstream.is_up() != is_open {
            is_open = !is_open;
            outcome = entrances.iter().try_for_each(|it| Ok(it.set_open(is_open)?));
        } else if is_open {
            outcome = accept(entrances, &upstream);
        }
        if let Err(error) = &outcome {
            overload::report();
            tracing::warn!(%error, "a proxy could not accept connections");
        }
        if outcome.is_err() || !is_open {
            thread::sleep(CLOSED_POLL);
        }
    }
}

/// Waits briefly for connections, and serves each on a thread of its own.
fn accept(entrances: &[Entrance], upstream: &Arc<impl Upstream>) -> io::Result<()> {
    let waiting = entrances
        .iter()
        .map(|it| PollFd::new(it.listener.as_fd(), PollFlags::POLLIN));
    let mut waiting = Vec::from_iter(waiting);
    // After a signal, no entrance is marked as ready.
    let _ = poll(&mut waiting, IDLE_POLL_MS);
    for index in (0..entrances.len()).filter(|index| waiting[*index].any() == Some(true)) {
        let (client, _) = entrances[index].listener.accept()?;
        let (upstream, accepted) = (Arc::clone(upstream), Instant::now());
        proxy_thread().spawn(move || {
            overload::report_wait(accepted);
            upstream.serve(index, client);
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closed_entrance_refuses_connections_and_keeps_its_port() {
        let entrance = Entrance::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let _lingering = (
            TcpStream::connect(entrance.address).unwrap(),
            entrance.listener.accept().unwrap(),
        );
        entrance.set_open(false).unwrap();
        assert!(TcpStream::connect(entrance.address).is_err());
        assert!(TcpListener::bind(entrance.address).is_err());
        entrance.set_open(true).unwrap();
        assert!(TcpStream::connect(entrance.address).is_ok());
    }
}
