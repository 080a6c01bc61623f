//! Routes the workload's clients through the nemesis, for faults of their connections.

use std::net::SocketAddr;

use anyhow::Result;
use nemesis::fault::ClientFault;
use nemesis::{FaultKind, FaultSpec};
use ordeal_model::{RunDir, System};

use super::{Cluster, Member, programs};

impl Cluster {
    /// Starts a proxy in front of each node that serves clients, if one of `faults` needs that.
    pub fn proxy_clients(&mut self, faults: &[FaultSpec], system: &System, dir: &RunDir) -> Result<()> {
        if !faults
            .iter()
            .any(|fault| matches!(fault.kind, FaultKind::Clients { clients, .. } if clients != ClientFault::LostReplyToNode))
        {
            return Ok(());
        }
        for member in self.serving().to_vec() {
            let proxy = self.nemesis.lock().proxy_clients(&member.id, member.client)?;
            self.proxies.insert(member.id, proxy);
            let host = self.tls.names.hosts.get(&member.client).cloned();
            self.tls.names.hosts.extend(host.map(|host| (proxy, host)));
        }
        let Some(programs) = &self.programs else {
            return Ok(());
        };
        let paused = programs.clone();
        self.nemesis
            .lock()
            .pause_clients_with(move |nodes| paused.pause_clients_of(nodes));
        let mut system = system.clone();
        system.tls = self.tls.clone();
        let proxied = |member: &Member| Member {
            client: self.workload_address(member),
            ..member.clone()
        };
        let mut launches = std::collections::HashMap::new();
        // Keep launches for both the proxies and the nodes, because the runner's own requests bypass the proxies.
        for members in [self.members.iter().map(proxied).collect(), self.members.clone()] {
            let addresses = members.iter().map(|member| member.client);
            launches.extend(addresses.zip(programs::launches(&system, &members, dir)?));
        }
        programs.relaunch(launches, &[]);
        Ok(())
    }

    /// Where the workload's clients send their requests for `member`.
    pub fn workload_address(&self, member: &Member) -> SocketAddr {
        self.proxies.get(&member.id).copied().unwrap_or(member.client)
    }
}
