//! Existing pods in Kubernetes.
//!
//! A run has two halves. The *launcher* is the command that the user started: it has the credentials, injects the faults
//! and checks the history. The *runner* is the same program in a pod beside the store: it has the clients, the schedule
//! and the journal, and sends each step of a fault to the launcher. They exchange [`protocol`] messages over
//! `kubectl attach`, and the runner exits when the launcher is gone.

mod files;
mod launcher;
mod link;
mod protocol;
mod runner;

use anyhow::{Result, bail};
use nemesis::backend::kubernetes::{DELETE_POD, PodFlags, Selection};
use nemesis::{Ability, FaultKind, FaultSpec, NodeId, Target};
use ordeal_model::System;
use tokio::runtime::Runtime;

pub use launcher::Launch;
pub use link::Link;
use protocol::Description;
pub use protocol::Order;

use super::Cluster;
use super::provisioner::{Provisioner, StartPlan};

/// The argument that makes `workloads` the runner in a pod.
pub const IN_POD: &str = "in-pod";
/// The runner's results directory, below its working directory.
pub const STORE: &str = "ordeal-store";

/// The pods of a run.
pub struct Kubernetes {
    description: Description,
    /// `None` in the runner's pod.
    selection: Option<Selection>,
}

impl Kubernetes {
    /// Finds the pods and waits until they run. Changes nothing.
    pub fn open(flags: &PodFlags, system: &System) -> Result<Self> {
        if let Some(link) = Link::get() {
            let description = link.order.pods.clone();
            return Ok(Self {
                description,
                selection: None,
            });
        }
        let named = Some(system.node.first_port()).filter(|port| *port != 0);
        let mut selection = Selection::find(flags, named)?;
        let port = match (named, &selection.ports()[..]) {
            (Some(port), _) | (None, &[port]) => port,
            (None, ports) => bail!(
                "the pods declare {} ports: set the clients' as `port` in [node] of system {}",
                ports.len(),
                system.name
            ),
        };
        selection.await_running()?;
        let refusal = |ability| Some((ability, selection.can(ability).err()?));
        let description = Description {
            nodes: selection.nodes(),
            port,
            images: selection.images().join(", "),
            unsupported: Ability::ALL.into_iter().filter_map(refusal).collect(),
            undeletable: selection.can_delete().and(selection.survives_deletion()).err(),
        };
        Ok(Self {
            description,
            selection: Some(selection),
        })
    }

    /// The pods as the launcher found them.
    pub fn selection(&self) -> Option<&Selection> {
        self.selection.as_ref()
    }

    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.description.nodes.clone()
    }

    pub(super) fn cannot(&self, fault: &FaultSpec) -> Option<String> {
        let why = match fault.kind.action() {
            Some(DELETE_POD) => self.description.undeletable.as_ref(),
            Some(_) => None,
            None => self.description.unsupported.get(&fault.kind.needs()),
        };
        why.map(ToString::to_string)
    }
}

/// The faults that `delete-pod` and `delete-pod-leader` stand for.
pub fn pod_deletion(name: &str) -> Option<Vec<FaultSpec>> {
    let target = match name.strip_prefix(DELETE_POD)? {
        "" => Target::One,
        "-leader" => Target::Leader,
        _ => return None,
    };
    let name = DELETE_POD.to_owned();
    Some(vec![FaultKind::Action { name, target }.into()])
}

impl Provisioner for Kubernetes {
    fn versions(&self) -> Vec<(&'static str, String)> {
        vec![("image", self.description.images.clone())]
    }

    fn fingerprint(&self) -> String {
        self.description.images.clone()
    }

    fn start(&mut self, plan: &StartPlan<'_>, _: &Runtime) -> Result<Cluster> {
        match Link::get() {
            Some(link) => runner::start(link, plan),
            None => bail!("only `run`, `soak` and `matrix` can test pods"),
        }
    }
}
