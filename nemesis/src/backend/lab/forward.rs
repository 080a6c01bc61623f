//! Forwards a port on the host's loopback to a node.

use std::io::copy;
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::backend::proxy::reset_on_close;

/// How long a node may take to accept a connection.
const CONNECT: Duration = Duration::from_secs(5);
/// The stack size of a forwarding thread in bytes: enough to copy between two sockets.
const STACK: usize = 128 * 1024;

/// A forwarded port. Dropping it stops the listener; open connections last until a peer closes them.
#[derive(Debug)]
pub(crate) struct Forward {
    host: SocketAddr,
    /// A second handle to the listener, used to wake the accepting thread.
    listener: TcpListener,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Forward {
    /// Forwards the connections that `listener` accepts in the host's namespace to `node` in the lab's.
    pub(crate) fn start(
        listener: TcpListener,
        host: SocketAddr,
        node: SocketAddr,
    ) -> std::io::Result<Forward> {
        let stop = Arc::new(AtomicBool::new(false));
        let (accepting, stopped) = (listener.try_clone()?, Arc::clone(&stop));
        let thread = std::thread::Builder::new()
            .name("lab-forward".into())
            .stack_size(STACK)
            .spawn(move || accept(&accepting, node, &stopped))?;
        Ok(Forward {
            host,
            listener,
            stop,
            thread: Some(thread),
        })
    }

    /// The listening address on the host.
    pub(crate) fn host(&self) -> SocketAddr {
        self.host
    }
}

impl Drop for Forward {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Release);
        // Shutting the listener down wakes the thread that is blocked in `accept`, whose call then fails.
        let fd = std::os::fd::AsRawFd::as_raw_fd(&self.listener);
        let _ = nix::sys::socket::shutdown(fd, nix::sys::socket::Shutdown::Both);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

fn accept(listener: &TcpListener, node: SocketAddr, stop: &AtomicBool) {
    while !stop.load(Ordering::Acquire) {
        match listener.accept() {
            Ok((client, _)) => {
                // If the thread cannot start, the connection is dropped, which closes it.
                let served = std::thread::Builder::new()
                    .name("lab-forward".into())
                    .stack_size(STACK)
                    .spawn(move || serve(&client, node));
                if let Err(error) = served {
                    tracing::warn!(%error, "could not serve a forwarded connection");
                }
            }
            Err(_) if stop.load(Ordering::Acquire) => return,
            // We ran out of descriptors, or a client disconnected before it was accepted. Keep listening.
            Err(error) => {
                tracing::warn!(%error, "could not accept a forwarded connection");
                std::thread::sleep(Duration::from_millis(10));
            }
        }
    }
}

fn serve(client: &TcpStream, node: SocketAddr) {
    let Ok(server) = TcpStream::connect_timeout(&node, CONNECT) else {
        reset_on_close(client);
        return;
    };
    let _ = client.set_nodelay(true);
    let _ = server.set_nodelay(true);
    std::thread::scope(|scope| {
        let up = std::thread::Builder::new()
            .name("lab-forward".into())
            .stack_size(STACK)
            .spawn_scoped(scope, || pump(client, &server));
        if up.is_ok() {
            pump(&server, client);
        }
    });
}

/// Copies in one direction until EOF, and then forwards the EOF.
fn pump(mut from: &TcpStream, mut to: &TcpStream) {
    match copy(&mut from, &mut to) {
        Ok(_) => drop(to.shutdown(Shutdown::Write)),
        // One side failed: shut down both directions so that the other side notices.
        Err(_) => {
            let _ = from.shutdown(Shutdown::Both);
            let _ = to.shutdown(Shutdown::Both);
        }
    }
}
