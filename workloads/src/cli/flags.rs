//! Flags that several commands have in addition to their own: the options of a run, and where its cluster is.

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches, ValueEnum};
use nemesis::backend::kubernetes::PodFlags;
use ordeal_cluster::Isolation;
use ordeal_runner::{ClusterName, Placement, RunSpec};

use super::doctor::DoctorArgs;
use super::jobs;

/// The flags of a command, read by a function that sees all of them together. Clap's derive cannot express this.
pub(super) trait Flags: Sized {
    /// Adds the flags to a command.
    fn declare(command: clap::Command) -> clap::Command;

    /// Reads the flags that [`Flags::declare`] added.
    fn read(matches: &ArgMatches) -> Result<Self, clap::Error>;
}

/// Lets [`Flags`] be the content of a variant of a derived [`clap::Subcommand`].
#[derive(Debug)]
pub(crate) struct Parsed<F>(pub(crate) F);

impl<F: Flags> FromArgMatches for Parsed<F> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        F::read(matches).map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0 = F::read(matches)?;
        Ok(())
    }
}

impl<F: Flags> Args for Parsed<F> {
    fn augment_args(command: clap::Command) -> clap::Command {
        F::declare(command)
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        F::declare(command)
    }
}

/// Reads the flags of `run`, and those of `--on kubernetes` if the command has them.
pub(super) fn run_spec(matches: &ArgMatches) -> Result<RunSpec, clap::Error> {
    let mut spec = RunSpec::read(matches)?;
    spec.jobs = jobs::options(matches)?;
    if spec.jobs.is_some() {
        // With `--on kubernetes`, the pod flags describe the Job, so they must not apply to each run's cluster.
        spec.placement.pods = PodFlags::default();
        // What this machine allows says nothing about the pods.
        spec.cluster_name.get_or_insert(ClusterName::Lab);
    }
    Ok(spec)
}

/// The flags of `doctor`, with those that name a cluster of the user's own.
#[derive(Debug)]
pub(crate) struct DoctorFlags {
    pub(super) args: DoctorArgs,
    pub(super) placement: Placement,
}

impl Flags for DoctorFlags {
    fn declare(command: clap::Command) -> clap::Command {
        let cluster = clap::Arg::new("cluster")
            .long("cluster")
            .value_name("CLUSTER")
            .value_parser(["lab", "loopback", "compose"])
            .help("Where the cluster runs. Default: lab")
            .help_heading("Cluster");
        let placement = Placement::augment_args(clap::Command::new("placement").next_display_order(100));
        // The doctor cannot examine pods.
        let shown = |arg: &clap::Arg| arg.clone().hide(arg.get_help_heading() == Some("Kubernetes"));
        DoctorArgs::augment_args(command)
            .arg(cluster)
            .args(placement.get_arguments().map(shown))
    }

    fn read(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = DoctorArgs::from_arg_matches(matches)?;
        args.picks_nodes = matches.value_source("nodes") == Some(ValueSource::DefaultValue);
        let mut placement = Placement::from_arg_matches(matches)?;
        let cluster = matches.get_one::<String>("cluster");
        placement.isolation = cluster.and_then(|name| Isolation::from_str(name, false).ok());
        placement.expected_nodes = (placement.is_own() && !args.picks_nodes).then_some(args.nodes.into());
        if placement.pods.selector.is_some() {
            return Err(clap::Error::raw(
                clap::error::ErrorKind::MissingRequiredArgument,
                "to test pods, give `run` all of --cluster kubernetes, --namespace NS and --selector LABELS",
            ));
        }
        if args.simulate && (placement.is_own() || placement.isolation == Some(Isolation::Loopback)) {
            let message = "--simulate runs local processes: remove --cluster, --compose-file and --endpoints";
            return Err(clap::Error::raw(
                clap::error::ErrorKind::ArgumentConflict,
                message,
            ));
        }
        Ok(Self { args, placement })
    }
}
