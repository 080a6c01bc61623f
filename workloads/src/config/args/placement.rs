//! The flags that place a run on the user's own cluster: `--endpoints`, `--compose-file` and `--selector`.

use std::path::PathBuf;

use anyhow::{Result, bail};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches, ValueEnum};
use nemesis::backend::kubernetes::PodFlags;
use nemesis::backend::lab::Net;
use nemesis::{FaultKind, FaultSpec, NodeId, Shape, Target};

use super::{CLUSTER, ClusterKind, RunArgs};
use crate::cluster::kubernetes::Kubernetes;
use crate::cluster::{ClusterSpec, External, Isolation, LabNetwork, Project, parse_endpoint};
use crate::system::{DriverKind, System};

/// Flags of `run`, `soak`, `matrix` and `doctor` that name a cluster of the user's own.
#[derive(Debug, Clone, Default, PartialEq, Args)]
#[group(skip)]
pub(crate) struct Placement {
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
    pub compose_file: Option<PathBuf>,
    /// The services of the compose file that are nodes. Default: all
    #[arg(long, value_delimiter = ',', requires = "compose_file", value_name = "NAME,...", help_heading = CLUSTER)]
    pub services: Vec<String>,
    /// The pods of `--cluster kubernetes`.
    #[command(flatten)]
    pub pods: PodFlags,
    /// The value of `--nodes`, if it was given together with these flags, which must agree with it.
    #[arg(skip)]
    pub expected_nodes: Option<u8>,
    /// The value of `--cluster`, if it was given and starts local processes.
    #[arg(skip)]
    pub(crate) isolation: Option<Isolation>,
}

impl Placement {
    /// Reads the flags of a command that also has `--cluster`.
    pub(crate) fn read(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_given = matches.value_source("cluster") == Some(ValueSource::CommandLine);
        let mut words = matches
            .get_raw("cluster")
            .filter(|_| is_given)
            .into_iter()
            .flatten();
        Ok(Self {
            isolation: words.find_map(|word| Isolation::from_str(word.to_str()?, false).ok()),
            ..Self::from_arg_matches(matches)?
        })
    }

    /// Whether Ordeal starts the cluster, and so can start another like it.
    pub(crate) fn starts_cluster(&self) -> bool {
        self.endpoints.is_empty() && self.pods.selector.is_none()
    }

    /// Whether the run uses a cluster of the user's own.
    pub(crate) fn is_own(&self) -> bool {
        !self.endpoints.is_empty() || self.compose_file.is_some() || self.pods.selector.is_some()
    }

    /// Like [`Self::spec`], for a command that has no [`RunArgs`].
    pub(crate) fn spec_alone(&self, system: &System) -> Result<ClusterSpec> {
        let kind = match self.compose_file {
            Some(_) => ClusterKind::Docker,
            None => ClusterKind::Lab,
        };
        self.spec(kind, Net::default(), system)
    }

    /// Where the nodes come from. Reads the compose file, or connects to the endpoints.
    pub(crate) fn spec(&self, kind: ClusterKind, net: Net, system: &System) -> Result<ClusterSpec> {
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
            && nodes.len() != usize::from(expected)
        {
            bail!("the cluster has {} nodes: remove --nodes {expected}", nodes.len());
        }
        Ok(spec)
    }

    /// The kind of cluster, as reports name it.
    pub(in crate::config) fn name(&self, kind: ClusterKind) -> &'static str {
        match kind {
            _ if !self.endpoints.is_empty() => "external",
            _ if self.pods.selector.is_some() => "kubernetes",
            ClusterKind::Lab => "lab",
            ClusterKind::Docker if self.compose_file.is_some() => "compose",
            ClusterKind::Docker => "docker",
        }
    }

    /// The flags that have a value, by name.
    pub(crate) fn values(&self) -> impl Iterator<Item = (&'static str, Option<String>)> + use<> {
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

/// `args` with the number of nodes that the user's own cluster has. Refuses the flags that need the lab.
pub(in crate::config) fn fitted(args: &RunArgs, spec: &ClusterSpec) -> Result<RunArgs> {
    let mut args = args.clone();
    let Some(nodes) = spec.nodes() else {
        return Ok(args);
    };
    if args.net != Net::Auto {
        bail!("only the lab has a choice of networks: remove --net {}", args.net);
    }
    if args.bug.is_some() {
        bail!("planted bugs run only in the lab: remove --bug");
    }
    args.nodes = match u8::try_from(nodes.len()) {
        Ok(count @ ..=50) => count,
        _ => bail!(
            "a run takes at most 50 nodes, and the cluster has {}",
            nodes.len()
        ),
    };
    Ok(args)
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
