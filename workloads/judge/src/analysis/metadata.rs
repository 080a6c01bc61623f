//! The description of a run that is stored in its history's header.

use std::fs;

use checker::history::Header;
use ordeal_model::KnownBug;
use serde::{Deserialize, Serialize};

use crate::analysis::Plan;

/// The fields of a history's header that the checker does not need.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RunMetadata {
    /// The test's name.
    pub test: String,
    /// What the run must do to be conclusive.
    pub plan: Plan,
    /// Every setting by name.
    pub settings: Vec<(String, String)>,
    /// The version of each component.
    pub versions: Vec<(String, String)>,
    /// The command that reproduces the run.
    pub again: String,
    /// Where each node served clients.
    pub addresses: Vec<String>,
    /// Notes on what this machine does not support.
    pub notes: Vec<String>,
    /// The bugs that the user has accepted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub known_bugs: Vec<KnownBug>,
}

impl RunMetadata {
    /// Adds the metadata to a header.
    pub fn into_header(self, header: &mut Header) {
        let json = serde_json::to_value(self).expect("particulars are plain data");
        if let serde_json::Value::Object(map) = json {
            header.other.extend(map);
        }
    }

    /// Reads the metadata from a header. If that fails, returns the defaults and the reason.
    pub fn of(header: &Header) -> (Self, Option<String>) {
        let json = serde_json::Value::Object(header.other.clone());
        match serde_json::from_value(json) {
            Ok(metadata) => (metadata, None),
            Err(error) => (
                Self::default(),
                Some(format!(
                    "cannot read the run's plan from the history's header: {error}"
                )),
            ),
        }
    }
}

/// The kernel release, from `/proc`.
pub fn kernel() -> String {
    fs::read_to_string("/proc/sys/kernel/osrelease")
        .map_or_else(|_| "unknown".into(), |text| text.trim().to_owned())
}
