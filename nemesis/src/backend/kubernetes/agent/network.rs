//! The network agent: the pod's iptables rules, and its end of the link probes.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use super::super::protocol::{PROBE_PORT, Rules};
use crate::backend::linux::netfilter::{self, Addresses, Counting, Here, Shell};
use crate::fault::link::LinkMatrix;
use crate::fault::node::NodeId;

/// The chain that keeps a killed node unreachable after the kubelet has restarted it.
const FENCE: &str = "ORDEAL-DOWN";
/// The chain that blocks a killed node's outgoing traffic.
const OUTBOUND_FENCE: &str = "ORDEAL-DOWN-OUT";
const RESET: &str = "-j REJECT --reject-with tcp-reset";
/// How long an earlier agent may take to exit.
const HANDOVER: Duration = Duration::from_secs(10);

pub(super) struct Network {
    socket: UdpSocket,
    /// Whether the fence (the chains [`FENCE`] and [`OUTBOUND_FENCE`]) may be installed.
    fenced: bool,
}

impl Network {
    /// Takes over the pod, and removes the rules of an agent that was killed.
    pub(super) fn claim() -> io::Result<Network> {
        let deadline = Instant::now() + HANDOVER;
        let socket = loop {
            match UdpSocket::bind((Ipv4Addr::UNSPECIFIED, PROBE_PORT)) {
                Err(error) if error.kind() == ErrorKind::AddrInUse && Instant::now() > deadline => {
                    return Err(io::Error::other(format!(
                        "another run or nemesis is working on this pod (UDP port {PROBE_PORT} is in use); wait for it, \
                         or run `nemesis heal` with its flags"
                    )));
                }
                Err(error) if error.kind() == ErrorKind::AddrInUse => {
                    std::thread::sleep(Duration::from_millis(200));
                }
                bound => break bound?,
            }
        };
        socket.set_nonblocking(true)?;
        let mut network = Network { socket, fenced: true };
        network.clear()?;
        Ok(network)
    }

    pub(super) fn install(&mut self, rules: &Rules) -> io::Result<()> {
        if rules.fenced || self.fenced {
            self.fenced = true;
            let saved = Here.run(&["iptables-save", "-t", "filter"], None)?;
            let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
            let text = fence_text(rules, gateway(&routes), &saved);
            Here.run(&["iptables-restore", "--noflush", "--wait", "5"], Some(&text))?;
            self.fenced = rules.fenced;
        }
        netfilter::lay(
            &Here,
            &rules.node,
            &rules.links,
            &rules.addresses,
            Counting::Stopped,
        )
    }

    pub(super) fn clear(&mut self) -> io::Result<()> {
        self.install(&Rules {
            node: NodeId::numbered(1),
            links: LinkMatrix::good(&[]),
            addresses: Addresses::new(),
            fenced: false,
            host: None,
        })
    }

    pub(super) fn send(&self, round: u32, targets: &[(Ipv4Addr, u32)]) {
        for &(address, count) in targets {
            for _ in 0..count {
                // Ignore errors: a probe that cannot be sent simply counts as one that did not arrive.
                let _ = self.socket.send_to(&round.to_be_bytes(), (address, PROBE_PORT));
            }
        }
    }

    pub(super) fn received(&self, round: u32) -> BTreeMap<IpAddr, u32> {
        let (mut counts, mut probe) = (BTreeMap::new(), [0; 4]);
        while let Ok((length, sender)) = self.socket.recv_from(&mut probe) {
            if probe[..length] == round.to_be_bytes() {
                *counts.entry(sender.ip()).or_default() += 1;
            }
        }
        counts
    }
}

/// The packets that the link rules have dropped, by sender.
pub(super) fn dropped() -> io::Result<BTreeMap<Ipv4Addr, u64>> {
    let counts = netfilter::counts(&Here)?.into_iter();
    Ok(counts.map(|(sender, count)| (sender, count.stopped)).collect())
}

