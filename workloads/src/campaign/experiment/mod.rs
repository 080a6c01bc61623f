//! Experiments on a finding: its run is varied and repeated, and the outcomes are counted.
//!
//! `reduce` and `replay` choose [`Recipe`]s and give them to a [`Runner`]. Their choices depend only on the outcomes,
//! so they are tested against simulated runners. `live.rs` has the real one.

mod ahead;
mod baseline;
mod exact;
mod live;
mod pressure;
mod recipe;
mod subject;

use anyhow::Result;
use ordeal_judge::Recurrence;

pub(super) use baseline::{Baseline, edition, fingerprint, is_untouched};
pub(super) use exact::{Exact, Sequel};
pub(super) use live::{CANDIDATE, LiveRunner, Order, announce, keep_if_telling};
pub(super) use recipe::{Change, Recipe};
pub(super) use subject::{Subject, findings_of};

/// Runs recipes on one system.
pub(super) trait Runner {
    /// Returns `None` if the run does not fit the remaining budget, or was interrupted.
    fn run(&mut self, recipe: &Recipe) -> Result<Option<Recurrence>>;
}

impl<F: FnMut(&Recipe) -> Result<Option<Recurrence>>> Runner for F {
    fn run(&mut self, recipe: &Recipe) -> Result<Option<Recurrence>> {
        self(recipe)
    }
}
