//! Asks every node for the leader, in the system's own protocol: for leader faults and the report's role timeline.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result};
use nemesis::backend::admin::{AdminClient, AskOtherwise, refers_to};
use nemesis::{ClusterFile, NodeId};
use ordeal_model::{LeaderProbe, System};
use tokio::runtime::Handle;

use super::Member;
use crate::client::{Client, Leader, Standing};

/// Queries the nodes of a cluster for the leader.
#[derive(Debug, Clone)]
pub struct LeaderProber {
    system: Arc<System>,
    probe: Arc<LeaderProbe>,
    client: Client,
    members: Arc<[Member]>,
}

impl LeaderProber {
    /// Creates a prober; `None` if the system file defines no leader request.
    pub(super) fn of(system: &System, client: &Client, members: &[Member]) -> Option<Self> {
        Some(Self {
            probe: Arc::new(system.leader_probe()?),
            system: Arc::new(system.clone()),
            client: client.clone(),
            members: members.into(),
        })
    }

    /// The nodes that it queries, in order.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().map(|member| member.id.clone())
    }

    /// Replaces the reported leader's name by its node id, if it matches a member.
    fn known(&self, said: Standing) -> Standing {
        let leader = match said.leader {
            Leader::Named(name) => Leader::Named(
                match called(&self.members, &self.client.first_name(name.clone())) {
                    Some(member) => member.id.to_string(),
                    None => name,
                },
            ),
            leader => leader,
        };
        Standing { leader, ..said }
    }

    /// Queries the node at index `place`; `None` if it does not respond within `patience`.
    pub async fn standing(&self, place: usize, patience: Duration) -> Option<Standing> {
        let standing = self
            .client
            .standing(&self.system, &self.probe, &self.members[place]);
        let said = tokio::time::timeout(patience, standing).await.ok()??;
        Some(self.known(said))
    }

    /// Queries all nodes concurrently, and returns their reports in node order. A node that does not respond
    /// within `patience` has `None`.
    pub async fn standings(&self, patience: Duration) -> Vec<(NodeId, Option<Standing>)> {
        let ask = |member: &Member| {
            let (this, member) = (self.clone(), member.clone());
            tokio::spawn(async move {
                let standing = this.client.standing(&this.system, &this.probe, &member);
                tokio::time::timeout(patience, standing).await.ok().flatten()
            })
        };
        let mut standings = Vec::new();
        for (member, asked) in self
            .members
            .iter()
            .zip(self.members.iter().map(ask).collect::<Vec<_>>())
        {
            let standing = asked.await.ok().flatten().map(|said| self.known(said));
            standings.push((member.id.clone(), standing));
        }
        standings
    }

    /// The term and the leader that each node reports. A leader that is none of the nodes is an `Err` with its name.
    pub async fn leaders(&self, patience: Duration) -> Vec<(u64, Result<NodeId, String>)> {
        let leader = |(node, standing): (NodeId, Option<Standing>)| {
            let Standing { leader, term, .. } = standing?;
            let leader = match leader {
                Leader::Itself => Ok(node),
                Leader::Named(name) => called(&self.members, &name).map(|it| it.id.clone()).ok_or(name),
                Leader::Another => return None,
            };
            Some((term.unwrap_or(0), leader))
        };
        self.standings(patience)
            .await
            .into_iter()
            .filter_map(leader)
            .collect()
    }
}

/// The member that a name refers to. The name may be a node id (`n1`), an address (`10.0.0.1:2380`) or a URL.
fn called<'a>(members: &'a [Member], name: &str) -> Option<&'a Member> {
    let names = |member: &&Member| {
        // A pod's DNS name starts with the pod's name.
        let first_label = name.split('.').next().unwrap_or(name);
        refers_to(name, &member.id, &member.address)
            || [name, first_label]
                .iter()
                .any(|name| refers_to(name, &member.id, member.id.as_str()))
    };
    let named: Vec<&Member> = members.iter().filter(names).collect();
    if let [member] = named[..] {
        return Some(member);
    }
    // Nodes that share a host differ by their client ports.
    let has_port = |member: &&Member| {
        let port = format!(":{}", member.client.port());
        name.split('/').any(|part| part.ends_with(&port))
    };
    named.into_iter().find(has_port)
}

/// A slot for the [`LeaderProber`]. The nemesis is created first, before the run has the client and the runtime
/// that the prober needs.
#[derive(Debug, Clone, Default)]
pub(super) struct ProberSlot(Arc<OnceLock<(Handle, LeaderProber)>>);

impl ProberSlot {
    /// Installs the prober. Must be called inside the runtime that will send its requests.
    pub(super) fn install(&self, prober: LeaderProber) {
        // A prober that is already installed is equivalent, so keep it.
        let _ = self.0.set((Handle::current(), prober));
    }

    /// The client with which the nemesis finds the leader and changes members.
    pub(super) fn admin_client(&self, file: &ClusterFile, system: &System) -> Result<AdminClient> {
        let client = file.asker().context("cannot create the nemesis' HTTP client")?;
        Ok(match &system.leader {
            Some(_) => client.asking(self.for_nemesis()),
            None => client,
        })
    }

    /// The leader query that the nemesis calls from its own threads. It finds no leader until a prober is installed.
    fn for_nemesis(&self) -> AskOtherwise {
        let slot = self.0.clone();
        Box::new(move |patience| {
            let Some((runtime, prober)) = slot.get() else {
                return Vec::new();
            };
            let leaders = runtime.block_on(prober.leaders(patience)).into_iter();
            leaders
                .filter_map(|(term, leader)| Some((term, leader.ok()?)))
                .collect()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_is_known_by_its_name_and_by_its_address() {
        let member = |number: usize| Member {
            id: NodeId::numbered(number),
            address: format!("10.99.0.{number}"),
            client: ([127, 0, 0, 1], 1).into(),
            host: None,
            log: None,
        };
        let members: Vec<Member> = (1..=12).map(member).collect();
        let named = |name: &str| called(&members, name).map(|member| member.id.to_string());
        for name in ["n1", "10.99.0.1", "10.99.0.1:2380", "http://10.99.0.1:2380/raft"] {
            assert_eq!(named(name).as_deref(), Some("n1"), "{name}");
        }
        assert_eq!(named("10.99.0.12").as_deref(), Some("n12"));
        for stranger in ["8e9e05c5", "n13", "", "10.99.0"] {
            assert_eq!(named(stranger), None, "{stranger}");
        }
        assert_eq!(named("http://n2:2380").as_deref(), Some("n2"));
        assert_eq!(named("http://n2.peers.test.svc:2380").as_deref(), Some("n2"));

        let on_one_host = [1, 2].map(|number| Member {
            address: "db".to_owned(),
            client: ([127, 0, 0, 1], 7000 + number as u16).into(),
            ..member(number)
        });
        let named = |name: &str| called(&on_one_host, name).map(|member| member.id.to_string());
        assert_eq!(named("http://db:7002/").as_deref(), Some("n2"));
        assert_eq!(named("db"), None);
    }
}
