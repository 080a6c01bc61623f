//! `results.json`: the verdict of a run, as it is written and read.
//!
//! `docs/results.md` and `docs/schema/results.schema.json` describe the format. Every field may be missing on reading,
//! so that the files of older versions open.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The file's name in the folder of a run.
pub(crate) const FILE: &str = "results.json";
/// The format version. It grows when a field is removed or changes its meaning, not when one is added.
pub(crate) const VERSION: u64 = 1;

/// The contents of `results.json`.
///
/// The four large sections are type parameters. The runner writes them from the types that compute them. The defaults
/// are for reading, and skip what no command uses, such as a linearization of a million operations.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Results<Figures = IgnoredAny, A = Analysis, C = Conduct, V = Coverage> {
    pub(crate) ordeal: u64,
    pub(crate) valid: Validity,
    pub(crate) sentence: String,
    pub(crate) test: String,
    pub(crate) started: Option<String>,
    pub(crate) seed: Option<u64>,
    pub(crate) settings: BTreeMap<String, String>,
    pub(crate) versions: BTreeMap<String, String>,
    pub(crate) anomalies: Vec<Finding>,
    pub(crate) doubts: Vec<String>,
    pub(crate) violation: Option<Violation>,
    pub(crate) cause: Option<Cause>,
    pub(crate) analysis: A,
    pub(crate) conduct: C,
    pub(crate) coverage: V,
    pub(crate) figures: Figures,
    pub(crate) again: String,
}

/// The verdict: `true`, `false` or `"unknown"`, as in Jepsen.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Value", into = "Value")]
pub(crate) enum Validity {
    Valid,
    Invalid,
    #[default]
    Unknown,
}

impl From<Value> for Validity {
    fn from(value: Value) -> Self {
        match value {
            Value::Bool(true) => Self::Valid,
            Value::Bool(false) => Self::Invalid,
            _ => Self::Unknown,
        }
    }
}

impl From<Validity> for Value {
    fn from(validity: Validity) -> Self {
        match validity {
            Validity::Valid => true.into(),
            Validity::Invalid => false.into(),
            Validity::Unknown => "unknown".into(),
        }
    }
}

/// An anomaly outside the history, such as a crashed node.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Finding {
    pub(crate) kind: String,
    pub(crate) sentence: String,
}

/// The likely cause of a violation.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Cause {
    pub(crate) class: String,
    pub(crate) sentence: String,
}

/// When a violation became visible.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Violation {
    /// In seconds on the run's clock.
    pub(crate) at_s: f64,
    /// The last fault that began before it.
    pub(crate) fault: Option<String>,
    /// In seconds from that fault's start.
    pub(crate) since_fault_s: Option<f64>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Analysis {
    pub(crate) operations: u64,
    counterexample: Option<Counterexample>,
}

#[derive(Debug, Clone, Deserialize)]
struct Counterexample {
    anomaly: String,
}

impl Analysis {
    /// The checker's name for the violation.
    pub(crate) fn anomaly(&self) -> Option<&str> {
        self.counterexample.as_ref().map(|found| found.anomaly.as_str())
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Conduct {
    pub(crate) faults: Vec<Fault>,
    pub(crate) available: Availability,
    pub(crate) load_end_ns: u64,
    pub(crate) end_ns: u64,
    pub(crate) cut_short: Option<String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Fault {
    pub(crate) kind: String,
    /// Whether it took effect.
    pub(crate) bit: bool,
}

/// Operations sent to a connected majority (`owed`), and those of them that succeeded (`kept`).
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Availability {
    pub(crate) owed: u64,
    pub(crate) kept: u64,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Coverage {
    pub(crate) summary: Vec<String>,
}

/// Reads the results of the run in `folder`, without its figures.
pub(crate) fn read(folder: &Path) -> Result<Results> {
    Results::read(folder)
}

impl<Figures: DeserializeOwned + Default> Results<Figures> {
    /// Reads the results of the run in `folder`.
    pub(crate) fn read(folder: &Path) -> Result<Self> {
        let path = folder.join(FILE);
        let bytes = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        serde_json::from_slice(&bytes).with_context(|| not_results(folder))
    }
}

/// The error for a `results.json` that no run wrote.
pub(crate) fn not_results(folder: &Path) -> String {
    format!("{} is not the results of a run", folder.join(FILE).display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_and_unknown_fields_do_not_stop_a_file_from_opening() {
        let folder = tempfile::tempdir().expect("a folder");
        let opened = |text: &str| {
            fs::write(folder.path().join(FILE), text).expect("written");
            read(folder.path()).map(|results| results.valid).ok()
        };
        assert_eq!(opened(r#"{"valid": true}"#), Some(Validity::Valid));
        let newer = r#"{"valid": false, "conduct": {"new": 1}, "figures": {"all": {}}, "new": []}"#;
        assert_eq!(opened(newer), Some(Validity::Invalid));
        assert_eq!(opened(r#"{"valid": "unknown"}"#), Some(Validity::Unknown));
        assert_eq!(opened("{}"), Some(Validity::Unknown));
        assert_eq!(opened(r#"{"valid": tr"#), None);
    }
}
