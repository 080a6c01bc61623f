//! The verdict of a child run, and the summary of its `results.json`.

use std::path::Path;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use crate::results_file;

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

/// The parts of `results.json` that commands with many runs use.
#[derive(Debug, Clone, Deserialize)]
#[serde(from = "results_file::Results")]
pub struct Results {
    /// The verdict in a sentence.
    pub sentence: String,
    /// Why the run is inconclusive.
    pub doubts: Vec<String>,
    /// The command that reproduces the run.
    pub again: String,
    file: results_file::Results,
}

impl From<results_file::Results> for Results {
    fn from(file: results_file::Results) -> Self {
        Self {
            sentence: file.sentence.clone(),
            doubts: file.doubts.clone(),
            again: file.again.clone(),
            file,
        }
    }
}

impl Results {
    /// Reads the results of the run in `folder`.
    ///
    /// # Errors
    /// When the file is missing, or no run wrote it.
    pub fn read(folder: &Path) -> Result<Self> {
        let file = results_file::read(folder)?;
        ensure!(!file.sentence.is_empty(), results_file::not_results(folder));
        Ok(file.into())
    }

    /// The violation's name: its likely cause. Older results have none; they give the checker's name, or else that of
    /// the first anomaly outside the history.
    #[must_use]
    pub fn anomaly(&self) -> Option<String> {
        let file = &self.file;
        let cause = file.cause.as_ref().map(|cause| cause.class.as_str());
        let other = file.anomalies.first().map(|finding| finding.kind.as_str());
        cause.or(file.analysis.anomaly()).or(other).map(str::to_owned)
    }

    /// When the violation was found, in seconds: during the load, or else at the end.
    #[must_use]
    pub fn lasted(&self) -> f64 {
        let conduct = &self.file.conduct;
        let nanos = match conduct.cut_short {
            Some(_) => conduct.load_end_ns,
            None => conduct.end_ns,
        };
        nanos as f64 / 1e9
    }

    /// How many operations the history has.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.file.analysis.operations
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn what_a_run_found_is_read_from_its_results() {
        let text = r#"{"valid": false, "sentence": "Illegal: gone", "test": "t",
            "anomalies": [{"kind": "divergence", "sentence": "n1 differs"}], "doubts": [],
            "analysis": {"valid": false, "operations": 12, "counterexample": {"anomaly": "lost-write", "sentence": "gone"}},
            "conduct": {"load_end_ns": 1500000000, "end_ns": 2500000000, "cut_short": "a violation"}}"#;
        let folder = tempfile::tempdir().expect("a folder");
        assert!(Results::read(folder.path()).is_err(), "there are none");
        fs::write(folder.path().join("results.json"), "{}").expect("written");
        assert!(Results::read(folder.path()).is_err(), "no run wrote that");
        fs::write(folder.path().join("results.json"), text).expect("written");
        let results = Results::read(folder.path()).expect("read");
        assert_eq!(results.anomaly().as_deref(), Some("lost-write"));
        assert!((results.lasted() - 1.5).abs() < 1e-9);
        assert_eq!(results.operations(), 12);
        let caused = text.replace("\"doubts\"", "\"cause\": {\"class\": \"divergence\"}, \"doubts\"");
        fs::write(folder.path().join("results.json"), caused).expect("written");
        let results = Results::read(folder.path()).expect("read");
        assert_eq!(results.anomaly().as_deref(), Some("divergence"));
    }
}
