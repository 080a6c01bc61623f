//! Rounds of requests and faults, and the files that `--script` reads.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use nemesis::FaultSpec;
use serde::{Deserialize, Serialize};

/// The result of `reduce`, in the run's folder.
pub(crate) const REDUCED_SCRIPT: &str = "reduced/script.json";

/// The script of the finding at this index of `results.json`.
pub(crate) fn script_file(index: usize) -> String {
    format!("script-{}.json", index + 1)
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Request {
    /// The name of its template.
    pub(crate) name: String,
    pub(crate) text: String,
    /// How many of the round's faults precede it.
    #[serde(default)]
    pub(crate) after: usize,
    #[serde(skip)]
    pub(crate) is_accepted: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Purpose {
    #[default]
    Search,
    /// It lacks the requests or the faults of a difference. A field that still changes is unstable.
    Control,
    /// Its sequences are parts of failing ones.
    Trial,
    /// Its sequences need each of their requests and faults.
    Shrunk,
}

/// Sequences that share their faults.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Round {
    pub(crate) purpose: Purpose,
    pub(crate) faults: Vec<FaultSpec>,
    pub(crate) sequences: Vec<Vec<Request>>,
}

/// One sequence with its faults.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Case {
    pub(crate) faults: Vec<FaultSpec>,
    pub(crate) requests: Vec<Request>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Script {
    pub(crate) rounds: Vec<Round>,
    /// Requests that show in a dump. They are sent last, so a replica that has their keys has caught up.
    #[serde(default)]
    pub(crate) marker: Vec<Request>,
    /// Whether its differences are then shrunk, so that their signatures name a request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) shrink: bool,
}

impl Case {
    pub(crate) fn into_round(self, purpose: Purpose) -> Round {
        Round {
            purpose,
            faults: self.faults,
            sequences: vec![self.requests],
        }
    }
}

impl Round {
    /// Its requests and faults in order, for a report. `prefix` gives that of a sequence's keys.
    pub(crate) fn lines(&self, prefix: impl Fn(usize) -> String) -> Vec<String> {
        let mut lines = Vec::new();
        for after in 0..=self.faults.len() {
            for (sequence, requests) in self.sequences.iter().enumerate() {
                for request in requests.iter().filter(|it| it.after == after) {
                    lines.push(request.text.replace("{prefix}", &prefix(sequence)));
                }
            }
            lines.extend(self.faults.get(after).map(|fault| format!("[{fault}]")));
        }
        lines
    }
}

impl Script {
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let read = || {
            let script: Self = serde_json::from_slice(&std::fs::read(path)?)?;
            let fits = |round: &Round| {
                round
                    .sequences
                    .iter()
                    .flatten()
                    .all(|it| it.after <= round.faults.len())
            };
            ensure!(
                script.rounds.iter().all(fits),
                "`after` of a request exceeds the faults of its round"
            );
            anyhow::Ok(script)
        };
        read().with_context(|| format!("cannot read the script {}", path.display()))
    }

    pub(crate) fn faults(&self) -> impl Iterator<Item = &FaultSpec> {
        self.rounds.iter().flat_map(|round| &round.faults)
    }

    pub(crate) fn requests(&self) -> usize {
        self.rounds
            .iter()
            .flat_map(|round| &round.sequences)
            .map(Vec::len)
            .sum()
    }
}
