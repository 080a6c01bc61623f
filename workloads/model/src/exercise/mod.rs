//! The workload `exercise`, without I/O. Whatever a request means, its effect must be the same on a replica and after a
//! restart.
//!
//! Invariants:
//! - Each sequence of each round has its own keys, so the key in a field's path identifies the requests behind it.
//! - A run and the analysis of its history feed a [`Ledger`] with the same events, and so reach the same differences.
//! - A sequence is not compared after a request with an unknown outcome, nor after its first difference.
//! - From the first round with a scenario on, only fields that name a key are compared.
//! - A finding explains only differences in its own fields. Once the finding is shrunk, it explains them only in
//!   sequences that contain its culprit, which is the last request of the shrunk sequence.

mod copies;
mod dump;
mod findings;
mod generate;
mod keys;
mod ledger;
mod pattern;
mod script;
mod shrink;
mod suspects;
#[cfg(test)]
mod tests;
mod witness;

pub use copies::{Copies, Effect, odd_copy};
pub use dump::{Change, Dump, DumpRules, LARGEST_DUMP, Yield};
pub use generate::Sequences;
pub use keys::{KEYS, Owner, round_prefix};
pub use ledger::{Comparison, Difference, Ledger, Mark};
pub use pattern::{Parser, Pattern, ValueSets, render, rendered_size};
pub use script::{Case, Purpose, REDUCED_SCRIPT, Request, Round, Script, abridged, is_scenario, script_file};
pub use shrink::{Shrinker, as_kill, minimize};
pub use suspects::{Suspect, Suspects};
pub use witness::{Failing, Response, START, Scope, Stuck, WITNESSES, Witnesses};

/// The name of the workload, and of the model in its histories.
pub const EXERCISE: &str = "exercise";
/// The functions of its operations.
pub const REQUEST: &str = "request";
pub const DUMP: &str = "dump";
/// The time between two dumps of an idle store, in which a field that counts seconds changes.
pub const IDLE: std::time::Duration = std::time::Duration::from_millis(1100);
