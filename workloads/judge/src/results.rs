//! `results.json`: the verdict of a run, as it is written and read.
//!
//! `docs/formats.md` and `docs/schema/results.schema.json` describe the format. Every field may be missing on reading,
//! so that the files of older versions open.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use ordeal_model::{Doubt, DoubtKind, Situations, Validity, known_situations};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};

use crate::verdict::checklist::{Checklist, Item, State, Topic};
use crate::{Assessment, finding};

/// The file's name in the folder of a run.
pub const FILE: &str = "results.json";
/// The format version. It grows when a field is removed or changes its meaning, not when one is added.
pub const VERSION: u64 = 1;

/// The contents of `results.json`.
///
/// The large sections are type parameters. The runner writes them from the types that compute them. The defaults
/// are for reading, and skip what no command uses, such as a linearization of a million operations.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Results<Figures = IgnoredAny, A = Analysis, C = Conduct, V = Coverage, D = IgnoredAny> {
    pub ordeal: u64,
    pub valid: Validity,
    /// The verdict in a sentence.
    pub sentence: String,
    /// For an invalid run, the lines of evidence that were printed below `sentence`. Empty in older results.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub proof: Vec<String>,
    pub test: String,
    pub started: Option<String>,
    pub seed: Option<u64>,
    pub settings: BTreeMap<String, String>,
    pub versions: BTreeMap<String, String>,
    pub anomalies: Vec<AnomalyRecord>,
    pub findings: Vec<finding::Finding>,
    /// Why the run is inconclusive.
    pub doubts: Vec<String>,
    /// The reasons why the run is inconclusive, as in `doubts`, but each with its kind. `None` in older results.
    pub reasons: Option<Vec<Doubt>>,
    /// Empty in older results.
    pub checklist: Checklist,
    pub notes: Vec<String>,
    pub violation: Option<Violation>,
    pub cause: Option<Cause>,
    pub diagnosis: Option<D>,
    pub analysis: A,
    pub conduct: C,
    /// `None` in older results. `Coverage::of` derives them from the history.
    #[serde(deserialize_with = "known_situations")]
    pub situations: Option<Situations>,
    pub coverage: V,
    pub figures: Figures,
    /// The command that reproduces the run.
    pub again: String,
}

/// An anomaly outside the history, such as a crashed node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AnomalyRecord {
    /// A short name, such as `crash` or `divergence`.
    pub kind: String,
    /// A human-readable description.
    pub sentence: String,
}

/// The name of a violation, and its cause if the run's evidence establishes one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Cause {
    /// A short name: `stale-read`, `lost-after-power-failure`, `divergence`, `crash`, ...
    pub class: String,
    /// The kind of bug in words, or `cannot tell from this run`.
    pub sentence: String,
}

/// When a violation became visible.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Violation {
    /// In seconds on the run's clock.
    pub at_s: f64,
    /// The last fault that began before it.
    pub fault: Option<String>,
    /// In seconds from that fault's start.
    pub since_fault_s: Option<f64>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Analysis {
    pub valid: Validity,
    operations: u64,
    pub counterexample: Option<Counterexample>,
}

#[derive(Debug, Clone, Deserialize)]
pub struct Counterexample {
    anomaly: String,
    /// The checker's explanation.
    #[serde(default)]
    pub sentence: String,
}

