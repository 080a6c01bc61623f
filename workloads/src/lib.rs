//! Runs a cluster under load and faults, records the history, and reports the verdict.
//!
//! A [`system`] file describes the system under test. The [`runner`] starts its [`cluster`], takes operations from a
//! [`generator`], sends them through a [`client`] and records them while the nemesis injects faults. It then checks
//! the history and writes a [`report`]. ARCHITECTURE.md lists the layers.
//!
//! ```
//! use checker::history::Nanos;
//! use workloads::generator::{Context, Generator, Mixed, MixedOptions, Next, Pace, Paced};
//!
//! // A generator is a pure value: the same seed and the same calls give the same operations.
//! let mixed = Mixed::new(MixedOptions { seed: 7, ..MixedOptions::default() });
//! let mut load = Paced::new(mixed, Pace::Closed, 1000.0);
//! let context = Context { now: Nanos(0), worker: 0, node: 0 };
//! let Next::Invoke { invocation, .. } = load.next(context) else { panic!("the mix is endless") };
//! assert!(["get", "set", "cas"].contains(&invocation.f));
//! ```
//!
//! # Invariants
//! - The runner is the only writer of a history. The history includes the faults and their probes. A verdict rests on
//!   that file, and on `control.json` and `simulation.json` if the run has them, so a run's folder can be analysed again.
//! - A client that gets no response retires its process id. It retries only operations with an idempotency key.
//! - Every written value is unique for its key.
//! - A run with too few operations, or whose faults had no effect, is unknown, never valid.
//! - No process outlives the runner, even after SIGKILL.
//! - kvnode is reached like any other system, through its system file.
//!
//! The design follows Jepsen, and Gil Tene on coordinated omission.

mod analysis;
pub mod campaign;
pub mod cli;
pub mod client;
pub mod cluster;
mod compat;
pub mod config;
mod crash;
mod exercise;
mod finding;
pub mod generator;
mod record;
pub mod report;
pub mod runner;
pub mod serve;
mod simulation;
pub mod system;
mod verdict;
pub mod workload;

pub use compat::*;
