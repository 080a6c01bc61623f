//! Experiments on a finding: its run is varied and repeated, and the outcomes are counted.
//!
//! `reduce` and `replay` choose [`Recipe`]s and give them to a [`Runner`]. Their choices depend only on the outcomes,
//! so they are tested against simulated runners. `live.rs` has the real one.
//!
//! Invariant: only a valid run counts as a pass, and only a run with the finding's symptom as a failure.

mod exact;
mod live;
mod rate;
mod recipe;
mod subject;

use anyhow::Result;
use serde::{Deserialize, Serialize};

pub(super) use exact::Exact;
pub(super) use live::LiveRunner;
pub(super) use rate::Rate;
pub(super) use recipe::{Change, Recipe};
pub(crate) use subject::parse;
pub(super) use subject::{Baseline, Subject, findings_of, fingerprint};

use crate::finding::Signature;

/// What one run showed about a finding.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Outcome {
    /// The finding came back, after the loss of the files with these patterns.
    Failed(Vec<String>),
    Passed,
    AnotherBug(Signature),
    Inconclusive(String),
    /// The settings were refused, or the run had no verdict.
    Broken(String),
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Failed(_) => f.write_str("still fails"),
            Self::Passed => f.write_str("passes"),
            Self::AnotherBug(signature) => write!(f, "another bug: {signature}"),
            Self::Inconclusive(why) => write!(f, "inconclusive: {why}"),
            Self::Broken(why) => write!(f, "no verdict: {why}"),
        }
    }
}

/// Runs recipes on one system.
pub(super) trait Runner {
    /// Returns `None` if the run does not fit the remaining budget, or was interrupted.
    fn run(&mut self, recipe: &Recipe) -> Result<Option<Outcome>>;
}

impl<F: FnMut(&Recipe) -> Result<Option<Outcome>>> Runner for F {
    fn run(&mut self, recipe: &Recipe) -> Result<Option<Outcome>> {
        self(recipe)
    }
}
