//! The verdict of a child run.

use serde::{Deserialize, Serialize};

/// What came of a run.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    /// It found a violation.
    Illegal,
    /// It found none.
    Valid,
    /// It cannot say, for these reasons.
    Unknown(Vec<String>),
    /// There is no verdict: the harness failed, with these last words.
    Broken(String),
}

impl Verdict {
    /// The verdict in a few words, with the anomaly or the reason.
    pub(crate) fn describe(&self, anomaly: Option<&str>) -> String {
        match self {
            Self::Valid => "valid".to_owned(),
            Self::Illegal => format!("invalid ({})", anomaly.unwrap_or("unclassified")),
            Self::Unknown(reasons) => format!("unknown: {}", reasons.join("; ")),
            Self::Broken(why) => format!("no verdict: {why}"),
        }
    }
}

/// The `results.json` of a run.
pub type Results = crate::record::results::Results;
