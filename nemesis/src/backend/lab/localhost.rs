//! Lets nodes in separate network namespaces reach each other at `127.0.0.1:PORT`.
//!
//! Each port has at most one owner. A node owns the ports that it declares, and the ephemeral ports for outgoing
//! connections are divided among the nodes and the runner. Each namespace routes loopback packets for ports that it
//! does not own to the switch, which delivers them unchanged to the owner. Network faults therefore apply to these
//! packets as to any others.
//!
//! This cannot work for `::1`, which the kernel accepts only from the loopback device. So the lab resolves `localhost`
//! to 127.0.0.1 alone.

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::path::Path;
use std::{fs, io};

use nix::errno::Errno;
use nix::libc;
use nix::mount::{MsFlags, mount};

use super::net::DEVICE;
use super::netlink::{CREATE, attribute, request};
use crate::backend::doctor::why_no_sysctls;

/// The ephemeral ports, used for outgoing connections. Port 65535 is excluded because a routing rule cannot name it.
const OUTGOING: RangeInclusive<u16> = 32768..=65534;
/// The id of the routing table that sends loopback packets to the lab's switch.
const TABLE: u8 = 7;
const HOSTS: &str = "/etc/hosts";

// From linux/fib_rules.h.
const FRA_IIFNAME: u16 = 3;
const FRA_PRIORITY: u16 = 6;
const FRA_DPORT_RANGE: u16 = 24;
const FR_ACT_TO_TBL: u8 = 1;

/// Records which node, or the runner, owns each loopback port. An owner is identified by a number: a node by its index,
/// and the runner by the number of nodes.
#[derive(Debug)]
pub(super) struct Localhost {
    nodes: usize,
    declared: HashMap<u16, usize>,
    /// The destination of each fragmented datagram, keyed by its sender and IP identification field. Later fragments
    /// are routed by this map, because only the first fragment carries the port numbers.
    fragments: HashMap<(usize, [u8; 2]), usize>,
}

impl Localhost {
    /// Creates the port assignment from each node's declared ports. Returns `None` if no node declares any.
    pub(super) fn new(ports: &[&[u16]]) -> Option<Self> {
        let owned = ports.iter().enumerate();
        let declared: HashMap<u16, usize> = owned
            .flat_map(|(node, ports)| ports.iter().map(move |port| (*port, node)))
            .collect();
        (!declared.is_empty()).then(|| Self {
            nodes: ports.len(),
            declared,
            fragments: HashMap::new(),
        })
    }

    /// The number of ephemeral ports that each owner gets. They are divided equally among the nodes and the runner.
    fn share(&self) -> usize {
        OUTGOING.len() / (self.nodes + 1)
    }

    fn owner(&self, port: u16) -> Option<usize> {
        let outgoing = || Some(usize::from(port.checked_sub(*OUTGOING.start())?) / self.share());
        (self.declared.get(&port).copied()).or_else(|| outgoing().filter(|owner| *owner <= self.nodes))
    }

    /// The ports that belong to any owner other than `owner`, as inclusive ranges.
    fn foreign_ports(&self, owner: usize) -> Vec<[u16; 2]> {
        let mut ranges: Vec<[u16; 2]> = Vec::new();
        for port in (1..=*OUTGOING.end()).filter(|port| self.owner(*port).is_some_and(|it| it != owner)) {
            match ranges.last_mut() {
                Some([_, last]) if *last + 1 == port => *last = port,
                _ => ranges.push([port, port]),
            }
        }
        ranges
    }

    /// Returns the owner of the destination port of `packet`, an IPv4 packet that the owner `from` has sent to a
    /// loopback address.
    pub(super) fn destination(&mut self, from: usize, packet: &[u8]) -> Option<usize> {
        let datagram = (from, [packet[4], packet[5]]);
        let fragment = u16::from_be_bytes([packet[6], packet[7]]);
        let (has_more, offset) = (fragment & 0x2000 != 0, fragment & 0x1fff);
        if offset > 0 {
            return self.fragments.get(&datagram).copied();
        }
        let header = usize::from(packet[0] & 0xf) * 4;
        let port = packet.get(header + 2..header + 4)?;
        let to = self.owner(u16::from_be_bytes([port[0], port[1]]))?;
        self.fragments.extend(has_more.then_some((datagram, to)));
        Some(to)
    }

    /// Sets up the port range and loopback routing of `owner` in the current network namespace. The namespace's network
    /// device must already be up.
    pub(super) fn configure(&self, owner: usize) -> io::Result<()> {
        let first = usize::from(*OUTGOING.start()) + owner * self.share();
        let reserved = Vec::from_iter(self.declared.keys().map(u16::to_string));
        for (name, value) in [
            ("conf/all/route_localnet", "1"),
            ("conf/all/accept_local", "1"),
            ("conf/all/rp_filter", "0"),
            (&format!("conf/{DEVICE}/rp_filter"), "0"),
            (
                "ip_local_port_range",
                &format!("{first} {}", first + self.share() - 1),
            ),
            ("ip_local_reserved_ports", &reserved.join(",")),
        ] {
            let path = format!("/proc/sys/net/ipv4/{name}");
            fs::write(&path, value).map_err(|error| match error.kind() {
                io::ErrorKind::ReadOnlyFilesystem => io::Error::other(why_no_sysctls().to_string()),
                _ => io::Error::other(format!("cannot write {path}: {error}")),
            })?;
        }
        route(&self.foreign_ports(owner)).map_err(|errno| match errno {
            Errno::EOPNOTSUPP | Errno::EAFNOSUPPORT => io::Error::other(
                "this kernel has no policy routing (CONFIG_IP_MULTIPLE_TABLES), which nodes on localhost need; \
                 with --simulate, update the guest kernel with nemesis/kernel/build",
            ),
            errno => errno.into(),
        })
    }
}

