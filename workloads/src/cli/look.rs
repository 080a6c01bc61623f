//! The commands that look at runs that are there.

use std::path::PathBuf;

use clap::Args;

use super::latest;

/// Flags of `export`.
#[derive(Debug, Clone, Args)]
pub struct ExportArgs {
    /// The folder of a run
    #[arg(default_value_os_t = latest())]
    pub run: PathBuf,
    /// Where to write; the run's own folder where none is given
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
}
