//! Reads the kernel's tables of the sockets in this network namespace, and finds those of a node.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, SocketAddrV4};

use nix::libc;
use nix::sys::socket::SockProtocol;

use super::machine::Machine;
use super::netlink::exchange;
use crate::backend::overload;
use crate::os::process_tree::sockets_of;

/// From linux/sock_diag.h.
const SOCK_DIAG_BY_FAMILY: u16 = 20;
/// From linux/unix_diag.h.
const UDIAG_SHOW_PEER: u32 = 4;
const UNIX_DIAG_PEER: u16 = 2;

/// One end of a connection, or a listener.
#[derive(Debug)]
pub(super) struct Socket {
    pub(super) local: SocketAddr,
    pub(super) remote: SocketAddr,
    pub(super) is_listening: bool,
    /// Zero if no process has the socket open.
    pub(super) inode: u64,
}

/// The sockets that a node's processes have open.
#[derive(Default)]
pub(super) struct NodeSockets {
    pub(super) inodes: Vec<u64>,
    /// Whether a process forbids reading its descriptors, so that `inodes` lacks its sockets.
    pub(super) is_partial: bool,
}

pub(super) fn of_node(machine: &Machine) -> NodeSockets {
    let (mut all, processes) = (NodeSockets::default(), machine.processes());
    // If `/proc` is mounted with `hidepid`, a process that forbids reading its descriptors is not even listed, so a
    // running node seems to have no processes.
    all.is_partial = processes.is_empty() && machine.pid().is_some();
    for process in processes {
        match sockets_of(process) {
            Ok(sockets) => all.inodes.extend(sockets.iter().map(|(_, inode)| inode)),
            Err(error) => all.is_partial |= error.kind() == ErrorKind::PermissionDenied,
        }
    }
    all
}

/// All TCP sockets, including those of connections that were closed in the last minute.
pub(super) fn all() -> Vec<Socket> {
    table(["tcp", "tcp6"])
}

/// All UDP sockets.
pub(super) fn udp() -> Vec<Socket> {
    table(["udp", "udp6"])
}

fn table(files: [&str; 2]) -> Vec<Socket> {
    // Treat a missing file as empty, because a kernel may lack IPv6.
    let read = |name| std::fs::read_to_string(format!("/proc/thread-self/net/{name}")).unwrap_or_default();
    files.map(read).concat().lines().filter_map(parse).collect()
}

/// The inode of the other end, if `inode` is that of a connected Unix socket (sock_diag(7)).
pub(super) fn unix_peer(inode: u64) -> Option<u64> {
    // The request is a `struct unix_diag_req`, for any state and any cookie.
    let inode = u32::try_from(inode).ok()?;
    let mut request = vec![libc::AF_UNIX as u8, 0, 0, 0];
    for field in [u32::MAX, inode, UDIAG_SHOW_PEER, u32::MAX, u32::MAX] {
        request.extend(field.to_ne_bytes());
    }
    let response = exchange(SockProtocol::NetlinkSockDiag, SOCK_DIAG_BY_FAMILY, 0, &request).ok()?;
    // After the header and a `struct unix_diag_msg` comes the attribute that was asked for, if the socket has a peer.
    let peer = u32::from_ne_bytes(response.get(36..40)?.try_into().ok()?);
    let is_peer = response[4..6] == SOCK_DIAG_BY_FAMILY.to_ne_bytes()
        && response[34..36] == UNIX_DIAG_PEER.to_ne_bytes();
    is_peer.then_some(peer.into())
}

/// The addresses of the listeners whose inodes are `wanted`, in order.
pub(super) fn listening(wanted: impl Fn(u64) -> bool) -> Vec<SocketAddr> {
    let listeners = all().into_iter().filter(|it| it.is_listening && wanted(it.inode));
    let mut addresses = Vec::from_iter(listeners.map(|it| it.local));
    addresses.sort();
    addresses.dedup();
    addresses
}

/// The inode of the open socket that would receive a packet from `remote` to `local` (sock_diag(7)). It is much faster
/// than [`all`].
pub(super) fn inode(local: SocketAddrV4, remote: SocketAddrV4) -> Option<u64> {
    // The request is a `struct inet_diag_req_v2`, for any state and any cookie.
    let mut request = vec![
        libc::AF_INET as u8,
        libc::IPPROTO_TCP as u8,
        0,
        0,
        0xff,
        0xff,
        0xff,
        0xff,
    ];
    request.extend([local, remote].iter().flat_map(|end| end.port().to_be_bytes()));
    for end in [local, remote] {
        request.extend(end.ip().octets().into_iter().chain([0; 12]));
    }
    request.extend([0; 4].into_iter().chain([0xff; 8]));
    let response = exchange(SockProtocol::NetlinkSockDiag, SOCK_DIAG_BY_FAMILY, 0, &request);
    // The request fails if this process has run out of descriptors, which counts as an overload.
    let response = response.inspect_err(|_| overload::report()).ok()?;
    // After the header comes a `struct inet_diag_msg`, which ends with the inode, or else an error.
    let inode = u32::from_ne_bytes(response.get(84..88)?.try_into().ok()?);
    (response[4..6] == SOCK_DIAG_BY_FAMILY.to_ne_bytes() && inode != 0).then_some(inode.into())
}

/// The inode of the listener that would accept a connection to `address`.
pub(super) fn listener_at(address: SocketAddrV4) -> Option<u64> {
    inode(address, SocketAddrV4::new(0.into(), 0))
}

/// Parses a line of `/proc/net/tcp` or a table like it.
fn parse(line: &str) -> Option<Socket> {
    let mut fields = line.split_ascii_whitespace().skip(1);
    Some(Socket {
        local: address(fields.next()?)?,
        remote: address(fields.next()?)?,
        is_listening: fields.next()? == "0A",
        inode: fields.nth(5)?.parse().ok()?,
    })
}

fn address(text: &str) -> Option<SocketAddr> {
    let (address, port) = text.split_once(':')?;
    // The kernel prints an address as 32-bit words in the machine's byte order.
    let word = |at: usize| {
        Some(
            u32::from_str_radix(address.get(8 * at..8 * at + 8)?, 16)
                .ok()?
                .to_ne_bytes(),
        )
    };
    let address = match address.len() {
        8 => IpAddr::from(word(0)?),
        _ => IpAddr::from(<[u8; 16]>::try_from([word(0)?, word(1)?, word(2)?, word(3)?].concat()).ok()?),
    };
    Some(SocketAddr::new(
        address.to_canonical(),
        u16::from_str_radix(port, 16).ok()?,
    ))
}
