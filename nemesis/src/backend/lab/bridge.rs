//! The lab's kernel network: a bridge with a veth pair to each node.
//!
//! The kernel routes the packets, and iptables and tc inject the faults
//! ([`crate::backend::linux::netfilter`]), as with containers or real hosts. A test can therefore run on both
//! lab networks, and the results can be compared.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::AsRawFd;
use std::sync::Arc;

use nix::errno::Errno;
use nix::libc;
use parking_lot::Mutex;

use crate::backend::lab::machine::Machine;
use crate::backend::lab::net;
use crate::backend::lab::netlink::{self, attribute};
use crate::backend::linux::netfilter::{self, Addresses, Counting};
use crate::backend::linux::prober::Prober;
use crate::fault::link::LinkMatrix;
use crate::fault::node::NodeId;
use crate::fault::probe::LinkProbe;
use crate::os::namespace::Namespace;

/// The bridge, in the runner's namespace.
const BRIDGE: &str = "star0";

// The request numbers are from linux/sockios.h.
nix::ioctl_write_ptr_bad!(add_bridge_ioctl, 0x89a0, libc::ifreq);
nix::ioctl_write_ptr_bad!(add_to_bridge_ioctl, 0x89a2, libc::ifreq);

/// Creates the bridge in the current namespace, with the runner's address.
pub(crate) fn create(address: Ipv4Addr) -> Result<(), Errno> {
    let control = net::control_socket()?;
    let request = net::request(BRIDGE);
    // SAFETY: the kernel reads the name, with which the request begins.
    unsafe { add_bridge_ioctl(control.as_raw_fd(), &raw const request)? };
    net::configure(BRIDGE, address, 0)
}

/// Connects `namespace` to the bridge with a veth pair, and assigns `address` to the inner end.
pub(crate) fn cable(namespace: &Namespace, place: usize, address: Ipv4Addr) -> std::io::Result<()> {
    let ours = format!("cable{place}");
    veth(&ours, net::DEVICE, namespace)?;
    let control = net::control_socket()?;
    let mut request = net::request(BRIDGE);
    request.ifr_ifru.ifru_ifindex = nix::net::if_::if_nametoindex(ours.as_str())?.cast_signed();
    // SAFETY: the kernel reads the bridge's name and the device's number.
    unsafe { add_to_bridge_ioctl(control.as_raw_fd(), &raw const request)? };
    net::raise(&control, &ours, 0)?;
    namespace.inside(|| Ok(net::configure(net::DEVICE, address, 0)?))
}

/// Creates a veth pair with one end here and one in `namespace` (rtnetlink(7)).
fn veth(ours: &str, theirs: &str, namespace: &Namespace) -> Result<(), Errno> {
    const VETH_INFO_PEER: u16 = 1;
    let name = |name: &str| attribute(libc::IFLA_IFNAME, &[name.as_bytes(), &[0]].concat());
    let anything = [0u8; 16]; // struct ifinfomsg
    let fd = namespace.file().as_raw_fd();
    let peer = [
        &anything[..],
        &name(theirs),
        &attribute(libc::IFLA_NET_NS_FD, &fd.to_ne_bytes()),
    ];
    let data = attribute(VETH_INFO_PEER, &peer.concat());
    let info = [
        attribute(libc::IFLA_INFO_KIND, b"veth\0"),
        attribute(libc::IFLA_INFO_DATA, &data),
    ];
    let body = [
        &anything[..],
        &name(ours),
        &attribute(libc::IFLA_LINKINFO, &info.concat()),
    ]
    .concat();
    netlink::request(libc::RTM_NEWLINK, netlink::CREATE, &body)
}

/// The running bridge, with the rules that were last installed.
#[derive(Debug)]
pub(crate) struct Bridge {
    addresses: Addresses,
    laid: Mutex<LinkMatrix>,
    prober: Mutex<Prober>,
    pub(crate) means: netfilter::Means,
}

impl Bridge {
    pub(crate) fn new(nodes: &[NodeId], sockets: Vec<UdpSocket>) -> std::io::Result<Bridge> {
        let addresses = (0..)
            .zip(nodes)
            .map(|(place, node)| (node.clone(), vec![crate::backend::lab::address_of(place)]))
            .collect();
        Ok(Bridge {
            addresses,
            laid: Mutex::new(LinkMatrix::good(nodes)),
            prober: Mutex::new(Prober::new(sockets.into_iter().map(Some).collect())?),
            means: netfilter::Means::default(),
        })
    }

    /// Installs the rules for `links` in all nodes' namespaces concurrently.
    pub(crate) fn lay(&self, machines: &[Arc<Machine>], links: &LinkMatrix) -> std::io::Result<()> {
        let lay = |machine: &Arc<Machine>| {
            let node = &machine.spec.id;
            netfilter::lay(
                machine.namespace()?,
                node,
                links,
                &self.addresses,
                Counting::Stopped,
            )
        };
        netfilter::everywhere(machines, lay)
            .into_iter()
            .collect::<std::io::Result<()>>()?;
        *self.laid.lock() = links.clone();
        Ok(())
    }

    /// The link matrix that was last installed.
    pub(crate) fn laid(&self) -> LinkMatrix {
        self.laid.lock().clone()
    }

    pub(crate) fn probe(
        &self,
        machines: &[Arc<Machine>],
        wanted: &LinkMatrix,
        links: &[(NodeId, NodeId)],
    ) -> std::io::Result<Vec<LinkProbe>> {
        let mut probes = self.prober.lock().probe(wanted, links, None)?;
        let by_node: BTreeMap<&NodeId, &Arc<Machine>> = machines
            .iter()
            .map(|machine| (&machine.spec.id, machine))
            .collect();
        netfilter::count_in(&mut probes, &self.addresses, |node| {
            netfilter::counts(by_node[node].namespace()?)
        })?;
        Ok(probes)
    }
}
