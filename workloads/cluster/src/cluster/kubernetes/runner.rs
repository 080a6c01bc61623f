//! The cluster as the runner in its pod sees it: faults go to the launcher, and clients follow the pods' addresses.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::{Context, Result};
use nemesis::backend::kubernetes::{DELETE_POD, PodState};
use nemesis::control::cluster_file::{BackendKind, ClusterFile};
use nemesis::fault::probe::LinkProbe;
use nemesis::{Ability, Backend, BackendError, LinkMatrix, Nemesis, NodeId, NodeState, Unsupported};
use ordeal_model::{Member, RunDir, System};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use super::link::Link;
use super::protocol::Call;
use crate::client::program::Programs;
use crate::client::{KeySpace, Moves};
use crate::cluster::leader::ProberSlot;
use crate::cluster::provisioner::{Provisioned, StartPlan};
use crate::cluster::{Cluster, Parts, programs};

/// How often the latest addresses are passed on to the clients.
const FOLLOW_EVERY: Duration = Duration::from_millis(20);

pub(super) fn start(link: &'static Link, plan: &StartPlan<'_>) -> Result<Cluster> {
    let member = |pod: PodState| {
        let address = pod
            .address
            .with_context(|| format!("pod {} was deleted before the run", pod.node))?;
        Ok(Member {
            id: pod.node,
            address: address.to_string(),
            client: SocketAddr::from((address, link.order.pods.port)),
            host: None,
            log: None,
        })
    };
    let moves = Moves::default();
    let parts = Parts {
        members: link.states().into_iter().map(member).collect::<Result<_>>()?,
        deployment: Box::new(Running {
            keys: KeySpace::fresh(),
            moves: moves.clone(),
        }),
        backend: Box::new(Remote(link)),
        // Recorded as a lab, because other processes can reach this backend only through the runner.
        backend_kind: BackendKind::Lab,
        stops: Vec::new(),
        seed: plan.seed,
        owner: plan.owner,
    };
    let cluster = Cluster::assemble(parts, plan.system, plan.dir)?;
    let delete = move |node: &NodeId| link.call(Call::Delete(node.clone()));
    cluster.nemesis.lock().define_action(DELETE_POD, delete);
    let mut system = plan.system.clone();
    system.tls = cluster.tls.clone();
    let follower = Follower {
        first: cluster.members.clone(),
        moves,
        system,
        dir: plan.dir.clone(),
        programs: cluster.programs.clone(),
        file: ClusterFile::read(&cluster.file)?,
        prober_slot: cluster.prober_slot.clone(),
        nemesis: Arc::downgrade(&cluster.nemesis),
    };
    std::thread::spawn(move || {
        if let Err(error) = follower.follow(link) {
            nemesis::complain!("cannot follow the pods to their new addresses: {error:#}");
        }
    });
    Ok(cluster)
}

/// Passes new addresses on to everything that connects to the nodes.
struct Follower {
    first: Vec<Member>,
    moves: Moves,
    system: System,
    dir: RunDir,
    programs: Option<Arc<Programs>>,
    file: ClusterFile,
    prober_slot: ProberSlot,
    nemesis: Weak<Mutex<Nemesis>>,
}

impl Follower {
    fn follow(mut self, link: &Link) -> Result<()> {
        let (mut members, mut is_nemesis_behind) = (self.first.clone(), false);
        while let Some(nemesis) = self.nemesis.upgrade() {
            let mut moved = Vec::new();
            for ((first, member), pod) in self.first.iter().zip(&mut members).zip(link.states()) {
                self.moves.set(first.client.ip(), pod.address.map(IpAddr::V4));
                let current = self.moves.current(first.client);
                if std::mem::replace(&mut member.client, current) != current {
                    moved.push(first.client);
                }
            }
            if let Some(programs) = self.programs.as_ref().filter(|_| !moved.is_empty()) {
                let launches = programs::launches(&self.system, &members, &self.dir)?;
                programs.relaunch(
                    self.first.iter().map(|it| it.client).zip(launches).collect(),
                    &moved,
                );
            }
            is_nemesis_behind |= !moved.is_empty();
            // Do not block on the nemesis: it stays locked while it deletes a pod, which would delay the clients'
            // address updates.
            if is_nemesis_behind && let Some(mut nemesis) = nemesis.try_lock() {
                for (node, member) in self.file.nodes.iter_mut().zip(&members) {
                    node.address = member.client.ip().to_string();
                    node.url = format!("{}://{}", self.system.driver.scheme(), member.client);
                }
                nemesis.set_admin(self.prober_slot.admin_client(&self.file, &self.system)?);
                is_nemesis_behind = false;
            }
            drop(nemesis);
            std::thread::sleep(FOLLOW_EVERY);
        }
        Ok(())
    }
}

struct Running {
    keys: KeySpace,
    moves: Moves,
}

impl Provisioned for Running {
    /// Always false, because Kubernetes restarts a dead node.
    fn is_dead(&self, _: &NodeId) -> Result<bool> {
        Ok(false)
    }

    fn log_tail(&self, _: &NodeId, _: usize) -> Vec<String> {
        Vec::new()
    }

    fn stop(&mut self, _: bool) {}

    fn outlives_run(&self) -> bool {
        true
    }

    fn describe_port(&self, member: &Member, port: Option<u16>) -> String {
        let address = self.moves.current(member.client).ip();
        format!(
            "{address}:{}, from the runner's pod",
            port.unwrap_or(member.client.port())
        )
    }

    fn key_space(&self) -> Option<KeySpace> {
        Some(self.keys.clone())
    }

    fn moves(&self) -> Option<Moves> {
        Some(self.moves.clone())
    }
}

/// The launcher's backend.
struct Remote(&'static Link);

impl Remote {
    fn call<T: DeserializeOwned>(&self, call: Call) -> Result<T, BackendError> {
        let what = "Kubernetes".to_owned();
        self.0
            .call(call)
            .map_err(|message| BackendError::Refused { what, message })
    }
}

impl Backend for Remote {
    fn name(&self) -> &'static str {
        "kubernetes"
    }

    fn nodes(&self) -> &[NodeId] {
        &self.0.order.pods.nodes
    }

    fn can(&self, ability: Ability) -> Result<(), Unsupported> {
        self.0
            .order
            .pods
            .unsupported
            .get(&ability)
            .cloned()
            .map_or(Ok(()), Err)
    }

    fn set_links(&mut self, links: &LinkMatrix) -> Result<(), BackendError> {
        self.call(Call::SetLinks(links.clone()))
    }

    fn probe_links(
        &mut self,
        wanted: &LinkMatrix,
        links: &[(NodeId, NodeId)],
    ) -> Result<Vec<LinkProbe>, BackendError> {
        self.call(Call::ProbeLinks(wanted.clone(), links.to_vec()))
    }

    fn state(&mut self, node: &NodeId) -> Result<NodeState, BackendError> {
        let pod = self.0.states().into_iter().find(|pod| pod.node == *node);
        pod.map(|pod| pod.state)
            .ok_or_else(|| BackendError::UnknownNode(node.clone()))
    }

    fn kill(&mut self, node: &NodeId) -> Result<(), BackendError> {
        self.call(Call::Kill(node.clone()))
    }

    fn start(&mut self, node: &NodeId) -> Result<(), BackendError> {
        self.call(Call::Start(node.clone()))
    }

    fn pause(&mut self, node: &NodeId) -> Result<(), BackendError> {
        self.call(Call::Pause(node.clone()))
    }

    fn resume(&mut self, node: &NodeId) -> Result<(), BackendError> {
        self.call(Call::Resume(node.clone()))
    }
}
