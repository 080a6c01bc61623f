//! The flags of `hunt`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ordeal_runner::duration;

use crate::campaign::Jobs;
use crate::campaign::reduce::ReductionArgs;

/// Flags of `hunt`.
#[derive(Debug, Clone, Args)]
pub(crate) struct HuntArgs {
    /// Time to search, summed over resumed hunts. Confirming and reducing a finding come on top. Default: 5m, or until
    /// the checklist is complete
    #[arg(long, value_parser = duration, value_name = "TIME")]
    pub(crate) budget: Option<Duration>,
    /// Stop after this many runs, even if budget is left
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    pub(crate) runs: Option<u32>,
    #[command(flatten)]
    pub(crate) jobs: Jobs,
    /// Seed for the search; other seeds give other runs
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub(crate) seed: u64,
    /// Search on after a finding, with other workloads and faults, until the budget ends
    #[arg(long)]
    pub(crate) keep_going: bool,
    /// Use only timed faults, none that wait for an event
    #[arg(long)]
    pub(crate) no_triggers: bool,
    /// Do not reduce the findings, or look for their causes
    #[arg(long)]
    pub(crate) no_reduce: bool,
    #[command(flatten)]
    pub(crate) reduction: ReductionArgs,
    /// Start from scratch: discard the earlier runs instead of resuming
    #[arg(long)]
    pub(crate) fresh: bool,
    /// Directory for the journal, the report and the runs. Default: one under --store, named after the settings and programs
    #[arg(long, value_name = "DIR")]
    pub(crate) out: Option<PathBuf>,
}

impl HuntArgs {
    /// The time to search. Without `--budget`, the open items of the checklist may take longer.
    pub(super) fn budget(&self) -> Duration {
        self.budget.unwrap_or(Duration::from_secs(300))
    }
}
