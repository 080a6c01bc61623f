//! The commands of the `workloads` program, and the campaigns that choose the next run.
//!
//! A campaign may start runs and combine their results. It may not judge a run itself. ARCHITECTURE.md describes the crates
//! below this one.
//!
//! The design follows Jepsen, and Gil Tene on coordinated omission.

// Only the features of its dependencies are needed.
use shared_features as _;

mod campaign;
pub mod cli;

// For the integration tests and the benchmarks.
pub use campaign::Results;
pub use ordeal_model::recorder::Recorder;
pub use ordeal_model::{
    BUGS, Context, Generator, Invocation, KeyChoice, LoadOptions, Next, Outcome, System, Workload,
};
pub use ordeal_runner::DEFAULT_FAULTS;
