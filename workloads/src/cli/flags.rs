//! Flags that several commands have in addition to their own: the options of a run, and where its cluster is.

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches};
use nemesis::backend::kubernetes::PodFlags;

use super::doctor::DoctorArgs;
use super::jobs;
use crate::campaign::matrix::MatrixArgs;
use crate::campaign::soak::SoakArgs;
use crate::cluster::Isolation;
use crate::config::{Placement, RunArgs};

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

impl Flags for RunArgs {
    fn declare(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }

    fn read(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = Self {
            placement: placement(matches)?,
            jobs: jobs::options(matches)?,
            ..Self::read(matches)?
        };
        if args.jobs.is_some() {
            // With `--on kubernetes`, the pod flags describe the Job, so they must not apply to each run's cluster.
            args.placement.pods = PodFlags::default();
            // What this machine allows says nothing about the pods.
            args.placement.isolation.get_or_insert(Isolation::Lab);
        }
        Ok(args)
    }
}

impl Flags for SoakArgs {
    fn declare(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }

    fn read(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = Self::from_arg_matches(matches)?;
        args.many.run = Flags::read(matches)?;
        Ok(args)
    }
}

impl Flags for MatrixArgs {
    fn declare(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }

    fn read(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut args = Self::from_arg_matches(matches)?;
        args.many.run = Flags::read(matches)?;
        Ok(args)
    }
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
        let placement = placement(matches)?;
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

/// The [`Placement`] of a command that also has `--nodes`.
pub(super) fn placement(matches: &ArgMatches) -> Result<Placement, clap::Error> {
    let mut placement = Placement::read(matches)?;
    // Read the raw value, because `ClusterKind` has one variant for both Kubernetes and Docker.
    let names_kubernetes = matches
        .get_raw("cluster")
        .is_some_and(|mut words| words.any(|word| word == "kubernetes"));
    if names_kubernetes != placement.pods.selector.is_some() {
        let message =
            "to test pods, give `run` all of --cluster kubernetes, --namespace NS and --selector LABELS";
        return Err(clap::Error::raw(
            clap::error::ErrorKind::MissingRequiredArgument,
            message,
        ));
    }
    if placement.is_own() && matches.value_source("nodes") == Some(ValueSource::CommandLine) {
        placement.expected_nodes = matches.get_one("nodes").copied();
    }
    Ok(placement)
}
