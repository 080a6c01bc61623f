//! Command-line arguments.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Result;
use clap::{Args, FromArgMatches, ValueEnum};
use nemesis::disk::Rules;
use ordeal_model::{Bug, DurationRange, KnownBug};
use ordeal_runner::text::Text;
use ordeal_runner::{duration, text};
use serde::{Deserialize, Serialize};

/// Without `--budget`, the states that a pass requires may take this long.
pub const LONGEST: Duration = Duration::from_secs(600);

/// The flags that do not apply to a command.
const OF_SYSTEMS: [&str; 12] = [
    "except",
    "recovery",
    "consistency",
    "param",
    "system",
    "scenario",
    "workload",
    "writes",
    "nodes",
    "skip_creation",
    "bug",
    "replay",
];

/// Flags of `crash`, and what a hunt adds to them.
#[derive(Debug, Clone, Args, Serialize, Deserialize)]
pub struct CrashArgs {
    /// Built-in system or system file, with an optional :VARIANT. Default: kvnode, or that of the replayed finding
    #[arg(long, value_name = "NAME|FILE")]
    pub system: Option<String>,
    /// Any workload of `run`. Default: that of `run` for a cluster; for a single store, sets, appends and transactions
    #[arg(long, value_name = "NAME")]
    pub workload: Option<String>,
    /// Record a cluster under this scenario instead of the usual situations. With `none`, record the load of a single store
    #[arg(long, conflicts_with_all = ["replay"], value_name = "NAME")]
    pub scenario: Option<String>,
    /// Test this shell command instead of a system. It runs in a simulated folder, and once more after a finding
    #[arg(long, value_name = "CMD", value_parser = command, requires = "check", conflicts_with_all = OF_SYSTEMS)]
    pub run: Option<String>,
    /// Shell command that must exit with 0 in each state of that folder. Its input is what --run had printed by then
    #[arg(long, value_name = "CMD", value_parser = command, requires = "run", conflicts_with_all = OF_SYSTEMS)]
    pub check: Option<String>,
    /// Shell command that prepares the folder for --run. What it writes is durable
    #[arg(long, value_name = "CMD", requires = "run", conflicts_with_all = OF_SYSTEMS)]
    pub setup: Option<String>,
    /// Test disk errors instead of power failures: repeat the load, each time with a full disk, an I/O error or a short
    /// write at one call
    #[arg(long, conflicts_with = "replay")]
    pub errors: bool,
    /// Number of writes in the load. Default: it grows until the store has rotated, resized or compacted its files
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000), value_name = "N")]
    pub writes: Option<u32>,
    /// Time for checking states. It includes the recording of a cluster, and the growth of a load. Default: 1m, or up
    /// to 10m for the states that a pass requires
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub budget: Option<Duration>,
    /// Number of nodes, which all fail at the same instant. Default: the smallest cluster that the system allows
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=50), value_name = "N")]
    pub nodes: Option<u8>,
    /// Seed for the values and for the order of the states
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub seed: u64,
    /// Rules of the disk. Default: `disk` of the system file, or journaled
    #[arg(long, value_enum, value_name = "RULES")]
    pub disk: Option<Rules>,
    /// Leave out the states before the first acknowledged write
    #[arg(long)]
    pub skip_creation: bool,
    /// States to check at once. Default: one for each processor, two for a server, or three for a cluster
    #[arg(long, value_name = "N")]
    pub jobs: Option<NonZeroUsize>,
    /// Run kvnode with this planted bug (see `list`)
    #[arg(long, value_parser = |name: &str| Bug::typed(name).map(|bug| bug.name.to_owned()), value_name = "NAME")]
    pub bug: Option<String>,
    /// Accept the findings with this signature, and exit with 1 only for others. Separate several with `;`
    #[arg(long, value_delimiter = ';', value_name = "SIGNATURE=REASON")]
    pub known_bug: Vec<KnownBug>,
    /// Check the state in this finding's folder again. Runs the programs that the folder names, and asks first on a
    /// terminal if it came from elsewhere
    #[arg(long, value_name = "DIR", conflicts_with_all = ["workload", "writes", "known_bug", "budget", "nodes", "seed", "disk", "skip_creation", "jobs"])]
    pub replay: Option<PathBuf>,
    /// Run the programs of a bundle or a copied folder. Use this only for folders that you trust
    #[arg(long, requires = "replay")]
    pub run_program: bool,
    /// Stop once there is a finding and the states that a pass requires are checked. No effect with known bugs
    #[arg(long)]
    pub stop_on_first: bool,
    /// Stop once the states that a pass requires, and this many in all, are checked. Findings get no call stacks
    #[arg(long, value_name = "N")]
    pub enough: Option<u64>,
    /// Comma-separated faults to leave out, as `except` in `[scope]` does
    #[arg(long, value_delimiter = ',', value_name = "FAULT,...")]
    pub except: Vec<String>,
    /// The second time is the recovery limit, as for `run`: with 1s..90s, a start may take 90s
    #[arg(long, value_name = "TIME..TIME")]
    #[serde(with = "text")]
    pub recovery: Option<DurationRange>,
    /// Consistency model to check, as for `run`
    #[arg(long, value_name = "NAME")]
    pub consistency: Option<String>,
    /// Give a param one of its values in `[vary]`, as for `run`. Repeatable
    #[arg(long, value_delimiter = ';', value_parser = <(String, String)>::from_text, value_name = "NAME=VALUE")]
    pub param: Vec<(String, String)>,
    /// A limit that also covers the recording and the stacks.
    #[arg(skip)]
    pub within: Option<Duration>,
    /// The folder of an earlier exploration. This one begins with the kinds of crash point that it has left.
    #[arg(skip)]
    pub after: Option<PathBuf>,
    /// Results directory
    #[arg(long, default_value = "store", env = "ORDEAL_STORE", value_name = "DIR")]
    #[serde(skip)]
    pub store: PathBuf,
}

impl CrashArgs {
    /// Reads a command line that begins with `crash`.
    pub fn parse(words: &[String]) -> Result<Self> {
        let matches = Self::augment_args(clap::Command::new("crash")).try_get_matches_from(words)?;
        Ok(Self::from_arg_matches(&matches)?)
    }

    pub(super) fn budget(&self) -> Duration {
        self.budget.unwrap_or(Duration::from_secs(60))
    }

    /// How long it may go on for the states that a pass requires.
    pub(super) fn required_time(&self) -> Duration {
        match self.budget {
            Some(_) => Duration::ZERO,
            None => self.within.map_or(LONGEST, |it| it.min(LONGEST)),
        }
    }

    /// The command line that repeats this exploration.
    pub fn words(&self) -> Vec<String> {
        let disk = self.disk.and_then(|rules| rules.to_possible_value());
        let flags = [
            ("--system", self.system.clone().filter(|_| self.run.is_none())),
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
            ("--param", Some(self.param.to_text()).filter(|it| !it.is_empty())),
            ("--bug", self.bug.clone()),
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