/// Adds routing rules that divert this namespace's loopback packets to the switch if their destination is in `ports`.
fn route(ports: &[[u16; 2]]) -> Result<(), Errno> {
    let family = libc::AF_INET as u8;
    // The header is a `struct fib_rule_hdr`.
    let rule = |table: u8, priority: u32| {
        let header = vec![family, 0, 0, 0, table, 0, 0, FR_ACT_TO_TBL, 0, 0, 0, 0];
        [header, attribute(FRA_PRIORITY, &priority.to_ne_bytes())].concat()
    };
    // By default, the rule for local addresses has priority 0 and is tried first, so it would capture every loopback
    // packet. Move it to priority 2, after the rules that are added below with priority 1.
    request(libc::RTM_NEWRULE, CREATE, &rule(libc::RT_TABLE_LOCAL, 2))?;
    request(libc::RTM_DELRULE, 0, &rule(libc::RT_TABLE_LOCAL, 0))?;
    for range in ports {
        let range = attribute(FRA_DPORT_RANGE, range.map(u16::to_ne_bytes).as_flattened());
        let body = [rule(TABLE, 1), attribute(FRA_IIFNAME, b"lo\0"), range];
        request(libc::RTM_NEWRULE, CREATE, &body.concat())?;
    }
    let (protocol, scope, kind) = (libc::RTPROT_BOOT, libc::RT_SCOPE_LINK, libc::RTN_UNICAST);
    let route = [
        vec![family, 8, 0, 0, TABLE, protocol, scope, kind, 0, 0, 0, 0], // struct rtmsg
        attribute(libc::RTA_DST, &[127, 0, 0, 0]),
        attribute(libc::RTA_PREFSRC, &[127, 0, 0, 1]),
        attribute(
            libc::RTA_OIF,
            &nix::net::if_::if_nametoindex(DEVICE)?.to_ne_bytes(),
        ),
    ];
    request(libc::RTM_NEWROUTE, CREATE, &route.concat())
}

/// Makes `localhost` resolve only to 127.0.0.1 in the lab's mount namespace, by mounting a modified copy over
/// `/etc/hosts`. The copy is created temporarily in `dir`.
pub(super) fn resolve_to_ipv4(dir: &Path) -> io::Result<()> {
    let Some(hosts) = without_ipv6_localhost(&fs::read_to_string(HOSTS).unwrap_or_default()) else {
        return Ok(());
    };
    fs::create_dir_all(dir)?;
    let copy = tempfile::Builder::new().make_in(dir, |name| fs::File::create_new(name))?;
    fs::write(&copy, hosts)?;
    Ok(mount(
        Some(copy.path()),
        HOSTS,
        None::<&str>,
        MsFlags::MS_BIND,
        None::<&str>,
    )?)
}

/// Rewrites a hosts file so that `localhost` maps to no IPv6 address. Returns `None` if no change is needed.
fn without_ipv6_localhost(hosts: &str) -> Option<String> {
    let is_ipv6_localhost = |line: &&str| {
        let mut words = line.split('#').next().unwrap_or_default().split_whitespace();
        words.next().is_some_and(|address| address.contains(':')) && words.any(|name| name == "localhost")
    };
    let (dropped, kept): (Vec<&str>, Vec<&str>) = hosts.lines().partition(is_ipv6_localhost);
    (!dropped.is_empty()).then(|| format!("127.0.0.1 localhost\n{}\n", kept.join("\n")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn two_nodes() -> Localhost {
        Localhost::new(&[&[8001, 50051], &[8002, 8003]]).unwrap()
    }

    #[test]
    fn declared_port_keeps_its_owner_inside_anothers_outgoing_range() {
        let localhost = two_nodes();
        let owners = [80, 8002, 32768, 50050, 50051, 65533, 65535].map(|port| localhost.owner(port));
        assert_eq!(owners, [None, Some(1), Some(0), Some(1), Some(0), Some(2), None]);
        assert_eq!(
            localhost.foreign_ports(0),
            [[8002, 8003], [43690, 50050], [50052, 65533]]
        );
        assert!(Localhost::new(&[&[], &[]]).is_none());
    }

    #[test]
    fn later_fragments_follow_the_first() {
        let packet = |id: u8, fragment: u16, port: u16| {
            let mut packet = [0; 24];
            (packet[0], packet[5]) = (0x45, id);
            packet[6..8].copy_from_slice(&fragment.to_be_bytes());
            packet[22..].copy_from_slice(&port.to_be_bytes());
            packet
        };
        let mut localhost = two_nodes();
        assert_eq!(localhost.destination(0, &packet(1, 0x2000, 8002)), Some(1));
        assert_eq!(localhost.destination(0, &packet(1, 185, 8001)), Some(1));
        assert_eq!(localhost.destination(0, &packet(2, 185, 8002)), None);
        assert_eq!(localhost.destination(0, &packet(3, 0, 8002)[..22]), None);
    }

    #[test]
    fn hosts_file_loses_only_the_ipv6_localhost() {
        let hosts = "::1\tip6-loopback localhost\n10.0.0.1 db\nff02::1 all # not localhost";
        let changed = without_ipv6_localhost(hosts).unwrap();
        assert_eq!(
            changed,
            "127.0.0.1 localhost\n10.0.0.1 db\nff02::1 all # not localhost\n"
        );
        assert_eq!(without_ipv6_localhost(&changed), None);
    }
}
