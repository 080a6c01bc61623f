//! Runs a cluster under load and faults, records the history, and reports the verdict.
//!
//! A `system` file describes the system under test. The `runner` starts its `cluster`, takes operations from a
//! `generator`, sends them through a `client` and records them while the nemesis injects faults. It then checks
//! the history and writes a `report`. ARCHITECTURE.md lists the layers.
//!
//! # Invariants
//! - The runner is the only writer of a history. The history includes the faults and their probes. A verdict rests on
//!   that file, and on the records of its controls and its simulation, so a run's folder can be analysed again.
//! - A client that gets no response retires its process id. It retries only operations with an idempotency key.
//! - Every written value is unique for its key.
//! - A run with too few operations, or whose faults had no effect, is unknown, never valid.
//! - No process outlives the runner, even after SIGKILL.
//! - kvnode is reached like any other system, through its system file.
//!
//! The design follows Jepsen, and Gil Tene on coordinated omission.

// Only the features of its dependencies are needed.
use shared_features as _;

mod analysis;
mod campaign;
pub mod cli;
pub mod client;
mod cluster;
mod config;
mod crash;
mod exercise;
mod explain;
mod finding;
mod generator;
mod judge;
mod logs;
mod record;
mod report;
mod runner;
mod secrets;
mod serve;
mod simulation;
mod system;
mod verdict;
mod workload;

// For the integration tests and the benchmarks.
pub use campaign::Results;
pub use config::DEFAULT_FAULTS;
pub use generator::{Context, Generator, Invocation, KeyChoice, Next};
pub use record::recorder::Recorder;
pub use system::planted_bugs::BUGS;
pub use system::{Outcome, System};
pub use workload::{LoadOptions, Workload};
