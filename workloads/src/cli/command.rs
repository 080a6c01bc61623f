//! The commands of the `workloads` program, their help, and parsing.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgMatches, Args, FromArgMatches, Subcommand};
use clap_complete::Shell;
use ordeal_cluster::IN_POD;
use ordeal_cluster::embedded_host::HostArgs;
use ordeal_crash::CrashArgs;
use ordeal_model::embedded;
use ordeal_report::ServeArgs;
use ordeal_runner::{RunSpec, duration, latest};

use super::ci::{AnnotateArgs, BundleArgs};
use super::export::ExportArgs;
use super::flags::{DoctorFlags, Parsed, run_spec};
use super::hunt::HuntFlags;
use super::init::InitArgs;
use super::jobs;
use super::up::UpArgs;
use crate::campaign::Jobs;
use crate::campaign::matrix::MatrixArgs;
use crate::campaign::reduce::ReduceArgs;
use crate::campaign::replay::ReplayArgs;
use crate::campaign::soak::SoakArgs;

/// The program's own help, which fits a terminal of 80 by 24 characters.
const HELP: &str = "\
Test a distributed system: run it under faults and check what its clients saw

Usage: workloads [COMMAND] [OPTIONS]

Start here:
  init    Write a working system file to adapt to your store
  doctor  Test a system file against a live node
  run     Run a workload under faults, check the history and write a report
  hunt    Search over workloads and faults until a run is invalid
  crash   Check a store after a power failure at each of its file-system calls

More commands:
  Many runs:       soak, matrix
  Findings:        reduce, replay
  Results:         serve, analyze, export, annotate, bundle
  Manual testing:  up, status, down
  Reference:       list, scenarios, completion, help

Without a command, workloads does `run` and takes its flags.
`workloads COMMAND --help` describes a command. --version prints the version.
";

/// The commands. Each one that is not hidden also has a place in [`HELP`].
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Start a cluster, run a workload under faults, check the history and write a report
    #[command(after_help = "\
Exit codes: 0 valid, 1 invalid, 2 unknown, 254 bad arguments or input, 255 the harness failed.

Examples:
  workloads run                              test kvnode under the default faults
  workloads run --bug follower-read          catch a planted bug: invalid, exit code 1
  workloads run --nemesis partition,kill --time-limit 1m30s --seed 7
  workloads run --system etcd --workload append --nodes 3
  workloads run --system ./mine.toml --workload register --rate 200
  workloads run --system ./mine.toml --endpoints db1:2379,db2:2379,db3:2379
  workloads run --system ./mine.toml --cluster compose --compose-file compose.yml
  workloads run --system ./mine.toml --cluster kubernetes --namespace test --selector app=mine
  workloads run --plan store/latest/plan.json")]
    Run(RunSpec),
    /// Start a cluster for manual testing, print its addresses and leave it running
    Up(UpArgs),
    /// Stop the cluster that `up` started
    Down(StoreArgs),
    /// Show the nodes and active faults of the running cluster
    Status(StoreArgs),
    /// Check a recorded run again and rewrite its report
    Analyze {
        #[command(flatten)]
        args: AnalyzeArgs,
        /// Run the workload program that is stored in the run's directory. Use this only for runs that you trust
        #[arg(long)]
        run_program: bool,
    },
    /// Repeat a test with consecutive seeds and keep the failing runs
    ///
    /// Takes all flags of `run`. Repeat the command to resume after an interruption.
    #[command(after_help = "\
Examples:
  workloads soak --runs 100 --time-limit 60s
  workloads soak --runs 1000 --budget 8h --stop-on-first
  workloads soak --runs 1000 --on kubernetes --image registry.example.com/ordeal:1 --parallel 50
  workloads soak --system systems/etcd.toml --workload append --nemesis kill,partition")]
    #[command(args = jobs::flags())]
    Soak {
        #[command(flatten)]
        jobs: Jobs,
        #[command(flatten)]
        flags: SoakArgs,
    },
    /// Run every combination of systems, workloads and faults, and print a table
    ///
    /// Takes all flags of `run`. Repeat the command to resume after an interruption.
    #[command(after_help = "\
Examples:
  workloads matrix --systems kvnode,etcd --workloads register,append,set
  workloads matrix --nemeses none,partition,kill+pause --runs 3")]
    #[command(args = jobs::flags())]
    Matrix {
        #[command(flatten)]
        jobs: Jobs,
        #[command(flatten)]
        flags: MatrixArgs,
    },
    /// Find out by experiment which faults and files a finding needs, and shrink its run
    ///
    /// Runs the programs that the folder names, and asks first on a terminal if it came from elsewhere.
    #[command(after_help = "\
