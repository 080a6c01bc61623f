//! Experiments on a finding: its run is varied and repeated, and the outcomes are counted.
//!
//! `reduce` and `replay` choose [`Recipe`]s and give them to a [`Runner`]. Their choices depend only on the outcomes,
//! so they are tested against simulated runners. `live.rs` has the real one.
//!
//! Invariant: only a conclusive run that was checked to its end counts as a pass.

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
    Failed(Failure),
    Passed,
    /// The run has only these other symptoms. It went on after them, so they hid nothing.
    PassedDespite(Vec<Signature>),
    /// The run has only these other symptoms, and they may have hidden the finding.
    AnotherBug(Vec<Signature>),
    Inconclusive(String),
    /// The settings were refused, or the run had no verdict.
    Broken(String),
}

/// A run in which the finding came back.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Failure {
    /// The patterns of the files that were lost before.
    pub(super) lost_files: Vec<String>,
    pub(super) others: Vec<Signature>,
}

impl Outcome {
    /// The run's symptoms besides the finding's, without those of known bugs.
    pub(super) fn others(&self) -> &[Signature] {
        match self {
            Self::Failed(Failure { others, .. }) | Self::PassedDespite(others) | Self::AnotherBug(others) => {
                others
            }
            Self::Passed | Self::Inconclusive(_) | Self::Broken(_) => &[],
        }
    }
}

/// `a`, `b`
pub(super) fn listed<'a>(signatures: impl IntoIterator<Item = &'a Signature>) -> String {
    Vec::from_iter(signatures.into_iter().map(|it| format!("`{it}`"))).join(", ")
}

impl std::fmt::Display for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Failed(_) => f.write_str("still fails"),
            Self::Passed => f.write_str("passes"),
            Self::PassedDespite(others) => write!(f, "passes, apart from {}", listed(others)),
            Self::AnotherBug(others) => write!(f, "fails otherwise: {}", listed(others)),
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