/// The input of `iptables-restore` that installs or removes the fence. `saved` is the output of `iptables-save`.
///
/// A fenced pod refuses connections as if its store were down, and cannot open any. The kubelet's health checks, which
/// come from the pod's machine or from the gateway, still pass. If they failed, the kubelet would kill the store at a
/// moment that we do not know.
fn fence_text(rules: &Rules, gateway: Option<Ipv4Addr>, saved: &str) -> String {
    let kubelet: Vec<Ipv4Addr> = rules.host.into_iter().chain(gateway).collect();
    let mut lines = vec![
        "*filter".to_owned(),
        format!(":{FENCE} - [0:0]"),
        format!(":{OUTBOUND_FENCE} - [0:0]"),
    ];
    for (hook, chain, chain_rules) in [
        ("INPUT", FENCE, inbound_rules(rules, &kubelet)),
        ("OUTPUT", OUTBOUND_FENCE, outbound_rules(&kubelet)),
    ] {
        let jumps = saved.matches(&format!("-A {hook} -j {chain}\n")).count();
        if rules.fenced {
            lines.extend(chain_rules.iter().map(|rule| format!("-A {chain} {rule}")));
            lines.extend((jumps == 0).then(|| format!("-I {hook} 1 -j {chain}")));
        } else {
            lines.extend(vec![format!("-D {hook} -j {chain}"); jumps]);
            lines.push(format!("-X {chain}"));
        }
    }
    lines.join("\n") + "\nCOMMIT\n"
}

fn inbound_rules(rules: &Rules, kubelet: &[Ipv4Addr]) -> Vec<String> {
    let mut chain = vec!["-i lo -j RETURN".to_owned()];
    chain.extend(kubelet.iter().map(|address| format!("-s {address}/32 -j RETURN")));
    chain.push(format!("-p tcp -m tcp --syn {RESET}"));
    for address in rules.addresses.values().flatten() {
        chain.push(format!("-s {address}/32 -p tcp {RESET}"));
        chain.push(format!("-s {address}/32 -j DROP"));
    }
    chain
}

fn outbound_rules(kubelet: &[Ipv4Addr]) -> Vec<String> {
    let mut chain = vec![
        "-o lo -j RETURN".to_owned(),
        // Let RST and FIN out, so that the other ends learn that their connections are refused or closed.
        "-p tcp -m tcp --tcp-flags RST RST -j RETURN".to_owned(),
        "-p tcp -m tcp --tcp-flags FIN FIN -j RETURN".to_owned(),
        // Let DNS out. Many stores exit if their peers' names do not resolve, and each exit delays the next restart.
        "-p udp -m udp --dport 53 -j RETURN".to_owned(),
    ];
    let responses = |address| format!("-d {address}/32 -p tcp -m tcp ! --syn -j RETURN");
    chain.extend(kubelet.iter().map(responses));
    chain.extend([format!("-p tcp {RESET}"), "-j DROP".to_owned()]);
    chain
}

