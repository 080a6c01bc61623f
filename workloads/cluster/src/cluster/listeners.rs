//! Inspects the addresses on which a node of the lab listens, to explain why the node cannot be reached.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;

use anyhow::{Result, bail};
use nemesis::backend::lab::Routing;
use nemesis::fault::probe::Probe;
use nemesis::{Backend, NodeId};

use super::Cluster;

const USE_LOCALHOST: &str =
    "set `localhost = true` in [node], with a port for each node such as port = \"800{index}\"";

impl Cluster {
    /// If clients (which connect to `tried`) or peers cannot reach `node`, returns a message that says where the node
    /// listens and which key of the system file to change.
    pub fn listening_advice(&self, node: &NodeId, tried: SocketAddr) -> Option<String> {
        let listening = self.lab()?.listening(node).ok()?;
        let declared = self.roles.sockets.get(node)?;
        if self.roles.loopback.is_some() {
            return loopback_advice(node, &listening, declared);
        }
        let ports = Vec::from_iter(declared.iter().map(SocketAddr::port));
        let fix = fix(&listening, tried, &ports)?;
        Some(format!("{node} listens on {}: {fix}", listed(&listening)))
    }

    /// Fails if a node without a namespace can be reached from other machines. Checks only until the cluster is ready.
    pub(super) fn require_private(&self) -> Result<()> {
        let is_due = self.roles.loopback.is_some() && !self.was_ready.load(Ordering::Relaxed);
        let Some(lab) = self.lab().filter(|_| is_due) else {
            return Ok(());
        };
        for node in lab.nodes() {
            let listening = lab.listening(node)?;
            if let Some(address) = listening.iter().find(|it| !it.ip().is_loopback()) {
                bail!(
                    "node {node} listens on {address}, which other machines may reach: make it listen on {{address}}, or use the full lab"
                );
            }
        }
        Ok(())
    }

    /// Whether the nodes know the same member by different addresses, because each sender has its own proxy address for
    /// it.
    pub fn has_different_addresses(&self) -> bool {
        self.roles.loopback == Some(Routing::PerSender) && self.members.len() > 1
    }

    /// Returns a description of the problem, if traffic between the nodes bypasses the proxies that inject link faults.
    pub fn bypass(&self) -> Option<String> {
        match self.lab()?.backend().bypass()? {
            Probe::Trial { seen, .. } => Some(seen),
            other => Some(other.to_string()),
        }
    }
}

fn listed(addresses: &[SocketAddr]) -> String {
    Vec::from_iter(addresses.iter().map(SocketAddr::to_string)).join(" and ")
}

/// The advice for a node without a namespace, whose proxies lead only to the `declared` addresses.
fn loopback_advice(node: &NodeId, listening: &[SocketAddr], declared: &[SocketAddr]) -> Option<String> {
    if let Some(missing) = declared.iter().find(|it| !listening.contains(it)) {
        return Some(format!(
            "Without namespaces, requests go through a proxy, and {node} must listen on exactly {missing}, not on 0.0.0.0: pass it {{address}} and its ports as placeholders"
        ));
    }
    let port = listening.iter().find(|it| !declared.contains(it))?.port();
    Some(format!(
        "{node} listens on {}: if other nodes connect to its port {port}, add that to `ports` in [node]",
        listed(listening)
    ))
}

/// Suggests a change that would make a node reachable. `tried` is the address that clients use, and `declared` holds
/// the ports that the system file assigns to the node.
fn fix(listening: &[SocketAddr], tried: SocketAddr, declared: &[u16]) -> Option<String> {
    let is_localhost = tried.ip().is_loopback();
    let is_reachable = |address: &SocketAddr| address.ip().is_unspecified() || address.ip() == tried.ip();
    let is_open = |port: u16| listening.iter().any(|it| it.port() == port && is_reachable(it));
    let closed = Vec::from_iter(listening.iter().filter(|it| !is_open(it.port())));
    let unreachable = closed
        .iter()
        .find(|it| it.port() == tried.port())
        .or(closed.first());
    let address_fix = unreachable.map(|address| match address.ip() {
        ip if ip.is_loopback() && !is_localhost => {
            format!("{USE_LOCALHOST}; or make it listen on {{address}}")
        }
        ip if ip.is_loopback() && ip.is_ipv6() => {
            "the lab cannot route ::1, so make it listen on 127.0.0.1 or localhost".to_owned()
        }
        _ => "make it listen on {address}".to_owned(),
    });
    let undeclared = listening.iter().find(|it| !declared.contains(&it.port()));
    let port_fix = if listening.iter().all(|it| it.port() != tried.port()) {
        undeclared.map(|_| "change `port` in [node] to the port on which it serves clients".to_owned())
    } else {
        undeclared.filter(|_| is_localhost).map(|address| {
            format!("if other nodes connect to its port {}, add that to `ports` in [node], as in ports.raft = \"900{{index}}\"", address.port())
        })
    };
    let fixes = Vec::from_iter(port_fix.into_iter().chain(address_fix));
    (!fixes.is_empty()).then(|| fixes.join("; and "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advice_names_the_key_that_makes_the_node_reachable() {
        let (own, local) = ("10.99.0.1:8000", "127.0.0.1:8000");
        for (listening, tried, expected) in [
            ("127.0.0.1:8000", own, Some("set `localhost = true`")),
            ("[::1]:8000", own, Some("set `localhost = true`")),
            ("0.0.0.0:8000 127.0.0.1:9000", own, Some("set `localhost = true`")),
            ("[::1]:8000", local, Some("the lab cannot route ::1")),
            ("0.0.0.0:8080", own, Some("change `port`")),
            (
                "127.0.0.1:8000 [::]:9001",
                local,
                Some("if other nodes connect to its port 9001"),
            ),
            ("10.99.0.1:8000", local, Some("make it listen on {address}")),
            ("[::]:8000 10.99.0.1:9000", own, None),
            ("127.0.0.1:8000 [::1]:8000 127.0.0.1:7000", local, None),
            ("127.0.0.1:7000", local, None),
            ("", own, None),
        ] {
            let addresses = Vec::from_iter(listening.split_whitespace().map(|it| it.parse().unwrap()));
            let fix = fix(&addresses, tried.parse().unwrap(), &[8000, 7000]);
            let start = fix.as_deref().map(|fix| &fix[..expected.map_or(0, str::len)]);
            assert_eq!(start, expected, "{listening} at {tried}: {fix:?}");
        }
    }
}
