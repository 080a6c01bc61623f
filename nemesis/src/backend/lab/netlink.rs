//! Requests to the kernel (netlink(7)).

use std::os::fd::AsRawFd;

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket};

/// The flags of a request that adds something.
pub(super) const CREATE: libc::c_int = libc::NLM_F_CREATE | libc::NLM_F_EXCL;

/// Encodes one attribute of a netlink message: its length, `kind` and `value`, padded to a multiple of four bytes.
pub(super) fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + value.len()).expect("attributes are short");
    let mut bytes = [length.to_ne_bytes(), kind.to_ne_bytes()].concat();
    bytes.extend_from_slice(value);
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// Sends one routing request in the current network namespace, and waits for its acknowledgement.
pub(super) fn request(kind: u16, flags: libc::c_int, body: &[u8]) -> Result<(), Errno> {
    let response = exchange(SockProtocol::NetlinkRoute, kind, libc::NLM_F_ACK | flags, body)?;
    // The response has a header of 16 bytes, followed by a negative error number, or zero on success.
    let code = response.get(16..20).ok_or(Errno::EBADMSG)?;
    match i32::from_ne_bytes(code.try_into().expect("four bytes")) {
        0 => Ok(()),
        code => Err(Errno::from_raw(-code)),
    }
}

/// Sends one request, and returns the first message of the response.
pub(super) fn exchange(
    protocol: SockProtocol,
    kind: u16,
    flags: libc::c_int,
    body: &[u8],
) -> Result<Vec<u8>, Errno> {
    let flags = libc::NLM_F_REQUEST | flags;
    let length = u32::try_from(16 + body.len()).expect("messages are short");
    let mut message = length.to_ne_bytes().to_vec();
    message.extend_from_slice(&kind.to_ne_bytes());
    message.extend_from_slice(&u16::try_from(flags).expect("flags fit").to_ne_bytes());
    message.extend_from_slice(&[0; 8]); // sequence number and port
    message.extend_from_slice(body);
    let kernel = socket(
        AddressFamily::Netlink,
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC,
        protocol,
    )?;
    send(kernel.as_raw_fd(), &message, MsgFlags::empty())?;
    let mut response = [0u8; 1024];
    let length = recv(kernel.as_raw_fd(), &mut response, MsgFlags::empty())?;
    Ok(response[..length].to_vec())
}
