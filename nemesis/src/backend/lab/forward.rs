//! Forwards a port on the host's loopback to a node.

use std::io::copy;
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::backend::listener::proxy_thread;
use crate::backend::proxy::{CONNECT_TIMEOUT, Connection, reset_on_close};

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
        let thread = proxy_thread().spawn(move || accept(&accepting, node, &stopped))?;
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
                let served = proxy_thread().spawn(move || serve(client, node));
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

fn serve(client: TcpStream, node: SocketAddr) {
    let Ok(server) = TcpStream::connect_timeout(&node, CONNECT_TIMEOUT) else {
        return reset_on_close(&client);
    };
    Connection::serve(client, server, |connection, way| {
        let (mut from, mut to) = connection.ends(way);
        match copy(&mut from, &mut to) {
            Ok(_) => connection.finish(way),
            Err(_) => connection.close(),
        }
    });
}
