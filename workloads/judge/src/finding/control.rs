//! The record of a control: a run repeated without the trigger of its known bug.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::Finding;

/// The contents of `control.json`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
pub enum Control {
    Passed {
        evidence: Vec<String>,
        not_checked: Vec<String>,
    },
    /// It found a new bug. `folder` is relative to that of the original run.
    Failed {
        finding: Box<Finding>,
        folder: PathBuf,
    },
    Inconclusive {
        reason: String,
    },
    /// The run is an experiment on another finding.
    Skipped,
}

impl Control {
    pub const FILE: &str = "control.json";

    pub fn read(run: &Path) -> Option<Self> {
        serde_json::from_slice(&std::fs::read(run.join(Self::FILE)).ok()?).ok()
    }

    /// The folder of the control of `run`, if that found a new bug.
    pub fn failed_run(run: &Path) -> Option<PathBuf> {
        let (Self::Failed { folder, .. }, run) = (Self::read(run)?, run.canonicalize().ok()?) else {
            return None;
        };
        run.join(folder)
            .canonicalize()
            .ok()
            .filter(|it| it.starts_with(&run))
    }
}
