//! Decides that a bug is absent, for `replay`, `reduce`, known bugs and `crash`. It does no I/O and reads no clock.
//!
//! Invariants:
//! - A run is a pass only if it was checked to its end ([`Recurrence::of`]), and lacks no situation of the failing runs
//!   ([`Required`]) that the bug needs, or that a change seems to have removed.
//! - Passes count only against a measured [`Rate`]. A needed fault and an interval take the same evidence.
//! - A bug is never gone from files that have failed, or by a rate from another machine ([`decide`]).

mod fix;
mod outcome;
mod rate;
mod required;
#[cfg(test)]
mod tests;

pub use fix::{Decision, Evidence, Progress, Side, Terms, Waiver, decide, measure};
pub use outcome::{Observation, Recurrence, Reproduction, listed};
pub use rate::Rate;
pub use required::Required;