/// The default gateway in `/proc/net/route`.
fn gateway(routes: &str) -> Option<Ipv4Addr> {
    routes
        .lines()
        .find_map(|line| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, "00000000", gateway, ..] => Some(u32::from_str_radix(gateway, 16).ok()?.to_ne_bytes().into()),
            _ => None,
        })
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsRawFd;

    use super::*;
    use crate::os::namespace::Namespace;

    #[test]
    fn the_fence_passes_only_health_checks_and_leaves_nothing_behind() {
        let mut rules = Rules {
            node: NodeId::numbered(1),
            links: LinkMatrix::good(&[]),
            addresses: [(NodeId::numbered(2), vec![Ipv4Addr::new(10, 0, 0, 7)])].into(),
            fenced: true,
            host: Some(Ipv4Addr::new(192, 0, 2, 1)),
        };
        let default = format!(
            "eth0\t00000000\t{:08X}\t0003\n",
            u32::from_ne_bytes([10, 0, 0, 1])
        );
        let gateway = gateway(&format!(
            "Iface\tDestination\tGateway\neth0\t0000000A\t00000000\t0001\n{default}"
        ));
        let text = |rules: &Rules, saved: &str| {
            let text = fence_text(rules, gateway, saved);
            text.replace(OUTBOUND_FENCE, "O")
                .replace(FENCE, "F")
                .replace(RESET, "RESET")
        };
        assert_eq!(
            text(&rules, ""),
            "*filter\n:F - [0:0]\n:O - [0:0]\n\
             -A F -i lo -j RETURN\n-A F -s 192.0.2.1/32 -j RETURN\n-A F -s 10.0.0.1/32 -j RETURN\n\
             -A F -p tcp -m tcp --syn RESET\n-A F -s 10.0.0.7/32 -p tcp RESET\n-A F -s 10.0.0.7/32 -j DROP\n\
             -I INPUT 1 -j F\n\
             -A O -o lo -j RETURN\n-A O -p tcp -m tcp --tcp-flags RST RST -j RETURN\n\
             -A O -p tcp -m tcp --tcp-flags FIN FIN -j RETURN\n-A O -p udp -m udp --dport 53 -j RETURN\n\
             -A O -d 192.0.2.1/32 -p tcp -m tcp ! --syn -j RETURN\n-A O -d 10.0.0.1/32 -p tcp -m tcp ! --syn -j RETURN\n\
             -A O -p tcp RESET\n-A O -j DROP\n-I OUTPUT 1 -j O\nCOMMIT\n"
        );
        rules.fenced = false;
        assert_eq!(
            text(
                &rules,
                &format!("-A INPUT -j {FENCE}\n-A OUTPUT -j {OUTBOUND_FENCE}\n")
            ),
            "*filter\n:F - [0:0]\n:O - [0:0]\n-D INPUT -j F\n-X F\n-D OUTPUT -j O\n-X O\nCOMMIT\n"
        );
    }

    #[test]
    #[ignore = "needs root"]
    fn a_fenced_pod_reaches_nothing_and_passes_its_health_checks() -> io::Result<()> {
        let (pod, mut network) = Namespace::new(Network::claim)?;
        let (machine, ()) = Namespace::new(|| Ok(()))?;
        let peer = format!("/proc/{}/fd/{}", std::process::id(), machine.file().as_raw_fd());
        let ip = |namespace: &Namespace, lines: &str| namespace.run(&["ip", "-batch", "-"], Some(lines));
        ip(
            &pod,
            &format!("link add name pod type veth peer name machine netns {peer}\n"),
        )?;
        ip(
            &pod,
            "address add 10.0.0.2/24 dev pod\nlink set dev pod up\nlink set lo up\n",
        )?;
        // The kubelet has the first address, and a service that is not a node has the second.
        ip(
            &machine,
            "address add 10.0.0.1/24 dev machine\naddress add 10.0.0.9/24 dev machine\nlink set dev machine up\n",
        )?;
        let service = machine.inside(|| TcpListener::bind("0.0.0.0:0"))?;
        let store = pod.inside(|| TcpListener::bind("10.0.0.2:0"))?;
        let port = service.local_addr()?.port();
        let dial = |host: &str| pod.inside(|| TcpStream::connect((host, port)));
        let mut open = dial("10.0.0.9")?;
        open.set_read_timeout(Some(Duration::from_secs(60)))?;

        pod.inside(|| {
            network.install(&Rules {
                node: NodeId::numbered(1),
                links: LinkMatrix::good(&[]),
                addresses: Addresses::new(),
                fenced: true,
                host: Some(Ipv4Addr::new(10, 0, 0, 1)),
            })
        })?;
        for host in ["10.0.0.9", "10.0.0.1"] {
            assert_eq!(dial(host).expect_err(host).kind(), ErrorKind::ConnectionRefused);
        }
        let exchange = open.write_all(b"x").and_then(|()| open.read_exact(&mut [0]));
        assert_eq!(exchange.expect_err("fenced").kind(), ErrorKind::ConnectionReset);
        let mut health_check = machine.inside(|| TcpStream::connect(store.local_addr()?))?;
        store.accept()?.0.write_all(b"ok")?;
        health_check.read_exact(&mut [0; 2])?;

        pod.inside(|| network.clear())?;
        assert!(!pod.run(&["iptables-save"], None)?.contains(FENCE));
        dial("10.0.0.9").map(drop)
    }
}
