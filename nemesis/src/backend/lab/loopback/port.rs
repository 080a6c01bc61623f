//! The proxy in front of one port of a node.

use std::io;
use std::net::{SocketAddr, SocketAddrV4, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, SockaddrIn, bind, connect, setsockopt, socket, sockopt,
};

use super::Shared;
use super::addresses::{PROXY_SOURCE, Routing};
use crate::backend::lab::sockets;
use crate::backend::listener::Upstream;
use crate::backend::overload;
use crate::backend::proxy::{CONNECT_TIMEOUT, Connection, Way, reset_on_close};

#[derive(Debug)]
pub(super) struct PortProxy {
    pub(super) shared: Arc<Shared>,
    pub(super) node: usize,
    /// Where the node listens.
    pub(super) address: SocketAddrV4,
    /// `verified` is the inode of the last listening socket at `address` that was found to belong to the node.
    /// `foreign` is that of the last one that was found to belong to another program.
    pub(super) verified: AtomicU64,
    pub(super) foreign: AtomicU64,
}

impl Upstream for PortProxy {
    /// Whether the node itself listens. Another program may have taken its port, and must get no request.
    fn is_up(&self) -> bool {
        let Some(inode) = sockets::listener_at(self.address) else {
            return false;
        };
        if self.verified.load(Ordering::Relaxed) == inode {
            return true;
        }
        // If the node's descriptors cannot be read, assume that the listener is the node's. The exception is a listener
        // that is already known to be another program's, because it was seen while the node was down.
        let open = sockets::of_node(&self.shared.machines[self.node]);
        let is_own =
            open.inodes.contains(&inode) || open.is_partial && self.foreign.load(Ordering::Relaxed) != inode;
        let last = if is_own { &self.verified } else { &self.foreign };
        last.store(inode, Ordering::Relaxed);
        is_own
    }

    fn serve(&self, entrance: usize, client: TcpStream) {
        let (links, accepted, owner) = (&self.shared.links, Instant::now(), OnceLock::new());
        let sender = |client: &TcpStream| match self.shared.addresses.routing {
            Routing::Direct => Ok(self.node),
            Routing::PerSender => Ok(entrance),
            // Without a link fault or a hold, the sender makes no difference, so the slow lookup is put off until there
            // is one. Lookups still run until a connection between two nodes has been seen, which the bypass check
            // requires.
            Routing::Advertised if links.are_good() && !self.shared.is_unused() => Ok(self.node),
            Routing::Advertised => match *owner.get_or_init(|| self.sender_of(client, accepted)) {
                Some(sender) => Ok(sender),
                None if links.laid().pairs().all(|(.., link)| !link.cut) => Ok(self.node),
                // The unknown sender might be on a link that is cut. Resetting is safe either way, because a network
                // may always lose a message.
                None => Err(io::Error::from(io::ErrorKind::ConnectionReset)),
            },
        };
        let Ok(from) = sender(&client) else {
            return reset_on_close(&client);
        };
        self.shared.is_used.fetch_or(from != self.node, Ordering::Relaxed);
        let may_connect = links.await_handshake(from, self.node, &client) && self.is_up();
        let Some(Ok(node)) = may_connect.then(|| self.connect()) else {
            return reset_on_close(&client);
        };
        Connection::serve(client, node, |connection, way| {
            let ((source, sink), (client, _)) = (connection.ends(way), connection.ends(Way::Request));
            let link = || match way {
                Way::Request => Ok((sender(client)?, self.node)),
                Way::Response => Ok((self.node, sender(client)?)),
            };
            match links.carry(link, source, sink) {
                Ok(()) => connection.finish(way),
                Err(_) => connection.reset(),
            }
        });
    }
}

impl PortProxy {
    /// The node that has opened a connection, or `None` if its socket is closed already. A client counts as this node,
    /// so that no link fault affects it.
    fn sender_of(&self, client: &TcpStream, accepted: Instant) -> Option<usize> {
        let (SocketAddr::V4(from), SocketAddr::V4(to)) =
            (client.peer_addr().ok()?, client.local_addr().ok()?)
        else {
            return None;
        };
        let (inode, began) = (sockets::inode(from, to)?, Instant::now());
        let node = (self.shared.owners).find(inode, accepted, || self.shared.processes());
        overload::report_wait(began);
        node.or_else(|| sockets::inode(from, to).map(|_| self.node))
    }

    /// Connects to the node from [`PROXY_SOURCE`].
    fn connect(&self) -> io::Result<TcpStream> {
        let stream = TcpStream::from(socket(
            AddressFamily::Inet,
            SockType::Stream,
            SockFlag::SOCK_CLOEXEC,
            None,
        )?);
        setsockopt(&stream, sockopt::IpBindAddressNoPort, &true)?;
        bind(
            stream.as_raw_fd(),
            &SockaddrIn::from(SocketAddrV4::new(PROXY_SOURCE, 0)),
        )?;
        // The timeout for writes also applies to `connect`.
        stream.set_write_timeout(Some(CONNECT_TIMEOUT))?;
        connect(stream.as_raw_fd(), &SockaddrIn::from(self.address))?;
        stream.set_write_timeout(None)?;
        Ok(stream)
    }
}
