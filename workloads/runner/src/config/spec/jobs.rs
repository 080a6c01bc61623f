//! The flags that run a campaign as a Kubernetes Job.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};
use nemesis::Ability;
use nemesis::backend::lab::Net;

use super::cluster::ClusterKind;
use super::values::duration;
use crate::config::Settings;

/// Flags of `soak`, `matrix` and `hunt`.
#[derive(Debug, Clone, PartialEq, Args)]
#[group(skip)]
#[command(next_help_heading = "Kubernetes")]
pub struct JobOptions {
    /// Run the campaign as a Job in the pods of --image, and collect its results here. Also takes --namespace and
    /// --context
    #[arg(long, value_parser = ["kubernetes"], requires = "image", conflicts_with_all = ["endpoints", "compose_file", "selector", "container"], value_name = "WHERE")]
    pub on: Option<String>,
    /// Number of pods. Each runs its share of the seeds in its own lab
    #[arg(
        long, default_value_t = 4, value_parser = clap::value_parser!(u16).range(1..=10_000), requires = "on",
        value_name = "N"
    )]
    pub parallel: u16,
    /// Print the manifests instead of submitting them; needs no cluster
    #[arg(long, requires = "on")]
    pub dry_run: bool,
    /// Also send this file or directory to the pods, besides those that the system file names
    #[arg(long, requires = "on", value_name = "PATH")]
    pub send: Vec<PathBuf>,
    /// Privilege of the pods. Default: none if --nemesis or --plan has only faults that work without, otherwise full
    #[arg(long, requires = "on", value_name = "LEVEL")]
    pub privilege: Option<Privilege>,
    /// Processors that each pod requests
    #[arg(long, default_value = "500m", requires = "on", value_name = "QUANTITY")]
    pub pod_cpu: String,
    /// Memory that each pod requests
    #[arg(long, default_value = "512Mi", requires = "on", value_name = "QUANTITY")]
    pub pod_memory: String,
    /// Give up if no pod has started after this time
    #[arg(long, default_value = "40s", value_parser = duration, value_name = "TIME")]
    pub start_timeout: Duration,
    /// How long a finished pod waits for its results to be collected, if this command was killed
    #[arg(long, default_value = "12h", value_parser = duration, value_name = "TIME")]
    pub linger: Duration,
    #[arg(skip)]
    pub image: String,
    #[arg(skip)]
    pub namespace: Option<String>,
    #[arg(skip)]
    pub context: Option<String>,
}

/// What the pods of a Job may do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Privilege {
    /// An ordinary user without capabilities. Has no disk faults, and no switch
    None,
    /// A privileged container. Has all faults
    Full,
}

impl JobOptions {
    /// The flag's value, or else the least privilege that these runs need.
    pub fn privilege_for<'a>(&self, mut runs: impl Iterator<Item = &'a Settings>) -> Privilege {
        use Ability::{Clock, Kill, Membership, Partition, Pause};
        let is_basic = |run: &Settings| {
            let mut needs = run.families.iter().flatten().map(|fault| fault.kind.needs());
            run.net != Net::Switch
                && needs.all(|it| matches!(it, Partition | Kill | Pause | Clock | Membership))
        };
        self.privilege.unwrap_or(match runs.all(is_basic) {
            true => Privilege::None,
            false => Privilege::Full,
        })
    }
}

/// Refuses a cluster other than the lab, which a pod could not start.
pub fn require_lab(cluster: ClusterKind) -> Result<()> {
    ensure!(
        cluster == ClusterKind::Lab,
        "with --on kubernetes, each pod starts its own lab: remove --cluster"
    );
    Ok(())
}
