//! What one run shows about a bug.

use std::collections::BTreeSet;

use ordeal_model::{KnownBug, Signature, Situation};
use serde::{Deserialize, Serialize};

use crate::finding::Finding;

/// One run, or one exploration of `crash`.
#[derive(Debug, Clone)]
pub struct Observation {
    pub outcome: Recurrence,
    pub reached: BTreeSet<Situation>,
    /// Whether the run used a different seed and different fault times from the runs that measured the bug's rate.
    pub is_varied: bool,
}

impl From<Recurrence> for Observation {
    fn from(outcome: Recurrence) -> Self {
        let reached = BTreeSet::new();
        Self {
            outcome,
            reached,
            is_varied: false,
        }
    }
}

/// What one run showed about a finding.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Recurrence {
    Failed(Reproduction),
    Passed,
    /// The run has only these other symptoms. It went on after them, so they hid nothing.
    PassedDespite(Vec<Signature>),
    /// The run has only these other symptoms, and they may have hidden the finding.
    AnotherBug(Vec<Signature>),
    /// The run found nothing, but lacks these situations, which all failing runs had.
    Missed(Vec<Situation>),
    Inconclusive(String),
    /// The settings were refused, or the run had no verdict.
    Broken(String),
}

/// A run in which the finding came back.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Reproduction {
    /// The patterns of the files that were lost before.
    pub lost_files: Vec<String>,
    pub others: Vec<Signature>,
}

impl Recurrence {
    /// `known` are the bugs that the user accepts. `checked` has the reason if the run is inconclusive, or was not
    /// checked to its end.
    pub fn of(
        findings: &[Finding],
        is_bug: impl Fn(&Finding) -> bool,
        known: &[KnownBug],
        checked: Result<(), String>,
    ) -> Self {
        let is_other = |it: &&Finding| !is_bug(it) && !known.iter().any(|bug| it.fits(&bug.signature));
        let others = Vec::from_iter(findings.iter().filter(is_other).map(|it| it.signature.symptom()));
        if let Some(same) = findings.iter().find(|it| is_bug(it)) {
            let lost_files = same.circumstances.lost_files.clone();
            return Self::Failed(Reproduction { lost_files, others });
        }
        match (checked, others.is_empty()) {
            (Ok(()), true) => Self::Passed,
            (Ok(()), false) => Self::PassedDespite(others),
            (Err(why), true) => Self::Inconclusive(why),
            (Err(_), false) => Self::AnotherBug(others),
        }
    }

    pub fn is_pass(&self) -> bool {
        matches!(self, Self::Passed | Self::PassedDespite(_))
    }

    pub fn is_failure(&self) -> bool {
        matches!(self, Self::Failed(_))
    }

    /// The run's symptoms besides the finding's, without those of known bugs.
    pub fn others(&self) -> &[Signature] {
        match self {
            Self::Failed(Reproduction { others, .. })
            | Self::PassedDespite(others)
            | Self::AnotherBug(others) => others,
            Self::Passed | Self::Missed(_) | Self::Inconclusive(_) | Self::Broken(_) => &[],
        }
    }
}

/// `a`, `b`
pub fn listed<'a>(signatures: impl IntoIterator<Item = &'a Signature>) -> String {
    Vec::from_iter(signatures.into_iter().map(|it| format!("`{it}`"))).join(", ")
}

impl std::fmt::Display for Recurrence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Failed(_) => f.write_str("still fails"),
            Self::Passed => f.write_str("passes"),
            Self::PassedDespite(others) => write!(f, "passes, apart from {}", listed(others)),
            Self::AnotherBug(others) => write!(f, "fails otherwise: {}", listed(others)),
            Self::Missed(missed) => {
                let clauses = Vec::from_iter(missed.iter().map(Situation::no_longer));
                write!(f, "does not count: {}", clauses.join(", and "))
            }
            Self::Inconclusive(why) => write!(f, "inconclusive: {why}"),
            Self::Broken(why) => write!(f, "no verdict: {why}"),
        }
    }
}
