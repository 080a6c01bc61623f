//! The verdict of a child run.

use serde::{Deserialize, Serialize};

/// The verdict of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Verdict {
    /// The run found a violation.
    Illegal,
    /// The run found no violation.
    Valid,
    /// The run is inconclusive, for these reasons.
    Unknown(Vec<String>),
    /// The harness failed with this message, so there is no verdict.
    Broken(String),
}

impl Verdict {
    /// The verdict in a few words, with the anomaly or the reason.
    pub(crate) fn describe(&self, anomaly: Option<&str>) -> String {
        match self {
            Self::Valid => anomaly.map_or("valid".to_owned(), |known| format!("nothing new ({known})")),
            Self::Illegal => format!("invalid ({})", anomaly.unwrap_or("unclassified")),
            Self::Unknown(reasons) => format!("unknown: {}", reasons.join("; ")),
            Self::Broken(why) => format!("no verdict: {why}"),
        }
    }
}

/// The `results.json` of a run.
pub type Results = ordeal_judge::results::Results;