Examples:
  workloads reduce store/latest
  workloads reduce store/latest --tries 5 --reduce-budget 30m")]
    Reduce {
        #[command(flatten)]
        args: ReduceArgs,
        #[command(flatten)]
        jobs: Jobs,
        /// Run the programs of a bundle or a copied folder. Use this only for folders that you trust
        #[arg(long)]
        run_program: bool,
    },
    /// Repeat a finding until it comes back, or until enough runs have passed to show a fix
    ///
    /// Runs the programs that the folder names, and asks first on a terminal if it came from elsewhere.
    #[command(after_help = "\
Exit codes: 0 gone, 1 reproduced, 2 undecided or another bug, 254 bad arguments or input, 255 the harness failed.

Examples:
  workloads replay store/latest
  workloads replay store/latest --system ./fixed.toml
  workloads replay store/latest --at 4.2s --exec 'ls -l data'
  workloads replay store/latest --bisect     under `git bisect run`")]
    Replay(ReplayArgs),
    /// Browse the results directory: reports, files, comparisons and the run in progress
    #[command(after_help = "\
Examples:
  workloads serve                            then open the address that it prints
  workloads serve --store /var/ordeal --listen 127.0.0.1:9000")]
    Serve(ServeArgs),
    /// Write a run's history and results as EDN, for Jepsen's tools
    #[command(after_help = "\
Examples:
  workloads export store/latest              writes history.edn, knossos.edn and results.edn there
  checker check store/latest/history.edn     gives the same verdict")]
    Export(ExportArgs),
    /// Test a system file against a live node and report missing or unsafe rules
    Doctor(Parsed<DoctorFlags>),
    /// Print the results of runs as CI annotations, and add their summaries to the job's page
    Annotate(AnnotateArgs),
    /// Copy runs, with what `replay` needs and without credentials, into a size-limited directory
    ///
    /// The order is results and settings, reports, histories, node logs, starting with the worst run. Files that do not
    /// fit are printed and listed in bundle.txt.
    Bundle {
        #[command(flatten)]
        args: BundleArgs,
        /// Include the traffic between nodes and its diagram. Credentials in them are not removed
        #[arg(long)]
        traffic: bool,
    },
    /// List systems, workloads, faults and planted bugs
    List,
    /// Print the built-in scenarios, to copy into a system file
    Scenarios,
    /// Search over workloads and fault plans until a run is invalid or the budget ends
    #[command(after_help = "\
Exit codes: 0 nothing found, 1 a violation, 2 inconclusive, 254 bad arguments or input, 255 the runs failed.
Repeat the command to resume after an interruption.

Examples:
  workloads hunt --system etcd
  workloads hunt --system ./mine.toml --budget 1h --except power-failure
  workloads hunt --bug snapshot-off-by-one   find a planted bug
  workloads hunt --workload append --nodes 3 --rate 300")]
    Hunt(Parsed<HuntFlags>),
    /// Check a store after a power failure at each of its file-system calls
    ///
    /// Records a short load, then starts the store on each state that its disk could be left in.
    #[command(after_help = "\
Exit codes: 0 valid, 1 invalid, 2 unknown, 254 bad arguments or input, 255 the harness failed.

Examples:
  workloads crash --system ./mine.toml
  workloads crash --bug no-fsync             find a planted bug
  workloads crash --system etcd --nodes 3 --budget 10m
  workloads crash --setup 'git init' --run 'git commit --allow-empty -m x' --check 'git fsck'
  workloads crash --replay store/latest/findings/1")]
    Crash(CrashArgs),
    /// Write a working system file to adapt to your store
    #[command(after_help = "\
Examples:
  workloads init
  workloads init program my-store
  workloads init model my-service")]
    Init(InitArgs),
    /// Print a completion script for a shell
    Completion {
        /// Shell to generate the script for
        shell: Shell,
    },
    /// The runner that `run --cluster kubernetes` starts in a pod
    #[command(hide = true, name = IN_POD)]
    InPod,
    /// The first process of the guest of `--simulate`
    #[command(hide = true, name = ordeal_cluster::IN_GUEST)]
    InGuest,
    /// The process that starts the controls of a run
    #[command(hide = true, name = ordeal_runner::control::HELPER)]
    Control,
    /// A run or an exploration that another command has started, and describes on the standard input
    #[command(hide = true, name = ordeal_runner::TASK)]
    Task(StoreArgs),
    /// The process that passes requests to the program of an embedded store
    #[command(hide = true, name = embedded::HOST)]
    EmbeddedHost(HostArgs),
    /// The client program that sends requests to that process
    #[command(hide = true, name = embedded::RELAY)]
    EmbeddedRelay {
        /// The address of that process
        address: std::net::SocketAddr,
    },
    /// A process in a pod of a campaign's Job
    #[command(hide = true)]
    JobPod {
        /// The protocol's version, and that version's arguments
        #[arg(allow_hyphen_values = true)]
        words: Vec<String>,
    },
}

