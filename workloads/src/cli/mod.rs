//! The `workloads` program. `command.rs` lists and parses the commands, and `execute.rs` runs them.

pub(crate) mod ci;
mod command;
mod completion;
pub(crate) mod doctor;
mod execute;
pub(crate) mod export;
mod flags;
mod hunt;
mod in_pod;
mod init;
mod jobs;
pub(crate) mod list;
mod released;
mod short;
pub(crate) mod up;

pub use crate::campaign::ManyArgs;
pub use crate::campaign::controls::ControlsArgs;
#[doc(hidden)]
pub use crate::campaign::kubernetes::serve_job_pod;
pub use crate::campaign::matrix::MatrixArgs;
pub use crate::campaign::reduce::{ReduceArgs, ReductionArgs};
pub use crate::campaign::scorecard::ScorecardArgs;
pub use crate::campaign::soak::SoakArgs;
pub use crate::config::{ClusterKind, RunArgs};
pub use crate::runner::bench::BenchArgs;
pub use crate::serve::ServeArgs;
pub use command::{AnalyzeArgs, StoreArgs};
pub use doctor::DoctorArgs;
pub use execute::main;
pub use export::ExportArgs;
#[doc(hidden)]
pub use released::serve_if_in_pod;
pub use released::{Cli, Command, completion_script, hunt, init, parse};
pub use up::UpArgs;

/// What is wrong with a command line, and how to fix it, in one line.
#[must_use]
pub fn one_line(error: &clap::Error) -> String {
    nemesis::cli::one_line(error, "workloads")
}
