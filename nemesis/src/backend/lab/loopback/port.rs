//! The proxy in front of one port of a node.

use std::io;
use std::net::{SocketAddr, SocketAddrV4, TcpStream};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use nix::sys::socket::{
    AddressFamily, SockFlag, SockType, SockaddrIn, bind, connect, setsockopt, socket, sockopt,
};
use nix::unistd::getpid;

use super::Shared;
use super::addresses::PROXY_SOURCE;
use crate::backend::lab::sockets;
use crate::backend::listener::Upstream;
use crate::backend::proxy::{CONNECT_TIMEOUT, Connection, Way, reset_on_close};
use crate::os::process_tree::sockets_of;

#[derive(Debug)]
pub(super) struct PortProxy {
    pub(super) shared: Arc<Shared>,
    pub(super) node: usize,
    /// Where the node listens.
    pub(super) address: SocketAddrV4,
    /// The inode of the last listener at `address` that was found to be the node's.
    pub(super) verified: AtomicU64,
}

impl Upstream for PortProxy {
    /// Whether the node itself listens. Another program may have taken its port, and must get no request.
    fn is_up(&self) -> bool {
        let Some(inode) = sockets::listener_at(self.address) else {
            return false;
        };
        let is_own = self.verified.load(Ordering::Relaxed) == inode
            || self.shared.machines[self.node].sockets().contains(&inode);
        if is_own {
            self.verified.store(inode, Ordering::Relaxed);
        }
        is_own
    }

    fn serve(&self, entrance: usize, client: TcpStream) {
        let links = &self.shared.links;
        let sender = match self.shared.addresses.is_advertised {
            true => self.sender_of(&client),
            false => Some(entrance),
        };
        // An unknown sender might be behind a cut, and losing its message is always allowed.
        let sender = sender.or_else(|| {
            links
                .laid()
                .pairs()
                .all(|(.., link)| !link.cut)
                .then_some(self.node)
        });
        let Some(sender) = sender else {
            return reset_on_close(&client);
        };
        self.shared
            .is_used
            .fetch_or(sender != self.node, Ordering::Relaxed);
        let may_connect = links.await_handshake(sender, self.node, &client) && self.is_up();
        let Some(Ok(node)) = may_connect.then(|| self.connect()) else {
            return reset_on_close(&client);
        };
        Connection::serve(client, node, |connection, way| {
            let (source, sink) = connection.ends(way);
            let carried = match way {
                Way::Request => links.carry(sender, self.node, source, sink),
                Way::Response => links.carry(self.node, sender, source, sink),
            };
            match carried {
                Ok(()) => connection.finish(way),
                Err(_) => connection.reset(),
            }
        });
    }
}

impl PortProxy {
    /// The node that has opened a connection, or `None` if its socket is closed already. A client counts as this node,
    /// so that no link fault affects it.
    fn sender_of(&self, client: &TcpStream) -> Option<usize> {
        let (SocketAddr::V4(from), SocketAddr::V4(to)) =
            (client.peer_addr().ok()?, client.local_addr().ok()?)
        else {
            return None;
        };
        let (inode, machines) = (sockets::inode(from, to)?, &self.shared.machines);
        let is_owner = |pid| sockets_of(pid).any(|it| it == inode);
        // Listing all of a node's processes is slow, so try the likely owners first. The runner comes before the nodes,
        // because a starting node briefly has copies of its sockets.
        (is_owner(getpid()).then_some(self.node))
            .or_else(|| machines.iter().position(|it| it.pid().is_some_and(is_owner)))
            .or_else(|| machines.iter().position(|it| it.sockets().contains(&inode)))
            .or_else(|| sockets::inode(from, to).map(|_| self.node))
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