/// Flags of the commands that take only the results directory.
#[derive(Debug, Clone, Args)]
pub(crate) struct StoreArgs {
    /// Results directory
    #[arg(long, default_value = "store", env = "ORDEAL_STORE", value_name = "DIR")]
    pub store: PathBuf,
}

/// Flags of `analyze`.
#[derive(Debug, Clone, Args)]
pub(crate) struct AnalyzeArgs {
    /// A run's directory, or its history.jsonl
    #[arg(default_value_os_t = latest())]
    pub path: PathBuf,
    /// Time limit for the checker; if it is reached, the verdict is unknown
    #[arg(long, default_value = "60s", value_parser = duration, value_name = "TIME")]
    pub check_limit: Duration,
}

impl Command {
    /// Extracts the command from `matches`, which [`interface`] has produced. Without a subcommand, it is `run`.
    pub(super) fn of(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let Some((_, flags)) = matches.subcommand() else {
            return run_spec(matches).map(Self::Run);
        };
        let mut command = Self::from_arg_matches(matches)?;
        // Clap's derive cannot tell which flags were omitted.
        match &mut command {
            Self::Run(spec) => *spec = run_spec(flags)?,
            Self::Soak { flags: args, .. } => args.many.run = run_spec(flags)?,
            Self::Matrix { flags: args, .. } => args.many.run = run_spec(flags)?,
            _ => {}
        }
        Ok(command)
    }

    /// Parses a command line, the program's name included.
    pub(crate) fn parse(
        words: impl IntoIterator<Item = impl Into<OsString> + Clone>,
    ) -> Result<Self, clap::Error> {
        Self::of(&interface().try_get_matches_from(words)?)
    }
}

/// The program without its commands. It takes the flags of `run`.
fn program() -> clap::Command {
    RunSpec::augment_args(clap::Command::new("workloads"))
        .version(env!("CARGO_PKG_VERSION"))
        .args_conflicts_with_subcommands(true)
        .override_help(HELP)
}

/// The whole command line.
pub(super) fn interface() -> clap::Command {
    Command::augment_subcommands(program())
}

