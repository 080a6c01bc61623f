//! The released ways to parse a command line, for programs that embed `workloads`. The program itself uses none.

use std::ffi::OsString;

use anyhow::Result;
use clap::{FromArgMatches, Parser, Subcommand};

use super::ci::{AnnotateArgs, BundleArgs};
use super::command::{self, AnalyzeArgs, StoreArgs};
use super::doctor::DoctorArgs;
use super::export::ExportArgs;
use super::flags::Parsed;
use super::up::UpArgs;
use super::{completion, execute};
use crate::campaign::Hunt;
use crate::campaign::controls::ControlsArgs;
use crate::campaign::matrix::MatrixArgs;
use crate::campaign::reduce::ReduceArgs;
use crate::campaign::scorecard::ScorecardArgs;
use crate::campaign::soak::SoakArgs;
use crate::config::{RunArgs, RunOptions};
use crate::runner::bench::BenchArgs;
use crate::serve::ServeArgs;

/// Test a distributed system: run a real cluster under faults and check what its clients saw
///
/// Without a command, this does `run` and takes its flags.
#[derive(Debug, Parser)]
#[command(name = "workloads", version, args_conflicts_with_subcommands = true)]
pub struct Cli {
    /// The command; none means `run`.
    #[command(subcommand)]
    pub command: Option<Command>,
    /// The flags of `run`, where they are given without the command.
    #[command(flatten)]
    pub run: RunArgs,
}

/// The commands of the first release. The program has more, which this enum cannot gain.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start a cluster, run a workload under faults, check the history and write a report
    Run(RunArgs),
    /// Start a cluster for manual testing, print its addresses and leave it running
    Up(UpArgs),
    /// Stop the cluster that `up` started
    Down(StoreArgs),
    /// Show the nodes and active faults of the running cluster
    Status(StoreArgs),
    /// Check a recorded run again and rewrite its report
    Analyze(AnalyzeArgs),
    /// Run every planted bug with several seeds and report how often each is caught
    Scorecard(ScorecardArgs),
    /// Repeat a test with consecutive seeds and keep the failing runs
    Soak(SoakArgs),
    /// Run every combination of systems, workloads and faults, and print a table
    Matrix(MatrixArgs),
    /// Shrink an invalid run to fewer faults, keys, clients and seconds that still fail
    Reduce(ReduceArgs),
    /// Browse the results directory: reports, files, comparisons and the run in progress
    Serve(ServeArgs),
    /// Write a run's history and results as EDN, for Jepsen's tools
    Export(ExportArgs),
    /// Test a system file against a live node and report missing or unsafe rules
    Doctor(DoctorArgs),
    /// Run real systems whose verdicts are known, and compare the results
    Controls(ControlsArgs),
    /// Measure the runner's own overhead: throughput against kvnode, and added latency
    Bench(BenchArgs),
    /// Print the results of runs as CI annotations, and add their summaries to the job's page
    Annotate(AnnotateArgs),
    /// Copy the files of runs into a size-limited directory, most useful first
    Bundle(BundleArgs),
    /// List systems, workloads, faults and planted bugs
    List,
}

/// Parses a command line, the program's name included.
///
/// # Errors
/// When it is wrong, asks for help or the version, or has a command that [`Command`] lacks.
pub fn parse(
    words: impl IntoIterator<Item = impl Into<OsString> + Clone>,
) -> Result<(Cli, RunOptions), clap::Error> {
    let matches = command::interface().try_get_matches_from(words)?;
    let mut cli = Cli::from_arg_matches(&matches)?;
    let options = match command::Command::of(&matches)? {
        command::Command::Run(Parsed(run)) => run.options,
        command::Command::Soak {
            flags: Parsed(soak), ..
        } => soak.options,
        command::Command::Matrix {
            flags: Parsed(matrix),
            ..
        } => matrix.options,
        command::Command::Doctor(Parsed(doctor)) => {
            cli.command = Some(Command::Doctor(doctor.args));
            RunOptions {
                placement: doctor.placement,
                ..RunOptions::default()
            }
        }
        _ => RunOptions::default(),
    };
    Ok((cli, options))
}

/// The hunt that a command line asks for, or why its settings are wrong. Returns `None` unless it is a well-formed
/// `workloads hunt`.
pub fn hunt(words: impl IntoIterator<Item = impl Into<OsString> + Clone>) -> Option<Result<Hunt>> {
    match command::Command::parse(words) {
        Ok(command::Command::Hunt(Parsed(flags))) => Some(flags.configure()),
        _ => None,
    }
}

/// Runs `workloads init` if the command line is a well-formed one. Returns `None` for any other.
pub fn init(words: impl IntoIterator<Item = OsString>) -> Option<Result<()>> {
    match command::Command::parse(words) {
        Ok(command::Command::Init(args)) => Some(super::init::write(&args)),
        _ => None,
    }
}

/// The script that a command line asks for, if it is a well-formed `workloads completion SHELL`.
pub fn completion_script(words: impl IntoIterator<Item = OsString>) -> Option<String> {
    match command::Command::parse(words) {
        Ok(command::Command::Completion { shell }) => Some(completion::script(shell)),
        _ => None,
    }
}

/// If the program was started as the runner in a pod, performs the run and exits. Otherwise returns at once.
///
/// # Errors
/// When the launcher's messages or files cannot be read.
pub fn serve_if_in_pod() -> Result<()> {
    match command::Command::parse(std::env::args_os()) {
        Ok(command::Command::InPod) => execute::in_pod(),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> impl Iterator<Item = OsString> {
        line.split(' ').map(OsString::from)
    }

    #[test]
    fn each_function_takes_only_its_own_command() {
        assert!(completion_script(words("workloads completion bash")).is_some());
        assert!(hunt(words("workloads hunt --nemesis earthquake")).is_some_and(|hunt| hunt.is_err()));
        for line in [
            "workloads run",
            "workloads completion",
            "workloads hunt --nonsense",
        ] {
            assert!(
                completion_script(words(line)).is_none()
                    && hunt(words(line)).is_none()
                    && init(words(line)).is_none(),
                "{line}"
            );
        }
    }

    #[test]
    fn parse_returns_the_released_types_with_their_options() {
        let (cli, options) = parse(words("workloads --seed 4")).expect("valid");
        assert!(cli.command.is_none() && cli.run.seed == Some(4) && options.open_ended);
        let (cli, options) =
            parse(words("workloads soak --time-limit 3s --consistency sequential")).expect("valid");
        assert!(matches!(cli.command, Some(Command::Soak(_))) && !options.open_ended);
        assert_eq!(options.consistency.as_deref(), Some("sequential"));
        let (cli, options) = parse(words("workloads doctor etcd --endpoints 127.0.0.1:1")).expect("valid");
        assert!(matches!(cli.command, Some(Command::Doctor(args)) if args.picks_nodes));
        assert!(options.placement.is_own());
    }
}
