//! Configures network devices with ioctls.

use std::fs::File;
use std::net::Ipv4Addr;
use std::os::fd::{AsRawFd, OwnedFd};

use nix::errno::Errno;
use nix::libc;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};

/// The lab's network is 10.99.0.0/24.
pub(crate) const NETMASK: Ipv4Addr = Ipv4Addr::new(255, 255, 255, 0);
/// The device through which a namespace reaches the switch.
pub(crate) const DEVICE: &str = "eth0";
/// The device's MTU in bytes, as on ordinary Ethernet.
pub(crate) const MTU: libc::c_int = 1500;

nix::ioctl_write_ptr_bad!(get_flags_ioctl, libc::SIOCGIFFLAGS, libc::ifreq);
nix::ioctl_write_ptr_bad!(set_flags_ioctl, libc::SIOCSIFFLAGS, libc::ifreq);
nix::ioctl_write_ptr_bad!(set_address_ioctl, libc::SIOCSIFADDR, libc::ifreq);
nix::ioctl_write_ptr_bad!(set_netmask_ioctl, libc::SIOCSIFNETMASK, libc::ifreq);
nix::ioctl_write_ptr_bad!(set_mtu_ioctl, libc::SIOCSIFMTU, libc::ifreq);
nix::ioctl_write_int!(tun_set_iff_ioctl, b'T', 202);

/// A zeroed `ifreq` with the name `device`.
pub(crate) fn request(device: &str) -> libc::ifreq {
    // SAFETY: an ifreq is plain bytes, for which zeroes are valid.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    assert!(device.len() < request.ifr_name.len(), "device names are short");
    for (to, from) in request.ifr_name.iter_mut().zip(device.bytes()) {
        *to = from.cast_signed();
    }
    request
}

fn socket_address(address: Ipv4Addr) -> libc::sockaddr {
    // SAFETY: both are plain bytes of the same size; the kernel reads the first
    // as the second when its family is AF_INET.
    unsafe {
        let mut inet: libc::sockaddr_in = std::mem::zeroed();
        inet.sin_family = libc::sa_family_t::try_from(libc::AF_INET).expect("a small constant");
        inet.sin_addr.s_addr = u32::from_ne_bytes(address.octets());
        std::mem::transmute::<libc::sockaddr_in, libc::sockaddr>(inet)
    }
}

pub(crate) fn control_socket() -> Result<OwnedFd, Errno> {
    socket(
        AddressFamily::Inet,
        SockType::Datagram,
        SockFlag::SOCK_CLOEXEC,
        None,
    )
}

/// Brings up the loopback device of the current network namespace.
pub(crate) fn loopback_up() -> Result<(), Errno> {
    raise(&control_socket()?, "lo", 0)
}

/// Brings up a device, and also sets the flags in `more`.
pub(crate) fn raise(control: &OwnedFd, device: &str, more: libc::c_int) -> Result<(), Errno> {
    let mut request = request(device);
    // SAFETY: the request outlives the calls, which read or fill in its flags.
    unsafe {
        get_flags_ioctl(control.as_raw_fd(), &raw const request)?;
        let flags = libc::c_int::from(request.ifr_ifru.ifru_flags) | libc::IFF_UP | libc::IFF_RUNNING | more;
        request.ifr_ifru.ifru_flags = i16::try_from(flags).expect("these flags fit");
        set_flags_ioctl(control.as_raw_fd(), &raw const request)?;
    }
    Ok(())
}

/// Assigns an address to a device of the current namespace, and brings it up.
pub(crate) fn configure(device: &str, address: Ipv4Addr, more: libc::c_int) -> Result<(), Errno> {
    let control = control_socket()?;
    let mut request = request(device);
    // SAFETY: the request outlives the calls, each of which reads the member of
    // the union that was just written.
    unsafe {
        request.ifr_ifru.ifru_mtu = MTU;
        set_mtu_ioctl(control.as_raw_fd(), &raw const request)?;
        request.ifr_ifru.ifru_addr = socket_address(address);
        set_address_ioctl(control.as_raw_fd(), &raw const request)?;
        request.ifr_ifru.ifru_netmask = socket_address(NETMASK);
        set_netmask_ioctl(control.as_raw_fd(), &raw const request)?;
    }
    raise(&control, device, more)
}

/// Creates a TUN device in the current namespace. Each non-blocking read of the file returns one packet that
/// the namespace sent, and each write delivers one packet to it.
pub(crate) fn tun(tun_device: &File, address: Ipv4Addr) -> Result<(), Errno> {
    let mut request = request(DEVICE);
    // Segmentation offload stays off. With it, packet loss and other faults would apply to whole 64 kB segments.
    let flags = libc::IFF_TUN | libc::IFF_NO_PI;
    request.ifr_ifru.ifru_flags = i16::try_from(flags).expect("these flags fit");
    // SAFETY: the request outlives the call, which reads its name and flags.
    unsafe { tun_set_iff_ioctl(tun_device.as_raw_fd(), (&raw const request).addr() as u64)? };
    configure(DEVICE, address, 0)
}