/// The command line without the hidden commands, which a completion script would otherwise offer.
pub(super) fn visible_interface() -> clap::Command {
    let all = interface();
    program().subcommands(
        all.get_subcommands()
            .filter(|command| !command.is_hide_set())
            .cloned(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::one_line;

    #[test]
    fn the_command_line_is_well_formed() {
        interface().debug_assert();
    }

    #[test]
    fn the_help_fits_one_screen_and_names_every_command() {
        let help = Command::parse(["workloads", "--help"])
            .expect_err("help")
            .to_string();
        assert!(
            help.lines().count() < 24 && help.lines().all(|line| line.len() <= 80),
            "{help}"
        );
        let mut named = Vec::new();
        for line in help.lines().filter(|line| line.starts_with("  ")) {
            match line.split_once(":  ") {
                Some((_, group)) => named.extend(group.trim().split(", ")),
                None => named.extend(line.split_whitespace().next()),
            }
        }
        assert_eq!(named[..4], ["init", "doctor", "run", "hunt"]);
        let mut interface = visible_interface();
        interface.build();
        let mut commands: Vec<&str> = interface.get_subcommands().map(clap::Command::get_name).collect();
        commands.sort_unstable();
        named.sort_unstable();
        assert_eq!(named, commands);
    }

    #[test]
    fn the_examples_in_the_help_parse() {
        for command in interface().get_subcommands() {
            let help = command.get_after_help().map(ToString::to_string);
            let lines = help.iter().flat_map(|help| help.lines());
            let examples: Vec<&str> = lines.filter(|line| line.starts_with("  workloads ")).collect();
            assert!(command.get_name() != "run" || examples.len() >= 3);
            for example in examples {
                let typed = example.split("   ").next().expect("a command");
                let parts = typed.split('\'').zip([false, true].into_iter().cycle());
                let words = parts.flat_map(|(part, is_quoted)| part.split(move |c| c == ' ' && !is_quoted));
                if let Err(error) = interface().try_get_matches_from(words.filter(|word| !word.is_empty())) {
                    panic!("{typed}: {error}");
                }
            }
        }
    }

    #[test]
    fn the_help_of_run_has_common_flags_first_and_examples_last() {
        let help = Command::parse(["workloads", "run", "--help"])
            .expect_err("help")
            .to_string();
        let order = [
            "--system <",
            "--time-limit <",
            "\nFaults:",
            "--fault-duration <",
            "\nLoad:",
            "\nCluster:",
            "\nChecking and results:",
            "--consistency <",
            "\nExamples:",
        ];
        assert!(
            order.map(|text| help.find(text).expect(text)).is_sorted(),
            "{help}"
        );
    }

    #[test]
    fn every_duration_flag_takes_every_form() {
        let (mut flags, mut refused) = (0, Vec::new());
        for command in interface().get_subcommands() {
            for flag in command.get_arguments() {
                let forms = match flag.get_value_names().map(|names| names[0].as_str()) {
                    Some("TIME") => ["30", "30s", "500ms", "1m30s"],
                    Some("TIME[..TIME]") => ["30", "30s", "500ms..30", "30s..1m30s"],
                    // A phase lasts at least a second.
                    Some("TIME:RATE,...") => ["30:5", "30s:5", "1500ms:5", "1m30s:5"],
                    _ => {
                        let parsed = flag.get_value_parser().type_id();
                        assert!(
                            parsed != std::any::TypeId::of::<Duration>(),
                            "{flag} must say TIME"
                        );
                        continue;
                    }
                };
                flags += 1;
                for form in forms {
                    let flag = format!("--{}={form}", flag.get_long().expect("a flag"));
                    let mut words = vec!["workloads", command.get_name(), &flag];
                    words.extend((command.get_name() == "doctor").then_some("kvnode"));
                    words.extend(flag.starts_with("--guest").then_some("--simulate"));
                    refused.extend(Command::parse(&words).err().map(|error| one_line(&error)));
                }
            }
        }
        assert!(flags >= 27, "only {flags} duration flags were found");
        assert!(refused.is_empty(), "{refused:#?}");
    }

    #[test]
    fn durations_read_as_people_write_them() {
        let cases = [
            ("30", 30_000),
            ("30s", 30_000),
            ("1.5s", 1_500),
            ("500ms", 500),
            ("2m", 120_000),
            ("1m30s", 90_000),
        ];
        for (text, ms) in cases {
            assert_eq!(duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for text in ["", "s", "-1", "0", "3 parsecs", "1e9h", "169h", "nan"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_usage_error_is_one_line_that_names_the_fix() {
        let cases: [(&[&str], &str); 7] = [
            (&["run", "--sede", "4"], "'--seed'"),
            (&["run", "--cluster", "cloud"], "lab, docker"),
            (&["run", "--rate", "0"], "it must be a number above 0"),
            (&["doctor"], "--system <NAME|FILE>"),
            (&["run", "--bug", "folower-read"], "did you mean `follower-read`?"),
            (&["up", "--bug", "elephant"], "`workloads list` names all"),
            (&["frobnicate"], "unrecognized subcommand"),
        ];
        for (args, expected) in cases {
            let typed = [&["workloads"], args].concat();
            let line = one_line(&Command::parse(typed).expect_err("refused"));
            assert!(line.contains(expected), "{line}");
            assert!(!line.contains('\n') && line.contains("--help"), "{line}");
            assert!(!line.contains("error:") && !line.contains("Usage"), "{line}");
        }
    }

    #[test]
    fn doctor_takes_the_system_with_or_without_a_flag() {
        for words in [&["doctor", "etcd"][..], &["doctor", "--system", "etcd"]] {
            let typed = [&["workloads"], words].concat();
            match Command::parse(typed).expect("understood") {
                Command::Doctor(Parsed(flags)) => assert_eq!(flags.args.system(), "etcd"),
                other => panic!("{other:?}"),
            }
        }
        let both = ["workloads", "doctor", "etcd", "--system", "nats"];
        assert!(Command::parse(both).is_err());
    }

    #[test]
    fn run_is_what_nothing_means() {
        let command = Command::parse(["workloads", "--seed", "4"]).expect("valid");
        assert!(matches!(command, Command::Run(run) if run.seed == 4));
    }
}
