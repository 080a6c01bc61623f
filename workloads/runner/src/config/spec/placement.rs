//! The flags that place a run on the user's own cluster: `--endpoints`, `--compose-file` and `--selector`.

use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::Args;
use nemesis::backend::kubernetes::PodFlags;
use nemesis::backend::lab::Net;
use nemesis::{FaultKind, FaultSpec, NodeId, Shape, Target};
use ordeal_cluster::{ClusterSpec, External, Isolation, Kubernetes, LabNetwork, Project, parse_endpoint};
use ordeal_model::{DriverKind, System};
use serde::{Deserialize, Serialize};

use super::cluster::{ClusterKind, ClusterName};
use super::{CLUSTER, Flag, RunSpec, text};

/// Flags of `run`, `soak`, `matrix` and `doctor` that name a cluster of the user's own.
#[derive(Debug, Clone, Default, PartialEq, Args, Serialize, Deserialize)]
#[serde(default)]
#[group(skip)]
pub struct Placement {
    /// Test a running cluster at these addresses, using only keys under a fresh prefix. Faults are injected only if the
    /// system file has [external.ssh] or [external.commands]
    #[arg(
        long, value_delimiter = ',', value_parser = parse_endpoint, conflicts_with_all = ["cluster", "compose_file"],
        value_name = "HOST:PORT,...", help_heading = CLUSTER
    )]
    pub endpoints: Vec<String>,
    /// The compose file of --cluster compose. A private copy of its project is started, and removed afterwards
    #[arg(
        long, value_parser = |path: &str| std::path::absolute(path), required_if_eq("cluster", "compose"),
        value_name = "FILE", help_heading = CLUSTER
    )]
    #[serde(with = "text")]
    pub compose_file: Option<PathBuf>,
    /// The services of the compose file that are nodes. Default: all
    #[arg(long, value_delimiter = ',', requires = "compose_file", value_name = "NAME,...", help_heading = CLUSTER)]
    pub services: Vec<String>,
    /// The pods of `--cluster kubernetes`.
    #[command(flatten)]
    #[serde(flatten)]
    pub pods: PodFlags,
    /// The value of `--nodes`, if it was given together with these flags, which must agree with it.
    #[arg(skip)]
    #[serde(skip)]
    pub expected_nodes: Option<usize>,
    /// The value of `--cluster`, if it was given and starts local processes.
    #[arg(skip)]
    #[serde(skip)]
    pub isolation: Option<Isolation>,
}

impl Placement {
    /// Whether Ordeal starts the cluster, and so can start another like it.
    pub(crate) fn starts_cluster(&self) -> bool {
        self.endpoints.is_empty() && self.pods.selector.is_none()
    }

    /// Whether the run uses a cluster of the user's own.
    pub fn is_own(&self) -> bool {
        !self.endpoints.is_empty() || self.compose_file.is_some() || self.pods.selector.is_some()
    }

    /// Like [`Self::spec`], for a command that has no [`RunSpec`].
    pub fn spec_alone(&self, system: &System) -> Result<ClusterSpec> {
        let kind = match self.compose_file {
            Some(_) => ClusterKind::Docker,
            None => ClusterKind::Lab,
        };
        self.spec(kind, Net::default(), system)
    }

    /// Where the nodes come from. Reads the compose file, or connects to the endpoints.
    pub fn spec(&self, kind: ClusterKind, net: Net, system: &System) -> Result<ClusterSpec> {
        if self.is_own() && system.driver == DriverKind::StdinJson {
            bail!("stdin-json nodes run only in the lab: remove --endpoints, --compose-file or --selector");
        }
        let has_pods = self.pods.select_pods()?;
        let spec = match (&self.compose_file, kind) {
            (Some(_), _) if has_pods => bail!("--compose-file needs --cluster compose"),
            _ if has_pods => ClusterSpec::Kubernetes(Box::new(Kubernetes::open(&self.pods, system)?)),
            _ if !self.endpoints.is_empty() => {
                ClusterSpec::External(Box::new(External::connect(&self.endpoints, system)?))
            }
            (Some(_), ClusterKind::Lab) => bail!("--compose-file needs --cluster compose"),
            (Some(file), ClusterKind::Docker) => {
                let project = Project::open(file, &self.services, system)?;
                project.images()?;
                ClusterSpec::Compose(project)
            }
            (None, ClusterKind::Docker) => ClusterSpec::BuiltInCompose,
            (None, ClusterKind::Lab) => {
                system.require_command()?;
                ClusterSpec::Lab(LabNetwork::checked(self.isolation, net, system)?)
            }
        };
        if let (Some(nodes), Some(expected)) = (spec.nodes(), self.expected_nodes)
            && nodes.len() != expected
        {
            bail!("the cluster has {} nodes: remove --nodes {expected}", nodes.len());
        }
        Ok(spec)
    }

    /// The flags that have a value, by name.
    pub fn values(&self) -> impl Iterator<Item = (&'static str, Option<String>)> + use<> {
        let list = |words: &[String]| (!words.is_empty()).then(|| words.join(","));
        let file = self.compose_file.as_ref();
        [
            ("endpoints", list(&self.endpoints)),
            ("compose-file", file.map(|file| file.display().to_string())),
            ("services", list(&self.services)),
        ]
        .into_iter()
        .chain(self.pods.values())
    }
}

impl RunSpec {
    /// Finds the cluster, and takes its name and the number of nodes from it. Refuses the flags that it cannot honour.
    pub(in crate::config) fn place(&mut self, system: &System) -> Result<ClusterSpec> {
        self.placement.isolation = self.isolation();
        self.placement.expected_nodes =
            (self.placement.is_own() && !self.omits(Flag::Nodes)).then_some(self.nodes);
        let cluster = self.placement.spec(self.cluster_kind(), self.net, system)?;
        if self.placement.endpoints.is_empty() {
            self.cluster_name.get_or_insert(match cluster.is_on_loopback() {
                true => ClusterName::Loopback,
                false => ClusterName::Lab,
            });
        }
        let Some(nodes) = cluster.nodes() else {
            return Ok(cluster);
        };
        if self.net != Net::Auto {
            bail!("only the lab has a choice of networks: remove --net {}", self.net);
        }
        if self.bug.is_some() {
            bail!("planted bugs run only in the lab: remove --bug");
        }
        self.nodes = nodes.len();
        if self.nodes > 50 {
            bail!("a run takes at most 50 nodes, and the cluster has {}", self.nodes);
        }
        Ok(cluster)
    }
}

/// Makes faults such as `kill-n2` target the second node, whatever its name is.
pub(in crate::config) fn rename_targets(families: &mut [Vec<FaultSpec>], names: &[NodeId]) {
    for fault in families.iter_mut().flatten() {
        let targets = match &mut fault.kind {
            FaultKind::Partition {
                shape: Shape::One(Some(node)),
                ..
            } => std::slice::from_mut(node),
            FaultKind::Kill {
                target: Target::Named(nodes),
            }
            | FaultKind::Wipe {
                target: Target::Named(nodes),
            }
            | FaultKind::Pause {
                target: Target::Named(nodes),
            } => nodes.as_mut_slice(),
            _ => continue,
        };
        for target in targets {
            let named = (1..)
                .zip(names)
                .find(|(number, _)| NodeId::numbered(*number) == *target);
            if let Some((_, name)) = named {
                *target = name.clone();
            }
        }
    }
}
