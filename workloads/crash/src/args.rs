//! Command-line arguments.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use nemesis::disk::Rules;
use ordeal_model::{Bug, DurationRange, KnownBug};
use ordeal_runner::duration;

/// The flags that do not apply to a command.
const OF_SYSTEMS: [&str; 8] = [
    "system",
    "scenario",
    "workload",
    "writes",
    "nodes",
    "skip_creation",
    "bug",
    "replay",
];

/// Flags of `crash`.
#[derive(Debug, Clone, Args)]
pub struct CrashArgs {
    /// Built-in system or system file, with an optional :VARIANT. Default: kvnode, or that of the replayed finding
    #[arg(long, value_name = "NAME|FILE")]
    pub(super) system: Option<String>,
    /// Any workload of `run`. Default: that of `run` for a cluster; for a single store, sets, appends and transactions
    #[arg(long, value_name = "NAME")]
    pub(super) workload: Option<String>,
    /// Record a cluster under this scenario instead of the usual situations. With `none`, record the load of a single store
    #[arg(long, conflicts_with_all = ["replay"], value_name = "NAME")]
    pub(super) scenario: Option<String>,
    /// Test this shell command instead of a system. It runs in a simulated folder, and once more after a finding
    #[arg(long, value_name = "CMD", value_parser = command, requires = "check", conflicts_with_all = OF_SYSTEMS)]
    pub(super) run: Option<String>,
    /// Shell command that must exit with 0 in each state of that folder. Its input is what --run had printed by then
    #[arg(long, value_name = "CMD", value_parser = command, requires = "run", conflicts_with_all = OF_SYSTEMS)]
    pub(super) check: Option<String>,
    /// Shell command that prepares the folder for --run. What it writes is durable
    #[arg(long, value_name = "CMD", requires = "run", conflicts_with_all = OF_SYSTEMS)]
    pub(super) setup: Option<String>,
    /// Test disk errors instead of power failures: repeat the load, each time with a full disk, an I/O error or a short
    /// write at one call
    #[arg(long, conflicts_with = "replay")]
    pub(super) errors: bool,
    /// Number of writes in the load. Default: it grows until the store has rotated, resized or compacted its files
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000), value_name = "N")]
    pub(super) writes: Option<u32>,
    /// Time for checking states. It includes the recording of a cluster, and the growth of a load. Default: 1m, or up
    /// to 10m for the trials that a pass of a cluster requires
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub(super) budget: Option<Duration>,
    /// Number of nodes, which all fail at the same instant. Default: the smallest cluster that the system allows
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=50), value_name = "N")]
    pub(super) nodes: Option<u8>,
    /// Seed for the values and for the order of the states
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub(super) seed: u64,
    /// Rules of the disk. Default: `disk` of the system file, or journaled
    #[arg(long, value_enum, value_name = "RULES")]
    pub(super) disk: Option<Rules>,
    /// Leave out the states before the first acknowledged write
    #[arg(long)]
    pub(super) skip_creation: bool,
    /// States to check at once. Default: one for each processor, two for a server, or three for a cluster
    #[arg(long, value_name = "N")]
    pub(super) jobs: Option<NonZeroUsize>,
    /// Run kvnode with this planted bug (see `list`)
    #[arg(long, value_parser = Bug::typed, value_name = "NAME")]
    pub(super) bug: Option<&'static Bug>,
    /// Accept the findings with this signature, and exit with 1 only for others. Separate several with `;`
    #[arg(long, value_delimiter = ';', value_name = "SIGNATURE=REASON")]
    pub(super) known_bug: Vec<KnownBug>,
    /// Check the state in this finding's folder again. Runs the programs that the folder names, and asks first on a
    /// terminal if it came from elsewhere
    #[arg(long, value_name = "DIR", conflicts_with_all = ["workload", "writes", "known_bug", "budget", "nodes", "seed", "disk", "skip_creation", "jobs"])]
    pub(super) replay: Option<PathBuf>,
    /// Run the programs of a bundle or a copied folder. Use this only for folders that you trust
    #[arg(long, requires = "replay")]
    pub(super) run_program: bool,
    /// For `hunt`: a limit that also covers the recording and the stacks
    #[arg(long, hide = true, value_parser = duration, value_name = "TIME")]
    pub(super) within: Option<Duration>,
    /// For `hunt`: stop once there is a finding and the required states are checked. No effect with known bugs
    #[arg(long, hide = true)]
    pub(super) stop_on_first: bool,
    /// For `hunt`: begin with the kinds of crash point that the exploration in this folder has left
    #[arg(long, hide = true, value_name = "DIR")]
    pub(super) after: Option<PathBuf>,
    /// For `hunt`: leave out these faults, as `except` in `[scope]` does
    #[arg(long, hide = true, value_delimiter = ',', value_name = "FAULT,...")]
    pub(super) except: Vec<String>,
    /// For `hunt`: its `--recovery`
    #[arg(long, hide = true, value_name = "MIN..MAX")]
    pub(super) recovery: Option<DurationRange>,
    /// For `hunt`: its `--consistency`
    #[arg(long, hide = true, value_name = "MODEL")]
    pub(super) consistency: Option<String>,
    /// For `replay`: stop after the required states and this many in all. Record no stacks
    #[arg(long, hide = true, value_name = "N")]
    pub(super) enough: Option<u64>,
    /// Results directory
    #[arg(long, default_value = "store", env = "ORDEAL_STORE", value_name = "DIR")]
    pub(super) store: PathBuf,
}

impl CrashArgs {
    pub(super) fn budget(&self) -> Duration {
        self.budget.unwrap_or(Duration::from_secs(60))
    }

    /// The command line that repeats this exploration, with `system` as the value of `--system`.
    pub(super) fn words(&self, system: &str) -> Vec<String> {
        let disk = self.disk.and_then(|rules| rules.to_possible_value());
        let flags = [
            ("--system", self.run.is_none().then(|| system.to_owned())),
            ("--scenario", self.scenario.clone()),
            ("--setup", self.setup.clone()),
            ("--run", self.run.clone()),
            ("--check", self.check.clone()),
            ("--workload", self.workload.clone()),
            ("--writes", self.writes.map(|writes| writes.to_string())),
            ("--nodes", self.nodes.map(|nodes| nodes.to_string())),
            ("--disk", disk.map(|value| value.get_name().to_owned())),
            ("--recovery", self.recovery.map(|range| range.to_string())),
            ("--consistency", self.consistency.clone()),
            ("--bug", self.bug.map(|bug| bug.name.to_owned())),
            (
                "--except",
                (!self.except.is_empty()).then(|| self.except.join(",")),
            ),
            ("--budget", self.budget.map(|it| format!("{}ms", it.as_millis()))),
            ("--seed", Some(self.seed.to_string())),
        ];
        let mut words = vec!["crash".to_owned()];
        words.extend(
            flags
                .into_iter()
                .filter_map(|(flag, value)| Some([flag.to_owned(), value?]))
                .flatten(),
        );
        words.extend(self.skip_creation.then(|| "--skip-creation".to_owned()));
        words.extend(self.errors.then(|| "--errors".to_owned()));
        words
    }
}

fn command(text: &str) -> Result<String, &'static str> {
    (!text.trim().is_empty())
        .then(|| text.to_owned())
        .ok_or("the command is empty")
}
