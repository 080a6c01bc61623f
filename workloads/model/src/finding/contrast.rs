//! The record of the controls that decide whether a failure is the store's fault.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// What may have caused a failure, and what its control therefore leaves out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Blamed {
    /// A stall is a finding only if the faults are needed for it.
    Faults,
    /// A failure of plain processes is a finding only if it does not need Ordeal's change of their addresses.
    Addresses,
}

/// The contents of `contrast.json`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Contrasts {
    pub without_faults: Option<Contrast>,
    pub(crate) same_addresses: Option<Contrast>,
}

/// The outcome of one control.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
pub enum Contrast {
    Finished {
        /// Relative to the folder of the original run.
        folder: PathBuf,
        /// Without faults, the errors that failed its audit. With the same addresses, the signatures of its new bugs.
        failures: Vec<String>,
        /// Without faults, the functions or requests that kept failing. Runs of 0.7.0 lack them.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        functions: Vec<String>,
    },
    Inconclusive {
        reason: String,
    },
    /// The run is an experiment on a finding that had its own control.
    Skipped,
}

/// A request that kept failing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stall {
    pub function: String,
    pub error: String,
}

impl Contrast {
    /// The outcome of the control without faults in `folder`. It ended with these `stalls`, and the functions in
    /// `unserved` never worked in it.
    pub fn without_faults(folder: PathBuf, stalls: Vec<Stall>, unserved: Vec<String>) -> Self {
        let (mut functions, failures): (Vec<_>, _) =
            stalls.into_iter().map(|it| (it.function, it.error)).unzip();
        functions.extend(unserved);
        Self::Finished {
            folder,
            failures,
            functions,
        }
    }
}

impl Contrasts {
    pub const FILE: &str = "contrast.json";

    /// The controls of `run`. A damaged file counts as none, which leaves the run unknown.
    pub fn read(run: &Path) -> Self {
        let bytes = std::fs::read(run.join(Self::FILE)).unwrap_or_default();
        serde_json::from_slice(&bytes).unwrap_or_default()
    }

    pub fn of(&mut self, blamed: Blamed) -> &mut Option<Contrast> {
        match blamed {
            Blamed::Faults => &mut self.without_faults,
            Blamed::Addresses => &mut self.same_addresses,
        }
    }
}