impl Analysis {
    /// The checker's name for the violation.
    pub fn anomaly(&self) -> Option<&str> {
        self.counterexample.as_ref().map(|found| found.anomaly.as_str())
    }
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Conduct {
    pub faults: Vec<Fault>,
    pub available: Availability,
    pub load_end_ns: u64,
    end_ns: u64,
    cut_short: Option<String>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Fault {
    pub kind: String,
    /// Whether it took effect.
    pub bit: bool,
}

/// Operations sent to a connected majority (`owed`), and those of them that succeeded (`kept`).
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Availability {
    pub owed: u64,
    pub kept: u64,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct Coverage {
    pub summary: Vec<String>,
}

impl<Figures: DeserializeOwned + Default> Results<Figures> {
    /// Reads the results of the run in `folder`.
    ///
    /// # Errors
    /// When the file is missing, or is not the results of a run.
    pub fn read(folder: &Path) -> Result<Self> {
        let path = folder.join(FILE);
        let bytes = fs::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let foreign = || format!("{} is not the results of a run", path.display());
        let results: Self = serde_json::from_slice(&bytes).with_context(foreign)?;
        ensure!(
            results.valid != Validity::Unknown || !results.sentence.is_empty(),
            foreign()
        );
        Ok(results)
    }

    /// The violation's name: its likely cause. Older results have none; they give the checker's name, or else that of
    /// the first anomaly outside the history.
    #[must_use]
    pub fn anomaly(&self) -> Option<String> {
        let cause = self.cause.as_ref().map(|cause| cause.class.as_str());
        let other = self.anomalies.first().map(|finding| finding.kind.as_str());
        cause.or(self.analysis.anomaly()).or(other).map(str::to_owned)
    }

    /// The run's findings. Older results have none, so theirs is derived from the violation's name.
    pub fn findings(&self) -> Vec<finding::Finding> {
        if self.valid != Validity::Invalid || !self.findings.is_empty() {
            return self.findings.clone();
        }
        let name = self.anomaly().unwrap_or_else(|| "violation".to_owned());
        vec![finding::Finding::of_old_results(
            &name,
            self.violation.as_ref().map(|it| it.at_s),
        )]
    }

    /// Returns the run's findings, and its doubts (the reasons why it is inconclusive). Older results store only the
    /// text of each doubt, so their doubts get the kind `DoubtKind::Legacy`.
    pub fn assessment(&self) -> Assessment {
        let legacy = || {
            let undecided = self.valid == Validity::Unknown && self.doubts.is_empty();
            let messages = self.doubts.iter().chain(undecided.then_some(&self.sentence));
            let messages = messages.filter(|_| self.valid != Validity::Valid);
            messages.map(|it| DoubtKind::Legacy.because(it)).collect()
        };
        Assessment::new(self.findings(), self.reasons.clone().unwrap_or_else(legacy))
    }

    /// The items of its checklist that count for a hunt.
    pub fn ticks(&self) -> BTreeSet<Item> {
        let assessment = self.assessment();
        let mut done = self.checklist.items(State::Done);
        if assessment.grade().is_pass() {
            return done;
        }
        let is_sound = assessment.findings.is_empty()
            && !assessment.has_suspicion()
            && self.analysis.valid == Validity::Valid;
        let mut kinds = assessment.doubts().iter().map(|it| it.kind);
        let is_partial = kinds.clone().all(|it| it == DoubtKind::FaultHadNoEffect);
        // After some faults a store need not serve again, so such a run is the only test that they can get.
        let is_excused = kinds.any(|it| {
            matches!(
                it,
                DoubtKind::ExitAfterDiskFault | DoubtKind::UnrecoveredWithExcuse
            )
        });
        done.retain(|it| is_sound && (is_partial || is_excused && it.topic == Topic::Fault));
        done
    }

    /// Whether the run is invalid only because of bugs that the user has accepted.
    pub fn has_only_known_bugs(&self) -> bool {
        finding::principal(&self.findings).is_some_and(|finding| finding.known.is_some())
    }

    /// When the violation was found, in seconds: during the load, or else at the end.
    #[must_use]
    pub fn lasted(&self) -> f64 {
        match self.conduct.cut_short {
            Some(_) => self.conduct.load_end_ns as f64 / 1e9,
            None => self.conduct.end_ns as f64 / 1e9,
        }
    }

    /// How many operations the history has.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.analysis.operations
    }
}

#[cfg(test)]
mod tests {
    use super::{FILE, Validity, fs};

    type Results = super::Results;

    #[test]
    fn missing_and_unknown_fields_do_not_stop_a_file_from_opening() {
        let folder = tempfile::tempdir().expect("a folder");
        let opened = |text: &str| {
            fs::write(folder.path().join(FILE), text).expect("written");
            Results::read(folder.path()).map(|results| results.valid).ok()
        };
        assert_eq!(opened(r#"{"valid": true}"#), Some(Validity::Valid));
        let newer = r#"{"valid": false, "conduct": {"new": 1}, "figures": {"all": {}}, "new": []}"#;
        assert_eq!(opened(newer), Some(Validity::Invalid));
        assert_eq!(
            opened(r#"{"valid": "unknown", "sentence": "s"}"#),
            Some(Validity::Unknown)
        );
        assert_eq!(opened("{}"), None);
        assert_eq!(opened(r#"{"valid": tr"#), None);
    }

    #[test]
    fn unknown_run_ticks_only_what_its_doubts_leave_intact() {
        for (doubts, expected) in [
            (&["fault-had-no-effect"][..], 2),
            (&["exit-after-disk-fault", "final-state-unread"], 1),
            (&["exit-after-disk-fault", "suspect-exit"], 0),
            (&["too-few-operations"], 0),
        ] {
            let reasons = Vec::from_iter(
                doubts
                    .iter()
                    .map(|it| serde_json::json!({"kind": it, "message": ""})),
            );
            let results = serde_json::json!({
                "valid": "unknown", "analysis": {"valid": true}, "reasons": reasons,
                "checklist": [{"topic": "fault", "name": "kill", "state": "done"}, {"topic": "failover", "state": "done"}],
            });
            let results: Results = serde_json::from_value(results).expect("results");
            assert_eq!(results.ticks().len(), expected, "{doubts:?}");
        }
    }

    #[test]
    fn what_a_run_found_is_read_from_its_results() {
        let text = r#"{"valid": false, "sentence": "Illegal: gone", "test": "t",
            "anomalies": [{"kind": "divergence", "sentence": "n1 differs"}], "doubts": [],
            "analysis": {"valid": false, "operations": 12, "counterexample": {"anomaly": "lost-write", "sentence": "gone"}},
            "conduct": {"load_end_ns": 1500000000, "end_ns": 2500000000, "cut_short": "a violation"}}"#;
        let folder = tempfile::tempdir().expect("a folder");
        assert!(Results::read(folder.path()).is_err(), "there are none");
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
