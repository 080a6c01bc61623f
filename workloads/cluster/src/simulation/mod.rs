//! `--simulate`: a run inside a user-mode Linux guest, whose time and randomness follow from the seed.
//!
//! On the host, `inputs.rs` decides what the guest sees, and `boot.rs` starts and watches it. In the guest, `init.rs` is
//! the first process. It starts an ordinary `workloads run`, and copies that run's files out. The kernel is in
//! `nemesis/kernel`.
//!
//! Invariants:
//! - Every system call of the guest takes simulated time. So the guest never reads anything that may differ between two
//!   runs with the same inputs, such as a path of the results directory or the instant of an experiment.
//! - A guest that fails never makes a run invalid or valid. Its history ends there.

mod boot;
pub(crate) mod guest;
pub(crate) mod idle;
pub(crate) mod init;
mod inputs;
mod options;
mod spin;
mod writes;

pub use boot::{Guest, kernel};
pub use inputs::Inputs;
pub use options::{Branch, Simulation, Stop};

/// The hidden command that is the guest's first process.
pub const IN_GUEST: &str = "in-guest";
/// The nodes' folders after the command of `replay --exec`, in the run's folder.
pub const AFTER_EXEC: &str = "after-exec";
/// What to add to an error of a lab that lacks privileges.
pub(crate) const HINT: &str = "`--simulate` needs no privileges";
