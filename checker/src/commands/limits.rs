//! Command-line arguments for time, memory and thread limits.

use std::time::Duration;

use checker::history::History;
use checker::{Analysis, CheckError, CheckOptions, sequential};
use clap::Args;

/// Limits of a search. Reaching one makes the verdict unknown.
#[derive(Debug, Args)]
pub(crate) struct Limits {
    /// Stop with the verdict unknown after this long (30, 30s, 500ms, 1m30s). Default: when a search has made no
    /// progress for 60s.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) time_limit: Option<Duration>,
    /// Stop with the verdict unknown when the history, or the search, takes this much memory (512M, 2G).
    /// Default: three quarters of the free memory, and at most half of what `ulimit -v` leaves.
    #[arg(long, value_name = "BYTES", value_parser = units::size)]
    pub(crate) memory_limit: Option<u64>,
    /// Number of threads. Default: one per CPU.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) threads: Option<u16>,
}

impl Limits {
    /// Returns `options` with these limits applied.
    pub(crate) fn of(&self, options: CheckOptions) -> CheckOptions {
        CheckOptions {
            time_limit: self.time_limit,
            stall_limit: self.time_limit.is_none().then_some(STALL),
            memory_limit: self.memory_limit,
            threads: self.threads.map(usize::from),
            ..options
        }
    }

    /// Whether any limit was given.
    pub(crate) fn are_given(&self) -> bool {
        self.time_limit.is_some() || self.memory_limit.is_some() || self.threads.is_some()
    }
}

/// How long a search may go without progress if no time limit is given.
const STALL: Duration = Duration::from_secs(60);
/// The default time limit for sequential consistency, which is impractically slow to check on some histories.
const SEQUENTIAL: Duration = Duration::from_secs(60);

/// Checks sequential consistency, with a default time limit of one minute.
pub(crate) fn in_order(history: &History, options: &CheckOptions) -> Result<Analysis, CheckError> {
    let limited = CheckOptions {
        time_limit: options.time_limit.or(Some(SEQUENTIAL)),
        ..options.clone()
    };
    sequential(history, &limited)
}

/// A duration: `30` (seconds), `1.5s`, `500ms`, `1m30s`.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    text.parse::<units::Span>()
        .map(|span| span.0)
        .map_err(|error| error.to_string())
}
