//! A cluster that is already running: the runner only connects to it, and leaves it as it was found.

mod commands;
mod endpoint;

use std::collections::BTreeSet;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use nemesis::backend::ssh::{SshBackend, SshCluster};
use nemesis::control::attach::Site;
use nemesis::control::cluster_file::{self, BackendKind};
use nemesis::control::watchdog::Watchdog;
use nemesis::fault::node::ClusterNode;
use nemesis::{Ability, Backend, FaultSpec, NodeId};
use ordeal_model::{ExternalFaults, FaultCommands, System};
use tokio::runtime::Runtime;

use commands::{CommandBackend, Shared};
use endpoint::Endpoint;
pub use endpoint::parse as parse_endpoint;

use super::provisioner::{Provisioned, Provisioner, StartPlan};
use super::{Cluster, Member, Parts};
use crate::client::{Client, KeySpace};

/// The endpoints of a running cluster, and the means of injecting faults into it.
pub struct External {
    endpoints: Vec<Endpoint>,
    faults: Box<ExternalFaults>,
}

impl External {
    /// Resolves the endpoints and checks that each accepts connections.
    pub fn connect(typed: &[String], system: &System) -> Result<Self> {
        let mut endpoints: Vec<Endpoint> = Vec::new();
        for (index, text) in (1..).zip(typed) {
            let endpoint = Endpoint::connect(index, text)?;
            if endpoints.iter().any(|other| other.address == endpoint.address) {
                bail!("--endpoints names {} twice", endpoint.address);
            }
            endpoints.push(endpoint);
        }
        let faults = Box::new(system.external.clone());
        Ok(Self { endpoints, faults })
    }

    /// `n1`, `n2`, ... in the order of the endpoints.
    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.endpoints.iter().map(Endpoint::node).collect()
    }

    pub(super) fn is_faultless(&self) -> bool {
        self.faults.ssh.is_none() && self.faults.commands == FaultCommands::default()
    }

    /// Why `fault` is impossible, as far as that is known before ssh has connected to the machines.
    pub(super) fn cannot(&self, fault: &FaultSpec) -> Option<String> {
        match (&self.faults.ssh, fault.kind.needs()) {
            (_, ability @ (Ability::PowerFailure | Ability::Disk | Ability::Clock)) => {
                Some(format!("{ability} faults need the lab"))
            }
            (Some(_), Ability::Partition | Ability::Links | Ability::Loss | Ability::Bandwidth) => {
                let mut hosts = BTreeSet::new();
                let mut addresses = self.endpoints.iter().map(|endpoint| endpoint.address.ip());
                let shared = addresses.find(|address| !hosts.insert(*address))?;
                Some(format!(
                    "network faults over ssh need an address for each node, and several have {shared}"
                ))
            }
            (Some(_), _) => None,
            (None, ability) => commands::can(&self.faults.commands, ability)
                .err()
                .map(|why| why.to_string()),
        }
    }

    /// Connects the ssh backend. Its watchdog undoes the faults if the runner is killed.
    fn over_ssh(&self, ssh: &SshCluster, plan: &StartPlan<'_>) -> Result<(SshBackend, Watchdog)> {
        let machine = |endpoint: &Endpoint| ClusterNode {
            id: endpoint.node(),
            address: endpoint.address.ip().to_string(),
            url: String::new(),
            host_url: None,
            log: None,
        };
        let machines: Vec<ClusterNode> = self.endpoints.iter().map(machine).collect();
        let backend = SshBackend::connect(ssh, &machines)?;
        let site = Site::Machines {
            described: std::path::absolute(plan.dir.join(cluster_file::FILE_NAME))?,
        };
        let watchdog = Watchdog::start(&site, &plan.dir.join(cluster_file::JOURNAL_NAME));
        Ok((backend, watchdog.context("cannot start the watchdog")?))
    }
}

impl Provisioner for External {
    fn versions(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    fn fingerprint(&self) -> String {
        "unknown: the cluster was already running".to_owned()
    }

    fn start(&mut self, plan: &StartPlan<'_>, runtime: &Runtime) -> Result<Cluster> {
        // A run without faults runs no command and logs in nowhere.
        let mut faults = match plan.faults {
            [] => Box::default(),
            _ => self.faults.clone(),
        };
        let mut deployment = Running {
            keys: KeySpace::fresh(),
            watchdog: None,
            commands: None,
        };
        let (backend, backend_kind): (Box<dyn Backend>, _) = match faults.ssh.take() {
            Some(mut ssh) => {
                // Give ssh each host name as the user typed it, because ssh looks up keys and settings by that name.
                for endpoint in &self.endpoints {
                    ssh.hosts.entry(endpoint.node()).or_insert(endpoint.host.clone());
                }
                let (backend, watchdog) = self.over_ssh(&ssh, plan)?;
                deployment.watchdog = Some(watchdog);
                (Box::new(backend), BackendKind::Ssh(ssh))
            }
            None => {
                let backend = CommandBackend::new(faults.commands, &self.endpoints, plan, runtime.handle())?;
                deployment.commands = Some(backend.shared());
                // Recorded as a lab, because other processes can reach this backend only through the runner.
                (Box::new(backend), BackendKind::Lab)
            }
        };
        let member = |endpoint: &Endpoint| Member {
            id: endpoint.node(),
            // The ssh backend's rules name IP addresses, and its watchdog reads them from `cluster.json`.
            address: match backend_kind {
                BackendKind::Ssh(_) => endpoint.address.ip().to_string(),
                _ => endpoint.host.clone(),
            },
            client: endpoint.address,
            host: Some(endpoint.address),
            log: None,
        };
        let parts = Parts {
            members: self.endpoints.iter().map(member).collect(),
            deployment: Box::new(deployment),
            backend,
            backend_kind,
            stops: Vec::new(),
            seed: plan.seed,
            owner: plan.owner,
        };
        let mut system = plan.system.clone();
        system.tls.names.hosts = self
            .endpoints
            .iter()
            .map(|it| (it.address, it.host.clone()))
            .collect();
        Cluster::assemble(parts, &system, plan.dir)
    }
}

/// What the runner holds of a running cluster.
struct Running {
    keys: KeySpace,
    watchdog: Option<Watchdog>,
    commands: Option<Arc<Shared>>,
}

impl Provisioned for Running {
    fn is_dead(&self, _: &NodeId) -> Result<bool> {
        Ok(false)
    }

    fn log_tail(&self, _: &NodeId, _: usize) -> Vec<String> {
        Vec::new()
    }

    fn stop(&mut self, healed: bool) {
        // If faults remain, the watchdog is dropped without being dismissed, and so keeps trying to heal them.
        if let Some(watchdog) = self.watchdog.take().filter(|_| healed) {
            watchdog.dismiss();
        }
        if let Some(commands) = self.commands.take() {
            commands.close();
        }
    }

    fn outlives_run(&self) -> bool {
        true
    }

    fn key_space(&self) -> Option<KeySpace> {
        Some(self.keys.clone())
    }

    fn observe_with(&self, system: &System, client: &Client) {
        if let Some(commands) = &self.commands {
            commands.observe_with(system, client);
        }
    }
}
